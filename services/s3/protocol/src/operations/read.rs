//! GetObject and HeadObject: each reads the object's record with one query, and GetObject then reads its
//! blocks.

use std::ops::Range;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header as names};
use quorate_files::{Checksum, Object};
use quorate_s3_encryption::Mode;
use s3s::{Body, S3Response, S3Result, s3_error};

use super::multipart::part_number;
use super::permit::Permit;
use super::{Call, download, lock};
use crate::access::Found;
use crate::action::Action;
use crate::attributes::{STANDARD, STANDARD_HEADERS, storage_class};
use crate::checksum::{checksum_of_part, checksum_of_range, kind_of, set_checksum_headers};
use crate::conditions::{self, OF_READ};
use crate::encryption;
use crate::error::{Detailed, custom};
use crate::request::Target;
use crate::text::{header_value, http_date, set_header, timestamp};

/// The bytes that a read asks for.
struct Selection {
    /// The byte range to send, or `None` to send the whole object with the status 200.
    range: Option<Range<u64>>,
    /// The checksum of exactly these bytes, if there is one.
    checksum: Option<Checksum>,
}

pub fn set_version_headers(headers: &mut HeaderMap, etag: &str, version_id: Option<String>) {
    set_header(headers, names::ETAG, ["\"", etag, "\""].concat());
    if let Some(version_id) = version_id {
        set_header(headers, "x-amz-version-id", version_id);
    }
}

fn set_stored_headers(headers: &mut HeaderMap, Object { summary, attributes, .. }: &Object) {
    set_header(headers, names::LAST_MODIFIED, http_date(&timestamp(summary.modified_ms)));
    headers.insert(names::CONTENT_TYPE, HeaderValue::from_static("binary/octet-stream"));
    // Without this, a browser would run an object with a generic content type as HTML if it looks like HTML.
    headers.insert(names::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    for (name, value) in attributes.client_headers() {
        if let Ok(name) = HeaderName::try_from(name) {
            set_header(headers, name, value);
        }
    }
    if storage_class(attributes) != STANDARD {
        set_header(headers, "x-amz-storage-class", storage_class(attributes));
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
        self.gate.rights(self.caller(), bucket).await?.find(action, key, version).await
    }

    pub async fn get_object(&self, target: &Target, is_head: bool) -> S3Result<S3Response<Body>> {
        let key = &target.key;
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let version = target.parameter("versionId");
        let Found { mut bucket, object, version_id, tags_refusal } =
            rights.find(Action::GetObject, key, version).await?;
        let Object { summary, attributes, .. } = &object;
        let customers = self.check_read_key(attributes)?;
        let mut response = S3Response::with_headers(Body::empty(), HeaderMap::with_capacity(12));
        let headers = &mut response.headers;
        set_version_headers(headers, &summary.etag, version_id);
        set_stored_headers(headers, &object);
        self.override_headers(target, headers)?;
        if conditions::unmodified_by(&self.headers, OF_READ, summary)?.is_some() {
            for name in STANDARD_HEADERS.into_iter().filter(|name| name.starts_with("content-")) {
                headers.remove(name);
            }
            response.status = Some(StatusCode::NOT_MODIFIED);
            return Ok(response);
        }
        let Selection { range, checksum } = self.select(target, &object, headers)?;
        if let Some(Range { start, end }) = range {
            response.status = Some(StatusCode::PARTIAL_CONTENT);
            set_header(headers, names::CONTENT_RANGE, format!("bytes {start}-{}/{}", end - 1, summary.size));
        }
        if let Some((selected, whole)) = checksum.zip(attributes.checksum.as_ref())
            && self.wants_checksum()
        {
            set_checksum_headers(headers, Some(&selected));
            set_header(headers, "x-amz-checksum-type", kind_of(whole));
        }
        encryption::set_headers(headers, Mode::of_whole(attributes), &self.headers);
        lock::set_headers(headers, &rights.on_record(&object), key, attributes);
        if version.is_none() {
            let modified_ms = Some(summary.modified_ms);
            self.set_expiration(headers, &target.bucket, key, summary.size, modified_ms, &attributes.tags)
                .await;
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
            let cipher = self.cipher(customers, &mut bucket, attributes).await?;
            let permit =
                || Permit::new(self, &target.bucket, &target.key, target.parameter("versionId"), &object);
            response.output =
                download::body(&bucket, &object, cipher, range, self.gate.options(), ticket, permit).await?;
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
            if !self.caller().is_signed() {
                return Err(s3_error!(InvalidRequest, "{parameter} needs a signature"));
            }
            let invalid = || s3_error!(InvalidArgument, "{parameter} has a control character");
            headers.insert(name, header_value(value).ok_or_else(invalid)?);
        }
        Ok(())
    }

    fn wants_checksum(&self) -> bool {
        self.optional("x-amz-checksum-mode").is_some_and(|it| it.eq_ignore_ascii_case("enabled"))
    }

    /// Evaluates `Range` or `partNumber`. An object that was not uploaded in parts is its own first part.
    fn select(&self, target: &Target, object: &Object, headers: &mut HeaderMap) -> S3Result<Selection> {
        let whole = 0..object.summary.size;
        let checksum = object.attributes.checksum.clone();
        let Some(number) = target.parameter("partNumber") else {
            let range = conditions::range(&self.headers, &object.summary)?;
            let checksum = match &range {
                Some(range) if *range != whole => {
                    self.wants_checksum().then(|| checksum_of_range(object, range)).flatten()
                }
                _ => checksum,
            };
            return Ok(Selection { range, checksum });
        };
        if self.headers.contains_key(names::RANGE) {
            return Err(s3_error!(InvalidRequest, "a read has Range or partNumber, not both"));
        }
        let index = part_number(number)? as usize - 1;
        let parts = object.parts();
        let (range, checksum) = match parts.get(index) {
            Some(part) => {
                headers.insert("x-amz-mp-parts-count", parts.len().into());
                let start: u64 = parts[..index].iter().map(|part| part.size).sum();
                (start..start + part.size, checksum_of_part(object, part))
            }
            None if index == 0 => (whole.clone(), checksum),
            None => {
                let count = parts.len().max(1);
                let message = format!("the last part of the object is {count}");
                let error = custom("InvalidPartNumber", StatusCode::RANGE_NOT_SATISFIABLE, message);
                return Err(error.with("PartNumberRequested", number).with("ActualPartCount", count));
            }
        };
        if range.is_empty() && !whole.is_empty() {
            return Err(s3_error!(InvalidRange, "the part is empty"));
        }
        Ok(Selection { range: Some(range).filter(|range| !range.is_empty()), checksum })
    }
}
