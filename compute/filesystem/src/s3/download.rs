//! Reads an object in pieces.
//!
//! Each piece is a request with a range and `If-Match`, so a reader never mixes two versions of the object
//! (it gets an error instead), and a slow reader holds no connection. The first piece is small, because many
//! readers want only a file's first bytes, and later pieces grow. Once pieces have their full size, the next
//! piece is fetched while the current one is being read.

use std::io::{self, Read};
use std::ops::Range;

use bytes::Bytes;
use object_store::{GetOptions, ObjectMeta, ObjectStore};

use crate::names::changed;
use crate::s3::location::Location;
use crate::s3::request::Pending;

const FIRST_PIECE_BYTES: u64 = 128 << 10;
const FULL_PIECE_BYTES: u64 = 8 << 20;

pub struct Download {
    location: Location,
    e_tag: Option<String>,
    /// The byte range that has not been fetched yet.
    rest: Range<u64>,
    piece_bytes: u64,
    /// The bytes that have been fetched but not read yet.
    piece: Bytes,
    next: Option<Pending<Bytes>>,
}

impl Download {
    pub fn version(object: &ObjectMeta) -> String {
        object.e_tag.clone().unwrap_or_else(|| format!("{} {}", object.size, object.last_modified))
    }

    /// Fails if a `version` is given, and the object has another one.
    pub fn open(location: Location, range: Range<u64>, version: Option<&str>) -> io::Result<Self> {
        let object = location.head()?;
        if version.is_some_and(|version| version != Self::version(&object)) {
            return Err(changed());
        }
        let (e_tag, rest) = (object.e_tag, range.start..range.end.min(object.size));
        Ok(Download {
            location,
            e_tag,
            rest,
            piece_bytes: FIRST_PIECE_BYTES,
            piece: Bytes::new(),
            next: None,
        })
    }

    /// Requests the next piece of the remaining range.
    fn request(&self) -> io::Result<Pending<Bytes>> {
        let range = self.rest.start..self.rest.end.min(self.rest.start.saturating_add(self.piece_bytes));
        let options =
            GetOptions { range: Some(range.into()), if_match: self.e_tag.clone(), ..GetOptions::default() };
        let Location { server, store, key, .. } = self.location.clone();
        Pending::start(async move {
            let piece = async { store.get_opts(&key, options).await?.bytes().await };
            piece.await.map_err(|error| server.explain(error))
        })
    }

    fn fetch(&mut self) -> io::Result<()> {
        self.piece = self.next.take().map_or_else(|| self.request(), Ok)?.wait()?;
        if self.piece.is_empty() {
            return Err(io::Error::other("the server has sent no bytes of it"));
        }
        self.rest.start += self.piece.len() as u64;
        if self.piece_bytes == FULL_PIECE_BYTES && !self.rest.is_empty() {
            self.next = Some(self.request()?);
        }
        self.piece_bytes = (self.piece_bytes * 4).min(FULL_PIECE_BYTES);
        Ok(())
    }
}

impl Read for Download {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() && !self.rest.is_empty() {
            self.fetch()?;
        }
        let length = out.len().min(self.piece.len());
        out[..length].copy_from_slice(&self.piece.split_to(length));
        Ok(length)
    }
}
