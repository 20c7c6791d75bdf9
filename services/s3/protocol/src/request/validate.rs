//! Refuses requests that the S3 library `s3s` would partly ignore or misinterpret.
//!
//! `s3s` ignores unknown parameters when it routes a request, so `DELETE /bucket/key?annotation` would delete
//! the object. It verifies only the signed headers, so the holder of a presigned PUT could add
//! `x-amz-copy-source`. And it accepts a version 2 signature no matter how old the signature is.

use http::request::Parts;
use http::{HeaderMap, HeaderName, Method};
use s3s::{S3Result, s3_error};

use super::headers::{check_headers, misplaced};
use super::names::{Subresource, is_lacking, operation};
use super::signature::{amz_date, invalid_query};
use super::target::{Kind, Target, XmlOperation};
use crate::error::{Detailed, invalid_argument, with_headers};
use crate::text::{header, header_value, parse_http_date, set_header};

/// The account that S3 clients see as the owner of all buckets and objects.
pub const OWNER: &str = "quorate";

/// The region that is reported to clients.
pub const REGION: &str = "us-east-1";

pub const MAX_SKEW_SECONDS: u32 = 15 * 60;

/// The maximum lifetime of a URL presigned with AWS Signature Version 4: a week, as in S3.
const MAX_LIFETIME_SECONDS: u32 = 7 * 24 * 60 * 60;

const MAX_PARAMETERS: usize = 100;

/// Subresources that a signature of version 2 does not cover. The holder of a signed PUT could otherwise add
/// `?legal-hold` to it.
const NEED_VERSION_4: [&str; 6] =
    ["encryption", "legal-hold", "ownershipControls", "policyStatus", "retention", "transaction"];

/// Parameters `X-Amz-NAME` that belong to a signature.
const OF_SIGNATURE: [&str; 8] = [
    "algorithm",
    "content-sha256",
    "credential",
    "date",
    "expires",
    "security-token",
    "signature",
    "signedheaders",
];

/// Validates a request, and returns its kind. Also copies the `x-amz-` parameters of a presigned
/// URL into the headers.
pub fn validate(request: &mut Parts, target: &Target) -> S3Result<Kind> {
    check_region(&request.headers)?;
    let subresource = subresource(&request.method, target)?;
    if operation(request, target).is_none() {
        return Err(s3_error!(MethodNotAllowed, "there is no {} at this address", request.method));
    }
    check_signature(&request.headers, target, subresource)?;
    check_lifetime(target)?;
    supply_date(&mut request.headers)?;
    hoist(&mut request.headers, target)?;
    let is_write = !matches!(request.method, Method::GET | Method::HEAD);
    check_repeated(&request.headers, is_write)?;
    // Classify the request only after `hoist` has copied the query parameters into the headers:
    // `x-amz-copy-source` may have come as a parameter.
    let kind = target.kind(request, subresource);
    check_headers(&request.headers, kind, is_write)?;
    let has = |name: &str| request.headers.contains_key(name);
    // Refuse these headers on a write that does not support them, instead of silently ignoring them.
    let takes_conditions = !target.key.is_empty()
        && (matches!(subresource, None | Some("renameObject"))
            || subresource == Some("uploadId") && request.method == Method::POST);
    for (name, is_misplaced) in [
        ("if-match", !takes_conditions),
        ("if-none-match", !takes_conditions),
        ("if-modified-since", true),
        ("if-unmodified-since", true),
        ("content-range", true),
        ("x-amz-rename-source", kind != Kind::Rename),
        ("x-amz-copy-source-range", kind == Kind::Copy),
    ] {
        if is_write && is_misplaced && has(name) {
            return Err(misplaced(name));
        }
    }
    if request.method == Method::POST {
        check_type(&mut request.headers, target, kind)?;
    }
    Ok(kind)
}

/// `s3s` treats every POST of the type `multipart/form-data` as a form, and would let a form's signature
/// authorize it. The POSTs that begin and complete a multipart upload may have that type too. So their type
/// is hidden from `s3s` behind a leading space, which a signature of version 4 disregards.
fn check_type(headers: &mut HeaderMap, target: &Target, kind: Kind) -> S3Result {
    let media_type = header(headers, "content-type").unwrap_or_default();
    match (kind, media_type.to_ascii_lowercase().starts_with("multipart/form-data")) {
        (Kind::Form, false) => {
            let condition = "a POST to a bucket has the type multipart/form-data";
            Err(s3_error!(PreconditionFailed, "{condition}").with("Condition", condition))
        }
        (Kind::Form, true) | (_, false) => Ok(()),
        (Kind::BeginUpload | Kind::Xml(XmlOperation::CompleteUpload), true) => {
            if is_header_v2(headers) || target.parameter("Signature").is_some() {
                return Err(s3_error!(InvalidRequest, "this Content-Type needs a signature of version 4"));
            }
            let hidden = format!(" {media_type}");
            set_header(headers, "content-type", hidden);
            Ok(())
        }
        _ => Err(s3_error!(MethodNotAllowed, "a form is posted to its bucket, without a key or a query")),
    }
}

/// Restores the `Content-Type` that [`validate`] has hidden from `s3s`.
pub fn restore_type(headers: &mut HeaderMap) {
    if let Some(media_type) =
        header(headers, "content-type").and_then(|it| it.strip_prefix(' ')).map(String::from)
    {
        set_header(headers, "content-type", media_type);
    }
}

fn is_header_v2(headers: &HeaderMap) -> bool {
    header(headers, "authorization").is_some_and(|text| text.starts_with("AWS "))
}

/// A signature of version 4 may have its time in `Date`, but `s3s` reads only `x-amz-date`. The added header
/// need not be signed, because the time is a line of the signed text.
fn supply_date(headers: &mut HeaderMap) -> S3Result {
    if headers.contains_key("authorization") && !is_header_v2(headers) {
        let date = amz_date(headers)
            .ok_or_else(|| s3_error!(AccessDenied, "the signature needs a valid Date or x-amz-date"))?;
        if !headers.contains_key("x-amz-date") {
            set_header(headers, "x-amz-date", date);
        }
    }
    Ok(())
}

fn subresource(method: &Method, target: &Target) -> S3Result<Option<&'static str>> {
    if target.query.len() > MAX_PARAMETERS {
        return Err(s3_error!(InvalidArgument, "a query has {MAX_PARAMETERS} parameters at most"));
    }
    let (mut found, mut others) = (None, Vec::new());
    for (at, (name, _)) in target.query.iter().enumerate() {
        // Refuse a repeated parameter: AWS Signature Version 2 would cover only one of its occurrences.
        if target.query[..at].iter().any(|(earlier, _)| earlier == name) {
            return Err(
                s3_error!(InvalidArgument, "the parameter {name} is there twice").with("ArgumentName", name)
            );
        }
        let Some(subresource) = Subresource::find(name) else {
            others.push(name.as_str());
            continue;
        };
        if subresource.operation(method, target).is_none() {
            if is_lacking(name) || name == "encryption" && method == Method::PUT {
                return Err(s3_error!(NotImplemented, "{method} with ?{name} is not supported"));
            }
            return Err(s3_error!(MethodNotAllowed, "there is no {method} with ?{name} at this address"));
        }
        if let Some(other) = found.replace(subresource.name) {
            return Err(s3_error!(InvalidArgument, "?{other} and ?{name} are different operations"));
        }
    }
    let is_understood = |name: &&str| match (*name, method, found) {
        (_, &Method::GET | &Method::HEAD, _) => true,
        ("id", _, Some(setting)) => is_lacking(setting),
        ("partNumber", _, found) => found == Some("uploadId"),
        ("versionId", &Method::DELETE, None)
        | ("versionId", _, Some("acl" | "legal-hold" | "retention" | "tagging")) => !target.key.is_empty(),
        ("AWSAccessKeyId" | "Expires" | "Signature" | "content-md5" | "content-type", ..) => true,
        _ => name.starts_with("x-") || name.starts_with("X-"),
    };
    if let Some(name) = others.into_iter().find(|name| !is_understood(name)) {
        return Err(s3_error!(NotImplemented, "{method} with ?{name} is not supported"));
    }
    if method == Method::PUT && found == Some("uploadId") && target.parameter("partNumber").is_none() {
        return Err(invalid_argument("partNumber", "", "the parameter partNumber is missing"));
    }
    Ok(found)
}

fn check_signature(headers: &HeaderMap, target: &Target, subresource: Option<&str>) -> S3Result<()> {
    let authorization = header(headers, "authorization");
    let (is_presigned_v2, is_presigned_v4) =
        (target.parameter("Signature").is_some(), target.parameter("X-Amz-Signature").is_some());
    let count = headers.get_all("authorization").iter().count();
    if count + usize::from(is_presigned_v2) + usize::from(is_presigned_v4) > 1 {
        return Err(s3_error!(InvalidArgument, "a request has one signature, in a header or in its query")
            .with("ArgumentName", "Authorization"));
    }
    if let Some(name) = subresource.filter(|name| NEED_VERSION_4.contains(name))
        && (is_header_v2(headers) || is_presigned_v2)
    {
        return Err(s3_error!(InvalidRequest, "?{name} needs a signature of version 4"));
    }
    if count == 0 && !is_presigned_v4 && target.parameter("X-Amz-Credential").is_some() {
        return Err(invalid_query("the URL has X-Amz-Credential, and no X-Amz-Signature"));
    }
    if is_header_v2(headers) {
        let date =
            header(headers, "x-amz-date").or_else(|| header(headers, "date")).and_then(parse_http_date);
        let date =
            date.ok_or_else(|| s3_error!(AccessDenied, "the signature needs a valid Date or x-amz-date"))?;
        if time::OffsetDateTime::now_utc().unix_timestamp().abs_diff(date) > MAX_SKEW_SECONDS.into() {
            return Err(s3_error!(RequestTimeTooSkewed, "the clocks of client and server are too far apart"));
        }
        return Ok(());
    }
    let signed = match authorization {
        Some(text) => {
            let after = text.rsplit_once("SignedHeaders=").map_or("", |(_, after)| after);
            if text.matches("SignedHeaders=").count() != 1 {
                return Err(s3_error!(
                    AuthorizationHeaderMalformed,
                    "the signature is neither of version 4 nor 2"
                ));
            }
            after.split(',').next()
        }
        None => target.parameter("X-Amz-SignedHeaders").filter(|_| is_presigned_v4),
    };
    let Some(signed) = signed else { return Ok(()) };
    let must_be_signed = |name: &&str| name.starts_with("x-amz-") && *name != "x-amz-content-sha256";
    let mut names = headers.keys().map(HeaderName::as_str).filter(must_be_signed);
    match names.find(|name| !signed.split(';').any(|signed| signed == *name)) {
        Some(name) => {
            Err(s3_error!(AccessDenied, "the header {name} is not signed").with("HeadersNotSigned", name))
        }
        None => Ok(()),
    }
}

fn check_lifetime(target: &Target) -> S3Result<()> {
    let lifetime =
        target.parameter("X-Amz-Expires").filter(|_| target.parameter("X-Amz-Signature").is_some());
    match lifetime.map(str::parse::<u32>) {
        None | Some(Ok(..=MAX_LIFETIME_SECONDS)) => Ok(()),
        Some(_) => Err(invalid_query(format!(
            "X-Amz-Expires is a number of seconds, and at most {MAX_LIFETIME_SECONDS}"
        ))),
    }
}

/// Refuses a header that is repeated with different values, because an operation would read only the first.
/// Metadata and list headers are exempt: all their values are used.
fn check_repeated(headers: &HeaderMap, is_write: bool) -> S3Result<()> {
    let has_one_value = |name: &str| match name.strip_prefix("x-amz-") {
        Some(rest) => !rest.starts_with("meta-") && !rest.ends_with("object-attributes"),
        None => is_write && name.starts_with("if-"),
    };
    match headers
        .iter()
        .find(|(name, value)| has_one_value(name.as_str()) && headers.get(*name) != Some(value))
    {
        Some((name, _)) => Err(s3_error!(InvalidArgument, "the header {name} is there with two values")
            .with("ArgumentName", name)),
        None => Ok(()),
    }
}

/// Returns S3's error for a wrong region if `s3s` would refuse the region in the signature. Quorate allows
/// any region, but `s3s` accepts only lower-case letters, digits and dashes, and the client s3cmd first tries
/// `US`. The error names a region, and clients then sign again for that region.
fn check_region(headers: &HeaderMap) -> S3Result {
    let region =
        header(headers, "authorization").and_then(|text| text.split_once("Credential=")?.1.split('/').nth(2));
    if region.unwrap_or_default().bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')) {
        return Ok(());
    }
    let error = s3_error!(
        AuthorizationHeaderMalformed,
        "the name of a region has only small letters, digits and dashes"
    );
    let mut answer = HeaderMap::new();
    set_header(&mut answer, "x-amz-bucket-region", REGION);
    Err(with_headers(error.with("Region", REGION), answer))
}

/// Copies `x-amz-` parameters from the query to the headers. The signature still covers them: AWS Signature
/// Version 4 signs the query, and Version 2 signs the `x-amz-` headers.
pub(super) fn hoist(headers: &mut HeaderMap, target: &Target) -> S3Result<()> {
    for (name, value) in &target.query {
        let name = name.to_ascii_lowercase();
        // When an SDK presigns a URL, it does not know the body, and adds the checksum of an empty body.
        // Ignore that checksum.
        let is_placeholder = name == "x-amz-checksum-crc32" && value == "AAAAAA==";
        if name.strip_prefix("x-amz-").is_some_and(|rest| !OF_SIGNATURE.contains(&rest)) && !is_placeholder {
            let (Ok(name), Some(value)) = (HeaderName::try_from(&name), header_value(value)) else {
                return Err(s3_error!(InvalidArgument, "the parameter {name} cannot be a header"));
            };
            let too_many = |_| s3_error!(InvalidArgument, "there are too many headers");
            if *headers.try_entry(&name).map_err(too_many)?.or_insert(value.clone()) != value {
                return Err(s3_error!(InvalidArgument, "{name} has two values in the query and the headers"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Domains;
    use crate::text::tests::headers;

    fn validated(line: &str, said: &[(&str, &str)]) -> Result<(Kind, HeaderMap), String> {
        let (method, uri) = line.split_once(' ').unwrap();
        let mut request = http::Request::builder().method(method).uri(uri).body(()).unwrap().into_parts().0;
        request.headers = headers(said);
        let target = Target::parse(&request, &Domains::new(&[])).unwrap();
        validate(&mut request, &target)
            .map(|kind| (kind, request.headers))
            .map_err(|it| it.code().as_str().into())
    }

    fn outcome(line: &str, said: &[(&str, &str)]) -> String {
        validated(line, said).map_or_else(|code| code, |(kind, _)| format!("{kind:?}"))
    }

    #[test]
    fn no_request_is_taken_for_another() {
        for (line, expected) in [
            ("GET /web/a?v=3&versionId=null", "Read"),
            ("PUT /web/a?x-id=PutObject", "Put"),
            ("PUT /web/a?partNumber=1&uploadId=1", "PutPart"),
            ("DELETE /web/a?versionId=null", "Other"),
            ("DELETE /web/a?annotation", "NotImplemented"),
            ("DELETE /web?somethingNew", "NotImplemented"),
            ("PUT /web?website", "NotImplemented"),
            ("GET /web/a?website&location=a&location=%E9", "Read"),
            ("PUT /web/a?legal-hold&Signature=1", "InvalidRequest"),
            ("POST /web/a", "MethodNotAllowed"),
            ("PUT /web/a?partNumber=1", "NotImplemented"),
            ("PUT /web/a?versionId=null", "NotImplemented"),
            ("PUT /web/a?uploadId=1", "InvalidArgument"),
            ("PUT /web/a?policy", "MethodNotAllowed"),
            ("DELETE /web?versioning", "MethodNotAllowed"),
            ("GET /web?policy&policy", "InvalidArgument"),
            ("GET /web/a?versionId=1&versionId=2", "InvalidArgument"),
            ("PUT /web/a?acl&renameObject", "InvalidArgument"),
        ] {
            assert_eq!(outcome(line, &[]), expected, "{line}");
        }
    }

    #[test]
    fn no_header_is_ignored() {
        for header in [
            ("x-amz-acl", "public-read"),
            ("x-amz-grant-read", "id=a"),
            ("x-amz-server-side-encryption-customer-key", "a"),
            ("x-amz-object-lock-mode", "COMPLIANCE"),
            ("x-amz-write-offset-bytes", "0"),
            ("x-amz-checksum-sha512", "a"),
            ("x-amz-rename-source", "a"),
            ("if-unmodified-since", "a"),
        ] {
            assert_eq!(outcome("PUT /web/a?tagging", &[header]), "NotImplemented", "{header:?}");
        }
        assert_eq!(outcome("PUT /web/a?renameObject&x-amz-acl=public-read", &[]), "NotImplemented");
        assert_eq!(outcome("PUT /web/a?tagging", &[("if-match", "a")]), "NotImplemented");
        assert_eq!(outcome("PUT /web/a", &[("x-amz-acl", "private"), ("x-amz-checksum-crc32", "a")]), "Put");
    }

    #[test]
    fn a_header_that_the_signature_does_not_cover_is_refused() {
        let copy = ("x-amz-copy-source", "web/secret");
        let presigned = |names| format!("PUT /web/a?X-Amz-Signature=1&X-Amz-SignedHeaders={names}");
        assert_eq!(outcome(&presigned("host"), &[copy]), "AccessDenied");
        assert_eq!(outcome(&presigned("host%3Bx-amz-copy-source"), &[copy]), "Copy");
        let signature = ("authorization", "AWS4-HMAC-SHA256 Credential=a, SignedHeaders=host, Signature=1");
        assert_eq!(outcome("PUT /web/a", &[signature, copy]), "AccessDenied");
        assert_eq!(outcome(&presigned("host"), &[signature]), "InvalidArgument");
    }

    #[test]
    fn a_source_in_the_query_makes_a_copy() {
        assert_eq!(outcome("PUT /web/a?x-amz-copy-source=web%2Fb", &[]), "Copy");
        assert_eq!(outcome("PUT /web/a?partNumber=1&uploadId=1&X-Amz-Copy-Source=web%2Fb", &[]), "CopyPart");
        assert_eq!(
            outcome("PUT /web/a?x-amz-copy-source=web%2Fb&x-amz-copy-source-range=a", &[]),
            "NotImplemented"
        );
    }

    #[test]
    fn a_header_has_one_value() {
        let (b, c) = (("x-amz-copy-source", "web/b"), ("x-amz-copy-source", "web/c"));
        assert_eq!(
            [outcome("PUT /web/a", &[b, b]), outcome("PUT /web/a", &[b, c])],
            ["Copy", "InvalidArgument"]
        );
        let both = |header| outcome("PUT /web/a?x-amz-copy-source=web/b", &[header]);
        assert_eq!([both(b), both(c)], ["Copy", "InvalidArgument"]);
        assert_eq!(outcome("PUT /web/a", &[("x-amz-meta-a", "1"), ("x-amz-meta-a", "2")]), "Put");
    }

    #[test]
    fn a_presigned_url_lasts_a_week_at_most() {
        let lasting =
            |seconds| outcome(&format!("GET /web/a?X-Amz-Signature=1&X-Amz-Expires={seconds}"), &[]);
        assert_eq!(lasting("604800"), "Read");
        for seconds in ["604801", "%2B604801", "4294967296", "-1", ""] {
            assert_eq!(lasting(seconds), "AuthorizationQueryParametersError", "{seconds}");
        }
    }

    #[test]
    fn an_old_signature_of_version_2_is_refused() {
        let said = [("authorization", "AWS a:b"), ("date", "Thu, 01 Jan 2015 00:00:00 GMT")];
        assert_eq!(outcome("GET /web/a", &said), "RequestTimeTooSkewed");
    }

    #[test]
    fn metadata_in_a_query_become_headers() {
        let (_, hoisted) = validated("PUT /web/a?X-Amz-Meta-A=b+c&X-Amz-Date=1", &[]).unwrap();
        assert_eq!(hoisted, headers(&[("x-amz-meta-a", "b c")]));
    }
}
