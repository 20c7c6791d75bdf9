//! Simulates how the server handles a member's folder of blocks. The folder is validated at startup and
//! labelled before the first write. After a failure, or while some pack files (the files that hold the
//! blocks) could not be loaded, the folder is checked again once a second.

use quorate_blocks::BlockError;
use quorate_files::Request;
use quorate_files::folder::{Consent, Facts, Label, Origin, Verdict, judge};
use quorate_kv::GroupKind;
use quorate_wal::Disk;

use super::world::{Sim, World, note};
use crate::plant::Plant;

pub const CHECK_MS: u64 = 1_000;

#[derive(Clone, Debug, Default)]
pub struct Folder {
    pub label: Option<Label>,
    /// The data directory's copy of `label`. It says which folder of blocks belongs to that directory.
    pub remembered: Option<Label>,
    /// How the data directory was created. The member's first start takes this value and leaves `None`.
    pub origin: Option<Origin>,
    /// The label that the process will record before its first write of a block.
    pub unrecorded: Option<Label>,
    /// If set, the member's process accepts no new blocks, and this is the reason.
    pub failure: Option<String>,
}

impl Folder {
    /// Increments the `generation` counter in the folder's label, and in the data directory's copy of the
    /// label. Each process does this only once, before its first write.
    pub fn begin_write(&mut self, store: Option<u64>) {
        if let Some(label) = self.unrecorded.take() {
            let label = Label { generation: label.generation + 1, store: label.store.or(store), ..label };
            (self.label, self.remembered) = (Some(label), Some(label));
        }
    }

    /// Records that writing or removing a block has failed. Only the first I/O error is kept, in `failure`.
    pub fn report(&mut self, error: &BlockError) {
        if matches!(error, BlockError::Io { .. }) {
            self.failure.get_or_insert_with(|| error.to_string());
        }
    }
}

impl World {
    fn judge_folder(&mut self, id: u64) -> Verdict {
        let (nonce, view) = (self.random.next_u64(), self.view_of(id).clone());
        let has_volumes = view.directory.of_kind(GroupKind::Volume).next().is_some();
        let member = self.member(id);
        judge(&Facts {
            member: id,
            origin: member.folder.origin.take().unwrap_or(Origin::Restarted { has_volumes }),
            consent: Consent::default(),
            remembered: member.folder.remembered,
            label: member.folder.label,
            has_packs: !member.disk.sizes().is_empty(),
            store: view.directory.store_id(),
            removed: view.members.removed(),
            is_confirmed: true,
            nonce,
        })
    }

    /// Tries again to load the pack files (the files that hold the blocks) that have failed to load so far.
    /// Returns true if all are loaded now.
    fn load(&mut self, id: u64) -> bool {
        let member = self.member(id);
        let held = member.block_ids();
        let (left_out, notices) = (member.open().load(), member.open().take_notices());
        member.survey(&held);
        notices.iter().for_each(|notice| note!(self, "member {id} logs: {notice}"));
        self.check_copies("CopiesKept", held);
        matches!(left_out, Ok(0))
    }
}

impl Sim {
    /// Performs the part of startup that concerns the disk, with the planted bug if there is one.
    ///
    /// # Errors
    /// Fails if the member cannot start. The error gives the reason.
    pub fn open_folder(&self, world: &mut World, id: u64) -> Result<(), String> {
        let label = match world.judge_folder(id) {
            Verdict::Own(label) | Verdict::Unused(label) => label,
            _ if self.has(Plant::ForeignFolderTaken) => Label::default(),
            verdict => return Err(format!("{verdict:?}")),
        };
        let blocks = world.open_blocks_of(id).map_err(|error| error.to_string())?;
        let member = world.member(id);
        let held = member.block_ids();
        let notices = blocks.take_notices();
        if self.has(Plant::StartDropsPacks) && member.has_io_errors {
            let failed = notices.iter().filter(|notice| notice.is_warning());
            failed.for_each(|notice| _ = member.disk.remove(notice.path.trim_start_matches("memory/")));
        }
        (member.blocks, member.folder.unrecorded, member.folder.failure) = (Some(blocks), Some(label), None);
        member.survey(&held);
        if member.has_dormant() {
            world.count("starts without all blocks");
        }
        notices.iter().for_each(|notice| note!(world, "member {id} logs: {notice}"));
        world.check_copies("CopiesKept", held);
        Ok(())
    }

    /// Checks a member's folder of blocks periodically, until the member's process ends.
    pub async fn watch_folder(self, id: u64) {
        let mut is_loaded = self.with(|world| world.load(id));
        loop {
            self.runtime.sleep(CHECK_MS).await;
            let (has_recovered, files) = self.with(|world| {
                let was_loaded = is_loaded && !world.member(id).open().has_unread();
                is_loaded = was_loaded || world.load(id);
                let has_changed = world.maintain_index(id) || is_loaded != was_loaded;
                let member = world.member(id);
                let failure = member.is_read_only.then(|| String::from("the file system is read-only"));
                let had_failed = std::mem::replace(&mut member.folder.failure, failure).is_some();
                ((had_failed && !member.is_read_only) || has_changed, world.files(id))
            });
            if let Some(files) = files.filter(|_| has_recovered) {
                _ = files.serve(Request::Repair).await;
            }
        }
    }
}
