//! Tink's format "AES-GCM-HKDF Streaming", with AES-256, SHA-256 and segments of 64 KiB.
//!
//! A stream begins with a header: its length, a random salt and a random nonce prefix. The stream's key is
//! derived from the salt and the associated data. Each segment ends with a tag, and its nonce has its index
//! and a flag for the last one. So segments can be read singly, but not moved, exchanged or cut off.
//!
//! The first segment is shorter by the header, so that the others begin at multiples of 64 KiB.

use std::ops::Range;

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use crate::Error;
use crate::key::{Key, fill_random};

pub const HEADER: u64 = 40;
pub const SEGMENT: u64 = 64 << 10;
const TAG: u64 = 16;
const SALT: Range<usize> = 1..33;

/// Returns the index of the segment that has the plaintext's byte at `offset`.
pub fn segment_of(offset: u64) -> u64 {
    (offset + HEADER) / (SEGMENT - TAG)
}

/// Returns the offset in the plaintext at which a segment begins.
pub fn plaintext_start(segment: u64) -> u64 {
    (segment * (SEGMENT - TAG)).saturating_sub(HEADER)
}

pub fn stored_size(plaintext: u64) -> u64 {
    HEADER + plaintext + TAG * (segment_of(plaintext.saturating_sub(1)) + 1)
}

struct SegmentKey {
    key: LessSafeKey,
    nonce: [u8; 12],
}

impl SegmentKey {
    fn new(key: &Key, associated: &str, header: &[u8]) -> Result<SegmentKey, Error> {
        if header.len() != HEADER as usize || header[0] != HEADER as u8 {
            return Err(Error::Damaged);
        }
        let derived = key.derive(&header[SALT], associated.as_bytes());
        let key = UnboundKey::new(&AES_256_GCM, derived.secret()).map_err(|_| Error::Damaged)?;
        let mut nonce = [0; 12];
        nonce[..7].copy_from_slice(&header[SALT.end..]);
        Ok(SegmentKey { key: LessSafeKey::new(key), nonce })
    }

    fn nonce(&self, segment: u64, is_last: bool) -> Result<Nonce, Error> {
        let mut nonce = self.nonce;
        let segment = u32::try_from(segment).map_err(|_| quorate_files::Error::TooLarge)?;
        nonce[7..11].copy_from_slice(&segment.to_be_bytes());
        nonce[11] = is_last.into();
        Ok(Nonce::assume_unique_for_key(nonce))
    }
}

/// Encrypts a stream in a buffer of one segment.
pub struct Encryptor {
    key: SegmentKey,
    segment: u64,
    buffer: Vec<u8>,
}

impl Encryptor {
    /// Begins a stream with a random header. `expected`, the plaintext's size, only preallocates the buffer.
    pub fn new(key: &Key, associated: &str, expected: u64) -> Result<Encryptor, Error> {
        let mut buffer = Vec::with_capacity(stored_size(expected).min(SEGMENT) as usize);
        buffer.resize(HEADER as usize, HEADER as u8);
        fill_random(&mut buffer[1..])?;
        Encryptor::with_header(key, associated, buffer)
    }

    /// Begins a stream with the header in `buffer`. A header must never be used for a second stream.
    pub fn with_header(key: &Key, associated: &str, buffer: Vec<u8>) -> Result<Encryptor, Error> {
        Ok(Encryptor { key: SegmentKey::new(key, associated, &buffer)?, segment: 0, buffer })
    }

    /// Takes bytes from the front of `data`, and returns the next segment. Returns `None` once it has taken
    /// all: a full segment is held back until it is known not to be the last.
    pub fn push(&mut self, data: &mut &[u8]) -> Result<Option<&[u8]>, Error> {
        if self.buffer.len() == SEGMENT as usize {
            self.buffer.clear();
        }
        let (taken, rest) = data.split_at(data.len().min((SEGMENT - TAG) as usize - self.buffer.len()));
        self.buffer.extend_from_slice(taken);
        *data = rest;
        if rest.is_empty() {
            return Ok(None);
        }
        self.seal(false)?;
        Ok(Some(&self.buffer))
    }

    /// Returns the last segment. The last call of `push`, if any, must have returned `None`.
    pub fn finish(mut self) -> Result<Vec<u8>, Error> {
        self.seal(true).map(|()| self.buffer)
    }

    pub fn encrypt_all(mut self, mut data: &[u8]) -> Result<Vec<u8>, Error> {
        let mut stream = Vec::new();
        while let Some(segment) = self.push(&mut data)? {
            stream.extend_from_slice(segment);
        }
        stream.extend(self.finish()?);
        Ok(stream)
    }

    fn seal(&mut self, is_last: bool) -> Result<(), Error> {
        let nonce = self.key.nonce(self.segment, is_last)?;
        let start = if self.segment == 0 { HEADER as usize } else { 0 };
        let tag = self.key.key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut self.buffer[start..]);
        self.buffer.extend_from_slice(tag.map_err(|_| Error::Damaged)?.as_ref());
        self.segment += 1;
        Ok(())
    }
}

/// Decrypts consecutive segments of a stream.
pub struct Decryptor {
    key: SegmentKey,
    segment: u64,
    stored: u64,
}

impl Decryptor {
    /// Prepares to read a stream of `stored` bytes, beginning at `segment`.
    pub fn new(key: &Key, associated: &str, header: &[u8], stored: u64, segment: u64) -> Result<Self, Error> {
        Ok(Decryptor { key: SegmentKey::new(key, associated, header)?, segment, stored })
    }

    /// Returns the size of the next segment, which for the first one includes the header; 0 at the end.
    pub fn next_size(&self) -> usize {
        self.stored.saturating_sub(self.segment * SEGMENT).min(SEGMENT) as usize
    }

    /// Decrypts the next segment in place.
    pub fn open(&mut self, mut segment: Vec<u8>) -> Result<Bytes, Error> {
        let start = if self.segment == 0 { HEADER as usize } else { 0 };
        let nonce = self.key.nonce(self.segment, (self.segment + 1) * SEGMENT >= self.stored)?;
        let ciphertext = segment.get_mut(start..).ok_or(Error::Damaged)?;
        let size =
            self.key.key.open_in_place(nonce, Aad::empty(), ciphertext).map_err(|_| Error::Damaged)?.len();
        self.segment += 1;
        Ok(Bytes::from(segment).slice(start..start + size))
    }
}

pub fn encrypt(key: &Key, associated: &str, data: &[u8]) -> Result<Vec<u8>, Error> {
    Encryptor::new(key, associated, data.len() as u64)?.encrypt_all(data)
}

pub fn decrypt(key: &Key, associated: &str, stream: &[u8]) -> Result<Vec<u8>, Error> {
    let header = stream.get(..HEADER as usize).ok_or(Error::Damaged)?;
    let mut decryptor = Decryptor::new(key, associated, header, stream.len() as u64, 0)?;
    let segments = stream.chunks(SEGMENT as usize).map(|segment| decryptor.open(segment.into()));
    Ok(segments.collect::<Result<Vec<_>, _>>()?.concat())
}
