//! The index file `pages-ID`, which is written once and never changed.
//!
//! ```text
//! the pages · the first key of each page (the *bounds*)
//! ```
//!
//! A page is sorted entries of 40 bytes: the key, then pack, slot, offset and length. 16 bytes follow: the
//! file's id, the page's number, and a checksum over all of the page. Only the last page has fewer entries.
//! The manifest has the checksum of the bounds, which stay in memory and say which page would have a key. So
//! a page that is damaged, misplaced or left from another file is an error, and never an absent key.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use quorate_crc::{crc32c, crc32c_append};
use quorate_protocol::layout;
use quorate_wal::{Disk, DiskFile};

use crate::blocks::lock;
use crate::error::is_exhaustion;
use crate::format::{Key, Location};

pub(super) const PREFIX: &str = "pages-";

const KEY_BYTES: usize = size_of::<Key>();
const ENTRY_BYTES: usize = KEY_BYTES + 16;
const TRAILER_BYTES: usize = 16;

/// A page with this many entries has 4 KiB.
pub(super) const MAX_PAGE_ENTRIES: u32 = 102;

/// A new file is synced after this many bytes, so that the member's log never waits long for the same disk.
pub(super) const SYNC_BYTES: usize = 1 << 20;

pub(super) type Entry = (Key, Location);

/// What the manifest records of an index file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileInfo {
    pub id: u64,
    pub entries: u64,
    pub page_entries: u32,
    pub bounds_checksum: u32,
}

layout!(struct FileInfo { id, entries, page_entries, bounds_checksum });

impl FileInfo {
    pub fn name(&self) -> String {
        format!("{PREFIX}{:016x}", self.id)
    }

    fn page_count(&self) -> u64 {
        self.entries.div_ceil(self.page_entries.into())
    }

    /// Returns the offset of a page. For the page after the last, that is the offset of the bounds.
    fn offset(&self, page: u64) -> u64 {
        self.entries.min(page * u64::from(self.page_entries)) * ENTRY_BYTES as u64
            + page * TRAILER_BYTES as u64
    }

    pub fn file_bytes(&self) -> u64 {
        self.offset(self.page_count()) + self.page_count() * KEY_BYTES as u64
    }

    fn trailer(&self, page: usize, entries: &[u8]) -> [u8; TRAILER_BYTES] {
        let place = u128::from(self.id) | u128::from(page as u32) << 64;
        let checksum = crc32c_append(crc32c(entries), &place.to_le_bytes()[..12]);
        (place | u128::from(checksum) << 96).to_le_bytes()
    }
}

/// The encoded entries of a page that has passed its checksum.
#[derive(Clone)]
pub(super) struct Page(pub Bytes);

impl Page {
    pub fn of(entries: &[Entry]) -> Page {
        let mut bytes = Vec::with_capacity(entries.len() * ENTRY_BYTES);
        for (key, location) in entries {
            let words = [location.pack, location.slot, location.offset, location.length];
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(words.map(u32::to_le_bytes).as_flattened());
        }
        Page(bytes.into())
    }

    pub fn entries(&self) -> impl Iterator<Item = Entry> {
        self.entries_from(Key::default())
    }

    pub fn entries_from(&self, from: Key) -> impl Iterator<Item = Entry> {
        let all = self.0.as_chunks::<ENTRY_BYTES>().0;
        all[all.partition_point(|entry| entry[..KEY_BYTES] < from[..])..].iter().map(|entry| {
            let word = |at: usize| u32::from_le_bytes(entry[KEY_BYTES..].as_chunks().0[at]);
            let location = Location { pack: word(0), slot: word(1), offset: word(2), length: word(3) };
            (entry.as_chunks().0[0], location)
        })
    }
}

#[derive(Default)]
struct Damage {
    /// The pages of which a read has failed, and which are not rebuilt yet.
    failed: BTreeSet<usize>,
    rebuilt: BTreeMap<usize, Page>,
}

pub(super) struct IndexFile<D: Disk> {
    pub info: FileInfo,
    file: D::File,
    bounds: Vec<Key>,
    /// Whether all entries of a page are known to be removed. Without this, a caller that removes the first
    /// keys of a range again and again would read ever more pages.
    emptied: Vec<AtomicBool>,
    damage: Mutex<Damage>,
}

impl<D: Disk> IndexFile<D> {
    fn new(info: FileInfo, file: D::File, bounds: Vec<Key>) -> Self {
        let emptied = bounds.iter().map(|_| AtomicBool::new(false)).collect();
        IndexFile { info, file, bounds, emptied, damage: Mutex::default() }
    }

    /// Opens a file, and reads only its bounds.
    pub fn open(disk: &D, info: FileInfo) -> io::Result<Self> {
        let file = disk.open_read_only(&info.name())?;
        let size = file.size()?;
        let is_plausible = (1..=MAX_PAGE_ENTRIES).contains(&info.page_entries) && info.entries <= size;
        if !is_plausible || info.file_bytes() != size {
            return Err(damaged(format!("{} has the wrong size", info.name())));
        }
        let mut bounds = vec![Key::default(); info.page_count() as usize];
        file.read_at(bounds.as_flattened_mut(), info.offset(info.page_count()))?;
        if crc32c(bounds.as_flattened()) != info.bounds_checksum {
            return Err(damaged(format!("the end of {} fails its checksum", info.name())));
        }
        Ok(IndexFile::new(info, file, bounds))
    }

    pub fn page_count(&self) -> usize {
        self.bounds.len()
    }

    /// Returns the only page that can have this key.
    pub fn page_of(&self, key: &Key) -> Option<usize> {
        self.bounds.partition_point(|bound| bound <= key).checked_sub(1)
    }

    pub fn is_emptied(&self, page: usize) -> bool {
        self.emptied[page].load(Ordering::Relaxed)
    }

    pub fn set_emptied(&self, page: usize) {
        self.emptied[page].store(true, Ordering::Relaxed);
    }

    /// Reads and verifies a page. After a failure, the disk is not asked for that page again, because a bad
    /// sector can take seconds each time.
    pub fn read(&self, page: usize) -> io::Result<Page> {
        let damage = lock(&self.damage);
        if let Some(rebuilt) = damage.rebuilt.get(&page) {
            return Ok(rebuilt.clone());
        }
        if damage.failed.contains(&page) {
            return Err(damaged(format!("page {page} is being rebuilt")));
        }
        drop(damage);
        self.read_from_disk(page).inspect_err(|error| {
            let mut damage = lock(&self.damage);
            if !is_exhaustion(error) && !damage.rebuilt.contains_key(&page) {
                damage.failed.insert(page);
            }
        })
    }

    fn read_from_disk(&self, page: usize) -> io::Result<Page> {
        let [start, end] = [page, page + 1].map(|page| self.info.offset(page as u64));
        let mut bytes = vec![0; (end - start) as usize];
        self.file.read_at(&mut bytes, start)?;
        let (entries, trailer) = bytes.split_at(bytes.len() - TRAILER_BYTES);
        if trailer != self.info.trailer(page, entries) {
            return Err(damaged(format!("page {page} fails its checksum")));
        }
        bytes.truncate(entries.len());
        Ok(Page(bytes.into()))
    }

    pub fn needs_repair(&self) -> bool {
        !lock(&self.damage).failed.is_empty()
    }

    pub fn has_rebuilt_pages(&self) -> bool {
        !lock(&self.damage).rebuilt.is_empty()
    }

    /// Keeps the content of a damaged page in memory, until a checkpoint replaces the file.
    pub fn set_rebuilt(&self, page: usize, content: Page) {
        let mut damage = lock(&self.damage);
        damage.failed.remove(&page);
        damage.rebuilt.entry(page).or_insert(content);
    }
}

pub(super) fn damaged(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Writes an index file from entries in ascending order.
pub(super) struct FileWriter<D: Disk> {
    info: FileInfo,
    file: D::File,
    bounds: Vec<Key>,
    page: Vec<Entry>,
    unwritten: Vec<u8>,
    written_bytes: u64,
}

impl<D: Disk> FileWriter<D> {
    pub fn create(disk: &D, id: u64, page_entries: u32) -> io::Result<Self> {
        let info = FileInfo { id, entries: 0, page_entries, bounds_checksum: 0 };
        let file = disk.create(&info.name())?;
        Ok(FileWriter {
            info,
            file,
            bounds: Vec::new(),
            page: Vec::new(),
            unwritten: Vec::new(),
            written_bytes: 0,
        })
    }

    pub fn push(&mut self, entry: Entry) -> io::Result<()> {
        self.page.push(entry);
        if self.page.len() == self.info.page_entries as usize {
            self.end_page();
        }
        if self.unwritten.len() >= SYNC_BYTES { self.flush() } else { Ok(()) }
    }

    fn end_page(&mut self) {
        let Some((first, _)) = self.page.first() else { return };
        let Page(entries) = Page::of(&self.page);
        self.unwritten.extend_from_slice(&entries);
        self.unwritten.extend_from_slice(&self.info.trailer(self.bounds.len(), &entries));
        self.bounds.push(*first);
        self.info.entries += self.page.len() as u64;
        self.page.clear();
    }

    fn flush(&mut self) -> io::Result<()> {
        let offset = self.written_bytes;
        self.written_bytes += self.unwritten.len() as u64;
        self.file.write_at(&[std::mem::take(&mut self.unwritten).into()], offset)?;
        self.file.sync()
    }

    pub fn finish(mut self) -> io::Result<IndexFile<D>> {
        self.end_page();
        self.unwritten.extend_from_slice(self.bounds.as_flattened());
        self.flush()?;
        self.info.bounds_checksum = crc32c(self.bounds.as_flattened());
        self.bounds.shrink_to_fit();
        Ok(IndexFile::new(self.info, self.file, self.bounds))
    }
}
