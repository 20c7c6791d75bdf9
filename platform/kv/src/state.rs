//! The state machine: etcd's multi-version store, without I/O of its own. It keeps its records in a
//! [`Storage`].
//!
//! [`State::apply`] executes one command of the replicated log and is the only way to change the contents.
//! Its result depends on the state and the command alone, so members that apply the same log agree. Reads
//! take `&self`. Source: `docs/etcd/reference.md`.
//!
//! Terms: a *main revision* numbers the write transactions of the whole store, and a *sub-revision* (`sub`)
//! numbers the changes within one transaction. A key's *version* is a field of its record (the number of puts
//! since its creation). The plural *versions* means the key's history: all its records over time.
//!
//! Invariants, see [`State::check`]:
//! 1. The index contains exactly the key and revision of every record in the storage; for each key, the
//!    index's copies of `create_revision`, `version` and `lease` equal those in the key's newest record.
//! 2. If a live key has a lease, that lease exists, and the key is in the key set of that lease only.
//! 3. `meta.revision` is the main revision of the newest change or skip (1 if none); no record is newer.
//! 4. A refused command changes only the applied index and ballot: all checks come before the first change,
//!    permissions first.
//! 5. A compaction removes its records gradually. Reads, digests and hashes do not depend on how far it has
//!    got.
//! 6. The storage has records of an unfinished [load](crate::Load) of a snapshot only while the store is
//!    otherwise empty. No read finds them.
//!
//! Caveats. Commands should have passed [`crate::validate`]; those that have not are executed anyway, without
//! a panic. It is a fatal error if the storage loses a record; see [`Storage`].

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use crate::auth::{Auth, AuthChange, Principal};
use crate::command::{Command, MemberChange};
use crate::index::{Index, MemoryIndex};
use crate::maintenance::Maintenance;
use crate::members::{Member, Members};
use crate::outcome::{Applied, Outcome};
use crate::record::{LeaseId, Record, Revision};
use crate::storage::{Meta, Storage};
use crate::{Error, KeyValue};
use quorate_directory::{Directory, DirectoryChange, levels};

mod access;
mod applications;
mod batch;
mod catch_up;
mod check;
mod compact;
mod digest;
mod footprint;
mod lease;
mod load;
mod paging;
mod past;
mod read;
mod txn;
mod write;

pub use catch_up::Position;
pub use digest::{HashKv, HashingKv};
pub use lease::{LeaseView, MAX_TTL, clamp_ttl};
pub use paging::PreparedIndex;
pub use past::History;
pub(crate) use past::RevisionRange;
pub use txn::txn_is_read_only;

use compact::Compaction;
use lease::Lease;
use load::Loading;
use write::Change;

#[derive(Clone, Debug)]
pub struct State<S> {
    storage: S,
    index: Index,
    leases: BTreeMap<LeaseId, Lease>,
    meta: Meta,
    /// True if the log entry being applied may have changed fields of `meta` that [`Storage::set_applied`]
    /// does not store.
    is_meta_changed: bool,
    compaction: Option<Compaction>,
    /// No compaction has removed a record with a higher main revision than this.
    removed_through: i64,
    loading: Option<Box<Loading>>,
}

impl<S: Storage> State<S> {
    /// Restores the state from a storage. An empty storage yields a new state at revision 1.
    ///
    /// Reads every record once, unless the index is paged. [`State::compact_step`] continues an unfinished
    /// compaction.
    pub fn restore(storage: S) -> Self {
        let meta = storage.meta();
        let mut loading: Option<Box<Loading>> = None;
        let index = if !meta.has_revisions() {
            storage.scan(Revision::default(), &mut |revision, record| {
                loading.get_or_insert_default().add(revision, &record);
                true
            });
            Index::Memory(MemoryIndex::new())
        } else {
            Index::open_paged(&storage).unwrap_or_else(|| Index::Memory(rebuild_index(&storage, &meta)))
        };
        let mut state = State {
            index,
            leases: BTreeMap::new(),
            is_meta_changed: false,
            compaction: Compaction::pending(&meta),
            removed_through: meta.compact_revision,
            loading,
            meta,
            storage,
        };
        state.rebuild_leases(state.storage.leases());
        state
    }

    /// Creates the initial state of a cluster in an empty storage, with the metadata of [`Meta::founding`].
    /// All initial members that are given the same values have identical states. So a member that crashes
    /// before the state is durable can simply create it again.
    ///
    /// # Panics
    /// Panics if the storage contains a state already.
    pub fn found(mut storage: S, members: impl IntoIterator<Item = Member>, membership: Bytes) -> Self {
        assert_eq!(storage.meta(), Meta::default(), "a state is founded once, in an empty storage");
        storage.set_meta(&Meta::founding(members, membership));
        State::restore(storage)
    }

    /// Calls [`State::apply_by`] for an unauthenticated client.
    ///
    /// # Panics
    /// Panics if the entry is not newer than the last one applied, as [`State::apply_by`] does.
    pub fn apply(&mut self, index: u64, ballot: (u64, u64), command: &Command) -> Applied {
        self.apply_by(&Principal::Anonymous, index, ballot, command)
    }

    /// Executes the command of log entry `index`, accepted under `ballot`, if the principal has the
    /// permissions for it.
    ///
    /// # Panics
    /// Panics if the entry is not newer than the last one applied. Applying a command twice would make this
    /// member differ from the others.
    pub fn apply_by(
        &mut self,
        principal: &Principal,
        index: u64,
        ballot: (u64, u64),
        command: &Command,
    ) -> Applied {
        let applied = self.execute_by(principal, index, command);
        self.finish(index, ballot);
        applied
    }

    /// Executes one of several commands in log entry `index`. After the last of them, call
    /// [`State::apply_noop`] to mark the entry as applied.
    pub fn execute_by(&mut self, principal: &Principal, index: u64, command: &Command) -> Applied {
        let mut change = Change::after(self.meta.revision);
        self.is_meta_changed |=
            !matches!(command, Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_));
        let permitted = self.check_command(principal, command);
        let outcome = permitted.and_then(|()| self.run(index, command, &mut change));
        if !change.events.is_empty() {
            self.meta.revision = change.main;
        }
        Applied { revision: self.meta.revision, outcome, events: change.events }
    }

    /// Stores the encoded state of transactions across keyspaces in [`Meta::transactions`]. Call it before
    /// each checkpoint.
    pub fn set_transactions(&mut self, encoded: Bytes) {
        if encoded != self.meta.transactions {
            self.meta.transactions = encoded;
            self.storage.set_meta(&self.meta);
        }
    }

    /// Marks log entry `index` as applied, without executing a command.
    ///
    /// # Panics
    /// Panics if the entry is not newer than the last one applied, as [`State::apply`] does.
    pub fn apply_noop(&mut self, index: u64, ballot: (u64, u64)) {
        self.finish(index, ballot);
    }

    /// Stores the configuration of the consensus protocol from log entry `index`.
    ///
    /// # Panics
    /// Panics if the entry is not newer than the last one applied, as [`State::apply`] does.
    pub fn apply_config(&mut self, index: u64, ballot: (u64, u64), membership: &[u8]) {
        // Copy the bytes, because a slice would keep the whole buffer of the log entry alive.
        self.meta.membership = Bytes::copy_from_slice(membership);
        self.is_meta_changed = true;
        self.finish(index, ballot);
    }

    fn finish(&mut self, index: u64, ballot: (u64, u64)) {
        let last = self.meta.applied_index;
        assert!(index > last, "entry {index} was given to apply after entry {last}");
        self.meta.applied_index = index;
        self.meta.applied_ballot = ballot;
        match mem::take(&mut self.is_meta_changed) {
            true => self.storage.set_meta(&self.meta),
            false => self.storage.set_applied(&self.meta),
        }
    }

    fn run(&mut self, index: u64, command: &Command, change: &mut Change) -> Result<Outcome, Error> {
        match command {
            Command::Put(put) => {
                self.check_put(put)?;
                Ok(Outcome::Put(self.put(put, change)))
            }
            Command::DeleteRange(delete) => {
                let (deleted, prev_kvs) = self.delete_range(delete, change);
                Ok(Outcome::DeleteRange { deleted, prev_kvs })
            }
            Command::Txn(txn) => self.txn(txn, change).map(Outcome::Txn),
            Command::Compact { revision } => self.compact(*revision).map(|()| Outcome::Compact),
            Command::SkipRevisions { below, to } => Ok(self.skip_revisions_if_below(*below, *to)),
            Command::LeaseGrant { id, ttl } => self.lease_grant(*id, *ttl),
            Command::LeaseRevoke { id } => self.lease_revoke(*id, change),
            Command::Publish(publish) => {
                Arc::make_mut(&mut self.meta.members).publish(publish).map(|()| Outcome::Publish)
            }
            Command::Member(change) => self.change_members(change),
            Command::Auth(change) => self.change_auth(index, change),
            Command::Alarm(it) if it.raise && it.alarm == crate::Alarm::LOADING && !self.is_unwritten() => {
                Err(Error::NotEmpty)
            }
            Command::Alarm(change) => {
                let was_active = self.maintain(|maintenance| maintenance.change_alarm(change));
                Ok(Outcome::Alarm { was_active })
            }
            Command::Downgrade(target) => {
                self.maintain(|maintenance| maintenance.downgrade.clone_from(target));
                Ok(Outcome::Downgrade)
            }
            Command::Keyspace(change) => self.change_keyspaces(change),
            Command::Level(level) => {
                let is_large = self.meta.members.intended_size() > crate::Voting::MAX_ALL_VOTING;
                if is_large && self.meta.level < levels::OBSERVERS && *level >= levels::OBSERVERS {
                    Arc::make_mut(&mut self.meta.members).inherit_voters();
                }
                self.keep_keyspaces_open(*level);
                self.meta.level = self.meta.level.max(*level);
                self.begin_generations();
                if self.has_separate_acls() {
                    Arc::make_mut(&mut self.meta.auth).convert_to_acls();
                }
                Ok(Outcome::Level)
            }
            Command::Load(load) => self.load(load),
            Command::Events(events) => {
                Arc::make_mut(self.meta.events.get_or_insert_default()).append(events);
                Ok(Outcome::Events)
            }
        }
    }

    fn change_members(&mut self, change: &MemberChange) -> Result<Outcome, Error> {
        let directory = self.meta.directory.as_deref();
        if let MemberChange::Remove { id, strict: true } = change
            && directory.is_some_and(|directory| {
                directory.depends_on(*id)
                    || (self.meta.level >= levels::RECALLS && directory.may_depend_on(*id))
            })
        {
            return Err(Error::LastReplica);
        }
        Arc::make_mut(&mut self.meta.members).change(change)?;
        if let Some(directory) = &mut self.meta.directory {
            match change {
                MemberChange::Remove { id, .. } => Arc::make_mut(directory).remove_member(*id),
                MemberChange::Replace { old, new } => Arc::make_mut(directory).replace_member(*old, *new),
                _ => {}
            }
        }
        self.limit_directory_to_level();
        Ok(Outcome::Members(self.meta.members.iter().cloned().collect()))
    }

    fn change_auth(&mut self, index: u64, change: &AuthChange) -> Result<Outcome, Error> {
        if let AuthChange::Authenticate { name, token, revision } = change {
            return self.meta.auth.authenticate(name, token, *revision, index);
        }
        if let AuthChange::LogOut { .. } = change {
            return Ok(Outcome::Auth);
        }
        if let AuthChange::Application(change) = change {
            return self.change_application(change);
        }
        if *change == AuthChange::Disable {
            self.check_no_applications()?;
        }
        match change {
            AuthChange::RoleGrantPermission { role, permission } if self.has_separate_acls() => {
                Arc::make_mut(&mut self.meta.auth).grant_separately(role, permission)?
            }
            _ => Arc::make_mut(&mut self.meta.auth).change(change)?,
        }
        // A mere login adds verifiers, and must not end a restore.
        if !matches!(change, AuthChange::UserAddVerifiers { .. }) {
            self.discard_load();
        }
        Ok(Outcome::Auth)
    }

    /// Only the first group has members, and only its users are Kafka's.
    fn has_separate_acls(&self) -> bool {
        self.meta.level >= levels::KAFKA_ACLS && !self.meta.members.is_empty()
    }

    fn change_keyspaces(&mut self, change: &DirectoryChange) -> Result<Outcome, Error> {
        let mut directory = self.meta.directory.as_deref().map_or_else(Directory::default, Directory::clone);
        let voters: Vec<u64> = self.meta.members.full_members().collect();
        if matches!(change, DirectoryChange::Zone { member, .. } if self.meta.members.get(*member).is_none())
        {
            return Err(quorate_directory::Error::MemberNotFound.into());
        }
        if *change == DirectoryChange::CloseKeyspaces(false) {
            self.check_no_applications()?;
        }
        let last_id = directory.last_id();
        directory.change(change, &voters)?;
        if *change == DirectoryChange::CloseKeyspaces(false) && self.meta.level >= levels::CLOSED_KEYSPACES {
            directory.open_keyspaces();
        }
        if self.meta.auth.applications().has_excess_bucket(&directory, last_id) {
            return Err(Error::TooManyKeyspaces);
        }
        if let DirectoryChange::Recover(recovery) = change {
            self.meta.members = Arc::new(self.meta.members.without(&recovery.lost)?);
        }
        self.meta.directory = Some(Arc::new(directory));
        self.begin_generations();
        self.limit_directory_to_level();
        Ok(Outcome::Keyspace)
    }

    /// Drops the record of recalls below level 7, where members of earlier releases must have the same state.
    fn limit_directory_to_level(&mut self) {
        if let Some(directory) = self.meta.directory.as_mut().filter(|_| self.meta.level < levels::RECALLS) {
            Arc::make_mut(directory).earlier_mut().for_each(Vec::clear);
        }
    }

    /// Starts numbering the moves of all directory entries, once the cluster is at level 5 or higher. A
    /// `generation` of 0 means that an entry's moves are not numbered, so this raises every 0 to 1.
    fn begin_generations(&mut self) {
        if let Some(directory) =
            self.meta.directory.as_mut().filter(|_| self.meta.level >= levels::MOVE_GENERATIONS)
        {
            Arc::make_mut(directory)
                .generations_mut()
                .for_each(|generation| *generation = 1.max(*generation));
        }
    }

    fn maintain<T>(&mut self, change: impl FnOnce(&mut Maintenance) -> T) -> T {
        let mut maintenance =
            self.meta.maintenance.take().map_or_else(Maintenance::default, Arc::unwrap_or_clone);
        let result = change(&mut maintenance);
        self.meta.maintenance = (!maintenance.is_empty()).then(|| Arc::new(maintenance));
        result
    }

    /// Reads a put from the storage. `revision` must come from the index, so the record must exist.
    fn record(&self, revision: Revision) -> KeyValue {
        match self.storage.get(revision) {
            Some(Record::Put(kv)) => kv,
            other => panic!("the storage holds {other:?} at {revision:?}, where a put was stored"),
        }
    }

    /// Returns the main revision of the latest change; 1 if there was none.
    pub fn revision(&self) -> i64 {
        self.meta.revision
    }

    /// Returns the revision of the last compaction; -1 before the first.
    pub fn compact_revision(&self) -> i64 {
        self.meta.compact_revision
    }

    /// Returns the metadata as of the last applied command.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    pub fn members(&self) -> &Members {
        &self.meta.members
    }

    /// Returns the users and roles.
    pub fn auth(&self) -> &Arc<Auth> {
        &self.meta.auth
    }

    /// Returns the encoded consensus configuration last passed to [`State::apply_config`]; empty if none was.
    pub fn membership(&self) -> &Bytes {
        &self.meta.membership
    }

    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// Returns the storage, for the host's flushes and checkpoints. The host must not change its contents.
    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.storage
    }

    pub fn into_storage(self) -> S {
        self.storage
    }

    pub fn key_count(&self) -> u64 {
        u64::from(self.index.live_keys())
    }

    /// Returns the number of keys in the index, including deleted ones that a compaction has yet to remove.
    pub fn index_len(&self) -> usize {
        self.index.len()
    }
}

fn rebuild_index(storage: &impl Storage, meta: &Meta) -> MemoryIndex {
    let mut index = MemoryIndex::new();
    storage.scan_heads(&mut |revision, key, put| {
        assert!(revision.main <= meta.revision, "the storage holds {revision:?}, beyond its own metadata");
        index.upsert(key, |versions| match put {
            Some((create, version, lease)) => versions.put(revision, create, version, lease),
            None => versions.delete(revision),
        });
    });
    index
}
