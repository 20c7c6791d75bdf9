//! The body of an error. Amazon adds elements to `Code` and `Message`, and programs read them; `s3s` has no
//! place for them, so they travel as the error's source.

use bytes::Bytes;
use http::{HeaderMap, Method, Response};
use quick_xml::escape::{partial_escape, unescape};
use s3s::{Body, S3Error, S3ErrorCode as Code};
use time::OffsetDateTime;

use crate::exchange::Exchange;
use crate::request::{MAX_SKEW_SECONDS, signature};
use crate::text::{escape_controls, header, iso_date};

#[derive(Debug, thiserror::Error)]
#[error("{0:?}")]
struct Details(Vec<(&'static str, String)>);

fn details(error: &S3Error) -> &[(&'static str, String)] {
    error.source().and_then(|source| source.downcast_ref::<Details>()).map_or(&[], |details| &details.0)
}

pub trait Detailed: Sized {
    /// Adds an element to the error's body, unless it has one of that name.
    fn with(self, element: &'static str, value: impl ToString) -> Self;

    fn with_some(self, element: &'static str, value: Option<impl ToString>) -> Self {
        value.into_iter().fold(self, |error, value| error.with(element, value))
    }
}

impl Detailed for S3Error {
    fn with(mut self, element: &'static str, value: impl ToString) -> S3Error {
        let mut all = details(&self).to_vec();
        if all.iter().all(|(name, _)| *name != element) {
            all.push((element, value.to_string()));
            self.set_source(Box::new(Details(all)));
        }
        self
    }
}

/// Returns `InvalidArgument` for a header, a parameter or a field. The value must not be a secret.
pub fn invalid_argument(name: &str, value: impl ToString, message: impl Into<String>) -> S3Error {
    S3Error::with_message(Code::InvalidArgument, message.into())
        .with("ArgumentName", name)
        .with("ArgumentValue", value)
}

/// Returns the element `<Error>`.
pub fn to_document(error: &S3Error) -> Bytes {
    let code = error.code().as_str();
    let first = [("Code", code), ("Message", error.message().unwrap_or(code))];
    let mut xml = String::from("<Error>");
    for (name, value) in first.into_iter().chain(details(error).iter().map(|(name, value)| (*name, &**value)))
    {
        // XML 1.0 cannot carry these characters even as references, and an SDK that cannot parse the body
        // loses the code.
        let is_illegal = |it| it < ' ' && !"\t\n\r".contains(it) || matches!(it, '\u{fffe}' | '\u{ffff}');
        xml.extend(["<", name, ">", &partial_escape(value.replace(is_illegal, "\u{fffd}")), "</", name, ">"]);
    }
    xml.push_str("</Error>");
    escape_controls(xml.as_bytes()).unwrap_or_else(|| xml.into()).into()
}

/// Recovers the error from an answer with which `s3s` itself has refused a request, and corrects the codes
/// in which `s3s` differs from Amazon.
pub fn of_library(response: &Response<Body>) -> Option<S3Error> {
    let body = (response.status().as_u16() >= 400).then(|| response.body().bytes())??;
    let element = |name: &str| {
        let (_, rest) = str::from_utf8(&body).ok()?.split_once(&format!("<{name}>"))?;
        Some(unescape(rest.split('<').next()?).ok()?.into_owned())
    };
    let mut error = S3Error::new(Code::from_bytes(element("Code")?.as_bytes())?);
    error.set_status_code(response.status());
    let Some(message) = element("Message") else { return Some(error) };
    let argument = message.strip_prefix("invalid query: ").and_then(|rest| rest.split_once(": "));
    Some(match (message.as_str(), argument) {
        (_, Some((name, value))) => invalid_argument(name, value, &message),
        ("invalid header: authorization", _) => {
            S3Error::with_message(Code::AuthorizationHeaderMalformed, message)
        }
        ("invalid header: x-amz-content-sha256", _) => {
            S3Error::with_message(Code::InvalidArgument, message).with("ArgumentName", "x-amz-content-sha256")
        }
        ("missing presigned url v2 fields", _) => S3Error::with_message(Code::AccessDenied, message),
        ("request date is later than server time too much", _) => {
            S3Error::with_message(Code::AccessDenied, "the URL is not valid yet")
        }
        _ => {
            error.set_message(message);
            error
        }
    })
}

/// Adds XML elements such as `<Key>` to the error's body, depending on its code and on the request.
pub fn add_details(error: S3Error, request: &Exchange) -> S3Error {
    let Exchange { target, headers, method, .. } = request;
    let key = Some(&target.key).filter(|key| !key.is_empty());
    let error = add_details_of_object(error, &target.key, headers);
    match error.code().as_str() {
        "NoSuchVersion" => error.with_some("Key", key).with_some("VersionId", target.parameter("versionId")),
        "NoSuchUpload" | "InvalidPart" | "InvalidPartOrder" => {
            error.with_some("UploadId", target.parameter("uploadId"))
        }
        "NoSuchBucket"
        | "BucketAlreadyOwnedByYou"
        | "BucketNotEmpty"
        | "InvalidBucketName"
        | "NoSuchBucketPolicy"
        | "NoSuchCORSConfiguration"
        | "NoSuchLifecycleConfiguration"
        | "NoSuchPublicAccessBlockConfiguration"
        | "NoSuchTagSet"
        | "NoSuchWebsiteConfiguration"
        | "ObjectLockConfigurationNotFoundError"
        | "OwnershipControlsNotFoundError"
        | "ReplicationConfigurationNotFoundError"
        | "ServerSideEncryptionConfigurationNotFoundError" => error.with("BucketName", &target.bucket),
        "MethodNotAllowed" | "AccessForbidden" => {
            let asked =
                header(headers, "access-control-request-method").filter(|_| method == Method::OPTIONS);
            let resource = match key {
                _ if error.headers().is_some_and(|it| it.contains_key("x-amz-delete-marker")) => {
                    "DeleteMarker"
                }
                Some(_) => "OBJECT",
                None if target.bucket.is_empty() => "SERVICE",
                None => "BUCKET",
            };
            error.with("Method", asked.unwrap_or(method.as_str())).with("ResourceType", resource)
        }
        "InvalidRange" => error.with_some("RangeRequested", header(headers, "range")),
        "InvalidStorageClass" => {
            error.with_some("StorageClassRequested", header(headers, "x-amz-storage-class"))
        }
        "InvalidURI" => error.with("URI", request.uri.path()),
        "XAmzContentSHA256Mismatch" => {
            error.with_some("ClientComputedContentSHA256", header(headers, "x-amz-content-sha256"))
        }
        _ => add_details_of_signature(error, request),
    }
}

/// Adds the XML elements to an error that come from the object's key and headers. For a form upload, both are
/// taken from the form's fields.
pub fn add_details_of_object(error: S3Error, key: &str, headers: &HeaderMap) -> S3Error {
    match error.code().as_str() {
        "NoSuchKey" if !key.is_empty() => error.with("Key", key),
        "PreconditionFailed" => {
            let names = ["If-Match", "If-Unmodified-Since", "If-None-Match", "x-amz-rename-source-if-match"];
            error.with_some("Condition", names.into_iter().find(|name| headers.contains_key(*name)))
        }
        "InvalidDigest" => error.with_some("Content-MD5", header(headers, "content-md5")),
        _ => error,
    }
}

fn add_details_of_signature(error: S3Error, request: &Exchange) -> S3Error {
    let Exchange { target, headers, .. } = request;
    let now = || iso_date(OffsetDateTime::now_utc().unix_timestamp());
    match error.code().as_str() {
        "InvalidAccessKeyId" => error.with_some("AWSAccessKeyId", signature::claimed_key(request)),
        "SignatureDoesNotMatch" if error.message().is_none() => signature::explain_mismatch(request),
        "RequestTimeTooSkewed" => error
            .with_some("RequestTime", header(headers, "x-amz-date").or(header(headers, "date")))
            .with("ServerTime", now())
            .with("MaxAllowedSkewMilliseconds", MAX_SKEW_SECONDS * 1000),
        "AccessDenied" if error.message() == Some("Request has expired") => error
            .with_some("X-Amz-Expires", target.parameter("X-Amz-Expires"))
            .with_some("Expires", signature::expiry(target).map(iso_date))
            .with("ServerTime", now()),
        _ => error,
    }
}
