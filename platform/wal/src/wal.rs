//! The log itself, held by the host's log thread. Invariants:
//! 1. At most one frame is written and not yet synced.
//! 2. `durable` is the groups' state as of the last durable frame. `pending` also has all later operations.
//! 3. The current segment always has space for one more seal.
//! 4. After a failed write or sync, nothing is ever written again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_protocol::codec::Writer;
use quorate_protocol::{LogId, Recovered, WriteOp};

use crate::GroupId;
use crate::damage::Damage;
use crate::disk::{Disk, DiskFile};
use crate::error::WalError;
use crate::frame::{FrameAddress, Kind, MAX_PAYLOAD_BYTES, SECTOR, Tip, padding, span};
use crate::group_log::{BallotStarts, Change, GroupLog};
use crate::groups::{GroupLogs, Summary, encode_operations};
use crate::pool::{Prepared, Preparer};
use crate::recovery::{RecoveredLog, frame, make_durable, recover, remove_unwanted, seal};
use crate::replay::Missing;
use crate::scrub::Cursor;
use crate::segment::{Segment, file_name};
use crate::superblock::{Identity, Superblock};

/// Settings of a log. They may differ each time it is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The length of a segment in bytes. It is rounded up to whole sectors, and to at least four sectors.
    pub segment_bytes: u64,
    /// How many unneeded segments are kept for reuse.
    pub spares: usize,
}

impl Default for Options {
    /// Returns the defaults: segments of 64 MiB, two spares.
    fn default() -> Self {
        Options { segment_bytes: 64 << 20, spares: 2 }
    }
}

/// Where the log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub segment: u64,
    /// The byte offset of the next frame in the segment.
    pub offset: u64,
    /// The sequence number of the next frame.
    pub sequence: u64,
}

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    /// The number of frames with operations made durable. Each takes one vectored write and one sync.
    pub commits: u64,
    /// Bytes written to segments. This counts padding, start frames and seals, but not zero-filling.
    pub written_bytes: u64,
    /// The part of `written_bytes` that consists of encoded operations.
    pub payload_bytes: u64,
    pub seals: u64,
    /// Segments created and zero-filled.
    pub segments_created: u64,
    pub segments_recycled: u64,
    pub segments_removed: u64,
    /// How often a commit had to wait because no segment was ready.
    pub segments_waited_for: u64,
    /// The number of bytes that [`Wal::scrub`] has read again to look for damage.
    pub scrubbed_bytes: u64,
    /// The number of complete scrubbing passes over the log.
    pub scrub_rounds: u64,
}

/// A frame written and not yet synced.
struct InFlight {
    tip: Tip,
    payload_bytes: u64,
    changes: Vec<(GroupId, Change)>,
}

/// A member's write-ahead log. See the crate's documentation.
pub struct Wal<D: Disk> {
    pub(crate) disk: D,
    pub(crate) salt: u32,
    superblock: Superblock<D>,
    pool: Preparer<D>,
    pub(crate) segments: VecDeque<Segment>,
    /// The file of the last of `segments`.
    file: D::File,
    /// The position after the last durable frame.
    pub(crate) tip: Tip,
    sealed: bool,
    pub(crate) pending: GroupLogs,
    /// For each group, the first entry of each ballot, including entries that are not durable yet.
    pub(crate) ballots: BTreeMap<GroupId, BallotStarts>,
    pub(crate) durable: GroupLogs,
    pub(crate) changes: Vec<(GroupId, Change)>,
    /// The last durable frame's sequence number, and the groups that it changed; `None` after a recovery.
    last_frame: Option<(u64, BTreeSet<GroupId>)>,
    pub(crate) buffer: Writer,
    pub(crate) damage: Vec<Damage>,
    missing: Vec<Missing>,
    pub(crate) cursor: Cursor,
    in_flight: Option<InFlight>,
    failure: Option<WalError>,
    pub(crate) metrics: Metrics,
}

impl<D: Disk> Wal<D> {
    /// Returns the identity of the log in `disk`, or `None` if there never was one. Writes nothing.
    pub fn identity(disk: &D) -> Result<Option<Identity>, WalError> {
        Ok(Superblock::load(disk)?.map(|superblock| superblock.identity().clone()))
    }

    /// Like [`open_at`](Self::open_at), but assumes that no group has applied any entry.
    pub fn open(
        disk: D,
        options: Options,
        identity: &Identity,
    ) -> Result<(Self, BTreeMap<GroupId, Recovered>), WalError> {
        Self::open_at(disk, options, identity, &BTreeMap::new())
    }

    /// Opens the log, creating it if the directory has none, and returns each group's recovered state.
    ///
    /// Damaged frames are skipped if possible (see [`damage`](Self::damage) and [`missing`](Self::missing));
    /// otherwise opening fails. `applied` gives the durable position of each group's state machine.
    /// Unreadable entries up to that position do not count as missing: the log then resumes after them.
    ///
    /// [`Recovered::applied`] and [`Recovered::membership`] are left at their defaults. All of the returned
    /// state is durable.
    pub fn open_at(
        disk: D,
        options: Options,
        identity: &Identity,
        applied: &BTreeMap<GroupId, LogId>,
    ) -> Result<(Self, BTreeMap<GroupId, Recovered>), WalError> {
        Self::open_copy(disk, options, identity, applied, false)
    }

    /// Like [`open_at`](Self::open_at). If `is_only_copy` is set, no other member has the entries, so a
    /// damaged or unreadable entry is not skipped: the call fails with [`WalError::Unreadable`].
    pub fn open_copy(
        disk: D,
        options: Options,
        identity: &Identity,
        applied: &BTreeMap<GroupId, LogId>,
        is_only_copy: bool,
    ) -> Result<(Self, BTreeMap<GroupId, Recovered>), WalError> {
        let segment_bytes = options.segment_bytes.next_multiple_of(SECTOR).max(4 * SECTOR);
        let salt = identity.salt();
        let superblock = Superblock::open(&disk, identity)?;
        let found = recover(&disk, salt, superblock.newest(), superblock.doubtful, applied)?;
        found.iter().filter(|_| is_only_copy).try_for_each(|found| found.refuse_losses())?;
        let next = found.as_ref().map_or(1, |found| found.tip.segment + 1);
        let pool = Preparer::new(disk.clone(), segment_bytes, options.spares, next);
        let (found, fresh) = match found {
            Some(found) => {
                make_durable(&disk, salt, &found)?;
                (found, false)
            }
            None => (create_first(&disk, &pool)?, true),
        };
        let ballots =
            found.recovered.iter().map(|(group, found)| (*group, BallotStarts::of(&found.entries))).collect();
        let mut damage = found.damage;
        damage.extend(superblock.damage.clone());
        let mut wal = Wal {
            disk,
            salt,
            superblock,
            pool,
            tip: found.tip,
            segments: found.segments,
            file: found.file,
            sealed: !fresh,
            pending: found.logs.clone(),
            ballots,
            durable: found.logs,
            changes: Vec::new(),
            last_frame: None,
            damage,
            missing: found.missing,
            cursor: Cursor::default(),
            buffer: Writer::new(),
            in_flight: None,
            failure: None,
            metrics: Metrics::default(),
        };
        if fresh {
            wal.start_segment()?;
        }
        // Always save the superblock: a killed process may have left the newer of its two copies unsynced.
        // And in a new log, the older copy still says that the log is unfinished, so it must be replaced.
        wal.superblock.save(wal.tip.segment)?;
        wal.retire();
        Ok((wal, found.recovered))
    }

    /// Returns the highest cluster level whose data formats the log may contain.
    pub fn level(&self) -> u32 {
        self.superblock.level()
    }

    /// Durably raises the log's recorded level, so that older releases refuse the log. Never lowers it.
    pub fn raise_level(&mut self, level: u32) -> Result<(), WalError> {
        self.check_failure()?;
        let raised = self.superblock.raise_level(level);
        self.keep_failure(raised)
    }

    /// Buffers one group's operations for the next frame. Writes nothing.
    ///
    /// If the call fails with [`WalError::Refused`], the log is unchanged.
    pub fn append(&mut self, group: GroupId, ops: &[WriteOp]) -> Result<(), WalError> {
        self.check_failure()?;
        let mut log = self.pending.get(&group).copied().unwrap_or_default();
        let mut ballots = self.ballots.get(&group).cloned().unwrap_or_default();
        let buffered = self.changes.len();
        for op in ops {
            if let Err(what) = log.check(op) {
                self.changes.truncate(buffered);
                return Err(WalError::Refused { group, what });
            }
            if let Some(change) = Change::of(op) {
                let change = change.with(log.last, |index| ballots.at(index, log.base));
                log.apply(change, self.tip.sequence);
                ballots.apply(op);
                self.changes.push((group, change));
            }
        }
        if self.changes.len() > buffered {
            self.pending.insert(group, log);
            self.ballots.insert(group, ballots);
            encode_operations(group, ops, &mut self.buffer);
        }
        Ok(())
    }

    /// Writes all buffered operations as one frame, and syncs it. Does nothing if there are none.
    pub fn commit(&mut self) -> Result<(), WalError> {
        self.write()?;
        self.sync()
    }

    /// Writes the frame: the first half of [`commit`](Self::commit). The operations are durable only after
    /// [`sync`](Self::sync) has returned. Operations appended in between go to the next frame.
    pub fn write(&mut self) -> Result<(), WalError> {
        self.sync()?;
        if self.buffer.is_empty() {
            return Ok(());
        }
        let written = self.write_frame();
        self.keep_failure(written)
    }

    /// Makes the frame that `write` has written durable: the second half of [`commit`](Self::commit).
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.check_failure()?;
        let Some(in_flight) = self.in_flight.take() else { return Ok(()) };
        let synced = self.file.sync().map_err(|error| WalError::sync(self.path(), error));
        self.keep_failure(synced)?;
        let sequence = self.tip.sequence;
        self.tip = in_flight.tip;
        self.last_frame = Some((sequence, in_flight.changes.iter().map(|(group, _)| *group).collect()));
        self.metrics.commits += 1;
        self.metrics.payload_bytes += in_flight.payload_bytes;
        let mut moved = false;
        for (group, change) in in_flight.changes {
            self.durable.entry(group).or_default().apply(change, sequence);
            Segment::record_change(self.segments.iter_mut(), group, change);
            moved |= matches!(change, Change::Reset(_) | Change::Purge(_) | Change::Rewrite);
        }
        if moved {
            self.retire();
        }
        Ok(())
    }

    /// Writes a seal, which proves that the last commit was durable. Call it when the log has been idle for
    /// some milliseconds, and before closing it. Writes one sector without waiting for the disk; does nothing
    /// if the log is sealed already or a frame is in flight.
    pub fn seal(&mut self) -> Result<(), WalError> {
        self.check_failure()?;
        if self.sealed || self.in_flight.is_some() {
            return Ok(());
        }
        let seal = seal(self.salt, self.tip, &self.summary());
        let written =
            self.file.write_at(&seal, self.tip.offset).map_err(|error| WalError::write(self.path(), error));
        self.keep_failure(written)?;
        self.sealed = true;
        self.metrics.seals += 1;
        self.metrics.written_bytes += seal.iter().map(|part| part.len() as u64).sum::<u64>();
        Ok(())
    }

    /// Returns true if nothing is buffered or in flight.
    pub fn is_idle(&self) -> bool {
        self.buffer.is_empty() && self.in_flight.is_none()
    }

    /// Returns a handle with which a background thread prepares the next segment.
    pub fn preparer(&self) -> Preparer<D> {
        self.pool.clone()
    }

    /// Returns true if [`prepare_next`](Self::prepare_next) has something to do. Cheap enough to call after
    /// every commit.
    pub fn wants_next(&self) -> bool {
        self.pool.is_due()
    }

    /// Runs [`Preparer::prepare_next`] on the calling thread.
    pub fn prepare_next(&self) -> Result<(), WalError> {
        self.pool.prepare_next()
    }

    /// Returns the places that were unreadable when the log was opened, or that [`scrub`](Self::scrub) has
    /// found since. The caller need only log a warning: [`missing`](Self::missing) lists the entries lost at
    /// opening, and the next start handles any damage found by a scrub.
    pub fn damage(&self) -> &[Damage] {
        &self.damage
    }

    /// Returns the lost entries, except those that an earlier recovery already found. The replicas fetch them
    /// from their peers. [`Recovered::held`] covers the lost entries, even after later restarts.
    pub fn missing(&self) -> &[Missing] {
        &self.missing
    }

    /// Returns where the log ends.
    pub fn position(&self) -> Position {
        Position { segment: self.tip.segment, offset: self.tip.offset, sequence: self.tip.sequence }
    }

    /// Returns the number of bytes buffered for the next frame.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the size of all segments on disk, including spare ones and the one prepared for use next.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum::<u64>() + self.pool.held_bytes()
    }

    /// Returns the number of segments in use, including the current one.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    pub fn metrics(&self) -> Metrics {
        let counts = self.pool.counts();
        Metrics {
            segments_created: counts.created,
            segments_recycled: counts.recycled,
            segments_removed: counts.removed,
            ..self.metrics
        }
    }

    fn path(&self) -> String {
        self.disk.path(&file_name(self.tip.segment))
    }

    pub(crate) fn check_failure(&self) -> Result<(), WalError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Remembers a failure, so that every later call returns it.
    fn keep_failure(&mut self, outcome: Result<(), WalError>) -> Result<(), WalError> {
        if let Err(error) = &outcome {
            self.failure = Some(error.clone());
        }
        outcome
    }

    fn write_frame(&mut self) -> Result<(), WalError> {
        let payload_bytes = self.buffer.len();
        if payload_bytes > MAX_PAYLOAD_BYTES {
            let why =
                format!("one commit of {payload_bytes} bytes; no more than {MAX_PAYLOAD_BYTES} are possible");
            return Err(WalError::write(self.path(), std::io::Error::other(why)));
        }
        let bytes = span(self.summary_bytes() + payload_bytes as u64);
        if !self.has_room(self.tip.offset, bytes) {
            self.change_segment(bytes)?;
        }
        let parts = std::mem::take(&mut self.buffer).into_segments();
        let tip = self.write_at_tip(Kind::Operations, parts)?;
        let changes = std::mem::take(&mut self.changes);
        self.in_flight = Some(InFlight { tip, payload_bytes: payload_bytes as u64, changes });
        Ok(())
    }

    /// Returns the summary of the groups' states that the next frame will carry.
    fn summary(&self) -> Summary {
        Summary::brief(&self.durable, self.last_frame.as_ref())
    }

    /// Returns the maximum size of the summary of group states in the next frame, or in the seal after it.
    fn summary_bytes(&self) -> u64 {
        let changed: BTreeSet<GroupId> = self.changes.iter().map(|(group, _)| *group).collect();
        let last_frame = self.last_frame.as_ref().map(|(_, groups)| groups);
        let frame = Summary::brief_bytes(&self.durable, last_frame);
        frame.max(Summary::brief_bytes(&self.pending, Some(&changed)))
    }

    /// Returns true if the current segment has space for `bytes` at `offset` and a seal after them.
    fn has_room(&self, offset: u64, bytes: u64) -> bool {
        let size = self.segments.back().map_or(0, |segment| segment.size);
        offset + bytes + span(self.summary_bytes()) <= size
    }

    /// Writes a frame at the end of the log (the tip), without a sync. Returns the new tip, which takes
    /// effect once the frame is durable. A segment's start frame is written together with a seal.
    fn write_at_tip(&mut self, kind: Kind, payload: Vec<Bytes>) -> Result<Tip, WalError> {
        let Tip { segment, offset, sequence, .. } = self.tip;
        // A segment must be readable without earlier ones, so its first frame summarises all groups' states.
        let summary = if kind == Kind::Start { Summary::all(&self.durable) } else { self.summary() };
        let place = FrameAddress { salt: self.salt, segment, offset };
        let (bytes, summary_bytes, (header, sum)) = frame(place, kind, self.tip, &summary, &payload);
        let after = u64::from(header.summary_length) + u64::from(header.length);
        let tip = Tip { segment, offset: offset + header.span(), sequence: sequence + 1, previous: sum };
        let mut parts = Vec::with_capacity(payload.len() + 3);
        parts.extend([bytes, summary_bytes]);
        parts.extend(payload);
        parts.push(padding(after));
        if kind == Kind::Start {
            parts.extend(seal(self.salt, tip, &summary));
        }
        self.file.write_at(&parts, offset).map_err(|error| WalError::write(self.path(), error))?;
        self.sealed = kind == Kind::Start;
        self.metrics.written_bytes += parts.iter().map(|part| part.len() as u64).sum::<u64>();
        Ok(tip)
    }

    /// Switches to the next segment, and enlarges it if a frame of `bytes` would not fit.
    fn change_segment(&mut self, bytes: u64) -> Result<(), WalError> {
        let (prepared, waited) = self.pool.take()?;
        self.metrics.segments_waited_for += u64::from(waited);
        let Prepared { number, file, mut size } = prepared;
        let start = span(Summary::all(&self.durable).to_bytes().len() as u64 + 8);
        let needed = start + bytes.max(start) + span(self.summary_bytes());
        if needed > size {
            // A frame that is too long for the segment gets the whole segment, enlarged to fit.
            let path = || self.disk.path(&file_name(number));
            file.allocate(needed).map_err(|error| WalError::io("grow", path(), error))?;
            file.sync().map_err(|error| WalError::sync(path(), error))?;
            size = needed;
        }
        self.segments.push_back(Segment::new(number, size));
        self.file = file;
        self.tip = Tip { segment: number, offset: 0, ..self.tip };
        self.start_segment()?;
        self.retire();
        Ok(())
    }

    /// Starts the current segment: syncs its start frame, then saves the segment's number in the superblock.
    fn start_segment(&mut self) -> Result<(), WalError> {
        let mut payload = Writer::new();
        payload.u64(self.segments.back().map_or(0, |segment| segment.size));
        let sequence = self.tip.sequence;
        let tip = self.write_at_tip(Kind::Start, payload.into_segments())?;
        self.file.sync().map_err(|error| WalError::sync(self.path(), error))?;
        self.tip = tip;
        self.durable.values_mut().for_each(GroupLog::begin_segment);
        self.last_frame = Some((sequence, BTreeSet::new()));
        self.superblock.save(tip.segment)
    }

    /// Frees the oldest segments for reuse, unless a group or recovery needs them. The current segment stays.
    fn retire(&mut self) {
        while let Some(count) = (1..self.segments.len()).find(|next| !self.segments[*next].needs_previous)
            && self.segments.range(..count).all(|oldest| oldest.needed_by(&self.durable).next().is_none())
        {
            for Segment { number, size, .. } in self.segments.drain(..count) {
                self.pool.retire(number, size);
            }
        }
    }
}

/// Creates the first segment of a new log, after removing the remains of an unfinished attempt.
fn create_first<D: Disk>(disk: &D, pool: &Preparer<D>) -> Result<RecoveredLog<D>, WalError> {
    remove_unwanted(disk, |_| true)?;
    let (Prepared { number, file, size }, _) = pool.take()?;
    Ok(RecoveredLog {
        tip: Tip { segment: number, offset: 0, sequence: 1, previous: 0 },
        segments: VecDeque::from([Segment::new(number, size)]),
        file,
        last: 0,
        logs: GroupLogs::new(),
        recovered: BTreeMap::new(),
        damage: Vec::new(),
        missing: Vec::new(),
    })
}
