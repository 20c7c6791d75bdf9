//! Conditional requests and ranges, following RFC 9110, sections 13 and 14. An ETag is also accepted without
//! its quotes.

use std::ops::Range;

use http::HeaderMap;
use quorate_files::{Condition, Error, Summary};
use s3s::{S3Error, S3Result, s3_error};

use crate::error::{Detailed, from_files, with_headers};
use crate::text::{header, parse_http_date, set_header};

fn unquoted(etag: &str) -> &str {
    etag.trim().trim_matches('"')
}

/// Parses `If-Match` into a condition. A weak ETag keeps its `W/`, and so matches nothing.
pub fn if_match(etags: &str) -> Condition {
    match unquoted(etags) {
        "*" => Condition::Exists,
        _ => Condition::Matches(etags.split(',').map(|etag| unquoted(etag).into()).collect()),
    }
}

/// Converts `If-Match` and `If-None-Match` of a write or a delete into a condition for the bucket to
/// evaluate.
pub fn of_write(matches: Option<&str>, none_matches: Option<&str>) -> S3Result<Condition> {
    match (matches, none_matches.map(unquoted)) {
        (None, None) => Ok(Condition::Always),
        (Some(etags), None) => Ok(if_match(etags)),
        (None, Some("*")) => Ok(Condition::Absent),
        (None, Some(_)) => Err(s3_error!(NotImplemented, "in a write, If-None-Match can only be *")
            .with("Header", "If-None-Match")),
        (Some(_), Some(_)) => {
            Err(s3_error!(NotImplemented, "a write has If-Match or If-None-Match, not both")
                .with("Header", "If-Match,If-None-Match"))
        }
    }
}

pub fn of_write_headers(headers: &HeaderMap) -> S3Result<Condition> {
    of_write(header(headers, "if-match"), header(headers, "if-none-match"))
}

/// The names of a read's conditional headers, in the order of `If-Match`, `If-Unmodified-Since`,
/// `If-None-Match`, `If-Modified-Since`.
pub type Names = [&'static str; 4];

pub const OF_READ: Names = ["If-Match", "If-Unmodified-Since", "If-None-Match", "If-Modified-Since"];
pub const OF_COPY: Names = [
    "x-amz-copy-source-If-Match",
    "x-amz-copy-source-If-Unmodified-Since",
    "x-amz-copy-source-If-None-Match",
    "x-amz-copy-source-If-Modified-Since",
];

pub fn failed(condition: &str) -> S3Error {
    from_files(Error::PreconditionFailed).with("Condition", condition)
}

/// Evaluates the conditional headers of a read. If `If-None-Match` or `If-Modified-Since` shows that the
/// client already has this version, returns the name of that header. An ETag takes precedence over a date,
/// and an invalid date is ignored.
///
/// # Errors
/// Fails if `If-Match` or `If-Unmodified-Since` does not hold.
pub fn unmodified_by(headers: &HeaderMap, names: Names, version: &Summary) -> S3Result<Option<&'static str>> {
    let [matches, unmodified_since, none_matches, modified_since] = names;
    let is_after =
        |name| Some((version.modified_ms / 1000) as i64 > parse_http_date(header(headers, name)?)?);
    let is_among = |etags: &str| if_match(etags).check(Some(version)).is_ok();
    match header(headers, matches) {
        Some(etags) if !is_among(etags) => return Err(failed(matches)),
        None if is_after(unmodified_since) == Some(true) => return Err(failed(unmodified_since)),
        _ => {}
    }
    Ok(match header(headers, none_matches) {
        Some(etags) => is_among(&etags.replace("W/", "")).then_some(none_matches),
        None => (is_after(modified_since) == Some(false)).then_some(modified_since),
    })
}

/// Returns the requested range, or `None` for the whole object. Several ranges and an invalid range also
/// yield `None`, as in S3.
pub fn range(headers: &HeaderMap, version: &Summary) -> S3Result<Option<Range<u64>>> {
    let text = header(headers, "range").unwrap_or_default();
    let Ok(range) = s3s::dto::Range::parse(text) else { return Ok(None) };
    let is_current = |validator: &str| {
        unquoted(validator) == version.etag
            || parse_http_date(validator) == Some((version.modified_ms / 1000) as i64)
    };
    if !header(headers, "if-range").is_none_or(is_current) {
        return Ok(None);
    }
    let range = range.check(version.size).map_err(|_| {
        let mut headers = HeaderMap::new();
        set_header(&mut headers, "content-range", format!("bytes */{}", version.size));
        with_headers(s3_error!(InvalidRange, "the object has {} bytes", version.size), headers)
            .with("RangeRequested", text)
            .with("ActualObjectSize", version.size)
    })?;
    Ok(Some(range).filter(|range| !range.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tests::headers;

    const BEFORE: &str = "Thu, 01 Jan 1970 00:00:09 GMT";
    const THEN: &str = "Thu, 01 Jan 1970 00:00:10 GMT";

    fn version(size: u64) -> Summary {
        Summary {
            sequence: 1,
            size,
            modified_ms: 10_500,
            etag: "ab".into(),
            is_null: true,
            is_delete_marker: false,
        }
    }

    #[test]
    fn conditions_of_a_read() {
        let status = |said: &[(&str, &str)]| match unmodified_by(&headers(said), OF_READ, &version(1)) {
            Ok(None) => 200,
            Ok(Some(_)) => 304,
            Err(_) => 412,
        };
        for etags in ["ab", "\"ab\"", "\"x\", \"ab\"", "*"] {
            assert_eq!(
                (status(&[("if-match", etags)]), status(&[("if-none-match", etags)])),
                (200, 304),
                "{etags}"
            );
        }
        for etags in ["x", "", "\"\""] {
            assert_eq!(
                (status(&[("if-match", etags)]), status(&[("if-none-match", etags)])),
                (412, 200),
                "{etags}"
            );
        }
        assert_eq!(
            (status(&[("if-match", "W/\"ab\"")]), status(&[("if-none-match", "W/\"ab\"")])),
            (412, 304)
        );
        assert_eq!(
            [BEFORE, THEN, "soon"].map(|date| status(&[("if-modified-since", date)])),
            [200, 304, 200]
        );
        assert_eq!(
            [BEFORE, THEN, "soon"].map(|date| status(&[("if-unmodified-since", date)])),
            [412, 200, 200]
        );
        assert_eq!(status(&[("if-match", "ab"), ("if-unmodified-since", BEFORE)]), 200);
        assert_eq!(status(&[("if-none-match", "x"), ("if-modified-since", THEN)]), 200);
    }

    #[test]
    fn no_condition_of_a_write_is_dropped() {
        assert_eq!(of_write(None, Some("*")).unwrap(), Condition::Absent);
        assert_eq!(of_write(Some("*"), None).unwrap(), Condition::Exists);
        assert_eq!(
            of_write(Some("\"a\",b"), None).unwrap(),
            Condition::Matches(vec!["a".into(), "b".into()])
        );
        assert_eq!(of_write(Some(""), None).unwrap(), Condition::Matches(vec![String::new()]));
        assert!(of_write(None, Some("a")).is_err() && of_write(Some("a"), Some("*")).is_err());
    }

    #[test]
    fn ranges() {
        let of = |text, size| range(&headers(&[("range", text)]), &version(size)).ok();
        assert_eq!(of("bytes=2-99", 10), Some(Some(2..10)));
        assert_eq!(of("bytes=-3", 10), Some(Some(7..10)));
        assert_eq!(
            [of("bytes=0-1,4-5", 10), of("bytes=5-2", 10), of("bytes=-3", 0)],
            [const { Some(None) }; 3]
        );
        assert_eq!([of("bytes=10-", 10), of("bytes=0-", 0)], [None, None]);
        let resumed =
            |etag| range(&headers(&[("range", "bytes=2-"), ("if-range", etag)]), &version(10)).unwrap();
        assert_eq!([resumed("\"ab\""), resumed("\"old\"")], [Some(2..10), None]);
    }
}
