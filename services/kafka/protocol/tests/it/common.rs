//! Sample batches, and seeded damage.

use bytes::{Bytes, BytesMut};
use quorate_kafka::records::{self, Record};
use quorate_protocol::Random;
use quorate_streams::settings::{Edit, Settings};

pub const NOW_MS: i64 = 1_700_000_000_000;

/// The positions of fields in a batch.
pub const ATTRIBUTES_AT: usize = 21;
pub const MAX_TIMESTAMP_AT: usize = 35;

pub fn samples() -> Vec<Record<'static>> {
    let headers: Vec<(&[u8], Option<&[u8]>)> = vec![(b"h", Some(b"x")), (b"null", None)];
    vec![
        Record { offset: 0, timestamp: NOW_MS, key: Some(b"k"), value: Some(&[7; 300]), headers },
        Record { offset: 1, timestamp: NOW_MS + 5, key: Some(b""), ..Record::default() },
        Record { offset: 2, timestamp: NOW_MS - 5, key: Some(b"l"), value: Some(b""), ..Record::default() },
    ]
}

pub fn batch() -> Bytes {
    records::build(&samples(), Some((1, 2, 3)))
}

/// Overwrites a part of a batch, and corrects the checksum.
pub fn patched(batch: &[u8], at: usize, bytes: &[u8]) -> Bytes {
    let mut batch = BytesMut::from(batch);
    batch[at..][..bytes.len()].copy_from_slice(bytes);
    records::seal(batch)
}

pub fn settings(pairs: &[(&str, &str)]) -> Settings {
    let mut settings = Settings::default();
    for (name, value) in pairs {
        settings.edit(name, &Edit::Set((*value).into()));
        assert!(settings.is_set(name));
    }
    settings
}

/// Changes, inserts or removes a few bytes. The first `kept` bytes stay as they are.
pub fn mutated(input: &[u8], kept: usize, random: &mut Random) -> Vec<u8> {
    let mut bytes = input.to_vec();
    for _ in 0..random.between(1, 3) {
        let at = kept + random.below((bytes.len() - kept) as u64 + 1) as usize;
        let byte = [0, 1, 0x7f, 0x80, 0xff, random.next_u64() as u8][random.below(6) as usize];
        match random.below(8) {
            0 => bytes.truncate(at),
            1 => drop(bytes.splice(at..at, vec![byte; random.between(1, 10) as usize])),
            2 => bytes[at..].iter_mut().take(8).for_each(|old| *old = byte),
            _ => bytes[at..].iter_mut().take(1).for_each(|old| *old = byte),
        }
    }
    bytes
}
