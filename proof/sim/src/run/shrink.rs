//! Shrinking: given a failed run, searches for a smaller one that fails in the same way.
//!
//! A run has no list of inputs from which parts could be removed: everything is drawn at random as the run
//! goes on, and removing one client changes the whole run. So delta debugging (Zeller and Hildebrandt, IEEE
//! TSE 2002) is not enough. Instead, simpler settings are tried, both with the original random choices and
//! with different ones. The settings are kept if one of these runs violates the same property. Of several
//! such runs the one with the fewest events is kept. The steps are:
//!
//! 1. a shorter fault phase, if the violation occurs only after the faults have ended;
//! 2. other random choices, for a shorter run;
//! 3. fewer nodes; then classes of faults switched off (first all at once, then several at a time, then one
//!    by one); then fewer watchers, clients and keys, no leases, and no compaction;
//! 4. steps 2 and 3 again: the shorter the runs, the more random choices can be tried;
//! 5. actions of the nemesis (the fault injector) left out: first all of them, then halves, quarters, and
//!    single actions. This is proper delta debugging, since each action has a source of randomness of its
//!    own.
//!
//! # Invariants
//!
//! 1. The result violates the same property and is no longer than the original run.
//! 2. The result is determined by [`Options`] alone, so a single command line reproduces it.
//! 3. The effort is limited by the total number of events in all runs and, on request, by time. If it is
//!    limited by events only, the result is deterministic, whatever the number of parallel jobs.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::run;
use crate::faults::Group;
use crate::faults::actions::ActionId;
use crate::settings::allowed::Allowed;
use crate::settings::knobs;
use crate::settings::options::Options;
use crate::story::event::{TraceEntry, TraceEvent};
use crate::verdict::report::{Failure, Report};

/// Limits on the work of shrinking, the search for a smaller run with the same failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort {
    /// The approximate limit on the total number of events in all runs.
    pub events: u64,
    pub time: Option<Duration>,
    /// The number of runs in parallel.
    pub jobs: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    pub nodes: usize,
    /// The number of fault classes that are enabled in the run.
    pub classes: usize,
    /// The number of actions of the nemesis (the fault injector).
    pub actions: usize,
    pub clients: usize,
    pub watchers: usize,
    pub keys: u64,
    /// The number of events until the violation.
    pub events: u64,
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Size { nodes, classes, actions, clients, watchers, keys, events } = self;
        write!(
            f,
            "{nodes} nodes, {classes} fault classes, {actions} actions of the nemesis, {clients} clients, "
        )?;
        write!(f, "{watchers} watchers, {keys} keys, {events} events")
    }
}

#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The failure of the smallest run found, with the options that reproduce it.
    pub failure: Failure,
    /// The size of the original run.
    pub before: Size,
    /// The size of the smallest run.
    pub after: Size,
    /// The number of runs that were tried.
    pub runs: u64,
}

/// Every simplification is tried with at least this many *rolls*. Rolls are runs that have the same settings
/// but different random choices.
const MIN_ROLLS: u64 = 12;

/// The budget of events for one simplification is the total budget divided by this number. A simplification
/// gets [`MIN_ROLLS`] runs even if they cost more than that.
const SHARES: u64 = 150;

/// The number of candidate runs that are tried as one batch, before their results are checked.
const BATCH: u64 = 4;

/// Searches for a smaller run that fails like this one. `progress` receives the number of runs so far and the
/// size of the smallest failing run. The field `actions` of that `Size` is not up to date until the search
/// ends.
pub fn shrink(failure: &Failure, effort: Effort, progress: &mut dyn FnMut(u64, &Size)) -> Shrunk {
    let began = Instant::now();
    let before = measure(failure);
    let mut search = Search {
        best: failure.clone(),
        size: before,
        original_events: before.events,
        runs: 1,
        spent: before.events,
        effort,
        until: effort.time.map(|time| began + time),
        progress,
    };
    search.end_faults_earlier();
    search.reroll(effort.events / 6);
    search.simplify();
    search.end_faults_earlier();
    search.reroll(effort.events / 4);
    search.simplify();
    search.remove_actions();
    let (runs, failure) = (search.runs, search.best);
    let after = measure(&failure);
    Shrunk { failure, before, after, runs }
}

fn measure(failure: &Failure) -> Size {
    let mut actions = 0;
    let mut count =
        |entry: &TraceEntry| actions += usize::from(matches!(entry.event, TraceEvent::Fault { .. }));
    let events = run(&failure.options, Some(&mut count)).stats.events;
    Size::of(&failure.options, actions, events)
}

impl Size {
    fn of(options: &Options, actions: usize, events: u64) -> Self {
        let swarm = options.swarm();
        Size {
            nodes: swarm.nodes,
            classes: Allowed::of(&swarm).count(),
            actions,
            clients: swarm.load.clients,
            watchers: swarm.load.watchers,
            keys: swarm.load.keys,
            events,
        }
    }
}

struct Search<'a> {
    best: Failure,
    size: Size,
    /// The number of events in the original run.
    original_events: u64,
    runs: u64,
    /// The total number of events in all runs so far.
    spent: u64,
    effort: Effort,
    until: Option<Instant>,
    progress: &'a mut dyn FnMut(u64, &Size),
}

impl Search<'_> {
    fn is_exhausted(&self) -> bool {
        self.spent >= self.effort.events || self.until.is_some_and(|until| Instant::now() >= until)
    }

    /// Runs the candidates, each for at most `max` events. Among those that violate the same property as the
    /// original run, the one with the fewest events becomes the best run. Returns false if no candidate
    /// violates that property.
    fn try_all(&mut self, mut candidates: Vec<Options>, max: u64) -> bool {
        if self.is_exhausted() {
            return false;
        }
        candidates.iter_mut().for_each(|options| options.plan.max_events = Some(max));
        let reports = run_all(&candidates, self.effort.jobs, self.until);
        self.runs += reports.len() as u64;
        self.spent += reports.iter().map(|report| report.stats.events).sum::<u64>();
        let same_property = |report: &Report| {
            let failure = report.failure.as_ref()?;
            (failure.property == self.best.property).then(|| (report.stats.events, failure.clone()))
        };
        let found = reports.iter().filter_map(same_property).min_by_key(|(events, _)| *events);
        let is_found = found.is_some();
        if let Some((events, failure)) = found {
            self.best = failure;
            self.best.options.plan.max_events = None;
            self.size = Size::of(&self.best.options, self.size.actions, events);
        }
        (self.progress)(self.runs, &self.size);
        is_found
    }

    /// Tries simpler settings, first with the current random choices and then with different ones. Returns
    /// true if one of these runs violates the same property. That run may have up to 50 % more events than
    /// the best one so far.
    fn try_settings(&mut self, options: Options) -> bool {
        let max = self.original_events.min(self.size.events * 3 / 2);
        let last = self.spent + self.effort.events / SHARES;
        let mut first = 0;
        // The budget is counted in events, so the shorter the runs, the more of them are tried.
        while first < MIN_ROLLS || self.spent < last {
            let candidates = (first..first + BATCH).map(|roll| {
                let mut rolled = options.clone();
                rolled.plan.roll += roll;
                rolled
            });
            if self.try_all(candidates.collect(), max) {
                return true;
            }
            if self.is_exhausted() {
                return false;
            }
            first += BATCH;
        }
        false
    }

    fn changed(&self, change: impl FnOnce(&mut Options)) -> Options {
        let mut options = self.best.options.clone();
        change(&mut options);
        options
    }

    /// Step 3 of shrinking: tries fewer nodes, fewer fault classes and a smaller load.
    fn simplify(&mut self) {
        loop {
            let before = self.best.options.clone();
            self.fewer_nodes();
            self.fewer_faults();
            for (name, values) in SIMPLER {
                self.lower(name, values);
            }
            let same_settings = {
                let mut after = self.best.options.clone();
                after.plan.roll = before.plan.roll;
                after == before
            };
            if same_settings || self.is_exhausted() {
                return;
            }
        }
    }

    fn fewer_nodes(&mut self) {
        let swarm = self.best.options.swarm();
        let sizes = if swarm.is_atomic() { 2..swarm.groups } else { 1..swarm.nodes };
        for nodes in sizes {
            let smaller = self.changed(|options| options.nodes = Some(nodes));
            if self.try_settings(smaller) {
                return;
            }
        }
    }

    fn fewer_faults(&mut self) {
        let had = Allowed::of(&self.best.options.swarm());
        let with =
            |search: &Self, faults: Allowed| search.changed(|options| options.plan.faults = Some(faults));
        if had.count() > 0 && self.try_settings(with(self, Allowed::none())) {
            return;
        }
        for group in Group::ALL {
            let had = Allowed::of(&self.best.options.swarm());
            let left = had.without_group(group);
            if left.count() < had.count() {
                self.try_settings(with(self, left));
            }
        }
        for class in Allowed::of(&self.best.options.swarm()).names().collect::<Vec<_>>() {
            let left = Allowed::of(&self.best.options.swarm()).without(class);
            self.try_settings(with(self, left));
        }
    }

    /// Tries these values in order for the numeric setting `name`, skipping those that are not below its
    /// current value. Keeps the first value with which the run still fails.
    fn lower(&mut self, name: &'static str, values: &[u64]) {
        let Some(knob) = knobs::named(name) else { return };
        let present = (knob.get)(&self.best.options.swarm());
        for value in values.iter().filter(|value| **value < present) {
            let mut lowered = self.best.options.clone();
            if lowered.plan.set_number(name, *value).is_ok() && self.try_settings(lowered) {
                return;
            }
        }
    }

    /// Step 1 of shrinking: shortens the phase in which faults are injected.
    fn end_faults_earlier(&mut self) {
        if self.best.at_us < self.best.options.swarm().chaos_us {
            return;
        }
        self.lower("chaos_us", &[200_000, 500_000, 1_000_000, 2_000_000, 4_000_000, 8_000_000]);
    }

    /// Step 2 of shrinking: tries runs with other random choices, until they have used up a budget of
    /// `events` events.
    fn reroll(&mut self, events: u64) {
        let last = self.spent + events;
        let mut next = self.best.options.plan.roll + 1;
        while self.spent < last && !self.is_exhausted() {
            let rolls = next..next + BATCH;
            let candidates = rolls.map(|roll| self.changed(|options| options.plan.roll = roll)).collect();
            // Accept only a run that is at least 10 % shorter.
            self.try_all(candidates, self.size.events * 9 / 10);
            next += BATCH;
        }
    }

    /// Step 5 of shrinking: leaves out actions of the nemesis (the fault injector).
    fn remove_actions(&mut self) {
        let mut actions: Vec<ActionId> = actions_of(&self.best.options).into_iter().collect();
        if actions.is_empty() {
            return;
        }
        // First enable exactly the actions that happened before the violation. The run stays the same, but
        // its options now list these actions.
        let same = self.with_actions(&actions);
        self.try_all(vec![same], self.size.events);
        let mut part = actions.len();
        while part > 0 && !self.is_exhausted() {
            let mut from = 0;
            while from < actions.len() {
                let upto = (from + part).min(actions.len());
                let left: Vec<ActionId> = [&actions[..from], &actions[upto..]].concat();
                let fewer = self.with_actions(&left);
                if self.try_all(vec![fewer], self.original_events.min(self.size.events * 3 / 2)) {
                    actions = left;
                } else {
                    from = upto;
                }
            }
            part /= 2;
        }
    }

    fn with_actions(&self, actions: &[ActionId]) -> Options {
        self.changed(|options| options.plan.actions = Some(actions.iter().copied().collect()))
    }
}

/// Settings that make a run simpler, with the values to try, the simplest first.
const SIMPLER: &[(&str, &[u64])] = &[
    ("load.watchers", &[0, 1, 2]),
    ("load.leases", &[0]),
    ("load.compact", &[0]),
    ("load.clients", &[0, 1, 2, 3, 4]),
    ("load.keys", &[1, 2, 3]),
    ("load.participants", &[2, 3]),
];

/// Returns the ids of the actions that the nemesis (the fault injector) takes in a run.
fn actions_of(options: &Options) -> BTreeSet<ActionId> {
    let mut actions = BTreeSet::new();
    let mut collect = |entry: &TraceEntry| {
        if let TraceEvent::Fault { id, .. } = entry.event {
            actions.insert(id);
        }
    };
    run(options, Some(&mut collect));
    actions
}

/// Runs the candidates and returns their reports in the same order. Starts no further run after `until`.
fn run_all(candidates: &[Options], jobs: usize, until: Option<Instant>) -> Vec<Report> {
    let next = AtomicUsize::new(0);
    let reports = Mutex::new(Vec::new());
    let work = || {
        while until.is_none_or(|until| Instant::now() < until) {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(options) = candidates.get(at) else { return };
            let report = run(options, None);
            reports.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).push((at, report));
        }
    };
    thread::scope(|scope| {
        for _ in 0..jobs.clamp(1, candidates.len().max(1)) {
            scope.spawn(work);
        }
    });
    let mut reports = reports.into_inner().unwrap_or_else(|poisoned| poisoned.into_inner());
    reports.sort_by_key(|(at, _)| *at);
    reports.into_iter().map(|(_, report)| report).collect()
}
