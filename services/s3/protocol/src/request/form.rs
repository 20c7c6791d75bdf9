//! Reads the fields of a POST form, verifies their signature and policy, and streams the form's file.
//!
//! `s3s` is not used for forms: it would hold the file in memory, and let a policy expire after 15 minutes.

mod multipart;
mod policy;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::stream;
use http::{HeaderMap, HeaderName};
use http_body::Frame;
use http_body_util::StreamBody;
use ring::hmac::{self, HMAC_SHA1_FOR_LEGACY_USE_ONLY, HMAC_SHA256};
use s3s::auth::Credentials;
use s3s::dto::Tagging;
use s3s::{Body, S3Error, S3Result, s3_error};
use time::OffsetDateTime;

use super::headers::check_headers;
use super::signature::{ALGORITHM, mismatch, parse_amz_date};
use super::target::check_key_length;
use super::{Kind, MAX_SKEW_SECONDS};
use crate::MAX_PUT_BYTES;
use crate::access::Gate;
use crate::attributes::{METADATA_PREFIX, STANDARD_HEADERS};
use crate::error::{Detailed, invalid_argument};
use crate::text::{from_hex, header_value, percent_encode};
use multipart::{MAX_FIELD_BYTES, MAX_TRAILING_BYTES, Reader, fields_too_large};

pub const MAX_FORM_BYTES: u64 = MAX_PUT_BYTES + (MAX_FIELD_BYTES + MAX_TRAILING_BYTES) as u64;

/// The variable that stands for the file's name in any field.
const FILE_NAME: &str = "${filename}";

/// A browser's form upload whose fields have been read, but whose file has not.
pub struct Form {
    pub fields: Fields,
    reader: Reader,
}

/// The fields before the file, by their names in lower case.
#[derive(Default)]
pub struct Fields {
    values: BTreeMap<String, String>,
    file_name: String,
}

impl Form {
    pub async fn read(content_type: &str, body: Body) -> S3Result<Form> {
        let mut reader = Reader::new(content_type, body)?;
        let mut fields = Fields::default();
        while let Some(part) = reader.next_part().await? {
            if part.name == "file" {
                fields.set_file_name(&part.file_name)?;
                return Ok(Form { fields, reader });
            }
            fields.add(part.name, reader.text().await?)?;
        }
        Err(invalid_argument("file", 0, "a form needs the field \"file\", after all the others"))
    }

    /// Returns the fields and the file. The file fails with an [`S3Error`] as soon as it exceeds `sizes`, and
    /// ends only after the whole request has arrived.
    pub fn into_file(self, sizes: RangeInclusive<u64>) -> (Fields, Body) {
        let (least, most) = sizes.into_inner();
        let frames = stream::try_unfold((self.reader, 0), move |(mut reader, size)| async move {
            let piece = reader.piece().await?;
            let size = size + piece.as_ref().map_or(0, |piece| piece.len() as u64);
            match piece {
                _ if size > most => Err(file_too_large(most).with("ProposedSize", size)),
                Some(piece) => Ok(Some((Frame::data(piece), (reader, size)))),
                None if size < least => {
                    Err(s3_error!(EntityTooSmall, "the form's file has {least} bytes at least")
                        .with("ProposedSize", size)
                        .with("MinSizeAllowed", least))
                }
                None => reader.finish().await.map(|()| None),
            }
        });
        (self.fields, Body::http_body_unsync(StreamBody::new(frames)))
    }
}

pub fn file_too_large(most: u64) -> S3Error {
    s3_error!(EntityTooLarge, "the form's file has {most} bytes at most").with("MaxSizeAllowed", most)
}

fn invalid_field(name: &str, why: &str) -> S3Error {
    s3_error!(InvalidArgument, "the field {name} {why}").with("ArgumentName", name)
}

impl Fields {
    fn add(&mut self, name: String, value: String) -> S3Result {
        match self.values.get_mut(&name) {
            None => _ = self.values.insert(name, value),
            Some(first) if name.starts_with(METADATA_PREFIX) || name.starts_with("x-ignore-") => {
                first.extend([",", &value])
            }
            Some(first) if *first == value => {}
            Some(_) => return Err(invalid_field(&name, "is there with two values")),
        }
        Ok(())
    }

    fn set_file_name(&mut self, path: &str) -> S3Result {
        self.file_name = path.rsplit(['/', '\\']).next().unwrap_or_default().into();
        let uses: usize = self.values.values().map(|value| value.matches(FILE_NAME).count()).sum();
        if uses * self.file_name.len() > MAX_FIELD_BYTES {
            return Err(fields_too_large());
        }
        self.values.values_mut().for_each(|value| *value = value.replace(FILE_NAME, &self.file_name));
        Ok(())
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    fn required(&self, name: &str) -> S3Result<&str> {
        let missing = || invalid_field(name, "is needed, before the file").with("ArgumentValue", "");
        self.get(name).filter(|value| !value.is_empty()).ok_or_else(missing)
    }

    pub fn key(&self) -> S3Result<&str> {
        let key = self.required("key")?;
        check_key_length(key).map(|()| key)
    }

    /// Verifies the signature of the policy. Returns `None` if the form is not signed.
    pub async fn authenticate(&self, gate: &Gate) -> S3Result<Option<Credentials>> {
        let has_any = |names: [&str; 2]| names.iter().any(|name| self.get(name).is_some());
        let is_v4 = has_any(["x-amz-credential", "x-amz-signature"]);
        let ((id, scope), signature) = match (is_v4, has_any(["awsaccesskeyid", "signature"])) {
            (false, false) => return Ok(None),
            (true, true) => {
                return Err(s3_error!(InvalidArgument, "a form has one signature, of version 4 or 2"));
            }
            (true, false) => (self.credential()?, self.required("x-amz-signature")?),
            (false, true) => ((self.required("awsaccesskeyid")?, ""), self.required("signature")?),
        };
        let policy = self.required("policy")?;
        let access_key = gate.key(id).await.map_err(|error| error.with("AWSAccessKeyId", id))?;
        let secret = access_key.secret.as_str();
        let (key, tag) = if is_v4 {
            let first = hmac::Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes());
            let derive =
                |key, part: &str| hmac::Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
            (scope.split('/').fold(first, derive), from_hex(signature))
        } else {
            (
                hmac::Key::new(HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes()),
                STANDARD.decode(signature).ok(),
            )
        };
        hmac::verify(&key, policy.as_bytes(), &tag.unwrap_or_default())
            .map_err(|_| mismatch("the signature does not match the policy", id, policy, signature))?;
        Ok(Some(Credentials { access_key: id.into(), secret_key: secret.into() }))
    }

    /// Returns the access key id and the credential scope of a form signed with AWS Signature Version 4.
    fn credential(&self) -> S3Result<(&str, &str)> {
        if self.required("x-amz-algorithm")? != ALGORITHM {
            return Err(invalid_field("x-amz-algorithm", "can only be AWS4-HMAC-SHA256"));
        }
        let date = self.required("x-amz-date")?;
        let signed_at = parse_amz_date(date)
            .ok_or_else(|| invalid_field("x-amz-date", "is a time such as 20300131T235959Z"))?;
        // A form may be old, but one from the future would evade a policy's limit on `s3:signatureAge`.
        if signed_at > OffsetDateTime::now_utc().unix_timestamp() + i64::from(MAX_SKEW_SECONDS) {
            let error = s3_error!(RequestTimeTooSkewed, "the form's x-amz-date is in the future");
            return Err(error.with("RequestTime", date));
        }
        let (id, scope) = self.required("x-amz-credential")?.split_once('/').unwrap_or_default();
        match scope.split('/').collect::<Vec<_>>()[..] {
            [day, _, "s3", "aws4_request"] if date.get(..8) == Some(day) => Ok((id, scope)),
            _ => Err(invalid_field(
                "x-amz-credential",
                "is ID/DAY/REGION/s3/aws4_request, with x-amz-date's day",
            )),
        }
    }

    /// Converts the form's fields, including those of its signature, into the headers of an equivalent PUT.
    ///
    /// The request's own headers are not signed, and so have no effect. One that asks for encryption, a lock,
    /// an ACL or a storage class is refused, unless a field says the same.
    pub fn headers(&self, mut of_request: HeaderMap) -> S3Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        for (field, value) in &self.values {
            let (name, value) = match field.as_str() {
                // A browser also sends the inputs that were left empty.
                name if value.is_empty() && !name.starts_with(METADATA_PREFIX) => continue,
                "acl" => ("x-amz-acl", value.clone()),
                "tagging" => ("x-amz-tagging", tags_as_query(value)?),
                name @ ("content-md5" | "if-match" | "if-none-match") => (name, value.clone()),
                name if name.starts_with("x-amz-") || STANDARD_HEADERS.contains(&name) => {
                    (name, value.clone())
                }
                _ => continue,
            };
            let invalid = || invalid_field(field, "cannot be a header with this value");
            let name = HeaderName::try_from(name).map_err(|_| invalid())?;
            let value = header_value(value).ok_or_else(invalid)?;
            if headers.try_insert(name, value.clone()).map_err(|_| invalid())?.is_some_and(|it| it != value) {
                return Err(invalid_field(field, "is there with two values"));
            }
        }
        check_headers(&headers, Kind::Form, true)?;
        for (name, value) in &headers {
            if of_request.get(name) == Some(value) {
                of_request.remove(name);
            }
        }
        check_headers(&of_request, Kind::Other, true)?;
        Ok(headers)
    }
}

fn tags_as_query(xml: &str) -> S3Result<String> {
    let tags = crate::xml::read::<Tagging>(xml.as_bytes())?.tag_set.into_iter();
    let pairs =
        tags.map(|tag| [tag.key, tag.value].map(|text| percent_encode(text.unwrap_or_default())).join("="));
    Ok(pairs.collect::<Vec<_>>().join("&"))
}
