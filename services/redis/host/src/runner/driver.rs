//! Gives a [`Cache`] its inputs and limits, and carries out its outputs.
//!
//! A panic in a cache costs only its table and its connections. Nothing that it has half done is proposed, so
//! a new cache can be loaded from the journal.

mod succession;

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use quorate_cache::{Address, Cache, Clock, Event, Input, Limits, Mark, Output, Request};
use quorate_commands::{Answer, LocalCall};
use quorate_kv::levels;
use quorate_node::replica::apply::KindHost;
use quorate_protocol::NodeId;
use tokio::task::{AbortHandle, spawn_blocking};

use super::Runner;
use crate::environment::MemberEnvironment;
use crate::journal::JournalHost;
use crate::link::Message;
use crate::route::{Mail, Route, Target};
use crate::shared::{Shared, secret_number};
use crate::time::monotonic_ms;
use succession::Succession;

/// The most that all caches of a member have proposed and uncommitted. It bounds how long they delay other
/// groups in the log. One cache gets at most half of it, and at least `MIN_WINDOW_BYTES`.
const MAX_PROPOSED_BYTES: usize = 4 << 20;
const MIN_WINDOW_BYTES: usize = 16 << 10;

/// How long the cache's task loads the table at a stretch, before it handles other inputs.
const LOADING_TURN_MS: u64 = 10;

/// A replica that has resigned serves again if it still leads the group after this time.
const RESIGNATION_MS: u64 = 1_000;

thread_local! {
    static IS_RUNNING_CACHE: Cell<bool> = const { Cell::new(false) };
}

/// Returns true if this thread runs a cache, so that a panic will be caught.
pub fn is_running_cache() -> bool {
    IS_RUNNING_CACHE.get() || std::thread::current().name() == Some(quorate_scripts::COMPILER_THREAD)
}

#[derive(Clone, Copy)]
pub enum Next {
    LongTurn,
    /// Wait for an input, or until `until_ms`. `is_following` means that no client waits for this replica.
    Wait {
        until_ms: Option<u64>,
        is_following: bool,
    },
}

pub struct Driver {
    cache: Box<Cache>,
    shared: Arc<Shared>,
    route: Arc<Route>,
    journal: Arc<JournalHost>,
    runner: Weak<Runner>,
    outputs: Vec<Output>,
    /// The round in which the cache believes that it leads.
    round: Option<u64>,
    /// The offset of the journal that the cache wants to read.
    reading: Option<u64>,
    confirmation: Option<AbortHandle>,
    /// The time by which the cache's task is certain to run again.
    turn_ms: u64,
    /// This cache's part of [`Shared::proposed_bytes`].
    proposed_bytes: usize,
    is_damaged: bool,
    /// While this is false, the cache's first read of the journal stays unanswered, so it replays nothing.
    wants_table: bool,
    is_table_reported: bool,
    succession: Succession,
    /// The last round in which the cache has resigned, and the time at which it serves again if it still
    /// leads.
    resigned: Option<u64>,
    resume_ms: Option<u64>,
}

fn new_cache(shared: &Arc<Shared>, route: &Route, journal: &JournalHost) -> Box<Cache> {
    let environment = MemberEnvironment {
        shared: Arc::downgrade(shared),
        group: route.group,
        inbox: Arc::clone(&journal.inbox),
        flushes: Default::default(),
    };
    Box::new(Cache::new(Limits::default(), Box::new(environment), std::array::from_fn(|_| secret_number())))
}

impl Driver {
    pub fn new(
        shared: &Arc<Shared>,
        route: &Arc<Route>,
        journal: &Arc<JournalHost>,
        runner: &Weak<Runner>,
    ) -> Self {
        Driver {
            cache: new_cache(shared, route, journal),
            shared: Arc::clone(shared),
            route: Arc::clone(route),
            journal: Arc::clone(journal),
            runner: Weak::clone(runner),
            outputs: Vec::new(),
            round: None,
            reading: None,
            confirmation: None,
            turn_ms: 0,
            proposed_bytes: 0,
            is_damaged: false,
            wants_table: !route.is_witness(shared.cluster.member()),
            is_table_reported: false,
            succession: Succession::default(),
            resigned: None,
            resume_ms: None,
        }
    }

    /// Executes a call, and wakes the cache's task if the call has left work for it.
    pub fn call(&mut self, address: Address, request: Request) {
        let position = self.cache.engine().table().position();
        self.step(Input::Request(address, request));
        if self.turn_ms != 0
            && (self.cache.engine().table().position() != position
                || self.has_long_work()
                || self.cache.wake_ms().is_some_and(|wake_ms| wake_ms < self.turn_ms))
        {
            self.turn_ms = 0;
            self.journal.inbox.due.notify_one();
        }
    }

    pub fn read_locally(&mut self, call: LocalCall) -> Option<Answer> {
        let mut answer = None;
        if !self.is_damaged && !self.journal.replica().is_withdrawn() {
            self.run(|cache, clock, out| answer = cache.read_locally(call, clock, out));
        }
        // After a panic, the table must be loaded again.
        if self.has_long_work() {
            self.journal.inbox.due.notify_one();
        }
        answer
    }

    pub fn turn(&mut self, may_take_long: bool) -> Next {
        let Some(inputs) = self.journal.inbox.take(may_take_long) else { return Next::LongTurn };
        inputs.into_iter().for_each(|input| self.step(input));
        self.resign_if_leaving();
        if may_take_long && self.wants_table {
            self.load();
        }
        self.run(Cache::flush);
        if may_take_long && self.cache.has_slow_call() {
            self.run(Cache::run_slow_call);
            self.run(Cache::flush);
        }
        if self.cache.is_serving() {
            self.route.unmet_settings.lock().clone_from(&self.cache.engine().settings().unmet);
            self.cache.engine().stall().clone_into(&mut self.route.stall.lock());
        }
        let uncommitted_bytes = self.cache.uncommitted_bytes();
        self.set_proposed(self.round.map_or(0, |_| uncommitted_bytes.min(MAX_PROPOSED_BYTES / 2)));
        let has_spare_table = self.manage_table(may_take_long);
        let until_ms =
            self.cache.wake_ms().into_iter().chain(self.succession.due_ms).chain(self.resume_ms).min();
        self.turn_ms = until_ms.unwrap_or(u64::MAX);
        match has_spare_table || self.has_long_work() {
            true => Next::LongTurn,
            false => Next::Wait { until_ms, is_following: self.round.is_none() && uncommitted_bytes == 0 },
        }
    }

    pub fn cache(&self) -> &Cache {
        &self.cache
    }

    pub fn is_settled(&self) -> bool {
        let knows_role = self.round.is_none() || self.journal.replica().leadership.is_leader();
        knows_role && self.cache.uncommitted_bytes() == 0
    }

    pub fn stop(mut self) {
        self.set_round(None);
        self.set_proposed(0);
        self.report_table(false);
        self.reset_clients();
        spawn_blocking(move || drop(self.cache));
    }

    fn has_long_work(&self) -> bool {
        self.wants_table && self.reading.is_some() || self.cache.has_slow_call()
    }

    fn step(&mut self, input: Input) {
        match input {
            Input::Journal(Event::Role { round, .. })
                if self.resume_ms.is_some() && round == self.resigned =>
            {
                return;
            }
            Input::Journal(Event::Role { round, .. }) => {
                self.resume_ms.take_if(|_| round.is_some());
                self.set_round(round);
            }
            Input::Restored => self.set_damage(None),
            _ => {}
        }
        self.run(|cache, clock, out| cache.step(input, clock, out));
    }

    fn run(&mut self, work: impl FnOnce(&mut Cache, Clock, &mut Vec<Output>)) {
        self.update_limits();
        let was_loaded = self.cache.is_loaded();
        let mut outputs = std::mem::take(&mut self.outputs);
        IS_RUNNING_CACHE.set(true);
        let outcome =
            catch_unwind(AssertUnwindSafe(|| work(&mut self.cache, self.shared.time.clock(), &mut outputs)));
        IS_RUNNING_CACHE.set(false);
        if outcome.is_err() {
            return self.replace_cache(was_loaded);
        }
        outputs.drain(..).for_each(|output| self.carry_out(output));
        self.outputs = outputs;
    }

    fn update_limits(&mut self) {
        let of_others = self.shared.proposed_bytes.load(Ordering::Relaxed) - self.proposed_bytes;
        let limits = &mut self.cache.limits;
        limits.memory_bytes = self.route.memory_bytes.load(Ordering::Relaxed);
        limits.shard_role = *self.route.shard_role.lock();
        limits.response_bytes = self.route.transit().room();
        limits.quick_response_bytes = self.route.transit().limit / 4;
        limits.is_disk_full = self.route.is_disk_full.load(Ordering::Relaxed);
        limits.is_congested = self.route.is_congested();
        limits.has_field_expiry = self.shared.cluster.node.level.get() >= levels::FIELD_EXPIRY;
        limits.window_bytes = match self.journal.replica().unsaved.is_behind() {
            true => 0,
            false => {
                MAX_PROPOSED_BYTES.saturating_sub(of_others).clamp(MIN_WINDOW_BYTES, MAX_PROPOSED_BYTES / 2)
            }
        };
    }

    fn set_proposed(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.proposed_bytes, bytes);
        self.shared.proposed_bytes.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }

    fn carry_out(&mut self, output: Output) {
        let replica = self.journal.replica();
        match output {
            Output::Respond(address, response) => self.shared.respond(&self.route, address, response),
            Output::Propose(entries) => replica.orderer().propose(entries),
            Output::ProposeAsLeader { round, entry } => {
                replica.orderer().propose_as_leader(round, vec![entry])
            }
            Output::Confirm(_) if self.round.is_none() => self.mark(),
            Output::Confirm(id) => self.confirm(id),
            Output::Read(offset) => self.reading = (!self.is_damaged).then_some(offset),
            Output::Free(garbage) => drop(spawn_blocking(move || drop(garbage))),
            Output::Damaged(damage) => self.set_damage(Some(damage.to_string())),
        }
    }

    fn confirm(&mut self, id: u64) {
        let replica = Arc::clone(self.journal.replica());
        let inbox = Arc::clone(&self.journal.inbox);
        let round = self.round;
        let task = tokio::spawn(async move {
            // Check the role too: `confirm_read` also succeeds on a follower, and the event that reports a
            // lost leadership may still be queued.
            let is_confirmed = replica.confirm_read().await.is_ok()
                && replica.leadership.is_leader()
                && Some(replica.leadership.round()) == round;
            inbox.push([Input::Confirmed { id, is_confirmed }]);
        });
        self.confirmation = Some(task.abort_handle());
    }

    fn mark(&self) {
        let journal = Arc::clone(&self.journal);
        let requested_ms = monotonic_ms();
        tokio::spawn(async move {
            let confirmed = journal.replica().confirm_read().await.ok();
            let mark = confirmed.map(|()| Mark { requested_ms, end: journal.state().read().bounds().end });
            journal.inbox.push([Input::Marked(mark)]);
        });
    }

    fn load(&mut self) {
        let end_ms = monotonic_ms() + LOADING_TURN_MS;
        while let Some(offset) = self.reading.take_if(|_| monotonic_ms() < end_ms) {
            let chunk = self.journal.state().read().read(offset);
            match chunk {
                Ok(chunk) => self.step(Input::Chunk(offset, chunk)),
                Err(damage) => self.set_damage(Some(damage.to_string())),
            }
        }
    }

    fn set_round(&mut self, round: Option<u64>) {
        if std::mem::replace(&mut self.round, round) != round
            && let Some(runner) = self.runner.upgrade()
        {
            self.succession = Succession::default();
            self.route.set_claim(self.shared.cluster.member(), round, Target::Local(runner));
            self.shared.update_topology(self.route.group);
            self.shared.broadcast(&Message::Claim { group: self.route.group, round });
            if round.is_some() {
                crate::resharding::catch_up(&self.shared, &self.route);
            }
        }
    }

    fn set_damage(&mut self, damage: Option<String>) {
        self.is_damaged = damage.is_some();
        self.journal.replica().set_diverged(self.is_damaged);
        if let Some(damage) = &damage {
            let group = self.journal.replica().name();
            tracing::error!(
                group,
                "this replica cannot load its data, and leaves the clients to the others: {damage}"
            );
        }
        if let Some(runner) = self.runner.upgrade() {
            *runner.damage.lock() = damage;
        }
    }

    fn step_role(&mut self, round: Option<u64>) {
        let end = self.journal.state().read().bounds().end;
        self.step(Input::Journal(Event::Role { round, end }));
    }

    /// Ends the epoch of a replica that is moved away, while it can still commit its last entries. If it left
    /// them to the next leader, it might be out of the group before it learns their fate.
    fn resign_if_leaving(&mut self) {
        if self.resume_ms.take_if(|at_ms| monotonic_ms() >= *at_ms).is_some() {
            let leadership = &self.journal.replica().leadership;
            self.step_role(
                self.resigned.filter(|round| leadership.is_leader() && leadership.round() == *round),
            );
        } else if self.route.is_leaving.load(Ordering::Relaxed)
            && self.round > self.resigned
            && let Some(successor) = self.shared.cluster.successor(self.journal.replica())
        {
            self.resign(successor);
        }
    }

    /// Ends the cache's epoch before the group's leadership moves. In the other order, writes acknowledged
    /// under `async` would have to reach the successor before it begins its own epoch.
    pub fn resign(&mut self, successor: NodeId) {
        if !self.journal.replica().leadership.is_leader() {
            return;
        }
        if self.round.is_some() || self.resume_ms.is_some() {
            self.resigned = self.round.or(self.resigned);
            self.step_role(None);
            self.resume_ms = Some(monotonic_ms() + RESIGNATION_MS);
        }
        self.journal.replica().orderer().transfer_leadership(successor);
    }

    fn reset_clients(&self) {
        self.route.broadcast(&Mail::Reset { group: self.route.group, member: self.shared.cluster.member() });
        self.shared.broadcast(&Message::Reset { group: self.route.group });
    }

    /// Replaces the cache after a panic. A panic during loading would only recur, so it marks the replica as
    /// damaged.
    fn replace_cache(&mut self, was_loaded: bool) {
        let broken = std::mem::replace(&mut self.cache, new_cache(&self.shared, &self.route, &self.journal));
        spawn_blocking(move || drop(broken));
        self.confirmation.take().inspect(AbortHandle::abort);
        self.reset_clients();
        self.step(Input::Restored);
        if !was_loaded {
            self.reading = None;
            self.set_damage(Some("replaying its journal has caused a panic".into()));
        }
        self.step_role(self.round);
    }
}
