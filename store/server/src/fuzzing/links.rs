//! Fuzzes what members send each other for a cache. The input is a message of a link, or a journal's entry.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_cache::Entry;
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};
use quorate_redis_host::LinkMessage;

/// Files of recorded encodings. Each of their lines begins with an encoding in hexadecimal digits.
const RECORDED: [&str; 2] = [
    include_str!("../../../../services/redis/cache/tests/encodings/entries-level-6.txt"),
    include_str!("../../../../services/redis/host/tests/encodings/link-level-6.txt"),
];

fn round_trip<T: Decode + Encode + PartialEq + Debug>(data: &[u8]) {
    if let Ok(value) = Reader::whole::<T>(Bytes::copy_from_slice(data)) {
        assert_eq!(Reader::whole::<T>(Writer::whole(&value)).ok(), Some(value));
    }
}

pub fn run(data: &[u8]) {
    round_trip::<Entry>(data);
    round_trip::<LinkMessage>(data);
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |line: &str| {
        (0..).step_by(2).map_while(|at| u8::from_str_radix(line.get(at..at + 2)?, 16).ok()).collect()
    };
    RECORDED.into_iter().flat_map(str::lines).map(seed).collect()
}
