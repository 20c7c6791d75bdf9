//! Maintains the index of a folder's blocks.
//!
//! The index is in the data directory, and not in its folder. Lookups run on the threads that serve requests,
//! which must not wait for a hard disk, or for one of several disks that hangs. A failure to write the index
//! is not a failure of the folder: the entries stay in memory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::copies;
use crate::folder::Folder;
use crate::folders::Folders;

/// The number of tables that one step verifies. A table has up to 2 MiB, and describes up to 1 GiB.
const TABLES_PER_STEP: usize = 8;

/// A failed checkpoint, repair or verification is retried once in this many steps.
pub const RETRY_STEPS: u64 = 60;

/// After this many failed repairs or verifications in a row, the unreadable blocks count as missing,
/// until a later read succeeds.
pub const MAX_FAILURES: u32 = 3;

/// The manifest has about 1 MB for each TiB of blocks, and is saved once in this many steps for each TiB.
const SAVE_STEPS_PER_TIB: u64 = 60;

/// Returns the directory of the index for the folder whose label is copied in `label_file`.
pub fn directory(data_dir: &Path, label_file: &str) -> PathBuf {
    data_dir.join(label_file.replacen(copies::FIRST, "files-index", 1))
}

pub struct IndexMaintenance {
    folders: Arc<Folders>,
    number: usize,
    steps: u64,
    failed_repairs: u32,
    failed_verifications: u32,
    is_failing: bool,
}

impl IndexMaintenance {
    pub fn new(folders: &Arc<Folders>, number: usize) -> Self {
        IndexMaintenance {
            folders: Arc::clone(folders),
            number,
            steps: 0,
            failed_repairs: 0,
            failed_verifications: 0,
            is_failing: false,
        }
    }

    /// Does what is due, which can take minutes. Call it once a second. `may_save` must be false while a
    /// release without saved indexes may still open the folder.
    pub fn step(&mut self, may_save: bool) {
        let folders = Arc::clone(&self.folders);
        let folder = folders.folder(self.number);
        if folder.is_gone() || folder.watchdog.is_stalled() {
            return;
        }
        self.steps += 1;
        let is_retry_due = self.steps.is_multiple_of(RETRY_STEPS);
        let has_repaired = (self.failed_repairs == 0 || is_retry_due) && self.repair(folder);
        let is_waiting = (1..MAX_FAILURES).contains(&self.failed_verifications) && !is_retry_due;
        let has_doubts = !is_waiting && self.verify(folder);
        if has_repaired || has_doubts {
            folders.note_change();
        }
        folder.log_notices();
        if may_save && (!self.is_failing || is_retry_due || has_repaired) {
            self.save(folder);
        }
    }

    /// Returns true if pages were rebuilt.
    fn repair(&mut self, folder: &Folder) -> bool {
        match folder.blocks.repair_index(self.failed_repairs >= MAX_FAILURES) {
            Ok(pages) => {
                self.failed_repairs = 0;
                pages > 0
            }
            Err(error) => {
                self.failed_repairs += 1;
                tracing::warn!("a damaged page of the index of blocks cannot be rebuilt yet: {error}");
                false
            }
        }
    }

    /// Returns true if blocks were put in doubt. Once it gives up on a table, it does so for all until one is
    /// intact, so that a bad disk does not take minutes for each.
    fn verify(&mut self, folder: &Folder) -> bool {
        let mut has_doubts = false;
        let is_due = || !folder.has_failed() && folder.blocks.has_unverified_tables();
        for _ in (0..TABLES_PER_STEP).take_while(|_| is_due()) {
            let may_give_up = self.failed_verifications >= MAX_FAILURES;
            match folder.watchdog.watch(|| folder.blocks.verify_next_table(may_give_up)) {
                Ok(0) => self.failed_verifications = 0,
                Ok(_) => has_doubts = true,
                Err(error) => {
                    if self.failed_verifications == 0 {
                        tracing::warn!("the table of a pack cannot be verified yet: {error}");
                    }
                    self.failed_verifications = self.failed_verifications.saturating_add(1);
                    break;
                }
            }
        }
        has_doubts
    }

    fn save(&mut self, folder: &Folder) {
        let mut saved = folder.blocks.checkpoint_index();
        let interval = SAVE_STEPS_PER_TIB * (1 + (folder.blocks.usage().bytes >> 40));
        if self.is_failing || self.steps.is_multiple_of(interval) {
            saved = saved.and(folder.blocks.save_index_manifest());
        }
        let path = folder.path.display();
        match (std::mem::replace(&mut self.is_failing, saved.is_err()), saved) {
            (false, Err(error)) => {
                tracing::warn!(
                    "the index of the blocks in {path} grows in memory for now: {error}. If its directory \
                     was deleted, restart the member"
                )
            }
            (true, Ok(())) => tracing::info!("the index of the blocks in {path} is saved again"),
            _ => {}
        }
    }
}
