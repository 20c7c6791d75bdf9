//! Reads a keyspace's state from the bbolt buckets (named trees) of an etcd database.
//!
//! As in etcd's own restore, the following are imported: keys with their whole history, leases, users and
//! roles, alarms, and the revisions of compactions. The old cluster's members and its position in the log are
//! not imported.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quorate_api::convert::alarm::alarm_kind;
use quorate_api::proto::{etcdserverpb as pb, mvccpb};
use quorate_kv::{Alarm, KeyValue, LeaseId, Maintenance, Meta, Record, Revision, Storage};
use quorate_storage::Store;

use crate::SnapshotError;
use crate::access;
use crate::database::{Database, damaged, open};
use crate::export::{COMPACTION_FINISHED, COMPACTION_SCHEDULED, Lease};

/// Imported records are written to the state's file whenever this many bytes are pending.
const BATCH_BYTES: u64 = 8 << 20;

/// Options that adjust the snapshot's revisions for the new state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revisions {
    /// The amount to add to the snapshot's last revision. Clients may have seen later revisions in the old
    /// cluster, and the restored cluster should not use those numbers again.
    pub bump: u64,
    /// True to compact everything up to the new revision, so that clients cannot resume watches from the old
    /// cluster and must read the keys again.
    pub mark_compacted: bool,
}

/// Fills an empty `Store` from a snapshot file. Returns the state's metadata, which lists no members yet. The
/// caller must set the metadata with [`Storage::set_meta`], and then write a checkpoint.
///
/// # Errors
/// Fails if the snapshot is damaged, or if the store cannot be written.
pub fn read(
    snapshot: &Path,
    skip_hash_check: bool,
    revisions: Revisions,
    store: &mut Store,
) -> Result<Meta, SnapshotError> {
    let mut database = open(snapshot, skip_hash_check)?;
    let last = read_records(&mut database, &mut |revision, record| {
        store.insert(revision, record);
        if store.pending_bytes() >= BATCH_BYTES {
            store.checkpoint(false)?;
        }
        Ok(())
    })?;
    read_leases(&mut database)?.into_iter().for_each(|(id, ttl)| store.put_lease(id, ttl));
    let mut meta = read_meta(&mut database, last)?;
    meta.maintenance = read_alarms(&mut database)?.map(Arc::new);
    let bump = i64::try_from(revisions.bump).unwrap_or(i64::MAX);
    let bumped = meta.revision.checked_add(bump).filter(|revision| *revision < i64::MAX / 2);
    meta.revision = bumped.ok_or_else(|| database.damaged("its last revision is too large"))?;
    if revisions.mark_compacted {
        meta.compact_revision = meta.revision;
    }
    Ok(meta)
}

/// Reads the compaction revisions and the users. `last` is the revision of the snapshot's last record.
pub(crate) fn read_meta(database: &mut Database, last: i64) -> Result<Meta, SnapshotError> {
    let (scheduled, finished) = compactions(database)?;
    let compact_revision = scheduled.max(finished);
    let auth = Arc::new(access::read(database)?);
    let meta = Meta { compact_revision, finished_compaction: finished, auth, ..Meta::default() };
    // The last change may have been a deletion whose record was compacted away, so the revision is at least
    // that of the compaction.
    Ok(Meta { revision: last.max(compact_revision).max(meta.revision), ..meta })
}

/// A callback for one put or deletion of a key, with its revision.
type Take<'t> = &'t mut dyn FnMut(Revision, Record) -> Result<(), SnapshotError>;

/// Passes each put or deletion in the snapshot to `take`. Returns the revision of the last one, or 0.
pub(crate) fn read_records(database: &mut Database, take: Take<'_>) -> Result<i64, SnapshotError> {
    let Some(bucket) = database.bucket("key")? else {
        return Err(database.damaged("it has no bucket `key`"));
    };
    let path = database.path().to_owned();
    let mut last = Revision::default();
    database.visit(&bucket, &mut |key, value, _| {
        let record = record(key, value).filter(|(revision, _)| *revision > last);
        let (revision, record) = record.ok_or_else(|| damaged(&path, "a record is malformed"))?;
        last = revision;
        // `etcdutl snapshot restore --bump-revision` marks the new revision by a record without a key.
        if record.key().is_empty() { Ok(()) } else { take(revision, record) }
    })?;
    Ok(last.main)
}

/// Decodes a record of the bbolt bucket (table) named `key`. Returns `None` if the record is malformed.
fn record(key: &[u8], value: &[u8]) -> Option<(Revision, Record)> {
    let revision = revision(key)?;
    let kv = mvccpb::KeyValue::decode(Bytes::copy_from_slice(value)).ok()?;
    match key.get(17..)? {
        b"" => {
            let mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
            let kv = KeyValue { key, create_revision, mod_revision, version, value, lease };
            Some((revision, Record::Put(kv)))
        }
        b"t" => Some((revision, Record::Tombstone { key: kv.key })),
        _ => None,
    }
}

fn revision(key: &[u8]) -> Option<Revision> {
    let half = |at: usize| key.get(at..)?.first_chunk().copied().map(i64::from_be_bytes);
    Some(Revision { main: half(0)?, sub: half(9)? }).filter(|revision| revision.main > 0 && revision.sub >= 0)
}

/// Reads the leases with their granted time to live in seconds.
pub(crate) fn read_leases(database: &mut Database) -> Result<Vec<(LeaseId, i64)>, SnapshotError> {
    let mut leases = Vec::new();
    database.visit_named("lease", "a lease is malformed", &mut |_, value| {
        let lease = Lease::decode(value).ok().filter(|lease| lease.id != 0)?;
        leases.push((lease.id, lease.ttl));
        Some(())
    })?;
    Ok(leases)
}

/// Reads the alarms, which name members of the old cluster. Each alarm is imported as if an operator had
/// raised it, so it is never cleared automatically.
fn read_alarms(database: &mut Database) -> Result<Option<Maintenance>, SnapshotError> {
    let mut all = Maintenance::default();
    database.visit_named("alarm", "an alarm is malformed", &mut |key, _| {
        let alarm = pb::AlarmMember::decode(key).ok()?;
        let kind = alarm_kind(alarm.alarm).ok()??;
        all.alarms.insert(Alarm { kind, member: alarm.member_id }, false);
        Some(())
    })?;
    Ok((!all.is_empty()).then_some(all))
}

/// Returns two revisions: that of the last compaction that was scheduled, and that of the last compaction
/// that has finished. Each is -1 if there is no such compaction.
fn compactions(database: &mut Database) -> Result<(i64, i64), SnapshotError> {
    let (mut scheduled, mut finished) = (-1, -1);
    database.visit_named("meta", "a compaction is malformed", &mut |key, value| {
        match key {
            COMPACTION_SCHEDULED => scheduled = i64::from_be_bytes(*value.first_chunk()?),
            COMPACTION_FINISHED => finished = i64::from_be_bytes(*value.first_chunk()?),
            _ => {}
        }
        Some(())
    })?;
    Ok((scheduled, finished))
}
