//! Handles to a replica's orderer: for the group's clients, and for the member's log and peers.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use quorate_group::orderer::Input;
use quorate_group::{Orderer, Target, applied_id};
use quorate_protocol::codec::Reader;
use quorate_protocol::{Event, Index, LogId, Membership, NodeId, ReadId, Seq};
use quorate_storage::{Image, ImageWriter, StorageError};
use quorate_wire::{PeerRequest, PeerResponse, Roster};

use super::Replica;
use super::consensus::{ConsensusInput, Core, Driver, InProgress};
use super::handles::{AnyMachine, AnyOrderer};
use crate::node::combiner::Combiner;
use crate::node::groups::GroupHandle;

/// Connects an orderer with its replica and its machine, and with the log and the peers.
pub fn connect<C: Core>(
    replica: &Arc<Replica>,
    orderer: Orderer<C>,
    machine: &Arc<dyn AnyMachine>,
) -> Arc<Combiner<Driver<C>>> {
    let in_progress = Arc::new(InProgress::default());
    let driver = Driver::new(Arc::clone(replica), orderer, Arc::clone(machine), Arc::clone(&in_progress));
    let core = Combiner::metered(driver, &replica.node.pools.consensus, Arc::clone(&replica.meter));
    let handle = ConsensusHandle { core: Arc::downgrade(&core), in_progress };
    assert!(
        replica.handles.set((Box::new(handle.clone()), Arc::downgrade(machine))).is_ok(),
        "a replica has one orderer"
    );
    let handle = NodeHandle { replica: Arc::clone(replica), machine: Arc::clone(machine), core: handle };
    replica.node.groups.register(replica.id, Arc::new(handle));
    core
}

/// The replica's handle to its orderer. The reference is weak, because the orderer holds the replica. Calls
/// do nothing once the core has stopped.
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

    fn run_blocking(&self, input: ConsensusInput<C::Message>) {
        if let Some(core) = self.core.upgrade() {
            core.run_blocking([input]);
        }
    }

    /// Queues an input, and runs the core unless `will_run` is set. That flag means that a log write or a
    /// read is in progress, and that its completion will run the core anyway.
    fn submit_unless(&self, will_run: &AtomicBool, input: Input<C::Message>) {
        let Some(core) = self.core.upgrade() else { return };
        core.enqueue([ConsensusInput::Orderer(input)]);
        // Read `will_run` only after the input is queued. The thread that clears this flag checks the queue
        // again afterwards, so the input cannot be missed.
        if !will_run.load(Ordering::SeqCst) {
            core.run_inline();
        }
    }
}

impl<C: Core> AnyOrderer for ConsensusHandle<C> {
    fn propose(&self, commands: Vec<Bytes>) {
        self.submit_unless(&self.in_progress.write, Event::Propose(commands).into());
    }
    fn propose_as_leader(&self, round: u64, commands: Vec<Bytes>) {
        self.submit_unless(&self.in_progress.write, Input::LeaderCommands { round, commands });
    }
    fn read(&self, id: ReadId) {
        self.submit_unless(&self.in_progress.read, Event::Read(id).into());
    }
    fn checkpointed(&self, index: Index) {
        self.submit(Event::Compact(index).into());
    }
    fn set_target(&self, target: Target, at: Index) {
        self.submit(ConsensusInput::Orderer(Input::Target { target, at }));
    }
    fn suspend(&self, is_suspended: bool) {
        self.submit(ConsensusInput::Orderer(Input::Suspend(is_suspended)));
    }
    fn rebuild(&self, index: Index) {
        self.defer(ConsensusInput::Rebuild(index));
    }
    fn tick(&self) {
        self.submit(ConsensusInput::Clock);
    }
    fn transfer_leadership(&self, to: NodeId) {
        self.submit(Event::Transfer(to).into());
    }
    fn abandon_forwards(&self, successor: NodeId) {
        self.submit(ConsensusInput::AbandonForwards(successor));
    }
    fn set_priority(&self, priority: u8) {
        self.submit(ConsensusInput::Priority(priority));
    }
    fn withdraw_priority(&self) {
        self.submit(ConsensusInput::WithdrawPriority);
    }
    fn prepare_stop(&self) {
        self.submit(ConsensusInput::PrepareStop);
    }
    fn image_staged(&self, to: NodeId, image: Option<(LogId, Membership)>) {
        let ready = image.map(|(id, membership)| Event::SnapshotReady { to, id, membership });
        self.submit(ready.unwrap_or(Event::SnapshotSent { to, ok: false }).into());
    }
}

/// The handle through which the member's log and peers call the replica.
struct NodeHandle<C: Core> {
    replica: Arc<Replica>,
    machine: Arc<dyn AnyMachine>,
    core: ConsensusHandle<C>,
}

impl<C: Core> GroupHandle for NodeHandle<C> {
    fn durable(&self, seq: Seq, more_to_write: bool) {
        match more_to_write {
            true => self.core.defer(Event::Durable(seq).into()),
            false => self.core.submit(Event::Durable(seq).into()),
        }
    }

    fn rewrite_log(&self, sheds_entries: bool) {
        if sheds_entries {
            self.replica.unsaved_log.urge();
            self.replica.checkpointer.wake_soon();
            self.core.defer(ConsensusInput::Orderer(Input::Shed));
        }
        self.core.defer(ConsensusInput::RewriteLog);
    }

    fn limit_retention(&self, bytes: usize) {
        self.core.defer(ConsensusInput::Orderer(Input::Retain(bytes)));
    }

    fn receive(&self, from: NodeId, message: Bytes) -> io::Result<()> {
        let message = Reader::whole::<C::Message>(message).map_err(io::Error::other)?;
        if C::carries_snapshot(&message).is_some() {
            return Err(io::Error::other("a snapshot came without its image"));
        }
        if !self.replica.is_withdrawn() {
            self.core.submit(Event::Receive { from, message }.into());
        }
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
        if image.base.is_some()
            && !(self.machine.can_page_index() && self.machine.read(|state| image.fits(state)))
        {
            return Err(io::Error::other("an incremental snapshot does not continue this replica's state"));
        }
        accept()?;
        let input = ConsensusInput::WithImage(Event::Receive { from, message }.into(), Box::new(image));
        // Process the snapshot on this thread, because installing it waits for the machine. Another thread
        // may have called the orderer from inside the machine, and would deadlock if it took this input.
        self.core.run_blocking(input);
        Ok(())
    }

    fn image_writer(&self) -> Result<ImageWriter, StorageError> {
        // Two connections may begin to send a snapshot at the same time. Without the lock, their writers
        // could pick the same generation number for their new state files.
        let _files = self.replica.files_lock.lock();
        ImageWriter::create(&self.replica.files.directory, &self.replica.files.options)
    }

    fn link_reset(&self, peer: NodeId) {
        self.core.submit(Event::LinkReset(peer).into());
    }

    fn defer_link_reset(&self, peer: NodeId) {
        self.core.defer(Event::LinkReset(peer).into());
    }

    fn peer_silent(&self, peer: NodeId) {
        self.core.defer(ConsensusInput::Silent(peer));
    }

    fn is_snapshot_outdated(&self, covered: u64) -> bool {
        self.replica.is_snapshot_outdated(Index(covered))
    }

    fn snapshot_sent(&self, peer: NodeId, ok: bool) {
        self.core.defer(Event::SnapshotSent { to: peer, ok }.into());
    }

    fn answer(&self, request: PeerRequest) -> PeerResponse {
        let PeerRequest::Rest { leader, round, last } = request else { return self.machine.answer(request) };
        self.core.submit(ConsensusInput::Orderer(Input::Rest {
            leader: NodeId(leader),
            round,
            last: Index(last),
        }));
        // `Rest` (the group goes quiescent) is a notification: no answer is sent, so this value is a dummy.
        PeerResponse::InSync { ready: true }
    }

    fn roster(&self) -> Roster {
        self.replica.roster()
    }

    fn merge_roster(&self, roster: &Roster) {
        self.replica.merge_roster(roster);
    }

    fn removed_by_peers(&self) {
        self.replica.end_removed();
    }
}
