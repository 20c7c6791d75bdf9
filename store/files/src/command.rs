//! The commands of a bucket, and their outcomes. The log contains these layouts.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

use crate::blob::BlobId;
use crate::error::Error;
use crate::lifecycle::Rule;
use crate::object::{Attributes, Checksum, Content, Part, VersionId, Versioning};

/// What must be true of a key's latest version. A delete marker counts as no object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    #[default]
    Always,
    /// `If-None-Match: *`.
    Absent,
    /// `If-Match: *`. This and the following fail with [`Error::NoSuchKey`] if there is no object.
    Exists,
    /// `If-Match`: it has one of these ETags.
    Matches(Vec<String>),
    /// It is the version with this [`sequence`](crate::Summary::sequence), even if that is a delete marker.
    Sequence(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewObject {
    pub etag: String,
    pub attributes: Attributes,
    /// From a [`Writer`](crate::Writer), or from another object of the same bucket: a copy shares its blobs.
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delete {
    pub key: String,
    /// `None`: the object, for which a bucket with versioning adds a delete marker.
    pub version: Option<VersionId>,
    /// Of that version, if one is named.
    pub condition: Condition,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Put {
        key: String,
        object: NewObject,
        condition: Condition,
    },
    Delete(Delete),
    /// A put and a delete that copy no data. `source` is of `from`, `condition` of `to`.
    Rename {
        from: String,
        to: String,
        source: Condition,
        condition: Condition,
    },
    /// The same for all objects whose keys begin with `from`. [`Error::NoSuchKey`] if there are none.
    RenameFolder {
        from: String,
        to: String,
        /// Fail if any key begins with `to`.
        must_be_new: bool,
    },
    Check {
        key: String,
        condition: Condition,
    },
    /// The object is this version, and has these tags, which change without a new version. Level 6.
    CheckUnchanged {
        key: String,
        sequence: u64,
        tags: Vec<(String, String)>,
    },
    /// [`Command::SetTags`], for a command that also has checks. Level 6.
    SetTags {
        key: String,
        version: Option<VersionId>,
        tags: Vec<(String, String)>,
    },
    /// Versioning is enabled, so that a delete leaves a version behind. Level 6.
    CheckVersioning,
}

/// Makes an object of a multipart upload. If that has happened already, and the object is still the latest, it succeeds again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    pub key: String,
    pub upload: u64,
    /// Numbers and ETags, in the order of the object. Other parts are dropped.
    pub parts: Vec<(u32, String)>,
    pub etag: String,
    pub checksum: Option<Checksum>,
    pub condition: Condition,
}

/// A version that was due for expiry when it was listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub key: String,
    /// Its [`sequence`](crate::Summary::sequence).
    pub sequence: u64,
    /// That of the newer version from whose time it counts as noncurrent; `None` if it is the latest.
    pub successor: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// All of them, in order and in one revision, or none.
    Change(Vec<Operation>),
    /// Each succeeds or fails by itself.
    DeleteEach(Vec<Delete>),
    BeginUpload {
        key: String,
        attributes: Attributes,
    },
    /// The part's time is that of the proposal.
    PutPart {
        key: String,
        upload: u64,
        part: Part,
    },
    Complete(Completion),
    Abort {
        key: String,
        upload: u64,
    },
    SetTags {
        key: String,
        version: Option<VersionId>,
        tags: Vec<(String, String)>,
    },
    /// Once it is not off, it cannot be turned off: that suspends it.
    SetVersioning(Versioning),
    SetLifecycle(Vec<Rule>),
    /// Settings that mean nothing here, such as a policy. `None` removes one.
    SetDocument {
        name: String,
        text: Option<Bytes>,
    },
    /// Records when the bucket was created.
    Open,
    /// From now on the bucket does not exist. It must be empty.
    Close,
    /// A slow upload goes on: its blob is not garbage for another two epochs.
    Reserve(BlobId),
    /// Begins the next epoch, and compacts history.
    Sweep,
    /// Deletes those that are due at `now_ms` by the bucket's rules, as it is now. A majority of the members' clocks must have reached
    /// that time. Level 6.
    ExpireVersions {
        candidates: Vec<Candidate>,
        now_ms: u64,
    },
    /// The same for a multipart upload. Level 6.
    ExpireUpload {
        key: String,
        upload: u64,
        now_ms: u64,
    },
    /// Builds the index of null versions, a section at a time: [`Outcome::Unfinished`] until it is complete. Level 6.
    IndexNullVersions,
}

impl Command {
    /// Returns true if a record may get the time of its proposal.
    pub(crate) fn is_dated(&self) -> bool {
        matches!(
            self,
            Command::Change(_)
                | Command::DeleteEach(_)
                | Command::BeginUpload { .. }
                | Command::PutPart { .. }
                | Command::Complete(_)
                | Command::Open
                | Command::ExpireVersions { .. }
        )
    }

    /// Returns true if it is refused when disks are full.
    pub fn is_growth(&self) -> bool {
        match self {
            Command::Change(operations) => operations.iter().any(|operation| {
                !matches!(
                    operation,
                    Operation::Delete(_)
                        | Operation::Check { .. }
                        | Operation::CheckUnchanged { .. }
                        | Operation::CheckVersioning
                )
            }),
            command => {
                matches!(
                    command,
                    Command::BeginUpload { .. } | Command::PutPart { .. } | Command::SetTags { .. }
                )
            }
        }
    }
}

/// An entry of a bucket's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The member that proposes it, and that member's number for it.
    pub origin: u64,
    pub request: u64,
    /// Since 1970.
    pub time_ms: u64,
    pub command: Command,
}

/// The result of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// The version that was written or removed; `None` while versioning is off.
    pub version: Option<VersionId>,
    pub is_delete_marker: bool,
    /// The time of the command.
    pub modified_ms: u64,
    /// By a rename.
    pub moved: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// One for each operation; one for a completion, and for tags.
    Changed(Vec<Changed>),
    /// One for each key, with the reason if it was left as it is.
    Deleted(Vec<(Changed, Option<Error>)>),
    /// Its id.
    Upload(u64),
    /// The command has done a part of its work, and should be repeated.
    Unfinished,
}

layout!(enum Condition "condition: unknown kind" {
    0 => Always,
    1 => Absent,
    2 => Exists,
    3 => Matches(etags),
    4 => Sequence(sequence),
});
layout!(struct NewObject { etag, attributes, content });
layout!(struct Delete { key, version, condition });
layout!(enum Operation "operation: unknown kind" {
    1 => Put { key, object, condition },
    2 => Delete(delete),
    3 => Rename { from, to, source, condition },
    4 => RenameFolder { from, to, must_be_new },
    5 => Check { key, condition },
    6 => CheckUnchanged { key, sequence, tags },
    7 => SetTags { key, version, tags },
    8 => CheckVersioning,
});
layout!(struct Completion { key, upload, parts, etag, checksum, condition });
layout!(struct Candidate { key, sequence, successor });
layout!(enum Command "command of a bucket: unknown kind" {
    1 => Change(operations),
    2 => DeleteEach(deletes),
    3 => BeginUpload { key, attributes },
    4 => PutPart { key, upload, part },
    5 => Complete(completion),
    6 => Abort { key, upload },
    7 => SetTags { key, version, tags },
    8 => SetVersioning(versioning),
    9 => SetLifecycle(rules),
    10 => SetDocument { name, text },
    11 => Open,
    12 => Close,
    13 => Reserve(blob),
    14 => Sweep,
    15 => ExpireVersions { candidates, now_ms },
    16 => ExpireUpload { key, upload, now_ms },
    17 => IndexNullVersions,
});
layout!(struct Proposal { origin, request, time_ms, command });
layout!(struct Changed { version, is_delete_marker, modified_ms, moved });
layout!(enum Outcome "outcome: unknown kind" {
    1 => Done,
    2 => Changed(changes),
    3 => Deleted(changes),
    4 => Upload(id),
    5 => Unfinished,
});
