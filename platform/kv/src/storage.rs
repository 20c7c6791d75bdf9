//! The interface through which the state machine stores the data that need not stay in memory.
//!
//! Records are immutable and identified by their revision, so this interface is small. Records are inserted
//! in ascending order, read by revision, and scanned in order. They are removed only by compaction, or when a
//! partly loaded snapshot is discarded. The index from keys to revisions belongs to the state machine, which
//! keeps it in memory and rebuilds it from a scan, or keeps it in the storage's [pages](PageStore).
//!
//! The state machine is the only writer. An implementation makes everything durable *together*, in an atomic
//! checkpoint at a time of its own choice. A checkpoint has the records, leases, pages and [`Meta`] as they
//! stood after one applied command. After a restart, later commands are replayed from the log.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::auth::Auth;
use crate::event_log::EventLog;
use crate::maintenance::{Alarm, Maintenance};
use crate::members::{Member, Members};
use crate::record::{LeaseId, Record, Revision};
use quorate_directory::{Directory, Lineage};

/// The metadata of a checkpoint.
#[derive(Clone, PartialEq, Eq)]
pub struct Meta {
    /// Index of the last applied log entry.
    pub applied_index: u64,
    /// The ballot of the last applied entry: the round, and the id of the leader in that round.
    pub applied_ballot: (u64, u64),
    /// The store's current revision; 1 for a new store.
    pub revision: i64,
    /// The revision before the first write. It is 1 unless another keyspace may have had this one's name.
    pub first_revision: i64,
    /// The revision of the last compaction; -1 before the first, as in etcd.
    pub compact_revision: i64,
    /// The revision of the last compaction whose records have all been removed. It is less than
    /// `compact_revision` while a compaction is in progress.
    pub finished_compaction: i64,
    /// The members table. It is in an `Arc` so that the metadata is cheap to copy.
    pub members: Arc<Members>,
    /// The last applied configuration of the consensus protocol, encoded; empty if none has been applied.
    /// This crate does not interpret it. It is stored so that checkpoints and snapshots include their
    /// membership.
    pub membership: Bytes,
    /// Users and roles. They are in an `Arc` so that the metadata is cheap to copy.
    pub auth: Arc<Auth>,
    /// The active alarms, and any downgrade in progress. `None` if there is neither, as is almost always the
    /// case.
    pub maintenance: Option<Arc<Maintenance>>,
    /// The directory of groups and volumes; `None` until the directory is first changed.
    pub directory: Option<Arc<Directory>>,
    /// The encoded state of the cross-keyspace transactions in which this store takes part, as of the last
    /// checkpoint; empty if there never were any. This crate does not interpret it.
    pub transactions: Bytes,
    /// The cluster's level; 0 if it has never been raised. The host interprets it. This crate uses it only
    /// for one rule: from level 5 on, the directory counts the moves of each group and volume.
    pub level: u32,
    /// The event log; `None` until the first event.
    pub events: Option<Arc<EventLog>>,
}

/// Omits the fields of levels 7 and 8 while they are not in use, as [`Directory`] does.
impl fmt::Debug for Meta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Meta");
        out.field("applied_index", &self.applied_index).field("applied_ballot", &self.applied_ballot);
        out.field("revision", &self.revision).field("compact_revision", &self.compact_revision);
        out.field("finished_compaction", &self.finished_compaction).field("members", &self.members);
        out.field("membership", &self.membership).field("auth", &self.auth);
        out.field("maintenance", &self.maintenance).field("directory", &self.directory);
        out.field("transactions", &self.transactions).field("level", &self.level);
        if let Some(events) = &self.events {
            out.field("events", events);
        }
        if self.first_revision != 1 {
            out.field("first_revision", &self.first_revision);
        }
        out.finish()
    }
}

impl Meta {
    /// Returns the metadata of an initial state with these members and this configuration.
    ///
    /// The applied index is 1, with ballot 0, although no log contains an entry 1. This forces a member that
    /// joins later to get a snapshot first: it starts at index 0, and nobody can send it entry 1. The
    /// snapshot tells that member who the initial members are.
    pub fn founding(members: impl IntoIterator<Item = Member>, membership: Bytes) -> Meta {
        let members = Arc::new(Members::founding(members));
        Meta { applied_index: 1, members, membership, ..Meta::default() }
    }

    /// Marks the first state of a cluster as restored from a snapshot: see [`Lineage::restored_revision`].
    pub fn marked_as_restored(mut self) -> Meta {
        Arc::make_mut(self.directory.get_or_insert_default())
            .set_lineage(Lineage::restored_at(self.revision));
        self
    }

    /// Makes a state without records begin at `revision`, if there is one, as if all earlier ones had been
    /// compacted.
    pub fn beginning_at(self, revision: Option<i64>) -> Meta {
        let Some(revision) = revision else { return self };
        Meta {
            revision,
            first_revision: revision,
            compact_revision: revision,
            finished_compaction: revision,
            ..self
        }
    }

    /// Gives the first state of a keyspace the alarm [`Alarm::LOADING`], if `awaits_load` is true.
    pub fn awaiting_load(mut self, awaits_load: bool) -> Meta {
        if awaits_load {
            Arc::make_mut(self.maintenance.get_or_insert_default()).alarms.insert(Alarm::LOADING, false);
        }
        self
    }

    pub fn has_alarm(&self, alarm: Alarm) -> bool {
        self.maintenance.as_ref().is_some_and(|maintenance| maintenance.alarms.contains_key(&alarm))
    }

    /// Returns true if the store has had a revision of its own. Until then, all records in its storage belong
    /// to an unfinished load.
    pub fn has_revisions(&self) -> bool {
        self.revision != self.first_revision
    }
}

impl Default for Meta {
    fn default() -> Self {
        Meta {
            applied_index: 0,
            applied_ballot: (0, 0),
            revision: 1,
            first_revision: 1,
            compact_revision: -1,
            finished_compaction: -1,
            members: Arc::default(),
            membership: Bytes::new(),
            auth: Arc::default(),
            maintenance: None,
            directory: None,
            transactions: Bytes::new(),
            level: 0,
            events: None,
        }
    }
}

/// Receives the revision and the key of a record, and for a put its `(create_revision, version, lease)`.
pub type VisitHead<'v> = dyn FnMut(Revision, &[u8], Option<(i64, i64, LeaseId)>) + 'v;

/// Stores records, leases and [`Meta`]. An implementation that can no longer read or write its data must stop
/// the process: the state machine cannot handle a lost record.
pub trait Storage {
    /// Returns the record at a revision, if it is there.
    fn get(&self, revision: Revision) -> Option<Record>;

    /// Reads the records at `revisions`, which ascend. Calls `visit` for each record that is there, in any
    /// order, with its position in `revisions`.
    fn get_many(&self, revisions: &[Revision], visit: &mut dyn FnMut(usize, Record)) {
        for (at, revision) in revisions.iter().enumerate() {
            if let Some(record) = self.get(*revision) {
                visit(at, record);
            }
        }
    }

    /// Adds a record; `revision` is greater than that of every stored record.
    fn insert(&mut self, revision: Revision, record: Record);

    /// Removes the records at these revisions, as part of a compaction. Revisions without a record are
    /// ignored.
    fn remove(&mut self, revisions: &[Revision]);

    /// Visits the records from `from` on, inclusive, in ascending order until `visit` returns false.
    fn scan(&self, from: Revision, visit: &mut dyn FnMut(Revision, Record) -> bool);

    /// Visits all records in ascending order, without their values. The index is rebuilt from them.
    fn scan_heads(&self, visit: &mut VisitHead<'_>) {
        self.scan(Revision::default(), &mut |revision, record| {
            match record {
                Record::Put(kv) => visit(revision, &kv.key, Some((kv.create_revision, kv.version, kv.lease))),
                Record::Tombstone { key } => visit(revision, &key, None),
            }
            true
        });
    }

    /// Stores a lease and its granted time to live in seconds.
    fn put_lease(&mut self, id: LeaseId, ttl: i64);

    fn remove_lease(&mut self, id: LeaseId);

    /// Returns all leases, in ascending order of id.
    fn leases(&self) -> Vec<(LeaseId, i64)>;

    fn meta(&self) -> Meta;

    /// Stores the metadata. Called after the other changes of a command are stored.
    fn set_meta(&mut self, meta: &Meta);

    /// Called instead of [`Storage::set_meta`] if only `applied_index`, `applied_ballot` and `revision` have
    /// changed, as they do with most commands.
    fn set_applied(&mut self, meta: &Meta) {
        self.set_meta(meta);
    }

    fn size(&self) -> Size;

    /// Returns the place for the pages of an index, if this storage has one.
    fn pages(&self) -> Option<&dyn PageStore> {
        None
    }

    fn pages_mut(&mut self) -> Option<&mut dyn PageStore> {
        None
    }
}

/// Names one content of a page of the index. Each change gives a page another version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PageVersion {
    pub id: u64,
    pub version: u64,
}

/// A page of the index. A storage interprets neither its summary nor its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPage {
    pub version: u64,
    /// The part that is read at each start.
    pub summary: Bytes,
    pub content: Bytes,
}

/// The part of a [`Storage`] that keeps the pages of an index.
pub trait PageStore {
    /// Returns the size at which a page is split.
    fn page_bytes(&self) -> usize;

    /// Returns the content of a page. If the page is missing, is damaged or has another version, the process
    /// must stop: any other answer could make a key seem absent.
    fn page(&self, page: PageVersion) -> Bytes;

    fn put_page(&mut self, id: u64, page: StoredPage);

    fn remove_page(&mut self, id: u64);

    /// Visits the summaries of all pages, in any order. If one is missing or damaged, the process
    /// must stop.
    fn scan_summaries(&self, visit: &mut dyn FnMut(PageVersion, Bytes));
}

/// The size of a [`Storage`] in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub total: u64,
    /// The part of `total` that holds data.
    pub in_use: u64,
}
