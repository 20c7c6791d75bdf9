//! Checks the guarantees of a cache against what its clients have seen.
//!
//! Every key holds a list, to which transactions append unique elements. So the longest value that was read
//! gives the order of a key's writes, and no search is needed (Kingsbury and Alvaro 2020). The history must
//! end with a read of every key.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use alloc::{format, vec};

use crate::Violation;

pub type Key = u64;
pub type Element = u16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    #[default]
    Unknown,
    /// The client was told that the transaction had no effect.
    Refused,
    /// The client got its answer at the time `at`, from the leader of `round`.
    Done { at: u64, round: u64 },
}

/// A single command or a transaction.
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    pub sent_at: u64,
    /// The index of the transaction that precedes this one in a pipeline.
    pub follows: Option<usize>,
    pub appends: Vec<(Key, Element)>,
    pub reads: Vec<(Key, Vec<Element>)>,
    pub outcome: Outcome,
}

/// Checks the properties that must hold whatever the cache's durability setting is.
///
/// # Errors
/// Returns a violation of AtMostOnce or DeposedSilent.
pub fn check_any_durability(history: &[Transaction]) -> Result<(), Violation> {
    let possible = history.iter().filter(|txn| txn.outcome != Outcome::Refused);
    let sent: BTreeSet<_> = possible.flat_map(|txn| &txn.appends).collect();
    let mut reads: Vec<_> = history.iter().flat_map(|txn| &txn.reads).collect();
    // Skip a list that is a prefix of another read of the same key: checking the longer list covers it.
    reads.sort_by(|a, b| b.cmp(a));
    reads.dedup_by(|shorter, longer| shorter.0 == longer.0 && longer.1.starts_with(&shorter.1));
    for (key, list) in reads {
        let mut seen = BTreeSet::new();
        if let Some(element) = list.iter().find(|it| !seen.insert(**it) || !sent.contains(&(*key, **it))) {
            let detail = format!("key {key} has {element} more often than it was appended: {list:?}");
            return Err(Violation::new("AtMostOnce", detail));
        }
    }
    let answers = history.iter().filter_map(|txn| match txn.outcome {
        Outcome::Done { at, round } => Some((round, at, txn)),
        _ => None,
    });
    let mut first_answers = BTreeMap::new();
    for (round, at, _) in answers.clone() {
        first_answers.entry(round).and_modify(|first| *first = at.min(*first)).or_insert(at);
    }
    for (round, _, txn) in answers {
        if let Some((later, at)) = first_answers.range(round + 1..).find(|(_, at)| **at < txn.sent_at) {
            let detail = format!("the leader of round {later} answered at {at}, before {txn:?}");
            return Err(Violation::new("DeposedSilent", detail));
        }
    }
    Ok(())
}

/// Checks what holds under the durability `sync`.
///
/// # Errors
/// Returns the first violation.
pub fn check_sync(history: &[Transaction]) -> Result<(), Violation> {
    check_any_durability(history)?;
    let lists = longest_lists(history)?;
    let kept: BTreeSet<_> = lists.iter().flat_map(|(key, list)| list.iter().map(|it| (*key, *it))).collect();
    let mut writers = BTreeMap::new();
    let mut effective = Vec::new();
    for (index, txn) in history.iter().enumerate() {
        writers.extend(txn.appends.iter().map(|append| (*append, index)));
        let count = txn.appends.iter().filter(|append| kept.contains(append)).count();
        if count == 0 && !matches!(txn.outcome, Outcome::Done { .. }) {
            continue;
        }
        if count < txn.appends.len() {
            let property = if count == 0 { "Durable" } else { "Atomic" };
            return Err(Violation::new(property, format!("{count} elements are left of {txn:?}")));
        }
        effective.push((index, txn));
    }
    let writer = |key: Key, position: usize| Some(writers[&(key, *lists[&key].get(position)?)]);
    let mut edges = Vec::new();
    for (key, list) in &lists {
        edges.extend((1..list.len()).filter_map(|at| writer(*key, at - 1).zip(writer(*key, at))));
    }
    for (index, txn) in effective {
        edges.extend(txn.follows.zip(Some(index)));
        for (key, list) in &txn.reads {
            edges.extend(list.len().checked_sub(1).and_then(|last| writer(*key, last)).zip(Some(index)));
            edges.extend(Some(index).zip(writer(*key, list.len())));
        }
    }
    check_order(history, &edges)
}

fn longest_lists(history: &[Transaction]) -> Result<BTreeMap<Key, &[Element]>, Violation> {
    let mut lists = BTreeMap::<Key, &[Element]>::new();
    for (key, list) in history.iter().flat_map(|txn| &txn.reads) {
        let longest = lists.entry(*key).or_default();
        if list.starts_with(longest) {
            *longest = list;
        } else if !longest.starts_with(list) {
            return Err(Violation::new("ReadKept", format!("key {key} was both {longest:?} and {list:?}")));
        }
    }
    Ok(lists)
}

/// Checks that the order in `edges` has no cycle and agrees with real time. A transaction can take effect
/// only once it and all its predecessors have been sent, and must not be answered before that moment.
fn check_order(history: &[Transaction], edges: &[(usize, usize)]) -> Result<(), Violation> {
    let mut successors = vec![Vec::new(); history.len()];
    let mut predecessors = vec![0; history.len()];
    for &(from, to) in edges.iter().filter(|(from, to)| from != to) {
        successors[from].push(to);
        predecessors[to] += 1;
    }
    let mut moments: Vec<_> = history.iter().map(|txn| txn.sent_at).collect();
    let mut ready: Vec<_> = (0..history.len()).filter(|index| predecessors[*index] == 0).collect();
    while let Some(index) = ready.pop() {
        let moment = moments[index];
        if matches!(history[index].outcome, Outcome::Done { at, .. } if at < moment) {
            let detail = format!("a request that was sent at {moment} comes before {:?}", history[index]);
            return Err(Violation::new("Linearizability", detail));
        }
        for &next in &successors[index] {
            moments[next] = moments[next].max(moment);
            predecessors[next] -= 1;
            ready.extend((predecessors[next] == 0).then_some(next));
        }
    }
    match predecessors.iter().position(|count| *count > 0) {
        Some(index) => {
            Err(Violation::new("Linearizability", format!("a cycle leads to {:?}", history[index])))
        }
        None => Ok(()),
    }
}
