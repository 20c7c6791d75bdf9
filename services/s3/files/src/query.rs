//! Reads of a bucket, and their answers.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;
use quorate_volumes::{BlobId, ChangePage, ChangesSince};

use crate::backup::Saved;
use crate::lifecycle::Rule;
use crate::object::{Checksum, Info, Object, Part, Summary, Upload, VersionId};

/// Asks for a page of a listing, in the order of the keys' bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    pub prefix: String,
    /// Keys that contain the delimiter after the prefix are grouped into folders (S3's common prefixes). An
    /// empty delimiter disables this grouping.
    pub delimiter: String,
    /// The page of the listing begins after this key or folder.
    pub after: String,
    /// If set, the page begins among the versions of the key `after`, just after this version. In a listing
    /// of multipart uploads, this field holds an upload's id instead.
    pub after_version: Option<VersionId>,
    /// The maximum number of entries and folders together, capped at [`MAX_PAGE`](crate::MAX_PAGE).
    pub limit: u32,
    /// The revision to read at; 0 for the current one. Later pages pass the revision of the first page, so
    /// that all pages show one moment. If the revision has been compacted, the current one is used,
    /// unless a rename or a transaction has followed it. That gives [`crate::Error::ListingExpired`].
    pub revision: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The entries, each with its key.
    pub entries: Vec<(String, T)>,
    /// The folders (S3's common prefixes), each including its final delimiter.
    pub folders: Vec<String>,
    /// The values of [`List::after`] and [`List::after_version`] for the next page, if there is one.
    pub next: Option<(String, Option<VersionId>)>,
    pub revision: i64,
}

impl<T> Page<T> {
    pub(crate) fn map<U>(self, convert: fn(T) -> U) -> Page<U> {
        let Page { entries, folders, next, revision } = self;
        let entries = entries.into_iter().map(|(key, entry)| (key, convert(entry))).collect();
        Page { entries, folders, next, revision }
    }
}

/// A version in a listing of versions. The versions of a key come newest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub summary: Summary,
    pub is_latest: bool,
}

/// A version with the attributes that S3's listings show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub entry: Entry,
    pub storage_class: Option<String>,
    pub checksum: Option<Checksum>,
}

impl From<Entry> for Listed {
    fn from(entry: Entry) -> Listed {
        Listed { entry, storage_class: None, checksum: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    Info,
    /// Reads a version of an object, or the latest if none is named. The result may be a delete marker.
    Object {
        key: String,
        version: Option<VersionId>,
    },
    Objects(List),
    Versions(List),
    Uploads(List),
    /// Lists a multipart upload's parts with a number above `after`.
    Parts {
        key: String,
        upload: u64,
        after: u32,
        limit: u32,
    },
    Lifecycle,
    Document(String),
    /// Lists a page of the blobs that the bucket's records refer to in these volumes. `volumes` must be in
    /// ascending order.
    Blobs {
        volumes: Vec<u32>,
        after: Option<BlobId>,
    },
    /// Asks which of these blobs are unused: no record refers to them and they are not reserved, either now
    /// or at a revision that a backup holds.
    Unlisted(Vec<BlobId>),
    /// Asks for a counter that rises with every change of the bucket except a sweep. Needs level 6.
    Changes,
    /// Asks for the total size of all versions, and of the parts of uploads in progress. Needs level 6.
    Bytes,
    /// Reads a page of everything that the bucket had at a [held](crate::Command::Hold) revision. `from` is
    /// empty for the first page. Needs level 6.
    Export {
        revision: i64,
        from: Bytes,
    },
    /// Takes a list of blobs from a backup, and asks which of them the restore in progress has not yet
    /// [recorded](crate::Import::Blob). Needs level 6.
    Unrestored(Vec<BlobId>),
    /// Reads a page of the object versions that have blobs. The answer has the same form as for `Export`. If
    /// `may_be_stale` is set, the replica answers from its local state, even if the bucket has no majority.
    /// Needs level 6.
    WithBlobs {
        from: Bytes,
        may_be_stale: bool,
    },
    /// Like `Objects`, with each object's storage class and checksum. Needs level 6.
    ListedObjects(List),
    /// Like `Versions`, with each version's storage class and checksum. Needs level 6.
    ListedVersions(List),
    /// Asks which blobs were committed or deleted since a position. Needs level 7.
    BlobChanges(ChangesSince),
    /// Asks to which of these blobs no record refers at present. Needs level 7.
    Uncommitted(Vec<BlobId>),
}

impl Query {
    /// Returns true if the replica must confirm that it is current before it answers.
    pub fn is_linearizable(&self) -> bool {
        !matches!(self, Query::WithBlobs { may_be_stale: true, .. })
    }
}

/// Each variant answers the query of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Info(Info),
    Object(Object),
    Objects(Page<Summary>),
    Versions(Page<Entry>),
    Uploads(Page<Upload>),
    Parts {
        upload: Upload,
        parts: Vec<Part>,
        has_more: bool,
    },
    Lifecycle(Vec<Rule>),
    Document(Option<Bytes>),
    /// The blobs, each with its number of blocks. Empty after the last page.
    Blobs(Vec<(BlobId, u32)>),
    BlobChanges(ChangePage),
    Uncommitted(Vec<BlobId>),
    Unlisted {
        blobs: Vec<BlobId>,
        epoch: u32,
    },
    Changes {
        changes: u64,
        epoch: u32,
    },
    /// The bucket's size in bytes. It is `None` until [`Command::BuildIndexes`](crate::Command::BuildIndexes)
    /// has counted all records.
    Bytes(Option<u64>),
    Export {
        items: Vec<Saved>,
        /// Where the next page begins, if there is one.
        next: Option<Bytes>,
    },
    Unrestored(Vec<BlobId>),
    /// Answers `ListedObjects` and `ListedVersions`.
    Listed(Page<Listed>),
}

layout!(struct List { prefix, delimiter, after, after_version, limit, revision });
layout!(struct Entry { summary, is_latest });
layout!(struct Listed { entry, storage_class, checksum });
layout!(enum Query "query: unknown kind" {
    1 => Info,
    2 => Object { key, version },
    3 => Objects(list),
    4 => Versions(list),
    5 => Uploads(list),
    6 => Parts { key, upload, after, limit },
    7 => Lifecycle,
    8 => Document(name),
    9 => Blobs { volumes, after },
    10 => Unlisted(blobs),
    20 => Changes,
    21 => Bytes,
    30 => Export { revision, from },
    31 => Unrestored(blobs),
    32 => WithBlobs { from, may_be_stale },
    33 => BlobChanges(asked),
    34 => Uncommitted(blobs),
    40 => ListedObjects(list),
    41 => ListedVersions(list),
});
layout!(enum Answer "answer of a bucket: unknown kind" {
    1 => Info(info),
    2 => Object(object),
    3 => Objects(page),
    4 => Versions(page),
    5 => Uploads(page),
    6 => Parts { upload, parts, has_more },
    7 => Lifecycle(rules),
    8 => Document(text),
    9 => Blobs(blobs),
    10 => Unlisted { blobs, epoch },
    20 => Changes { changes, epoch },
    21 => Bytes(bytes),
    30 => Export { items, next },
    31 => Unrestored(blobs),
    33 => BlobChanges(page),
    34 => Uncommitted(blobs),
    40 => Listed(page),
});

impl<T: Encode> Encode for Page<T> {
    fn encode(&self, out: &mut Writer) {
        ((&self.entries, &self.folders), (&self.next, self.revision)).encode(out);
    }
}

impl<T: Decode> Decode for Page<T> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let ((entries, folders), (next, revision)) = Decode::decode(input)?;
        Ok(Page { entries, folders, next, revision })
    }
}
