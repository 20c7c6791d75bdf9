//! Property **WatchUnique**: an event never appears on a watch twice.

use super::{Delivery, Stream};
use crate::Violation;
use crate::events::{Change, Event};
use alloc::collections::BTreeMap;
use alloc::format;
use bytes::Bytes;

const PROPERTY: &str = "WatchUnique";

/// The identity of an event: its revision, its key and, for a put, the creation revision and the version. The
/// last two tell apart several puts of one key in the same transaction.
type Name<'a> = (u64, &'a Bytes, Option<(u64, u64)>);

fn name(event: &Event) -> Name<'_> {
    let put = match event.change {
        Change::Put { create_revision, version, .. } => Some((create_revision, version)),
        Change::Delete => None,
    };
    (event.revision, &event.key, put)
}

/// Checks that no event is repeated, across connections too.
///
/// A transaction that alternately puts and deletes one key can produce identical events. Such an event may
/// arrive as often as the history contains it.
pub fn check(stream: &Stream, history: &[Event]) -> Result<(), Violation> {
    let mut seen: BTreeMap<Name<'_>, usize> = BTreeMap::new();
    for delivery in stream.deliveries() {
        match delivery {
            Delivery::Start { from: Some(from), .. } => seen.retain(|(revision, ..), _| *revision < from),
            Delivery::Events(events) => {
                for event in events {
                    let times = seen.entry(name(event)).or_default();
                    *times += 1;
                    if *times > 1 && *times > made(event, history) {
                        return Err(Violation::new(PROPERTY, format!("received {times} times: {event}")));
                    }
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns how often `event` occurs in `history`. Two events count as equal if their `name` is equal.
fn made(event: &Event, history: &[Event]) -> usize {
    let start = history.partition_point(|known| known.revision < event.revision);
    let same = history.iter().skip(start).take_while(|known| known.revision == event.revision);
    same.filter(|known| name(known) == name(event)).count()
}
