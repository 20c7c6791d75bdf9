//! Property **Linearizability** of a bucket: its conditional changes, renames, reads and listings happen one
//! at a time, each at an instant between its invocation and its response.
//!
//! Source: Herlihy & Wing 1990; the search is that of Wing & Gong 1993, with Lowe's memoisation. Renames and
//! listings concern several keys at once, so the bucket is checked as a whole. It cannot be checked key by
//! key as in [`crate::linearizable`].
//!
//! # Caveats
//!
//! The bucket must be empty at first. Every operation must have a known outcome, so the host must find out
//! whether an unanswered change took effect. If it did, the host records the change, with a response time by
//! which the change had certainly taken effect. Otherwise the host leaves the change out. The search is
//! exponential in the number of changes that overlap.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::Violation;

/// The objects of a bucket, by key. The number identifies the content of an object's version.
type Objects = BTreeMap<String, u64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Always,
    Absent,
    Matches(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Put {
        key: String,
        value: u64,
        condition: Condition,
    },
    Delete {
        key: String,
        condition: Condition,
    },
    /// Renames an object. The source must exist; the condition applies to the destination.
    Rename {
        from: String,
        to: String,
        condition: Condition,
    },
    /// Renames all keys with a prefix. At least one such key must exist.
    RenameFolder {
        from: String,
        to: String,
    },
}

/// An operation with its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// All of these changes were made, in order.
    Changed(Vec<Change>),
    /// None of these changes was made, because one of them was impossible.
    Refused(Vec<Change>),
    Read {
        key: String,
        value: Option<u64>,
    },
    /// A listing: all its pages together, in ascending order. With `has_folders`, a key that has a slash
    /// after the prefix is truncated after that slash, and has no value.
    Listed {
        prefix: String,
        has_folders: bool,
        entries: Vec<(String, Option<u64>)>,
    },
}

/// An operation on a bucket, with the times of its invocation and answer. These are defined as in
/// [`crate::history`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub invoked: u64,
    pub answered: u64,
    pub step: Step,
}

impl Condition {
    fn require(self, value: Option<u64>) -> Option<()> {
        let holds = match self {
            Condition::Always => true,
            Condition::Absent => value.is_none(),
            Condition::Matches(expected) => value == Some(expected),
        };
        holds.then_some(())
    }
}

impl Change {
    fn apply(&self, mut objects: Objects) -> Option<Objects> {
        match self {
            Change::Put { key, value, condition } => {
                condition.require(objects.insert(key.clone(), *value))?
            }
            Change::Delete { key, condition } => condition.require(objects.remove(key))?,
            Change::Rename { from, to, condition } => {
                let value = objects.remove(from)?;
                condition.require(objects.insert(to.clone(), value))?;
            }
            Change::RenameFolder { from, to } => {
                let moved: Vec<_> = objects.extract_if(.., |key, _| key.starts_with(from)).collect();
                moved.first()?;
                objects.extend(moved.into_iter().map(|(key, value)| (key.replacen(from, to, 1), value)));
            }
        }
        Some(objects)
    }
}

impl Step {
    /// Returns the bucket's objects after this operation, or `None` if its result is impossible.
    fn after(&self, objects: &Objects) -> Option<Objects> {
        let apply = |changes: &[Change]| {
            changes.iter().try_fold(objects.clone(), |before, change| change.apply(before))
        };
        let is_possible = match self {
            Step::Changed(changes) => return apply(changes),
            Step::Refused(changes) => apply(changes).is_none(),
            Step::Read { key, value } => objects.get(key) == value.as_ref(),
            Step::Listed { prefix, has_folders, entries } => list(objects, prefix, *has_folders) == *entries,
        };
        is_possible.then(|| objects.clone())
    }
}

fn list(objects: &Objects, prefix: &str, has_folders: bool) -> Vec<(String, Option<u64>)> {
    let entry = |(key, value): (&String, &u64)| {
        Some(match key.strip_prefix(prefix)?.split_once('/').filter(|_| has_folders) {
            Some((folder, _)) => (format!("{prefix}{folder}/"), None),
            None => (key.clone(), Some(*value)),
        })
    };
    let mut entries: Vec<_> = objects.iter().filter_map(entry).collect();
    entries.dedup();
    entries
}

/// Checks that the operations on one bucket are linearizable.
pub fn check(operations: &[Operation]) -> Result<(), Violation> {
    // Each stack entry is a pair: the operations that are not ordered yet, and the bucket's objects after the
    // operations that are.
    let mut stack = vec![((0..operations.len()).collect::<Vec<_>>(), Objects::new())];
    let (mut seen, mut furthest) = (BTreeSet::new(), stack[0].clone());
    while let Some((left, objects)) = stack.pop() {
        let Some(deadline) = left.iter().map(|at| operations[*at].answered).min() else { return Ok(()) };
        let ready = left.iter().filter(|at| operations[**at].invoked <= deadline);
        let mut next: Vec<_> =
            ready.filter_map(|at| Some((*at, operations[*at].step.after(&objects)?))).collect();
        // If a read or a refused change can come next, take it and try no alternative. It changes nothing, so
        // ordering it later cannot help.
        if let Some(read) = next.iter().position(|(at, _)| !matches!(operations[*at].step, Step::Changed(_)))
        {
            next = vec![next.swap_remove(read)];
        }
        for (taken, after) in next.into_iter().rev() {
            let configuration = (left.iter().copied().filter(|at| *at != taken).collect::<Vec<_>>(), after);
            if seen.insert(configuration.clone()) {
                stack.push(configuration);
            }
        }
        if left.len() < furthest.0.len() {
            furthest = (left, objects);
        }
    }
    let (left, objects) = furthest;
    let deadline = left.iter().map(|at| operations[*at].answered).min().unwrap_or_default();
    let stuck = left.iter().map(|at| &operations[*at]).filter(|operation| operation.invoked <= deadline);
    let lines: String =
        stuck.map(|next| format!("\n  [{}..{}] {:?}", next.invoked, next.answered, next.step)).collect();
    Err(Violation::new(
        "Linearizability",
        format!("the longest order ends with {objects:?}, and none of these can follow:{lines}"),
    ))
}
