//! Checksums of the state: etcd's `HashKV`, and a digest to compare states in tests.

use super::State;
use crate::Error;
use crate::auth::Auth;
use crate::checksum::hash_record;
use crate::crc::Crc32c;
use crate::index::Direction;
use crate::maintenance::{AlarmKind, Maintenance};
use crate::members::Members;
use crate::record::{Record, Revision};
use crate::span::Span;
use crate::storage::Storage;
use quorate_directory::{Directory, DirectoryEntry};
use quorate_protocol::codec::{Encode, Writer};

/// The result of etcd's `HashKV`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The compact revision; -1 before the first compaction.
    pub compact_revision: i64,
    /// The last revision included.
    pub hash_revision: i64,
}

/// A [`State::hash_kv`] that is computed in steps, between which commands may be applied.
#[derive(Debug)]
pub struct HashingKv {
    crc: Crc32c,
    next: Revision,
    any_live: bool,
    compact_revision: i64,
    hash_revision: i64,
}

impl<S: Storage> State<S> {
    /// Returns the checksum of all records up to `revision`. Members with equal contents return the same
    /// checksum, and so does an etcd with the same history (`docs/etcd/reference.md`, Maintenance).
    ///
    /// The checksum includes all records after the *compact revision*, at which the history was last
    /// compacted. An older record is included only if it was still its key's live record at `revision`. As in
    /// etcd, there is an exception: if no key was live at `revision`, all records that the compaction kept
    /// are included. Tombstones up to the compact revision are never included.
    ///
    /// A `revision` of 0 means the newest. As in etcd, a negative `revision` yields the checksum of an empty
    /// sequence of records.
    ///
    /// # Errors
    /// Returns [`Error::FutureRevision`] if the store has not reached `revision`, and [`Error::Compacted`] if
    /// `revision` has been compacted.
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let mut hashing = self.begin_hash_kv(revision)?;
        let hash = self.continue_hash_kv(&mut hashing, usize::MAX)?;
        Ok(hash.expect("no step has as many records"))
    }

    /// Begins to compute [`hash_kv`](Self::hash_kv) in steps. Call
    /// [`continue_hash_kv`](Self::continue_hash_kv) for each step.
    ///
    /// # Errors
    /// Fails if `revision` is in the future or has been compacted.
    pub fn begin_hash_kv(&self, revision: i64) -> Result<HashingKv, Error> {
        let compact_revision = self.meta.compact_revision;
        let hash_revision = if revision == 0 { self.meta.revision } else { revision };
        if hash_revision > self.meta.revision {
            return Err(Error::FutureRevision);
        }
        if hash_revision > 0 && hash_revision < compact_revision {
            return Err(Error::Compacted);
        }
        let any_live = self.any_live(hash_revision);
        let mut crc = Crc32c::new();
        crc.update(b"key");
        Ok(HashingKv { crc, next: Revision::default(), any_live, compact_revision, hash_revision })
    }

    /// Adds up to `max_records` records to a checksum. Returns the checksum once it covers all records.
    ///
    /// # Errors
    /// Returns [`Error::Compacted`] if there has been a compaction since the checksum was begun.
    pub fn continue_hash_kv(
        &self,
        hashing: &mut HashingKv,
        max_records: usize,
    ) -> Result<Option<HashKv>, Error> {
        let HashingKv { crc, next, any_live, compact_revision, hash_revision } = hashing;
        let (any_live, compact_revision, hash_revision) = (*any_live, *compact_revision, *hash_revision);
        if compact_revision != self.meta.compact_revision {
            return Err(Error::Compacted);
        }
        let (mut records, mut has_more) = (0, false);
        self.storage.scan(*next, &mut |revision, record| {
            if revision.main > hash_revision {
                return false;
            }
            if records == max_records {
                (*next, has_more) = (revision, true);
                return false;
            }
            records += 1;
            let hashed = revision.main > compact_revision
                || match &record {
                    Record::Tombstone { .. } => false,
                    Record::Put(kv) if any_live => self.is_live_record(revision, &kv.key, hash_revision),
                    Record::Put(kv) => self.survives(revision, &kv.key),
                };
            if hashed {
                hash_record(crc, revision, &record);
            }
            true
        });
        Ok((!has_more).then(|| HashKv { hash: crc.finish(), compact_revision, hash_revision }))
    }

    /// Returns true if any key existed when the store was at revision `at`.
    fn any_live(&self, at: i64) -> bool {
        let mut any = false;
        self.index.scan(&self.storage, (Span::ALL, Direction::Ascending), at, &mut |_, _| {
            any = true;
            false
        });
        any
    }

    /// Returns true if the record at `revision` was the newest record of `key` when the store was at revision
    /// `at`.
    fn is_live_record(&self, revision: Revision, key: &[u8], at: i64) -> bool {
        self.index.find(&self.storage, key, at).is_some_and(|found| found.version.revision() == revision)
    }

    /// Returns a digest of the state that commands determine: records, leases and their keys, the members
    /// table, the consensus membership, users and roles, the maintenance state, the directory, and the
    /// current and the compact revision. Members that applied the same log have equal digests, whatever the
    /// progress of their compactions. Tests and the simulator compare digests at equal applied indexes.
    pub fn digest(&self) -> u64 {
        let mut hash = Fnv::new();
        hash.number(self.meta.revision);
        hash.number(self.meta.compact_revision);
        hash.bytes(&self.meta.membership);
        hash.members(&self.meta.members);
        hash.auth(&self.meta.auth);
        if let Some(maintenance) = &self.meta.maintenance {
            hash.maintenance(maintenance);
        }
        if let Some(directory) = &self.meta.directory {
            hash.directory(directory);
        }
        hash.unless_default(&self.meta.events.as_deref());
        hash.unless_default(&**self.meta.auth.applications());
        for (id, lease) in &self.leases {
            hash.number(*id);
            hash.number(lease.ttl());
            hash.number(lease.keys().len() as i64);
            lease.keys().iter().for_each(|key| hash.bytes(key));
        }
        self.storage.scan(Revision::default(), &mut |revision, record| {
            if self.survives(revision, record.key()) {
                hash.record(revision, &record);
            }
            true
        });
        hash.0
    }
}

/// FNV-1a, 64 bits. Not resistant to deliberate collisions.
struct Fnv(u64);

impl Fnv {
    fn new() -> Self {
        Fnv(0xcbf2_9ce4_8422_2325)
    }

    fn raw(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn number(&mut self, number: i64) {
        self.raw(&number.to_le_bytes());
    }

    /// Hashes bytes with their length, so that `ab` followed by `c` hashes differently from `a` followed by
    /// `bc`.
    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as i64);
        self.raw(bytes);
    }

    fn members(&mut self, members: &Members) {
        self.number(members.len() as i64);
        for member in members {
            self.number(member.id as i64);
            self.bytes(member.name.as_bytes());
            for urls in [&member.peer_urls, &member.client_urls] {
                self.number(urls.len() as i64);
                urls.iter().for_each(|url| self.bytes(url.as_bytes()));
            }
            self.raw(&[u8::from(member.is_learner), u8::from(member.is_returning)]);
        }
        members.removed().iter().for_each(|id| self.number(*id as i64));
        if *members.voting() != crate::Voting::default() {
            self.raw(&[members.voting().policy as u8]);
            members.observers().for_each(|id| self.number(id as i64));
        }
    }

    /// Hashes users and roles. Adds nothing if there have never been any, so that such a state has the same
    /// digest as in releases without authentication.
    fn auth(&mut self, auth: &Auth) {
        if *auth == Auth::default() {
            return;
        }
        self.number(auth.revision() as i64);
        self.raw(&[u8::from(auth.is_enabled())]);
        self.number(auth.users().len() as i64);
        for (name, user) in auth.users() {
            self.bytes(name.as_bytes());
            self.raw(&[u8::from(user.password.is_some())]);
            self.bytes(user.password.as_ref().map_or(&[], |password| &password.0[..]));
            self.number(user.password_revision as i64);
            self.number(user.roles.len() as i64);
            user.roles.iter().for_each(|role| self.bytes(role.as_bytes()));
        }
        for (name, permissions) in auth.roles() {
            self.bytes(name.as_bytes());
            self.number(permissions.len() as i64);
            for permission in permissions {
                self.bytes(&permission.range.key);
                self.bytes(&permission.range.end);
                self.raw(&[permission.kind as u8]);
            }
        }
    }

    fn maintenance(&mut self, maintenance: &Maintenance) {
        for (alarm, automatic) in &maintenance.alarms {
            self.number(alarm.member as i64);
            self.raw(&[u8::from(alarm.kind == AlarmKind::Corrupt), u8::from(*automatic)]);
        }
        self.bytes(maintenance.downgrade.as_deref().unwrap_or_default().as_bytes());
    }

    fn directory(&mut self, directory: &Directory) {
        self.number(i64::from(directory.last_id()));
        for (name, keyspace) in directory.iter() {
            self.bytes(name.as_bytes());
            self.number(i64::from(keyspace.id));
            let DirectoryEntry { founders, replicas, joining, leaving, .. } = keyspace;
            for members in [founders, replicas, joining, leaving].into_iter().chain(&keyspace.earlier) {
                members.iter().for_each(|member| self.number(*member as i64));
            }
            self.number(i64::from(keyspace.write_quorum));
            self.number(i64::from(keyspace.settings.port));
            self.number(keyspace.settings.quota_bytes as i64);
            self.number(i64::from(keyspace.settings.replicas));
            self.number(i64::from(keyspace.settings.writes_per_second));
            if keyspace.generation > 0 {
                self.number(keyspace.generation as i64);
            }
        }
        for (member, settings) in directory.nodes() {
            self.number(*member as i64);
            self.bytes(settings.zone.as_bytes());
            self.raw(&[u8::from(settings.is_drained)]);
        }
        if let Some(id) = directory.store_id() {
            self.number(id as i64);
        }
        if let Some(replicas) = directory.chosen_replicas() {
            self.number(i64::from(replicas));
        }
        if directory.has_closed_keyspaces() {
            self.raw(&[1]);
        }
        if directory.has_open_keyspaces() {
            self.raw(&[2]);
        }
        directory.recovery().lost.iter().for_each(|member| self.number(*member as i64));
        for (id, rebuild) in &directory.recovery().rebuilds {
            [u64::from(*id), rebuild.member, rebuild.index].into_iter().for_each(|it| self.number(it as i64));
        }
        for (id, cache) in &directory.caches().settings {
            self.number(i64::from(*id));
            self.number(i64::from(cache.copies));
            self.raw(&[u8::from(cache.is_volatile), u8::from(cache.is_complete)]);
        }
        for (member, bytes) in &directory.caches().memory {
            self.number(*member as i64);
            self.number(*bytes as i64);
        }
        self.unless_default(directory.lineage());
        self.unless_default(&directory.has_automatic_replicas());
        self.unless_default(directory.sharding());
        directory.pins().iter().for_each(|id| self.number(i64::from(*id)));
        self.unless_default(directory.balancing());
        self.unless_default(directory.outdated());
        self.unless_default(&directory.administration());
        self.unless_default(directory.trash());
        self.unless_default(directory.trust());
        self.unless_default(directory.erasure());
    }

    /// Adds a part of the state that is in use. A state without it has the same digest as in earlier
    /// releases.
    fn unless_default<T: Default + Encode + PartialEq>(&mut self, part: &T) {
        if *part != T::default() {
            self.bytes(&Writer::whole(part));
        }
    }

    fn record(&mut self, revision: Revision, record: &Record) {
        self.number(revision.main);
        self.number(revision.sub);
        self.bytes(record.key());
        match record {
            Record::Put(kv) => {
                self.number(kv.create_revision);
                self.number(kv.version);
                self.number(kv.lease);
                self.bytes(&kv.value);
            }
            Record::Tombstone { .. } => self.number(-1),
        }
    }
}
