//! Writes a keyspace's state as the bbolt buckets (named trees) of an etcd database.
//!
//! | bucket | content |
//! |---|---|
//! | `key` | revision → `mvccpb.KeyValue`: every version of every key |
//! | `lease` | id → `leasepb.Lease` |
//! | `meta` | the revisions of compactions, and the last entry applied |
//! | `auth`, `authRoles`, `authUsers` | users and roles, see [`access`](crate::access) |
//! | `alarm` | `etcdserverpb.AlarmMember` → nothing |
//! | others | empty: a restored cluster has new members |
//!
//! The buckets are those of etcd 3.5; later releases of etcd add any missing buckets when they start.

use std::io::{self, Write};

use prost::Message;
use quorate_api::proto::{etcdserverpb as pb, mvccpb};
use quorate_kv::{Meta, Record, Revision};
use quorate_storage::View;
use sha2::{Digest, Sha256};

use crate::page::{self, PAGE_BYTES};
use crate::tree::{Pages, Tree};
use crate::{Protection, SnapshotError, access};

/// The number of the first B+tree page in a bbolt file. Pages 0 and 1 are the meta pages.
const FIRST_PAGE: u64 = 2;

/// The names of etcd's bbolt buckets, in ascending order.
const BUCKETS: [&str; 10] = [
    "alarm",
    "auth",
    "authRoles",
    "authUsers",
    "cluster",
    "key",
    "lease",
    "members",
    "members_removed",
    "meta",
];

pub const COMPACTION_SCHEDULED: &[u8] = b"scheduledCompactRev";
pub const COMPACTION_FINISHED: &[u8] = b"finishedCompactRev";

/// A lease as etcd stores it: the protobuf message `leasepb.Lease`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The granted time to live, in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}

/// A file's root page and number of pages. Both go into the meta pages, which are written first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilePlan {
    root: u64,
    pages: u64,
    protection: Protection,
}

impl FilePlan {
    /// Returns the length of the snapshot file, not counting the SHA-256 hash at its end.
    pub fn bytes(&self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }
}

/// Computes the length of the file. Reads the whole state.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn measure(view: &View, protection: Protection) -> Result<FilePlan, SnapshotError> {
    let mut pages = Pages::new(io::sink(), FIRST_PAGE);
    let root = write_buckets(view, protection, &mut pages)?;
    Ok(FilePlan { root, pages: pages.next(), protection })
}

/// Writes the file's content. Returns the content's SHA-256, which the caller must append to the file.
/// `measured` must have been computed from the same `view`.
///
/// # Errors
/// Fails if the state cannot be read, or if writing to `out` fails.
pub fn write(view: &View, measured: &FilePlan, out: impl Write) -> Result<[u8; 32], SnapshotError> {
    let mut out = Hashed { out, hash: Sha256::new() };
    for id in 0..FIRST_PAGE {
        let FilePlan { root, pages, .. } = *measured;
        let meta = page::Meta { page_bytes: PAGE_BYTES as u32, root, pages, transaction: id };
        let mut first = meta.encode(id).to_vec();
        first.resize(PAGE_BYTES, 0);
        out.write_all(&first)?;
    }
    write_buckets(view, measured.protection, &mut Pages::new(&mut out, FIRST_PAGE))?;
    Ok(out.hash.finalize().into())
}

struct Hashed<W> {
    out: W,
    hash: Sha256,
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hash.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Writes all bbolt buckets (tables). Returns the root page.
fn write_buckets<W: Write>(
    view: &View,
    protection: Protection,
    pages: &mut Pages<W>,
) -> Result<u64, SnapshotError> {
    let mut root = Tree::default();
    for name in BUCKETS {
        let mut bucket = Tree::default();
        match name {
            // The records of an unfinished load are not the keyspace's.
            "key" if view.meta().has_revisions() => write_records(view, pages, &mut bucket)?,
            "lease" => write_leases(view, pages, &mut bucket)?,
            "alarm" => write_alarms(view.meta(), pages, &mut bucket)?,
            "auth" => access::write_state(&view.meta().auth, protection, pages, &mut bucket)?,
            "authRoles" => access::write_roles(&view.meta().auth, pages, &mut bucket)?,
            "authUsers" => access::write_users(&view.meta().auth, pages, &mut bucket)?,
            "meta" => write_meta(view.meta(), pages, &mut bucket)?,
            _ => {}
        }
        let at = bucket.finish(pages)?;
        root.push_bucket(pages, name, at)?;
    }
    Ok(root.finish(pages)?)
}

fn write_records<W: Write>(
    view: &View,
    pages: &mut Pages<W>,
    bucket: &mut Tree,
) -> Result<(), SnapshotError> {
    let mut value = Vec::new();
    for item in view.records()? {
        let (revision, record) = item?;
        let mut key = revision_key(revision).to_vec();
        let record = match record {
            Record::Put(kv) => mvccpb::KeyValue::from(kv),
            Record::Tombstone { key: deleted } => {
                key.push(b't');
                mvccpb::KeyValue { key: deleted, ..Default::default() }
            }
        };
        value.clear();
        record.encode(&mut value).map_err(io::Error::other)?;
        bucket.push(pages, &key, &value)?;
    }
    Ok(())
}

fn write_leases<W: Write>(view: &View, pages: &mut Pages<W>, bucket: &mut Tree) -> Result<(), SnapshotError> {
    let mut leases = view.leases()?;
    leases.sort_by_key(|(id, _)| *id as u64);
    for (id, ttl) in leases {
        let lease = Lease { id, ttl, remaining_ttl: 0 };
        bucket.push(pages, &id.to_be_bytes(), &lease.encode_to_vec())?;
    }
    Ok(())
}

fn write_alarms<W: Write>(meta: &Meta, pages: &mut Pages<W>, bucket: &mut Tree) -> io::Result<()> {
    let alarms = meta.maintenance.iter().flat_map(|maintenance| maintenance.alarms.keys());
    let mut keys: Vec<Vec<u8>> = alarms.map(|alarm| pb::AlarmMember::from(alarm).encode_to_vec()).collect();
    keys.sort();
    keys.iter().try_for_each(|key| bucket.push(pages, key, &[]))
}

fn write_meta<W: Write>(meta: &Meta, pages: &mut Pages<W>, bucket: &mut Tree) -> io::Result<()> {
    let voters: Vec<String> = meta.members.full_members().map(|id| id.to_string()).collect();
    let membership = format!(r#"{{"voters":[{}],"auto_leave":false}}"#, voters.join(","));
    let compaction =
        |revision: i64| (revision >= 0).then(|| revision_key(Revision { main: revision, sub: 0 }));
    let numbers = [meta.applied_index, meta.applied_ballot.0.max(1)].map(u64::to_be_bytes);
    bucket.push(pages, b"confState", membership.as_bytes())?;
    bucket.push(pages, b"consistent_index", &numbers[0])?;
    if let Some(revision) = compaction(meta.finished_compaction) {
        bucket.push(pages, COMPACTION_FINISHED, &revision)?;
    }
    if let Some(revision) = compaction(meta.compact_revision) {
        bucket.push(pages, COMPACTION_SCHEDULED, &revision)?;
    }
    bucket.push(pages, b"term", &numbers[1])
}

/// Encodes a revision as a key, so that keys sort like their revisions.
fn revision_key(revision: Revision) -> [u8; 17] {
    let mut key = [b'_'; 17];
    key[..8].copy_from_slice(&revision.main.to_be_bytes());
    key[9..].copy_from_slice(&revision.sub.to_be_bytes());
    key
}
