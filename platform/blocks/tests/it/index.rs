//! Tests the index on the disk: what a start reads, outdated and damaged files, and concurrent checkpoints.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_blocks::{BlockError, Blocks, Disk, Key, MemoryDisk, PageCache};
use quorate_wal::{DiskFile, Injection, Operation};

use crate::{data, key, open, open_indexed, open_with_nonce};

/// Four closed packs.
const BLOCKS: u8 = 20;
const PAGE_BYTES: u64 = 3 * 40 + 16;

struct Disks {
    packs: MemoryDisk,
    index: MemoryDisk,
}

impl Disks {
    /// Returns disks with a saved index of [`BLOCKS`] blocks from `first` on. A page spans several packs.
    fn saved(first: u8) -> Disks {
        let disks = Disks { packs: MemoryDisk::new(), index: MemoryDisk::new() };
        let blocks = disks.open();
        (0..BLOCKS).for_each(|at| write(&blocks, first + at * 7 % BLOCKS));
        disks.open().checkpoint_index().unwrap();
        disks
    }

    fn open(&self) -> Blocks<MemoryDisk> {
        open_indexed(&self.packs, &self.index)
    }

    fn duplicate(&self) -> Disks {
        Disks { packs: self.packs.duplicate(), index: self.index.duplicate() }
    }

    fn pages(&self) -> String {
        let [(_, _), (pages, _)] = self.index.sizes().try_into().expect("a manifest and one index file");
        pages
    }
}

fn write(blocks: &Blocks<MemoryDisk>, number: u8) {
    blocks.write(key(number), &data(number, 100)).unwrap();
}

#[track_caller]
fn assert_has(blocks: &Blocks<MemoryDisk>, numbers: impl IntoIterator<Item = u8>) {
    let keys = Vec::from_iter(numbers.into_iter().map(key));
    assert_eq!(blocks.try_keys(Key::default(), usize::MAX).unwrap(), keys);
    assert_eq!([blocks.usage().blocks, blocks.usage().bytes / 100], [keys.len() as u64; 2]);
    for key in keys {
        assert!(blocks.contains(key));
        assert_eq!(blocks.read(key, 0, 100).unwrap().unwrap(), data(key[0], 100));
    }
    assert!(!blocks.has_unlisted());
}

/// Returns the number of blocks that are put in doubt.
fn verify_all(blocks: &Blocks<MemoryDisk>) -> usize {
    (0..4).map(|_| blocks.verify_next_table(false).unwrap()).sum()
}

fn count_reads(disk: &MemoryDisk) -> impl Fn() -> u64 + use<> {
    let reads = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&reads);
    disk.set_hook(move |operation, _, _| {
        counter.fetch_add((operation == Operation::Read).into(), Ordering::Relaxed);
        Injection::Pass
    });
    move || reads.swap(0, Ordering::Relaxed)
}

#[test]
fn a_start_reads_no_page_and_only_the_tables_that_have_changed() {
    let disks = Disks::saved(0);
    let [pack_reads, index_reads] = [&disks.packs, &disks.index].map(count_reads);
    let blocks = disks.open();
    // Four headers; the sizes of two files, the manifest and the bounds.
    assert_eq!([pack_reads(), index_reads(), blocks.index_entries_in_memory()], [4, 4, 0]);
    blocks.remove(&[key(0)]).unwrap();
    let blocks = disks.open();
    assert_eq!([pack_reads(), blocks.index_entries_in_memory()], [4 + 3, 0]);
    blocks.remove(&[key(1)]).unwrap();
    blocks.save_index_manifest().unwrap();
    let blocks = disks.open();
    assert_eq!(pack_reads(), 4);
    assert_has(&blocks, 2..BLOCKS);
}

#[test]
fn a_page_is_read_once_with_a_cache_and_not_again_once_it_is_empty() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    blocks.remove(&Vec::from_iter((0..18).map(key))).unwrap();
    let reads = count_reads(&disks.index);
    for expected in [7, 1] {
        assert_eq!((blocks.keys(key(0), 1), reads()), (vec![key(18)], expected));
    }
    blocks.set_page_cache(&Arc::new(PageCache::new(1 << 20)));
    assert_has(&blocks, 18..BLOCKS);
    assert_eq!(reads(), 1);
    blocks.checkpoint_index().unwrap();
    assert_has(&blocks, 18..BLOCKS);
    assert_eq!(disks.index.content(&disks.pages()).unwrap().len(), 2 * 40 + 16 + 24);
}

#[test]
fn an_outdated_or_foreign_index_is_not_believed() {
    let disks = Disks::saved(0);
    let earlier = disks.duplicate();
    // A store that knows of no index advances the stamps, too.
    open(&disks.packs).remove(&[key(0), key(1)]).unwrap();
    write(&disks.open(), BLOCKS);
    disks.open().checkpoint_index().unwrap();
    assert_has(&open_indexed(&disks.packs, &earlier.index), 2..=BLOCKS);
    assert_has(&open_indexed(&earlier.packs, &disks.index), 0..BLOCKS);

    // These packs have the same names and slots.
    let blocks = open_indexed(&Disks::saved(100).packs, &Disks::saved(0).index);
    assert_has(&blocks, 100..100 + BLOCKS);
    blocks.checkpoint_index().unwrap();
    assert_has(&blocks, 100..100 + BLOCKS);
}

#[test]
fn an_outdated_manifest_goes_even_without_room_for_a_new_one() {
    let disks = Disks::saved(0);
    let backup = disks.packs.duplicate();
    let blocks = disks.open();
    blocks.remove(&[key(0)]).unwrap();
    blocks.save_index_manifest().unwrap();
    disks.index.set_capacity(disks.index.used_bytes());
    // This block is in the same pack, which so reaches the saved stamp again.
    open_indexed(&backup, &disks.index).remove(&[key(1)]).unwrap();
    assert_has(&open_indexed(&backup, &disks.index), (0..BLOCKS).filter(|number| *number != 1));
}

#[test]
fn a_pack_that_has_more_blocks_than_its_stamp_says_is_kept_and_loaded_again() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    blocks.remove(&[key(0)]).unwrap();
    let backup = disks.packs.duplicate();
    blocks.remove(&[key(1)]).unwrap();
    blocks.save_index_manifest().unwrap();

    let blocks = open_indexed(&backup, &disks.index);
    assert_eq!(verify_all(&blocks), 0);
    assert!(blocks.has_unlisted());
    blocks.save_index_manifest().unwrap();
    assert_has(&open_indexed(&backup, &disks.index), 1..BLOCKS);
}

#[test]
fn stores_with_consecutive_nonces_share_no_stamp() {
    let first = Disks { packs: MemoryDisk::new(), index: MemoryDisk::new() };
    let second = Disks { packs: MemoryDisk::new(), index: MemoryDisk::new() };
    // The second pack of each store gets its stamp from the second and the first checkpoint.
    for (disks, nonce, numbers, checkpoints) in [(&first, 7, 0..11, [5, 10]), (&second, 8, 20..31, [30; 2])] {
        let blocks = open_with_nonce(&disks.packs, &disks.index, nonce);
        for number in numbers {
            write(&blocks, number);
            if checkpoints.contains(&number) {
                blocks.checkpoint_index().unwrap();
            }
        }
    }
    assert_has(&open_indexed(&second.packs, &first.index), 20..31);
}

#[test]
fn a_pack_whose_header_was_unreadable_is_not_believed_at_the_next_start() {
    let disks = Disks::saved(0);
    let (pack, _) = disks.open().locate(key(0)).unwrap();
    let mut failures = 0..3;
    // The second read is that of the file's size.
    disks.packs.set_hook(move |operation, file, _| {
        let fails = operation == Operation::Read && file == pack && failures.next().is_some_and(|at| at != 1);
        if fails { Injection::IoError } else { Injection::Pass }
    });
    disks.open().remove(&[key(0)]).unwrap();
    assert_has(&disks.open(), 1..BLOCKS);
}

#[test]
fn a_crash_keeps_no_removal_without_the_new_stamp() {
    let saved = Disks::saved(0);
    for (syncs, mut choices) in (0..2).flat_map(|syncs| (0..200).map(move |choices| (syncs, choices))) {
        let disks = saved.duplicate();
        let blocks = disks.open();
        disks.packs.strike(Operation::Sync, syncs, Injection::Halt);
        // The slot of this block is in another sector than the header.
        blocks.remove(&[key(8)]).unwrap_err();
        disks.packs.crash(|bound| {
            let choice = choices % bound;
            choices /= bound;
            choice
        });
        let from_tables = open(&disks.packs.duplicate());
        assert_eq!(disks.open().keys(key(0), 99), from_tables.keys(key(0), 99));
    }
}

#[test]
fn no_damaged_byte_makes_a_block_seem_absent() {
    let saved = Disks::saved(0);
    for (file, size) in saved.index.sizes() {
        for byte in 0..size {
            let disks = saved.duplicate();
            disks.index.flip(&file, byte, (byte % 8) as u8);
            let blocks = disks.open();
            for number in 0..BLOCKS {
                match blocks.read(key(number), 0, 100) {
                    Ok(read) => assert_eq!(read, Some(data(number, 100).into()), "{file} at {byte}"),
                    Err(_) => assert!(blocks.has_unlisted() && blocks.try_keys(key(0), 99).is_err()),
                }
            }
            blocks.repair_index(false).unwrap();
            assert_eq!(blocks.take_index_warnings().len(), 1, "{file} at {byte}");
            assert_has(&blocks, 0..BLOCKS);
            blocks.checkpoint_index().unwrap();
            assert_has(&disks.open(), 0..BLOCKS);
        }
    }
}

#[test]
fn an_intact_page_from_another_place_or_file_is_damage() {
    let saved = Disks::saved(0);
    let other = Disks::saved(100);
    for (source, page) in [(&saved, 1), (&other, 0)] {
        let disks = saved.duplicate();
        let content = source.index.content(&source.pages()).unwrap();
        let page = content.chunks(PAGE_BYTES as usize).nth(page).unwrap().to_vec();
        disks.index.open(&disks.pages()).unwrap().write_at(&[page.into()], 0).unwrap();
        assert!(matches!(disks.open().read(key(1), 0, 1), Err(BlockError::Damaged { .. })));
    }
}

#[test]
fn the_blocks_of_a_damaged_page_keep_their_packs_and_are_not_written_twice() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    blocks.remove(&[key(0)]).unwrap();
    let appended = blocks.append(key(0), data(0, 100).into()).unwrap();
    disks.index.flip(&disks.pages(), 0, 0);
    blocks.sync(appended).unwrap_err();
    blocks.write(key(1), &data(1, 100)).unwrap_err();
    blocks.remove(&Vec::from_iter((0..BLOCKS).map(key))).unwrap_err();
    blocks.checkpoint_index().unwrap_err();
    assert_eq!(blocks.repair_index(false).unwrap(), 1);
    assert_has(&blocks, 1..3);
    assert_has(&open(&disks.packs), 1..3);
}

#[test]
fn a_block_whose_page_and_table_are_both_unreadable_is_kept_for_the_next_start() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    disks.index.flip(&disks.pages(), 0, 0);
    assert!(!blocks.contains(key(0)));
    disks.packs.set_hook(|_, _, _| Injection::IoError);
    blocks.repair_index(false).unwrap_err();
    blocks.try_contains(key(0)).unwrap_err();
    blocks.repair_index(true).unwrap();
    disks.packs.clear_hook();
    blocks.remove(&blocks.keys(key(0), 99)).unwrap();
    blocks.checkpoint_index().unwrap();
    assert!(blocks.has_unlisted());
    assert_has(&disks.open(), 0..3);
}

/// Returns a store that has given up all its blocks, and whose disks work again.
fn after_an_outage(disks: &Disks) -> Blocks<MemoryDisk> {
    let blocks = disks.open();
    [&disks.packs, &disks.index].iter().for_each(|disk| disk.set_hook(|_, _, _| Injection::IoError));
    assert!(!blocks.contains(key(0)));
    blocks.repair_index(true).unwrap();
    assert_eq!(blocks.usage().blocks, 0);
    blocks.load().unwrap();
    [&disks.packs, &disks.index].iter().for_each(|disk| disk.clear_hook());
    blocks
}

#[test]
fn what_a_rebuild_has_given_up_is_loaded_once_it_can_be_read() {
    for is_saved_meanwhile in [false, true] {
        let disks = Disks::saved(0);
        let blocks = after_an_outage(&disks);
        if is_saved_meanwhile {
            blocks.checkpoint_index().unwrap();
            assert_has(&disks.duplicate().open(), 0..BLOCKS);
        }
        assert_eq!(blocks.load().unwrap(), 0);
        assert_has(&blocks, 0..BLOCKS);
        blocks.remove(&[key(0)]).and_then(|()| blocks.save_index_manifest()).unwrap();
        assert_has(&disks.duplicate().open(), 1..BLOCKS);

        blocks.checkpoint_index().unwrap();
        assert_eq!(blocks.index_entries_in_memory(), 0);
        assert_has(&blocks, 1..BLOCKS);
        assert_has(&disks.open(), 1..BLOCKS);
    }
}

#[test]
fn a_block_that_was_written_again_during_an_outage_keeps_one_copy() {
    let disks = Disks::saved(0);
    let blocks = after_an_outage(&disks);
    (0..BLOCKS / 2).for_each(|number| write(&blocks, number));
    blocks.load().unwrap();
    assert_has(&blocks, 0..BLOCKS);
    blocks.remove(&blocks.keys(key(0), 99)).unwrap();
    assert_has(&disks.open(), []);
    assert_eq!(disks.packs.sizes(), []);
}

#[test]
fn a_start_that_cannot_rebuild_a_page_gives_up_no_block() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    write(&blocks, BLOCKS);
    let (pack, _) = blocks.locate(key(BLOCKS - 1)).unwrap();
    disks.index.flip(&disks.pages(), 6 * PAGE_BYTES, 0);
    let mut opens = 0;
    disks.packs.set_hook(move |operation, file, _| {
        opens += u32::from(operation == Operation::Open && file == pack);
        if file == pack && opens == 2 { Injection::IoError } else { Injection::Pass }
    });
    let blocks = disks.open();
    assert!(blocks.has_unlisted());
    assert_eq!(blocks.load().unwrap(), 0);
    assert_has(&blocks, 0..=BLOCKS);
}

#[test]
fn a_damaged_slot_is_found_before_a_confirmation_or_soon_after_the_start() {
    let disks = Disks::saved(0);
    let (pack, _) = disks.open().locate(key(0)).unwrap();
    disks.packs.flip(&pack, 128 + 20, 0);
    let blocks = disks.open();
    (0..BLOCKS).for_each(|number| blocks.verify_slot(key(number)).unwrap());
    assert!(!blocks.contains(key(0)) && blocks.doubts() == 1);

    let blocks = disks.open();
    assert_eq!(verify_all(&blocks), 1);
    assert!(!blocks.contains(key(0)) && !blocks.has_unverified_tables());
    write(&blocks, 0);
    assert_has(&disks.open(), 0..BLOCKS);
}

#[test]
fn the_blocks_that_a_truncation_has_cut_off_are_in_doubt_without_a_read() {
    let disks = Disks::saved(0);
    // This is the last block but one of its pack.
    let (pack, range) = disks.open().locate(key(1)).unwrap();
    let truncate = |disks: Disks| {
        let content = disks.packs.content(&pack).unwrap()[..range.end as usize - 1].to_vec();
        disks.packs.remove(&pack).unwrap();
        disks.packs.create(&pack).unwrap().write_at(&[content.into()], 0).unwrap();
        disks
    };
    let truncated = truncate(disks.duplicate());
    assert_eq!(open(&truncated.packs).doubts(), 2);
    assert_eq!(verify_all(&truncated.open()), 2);
    let blocks = truncated.open();
    (0..BLOCKS).for_each(|number| blocks.verify_slot(key(number)).unwrap());
    assert_eq!(blocks.doubts(), 2);

    disks.open().remove(&[key(0)]).unwrap();
    assert_eq!(truncate(disks).open().doubts(), 2);
}

#[test]
fn a_passing_error_during_the_verification_puts_no_block_in_doubt() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    disks.packs.set_hook(|_, _, _| Injection::IoError);
    blocks.verify_next_table(false).unwrap_err();
    assert_eq!(blocks.doubts(), 0);
    assert_eq!(blocks.verify_next_table(true).unwrap(), 5);
    disks.packs.clear_hook();
    assert_eq!((verify_all(&blocks), blocks.has_unverified_tables()), (0, false));
}

#[test]
fn a_start_tries_only_once_to_rebuild_a_page() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    // The keys of three new packs belong in the last page.
    (BLOCKS..BLOCKS + 15).for_each(|number| write(&blocks, number));
    let (pack, _) = blocks.locate(key(BLOCKS - 1)).unwrap();
    disks.index.flip(&disks.pages(), 6 * PAGE_BYTES, 0);
    let opens = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&opens);
    disks.packs.set_hook(move |operation, file, _| {
        let fails =
            operation == Operation::Open && file == pack && counter.fetch_add(1, Ordering::Relaxed) > 0;
        if fails { Injection::IoError } else { Injection::Pass }
    });
    assert!(disks.open().has_unlisted());
    assert_eq!(opens.load(Ordering::Relaxed), 2);
}

#[test]
fn a_lost_index_is_saved_during_the_start_but_a_first_one_is_not() {
    let rebuilt = open_indexed(&Disks::saved(0).packs, &MemoryDisk::new());
    assert_eq!(rebuilt.index_entries_in_memory(), 0);
    assert_has(&rebuilt, 0..BLOCKS);

    let disks = Disks { packs: MemoryDisk::new(), index: MemoryDisk::new() };
    (0..BLOCKS).for_each(|number| write(&disks.open(), number));
    assert_eq!(disks.index.sizes(), []);
}

#[test]
fn without_space_for_the_index_the_entries_stay_in_memory() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    let files = disks.index.sizes();
    disks.index.set_capacity(disks.index.used_bytes() + 100);
    (BLOCKS..40).for_each(|number| write(&blocks, number));
    blocks.checkpoint_index().unwrap_err();
    assert_eq!((disks.index.sizes(), blocks.index_entries_in_memory()), (files, 20));
    disks.index.set_capacity(u64::MAX);
    blocks.checkpoint_index().unwrap();
    assert_eq!(blocks.index_entries_in_memory(), 5);
    assert_has(&blocks, 0..40);
}

#[test]
fn checkpoints_hide_nothing_from_concurrent_threads() {
    let disks = Disks::saved(0);
    let blocks = disks.open();
    blocks.set_page_cache(&Arc::new(PageCache::new(2_000)));
    let rewrite = |half: u8| {
        for number in (half * 10..half * 10 + 10).cycle().take(2_000) {
            assert!(blocks.contains(key(number)) && blocks.keys(key(number), 1) == [key(number)]);
            blocks.remove(&[key(number)]).unwrap();
            assert!(!blocks.is_listed(key(number)));
            write(&blocks, number);
        }
    };
    std::thread::scope(|scope| {
        let writers = [0, 1].map(|half| scope.spawn(move || rewrite(half)));
        while !writers.iter().all(|writer| writer.is_finished()) {
            blocks.checkpoint_index().and_then(|()| blocks.save_index_manifest()).unwrap();
        }
    });
    assert_has(&blocks, 0..BLOCKS);
    assert_has(&disks.open(), 0..BLOCKS);
}
