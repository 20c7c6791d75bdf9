//! Property **Replay**: a read at a revision returns the state that results from all changes up to that
//! revision.
//!
//! Source: the state machine approach (Schneider 1990), in which state is a function of the sequence of
//! commands. Each response carries its revision. So, given the full history of events, each response can be
//! recomputed exactly, without a search. A read at header revision `h`, even a serializable (stale) one,
//! returns the newest change of the key with revision `<= h`. A compare-and-swap and a delete depend on the
//! state just before their own revision. Together with [`crate::revision_order`], this check proves
//! linearizability. Unlike [`crate::linearizable`], it trusts the store's history, so both checks are useful.

use crate::Violation;
use crate::events::Event;
use crate::history::{Call, Operation, Record, Return};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use bytes::Bytes;

const PROPERTY: &str = "Replay";

/// The events of each key, in the order of their revisions.
type Changes<'a> = BTreeMap<&'a Bytes, Vec<&'a Event>>;

/// Checks that every response matches the state that `events` give its key at the response's revision.
pub fn check(operations: &[Operation], events: &[Event]) -> Result<(), Violation> {
    let changes = changes(events);
    for operation in operations {
        let Some(answer) = operation.answer() else { continue };
        let key = operation.call.key();
        let before = answer.revision() - u64::from(answer.wrote() && answer.revision() > 0);
        let due = at(&changes, key, before);
        let right = match (&operation.call, answer) {
            (Call::Get { .. }, Return::Get { record, .. }) => *record == due,
            (Call::Delete { .. }, Return::Delete { deleted, .. }) => *deleted == u64::from(due.is_some()),
            (Call::Cas { expect, .. }, Return::Cas { succeeded, found, .. }) => {
                let holds = *expect == due.as_ref().map_or(0, |record| record.mod_revision);
                *succeeded == holds && (holds || *found == due)
            }
            (Call::Put { .. }, Return::Put { .. }) => true,
            _ => false,
        };
        if !right {
            let shown = due.map_or_else(|| "nothing".into(), |record| format!("{record}"));
            let detail = format!("at revision {before} the history leaves {shown}:\n  {operation}");
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    Ok(())
}

/// Checks that replaying `events` up to `revision` results in `map`. `map` is a node's complete key-value
/// state at that revision.
pub fn check_map(revision: u64, map: &BTreeMap<Bytes, Record>, events: &[Event]) -> Result<(), Violation> {
    let changes = changes(events);
    for (key, record) in map {
        let due = at(&changes, key, revision);
        if due.as_ref() != Some(record) {
            let shown = due.map_or_else(|| "nothing".into(), |record| format!("{record}"));
            let detail =
                format!("key {key:?} is {record} at revision {revision}, the history leaves {shown}");
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    for key in changes.keys().filter(|key| !map.contains_key(key.as_ref())) {
        if let Some(due) = at(&changes, key, revision) {
            let detail = format!("key {key:?} is missing at revision {revision}, the history leaves {due}");
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    Ok(())
}

fn changes(events: &[Event]) -> Changes<'_> {
    let mut changes: Changes<'_> = BTreeMap::new();
    for event in events {
        changes.entry(&event.key).or_default().push(event);
    }
    changes
}

/// Returns the value, revisions and version of `key` when the store is at `revision`.
fn at(changes: &Changes<'_>, key: &Bytes, revision: u64) -> Option<Record> {
    let events = changes.get(key)?;
    let end = events.partition_point(|event| event.revision <= revision);
    events.get(end.checked_sub(1)?)?.record()
}
