//! Brings the shards of one cache to the state that the directory asks for.
//!
//! Each round surveys shards, assigns them the slots of the map, and then carries out one migration.
//!
//! A *full* survey asks all shards. The number of migrations grows with the number of shards, so in a large
//! cache most surveys ask only the next source and target. Such a survey never changes which slots a shard
//! has: any difference from the map, and any failure, leads to a full one.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use quorate_commands::shard_steps::{ShardReply, ShardStatus, ShardStep};
use quorate_kv::{MigrationStep, ShardMap, SlotMigration};
use quorate_table::{Ownership, SlotSet};

use crate::Outcome;
use crate::claims::{assignment, migrating_version, repair};

/// The pause between rounds that find nothing to do. Only a recovery changes a shard by itself.
const IDLE_MS: u64 = 5_000;

/// The pause after a failure doubles between these bounds.
const MIN_RETRY_MS: u64 = 25;
const MAX_RETRY_MS: u64 = 5_000;

/// After this many failures in a row, resharding counts as stalled.
const STALL_FAILURES: u32 = 3;

/// After this many rounds, a shard that is still busy counts as failing.
const MAX_BUSY_ROUNDS: u32 = 400;

const REMEDY: &str = "raise the cache's --memory, or delete keys";

#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// The most slots of one migration. Each migration searches all keys of its source twice, and a failure
    /// repeats it from its beginning.
    pub slots: u16,
    pub piece_bytes: u32,
    /// A full survey lasts for one migration per this many shards, so its cost per migration is constant.
    pub shards_per_migration: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Sizes { slots: 1_024, piece_bytes: 256 << 10, shards_per_migration: 8 }
    }
}

/// What the host must do before it calls [`Resharder::advance`] again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Ask(u32, ShardStep),
    /// Commit this step in the directory. The outcome is [`ShardReply::Done`] if it was accepted.
    Change(MigrationStep),
    /// Wait for so many milliseconds, or until the map changes.
    Wait(u64),
}

/// A bug for the simulator to find.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    AbortUnfenced,
    RouteUnconfirmed,
    ClaimsIgnored,
}

#[derive(Debug)]
struct Survey {
    map: ShardMap,
    plan: Option<SlotMigration>,
    shards: Vec<u32>,
    asked: usize,
    statuses: Vec<(u32, ShardStatus)>,
    failure: Option<String>,
}

impl Survey {
    fn is_full(&self) -> bool {
        self.shards.len() == self.map.shards.len()
    }

    /// Returns true if all shards have answered, and an assignment would at most raise their versions.
    fn is_as_mapped(&self) -> bool {
        self.failure.is_none()
            && self.statuses.iter().all(|(shard, ShardStatus { ownership, .. })| {
                let wanted = assignment(&self.map, *shard);
                (1..=wanted.version).contains(&ownership.version)
                    && *ownership == Ownership { version: ownership.version, ..wanted }
            })
    }
}

/// The maps for which the last full survey lasts.
#[derive(Debug)]
struct Coverage {
    shards: Vec<u32>,
    generations: Range<u64>,
}

impl Coverage {
    fn of(map: &ShardMap, sizes: Sizes) -> Coverage {
        let end = map.generation + (map.shards.len() / sizes.shards_per_migration.max(1)) as u64;
        Coverage { shards: map.shards.clone(), generations: map.generation..end }
    }

    fn has(&self, map: &ShardMap) -> bool {
        self.shards == map.shards && self.generations.contains(&map.generation)
    }
}

/// The action whose outcome is awaited.
#[derive(Debug, Default)]
enum State {
    #[default]
    Waiting,
    Surveying(Survey),
    /// The last of these shards is being assigned its slots.
    Assigning(Survey, Vec<u32>),
    /// The map is being repaired, or the resharding finished.
    Changing,
    Migrating(SlotMigration, Phase),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Begin,
    Import,
    Export,
    Pull,
    Push,
    Own,
    Fence,
    Route,
    End,
    Release,
}

#[derive(Debug, Default)]
pub struct Resharder {
    sizes: Sizes,
    state: State,
    coverage: Option<Coverage>,
    failures: u32,
    busy_rounds: u32,
    last_failure: String,
    bug: Option<Bug>,
}

/// Words a failure of a shard, which users know by its position.
fn blame(map: &ShardMap, shard: u32, outcome: Outcome) -> String {
    let number = map.shards.iter().take_while(|other| **other != shard).count() + 1;
    format!("shard {number}: {}", outcome.err().as_deref().unwrap_or("its reply is unexpected"))
}

fn assign(map: &ShardMap, shard: u32) -> Action {
    let Ownership { version, served, .. } = assignment(map, shard);
    Action::Ask(shard, ShardStep::Assign { version, slots: served })
}

impl Resharder {
    pub fn new(sizes: Sizes) -> Self {
        Resharder { sizes, ..Resharder::default() }
    }

    #[doc(hidden)]
    pub fn plant(&mut self, bug: Bug) {
        self.bug = Some(bug);
    }

    pub fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Returns why there is no progress, or an empty text.
    pub fn stall(&self) -> &str {
        if self.failures >= STALL_FAILURES { &self.last_failure } else { "" }
    }

    /// Takes the outcome of the last action, which is ignored at the start and after a wait. `map` is the
    /// newest that the host knows, and may be stale.
    pub fn advance(&mut self, map: &ShardMap, outcome: Outcome) -> Action {
        match (core::mem::take(&mut self.state), outcome) {
            (State::Waiting, _) => self.begin_round(map),
            (State::Surveying(mut survey), outcome) => {
                let shard = survey.shards[survey.asked];
                survey.asked += 1;
                match outcome {
                    Ok(ShardReply::Status(status)) => survey.statuses.push((shard, status)),
                    other => survey.failure = Some(blame(map, shard, other)),
                }
                self.survey(survey)
            }
            (State::Assigning(survey, mut shards), outcome) => match (shards.pop(), outcome) {
                (Some(shard), error @ Err(_)) => self.fail(blame(map, shard, error)),
                _ => self.assign_all(survey, shards),
            },
            (State::Changing, Ok(_)) => Action::Wait(0),
            (State::Changing | State::Migrating(_, Phase::Begin | Phase::Route | Phase::End), Err(why)) => {
                self.fail(format!("the directory: {why}"))
            }
            (State::Migrating(migration, phase), outcome) => self.migrate(map, migration, phase, outcome),
        }
    }

    fn note_failure(&mut self, why: String) {
        self.failures = self.failures.saturating_add(1);
        self.last_failure = why;
        self.coverage = None;
    }

    fn fail(&mut self, why: String) -> Action {
        self.note_failure(why);
        self.back_off()
    }

    fn await_shard(&mut self, map: &ShardMap, shard: u32) -> Action {
        if self.busy_rounds < MAX_BUSY_ROUNDS {
            self.busy_rounds += 1;
            return Action::Wait(MIN_RETRY_MS);
        }
        self.fail(blame(map, shard, Err("it still deletes keys, or lacks the cache's settings".into())))
    }

    fn note_progress(&mut self) {
        self.failures = 0;
        self.busy_rounds = 0;
    }

    fn back_off(&self) -> Action {
        Action::Wait((MIN_RETRY_MS * ((1 << self.failures.min(16)) - 1)).min(MAX_RETRY_MS))
    }

    fn begin_round(&mut self, map: &ShardMap) -> Action {
        if let Some(migration) = map.migration {
            self.coverage = None;
            return self.enter(migration, Phase::Fence, self.fence(migration));
        }
        let plan = map.next_migration(self.sizes.slots);
        let shards = match (plan, &self.coverage) {
            (Some(plan), Some(coverage)) if coverage.has(map) => alloc::vec![plan.source, plan.target],
            _ => map.shards.clone(),
        };
        self.survey(Survey { map: map.clone(), plan, shards, asked: 0, statuses: Vec::new(), failure: None })
    }

    fn survey(&mut self, survey: Survey) -> Action {
        let Survey { map, statuses, .. } = &survey;
        if let Some(&shard) = survey.shards.get(survey.asked) {
            let slots = survey.plan.map(|plan| SlotSet::of(plan.slots.slots())).unwrap_or_default();
            self.state = State::Surveying(survey);
            return Action::Ask(shard, ShardStep::Survey(slots));
        }
        if survey.is_full() {
            self.coverage = None;
        } else if !survey.is_as_mapped() {
            self.coverage = None;
            return self.begin_round(map);
        }
        let is_complete = survey.failure.is_none();
        if let Some(step) =
            repair(map, statuses).filter(|_| is_complete && self.bug != Some(Bug::ClaimsIgnored))
        {
            self.state = State::Changing;
            return Action::Change(step);
        }
        // Shards lose slots before others gain them. While one is silent, only the last migration is settled.
        let mut shards = Vec::new();
        for (shard, ShardStatus { ownership, .. }) in statuses {
            let wanted = assignment(map, *shard);
            let dropped = ownership.frozen.difference(&wanted.served);
            let is_settled = ownership.version == migrating_version(map.generation)
                && statuses.iter().any(|(_, other)| dropped.is_subset(&other.ownership.served));
            if *ownership != wanted && (is_complete || is_settled) {
                shards.insert(
                    if ownership.served.is_subset(&wanted.served) { 0 } else { shards.len() },
                    *shard,
                );
            }
        }
        self.assign_all(survey, shards)
    }

    fn assign_all(&mut self, survey: Survey, shards: Vec<u32>) -> Action {
        if let Some(&shard) = shards.last() {
            let action = assign(&survey.map, shard);
            self.state = State::Assigning(survey, shards);
            return action;
        }
        let is_full = survey.is_full();
        let Survey { map, plan, statuses, failure, .. } = survey;
        if let Some(why) = failure {
            return self.fail(why);
        }
        if is_full && plan.is_some() {
            self.coverage = Some(Coverage::of(&map, self.sizes));
        }
        match plan {
            Some(migration) => self.begin_migration(&map, migration, &statuses),
            None if map.is_resharding() => self.finish(&map, &statuses),
            None => {
                self.note_progress();
                Action::Wait(IDLE_MS)
            }
        }
    }

    /// The shards' memory may shrink at the end, so they must have deleted what they gave away, and fit.
    fn finish(&mut self, map: &ShardMap, statuses: &[(u32, ShardStatus)]) -> Action {
        let share = map.share_bytes();
        let used_bytes: u64 = statuses.iter().map(|(_, status)| status.used_bytes).sum();
        // A cache that is nearly full evicts in any case, and its shards fill whatever share they have.
        let is_full = used_bytes >= map.memory_bytes / 10 * 9;
        for (shard, status) in statuses {
            if status.is_busy || status.ownership != assignment(map, *shard) {
                return self.await_shard(map, *shard);
            }
            let may_evict = status.can_evict && (is_full || status.used_bytes <= share + share / 10);
            if status.used_bytes > share && !may_evict {
                let why = format!("it holds {} bytes, but is to have {share}; {REMEDY}", status.used_bytes);
                return self.fail(blame(map, *shard, Err(why)));
            }
        }
        self.state = State::Changing;
        Action::Change(MigrationStep::Finish { generation: map.generation })
    }

    fn begin_migration(
        &mut self,
        map: &ShardMap,
        plan: SlotMigration,
        statuses: &[(u32, ShardStatus)],
    ) -> Action {
        let status =
            |shard| statuses.iter().find(|it| it.0 == shard).map(|it| it.1.clone()).unwrap_or_default();
        let [source, target] = [plan.source, plan.target].map(status);
        if source.is_loading || target.is_loading {
            self.fail("an import or a restore of the cache is unfinished".into())
        } else if source.is_busy || target.is_busy {
            self.await_shard(map, if source.is_busy { plan.source } else { plan.target })
        } else if source.bytes > target.room_bytes {
            let why = format!(
                "it has room for {} bytes, but the slots {} take {}; {REMEDY}",
                target.room_bytes, plan.slots, source.bytes
            );
            self.fail(blame(map, plan.target, Err(why)))
        } else {
            self.enter(plan, Phase::Begin, Action::Change(MigrationStep::Begin(plan)))
        }
    }

    fn enter(&mut self, migration: SlotMigration, phase: Phase, action: Action) -> Action {
        self.state = State::Migrating(migration, phase);
        action
    }

    fn fence(&self, migration: SlotMigration) -> Action {
        let step = match self.bug {
            Some(Bug::AbortUnfenced) => ShardStep::Survey(SlotSet::default()),
            _ => ShardStep::Fence { version: migrating_version(migration.generation) },
        };
        Action::Ask(migration.target, step)
    }

    fn migrate(
        &mut self,
        map: &ShardMap,
        migration: SlotMigration,
        phase: Phase,
        outcome: Outcome,
    ) -> Action {
        let SlotMigration { generation, source, target, .. } = migration;
        let version = migrating_version(generation);
        let slots = SlotSet::of(migration.slots.slots());
        let piece_bytes = self.sizes.piece_bytes;
        let route = (Phase::Route, Action::Change(MigrationStep::Route { generation }));
        let end = (Phase::End, Action::Change(MigrationStep::End { generation }));
        let (next, action) = match (phase, outcome) {
            (Phase::Begin, _) => {
                (Phase::Import, Action::Ask(target, ShardStep::BeginImport { version, slots }))
            }
            (Phase::Import, Ok(_)) => {
                (Phase::Export, Action::Ask(source, ShardStep::BeginExport { version, slots, piece_bytes }))
            }
            (Phase::Export | Phase::Push, Ok(_)) => {
                (Phase::Pull, Action::Ask(source, ShardStep::Pull { version }))
            }
            (Phase::Pull, Ok(ShardReply::Piece(piece))) => {
                let next = if piece.is_last { Phase::Own } else { Phase::Push };
                (next, Action::Ask(target, ShardStep::Push { version, piece }))
            }
            (Phase::Own, outcome) if outcome.is_ok() || self.bug == Some(Bug::RouteUnconfirmed) => route,
            (Phase::Fence, Ok(ShardReply::Status(status))) if slots.is_subset(&status.ownership.served) => {
                route
            }
            // If a recovery has taken the slots from the target, the next survey finds them at the source.
            (Phase::Fence, Ok(ShardReply::Status(_))) if migration.is_routed => {
                self.state = State::Changing;
                return end.1;
            }
            (Phase::Fence, Ok(ShardReply::Status(_))) => end,
            (Phase::Fence, other) => return self.fail(blame(map, target, other)),
            (Phase::Route, _) => {
                self.note_progress();
                end
            }
            (Phase::End, _) if map.generation == generation && map.migration.is_none() => {
                (Phase::Release, assign(map, source))
            }
            (Phase::Release, Ok(_)) => return self.back_off(),
            (Phase::End | Phase::Release, _) => {
                self.coverage = None;
                return Action::Wait(MIN_RETRY_MS);
            }
            (_, other) => {
                let shard = if matches!(phase, Phase::Export | Phase::Pull) { source } else { target };
                self.note_failure(blame(map, shard, other));
                (Phase::Fence, self.fence(migration))
            }
        };
        self.enter(migration, next, action)
    }
}
