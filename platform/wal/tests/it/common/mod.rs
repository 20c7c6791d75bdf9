//! Shared by the tests: short constructors for operations, and a model of a log.

use std::collections::BTreeMap;

use bytes::Bytes;
pub use quorate_protocol::Random;
use quorate_protocol::{Ballot, Entry, EntryKind, Index, LogId, NodeId, Recovered, WriteOp};
use quorate_wal::{Disk, GroupId, Identity, MemoryDisk, Options, Wal, WalError};

/// The expected state of all groups.
pub type Model = BTreeMap<GroupId, Recovered>;

/// Options with small segments, so that a test often moves on to a new segment.
pub const OPTIONS: Options = Options { segment_bytes: 4096, spares: 1 };

/// The files of the first two segments.
pub const FIRST: &str = "wal-0000000000000001.log";
pub const SECOND: &str = "wal-0000000000000002.log";

pub fn identity() -> Identity {
    Identity { cluster: 0xc1, node: 3, protocol: "raft".into() }
}

pub fn id(round: u64, index: u64) -> LogId {
    LogId { ballot: Ballot { round, node: NodeId(1) }, index: Index(index) }
}

/// Returns the sort key that is used to compare values of [`Recovered::held`].
pub fn rank(id: LogId) -> (u64, Index) {
    (id.ballot.round, id.index)
}

/// Groups with this id or a higher one write their logs slot by slot, with `WriteOp::Put`, as Paxos does.
pub const PUT: GroupId = 1000;

pub fn is_put(group: GroupId) -> bool {
    group >= PUT
}

pub fn promise(round: u64) -> WriteOp {
    WriteOp::Meta { promised: Ballot { round, node: NodeId(2) }, joined: Default::default() }
}

/// Returns an operation that records two things: a promise in `round`, and that the replica has adopted the
/// history of the leader of round `joined`.
pub fn joins(round: u64, joined: u64) -> WriteOp {
    let ballot = |round, node| Ballot { round, node: NodeId(node) };
    WriteOp::Meta { promised: ballot(round, 2), joined: ballot(joined, 3) }
}

pub fn truncate(index: u64) -> WriteOp {
    WriteOp::Truncate(Index(index))
}

pub fn purge(round: u64, index: u64) -> WriteOp {
    WriteOp::Purge { id: id(round, index) }
}

pub fn reset(round: u64, index: u64) -> WriteOp {
    WriteOp::Reset { id: id(round, index) }
}

/// Returns an append of entries of `bytes` bytes each, with recognisable content.
pub fn append(round: u64, indexes: std::ops::RangeInclusive<u64>, bytes: usize) -> WriteOp {
    WriteOp::Append(entries(round, indexes, bytes))
}

/// Like `append`, but returns a `WriteOp::Put` of these slots.
pub fn put(round: u64, slots: impl IntoIterator<Item = u64>, bytes: usize) -> WriteOp {
    WriteOp::Put(entries(round, slots, bytes))
}

pub fn entries(round: u64, indexes: impl IntoIterator<Item = u64>, bytes: usize) -> Vec<Entry> {
    let entry = |index: u64| {
        let mark = (round * 131 + index * 7) as u8;
        Entry { id: id(round, index), kind: EntryKind::Command, data: Bytes::from(vec![mark; bytes]) }
    };
    indexes.into_iter().map(entry).collect()
}

pub fn open<D: Disk>(disk: &D) -> Result<(Wal<D>, Model), WalError> {
    Wal::open(disk.clone(), OPTIONS, &identity())
}

/// Opens the log, and returns the recovered state.
pub fn found<D: Disk>(disk: &D) -> Result<Model, WalError> {
    open(disk).map(|(_, found)| found)
}

#[track_caller]
pub fn commit<D: Disk>(wal: &mut Wal<D>, group: GroupId, ops: &[WriteOp]) {
    wal.append(group, ops).unwrap();
    wal.commit().unwrap();
}

/// Appends to a log and to its model.
#[track_caller]
pub fn append_both<D: Disk>(wal: &mut Wal<D>, model: &mut Model, group: GroupId, ops: &[WriteOp]) {
    wal.append(group, ops).unwrap();
    ops.iter().for_each(|op| apply(model, group, op));
}

#[track_caller]
pub fn commit_both<D: Disk>(wal: &mut Wal<D>, model: &mut Model, group: GroupId, ops: &[WriteOp]) {
    append_both(wal, model, group, ops);
    wal.commit().unwrap();
}

/// Returns a log with `commits` frames of one small entry each in group 1, sealed if `sealed`. Also returns
/// the models: the one at index `n` is the expected state after `n` commits.
pub fn small_log(commits: u64, sealed: bool) -> (MemoryDisk, Vec<Model>) {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    let mut models = vec![Model::new()];
    for index in 1..=commits {
        let op = append(1, index..=index, 40);
        let mut model = models[models.len() - 1].clone();
        commit_both(&mut wal, &mut model, 1, &[op]);
        models.push(model);
    }
    if sealed {
        wal.seal().unwrap();
    }
    (disk, models)
}

/// Applies an operation to the model.
pub fn apply(model: &mut Model, group: GroupId, op: &WriteOp) {
    let state = model.entry(group).or_default();
    let held_some = state.held != LogId::default();
    let (base, end) = (state.base, state.entries.last().map_or(state.base.index, |entry| entry.id.index));
    let mut hold = |id: LogId| {
        if rank(id) > rank(state.held) {
            state.held = id;
        }
    };
    match op {
        _ if is_put(group) => {}
        WriteOp::Append(entries) => entries.iter().for_each(|entry| hold(entry.id)),
        // After a reset to before the log's end, the high-water mark `held` still covers the old base.
        WriteOp::Reset { id } if id.index < end => {
            hold(base);
            if held_some {
                hold(*id);
            }
        }
        _ if !held_some => {}
        WriteOp::Reset { id } => hold(*id),
        WriteOp::Purge { id } if id.index > state.base.index => hold(*id),
        _ => {}
    }
    match op {
        WriteOp::Meta { promised, joined } => (state.promised, state.joined) = (*promised, *joined),
        WriteOp::Append(entries) => {
            for entry in entries {
                state.entries.retain(|old| old.id.index < entry.id.index);
                state.entries.push(entry.clone());
            }
        }
        WriteOp::Put(entries) => {
            for entry in entries {
                state.entries.retain(|old| old.id.index != entry.id.index);
                state.entries.push(entry.clone());
            }
            state.entries.sort_by_key(|entry| entry.id.index);
        }
        WriteOp::Truncate(index) => {
            let (all, end) = (state.entries.len(), state.entries.last().map_or(state.base, |entry| entry.id));
            state.entries.retain(|entry| entry.id.index <= *index);
            // The high-water mark `held` also covers entries that the disk has lost. If there are any, a
            // truncation does not lower it.
            let lacks = rank(end) < rank(state.held);
            if state.entries.len() < all && !lacks {
                state.held = state.entries.last().map_or(state.base, |entry| entry.id);
            }
        }
        WriteOp::Reset { id } => {
            state.base = *id;
            state.entries.clear();
        }
        WriteOp::Purge { id } if id.index > state.base.index => {
            state.base = *id;
            state.entries.retain(|entry| entry.id.index > id.index);
        }
        WriteOp::Purge { .. } => {}
    }
}

/// Returns a short description of a model, without the entries' content.
pub fn brief(model: &Model) -> String {
    let group = |(group, state): (&GroupId, &Recovered)| {
        let Recovered { promised, joined, base, held, .. } = state;
        let entries: Vec<_> = state.entries.iter().map(|entry| entry.id.to_string()).collect();
        format!(
            "\n{group}: promised {promised} joined {joined} base {base} held {held} {}",
            entries.join(" ")
        )
    };
    model.iter().map(group).collect()
}

/// A source of random choices that reduces a number to a range with `%`, unlike [`Random::below`]. The seeds
/// of the regression tests reproduce their bugs only with this reduction.
pub struct Choices(pub Random);

impl Choices {
    pub fn below(&mut self, n: u64) -> u64 {
        self.0.next_u64() % n.max(1)
    }
}

pub fn contents(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    let files = disk.list().unwrap().into_iter();
    files.map(|file| (file.clone(), disk.content(&file).unwrap())).collect()
}

/// Whether a recovery returned all entries of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Completeness {
    Whole,
    /// The recovery returned only the promises, the high-water mark `held`, and a prefix of the entries.
    Less,
}

/// Checks what was recovered from a damaged log. `found` must have the same promises and the same `held` as
/// `durable`, and a prefix of its entries. Exactly the remaining entries must be reported as missing. Logs of
/// slots are checked by [`judge_slots`].
pub fn judge(wal: &Wal<MemoryDisk>, found: &Model, durable: &Model, at: &str) -> Completeness {
    let mut outcome = Completeness::Whole;
    assert!(found.keys().eq(durable.keys()), "{at}");
    for (group, state) in durable {
        let seen = &found[group];
        let exact = |state: &Recovered| (state.promised, state.joined, state.base);
        assert_eq!(exact(seen), exact(state), "{at}");
        if is_put(*group) {
            let missing = wal.missing().iter().any(|missing| missing.group == *group && missing.stale);
            outcome = outcome.max(judge_slots(seen, state, at));
            assert_eq!(missing, seen.held != state.held, "{at}");
            continue;
        }
        assert_eq!(seen.held, state.held, "{at}");
        let prefix = state.entries.get(..seen.entries.len());
        assert_eq!(prefix, Some(&seen.entries[..]), "not a prefix {at}");
        let lost = state.entries.get(seen.entries.len()).map(|entry| entry.id.index);
        let missing = wal.missing().iter().find(|missing| missing.group == *group);
        assert_eq!(missing.map(|missing| missing.first), lost, "{at}");
        if let Some(missing) = missing {
            assert_eq!(Some(missing.last), state.entries.last().map(|entry| entry.id.index), "{at}");
            assert!(!wal.damage().is_empty(), "{at}");
            outcome = Completeness::Less;
        }
    }
    outcome
}

/// Checks the recovery of a log that was written with [`WriteOp::Put`]. Every recovered entry must be the one
/// last written to its slot, or have an older ballot. `held` must cover the slots that are lost or outdated.
pub fn judge_slots(seen: &Recovered, state: &Recovered, at: &str) -> Completeness {
    let slot =
        |state: &Recovered, index: Index| state.entries.iter().find(|entry| entry.id.index == index).cloned();
    assert!(seen.held.ballot >= state.held.ballot && seen.held.index >= state.held.index, "{at}");
    for entry in &seen.entries {
        let now =
            slot(state, entry.id.index).unwrap_or_else(|| panic!("slot {} was never put {at}", entry.id));
        assert!(entry.id.ballot <= now.id.ballot, "{} is newer than {} {at}", entry.id, now.id);
        assert!(entry.id.ballot < now.id.ballot || *entry == now, "another {} {at}", entry.id);
    }
    for entry in &state.entries {
        let covered = entry.id.ballot <= seen.held.ballot && entry.id.index <= seen.held.index;
        let found = slot(seen, entry.id.index);
        assert!(found.as_ref() == Some(entry) || covered, "{} denied, held {} {at}", entry.id, seen.held);
    }
    if seen.entries == state.entries { Completeness::Whole } else { Completeness::Less }
}

/// Appends missing entries, a few at a time, like a replica that fetches them from its peers.
pub fn refill(wal: &mut Wal<MemoryDisk>, found: &Model, durable: &Model) {
    for (group, state) in durable {
        if is_put(*group) {
            commit(wal, *group, &[WriteOp::Put(state.entries.clone())]);
            continue;
        }
        for entries in state.entries[found[group].entries.len()..].chunks(2) {
            commit(wal, *group, &[WriteOp::Append(entries.to_vec())]);
        }
    }
}

/// Asserts that the log is refused, and that opening has changed nothing. Returns the error's file, offset,
/// sequence number and reason.
pub fn refused(disk: &MemoryDisk) -> (String, u64, u64, String) {
    let before = contents(disk);
    match open(disk).map(|(_, found)| found) {
        Err(WalError::Damaged { file, offset, sequence, why }) => {
            assert_eq!(contents(disk), before, "a refused log is left as it is");
            (file, offset, sequence, why)
        }
        other => panic!("not refused: {other:?}"),
    }
}

/// Checks a recovery with [`judge`]. Then appends the missing entries again, and checks that the reopened log
/// has all entries.
pub fn repair(
    disk: &MemoryDisk,
    (mut wal, found): (Wal<MemoryDisk>, Model),
    durable: &Model,
    at: &str,
) -> Completeness {
    let outcome = judge(&wal, &found, durable, at);
    refill(&mut wal, &found, durable);
    drop(wal);
    let mut expected = durable.clone();
    for (group, state) in expected.range_mut(PUT..) {
        state.held = found[group].held;
    }
    let (wal, found) = open(disk).unwrap();
    assert_eq!((found, wal.missing()), (expected, &[][..]), "after the refill, {at}");
    outcome
}

/// Checks that recovery skips the damage and opens the log. Returns the damage reports, and how much of
/// `durable` was recovered.
pub fn around(disk: &MemoryDisk, durable: &Model) -> (String, Completeness) {
    let (wal, found) = open(disk).unwrap();
    let said = wal.damage().iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    let outcome = repair(disk, (wal, found), durable, &said);
    (said, outcome)
}

/// Flips a bit of each byte in turn, and calls [`repair`] on the log. Returns how many flips were reported,
/// and how many were mistaken for a torn last frame.
pub fn flip_every_byte((disk, before, model): (MemoryDisk, Model, Model), sealed: bool) -> (usize, usize) {
    if sealed {
        open(&disk).unwrap().0.seal().unwrap();
    }
    let (mut whole, mut less, mut noticed, mut torn) = (0, 0, 0, 0);
    for (file, content) in contents(&disk) {
        for byte in 0..content.len() as u64 {
            let copy = disk.duplicate();
            assert!(copy.flip(&file, byte, (byte % 8) as u8));
            let at = format!("{file} byte {byte} sealed {sealed}");
            let (wal, found) = open(&copy).unwrap_or_else(|error| panic!("{error} at {at}"));
            if !sealed && found == before {
                torn += 1;
                continue;
            }
            noticed += usize::from(!wal.damage().is_empty());
            match repair(&copy, (wal, found), &model, &at) {
                Completeness::Whole => whole += 1,
                Completeness::Less => less += 1,
            }
        }
    }
    assert!(whole > 3000 && less > 2000, "{whole} {less}");
    assert_eq!(torn > 0, !sealed, "only the last frame, and only without a seal, may pass for torn");
    (noticed, torn)
}

/// Returns a log over several segments with two groups, a purge, a reset and replaced entries. Also returns
/// its expected content before and after the last frame.
pub fn long_log() -> (MemoryDisk, Model, Model) {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    let mut before = model.clone();
    let mut index = 0;
    while wal.position().segment < 4 {
        index += 1;
        before = model.clone();
        let mut ops = vec![append(1, index..=index, 300)];
        match index {
            4 => ops.push(purge(1, 2)),
            7 => ops = vec![append(2, 6..=7, 20)],
            _ => {}
        }
        let other = if index == 6 { reset(2, 7) } else { promise(index) };
        for (group, ops) in [(1, ops), (2, vec![other])] {
            append_both(&mut wal, &mut model, group, &ops);
        }
        wal.commit().unwrap();
    }
    (disk, before, model)
}
