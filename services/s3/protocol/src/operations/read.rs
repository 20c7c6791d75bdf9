//! GetObject, HeadObject and GetObjectAttributes: each reads the object's record with one query, and
//! GetObject then reads its blocks.

use std::ops::Range;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header as names};
use quorate_files::{Bucket, Content, Error, Object, Summary};
use s3s::dto::{self, GetObjectAttributesInput, GetObjectAttributesOutput, GetObjectAttributesParts};
use s3s::{Body, S3Error, S3Response, S3Result, s3_error};

use super::listing::page_size;
use super::multipart::part_number;
use super::{Call, download};
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::attributes::STANDARD_HEADERS;
use crate::checksum::{checksum_fields, fill, kind_of, set_checksum_headers};
use crate::conditions::{self, OF_READ};
use crate::error::{custom, from_files, with_headers};
use crate::request::Target;
use crate::text::{header, http_date, parse_version, set_header, timestamp, version_text};

/// The object version that was found by a read. It is never a delete marker.
pub struct Found {
    pub bucket: Bucket,
    pub object: Object,
    /// The version id for the answer. For the null version, it is set only if the request named that version.
    pub version_id: Option<String>,
    /// The error to return for a read of the object's tags. It is set if the object has tags and the caller
    /// may not read them.
    pub tags_refusal: Option<S3Error>,
}

pub async fn find(rights: &Rights<'_>, action: Action, key: &str, version: Option<&str>) -> S3Result<Found> {
    let version = parse_version(version)?;
    rights.check_version(action, key, version).await?;
    let mut bucket = rights.open(action.of_version(version.is_some()), Resource::Object(key)).await?;
    let error = match bucket.object(key, version).await {
        Ok(object) if object.summary.is_delete_marker => at_delete_marker(&object.summary, version.is_some()),
        Ok(object) => {
            let is_named = version.is_some() || !object.summary.is_null;
            let tags_refusal = match object.attributes.tags.is_empty() {
                true => None,
                false => rights.check_version(Action::GetObjectTagging, key, version).await.err(),
            };
            return Ok(Found {
                tags_refusal,
                version_id: is_named.then(|| version_text(object.summary.version())),
                bucket,
                object,
            });
        }
        Err(error @ (Error::NoSuchKey | Error::NoSuchVersion)) => from_files(error),
        Err(error) => return Err(from_files(error)),
    };
    // As in S3, only callers who may list a bucket learn that a key does not exist. Others are denied.
    rights.check(Action::ListBucket, Resource::Bucket)?;
    Err(error)
}

fn at_delete_marker(marker: &Summary, is_named: bool) -> S3Error {
    let mut headers = HeaderMap::new();
    set_header(&mut headers, "x-amz-delete-marker", "true");
    set_header(&mut headers, "x-amz-version-id", version_text(marker.version()));
    let error = match is_named {
        true => s3_error!(MethodNotAllowed, "this version is a delete marker"),
        false => from_files(Error::NoSuchKey),
    };
    with_headers(error, headers)
}

pub fn set_version_headers(headers: &mut HeaderMap, etag: &str, version_id: Option<String>) {
    set_header(headers, names::ETAG, ["\"", etag, "\""].concat());
    if let Some(version_id) = version_id {
        set_header(headers, "x-amz-version-id", version_id);
    }
}

impl Call<'_> {
    pub(super) async fn object(
        &self,
        action: Action,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> S3Result<Found> {
        find(&self.gate.rights(self.caller(), bucket).await?, action, key, version).await
    }

    pub async fn get_object(&self, target: &Target, is_head: bool) -> S3Result<S3Response<Body>> {
        let found =
            self.object(Action::GetObject, &target.bucket, &target.key, target.parameter("versionId"));
        let Found { bucket, object: Object { summary, attributes, content }, version_id, tags_refusal } =
            found.await?;
        let mut response = S3Response::with_headers(Body::empty(), HeaderMap::with_capacity(12));
        let headers = &mut response.headers;
        set_version_headers(headers, &summary.etag, version_id);
        set_header(headers, names::LAST_MODIFIED, http_date(&timestamp(summary.modified_ms)));
        headers.insert(names::CONTENT_TYPE, HeaderValue::from_static("binary/octet-stream"));
        for (name, value) in attributes.headers {
            if let Ok(name) = HeaderName::try_from(name) {
                set_header(headers, name, value);
            }
        }
        self.override_headers(target, headers)?;
        if !conditions::is_modified(&self.headers, OF_READ, &summary)? {
            response.status = Some(StatusCode::NOT_MODIFIED);
            return Ok(response);
        }
        let part = target.parameter("partNumber").map(|number| self.part_range(number, &content, headers));
        let range = part.unwrap_or_else(|| conditions::range(&self.headers, &summary))?;
        if let Some(Range { start, end }) = range {
            response.status = Some(StatusCode::PARTIAL_CONTENT);
            set_header(headers, names::CONTENT_RANGE, format!("bytes {start}-{}/{}", end - 1, summary.size));
        } else if header(&self.headers, "x-amz-checksum-mode")
            .is_some_and(|it| it.eq_ignore_ascii_case("enabled"))
        {
            set_checksum_headers(headers, attributes.checksum.as_ref());
        }
        if !attributes.tags.is_empty() && tags_refusal.is_none() {
            headers.insert("x-amz-tagging-count", attributes.tags.len().into());
        }
        let range = range.unwrap_or(0..summary.size);
        let length = range.end - range.start;
        headers.insert(names::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
        headers.insert(names::CONTENT_LENGTH, length.into());
        if !is_head {
            let ticket =
                self.extensions.get().ok_or_else(|| s3_error!(InternalError, "it was not admitted"))?;
            response.output = download::body(&bucket, &content, range, self.gate.options(), ticket).await?;
        }
        Ok(response)
    }

    fn override_headers(&self, target: &Target, headers: &mut HeaderMap) -> S3Result {
        for (parameter, value) in &target.query {
            let name = parameter.strip_prefix("response-");
            let Some(name) = STANDARD_HEADERS.into_iter().find(|known| Some(*known) == name) else {
                continue;
            };
            // Overriding a header needs a signature. Otherwise anybody could override the content type of a
            // public object, and have it served as a web page.
            if self.caller().is_none() {
                return Err(s3_error!(InvalidRequest, "{parameter} needs a signature"));
            }
            let invalid = |_| s3_error!(InvalidArgument, "{parameter} has a control character");
            headers.insert(name, HeaderValue::try_from(value).map_err(invalid)?);
        }
        Ok(())
    }

    /// Returns the byte range of a part. An object that was not uploaded in parts is its own first part.
    fn part_range(
        &self,
        number: &str,
        content: &Content,
        headers: &mut HeaderMap,
    ) -> S3Result<Option<Range<u64>>> {
        if self.headers.contains_key(names::RANGE) {
            return Err(s3_error!(InvalidRequest, "a read has Range or partNumber, not both"));
        }
        let index = part_number(number.parse().ok())? as usize - 1;
        let sizes: Vec<u64> = match content {
            Content::Parts { blobs, .. } => {
                headers.insert("x-amz-mp-parts-count", blobs.len().into());
                blobs.iter().map(|blob| blob.size).collect()
            }
            whole => vec![whole.size()],
        };
        let Some(size) = sizes.get(index) else {
            let message = format!("the last part of the object is {}", sizes.len());
            return Err(custom("InvalidPartNumber", StatusCode::RANGE_NOT_SATISFIABLE, message));
        };
        let start: u64 = sizes[..index].iter().sum();
        match (size, content.size()) {
            (_, 0) => Ok(None),
            (0, _) => Err(s3_error!(InvalidRange, "the part is empty")),
            _ => Ok(Some(start..start + size)),
        }
    }

    pub async fn get_object_attributes(
        &self,
        input: GetObjectAttributesInput,
    ) -> S3Result<GetObjectAttributesOutput> {
        let found =
            self.object(Action::GetObject, &input.bucket, &input.key, input.version_id.as_deref()).await?;
        let Object { summary, attributes, content } = found.object;
        let mut output = GetObjectAttributesOutput {
            version_id: found.version_id,
            last_modified: Some(timestamp(summary.modified_ms)),
            ..Default::default()
        };
        for name in input.object_attributes.iter().flat_map(|names| names.as_str().split(',')) {
            match name.trim() {
                "ETag" => output.e_tag = Some(dto::ETag::Strong(summary.etag.clone())),
                "ObjectSize" => output.object_size = Some(summary.size.cast_signed()),
                "StorageClass" => output.storage_class = Some(dto::StorageClass::from_static("STANDARD")),
                "ObjectParts" => output.object_parts = describe_parts(&content, &input)?,
                "Checksum" => output.checksum = attributes.checksum.as_ref().map(describe_checksum),
                other => return Err(s3_error!(InvalidArgument, "an object has no attribute {other:?}")),
            }
        }
        Ok(output)
    }
}

/// Converts a checksum for `GetObjectAttributes`, where S3 omits the suffix `-N` with the number of parts.
fn describe_checksum(checksum: &quorate_files::Checksum) -> dto::Checksum {
    let checksum_type = Some(dto::ChecksumType::from_static(kind_of(checksum)));
    let mut described = dto::Checksum { checksum_type, ..Default::default() };
    let value = checksum.value.split('-').next().unwrap_or_default().into();
    fill(checksum_fields!(described), Some(&quorate_files::Checksum { value, ..checksum.clone() }));
    described
}

fn describe_parts(
    content: &Content,
    input: &GetObjectAttributesInput,
) -> S3Result<Option<GetObjectAttributesParts>> {
    let Content::Parts { blobs, .. } = content else { return Ok(None) };
    let (after, limit) = (input.part_number_marker.unwrap_or(0), page_size(input.max_parts)?);
    let listed = (1..).zip(blobs).filter(|(number, _)| *number > after).take(limit as usize);
    let part = |(number, blob): (i32, &quorate_files::Blob)| dto::ObjectPart {
        part_number: Some(number),
        size: Some(blob.size.cast_signed()),
        ..Default::default()
    };
    let parts: Vec<_> = listed.map(part).collect();
    let (last, count) = (parts.last().and_then(|part| part.part_number), blobs.len() as i32);
    Ok(Some(GetObjectAttributesParts {
        total_parts_count: Some(count),
        part_number_marker: Some(after),
        next_part_number_marker: last,
        max_parts: Some(limit.cast_signed()),
        is_truncated: Some(last.is_some_and(|last| last < count)),
        parts: Some(parts),
    }))
}
