//! The *image* of a state: the encoding in which members send each other a snapshot.
//!
//! An image is a stream of blocks (unrelated to the blocks of blobs), each with a header of 16 bytes:
//!
//! ```text
//! offset  0     2        3     4     8         12
//!         "Qi"  version  kind  len   sequence  crc32c of bytes 0..12 and the payload
//! ```
//!
//! | kind | payload, with sizes in bytes |
//! |---|---|
//! | 1 begin | the metadata |
//! | 2 records | repeated: main revision (8), sub-revision (8), length (4), body |
//! | 3 leases | repeated: id (8), granted seconds (8) |
//! | 4 end | the number of records (8) and of leases (8), crc32c of all blocks' checksums (4) |
//! | 5 pages | repeated: id (8), version (8), length (4), summary, length (4), content |
//! | 6 begin of an increment | the base revision (8), the metadata |
//!
//! The begin block comes first, then records in ascending order, the pages of a paged index, leases in
//! ascending order, and the end block. An *incremental* image has only the records after its base revision,
//! and no pages. Pages and increments need cluster level 7.
//!
//! A block holds up to [`BLOCK_BYTES`] of payload, or a single record that is larger. Sequence numbers
//! and the counts at the end detect lost, duplicated and reordered blocks.
//!
//! [`encode`] and [`decode`] work on any [`Storage`], completely in memory: for simulated members and tests.
//! Real members stream the image from and to files, with [`ImageReader`](crate::ImageReader) and
//! [`ImageWriter`](crate::ImageWriter); the encoding is the same.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_kv::{LeaseId, Meta, PageVersion, Record, Revision, Storage, StoredPage};
use quorate_protocol::codec::{Malformed, Reader};

use crate::layout;

/// The approximate size of one block of an image.
pub const BLOCK_BYTES: usize = 256 << 10;

/// The maximum size of one block of an image. Even the largest record is far smaller.
const MAX_BLOCK_BYTES: usize = 64 << 20;

const VERSION: u8 = 2;
const MAGIC: [u8; 2] = *b"Qi";
const HEADER_BYTES: usize = 16;

const BEGIN: u8 = 1;
const RECORDS: u8 = 2;
const LEASES: u8 = 3;
const END: u8 = 4;
const PAGES: u8 = 5;
const BEGIN_INCREMENT: u8 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    #[error("the stream does not hold an image")]
    Magic,
    /// The image has a format version that this release cannot read.
    #[error(
        "the image has format {found}, this release reads format {VERSION}: run the same release on all members"
    )]
    Version { found: u8 },
    #[error("block {sequence} fails its checksum")]
    Checksum { sequence: u32 },
    /// A block of the image is missing, duplicated or out of order.
    #[error("block {found} follows where block {expected} should: blocks are missing or out of order")]
    Sequence { expected: u32, found: u32 },
    /// The stream ends too early, or continues after its end.
    #[error("the image is incomplete or goes on after its end")]
    Length,
    /// The checksums match but the content is invalid, so the sender has a bug.
    #[error("{0}")]
    Malformed(#[from] Malformed),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Block {
    /// The metadata, and the base revision of an incremental image.
    Begin(Meta, Option<i64>),
    /// Records with their revisions. The bodies are still encoded.
    Records(Vec<(Revision, Bytes)>),
    Pages(Vec<(u64, StoredPage)>),
    Leases(Vec<(LeaseId, i64)>),
    End,
}

#[derive(Debug, Default)]
pub(crate) struct Encoder {
    sequence: u32,
    chain: u32,
    records: u64,
    leases: u64,
    payload: Vec<u8>,
}

impl Encoder {
    fn block(&mut self, kind: u8) -> Bytes {
        let mut out = BytesMut::with_capacity(HEADER_BYTES + self.payload.len());
        out.put_slice(&MAGIC);
        out.put_u8(VERSION);
        out.put_u8(kind);
        out.put_u32_le(u32::try_from(self.payload.len()).expect("a block is shorter than 4 GiB"));
        out.put_u32_le(self.sequence);
        let crc = quorate_crc::crc32c_append(quorate_crc::crc32c(&out), &self.payload);
        out.put_u32_le(crc);
        out.put_slice(&self.payload);
        self.payload.clear();
        self.sequence += 1;
        self.chain = quorate_crc::crc32c_append(self.chain, &crc.to_le_bytes());
        out.freeze()
    }

    pub(crate) fn begin(&mut self, meta: &Meta, base: Option<i64>) -> Bytes {
        self.payload.extend(base.into_iter().flat_map(i64::to_le_bytes));
        self.payload.extend_from_slice(&layout::encode_meta(meta));
        self.block(if base.is_some() { BEGIN_INCREMENT } else { BEGIN })
    }

    /// Returns true if the image's current block should be closed before `more` bytes are added.
    fn is_full(&self, more: usize) -> bool {
        !self.payload.is_empty() && self.payload.len() + more > BLOCK_BYTES
    }

    /// Adds a record. If it does not fit into the image's current block, returns that block and starts a new
    /// one.
    pub(crate) fn record(&mut self, revision: Revision, body: &[u8]) -> Option<Bytes> {
        let full = self.is_full(20 + body.len()).then(|| self.block(RECORDS));
        self.payload.extend_from_slice(&revision.main.to_le_bytes());
        self.payload.extend_from_slice(&revision.sub.to_le_bytes());
        let len = u32::try_from(body.len()).expect("a record is shorter than 4 GiB");
        self.payload.extend_from_slice(&len.to_le_bytes());
        self.payload.extend_from_slice(body);
        self.records += 1;
        full
    }

    /// Closes the image's last block of records.
    pub(crate) fn records_done(&mut self) -> Option<Bytes> {
        (!self.payload.is_empty()).then(|| self.block(RECORDS))
    }

    pub(crate) fn page(&mut self, page: PageVersion, summary: &[u8], content: &[u8]) -> Option<Bytes> {
        let full = self.is_full(24 + summary.len() + content.len()).then(|| self.block(PAGES));
        self.payload.put_u64_le(page.id);
        self.payload.put_u64_le(page.version);
        for part in [summary, content] {
            self.payload.put_u32_le(u32::try_from(part.len()).expect("a page is shorter than 4 GiB"));
            self.payload.put_slice(part);
        }
        full
    }

    /// Closes the image's last block of pages.
    pub(crate) fn pages_done(&mut self) -> Option<Bytes> {
        (!self.payload.is_empty()).then(|| self.block(PAGES))
    }

    pub(crate) fn lease(&mut self, id: LeaseId, ttl: i64) -> Option<Bytes> {
        let full = self.is_full(16).then(|| self.block(LEASES));
        self.payload.extend_from_slice(&id.to_le_bytes());
        self.payload.extend_from_slice(&ttl.to_le_bytes());
        self.leases += 1;
        full
    }

    /// Closes the image's last block of leases. Only the end block may follow.
    pub(crate) fn leases_done(&mut self) -> Option<Bytes> {
        (!self.payload.is_empty()).then(|| self.block(LEASES))
    }

    pub(crate) fn end(&mut self) -> Bytes {
        for part in [&self.records.to_le_bytes()[..], &self.leases.to_le_bytes(), &self.chain.to_le_bytes()] {
            self.payload.extend_from_slice(part);
        }
        self.block(END)
    }
}

/// Reads an image's blocks from bytes that may arrive in pieces of any size.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    buffer: BytesMut,
    sequence: u32,
    chain: u32,
    records: u64,
    leases: u64,
    last: Option<Revision>,
    last_lease: Option<LeaseId>,
    ended: bool,
}

impl Decoder {
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.buffer.put_slice(bytes);
    }

    /// Returns the image's next complete block, or `None` until more bytes arrive.
    pub(crate) fn next_block(&mut self) -> Result<Option<Block>, ImageError> {
        let Some(header) = self.buffer.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
        let word = |at: usize| u32::from_le_bytes(core::array::from_fn(|i| header[at + i]));
        if header[..2] != MAGIC {
            return Err(ImageError::Magic);
        }
        if header[2] != VERSION {
            return Err(ImageError::Version { found: header[2] });
        }
        let kind = header[3];
        let len = word(4) as usize;
        let found = word(8);
        let crc = word(12);
        if len > MAX_BLOCK_BYTES {
            return Err(ImageError::Checksum { sequence: self.sequence });
        }
        let Some(whole) = self.buffer.get(..HEADER_BYTES + len) else { return Ok(None) };
        let actual = quorate_crc::crc32c_append(quorate_crc::crc32c(&whole[..12]), &whole[HEADER_BYTES..]);
        if actual != crc {
            return Err(ImageError::Checksum { sequence: self.sequence });
        }
        if self.ended {
            return Err(ImageError::Length);
        }
        if found != self.sequence {
            return Err(ImageError::Sequence { expected: self.sequence, found });
        }
        let mut whole = self.buffer.split_to(HEADER_BYTES + len).freeze();
        whole.advance(HEADER_BYTES);
        let block = self.take(kind, whole)?;
        self.sequence += 1;
        self.chain = quorate_crc::crc32c_append(self.chain, &crc.to_le_bytes());
        Ok(Some(block))
    }

    fn take(&mut self, kind: u8, payload: Bytes) -> Result<Block, ImageError> {
        if matches!(kind, BEGIN | BEGIN_INCREMENT) != (self.sequence == 0) {
            return Err(Malformed("image: the begin block comes first and once").into());
        }
        let mut input = Reader::new(payload.clone());
        match kind {
            BEGIN => Ok(Block::Begin(layout::decode_meta(payload)?, None)),
            BEGIN_INCREMENT => {
                let base = input.i64()?;
                Ok(Block::Begin(layout::decode_meta(payload.slice(size_of::<i64>()..))?, Some(base)))
            }
            PAGES => {
                let mut pages = Vec::new();
                while input.remaining() > 0 {
                    let id = input.u64()?;
                    let version = input.u64()?;
                    pages
                        .push((id, StoredPage { version, summary: input.bytes()?, content: input.bytes()? }));
                }
                Ok(Block::Pages(pages))
            }
            RECORDS => {
                let mut records = Vec::new();
                while input.remaining() > 0 {
                    let revision = Revision { main: input.i64()?, sub: input.i64()? };
                    if self.last >= Some(revision) {
                        return Err(Malformed("image: revisions are out of order").into());
                    }
                    self.last = Some(revision);
                    records.push((revision, input.bytes()?));
                }
                self.records += records.len() as u64;
                Ok(Block::Records(records))
            }
            LEASES => {
                let mut leases = Vec::new();
                while input.remaining() > 0 {
                    let id = input.i64()?;
                    let ttl = input.i64()?;
                    if self.last_lease >= Some(id) {
                        return Err(Malformed("image: leases are out of order").into());
                    }
                    self.last_lease = Some(id);
                    leases.push((id, ttl));
                }
                self.leases += leases.len() as u64;
                Ok(Block::Leases(leases))
            }
            END => {
                let told = (input.u64()?, input.u64()?, input.u32()?);
                if input.remaining() > 0 || told != (self.records, self.leases, self.chain) {
                    return Err(ImageError::Length);
                }
                self.ended = true;
                Ok(Block::End)
            }
            _ => Err(Malformed("image: unknown kind of block").into()),
        }
    }

    /// Checks that the image's end block has arrived, and that no bytes follow it.
    pub(crate) fn finish(&self) -> Result<(), ImageError> {
        match self.ended && self.buffer.is_empty() {
            true => Ok(()),
            false => Err(ImageError::Length),
        }
    }
}

/// Returns the complete image of any storage.
pub fn encode(storage: &dyn Storage) -> Vec<Bytes> {
    encode_after(storage, None)
}

/// Returns the image of any storage; with a `base` revision, an incremental one.
pub fn encode_after(storage: &dyn Storage, base: Option<i64>) -> Vec<Bytes> {
    let mut encoder = Encoder::default();
    let mut blocks = vec![encoder.begin(&storage.meta(), base)];
    let mut body = Vec::new();
    storage.scan(
        base.map_or(layout::FIRST, |main| Revision { main, sub: i64::MAX }),
        &mut |revision, record| {
            body.clear();
            layout::put_body(&mut body, &record);
            blocks.extend(encoder.record(revision, &body));
            true
        },
    );
    blocks.extend(encoder.records_done());
    if let Some(pages) = storage.pages().filter(|_| base.is_none()) {
        pages.scan_summaries(&mut |page, summary| {
            blocks.extend(encoder.page(page, &summary, &pages.page(page)))
        });
        blocks.extend(encoder.pages_done());
    }
    for (id, ttl) in storage.leases() {
        blocks.extend(encoder.lease(id, ttl));
    }
    blocks.extend(encoder.leases_done());
    blocks.push(encoder.end());
    blocks
}

/// Fills an empty storage from a complete image, which may be split into pieces of any size. Sets the
/// metadata last, and returns it.
///
/// # Errors
/// Fails if the pieces are not a valid image. The storage then holds whatever was decoded before the error,
/// and must be discarded.
pub fn decode<'a>(
    pieces: impl IntoIterator<Item = &'a Bytes>,
    storage: &mut dyn Storage,
) -> Result<Meta, ImageError> {
    match decode_any(pieces, storage)? {
        (meta, None) => Ok(meta),
        (_, Some(_)) => Err(Malformed("image: it is incremental").into()),
    }
}

/// Like [`decode`], but also takes an incremental image, and then returns its base revision, too.
///
/// # Errors
/// Fails if the pieces are not a valid image.
pub fn decode_any<'a>(
    pieces: impl IntoIterator<Item = &'a Bytes>,
    storage: &mut dyn Storage,
) -> Result<(Meta, Option<i64>), ImageError> {
    let mut decoder = Decoder::default();
    let mut begin = None;
    for piece in pieces {
        decoder.feed(piece);
        while let Some(block) = decoder.next_block()? {
            match block {
                Block::Begin(meta, base) => begin = Some((meta, base)),
                Block::Pages(pages) => put_pages(storage, pages),
                Block::Records(records) => insert(storage, records)?,
                Block::Leases(leases) => leases.into_iter().for_each(|(id, ttl)| storage.put_lease(id, ttl)),
                Block::End => {}
            }
        }
    }
    decoder.finish()?;
    let (meta, base) = begin.ok_or(ImageError::Length)?;
    storage.set_meta(&meta);
    Ok((meta, base))
}

/// A storage without pages needs none: its index is rebuilt from the records.
fn put_pages(storage: &mut dyn Storage, pages: Vec<(u64, StoredPage)>) {
    if let Some(store) = storage.pages_mut() {
        pages.into_iter().for_each(|(id, page)| store.put_page(id, page));
    }
}

fn insert(storage: &mut dyn Storage, records: Vec<(Revision, Bytes)>) -> Result<(), ImageError> {
    for (revision, body) in records {
        // Copy the body: a slice would keep the whole block of the image in memory.
        let record: Record = layout::take_body(Bytes::copy_from_slice(&body))?;
        storage.insert(revision, record);
    }
    Ok(())
}
