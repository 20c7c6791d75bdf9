//! Tests the block store under crashes, failing operations, damage and a full disk, and on a real file
//! system.

mod damage;
mod doubt;
mod index;
mod model;
mod real;

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_blocks::{Blocks, IndexOptions, Key, MemoryDisk, Options};

const CLUSTER: u64 = 0xc1;
const OPTIONS: Options = Options { pack_bytes: 40_000, pack_blocks: 5 };

fn open(disk: &MemoryDisk) -> Blocks<MemoryDisk> {
    Blocks::open(disk.clone(), CLUSTER, OPTIONS).unwrap()
}

/// Opens a store whose index has three entries in a page.
fn open_indexed(disk: &MemoryDisk, index: &MemoryDisk) -> Blocks<MemoryDisk> {
    static STARTS: AtomicU64 = AtomicU64::new(0);
    open_with_nonce(disk, index, STARTS.fetch_add(1, Ordering::Relaxed) << 32)
}

fn open_with_nonce(disk: &MemoryDisk, index: &MemoryDisk, nonce: u64) -> Blocks<MemoryDisk> {
    let blocks = Blocks::unloaded(disk.clone(), CLUSTER, OPTIONS);
    blocks.set_index_disk(index.clone(), IndexOptions { min_blocks: 1, page_entries: 3 }, nonce, |_| true);
    // The tests with faults may keep the disk from being listed.
    _ = blocks.load();
    blocks
}

fn key(number: u8) -> Key {
    [number; 24]
}

/// Returns test data without zero bytes, so that a hole in a file (which reads as zeros) never passes for it.
fn data(number: u8, length: usize) -> Vec<u8> {
    (0..length).map(|at| ((at + usize::from(number) * 7) % 251) as u8 + 1).collect()
}
