//! One folder of a member's blocks. Checks that it belongs to this member and that it can be used.
//!
//! The folder has a *label* that names its member, and the data directory has a copy of the label. From these
//! two, `judge` decides whether the folder belongs to the member. Until that is decided, the pack files
//! (which hold the blocks) are not even loaded. So nothing in the folder, including its label, is removed,
//! hole-punched or overwritten. The copy of the label is deleted only if `judge` finds that the folder is
//! unused.
//!
//! If the folder cannot be read or written, the member does not stop: its keyspaces and the other members
//! keep working. [`Folder::check`] detects when the folder works again.

mod ownership;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_blocks::{BlockError, DiskBlocks};
use quorate_kv::{Directory, GroupKind, Members};
use quorate_volumes::folder::{Consent, Label, Origin, Refusal, is_of_other_store};

use crate::copies;
use crate::watchdog::Watchdog;

/// How often the generation counter in the label is incremented while blocks are written. If the data
/// directory is restored from a backup, its copy of the label has a lower counter than the folder's label.
/// The difference reveals that the data directory is outdated, unless the backup is more recent than the last
/// increment.
const GENERATION_INTERVAL: Duration = Duration::from_secs(5);

/// The delay before pack files (which hold the blocks) that failed to load are tried again. It doubles up to
/// `MAX_RELOAD_INTERVAL`, because reading a bad sector can block a disk for seconds.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RELOAD_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error("{path} (--files-dir) {refusal}")]
    Refused { path: PathBuf, refusal: Refusal },
    #[error("{path} is not used until this member has learned from the others whether it is its own")]
    Undecided { path: PathBuf },
    #[error("{path} and {other} (--files-dir) have the same label, so one is a copy: name only one of them")]
    Copied { path: PathBuf, other: PathBuf },
    #[error("{path} and {other} (--files-dir) are the same directory: name only one of them")]
    Repeated { path: PathBuf, other: PathBuf },
    #[error("{path} (--files-dir) does not exist: correct the path, or mount its disk and create it there")]
    Absent { path: PathBuf },
    #[error(transparent)]
    Blocks(#[from] BlockError),
}

/// What a member knows of its cluster: the directory and the members table.
pub struct Known {
    pub directory: Arc<Directory>,
    pub members: Arc<Members>,
    /// True if `directory` and `members` have been confirmed as current by a linearizable read since the
    /// member started.
    pub is_confirmed: bool,
}

impl Known {
    pub fn has_volumes(&self) -> bool {
        self.directory.of_kind(GroupKind::Volume).next().is_some()
    }
}

/// The member that the folders must belong to.
#[derive(Clone, Copy, Debug)]
pub struct Holder {
    pub cluster: u64,
    pub member: u64,
    pub origin: Origin,
}

/// What the folders of a member have in common.
pub struct Shared {
    pub holder: Holder,
    pub data_dir: PathBuf,
    pub consent: Consent,
    pub paths: Vec<PathBuf>,
    /// The folders that are known to be this member's, by the ids in their labels.
    pub accepted: Mutex<BTreeMap<u64, PathBuf>>,
    /// Set whenever a folder begins or ceases to fail, or finds blocks again.
    pub has_changed: AtomicBool,
}

pub struct Folder {
    pub blocks: DiskBlocks,
    pub path: PathBuf,
    pub watchdog: Watchdog,
    shared: Arc<Shared>,
    nonce: u64,
    /// The mutable state. Its lock is held during I/O.
    state: Mutex<State>,
    failure: Mutex<Option<String>>,
    is_gone: AtomicBool,
    /// Whether this process has incremented the generation counter in the folder's label, which it does
    /// before its first block write.
    has_generation: AtomicBool,
    /// Whether a block was written since the generation counter in the folder's label was last incremented.
    has_news: AtomicBool,
    /// Whether the last load left out packs while a page of the index was damaged.
    is_load_blocked: AtomicBool,
}

#[derive(Default)]
struct State {
    /// The folder's label; `None` until the folder of blocks is known to be this member's and is loaded.
    label: Option<Label>,
    /// The file in the data directory that has the copy of the label.
    file: String,
    /// When the label was last written to both the folder and the data directory, or was found in both.
    recorded: Option<Instant>,
    /// True if the member has started without knowing whether the folder of blocks is its own, and can decide
    /// that only after hearing from the other members. If the folder is then refused, the member stops, as it
    /// would have at startup.
    is_waiting: bool,
    /// When pack files (which hold the blocks) last failed to load, and the delay before the next attempt.
    left_out: Option<(Instant, Duration)>,
    /// The number of packs that the last load could not read completely.
    unread_packs: usize,
    is_probed: bool,
}

impl Folder {
    /// Creates a `Folder` without touching the disk. `nonce` is a random number, from which the folder's id
    /// is made if it has no label yet.
    pub fn new(shared: &Arc<Shared>, path: PathBuf, nonce: u64) -> Folder {
        Folder {
            blocks: DiskBlocks::unloaded_directory(&path, shared.holder.cluster),
            path,
            watchdog: Watchdog::default(),
            shared: Arc::clone(shared),
            nonce,
            state: Mutex::default(),
            failure: Mutex::default(),
            is_gone: AtomicBool::new(false),
            has_generation: AtomicBool::new(false),
            has_news: AtomicBool::new(false),
            is_load_blocked: AtomicBool::new(false),
        }
    }

    /// Runs the first [check](Self::check).
    ///
    /// # Errors
    /// Fails if the folder belongs to another member or is in use, or if it is missing and there is no other.
    pub fn open(&self, known: &Known) -> Result<(), FolderError> {
        match self.maintain(&mut self.state.lock(), known) {
            Err(error @ FolderError::Undecided { .. }) => {
                tracing::info!("{error}");
                *self.failure.lock() = Some(error.to_string());
                Ok(())
            }
            Err(error @ (FolderError::Absent { .. } | FolderError::Blocks(BlockError::Io { .. }))) => {
                self.set_failure(Some(error.to_string()));
                Ok(())
            }
            Err(error @ FolderError::Refused { refusal: Refusal::Missing | Refusal::Unproven, .. })
                if !self.shared.accepted.lock().is_empty() =>
            {
                self.set_failure(Some(error.to_string()));
                Ok(())
            }
            Err(FolderError::Blocks(BlockError::Full)) => Ok(()),
            result => result,
        }
    }

    /// Does the maintenance that is due, and retries failed operations. Returns true if the set of blocks
    /// that can be read or written has changed.
    ///
    /// # Errors
    /// Fails if the folder turns out not to be this member's. The member must then stop.
    pub fn check(&self, known: &Known) -> Result<bool, FolderError> {
        let mut state = self.state.lock();
        let had_failed = self.has_failed();
        match self.maintain(&mut state, known) {
            // A full disk does not count as a failure of the folder; it is reported separately.
            Ok(()) | Err(FolderError::Blocks(BlockError::Full)) if had_failed => self.set_failure(None),
            Ok(()) | Err(FolderError::Blocks(BlockError::Full)) => {}
            Err(error @ FolderError::Refused { .. }) if state.is_waiting || state.label.is_some() => {
                return Err(error);
            }
            Err(FolderError::Blocks(error)) if error.is_exhaustion() => {}
            Err(error) => self.set_failure(Some(error.to_string())),
        }
        Ok(self.has_lost_packs() || (had_failed && !self.has_failed()))
    }

    /// Tries at once what read errors have hidden so far. What still fails stays on its schedule.
    pub fn reload(&self) {
        if self.is_gone() || self.watchdog.is_stalled() {
            return;
        }
        self.watchdog.watch(|| {
            let has_repaired = self.blocks.repair_index(false).is_ok_and(|pages| pages > 0);
            self.shared.has_changed.fetch_or(has_repaired, Ordering::Relaxed);
            if self.blocks.has_unread() {
                _ = self.load(&mut self.state.lock());
            }
        });
    }

    /// Returns true if pack files have disappeared since the last check. A folder that cannot be listed is
    /// reported separately.
    fn has_lost_packs(&self) -> bool {
        let lost = if self.is_gone() { 0 } else { self.blocks.doubt_vanished_packs().unwrap_or(0) };
        if lost > 0 {
            tracing::error!(
                "packs with {lost} blocks have gone from {}: they are fetched again",
                self.path.display()
            );
        }
        lost > 0
    }

    fn maintain(&self, state: &mut State, known: &Known) -> Result<(), FolderError> {
        let (disk, store) = (self.blocks.disk(), known.directory.store_id());
        let in_place = disk.check_in_place();
        self.is_gone.store(in_place.as_ref().is_err_and(|error| !error.is_exhaustion()), Ordering::Relaxed);
        in_place?;
        let label = match state.label {
            Some(label) => label,
            None => self.decide(state, known)?,
        };
        if is_of_other_store(&label, store) {
            return Err(self.refused(Refusal::OtherStore));
        }
        let is_unblocked = self.is_load_blocked.load(Ordering::Acquire) && !self.blocks.is_index_damaged();
        let is_load_due = match state.left_out {
            Some((since, interval)) => since.elapsed() >= interval,
            None => self.blocks.has_unread(),
        };
        if is_unblocked || is_load_due {
            self.load(state)?;
        }
        if !known.has_volumes() && self.blocks.usage().blocks == 0 {
            return Ok(());
        }
        if label.store.is_none() && store.is_some() {
            (state.label, state.recorded) = (Some(Label { store, ..label }), None);
        }
        let is_due =
            |at: Instant| self.has_news.load(Ordering::Relaxed) && at.elapsed() >= GENERATION_INTERVAL;
        disk.check_writable()?;
        if state.recorded.is_none_or(is_due) {
            self.record(state)?;
        }
        if !state.is_probed || self.has_failed() {
            if !disk.probe()? && !state.is_probed {
                tracing::warn!(
                    "the file system of {} cannot punch holes, so deleted objects give their space back only when all blocks in their \
                     pack of 1 GiB are gone: use ext4, XFS or another one that can (docs/operate/sizing.md)",
                    self.path.display()
                );
            }
            state.is_probed = true;
        }
        Ok(())
    }

    fn load(&self, state: &mut State) -> Result<(), BlockError> {
        let interval = state.left_out.map_or(RELOAD_INTERVAL, |(_, last)| MAX_RELOAD_INTERVAL.min(2 * last));
        // Another thread may rebuild the page during the load.
        let was_damaged = self.blocks.is_index_damaged();
        let had_unread = self.blocks.has_unread();
        let unread_packs = self.blocks.load()?;
        let before = std::mem::replace(&mut state.unread_packs, unread_packs);
        let has_recovered = had_unread && unread_packs < before.max(1);
        self.shared.has_changed.fetch_or(has_recovered, Ordering::Relaxed);
        state.left_out = (unread_packs > 0).then(|| (Instant::now(), interval));
        let is_blocked = state.left_out.is_some() && (was_damaged || self.blocks.is_index_damaged());
        self.is_load_blocked.store(is_blocked, Ordering::Release);
        self.log_notices();
        Ok(())
    }

    /// Returns true until a damaged page of the index is rebuilt, and the packs that it kept out are loaded.
    pub fn is_index_damaged(&self) -> bool {
        !self.is_gone() && (self.blocks.is_index_damaged() || self.is_load_blocked.load(Ordering::Acquire))
    }

    pub fn log_notices(&self) {
        self.blocks.take_index_warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        for notice in self.blocks.take_notices() {
            match notice.is_warning() {
                true => tracing::warn!("{notice}"),
                false => tracing::info!("{notice}"),
            }
        }
    }

    /// Increments the generation counter in the folder's label, and writes the label to the data directory
    /// first and then to the folder. `judge` relies on that order.
    fn record(&self, state: &mut State) -> Result<(), BlockError> {
        let Some(label) = &mut state.label else {
            return Err(BlockError::from_io(
                self.path.display().to_string(),
                io::Error::other("it is not loaded"),
            ));
        };
        let disk = self.blocks.disk();
        state.recorded = None;
        if label.generation == 0 {
            disk.set_label(label.to_text().as_bytes())?;
        }
        self.has_news.store(false, Ordering::Relaxed);
        label.generation = label.generation.saturating_add(1);
        let copied = copies::write(&self.shared.data_dir, &state.file, label, &self.path);
        copied.map_err(|error| self.copy_error(error))?;
        disk.set_label(label.to_text().as_bytes())?;
        state.recorded = Some(Instant::now());
        Ok(())
    }

    /// Prepares for writing a block. Call it before each write.
    ///
    /// # Errors
    /// Fails if the label cannot be updated. The block must then not be written.
    pub fn begin_write(&self) -> Result<(), BlockError> {
        if !self.has_generation.load(Ordering::Acquire) {
            let mut state = self.state.lock();
            if !self.has_generation.load(Ordering::Acquire) {
                self.record(&mut state)?;
                self.has_generation.store(true, Ordering::Release);
            }
        }
        self.has_news.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Increments the generation counter in the folder's label a last time if blocks were written. Call it
    /// after the last write.
    pub fn close(&self) {
        if self.has_news.load(Ordering::Relaxed)
            && !self.has_failed()
            && let Some(Err(error)) = self.state.try_lock().map(|mut state| self.record(&mut state))
        {
            tracing::warn!("{error}");
        }
    }

    /// Records that a write or a removal of a block has failed. The folder counts as failed until a later
    /// [`check`](Self::check) succeeds.
    pub fn report(&self, error: &BlockError) {
        if !self.has_failed() {
            self.set_failure(Some(error.to_string()));
        }
    }

    /// Sets or clears the reason why the folder of blocks cannot be used. Logs only when the folder begins to
    /// fail and when it recovers.
    fn set_failure(&self, failure: Option<String>) {
        let before = std::mem::replace(&mut *self.failure.lock(), failure.clone());
        self.shared.has_changed.fetch_or(before.is_some() != failure.is_some(), Ordering::Relaxed);
        match (before, failure) {
            (None, Some(failure)) if self.shared.paths.len() > 1 => {
                tracing::error!("a disk takes no blocks for now: {failure}");
            }
            (None, Some(failure)) => tracing::error!("this member takes no blocks for now: {failure}"),
            (Some(_), None) => tracing::info!("{} takes blocks from now on", self.path.display()),
            _ => {}
        }
    }

    pub fn has_failed(&self) -> bool {
        self.watchdog.is_stalled() || self.failure.lock().is_some()
    }

    /// Returns true if the last check found the folder of blocks removed, emptied or replaced, so that none
    /// of its blocks can be relied on.
    pub fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Relaxed)
    }

    pub fn failure(&self) -> Option<String> {
        let stall = self.watchdog.is_stalled().then(|| self.stall_error().to_string());
        stall.or_else(|| self.failure.lock().clone())
    }

    /// Says that read errors hide some blocks of a folder that otherwise works.
    pub fn read_failure(&self) -> Option<String> {
        let path = self.path.display();
        self.blocks.has_unread().then(|| format!("some packs in {path} cannot be read, and are tried again"))
    }

    pub fn stall_error(&self) -> BlockError {
        BlockError::from_io(self.path.display().to_string(), io::Error::other("its disk hangs"))
    }

    pub fn refused(&self, refusal: Refusal) -> FolderError {
        FolderError::Refused { path: self.path.clone(), refusal }
    }

    fn copy_error(&self, error: io::Error) -> BlockError {
        BlockError::from_io(self.shared.data_dir.join(copies::FIRST).display().to_string(), error)
    }
}
