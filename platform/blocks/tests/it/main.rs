//! Tests the block store under crashes, failing operations, damage and a full disk, and on a real file
//! system.

mod damage;
mod doubt;
mod model;
mod real;

use quorate_blocks::{Blocks, Key, MemoryDisk, Options};

const CLUSTER: u64 = 0xc1;

fn open(disk: &MemoryDisk) -> Blocks<MemoryDisk> {
    Blocks::open(disk.clone(), CLUSTER, Options { pack_bytes: 40_000, pack_blocks: 5 }).unwrap()
}

fn key(number: u8) -> Key {
    [number; 24]
}

/// Returns test data without zero bytes, so that a hole in a file (which reads as zeros) never passes for it.
fn data(number: u8, length: usize) -> Vec<u8> {
    (0..length).map(|at| ((at + usize::from(number) * 7) % 251) as u8 + 1).collect()
}
