//! Reads the signature of a request in order to explain a refusal. Nothing here verifies it: `s3s` does, but
//! does not say what it has compared.

use http::{HeaderMap, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str};
use ring::digest::{SHA256, digest};
use s3s::{S3Error, s3_error};

use super::Target;
use crate::error::{Detailed, custom};
use crate::exchange::Exchange;
use crate::text::{header, hex, iso_date, parse_http_date, parse_iso_date, percent_decode, percent_encode};

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The parameters that a signature of version 2 covers, besides `response-*`.
const SIGNED_BY_V2: &str = "accelerate acl analytics cors delete inventory lifecycle location logging metrics \
    notification object-lock partNumber policy replication requestPayment tagging uploadId uploads versionId \
    versioning versions website";

pub fn invalid_query(message: impl Into<String>) -> S3Error {
    custom("AuthorizationQueryParametersError", StatusCode::BAD_REQUEST, message)
}

/// Parses a time such as `20300131T235959Z` into seconds since the Unix epoch.
pub fn parse_amz_date(text: &str) -> Option<i64> {
    let [year, month, day_and_hour, minute, rest] =
        [0..4, 4..6, 6..11, 11..13, 13..16].map(|at| text.get(at));
    parse_iso_date(&[year?, "-", month?, "-", day_and_hour?, ":", minute?, ":", rest?].concat())
        .filter(|_| text.len() == 16)
}

/// Returns the signing time of a request with a Signature Version 4 header, in the format of `x-amz-date`.
pub fn amz_date(headers: &HeaderMap) -> Option<String> {
    let date = header(headers, "date");
    match header(headers, "x-amz-date").or(date.filter(|date| parse_amz_date(date).is_some())) {
        Some(date) => parse_amz_date(date).map(|_| date.into()),
        None => Some(iso_date(parse_http_date(date?)?).replace(['-', ':'], "")),
    }
}

/// Returns the time at which a presigned URL expires.
pub fn expiry(target: &Target) -> Option<i64> {
    match target.parameter("X-Amz-Expires") {
        Some(seconds) => parse_amz_date(target.parameter("X-Amz-Date")?)?.checked_add(seconds.parse().ok()?),
        None => target.parameter("Expires")?.parse().ok(),
    }
}

/// Returns the component `name` (`Credential`, `SignedHeaders` or `Signature`) of an AWS Signature Version 4,
/// from the `Authorization` header or the query.
fn part<'a>(request: &'a Exchange, name: &str) -> Option<&'a str> {
    match header(&request.headers, "authorization") {
        Some(text) => text.split([' ', ',']).find_map(|part| part.strip_prefix(name)?.strip_prefix('=')),
        None => request.target.parameter(&format!("X-Amz-{name}")),
    }
}

/// Returns the access key id and the signature of a request signed with AWS Signature Version 2.
fn parts_v2(request: &Exchange) -> Option<(&str, &str)> {
    match header(&request.headers, "authorization") {
        Some(text) => text.strip_prefix("AWS ")?.split_once(':'),
        None => request.target.parameter("AWSAccessKeyId").zip(request.target.parameter("Signature")),
    }
}

pub fn claimed_key(request: &Exchange) -> Option<&str> {
    parts_v2(request).map(|(id, _)| id).or_else(|| part(request, "Credential")?.split('/').next())
}

fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.ends_with("-customer-key") || name.ends_with("-security-token")
}

/// Returns a header's line in the signed text. If the text is shown to the client (`is_shown`), secrets and
/// the values of headers that S3 does not use are hidden. A script could otherwise read a cookie, or a header
/// that a proxy adds, by claiming to have signed it.
fn header_line(headers: &HeaderMap, name: &str, is_shown: bool) -> String {
    let known = "accept amz-sdk- cache-control content- date expect expires host if- range user-agent x-amz-";
    if is_shown && (is_secret(name) || !known.split(' ').any(|prefix| name.starts_with(prefix))) {
        return format!("{name}:(hidden)\n");
    }
    let values = headers.get_all(name).iter().map(|value| {
        String::from_utf8_lossy(value.as_bytes()).split_ascii_whitespace().collect::<Vec<_>>().join(" ")
    });
    format!("{name}:{}\n", values.collect::<Vec<_>>().join(","))
}

fn header_lines(headers: &HeaderMap, mut names: Vec<&str>, is_shown: bool) -> String {
    names.sort_unstable();
    names.dedup();
    names.into_iter().map(|name| header_line(headers, name, is_shown)).collect()
}

fn canonical_request(request: &Exchange, is_shown: bool) -> String {
    let Exchange { method, uri, headers, .. } = request;
    let encode = |text: &str| {
        let bytes: Vec<u8> = percent_decode_str(&text.replace('+', " ")).collect();
        percent_encoding::percent_encode(&bytes, ESCAPED).to_string()
    };
    let mut pairs = Vec::new();
    for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        match encode(name) {
            name if name == "X-Amz-Signature" => {}
            name if is_shown && is_secret(&name) => pairs.push([name, "(hidden)".into()]),
            name => pairs.push([name, encode(value)]),
        }
    }
    pairs.sort();
    let query = pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&");
    let path = percent_encode(percent_decode(uri.path()).unwrap_or_default().into());
    let names = part(request, "SignedHeaders").unwrap_or_default();
    let lines = header_lines(headers, names.to_ascii_lowercase().split(';').collect(), is_shown);
    let payload = header(headers, "x-amz-content-sha256").filter(|_| headers.contains_key("authorization"));
    format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{}", payload.unwrap_or("UNSIGNED-PAYLOAD"))
}

fn string_to_sign_v2(request: &Exchange) -> String {
    let Exchange { method, uri, target, .. } = request;
    let mut headers = request.headers.clone();
    _ = super::validate::hoist(&mut headers, target);
    let [md5, media_type, date] =
        ["content-md5", "content-type", "date"].map(|name| header(&headers, name).unwrap_or_default());
    let date =
        target.parameter("Expires").unwrap_or(if headers.contains_key("x-amz-date") { "" } else { date });
    let names = headers.keys().map(|name| name.as_str()).filter(|name| name.starts_with("x-amz-"));
    let lines = header_lines(&headers, names.collect(), true);
    let bucket = if target.is_virtual_hosted { format!("/{}", target.bucket) } else { String::new() };
    let mut text = format!("{method}\n{md5}\n{media_type}\n{date}\n{lines}{bucket}{}", uri.path());
    let is_signed =
        |name: &str| name.starts_with("response-") || SIGNED_BY_V2.split(' ').any(|it| it == name);
    let mut signed: Vec<_> = target.query.iter().filter(|(name, _)| is_signed(name)).collect();
    signed.sort();
    for (at, (name, value)) in signed.into_iter().enumerate() {
        text.extend([if at == 0 { "?" } else { "&" }, name, if value.is_empty() { "" } else { "=" }, value]);
    }
    text
}

/// Adds a signed text to an error. Also adds its bytes in hexadecimal, unless they would make the answer
/// large.
fn with_text(error: S3Error, [element, of_bytes]: [&'static str; 2], text: &str) -> S3Error {
    let bytes = || text.bytes().map(|byte| hex(&[byte])).collect::<Vec<_>>().join(" ");
    error.with(element, format!("{text:.8192}")).with_some(of_bytes, (text.len() <= 2048).then(bytes))
}

pub fn mismatch(message: &str, id: &str, string_to_sign: &str, signature: &str) -> S3Error {
    let error = s3_error!(SignatureDoesNotMatch, "{message}").with("AWSAccessKeyId", id);
    with_text(error, ["StringToSign", "StringToSignBytes"], string_to_sign)
        .with("SignatureProvided", signature)
}

pub fn explain_mismatch(request: &Exchange) -> S3Error {
    let message = format!(
        "the signature does not match the request, which has arrived for the host {}: check the secret, and \
         that no proxy changes the host, its port, the path or a signed header",
        request.host()
    );
    if let Some((id, signature)) = parts_v2(request) {
        return mismatch(&message, id, &string_to_sign_v2(request), signature);
    }
    let (id, scope) = part(request, "Credential").and_then(|text| text.split_once('/')).unwrap_or_default();
    let date =
        part(request, "Date").map(String::from).or_else(|| amz_date(&request.headers)).unwrap_or_default();
    let hash = hex(digest(&SHA256, canonical_request(request, false).as_bytes()).as_ref());
    let string_to_sign = format!("{ALGORITHM}\n{date}\n{scope}\n{hash}");
    let error = mismatch(&message, id, &string_to_sign, part(request, "Signature").unwrap_or_default());
    with_text(error, ["CanonicalRequest", "CanonicalRequestBytes"], &canonical_request(request, true))
}
