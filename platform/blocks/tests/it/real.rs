//! Tests on the real file system, with threads.
#![cfg(unix)]

use quorate_blocks::{BlockError, Blocks, DiskBlocks, Options, has_room};
use quorate_wal::RealDisk;

use crate::{CLUSTER, data, key};

#[test]
fn the_folder_is_created_and_locked_by_the_first_write() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("member/files");
    let open = || DiskBlocks::open_directory(&path, CLUSTER);
    let (first, second) = (open().unwrap(), open().unwrap());
    first.remove(&[key(1)]).unwrap();
    assert!(has_room(&path) && !parent.path().join("member").exists());
    first.write(key(1), b"one").unwrap();
    assert!(matches!(open(), Err(BlockError::Locked { .. })));
    drop(first);
    assert!(matches!(second.write(key(2), b"two"), Err(BlockError::Locked { .. })));
    assert_eq!(open().unwrap().read(key(1), 0, 9).unwrap().unwrap(), b"one"[..]);
}

#[cfg(target_os = "linux")]
#[test]
fn removed_blocks_give_their_space_back() {
    use std::os::unix::fs::MetadataExt;
    let folder = tempfile::tempdir().unwrap();
    let blocks = DiskBlocks::open_directory(folder.path(), CLUSTER).unwrap();
    (0..4).for_each(|number| blocks.write(key(number), &data(number, 1 << 20)).unwrap());
    let pack = folder.path().join(blocks.locate(key(0)).unwrap().0);
    blocks.remove(&[0, 1, 3].map(key)).unwrap();
    assert!(pack.metadata().unwrap().blocks() * 512 < 3 << 19);
    assert_eq!(blocks.disk().used_bytes(), pack.metadata().unwrap().blocks() * 512);
    assert_eq!(blocks.read(key(2), 0, u32::MAX).unwrap().unwrap(), data(2, 1 << 20));
    blocks.remove(&[key(2)]).unwrap();
    assert!(!pack.exists() && blocks.disk().used_bytes() == 0);
    assert!(blocks.disk().probe().unwrap());
}

#[test]
fn a_pack_that_is_deleted_acknowledges_nothing_more_and_its_blocks_can_be_removed() {
    let folder = tempfile::tempdir().unwrap();
    let blocks = DiskBlocks::open_directory(folder.path(), CLUSTER).unwrap();
    (0..2).for_each(|number| blocks.write(key(number), b"old").unwrap());
    std::fs::remove_file(folder.path().join(blocks.locate(key(0)).unwrap().0)).unwrap();
    blocks.write(key(2), b"new").unwrap_err();
    (0..2).for_each(|number| blocks.remove(&[key(number)]).unwrap());
    assert_eq!(blocks.disk().used_bytes(), 0);
    blocks.write(key(2), b"new").unwrap();
}

#[test]
fn the_folder_and_its_files_are_private() {
    use std::os::unix::fs::MetadataExt;
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("files");
    let blocks = DiskBlocks::open_directory(&path, CLUSTER).unwrap();
    blocks.write(key(1), b"one").unwrap();
    let pack = path.join(blocks.locate(key(1)).unwrap().0);
    assert_eq!([path, pack].map(|path| path.metadata().unwrap().mode() & 0o777), [0o700, 0o600]);
}

#[test]
fn a_folder_that_is_moved_away_takes_nothing_and_what_replaces_it_is_not_touched() {
    let parent = tempfile::tempdir().unwrap();
    let (path, away) = (parent.path().join("files"), parent.path().join("away"));
    let blocks = DiskBlocks::open_directory(&path, CLUSTER).unwrap();
    blocks.write(key(1), b"one").unwrap();
    let pack = path.join(blocks.locate(key(1)).unwrap().0);
    std::fs::rename(&path, &away).unwrap();
    (2..5).for_each(|number| drop(blocks.write(key(number), b"lost").unwrap_err()));
    assert!(blocks.disk().check_in_place().is_err() && !path.exists());

    std::fs::create_dir(&path).unwrap();
    std::fs::write(&pack, b"another's").unwrap();
    blocks.write(key(2), b"lost").unwrap_err();
    blocks.remove(&[key(1)]).unwrap_err();
    assert_eq!((path.read_dir().unwrap().count(), std::fs::read(&pack).unwrap()), (1, b"another's".to_vec()));

    std::fs::remove_dir_all(&path).unwrap();
    std::fs::rename(&away, &path).unwrap();
    blocks.disk().check_in_place().unwrap();
    blocks.write(key(2), b"two").unwrap();
}

/// Mixes both I/O paths: large transfers bypass the page cache and reuse pooled buffers, and all others go
/// through the cache.
#[test]
fn large_and_small_blocks_and_reads_mix() {
    let folder = tempfile::tempdir().unwrap();
    let open = || DiskBlocks::open_directory(folder.path(), CLUSTER).unwrap();
    let sizes = || (0..).zip([1 << 20, 5000, 256 << 10, (1 << 20) - 1, 1, 1 << 20]);
    let check = |blocks: &DiskBlocks, number, size: usize| {
        for (offset, length) in [(0, size), (size / 3, size / 2), (size - 1, 1)] {
            let read = blocks.read(key(number), offset as u32, length as u32).unwrap().unwrap();
            assert!(read == data(number, size)[offset..][..length], "{number}: {length} bytes at {offset}");
            assert!(blocks.read_cached(key(number), offset as u32, length as u32) == Some(read));
        }
    };
    let blocks = open();
    for (number, size) in sizes() {
        blocks.write(key(number), &data(number, size)).unwrap();
        check(&blocks, number, size);
    }
    drop(blocks);
    let blocks = open();
    sizes().for_each(|(number, size)| check(&blocks, number, size));
}

#[test]
fn threads_write_read_and_remove_the_same_keys() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { pack_blocks: 7, ..Options::default() };
    let open = || Blocks::open(RealDisk::open(folder.path()).unwrap(), CLUSTER, options).unwrap();
    let blocks = open();
    let work = |thread: u8| {
        for round in 0..30 {
            let (own, shared) = (10 + thread * 30 + round, (thread + round) % 3);
            blocks.write(key(own), &data(own, 5000)).unwrap();
            blocks.write(key(shared), &data(shared, 5000)).unwrap();
            let read = blocks.read(key(shared), 0, 5000).unwrap();
            assert!(read.is_none_or(|read| read == data(shared, 5000)));
            assert_eq!(blocks.read(key(own), 0, 5000).unwrap().unwrap(), data(own, 5000));
            blocks.remove(&[key(shared), key(if round % 10 == 0 { shared } else { own })]).unwrap();
        }
    };
    std::thread::scope(|scope| (0..8).for_each(|thread| drop(scope.spawn(move || work(thread)))));
    drop(blocks);
    let blocks = open();
    assert_eq!(blocks.keys(key(0), 99), (1..25).map(|number| key(number * 10)).collect::<Vec<_>>());
    blocks.remove(&blocks.keys(key(0), 99)).unwrap();
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}

#[test]
fn the_blocks_of_a_deleted_pack_are_not_relied_on() {
    let folder = tempfile::tempdir().unwrap();
    let blocks = DiskBlocks::open_directory(folder.path(), CLUSTER).unwrap();
    (0..2).for_each(|number| blocks.write(key(number), b"old").unwrap());
    assert_eq!(blocks.doubt_vanished_packs().unwrap(), 0);
    std::fs::remove_file(folder.path().join(blocks.locate(key(0)).unwrap().0)).unwrap();
    assert_eq!([(); 2].map(|()| blocks.doubt_vanished_packs().unwrap()), [2, 0]);
    assert!(!blocks.contains(key(0)) && !blocks.contains(key(1)));
}

#[test]
fn the_padding_of_a_large_block_has_no_bytes_of_another() {
    let folder = tempfile::tempdir().unwrap();
    let blocks = DiskBlocks::open_directory(folder.path(), CLUSTER).unwrap();
    blocks.write(key(0), &vec![7; 1 << 20]).unwrap();
    blocks.write(key(1), &vec![8; 300_000]).unwrap();
    blocks.write(key(2), b"next").unwrap();
    let (pack, padded) = blocks.locate(key(1)).unwrap();
    let next = blocks.locate(key(2)).unwrap().1;
    let file = std::fs::read(folder.path().join(pack)).unwrap();
    assert_eq!(file[padded.end as usize..next.start as usize], [0; 3_104]);
}

#[test]
fn a_cached_read_neither_raises_nor_clears_a_doubt() {
    use std::os::unix::fs::FileExt;
    let folder = tempfile::tempdir().unwrap();
    let blocks = DiskBlocks::open_directory(folder.path(), CLUSTER).unwrap();
    blocks.write(key(0), &vec![7; 1 << 20]).unwrap();
    let (pack, offsets) = blocks.locate(key(0)).unwrap();
    let file = std::fs::File::options().write(true).open(folder.path().join(pack)).unwrap();
    let is_read_from_cache = || blocks.read_cached(key(0), 0, u32::MAX).is_some();
    file.write_all_at(&[8], offsets.start).unwrap();
    assert!(!is_read_from_cache() && blocks.contains(key(0)));
    blocks.read(key(0), 0, u32::MAX).unwrap_err();
    file.write_all_at(&[7], offsets.start).unwrap();
    assert!(!is_read_from_cache() && !blocks.contains(key(0)));
    blocks.read(key(0), 0, u32::MAX).unwrap();
    assert!(is_read_from_cache());
}

/// The folder is on the disk of the build, because a temporary one may be in memory.
#[cfg(target_os = "linux")]
#[test]
fn a_large_block_comes_from_the_disk_unless_the_cache_is_asked_for() {
    let disk_bytes = || -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse().unwrap()
    };
    let is_from_disk = |read: &dyn Fn() -> Option<bytes::Bytes>| {
        let before = disk_bytes();
        assert!(read().unwrap() == data(0, 900_001));
        disk_bytes() - before > 900_000
    };
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let blocks = DiskBlocks::open_directory(folder.path(), CLUSTER).unwrap();
    blocks.write(key(0), &data(0, 900_001)).unwrap();
    let cached = || blocks.read_cached(key(0), 0, u32::MAX);
    let direct = || blocks.read(key(0), 0, u32::MAX).unwrap();
    assert_eq!([is_from_disk(&cached), is_from_disk(&cached), is_from_disk(&direct)], [true, false, true]);

    // Earlier releases have not padded the last block of a pack.
    let (pack, offsets) = blocks.locate(key(0)).unwrap();
    let file = std::fs::File::options().write(true).open(folder.path().join(pack)).unwrap();
    file.set_len(offsets.end).unwrap();
    assert!(is_from_disk(&direct));
    file.set_len(offsets.end - 1).unwrap();
    blocks.read(key(0), 0, u32::MAX).unwrap_err();
}
