//! Restoring a bucket from a backup.
//!
//! A restore begins only in a bucket without objects and settings, and the bucket records which backup is
//! being restored (the *origin*) and how many pages have been added so far. So a restore can be resumed, and
//! never mixes with other content. Until it is finished, clients can neither read nor write objects; they can
//! still delete the bucket.
//!
//! The backup's blobs get new ids when they are uploaded. Each blob is committed to the bucket immediately,
//! without waiting for the rest of its object, because restoring an object of many parts can take longer than
//! an upload may stay uncommitted. The commit enters the blob in a table that maps the backup's blob ids to
//! the new blobs. Through this table, copies of an object still share their blobs after the restore. The
//! table is removed at the end.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;
use quorate_volumes::{Blob, BlobId};

use super::change::{Change, View};
use super::keys;
use super::versions::check_key;
use crate::backup::{Import, Imported, LOCATION_DOCUMENT, MASTER_KEY_DOCUMENT, Saved};
use crate::command::Command;
use crate::error::Error;
use crate::object::{Attributes, Content, Object, Summary, Versioning};

/// How many mappings from a backup's blobs to their new copies one command removes when a restore finishes.
const SECTION: usize = 1000;

/// The only documents that may already exist in a bucket that is to be restored. If they do, the restore
/// keeps them instead of the backup's.
const KEPT: [&str; 2] = [LOCATION_DOCUMENT, MASTER_KEY_DOCUMENT];

struct Restore {
    /// See [`Saved::Settings`]. This field is encoded first, so that a write of an object can read it without
    /// decoding the others.
    base_revision: u64,
    origin: Bytes,
    pages: u64,
}

layout!(struct Restore { base_revision, origin, pages });

impl Command {
    /// Returns true if the command is allowed while the bucket is being restored.
    pub(super) fn is_allowed_in_restore(&self) -> bool {
        matches!(
            self,
            Command::Import { .. }
                | Command::Open
                | Command::OpenAs { .. }
                | Command::Close
                | Command::Reserve(_)
                | Command::Sweep
                | Command::BuildIndexes
        )
    }
}

impl View<'_> {
    pub fn is_restoring(&self) -> bool {
        self.store.value(keys::RESTORING, self.revision).is_some()
    }

    /// Returns the offset that is added to a revision to form the sequence number of an object's version. It
    /// is set when the bucket is opened, and a restore may raise it.
    pub fn base_revision(&self) -> Result<u64, Error> {
        Ok(self.get::<u64>(keys::RESTORED)?.max(self.get(keys::BASE_REVISION)?).unwrap_or(0))
    }

    /// Returns those of the backup's `blobs` that the restore has not uploaded yet.
    pub fn unrestored(&self, blobs: &[BlobId]) -> Vec<BlobId> {
        let is_missing = |id: &BlobId| self.store.value(&keys::restored_blob(*id), self.revision).is_none();
        blobs.iter().copied().filter(is_missing).collect()
    }
}

impl Change<'_> {
    pub fn import(&mut self, origin: Bytes, step: Import) -> Result<Imported, Error> {
        let finished: Option<Restore> = self.get(keys::RESTORED)?;
        let is_finished = finished.is_some();
        let mut restore = match finished.or(self.get(keys::RESTORING)?) {
            Some(restore) if restore.origin == origin => restore,
            None if step == Import::Begin && self.is_blank() => {
                // Begin the count of bytes now, so that a restored quota is in force from the start.
                self.count_section()?;
                Restore { base_revision: 0, origin, pages: 0 }
            }
            _ => return Err(Error::BucketExists),
        };
        if is_finished {
            return Ok(Imported { pages: restore.pages, is_finished });
        }
        match step {
            Import::Begin => {}
            Import::Blob { saved, blob } => {
                if self.get::<Blob>(&keys::restored_blob(saved))?.is_none() {
                    self.put(keys::restored_blob(saved), &blob);
                    self.refer(&[blob], 1);
                }
                return Ok(Imported { pages: restore.pages, is_finished });
            }
            Import::Page { number, .. } if number < restore.pages => {}
            Import::Page { number, items } if number == restore.pages => {
                items.into_iter().try_for_each(|item| self.add_item(item, &mut restore))?;
                restore.pages += 1;
            }
            Import::Finish { pages } if pages == restore.pages => return self.finish_import(&restore),
            Import::Page { .. } | Import::Finish { .. } => return Err(Error::PreconditionFailed),
        }
        self.put(keys::RESTORING.into(), &restore);
        Ok(Imported { pages: restore.pages, is_finished })
    }

    fn is_blank(&self) -> bool {
        let tables = [keys::LIFECYCLE[0], keys::LATEST, keys::NONCURRENT, keys::UPLOAD];
        let kept = KEPT.map(keys::document);
        self.settings.versioning == Versioning::Off
            && !tables.iter().any(|table| self.has_any(&[*table]))
            && self.keys(&[keys::DOCUMENT], kept.len() + 1).iter().all(|key| kept.contains(key))
    }

    fn add_item(&mut self, item: Saved, restore: &mut Restore) -> Result<(), Error> {
        match item {
            Saved::Settings { created_ms, versioning, base_revision } => {
                self.settings.created_ms = created_ms;
                self.settings.versioning = versioning;
                restore.base_revision = base_revision;
            }
            Saved::Lifecycle(rules) => self.put(keys::LIFECYCLE.into(), &rules),
            Saved::Document { name, .. }
                if KEPT.contains(&name.as_str()) && self.value(&keys::document(&name)).is_some() => {}
            Saved::Document { name, text } => self.put(keys::document(&name), &text),
            Saved::Version { key, mut object, is_current } => {
                check_key(key.as_bytes())?;
                self.replace_blobs(&mut object.content)?;
                if object.attributes.size_of(&object.content) != object.summary.size {
                    return Err(Error::Damaged);
                }
                self.refer(object.content.blobs(), 1);
                match is_current {
                    true => self.put(keys::latest(key.as_bytes()), &object),
                    false => self.put_noncurrent(key.as_bytes(), &object)?,
                }
            }
            Saved::Lost { .. } if self.settings.versioning == Versioning::Off => {}
            Saved::Lost { key, summary } => {
                check_key(key.as_bytes())?;
                let summary = Summary { size: 0, etag: "".into(), is_delete_marker: true, ..summary };
                let content = Content::Inline(Bytes::new());
                let marker = Object { summary, attributes: Attributes::default(), content };
                self.put_noncurrent(key.as_bytes(), &marker)?;
            }
        }
        Ok(())
    }

    /// Replaces the backup's blobs in `content` by their newly uploaded copies. An empty blob has no blocks,
    /// so it is left as it is.
    fn replace_blobs(&self, content: &mut Content) -> Result<(), Error> {
        let blobs: &mut [Blob] = match content {
            Content::Inline(_) => &mut [],
            Content::Blob(blob) => core::slice::from_mut(blob),
            Content::Parts { blobs, .. } => &mut blobs[..],
        };
        for blob in blobs.iter_mut().filter(|blob| blob.size > 0) {
            *blob = self.get(&keys::restored_blob(blob.id))?.ok_or(Error::InvalidPart)?;
        }
        Ok(())
    }

    fn finish_import(&mut self, restore: &Restore) -> Result<Imported, Error> {
        let section = self.keys(&[keys::RESTORED_BLOB], SECTION);
        let is_finished = section.len() < SECTION;
        for key in section {
            let blob: Blob = self.get(&key)?.ok_or(Error::Damaged)?;
            self.refer(&[blob], -1);
            self.remove(key);
        }
        if is_finished {
            self.remove(keys::RESTORING.into());
            self.put(keys::RESTORED.into(), restore);
        }
        Ok(Imported { pages: restore.pages, is_finished })
    }
}
