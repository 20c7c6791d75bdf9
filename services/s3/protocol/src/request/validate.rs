//! Refuses requests that the S3 library `s3s` would partly ignore or misinterpret.
//!
//! `s3s` ignores unknown parameters when it routes a request, so `DELETE /bucket/key?annotation` would delete
//! the object. It verifies only the signed headers, so the holder of a presigned PUT could add
//! `x-amz-copy-source`. And it accepts a version 2 signature no matter how old the signature is.

use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use s3s::{Body, S3Error, S3Result, s3_error};

use super::target::{Kind, Target};
use crate::checksum::Algorithm;
use crate::error::custom;
use crate::text::{header, parse_http_date};

/// The account that S3 clients see as the owner of all buckets and objects.
pub const OWNER: &str = "quorate";

/// The region that is reported to clients.
pub const REGION: &str = "us-east-1";

pub const MAX_SKEW_SECONDS: u32 = 15 * 60;

/// The maximum lifetime of a URL presigned with AWS Signature Version 4: a week, as in S3.
const MAX_LIFETIME_SECONDS: u32 = 7 * 24 * 60 * 60;

const MAX_PARAMETERS: usize = 100;

/// The query parameters that select an operation. Each has the HTTP methods allowed on a bucket, and then
/// those allowed on an object.
const SUBRESOURCES: [(&str, &str, &str); 14] = [
    ("acl", "GET PUT", "GET PUT"),
    ("attributes", "", "GET"),
    ("cors", "GET PUT DELETE", ""),
    ("delete", "POST", ""),
    ("lifecycle", "GET PUT DELETE", ""),
    ("location", "GET", ""),
    ("policy", "GET PUT DELETE", ""),
    ("renameObject", "", "PUT"),
    ("tagging", "GET PUT DELETE", "GET PUT DELETE"),
    ("transaction", "POST", ""),
    ("uploadId", "", "GET PUT POST DELETE"),
    ("uploads", "GET", "POST"),
    ("versioning", "GET PUT", ""),
    ("versions", "GET", ""),
];

/// The unsupported S3 subresources. A request with one of these query parameters is refused. A read ignores
/// other unknown parameters, as in S3. A write refuses those too, with the exceptions listed in the function
/// `subresource`.
const UNSUPPORTED: &str = "abac accelerate analytics annotation default-storage-class encryption intelligent-tiering \
    inventory legal-hold logging metadataAnnotationTable metadataConfiguration metadataInventoryTable \
    metadataJournalTable metadataTable metrics notification object-lock ownershipControls policyStatus \
    publicAccessBlock replication requestPayment restore retention select session torrent website";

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
    let subresource = subresource(&request.method, target)?;
    check_signature(&request.headers, target, subresource)?;
    check_lifetime(target)?;
    hoist(&mut request.headers, target)?;
    let is_write = !matches!(request.method, Method::GET | Method::HEAD);
    check_repeated(&request.headers, is_write)?;
    // Classify the request only after `hoist` has copied the query parameters into the headers:
    // `x-amz-copy-source` may have come as a parameter.
    let kind = target.kind(request, subresource);
    check_headers(&request.headers)?;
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
            return Err(s3_error!(NotImplemented, "this operation does not support the header {name}"));
        }
    }
    if kind == Kind::Form && (subresource.is_some() || !target.key.is_empty()) {
        return Err(s3_error!(MethodNotAllowed, "a form is posted to its bucket, without a key or a query"));
    }
    Ok(kind)
}

fn subresource(method: &Method, target: &Target) -> S3Result<Option<&'static str>> {
    if target.query.len() > MAX_PARAMETERS {
        return Err(s3_error!(InvalidArgument, "a query has {MAX_PARAMETERS} parameters at most"));
    }
    let (mut found, mut others) = (None, Vec::new());
    for (at, (name, _)) in target.query.iter().enumerate() {
        // Refuse a repeated parameter: AWS Signature Version 2 would cover only one of its occurrences.
        if target.query[..at].iter().any(|(earlier, _)| earlier == name) {
            return Err(s3_error!(InvalidArgument, "the parameter {name} is there twice"));
        }
        let Some((name, on_bucket, on_object)) = SUBRESOURCES.iter().find(|(known, ..)| known == name) else {
            others.push(name.as_str());
            continue;
        };
        let methods = if target.key.is_empty() { on_bucket } else { on_object };
        if target.bucket.is_empty() || !methods.split(' ').any(|allowed| allowed == method) {
            return Err(s3_error!(MethodNotAllowed, "there is no {method} with ?{name} at this address"));
        }
        if let Some(other) = found.replace(*name) {
            return Err(s3_error!(InvalidArgument, "?{other} and ?{name} are different operations"));
        }
    }
    let is_understood = |name: &&str| match (*name, method, found) {
        (_, &Method::GET | &Method::HEAD, _) => !UNSUPPORTED.split(' ').any(|other| other == *name),
        ("partNumber", _, found) => found == Some("uploadId"),
        ("versionId", &Method::DELETE, None) | ("versionId", _, Some("acl" | "tagging")) => {
            !target.key.is_empty()
        }
        ("AWSAccessKeyId" | "Expires" | "Signature" | "content-md5" | "content-type", ..) => true,
        _ => name.starts_with("x-") || name.starts_with("X-"),
    };
    if let Some(name) = others.into_iter().find(|name| !is_understood(name)) {
        return Err(s3_error!(NotImplemented, "{method} with ?{name} is not supported"));
    }
    if method == Method::PUT && found == Some("uploadId") && target.parameter("partNumber").is_none() {
        return Err(s3_error!(InvalidArgument, "the parameter partNumber is missing"));
    }
    Ok(found)
}

fn check_signature(headers: &HeaderMap, target: &Target, subresource: Option<&str>) -> S3Result<()> {
    let authorization = header(headers, "authorization");
    let (is_presigned_v2, is_presigned_v4) =
        (target.parameter("Signature").is_some(), target.parameter("X-Amz-Signature").is_some());
    let count = headers.get_all("authorization").iter().count();
    if count + usize::from(is_presigned_v2) + usize::from(is_presigned_v4) > 1 {
        return Err(s3_error!(InvalidArgument, "a request has one signature, in a header or in its query"));
    }
    let is_header_v2 = authorization.is_some_and(|text| text.starts_with("AWS "));
    if (is_header_v2 || is_presigned_v2) && subresource == Some("transaction") {
        return Err(s3_error!(InvalidRequest, "a transaction needs a signature of version 4"));
    }
    if is_header_v2 {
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
        Some(name) => Err(s3_error!(AccessDenied, "the header {name} is not signed")),
        None => Ok(()),
    }
}

fn check_lifetime(target: &Target) -> S3Result<()> {
    let lifetime =
        target.parameter("X-Amz-Expires").filter(|_| target.parameter("X-Amz-Signature").is_some());
    match lifetime.map(str::parse::<u32>) {
        None | Some(Ok(..=MAX_LIFETIME_SECONDS)) => Ok(()),
        Some(_) => Err(custom(
            "AuthorizationQueryParametersError",
            StatusCode::BAD_REQUEST,
            format!("X-Amz-Expires is a number of seconds, and at most {MAX_LIFETIME_SECONDS}"),
        )),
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
        Some((name, _)) => Err(s3_error!(InvalidArgument, "the header {name} is there with two values")),
        None => Ok(()),
    }
}

/// Returns S3's error for a wrong region if `s3s` would refuse the region in the signature. Quorate allows
/// any region, but `s3s` accepts only lower-case letters, digits and dashes, and the client s3cmd first tries
/// `US`. The error names a region, and clients then sign again for that region.
pub fn correct_region(headers: &HeaderMap) -> Option<Response<Body>> {
    let region = header(headers, "authorization")?.split_once("Credential=")?.1.split('/').nth(2)?;
    if region.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-') {
        return None;
    }
    let xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>AuthorizationHeaderMalformed</Code><Message>the \
         name of a region has only small letters, digits and dashes</Message><Region>{REGION}</Region></Error>"
    );
    let response = Response::builder().status(StatusCode::BAD_REQUEST).header("x-amz-bucket-region", REGION);
    response.header("content-type", "application/xml").body(xml.into()).ok()
}

/// Copies `x-amz-` parameters from the query to the headers. The signature still covers them: AWS Signature
/// Version 4 signs the query, and Version 2 signs the `x-amz-` headers.
fn hoist(headers: &mut HeaderMap, target: &Target) -> S3Result<()> {
    for (name, value) in &target.query {
        let name = name.to_ascii_lowercase();
        // When an SDK presigns a URL, it does not know the body, and adds the checksum of an empty body.
        // Ignore that checksum.
        let is_placeholder = name == "x-amz-checksum-crc32" && value == "AAAAAA==";
        if name.strip_prefix("x-amz-").is_some_and(|rest| !OF_SIGNATURE.contains(&rest)) && !is_placeholder {
            let (Ok(name), Ok(value)) = (HeaderName::try_from(&name), HeaderValue::try_from(value)) else {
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

pub(super) fn check_headers(headers: &HeaderMap) -> S3Result<()> {
    for (name, value) in headers {
        let Some(rest) = name.as_str().strip_prefix("x-amz-") else { continue };
        let value = str::from_utf8(value.as_bytes());
        // Refuse a value that is not UTF-8: `s3s` would leave its header out when it verifies the signature.
        let value = value.map_err(|_| s3_error!(InvalidArgument, "the header {name} is not UTF-8"))?;
        if rest.ends_with("expected-bucket-owner") && !rest.starts_with("meta-") && value != OWNER {
            return Err(s3_error!(AccessDenied, "the owner of every bucket is {OWNER:?}"));
        }
        // `s3s` would read only the leading digits of the value.
        if ["max-parts", "part-number-marker"].contains(&rest)
            && !value.is_empty()
            && value.parse::<i32>().is_err()
        {
            return Err(s3_error!(InvalidArgument, "the header {name} is not a number"));
        }
        if let Some(feature) = unsupported_feature(rest, value) {
            return Err(unsupported(name.as_str(), feature));
        }
    }
    Ok(())
}

fn unsupported(name: &str, feature: &str) -> S3Error {
    s3_error!(NotImplemented, "{name} asks for {feature}, which this server does not support")
}

/// Returns the unsupported feature that a header requests, if any. `name` is the header's name without the
/// prefix `x-amz-`.
fn unsupported_feature(name: &str, value: &str) -> Option<&'static str> {
    let is_in = |family: &str| name.starts_with(family);
    Some(match name {
        "acl" if !["", "private", "bucket-owner-read", "bucket-owner-full-control"].contains(&value) => {
            "an ACL (use a bucket policy)"
        }
        "object-ownership" if value != "BucketOwnerEnforced" => "ACLs (use a bucket policy)",
        _ if is_in("grant-") => "an ACL (use a bucket policy)",
        "storage-class" if !["", "STANDARD"].contains(&value) => "a storage class other than STANDARD",
        _ if is_in("server-side-encryption") || is_in("copy-source-server-side-encryption") => "encryption",
        "bucket-object-lock-enabled" if !value.eq_ignore_ascii_case("false") => "object lock",
        _ if is_in("object-lock-") => "object lock",
        "write-offset-bytes" => "appending",
        "website-redirect-location" => "a website",
        "mfa" => "a second factor",
        "bucket-namespace" if value != "global" => "a namespace",
        "checksum-algorithm" | "checksum-mode" | "checksum-type" | "rename-source-if-match" => return None,
        _ if is_in("checksum-") && Algorithm::parse(&name["checksum-".len()..]).is_err() => {
            "a kind of checksum"
        }
        _ if is_in("if-match-") || is_in("rename-source-if-") || name == "object-if-match" => {
            "a kind of condition"
        }
        _ => return None,
    })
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
            ("GET /web?encryption", "NotImplemented"),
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
            assert_eq!(outcome("PUT /web/a", &[header]), "NotImplemented", "{header:?}");
        }
        assert_eq!(outcome("PUT /web/a?x-amz-acl=public-read", &[]), "NotImplemented");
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
