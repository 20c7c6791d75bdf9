//! The encoded size of watch messages in etcd's wire format. This size determines where a response is split
//! into fragments. It also determines when a stream's buffer, or a batch of past events, is full.

use alloc::vec::Vec;

use super::WatchEvent;
use crate::record::{KeyValue, Record};

/// The assumed size of a watch message without its events: header, ids and flags.
pub const MESSAGE_OVERHEAD: usize = 64;

/// Returns the encoded size of an event.
pub fn of_event((event, previous): &WatchEvent) -> usize {
    let (kind, kv) = match &event.record {
        Record::Put(kv) => (0, of_key_value(kv)),
        Record::Tombstone { key } => (2, of_bytes(key.len()) + of_number(event.revision.main)),
    };
    nested(kind + nested(kv) + previous.as_ref().map_or(0, |kv| nested(of_key_value(kv))))
}

/// Splits events so that each part is below `most` bytes, or has a single event. Returns each with its size.
pub fn split(events: Vec<WatchEvent>, most: usize) -> Vec<(Vec<WatchEvent>, usize)> {
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut bytes = MESSAGE_OVERHEAD;
    for event in events {
        let more = of_event(&event);
        if !part.is_empty() && bytes.saturating_add(more) >= most {
            parts.push((core::mem::take(&mut part), bytes));
            bytes = MESSAGE_OVERHEAD;
        }
        bytes += more;
        part.push(event);
    }
    if !part.is_empty() {
        parts.push((part, bytes));
    }
    parts
}

fn of_key_value(kv: &KeyValue) -> usize {
    let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
    of_bytes(kv.key.len()) + of_bytes(kv.value.len()) + numbers.map(of_number).iter().sum::<usize>()
}

/// Returns the size of a protobuf field with a payload of `length` bytes, including its tag and length.
fn nested(length: usize) -> usize {
    1 + varint(length as u64) + length
}

/// Returns the size of a byte field, which is omitted if empty.
fn of_bytes(length: usize) -> usize {
    if length == 0 { 0 } else { nested(length) }
}

/// Returns the size of a number field, which is omitted if zero.
fn of_number(number: i64) -> usize {
    if number == 0 { 0 } else { 1 + varint(number as u64) }
}

fn varint(number: u64) -> usize {
    (70 - (number | 1).leading_zeros() as usize) / 7
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Event, Revision};
    use bytes::Bytes;

    #[test]
    fn varints() {
        for (number, length) in [(0, 1), (127, 1), (128, 2), (16383, 2), (16384, 3), (u64::MAX, 10)] {
            assert_eq!(varint(number), length, "{number}");
        }
    }

    /// The expected sizes are derived from the message definitions in etcd's protobuf package `mvccpb`.
    #[test]
    fn events() {
        let key = Bytes::from_static(b"key");
        let kv = KeyValue {
            key: key.clone(),
            create_revision: 2,
            mod_revision: 300,
            version: 1,
            value: Bytes::from_static(b"value"),
            lease: 0,
        };
        let revision = Revision { main: 300, sub: 0 };
        let put = Event { revision, record: Record::Put(kv.clone()) };
        // The fields take 19 bytes: 5 for the key, 2 for `create_revision`, 3 for `mod_revision`, 2 for the
        // version, and 7 for the value. The record and the event each add 2 bytes for tag and length.
        assert_eq!(of_event(&(put.clone(), None)), 23);
        assert_eq!(of_event(&(put, Some(kv))), 44);
        let delete = Event { revision, record: Record::Tombstone { key } };
        // The fields take 10 bytes: 2 for the event type, 5 for the key, and 3 for `mod_revision`. The tags
        // and lengths of the record and the event add 4 bytes.
        assert_eq!(of_event(&(delete, None)), 14);
    }
}
