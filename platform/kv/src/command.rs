//! The requests of the state machine.
//!
//! These are the requests of etcd's v3 API without the wire format: the same fields, meaning and defaults
//! (zero and empty). The replicated log contains [`Command`]s; a [`Range`] outside a transaction is a read
//! and never enters the log.
//!
//! Source: etcd's `rpc.proto`, release 3.7; the rules are in `docs/etcd/reference.md`.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::auth::AuthChange;
use crate::event_log::ClusterEvent;
use crate::load::Load;
use crate::maintenance::AlarmChange;
use crate::record::LeaseId;
use quorate_directory::DirectoryChange;

/// A range of keys, in etcd's convention: with an empty `end` the single key, with `end == [0]` every key
/// from `key` on, otherwise the half-open interval `key..end` in unsigned byte order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyRange {
    pub key: Bytes,
    pub end: Bytes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// Sort by key, compared as unsigned bytes.
    #[default]
    Key,
    /// Sort by the number of puts since the key was created.
    Version,
    /// Sort by the revision that created the key.
    Create,
    /// Sort by the revision that last changed the key.
    Mod,
    /// Sort by value, compared as unsigned bytes.
    Value,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// No explicit order: the result ascends by the sort target, which is the key by default.
    #[default]
    None,
    Ascend,
    Descend,
}

/// A read of a range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Range {
    pub range: KeyRange,
    /// The maximum number of records; zero or negative means no limit.
    pub limit: i64,
    /// The revision to read at; zero or negative means the current one.
    pub revision: i64,
    pub sort_order: SortOrder,
    pub sort_target: SortTarget,
    pub keys_only: bool,
    pub count_only: bool,
    /// Omit keys last changed before this revision. Zero means no bound, here and in the next three fields.
    pub min_mod_revision: i64,
    /// Omit keys last changed after this revision.
    pub max_mod_revision: i64,
    /// Omit keys created before this revision.
    pub min_create_revision: i64,
    /// Omit keys created after this revision.
    pub max_create_revision: i64,
    /// If true, the host may serve the read from its own replica, without asking a quorum. The state machine
    /// ignores this flag.
    pub serializable: bool,
}

/// A write of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key, never empty.
    pub key: Bytes,
    pub value: Bytes,
    /// The lease to attach the key to; zero detaches it.
    pub lease: LeaseId,
    /// If true, the response includes the key's previous record.
    pub prev_kv: bool,
    /// Keep the present value; the key must exist.
    pub ignore_value: bool,
    /// Keep the present lease; the key must exist.
    pub ignore_lease: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRange {
    pub range: KeyRange,
    /// If true, the response includes the deleted records.
    pub prev_kv: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareResult {
    Equal,
    /// The field is greater than the operand.
    Greater,
    /// The field is less than the operand.
    Less,
    /// The field differs from the operand.
    NotEqual,
    /// An unknown operator number. The condition holds for every record, as in etcd.
    Unknown,
}

/// The field of a key that a comparison examines, with the operand to which the field is compared.
///
/// etcd's message names the field and gives the operand separately. The two can disagree, for example if the
/// field is the version and the operand is a value. The operand then counts as zero or empty. That rule is
/// applied when the request is decoded, so this type can hold the field and its operand in one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompareTarget {
    /// The number of puts since the key was created; 0 for a missing key.
    Version(i64),
    /// The revision that created the key; 0 for a missing key.
    Create(i64),
    /// The revision that last changed the key; 0 for a missing key.
    Mod(i64),
    /// The value. A condition on the value of a missing key never holds.
    Value(Bytes),
    /// The attached lease; 0 for none or a missing key.
    Lease(LeaseId),
    /// A field that this release does not know. The comparison behaves as if field and operand were equal.
    Unknown,
}

/// One condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The keys to compare. All records in the range must satisfy the condition.
    pub range: KeyRange,
    pub result: CompareResult,
    pub target: CompareTarget,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Range(Range),
    Put(Put),
    DeleteRange(DeleteRange),
    /// A nested transaction. Its conditions see the state as it was before the outermost transaction began.
    Txn(Txn),
    /// An operation in which the client has set no request. Validation refuses it.
    Empty,
}

/// Runs `success` if all of `compare` hold, otherwise `failure`, atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// The conditions; an empty list counts as true.
    pub compare: Vec<Compare>,
    /// The operations that run if all conditions hold.
    pub success: Vec<Op>,
    /// The operations that run if any condition does not hold.
    pub failure: Vec<Op>,
}

/// The attributes that a member publishes once it has started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publish {
    pub member: u64,
    pub name: String,
    pub client_urls: Vec<String>,
}

/// A change of the [members table](crate::Members).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    Add {
        /// The new member's id, chosen by the proposer.
        id: u64,
        peer_urls: Vec<String>,
        is_learner: bool,
        /// The maximum number of learners including this one; ignored for voters.
        max_learners: u32,
        /// Refuse to add a voter if the voters that have started would then not form a quorum.
        strict: bool,
    },
    /// Removes a member permanently.
    Remove {
        id: u64,
        /// Refuse if the remaining voters that have started would not form a quorum.
        strict: bool,
    },
    Update {
        id: u64,
        peer_urls: Vec<String>,
    },
    /// Makes a learner a voter. Before this is proposed, the leader checks that the learner has caught up.
    Promote {
        id: u64,
        /// Refuse if the voters that have started, including this member, would not form a quorum.
        strict: bool,
    },
    /// Replaces a member that lost its disk: the old id is removed, and the new one is a learner with the
    /// same name and peer URLs. This learner is not checked against the maximum number of learners.
    Replace {
        old: u64,
        /// The new id, chosen by the proposer.
        new: u64,
    },
    /// Adds a learner that is promoted as soon as it has caught up. It is not checked against the maximum
    /// number of learners. Requires level 7.
    Join {
        id: u64,
        name: String,
        peer_urls: Vec<String>,
    },
    /// Makes the members `after` the voters, and all other full members observers. Both lists ascend. It is
    /// ignored if the choice is outdated: the voters are no longer `before`, a chosen member has gone, or the
    /// policy now forbids it. Requires level 7.
    Voters {
        before: Vec<u64>,
        after: Vec<u64>,
    },
    /// Requires level 7.
    Policy(crate::VoterPolicy),
}

/// A command in the replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Put(Put),
    DeleteRange(DeleteRange),
    /// A transaction, boxed because it is large and less frequent.
    Txn(Box<Txn>),
    /// Removes history below a revision.
    Compact {
        revision: i64,
    },
    /// If the revision is less than `below`, raises it to `to` and compacts all earlier ones. It needs no
    /// level: below level 8, only the founders of a restored cluster propose it, and only if no member
    /// of an earlier release answers.
    SkipRevisions {
        below: i64,
        to: i64,
    },
    /// Creates a lease. The id (never 0) and the time to live have been determined before the proposal.
    LeaseGrant {
        id: LeaseId,
        /// The granted time to live in seconds.
        ttl: i64,
    },
    /// Revokes a lease and deletes its keys. The leader also uses it to expire a lease.
    LeaseRevoke {
        id: LeaseId,
    },
    Publish(Publish),
    Member(MemberChange),
    /// A change of users and roles, boxed because it is large and rare.
    Auth(Box<AuthChange>),
    Alarm(AlarmChange),
    /// Begins a downgrade to this release version. `None` ends the downgrade in progress.
    Downgrade(Option<String>),
    /// A change of the directory. It occurs only in the first group.
    Keyspace(DirectoryChange),
    /// Raises the cluster's level: after this entry, members may write data that releases below this level
    /// cannot read. In another group than the first, it marks where that level's rules begin in its log.
    Level(u32),
    /// A step of loading a snapshot, boxed because it is large and rare.
    Load(Box<Load>),
    /// Appends to the event log. It occurs only in the first group.
    Events(Vec<ClusterEvent>),
}

impl Command {
    /// Returns the lowest cluster level at which members can read the command.
    pub fn level(&self) -> u32 {
        match self {
            Command::Level(level) => *level,
            Command::Load(_) => 4,
            Command::Auth(change) if matches!(**change, AuthChange::LogOut { .. }) => crate::levels::LOGOUT,
            Command::Keyspace(DirectoryChange::Lineage(_) | DirectoryChange::AutomaticReplicas(_)) => {
                crate::levels::LINEAGE
            }
            Command::Keyspace(DirectoryChange::Outdated { .. } | DirectoryChange::UpToDate { .. }) => {
                crate::levels::OUTDATED_MEMBERS
            }
            Command::Member(MemberChange::Voters { .. } | MemberChange::Policy(_)) => {
                crate::levels::OBSERVERS
            }
            Command::Keyspace(DirectoryChange::Trust(_)) => crate::levels::TRUST,
            Command::Keyspace(DirectoryChange::CreateAll { kind, .. }) => kind.level().max(5),
            Command::Keyspace(DirectoryChange::CreateGroup { kind, .. }) => kind.level().max(6),
            Command::Keyspace(DirectoryChange::SettleMoves(_) | DirectoryChange::Remove { .. }) => 5,
            Command::Keyspace(
                DirectoryChange::IdentifyStore { .. }
                | DirectoryChange::DefaultReplicas(_)
                | DirectoryChange::CloseKeyspaces(_)
                | DirectoryChange::SetReplicas { .. }
                | DirectoryChange::CreateCache { .. }
                | DirectoryChange::SetCache { .. }
                | DirectoryChange::CacheMemory { .. }
                | DirectoryChange::Recover(_),
            ) => 6,
            Command::Keyspace(
                DirectoryChange::Zone { .. }
                | DirectoryChange::Pin(_)
                | DirectoryChange::Unpin(_)
                | DirectoryChange::Balancing(_)
                | DirectoryChange::Sharding(_)
                | DirectoryChange::Sources { .. }
                | DirectoryChange::Trash(_)
                | DirectoryChange::Erasure(_)
                | DirectoryChange::Initialized
                | DirectoryChange::SetGroup { .. }
                | DirectoryChange::BackedUp { .. },
            )
            | Command::Member(MemberChange::Join { .. })
            | Command::Events(_) => 7,
            Command::Auth(change) if change.needs_level_7() => 7,
            Command::Auth(change) if change.grants_acl() => crate::levels::KAFKA_ACLS,
            _ => 3,
        }
    }
}
