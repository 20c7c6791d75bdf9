//! Decides whether a folder is this member's own: collects the facts for [`judge`], and acts on its verdict.

use std::path::Path;
use std::time::Instant;

use quorate_blocks::BlockError;
use quorate_volumes::folder::{Consent, Facts, Label, Origin, Refusal, Verdict, judge};

use super::{Folder, FolderError, Known, Shared, State};
use crate::{copies, indexing};

struct Judgement {
    verdict: Verdict,
    /// The file for the copy of the label.
    file: String,
    /// True if the verdict's label is already stored in both the folder and the data directory.
    is_recorded: bool,
    has_moved: bool,
    /// True if the data directory has a copy of the folder's label.
    is_remembered: bool,
    is_consent_needless: bool,
}

impl Folder {
    /// Checks whether this member would refuse to use its folder of blocks, without changing anything.
    ///
    /// # Errors
    /// Returns `FolderError::Refused` if the folder would be refused.
    pub fn preview(&self, known: &Known) -> Result<(), FolderError> {
        match self.judge(known) {
            Ok(Judgement { verdict: Verdict::Refuse(refusal), .. }) => Err(self.refused(refusal)),
            _ => Ok(()),
        }
    }

    pub fn is_remembered(&self, known: &Known) -> bool {
        self.judge(known).is_ok_and(|it| it.is_remembered)
    }

    pub fn is_consent_needless(&self, known: &Known) -> bool {
        self.judge(known).is_ok_and(|it| it.is_consent_needless)
    }

    /// Decides whether the folder of blocks is this member's. If so, loads its pack files and returns its
    /// label.
    pub(super) fn decide(&self, state: &mut State, known: &Known) -> Result<Label, FolderError> {
        let Judgement { verdict, file, is_recorded, has_moved, .. } = self.judge(known)?;
        let label = match verdict {
            Verdict::Own(label) => label,
            Verdict::Unused(_) if !self.can_be_created() && !self.path.exists() => {
                return Err(FolderError::Absent { path: self.path.clone() });
            }
            Verdict::Unused(label) => {
                let is_alone = self.shared.accepted.lock().is_empty();
                if is_alone && self.shared.holder.origin == (Origin::Restarted { has_volumes: true }) {
                    let path = self.path.display();
                    tracing::warn!("{path} has no blocks; this member fetches those that it ought to have");
                }
                if self.shared.paths.len() > 1 {
                    let retired =
                        copies::retire(&self.shared.data_dir, self.shared.holder.member, &file, self.nonce);
                    retired.map_err(|error| self.copy_error(error))?;
                }
                copies::remove(&self.shared.data_dir, &file).map_err(|error| self.copy_error(error))?;
                label
            }
            Verdict::Wait => {
                state.is_waiting = true;
                return Err(FolderError::Undecided { path: self.path.clone() });
            }
            Verdict::Refuse(refusal) => return Err(self.refused(refusal)),
        };
        let other = self.shared.accepted.lock().entry(label.folder).or_insert(self.path.clone()).clone();
        if other != self.path {
            return Err(FolderError::Copied { path: self.path.clone(), other });
        }
        self.blocks.set_index_directory(indexing::directory(&self.shared.data_dir, &file), self.nonce);
        self.load(state)?;
        state.file = file;
        (state.label, state.recorded, state.is_waiting) =
            (Some(label), (is_recorded && !has_moved).then(Instant::now), false);
        if !is_recorded && matches!(verdict, Verdict::Own(_)) {
            let (path, blocks) = (self.path.display(), self.blocks.usage().blocks);
            tracing::info!("{path} is labelled as this member's, with the {blocks} blocks that it has");
            self.record(state)?;
        }
        Ok(label)
    }

    /// One of several folders is created only in the data directory. Any other path that does not exist may
    /// be mistyped, or on a disk that is not mounted.
    fn can_be_created(&self) -> bool {
        self.shared.paths.len() == 1
            || copies::spelling(&self.path) == copies::spelling(&self.shared.data_dir.join("files"))
    }

    fn judge(&self, known: &Known) -> Result<Judgement, BlockError> {
        let Shared { holder, data_dir, consent, paths, accepted, .. } = &*self.shared;
        let all = copies::read(data_dir, holder.member).map_err(|error| self.copy_error(error))?;
        // Reading a folder locks it for good. An empty mount point must stay unlocked, so that its disk is
        // found once it is mounted. The verdict is `Missing` in that case.
        let is_unmounted = !consent.replace_lost
            && holder.origin != Origin::Founded
            && copies::find(&all, None, &self.path).is_some()
            && is_empty(&self.path);
        let text = if is_unmounted { None } else { self.blocks.disk().label()? };
        let label = text.and_then(|text| Label::parse(&text));
        let has_packs = !is_unmounted && self.blocks.disk().has_packs()?;
        let own = copies::find(&all, label, &self.path);
        // A folder without a copy counts as an addition only beside a folder that is known to be this
        // member's, and never if it has blocks without a label. Otherwise it has taken another one's place.
        let is_added =
            !accepted.lock().is_empty() && (!has_packs || label.is_some_and(|it| it.generation > 0));
        let facts = Facts {
            member: holder.member,
            origin: holder.origin,
            consent: *consent,
            remembered: own.or(all.first().filter(|_| !is_added)).map(|copy| copy.label),
            label,
            has_packs,
            store: known.directory.store_id(),
            removed: known.members.removed(),
            is_confirmed: known.is_confirmed,
            nonce: self.nonce,
        };
        let mut verdict = judge(&facts);
        // The consent may be meant for another folder.
        let is_consent_needless = verdict == Verdict::Refuse(Refusal::NeedlessConsent);
        if is_consent_needless {
            verdict = judge(&Facts { consent: Consent::default(), ..facts });
        }
        let file = match own {
            Some(copy) => copy.file.clone(),
            None if paths[0] == self.path && (paths.len() == 1 || all.is_empty()) => copies::FIRST.into(),
            None => format!("{}-{:x}", copies::FIRST, self.nonce),
        };
        Ok(Judgement {
            verdict,
            file,
            is_recorded: label == facts.remembered && label.map(Verdict::Own) == Some(verdict),
            has_moved: own.is_some_and(|copy| copy.path != Some(copies::spelling(&self.path))),
            is_remembered: own.zip(label).is_some_and(|(copy, label)| copy.label.folder == label.folder),
            is_consent_needless,
        })
    }
}

fn is_empty(folder: &Path) -> bool {
    std::fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none())
}
