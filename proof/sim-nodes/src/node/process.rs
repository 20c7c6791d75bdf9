//! The resources that all replicas of a node share: the clock, the connections, and the log, which is written
//! and synced one frame at a time.
//!
//! After the log returns an error, the process must not do or send anything more: [`Process::failed`] is set,
//! and the simulated node then ends its process.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_detector::{Detector, Space};
use quorate_group::{FIRST_GROUP, GroupId, Now};
use quorate_keyspace::transactions::Outgoing;
use quorate_kv::Command;
use quorate_protocol::codec::Encode;
use quorate_protocol::{Entry, NodeId, ReadId, Seq, WriteOp};
use quorate_wal::{Injection, MemoryDisk, Wal, WalError};
use quorate_wire::{PeerRequest, encode_message};

use super::config::new_detector;
use super::disk_faults::DiskFaults;
use super::durable::Durable;
use super::ids::{NOTICES, node_id, place_of};
use super::journal::Journal;
use crate::base::env::Env;
use crate::base::event::NodeEvent;
use crate::base::network::PacketState;
use crate::plant::Plant;
use crate::story::trace::log;

/// The probability per tick that a part of the log is scrubbed.
const SCRUB_PERCENT: u64 = 2;

/// The id of the linearizable read by which a node confirms that its copy of the directory is current.
pub const DIRECTORY_READ: ReadId = ReadId(u64::MAX);

/// A message about a group, from one part of a process to another. It is delivered before the next event.
pub enum Mail {
    Durable(Seq),
    Propose(Vec<Bytes>),
    ProposeAsNode(Command),
    Read(ReadId),
    LeaderCommands {
        round: u64,
        commands: Vec<Bytes>,
    },
    NeedsTarget,
    /// The members or the directory have changed.
    ClusterChanged,
    /// The linearizable read with the id [`DIRECTORY_READ`] has been confirmed or has failed.
    ReadDone {
        is_confirmed: bool,
    },
    Txn(Outgoing),
}

pub struct Process {
    pub place: usize,
    pub life: u64,
    pub ticks: u64,
    tick_us: u64,
    started_us: u64,
    numbers: u64,
    pub mail: VecDeque<(GroupId, Mail)>,
    /// The peers that the process believes to be connected, each with the number of its incarnation, which
    /// changes when the peer restarts. Maintained only in worlds with keyspaces.
    connections: BTreeMap<usize, u64>,
    pub detector: Option<Detector>,
    /// While this is true, no fsync returns.
    pub is_disk_stalled: bool,
    /// The free space that the detector sees. Writes do not depend on it.
    pub space: Space,
    pub durable: Durable,
    pub wal: Wal<MemoryDisk>,
    /// For each running replica, a record of which writes it has made to the log, and which of them are
    /// durable.
    pub journals: BTreeMap<GroupId, Journal>,
    /// While a frame is being synced, the segment and offset at which the log ended before that frame.
    in_flight: Option<(u64, u64)>,
    disk_faults: DiskFaults,
    pub failed: bool,
    /// After a lost or misdirected write, the number of frames that must still become durable before the
    /// simulator may crash the process. Without these later frames, the log could not detect the fault.
    pub unconfirmed_frames: u8,
}

pub fn frame(group: GroupId, message: &impl Encode) -> Bytes {
    encode_message(group, message).expect("a message fits into a frame").concat().into()
}

impl Process {
    pub fn new(
        place: usize,
        life: u64,
        durable: Durable,
        wal: Wal<MemoryDisk>,
        disk_faults: DiskFaults,
        env: &Env,
    ) -> Self {
        Process {
            place,
            life,
            ticks: 0,
            tick_us: env.swarm.tick_us,
            started_us: env.now,
            numbers: life << 32,
            mail: VecDeque::new(),
            connections: BTreeMap::new(),
            detector: new_detector(node_id(place), env),
            is_disk_stalled: false,
            space: Space::Ample,
            durable,
            wal,
            journals: BTreeMap::new(),
            in_flight: None,
            disk_faults,
            failed: false,
            unconfirmed_frames: 0,
        }
    }

    pub fn end(mut self) -> Durable {
        while let Some(&group) = self.journals.keys().next() {
            self.end_group(group);
        }
        self.durable
    }

    pub fn end_group(&mut self, group: GroupId) {
        self.mail.retain(|(of, _)| *of != group);
        if let Some(journal) = self.journals.remove(&group) {
            journal.pending.crashed(self.durable.logs.entry(group).or_default());
        }
    }

    pub fn id(&self) -> NodeId {
        node_id(self.place)
    }

    /// Returns the time by the node's own clock.
    pub fn now(&self) -> Now {
        let us = self.ticks * self.tick_us;
        Now { monotonic_ms: us / 1000, wall_us: self.started_us + us }
    }

    /// Returns a new number, for example for a proposal or a snapshot stream. Numbers are not reused after
    /// the node restarts, because an entry or a chunk from before the restart may still arrive.
    pub fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Schedules an event for the current replica of a group. The event is dropped if that replica has ended
    /// before the event is due.
    pub fn schedule(&self, delay_us: u64, group: GroupId, event: NodeEvent, env: &mut Env) {
        let event = match group {
            FIRST_GROUP => event,
            _ => NodeEvent::InGroup {
                group,
                replica: Some(self.journals[&group].replica),
                event: Box::new(event),
            },
        };
        env.schedule_node(delay_us, self.place, self.life, event);
    }

    pub fn notify(&self, to: NodeId, group: GroupId, notice: PeerRequest, env: &mut Env) {
        if !self.failed {
            env.transmit(self.place, place_of(to), frame(NOTICES, &(group, notice)), PacketState::Intact);
        }
    }

    pub fn is_connected(&self, peer: NodeId) -> bool {
        self.ask(|it| it.is_up(peer)).unwrap_or_else(|| self.connections.contains_key(&place_of(peer)))
    }

    pub fn is_withdrawn(&self, group: GroupId) -> bool {
        self.ask(|it| it.condition().has_withdrawn(group)) == Some(true)
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = usize> {
        self.connections.keys().copied()
    }

    /// Updates the set of connected peers, as the server's pings would. Returns the peers whose connections
    /// have begun or ended. A node with a failure detector has to find the cut links itself.
    pub fn update_connections(&mut self, env: &Env) -> Vec<usize> {
        let own = self.place;
        let has_changed = |&peer: &usize| {
            let is_cut = env.network.is_cut(own, peer) || env.network.is_cut(peer, own);
            let life = env.lives.get(&peer).filter(|_| !is_cut || self.detector.is_some());
            match life {
                Some(&life) => self.connections.insert(peer, life) != Some(life),
                None => self.connections.remove(&peer).is_some(),
            }
        };
        (0..env.node_count).filter(|peer| *peer != own).filter(has_changed).collect()
    }
}

/// The process's operations on its log.
impl Process {
    pub fn journal(&mut self, group: GroupId) -> &mut Journal {
        self.journals.get_mut(&group).expect("the replica runs")
    }

    pub fn append(&mut self, group: GroupId, seq: Seq, ops: &[WriteOp], env: &mut Env) {
        let appended = self.wal.append(group, ops);
        self.check_log(appended, env);
        let journal = self.journal(group);
        if ops.iter().any(|op| matches!(op, WriteOp::Meta { .. })) {
            journal.promise = Some(seq);
        }
        journal.appended = seq;
        journal.pending.written(seq, ops);
    }

    /// Returns true while a frame of the log is being synced.
    pub fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Returns a number that identifies the frame that is being synced.
    pub(super) fn frame_in_flight(&self) -> Option<u64> {
        self.in_flight.map(|(segment, offset)| segment << 32 | offset)
    }

    /// Performs the periodic work on the log: seals the log if it is idle, and sometimes prepares the next
    /// segment or scrubs a part of the log.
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
        // A seal is a small frame that proves that the last frame was durable. Losing it is harmless. But a
        // misdirected seal may have overwritten the last frame, and the log can detect that only with the
        // help of a later frame. So the process must not crash until one more frame is durable.
        if let Some(Injection::Misdirect(_)) = self.disk_faults.take_silent() {
            self.unconfirmed_frames = self.unconfirmed_frames.max(1);
        }
        self.check_log(sealed.and(prepared), env);
        if !self.failed && env.random.host.percent(SCRUB_PERCENT) {
            self.scrub(env);
        }
    }

    /// Scrubs a part of the log. It is a violation to find damage on a node into which the simulator has
    /// injected none. If damage is found, the process is sometimes restarted, as an operator would restart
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

    /// Records in the log that it may now hold data of the cluster level `level`, so that older releases
    /// refuse to open the log.
    pub fn raise_level(&mut self, level: u32, env: &mut Env) {
        if level > self.wal.level() {
            let raised = self.wal.raise_level(level);
            self.check_log(raised, env);
        }
    }

    /// Marks the process as failed if the log has returned an error. An error without an injected disk fault
    /// violates the property LogWorks.
    fn check_log(&mut self, result: Result<(), WalError>, env: &mut Env) {
        if let Err(error) = result {
            self.failed = true;
            if !self.disk_faults.has_failed() {
                env.checks.fail("LogWorks", format!("node {}: {error}", self.id()));
            }
        }
    }

    /// Writes everything that the replicas have appended to the log so far as one frame, unless an earlier
    /// frame is still being synced.
    pub fn write(&mut self, env: &mut Env) {
        if self.failed || self.is_writing() || self.wal.buffered_bytes() == 0 {
            return;
        }
        if self.begin_frame(Wal::write, env).is_some() {
            let delay = env.fsync_us(self.place);
            env.schedule_node(delay, self.place, self.life, NodeEvent::Synced);
        }
    }

    /// Handles the completion of the fsync in progress.
    pub fn synced(&mut self, env: &mut Env) {
        let synced = self.wal.sync();
        self.check_log(synced, env);
        self.end_frame(env);
    }

    /// Calls `commit`, which writes and syncs everything appended so far, and completes that frame without
    /// any delay. Returns `None` if the log fails. Must not be called while a frame is being synced.
    pub fn commit<T>(
        &mut self,
        commit: impl FnOnce(&mut Wal<MemoryDisk>) -> Result<T, WalError>,
        env: &mut Env,
    ) -> Option<T> {
        let result = self.begin_frame(commit, env);
        self.end_frame(env);
        result
    }

    /// Writes the entries of an idle group again, so that it no longer keeps old log segments from being
    /// recycled.
    pub fn rewrite(&mut self, group: GroupId, entries: Vec<Entry>, env: &mut Env) {
        let before = self.wal.position();
        let rewrite = |wal: &mut Wal<MemoryDisk>| match wal.rewrite(group, entries) {
            Err(WalError::Refused { .. }) => Ok(()),
            result => result,
        };
        self.begin_frame(rewrite, env);
        self.in_flight.take_if(|_| self.wal.position() == before);
        self.end_frame(env);
    }

    fn begin_frame<T>(
        &mut self,
        write: impl FnOnce(&mut Wal<MemoryDisk>) -> Result<T, WalError>,
        env: &mut Env,
    ) -> Option<T> {
        if self.failed {
            return None;
        }
        let before = self.wal.position();
        let result = write(&mut self.wal).map_err(|error| self.check_log(Err(error), env)).ok()?;
        if self.disk_faults.take_silent().is_some() {
            self.unconfirmed_frames = 2;
        }
        self.in_flight = Some((before.segment, before.offset));
        for (&group, journal) in
            self.journals.iter_mut().filter(|(_, journal)| journal.appended > journal.written)
        {
            journal.written = journal.appended;
            if env.plant == Some(Plant::AckBeforeFsync) {
                self.mail.push_back((group, Mail::Durable(journal.written)));
            }
        }
        Some(result)
    }

    fn end_frame(&mut self, env: &mut Env) {
        let Some(last_frame) = self.in_flight.take().filter(|_| !self.failed) else { return };
        self.durable.last_frame = last_frame;
        self.unconfirmed_frames = self.unconfirmed_frames.saturating_sub(1);
        if self.unconfirmed_frames == 0 {
            self.disk_faults.confirm();
        }
        for (&group, journal) in
            self.journals.iter_mut().filter(|(_, journal)| journal.written > journal.synced)
        {
            journal.synced = journal.written;
            journal.pending.durable(journal.synced, self.durable.logs.entry(group).or_default());
            env.checks.durable(env.checks.replica(self.place, group), journal.synced);
            match env.plant {
                Some(Plant::AckBeforeFsync) => {}
                Some(Plant::SyncCoversLater) => self.mail.push_back((group, Mail::Durable(journal.appended))),
                _ => self.mail.push_back((group, Mail::Durable(journal.synced))),
            }
        }
    }
}
