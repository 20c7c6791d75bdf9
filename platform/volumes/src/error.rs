//! Why a request to the volumes, or to an owner of blobs, has failed.

use core::fmt;

use quorate_protocol::layout;

/// The error of a request. A failed request has changed nothing, unless the error is
/// [`Error::OutcomeUnknown`], in which case it may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    NoSuchOwner,
    /// The directory has an entry of this kind and name already.
    NameTaken,
    TooManyGroups,
    /// A member that would hold the new group has too few file descriptors (or threads, for `NoThreads`).
    NoDescriptors,
    NoThreads,
    TooLarge,
    /// The owner's epoch rose twice during the upload. The upload can be retried.
    UploadExpired,
    Full,
    /// A block could not be read from any of its replicas.
    Unreadable,
    /// Too few members answer.
    Unavailable,
    Overloaded,
    /// The answer was lost. The change may have been made, or may still be made later.
    OutcomeUnknown,
    NotAllUpgraded,
    /// The member that was asked has no such replica or block. Used only in requests between members.
    NotHere,
    /// A block fails its checksum, or a record in the state of an owner cannot be decoded.
    Damaged,
    /// A member cannot be removed, because the members that stay have not confirmed that they have
    /// copies of its blocks.
    Unconfirmed,
    /// A response has a variant that does not match its request.
    UnexpectedResponse,
    /// A member cannot tell whether it has a block, until it has rebuilt a page of its index, can read its
    /// disks again, or answers again.
    IndexDamaged,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Error::NoSuchOwner => "the group that owns the data does not exist",
            Error::NameTaken => "a group with this name exists already",
            Error::TooManyGroups => "the cluster has as many groups as it can have",
            Error::NoDescriptors => {
                "a member that would hold the group is at its limit of open files: raise it (ulimit -n, LimitNOFILE)"
            }
            Error::NoThreads => {
                "a member that would hold the group is at its limit of threads: raise it (ulimit -u, TasksMax, \
                 pids.max, vm.max_map_count)"
            }
            Error::TooLarge => "the request is too large: divide it",
            Error::UploadExpired => "the data were swept before they were committed: send them again",
            Error::Full => "the disks are full: delete objects, or add members",
            Error::Unreadable => "no member that answers has the data: see `quorate files status`",
            Error::Unavailable | Error::NotHere => "too few members answer: try again",
            Error::Overloaded => "too many requests are in progress: try again",
            Error::OutcomeUnknown => "no answer came in time; the change may have been made",
            Error::NotAllUpgraded => "available once all members run release 0.3: see `quorate upgrade`",
            Error::Damaged => "a block or a record is damaged",
            Error::Unconfirmed => {
                "the members that stay have not confirmed the blocks of objects that this member has: move them \
                 with `quorate node drain` first, and see `quorate files status`"
            }
            Error::UnexpectedResponse => "a member's response does not match the request",
            Error::IndexDamaged => {
                "a member is rebuilding its index of blocks, cannot read a disk, or does not answer: see \
                 `quorate files status`, and try again in a few minutes"
            }
        })
    }
}

impl core::error::Error for Error {}

// The error type of the S3 service uses the same tags for the same errors. The gaps below tag 12 belong to
// errors that only the S3 service has.
layout!(enum Error "error: unknown kind" {
    1 => NoSuchOwner,
    2 => NameTaken,
    4 => TooManyGroups,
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
});
