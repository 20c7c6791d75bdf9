//! Why a request to the object store has failed.

use core::fmt;

use quorate_protocol::layout;

use crate::limits::{MAX_COMMAND_BYTES, MAX_OPERATIONS, MAX_RENAMED};

/// The error of a request. Nothing has changed, except perhaps after [`Error::OutcomeUnknown`].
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
    /// A part was not uploaded, or has another ETag.
    InvalidPart,
    PreconditionFailed,
    /// Source and destination are the same, or one folder contains the other.
    Overlap,
    /// A key would be empty, or longer than 1,024 bytes.
    InvalidKey,
    TooLarge,
    /// The bucket was swept twice during the upload, or the source of a copy is gone. The upload can be
    /// retried.
    UploadExpired,
    Full,
    /// No replica of a block could deliver it.
    Unreadable,
    /// Too few members answer.
    Unavailable,
    Overloaded,
    /// The answer was lost: the change may have been made, or may still be.
    OutcomeUnknown,
    NotAllUpgraded,
    /// Between members only: the member that was asked has no such replica or block.
    NotHere,
    /// A record cannot be decoded.
    Damaged,
    /// A member is to be removed, and the replicas that stay have not confirmed its blocks.
    Unconfirmed,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Error::NoSuchBucket => "there is no such bucket",
            Error::BucketExists => "the bucket exists already",
            Error::BucketNotEmpty => "the bucket has objects or versions: delete them first",
            Error::TooManyBuckets => "the cluster has as many buckets and keyspaces as it can have",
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
            Error::UploadExpired => "the data were swept before they were committed: send them again",
            Error::Full => "the disks are full: delete objects, or add members",
            Error::Unreadable => "no member that answers has the data: see `quorate files status`",
            Error::Unavailable | Error::NotHere => "too few members answer: try again",
            Error::Overloaded => "too many requests are in progress: try again",
            Error::OutcomeUnknown => "no answer came in time; the change may have been made",
            Error::NotAllUpgraded => "available once all members run release 0.3: see `quorate upgrade`",
            Error::Damaged => "a record of the bucket cannot be decoded",
            Error::Unconfirmed => {
                "the members that stay have not confirmed the blocks of objects that this member has: move them \
                 with `quorate node drain` first, and see `quorate files status`"
            }
        })
    }
}

impl core::error::Error for Error {}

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
});
