//! The attributes that a client gives an object: headers and tags. Headers are returned as they were sent.

use http::HeaderMap;
use quorate_files::system::STORAGE_CLASS;
use quorate_files::{Attributes, levels};
use s3s::dto::Tag;
use s3s::{S3Result, s3_error};

use crate::error::Detailed;
use crate::text::{header, parse_query};

pub const METADATA_PREFIX: &str = "x-amz-meta-";

/// The headers that are stored besides the metadata. A read request can override any of them in the response,
/// with the URL parameter `response-NAME`.
pub const STANDARD_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

/// These limits are S3's. The size of the metadata includes the names, without their prefix `x-amz-meta-`.
const MAX_METADATA_BYTES: usize = 2 << 10;
const MAX_HEADER_BYTES: usize = 8 << 10;
pub const MAX_OBJECT_TAGS: usize = 10;
pub const MAX_BUCKET_TAGS: usize = 50;
const MAX_TAG_KEY_CHARS: usize = 128;
const MAX_TAG_VALUE_CHARS: usize = 256;

pub type Pairs = Vec<(String, String)>;

pub const STANDARD: &str = "STANDARD";

pub fn storage_class(attributes: &Attributes) -> &str {
    attributes.system(STORAGE_CLASS).unwrap_or(STANDARD)
}

/// Records the storage class that a request names. `level` is the cluster's.
pub fn set_storage_class(attributes: &mut Attributes, headers: &HeaderMap, level: u32) -> S3Result {
    match header(headers, "x-amz-storage-class") {
        None | Some("" | STANDARD) => {}
        Some(class) if class != "REDUCED_REDUNDANCY" => {
            let error =
                s3_error!(InvalidStorageClass, "the storage class must be STANDARD or REDUCED_REDUNDANCY");
            return Err(error.with("StorageClassRequested", class));
        }
        Some(class) if level < levels::OBJECT_ATTRIBUTES => {
            return Err(s3_error!(NotImplemented, "{class} needs cluster level 6: run `quorate upgrade`"));
        }
        Some(class) => attributes.set_system(STORAGE_CLASS, Some(class.into())),
    }
    Ok(())
}

pub fn attributes(headers: &HeaderMap) -> S3Result<Attributes> {
    Ok(Attributes { headers: stored_headers(headers)?, tags: tags_of_header(headers)?, checksum: None })
}

pub fn stored_headers(headers: &HeaderMap) -> S3Result<Pairs> {
    let (mut stored, mut metadata_bytes, mut bytes) = (Vec::new(), 0, 0);
    for name in headers.keys().map(|name| name.as_str()) {
        let own_name = name.strip_prefix(METADATA_PREFIX);
        if own_name.is_none() && !STANDARD_HEADERS.contains(&name) {
            continue;
        }
        let values = headers.get_all(name).iter().map(|value| str::from_utf8(value.as_bytes()));
        let values = values.collect::<Result<Vec<_>, _>>();
        let mut value = values.map_err(|_| s3_error!(InvalidArgument, "{name} is not UTF-8"))?.join(",");
        if name == "content-encoding" && value.contains("aws-chunked") {
            // Drop `aws-chunked`: it describes the framing of the request, not the encoding of the object.
            let others: Vec<_> = value.split(',').filter(|it| it.trim() != "aws-chunked").collect();
            value = others.join(",").trim().into();
        }
        metadata_bytes += own_name.map_or(0, |own_name| own_name.len() + value.len());
        bytes += name.len() + value.len();
        if own_name.is_some() || !value.is_empty() {
            stored.push((name.into(), value));
        }
    }
    if metadata_bytes > MAX_METADATA_BYTES {
        return Err(s3_error!(
            MetadataTooLarge,
            "metadata have {metadata_bytes} bytes, of {MAX_METADATA_BYTES} at most"
        )
        .with("Size", metadata_bytes)
        .with("MaxSizeAllowed", MAX_METADATA_BYTES));
    }
    if bytes > MAX_HEADER_BYTES {
        return Err(s3_error!(
            RequestHeaderSectionTooLarge,
            "an object keeps {MAX_HEADER_BYTES} bytes of headers at most"
        )
        .with("MaxSizeAllowed", MAX_HEADER_BYTES));
    }
    Ok(stored)
}

pub fn tags_of_header(headers: &HeaderMap) -> S3Result<Pairs> {
    let Some(text) = header(headers, "x-amz-tagging") else { return Ok(Vec::new()) };
    let tags = parse_query(text).ok_or_else(|| s3_error!(InvalidTag, "x-amz-tagging is not UTF-8"))?;
    checked_tags(tags, MAX_OBJECT_TAGS)
}

pub fn from_tag_set(tags: Vec<Tag>, most: usize) -> S3Result<Pairs> {
    let pair = |tag: Tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default());
    checked_tags(tags.into_iter().map(pair).collect(), most)
}

pub fn to_tag_set(tags: Pairs) -> Vec<Tag> {
    tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect()
}

/// Validates tags, and returns them sorted by key.
fn checked_tags(tags: Pairs, most: usize) -> S3Result<Pairs> {
    if tags.len() > most {
        return Err(s3_error!(InvalidTag, "there are {} tags, of {most} at most", tags.len()));
    }
    let mut sorted = Pairs::new();
    for (key, value) in tags {
        if !(1..=MAX_TAG_KEY_CHARS).contains(&key.chars().count())
            || value.chars().count() > MAX_TAG_VALUE_CHARS
        {
            return Err(s3_error!(
                InvalidTag,
                "a tag has a key of 1 to {MAX_TAG_KEY_CHARS} characters and a value of at most {MAX_TAG_VALUE_CHARS}"
            )
            .with("TagKey", key));
        }
        match sorted.binary_search_by(|(other, _)| other.cmp(&key)) {
            Ok(_) => return Err(s3_error!(InvalidTag, "the tag {key:?} is there twice").with("TagKey", key)),
            Err(at) => sorted.insert(at, (key, value)),
        }
    }
    Ok(sorted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tests::headers;

    #[test]
    fn the_framing_of_a_request_is_not_stored() {
        let stored = |value| stored_headers(&headers(&[("content-encoding", value), ("host", "a")])).unwrap();
        assert_eq!(stored("aws-chunked"), []);
        for sent in ["deflate, gzip,aws-chunked", "aws-chunked, deflate, gzip"] {
            assert_eq!(stored(sent), [("content-encoding".into(), "deflate, gzip".into())]);
        }
        assert_eq!(stored("gzip, aws-chunked"), [("content-encoding".into(), "gzip".into())]);
    }

    #[test]
    fn metadata_end_at_two_kibibytes() {
        let with = |bytes| stored_headers(&headers(&[("x-amz-meta-a", &"v".repeat(bytes))]));
        assert!(with(2047).is_ok() && with(2048).is_err());
    }

    #[test]
    fn tags_are_decoded_and_checked() {
        let of = |text: &str| tags_of_header(&headers(&[("x-amz-tagging", text)]));
        assert_eq!(of("b&a=x%26+y").unwrap(), [("a".into(), "x& y".into()), ("b".into(), String::new())]);
        for bad in ["a=1&a=2", "=1", "a&b&c&d&e&f&g&h&i&j&k", &"k".repeat(129), "a=%ff"] {
            assert!(of(bad).is_err(), "{bad}");
        }
    }
}
