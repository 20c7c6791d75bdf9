//! The replica of a virtual host on a member.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use quorate_amqp_wire::ShortString;
use quorate_config::Config;
use quorate_feed::FeedId;
use quorate_kv::{Directory, DirectoryEntry};
use quorate_node::replica::Replica;
use quorate_node::replica::apply::{KindHost, SharedMachine};
use quorate_node::replica::checkpoint::Schedule;
use quorate_node::replica::proposals::{Origin, ProposalError, Proposer};
use quorate_node::replica::ticks::TICK;
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Reader, Writer};
use quorate_queues::{
    Entry, ImportOutcome, ImportStep, Output, QUEUE_SAFEGUARDS, VirtualHost, VirtualHostKind,
};
use quorate_storage::Store;
use tokio::sync::SemaphorePermit;

use crate::buffers::Buffers;
use crate::clock::Clock;
use crate::copies::{self, CopyQuota};
use crate::directory::name_for_clients;
use crate::feed::Feed;
use crate::readers::{self, Readers};

/// The leader ends the feed of a member that has been silent for this many election timeouts.
pub const FEED_ELECTION_TIMEOUTS: u64 = 10;

pub struct VirtualHostReplica {
    pub replica: Arc<Replica>,
    /// The name in the directory while the virtual host is not in the trash.
    pub name: String,
    pub feed: Feed,
    pub buffers: Buffers,
    clock: Arc<Clock>,
    /// In the trash the kind gets no time, so nothing expires.
    is_trashed: AtomicBool,
    replicas: AtomicUsize,
    copy_quota: Mutex<CopyQuota>,
    state: RwLock<VirtualHost<Store>>,
    readers: Readers,
    machine: SharedMachine<Self>,
    proposer: Proposer<ImportOutcome>,
}

impl VirtualHostReplica {
    pub fn new(
        replica: &Arc<Replica>,
        name: &str,
        state: VirtualHost<Store>,
        buffers: Buffers,
        clock: Arc<Clock>,
    ) -> Self {
        let given = ShortString::truncated(name_for_clients(name));
        let mut kind =
            VirtualHostKind::new(given, NodeId(replica.member()), timeout_ticks(&replica.node.config));
        // Until the disks have been measured.
        kind.set_quota_bytes(copies::with_least_headroom(state.usage().message_bytes));
        VirtualHostReplica {
            replica: Arc::clone(replica),
            name: name.into(),
            feed: Feed::default(),
            buffers,
            clock,
            is_trashed: AtomicBool::new(false),
            replicas: AtomicUsize::new(1),
            copy_quota: Mutex::default(),
            machine: SharedMachine::new(kind, &state),
            state: RwLock::new(state),
            readers: Readers::default(),
            proposer: Proposer::new(replica),
        }
    }

    /// Takes what the directory says about this virtual host.
    pub fn follow(&self, directory: &Directory, entry: &DirectoryEntry) {
        self.is_trashed.store(directory.is_trashed(entry.id), Ordering::Relaxed);
        self.replicas.store(entry.replicas.len(), Ordering::Relaxed);
    }

    pub fn replicas(&self) -> usize {
        self.replicas.load(Ordering::Relaxed)
    }

    /// Returns true if the cluster's level allows the entries and actions of [`QUEUE_SAFEGUARDS`].
    pub fn can_use_safeguards(&self) -> bool {
        self.replica.node.level.get() >= QUEUE_SAFEGUARDS
    }

    /// Proposes the cluster's level if the virtual host lacks it. The entry may be lost.
    pub fn raise_level(&self) {
        if self.can_use_safeguards() && self.read().is_some_and(|it| !it.has_safeguards()) {
            self.replica.orderer().propose(vec![Writer::whole(&Entry::Level(QUEUE_SAFEGUARDS))]);
        }
    }

    /// Locks the state, unless its machine has failed.
    pub fn read(&self) -> Option<RwLockReadGuard<'_, VirtualHost<Store>>> {
        let state = readers::read(&self.state);
        (!self.replica.has_failed()).then_some(state)
    }

    /// See [`Readers::admit`].
    pub async fn admit_reader(&self) -> Option<SemaphorePermit<'_>> {
        self.readers.admit(&self.state).await
    }

    /// Sets what bounds the copies of dead letters and delayed messages.
    pub fn set_quota(&self, quota_bytes: u64, lacks_space: bool) {
        let Some(used_bytes) = self.read().map(|state| state.usage().message_bytes) else { return };
        let quota_bytes = self.copy_quota.lock().next(quota_bytes, used_bytes, lacks_space);
        self.machine.lock().kind.set_quota_bytes(quota_bytes);
    }

    /// Returns the time by which messages are dated, or 0 if it is not known yet.
    pub fn now_ms(&self) -> u64 {
        self.wall_us() / 1_000
    }

    pub fn has_leader(&self) -> bool {
        self.replica.leadership.leader().is_some() && !self.replica.is_cut_off()
    }

    /// Proposes the end of a feed. The entry may be lost.
    pub fn end_feed(&self, feed: FeedId) {
        self.replica.orderer().propose(vec![Writer::whole(&Entry::Feed(quorate_feed::Entry::End { feed }))]);
    }

    /// Returns this member's feed, if the state has it as open.
    pub fn own_feed(&self) -> Option<FeedId> {
        let member = NodeId(self.replica.member());
        self.read()?.feeds().latest(member).filter(|feed| feed.is_open).map(|feed| feed.id)
    }

    pub async fn import(&self, step: ImportStep, bytes: u64) -> Result<ImportOutcome, ProposalError> {
        self.proposer.check().map_err(ProposalError::Refused)?;
        let ticket = self.proposer.reserve(Some(bytes), self.replica.deadline(None)).await;
        let ticket = ticket.map_err(ProposalError::Refused)?;
        self.raise_level();
        let entry = encode(ticket.origin(), step);
        ticket.propose(entry).await
    }
}

fn timeout_ticks(config: &Config) -> u32 {
    let ticks = FEED_ELECTION_TIMEOUTS * config.election_timeout_ms / TICK.as_millis() as u64;
    ticks.try_into().unwrap_or(u32::MAX)
}

fn encode(Origin { member, request }: Origin, step: ImportStep) -> Bytes {
    Writer::whole(&Entry::Import { member, request, step })
}

impl KindHost for VirtualHostReplica {
    type Kind = VirtualHostKind<Store>;
    type Outcome = ImportOutcome;

    /// A fan-out, a transaction, or the end of a restore must not hold up a thread that all groups share.
    const HAS_SLOW_ENTRIES: bool = true;

    /// Queues that were long are often empty later.
    const SHRINKS_FILE: bool = true;

    /// A message that is consumed before the next checkpoint never reaches the state's file.
    const CHECKPOINTS: Schedule =
        Schedule { max_pending_bytes: 8 << 20, follows_compactions: false, ..Schedule::DEFAULT };

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<VirtualHost<Store>> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn proposer(&self) -> &Proposer<ImportOutcome> {
        &self.proposer
    }

    fn origin_of(entry: &Bytes) -> Option<Origin> {
        let Ok(Entry::Import { member, request, .. }) = Reader::whole(entry.clone()) else { return None };
        Some(Origin { member, request })
    }

    /// No attempt has the number 0.
    fn encode_noop(&self, origin: Origin) -> Bytes {
        encode(origin, ImportStep::Finish { attempt: 0, pages: 0 })
    }

    fn wall_us(&self) -> u64 {
        if self.is_trashed.load(Ordering::Relaxed) {
            0
        } else {
            self.clock.wall_us(self.replica.node.now_ms())
        }
    }

    fn on_installed(&self, _: &VirtualHost<Store>) {
        self.feed.abandon("the member has fallen behind, and has got a snapshot");
    }

    fn carry_out(&self, outputs: Vec<Output>) {
        let member = self.replica.member();
        let imported = |output: &Output| match *output {
            Output::Imported { request, outcome } => Some((Origin { member, request }, outcome)),
            _ => None,
        };
        self.proposer.complete(outputs.iter().filter_map(imported));
        self.feed.distribute(outputs);
    }
}
