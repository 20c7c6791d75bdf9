//! Rounds of repair, in which a member makes the blocks on its disk match the owners' lists of blobs.
//!
//! A round asks the owners whether they have changed, and then removes [garbage](super::garbage),
//! [fetches](super::fetch) missing blocks and [hands over](super::moves) the blocks of volumes that have
//! moved. It compares an owner's list of blobs with the disk only if the two may differ:
//!
//! | when a round begins | whose lists it compares |
//! |---|---|
//! | after the member starts, a volume moves, or the connections, the free space or the disk change; on an operator's command | every owner |
//! | after a [hint](super::heartbeat) about missed blocks, or a failed read | the owner of those blocks |
//! | at intervals | the owners that have changed |
//! | after the deletion of an owner | none |
//!
//! Work that a round leaves undone is carried over to the next.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_directory::GroupKind;

use super::garbage::Unlisted;
use super::owners::{OwnerHandle, owners_in};
use super::volumes::Volumes;
use crate::blob::FENCE_EPOCHS;
use crate::error::Error;
use crate::host::Severity;
use crate::tasks::for_each_concurrent;

/// The delay after a round of repair that has left work undone. It doubles with each further such round.
const RETRY_MS: u64 = 500;

/// The pause between two rounds of repair is as long as the last round took, within these bounds. Every hint
/// and every damaged block triggers a round, so without a pause the owners could be queried constantly.
const MIN_PAUSE_MS: u64 = 100;
const MAX_PAUSE_MS: u64 = 2_000;

/// The number of owners that are asked concurrently whether they have changed.
const SURVEY_WINDOW: usize = 16;

/// The maximum number of unresponsive owners that are named in a report.
const MAX_NAMED: usize = 10;

/// The state that repair keeps for an owner.
#[derive(Default)]
pub(super) struct Known {
    /// A pair of the owner's change counter and the epoch in which that count was first seen. `None` if the
    /// counter is unknown, as it always is below cluster level 6.
    changes: Option<(u64, u32)>,
    epoch: u32,
    /// True if none of the owner's blocks on this disk is garbage, and none can become garbage until the
    /// owner or the disk changes.
    is_clean: bool,
    /// True if this disk has all of the owner's blocks that belong to this member's volumes.
    pub is_filled: bool,
    /// The number of missing blocks, as last counted.
    pub missing: u64,
    pub silent_since_ms: Option<u64>,
}

/// The state that a member keeps from one round of repair to the next.
#[derive(Default)]
pub(super) struct Rounds {
    pub owners: BTreeMap<u32, Known>,
    /// This member's volumes, with their generations, when the last round of repair began.
    pub volumes: BTreeMap<u32, u64>,
    /// The number of blocks that were still missing after the last round of repair.
    pub fetch_failed: u64,
    unlisted: Unlisted,
    next_survey_ms: u64,
    /// The failure last logged for each step of a round of repair, so that a persistent failure is logged
    /// only once.
    failures: BTreeMap<&'static str, String>,
}

impl Volumes {
    /// Schedules a round of repair that compares the disk with the blobs that `owner` lists. If `owner` is
    /// `None`, the round does so for all owners.
    pub(super) fn compare(&self, owner: Option<u32>) {
        self.state(|state| match owner {
            Some(owner) => _ = state.stale.owners.insert(owner),
            None => state.stale.is_everything = true,
        });
        self.signal(|state| &mut state.repair);
    }

    pub(super) async fn run_repair(self) {
        let (mut rounds, mut retry_ms) = (Rounds::default(), RETRY_MS);
        loop {
            self.state(|state| state.report.repairs_begun += 1);
            let (has_volumes, begun_ms) = (self.has_volumes(), self.now_ms());
            let is_done = !has_volumes || self.repair(&mut rounds).await;
            self.state(|state| state.report.repairs_ended += 1);
            self.host.sleep((self.now_ms() - begun_ms).clamp(MIN_PAUSE_MS, MAX_PAUSE_MS)).await;
            let until_survey_ms = rounds.next_survey_ms.saturating_sub(self.now_ms());
            let wait_ms = if is_done { until_survey_ms } else { retry_ms.min(self.options.repair_ms) };
            retry_ms = if is_done { RETRY_MS } else { 2 * wait_ms };
            if self.wait(|state| &mut state.repair, has_volumes.then_some(wait_ms)).await {
                retry_ms = RETRY_MS;
            }
        }
    }

    /// Runs one round of repair. Returns true if nothing is left to do.
    async fn repair(&self, rounds: &mut Rounds) -> bool {
        let confirmed = self.host.confirm_directory().await;
        if !self.note(rounds, "comparison", confirmed.map_err(|error| alloc::format!("{error}"))) {
            self.state(|state| state.stale.is_everything = true);
            return false;
        }
        let asked = self.owners_to_ask(rounds);
        let mut answering = self.survey(rounds, asked).await;

        // Remove garbage before fetching blocks, because the disk may be full.
        let unclean: Vec<&mut OwnerHandle> =
            answering.iter_mut().filter(|owner| !rounds.owners[&owner.id].is_clean).collect();
        let examined: Vec<u32> = unclean.iter().map(|owner| owner.id).collect();
        let removed = self.remove_garbage(unclean, &mut rounds.unlisted).await;
        if removed.is_ok() {
            rounds.set_clean(&examined);
        }
        let is_clean = self.note(rounds, "sweep", removed);

        let filled = self.fill(rounds, answering).await;
        let is_filled = self.note(rounds, "repair", filled);
        let handed_over = self.hand_over_all().await;
        self.note(rounds, "move", handed_over) && is_filled && is_clean
    }

    /// Returns the owners that this round of repair must ask about their changes. Also takes and clears
    /// `state.stale`, which holds the requests since the last round to compare an owner's blobs with the
    /// disk.
    fn owners_to_ask(&self, rounds: &mut Rounds) -> Vec<OwnerHandle> {
        let (volumes, now) = (self.own_volumes(), self.now_ms());
        let (mut stale, written) = self.state(|state| {
            if !state.stale.is_empty() {
                state.counted = None;
            }
            (core::mem::take(&mut state.stale), core::mem::take(&mut state.written))
        });
        stale.is_everything |= core::mem::replace(&mut rounds.volumes, volumes) != rounds.volumes;
        let is_survey_due = stale.is_everything || now >= rounds.next_survey_ms;
        if is_survey_due {
            rounds.next_survey_ms = now + self.options.repair_ms;
        }
        let mut before = core::mem::take(&mut rounds.owners);
        let mut asked = Vec::new();
        for owner in self.known_owners() {
            // Assume that no blocks of a new owner are missing here. If an upload skips this member, the
            // uploader sends it a hint.
            let new = || Known { is_filled: true, ..Known::default() };
            let mut known = before.remove(&owner.id).unwrap_or_else(new);
            known.is_filled &= !stale.is_everything && !stale.owners.contains(&owner.id);
            known.is_clean &= !stale.is_everything && !written.contains(&owner.id);
            let is_asked = !known.is_filled || (is_survey_due && !known.is_idle(&owner));
            rounds.owners.insert(owner.id, known);
            asked.extend(is_asked.then_some(owner));
        }
        // A hint can name an owner that was not yet in this member's directory when the loop above began.
        // Carry such a hint over to the next round.
        let last_id = self.host.directory().last_id();
        let is_pending = |id: &u32| !rounds.owners.contains_key(id) && (*id > last_id || self.is_owner(*id));
        stale.owners.into_iter().filter(is_pending).for_each(|id| self.compare(Some(id)));
        asked
    }

    /// Asks owners whether their lists of blobs may have changed. Returns those that answer.
    async fn survey(&self, rounds: &mut Rounds, asked: Vec<OwnerHandle>) -> Vec<OwnerHandle> {
        let ask = |mut owner: OwnerHandle| async move { (owner.changes(self.host.level()).await, owner) };
        let mut answering = Vec::new();
        for (answer, owner) in for_each_concurrent(asked, SURVEY_WINDOW, ask).await {
            let known = rounds.owners.entry(owner.id).or_default();
            match answer {
                Ok((changes, epoch)) => {
                    if changes.is_none() || changes != known.changes.map(|(changes, _)| changes) {
                        known.changes = changes.map(|changes| (changes, epoch));
                        (known.is_clean, known.is_filled) = (false, false);
                    }
                    (known.epoch, known.silent_since_ms) = (epoch, None);
                    answering.push(owner);
                }
                Err(Error::NoSuchOwner) => _ = rounds.owners.remove(&owner.id),
                Err(_) => known.set_silent(self.now_ms()),
            }
        }
        answering
    }

    /// Returns the names of some of the owners that do not answer.
    pub(super) fn silent_owners(&self, rounds: &Rounds) -> Vec<String> {
        let is_silent = |id| rounds.owners.get(&id).is_some_and(|known| known.silent_since_ms.is_some());
        let directory = self.host.directory();
        let silent = owners_in(&directory).filter(|(.., id)| is_silent(*id));
        // Show a bucket's plain name. A shard's name is only a number, so add the prefix of its kind.
        let name = |(kind, name, _): (GroupKind, &str, u32)| match kind {
            GroupKind::Bucket => name.into(),
            _ => kind.name(name),
        };
        silent.map(name).take(MAX_NAMED).collect()
    }

    /// Logs the failure of a step, unless the step failed in the same way in the last round of repair.
    /// Returns true if the step has succeeded.
    fn note(&self, rounds: &mut Rounds, step: &'static str, result: Result<(), String>) -> bool {
        match &result {
            Err(why) if rounds.failures.insert(step, why.clone()).as_ref() != Some(why) => {
                self.host.log(Severity::Warning, format_args!("the {step} of blocks is held up: {why}"));
            }
            Ok(()) if rounds.failures.remove(step).is_some() => {
                self.host.log(Severity::Info, format_args!("the {step} of blocks is no longer held up"));
            }
            _ => {}
        }
        result.is_ok()
    }
}

impl Known {
    /// Returns true if this round of repair need not ask the owner whether it has changed. That is so if the
    /// owner has no garbage on this disk, and this member's replica of the owner shows no change since the
    /// last round. Asking would wake a quiescent group.
    fn is_idle(&self, owner: &OwnerHandle) -> bool {
        let changes = self.changes.map(|(changes, _)| changes);
        self.is_clean && changes.is_some() && owner.local_changes() == changes
    }

    pub fn set_silent(&mut self, now_ms: u64) {
        self.silent_since_ms.get_or_insert(now_ms);
        self.is_filled = false;
    }
}

impl Rounds {
    /// Records that these owners have been examined for garbage, and marks an owner as clean if it need not
    /// be examined again.
    ///
    /// An owner becomes clean only `FENCE_EPOCHS` epochs after its last change. Until then, the reservation
    /// of an unfinished upload can expire. The upload's blob then becomes garbage, although the owner reports
    /// no change.
    fn set_clean(&mut self, examined: &[u32]) {
        let has_unlisted: BTreeSet<u32> = self.unlisted.keys().map(|(owner, _)| *owner).collect();
        for id in examined.iter().filter(|id| !has_unlisted.contains(id)) {
            if let Some(known) = self.owners.get_mut(id) {
                known.is_clean = known.changes.is_some_and(|(_, since)| known.epoch >= since + FENCE_EPOCHS);
            }
        }
    }
}
