//! Rounds of repair, in which a member makes the blocks on its disk match the owners' lists of blobs.
//!
//! A round [follows](super::follow) the owners' changes, and then removes [garbage](super::garbage),
//! [fetches](super::fetch) missing blocks and [hands over](super::moves) the blocks of volumes that have
//! moved. It compares whole lists of blobs with the disk only where the changes do not suffice:
//!
//! | when | whose changes it follows | what it compares in full |
//! |---|---|---|
//! | at intervals | the owners that may have changed | nothing |
//! | after a [hint](super::heartbeat) about missed blocks | their owner | nothing |
//! | a volume moves, or the connections or the free space change | every owner | a volume that is new here |
//! | a coded volume moves | every owner | that volume |
//! | the scrub reads a volume | every owner | that volume |
//! | a read has failed | the block's owner | its list for the block's volume |
//! | an owner's changes have a gap, or it was recovered | that owner | its list |
//! | after a start or a change of the disks; on an operator's command | every owner | everything |
//!
//! Work that a round leaves undone is carried over to the next.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem::take;

use quorate_directory::GroupKind;

use super::owners::{OwnerHandle, owners_in};
use super::rounds::Rounds;
use super::volumes::Volumes;
use crate::blob::{BlobId, BlockId};
use crate::host::Severity;
use crate::state::Stale;

/// The delay after a round of repair that has left work undone. It doubles with each further such round.
const RETRY_MS: u64 = 500;

/// The pause between two rounds of repair is as long as the last round took, within these bounds. Every hint
/// and every damaged block triggers a round, so without a pause the owners could be queried constantly.
const MIN_PAUSE_MS: u64 = 100;
const MAX_PAUSE_MS: u64 = 2_000;

/// The maximum number of unresponsive owners that are named in a report.
const MAX_NAMED: usize = 10;

impl Volumes {
    /// Schedules a round of repair. `mark` says what it must examine.
    pub(super) fn schedule(&self, mark: impl FnOnce(&mut Stale)) {
        self.state(|state| mark(&mut state.stale));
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
            self.state(|state| state.stale.are_all_owners = true);
            return false;
        }
        let asked = self.owners_to_ask(rounds);
        let mut answering = self.survey(rounds, asked).await;

        // Remove garbage before fetching blocks, because the disk may be full.
        let removed = self.remove_garbage(rounds, &mut answering).await;
        let is_clean = self.note(rounds, "sweep", removed);

        let filled = self.fill(rounds, answering).await;
        let is_filled = self.note(rounds, "repair", filled);
        let handed_over = self.hand_over_all(rounds).await;
        self.note(rounds, "move", handed_over)
            && is_filled
            && is_clean
            && !rounds.owners.values().any(|known| known.has_work())
    }

    /// Returns the owners that this round of repair must ask about their changes. Also moves the work that
    /// was scheduled since the last round into `rounds`.
    fn owners_to_ask(&self, rounds: &mut Rounds) -> Vec<OwnerHandle> {
        let (mut stale, written, mut compared) = self.state(|state| {
            if !state.stale.is_empty() {
                state.counted = None;
            }
            state.coding.fragments.complete.retain(|volume, _| !state.stale.doubts(*volume));
            state.searched.retain(|_, _| !state.stale.is_everything);
            (take(&mut state.stale), take(&mut state.written), take(&mut state.scrubbed))
        });
        let own = self.own_volumes();
        let held: BTreeSet<u32> = own.keys().copied().chain(self.stored_volumes()).collect();
        compared.retain(|volume| held.contains(volume));
        let directory = self.host.directory();
        // A coded volume may have moved away and back, and meanwhile another member got this one's fragments.
        let is_same = |id: &u32, seen: &u64| *seen == own[id] || directory.coded_volume(*id).is_none();
        let is_known = |id: &u32| rounds.volumes.get(id).is_some_and(|seen| is_same(id, seen));
        compared.extend(own.keys().filter(|id| !is_known(id)));
        compared.extend(held.iter().filter(|volume| stale.is_everything || !rounds.held.contains(volume)));
        stale.are_all_owners |= stale.is_everything || own != rounds.volumes;
        rounds.volumes = own;
        rounds.held = held;

        let is_survey_due = stale.are_all_owners || self.now_ms() >= rounds.next_survey_ms;
        if is_survey_due {
            rounds.next_survey_ms = self.now_ms() + self.options.repair_ms;
        }
        let mut before = take(&mut rounds.owners);
        let mut asked = Vec::new();
        for owner in self.known_owners() {
            // A new owner can wait for the periodic round. If an upload skips this member, the uploader sends
            // it a hint.
            let id = owner.id;
            let mut known = before.remove(&id).unwrap_or_default();
            let rebuild = directory.recovery().rebuilds.get(&id).copied();
            let is_rebuilt = core::mem::replace(&mut known.rebuild, rebuild) != rebuild;
            known.compare(if is_rebuilt { &rounds.held } else { &compared });
            known.uncompared.extend(stale.damaged.range((id, 0)..=(id, u32::MAX)).map(|(_, volume)| volume));
            known.wanted.retain(|blob, _| rounds.volumes.contains_key(&blob.volume));
            for (_, blob) in written.range((id, BlobId::default())..).take_while(|(of, _)| *of == id) {
                known.candidates.entry(*blob).or_default();
            }
            let is_asked = stale.are_all_owners
                || stale.owners.contains(&id)
                || known.has_work()
                || (is_survey_due && !known.is_idle(owner.local_changes()));
            rounds.owners.insert(id, known);
            asked.extend(is_asked.then_some(owner));
        }
        // A hint can name an owner that was not yet in this member's directory when the loop above began.
        // Carry such a hint over to the next round.
        let last_id = self.host.directory().last_id();
        let is_pending = |id: &u32| !rounds.owners.contains_key(id) && (*id > last_id || self.is_owner(*id));
        stale
            .owners
            .into_iter()
            .filter(is_pending)
            .for_each(|id| self.schedule(|it| _ = it.owners.insert(id)));
        asked
    }

    /// Returns the volumes of which this member has blocks.
    pub(super) fn stored_volumes(&self) -> impl Iterator<Item = u32> {
        let from = |volume| Some(self.host.blocks(BlockId::first_of(volume), 1).pop()?.volume);
        core::iter::successors(from(0), move |last: &u32| from(last.checked_add(1)?))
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
