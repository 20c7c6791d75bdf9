//! The keys in a virtual host's store: a byte that says what the key holds, and up to two big-endian numbers.

use alloc::vec::Vec;

use crate::output::MessageId;

/// This key, [`COUNTERS`] and [`IMPORT`] have no number.
pub const LEVEL: u8 = 0;
pub const COUNTERS: u8 = 1;
/// By member.
pub const FEED: u8 = 2;
pub const EXCHANGE: u8 = 3;
pub const QUEUE: u8 = 4;
pub const BINDING: u8 = 5;
pub const CONNECTION: u8 = 6;
pub const CHANNEL: u8 = 7;
pub const CONSUMER: u8 = 8;
pub const LIST: u8 = 9;
/// By list and by page number.
pub const PAGE: u8 = 10;
/// By id and by size. With the size in the key, a restore need not read the value.
pub const MESSAGE: u8 = 11;
pub const DEFERRED: u8 = 12;
/// By connection.
pub const BACKLOG_TURN: u8 = 13;
/// By the last id that it covers.
pub const ARRIVAL: u8 = 14;
pub const TIMER: u8 = 15;
pub const LETTER: u8 = 16;
/// By queue.
pub const LETTER_TURN: u8 = 17;
/// By exchange.
pub const ABANDONED: u8 = 18;
/// By the last id that it covers.
pub const AGE_MARK: u8 = 19;
pub const DEFAULTS: u8 = 20;
/// By page number.
pub const ARRIVAL_PAGE: u8 = 21;
/// The highest key.
pub const IMPORT: u8 = 255;

pub fn of(kind: u8, numbers: &[u64]) -> Vec<u8> {
    [kind].into_iter().chain(numbers.iter().flat_map(|number| number.to_be_bytes())).collect()
}

pub fn message(id: MessageId, size: u32) -> Vec<u8> {
    of(MESSAGE, &[id.0, size.into()])
}

/// Returns the arguments of [`of`].
pub fn parse(key: &[u8]) -> Option<(u8, Vec<u64>)> {
    let (kind, rest) = key.split_first()?;
    let (numbers, []) = rest.as_chunks() else { return None };
    Some((*kind, numbers.iter().copied().map(u64::from_be_bytes).collect()))
}
