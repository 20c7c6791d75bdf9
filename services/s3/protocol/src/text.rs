//! How ids, times, keys and patterns are written in requests and answers.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::IntoHeaderName;
use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quorate_files::VersionId;
use s3s::dto::{Timestamp, TimestampFormat};
use s3s::{S3Error, S3Result, xml};
use time::OffsetDateTime;

use crate::error::invalid_argument;

pub const DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
pub const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// The bytes that are percent-encoded. Slashes are kept, as in S3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

pub fn hex(bytes: &[u8]) -> String {
    hex_simd::encode_to_string(bytes, hex_simd::AsciiCase::Lower)
}

pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex_simd::decode_to_vec(text).ok()
}

pub fn percent_encode(text: String) -> String {
    match utf8_percent_encode(&text, ESCAPED).into() {
        // The encoder returns `Cow::Borrowed` if nothing was escaped, but also if the text is a single byte
        // that needs escaping. The length tells the two cases apart.
        Cow::Borrowed(encoded) if encoded.len() == text.len() => text,
        encoded => encoded.into_owned(),
    }
}

/// Percent-decodes text. A `%` without two digits is kept. Returns `None` if the result is not UTF-8.
pub fn percent_decode(text: &str) -> Option<Cow<'_, str>> {
    percent_decode_str(text).decode_utf8().ok()
}

/// Parses the names and values of a query, in which `+` is a space.
pub fn parse_query(query: &str) -> Option<Vec<(String, String)>> {
    let decode = |text: &str| percent_decode(&text.replace('+', " ")).map(Cow::into_owned);
    let pair = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        Some((decode(name)?, decode(value)?))
    };
    query.split('&').filter(|pair| !pair.is_empty()).map(pair).collect()
}

/// Formats the id of a multipart upload or of an object version.
pub fn id_text(id: u64) -> String {
    hex(&id.to_be_bytes())
}

pub fn parse_id(text: &str) -> Option<u64> {
    Some(u64::from_be_bytes(from_hex(text)?.try_into().ok()?))
}

/// Returns the version for the answer to an upload. Unlike a copy or a delete, it never names `null`.
pub fn uploaded_version(version: Option<VersionId>) -> Option<String> {
    version.filter(|it| *it != VersionId::Null).map(version_text)
}

pub fn version_text(version: VersionId) -> String {
    match version {
        VersionId::Null => "null".into(),
        VersionId::Number(number) => id_text(number),
    }
}

pub fn parse_version(text: Option<&str>) -> S3Result<Option<VersionId>> {
    let parse = |text: &str| match parse_id(text) {
        Some(number) => Ok(VersionId::Number(number)),
        None if text == "null" => Ok(VersionId::Null),
        None => Err(invalid_argument("versionId", text, format!("{text:?} is not the id of a version"))),
    };
    text.map(parse).transpose()
}

/// The first byte of a continuation token with a time. Others begin with their revision, and so with 0.
const TIMED: u8 = 1;

/// What a listing's continuation token holds.
#[derive(Debug, PartialEq, Eq)]
pub struct Continuation {
    /// The Unix time of the first page, in seconds. Members of release 0.5 cannot read it.
    pub began: Option<i64>,
    pub revision: i64,
    pub after: String,
}

pub fn token(Continuation { began, revision, after }: &Continuation) -> String {
    let time = began.map(|began| [&[TIMED][..], &began.to_be_bytes()].concat()).unwrap_or_default();
    URL_SAFE_NO_PAD.encode([&time[..], &revision.to_be_bytes(), after.as_bytes()].concat())
}

pub fn parse_token(token: &str) -> S3Result<Continuation> {
    let parse = || {
        let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (began, rest) = match bytes.strip_prefix(&[TIMED]) {
            Some(rest) => {
                rest.split_first_chunk().map(|(time, rest)| (Some(i64::from_be_bytes(*time)), rest))?
            }
            None => (None, &bytes[..]),
        };
        let (revision, after) = rest.split_first_chunk()?;
        let revision =
            Some(i64::from_be_bytes(*revision)).filter(|revision| (0..1 << 48).contains(revision))?;
        Some(Continuation { began, revision, after: str::from_utf8(after).ok()?.into() })
    };
    parse().ok_or_else(|| {
        invalid_argument("continuation-token", token, "the continuation token is not one that a listing gave")
    })
}

pub fn timestamp(ms: u64) -> Timestamp {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000);
    time.map(Timestamp::from).unwrap_or_default()
}

/// Returns the seconds since the Unix epoch.
pub fn seconds(time: Timestamp) -> i64 {
    OffsetDateTime::from(time).unix_timestamp()
}

pub fn http_date(time: &Timestamp) -> String {
    let mut text = Vec::with_capacity(32);
    _ = time.format(TimestampFormat::HttpDate, &mut text);
    String::from_utf8(text).unwrap_or_default()
}

/// Parses an HTTP date into seconds since the Unix epoch. The zone may be `GMT` or a number.
pub fn parse_http_date(text: &str) -> Option<i64> {
    let time = OffsetDateTime::parse(text, &time::format_description::well_known::Rfc2822);
    time.ok().map(OffsetDateTime::unix_timestamp)
}

/// Formats seconds since the Unix epoch as `2030-01-31T12:00:00Z`.
pub fn iso_date(seconds: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second())
}

pub fn parse_iso_date(text: &str) -> Option<i64> {
    Timestamp::parse(TimestampFormat::DateTime, text).ok().filter(|_| text.contains('T')).map(seconds)
}

/// Returns the first value of a header. A value that is not UTF-8 is taken as empty, and so is not mistaken
/// for a missing one.
pub fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| str::from_utf8(value.as_bytes()).unwrap_or_default())
}

/// Returns a text in any script as a header's value, or `None` if it has a control character other than a
/// tab. `HeaderValue`'s own conversions from text accept only ASCII.
pub fn header_value(text: impl Into<String>) -> Option<HeaderValue> {
    HeaderValue::try_from(text.into().into_bytes()).ok()
}

/// Sets a header, or omits it if HTTP cannot carry the value. A value that a client has supplied is never
/// omitted, because it was validated when it arrived.
pub fn set_header(headers: &mut HeaderMap, name: impl IntoHeaderName, value: impl Into<String>) {
    if let Some(value) = header_value(value) {
        headers.insert(name, value);
    }
}

pub fn to_xml(value: &impl xml::Serialize) -> S3Result<bytes::Bytes> {
    let mut text = Vec::new();
    value.serialize(&mut xml::Serializer::new(&mut text)).map_err(S3Error::internal_error)?;
    Ok(text.into())
}

/// Parses the output of [`to_xml`].
pub fn from_xml<T: for<'a> xml::Deserialize<'a>>(text: &[u8]) -> S3Result<T> {
    T::deserialize(&mut xml::Deserializer::new(text)).map_err(S3Error::internal_error)
}

/// Replaces the control characters in XML with character references, as S3 does. Without that, a parser would
/// turn a carriage return into a line feed. Returns `None` if there is nothing to replace.
pub fn escape_controls(xml: &[u8]) -> Option<Vec<u8>> {
    let is_control = |byte: u8| byte < b' ' && byte != b'\n' && byte != b'\t';
    if !xml.iter().fold(false, |found, byte| found | is_control(*byte)) {
        return None;
    }
    let mut escaped = Vec::with_capacity(xml.len());
    for &byte in xml {
        match is_control(byte) {
            true => escaped.extend(format!("&#x{byte:x};").bytes()),
            false => escaped.push(byte),
        }
    }
    Some(escaped)
}

/// Returns true if the pattern matches the text. `*` stands for any characters, `?` for one.
pub fn is_match(pattern: &str, text: &str) -> bool {
    let (mut pattern, mut text) = (pattern.chars(), text.chars());
    // Where to backtrack after a mismatch: the rest of the pattern after the last `*` seen, and the rest of
    // the text after the part that this `*` has consumed.
    let mut retry = None;
    loop {
        let wanted = pattern.next();
        if wanted == Some('*') {
            retry = Some((pattern.clone(), text.clone()));
            continue;
        }
        match (wanted, text.next()) {
            (None, None) => return true,
            (Some(wanted), Some(found)) if wanted == found || wanted == '?' => {}
            _ => {
                let Some((after_star, rest)) = &mut retry else { return false };
                if rest.next().is_none() {
                    return false;
                }
                (pattern, text) = (after_star.clone(), rest.clone());
            }
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn every_key_survives_encoding() {
        let key: String = ('\0'..='\u{17f}').chain("../%41+文🦀".chars()).collect();
        let encoded = percent_encode(key.clone());
        assert!(encoded.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'+'));
        assert_eq!(percent_decode(&encoded).as_deref(), Some(&*key));
        assert_eq!(percent_decode("100%+%4").as_deref(), Some("100%+%4"));
        assert_eq!(percent_decode("%ff"), None);
    }

    #[test]
    fn only_unreserved_characters_and_slashes_stay_plain() {
        for (text, encoded) in [("", ""), (" ", "%20"), ("aZ0-_.~/", "aZ0-_.~/"), ("a*ü", "a%2A%C3%BC")] {
            assert_eq!(percent_encode(text.into()), encoded);
        }
    }

    #[test]
    fn hex_is_written_in_lower_case_and_read_in_both() {
        assert_eq!(hex(&[0x0a, 0xff]), "0aff");
        assert_eq!(from_hex("0aFf"), Some(vec![0x0a, 0xff]));
        assert_eq!(from_hex(""), Some(Vec::new()));
        assert_eq!(["0", "0g", "+1"].map(from_hex), [None, None, None]);
    }

    #[test]
    fn a_query_has_spaces_and_names_without_values() {
        let pairs = [("a b", "c+d="), ("acl", "")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(parse_query("a+b=c%2Bd=&&acl"), Some(pairs.into()));
    }

    #[test]
    fn a_token_has_revision_and_key() {
        let at = |began, revision| Continuation { began, revision, after: "a/ü\n".into() };
        for began in [None, Some(1_800_000_000)] {
            assert_eq!(parse_token(&token(&at(began, 77))).unwrap(), at(began, 77));
        }
        assert_eq!(token(&at(None, 77)), "AAAAAAAAAE1hL8O8Cg", "the form of release 0.5");
        for foreign in ["", "AAAA", "not a token", "some-key-of-a-client", "AQAA", &token(&at(None, -1))] {
            assert!(parse_token(foreign).is_err(), "{foreign}");
        }
    }

    #[test]
    fn ids_of_versions() {
        for version in [VersionId::Null, VersionId::Number(0), VersionId::Number(u64::MAX)] {
            assert_eq!(parse_version(Some(&version_text(version))).unwrap(), Some(version));
        }
        for foreign in ["", "12", "+000000000000001", "000000000000000ü", "00000000000000001"] {
            assert!(parse_version(Some(foreign)).is_err(), "{foreign}");
        }
    }

    #[test]
    fn dates() {
        assert_eq!(http_date(&timestamp(86_400_999)), "Fri, 02 Jan 1970 00:00:00 GMT");
        assert_eq!(parse_http_date("Fri, 02 Jan 1970 00:00:00 GMT"), Some(86_400));
        assert_eq!(parse_http_date("Fri, 02 Jan 1970 01:00:00 +0100"), Some(86_400));
        assert_eq!(parse_http_date("yesterday"), None);
    }

    #[test]
    fn patterns() {
        for (pattern, text) in [("*", ""), ("a*b*c", "abbbcbc"), ("a?c", "aüc"), ("*.txt", "a.txt.txt")] {
            assert!(is_match(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [("", "a"), ("a*b", "abc"), ("a?", "a"), ("a/*", "a"), ("a", "*")] {
            assert!(!is_match(pattern, text), "{pattern} {text}");
        }
    }
}
