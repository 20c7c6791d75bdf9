//! Streams an image (a snapshot of a group's state) out of a checkpoint file, and writes a received image
//! into a new checkpoint file. Both work on one piece of the image at a time.
//!
//! The only files that this module deletes are those that it has written and that were never installed.

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv::{LeaseId, Meta, Revision, StoredPage};
use redb::{Durability, OwnedRange};

use crate::database::{self, Db, Options};
use crate::error::StorageError;
use crate::generation;
use crate::image::{Block, Decoder, Encoder, ImageError};
use crate::layout;
use crate::pages::PageWriter;
use crate::state_file::ReleaseGuard;
use crate::tally::{Kind, Tallies, Tally};
use crate::verification::Marker;

/// While the records before the base of an incremental image are read, an empty part is returned after this
/// many bytes. So the sender can show progress, and notices if it should stop.
const MAX_SKIPPED_BYTES: u64 = 16 << 20;

/// The next part of the image to send.
enum Stage {
    Begin,
    Records(Box<OwnedRange<u128, &'static [u8]>>),
    /// The id of the next page.
    Pages(u64),
    Leases(std::vec::IntoIter<(LeaseId, i64)>),
    End,
    Done,
}

/// Streams the state as of one checkpoint. Made by [`Store::image`](crate::Store::image).
pub struct ImageReader {
    db: Arc<Db>,
    meta: Meta,
    reading: Arc<database::Reading>,
    encoder: Encoder,
    stage: Stage,
    base: Option<i64>,
    /// The tallies of what has been read so far. They are compared with the stored ones before the image's
    /// last block is sent.
    seen: Tallies,
    release: ReleaseGuard,
}

impl ImageReader {
    pub(crate) fn new(db: Arc<Db>, release: ReleaseGuard) -> Result<ImageReader, StorageError> {
        let reading = db.reading()?;
        let meta = reading.meta.clone();
        let encoder = Encoder::default();
        let seen = Tallies::default();
        Ok(ImageReader { db, meta, reading, encoder, stage: Stage::Begin, base: None, seen, release })
    }

    /// Makes this an incremental image, with only the records after the main revision `base`. The older ones
    /// are still read, because only the tally of all shows that none is missing.
    ///
    /// # Panics
    /// Panics if a part has been read already.
    #[must_use]
    pub fn after(self, base: i64) -> ImageReader {
        assert!(matches!(self.stage, Stage::Begin), "the base of an image is set before it is read");
        ImageReader { base: Some(base), ..self }
    }

    /// Returns the image's metadata, including its applied index.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Returns the share of the state's bytes that has been read, in thousandths.
    pub fn read_permille(&self) -> u32 {
        let bytes = |it: &Tallies| it.data.in_use + if self.base.is_none() { it.pages.in_use } else { 0 };
        let permille = bytes(&self.seen).saturating_mul(1000).checked_div(bytes(&self.reading.tallies));
        permille.unwrap_or(0).min(1000) as u32
    }

    /// Returns the next part of the image's byte stream, or `None` after the last.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if its content is damaged or incomplete. The stream then lacks
    /// its end marker. Damage to a file with a paged index is [fatal](Options::fatal) instead: the file would
    /// otherwise be trusted at the next start, too.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, StorageError> {
        let db = Arc::clone(&self.db);
        let reading = Arc::clone(&self.reading);
        let chunk = reading.guarded(&db.path, || self.read_chunk());
        let is_fatal = reading.pages.is_some() && chunk.as_ref().is_err_and(StorageError::is_damage);
        match self.release.0.upgrade().filter(|_| is_fatal) {
            Some(file) => Ok(file.or_fatal(chunk)),
            None => chunk,
        }
    }

    fn read_chunk(&mut self) -> Result<Option<Bytes>, StorageError> {
        loop {
            match &mut self.stage {
                Stage::Begin => {
                    let range = self.reading.records.range_owned(..);
                    let range = range.map_err(|error| self.db.failed("read", error))?;
                    self.stage = Stage::Records(Box::new(range));
                    return Ok(Some(self.encoder.begin(&self.meta, self.base)));
                }
                Stage::Records(range) => {
                    match next_records(&self.db, range, self.base, &mut self.encoder, &mut self.seen.data)? {
                        Some(block) => return Ok(Some(block)),
                        None => {
                            self.stage = Stage::Pages(0);
                            if let Some(block) = self.encoder.records_done() {
                                return Ok(Some(block));
                            }
                        }
                    }
                }
                &mut Stage::Pages(next) => {
                    if let Some(block) = self.next_pages(next)? {
                        return Ok(Some(block));
                    }
                }
                Stage::Leases(leases) => {
                    let Self { encoder, seen, .. } = self;
                    let mut sealed = Vec::new();
                    let block = leases.find_map(|(id, ttl)| {
                        layout::seal_lease(&mut sealed, id, ttl);
                        let seal = layout::seal_of(&sealed);
                        seen.data.add(Kind::Lease, layout::lease_key(id), seal, layout::LEASE_BYTES);
                        encoder.lease(id, ttl)
                    });
                    match block {
                        Some(block) => return Ok(Some(block)),
                        None => self.stage = Stage::End,
                    }
                    if let Some(block) = self.encoder.leases_done() {
                        return Ok(Some(block));
                    }
                }
                Stage::End => {
                    let complete = self.seen.data.compare(&self.reading.tallies.data);
                    complete.map_err(|what| StorageError::damaged(&self.db.path, what))?;
                    self.stage = Stage::Done;
                    return Ok(Some(self.encoder.end()));
                }
                Stage::Done => return Ok(None),
            }
        }
    }

    /// Adds pages from the id `next` on until a block of the image is full, or there are no more.
    fn next_pages(&mut self, next: u64) -> Result<Option<Bytes>, StorageError> {
        let Self { db, reading, encoder, stage, seen, .. } = self;
        if let Some(pages) = reading.pages.as_ref().filter(|_| self.base.is_none()) {
            let mut block = None;
            pages.each_summary(&db.path, next, &mut seen.pages, |page, summary| {
                block = encoder.page(page, summary, &pages.content(&db.path, page)?);
                *stage = Stage::Pages(page.id + 1);
                Ok(block.is_none())
            })?;
            if block.is_some() {
                return Ok(block);
            }
            pages.check_complete(&db.path, &seen.pages)?;
        }
        *stage = Stage::Leases(reading.leases(&db.path)?.into_iter());
        Ok(encoder.pages_done())
    }
}

/// Adds records until a block of the image is full, or there are no more.
fn next_records(
    db: &Db,
    range: &mut OwnedRange<u128, &'static [u8]>,
    base: Option<i64>,
    encoder: &mut Encoder,
    seen: &mut Tally,
) -> Result<Option<Bytes>, StorageError> {
    let pause_at = seen.in_use + MAX_SKIPPED_BYTES;
    for item in range {
        let (key, value) = item.map_err(|error| db.failed("read", error))?;
        let revision = layout::revision(key.value());
        // Verify the checksum, so that a damaged record is never sent to another member.
        let body = layout::unseal(key.value(), value.value());
        let body = body.map_err(|_| StorageError::record(&db.path, revision))?;
        let bytes = layout::RECORD_OVERHEAD + body.len() as u64;
        seen.add(Kind::Record, key.value(), layout::seal_of(value.value()), bytes);
        let block = match Some(revision.main) > base {
            true => encoder.record(revision, body),
            false => (seen.in_use >= pause_at).then(Bytes::new),
        };
        if block.is_some() {
            return Ok(block);
        }
    }
    Ok(None)
}

/// A new state file (generation), built from an image. It is complete and durable, but not yet in use.
///
/// The file of an incremental image never becomes a generation: it keeps its staging name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// The number of the new state file, to be passed to [`activate`](crate::activate).
    pub generation: u64,
    pub path: PathBuf,
    pub meta: Meta,
    /// If the image is incremental, the main revision after which it has all records. Such an image is
    /// [applied](Image::apply_to), and not installed.
    pub base: Option<i64>,
}

impl Image {
    /// Deletes an image that will not be installed.
    ///
    /// # Errors
    /// Fails on a disk error. The image then stays until the next [`Store::open`](crate::Store::open) deletes
    /// it.
    pub fn discard(self) -> Result<(), StorageError> {
        generation::remove(&self.path)
    }
}

/// Builds the next generation of the state file from the parts of an image. If the writer is dropped before
/// [`finish`](Self::finish), it deletes its file.
pub struct ImageWriter {
    dir: PathBuf,
    generation: u64,
    staging: PathBuf,
    db: Option<Db>,
    decoder: Decoder,
    meta: Option<Meta>,
    base: Option<i64>,
    tallies: Tallies,
    is_finished: bool,
}

impl ImageWriter {
    /// Starts a new generation (version) of the checkpoint file beside the current one. Several writers may
    /// exist at once, but calls of this function must not overlap, since each picks the next free generation
    /// number.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn create(dir: &Path, options: &Options) -> Result<ImageWriter, StorageError> {
        let generation = generation::next(dir)?;
        let staging = generation::staging_path(dir, generation);
        let db = Some(Db::create(&staging, options)?);
        let dir = dir.to_owned();
        let decoder = Decoder::default();
        let (meta, base, tallies) = Default::default();
        Ok(ImageWriter { dir, generation, staging, db, decoder, meta, base, tallies, is_finished: false })
    }

    /// Returns the metadata, once the image's first block has arrived.
    pub fn meta(&self) -> Option<&Meta> {
        self.meta.as_ref()
    }

    /// Adds the next part of the image's byte stream. The part may have any size.
    ///
    /// # Errors
    /// Returns [`StorageError::Image`] if the stream is invalid, and another error if the disk fails. After
    /// any error, the caller must drop the writer.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), StorageError> {
        self.decoder.feed(chunk);
        while let Some(block) = self.decoder.next_block().map_err(|error| self.faulty(error))? {
            match block {
                Block::Begin(meta, base) => (self.meta, self.base) = (Some(meta), base),
                Block::Pages(pages) => self.write_pages(&pages)?,
                Block::Records(records) => self.write_records(&records)?,
                Block::Leases(leases) => self.write_leases(&leases)?,
                Block::End => {}
            }
        }
        Ok(())
    }

    /// Completes the new state file, and makes it durable.
    ///
    /// # Errors
    /// Returns [`StorageError::Image`] if the stream is incomplete, and another error if the disk fails.
    pub fn finish(mut self) -> Result<Image, StorageError> {
        self.decoder.finish().map_err(|error| self.faulty(error))?;
        let meta = self.meta.take().ok_or_else(|| self.faulty(ImageError::Length))?;
        self.transact(Durability::Immediate, |txn| database::put_metadata(txn, &meta, &self.tallies))?;
        if let Some(db) = self.db.take() {
            db.close()?;
        }
        let path = match self.base {
            Some(_) => self.staging.clone(),
            None => generation::complete_staged(&self.dir, self.generation)?,
        };
        if self.tallies.has_pages() {
            Marker::of(&self.dir).create();
        }
        self.is_finished = true;
        Ok(Image { generation: self.generation, path, meta, base: self.base })
    }

    fn write_pages(&mut self, pages: &[(u64, StoredPage)]) -> Result<(), StorageError> {
        let mut tally = self.tallies.pages;
        self.transact(Durability::None, |txn| {
            let mut writer = PageWriter::open(txn, &mut tally)?;
            pages.iter().try_for_each(|(id, page)| writer.write(*id, Some(page)))
        })?;
        self.tallies.pages = tally;
        Ok(())
    }

    fn write_records(&mut self, records: &[(Revision, Bytes)]) -> Result<(), StorageError> {
        for (_, body) in records {
            layout::fields(body).map_err(|error| self.faulty(error.into()))?;
        }
        let mut tally = self.tallies.data;
        self.transact(Durability::None, |txn| {
            let mut table = txn.open_table(database::RECORDS)?;
            let mut cursor = table.upper_bound_mut(Bound::<u128>::Unbounded)?;
            let mut sealed = Vec::new();
            for (revision, body) in records {
                let key = layout::key(*revision);
                layout::seal(&mut sealed, key, |out| out.extend_from_slice(body));
                cursor.insert_before(key, &sealed[..])?;
                let bytes = layout::RECORD_OVERHEAD + body.len() as u64;
                tally.add(Kind::Record, key, layout::seal_of(&sealed), bytes);
            }
            Ok(cursor.close()?)
        })?;
        self.tallies.data = tally;
        Ok(())
    }

    fn write_leases(&mut self, leases: &[(LeaseId, i64)]) -> Result<(), StorageError> {
        let mut tally = self.tallies.data;
        self.transact(Durability::None, |txn| {
            let mut table = txn.open_table(database::LEASES)?;
            let mut sealed = Vec::new();
            for (id, ttl) in leases {
                layout::seal_lease(&mut sealed, *id, *ttl);
                table.insert(id, &sealed[..])?;
                tally.add(Kind::Lease, layout::lease_key(*id), layout::seal_of(&sealed), layout::LEASE_BYTES);
            }
            Ok(())
        })?;
        self.tallies.data = tally;
        Ok(())
    }

    /// Runs a transaction on the staged file. Only the last transaction needs to be durable: until then the
    /// file has its staging name, and is deleted after a crash.
    fn transact(
        &self,
        durability: Durability,
        work: impl FnOnce(&redb::WriteTransaction) -> Result<(), redb::Error>,
    ) -> Result<(), StorageError> {
        let db = self.db.as_ref().expect("open until finished");
        let run = || -> Result<(), redb::Error> {
            let mut txn = db.engine.begin_write()?;
            txn.set_durability(durability)?;
            work(&txn)?;
            txn.commit()?;
            Ok(db.file.flush()?)
        };
        run().map_err(|error| db.failed("write", error))
    }

    fn faulty(&self, source: ImageError) -> StorageError {
        StorageError::Image { path: self.staging.clone(), source }
    }
}

impl Drop for ImageWriter {
    fn drop(&mut self) {
        drop(self.db.take());
        if !self.is_finished {
            // Ignore errors: the next open deletes the file, too.
            let _ = generation::remove(&self.staging);
        }
    }
}
