//! The three test cases of the log fuzzer that write to a copy of a log. One writes to many groups, one
//! writes to both a dense log and a sparse log (which may have holes), and one writes until the disk is full.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::{Ballot, Entry, EntryKind, Index, LogId, NodeId, Random, Recovered, WriteOp};
use quorate_wal::{GroupId, Injection, MemoryDisk, Operation, Wal, WalError};

use super::{EXTRA_GROUPS, LogCopy, Problem, SECTOR, segment};

impl LogCopy<'_> {
    /// Writes promises of many groups and some large entries, and often damages a frame. If the log then
    /// reopens, it must have every group's last promise.
    pub(super) fn write_many_groups(
        &self,
        copy: &MemoryDisk,
        random: &mut Random,
    ) -> Result<&'static str, Problem> {
        let Ok((mut wal, groups)) = self.open(copy) else { return Ok("nothing") };
        let group_count = random.between(50, 110) as u32;
        let mut promises = BTreeMap::new();
        let mut places = Vec::new();
        for round in 1..random.between(6, 40) {
            let few = random.percent(80);
            let first = random.below(u64::from(group_count)) as u32;
            let written: Vec<u32> = if few { vec![first] } else { (0..group_count).collect() };
            let mut frame: Vec<_> = written.iter().map(|group| meta(EXTRA_GROUPS + group, round)).collect();
            if random.percent(10) {
                let bytes = random.between(1, 2 * self.options.segment_bytes) as usize;
                frame.push((EXTRA_GROUPS + group_count, large(round, bytes)));
            }
            places.push((wal.position().segment, wal.position().offset));
            commit(&mut wal, &frame)?;
            promises.extend(written.iter().map(|group| (EXTRA_GROUPS + group, round)));
            if wal.wants_next() && random.percent(40) {
                wal.prepare_next().map_err(|error| error.to_string())?;
            }
        }
        if wal.size_bytes() < wal.segment_count() as u64 * SECTOR || wal.metrics().commits == 0 {
            return Err(format!("the metrics of the log are wrong: {:?}", wal.metrics()));
        }
        drop((wal, groups));
        let lost = random.percent(60);
        if lost && places.len() > 2 {
            let (number, offset) = places[random.below(places.len() as u64 - 2) as usize];
            copy.flip(&segment(number), offset + random.below(200), 1);
        }
        match self.check(copy)? {
            Ok((_, found)) => {
                let promised = |group| found.get(group).map_or(0, |state: &Recovered| state.promised.round);
                let missing = promises.iter().find(|(group, round)| promised(group) != **round);
                missing.map_or(Ok("crowd"), |(group, round)| {
                    Err(format!("group {group} finds promise {} and had {round} durable", promised(group)))
                })
            }
            Err(error) if !lost && !self.damaged => Err(format!("an intact log: {error}")),
            Err(_) => Ok("crowd"),
        }
    }

    /// Makes every kind of write to a dense log and a sparse log (which may have holes), including writes
    /// that must be refused. In many cases it then damages a frame.
    pub(super) fn write_both_kinds(
        &self,
        copy: &MemoryDisk,
        random: &mut Random,
    ) -> Result<&'static str, Problem> {
        let Ok((mut wal, _)) = self.open(copy) else { return Ok("nothing") };
        let (dense, slots) = (EXTRA_GROUPS, EXTRA_GROUPS + 1);
        let joined = WriteOp::Meta { promised: ballot(9), joined: ballot(8) };
        let frames = [
            (dense, WriteOp::Append(entries(3, &[1, 2, 3, 4, 5]))),
            (slots, WriteOp::Put(entries(3, &[2, 3, 7]))),
            (dense, joined.clone()),
            (dense, WriteOp::Truncate(Index(3))),
            (slots, joined),
            (slots, WriteOp::Put(entries(5, &[3, 9]))),
            (dense, WriteOp::Purge { id: LogId { ballot: ballot(3), index: Index(1) } }),
            (dense, WriteOp::Truncate(Index(8))),
        ];
        let mut places = Vec::new();
        for frame in frames {
            places.push((wal.position().segment, wal.position().offset));
            commit(&mut wal, &[frame])?;
        }
        for (group, op) in [
            (dense, WriteOp::Append(entries(9, &[9]))),
            (dense, WriteOp::Append(entries(9, &[4, 6]))),
            (dense, WriteOp::Truncate(Index(0))),
            (dense, WriteOp::Put(entries(9, &[4]))),
            (slots, WriteOp::Append(entries(9, &[10]))),
            (slots, WriteOp::Put(entries(9, &[0]))),
            (slots, WriteOp::Put(entries(9, &[5, 5]))),
        ] {
            let refused = wal.append(group, &[op]);
            let Err(WalError::Refused { .. }) = refused else {
                return Err(format!("a write was accepted that cannot be recovered: {refused:?}"));
            };
        }
        drop(wal);
        let lost = random.percent(70);
        if lost {
            let (number, offset) = places[random.below(places.len() as u64 - 1) as usize];
            copy.flip(&segment(number), offset + random.below(240), 1);
        }
        let Ok((_, found)) = self.check(copy)? else {
            return if lost || self.damaged { Ok("forms") } else { Err("an intact log is refused".into()) };
        };
        let ends = |group| {
            found.get(&group).map(|state: &Recovered| (state.joined, state.entries.len(), state.held))
        };
        let (dense, slots) = (ends(dense), ends(slots));
        let kept = LogId { ballot: ballot(3), index: Index(3) };
        let exact = dense == Some((ballot(8), 2, kept)) && slots == Some((ballot(8), 4, LogId::default()));
        let joined =
            |end: Option<(Ballot, usize, LogId)>| end.is_some_and(|(joined, ..)| joined == ballot(8));
        match joined(dense) && joined(slots) && (exact || lost) {
            true => Ok("forms"),
            false => Err(format!("the two logs are recovered as {dense:?} and {slots:?}")),
        }
    }

    /// Makes the disk run out of space during writes. The log must report `NoSpace`, and must reopen later.
    pub(super) fn fill_disk(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        use Operation::{Allocate, Create, Rename, Sync, SyncDir, Write};
        let Ok((mut wal, _)) = self.open(copy) else { return Ok("nothing") };
        let operation = [Allocate, Create, Rename, Sync, SyncDir, Write][random.below(6) as usize];
        copy.strike(operation, random.below(6), Injection::NoSpace);
        let mut failed = None;
        for round in 1..20 {
            let bytes = random.between(1, self.options.segment_bytes) as usize;
            let done = wal.append(EXTRA_GROUPS, &[large(round, bytes)]).and_then(|()| wal.commit());
            let ready = if random.percent(20) { wal.prepare_next() } else { Ok(()) };
            failed = failed.or(done.err());
            if let Some(error) = &failed {
                // After a failed commit (write and fsync) of the log, every further commit must fail with the
                // same error.
                let again = wal.commit().err().map(|error| error.to_string());
                if again != Some(error.to_string()) || !matches!(error, WalError::NoSpace { .. }) {
                    return Err(format!("a full disk: {error}, then {again:?}"));
                }
                break;
            }
            if let Err(error) = ready
                && !matches!(error, WalError::NoSpace { .. })
            {
                return Err(format!("a full disk: {error}"));
            }
        }
        drop(wal);
        copy.clear_hook();
        match self.check(copy)? {
            Err(error) if !self.damaged => Err(format!("after a full disk: {error}")),
            _ => Ok("full"),
        }
    }
}

fn ballot(round: u64) -> Ballot {
    Ballot { round, node: NodeId(1) }
}

/// Returns a write operation that stores a group's promise for `round`.
pub(super) fn meta(group: GroupId, round: u64) -> (GroupId, WriteOp) {
    (group, WriteOp::Meta { promised: ballot(round), joined: Ballot::default() })
}

/// Returns entries of one ballot at these indexes.
fn entries(round: u64, indexes: &[u64]) -> Vec<Entry> {
    let id = |at: &u64| LogId { ballot: ballot(round), index: Index(*at) };
    indexes.iter().map(|at| Entry { id: id(at), kind: EntryKind::Noop, data: Bytes::new() }).collect()
}

/// Returns a write operation that appends one entry with this many bytes of data.
fn large(round: u64, bytes: usize) -> WriteOp {
    let id = LogId { ballot: ballot(round), index: Index(1) };
    WriteOp::Append(vec![Entry { id, kind: EntryKind::Command, data: Bytes::from(vec![7; bytes]) }])
}

pub(super) fn commit(wal: &mut Wal<MemoryDisk>, frame: &[(GroupId, WriteOp)]) -> Result<(), Problem> {
    let appended = frame.iter().try_for_each(|(group, op)| wal.append(*group, std::slice::from_ref(op)));
    appended.and_then(|()| wal.commit()).map_err(|error| format!("a copy cannot be written: {error}"))
}
