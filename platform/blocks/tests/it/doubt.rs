//! Transient errors lose nothing, and a disk that cannot be written can still be read.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use quorate_blocks::{BlockError, Blocks, Disk, Finding, MemoryDisk, Options};
use quorate_wal::{Injection, Operation};

use crate::{CLUSTER, data, key, open};

const BLOCKS: u8 = 8;

/// Returns a disk with two pack files: one that is marked as closed, and one that was still being written.
fn filled() -> MemoryDisk {
    let disk = MemoryDisk::new();
    let blocks = open(&disk);
    (0..BLOCKS).for_each(|number| blocks.write(key(number), &data(number, 4096)).unwrap());
    disk
}

fn assert_whole<D: Disk>(blocks: &Blocks<D>, case: &str) {
    for number in 0..BLOCKS {
        let read = blocks.read(key(number), 0, u32::MAX).unwrap_or_else(|error| panic!("{case}: {error}"));
        assert!(read.is_some_and(|read| read == data(number, 4096)), "{case}: block {number}");
        assert!(blocks.contains(key(number)), "{case}: block {number}");
    }
}

fn contents(disk: &MemoryDisk) -> Vec<Option<Vec<u8>>> {
    disk.sizes().iter().map(|(file, _)| disk.content(file)).collect()
}

/// Makes `count` consecutive opens or reads fail, beginning with number `first`.
fn fail_reads(disk: &MemoryDisk, first: u64, count: u64) {
    let mut seen = 0..;
    disk.set_hook(move |operation, _, _| match operation {
        Operation::Read | Operation::Open if (first..first + count).contains(&seen.next().unwrap()) => {
            Injection::IoError
        }
        _ => Injection::Pass,
    });
}

#[test]
fn a_read_error_that_passes_leaves_the_block_in_doubt_until_it_is_read_whole() {
    for first in 0..3 {
        let disk = filled();
        let blocks = open(&disk);
        fail_reads(&disk, first, 1);
        assert!(matches!(blocks.read(key(1), 0, 9), Err(BlockError::Io { .. })));
        assert!(blocks.read(key(1), 0, 9).unwrap().is_some() && !blocks.contains(key(1)));
        assert_eq!(blocks.keys(key(1), 1), [key(1)]);
        assert_whole(&blocks, "running");
        assert_whole(&open(&disk), "restarted");
    }
}

#[test]
fn no_read_error_at_a_start_costs_a_block() {
    for (first, count) in (0..30).flat_map(|first| [1, 2, 3, 1000].map(|count| (first, count))) {
        let disk = filled();
        fail_reads(&disk, first, count);
        drop(open(&disk));
        disk.clear_hook();
        assert_whole(&open(&disk), &format!("{count} from {first}"));
    }
}

#[test]
fn what_read_errors_hide_from_a_start_is_loaded_without_another() {
    for (first, count) in (0..30).flat_map(|first| [1, 2, 3, 1000].map(|count| (first, count))) {
        let disk = filled();
        fail_reads(&disk, first, count);
        let blocks = open(&disk);
        disk.clear_hook();
        assert_eq!(blocks.load().unwrap(), 0);
        assert_whole(&blocks, &format!("{count} from {first}"));
        assert!(!blocks.has_unlisted(), "{count} from {first}");
    }
}

#[test]
fn packs_that_cannot_be_read_are_reported_untouched_and_loaded_later() {
    let disk = filled();
    let before = contents(&disk);
    fail_reads(&disk, 0, 1000);
    let blocks = open(&disk);
    let notices = blocks.take_notices();
    assert!(
        notices.len() == 2 && notices.iter().all(|notice| matches!(notice.finding, Finding::LeftOut { .. }))
    );
    assert_eq!((blocks.load().unwrap(), blocks.take_notices()), (2, Vec::new()));
    assert!(contents(&disk) == before && blocks.has_unlisted());
    disk.clear_hook();
    blocks.write(key(1), &data(1, 4096)).unwrap();
    assert_eq!((blocks.load().unwrap(), blocks.has_unlisted()), (0, false));
    assert_whole(&blocks, "loaded");
    blocks.remove(&blocks.keys(key(0), 99)).unwrap();
    assert_eq!(disk.sizes(), []);
}

#[test]
fn wrong_bytes_that_pass_cost_no_block() {
    let original = filled();
    for (file, size) in original.sizes() {
        for byte in (0..size).step_by(128).filter(|byte| *byte < 768 || byte % 4096 == 0) {
            let disk = original.duplicate();
            disk.flip(&file, byte, 0);
            let blocks = open(&disk);
            (0..BLOCKS).for_each(|number| drop(blocks.read(key(number), 0, u32::MAX)));
            disk.flip(&file, byte, 0);
            assert_whole(&open(&disk), &format!("{file}, byte {byte}"));
        }
    }
}

#[test]
fn a_pack_with_an_unknown_slot_outlives_its_other_blocks() {
    let disk = filled();
    let file = disk.sizes()[0].0.clone();
    disk.flip(&file, 128, 0);
    let blocks = open(&disk);
    assert_eq!(blocks.take_notices()[0].finding, Finding::Unknown { slots: 1 });
    assert!(blocks.has_unlisted());
    blocks.remove(&blocks.keys(key(0), 99)).unwrap();
    drop(open(&disk));
    disk.flip(&file, 128, 0);
    assert_eq!(open(&disk).read(key(0), 0, u32::MAX).unwrap().unwrap(), data(0, 4096));
}

#[test]
fn a_damaged_copy_is_freed_only_when_the_new_one_is_durable() {
    let disk = filled();
    let blocks = open(&disk);
    let (file, place) = blocks.locate(key(1)).unwrap();
    let old = || disk.content(&file).unwrap()[place.start as usize + 1];
    disk.flip(&file, place.start, 0);
    let appended = blocks.append(key(1), data(1, 4096).into()).unwrap();
    disk.strike(Operation::Sync, 0, Injection::IoError);
    blocks.sync(appended).unwrap_err();
    assert!(old() != 0 && !blocks.contains(key(1)));
    blocks.write(key(1), &data(1, 4096)).unwrap();
    assert_eq!(old(), 0);
    assert_whole(&blocks, "replaced");
}

#[test]
fn of_two_copies_a_start_keeps_the_sound_one() {
    let disk = filled();
    let blocks = open(&disk);
    fail_reads(&disk, 0, 1000);
    blocks.write(key(1), &data(1, 4096)).unwrap();
    disk.clear_hook();
    let (file, place) = blocks.locate(key(1)).unwrap();
    disk.flip(&file, place.start, 0);
    assert_whole(&open(&disk), "the older copy");
}

/// A disk on which opening a file fails with a chosen OS error, set separately for writing and for reading.
#[derive(Clone, Default)]
struct Refusing {
    disk: MemoryDisk,
    for_writing: Arc<AtomicI32>,
    for_reading: Arc<AtomicI32>,
}

fn refuse(code: &AtomicI32) -> io::Result<()> {
    match code.load(Ordering::Relaxed) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

impl Disk for Refusing {
    type File = <MemoryDisk as Disk>::File;

    fn path(&self, file: &str) -> String {
        self.disk.path(file)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, file: &str) -> io::Result<Self::File> {
        refuse(&self.for_writing).and_then(|()| self.disk.create(file))
    }

    fn open(&self, file: &str) -> io::Result<Self::File> {
        refuse(&self.for_writing).and_then(|()| self.disk.open(file))
    }

    fn open_read_only(&self, file: &str) -> io::Result<Self::File> {
        refuse(&self.for_reading).and_then(|()| self.disk.open(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        refuse(&self.for_writing).and_then(|()| self.disk.rename(from, to))
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        refuse(&self.for_writing).and_then(|()| self.disk.remove(file))
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }
}

#[test]
fn a_read_only_disk_serves_all_blocks_and_is_tried_under_one_name() {
    const EROFS: i32 = 30;
    let disk = Refusing { disk: filled(), ..Refusing::default() };
    disk.for_writing.store(EROFS, Ordering::Relaxed);
    let blocks = Blocks::open(disk.clone(), CLUSTER, Options::default()).unwrap();
    (0..BLOCKS).for_each(|number| {
        assert_eq!(blocks.read(key(number), 0, 4096).unwrap().unwrap(), data(number, 4096))
    });
    // The three blocks of the unfinished pack file are not known to be durable. They may be in the page cache
    // only, and on a read-only disk recovery cannot rewrite and sync them.
    assert_eq!(blocks.doubts(), 3);
    let refusal = || blocks.write(key(99), b"new").unwrap_err().to_string();
    assert_eq!(refusal(), refusal());
    disk.for_writing.store(0, Ordering::Relaxed);
    assert_whole(&blocks, "writable again");
    blocks.write(key(99), b"new").unwrap();
}

#[test]
fn lack_of_descriptors_or_memory_puts_nothing_in_doubt() {
    let disk = Refusing { disk: filled(), ..Refusing::default() };
    let blocks = Blocks::open(disk.clone(), CLUSTER, Options::default()).unwrap();
    for code in [12, 23, 24] {
        disk.for_reading.store(code, Ordering::Relaxed);
        assert!(blocks.read(key(1), 0, 9).unwrap_err().is_exhaustion() && blocks.contains(key(1)));
    }
}
