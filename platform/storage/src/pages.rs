//! The [pages of an index](quorate_kv::PageStore) in the checkpoint file.
//!
//! | table | key → value |
//! |---|---|
//! | `summaries` | id → sealed version (8), length of the content (4), summary |
//! | `pages` | id → sealed content. The checksum also covers the version. |
//!
//! The summaries have a [tally](crate::tally) of their own, which is compared whenever all are read. So the
//! index knows every page and its version. A page is returned only if its checksum matches for that id and
//! version, which also rules out an older content that a lost write has left in its place.

use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use quorate_kv::{PageVersion, StoredPage};
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable, Table, TableDefinition, WriteTransaction};

use crate::error::StorageError;
use crate::layout;
use crate::tally::{Kind, Tally};

pub(crate) const SUMMARIES: TableDefinition<u64, &[u8]> = TableDefinition::new("summaries");
pub(crate) const CONTENTS: TableDefinition<u64, &[u8]> = TableDefinition::new("pages");

/// A page of this size fits into one of redb's, together with its key and checksum.
pub(crate) const PAGE_BYTES: usize = 4000;

/// The bytes of a value in [`SUMMARIES`] before the summary: checksum, version and length.
const HEADER_BYTES: usize = 4 + 8 + 4;

/// Returns the memory that an unsaved page takes, roughly.
pub(crate) fn bytes_of(page: &StoredPage) -> u64 {
    (page.summary.len() + page.content.len()) as u64
}

/// Returns the number that the checksum of a page's content covers.
fn content_key(page: PageVersion) -> u128 {
    u128::from(page.version) << 64 | u128::from(page.id)
}

/// Returns the size of a page, given its value in [`SUMMARIES`].
fn page_bytes_in(value: &[u8]) -> u64 {
    let length = value.first_chunk::<HEADER_BYTES>().and_then(|header| header.last_chunk());
    value.len() as u64 + length.map_or(0, |length| u64::from(u32::from_le_bytes(*length)))
}

/// The pages as of one commit.
pub(crate) struct PageTables {
    summaries: ReadOnlyTable<u64, &'static [u8]>,
    contents: ReadOnlyTable<u64, &'static [u8]>,
    pub(crate) tally: Tally,
}

impl PageTables {
    pub(crate) fn open(txn: &ReadTransaction, tally: Tally) -> Result<PageTables, redb::Error> {
        Ok(PageTables { summaries: txn.open_table(SUMMARIES)?, contents: txn.open_table(CONTENTS)?, tally })
    }

    pub(crate) fn content(&self, path: &Path, page: PageVersion) -> Result<Bytes, StorageError> {
        let value = self.contents.get(page.id).map_err(|error| StorageError::engine("read", path, error))?;
        let content = value.as_ref().and_then(|value| layout::unseal(content_key(page), value.value()).ok());
        content.map(Bytes::copy_from_slice).ok_or_else(|| StorageError::page(path, page.id))
    }

    /// Visits the summaries from the id `from` on, until `visit` returns false. Adds them to `seen`.
    pub(crate) fn each_summary(
        &self,
        path: &Path,
        from: u64,
        seen: &mut Tally,
        mut visit: impl FnMut(PageVersion, &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let failed = |error: redb::StorageError| StorageError::engine("read", path, error);
        for item in self.summaries.range(from..).map_err(failed)? {
            let (id, value) = item.map_err(failed)?;
            let id = id.value();
            let value = value.value();
            let body = layout::unseal(id.into(), value).ok().filter(|_| value.len() >= HEADER_BYTES);
            let version = body.ok_or_else(|| StorageError::page(path, id))?.get_u64_le();
            seen.add(Kind::Record, id.into(), layout::seal_of(value), page_bytes_in(value));
            if !visit(PageVersion { id, version }, &value[HEADER_BYTES..])? {
                break;
            }
        }
        Ok(())
    }

    /// Visits all summaries, and checks that none is missing or outdated.
    pub(crate) fn all_summaries(
        &self,
        path: &Path,
        mut visit: impl FnMut(PageVersion, &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut seen = Tally::default();
        self.each_summary(path, 0, &mut seen, |page, summary| visit(page, summary).map(|()| true))?;
        self.check_complete(path, &seen)
    }

    pub(crate) fn check_complete(&self, path: &Path, seen: &Tally) -> Result<(), StorageError> {
        match *seen == self.tally {
            true => Ok(()),
            false => {
                Err(StorageError::damaged(path, "the pages of its index are not those that were written"))
            }
        }
    }
}

/// Changes the pages in one transaction, and keeps their tally.
pub(crate) struct PageWriter<'a> {
    summaries: Table<'a, u64, &'static [u8]>,
    contents: Table<'a, u64, &'static [u8]>,
    tally: &'a mut Tally,
    sealed: Vec<u8>,
}

impl<'a> PageWriter<'a> {
    pub(crate) fn open(txn: &'a WriteTransaction, tally: &'a mut Tally) -> Result<Self, redb::Error> {
        let summaries = txn.open_table(SUMMARIES)?;
        let contents = txn.open_table(CONTENTS)?;
        Ok(PageWriter { summaries, contents, tally, sealed: Vec::new() })
    }

    /// Stores a page, or removes it for `None`.
    pub(crate) fn write(&mut self, id: u64, page: Option<&StoredPage>) -> Result<(), redb::Error> {
        let PageWriter { summaries, contents, tally, sealed } = self;
        let replaced = if let Some(StoredPage { version, summary, content }) = page {
            layout::seal(sealed, content_key(PageVersion { id, version: *version }), |out| {
                out.put_slice(content)
            });
            contents.insert(id, &sealed[..])?;
            layout::seal(sealed, id.into(), |out| {
                out.put_u64_le(*version);
                out.put_u32_le(content.len() as u32);
                out.put_slice(summary);
            });
            tally.add(Kind::Record, id.into(), layout::seal_of(sealed), page_bytes_in(sealed));
            summaries.insert(id, &sealed[..])?
        } else {
            contents.remove(id)?;
            summaries.remove(id)?
        };
        if let Some(value) = replaced {
            tally.remove(
                Kind::Record,
                id.into(),
                layout::seal_of(value.value()),
                page_bytes_in(value.value()),
            );
        }
        Ok(())
    }
}
