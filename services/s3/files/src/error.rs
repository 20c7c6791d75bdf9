//! The errors of requests to the object store.

use core::fmt;

use quorate_protocol::layout;

use crate::limits::{MAX_COMMAND_BYTES, MAX_OPERATIONS, MAX_RENAMED};

/// The error of a request. After an error nothing has changed, except perhaps after
/// [`Error::OutcomeUnknown`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    NoSuchBucket,
    BucketExists,
    BucketNotEmpty,
    TooManyBuckets,
    /// A member that would hold the new bucket lacks file descriptors (or, for `NoThreads`, threads).
    NoDescriptors,
    NoThreads,
    NoSuchKey,
    NoSuchVersion,
    NoSuchUpload,
    /// A part of a multipart upload was not uploaded, or has another ETag.
    InvalidPart,
    PreconditionFailed,
    /// A rename's source and destination are the same, or one folder contains the other.
    Overlap,
    /// A key would be empty, or longer than 1,024 bytes.
    InvalidKey,
    TooLarge,
    /// Either the source of a copy is gone, or the upload stalled for two sweeps of the bucket, so that its
    /// blocks may have been removed. The upload can be retried.
    UploadExpired,
    Full,
    /// No replica could return the block.
    Unreadable,
    /// Too few members answer.
    Unavailable,
    Overloaded,
    /// The answer was lost. The change may have been made, or may still be made later.
    OutcomeUnknown,
    NotAllUpgraded,
    /// The member that was asked has no such replica or block. This error is sent only between members.
    NotHere,
    /// A record in a bucket's state cannot be decoded.
    Damaged,
    /// A member cannot be removed, because the members that stay have not confirmed that they
    /// have copies of its blocks.
    Unconfirmed,
    /// The type of a response does not match its request.
    UnexpectedResponse,
    /// The bucket is being restored from a backup.
    Restoring,
    /// A backup's hold has expired. A hold keeps sweeps from removing the blobs of the revision being saved.
    HoldExpired,
    /// A retention or a legal hold protects the version.
    Locked,
    /// The bucket has no object lock configuration.
    NoLock,
    LockNeedsVersioning,
    QuotaExceeded,
    /// The idempotency [token](crate::Token) has already been used for a request with other parameters.
    TokenReused,
    /// The command may not change the document or attribute of this name.
    ReservedName,
    /// The bucket's index has all the memory that it can get. Members send this from level 7 on.
    IndexFull,
    /// See [`quorate_volumes::Error::IndexDamaged`].
    IndexDamaged,
    /// The revision of a listing's earlier pages has been compacted. Members send this from level 8 on.
    ListingExpired,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Error::NoSuchBucket => "there is no such bucket",
            Error::BucketExists => "the bucket exists already",
            Error::BucketNotEmpty => "the bucket has objects or versions: delete them first",
            Error::TooManyBuckets => "the cluster or the application has as many buckets as it can have",
            Error::NoDescriptors => {
                "a member that would hold the bucket is at its limit of open files: raise it (ulimit -n, LimitNOFILE)"
            }
            Error::NoThreads => {
                "a member that would hold the bucket is at its limit of threads: raise it (ulimit -u, TasksMax, \
                 pids.max, vm.max_map_count)"
            }
            Error::NoSuchKey => "there is no such object",
            Error::NoSuchVersion => "there is no such version",
            Error::NoSuchUpload => "there is no such upload: it may have been completed or aborted",
            Error::InvalidPart => "a part was not uploaded, or has another ETag",
            Error::PreconditionFailed => "a condition does not hold",
            Error::Overlap => "source and destination are the same, or one is inside the other",
            Error::InvalidKey => "a key must have 1 to 1024 bytes",
            Error::TooLarge => {
                let mebibytes = MAX_COMMAND_BYTES >> 20;
                return write!(
                    f,
                    "one change takes at most {MAX_OPERATIONS} operations in {mebibytes} MiB, and renames at most \
                     {MAX_RENAMED} objects: divide it"
                );
            }
            Error::Restoring => {
                "the bucket is being restored: let `quorate restore` finish, repeat it, or delete the bucket"
            }
            Error::HoldExpired => "the revision that was being saved is no longer kept: repeat the backup",
            Error::ListingExpired => "the bucket no longer has the moment that the listing shows: list it again",
            Error::Locked => "the version is protected by object lock",
            Error::NoLock => "object lock is not enabled for the bucket",
            Error::LockNeedsVersioning => "a bucket with object lock must have versioning enabled",
            Error::QuotaExceeded => {
                "the bucket would exceed its quota, or its application's: delete versions and uploads, or raise the quota"
            }
            Error::TokenReused => "the client token has been used for a request with other parameters",
            Error::ReservedName => "the name of the document or attribute is reserved",
            Error::IndexFull => {
                "the bucket has too many objects, versions and uploads for a member's --index-memory"
            }
            Error::Damaged => "a record of the bucket cannot be decoded",
            Error::UploadExpired
            | Error::Full
            | Error::Unreadable
            | Error::Unavailable
            | Error::NotHere
            | Error::Overloaded
            | Error::OutcomeUnknown
            | Error::NotAllUpgraded
            | Error::Unconfirmed
            | Error::IndexDamaged
            | Error::UnexpectedResponse => return quorate_volumes::Error::from(*self).fmt(f),
        })
    }
}

impl core::error::Error for Error {}

impl From<quorate_volumes::Error> for Error {
    fn from(error: quorate_volumes::Error) -> Self {
        match error {
            quorate_volumes::Error::NoSuchOwner => Error::NoSuchBucket,
            quorate_volumes::Error::NameTaken => Error::BucketExists,
            quorate_volumes::Error::TooManyGroups => Error::TooManyBuckets,
            quorate_volumes::Error::NoDescriptors => Error::NoDescriptors,
            quorate_volumes::Error::NoThreads => Error::NoThreads,
            quorate_volumes::Error::TooLarge => Error::TooLarge,
            quorate_volumes::Error::UploadExpired => Error::UploadExpired,
            quorate_volumes::Error::Full => Error::Full,
            quorate_volumes::Error::Unreadable => Error::Unreadable,
            quorate_volumes::Error::Unavailable => Error::Unavailable,
            quorate_volumes::Error::Overloaded => Error::Overloaded,
            quorate_volumes::Error::OutcomeUnknown => Error::OutcomeUnknown,
            quorate_volumes::Error::NotAllUpgraded => Error::NotAllUpgraded,
            quorate_volumes::Error::NotHere => Error::NotHere,
            quorate_volumes::Error::Damaged => Error::Damaged,
            quorate_volumes::Error::Unconfirmed => Error::Unconfirmed,
            quorate_volumes::Error::IndexDamaged => Error::IndexDamaged,
            quorate_volumes::Error::UnexpectedResponse => Error::UnexpectedResponse,
        }
    }
}

/// Converts to the error type of `quorate_volumes`. That crate never asks about objects, so errors about
/// objects become `UnexpectedResponse`.
impl From<Error> for quorate_volumes::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::NoSuchBucket => Self::NoSuchOwner,
            Error::BucketExists => Self::NameTaken,
            Error::TooManyBuckets => Self::TooManyGroups,
            Error::NoDescriptors => Self::NoDescriptors,
            Error::NoThreads => Self::NoThreads,
            Error::TooLarge => Self::TooLarge,
            Error::UploadExpired => Self::UploadExpired,
            Error::Full | Error::IndexFull => Self::Full,
            Error::Unreadable => Self::Unreadable,
            Error::Unavailable => Self::Unavailable,
            Error::Overloaded => Self::Overloaded,
            Error::OutcomeUnknown => Self::OutcomeUnknown,
            Error::NotAllUpgraded => Self::NotAllUpgraded,
            Error::NotHere => Self::NotHere,
            Error::Damaged => Self::Damaged,
            Error::Unconfirmed => Self::Unconfirmed,
            Error::IndexDamaged => Self::IndexDamaged,
            Error::BucketNotEmpty
            | Error::NoSuchKey
            | Error::NoSuchVersion
            | Error::NoSuchUpload
            | Error::InvalidPart
            | Error::PreconditionFailed
            | Error::Overlap
            | Error::InvalidKey
            | Error::Restoring
            | Error::HoldExpired
            | Error::ListingExpired
            | Error::Locked
            | Error::NoLock
            | Error::LockNeedsVersioning
            | Error::QuotaExceeded
            | Error::TokenReused
            | Error::ReservedName
            | Error::UnexpectedResponse => Self::UnexpectedResponse,
        }
    }
}

layout!(enum Error "error: unknown kind" {
    1 => NoSuchBucket,
    2 => BucketExists,
    3 => BucketNotEmpty,
    4 => TooManyBuckets,
    5 => NoSuchKey,
    6 => NoSuchVersion,
    7 => NoSuchUpload,
    8 => InvalidPart,
    9 => PreconditionFailed,
    10 => Overlap,
    11 => InvalidKey,
    12 => TooLarge,
    13 => UploadExpired,
    14 => Full,
    15 => Unreadable,
    16 => Unavailable,
    17 => Overloaded,
    18 => OutcomeUnknown,
    19 => NotAllUpgraded,
    20 => NotHere,
    21 => Damaged,
    22 => NoDescriptors,
    23 => NoThreads,
    25 => Unconfirmed,
    26 => UnexpectedResponse,
    27 => IndexDamaged,
    30 => Restoring,
    31 => HoldExpired,
    40 => Locked,
    41 => NoLock,
    42 => LockNeedsVersioning,
    43 => QuotaExceeded,
    44 => TokenReused,
    45 => ReservedName,
    46 => IndexFull,
    47 => ListingExpired,
});
