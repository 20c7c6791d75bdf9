//! The groups of a member, as the lower layers (the log and the connections to peers) see them.
//!
//! These layers serve all groups without knowing their types: they look a group up by its id and call its
//! [`GroupHandle`]. A handle holds its group, and the group holds the `NodeContext`, which in turn holds the
//! handles. [`Groups::clear`] breaks this reference cycle at shutdown.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
pub use quorate_group::{FIRST_GROUP, GroupId};
use quorate_kv::{DEFAULT_KEYSPACE, GroupKind};
use quorate_protocol::{NodeId, Seq};
use quorate_storage::{Image, ImageWriter, StorageError};
use quorate_wire::{PeerRequest, PeerResponse, Roster};

/// The interface through which the log thread and the connections to peers call a group.
pub trait GroupHandle: Send + Sync {
    /// Reports that all writes up to `seq` are durable. If `more_to_write` is true, the log thread is busy,
    /// so the group should process the report in its own task, not on the calling log thread.
    fn durable(&self, seq: Seq, more_to_write: bool);

    /// Asks the group to send its remaining log entries to the log thread, in a
    /// [`LogInput::Rewrite`](super::log_input::LogInput::Rewrite). If `sheds_entries` is true, the group
    /// first drops some of the entries that it retains only for lagging followers.
    fn rewrite_log(&self, sheds_entries: bool);

    /// Limits the size of the applied entries that the group retains for followers that fall behind.
    fn limit_retention(&self, bytes: usize);

    /// Delivers a peer's message, still encoded.
    ///
    /// # Errors
    /// Fails if the message is malformed. The connection is then closed.
    fn receive(&self, from: NodeId, message: Bytes) -> io::Result<()>;

    /// Delivers a peer's message that carries a snapshot. Calls `accept` once the message is accepted, before
    /// the snapshot is installed.
    ///
    /// # Errors
    /// Fails if the message is malformed or refers to a snapshot other than `image`. The caller then
    /// discards the image, and closes the connection.
    fn receive_snapshot(
        &self,
        from: NodeId,
        message: Bytes,
        image: Image,
        accept: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()>;

    /// Returns a writer for a snapshot from a peer.
    ///
    /// # Errors
    /// Fails if the disk has failed.
    fn image_writer(&self) -> Result<ImageWriter, StorageError>;

    /// Reports that a connection to this peer opened or closed, so messages in flight may be lost.
    fn link_reset(&self, peer: NodeId);

    /// Like [`link_reset`](Self::link_reset), for a thread that must not run the group's consensus core.
    fn defer_link_reset(&self, peer: NodeId) {
        self.link_reset(peer);
    }

    /// Reports that this peer is connected but has stopped answering. Must not block.
    fn peer_silent(&self, peer: NodeId);

    /// Returns true if a snapshot of the entries up to `covered` is no longer worth sending.
    fn is_snapshot_outdated(&self, _covered: u64) -> bool {
        false
    }

    /// Reports whether a snapshot was delivered to this peer.
    fn snapshot_sent(&self, peer: NodeId, ok: bool);

    /// Answers a peer's question. This may take as long as a replicated write, and the connection's thread
    /// waits meanwhile.
    fn answer(&self, ask: PeerRequest) -> PeerResponse;

    /// Returns the list of members, as of the last entry applied on this member.
    fn roster(&self) -> Roster;

    /// Merges the list of members that a peer has sent into this member's view.
    fn merge_roster(&self, roster: &Roster);

    /// Reports that, according to a peer, this member has been removed from the cluster.
    fn removed_by_peers(&self);
}

#[derive(Default)]
pub struct Groups {
    by_id: RwLock<BTreeMap<GroupId, Arc<dyn GroupHandle>>>,
    /// The kind and name of each group but the first, for log messages.
    names: RwLock<BTreeMap<GroupId, String>>,
    /// Signals that a peer may have become available.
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
        self.names.write().remove(&id);
    }

    /// Records the name that a group has in the directory.
    pub fn set_name(&self, id: GroupId, name: &str) {
        let kind = GroupKind::of(name);
        let own = name.strip_prefix(&kind.name("")).unwrap_or(name);
        self.names.write().insert(id, format!("{} {own}", kind.noun()));
    }

    /// Returns a group's kind and name for log messages, such as `bucket photos`, or its id if the group does
    /// not run here.
    pub fn name_of(&self, id: GroupId) -> String {
        match self.names.read().get(&id) {
            Some(name) => name.clone(),
            None if id == FIRST_GROUP => format!("keyspace {DEFAULT_KEYSPACE}"),
            None => id.to_string(),
        }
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

    /// Forgets all groups, so that they can be freed.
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
