//! Type-erased interfaces to a replica's orderer (for any protocol) and its machine (for any kind).

use bytes::Bytes;
use quorate_group::{GroupId, Target};
use quorate_kv::State;
use quorate_protocol::{DropReason, Entry, Index, LogId, Membership, NodeId, ReadId, Role};
use quorate_storage::{Image, Store};
use quorate_wire::{PeerRequest, PeerResponse};

/// An orderer of any protocol. Each method gives the orderer an [`Input`](quorate_group::orderer::Input).
/// No method waits for the outcome.
pub trait AnyOrderer: Send + Sync {
    fn propose(&self, commands: Vec<Bytes>);

    fn propose_as_leader(&self, round: u64, commands: Vec<Bytes>);

    fn read(&self, id: ReadId);

    fn checkpointed(&self, index: Index);

    fn set_target(&self, target: Target, at: Index);

    fn suspend(&self, is_suspended: bool);

    /// Makes this replica the only voter, by an entry at `index`: see
    /// [`Orderer::rebuild`](quorate_group::Orderer::rebuild). Does nothing unless `Orderer::needs_rebuild` is
    /// true.
    fn rebuild(&self, index: Index);

    /// Tells the orderer that ticks may be due.
    fn tick(&self);

    fn transfer_leadership(&self, to: NodeId);

    /// See [`Orderer::abandon_forwards`](quorate_group::Orderer::abandon_forwards).
    fn abandon_forwards(&self, _successor: NodeId) {}

    /// Changes the election priority, unless it has been withdrawn.
    fn set_priority(&self, _priority: u8) {}

    /// Sets the election priority to 0 until the replica stops.
    fn withdraw_priority(&self);

    /// See [`Orderer::prepare_stop`](quorate_group::Orderer::prepare_stop).
    fn prepare_stop(&self) {}

    /// Reports that a snapshot is ready to be sent to a peer. `image` has the snapshot's last entry and
    /// membership, or is `None` if no snapshot can be sent now.
    fn image_staged(&self, to: NodeId, image: Option<(LogId, Membership)>);
}

/// An input that the orderer sends to the machine.
pub enum ApplyInput {
    Entries(Vec<Entry>),
    ReadsConfirmed(Vec<ReadId>, Index),
    Role {
        role: Role,
        round: u64,
    },
    Dropped(Vec<Bytes>, DropReason),
    Ticks(u32),
    /// Replace the state with this snapshot, and then signal on the channel.
    Install(Box<Image>, crossbeam_channel::Sender<()>),
    /// Make all that has been applied durable, and then signal on the channel.
    Checkpoint(crossbeam_channel::Sender<()>),
    Stop,
}

pub trait AnyMachine: Send + Sync {
    fn submit(&self, input: ApplyInput);

    /// Returns true if any thread, including the calling thread, is running the machine.
    fn is_running(&self) -> bool;

    /// Waits until the machine has processed [`ApplyInput::Stop`], which must have been submitted.
    fn join(&self);

    /// Calls `read` under the state's read lock.
    fn lock_shared(&self, read: &mut dyn FnMut(&State<Store>));

    /// Calls `write` under the state's write lock. A kind may keep some state outside the store. If
    /// `is_saving` is true, the kind first writes to the store the part of that state that a checkpoint must
    /// contain.
    fn lock_exclusive(&self, is_saving: bool, write: &mut dyn FnMut(&mut State<Store>));

    /// Answers another member's request. See [`KindHost::answer`](super::apply::KindHost::answer).
    fn answer(&self, request: PeerRequest) -> PeerResponse;

    /// Returns the groups that take part in this replica's undecided transactions. See
    /// [`KindHost::undecided_groups`](super::apply::KindHost::undecided_groups).
    fn undecided_groups(&self) -> Vec<GroupId>;

    fn fail_requests(&self);

    /// Returns true if the state file is to be shrunk when a compaction leaves it nearly empty. See
    /// [`KindHost::SHRINKS_FILE`](super::apply::KindHost::SHRINKS_FILE).
    fn shrinks_file(&self) -> bool;

    /// See [`KindHost::CAN_PAGE_INDEX`](super::apply::KindHost::CAN_PAGE_INDEX).
    fn can_page_index(&self) -> bool;

    /// Moves the index into the state file, and returns true if it has moved. Meanwhile no entry is applied,
    /// but reads go on.
    fn move_index_to_file(&self) -> bool;

    fn checkpoints(&self) -> super::checkpoint::Schedule;
}

impl dyn AnyMachine {
    pub fn read<T>(&self, read: impl FnOnce(&State<Store>) -> T) -> T {
        let (mut read, mut result) = (Some(read), None);
        self.lock_shared(&mut |store| result = read.take().map(|read| read(store)));
        result.expect("it is called once")
    }

    pub fn write<T>(&self, is_saving: bool, write: impl FnOnce(&mut State<Store>) -> T) -> T {
        let (mut write, mut result) = (Some(write), None);
        self.lock_exclusive(is_saving, &mut |store| result = write.take().map(|write| write(store)));
        result.expect("it is called once")
    }
}
