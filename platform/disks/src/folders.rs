//! The union of a member's folders.
//!
//! While some folder works, the blocks in a failed one count as missing, so repair fetches them into the
//! others. They are not removed, and are still read where no other folder has them. If the folder comes
//! back, a block may be there twice. One copy is then removed, but only after the other has been read whole.
//!
//! One of several folders also counts as failed while its disk hangs, and is then not even read. No lock that
//! another folder's reads, writes or removals need is held during I/O.

mod lookup;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_blocks::{BlockError, Capacity, Key, PageCache, Usage};
use quorate_config::FileSettings;
use quorate_volumes::folder::{Consent, Refusal};
use quorate_volumes::{DiskState, Error};

use crate::folder::{Folder, FolderError, Holder, Known, Shared};
use crate::{copies, indexing};

/// Free space is compared in this unit, so that folders with nearly the same space take turns.
const SPACE_UNIT_BYTES: u64 = 64 << 20;

/// A folder with this many writes in progress is chosen last, however empty it is. Its disk may hang.
const BUSY_WRITES: u64 = 8;

/// How long one call searches for duplicates, and how many blocks it examines at a time.
const SEARCH_TIME: Duration = Duration::from_millis(200);
const SEARCH_BLOCKS: usize = 32;

/// Blocks are removed this many at a time, so that a long removal does not look like a stalled disk.
const REMOVAL_BLOCKS: usize = 256;

/// The size of the cache for the pages of indexes, until the member has its own. A start looks up each block
/// that it loads.
const OPENING_CACHE_BYTES: usize = 16 << 20;

struct Slot {
    folder: Folder,
    /// The free space at the last check, in units of `SPACE_UNIT_BYTES`.
    spare_units: AtomicU64,
    writes: AtomicU64,
    /// Held during a removal. Otherwise a block could be removed everywhere and written here again just after
    /// it was found to be a duplicate, and would then lose its only copy.
    removal: Mutex<()>,
}

impl Slot {
    /// Removes blocks, unless `is_due` returns false once earlier removals have ended.
    fn remove_if(&self, keys: &[Key], is_due: impl FnOnce() -> bool) -> Result<(), Error> {
        let _removal = self.removal.lock();
        if !is_due() {
            return Err(Error::Unavailable);
        }
        changed(&self.folder, self.folder.watchdog.watch(|| self.folder.blocks.remove(keys)))
    }
}

/// What the metrics show of a folder.
#[derive(Clone, Debug)]
pub struct FolderState {
    pub path: PathBuf,
    pub used_bytes: u64,
    pub failure: Option<String>,
    pub index_entries_in_memory: u64,
}

/// A member's blocks in all its folders. Any number of threads may call the methods. Those that return a
/// `Result` do blocking I/O.
pub struct Folders {
    shared: Arc<Shared>,
    slots: Vec<Slot>,
    has_duplicates: AtomicBool,
    /// The key at which the search for duplicates goes on.
    search: Mutex<Option<Key>>,
    stalls: AtomicU64,
}

impl Folders {
    /// Creates the union without touching a disk. `nonce` is a random number, for the ids of new folders.
    pub fn new(settings: &FileSettings, data_dir: &Path, holder: Holder, nonce: u64) -> Folders {
        let shared = Arc::new(Shared {
            holder,
            data_dir: data_dir.into(),
            consent: Consent { replace_lost: settings.replace_lost, adopt: settings.adopt },
            paths: settings.directories(data_dir),
            accepted: Mutex::default(),
            has_changed: AtomicBool::new(false),
        });
        let slot = |(path, number): (&PathBuf, u64)| Slot {
            folder: Folder::new(&shared, path.clone(), nonce.wrapping_add(number)),
            spare_units: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            removal: Mutex::default(),
        };
        let slots = shared.paths.iter().zip(0..).map(slot).collect();
        Folders {
            shared,
            slots,
            has_duplicates: AtomicBool::new(true),
            search: Mutex::default(),
            stalls: AtomicU64::new(0),
        }
    }

    /// Keeps the pages of all folders' indexes in this cache.
    pub fn set_page_cache(&self, cache: &Arc<PageCache>) {
        self.all().for_each(|folder| folder.blocks.set_page_cache(cache));
    }

    pub(crate) fn folder(&self, number: usize) -> &Folder {
        &self.slots[number].folder
    }

    /// Makes the next check report that the set of readable blocks has changed.
    pub(crate) fn note_change(&self) {
        self.shared.has_changed.store(true, Relaxed);
    }

    fn all(&self) -> impl Iterator<Item = &Folder> {
        self.slots.iter().map(|slot| &slot.folder)
    }

    fn working(&self) -> impl Iterator<Item = &Folder> {
        self.all().filter(|folder| !folder.has_failed())
    }

    /// Returns the folders whose blocks count as stored: those that work, or all if none does.
    fn counted(&self) -> impl Iterator<Item = &Folder> {
        let have_all_failed = self.working().next().is_none();
        self.all().filter(move |folder| have_all_failed || !folder.has_failed())
    }

    /// Checks the folders of a member that has never run, without changing anything.
    ///
    /// # Errors
    /// Fails if a folder would be refused.
    pub fn preview(&self, known: &Known) -> Result<(), FolderError> {
        self.check_distinct()?;
        self.all().try_for_each(|folder| folder.preview(known))
    }

    fn check_distinct(&self) -> Result<(), FolderError> {
        let mut seen = BTreeMap::<PathBuf, PathBuf>::new();
        for path in &self.shared.paths {
            if let Ok(real) = path.canonicalize()
                && let Some(other) = seen.insert(real, path.clone())
            {
                return Err(FolderError::Repeated { path: path.clone(), other });
            }
        }
        Ok(())
    }

    /// Runs the first [check](Self::check) of each folder.
    ///
    /// # Errors
    /// Fails if a folder belongs to another member or is in use, or if all folders are missing.
    pub fn open(&self, known: &Known) -> Result<(), FolderError> {
        self.check_distinct()?;
        if self.all().all(|folder| folder.is_consent_needless(known)) {
            return Err(self.slots[0].folder.refused(Refusal::NeedlessConsent));
        }
        self.set_page_cache(&Arc::new(PageCache::new(OPENING_CACHE_BYTES)));
        // Known folders come first, because the verdict on any other depends on them.
        let (old, new): (Vec<_>, Vec<_>) = self.all().partition(|folder| folder.is_remembered(known));
        old.iter().chain(&new).try_for_each(|folder| folder.open(known))?;
        for folder in new.into_iter().filter(|folder| self.count() > 1 && !folder.has_failed()) {
            self.warn_if_unmounted(&folder.path);
        }
        let Shared { data_dir, holder, paths, .. } = &*self.shared;
        for copy in copies::read(data_dir, holder.member).unwrap_or_default() {
            if !self.shared.accepted.lock().contains_key(&copy.label.folder)
                && let Some(path) =
                    copy.path.filter(|old| paths.iter().all(|it| copies::spelling(it) != *old))
            {
                tracing::warn!(
                    "{path} is no longer in --files-dir, so this member keeps its blocks in the other folders. \
                     If it is gone for good, remove {}, and {} if that exists",
                    data_dir.join(&copy.file).display(),
                    indexing::directory(data_dir, &copy.file).display()
                );
            }
        }
        Ok(())
    }

    /// A mount point without its disk looks like any other empty directory, except for its file system.
    fn warn_if_unmounted(&self, new: &Path) {
        let others = self.shared.paths.iter().map(PathBuf::as_path).filter(|other| *other != new);
        if let Some(other) = others.chain([Path::new("/")]).find(|other| device(other) == device(new)) {
            tracing::warn!(
                "the new folder {} is on the same file system as {}: check that its disk is mounted",
                new.display(),
                other.display()
            );
        }
    }

    /// Looks for disks that hang, without waiting for any. Call it once a second. A single folder is never
    /// given up, because no other could take its blocks.
    pub fn tick(&self) {
        for folder in self.all() {
            if self.count() > 1 && folder.watchdog.tick() {
                self.shared.has_changed.store(true, Relaxed);
                if folder.watchdog.is_stalled() {
                    self.stalls.fetch_add(1, Release);
                    tracing::error!("a disk takes no blocks for now: {}", folder.stall_error());
                }
            }
        }
    }

    /// Returns how often a disk was found to hang. A call during which this number rises may never return.
    pub fn stalls(&self) -> u64 {
        self.stalls.load(Acquire)
    }

    /// Returns the number of folders.
    pub fn count(&self) -> usize {
        self.slots.len()
    }

    /// Does the maintenance that is due in the folder with this number, and retries failed operations.
    /// Returns true if the set of blocks that can be read or written has changed.
    ///
    /// # Errors
    /// Fails if the folder turns out not to be this member's. The member must then stop.
    pub fn check(&self, number: usize, known: &Known) -> Result<bool, FolderError> {
        let Slot { folder, spare_units, .. } = &self.slots[number];
        let has_changed =
            folder.watchdog.watch(|| folder.check(known))? | self.shared.has_changed.swap(false, Relaxed);
        if self.count() > 1 {
            let spare_bytes = Capacity::of(&folder.path).and_then(|it| it.spare_bytes).unwrap_or(0);
            spare_units.store(spare_bytes / SPACE_UNIT_BYTES, Relaxed);
            self.has_duplicates.fetch_or(has_changed, Relaxed);
        }
        Ok(has_changed)
    }

    /// Tries at once to read the pages, packs and slots whose reads have failed.
    pub fn reload(&self) {
        self.all().for_each(Folder::reload);
    }

    /// Continues the search for blocks that are in several folders, and removes the spare copies.
    pub fn remove_duplicates(&self) {
        let Some(mut next) = self.search.try_lock() else { return };
        if next.is_none() && self.has_duplicates.swap(false, Relaxed) {
            *next = Some(Key::default());
        }
        let begun = Instant::now();
        while let Some(from) = next.filter(|_| begun.elapsed() < SEARCH_TIME) {
            let mut keys = self.keys(from, SEARCH_BLOCKS + 1);
            *next = if keys.len() > SEARCH_BLOCKS { keys.pop() } else { None };
            keys.into_iter().for_each(|key| self.keep_one_copy(key));
        }
    }

    fn keep_one_copy(&self, key: Key) {
        let mut holders: Vec<&Slot> = self
            .slots
            .iter()
            .filter(|it| !it.folder.has_failed() && it.folder.blocks.is_listed(key))
            .collect();
        let is_stored = |folder: &Folder| !folder.has_failed() && folder.blocks.contains(key);
        let is_sound = |folder: &Folder| {
            let is_read = matches!(read(folder, key, 0, u32::MAX), Ok(Some(_)));
            // Repair must learn of a block whose copies all turn out to be damaged.
            self.shared.has_changed.fetch_or(!is_read, Relaxed);
            is_read
        };
        if holders.len() > 1
            && let Some(at) = holders.iter().position(|it| is_stored(&it.folder) && is_sound(&it.folder))
        {
            let kept = holders.remove(at);
            holders.into_iter().for_each(|slot| _ = slot.remove_if(&[key], || is_stored(&kept.folder)));
        }
    }

    /// Returns the number of the folder for whose disk a read of this block would wait first.
    pub fn source_of(&self, key: Key) -> Option<usize> {
        let holders =
            self.all().enumerate().filter(|(_, it)| it.blocks.is_listed(key) && !it.watchdog.is_stalled());
        holders.min_by_key(|(_, folder)| read_order(folder, key)).map(|(number, _)| number)
    }

    /// Reads a range of a block from any folder. Returns `None` if none has the block.
    ///
    /// # Errors
    /// Fails if no copy can be read.
    pub fn read(&self, key: Key, offset: u32, length: u32) -> Result<Option<Bytes>, BlockError> {
        let mut folders: Vec<&Folder> = self.all().collect();
        folders.sort_by_cached_key(|folder| read_order(folder, key));
        let mut result = Ok(None);
        for folder in folders {
            match read(folder, key, offset, length) {
                Ok(Some(data)) => return Ok(Some(data)),
                other => result = result.and(other),
            }
        }
        result
    }

    /// Like [`read`](Self::read), but through the page cache. After `None`, `read` finds out what is wrong.
    pub fn read_cached(&self, key: Key, offset: u32, length: u32) -> Option<Bytes> {
        let folder = self.all().nth(self.source_of(key)?)?;
        folder.watchdog.watch(|| folder.blocks.read_cached(key, offset, length))
    }

    /// Writes a block to the folder that has it already, or else to the one with the most free space for
    /// each write in progress. `has_room` says whether a folder may take a new block.
    ///
    /// # Errors
    /// Fails if every folder is full or fails.
    pub fn write(&self, key: Key, data: &Bytes, has_room: impl Fn(&Path) -> bool) -> Result<(), Error> {
        self.write_if(key, data, |path| has_room(path) && quorate_blocks::has_room(path))
    }

    /// Like [`write`](Self::write), but only `has_room` protects the reserve of a disk.
    ///
    /// # Errors
    /// Fails if every folder is full or fails.
    pub fn write_if(&self, key: Key, data: &Bytes, has_room: impl Fn(&Path) -> bool) -> Result<(), Error> {
        let mut slots: Vec<&Slot> = self.slots.iter().filter(|slot| !slot.folder.has_failed()).collect();
        slots.sort_by_cached_key(|Slot { folder, spare_units, writes, .. }| {
            let writes = writes.load(Relaxed);
            let space = std::cmp::Reverse(spare_units.load(Relaxed) / (writes + 1));
            (!folder.blocks.is_listed(key), writes >= BUSY_WRITES, space, folder.blocks.usage().bytes)
        });
        let mut result = Err(Error::Unavailable);
        for Slot { folder, writes, .. } in slots {
            writes.fetch_add(1, Relaxed);
            let written =
                folder.watchdog.watch(|| match folder.blocks.contains(key) || has_room(&folder.path) {
                    true => {
                        folder.begin_write().and_then(|()| folder.blocks.write_if(key, data.clone(), || true))
                    }
                    false => Err(BlockError::Full),
                });
            writes.fetch_sub(1, Relaxed);
            result = changed(folder, written);
            if result.is_ok() {
                self.has_duplicates
                    .fetch_or(self.working().filter(|it| it.blocks.is_listed(key)).count() > 1, Relaxed);
                break;
            }
        }
        result
    }

    /// Removes blocks from all folders that work. It stops once [`stalls`](Self::stalls) differs from the
    /// given number: the caller may have stopped waiting, and may need the blocks again.
    ///
    /// # Errors
    /// Fails if no folder works, or if one fails now.
    pub fn remove(&self, keys: &[Key], stalls: u64) -> Result<(), Error> {
        let results = self.slots.iter().filter(|slot| !slot.folder.has_failed()).map(|slot| {
            keys.chunks(REMOVAL_BLOCKS).try_for_each(|keys| slot.remove_if(keys, || self.stalls() == stalls))
        });
        results.reduce(Result::and).unwrap_or(Err(Error::Unavailable))
    }

    /// Updates the labels and the manifests a last time. Call it after the last write.
    pub fn close(&self) {
        self.all().for_each(Folder::close);
        // After a failure, the next start only reads more tables.
        self.all().for_each(|folder| _ = folder.blocks.save_index_manifest());
    }

    /// Returns the paths of the folders that work, or of all if none does.
    pub fn usable_paths(&self) -> impl Iterator<Item = &Path> {
        self.counted().map(|folder| folder.path.as_path())
    }

    pub fn usage(&self) -> Usage {
        let add = |a: Usage, b: Usage| Usage { blocks: a.blocks + b.blocks, bytes: a.bytes + b.bytes };
        self.counted().map(|folder| folder.blocks.usage()).fold(Usage::default(), add)
    }

    pub fn bytes_by_volume(&self) -> BTreeMap<u32, u64> {
        let mut sums = BTreeMap::new();
        for (volume, bytes) in self.counted().flat_map(|folder| folder.blocks.bytes_by_prefix()) {
            *sums.entry(volume).or_default() += bytes;
        }
        sums
    }

    /// Returns why some folders cannot be used, or not be read completely. The text has their paths.
    pub fn failures(&self) -> Option<String> {
        let failures = self.all().filter_map(|folder| folder.failure().or_else(|| folder.read_failure()));
        failures.reduce(|all, next| format!("{all}; {next}"))
    }

    pub fn disk_state(&self) -> DiskState {
        DiskState {
            failure: self.failures().filter(|_| self.working().next().is_none()),
            used_bytes: self.counted().map(|folder| folder.blocks.disk().used_bytes()).sum(),
            has_unlisted: self.all().any(|folder| folder.has_failed() || folder.blocks.has_unlisted()),
        }
    }

    pub fn state_of(&self, number: usize) -> FolderState {
        let folder = &self.slots[number].folder;
        FolderState {
            path: folder.path.clone(),
            used_bytes: folder.blocks.disk().used_bytes(),
            failure: folder.failure(),
            index_entries_in_memory: folder.blocks.index_entries_in_memory(),
        }
    }
}

/// Returns the device of `path`, or of its nearest existing ancestor.
pub fn device(path: &Path) -> Option<u64> {
    path.ancestors().chain([Path::new(".")]).find_map(|it| it.metadata().ok()).map(|it| it.dev())
}

fn read_order(folder: &Folder, key: Key) -> (bool, bool) {
    (folder.has_failed(), !folder.blocks.contains(key))
}

fn read(folder: &Folder, key: Key, offset: u32, length: u32) -> Result<Option<Bytes>, BlockError> {
    if folder.watchdog.is_stalled() && folder.blocks.is_listed(key) {
        return Err(folder.stall_error());
    }
    folder.watchdog.watch(|| folder.blocks.read(key, offset, length))
}

/// Converts the result of a write or a removal, and records a failure of the disk. That does not stop the
/// member: other members have the blocks, and this member's log may be on another disk.
fn changed(folder: &Folder, result: Result<(), BlockError>) -> Result<(), Error> {
    result.map_err(|error| {
        match &error {
            BlockError::Full => return Error::Full,
            BlockError::Io { .. } | BlockError::Locked { .. } if !error.is_exhaustion() => {
                folder.report(&error)
            }
            _ => tracing::error!("{error}"),
        }
        Error::Unavailable
    })
}
