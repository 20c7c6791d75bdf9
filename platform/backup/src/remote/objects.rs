//! Uploads, downloads and listings. Each holds one part in memory, and repeats only that part after a
//! failure.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::{iter, mem};

use bytes::{Buf, Bytes};
use http::{Method, Response, StatusCode};
use quick_xml::escape::{partial_escape, unescape};
use quick_xml::events::Event;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{Bucket, Request, store_error};

const RANGE_BYTES: u64 = 4 << 20;

/// The size of the first parts of an upload. It grows by as much after every `PARTS_PER_SIZE` parts, so that
/// S3's 10,000 parts hold 820 GiB.
const PART_BYTES: usize = 8 << 20;
const PARTS_PER_SIZE: usize = 500;

fn lacks(what: &str) -> io::Error {
    store_error(format!("the store's answer has no valid {what}; is this an S3 endpoint?"))
}

fn header<'a>(response: &'a Response<Bytes>, name: &str) -> io::Result<&'a str> {
    response.headers().get(name).and_then(|value| value.to_str().ok()).ok_or_else(|| lacks(name))
}

/// Returns the texts of the XML elements at a path, which has a slash before each name.
pub fn texts(xml: &[u8], wanted: &str) -> io::Result<Vec<String>> {
    let xml = str::from_utf8(xml).map_err(|_| lacks("XML"))?.trim_start_matches('\u{feff}');
    let mut reader = quick_xml::Reader::from_str(xml);
    let mut path = String::new();
    let mut found = Vec::new();
    let mut start = 0;
    loop {
        let before = reader.buffer_position() as usize;
        match reader.read_event().map_err(|_| lacks("XML"))? {
            Event::Start(tag) => {
                path.extend(["/", tag.local_name().as_ref()]);
                start = reader.buffer_position() as usize;
            }
            Event::End(_) => {
                if path == wanted {
                    let text = xml.get(start..before).and_then(|text| unescape(text).ok());
                    found.push(text.ok_or_else(|| lacks("XML"))?.into());
                }
                path.truncate(path.rfind('/').unwrap_or(0));
            }
            Event::Eof => return if path.is_empty() { Ok(found) } else { Err(lacks("XML")) },
            _ => {}
        }
    }
}

/// An object or a folder in a listing.
pub struct Entry {
    pub name: String,
    /// By the store's clock; `None` for a folder.
    pub modified: Option<OffsetDateTime>,
}

/// Returns the entries of a page, and the token of the next. It is strict, because a prune that misses a run
/// would delete that run's objects.
fn parse_page(xml: &[u8], prefix: &str) -> io::Result<(Vec<Entry>, Option<String>)> {
    let field = |path: &str| texts(xml, &format!("/ListBucketResult/{path}"));
    let next = match field("IsTruncated")?.pop().as_deref() {
        Some("false") => None,
        Some("true") => Some(field("NextContinuationToken")?.pop().ok_or_else(|| lacks("token"))?),
        _ => return Err(lacks("listing")),
    };
    let mut times = field("Contents/LastModified")?.into_iter();
    let mut entries = Vec::new();
    for key in field("Contents/Key")?.into_iter().chain(field("CommonPrefixes/Prefix")?) {
        let name = key.strip_prefix(prefix).ok_or_else(|| lacks("key"))?.trim_end_matches('/');
        let modified = times.next().and_then(|time| OffsetDateTime::parse(&time, &Rfc3339).ok());
        entries.extend((!name.is_empty()).then(|| Entry { name: name.into(), modified }));
    }
    Ok((entries, next))
}

impl Bucket {
    /// Returns an object's size, or `None` if the store or a gateway before it answers 404.
    pub fn probe(&self, key: &str) -> io::Result<Option<u64>> {
        let response = self.send(&Request { method: Method::HEAD, key, ..Default::default() })?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        header(&response, "content-length")?.parse().map(Some).map_err(|_| lacks("size"))
    }

    /// Returns an object's size. Gives `NotFound` only if the store has said `NoSuchKey`.
    pub fn size(&self, key: &str) -> io::Result<u64> {
        if let Some(size) = self.probe(key)? {
            return Ok(size);
        }
        self.send(&Request { key, range: Some("bytes=0-0".into()), ..Default::default() })?;
        self.probe(key)?.ok_or_else(|| store_error("the store has the object, but answers 404 for its size"))
    }

    pub fn put(&self, key: &str, body: Bytes) -> io::Result<()> {
        self.send(&Request { method: Method::PUT, key, body, ..Default::default() }).map(drop)
    }

    pub fn delete(&self, key: &str) -> io::Result<()> {
        match self.send(&Request { method: Method::DELETE, key, ..Default::default() }) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map(drop),
        }
    }

    pub fn list<'a>(&'a self, folder: &str) -> impl Iterator<Item = io::Result<Entry>> + use<'a> {
        let prefix = format!("{folder}/");
        let mut next = Some(String::new());
        let pages = iter::from_fn(move || {
            let token = next.take()?;
            let query = [
                ("continuation-token", &*token),
                ("delimiter", "/"),
                ("list-type", "2"),
                ("prefix", &prefix),
            ];
            let request = Request { query: &query[usize::from(token.is_empty())..], ..Default::default() };
            Some(match self.send(&request).and_then(|response| parse_page(response.body(), &prefix)) {
                Ok((_, Some(following))) if following == token => vec![Err(lacks("token"))],
                Ok((entries, following)) => {
                    next = following;
                    entries.into_iter().map(Ok).collect()
                }
                Err(error) => vec![Err(error)],
            })
        });
        pages.flatten()
    }
}

pub struct Download {
    pub size: u64,
    bucket: Arc<Bucket>,
    key: String,
    /// The offset of the next range.
    offset: u64,
    unread: Bytes,
}

impl Download {
    pub fn begin(bucket: Arc<Bucket>, key: String) -> io::Result<Download> {
        let mut download = Download { size: 0, bucket, key, offset: 0, unread: Bytes::new() };
        download.fetch()?;
        Ok(download)
    }

    fn fetch(&mut self) -> io::Result<()> {
        let range = Some(format!("bytes={}-{}", self.offset, self.offset + RANGE_BYTES - 1));
        let response = self.bucket.send(&Request { key: &self.key, range, ..Default::default() })?;
        self.size = match response.status() {
            StatusCode::RANGE_NOT_SATISFIABLE if self.offset == 0 => return Ok(()),
            StatusCode::OK if self.offset == 0 => response.body().len() as u64,
            _ => {
                let rest =
                    header(&response, "content-range")?.strip_prefix(&format!("bytes {}-", self.offset));
                let size = rest.and_then(|rest| rest.split_once('/')?.1.parse().ok());
                size.filter(|_| !response.body().is_empty()).ok_or_else(|| lacks("range"))?
            }
        };
        self.unread = response.into_body();
        self.offset += self.unread.len() as u64;
        Ok(())
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() && self.offset < self.size {
            self.fetch()?;
        }
        let count = buffer.len().min(self.unread.len());
        self.unread.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// An object that appears at [`Upload::finish`]. Dropping it before that aborts the upload.
pub struct Upload {
    bucket: Arc<Bucket>,
    key: String,
    buffer: Vec<u8>,
    size: u64,
    /// The id of the multipart upload, while there is one.
    id: Option<String>,
    etags: Vec<String>,
}

impl Upload {
    pub fn new(bucket: Arc<Bucket>, key: String) -> Upload {
        Upload { bucket, key, buffer: Vec::new(), size: 0, id: None, etags: Vec::new() }
    }

    pub fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        self.size += bytes.len() as u64;
        loop {
            let room = PART_BYTES * (1 + self.etags.len() / PARTS_PER_SIZE) - self.buffer.len();
            let (fitting, rest) = bytes.split_at(room.min(bytes.len()));
            self.buffer.extend_from_slice(fitting);
            if rest.is_empty() {
                return Ok(());
            }
            self.send_part()?;
            bytes = rest;
        }
    }

    fn send(&self, method: Method, query: &[(&str, &str)], body: Bytes) -> io::Result<Response<Bytes>> {
        self.bucket.send(&Request { method, key: &self.key, query, range: None, body })
    }

    fn send_part(&mut self) -> io::Result<()> {
        if self.id.is_none() {
            let created = self.send(Method::POST, &[("uploads", "")], Bytes::new())?;
            self.id = texts(created.body(), "/InitiateMultipartUploadResult/UploadId")?.pop();
        }
        let body = mem::take(&mut self.buffer).into();
        let id = self.id.as_deref().ok_or_else(|| lacks("upload id"))?;
        let number = (self.etags.len() + 1).to_string();
        let response = self.send(Method::PUT, &[("partNumber", &number), ("uploadId", id)], body)?;
        self.etags.push(header(&response, "etag")?.into());
        Ok(())
    }

    pub fn finish(mut self) -> io::Result<()> {
        let Some(id) = self.id.clone() else {
            return self.bucket.put(&self.key, mem::take(&mut self.buffer).into());
        };
        self.send_part()?;
        let parts = String::from_iter(self.etags.iter().zip(1..).map(|(etag, number)| {
            format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", partial_escape(etag))
        }));
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let completed = self.send(Method::POST, &[("uploadId", &id)], body.into());
        // The object decides: if the answer to a completion is lost, the repeated request may be refused.
        match self.bucket.size(&self.key) {
            Ok(size) if size == self.size => {
                self.id.take_if(|_| completed.is_ok());
                Ok(())
            }
            found => completed.and(found).and(Err(lacks("size"))),
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(id) = &self.id {
            _ = self.send(Method::DELETE, &[("uploadId", id)], Bytes::new());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_that_is_cut_short_is_refused() {
        let xml = "<ListBucketResult><Prefix>a&amp;/</Prefix><IsTruncated>true</IsTruncated>\
            <NextContinuationToken>t</NextContinuationToken><Contents><Key>a&amp;/b</Key>\
            <LastModified>2025-01-01T00:00:00.000Z</LastModified></Contents>\
            <CommonPrefixes><Prefix>a&amp;/c/</Prefix></CommonPrefixes></ListBucketResult>";
        let (entries, next) = parse_page(xml.as_bytes(), "a&/").expect("a page");
        let entries = Vec::from_iter(entries.iter().map(|it| (&*it.name, it.modified.is_some())));
        assert_eq!((entries, next), (vec![("b", true), ("c", false)], Some("t".into())));
        assert!((0..xml.len()).all(|end| parse_page(&xml.as_bytes()[..end], "a&/").is_err()));
    }
}
