//! Rounds in which a member makes its disk match what the buckets list.
//!
//! A round asks the buckets whether they have changed, and then removes [garbage](super::garbage),
//! [fetches](super::fetch) what is missing and [hands over](super::moves) what has moved. It compares only
//! what may differ:
//!
//! | a round begins | and compares |
//! |---|---|
//! | after a start, a move, or a change of connections, room or disk; on an operator's command | every bucket |
//! | after a hint, or a read that has failed | that bucket |
//! | at intervals | the buckets that have changed |
//! | after the deletion of a bucket | none |
//!
//! Work that a round leaves undone is carried over to the next.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::buckets::Bucket;
use super::files::Files;
use super::garbage::Unlisted;
use super::tasks::map;
use crate::blob::FENCE_EPOCHS;
use crate::error::Error;
use crate::host::Severity;
use crate::query::{Answer, Query};

/// The delay after a round that has left work undone. It doubles with each further such round.
const RETRY_MS: u64 = 500;

/// The pause between two rounds is as long as the last round took, within these bounds. Hints and damage must
/// not keep the buckets busy.
const MIN_PAUSE_MS: u64 = 100;
const MAX_PAUSE_MS: u64 = 2_000;

/// The number of buckets that are asked concurrently whether they have changed.
const SURVEY_WINDOW: usize = 16;

/// The maximum number of unresponsive buckets that are named in a report.
const MAX_NAMED: usize = 10;

/// The state that repair keeps for a bucket.
#[derive(Default)]
pub(super) struct Known {
    /// The bucket's count of changes, unless the cluster's level has none; and its epoch when that count was
    /// first seen.
    changes: Option<(u64, u32)>,
    epoch: u32,
    /// This disk has no garbage of the bucket, and nothing that could become garbage unless the bucket or the
    /// disk changes.
    is_clean: bool,
    /// This disk has all the bucket's blocks that belong here.
    pub is_filled: bool,
    /// The number of missing blocks, as last counted.
    pub missing: u64,
    pub silent_since_ms: Option<u64>,
}

/// The state that repair keeps from round to round.
#[derive(Default)]
pub(super) struct Rounds {
    pub buckets: BTreeMap<u32, Known>,
    /// This member's volumes, with their generations, when the last round began.
    pub volumes: BTreeMap<u32, u64>,
    /// Blocks that the last round left missing.
    pub fetch_failed: u64,
    unlisted: Unlisted,
    next_survey_ms: u64,
    /// The message last logged for each step, so that a persistent failure is logged once.
    failures: BTreeMap<&'static str, String>,
}

impl Files {
    /// Schedules a round soon that compares one bucket, or all buckets.
    pub(super) fn compare(&self, bucket: Option<u32>) {
        self.shared(|shared| match bucket {
            Some(bucket) => _ = shared.stale.buckets.insert(bucket),
            None => shared.stale.is_everything = true,
        });
        self.signal(|shared| &mut shared.repair);
    }

    pub(super) async fn run_repair(self) {
        let (mut rounds, mut retry_ms) = (Rounds::default(), RETRY_MS);
        loop {
            self.shared(|shared| shared.report.repairs_begun += 1);
            let (has_volumes, begun_ms) = (self.has_volumes(), self.now_ms());
            let is_done = !has_volumes || self.repair(&mut rounds).await;
            self.shared(|shared| shared.report.repairs_ended += 1);
            self.host.sleep((self.now_ms() - begun_ms).clamp(MIN_PAUSE_MS, MAX_PAUSE_MS)).await;
            let until_survey_ms = rounds.next_survey_ms.saturating_sub(self.now_ms());
            let wait_ms = if is_done { until_survey_ms } else { retry_ms.min(self.options.repair_ms) };
            retry_ms = if is_done { RETRY_MS } else { 2 * wait_ms };
            if self.wait(|shared| &mut shared.repair, has_volumes.then_some(wait_ms)).await {
                retry_ms = RETRY_MS;
            }
        }
    }

    /// Runs one round. Returns true if nothing is left to do.
    async fn repair(&self, rounds: &mut Rounds) -> bool {
        let confirmed = self.host.confirm_directory().await;
        if !self.note(rounds, "comparison", confirmed.map_err(|error| alloc::format!("{error}"))) {
            self.shared(|shared| shared.stale.is_everything = true);
            return false;
        }
        let asked = self.buckets_to_ask(rounds);
        let answering = self.survey(rounds, asked).await;

        // Garbage first: the disk may be full.
        let is_unclean = |bucket: &&Bucket| !rounds.buckets[&bucket.id].is_clean;
        let unclean: Vec<Bucket> = answering.iter().filter(is_unclean).cloned().collect();
        let examined: Vec<u32> = unclean.iter().map(|bucket| bucket.id).collect();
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

    /// Returns the buckets to ask in this round, and consumes the staleness marks set since the last round.
    fn buckets_to_ask(&self, rounds: &mut Rounds) -> Vec<Bucket> {
        let (volumes, now) = (self.own_volumes(), self.now_ms());
        let (mut stale, written) = self.shared(|shared| {
            if !shared.stale.is_empty() {
                shared.counted = None;
            }
            (core::mem::take(&mut shared.stale), core::mem::take(&mut shared.written))
        });
        stale.is_everything |= core::mem::replace(&mut rounds.volumes, volumes) != rounds.volumes;
        let is_survey_due = stale.is_everything || now >= rounds.next_survey_ms;
        if is_survey_due {
            rounds.next_survey_ms = now + self.options.repair_ms;
        }
        let mut before = core::mem::take(&mut rounds.buckets);
        let mut asked = Vec::new();
        for (_, bucket) in self.known_buckets() {
            // For a new bucket, this member lacks blocks only if it gets a hint.
            let new = || Known { is_filled: true, ..Known::default() };
            let mut known = before.remove(&bucket.id).unwrap_or_else(new);
            known.is_filled &= !stale.is_everything && !stale.buckets.contains(&bucket.id);
            known.is_clean &= !stale.is_everything && !written.contains(&bucket.id);
            let is_asked = !known.is_filled || (is_survey_due && !self.seems_idle(&known, bucket.id));
            rounds.buckets.insert(bucket.id, known);
            asked.extend(is_asked.then_some(bucket));
        }
        // A hint can name a bucket that is newer than this member's directory.
        let last_id = self.host.directory().last_id();
        let is_pending =
            |id: &u32| !rounds.buckets.contains_key(id) && (*id > last_id || self.is_bucket(*id));
        stale.buckets.into_iter().filter(is_pending).for_each(|id| self.compare(Some(id)));
        asked
    }

    /// Returns true if this member's own replica of a bucket shows nothing new to compare. Asking the group
    /// would wake it.
    fn seems_idle(&self, known: &Known, bucket: u32) -> bool {
        let changes = known.changes.map(|(changes, _)| changes);
        known.is_clean && changes.is_some() && self.host.local_changes(bucket) == changes
    }

    /// Asks buckets whether they have changed. Returns those that answer.
    async fn survey(&self, rounds: &mut Rounds, asked: Vec<Bucket>) -> Vec<Bucket> {
        let ask = |mut bucket: Bucket| async move { (bucket.changes().await, bucket) };
        let mut answering = Vec::new();
        for (answer, bucket) in map(asked, SURVEY_WINDOW, ask).await {
            let known = rounds.buckets.entry(bucket.id).or_default();
            match answer {
                Ok((changes, epoch)) => {
                    if changes.is_none() || changes != known.changes.map(|(changes, _)| changes) {
                        known.changes = changes.map(|changes| (changes, epoch));
                        (known.is_clean, known.is_filled) = (false, false);
                    }
                    (known.epoch, known.silent_since_ms) = (epoch, None);
                    answering.push(bucket);
                }
                Err(Error::NoSuchBucket) => _ = rounds.buckets.remove(&bucket.id),
                Err(_) => known.set_silent(self.now_ms()),
            }
        }
        answering
    }

    /// Returns the names of some of the buckets that do not answer.
    pub(super) fn silent_buckets(&self, rounds: &Rounds) -> Vec<String> {
        let is_silent = |id| rounds.buckets.get(&id).is_some_and(|known| known.silent_since_ms.is_some());
        let silent = self.known_buckets().into_iter().filter(|(_, bucket)| is_silent(bucket.id));
        silent.map(|(name, _)| name).take(MAX_NAMED).collect()
    }

    /// Logs the failure of a step, unless it is the same as in the last round. Returns true if the step has
    /// succeeded.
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
    pub fn set_silent(&mut self, now_ms: u64) {
        self.silent_since_ms.get_or_insert(now_ms);
        self.is_filled = false;
    }
}

impl Rounds {
    /// Records that these buckets have been examined for garbage. A reservation ends with a sweep, which does
    /// not count as a change. So a bucket stays unclean until all reservations made before its last change
    /// have ended.
    fn set_clean(&mut self, examined: &[u32]) {
        let has_unlisted: BTreeSet<u32> = self.unlisted.keys().map(|(bucket, _)| *bucket).collect();
        for id in examined.iter().filter(|id| !has_unlisted.contains(id)) {
            if let Some(known) = self.buckets.get_mut(id) {
                known.is_clean = known.changes.is_some_and(|(_, since)| known.epoch >= since + FENCE_EPOCHS);
            }
        }
    }
}

impl Bucket {
    /// Returns the bucket's count of changes, if the cluster's level supports it, and its epoch.
    async fn changes(&mut self) -> Result<(Option<u64>, u32), Error> {
        if self.files.host.level() < 6 {
            return Ok((None, self.info().await?.epoch));
        }
        match self.query(Query::Changes).await? {
            Answer::Changes { changes, epoch } => Ok((Some(changes), epoch)),
            _ => Err(Error::Damaged),
        }
    }
}
