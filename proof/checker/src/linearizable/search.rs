//! Places *ambiguous* writes, whose outcome the client never learned, between the answered operations.
//!
//! The search is depth-first. At each gap between answered operations, it first tries to go on with the next
//! answered operation. If that fails, it tries to insert one more ambiguous write before that operation.
//! Three kinds of pruning keep the search short without losing a solution:
//!
//! - *Look-ahead.* The next response that returns the key shows its creation revision, modification revision
//!   and version. A state of the key is dropped if it cannot reach these values ([`doomed`]).
//! - *No useless insertions* ([`Search::useful`]). A put is inserted only to raise the version towards the
//!   next returned version, to create a key that the next answer needs, or to write the next returned value.
//!   A delete is never inserted directly after an inserted put.
//! - *Reserved values.* A read may return a value whose modification revision belongs to no answered write.
//!   Each such revision needs an ambiguous write of that value. If these revisions need all ambiguous writes
//!   of the value, those writes are not tried anywhere else.
//!
//! The search runs twice. The first search goes section by section, where a section ends with a response that
//! returns the key's record. Such a response fixes the register's state exactly, so each section must have an
//! explanation by itself, with all ambiguous writes available. Nearly every violation is found here, early
//! and close to its cause. The second search covers the whole history, where no write may be used twice.
//!
//! When the search fails, it remembers its position in the history, the register's state there, and the
//! ambiguous writes used so far. A later visit to the same position and state fails too if it has used at
//! least those writes.

use super::PROPERTY;
use super::model::{Action, OPEN, Shown, State, UNSEEN};
use super::order::{Order, Step};
use crate::Violation;
use crate::history::{Call, Operation};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Write as _;

/// The maximum number of search steps for one key. After that the check reports "undecided".
const STEPS_MAX: u64 = 2_000_000;
/// How many preceding operations a report shows as context for an operation that cannot be explained.
const CONTEXT_SHOWN: usize = 8;

/// A set of *ambiguous* (unanswered) writes that have the same effect, and so are interchangeable.
struct Class {
    action: Action,
    invoked: Vec<u64>,
    /// True if the search may insert these writes in any gap between answered operations. False if they are
    /// reserved: every unanswered write of their value is needed to explain a read of that value.
    free: bool,
}

/// One node on the search path: the index of the next answered operation, and the key's state before that
/// operation.
struct Frame {
    at: usize,
    state: State,
    inserted: Option<usize>,
    /// The next alternative to try. 0 takes the answered operation; `c + 1` inserts a write of the c-th
    /// candidate class.
    choice: usize,
}

/// The number of writes of each `Class` that had been used when the search reached a dead end. Unused classes
/// are left out.
type Used = Vec<(usize, u32)>;

pub(super) struct Search<'a> {
    order: &'a Order<'a>,
    ambiguous: &'a [&'a Operation],
    classes: Vec<Class>,
    /// The indices of the `classes` whose writes are tried in every gap between answered operations.
    free: Vec<usize>,
    /// The indices of the classes that are not in `free`, keyed by the value that they write. Their writes
    /// are tried only where a response returns that value.
    reserved: BTreeMap<usize, Vec<usize>>,
    used: Vec<u32>,
    stack: Vec<Frame>,
    failed: BTreeMap<(usize, State), Vec<Used>>,
    furthest: (usize, State),
}

impl<'a> Search<'a> {
    pub fn new(order: &'a Order<'a>, ambiguous: &'a [&'a Operation]) -> Self {
        let classes = classes(order, ambiguous);
        let used = vec![0; classes.len()];
        let (mut free, mut reserved) = (Vec::new(), BTreeMap::<usize, Vec<usize>>::new());
        for (at, class) in classes.iter().enumerate() {
            match class.action {
                Action::Put { value } | Action::Swap { value, .. } if !class.free => {
                    reserved.entry(value).or_default().push(at);
                }
                _ => free.push(at),
            }
        }
        let furthest = (0, State::EMPTY);
        Self {
            order,
            ambiguous,
            classes,
            free,
            reserved,
            used,
            stack: Vec::new(),
            failed: BTreeMap::new(),
            furthest,
        }
    }

    /// Finds a position in the history for each unanswered write, such that every response is explained. If
    /// that is impossible, reports the first response that cannot be explained.
    pub fn run(mut self) -> Result<(), Violation> {
        self.enough_writers()?;
        let steps = &self.order.steps;
        let (mut from, mut state) = (0, State::EMPTY);
        for (at, step) in steps.iter().enumerate().filter(|(_, step)| !step.action.writes()) {
            self.explore(from, state, at + 1)?;
            (from, state) = (at + 1, State::shown(step.action, step.revision));
        }
        self.explore(from, state, steps.len())?;
        self.explore(0, State::EMPTY, steps.len())
    }

    /// Checks that no value was read with more modification revisions than there are writes of that value.
    /// The search would find the same violation, but this check gives a clearer report for a write that was
    /// applied twice.
    fn enough_writers(&self) -> Result<(), Violation> {
        for (value, revisions) in unexplained(self.order) {
            let writes = |action: &Action| match action {
                Action::Put { value: written } | Action::Swap { value: written, .. } => *written == value,
                _ => false,
            };
            let of_it = self.classes.iter().filter(|class| writes(&class.action));
            let writers: usize = of_it.map(|class| class.invoked.len()).sum();
            if revisions.len() <= writers {
                continue;
            }
            let mut text = format!("{writers} unanswered writes of a value cannot explain these answers:");
            for revision in &revisions {
                let shows = |step: &&Step<'_>| match step.action {
                    Action::Shows(shown) => shown.value == value && shown.modified == *revision,
                    _ => false,
                };
                if let Some(step) = self.order.steps.iter().find(shows) {
                    let _ = write!(text, "\n  {}", step.operation);
                }
            }
            return Err(Violation::new(PROPERTY, text));
        }
        Ok(())
    }

    /// Searches for a way to insert unanswered writes among the answered operations `from..to`, so that these
    /// give their recorded answers. The key starts in `state`.
    fn explore(&mut self, from: usize, state: State, to: usize) -> Result<(), Violation> {
        self.used.fill(0);
        self.failed.clear();
        self.stack.clear();
        self.stack.push(Frame { at: from, state, inserted: None, choice: 0 });
        self.furthest = (from, state);
        for _ in 0..STEPS_MAX {
            let Some(frame) = self.stack.last_mut() else {
                return Err(Violation::new(PROPERTY, self.explain("no order explains")));
            };
            let (at, state, choice) = (frame.at, frame.state, frame.choice);
            frame.choice += 1;
            if at == to {
                return Ok(());
            }
            let Some(step) = self.order.steps.get(at) else { return Ok(()) };
            if choice == 0 {
                if let Some(next) = state.answered(step.action, step.revision) {
                    self.push(at + 1, next, None);
                }
            } else if let Some(class) = self.class_to_try(at, choice - 1) {
                if let Some(next) = self.insert(at, step, state, class) {
                    self.push(at, next, Some(class));
                }
            } else {
                self.backtrack();
            }
        }
        Err(Violation::new(PROPERTY, self.explain("undecided within the bound of the search:")))
    }

    fn class_to_try(&self, at: usize, nth: usize) -> Option<usize> {
        if let Some(class) = self.free.get(nth) {
            return Some(*class);
        }
        let step = self.order.steps.get(at)?;
        let Action::Shows(shown) = step.action else { return None };
        self.reserved.get(&shown.value)?.get(nth - self.free.len()).copied()
    }

    fn push(&mut self, at: usize, state: State, inserted: Option<usize>) {
        if at > self.furthest.0 {
            self.furthest = (at, state);
        }
        if doomed(&state, self.shown_next(at)) {
            return;
        }
        if let Some(class) = inserted {
            self.used[class] += 1;
        }
        let enough = |used: &Used| used.iter().all(|(class, count)| *count <= self.used[*class]);
        if self.failed.get(&(at, state)).is_some_and(|failed| failed.iter().any(enough)) {
            if let Some(class) = inserted {
                self.used[class] -= 1;
            }
            return;
        }
        self.stack.push(Frame { at, state, inserted, choice: 0 });
    }

    fn backtrack(&mut self) {
        let Some(frame) = self.stack.pop() else { return };
        let used = self.used.iter().enumerate().filter(|(_, count)| **count > 0);
        let used: Used = used.map(|(class, count)| (class, *count)).collect();
        self.failed.entry((frame.at, frame.state)).or_default().push(used);
        if let Some(class) = frame.inserted {
            self.used[class] -= 1;
        }
    }

    /// Returns the state that results if an unanswered write of `class` takes effect just before `step`.
    /// Returns `None` if that is impossible, or cannot help to explain a response.
    fn insert(&self, at: usize, step: &Step<'_>, state: State, class: usize) -> Option<State> {
        let Class { action, invoked, free } = &self.classes[class];
        let open = invoked.partition_point(|invoked| *invoked <= step.deadline);
        if self.used[class] as usize >= open || !self.useful(at, step, &state, *action, *free) {
            return None;
        }
        let next = state.took_effect(*action)?;
        let room =
            if step.action.writes() { next.floor < step.revision } else { next.floor <= step.revision };
        room.then_some(next)
    }

    fn useful(&self, at: usize, step: &Step<'_>, state: &State, action: Action, free: bool) -> bool {
        let target = self.shown_next(at);
        let written_open = state.live.is_some_and(|live| live.modified.hi == OPEN);
        let value = match action {
            Action::Put { value } | Action::Swap { value, .. } => value,
            _ => return !written_open,
        };
        let wanted = target.is_some_and(|shown| match state.live {
            Some(live) => live.create.contains(shown.create) && live.version < shown.version,
            None => shown.create > state.floor,
        });
        let needed = match step.action {
            Action::Delete => state.live.is_none(),
            Action::Swap { expect, .. } => expect > state.floor && !written_open,
            _ => false,
        };
        let is_shown = wanted && step.next_shown == at && target.is_some_and(|shown| shown.value == value);
        is_shown || (free && (wanted || needed))
    }

    /// Returns the key's state that the next read shows, searching from the answered operation `at` on.
    /// Returns `None` if that read finds no key, or if there is no further read.
    fn shown_next(&self, at: usize) -> Option<Shown> {
        let next = self.order.steps.get(at)?.next_shown;
        match self.order.steps.get(next)?.action {
            Action::Shows(shown) => Some(shown),
            _ => None,
        }
    }

    fn explain(&self, verdict: &str) -> String {
        let steps = &self.order.steps;
        let (at, state) = self.furthest;
        let shown = steps.get(at).map_or(at, |step| step.next_shown);
        let culprit = if shown < steps.len() { shown } else { at };
        let mut text = String::new();
        let Some(step) = steps.get(culprit) else { return verdict.into() };
        let _ = write!(text, "{verdict}\n  {}", step.operation);
        let from = at.saturating_sub(CONTEXT_SHOWN);
        let _ = write!(text, "\nafter, in the order of their revisions");
        if from > 0 {
            let _ = write!(text, " ({from} earlier ones left out)");
        }
        for step in steps.iter().take(culprit).skip(from) {
            let _ = write!(text, "\n  {}", step.operation);
        }
        let open = self.ambiguous.iter().filter(|operation| operation.invoked <= step.deadline);
        let open: Vec<_> =
            open.filter(|operation| operation.call.key() == step.operation.call.key()).collect();
        let _ = write!(text, "\nand {} unanswered writes that may have taken effect", open.len());
        for operation in open.iter().rev().take(CONTEXT_SHOWN) {
            let _ = write!(text, "\n  {operation}");
        }
        let _ = write!(text, "\n(the key after {at} answered operations: {})", describe(&state));
        text
    }
}

/// Returns true if `state` can no longer lead to `target`, the next state of the key that a response returns.
fn doomed(state: &State, target: Option<Shown>) -> bool {
    let Some(shown) = target else { return false };
    let Some(live) = state.live else { return state.floor >= shown.create };
    let same_generation = live.create.lo == shown.create && live.create.hi == shown.create;
    live.create.lo > shown.create
        || live.modified.lo > shown.modified
        || (same_generation && live.version > shown.version)
        // Too few revisions are left to reach `shown.version`, since each put needs one of its own.
        || (same_generation && shown.version - live.version > shown.modified.saturating_sub(state.floor))
        || (state.floor >= shown.modified && live.modified.hi < shown.modified)
}

fn classes(order: &Order<'_>, ambiguous: &[&Operation]) -> Vec<Class> {
    let mut invoked: BTreeMap<Action, Vec<u64>> = BTreeMap::new();
    let mut writers: BTreeMap<usize, usize> = BTreeMap::new();
    for operation in ambiguous {
        let action = match &operation.call {
            Call::Get { .. } => continue,
            Call::Delete { .. } => Action::Delete,
            Call::Put { value, .. } => Action::Put { value: order.number(value) },
            Call::Cas { expect, value, .. } => Action::Swap { expect: *expect, value: order.number(value) },
        };
        if let Action::Put { value } | Action::Swap { value, .. } = action {
            *writers.entry(value).or_default() += 1;
        }
        invoked.entry(action).or_default().push(operation.invoked);
    }
    let unexplained = unexplained(order);
    let class = |(action, mut invoked): (Action, Vec<u64>)| {
        invoked.sort_unstable();
        let free = match action {
            Action::Put { value: UNSEEN } | Action::Swap { value: UNSEEN, .. } => true,
            Action::Put { value } | Action::Swap { value, .. } => {
                writers.get(&value).copied().unwrap_or(0) > unexplained.get(&value).map_or(0, BTreeSet::len)
            }
            _ => true,
        };
        Class { action, invoked, free }
    };
    invoked.into_iter().map(class).collect()
}

/// Returns, for each value that was read, the revisions that only an unanswered write can explain. These are
/// the `mod_revision`s with which the value was read, except those of answered writes.
fn unexplained(order: &Order<'_>) -> BTreeMap<usize, BTreeSet<u64>> {
    let answered: BTreeSet<u64> =
        order.steps.iter().filter(|step| step.action.writes()).map(|step| step.revision).collect();
    let mut unexplained: BTreeMap<usize, BTreeSet<u64>> = BTreeMap::new();
    for step in &order.steps {
        if let Action::Shows(shown) = step.action
            && !answered.contains(&shown.modified)
        {
            unexplained.entry(shown.value).or_default().insert(shown.modified);
        }
    }
    unexplained
}

fn describe(state: &State) -> String {
    let span = |span: super::model::Span| match span.hi {
        OPEN => format!("{} or later", span.lo),
        hi if hi == span.lo => format!("{hi}"),
        hi => format!("{} to {hi}", span.lo),
    };
    match state.live {
        None => format!("absent, store at revision {} or later", state.floor),
        Some(live) => format!(
            "create {}, mod {}, version {}, store at revision {} or later",
            span(live.create),
            span(live.modified),
            live.version,
            state.floor
        ),
    }
}
