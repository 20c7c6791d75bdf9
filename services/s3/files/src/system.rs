//! *System attributes*: what the object store itself records about an object version.
//!
//! They are entries of [`Attributes::headers`] whose name begins with a colon, which the name of an HTTP
//! header cannot. So clients cannot write them, and they need no layout of their own in records and backups.
//! They need cluster level 6.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::object::{Attributes, Content, Object, Part};

/// The system attribute that holds a version's retention mode and end. See [`Attributes::retention`].
pub const RETENTION: &str = ":retention";
/// The system attribute that says whether a version's legal hold is on. See [`Attributes::legal_hold`].
pub const LEGAL_HOLD: &str = ":legal-hold";
pub const ACL: &str = ":acl";
/// The system attribute that names a storage class other than the default. All classes are stored alike.
pub const STORAGE_CLASS: &str = ":storage-class";
/// The system attribute that marks an object as encrypted. Its value is opaque to this crate.
pub const ENCRYPTION: &str = ":encryption";
/// The numbers and checksums of an object's [parts](Object::parts). A replica of release 0.3 would not record
/// them, so they are recorded only if the multipart upload began with this attribute or with `ENCRYPTION`.
pub const PARTS: &str = ":parts";

/// An encrypted blob consists of segments, each of which ends with a tag. The first begins with a header.
const SEGMENT_BYTES: u64 = 65_536;
const HEADER_BYTES: u64 = 40;
const TAG_BYTES: u64 = 16;

/// Returns the size of the plaintext in an encrypted blob, or in encrypted inline content.
pub fn plaintext_size(stored: u64) -> u64 {
    stored.saturating_sub(HEADER_BYTES + TAG_BYTES * stored.div_ceil(SEGMENT_BYTES))
}

/// Returns true for the name of a system attribute, or of a document that the bucket itself interprets.
pub(crate) fn is_system(name: &str) -> bool {
    name.starts_with(':')
}

/// Returns true for a system attribute that may be replaced without further checks.
pub(crate) fn is_replaceable(name: &str) -> bool {
    is_system(name) && ![RETENTION, LEGAL_HOLD, ENCRYPTION, PARTS].contains(&name)
}

impl Attributes {
    pub fn system(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// Sets a system attribute. `None` removes it.
    pub fn set_system(&mut self, name: &str, value: Option<String>) {
        self.headers.retain(|(other, _)| other != name);
        self.headers.extend(value.map(|value| (name.into(), value)));
    }

    /// Returns the headers that the client has given the object.
    pub fn client_headers(&self) -> impl Iterator<Item = &(String, String)> {
        self.headers.iter().filter(|(name, _)| !is_system(name))
    }

    pub fn without_system(mut self) -> Attributes {
        self.headers.retain(|(name, _)| !is_system(name));
        self
    }

    pub(crate) fn has_system(&self) -> bool {
        self.headers.iter().any(|(name, _)| is_system(name))
    }

    /// Returns the size of `content` as clients see it: that of the plaintext, if the object is encrypted.
    pub fn size_of(&self, content: &Content) -> u64 {
        let size = self.visible_size();
        match content {
            Content::Inline(bytes) => size(bytes.len() as u64),
            _ => content.blobs().iter().map(|blob| size(blob.size)).fold(0, u64::saturating_add),
        }
    }

    fn visible_size(&self) -> fn(u64) -> u64 {
        if self.system(ENCRYPTION).is_some() { plaintext_size } else { core::convert::identity }
    }

    /// Fills in [`PARTS`], if the upload began with that attribute or is encrypted. Parts that are numbered
    /// from 1 without gaps, and have no checksums, need no record.
    pub(crate) fn record_parts(&mut self, parts: &[&Part]) {
        if self.system(PARTS).is_none() && self.system(ENCRYPTION).is_none() {
            return;
        }
        let is_needed = parts.iter().zip(1..).any(|(part, at)| part.number != at || part.checksum.is_some());
        let entry =
            |part: &&Part| format!("{}:{},", part.number, part.checksum.as_ref().map_or("", |it| &it.value));
        self.set_system(PARTS, is_needed.then(|| parts.iter().map(entry).collect()));
    }
}

/// A part of a completed multipart upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectPart {
    pub number: u32,
    /// The size that clients see.
    pub size: u64,
    pub checksum: Option<String>,
}

impl Object {
    /// Returns the parts in the order of the blobs, or none if the object was not uploaded in parts.
    pub fn parts(&self) -> Vec<ObjectPart> {
        let Content::Parts { blobs, .. } = &self.content else { return Vec::new() };
        let mut entries = self.attributes.system(PARTS).unwrap_or_default().split(',');
        let size = self.attributes.visible_size();
        let parts = blobs.iter().zip(1..).map(|(blob, position)| {
            let (number, checksum) = entries.next().and_then(|it| it.split_once(':')).unwrap_or_default();
            ObjectPart {
                number: number.parse().unwrap_or(position),
                size: size(blob.size),
                checksum: (!checksum.is_empty()).then(|| checksum.into()),
            }
        });
        parts.collect()
    }
}
