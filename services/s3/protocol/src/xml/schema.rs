//! Lists which elements an XML document in a request may have, and how many of each. These limits bound the
//! memory that a parsed document takes. This module does not check that required elements are present, nor
//! interpret their values: that is left to the S3 library `s3s` and to the operations' handlers.

use quorate_files::MAX_OPERATIONS;
use s3s::dto;
use s3s::xml::{DeResult, Deserialize, Deserializer};

use super::Document;

pub struct Element {
    pub name: &'static str,
    /// The maximum number of occurrences of this XML element within one parent.
    pub most: usize,
    pub content: Content,
}

/// Pairs of a root element's correct name and another name that some SDKs use for it.
const ALIASES: [(&str, &str); 4] = [
    ("CompleteMultipartUpload", "CompletedMultipartUpload"),
    ("LifecycleConfiguration", "BucketLifecycleConfiguration"),
    ("LegalHold", "ObjectLockLegalHold"),
    ("Retention", "ObjectLockRetention"),
];

impl Element {
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || ALIASES.contains(&(self.name, name))
    }
}

#[derive(Clone, Copy)]
pub enum Content {
    /// Text in which every character is significant.
    Text,
    /// A date, a boolean or a keyword. White space around a token or an integer is ignored.
    Token,
    Integer,
    /// Text that clients copy from a listing, and that has no effect on the request. It is dropped.
    Redundant,
    /// A feature of S3 that this server lacks. It is refused with `NotImplemented`.
    Unsupported,
    Elements(&'static [Element]),
}

const fn text(name: &'static str) -> Element {
    Element { name, most: 1, content: Content::Text }
}

const fn token(name: &'static str) -> Element {
    Element { name, most: 1, content: Content::Token }
}

const fn integer(name: &'static str) -> Element {
    Element { name, most: 1, content: Content::Integer }
}

const fn redundant(name: &'static str) -> Element {
    Element { name, most: 1, content: Content::Redundant }
}

const fn unsupported(name: &'static str) -> Element {
    Element { name, most: 1, content: Content::Unsupported }
}

const fn parent(name: &'static str, children: &'static [Element]) -> Element {
    Element { name, most: 1, content: Content::Elements(children) }
}

const fn many(most: usize, element: Element) -> Element {
    Element { most, ..element }
}

const TAG: Element = parent("Tag", &[text("Key"), text("Value")]);

/// The schema accepts more tags than any operation allows, so that a request with a few tags too many fails
/// with `InvalidTag` instead of `MalformedXML`.
const TAGS: Element = many(100, TAG);

impl Document for dto::Tagging {
    const ROOT: Element = parent("Tagging", &[parent("TagSet", &[TAGS])]);
}

const OBJECT: Element = parent(
    "Object",
    &[text("Key"), text("VersionId"), text("ETag"), token("LastModifiedTime"), integer("Size")],
);

impl Document for dto::Delete {
    const ROOT: Element = parent("Delete", &[many(MAX_OPERATIONS, OBJECT), token("Quiet")]);
}

const PART: Element = parent(
    "Part",
    &[
        integer("PartNumber"),
        token("ETag"),
        token("ChecksumCRC32"),
        token("ChecksumCRC32C"),
        token("ChecksumCRC64NVME"),
        token("ChecksumSHA1"),
        token("ChecksumSHA256"),
        unsupported("ChecksumMD5"),
        unsupported("ChecksumSHA512"),
        unsupported("ChecksumXXHASH3"),
        unsupported("ChecksumXXHASH64"),
        unsupported("ChecksumXXHASH128"),
        redundant("Size"),
        redundant("LastModified"),
    ],
);

impl Document for dto::CompletedMultipartUpload {
    const ROOT: Element = parent("CompleteMultipartUpload", &[many(10_000, PART)]);
}

impl Document for dto::VersioningConfiguration {
    const ROOT: Element = parent("VersioningConfiguration", &[token("Status"), token("MfaDelete")]);
}

const CORS_RULE: Element = parent(
    "CORSRule",
    &[
        text("ID"),
        many(2000, text("AllowedOrigin")),
        many(2000, token("AllowedMethod")),
        many(2000, text("AllowedHeader")),
        many(2000, text("ExposeHeader")),
        integer("MaxAgeSeconds"),
    ],
);

impl Document for dto::CORSConfiguration {
    const ROOT: Element = parent("CORSConfiguration", &[many(100, CORS_RULE)]);
}

const LARGER: Element = integer("ObjectSizeGreaterThan");
const SMALLER: Element = integer("ObjectSizeLessThan");
const AND: Element = parent("And", &[text("Prefix"), TAGS, LARGER, SMALLER]);

const NONCURRENT_DAYS: Element = integer("NoncurrentDays");
const NEWER_VERSIONS: Element = integer("NewerNoncurrentVersions");

/// The schema accepts transitions to other storage classes, although they are not supported. The operation
/// can then refuse them with `NotImplemented`; otherwise the client would get `MalformedXML`.
const LIFECYCLE_RULE: Element = parent(
    "Rule",
    &[
        text("ID"),
        token("Status"),
        text("Prefix"),
        parent("Filter", &[text("Prefix"), TAG, LARGER, SMALLER, AND]),
        parent("Expiration", &[token("Date"), integer("Days"), token("ExpiredObjectDeleteMarker")]),
        parent("NoncurrentVersionExpiration", &[NONCURRENT_DAYS, NEWER_VERSIONS]),
        parent("AbortIncompleteMultipartUpload", &[integer("DaysAfterInitiation")]),
        many(10, parent("Transition", &[token("Date"), integer("Days"), token("StorageClass")])),
        many(
            10,
            parent("NoncurrentVersionTransition", &[NONCURRENT_DAYS, NEWER_VERSIONS, token("StorageClass")]),
        ),
    ],
);

impl Document for dto::BucketLifecycleConfiguration {
    const ROOT: Element = parent("LifecycleConfiguration", &[many(1000, LIFECYCLE_RULE)]);
}

const GRANTEE: Element =
    parent("Grantee", &[text("ID"), text("DisplayName"), text("EmailAddress"), text("URI")]);
const GRANT: Element = parent("Grant", &[GRANTEE, token("Permission")]);

impl Document for dto::AccessControlPolicy {
    const ROOT: Element = parent(
        "AccessControlPolicy",
        &[
            parent("Owner", &[text("ID"), text("DisplayName")]),
            parent("AccessControlList", &[many(100, GRANT)]),
        ],
    );
}

impl Document for dto::OwnershipControls {
    const ROOT: Element = parent("OwnershipControls", &[parent("Rule", &[token("ObjectOwnership")])]);
}

const DEFAULT_RETENTION: Element = parent(
    "DefaultRetention",
    &[token("Mode"), integer("Days"), integer("Years"), unsupported("DefaultEventHold")],
);

impl Document for dto::ObjectLockConfiguration {
    const ROOT: Element = parent(
        "ObjectLockConfiguration",
        &[token("ObjectLockEnabled"), parent("Rule", &[DEFAULT_RETENTION])],
    );
}

impl Document for dto::ObjectLockRetention {
    const ROOT: Element = parent(
        "Retention",
        &[
            token("Mode"),
            token("RetainUntilDate"),
            unsupported("EventHold"),
            unsupported("EventHoldDuration"),
        ],
    );
}

impl Document for dto::ObjectLockLegalHold {
    const ROOT: Element = parent("LegalHold", &[token("Status")]);
}

const ENCRYPTION_RULE: Element = parent(
    "Rule",
    &[
        parent("ApplyServerSideEncryptionByDefault", &[token("SSEAlgorithm"), token("KMSMasterKeyID")]),
        token("BucketKeyEnabled"),
        unsupported("BlockedEncryptionTypes"),
    ],
);

impl Document for dto::ServerSideEncryptionConfiguration {
    const ROOT: Element = parent("ServerSideEncryptionConfiguration", &[ENCRYPTION_RULE]);
}

/// The body of CreateBucket. The S3 library `s3s` has a type for this body too, but that type lacks tags.
#[derive(Debug, Default)]
pub struct NewBucket {
    pub is_directory_bucket: bool,
    pub location: String,
    pub tags: Vec<dto::Tag>,
}

impl Document for NewBucket {
    const ROOT: Element = parent(
        "CreateBucketConfiguration",
        &[
            token("LocationConstraint"),
            parent("Tags", &[TAGS]),
            parent("Location", &[token("Name"), token("Type")]),
            parent("Bucket", &[token("DataRedundancy"), token("Type")]),
        ],
    );
}

impl<'a> Deserialize<'a> for NewBucket {
    fn deserialize(reader: &mut Deserializer<'a>) -> DeResult<Self> {
        let mut new = NewBucket::default();
        reader.named_element(Self::ROOT.name, |reader| {
            reader.for_each_element(|reader, name| {
                new.is_directory_bucket |= matches!(name, b"Location" | b"Bucket");
                match name {
                    b"Tags" => reader.list_content("Tag").map(|tags| new.tags = tags),
                    b"Location" => reader.content::<dto::LocationInfo>().map(drop),
                    b"Bucket" => reader.content::<dto::BucketInfo>().map(drop),
                    _ => reader.content().map(|location| new.location = location),
                }
            })
        })?;
        Ok(new)
    }
}
