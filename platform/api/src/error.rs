//! All errors that a client can get, with their codes and texts.
//!
//! etcd has many more errors than gRPC's seventeen codes, so its clients tell errors apart by their *text*.
//! The Go client and Patroni compare whole strings; other clients search for a substring. So the texts below
//! are part of the protocol, exactly as in etcd (`docs/etcd/reference.md`, Errors).
//!
//! Two codes look like mistakes: `too many requests` and `not enough started members` arrive as `Unknown`.
//! They are kept, because that is what etcd sends. etcd's table of errors lists other codes for these two,
//! but its server does not use those codes.
//!
//! **Did the state change, and may the caller retry?** A call that fails with any error of this module has
//! not changed the state. Timeouts are the exception: a write that timed out, or whose caller gave up, may
//! still be committed later; see [`ApiError::is_ambiguous`]. Clients retry reads on `Unavailable`
//! automatically. So a write may fail with that code only if nothing was done, or if the error's text is that
//! of a timeout.
//!
//! Source: etcd's `rpctypes` as of 3.7.

use std::fmt;

use tonic::{Code, Status};

/// Defines `ApiError` from one table, so that every variant has a gRPC status code and a message.
macro_rules! errors {
    ($($(#[$doc:meta])* $name:ident: $code:ident, $text:literal;)*) => {
        /// An error for clients.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ApiError {
            $($(#[$doc])* $name,)*
        }

        impl ApiError {
            pub const ALL: &'static [ApiError] = &[$(ApiError::$name),*];

            /// Returns the gRPC status code with which this error is sent.
            pub const fn code(self) -> Code {
                match self { $(ApiError::$name => Code::$code),* }
            }

            pub const fn text(self) -> &'static str {
                match self { $(ApiError::$name => $text),* }
            }
        }
    };
}

errors! {
    // Keys, values and transactions.
    EmptyKey: InvalidArgument, "etcdserver: key is not provided";
    /// A put has `ignore_value` or `ignore_lease` but its key does not exist, or a
    /// transaction contains an empty operation.
    KeyNotFound: InvalidArgument, "etcdserver: key not found";
    /// A put sets `ignore_value`, but also gives a value.
    ValueProvided: InvalidArgument, "etcdserver: value is provided";
    /// A put sets `ignore_lease`, but also gives a lease.
    LeaseProvided: InvalidArgument, "etcdserver: lease is provided";
    /// A transaction has more operations than the member allows.
    TooManyOps: InvalidArgument, "etcdserver: too many operations in txn request";
    /// A transaction changes a key twice.
    DuplicateKey: InvalidArgument, "etcdserver: duplicate key given in txn request";
    /// The value of the gRPC metadata `client-api-version` is not valid text.
    InvalidClientApiVersion: InvalidArgument, "etcdserver: invalid client api version";
    /// The request has an unknown sort order or sort target.
    InvalidSortOption: InvalidArgument, "etcdserver: invalid sort option";
    InvalidCompare: InvalidArgument,
        "quorate: a comparison has an unknown result or target, or the operand of another target";
    /// The write, encoded, is larger than `--max-request-bytes`.
    RequestTooLarge: InvalidArgument, "etcdserver: request is too large";
    Compacted: OutOfRange, "etcdserver: mvcc: required revision has been compacted";
    FutureRevision: OutOfRange, "etcdserver: mvcc: required revision is a future revision";
    /// The quota is used up (etcd's alarm NOSPACE).
    NoSpace: ResourceExhausted, "etcdserver: mvcc: database space exceeded";
    /// The queue of proposals is full: nothing was done, try again later. etcd, too, sends
    /// this error with the code `Unknown`.
    TooManyRequests: Unknown, "etcdserver: too many requests";
    /// The client, or its keyspace, holds its whole share of the member's memory.
    NoMemory: ResourceExhausted,
        "quorate: too many or too large calls are in progress for the member's --memory-limit: try again";
    IndexFull: ResourceExhausted,
        "quorate: the index is full: delete and compact keys, revoke leases, or raise --index-memory";
    ResponseTooLarge: ResourceExhausted,
        "quorate: the response is too large for the member's --memory-limit: ask for fewer keys at a time";
    /// etcd's clients open the stream again, and resume after their last event.
    WatchNotRead: Unavailable,
        "quorate: the watch stream was not read while the member was near its --memory-limit";
    /// The handler has panicked. A write may have been proposed before that.
    Panicked: Internal, "quorate: the request has failed because of a bug: see the member's log";

    // Leases and watches.
    LeaseNotFound: NotFound, "etcdserver: requested lease not found";
    /// The lease id is taken.
    LeaseExists: FailedPrecondition, "etcdserver: lease already exists";
    /// The time to live exceeds the maximum.
    LeaseTtlTooLarge: OutOfRange, "etcdserver: too large lease TTL";
    /// The client ended the watch stream.
    WatchCanceled: Cancelled, "etcdserver: watch canceled";

    // Members.
    /// The member's id is taken.
    MemberExists: FailedPrecondition, "etcdserver: member ID already exist";
    /// A peer URL is in use by another member.
    PeerUrlExists: FailedPrecondition, "etcdserver: Peer URLs already exists";
    /// The change would leave no quorum of started members. etcd, too, sends this with the code `Unknown`.
    NotEnoughStarted: Unknown, "etcdserver: re-configuration failed due to not enough started members";
    /// The peer URLs given are malformed, or there is none.
    BadMemberUrls: InvalidArgument, "etcdserver: given member URLs are invalid";
    MemberNotFound: NotFound, "etcdserver: member not found";
    /// The member to be promoted is already a voter.
    NotLearner: FailedPrecondition, "etcdserver: can only promote a learner member";
    /// The learner is too far behind to be promoted.
    LearnerNotReady: FailedPrecondition,
        "etcdserver: can only promote a learner member which is in sync with leader";
    /// The cluster already has the maximum number of learners.
    TooManyLearners: FailedPrecondition, "etcdserver: too many learner members in cluster";
    /// The peer belongs to another cluster.
    ClusterIdMismatch: FailedPrecondition, "etcdserver: cluster ID mismatch";
    /// Learners do not serve this kind of request.
    NotSupportedForLearner: FailedPrecondition, "etcdserver: rpc not supported for learner";
    /// The leadership cannot be transferred to the requested member.
    BadLeaderTransferee: FailedPrecondition, "etcdserver: bad leader transferee";
    /// A membership change is refused, because members that it needs cannot be reached.
    UnhealthyCluster: Unavailable, "etcdserver: unhealthy cluster";

    // Users and roles.
    RootUserMissing: FailedPrecondition, "etcdserver: root user does not exist";
    RootRoleMissing: FailedPrecondition, "etcdserver: root user does not have root role";
    UserExists: FailedPrecondition, "etcdserver: user name already exists";
    /// A user's name is empty, or the caller is not authenticated.
    UserNameEmpty: InvalidArgument, "etcdserver: user name is empty";
    UserNotFound: FailedPrecondition, "etcdserver: user name not found";
    RoleExists: FailedPrecondition, "etcdserver: role name already exists";
    RoleNameEmpty: InvalidArgument, "etcdserver: role name is empty";
    RoleNotFound: FailedPrecondition, "etcdserver: role name not found";
    RoleNotGranted: FailedPrecondition, "etcdserver: role is not granted to the user";
    /// A request to grant a permission does not specify the permission.
    PermissionNotGiven: InvalidArgument, "etcdserver: permission not given";
    PermissionNotGranted: FailedPrecondition, "etcdserver: permission is not granted to the role";
    PermissionDenied: PermissionDenied, "etcdserver: permission denied";
    /// The change would break authentication, for example by deleting the user `root`. Or it would grant a
    /// permission that has an unknown type or covers no key.
    InvalidAuthManagement: InvalidArgument, "etcdserver: invalid auth management";
    AuthNotEnabled: FailedPrecondition, "etcdserver: authentication is not enabled";
    AuthFailed: InvalidArgument, "etcdserver: authentication failed, invalid user ID or password";
    /// Users or roles have changed since the caller was identified: authenticate again.
    AuthRevisionOld: InvalidArgument, "etcdserver: revision of auth store is old";
    /// The token is unknown, expired or forged.
    InvalidAuthToken: Unauthenticated, "etcdserver: invalid auth token";
    /// A password was given for a user that has none. etcd, too, sends this error and the
    /// next two with the code `Unknown`.
    PasswordForNoPasswordUser: Unknown,
        "auth: authentication failed, password was given for no password user";
    PasswordTooLong: Unknown, "bcrypt: password length exceeds 72 bytes";
    /// This member has no key to sign tokens with.
    TokenVerifyOnly: Unknown, "auth: token signing attempted with verify-only key";

    // Downgrades.
    /// The target of a downgrade is not a valid version.
    BadDowngradeVersion: InvalidArgument, "etcdserver: wrong downgrade target version format";
    /// A downgrade can only target the previous minor release.
    WrongDowngradeVersion: InvalidArgument, "etcdserver: invalid downgrade target version";
    DowngradeInProgress: FailedPrecondition, "etcdserver: cluster has a downgrade job in progress";
    /// There is no downgrade to cancel.
    NoDowngrade: FailedPrecondition, "etcdserver: no inflight downgrade job";

    // Errors that etcd does not have.
    NeedsLevel4: FailedPrecondition, "quorate: available once all members run release 0.2 or a later one";
    NeedsLevel5: FailedPrecondition, "quorate: available once all members run release 0.3 or a later one";
    NeedsLevel6: FailedPrecondition, "quorate: available once all members run release 0.4 or a later one";
    NeedsLevel7: FailedPrecondition, "quorate: available once all members run release 0.5 or a later one";
    NeedsLevel8: FailedPrecondition, "quorate: available once all members run release 0.6 or a later one";
    BadKeyspaceName: InvalidArgument,
        "quorate: a keyspace's name has lower-case letters, digits, and hyphens inside";
    KeyspaceExists: AlreadyExists, "quorate: keyspace already exists";
    KeyspaceNotFound: NotFound, "quorate: keyspace not found";
    KeyspaceLoading: FailedPrecondition,
        "quorate: the keyspace is closed until its restore or load has finished";
    KeyspacePortTaken: FailedPrecondition, "quorate: the port belongs to another keyspace";
    NoCacheMemory: ResourceExhausted, "quorate: a member lacks the memory for the cache";
    TooManyKeyspaces: FailedPrecondition, "quorate: too many keyspaces";
    HasApplications: FailedPrecondition,
        "quorate: applications need authentication in all keyspaces: delete them, and empty the trash";
    LockedRoot: FailedPrecondition,
        "quorate: the saved user root has no password: restore into a cluster of `quorate init`";
    ClocksDisagree: Unavailable,
        "quorate: no majority of the members answers with the same time: start them, and synchronize their clocks";
    ClockBehind: FailedPrecondition,
        "quorate: the cluster's time is behind the keyspace's revision, so revisions could be used twice: correct \
         the clocks, or use `quorate restore --bump-revision`";
    ApplicationFull: ResourceExhausted, "quorate: the application is above its quota of bytes";
    ApplicationConnections: ResourceExhausted, "quorate: the application is at its quota of connections";
    LastReplica: FailedPrecondition, "quorate: the member has the only replica of a keyspace";
    KeyspaceUnreachable: Unavailable, "quorate: no member that has the keyspace can be reached";
    /// Ends a watch stream whose watchers must be authorized again, because one may have lost its right.
    RightsChanged: Unavailable,
        "quorate: a right was withdrawn, or the keyspace now requires other users: watch again";
    OtherKeyspacesPort: InvalidArgument,
        "quorate: this port serves another keyspace than the request names: use the cluster's client port, usually 2379";
    NeedsAdminToken: PermissionDenied,
        "quorate: this can reach data that has a login, so it needs the admin token: load admin.env from the member's data directory";
    SignedTokenStays: FailedPrecondition, "quorate: a signed token is valid until it expires";
    NotEmpty: FailedPrecondition,
        "quorate: a snapshot is loaded into a keyspace that has never been written, and this one has been";
    /// Loading a snapshot failed: some of its key changes are missing, or two loads ran at the same time.
    LoadInterrupted: Aborted, "quorate: another load has begun, or the snapshot is damaged: load it again";
    /// The request concerns the whole cluster, but was sent to a keyspace other than the default one.
    OnlyDefaultKeyspace: FailedPrecondition, "quorate: only the default keyspace serves this";

    // The member and the cluster as a whole.
    /// This member has no leader.
    NoLeader: Unavailable, "etcdserver: no leader";
    /// This member has dropped out, and has not begun the request. After this text, unlike after `NoLeader`,
    /// etcd's Go client repeats even a write at its next endpoint (`isSafeRetryMutableRPC`).
    DroppedOut: Unavailable, "there is no connection available";
    /// Only the leader can do this.
    NotLeader: FailedPrecondition, "etcdserver: not leader";
    /// The leader changed while a linearizable read was waiting for it to confirm its commit index.
    LeaderChanged: Unavailable, "etcdserver: leader changed";
    /// The member does not know the cluster's version yet.
    NotCapable: FailedPrecondition, "etcdserver: not capable";
    /// The member is stopping.
    Stopped: Unavailable, "etcdserver: server stopped";
    /// No answer within the request timeout; a write may still be committed.
    Timeout: Unavailable, "etcdserver: request timed out";
    /// Like [`Timeout`](Self::Timeout), but the leader was lost shortly before.
    TimeoutLeaderFailure: Unavailable,
        "etcdserver: request timed out, possibly due to previous leader failure";
    /// Like [`Timeout`](Self::Timeout), but the member is cut off from the others.
    TimeoutConnectionLost: Unavailable,
        "etcdserver: request timed out, possibly due to connection lost";
    /// The entry was committed, or the read's index was confirmed, but this member took too long to apply the
    /// log up to that index.
    TimeoutApply: Unavailable,
        "etcdserver: request timed out, waiting for the applied index took too long";
    /// The members' data differ (etcd's alarm CORRUPT).
    Corrupt: DataLoss, "etcdserver: corrupt cluster";
    /// The caller gave up; a write may still be committed.
    Canceled: Cancelled, "context canceled";
    /// The caller's deadline passed; a write may still be committed.
    DeadlineExceeded: DeadlineExceeded, "context deadline exceeded";
}

impl ApiError {
    /// Returns true if a write with this error may have been executed, or may yet be.
    pub const fn is_ambiguous(self) -> bool {
        matches!(
            self,
            ApiError::Timeout
                | ApiError::TimeoutLeaderFailure
                | ApiError::TimeoutConnectionLost
                | ApiError::TimeoutApply
                | ApiError::Panicked
                | ApiError::Canceled
                | ApiError::DeadlineExceeded
        )
    }

    pub fn status(self) -> Status {
        Status::new(self.code(), self.text())
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl std::error::Error for ApiError {}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Status {
        error.status()
    }
}

impl From<quorate_kv::Error> for ApiError {
    fn from(error: quorate_kv::Error) -> ApiError {
        use quorate_kv::Error;
        match error {
            Error::EmptyKey => ApiError::EmptyKey,
            Error::KeyNotFound => ApiError::KeyNotFound,
            Error::ValueProvided => ApiError::ValueProvided,
            Error::LeaseProvided => ApiError::LeaseProvided,
            Error::TooManyOps => ApiError::TooManyOps,
            Error::DuplicateKey => ApiError::DuplicateKey,
            Error::Compacted => ApiError::Compacted,
            Error::FutureRevision => ApiError::FutureRevision,
            Error::LeaseNotFound => ApiError::LeaseNotFound,
            Error::LeaseExists => ApiError::LeaseExists,
            Error::LeaseTtlTooLarge => ApiError::LeaseTtlTooLarge,
            Error::InvalidSort => ApiError::InvalidSortOption,
            Error::InvalidCompare => ApiError::InvalidCompare,
            Error::MemberNotFound => ApiError::MemberNotFound,
            Error::MemberExists => ApiError::MemberExists,
            Error::BadMemberUrls => ApiError::BadMemberUrls,
            Error::PeerUrlExists => ApiError::PeerUrlExists,
            Error::TooManyLearners => ApiError::TooManyLearners,
            Error::MemberNotLearner => ApiError::NotLearner,
            Error::NotEnoughStarted => ApiError::NotEnoughStarted,
            Error::RootUserMissing => ApiError::RootUserMissing,
            Error::RootRoleMissing => ApiError::RootRoleMissing,
            Error::UserExists => ApiError::UserExists,
            Error::UserNameEmpty => ApiError::UserNameEmpty,
            Error::UserNotFound => ApiError::UserNotFound,
            Error::RoleExists => ApiError::RoleExists,
            Error::RoleNameEmpty => ApiError::RoleNameEmpty,
            Error::RoleNotFound => ApiError::RoleNotFound,
            Error::RoleNotGranted => ApiError::RoleNotGranted,
            Error::PermissionNotGranted => ApiError::PermissionNotGranted,
            Error::PermissionDenied => ApiError::PermissionDenied,
            Error::InvalidAuthManagement => ApiError::InvalidAuthManagement,
            Error::AuthNotEnabled => ApiError::AuthNotEnabled,
            Error::AuthFailed => ApiError::AuthFailed,
            Error::AuthRevisionOld => ApiError::AuthRevisionOld,
            Error::BadKeyspaceName => ApiError::BadKeyspaceName,
            Error::KeyspaceExists => ApiError::KeyspaceExists,
            Error::KeyspaceNotFound => ApiError::KeyspaceNotFound,
            Error::KeyspacePortTaken => ApiError::KeyspacePortTaken,
            Error::NoCacheMemory => ApiError::NoCacheMemory,
            Error::TooManyKeyspaces => ApiError::TooManyKeyspaces,
            Error::LastReplica => ApiError::LastReplica,
            // The calls that change applications report the other refusals themselves.
            Error::Application(_) => ApiError::HasApplications,
            Error::NotEmpty => ApiError::NotEmpty,
            Error::LoadInterrupted => ApiError::LoadInterrupted,
            Error::Corrupt => ApiError::Corrupt,
        }
    }
}

#[cfg(test)]
mod tests;
