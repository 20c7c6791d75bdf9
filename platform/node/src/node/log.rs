//! The log thread: makes the writes of all groups durable, with one fdatasync for many writes, and then sends
//! the messages that waited for those writes.
//!
//! While one fdatasync runs, new writes accumulate and share the next one: the batch grows with the load by
//! itself. The thread never waits for a timer or for a batch to fill, because that would delay every write of
//! an idle member. A message that waits for a write is sent by this thread, without going back through the
//! consensus core.
//!
//! The thread makes no attempt to be fair to the groups. An fdatasync takes about the same time however much
//! data it covers. So limiting how much a busy group writes per fdatasync does not speed up the other groups.
//! This was measured with a limit of 256 KiB per group, while the busy group wrote values of 100 KB.
//!
//! A segment is reused once no group needs it. An idle group would prevent the reuse of every segment since
//! its last write. So from time to time this thread asks such a group for its entries, and writes them again
//! at the end of the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_group::cluster::DELETED;
use quorate_protocol::{Entry, LogId, Outbox, Seq, WriteOp};
use quorate_wal::{RealDisk, RewriteBudget, Wal, WalError};

use super::NodeContext;
use super::groups::GroupId;
use super::log_input::LogInput;
use super::mailbox::Receiver;
use super::peers::link::cork;
use super::peers::registry::GroupMessage;
use super::scrubbing::Scrubber;

/// After this long without a write the log is sealed: a further frame is written, which proves that the last
/// batch of writes was durable.
const IDLE: Duration = Duration::from_millis(10);

/// No further writes are added to a commit (a batch with one fdatasync) once it exceeds this many bytes.
const MAX_COMMIT_BYTES: usize = 16 << 20;

/// Before rewriting at least this many bytes of a group's old entries, the log thread checks that the rewrite
/// is still needed. Smaller rewrites skip the check, because it visits all groups.
const LARGE_REWRITE_BYTES: u64 = 64 << 10;

#[derive(Default)]
struct Pending {
    /// The sequence number of the group's last write in the log frame that is being filled.
    written: Option<Seq>,
    outbox: Outbox<GroupMessage>,
    /// True while the log thread waits for the group to send its entries to be written again at the end of
    /// the log.
    rewriting: bool,
}

pub struct LogWriter {
    node: Arc<NodeContext>,
    wal: Wal<RealDisk>,
    inputs: Receiver<LogInput>,
    pending: BTreeMap<GroupId, Pending>,
    /// Groups with a write in the log frame being filled.
    written: Vec<GroupId>,
    /// Wakes the thread that runs [`prepare_segments`].
    prepare: crossbeam_channel::Sender<()>,
    /// How many log segments a group may pin (keep from being reused). The limit is reread at each fdatasync
    /// of a batch of writes.
    pinned_segments: usize,
    rewrites: RewriteBudget,
}

impl LogWriter {
    pub fn new(
        node: Arc<NodeContext>,
        wal: Wal<RealDisk>,
        inputs: Receiver<LogInput>,
        prepare: crossbeam_channel::Sender<()>,
    ) -> Self {
        let pinned_segments = node.disk_limits.pinned_segments();
        LogWriter {
            rewrites: RewriteBudget::new(node.config.wal_segment_bytes),
            node,
            wal,
            inputs,
            pending: BTreeMap::new(),
            written: Vec::new(),
            prepare,
            pinned_segments,
        }
    }

    /// Runs until [`LogInput::Stop`]. A failure of the disk stops the member.
    pub fn run(mut self) {
        if let Err(error) = self.serve() {
            self.node.stop_signal.fail(error.to_string());
        }
    }

    fn serve(&mut self) -> Result<(), WalError> {
        let mut inputs = Vec::new();
        let mut scrubber = Scrubber::new(&self.wal, &self.node.metrics);
        loop {
            if inputs.is_empty() {
                self.inputs.take_all(&mut inputs, Some(Instant::now() + IDLE));
            } else {
                self.take_arrived(&mut inputs);
            }
            if inputs.is_empty() {
                self.node.disk_watch.of_log(|| self.wal.seal())?;
                self.inputs.take_all(&mut inputs, Some(scrubber.next_at()));
            }
            self.node
                .disk_watch
                .of_log(|| scrubber.run_if_due(&mut self.wal, &self.node.metrics, inputs.is_empty()));
            let mut stop = false;
            for input in inputs.drain(..) {
                stop |= self.take(input)?;
                if self.wal.buffered_bytes() >= MAX_COMMIT_BYTES {
                    self.commit()?;
                }
            }
            if stop {
                self.commit()?;
                return self.wal.seal();
            }
            if self.sync()? {
                // A write wakes this thread at once, so the `Send` with the write's acknowledgement is often
                // queued only during the fdatasync. Handle such inputs now, but only those at the front of
                // the queue, because inputs must keep their order.
                self.take_arrived(&mut inputs);
                let messages =
                    inputs.iter().take_while(|input| matches!(input, LogInput::Send { .. })).count();
                for message in inputs.drain(..messages) {
                    self.take(message)?;
                }
                self.report_durable(!inputs.is_empty());
            }
        }
    }

    /// Appends the queued inputs to `inputs`, without waiting.
    fn take_arrived(&self, inputs: &mut Vec<LogInput>) {
        if !self.inputs.is_empty() {
            let mut arrived = Vec::new();
            self.inputs.take_all(&mut arrived, None);
            inputs.append(&mut arrived);
        }
    }

    /// Handles one input. Writes are only buffered here. Returns true if the thread must stop.
    fn take(&mut self, input: LogInput) -> Result<bool, WalError> {
        match input {
            LogInput::Write { group, seq, ops } => {
                self.wal.append(group, &ops)?;
                if self.pending.entry(group).or_default().written.replace(seq).is_none() {
                    self.written.push(group);
                }
            }
            LogInput::Send { group, to, message, after } => {
                let outbox = &mut self.pending.entry(group).or_default().outbox;
                if let Some((to, message)) = outbox.put(to, message, after) {
                    self.node.peers.send_message(group, to, message);
                }
            }
            LogInput::Rewrite { group, entries } => self.rewrite(group, entries)?,
            LogInput::Leave { group, kept } => {
                let promises = self.node.disk_watch.of_log(|| self.wal.start_over(group))?;
                self.pending.remove(&group);
                // Sending fails only if the member is stopping, and then the answer is not needed.
                let _ = kept.send(promises);
            }
            LogInput::Restart { group, id } => self.reset(group, id)?,
            LogInput::Forget(group) => self.reset(group, DELETED)?,
            LogInput::Level(level) if level <= self.node.level.get() => {}
            LogInput::Level(level) => {
                self.node.disk_watch.of_log(|| self.wal.raise_level(level))?;
                self.node.level.raise(level);
                let release = quorate_protocol::level::release(level);
                tracing::info!(
                    "the cluster is at level {level}: members need release {release} or a later one from now on"
                );
            }
            LogInput::Stop => return Ok(true),
        }
        Ok(false)
    }

    /// Resets a group's log durably, and forgets the sequence numbers of its writes.
    fn reset(&mut self, group: GroupId, id: LogId) -> Result<(), WalError> {
        self.wal.append(group, &[WriteOp::Reset { id }])?;
        self.node.disk_watch.of_log(|| self.wal.commit())?;
        self.pending.remove(&group);
        Ok(())
    }

    fn commit(&mut self) -> Result<(), WalError> {
        if self.sync()? {
            self.report_durable(!self.inputs.is_empty());
        }
        Ok(())
    }

    /// Makes the buffered writes durable. Returns false if there are none.
    fn sync(&mut self) -> Result<bool, WalError> {
        if self.written.is_empty() {
            return Ok(false);
        }
        self.rewrites.on_write(self.wal.buffered_bytes() as u64);
        self.node.disk_watch.of_log(|| self.wal.write())?;
        let began = Instant::now();
        self.node.disk_watch.of_log(|| self.wal.sync())?;
        let took = began.elapsed();
        self.node.peers.local.spans.advance(self.wal.position().sequence);
        self.node.metrics.wal_fsync.observe(took.as_secs_f64());
        self.node.metrics.wal_syncs.fetch_add(1, Ordering::Relaxed);
        self.node.metrics.wal_sync_us.fetch_add(took.as_micros() as u64, Ordering::Relaxed);
        self.node.metrics.wal_bytes.store(self.wal.metrics().written_bytes, Ordering::Relaxed);
        Ok(true)
    }

    /// Notifies the groups whose writes were just synced, and sends the messages that waited for them.
    fn report_durable(&mut self, more_to_write: bool) {
        let is_shared = self.written.len() > 1;
        let notify = |(group, seq)| {
            if let Some(handle) = self.node.groups.get(group) {
                handle.durable(seq, more_to_write);
            }
        };
        let mut later = Vec::new();
        let messages = cork();
        for group in self.written.drain(..) {
            let Some(Pending { written, outbox, .. }) = self.pending.get_mut(&group) else { continue };
            let Some(seq) = written.take() else { continue };
            // When a follower is notified, it forwards the proposals that have queued during the write.
            // Notify it first, so that those proposals reach the leader before the acknowledgement, in time
            // for the leader's next batch. But if several groups have written, send all messages before
            // notifying any group, so that a busy group does not delay another group's messages.
            match is_shared {
                true => later.push((group, seq)),
                false => notify((group, seq)),
            }
            for (to, message) in outbox.durable(seq) {
                self.node.peers.send_message(group, to, message);
            }
        }
        drop(messages);
        let _cork = cork();
        later.into_iter().for_each(notify);
        let before = std::mem::replace(&mut self.pinned_segments, self.node.disk_limits.pinned_segments());
        if self.wal.wants_next() || self.pinned_segments < before {
            let _ = self.prepare.try_send(());
            self.request_rewrites();
        }
    }

    /// Finds the groups that keep old segments from being reused, and asks them for their entries, so that
    /// the entries can be written again at the end of the log. Does nothing if only one group uses the log.
    fn request_rewrites(&mut self) {
        if self.pending.len() < 2 {
            return;
        }
        for id in self.wal.groups_pinning(self.pinned_segments) {
            let pending = self.pending.entry(id).or_default();
            if let Some(group) = self.node.groups.get(id).filter(|_| !pending.rewriting) {
                pending.rewriting = true;
                group.rewrite_log(self.rewrites.is_spent());
            }
        }
    }

    fn rewrite(&mut self, group: GroupId, entries: Option<Vec<Entry>>) -> Result<(), WalError> {
        self.pending.entry(group).or_default().rewriting = false;
        let Some(entries) = entries else { return Ok(()) };
        // First sync the buffered writes to the log, and report them as durable.
        self.commit()?;
        let bytes = entries.iter().map(|entry| entry.data.len() as u64).sum();
        // The group may have purged its old entries since it was asked for them, which makes this rewrite
        // needless.
        if bytes >= LARGE_REWRITE_BYTES && !self.wal.groups_pinning(self.pinned_segments).contains(&group) {
            return Ok(());
        }
        self.rewrites.on_rewrite(bytes);
        match self.node.disk_watch.of_log(|| self.wal.rewrite(group, entries)) {
            // Rewriting the group's old entries was refused, so the log is unchanged. The group is asked for
            // its entries again when the log needs its next segment.
            Err(error @ WalError::Refused { .. }) => tracing::warn!("old segments are kept: {error}"),
            result => result?,
        }
        Ok(())
    }
}

/// Prepares the log's next segment each time `requested` has a message. This runs on a thread of its own, so
/// that the log thread does not wait for it.
pub fn prepare_segments(
    node: &NodeContext,
    preparer: &quorate_wal::Preparer<RealDisk>,
    requested: &crossbeam_channel::Receiver<()>,
) {
    while requested.recv().is_ok() {
        match preparer.prepare_next() {
            Ok(()) => {}
            // A full disk is not fatal yet: the current segment has room, and the next request tries again.
            Err(error @ WalError::NoSpace { .. }) => tracing::warn!("{error}"),
            Err(error) => return node.stop_signal.fail(error.to_string()),
        }
    }
}
