//! The commands of a bucket, and their outcomes. The commands are stored in the log in the encodings defined
//! here.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;
use quorate_volumes::BlobId;

use crate::backup::{Import, Imported, Saved};
use crate::error::Error;
use crate::lifecycle::Rule;
use crate::lock::{Clearance, Lock, Retention};
use crate::object::{Attributes, Checksum, Content, Part, VersionId, Versioning};
use crate::system::PLAIN_PARTS;

/// A condition on a key's latest version. A delete marker counts as no object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    #[default]
    Always,
    /// `If-None-Match: *`.
    Absent,
    /// `If-Match: *`. This and the following variants fail with [`Error::NoSuchKey`] if there is no object.
    Exists,
    /// `If-Match`: the object has one of these ETags.
    Matches(Vec<String>),
    /// The latest version has this [`sequence`](crate::Summary::sequence) number. The version may be a delete
    /// marker.
    Sequence(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewObject {
    pub etag: String,
    pub attributes: Attributes,
    /// The content is either newly written by a [`Writer`](crate::Writer), or copied from another object of
    /// the same bucket. A copy shares the blobs of its source.
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delete {
    pub key: String,
    /// The version to delete. `None` deletes the object itself; a bucket with versioning
    /// then adds a delete marker.
    pub version: Option<VersionId>,
    /// The precondition of the delete. If `version` is set, it is checked against that version.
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
    /// Renames an object: deletes `from` and puts its content at `to`, without copying any blob. The
    /// condition `source` applies to `from`, and `condition` to `to`. A lock stays with the old version.
    Rename {
        from: String,
        to: String,
        source: Condition,
        condition: Condition,
    },
    /// Renames all objects whose keys begin with `from`. Fails with [`Error::NoSuchKey`] if there are none.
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
    /// Checks that the object still has this sequence number, which identifies its version, and these tags.
    /// The tags are compared separately because they can change without a new version. Needs level 6.
    CheckUnchanged {
        key: String,
        sequence: u64,
        tags: Vec<(String, String)>,
    },
    /// Like [`Command::SetTags`], but as an operation, so that it can be combined with checks. Needs level 6.
    SetTags {
        key: String,
        version: Option<VersionId>,
        tags: Vec<(String, String)>,
    },
    /// Checks that versioning is enabled, so that a delete leaves a version behind. Needs level 6.
    CheckVersioning,
    /// Like `CheckUnchanged`, for any version, and also compares the [ACL](crate::system::ACL). This and the
    /// following operations need level 6.
    CheckAttributes {
        key: String,
        version: Option<VersionId>,
        sequence: u64,
        tags: Vec<(String, String)>,
        acl: Option<String>,
    },
    /// Sets or removes a [system attribute](crate::system) that concerns neither the lock nor the content.
    SetSystemAttribute {
        key: String,
        version: Option<VersionId>,
        name: String,
        value: Option<String>,
    },
    SetRetention {
        key: String,
        version: Option<VersionId>,
        retention: Option<Retention>,
        clearance: Clearance,
    },
    SetLegalHold {
        key: String,
        version: Option<VersionId>,
        is_on: bool,
    },
    /// Deletes a version whose retention has expired or is bypassed. `Delete` refuses every version that has
    /// a retention, so that ordinary deletes need not read the members' clocks.
    DeleteRetained {
        delete: Delete,
        clearance: Clearance,
    },
    /// As the last operation, records that the command changes several keys, for the sake of slow listings.
    /// It has no result then. [`Bucket::execute`](crate::Bucket::execute) appends it from level 8 on.
    MarkCompound,
}

impl Operation {
    fn needs_level_6(&self) -> bool {
        match self {
            Operation::Put { object, .. } => object.attributes.has_system(),
            Operation::Delete(_)
            | Operation::Rename { .. }
            | Operation::RenameFolder { .. }
            | Operation::Check { .. } => false,
            _ => true,
        }
    }
}

/// Identifies a request that a client may repeat. The bucket stores both fields, so they should be digests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub id: Bytes,
    /// The request's parameters, which must be the same in a repetition.
    pub request: Bytes,
}

/// Turns a multipart upload into an object. Repeating the command succeeds as long as that object is still
/// the latest version of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    pub key: String,
    pub upload: u64,
    /// The parts' numbers and ETags, in the order in which they form the object. Uploaded parts that are not
    /// listed are dropped.
    pub parts: Vec<(u32, String)>,
    pub etag: String,
    pub checksum: Option<Checksum>,
    pub condition: Condition,
}

/// An object version that was found to be due for expiry when the bucket was listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub key: String,
    /// The version's [`sequence`](crate::Summary::sequence).
    pub sequence: u64,
    /// The sequence number of the next newer version, or `None` if the candidate is the latest. The
    /// candidate's time as a noncurrent version is counted from the write of that newer version.
    pub successor: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Applies all operations in order and in one revision, or none of them.
    Change(Vec<Operation>),
    /// Each delete succeeds or fails independently.
    DeleteEach(Vec<Delete>),
    BeginUpload {
        key: String,
        attributes: Attributes,
    },
    /// Stores a part of a multipart upload, with the time of the proposal as its modification time.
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
    /// Sets the versioning state. Once versioning has been on, turning it off only suspends it.
    SetVersioning(Versioning),
    SetLifecycle(Vec<Rule>),
    /// Stores a setting that is opaque to this crate, such as a policy. `None` removes it.
    SetDocument {
        name: String,
        text: Option<Bytes>,
    },
    /// Records the time of the proposal as the bucket's creation time, unless that is already set.
    Open,
    /// Closes the bucket, which must be empty. From then on, requests fail as if it did not exist.
    Close,
    /// Reserves the blob of a slow upload, so that it does not count as garbage for the next two epochs.
    Reserve(BlobId),
    /// Begins the bucket's next epoch, and compacts old revisions of its store.
    Sweep,
    /// Deletes the candidates that have expired at `now_ms`, according to the bucket's current lifecycle
    /// rules and state. A majority of the members' clocks must have reached that time. Needs level 6.
    ExpireVersions {
        candidates: Vec<Candidate>,
        now_ms: u64,
    },
    /// Like `ExpireVersions`, for a multipart upload. Needs level 6.
    ExpireUpload {
        key: String,
        upload: u64,
        now_ms: u64,
    },
    /// Adds the next batch of records to the index of null versions (those written while versioning was off),
    /// and to the bucket's byte count. Yields [`Outcome::Unfinished`] until the index and the count are
    /// complete. Needs level 6.
    BuildIndexes,
    /// Keeps the current revision and its blobs readable for a backup. The hold ends after
    /// [`HOLD_EPOCHS`](crate::bucket::HOLD_EPOCHS) sweeps without a renewal. This and the following commands
    /// need level 6.
    Hold,
    RenewHold(i64),
    ReleaseHold(i64),
    /// A step of a restore. `origin` identifies the backup that is being restored.
    Import {
        origin: Bytes,
        step: Import,
    },
    /// Like `SetDocument`, but fails unless the document is still `expected`.
    ReplaceDocument {
        name: String,
        expected: Option<Bytes>,
        text: Option<Bytes>,
    },
    /// Enables object lock for good, and sets or removes the default retention.
    SetLock(Lock),
    /// Sets or removes the limit on the bucket's total [bytes](crate::Query::Bytes). The quota never refuses
    /// a command that adds no bytes.
    SetQuota(Option<u64>),
    /// Like `Change`, but if a change with this token has succeeded, only returns its results. Without
    /// operations, the token is looked up and not recorded.
    ChangeOnce {
        token: Token,
        operations: Vec<Operation>,
    },
    /// Like `Open`. It also moves the ids of versions and uploads to a range that depends on the id of the
    /// bucket's group, so that an id from a deleted bucket means nothing in a new one of the same name.
    OpenAs {
        group: u32,
    },
    /// Gives an upload this value of [`ENCRYPTION`](crate::system::ENCRYPTION), unless it has one. The part
    /// of a `PutPart` then still counts as plaintext. This and the following commands need level 8.
    EncryptUpload {
        key: String,
        upload: u64,
        encryption: String,
    },
    /// Like `PutPart`, for a part that is encrypted with the key from `EncryptUpload`.
    PutEncryptedPart {
        key: String,
        upload: u64,
        part: Part,
    },
    /// Like `ChangeOnce`, but a token that it displaces is remembered for another hour.
    ChangeOnceTimed {
        token: Token,
        operations: Vec<Operation>,
    },
}

impl Command {
    pub fn deletes(&self) -> Vec<&Delete> {
        match self {
            Command::DeleteEach(deletes) => deletes.iter().collect(),
            Command::Change(operations)
            | Command::ChangeOnce { operations, .. }
            | Command::ChangeOnceTimed { operations, .. } => {
                Vec::from_iter(operations.iter().filter_map(|operation| match operation {
                    Operation::Delete(delete) | Operation::DeleteRetained { delete, .. } => Some(delete),
                    _ => None,
                }))
            }
            _ => Vec::new(),
        }
    }

    /// Returns true if the command may stamp a record of the bucket with the time of its proposal.
    pub(crate) fn is_dated(&self) -> bool {
        matches!(
            self,
            Command::Change(_)
                | Command::DeleteEach(_)
                | Command::BeginUpload { .. }
                | Command::PutPart { .. }
                | Command::PutEncryptedPart { .. }
                | Command::Complete(_)
                | Command::Open
                | Command::OpenAs { .. }
                | Command::ChangeOnce { .. }
                | Command::ChangeOnceTimed { .. }
                | Command::ExpireVersions { .. }
        )
    }

    /// Returns true if the command serves a client, and a replica of release 0.3 would not apply it
    /// correctly. Expiry, indexing and backups check the level before they begin.
    pub(crate) fn needs_level_6(&self) -> bool {
        match self {
            Command::Change(operations) => operations.iter().any(Operation::needs_level_6),
            Command::BeginUpload { attributes, .. } => attributes.has_system(),
            Command::ReplaceDocument { .. }
            | Command::SetLock(_)
            | Command::SetQuota(_)
            | Command::ChangeOnce { .. }
            | Command::OpenAs { .. } => true,
            _ => false,
        }
    }

    /// Returns true if a replica of release 0.5 would not apply the command correctly.
    pub(crate) fn needs_level_8(&self) -> bool {
        let has_plain_parts = |item: &Saved| match item {
            Saved::Version { object, .. } => object.attributes.system(PLAIN_PARTS).is_some(),
            _ => false,
        };
        match self {
            Command::EncryptUpload { .. }
            | Command::PutEncryptedPart { .. }
            | Command::ChangeOnceTimed { .. } => true,
            Command::Import { step: Import::Page { items, .. }, .. } => items.iter().any(has_plain_parts),
            _ => false,
        }
    }

    /// Returns true if the command may add data, and is therefore refused when disks are full. Locks and
    /// permissions can still be changed then.
    pub fn is_growth(&self) -> bool {
        match self {
            Command::Change(operations)
            | Command::ChangeOnce { operations, .. }
            | Command::ChangeOnceTimed { operations, .. } => operations.iter().any(|operation| {
                matches!(
                    operation,
                    Operation::Put { .. }
                        | Operation::Rename { .. }
                        | Operation::RenameFolder { .. }
                        | Operation::SetTags { .. }
                )
            }),
            Command::Import { step, .. } => matches!(step, Import::Blob { .. } | Import::Page { .. }),
            Command::PutEncryptedPart { .. } => true,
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
    /// The proposing member, and that member's number for the proposal.
    pub origin: u64,
    pub request: u64,
    /// The Unix time of the proposal.
    pub time_ms: u64,
    pub command: Command,
}

/// The result of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// The object version that was written or removed; `None` while versioning is off.
    pub version: Option<VersionId>,
    pub is_delete_marker: bool,
    /// The time of the command.
    pub modified_ms: u64,
    /// The number of objects that a rename has moved.
    pub moved: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// One result for each operation of a `Change`. The commands `Complete` and
    /// `SetTags` each have one result.
    Changed(Vec<Changed>),
    /// One result for each key, with the error if the key was not deleted.
    Deleted(Vec<(Changed, Option<Error>)>),
    /// The id of the new multipart upload.
    Upload(u64),
    /// The command has done a part of its work, and should be repeated.
    Unfinished,
    /// The revision that a `Hold` command now keeps readable.
    Held(i64),
    Imported(Imported),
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
    9 => CheckAttributes { key, version, sequence, tags, acl },
    10 => SetSystemAttribute { key, version, name, value },
    11 => SetRetention { key, version, retention, clearance },
    12 => SetLegalHold { key, version, is_on },
    13 => DeleteRetained { delete, clearance },
    14 => MarkCompound,
});
layout!(struct Token { id, request });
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
    17 => BuildIndexes,
    30 => Hold,
    31 => RenewHold(revision),
    32 => ReleaseHold(revision),
    33 => Import { origin, step },
    40 => ReplaceDocument { name, expected, text },
    41 => SetLock(lock),
    42 => SetQuota(bytes),
    43 => ChangeOnce { token, operations },
    44 => OpenAs { group },
    45 => EncryptUpload { key, upload, encryption },
    46 => PutEncryptedPart { key, upload, part },
    47 => ChangeOnceTimed { token, operations },
});
layout!(struct Proposal { origin, request, time_ms, command });
layout!(struct Changed { version, is_delete_marker, modified_ms, moved });
layout!(enum Outcome "outcome: unknown kind" {
    1 => Done,
    2 => Changed(changes),
    3 => Deleted(changes),
    4 => Upload(id),
    5 => Unfinished,
    30 => Held(revision),
    31 => Imported(imported),
});
