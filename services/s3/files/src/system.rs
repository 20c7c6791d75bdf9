//! *System attributes*: what the object store itself records about an object version.
//!
//! They are entries of [`Attributes::headers`] whose name begins with a colon, which the name of an HTTP
//! header cannot. So clients cannot write them, and they need no layout of their own in records and backups.
//! They need cluster level 6.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_volumes::Blob;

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
/// The parts that are stored as plaintext, of an upload that has got `ENCRYPTION` only after it began, or of
/// its object. It is a bitmap of part numbers, with a hexadecimal digit for every four. Needs level 8.
pub const PLAIN_PARTS: &str = ":plain-parts";

/// No part has a higher number. This bounds the size of [`PLAIN_PARTS`].
pub const MAX_PARTS: u32 = 10_000;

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
    is_system(name) && ![RETENTION, LEGAL_HOLD, ENCRYPTION, PARTS, PLAIN_PARTS].contains(&name)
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
        match content {
            Content::Inline(bytes) => self.part_size(0, bytes.len() as u64),
            Content::Blob(blob) => self.part_size(0, blob.size),
            Content::Parts { blobs, .. } => {
                let sizes = self.numbered(blobs).map(|(number, blob, _)| self.part_size(number, blob.size));
                sizes.fold(0, u64::saturating_add)
            }
        }
    }

    /// Returns the size that clients see for a part with `stored` bytes. A whole object is the part 0.
    pub fn part_size(&self, number: u32, stored: u64) -> u64 {
        if self.is_part_encrypted(number) { plaintext_size(stored) } else { stored }
    }

    pub fn is_part_encrypted(&self, number: u32) -> bool {
        self.system(ENCRYPTION).is_some() && self.plain_parts_digit(number) & (1 << (number % 4)) == 0
    }

    fn plain_parts_digit(&self, number: u32) -> u32 {
        let digit = self.system(PLAIN_PARTS).and_then(|digits| digits.as_bytes().get(number as usize / 4));
        digit.and_then(|digit| char::from(*digit).to_digit(16)).unwrap_or(0)
    }

    /// Records in [`PLAIN_PARTS`] whether a part is stored as plaintext. `number` is at most [`MAX_PARTS`].
    pub(crate) fn set_part_plain(&mut self, number: u32, is_plain: bool) {
        let bit = 1 << (number % 4);
        let others = self.plain_parts_digit(number) & !bit;
        let at = number as usize / 4;
        let mut digits = Vec::from(self.system(PLAIN_PARTS).unwrap_or_default());
        digits.resize(digits.len().max(at + 1), b'0');
        digits[at] = b"0123456789abcdef"[(if is_plain { others | bit } else { others }) as usize];
        self.set_system(PLAIN_PARTS, Some(String::from_utf8_lossy(&digits).into()));
    }

    /// Returns the number, the blob and the checksum of each part. A missing checksum is empty.
    fn numbered<'a>(&'a self, blobs: &'a [Blob]) -> impl Iterator<Item = (u32, &'a Blob, &'a str)> {
        let mut entries = self.system(PARTS).unwrap_or_default().split(',');
        blobs.iter().zip(1..).map(move |(blob, position)| {
            let (number, checksum) = entries.next().and_then(|it| it.split_once(':')).unwrap_or_default();
            (number.parse().unwrap_or(position), blob, checksum)
        })
    }

    /// Fills in [`PARTS`], if the upload began with that attribute or is encrypted. Parts that are numbered
    /// from 1 without gaps, and have no checksums, need no record. Removes [`PLAIN_PARTS`] if it names none
    /// of these parts.
    pub fn record_parts(&mut self, parts: &[&Part]) {
        if parts.iter().all(|part| self.is_part_encrypted(part.number)) {
            self.set_system(PLAIN_PARTS, None);
        }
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
        let parts = self.attributes.numbered(blobs).map(|(number, blob, checksum)| ObjectPart {
            number,
            size: self.attributes.part_size(number, blob.size),
            checksum: (!checksum.is_empty()).then(|| checksum.into()),
        });
        parts.collect()
    }
}
