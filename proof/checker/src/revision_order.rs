//! Property **RevisionOrder**: the order of the store's revisions agrees with real time.
//!
//! Source: etcd's API guarantees. Every response header has the store's revision at the instant when the
//! operation took effect. So these rules hold, whichever keys the operations use:
//!
//! 1. If operation `a` was answered before `b` was invoked, then `revision(a) <= revision(b)`. If `b` wrote
//!    something, then `revision(a) < revision(b)`, because a write gets a new revision. So the header of a
//!    linearizable read is not older than any answer given before the read was invoked. A stale read violates
//!    this rule.
//! 2. No two transactions write at the same revision.
//! 3. If a response's header has revision `h`, every key-value pair in the response has `create_revision <=
//!    mod_revision <= h`.
//!
//! The check takes O(n log n) time for n operations. Revisions that pass it also determine the order of the
//! answered operations, which keeps the search in [`crate::linearizable`] short.

use crate::Violation;
use crate::history::{Operation, Return};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

const PROPERTY: &str = "RevisionOrder";

/// Checks, across all keys, that revisions agree with real time, that no two transactions write at the same
/// revision, and that no response has a key that is newer than its header.
pub fn check(operations: &[Operation]) -> Result<(), Violation> {
    let answered: Vec<(&Operation, &Return)> =
        operations.iter().filter_map(|operation| Some((operation, operation.answer()?))).collect();
    for (operation, answer) in &answered {
        plausible(operation, answer)?;
    }
    unique(&answered)?;
    in_real_time(&answered)
}

fn plausible(operation: &Operation, answer: &Return) -> Result<(), Violation> {
    if operation.answered < operation.invoked {
        return Err(Violation::new(PROPERTY, format!("answered before it was invoked: {operation}")));
    }
    let (Return::Get { record: Some(record), .. } | Return::Cas { found: Some(record), .. }) = answer else {
        return Ok(());
    };
    if record.create_revision > record.mod_revision || record.mod_revision > answer.revision() {
        return Err(Violation::new(PROPERTY, format!("a record newer than the store: {operation}")));
    }
    Ok(())
}

fn unique(answered: &[(&Operation, &Return)]) -> Result<(), Violation> {
    let mut writers: BTreeMap<u64, &Operation> = BTreeMap::new();
    for (operation, answer) in answered.iter().filter(|(_, answer)| answer.wrote()) {
        let Some(other) = writers.insert(answer.revision(), operation) else { continue };
        // Operations on different keys are parts of one transaction if they have the same client and times.
        let together = other.client == operation.client
            && other.invoked == operation.invoked
            && other.answered == operation.answered
            && other.call.key() != operation.call.key();
        if !together {
            let detail =
                format!("two writes were given revision {}:\n  {other}\n  {operation}", answer.revision());
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    Ok(())
}

fn in_real_time(answered: &[(&Operation, &Return)]) -> Result<(), Violation> {
    let mut by_invocation = answered.to_vec();
    by_invocation.sort_by_key(|(operation, _)| operation.invoked);
    let mut by_end = answered.to_vec();
    by_end.sort_by_key(|(operation, _)| operation.answered);
    let mut ended = by_end.into_iter().peekable();
    let mut newest: Option<(&Operation, u64)> = None;
    for (operation, answer) in by_invocation {
        while let Some((earlier, its)) = ended.next_if(|(earlier, _)| earlier.answered < operation.invoked) {
            if newest.is_none_or(|(_, revision)| its.revision() > revision) {
                newest = Some((earlier, its.revision()));
            }
        }
        let Some((earlier, revision)) = newest else { continue };
        if answer.revision() < revision || (answer.wrote() && answer.revision() == revision) {
            let detail = format!("the later operation has the older revision:\n  {earlier}\n  {operation}");
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    Ok(())
}
