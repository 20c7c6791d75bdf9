//! Tests `quorate mirror` with real processes. The tests run their own origins.

mod client;
mod commands;
mod downloads;
mod fidelity;
mod hardship;
mod integrity;
mod isolation;
mod manual;
mod node;
mod origin;
mod packaging;
mod purge;
mod quirks;
mod rings;
mod security;
mod store;
mod trickle;
mod wire;

use quorate_protocol::Random;
use sha2::{Digest, Sha256};

const PIECE: usize = 4 << 20;

/// The number of bytes that a mirror asks the origin for in a probe, which identifies a file.
const PROBE: usize = 16 << 10;

/// What a cached download costs the origin: the probe, and the last byte as a proof of permission.
const HIT: usize = PROBE + 1;

/// A file size that is large enough for the mirror to cache the file, yet small enough to keep tests fast.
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

/// Returns bytes that differ from `content(1, size)` only after the first `PROBE` bytes, so that a probe
/// cannot tell the two apart.
fn other_content(size: usize) -> Vec<u8> {
    [content(1, PROBE), content(2, size - PROBE)].concat()
}

fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the path at which a container registry would serve these bytes as a blob.
fn blob_path(bytes: &[u8]) -> String {
    format!("/v2/app/blobs/sha256:{}", sha256(bytes))
}
