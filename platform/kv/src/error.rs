//! The state machine's errors. A command that fails with one of them leaves the state unchanged.

use core::fmt;

/// An error of the state machine. The messages sent to clients, which must match etcd's, are in
/// `quorate-api`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    EmptyKey,
    /// A put sets `ignore_value` or `ignore_lease` for a missing key, or a transaction has an `Op::Empty`.
    KeyNotFound,
    /// A put sets `ignore_value`, but also gives a value.
    ValueProvided,
    /// A put sets `ignore_lease`, but also gives a lease.
    LeaseProvided,
    /// More operations in a transaction than allowed.
    TooManyOps,
    /// A transaction changes the same key twice, in a way that etcd refuses.
    DuplicateKey,
    /// The revision has been compacted.
    Compacted,
    /// The revision has not happened yet.
    FutureRevision,
    LeaseNotFound,
    LeaseExists,
    /// The time to live exceeds [`MAX_TTL`](crate::MAX_TTL).
    LeaseTtlTooLarge,
    /// The sort order or target is unknown.
    InvalidSort,
    /// A comparison has an unknown operator or target, or the operand of another target.
    InvalidCompare,
    /// No such member, or it was removed.
    MemberNotFound,
    MemberExists,
    /// The list of peer URLs is empty, or one of the URLs is empty.
    BadMemberUrls,
    /// Another member already uses this peer URL.
    PeerUrlExists,
    /// The maximum number of learners is reached.
    TooManyLearners,
    /// The member to be promoted is not a learner.
    MemberNotLearner,
    /// The change would leave no quorum of started voters.
    NotEnoughStarted,
    /// Authentication cannot be turned on, because the user `root` does not exist.
    RootUserMissing,
    /// Authentication cannot be turned on, because the user `root` lacks the role `root`.
    RootRoleMissing,
    UserExists,
    /// The user's name is empty, or the caller is not authenticated.
    UserNameEmpty,
    UserNotFound,
    RoleExists,
    RoleNameEmpty,
    RoleNotFound,
    RoleNotGranted,
    PermissionNotGranted,
    PermissionDenied,
    /// The change would delete the user or the role `root`, or take that role from that user, while
    /// authentication is on. Or it would grant a permission that covers no key.
    InvalidAuthManagement,
    AuthNotEnabled,
    /// No such user, or a wrong password.
    AuthFailed,
    /// Users or roles have changed since the caller was identified.
    AuthRevisionOld,
    /// The keyspace's name is not a valid DNS label.
    BadKeyspaceName,
    KeyspaceExists,
    KeyspaceNotFound,
    /// Another keyspace already uses this port.
    KeyspacePortTaken,
    NoCacheMemory,
    TooManyKeyspaces,
    /// The change would take away the only complete replica of a group or volume, or leave no member that may
    /// hold replicas.
    LastReplica,
    /// A snapshot cannot be loaded, because the store has already been written to.
    NotEmpty,
    /// The records do not continue the snapshot that is being loaded: another load has begun, or the
    /// snapshot is malformed.
    LoadInterrupted,
    /// The alarm `CORRUPT` forbids the command.
    Corrupt,
    Application(crate::application::Refusal),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Error::EmptyKey => "the key is empty",
            Error::KeyNotFound => "the key does not exist",
            Error::ValueProvided => "a value was given together with ignore_value",
            Error::LeaseProvided => "a lease was given together with ignore_lease",
            Error::TooManyOps => "the transaction has too many operations",
            Error::DuplicateKey => "the transaction changes a key twice",
            Error::Compacted => "the revision has been compacted",
            Error::FutureRevision => "the revision is in the future",
            Error::LeaseNotFound => "the lease does not exist",
            Error::LeaseExists => "the lease already exists",
            Error::LeaseTtlTooLarge => "the lease's time to live is too large",
            Error::InvalidSort => "the sort order or target is unknown",
            Error::InvalidCompare => "the comparison is invalid",
            Error::MemberNotFound => "the member does not exist (any more)",
            Error::MemberExists => "the member's id is taken",
            Error::BadMemberUrls => "a member needs peer URLs",
            Error::PeerUrlExists => "another member has this peer URL",
            Error::TooManyLearners => "there are as many learners as allowed",
            Error::MemberNotLearner => "the member is not a learner",
            Error::NotEnoughStarted => "the change would leave no quorum of started voters",
            Error::RootUserMissing => "there is no user root",
            Error::RootRoleMissing => "the user root does not have the role root",
            Error::UserExists => "the user already exists",
            Error::UserNameEmpty => "the user's name is empty",
            Error::UserNotFound => "the user does not exist",
            Error::RoleExists => "the role already exists",
            Error::RoleNameEmpty => "the role's name is empty",
            Error::RoleNotFound => "the role does not exist",
            Error::RoleNotGranted => "the user does not have the role",
            Error::PermissionNotGranted => "the role does not have the permission",
            Error::PermissionDenied => "the permission is missing",
            Error::InvalidAuthManagement => {
                "authentication would stop working, or the permission covers no key"
            }
            Error::AuthNotEnabled => "authentication is not enabled",
            Error::AuthFailed => "there is no such user, or the password is wrong",
            Error::AuthRevisionOld => "users or roles have changed since the caller was identified",
            Error::BadKeyspaceName => "a keyspace's name is a label of a host name",
            Error::KeyspaceExists => "the keyspace already exists",
            Error::KeyspaceNotFound => "the keyspace does not exist",
            Error::KeyspacePortTaken => "another keyspace has the port",
            Error::NoCacheMemory => "a member lacks the memory for the cache",
            Error::TooManyKeyspaces => "there are as many keyspaces as allowed",
            Error::LastReplica => "the member has the only replica of a keyspace",
            Error::NotEmpty => "the store has been written",
            Error::LoadInterrupted => "these are not the next records of the load",
            Error::Corrupt => "the alarm CORRUPT is raised",
            Error::Application(refusal) => refusal.text(),
        })
    }
}

impl core::error::Error for Error {}

impl From<quorate_directory::Error> for Error {
    fn from(error: quorate_directory::Error) -> Self {
        use quorate_directory::Error as Refusal;
        match error {
            Refusal::BadName => Error::BadKeyspaceName,
            Refusal::Exists => Error::KeyspaceExists,
            Refusal::NotFound => Error::KeyspaceNotFound,
            Refusal::PortTaken => Error::KeyspacePortTaken,
            Refusal::NoCacheMemory => Error::NoCacheMemory,
            Refusal::TooManyEntries => Error::TooManyKeyspaces,
            Refusal::MemberNotFound => Error::MemberNotFound,
            Refusal::LastReplica => Error::LastReplica,
        }
    }
}
