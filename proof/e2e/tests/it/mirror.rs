//! `quorate mirror`, with real processes and origins of the tests' own.

mod client;
mod commands;
mod downloads;
mod hardship;
mod integrity;
mod manual;
mod node;
mod origin;
mod packaging;
mod quirks;
mod rings;
mod security;
mod store;
mod trickle;
mod wire;

use quorate_protocol::Random;
use sha2::{Digest, Sha256};

const PIECE: usize = 4 << 20;

/// The size of the mirror's first request for a file.
const PROBE: usize = 16 << 10;

/// The size of a file that is cached, and cheap.
const SMALL: usize = 100_000;

/// Returns random bytes. They repeat with a prime period, so that no two pieces are equal.
fn content(seed: u64, size: usize) -> Vec<u8> {
    const PERIOD: usize = 4099;
    let mut random = Random::new(seed);
    let block: Vec<u8> = (0..PERIOD).map(|_| random.next_u64() as u8).collect();
    let mut bytes = block.repeat(size.div_ceil(PERIOD));
    bytes.truncate(size);
    bytes
}

/// Returns other bytes than `content(1, size)`, of which a probe sees no difference.
fn other_content(size: usize) -> Vec<u8> {
    [content(1, PROBE), content(2, size - PROBE)].concat()
}

fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the path under which a registry has these bytes.
fn blob_path(bytes: &[u8]) -> String {
    format!("/v2/app/blobs/sha256:{}", sha256(bytes))
}
