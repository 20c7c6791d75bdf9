//! The ways to a group's consensus core: for the group's clients, and for the node's log and peers.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use quorate_group::Replica;
use quorate_protocol::codec::Reader;
use quorate_protocol::{Index, LogId, Membership, NodeId, ReadId, Seq};
use quorate_storage::{Image, ImageWriter, StorageError};
use quorate_wire::{PeerRequest, PeerResponse, Roster};

use super::apply::Applier;
use super::consensus::{Core, Driver, InProgress};
use super::consensus_client::ConsensusClient;
use super::image_meta::applied_id;
use super::inputs::ConsensusInput;
use super::{Group, transactions};
use crate::node::combiner::Combiner;
use crate::node::groups::GroupHandle;

/// Set a group's core up, and register it with the group, the log and the peers.
pub fn connect<C: Core>(
    group: &Arc<Group>,
    replica: Replica<C>,
    apply: &Arc<Combiner<Applier>>,
) -> Arc<Combiner<Driver<C>>> {
    let in_progress = Arc::new(InProgress::default());
    let driver = Driver::new(Arc::clone(group), replica, Arc::clone(apply), Arc::clone(&in_progress));
    let core = Arc::new(Combiner::new(driver));
    let handle = ConsensusHandle { core: Arc::downgrade(&core), in_progress };
    group.set_consensus(Box::new(handle.clone()));
    group.node.groups.register(group.id, Arc::new(NodeHandle { group: Arc::clone(group), core: handle }));
    core
}

/// For the group itself, so it must not hold the group. Does nothing once the core has ended.
struct ConsensusHandle<C: Core> {
    core: Weak<Combiner<Driver<C>>>,
    in_progress: Arc<InProgress>,
}

impl<C: Core> Clone for ConsensusHandle<C> {
    fn clone(&self) -> Self {
        ConsensusHandle { core: Weak::clone(&self.core), in_progress: Arc::clone(&self.in_progress) }
    }
}

impl<C: Core> ConsensusHandle<C> {
    fn submit(&self, input: ConsensusInput<C::Message>) {
        if let Some(core) = self.core.upgrade() {
            core.submit(input);
        }
    }

    fn defer(&self, input: ConsensusInput<C::Message>) {
        if let Some(core) = self.core.upgrade() {
            core.defer(input);
        }
    }

    /// Queue inputs, and run the core unless it `will_run` soon anyway.
    fn submit_unless(
        &self,
        will_run: &AtomicBool,
        inputs: impl IntoIterator<Item = ConsensusInput<C::Message>>,
    ) {
        let Some(core) = self.core.upgrade() else { return };
        core.enqueue(inputs);
        // Read after the inputs are queued: a run that clears the flag takes the queue once more afterwards.
        if !will_run.load(Ordering::SeqCst) {
            core.run_inline();
        }
    }
}

impl<C: Core> ConsensusClient for ConsensusHandle<C> {
    fn propose(&self, data: Bytes) {
        self.submit_unless(&self.in_progress.write, [ConsensusInput::Propose(data)]);
    }
    fn propose_all(&self, data: &mut Vec<Bytes>) {
        self.submit_unless(&self.in_progress.write, data.drain(..).map(ConsensusInput::Propose));
    }
    fn propose_as_leader(&self, round: u64, data: Vec<Bytes>) {
        let commands = data.into_iter().map(|data| ConsensusInput::LeaderCommand { round, data });
        self.submit_unless(&self.in_progress.write, commands);
    }
    fn read(&self, id: ReadId) {
        self.submit_unless(&self.in_progress.read, [ConsensusInput::Read(id)]);
    }
    fn checkpointed(&self, index: Index) {
        self.submit(ConsensusInput::Checkpointed(index));
    }
    fn members_applied(&self, index: Index) {
        self.submit(ConsensusInput::MembersApplied(index));
    }
    fn tick(&self) {
        self.submit(ConsensusInput::Clock);
    }
    fn transfer_leadership(&self, to: NodeId) {
        self.submit(ConsensusInput::Transfer(to));
    }
    fn snapshot_ready(&self, to: NodeId, id: LogId, membership: Membership) {
        self.submit(ConsensusInput::SnapshotReady(to, id, membership));
    }
    fn snapshot_failed(&self, to: NodeId) {
        self.submit(ConsensusInput::SnapshotSent(to, false));
    }
}

/// For the node's log and peers.
struct NodeHandle<C: Core> {
    group: Arc<Group>,
    core: ConsensusHandle<C>,
}

impl<C: Core> GroupHandle for NodeHandle<C> {
    fn durable(&self, seq: Seq, more_to_write: bool) {
        match more_to_write {
            true => self.core.defer(ConsensusInput::Durable(seq)),
            false => self.core.submit(ConsensusInput::Durable(seq)),
        }
    }

    fn rewrite_log(&self) {
        self.core.defer(ConsensusInput::RewriteLog);
    }

    fn receive(&self, from: NodeId, message: Bytes) -> io::Result<()> {
        let message = Reader::whole::<C::Message>(message).map_err(io::Error::other)?;
        if C::carries_snapshot(&message).is_some() {
            return Err(io::Error::other("a snapshot came without its image"));
        }
        self.core.submit(ConsensusInput::Message(from, message));
        Ok(())
    }

    fn receive_snapshot(
        &self,
        from: NodeId,
        message: Bytes,
        image: Image,
        accept: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        let message = Reader::whole::<C::Message>(message).map_err(io::Error::other)?;
        if C::carries_snapshot(&message) != Some(applied_id(&image.meta)) {
            return Err(io::Error::other("a snapshot came without its image"));
        }
        accept()?;
        self.core.submit(ConsensusInput::Snapshot(from, message, image));
        Ok(())
    }

    fn image_writer(&self) -> Result<ImageWriter, StorageError> {
        // Two connections may begin to send an image at the same time.
        let _files = self.group.files_lock.lock();
        ImageWriter::create(&self.group.files.directory, &self.group.files.options)
    }

    fn link_reset(&self, peer: NodeId) {
        self.core.submit(ConsensusInput::LinkReset(peer));
    }

    fn snapshot_sent(&self, peer: NodeId, ok: bool) {
        self.core.defer(ConsensusInput::SnapshotSent(peer, ok));
    }

    fn answer(&self, ask: PeerRequest) -> PeerResponse {
        let group = &self.group;
        match ask {
            PeerRequest::LeaseRenew { id } => group.renew_here(id),
            PeerRequest::LeaseRemaining { id } => group.remaining_here(id),
            PeerRequest::Probe => PeerResponse::Version { version: quorate_api::version::VERSION.to_owned() },
            PeerRequest::Members => PeerResponse::Members(group.roster()),
            PeerRequest::InSync { id } => group.in_sync_here(id),
            PeerRequest::ReplaceLost { old, peer_urls } => {
                group.node.runtime.block_on(group.replace_lost(old, &peer_urls))
            }
            PeerRequest::Rest { leader, round, last } => {
                self.core.submit(ConsensusInput::Rest { leader: NodeId(leader), round, last });
                PeerResponse::InSync { ready: group.is_quiescent.load(Ordering::SeqCst) }
            }
            PeerRequest::Commit { parcel, to_leader } => {
                let parcel = Reader::whole(parcel).map(|parcel| transactions::take(group, parcel, to_leader));
                PeerResponse::InSync { ready: parcel.is_ok() }
            }
            PeerRequest::Keyspace => PeerResponse::Keyspace {
                leader: group.leadership.leader().unwrap_or(0),
                revision: group.revision(),
                in_use_bytes: group.capacity.in_use(),
                is_full: group.capacity.is_full(),
            },
            PeerRequest::HashKv { applied, revision } => group.hash_here(applied, revision),
            PeerRequest::Levels => PeerResponse::Levels(group.levels()),
            PeerRequest::InGroup { .. } => PeerResponse::Unsupported,
        }
    }

    fn roster(&self) -> Roster {
        self.group.roster()
    }

    fn merge_roster(&self, roster: &Roster) {
        self.group.merge_roster(roster);
    }

    fn removed_by_peers(&self) {
        self.group.end_removed();
    }
}
