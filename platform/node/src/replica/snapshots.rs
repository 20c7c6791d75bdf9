//! Sends a follower a snapshot of the state.
//!
//! When the log no longer has the entries that a follower needs, the leader writes a checkpoint and uses it
//! as the snapshot. The snapshot travels over a separate connection, so that heartbeats are not delayed. The
//! consensus core's message about the snapshot follows on that connection. The receiver accepts this message
//! only if the whole snapshot has arrived.
//!
//! A state with a paged index is large, so the follower is first asked how far it has come. If possible, the
//! snapshot is then incremental: it has only the records that the follower has missed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_group::{applied_id, membership};
use quorate_kv::{Position, State};
use quorate_protocol::{Index, LogId, Membership, NodeId};
use quorate_storage::{ImageReader, StorageError, Store};
use quorate_wire::{PeerRequest, PeerResponse};

use super::Replica;
use super::checkpoint::checkpoint;
use super::handles::AnyMachine;
use crate::node::threads;

/// How long to wait for a disconnected peer before the core is told that no snapshot can be sent.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RECONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A group whose log grows by more than this in `BUSY_INTERVAL` needs room for a backlog.
const BUSY_BYTES: u64 = 256 << 10;
const BUSY_INTERVAL: Duration = Duration::from_millis(500);

/// Prepares a snapshot for a peer, on a new thread, and tells the core the last entry that the snapshot
/// covers.
pub fn prepare(replica: &Arc<Replica>, machine: &Arc<dyn AnyMachine>, to: NodeId) {
    let asking = replica;
    let replica = Arc::clone(replica);
    let machine = Arc::clone(machine);
    let started = threads::spawn(move || {
        let name = replica.node.peers.name_of(to);
        let is_sendable = wait_until_sendable(&replica, to) && !must_let_others_finish(&replica);
        let pinned = if is_sendable { pin(&replica, &machine, to) } else { Ok(None) };
        match pinned {
            Ok(Some((image, id, membership))) => {
                tracing::info!(to = name, group = replica.name(), index = id.index.0, "sending a snapshot");
                replica.node.peers.stage_image(replica.id, to, image);
                replica.orderer().image_staged(to, Some((id, membership)));
            }
            Ok(None) => replica.orderer().image_staged(to, None),
            Err(error) => {
                tracing::error!("cannot make a snapshot for member {name}: {error}");
                replica.orderer().image_staged(to, None);
            }
        }
    });
    if let Err(error) = started {
        tracing::warn!(to = asking.node.peers.name_of(to), "a snapshot is made later: {error}");
        asking.orderer().image_staged(to, None);
    }
}

/// Waits briefly until a peer can be sent a snapshot, and returns true if it can. While a peer that needs one
/// is down, the core requests one for every new entry. Without this check, each would cost a checkpoint. A
/// diverged replica sends none, since it would spread its damage.
fn wait_until_sendable(replica: &Replica, to: NodeId) -> bool {
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    while replica.is_diverged() || !replica.node.peers.detector().is_replicating(to, replica.id) {
        if Instant::now() >= deadline || replica.is_stopping() {
            return false;
        }
        std::thread::sleep(RECONNECT_CHECK_INTERVAL);
    }
    true
}

/// Returns true if this group is busy while other backlogs take half of their shared memory. Otherwise many
/// busy groups would keep cancelling each other's transfers. A group that needs the snapshot for its quorum
/// applies nothing, and so does not wait.
fn must_let_others_finish(replica: &Replica) -> bool {
    let account = &replica.node.accounts.catch_up_log;
    let before = replica.unsaved_log.applied_bytes();
    account.used() > account.room() && {
        std::thread::sleep(BUSY_INTERVAL);
        replica.unsaved_log.applied_bytes() > before + BUSY_BYTES
    }
}

fn pin(
    replica: &Replica,
    machine: &Arc<dyn AnyMachine>,
    to: NodeId,
) -> Result<Option<(ImageReader, LogId, Membership)>, StorageError> {
    let mut follower = None;
    if machine.read(State::is_index_paged) {
        let node = &replica.node;
        match node.runtime.block_on(node.peers.ask(
            replica.id,
            to,
            &PeerRequest::Position,
            node.request_timeout(),
        )) {
            Some(PeerResponse::Position { applied_index, revision }) => {
                follower = Some(Position { applied_index, revision });
            }
            // Asking again costs far less than sending everything.
            _ => return Ok(None),
        }
    }
    // A further checkpoint may truncate the log before the core learns of this snapshot.
    replica.begin_catch_up(to, Index(checkpoint(replica)?));
    let image = machine.read(|store| image_for(store, follower))?;
    let id = applied_id(image.meta());
    let membership = membership(image.meta());
    Ok(Some((image, id, membership)))
}

fn image_for(store: &State<Store>, follower: Option<Position>) -> Result<ImageReader, StorageError> {
    let image = store.storage().image()?;
    let saved = Position::of(image.meta());
    // The follower adds each record to its index. If it has missed most, copying the pages is quicker.
    let is_close = |it: &Position| it.revision >= saved.revision / 2;
    Ok(match follower.filter(|it| is_close(it) && store.has_all_records_after(*it, saved)) {
        Some(follower) => image.after(follower.revision),
        None => image,
    })
}
