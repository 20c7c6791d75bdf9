//! The folder of a member's blocks. Checks that it belongs to this member and that it can be used.
//!
//! The folder has a *label* that names its member, and the data directory has a copy of the label. From these
//! two, [`judge`] decides whether the folder belongs to the member. Until that is decided, the pack files
//! (which hold the blocks) are not even loaded. So nothing in the folder, including its label, is removed,
//! hole-punched or overwritten. The copy of the label is deleted only if `judge` finds that the folder is
//! unused.
//!
//! If the folder cannot be read or written, the member does not stop: its keyspaces and the other members
//! keep working. [`Folder::check`] detects when the folder works again.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_blocks::{BlockError, DiskBlocks};
use quorate_kv::{Directory, GroupKind, Members};
use quorate_volumes::DiskState;
use quorate_volumes::folder::{Consent, Facts, Label, Origin, Refusal, Verdict, is_of_other_store, judge};
use quorate_wal::{Disk, RealDisk};

use crate::node::identity::Identity;
use quorate_config::Config;

/// The name of the file in the data directory that holds a copy of the label of the folder of blocks.
const COPY: &str = "files-label";

/// How often the generation counter in the label is incremented while blocks are written. If the data
/// directory is restored from a backup, its copy of the label has a lower counter than the folder's label.
/// The difference reveals that the data directory is outdated, unless the backup is more recent than the last
/// increment.
const GENERATION_INTERVAL: Duration = Duration::from_secs(5);

/// The delay before pack files (which hold the blocks) that failed to load are tried again. It doubles up to
/// `MAX_RELOAD_INTERVAL`, because reading a bad sector can block a disk for seconds.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RELOAD_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error("{path} (--files-dir) {refusal}")]
    Refused { path: PathBuf, refusal: Refusal },
    #[error("{path} is not used until this member has learned from the others whether it is its own")]
    Undecided { path: PathBuf },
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

pub struct Folder {
    pub blocks: DiskBlocks,
    path: PathBuf,
    data_dir: PathBuf,
    member: u64,
    origin: Origin,
    consent: Consent,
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
}

#[derive(Default)]
struct State {
    /// The folder's label; `None` until the folder of blocks is known to be this member's and is loaded.
    label: Option<Label>,
    /// When the label was last written to both the folder and the data directory, or was found in both.
    recorded: Option<Instant>,
    /// True if the member has started without knowing whether the folder of blocks is its own, and can decide
    /// that only after hearing from the other members. If the folder is then refused, the member stops, as it
    /// would have at startup.
    is_waiting: bool,
    /// When pack files (which hold the blocks) last failed to load, and the delay before the next attempt.
    left_out: Option<(Instant, Duration)>,
    is_probed: bool,
}

impl Folder {
    /// Creates a `Folder` without touching the disk. `nonce` is a random number, from which the folder's id
    /// is made if it has no label yet.
    pub fn new(config: &Config, identity: Identity, origin: Origin, nonce: u64) -> Folder {
        let path = config.files_directory();
        Folder {
            blocks: DiskBlocks::unloaded_directory(&path, identity.cluster),
            path,
            data_dir: config.data_dir.clone(),
            member: identity.member,
            origin,
            consent: Consent { replace_lost: config.files.replace_lost, adopt: config.files.adopt },
            nonce,
            state: Mutex::default(),
            failure: Mutex::default(),
            is_gone: AtomicBool::new(false),
            has_generation: AtomicBool::new(false),
            has_news: AtomicBool::new(false),
        }
    }

    /// Checks whether this member would refuse to use its folder of blocks, without changing anything.
    ///
    /// # Errors
    /// Returns `FolderError::Refused` if the folder would be refused.
    pub fn preview(&self, known: &Known) -> Result<(), FolderError> {
        match self.judge(known) {
            Ok((Verdict::Refuse(refusal), _)) => Err(self.refused(refusal)),
            _ => Ok(()),
        }
    }

    /// Runs the first [check](Self::check).
    ///
    /// # Errors
    /// Fails if the folder is missing, belongs to another member, or is in use.
    pub fn open(&self, known: &Known) -> Result<(), FolderError> {
        match self.maintain(&mut self.state.lock(), known) {
            Err(error @ FolderError::Undecided { .. }) => {
                tracing::info!("{error}");
                *self.failure.lock() = Some(error.to_string());
                Ok(())
            }
            Err(error @ FolderError::Blocks(BlockError::Io { .. })) => {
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
        let (had_failed, had_left_out) = (self.has_failed(), state.left_out.is_some());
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
        let has_recovered = (had_failed && !self.has_failed()) || (had_left_out && state.left_out.is_none());
        Ok(self.has_lost_packs() || has_recovered)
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
        if state.left_out.is_some_and(|(since, interval)| since.elapsed() >= interval) {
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

    /// Decides whether the folder of blocks is this member's. If so, loads its pack files and returns its
    /// label.
    fn decide(&self, state: &mut State, known: &Known) -> Result<Label, FolderError> {
        let (verdict, is_recorded) = self.judge(known)?;
        let label = match verdict {
            Verdict::Own(label) => label,
            Verdict::Unused(label) => {
                if self.origin == (Origin::Restarted { has_volumes: true }) {
                    let path = self.path.display();
                    tracing::warn!("{path} has no blocks; this member fetches those that it ought to have");
                }
                self.forget().map_err(|error| self.copy_error(error))?;
                label
            }
            Verdict::Wait => {
                state.is_waiting = true;
                return Err(FolderError::Undecided { path: self.path.clone() });
            }
            Verdict::Refuse(refusal) => return Err(self.refused(refusal)),
        };
        self.load(state)?;
        (state.label, state.recorded, state.is_waiting) =
            (Some(label), is_recorded.then(Instant::now), false);
        if !is_recorded && matches!(verdict, Verdict::Own(_)) {
            let (path, blocks) = (self.path.display(), self.blocks.usage().blocks);
            tracing::info!("{path} is labelled as this member's, with the {blocks} blocks that it has");
            self.record(state)?;
        }
        Ok(label)
    }

    /// Decides whether the folder of blocks is this member's. The returned `bool` is true if the verdict's
    /// label is already stored in both the folder and the data directory.
    fn judge(&self, known: &Known) -> Result<(Verdict, bool), BlockError> {
        // If the copy of the label is damaged, use a blank label with this member's id. The copy's existence
        // still shows that this member has had a folder.
        let parse =
            |text: Vec<u8>| Label::parse(&text).unwrap_or(Label { member: self.member, ..Label::default() });
        let facts = Facts {
            member: self.member,
            origin: self.origin,
            consent: self.consent,
            remembered: self.read_copy().map_err(|error| self.copy_error(error))?.map(parse),
            label: self.blocks.disk().label()?.and_then(|text| Label::parse(&text)),
            has_packs: self.blocks.disk().has_packs()?,
            store: known.directory.store_id(),
            removed: known.members.removed(),
            is_confirmed: known.is_confirmed,
            nonce: self.nonce,
        };
        let verdict = judge(&facts);
        Ok((verdict, facts.label == facts.remembered && facts.label.map(Verdict::Own) == Some(verdict)))
    }

    fn load(&self, state: &mut State) -> Result<(), BlockError> {
        let interval = state.left_out.map_or(RELOAD_INTERVAL, |(_, last)| MAX_RELOAD_INTERVAL.min(2 * last));
        state.left_out = (self.blocks.load()? > 0).then(|| (Instant::now(), interval));
        for notice in self.blocks.take_notices() {
            match notice.is_warning() {
                true => tracing::warn!("{notice}"),
                false => tracing::info!("{notice}"),
            }
        }
        Ok(())
    }

    /// Increments the generation counter in the folder's label, and writes the label to the data directory
    /// first and then to the folder. [`judge`] relies on that order.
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
        let text = label.to_text();
        let copied =
            RealDisk::unlocked(&self.data_dir).and_then(|data| data.replace_whole(COPY, text.as_bytes()));
        copied.map_err(|error| self.copy_error(error))?;
        disk.set_label(text.as_bytes())?;
        state.recorded = Some(Instant::now());
        Ok(())
    }

    fn read_copy(&self) -> io::Result<Option<Vec<u8>>> {
        match RealDisk::unlocked(&self.data_dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            data => data?.read_whole(COPY),
        }
    }

    fn forget(&self) -> io::Result<()> {
        if self.read_copy()?.is_none() {
            return Ok(());
        }
        let data = RealDisk::unlocked(&self.data_dir)?;
        data.remove(COPY).and_then(|()| data.sync_dir())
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
        match (before, failure) {
            (None, Some(failure)) => tracing::error!("this member takes no blocks for now: {failure}"),
            (Some(_), None) => tracing::info!("{} takes blocks from now on", self.path.display()),
            _ => {}
        }
    }

    pub fn has_failed(&self) -> bool {
        self.failure.lock().is_some()
    }

    /// Returns true if the last check found the folder of blocks removed, emptied or replaced, so that none
    /// of its blocks can be relied on.
    pub fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Relaxed)
    }

    pub fn bytes_by_volume(&self) -> std::collections::BTreeMap<u32, u64> {
        self.blocks.bytes_by_prefix()
    }

    pub fn disk_state(&self) -> DiskState {
        DiskState {
            failure: self.failure.lock().clone(),
            used_bytes: self.blocks.disk().used_bytes(),
            has_unlisted: self.blocks.has_unlisted(),
        }
    }

    fn refused(&self, refusal: Refusal) -> FolderError {
        FolderError::Refused { path: self.path.clone(), refusal }
    }

    fn copy_error(&self, error: io::Error) -> BlockError {
        BlockError::from_io(self.data_dir.join(COPY).display().to_string(), error)
    }
}
