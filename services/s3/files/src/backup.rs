//! The items that make up the backup of a bucket, and the steps that restore the bucket. These types are
//! encoded in backup files.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;
use quorate_volumes::{Blob, BlobId};

use crate::lifecycle::Rule;
use crate::object::{Object, Summary, Versioning};

/// The document that names the cluster's current master key. A new cluster may write it before its access
/// keys are restored. So it does not stand in the way of a restore, and a restore does not replace it.
pub const MASTER_KEY_DOCUMENT: &str = "master-key";

/// The document that names a bucket's region. Clients set it unasked when they create a bucket, so a restore
/// treats it like [`MASTER_KEY_DOCUMENT`].
pub const LOCATION_DOCUMENT: &str = "location";

/// An item in the backup of a bucket. Multipart uploads in progress are not saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Saved {
    /// The first item in the backup of every bucket.
    Settings {
        created_ms: u64,
        versioning: Versioning,
        /// The restored bucket adds this offset to its revision when it numbers new versions. So new versions
        /// get higher [sequence numbers](Summary::sequence) than the saved ones.
        base_revision: u64,
    },
    Lifecycle(Vec<Rule>),
    Document {
        name: String,
        text: Bytes,
    },
    Version {
        key: String,
        object: Object,
        /// True if this is the latest version of its key, and is not a delete marker.
        is_current: bool,
    },
    /// A version whose bytes are missing from the backup. With versioning, it is restored as a delete marker,
    /// so that an older version is not mistaken for the latest.
    Lost {
        key: String,
        summary: Summary,
    },
}

/// A step of a restore. Repeating a step changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Import {
    /// Begins or resumes a restore. Fails with [`BucketExists`](crate::Error::BucketExists) if the bucket has
    /// other objects or settings.
    Begin,
    /// Records that the newly uploaded `blob` has the bytes of the backup's blob `saved`.
    Blob { saved: BlobId, blob: Blob },
    /// Adds a page of items. Each blob that they refer to must have been recorded by an earlier `Blob` step.
    /// Pages are numbered from 0.
    Page { number: u64, items: Vec<Saved> },
    /// Opens the bucket to clients. Fails unless exactly `pages` pages of the backup have been added. Repeat
    /// this step until the restore reports that it is finished.
    Finish { pages: u64 },
}

/// How far a restore has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    pub pages: u64,
    pub is_finished: bool,
}

layout!(enum Saved "item of a backup: unknown kind" {
    1 => Settings { created_ms, versioning, base_revision },
    2 => Lifecycle(rules),
    3 => Document { name, text },
    4 => Version { key, object, is_current },
    5 => Lost { key, summary },
});
layout!(enum Import "step of a restore: unknown kind" {
    1 => Begin,
    2 => Blob { saved, blob },
    3 => Page { number, items },
    4 => Finish { pages },
});
layout!(struct Imported { pages, is_finished });
