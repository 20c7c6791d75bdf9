//! Tests the faults that `MemoryDisk` simulates.

use bytes::Bytes;
use quorate_wal::{Disk, DiskFile, Injection, MemoryDisk, Operation};

/// Returns a disk with one file of three sectors, all durable.
fn disk() -> MemoryDisk {
    let disk = MemoryDisk::new();
    let file = disk.create("f").unwrap();
    file.write_at(&[Bytes::from(vec![7; 1536])], 0).unwrap();
    file.sync().unwrap();
    disk.sync_dir().unwrap();
    disk
}

fn can_read(disk: &MemoryDisk, offset: u64, len: usize) -> bool {
    let mut buffer = vec![0; len];
    let read = disk.open("f").unwrap().read_at(&mut buffer, offset);
    if let Err(error) = &read {
        assert_eq!(error.raw_os_error(), Some(5), "{error}");
    }
    read.is_ok()
}

#[test]
fn unreadable_sectors_become_readable_when_written() {
    let disk = disk();
    assert!(disk.spoil("f", 600..601));
    assert!(!disk.spoil("f", 1536..1600) && !disk.spoil("g", 0..1));
    let readable = |disk: &MemoryDisk| {
        [(0, 512), (1024, 512), (511, 2), (600, 1), (0, 1536)].map(|(at, len)| can_read(disk, at, len))
    };
    assert_eq!(readable(&disk), [true, true, false, false, false]);
    disk.crash(|_| 0);
    assert_eq!(readable(&disk), [true, true, false, false, false], "it takes more than a new start");
    let copy = disk.duplicate();
    disk.open("f").unwrap().write_at(&[Bytes::from_static(&[1])], 512).unwrap();
    assert_eq!(readable(&disk), [true; 5]);
    assert_eq!(readable(&copy), [true, true, false, false, false]);
}

#[test]
fn files_are_listed_with_their_sizes() {
    let disk = disk();
    disk.create("e").unwrap();
    disk.set_hook(|operation, _, _| panic!("{operation:?}"));
    assert_eq!(disk.sizes(), [("e".to_owned(), 0), ("f".to_owned(), 1536)]);
    assert!(disk.flip("f", 1535, 0) && !disk.flip("f", 1536, 0) && !disk.flip("g", 0, 0));
    assert_eq!(disk.content("f").unwrap()[1535], 6);
}

#[test]
fn lost_and_misdirected_writes_report_success() {
    let disk = disk();
    let file = disk.open("f").unwrap();
    for (injection, expected) in [(Injection::Lose, [7, 7]), (Injection::Misdirect(512), [7, 9])] {
        disk.strike(Operation::Write, 0, injection);
        file.write_at(&[Bytes::from_static(&[9])], 0).unwrap();
        file.sync().unwrap();
        let content = disk.content("f").unwrap();
        assert_eq!([content[0], content[512]], expected);
    }
}

#[test]
fn a_read_only_disk_can_be_read_and_not_changed() {
    let disk = disk();
    let open = disk.open("f").unwrap();
    disk.set_read_only(true);
    let write = || open.write_at(&[Bytes::from_static(b"new")], 0);
    let changes = [write(), open.punch(0..512), disk.remove("f"), disk.rename("f", "g")];
    for result in changes.into_iter().chain([disk.open("f").map(drop), disk.create("g").map(drop)]) {
        assert_eq!(result.unwrap_err().kind(), std::io::ErrorKind::ReadOnlyFilesystem);
    }
    let mut buffer = [0; 1536];
    disk.open_read_only("f").unwrap().read_at(&mut buffer, 0).unwrap();
    assert_eq!(buffer, [7; 1536]);
    disk.set_read_only(false);
    write().unwrap();
}
