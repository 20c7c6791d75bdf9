//! What a backup keeps of a bucket, and the steps that restore it. These types are encoded in backup files.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;
use quorate_volumes::{Blob, BlobId};

use crate::lifecycle::Rule;
use crate::object::{Object, Summary, Versioning};

/// An item of a bucket. Multipart uploads in progress are not saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Saved {
    /// The first item of every bucket.
    Settings {
        created_ms: u64,
        versioning: Versioning,
        /// An offset that the restored bucket adds to its revision when it numbers new versions, so that they
        /// get greater [sequences](Summary::sequence) than the saved ones.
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
        /// True for the latest version of a key, unless that is a delete marker.
        is_current: bool,
    },
    /// A version whose bytes the backup lacks. With versioning it becomes a delete marker, so that an older
    /// version does not pass for the latest.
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
    /// Adds a page of items, whose blobs must all have been recorded. Pages are numbered from 0.
    Page { number: u64, items: Vec<Saved> },
    /// Opens the bucket to clients. Fails unless exactly `pages` pages have been added. Repeat this step
    /// until the restore reports that it is finished.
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
