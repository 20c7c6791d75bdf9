//! The query parameters that have a meaning, and the operations that they select.

use http::Method;
use http::request::Parts;

use super::Target;

/// A query parameter that selects an operation, and the operations' names by method.
pub struct Subresource {
    pub name: &'static str,
    on_bucket: &'static str,
    on_object: &'static str,
}

const fn row(name: &'static str, on_bucket: &'static str, on_object: &'static str) -> Subresource {
    Subresource { name, on_bucket, on_object }
}

const PLAIN: Subresource = row(
    "",
    "GET:ListObjects HEAD:HeadBucket PUT:CreateBucket POST:PostObject DELETE:DeleteBucket",
    "GET:GetObject HEAD:HeadObject PUT:PutObject DELETE:DeleteObject",
);

const SERVED: &[Subresource] = &[
    row("acl", "GET:GetBucketAcl PUT:PutBucketAcl", "GET:GetObjectAcl PUT:PutObjectAcl"),
    row("attributes", "", "GET:GetObjectAttributes"),
    row("cors", "GET:GetBucketCors PUT:PutBucketCors DELETE:DeleteBucketCors", ""),
    row("delete", "POST:DeleteObjects", ""),
    row("encryption", "GET:GetBucketEncryption PUT:PutBucketEncryption DELETE:DeleteBucketEncryption", ""),
    row("legal-hold", "", "GET:GetObjectLegalHold PUT:PutObjectLegalHold"),
    row(
        "lifecycle",
        "GET:GetBucketLifecycleConfiguration PUT:PutBucketLifecycleConfiguration DELETE:DeleteBucketLifecycle",
        "",
    ),
    row("location", "GET:GetBucketLocation", ""),
    row("object-lock", "GET:GetObjectLockConfiguration PUT:PutObjectLockConfiguration", ""),
    row(
        "ownershipControls",
        "GET:GetBucketOwnershipControls PUT:PutBucketOwnershipControls DELETE:DeleteBucketOwnershipControls",
        "",
    ),
    row("policy", "GET:GetBucketPolicy PUT:PutBucketPolicy DELETE:DeleteBucketPolicy", ""),
    row("policyStatus", "GET:GetBucketPolicyStatus", ""),
    row("renameObject", "", "PUT:RenameObject"),
    row("retention", "", "GET:GetObjectRetention PUT:PutObjectRetention"),
    row(
        "tagging",
        "GET:GetBucketTagging PUT:PutBucketTagging DELETE:DeleteBucketTagging",
        "GET:GetObjectTagging PUT:PutObjectTagging DELETE:DeleteObjectTagging",
    ),
    row("transaction", "POST:Transaction", ""),
    row(
        "uploadId",
        "",
        "GET:ListParts PUT:UploadPart POST:CompleteMultipartUpload DELETE:AbortMultipartUpload",
    ),
    row("uploads", "GET:ListMultipartUploads", "POST:CreateMultipartUpload"),
    row("versioning", "GET:GetBucketVersioning PUT:PutBucketVersioning", ""),
    row("versions", "GET:ListObjectVersions", ""),
];

/// Features that this server lacks. The listed operations answer that the setting is absent, and all others
/// are refused.
const LACKING: &[Subresource] = &[
    row("abac", "GET:GetBucketAbac", ""),
    row("accelerate", "GET:GetBucketAccelerateConfiguration", ""),
    row("analytics", "GET:GetBucketAnalyticsConfiguration DELETE:DeleteBucketAnalyticsConfiguration", ""),
    row("default-storage-class", "GET:GetBucketDefaultStorageClass", ""),
    row(
        "intelligent-tiering",
        "GET:GetBucketIntelligentTieringConfiguration DELETE:DeleteBucketIntelligentTieringConfiguration",
        "",
    ),
    row("inventory", "GET:GetBucketInventoryConfiguration DELETE:DeleteBucketInventoryConfiguration", ""),
    row("logging", "GET:GetBucketLogging", ""),
    row("metadataConfiguration", "GET:GetBucketMetadataConfiguration", ""),
    row("metadataTable", "GET:GetBucketMetadataTableConfiguration", ""),
    row("metrics", "GET:GetBucketMetricsConfiguration DELETE:DeleteBucketMetricsConfiguration", ""),
    row("notification", "GET:GetBucketNotificationConfiguration", ""),
    row("publicAccessBlock", "GET:GetPublicAccessBlock DELETE:DeletePublicAccessBlock", ""),
    row("replication", "GET:GetBucketReplication DELETE:DeleteBucketReplication", ""),
    row("requestPayment", "GET:GetBucketRequestPayment", ""),
    row("website", "GET:GetBucketWebsite DELETE:DeleteBucketWebsite", ""),
    row("annotation", "", ""),
    row("metadataAnnotationTable", "", ""),
    row("metadataInventoryTable", "", ""),
    row("metadataJournalTable", "", ""),
    row("session", "", ""),
    row("torrent", "", ""),
];

const OF_OBJECTS: &str = "annotation max-parts part-number-marker partNumber torrent versionId";
const OF_BUCKETS: &str = "bucket-region continuation-token delimiter encoding-type fetch-owner id key-marker \
    list-type marker max-buckets max-keys max-uploads prefix start-after upload-id-marker version-id-marker";

impl Subresource {
    pub fn find(name: &str) -> Option<&'static Subresource> {
        SERVED.iter().chain(LACKING).find(|it| it.name == name)
    }

    pub fn operation(&self, method: &Method, target: &Target) -> Option<&'static str> {
        let all = if target.key.is_empty() { self.on_bucket } else { self.on_object };
        let found = all.split(' ').find_map(|it| it.strip_prefix(method.as_str())?.strip_prefix(':'));
        found.filter(|_| !target.bucket.is_empty())
    }
}

pub fn is_lacking(name: &str) -> bool {
    LACKING.iter().any(|it| it.name == name)
}

/// Returns true if a parameter can change the answer to a GET or HEAD. Web pages add others of their own.
pub fn matters_to_read(name: &str, is_on_object: bool) -> bool {
    let own = if is_on_object { OF_OBJECTS } else { OF_BUCKETS };
    name.get(..6).is_some_and(|prefix| prefix.eq_ignore_ascii_case("x-amz-"))
        || name.starts_with("response-")
        || matches!(name, "AWSAccessKeyId" | "Expires" | "Signature")
        || own.split(' ').any(|it| it == name)
        || Subresource::find(name).is_some_and(|it| !is_on_object || !it.on_object.is_empty())
}

/// Returns the name of the operation that a request asks for, whether or not the request is valid.
pub fn operation(request: &Parts, target: &Target) -> Option<&'static str> {
    let subresource = target.query.iter().find_map(|(name, _)| Subresource::find(name)).unwrap_or(&PLAIN);
    let is_copy = || {
        request.headers.contains_key("x-amz-copy-source")
            || target.query.iter().any(|(name, _)| name.eq_ignore_ascii_case("x-amz-copy-source"))
    };
    Some(match subresource.operation(&request.method, target) {
        None if request.method == Method::OPTIONS => "Preflight",
        None if request.method == Method::GET && target.bucket.is_empty() => "ListBuckets",
        Some("ListObjects") if target.parameter("list-type") == Some("2") => "ListObjectsV2",
        Some("PutObject") if is_copy() => "CopyObject",
        Some("UploadPart") if is_copy() => "UploadPartCopy",
        name => name?,
    })
}
