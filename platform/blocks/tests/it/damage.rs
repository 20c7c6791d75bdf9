//! Damaged bytes and unreadable sectors make only the blocks that they touch unreadable.

use quorate_blocks::{BlockError, Blocks, Disk, MemoryDisk, Options};

use crate::{CLUSTER, data, key, open};

/// Returns a disk with one closed pack and one open pack.
fn filled() -> MemoryDisk {
    let disk = MemoryDisk::new();
    let blocks = open(&disk);
    (0..8).for_each(|number| blocks.write(key(number), &data(number, 40)).unwrap());
    disk
}

fn count_lost(blocks: &Blocks<MemoryDisk>) -> usize {
    let is_lost = |number: &u8| match blocks.read(key(*number), 0, 40) {
        Ok(Some(read)) => {
            assert_eq!(read, data(*number, 40));
            false
        }
        Ok(None) | Err(BlockError::Damaged { .. }) => true,
        Err(BlockError::Io { .. }) if !blocks.contains(key(*number)) => true,
        Err(error) => panic!("{error}"),
    };
    let lost: Vec<u8> = (0..8).filter(is_lost).collect();
    assert_eq!((blocks.usage().blocks - blocks.doubts()) as usize, 8 - lost.len());
    lost.iter().for_each(|number| blocks.write(key(*number), &data(*number, 40)).unwrap());
    lost.len()
}

#[test]
fn any_damaged_byte_costs_at_most_one_block() {
    let (original, mut lost) = (filled(), 0);
    for (file, size) in original.sizes() {
        for byte in (0..size).filter(|byte| *byte < 800 || byte % 4096 < 44) {
            for is_running in [false, true] {
                let disk = original.duplicate();
                let running = is_running.then(|| open(&disk));
                assert!(disk.flip(&file, byte, byte as u8));
                let count = count_lost(&running.unwrap_or_else(|| open(&disk)));
                assert!(count <= 1, "{file}, byte {byte}: {count} blocks");
                assert_eq!(count_lost(&open(&disk)), 0, "{file}, byte {byte}");
                lost += count;
            }
        }
    }
    assert_eq!(lost, 2 * 8 * (128 + 40));
}

#[test]
fn an_unreadable_sector_costs_the_blocks_in_it() {
    for (offset, lost) in [(0, 3), (512, 2), (4096, 1)] {
        let disk = filled();
        assert!(disk.spoil(&disk.sizes()[0].0, offset..offset + 1));
        assert_eq!(count_lost(&open(&disk)), lost);
    }
}

#[test]
fn only_the_pieces_of_a_range_are_read_and_checked() {
    let disk = MemoryDisk::new();
    let blocks = Blocks::open(disk.clone(), CLUSTER, Options::default()).unwrap();
    let block = data(1, 200_000);
    blocks.write(key(0), b"keeps the pack").unwrap();
    blocks.write(key(1), &block).unwrap();
    let (file, place) = blocks.locate(key(1)).unwrap();
    disk.flip(&file, place.start + 65_535, 0);
    let read = |offset, length| blocks.read(key(1), offset, length);
    assert_eq!(read(65_536, 70_000).unwrap().unwrap(), block[65_536..135_536]);
    assert_eq!(read(199_999, u32::MAX).unwrap().unwrap(), block[199_999..]);
    assert!(read(u32::MAX, 5).unwrap().unwrap().is_empty());
    let before = disk.used_bytes();
    assert!(matches!(read(0, 1), Err(BlockError::Damaged { .. })));
    assert!(read(65_536, 9).is_ok() && !blocks.contains(key(1)));
    assert_eq!(disk.used_bytes(), before);
}

#[test]
fn a_write_replaces_a_damaged_block_that_nobody_has_read() {
    let disk = filled();
    let blocks = open(&disk);
    let (file, place) = blocks.locate(key(2)).unwrap();
    disk.flip(&file, place.start, 0);
    blocks.write(key(2), &data(2, 40)).unwrap();
    assert_eq!(count_lost(&blocks), 0);
}

#[test]
fn a_pack_inside_a_block_is_only_data() {
    let (inner, disk) = (filled(), MemoryDisk::new());
    open(&disk).write(key(99), &inner.content(&inner.sizes()[0].0).unwrap()).unwrap();
    disk.flip(&disk.sizes()[0].0, 0, 0);
    assert_eq!(open(&disk).keys(key(0), 9), [key(99)]);
}

#[test]
fn another_cluster_another_version_and_wrong_lengths_are_refused() {
    let disk = filled();
    let refusal = |cluster| Blocks::open(disk.clone(), cluster, Options::default()).err().unwrap();
    assert!(matches!(refusal(2), BlockError::Foreign { found: CLUSTER, expected: 2, .. }));
    for bytes in [0, (1 << 20) + 1] {
        assert!(matches!(open(&disk).write(key(9), &vec![1; bytes]), Err(BlockError::Length { .. })));
    }
    disk.create("pack-v2-0").unwrap();
    assert!(matches!(refusal(CLUSTER), BlockError::Format { .. }));
}
