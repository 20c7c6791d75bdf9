//! What a bucket keeps: objects with their versions, multipart uploads, and its settings.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;
use quorate_volumes::Blob;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionId {
    /// The object version written while versioning was not enabled. A key has at most one.
    Null,
    /// The version's [`sequence`](Summary::sequence).
    Number(u64),
}

/// The fields of an object version that a listing shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// A number that is greater for this version than for every earlier version of the key.
    pub sequence: u64,
    pub size: u64,
    /// The cluster's time when this object version was proposed, in milliseconds since the Unix epoch.
    pub modified_ms: u64,
    /// The ETag, without quotes.
    pub etag: String,
    pub is_null: bool,
    pub is_delete_marker: bool,
}

impl Summary {
    pub fn version(&self) -> VersionId {
        if self.is_null { VersionId::Null } else { VersionId::Number(self.sequence) }
    }
}

/// An object's checksum, which is opaque to this crate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksum {
    pub algorithm: String,
    pub value: String,
}

/// The attributes of an object. This crate interprets only the tags and the [system
/// attributes](crate::system).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub headers: Vec<(String, String)>,
    pub tags: Vec<(String, String)>,
    pub checksum: Option<Checksum>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    Inline(Bytes),
    Blob(Blob),
    /// The content of a multipart upload: a blob for each part.
    Parts {
        upload: u64,
        blobs: Vec<Blob>,
    },
}

impl Content {
    pub fn blobs(&self) -> &[Blob] {
        match self {
            Content::Inline(_) => &[],
            Content::Blob(blob) => core::slice::from_ref(blob),
            Content::Parts { blobs, .. } => blobs,
        }
    }

    pub fn size(&self) -> u64 {
        match self {
            Content::Inline(bytes) => bytes.len() as u64,
            _ => self.blobs().iter().fold(0, |size, blob| size.saturating_add(blob.size)),
        }
    }
}

/// What a bucket stores about one version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The summary comes first in the layout, so that a listing decodes nothing else.
    pub summary: Summary,
    pub attributes: Attributes,
    pub content: Content,
}

/// A multipart upload in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    pub id: u64,
    pub began_ms: u64,
    /// The attributes that the completed object gets.
    pub attributes: Attributes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub number: u32,
    pub modified_ms: u64,
    pub etag: String,
    pub checksum: Option<Checksum>,
    pub blob: Blob,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versioning {
    /// Versioning was never enabled.
    #[default]
    Off,
    Enabled,
    Suspended,
}

/// The state of a bucket as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Info {
    /// The creation time; 0 until the bucket has been [opened](crate::Command::Open).
    pub created_ms: u64,
    pub versioning: Versioning,
    pub epoch: u32,
    /// The number of keys whose latest version is not a delete marker.
    pub objects: u64,
}

layout!(enum VersionId "version: unknown kind" { 0 => Null, 1 => Number(number) });
layout!(struct Summary { sequence, size, modified_ms, etag; flags is_null, is_delete_marker });
layout!(struct Checksum { algorithm, value });
layout!(struct Attributes { headers, tags, checksum });
layout!(enum Content "content: unknown kind" {
    1 => Inline(bytes),
    2 => Blob(blob),
    3 => Parts { upload, blobs },
});
layout!(struct Object { summary, attributes, content });
layout!(struct Upload { id, began_ms, attributes });
layout!(struct Part { number, modified_ms, etag, checksum, blob });
layout!(enum Versioning "versioning: unknown state" { 0 => Off, 1 => Enabled, 2 => Suspended });
layout!(struct Info { created_ms, versioning, epoch, objects });
