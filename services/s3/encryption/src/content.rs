//! Uploads and downloads an object's plaintext, whether or not the object is encrypted. Each blob or inline
//! body is one stream, except for the [plain parts](quorate_files::system::PLAIN_PARTS).

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use quorate_files::{self as files, Blob, Bucket, Content, Object, plaintext_size};

use crate::stream::{Decryptor, Encryptor, HEADER, SEGMENT, plaintext_start, segment_of, stored_size};
use crate::{Cipher, Error};

/// Like [`quorate_files::Writer`], but encrypts if it has a cipher.
pub struct Writer {
    stored: files::Writer,
    encryptor: Option<Box<Encryptor>>,
}

impl Writer {
    /// The memory that encryption needs besides the blocks.
    pub const BUFFER_BYTES: usize = SEGMENT as usize;

    /// `part` is the part's number, or 0 for a whole object. `expected` only preallocates buffers.
    pub fn new(bucket: Bucket, cipher: Option<&Cipher>, part: u32, expected: u64) -> Result<Writer, Error> {
        let Some(cipher) = cipher else {
            return Ok(Writer { stored: bucket.writer(expected), encryptor: None });
        };
        let encryptor = Encryptor::new(&cipher.key, &cipher.associated_data(part), expected)?;
        Ok(Writer { stored: bucket.writer(stored_size(expected)), encryptor: Some(Box::new(encryptor)) })
    }

    pub async fn write(&mut self, mut data: &[u8]) -> Result<(), Error> {
        if let Some(encryptor) = &mut self.encryptor {
            while let Some(segment) = encryptor.push(&mut data)? {
                self.stored.write(segment).await?;
            }
            // Even an empty write keeps a slow upload from expiring.
            return Ok(self.stored.write(&[]).await?);
        }
        Ok(self.stored.write(data).await?)
    }

    /// Writes the last segment, and returns the underlying writer, which the caller must finish.
    pub async fn close(mut self) -> Result<files::Writer, Error> {
        if let Some(encryptor) = self.encryptor {
            self.stored.write(&encryptor.finish()?).await?;
        }
        Ok(self.stored)
    }
}

/// The portion of a download that comes from one encrypted stream.
struct Section {
    /// The number of the part, or `None` if it is stored as plaintext.
    part: Option<u32>,
    /// The stream's position in the object's stored bytes.
    stream: Range<u64>,
    /// The range of the stream's plaintext that is still to be returned. It is never empty.
    wanted: Range<u64>,
}

/// Turns the stored bytes of a range, in pieces of any size, into its plaintext.
pub struct Decryption {
    cipher: Cipher,
    sections: VecDeque<Section>,
    /// The decryptor of the first section, once its header has been read.
    decryptor: Option<Decryptor>,
    input: Input,
}

/// Blocks are read-only, so they must be copied to be decrypted. A copy of one segment at a time stays in the
/// processor's cache, and needs no fresh pages.
#[derive(Default)]
struct Input {
    piece: Bytes,
    segment: Vec<u8>,
}

impl Input {
    /// Moves bytes from `piece` to `segment` until that has `size` bytes. Returns false if more input is
    /// needed.
    fn fill(&mut self, size: usize) -> bool {
        let missing = size.saturating_sub(self.segment.len());
        self.segment.reserve_exact(missing);
        self.segment.extend_from_slice(&self.piece.split_to(missing.min(self.piece.len())));
        self.segment.len() >= size
    }
}

impl Decryption {
    /// Prepares to decrypt `range` of an object's plaintext. `streams` has the part number and the stored
    /// size of each of the object's parts, of which only the last may be empty. A part without a number is
    /// stored as plaintext.
    pub fn new(cipher: Cipher, streams: &[(Option<u32>, u64)], mut range: Range<u64>) -> Decryption {
        let mut sections = VecDeque::new();
        let mut start = 0;
        for &(part, stored) in streams {
            let size = if part.is_some() { plaintext_size(stored) } else { stored };
            let wanted = range.start..range.end.min(size);
            if !wanted.is_empty() {
                sections.push_back(Section { part, stream: start..start + stored, wanted });
            }
            range = range.start.saturating_sub(size)..range.end.saturating_sub(size);
            start += stored;
        }
        Decryption { cipher, sections, decryptor: None, input: Input::default() }
    }

    /// Returns the ranges of stored bytes to [`push`](Self::push), in this order: the first stream's header,
    /// if the segments do not include it, and the segments.
    pub fn stored_ranges(&self) -> [Range<u64>; 2] {
        let Some((first, last)) = self.sections.front().zip(self.sections.back()) else {
            return [0..0, 0..0];
        };
        let (header, skipped) = match first.part {
            Some(_) => (HEADER, segment_of(first.wanted.start) * SEGMENT),
            None => (0, first.wanted.start),
        };
        let taken = match last.part {
            Some(_) => (segment_of(last.wanted.end - 1) + 1) * SEGMENT,
            None => last.wanted.end,
        };
        let start = first.stream.start;
        [start..start + skipped.min(header), start + skipped..last.stream.end.min(last.stream.start + taken)]
    }

    /// Adds input, after [`pull`](Self::pull) has used up the previous piece.
    pub fn push(&mut self, piece: Bytes) {
        self.input.piece = piece;
    }

    /// Returns plaintext, which is authenticated if it was encrypted, or `None` if it needs more input or is
    /// finished.
    pub fn pull(&mut self) -> Result<Option<Bytes>, Error> {
        let Some(Section { part, stream, wanted }) = self.sections.front_mut() else { return Ok(None) };
        let Some(part) = part else {
            let size = (wanted.end - wanted.start).min(self.input.piece.len() as u64);
            wanted.start += size;
            if wanted.is_empty() {
                self.sections.pop_front();
            }
            return Ok((size > 0).then(|| self.input.piece.split_to(size as usize)));
        };
        let segment = segment_of(wanted.start);
        let decryptor = match &mut self.decryptor {
            Some(decryptor) => decryptor,
            none => {
                if !self.input.fill(HEADER as usize) {
                    return Ok(None);
                }
                let header = &self.input.segment;
                let associated = self.cipher.associated_data(*part);
                let new = Decryptor::new(
                    &self.cipher.key,
                    &associated,
                    header,
                    stream.end - stream.start,
                    segment,
                )?;
                if segment > 0 {
                    self.input.segment.clear();
                }
                none.insert(new)
            }
        };
        if !self.input.fill(decryptor.next_size()) {
            return Ok(None);
        }
        let plaintext = decryptor.open(std::mem::take(&mut self.input.segment))?;
        let base = plaintext_start(segment);
        let end = wanted.end.min(base + plaintext.len() as u64);
        if end <= wanted.start {
            return Err(Error::Damaged);
        }
        let piece = plaintext.slice((wanted.start - base) as usize..(end - base) as usize);
        wanted.start = end;
        if wanted.is_empty() {
            self.sections.pop_front();
            self.decryptor = None;
        }
        Ok(Some(piece))
    }
}

/// Like [`quorate_files::Download`], but decrypts if it has a cipher.
pub struct Download {
    stored: files::Download,
    /// The download of the first stream's header, and the state of the decryption.
    encrypted: Option<Box<(files::Download, Decryption)>>,
}

impl Download {
    /// An upper bound on the memory that a download needs for each part of the object.
    pub const PART_BYTES: usize = 2 * (size_of::<Blob>() + size_of::<Section>());

    /// An upper bound on the extra memory of an encrypted download: the segments at the ends of its range
    /// are read whole, and one segment is being decrypted.
    pub const MARGIN_BYTES: usize = 3 * SEGMENT as usize;

    /// Prepares to download `range` of `object`, clamped to its size. `cipher` must be that object's cipher.
    pub fn new(bucket: &Bucket, object: &Object, cipher: Option<Cipher>, range: Range<u64>) -> Download {
        let Some(cipher) = cipher else {
            return Download { stored: bucket.download(&object.content, range), encrypted: None };
        };
        let streams = match &object.content {
            Content::Parts { blobs, .. } => {
                let number = |number| object.attributes.is_part_encrypted(number).then_some(number);
                let parts = object.parts().into_iter().zip(blobs);
                parts.map(|(part, blob)| (number(part.number), blob.size)).collect()
            }
            whole => vec![(Some(0), whole.size())],
        };
        let decryption = Decryption::new(cipher, &streams, range);
        let [header, stored] =
            decryption.stored_ranges().map(|range| bucket.download(&object.content, range));
        Download { stored, encrypted: Some(Box::new((header, decryption))) }
    }

    /// Disables read-ahead, and reads at most `bytes` at a time.
    pub fn in_pieces(self, bytes: u32) -> Download {
        Download { stored: self.stored.in_pieces(bytes), ..self }
    }

    /// Returns the next bytes, which are never empty, or `None` at the end. It must not be called again after
    /// an error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let Some((header, decryption)) = self.encrypted.as_deref_mut() else {
            return Ok(self.stored.next().await?);
        };
        while !decryption.sections.is_empty() {
            if let Some(plaintext) = decryption.pull()? {
                return Ok(Some(plaintext));
            }
            decryption.push(match header.next().await? {
                Some(piece) => piece,
                None => self.stored.next().await?.ok_or(Error::Damaged)?,
            });
        }
        Ok(None)
    }
}
