//! The calls of the gRPC service `Backups` that save and restore one keyspace.
//!
//! These calls are addressed to a keyspace, so that they are relayed to a member with a replica of that
//! keyspace. But permissions are checked in the default keyspace, which every member has. So the cluster's
//! user `root` can save and restore every keyspace, while a keyspace's own `root` has no rights here.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use quorate_admin::transfer::Parts;
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::{Load, Loaded, Principal, Record, Revision, State, Storage};
use quorate_snapshot::{Continuation, SnapshotError};
use tonic::Status;

use super::admission::{Caller, Service};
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

/// Returns a check that `caller` may still read all of `group`. A snapshot can wait long for its turn, and
/// then has what was written after a login was set, or a right withdrawn.
pub(super) fn recheck(
    caller: &Caller<'_>,
    group: &Arc<KeyspaceReplica>,
) -> impl Fn() -> Result<(), ApiError> + use<> {
    let service = Service::new(Arc::clone(caller.as_node()));
    let admission = caller.admission().clone();
    let passes_login = admission.is_cleared || Arc::ptr_eq(caller.as_node(), group);
    let group = Arc::clone(group);
    move || {
        service.resume(admission.clone()).check(Need::Root)?;
        group.check_not_moved(true)?;
        (passes_login || !group.authenticator.is_enabled()).then_some(()).ok_or(ApiError::NeedsAdminToken)
    }
}

/// Streams a snapshot of the keyspace that includes every write acknowledged before the call.
///
/// # Errors
/// Fails if the caller is not the cluster's `root`, or if the keyspace has no quorum.
pub async fn save(caller: &Caller<'_>, keyspace: &Arc<KeyspaceReplica>) -> Result<SnapshotStream, ApiError> {
    check_root(caller)?;
    keyspace.confirm_read_by(keyspace.replica.deadline(None)).await?;
    caller.check_login(keyspace.replica.id).await?;
    Ok(snapshot::begin(keyspace, recheck(caller, keyspace))
        .map_ok(|part| pb::KeyspaceSaveResponse { blob: part.blob })
        .boxed())
}

/// Loads a snapshot into a keyspace that has never been written, or confirms that the keyspace already has
/// the snapshot's content.
///
/// # Errors
/// Fails if the caller is not the cluster's `root`.
pub async fn restore(
    caller: &Caller<'_>,
    keyspace: &Arc<KeyspaceReplica>,
    mut parts: Parts<pb::KeyspaceRestoreRequest>,
) -> Result<LoadStream, Status> {
    check_root(caller)?;
    let first = caller.patiently(parts.try_next()).await??.unwrap_or_default();
    let bump = i64::try_from(first.bump_revision).ok().filter(|bump| *bump <= MAX_BUMP);
    let bump =
        bump.ok_or_else(|| Status::invalid_argument("quorate: a revision can rise by 2^60 at most"))?;
    let revisions = Continuation::new(first.keep_history, bump);
    let parts = futures_util::stream::iter([Ok(first)]).chain(parts).map_ok(|part| part.blob).boxed();
    Ok(load::spawn(keyspace, Principal::Node, parts, IfWritten::Compare, revisions, true))
}

/// Checks that the keyspace has the same content as `snapshot`, and returns the keyspace's revision. Its
/// history may have been compacted, and keys with a lease may have been deleted, because leases expire. Any
/// other write is a mismatch.
pub(super) fn compare(keyspace: &KeyspaceReplica, snapshot: File) -> Result<i64, Status> {
    // The keys without a lease whose newest version so far the keyspace lacks.
    let mut missing = BTreeSet::new();
    // The number of the keyspace's present keys that the snapshot has.
    let mut found = 0;
    let compared = quorate_snapshot::commands(snapshot, Path::new("what was sent"), None, &mut |load| {
        let state = keyspace.state.read();
        let is_same = match load {
            Load::Records { records, .. } => records.iter().all(|(revision, record)| {
                let own = state.storage().get(*revision);
                match record {
                    Record::Put(kv) if own.is_none() && kv.lease == 0 => missing.insert(kv.key.to_vec()),
                    _ => missing.remove(&record.key()[..]),
                };
                let present = state.at(record.key(), state.revision());
                found += u64::from(present.is_some_and(|it| matches!(record, Record::Put(kv) if *kv == it)));
                own.map_or(revision.main <= state.compact_revision(), |own| own == *record)
            }),
            Load::Finish(loaded) => {
                missing.is_empty() && found >= state.key_count() && is_unchanged_since(&state, &loaded)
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
    let mut is_unchanged =
        state.revision() >= loaded.revision && **state.auth() == state.auth_after_load(&loaded.auth);
    let oldest = loaded.revision.max(state.compact_revision());
    let had_lease = |key: &[u8]| state.at(key, oldest).is_some_and(|before| before.lease != 0);
    state.storage().scan(Revision { main: loaded.revision.saturating_add(1), sub: 0 }, &mut |_, record| {
        is_unchanged = is_unchanged && matches!(record, Record::Tombstone { key } if had_lease(&key));
        is_unchanged
    });
    is_unchanged
}
