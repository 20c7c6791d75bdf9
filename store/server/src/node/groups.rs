//! The groups of a node, as the floors below them see them.
//!
//! The log and the peers work for every group and know none of them: they look a group up by its id and call its
//! [`GroupHandle`]. A handle holds its group, which holds the node; [`Groups::clear`] breaks that circle at the end.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
pub use quorate_group::{FIRST_GROUP, GroupId};
use quorate_protocol::{NodeId, Seq};
use quorate_storage::{Image, ImageWriter, StorageError};
use quorate_wire::{PeerRequest, PeerResponse, Roster};

/// What the log and the peers tell a group.
pub trait GroupHandle: Send + Sync {
    /// All writes up to `seq` are on disk. `more_to_write`: the log thread has other work, so the group's own thread should
    /// take this up.
    fn durable(&self, seq: Seq, more_to_write: bool);

    /// Send all entries after the base of this group's log in a [`LogInput::Rewrite`](super::log_input::LogInput::Rewrite).
    fn rewrite_log(&self);

    /// A peer's message, still encoded.
    ///
    /// # Errors
    /// It is malformed; the connection ends.
    fn receive(&self, from: NodeId, message: Bytes) -> io::Result<()>;

    /// A peer's message that carries an image of the state. Calls `accept` once the message is taken, before the image is
    /// installed.
    ///
    /// # Errors
    /// The message is malformed or the image is not the one it names; the connection ends.
    fn receive_snapshot(
        &self,
        from: NodeId,
        message: Bytes,
        image: Image,
        accept: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()>;

    /// Where an image from a peer is written.
    ///
    /// # Errors
    /// The disk's.
    fn image_writer(&self) -> Result<ImageWriter, StorageError>;

    /// A connection to this peer began or ended: messages in flight may be gone.
    fn link_reset(&self, peer: NodeId);

    /// This peer is connected, and has stopped answering pings.
    fn peer_silent(&self, peer: NodeId);

    /// An image was handed over to this peer, or could not be.
    fn snapshot_sent(&self, peer: NodeId, ok: bool);

    /// May take as long as a write: the thread of the connection waits.
    fn answer(&self, ask: PeerRequest) -> PeerResponse;

    /// The members that this node has applied.
    fn roster(&self) -> Roster;

    /// A peer has sent its roster.
    fn merge_roster(&self, roster: &Roster);

    /// A peer says that this node has been removed from the cluster.
    fn removed_by_peers(&self);
}

#[derive(Default)]
pub struct Groups {
    by_id: RwLock<BTreeMap<GroupId, Arc<dyn GroupHandle>>>,
    /// Signals that a connection to a peer has begun.
    pub connected: tokio::sync::Notify,
}

impl Groups {
    pub fn register(&self, id: GroupId, handle: Arc<dyn GroupHandle>) {
        let before = self.by_id.write().insert(id, handle);
        assert!(before.is_none(), "group {id} is registered once");
    }

    pub fn remove(&self, id: GroupId) {
        let removed = self.by_id.write().remove(&id);
        drop(removed);
    }

    pub fn get(&self, id: GroupId) -> Option<Arc<dyn GroupHandle>> {
        self.by_id.read().get(&id).cloned()
    }

    pub fn first(&self) -> Option<Arc<dyn GroupHandle>> {
        self.get(FIRST_GROUP)
    }

    pub fn all(&self) -> Vec<Arc<dyn GroupHandle>> {
        self.by_id.read().values().cloned().collect()
    }

    /// Forget all groups, so that they can be freed.
    pub fn clear(&self) {
        let groups = std::mem::take(&mut *self.by_id.write());
        drop(groups);
    }
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.by_id.read().keys()).finish()
    }
}
