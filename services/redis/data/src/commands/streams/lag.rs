//! How many entries a group has read, and how many remain. Deletions can make both unknown.
//!
//! Users can set the counters to anything, so the arithmetic wraps, as it does in Redis.

use quorate_table::{Group, Stream, StreamId};

pub(super) fn first_id(stream: &Stream) -> StreamId {
    stream.nth(0).map_or(StreamId::MIN, |(id, _)| id)
}

/// Returns true if some deleted entry had an id of at least `id`, and did not precede the first entry.
fn has_gap_from(stream: &Stream, id: StreamId) -> bool {
    let deleted = stream.max_deleted_id();
    deleted >= id && deleted >= first_id(stream)
}

/// Returns how many entries were ever added up to an id, if the counters of a nonempty stream show it.
fn added_up_to(stream: &Stream, id: StreamId) -> Option<u64> {
    let added = stream.entries_added();
    if id == stream.last_id() {
        return Some(added);
    }
    let first = first_id(stream);
    (id <= first && !has_gap_from(stream, first))
        .then(|| added.wrapping_sub(stream.len() as u64).wrapping_add((id == first).into()))
}

/// Returns a group's `entries_read` after the delivery of `id`, which follows `last`.
pub(super) fn count_delivery(
    stream: &Stream,
    entries_read: Option<u64>,
    last: StreamId,
    id: StreamId,
) -> Option<u64> {
    match entries_read {
        Some(read) if last >= first_id(stream) && !has_gap_from(stream, last) => Some(read.wrapping_add(1)),
        _ => added_up_to(stream, id),
    }
}

pub(super) fn lag(stream: &Stream, group: Group) -> Option<i64> {
    if stream.is_empty() || group.last_delivered.max(stream.max_deleted_id()) < first_id(stream) {
        return Some(stream.len() as i64);
    }
    let read = match group.entries_read {
        Some(read) if !has_gap_from(stream, group.last_delivered) => read,
        _ => added_up_to(stream, group.last_delivered)?,
    };
    Some(stream.entries_added().wrapping_sub(read) as i64)
}
