//! Describes the versions of objects and their metadata for the console.
//!
//! System attributes are never copied into an answer, because one of them holds the object's wrapped key.

use quorate_api::proto::quorate as pb;
use quorate_files::{Bucket, Entry, List, Object, Page, Summary, VersionId};
use quorate_s3::version_text;
use quorate_s3_encryption::Mode;
use tonic::Status;

use super::status_of;

/// The largest page. It is below a bucket's own limit, so that one more entry can be read.
const MAX_VERSIONS: u32 = 500;

/// Parses the output of [`version_text`]. An empty text names no version.
pub(super) fn parse_version(text: &str) -> Result<Option<VersionId>, Status> {
    if text.is_empty() {
        return Ok(None);
    }
    let version = u64::from_str_radix(text, 16).map_or(VersionId::Null, VersionId::Number);
    if !version_text(version).eq_ignore_ascii_case(text) {
        return Err(Status::invalid_argument("quorate: a version id is `null` or 16 hexadecimal digits"));
    }
    Ok(Some(version))
}

pub(super) fn describe(key: String, Summary { size, modified_ms, etag, .. }: Summary) -> pb::ObjectSummary {
    pb::ObjectSummary { key, size, modified_ms, etag }
}

fn attribute((name, value): &(String, String)) -> pb::ObjectAttribute {
    pb::ObjectAttribute { name: name.clone(), value: value.clone() }
}

pub(super) fn metadata(key: String, Object { summary, attributes, .. }: Object) -> pb::ObjectHeadResponse {
    let retention = attributes.retention();
    let encryption = match Mode::of_whole(&attributes) {
        None => "",
        Some(Mode::Bucket) => "SSE-S3",
        Some(Mode::Customer) => "SSE-C",
    };
    pb::ObjectHeadResponse {
        version: version_text(summary.version()),
        delete_marker: summary.is_delete_marker,
        object: Some(describe(key, summary)),
        headers: attributes.client_headers().map(attribute).collect(),
        tags: attributes.tags.iter().map(attribute).collect(),
        encryption: encryption.into(),
        retention_mode: retention.map_or("", |it| it.mode.name()).into(),
        retain_until_ms: retention.map_or(0, |it| it.until_ms),
        legal_hold: attributes.legal_hold() == Some(true),
    }
}

/// Reduces a page of up to `limit + 1` entries to `limit` versions of `key`. The additional entry shows
/// whether that key has more versions, or only other keys follow.
fn restrict_to_key(page: &mut Page<Entry>, key: &str, limit: usize) {
    page.folders.clear();
    page.entries.retain(|(name, _)| name == key);
    let has_more = page.entries.len() > limit;
    page.entries.truncate(limit);
    let last = page.entries.last().filter(|_| has_more);
    page.next = last.map(|(name, entry)| (name.clone(), Some(entry.summary.version())));
}

pub(super) async fn list(
    mut bucket: Bucket,
    request: pb::ObjectVersionListRequest,
) -> Result<pb::ObjectVersionListResponse, Status> {
    let pb::ObjectVersionListRequest { prefix, exact, after, after_version, limit, .. } = request;
    let limit = if limit == 0 { MAX_VERSIONS } else { limit.min(MAX_VERSIONS) };
    let list = List {
        prefix: prefix.clone(),
        delimiter: "/".into(),
        after,
        after_version: parse_version(&after_version)?,
        limit: limit + u32::from(exact),
        ..List::default()
    };
    let mut page = bucket.versions(list).await.map_err(status_of)?;
    if exact {
        restrict_to_key(&mut page, &prefix, limit as usize);
    }
    let (next, next_version) = page.next.unwrap_or_default();
    let versions = page.entries.into_iter().map(|(key, Entry { summary, is_latest })| pb::ObjectVersion {
        version: version_text(summary.version()),
        delete_marker: summary.is_delete_marker,
        latest: is_latest,
        object: Some(describe(key, summary)),
    });
    Ok(pb::ObjectVersionListResponse {
        versions: versions.collect(),
        folders: page.folders,
        next,
        next_version: next_version.map(version_text).unwrap_or_default(),
    })
}
