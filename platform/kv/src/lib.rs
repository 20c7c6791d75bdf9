//! etcd's multi-version store as a pure value.
//!
//! [`State`] is the state machine: it applies the [`Command`]s of a replicated log and serves reads. It keeps
//! its records in a [`Storage`]. It has no clock, threads or randomness, so members that apply the same log
//! have identical states.
//!
//! [`Hub`] distributes changes to watchers. It is a separate value, so that serving watchers does not delay
//! the application of commands.
//!
//! Requests and responses mirror etcd's, but are plain Rust types. `quorate-api` converts them to and from
//! protobuf.
//!
//! ```
//! use quorate_kv::{Command, KeyRange, MemoryStorage, Put, Range, State};
//!
//! let mut state = State::restore(MemoryStorage::default());
//! let put = |value: &str| Command::Put(Put { key: "x".into(), value: value.to_owned().into(), ..Put::default() });
//! // The index of the command's entry in the log, and the ballot under which that was accepted.
//! let first = state.apply(1, (1, 1), &put("1")).revision;
//! state.apply(2, (1, 1), &put("2"));
//!
//! let range = KeyRange { key: "x".into(), ..KeyRange::default() };
//! let now = state.range(&Range { range: range.clone(), ..Range::default() })?;
//! let then = state.range(&Range { range, revision: first, ..Range::default() })?;
//! assert_eq!((&now.kvs[0].value[..], &then.kvs[0].value[..]), (&b"2"[..], &b"1"[..]));
//! # Ok::<(), quorate_kv::Error>(())
//! ```
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod application;
mod auth;
mod checksum;
mod command;
mod crc;
mod error;
mod event_log;
mod index;
mod layout;
mod load;
mod maintenance;
mod members;
mod memory;
mod meter;
mod outcome;
mod record;
mod span;
mod state;
mod storage;
mod tree;
mod validate;
mod versions;
mod watch;

pub use auth::{Access, Auth, AuthChange, Permission, PermissionKind, Principal, ROOT, Secret, User};
pub use checksum::Checksum;
pub use command::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, KeyRange, MemberChange, Op, Publish, Put,
    Range, SortOrder, SortTarget, Txn,
};
pub use crc::crc32c;
pub use error::Error;
pub use event_log::{ClusterEvent, EventLog};
pub use layout::MAX_TXN_DEPTH;
pub use load::{Load, Loaded};
pub use maintenance::{Alarm, AlarmChange, AlarmKind, Maintenance};
pub use members::{Member, Members, VoterPolicy, Voting};
pub use memory::MemoryStorage;
pub use meter::{Meter, unmetered};
pub use outcome::{Applied, OpOutcome, OpResult, Outcome, RangeOutcome, TxnOutcome};
pub use quorate_directory::trust;
pub use quorate_directory::{
    Administration, Balancing, BalancingChange, CacheSettings, Caches, DEFAULT_KEYSPACE, Deletion, Directory,
    DirectoryChange, DirectoryEntry, GroupKind, GroupSettings, Move, NodeSettings, Placement, Rebuild,
    Recovery, TrashChange, Trashed, is_system_group, levels, original_name,
};
pub use quorate_directory::{
    BLIND_REVISION_STEP, Lineage, LineageChange, revision_after_loss, revision_by_clock,
};
pub use quorate_directory::{
    CacheOptions, CacheSpec, MAX_CACHE_SHARDS, MigrationStep, SLOT_COUNT, ShardMap, Sharding, ShardingChange,
    SlotMigration, SlotRange,
};
pub use quorate_directory::{Code, CodedVolume, Erasure, ErasureChange, Misfit};
pub use record::{Event, KeyValue, LeaseId, Record, Revision};
pub use state::{
    HashKv, HashingKv, History, LeaseView, MAX_TTL, Position, PreparedIndex, State, clamp_ttl,
    txn_is_read_only,
};
pub use storage::{Meta, PageStore, PageVersion, Size, Storage, StoredPage, VisitHead};
pub use validate::{
    validate, validate_delete_range, validate_member_change, validate_put, validate_range, validate_txn,
};
pub use watch::{
    CancelReason, Hub, HubOptions, NO_WATCHER, StreamId, WatchCreate, WatchEvent, WatchMessage, WatcherKey,
};

#[deprecated(since = "0.4.0", note = "renamed to `DirectoryEntry`")]
pub type Keyspace = DirectoryEntry;
#[deprecated(since = "0.4.0", note = "renamed to `GroupSettings`")]
pub type KeyspaceSettings = GroupSettings;
#[deprecated(since = "0.4.0", note = "renamed to `Placement`")]
pub type Placed = Placement;
/// Deprecated since 0.4.0: renamed to [`DirectoryChange`]. This is a re-export, not a type alias, because
/// variants cannot be imported through an alias.
pub use DirectoryChange as KeyspaceChange;
