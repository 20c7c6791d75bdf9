//! The log of a node as its process drives it: written in frames, synced one frame at a time.
//!
//! The [`Journal`] keeps track of what the log has made durable. [`crate::verdict::log_recovery`] checks it when the
//! node restarts.

use std::collections::BTreeMap;

use quorate_group::Input;
use quorate_protocol::{Consensus, LogId, Recovered, Seq, WriteOp};
use quorate_wal::{Identity, Injection, MemoryDisk, Options, Wal, WalError};

use super::Durable;
use super::host::Host;
use super::ids::{GROUP, applied_id};
use super::log_fuzz::LogCopy;
use crate::base::env::Env;
use crate::base::event::NodeEvent;
use crate::draw::one_of;
use crate::plant::Plant;
use crate::story::trace::log;
use crate::verdict::log_recovery::{last_entry, log_order};

/// The probability per tick that a part of the log is scrubbed.
const SCRUB_PERCENT: u64 = 2;

/// The probability per start that a copy of the log is damaged first.
const FUZZ_PERCENT: u64 = 50;

fn later(a: LogId, b: LogId) -> LogId {
    if log_order(a) > log_order(b) { a } else { b }
}

/// Damages a copy of the log of a node that is about to start.
fn fuzz_copy<C: Consensus>(
    place: usize,
    durable: &Durable,
    identity: &Identity,
    options: Options,
    env: &mut Env,
) {
    let copy = LogCopy {
        disk: &durable.disk,
        identity,
        options: Options {
            segment_bytes: one_of(&mut env.random.host, &[options.segment_bytes, 2048]),
            ..options
        },
        applied: applied_id(&durable.checkpoint),
        durable: &durable.log,
        last_frame: durable.last_frame,
        sparse: C::CAPS.sparse_log,
        damaged: env.damaged.contains_key(&place),
        known: Vec::new(),
    };
    let mut random = env.random.host.fork();
    match copy.fuzz(&mut random) {
        Ok(done) => env.trace.event(60, env.now, place as u64, quorate_checker::digest(done.as_bytes())),
        Err(problem) => {
            let detail = format!("on a copy of the log of node {}: {problem}", place + 1);
            env.checks.fail("LogRecovery", detail);
        }
    }
}

impl<C: Consensus> Host<C> {
    pub fn open_log(
        place: usize,
        durable: &Durable,
        env: &mut Env,
    ) -> Result<(Wal<MemoryDisk>, Recovered), WalError> {
        let identity = Identity { cluster: 1, node: place as u64 + 1, protocol: C::NAME.into() };
        let options = Options { segment_bytes: env.swarm.segment_bytes, spares: 1 };
        if env.random.host.percent(FUZZ_PERCENT) {
            fuzz_copy::<C>(place, durable, &identity, options, env);
        }
        let applied = BTreeMap::from([(GROUP, applied_id(&durable.checkpoint))]);
        let (wal, mut groups) = Wal::open_at(durable.disk.clone(), options, &identity, &applied)?;
        let found = groups.remove(&GROUP).unwrap_or_default();
        let sparse = C::CAPS.sparse_log;
        // A sparse log only reports what it has lost to damage.
        let held = if sparse { found.held } else { later(found.held, last_entry(&found)) };
        let found = Recovered { applied: applied_id(&durable.checkpoint), held, ..found };
        if let Some(missing) = durable.log.missing_from(&found, sparse) {
            env.checks.fail("LogRecovery", format!("node {} {missing}", place + 1));
        }
        if found.applied.index < found.base.index {
            return Self::start_over(place, wal, found, env);
        }
        Ok((wal, found))
    }

    /// The state is older than the beginning of the log, which may only be so after its checkpoint was lost. The node
    /// discards its entries, keeps its promises and the last entry that it is known to have held, and gets an image.
    fn start_over(
        place: usize,
        mut wal: Wal<MemoryDisk>,
        found: Recovered,
        env: &mut Env,
    ) -> Result<(Wal<MemoryDisk>, Recovered), WalError> {
        if !env.damaged.contains_key(&place) {
            let Recovered { applied, base, .. } = found;
            let detail =
                format!("node {}: its state is at {applied}, its log begins after {base}", place + 1);
            env.checks.fail("StateRecovery", detail);
        }
        let found = wal.start_over(GROUP)?;
        Ok((wal, found))
    }

    pub fn append(&mut self, seq: Seq, ops: &[WriteOp], env: &mut Env) {
        if ops.iter().any(|op| matches!(op, WriteOp::Meta { .. })) {
            self.journal.promise = seq;
        }
        let appended = self.wal.append(GROUP, ops);
        self.check_log(appended, env);
        self.journal.appended = seq;
        self.journal.pending.written(seq, ops);
    }

    /// Returns true while a frame is being synced.
    pub fn is_writing(&self) -> bool {
        self.journal.in_flight.is_some()
    }

    /// The periodic work on the log: seals it when it is idle, prepares the next segment, scrubs a part.
    pub fn maintain_log(&mut self, env: &mut Env) {
        if self.failed {
            return;
        }
        let sealed = if self.wal.is_idle() { self.wal.seal() } else { Ok(()) };
        let prepared = if self.wal.wants_next() && env.random.host.percent(30) {
            self.wal.prepare_next()
        } else {
            Ok(())
        };
        // Nothing depends on a seal that was lost. But a misdirected seal may have overwritten the last frame.
        if let Some(Injection::Misdirect(_)) = self.journal.disk_faults.take_silent() {
            self.unconfirmed_frames = self.unconfirmed_frames.max(1);
        }
        self.check_log(sealed.and(prepared), env);
        if !self.failed && env.random.host.percent(SCRUB_PERCENT) {
            self.scrub(env);
        }
    }

    /// Scrubs a part of the log. All damage that it finds must be known. The operator may restart the node because of
    /// it.
    fn scrub(&mut self, env: &mut Env) {
        let bytes = env.random.host.between(1, env.swarm.segment_bytes);
        let found = match self.wal.scrub(bytes) {
            Ok(found) => found,
            Err(error) => return self.check_log(Err(error), env),
        };
        for damage in &found {
            log!(env, "node {} finds damage while scrubbing: {damage}", self.id());
            if !env.damaged.contains_key(&self.place) {
                env.checks.fail("ScrubTrue", format!("node {}: {damage}", self.id()));
            }
        }
        self.failed |= !found.is_empty() && self.unconfirmed_frames == 0 && env.random.host.percent(50);
    }

    /// The log says from now on that it may hold what has the cluster's level.
    pub fn follow_level(&mut self, env: &mut Env) {
        if self.level() > self.wal.level() {
            let raised = self.wal.raise_level(self.level());
            self.check_log(raised, env);
        }
    }

    /// An error of the log ends the process. There must be a disk fault that has caused it.
    fn check_log(&mut self, result: Result<(), WalError>, env: &mut Env) {
        if let Err(error) = result {
            self.failed = true;
            if !self.journal.disk_faults.has_failed() {
                env.checks.fail("LogWorks", format!("node {}: {error}", self.id()));
            }
        }
    }

    /// Writes what has been appended, unless a frame is being synced.
    pub fn write(&mut self, env: &mut Env) {
        if self.failed || self.is_writing() || self.wal.buffered_bytes() == 0 {
            return;
        }
        let before = self.wal.position();
        let written = self.wal.write();
        self.check_log(written, env);
        if self.failed {
            return;
        }
        if self.journal.disk_faults.take_silent().is_some() {
            self.unconfirmed_frames = 2;
        }
        self.journal.in_flight = Some((self.journal.appended, (before.segment, before.offset)));
        let delay = env.fsync_us(self.place);
        env.schedule_node(delay, self.place, self.life, NodeEvent::Synced);
        if env.plant == Some(Plant::AckBeforeFsync) {
            self.durable_upto(self.journal.appended, env);
        }
    }

    /// The fsync in progress has finished.
    pub fn synced(&mut self, env: &mut Env) {
        let synced = self.wal.sync();
        self.check_log(synced, env);
        let Some((seq, last_frame)) = self.journal.in_flight.take().filter(|_| !self.failed) else { return };
        self.durable.last_frame = last_frame;
        self.journal.pending.durable(seq, &mut self.durable.log);
        env.checks.durable(self.id().0, seq);
        self.unconfirmed_frames = self.unconfirmed_frames.saturating_sub(1);
        if self.unconfirmed_frames == 0 {
            self.journal.disk_faults.confirm();
        }
        match env.plant {
            Some(Plant::AckBeforeFsync) => {}
            Some(Plant::SyncCoversLater) => self.durable_upto(self.journal.appended, env),
            _ => self.durable_upto(seq, env),
        }
        self.write(env);
        while let Some(input) = self.inputs.pop_front() {
            self.step(input, env);
        }
    }

    /// Sends the messages that waited for this write, and tells the replica that it is durable.
    fn durable_upto(&mut self, seq: Seq, env: &mut Env) {
        for (to, message) in self.outbox.durable(seq) {
            self.send(to, &message, env);
            env.sent_after_sync(self.place, self.life);
        }
        if self.journal.promise > Seq(0) && self.journal.promise <= seq {
            self.journal.promise = Seq(0);
            env.promise_durable(self.place, self.life);
        }
        self.inputs.push_back(Input::Durable(seq));
    }
}
