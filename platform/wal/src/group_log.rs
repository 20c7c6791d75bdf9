//! The state of one group's log, without its entries. This state is used to refuse a write that could not be
//! read back, to free segments, and to tell what a lost frame can have changed.
//!
//! An *appended log* (Raft, Zab) has no holes, and is extended or truncated at its end. A *put log* (Paxos)
//! is written slot by slot, and may have holes. A log without entries may take either [`Form`].
//!
//! Invariants of a [`GroupLog`], which [`GroupLog::check`] enforces:
//! 1. `base.index <= last`, and `held_before_damage` never decreases.
//! 2. The entries have indexes from `base.index + 1` to `last`, without holes in an appended log. Each entry
//!    is the last one written at its index.
//! 3. `held` is the log's high-water mark. Only truncating a log that still reaches `held` lowers it.
//!
//! Every frame carries a summary of these states. After a *gap* (lost frames), recovery must know which
//! earlier entries a lost frame may have replaced. An appended log drops those entries; see
//! [`GroupLog::surviving_before`]. A put log keeps them, because the acceptor did accept them. The put log
//! records in `held_before_damage` that newer entries may be lost; see [`GroupLog::possible_loss`].

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::{Ballot, Entry, Index, LogId, WriteOp};

/// The value of `lowest_truncated` if the group's log was not truncated in the current segment.
const NO_TRUNCATION: Index = Index(u64::MAX);

/// How a log's entries are written: appended in order (Raft, Zab), or slot by slot (Paxos).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Form {
    /// The log never had any entries.
    #[default]
    Unwritten = 0,
    /// Written by [`WriteOp::Append`] and [`WriteOp::Truncate`].
    Appended = 1,
    /// Written by [`WriteOp::Put`].
    Put = 2,
}

/// The state of one group's log, without its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLog {
    pub promised: Ballot,
    /// The ballot of the last leader whose log this replica has adopted.
    pub joined: Ballot,
    /// The last entry that was purged or is covered by a snapshot.
    pub base: LogId,
    /// The greatest index of an entry, or `base.index` if the log has no entries.
    pub last: Index,
    /// The high-water mark. In a dense log: the greatest id by (round, index) ever held, except truncated
    /// entries. In a Paxos log: the greatest ballot and greatest index, possibly from different entries.
    pub held: LogId,
    pub form: Form,
    /// The value of `held` when a Paxos log was last found damaged or reset to a lower index; zero if never.
    pub held_before_damage: LogId,
    /// The sequence number of the last frame that replaced or removed entries. Entries dropped by a recovery
    /// count as removed by the next frame. In a Paxos log, every `Put` counts as replacing entries.
    pub last_truncation: u64,
    /// The lowest index at which entries were replaced or removed in this segment. The first frame of a
    /// segment stores a copy of this field, and that copy refers to the previous segment.
    pub lowest_truncated: Index,
    /// The first frame of the last gap (run of lost frames). Set when a recovery truncates this log.
    pub unchanged_since: u64,
    /// The sequence number of the last frame that reset the log.
    pub last_reset: u64,
}

impl Default for GroupLog {
    fn default() -> Self {
        GroupLog {
            promised: Ballot::default(),
            joined: Ballot::default(),
            base: LogId::default(),
            last: Index(0),
            held: LogId::default(),
            form: Form::Unwritten,
            held_before_damage: LogId::default(),
            last_truncation: 0,
            lowest_truncated: NO_TRUNCATION,
            unchanged_since: 0,
            last_reset: 0,
        }
    }
}

/// A [`WriteOp`] without its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Promise {
        promised: Ballot,
        joined: Ballot,
    },
    Append {
        first: Index,
        last: Index,
        held: LogId,
    },
    Put {
        first: Index,
        held: LogId,
    },
    /// A truncation to `last`. `ballots` has the ballots of the new and of the old last entry, if known.
    Truncate {
        last: Index,
        ballots: Option<(Ballot, Ballot)>,
    },
    Reset(LogId),
    Purge(LogId),
    /// The following operations rewrite the whole log; see [`Wal::rewrite`](crate::Wal::rewrite).
    Rewrite,
}

impl Change {
    /// Returns the change that `op` makes, or `None` for an `Append` or `Put` without entries.
    pub fn of(op: &WriteOp) -> Option<Change> {
        Some(match op {
            WriteOp::Meta { promised, joined } => Change::Promise { promised: *promised, joined: *joined },
            WriteOp::Append(entries) => {
                let (first, last) = (entries.first()?.id.index, entries.last()?.id.index);
                let held = entries.iter().fold(LogId::default(), |held, entry| later(held, entry.id));
                Change::Append { first, last, held }
            }
            WriteOp::Put(entries) => {
                let first = entries.first()?.id.index;
                Change::Put {
                    first,
                    held: entries.iter().fold(LogId::default(), |held, entry| join(held, entry.id)),
                }
            }
            WriteOp::Truncate(last) => Change::Truncate { last: *last, ballots: None },
            WriteOp::Reset { id } => Change::Reset(*id),
            WriteOp::Purge { id } => Change::Purge(*id),
        })
    }

    /// For a truncation, fills in `ballots`; `end` is the log's last index. Other changes are returned as is.
    pub fn with(mut self, end: Index, ballot_at: impl Fn(Index) -> Option<Ballot>) -> Change {
        if let Change::Truncate { last, ballots } = &mut self {
            *ballots = ballot_at(*last).zip(ballot_at(end));
        }
        self
    }
}

/// Returns the greater of two ids, comparing their rounds first and then their indexes.
fn later(a: LogId, b: LogId) -> LogId {
    if rank(b) > rank(a) { b } else { a }
}

fn rank(id: LogId) -> (u64, Index) {
    (id.ballot.round, id.index)
}

/// Returns the greater ballot and the greater index of two ids.
pub fn join(a: LogId, b: LogId) -> LogId {
    LogId { ballot: a.ballot.max(b.ballot), index: a.index.max(b.index) }
}

/// Returns true if both the ballot and the index of `a` are at least those of `b`.
fn covers(a: LogId, b: LogId) -> bool {
    join(a, b) == a
}

impl GroupLog {
    /// Checks that the log would still be readable if `op` were written to it. If not, the error says why.
    pub fn check(&self, op: &WriteOp) -> Result<(), String> {
        let holds = |form| self.form == form && self.last > self.base.index;
        match op {
            WriteOp::Append(_) | WriteOp::Truncate(_) if holds(Form::Put) => {
                Err("as to a dense log, while it holds entries that were put slot by slot".into())
            }
            WriteOp::Put(_) if holds(Form::Appended) => {
                Err("by slots, while it holds entries that were appended".into())
            }
            WriteOp::Append(entries) => self.check_append(entries),
            WriteOp::Put(entries) => self.check_put(entries),
            WriteOp::Truncate(last) if *last < self.base.index => Err(format!(
                "a cut after index {last}, which is before its log begins, at {}",
                self.base.index.next()
            )),
            _ => Ok(()),
        }
    }

    /// Checks that `entries`, given for a rewrite, are the whole log, as far as its metadata can show.
    pub fn check_rewrite(&self, entries: &[Entry], ballots: &BallotStarts) -> Result<(), String> {
        if self.form == Form::Put {
            return self.check_put(entries);
        }
        self.check_append(entries)?;
        let ends = entries.first().zip(entries.last()).map(|(first, last)| (first.id.index, last.id.index));
        let held = (self.last > self.base.index).then_some((self.base.index.next(), self.last));
        let other = |entry: &&Entry| ballots.at(entry.id.index, self.base) != Some(entry.id.ballot);
        match entries.iter().find(other) {
            _ if ends != held => Err(format!("again {} entries that are not all of its log", entries.len())),
            Some(entry) => Err(format!("again an entry {} that its log does not hold", entry.id)),
            None => Ok(()),
        }
    }

    fn check_append(&self, entries: &[Entry]) -> Result<(), String> {
        let Some(first) = entries.first() else { return Ok(()) };
        if first.id.index <= self.base.index || first.id.index > self.last.next() {
            return Err(format!(
                "from index {}, with its log from {} to {}",
                first.id.index,
                self.base.index.next(),
                self.last
            ));
        }
        match entries.windows(2).find(|pair| pair[1].id.index != pair[0].id.index.next()) {
            Some(pair) => Err(format!("index {} after index {}", pair[1].id.index, pair[0].id.index)),
            None => Ok(()),
        }
    }

    fn check_put(&self, entries: &[Entry]) -> Result<(), String> {
        let Some(first) = entries.first() else { return Ok(()) };
        if first.id.index <= self.base.index {
            return Err(format!("slot {}, with its log from {}", first.id.index, self.base.index.next()));
        }
        match entries.windows(2).find(|pair| pair[1].id.index <= pair[0].id.index) {
            Some(pair) => Err(format!("slot {} after slot {}", pair[1].id.index, pair[0].id.index)),
            None => Ok(()),
        }
    }

    /// Applies a change written in frame `sequence`.
    pub fn apply(&mut self, change: Change, sequence: u64) {
        match change {
            Change::Promise { promised, joined } => (self.promised, self.joined) = (promised, joined),
            Change::Append { first, last, held } => {
                if first <= self.last {
                    self.truncate(first, sequence);
                }
                self.form = Form::Appended;
                self.last = last;
                self.held = later(self.held, held);
            }
            Change::Put { first, held } => {
                self.form = Form::Put;
                self.last = self.last.max(held.index);
                self.held = join(self.held, held);
                (self.last_truncation, self.lowest_truncated) = (sequence, self.lowest_truncated.min(first));
            }
            Change::Truncate { last, ballots } if last < self.last => {
                if let Some((ballot, end)) = ballots {
                    self.record_truncation(
                        LogId { ballot, index: last },
                        LogId { ballot: end, index: self.last },
                    );
                }
                self.truncate(last.next(), sequence);
            }
            Change::Truncate { .. } => {}
            Change::Reset(id) => {
                self.record_reset(id);
                self.truncate(Index(0), sequence);
                self.last_reset = sequence;
                (self.base, self.last) = (id, id.index);
                self.record_base(id);
            }
            Change::Purge(id) if id.index > self.base.index => {
                self.base = id;
                self.last = self.last.max(id.index);
                self.record_base(id);
            }
            Change::Purge(_) | Change::Rewrite => {}
        }
    }

    /// Lowers the high-water mark `held` to `last` when the log is truncated from `end` to `last`. If `held`
    /// is beyond `end`, `held` is kept: damage has destroyed entries that peers may rely on.
    fn record_truncation(&mut self, last: LogId, end: LogId) {
        if rank(end) >= rank(self.held) {
            self.held = last;
        }
    }

    /// Records a reset to `id`. If `id` is before the log's end, remembers how far the log had reached.
    fn record_reset(&mut self, id: LogId) {
        if id.index >= self.last {
            return;
        }
        match self.form {
            Form::Put => self.held_before_damage = join(self.held_before_damage, join(self.held, self.base)),
            Form::Appended | Form::Unwritten => self.held = later(self.held, self.base),
        }
    }

    /// Raises the high-water mark `held` to the new base `id`, if this is a dense log that has had entries.
    fn record_base(&mut self, id: LogId) {
        if self.form == Form::Appended && self.held != LogId::default() {
            self.held = later(self.held, id);
        }
    }

    /// Records that frame `sequence` removes the entries from `first` on.
    pub fn truncate(&mut self, first: Index, sequence: u64) {
        self.last = self.last.min(first.prev()).max(self.base.index);
        self.last_truncation = sequence;
        self.lowest_truncated = self.lowest_truncated.min(first);
    }

    /// Resets the state that is kept per segment.
    pub fn begin_segment(&mut self) {
        self.lowest_truncated = NO_TRUNCATION;
    }

    /// Records that a recovery kept only the entries up to `last`. The last run of lost frames began with
    /// frame `gap`; the next frame will be `sequence`.
    pub fn record_recovery(&mut self, last: Index, gap: u64, sequence: u64) {
        self.truncate(last.next(), sequence);
        self.unchanged_since = gap;
    }

    /// For a dense log, returns the index below which entries are unaffected by a series of lost frames.
    /// `gap` is the first lost frame, and `self` is the state stored in the later frame `sequence`. `covered`
    /// is true if the lost frames lie in the segment that `lowest_truncated` describes.
    pub fn surviving_before(&self, gap: u64, covered: bool, sequence: u64) -> Index {
        if self.last_truncation < gap {
            return NO_TRUNCATION;
        }
        match covered {
            // An earlier recovery from the same lost frames wrote this state, so all its entries are valid.
            _ if self.last_truncation == sequence && self.unchanged_since <= gap => {
                Index(self.last.0.saturating_add(1))
            }
            true => self.lowest_truncated,
            false => Index(0),
        }
    }

    /// Returns the greatest ballot and index of the entries that may be in the lost frames from `gap` on.
    /// Returns `None` if the loss cannot affect this log, or if the log is not written by [`WriteOp::Put`].
    pub fn possible_loss(&self, gap: u64) -> Option<LogId> {
        let some = self.form == Form::Put && self.last_truncation >= gap && self.last > self.base.index;
        some.then_some(LogId { index: self.last, ..self.held })
    }

    /// Returns true if an earlier recovery has already recorded `possible_loss` in `held_before_damage`.
    pub fn has_recorded(&self, possible_loss: LogId) -> bool {
        covers(self.held_before_damage, possible_loss)
    }

    /// Returns the high-water mark that recovery reports in [`Recovered::held`](crate::Recovered::held).
    pub fn reported_held(&self) -> LogId {
        match self.form {
            Form::Put => self.held_before_damage,
            Form::Appended | Form::Unwritten => self.held,
        }
    }

    /// Returns the length of this state's encoding.
    pub fn bytes(&self) -> u64 {
        let has = |some: bool, bytes: u64| if some { bytes } else { 0 };
        97 + has(self.joined != Ballot::default(), 16)
            + has(self.held_before_damage != LogId::default(), 24)
            + has(self.last_reset > 0, 8)
    }

    /// Returns true if `self`, as stored in a frame, agrees with `read`, the replay of all earlier frames,
    /// except for entries that a recovery dropped. If `held_is_uncertain`, `read.held` may be too great.
    pub fn may_follow(&self, read: &GroupLog, held_is_uncertain: bool) -> bool {
        let fewer = self.last <= read.last || self.last == self.base.index;
        let held = match self.form {
            Form::Put => covers(self.held, read.held),
            Form::Appended | Form::Unwritten => held_is_uncertain || rank(self.held) >= rank(read.held),
        };
        (self.promised, self.joined, self.form) == (read.promised, read.joined, read.form)
            && self.base.index >= read.base.index
            && covers(self.held_before_damage, read.held_before_damage)
            && held
            && fewer
    }
}

/// Flags for the encoding's optional fields. Their byte also holds the `Form`, in its low two bits.
const HAS_JOINED: u8 = 4;
const HAS_LOST: u8 = 8;
const HAS_RESET: u8 = 16;

impl Encode for GroupLog {
    fn encode(&self, out: &mut Writer) {
        let has = |some: bool, flag: u8| if some { flag } else { 0 };
        let joined = has(self.joined != Ballot::default(), HAS_JOINED);
        let lost = has(self.held_before_damage != LogId::default(), HAS_LOST);
        let reset = has(self.last_reset > 0, HAS_RESET);
        out.u8(self.form as u8 | joined | lost | reset);
        self.promised.encode(out);
        self.base.encode(out);
        self.last.encode(out);
        self.held.encode(out);
        out.u64(self.last_truncation);
        self.lowest_truncated.encode(out);
        out.u64(self.unchanged_since);
        if joined > 0 {
            self.joined.encode(out);
        }
        if lost > 0 {
            self.held_before_damage.encode(out);
        }
        if reset > 0 {
            out.u64(self.last_reset);
        }
    }
}

impl Decode for GroupLog {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let flags = input.u8()?;
        let form = match flags & 3 {
            0 => Form::Unwritten,
            1 => Form::Appended,
            2 => Form::Put,
            _ => return Err(Malformed("form of a log")),
        };
        let (promised, base) = (Ballot::decode(input)?, LogId::decode(input)?);
        let (last, held) = (Index::decode(input)?, LogId::decode(input)?);
        let (last_truncation, lowest_truncated) = (input.u64()?, Index::decode(input)?);
        let unchanged_since = input.u64()?;
        let mut log = GroupLog {
            promised,
            base,
            last,
            held,
            form,
            last_truncation,
            lowest_truncated,
            unchanged_since,
            ..GroupLog::default()
        };
        if flags & HAS_JOINED > 0 {
            log.joined = Ballot::decode(input)?;
        }
        if flags & HAS_LOST > 0 {
            log.held_before_damage = LogId::decode(input)?;
        }
        if flags & HAS_RESET > 0 {
            log.last_reset = input.u64()?;
        }
        Ok(log)
    }
}

/// Where each ballot begins in a dense log. A truncation uses this to find its new last entry's ballot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BallotStarts {
    /// The first entry of each ballot. The earliest of these entries may already have been purged.
    firsts: Vec<LogId>,
}

impl BallotStarts {
    pub fn of(entries: &[Entry]) -> Self {
        let mut ballots = BallotStarts::default();
        ballots.extend(entries);
        ballots
    }

    fn extend(&mut self, entries: &[Entry]) {
        for Entry { id, .. } in entries {
            if self.firsts.last().is_none_or(|first| first.ballot != id.ballot) {
                self.firsts.push(*id);
            }
        }
    }

    fn drop_from(&mut self, index: Index) {
        self.firsts.truncate(self.firsts.partition_point(|first| first.index < index));
    }

    /// Returns the ballot of the entry at `index`, which must be in the log or be `base`.
    pub fn at(&self, index: Index, base: LogId) -> Option<Ballot> {
        if index <= base.index {
            return Some(base.ballot);
        }
        let upto = self.firsts.partition_point(|first| first.index <= index);
        Some(self.firsts[..upto].last()?.ballot)
    }

    pub fn apply(&mut self, op: &WriteOp) {
        match op {
            WriteOp::Append(entries) => {
                if let Some(first) = entries.first() {
                    self.drop_from(first.id.index);
                }
                self.extend(entries);
            }
            WriteOp::Truncate(last) => {
                self.firsts.truncate(self.firsts.partition_point(|first| first.index <= *last));
            }
            WriteOp::Reset { .. } => self.firsts.clear(),
            WriteOp::Purge { id } => {
                let upto = self.firsts.partition_point(|first| first.index <= id.index);
                self.firsts.drain(..upto.saturating_sub(1));
            }
            WriteOp::Meta { .. } | WriteOp::Put(_) => {}
        }
    }
}

#[cfg(test)]
#[path = "group_log_tests.rs"]
mod tests;
