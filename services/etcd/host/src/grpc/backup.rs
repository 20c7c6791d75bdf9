//! The calls of the gRPC service `Backups` that save and restore one keyspace.
//!
//! These calls are addressed to a keyspace, so that they are relayed to a member with a replica of that
//! keyspace. But permissions are checked in the default keyspace, which every member has. So the cluster's
//! user `root` can save and restore every keyspace, while a keyspace's own `root` has no rights here.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::{Load, Loaded, Principal, Record, Revision, State, Storage};
use quorate_snapshot::SnapshotError;
use tonic::{Status, Streaming};

use super::admission::Caller;
pub use super::load::LoadStream;
use super::load::{self, IfWritten};
use super::needs::Need;
use super::snapshot;
use crate::keyspace::KeyspaceReplica;

const MAX_BUMP: i64 = 1 << 60;

pub type SnapshotStream = BoxStream<'static, Result<pb::KeyspaceSaveResponse, Status>>;

/// Returns true if `path` is the URL path of a method of the gRPC service `Backups`.
pub fn is_call(path: &str) -> bool {
    path.trim_start_matches('/').starts_with(pb::backups_server::NAME)
}

/// Checks that the caller is the cluster's `root`.
///
/// # Errors
/// Fails if the caller is anyone else.
pub fn check_root(caller: &Caller<'_>) -> Result<(), ApiError> {
    caller.check_cluster()?;
    caller.check(Need::Root)
}

/// Streams a snapshot of the keyspace that includes every write acknowledged before the call.
///
/// # Errors
/// Fails if the caller is not the cluster's `root`, or if the keyspace has no quorum.
pub async fn save(caller: &Caller<'_>, keyspace: &Arc<KeyspaceReplica>) -> Result<SnapshotStream, ApiError> {
    check_root(caller)?;
    keyspace.confirm_read_by(keyspace.replica.deadline(None)).await?;
    caller.check_login(keyspace.replica.id).await?;
    Ok(snapshot::begin(keyspace).map_ok(|part| pb::KeyspaceSaveResponse { blob: part.blob }).boxed())
}

/// Loads a snapshot into a keyspace that has never been written, or confirms that the keyspace already has
/// the snapshot's content.
///
/// # Errors
/// Fails if the caller is not the cluster's `root`.
pub fn restore(
    caller: &Caller<'_>,
    keyspace: &Arc<KeyspaceReplica>,
    parts: Streaming<pb::KeyspaceRestoreRequest>,
) -> Result<LoadStream, ApiError> {
    check_root(caller)?;
    Ok(load::spawn(keyspace, Principal::Node, parts.map_ok(|part| part.blob).boxed(), IfWritten::Compare, 0))
}

/// Like [`restore`], but raises the revisions by the number in the first message.
pub async fn restore_with_bump(
    caller: &Caller<'_>,
    keyspace: &Arc<KeyspaceReplica>,
    mut parts: Streaming<pb::KeyspaceRestoreRequest>,
) -> Result<LoadStream, Status> {
    check_root(caller)?;
    let first = caller.patiently(parts.message()).await??.unwrap_or_default();
    let bump = i64::try_from(first.bump_revision).ok().filter(|bump| *bump <= MAX_BUMP);
    let bump =
        bump.ok_or_else(|| Status::invalid_argument("quorate: a revision can rise by 2^60 at most"))?;
    let parts = futures_util::stream::iter([Ok(first)]).chain(parts).map_ok(|part| part.blob).boxed();
    Ok(load::spawn(keyspace, Principal::Node, parts, IfWritten::Compare, bump))
}

/// Checks that the keyspace has the same content as `snapshot`, and returns the keyspace's revision. Keys
/// with a lease may have been deleted since the snapshot, because leases expire. Any other write is a
/// mismatch.
pub(super) fn compare(keyspace: &KeyspaceReplica, snapshot: File, bump: i64) -> Result<i64, Status> {
    let mut is_any_absent = false;
    let compared = quorate_snapshot::commands(snapshot, Path::new("what was sent"), &mut |load| {
        let state = keyspace.state.read();
        let is_same = match load::bumped(load, bump) {
            Load::Records { records, .. } => records.iter().all(|(revision, record)| {
                let own = state.storage().get(*revision);
                is_any_absent |= own.is_none();
                own.map_or(revision.main <= state.compact_revision(), |own| own == *record)
            }),
            Load::Finish(loaded) => {
                // If the snapshot was taken during a compaction, that compaction may since have removed some
                // of the snapshot's key versions. Otherwise none may be missing from the keyspace.
                let was_compacting = loaded.finished_compaction < loaded.compact_revision;
                (was_compacting || !is_any_absent) && is_unchanged_since(&state, &loaded)
            }
        };
        if is_same { Ok(()) } else { Err(SnapshotError::Refused) }
    });
    match compared {
        Ok(()) => Ok(keyspace.revision()),
        Err(SnapshotError::Refused) => Err(Status::already_exists(
            "quorate: the keyspace has other keys, leases or users than the backup",
        )),
        Err(error) => Err(Status::invalid_argument(format!("quorate: {error}"))),
    }
}

fn is_unchanged_since<S: Storage>(state: &State<S>, loaded: &Loaded) -> bool {
    let mut is_unchanged = state.revision() >= loaded.revision
        && state.compact_revision() == loaded.compact_revision
        && **state.auth() == state.auth_after_load(&loaded.auth);
    let had_lease = |key: &[u8]| state.at(key, loaded.revision).is_some_and(|before| before.lease != 0);
    state.storage().scan(Revision { main: loaded.revision.saturating_add(1), sub: 0 }, &mut |_, record| {
        is_unchanged = is_unchanged && matches!(record, Record::Tombstone { key } if had_lease(&key));
        is_unchanged
    });
    is_unchanged
}
