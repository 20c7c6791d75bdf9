//! A replica of a cache: its table, and its way from follower to leader and back.
//!
//! A leader's table is ahead of the journal. When it steps down, it proposes what is left, restores the
//! before-images, and follows like any replica. If its entries are committed after all, it still sends their
//! answers. If the next epoch begins first, these calls have had no effect, and go to the new leader.

mod calls;
mod clients;
mod lease;
mod local_reads;
mod pipeline;
mod replay;
mod rewrite;
mod turns;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::marker::PhantomData;

use quorate_commands::{Engine, Environment, UnixTime};
use quorate_protocol::Random;
use quorate_protocol::codec::Writer;
use quorate_table::Table;

use crate::contract::{Clock, Input, Limits, Output, Request};
use crate::entry::{Entry, Seed};
use crate::journal::Event;
use crate::rules::{Correct, Rules};
use calls::Queues;
use clients::Clients;
use lease::{LEASE_MS, Lease};
use local_reads::LocalReads;
use pipeline::Pipeline;
use replay::Replay;
pub use replay::loader::Loader;
use rewrite::Rewrite;

/// The interval at which a leader proposes its mutations while no client waits for their commit.
const BATCH_INTERVAL_MS: u64 = 5;

/// The interval at which a new leader proposes `Entry::Begin`, which starts its epoch, until it is committed.
const BEGIN_INTERVAL_MS: u64 = 500;

/// How often a cache checks whether waiting work can proceed under its current limits and the cluster's time.
const POLL_MS: u64 = 20;

/// Over this time without a slow call, the next one gains the room of the others, so that they cannot starve
/// it. That must take longer than a slow link needs for a large reply, or such replies would fill all room.
const MAX_SLOW_PAUSE_MS: u64 = 10_000;

/// A leader that steps down proposes its remaining entries, until this many bytes are in flight.
const HANDOVER_BYTES: usize = 8 << 20;

#[derive(Debug)]
enum Role {
    Follower,
    /// The replica leads the group, but its epoch has not begun.
    Elected {
        round: u64,
        since_ms: u64,
        retry_ms: u64,
    },
    Leader(Leader),
}

#[derive(Debug, Default)]
struct Leader {
    round: u64,
    lease: Lease,
    rewrite: Rewrite,
    sealed_ms: u64,
}

impl Role {
    fn round(&self) -> Option<u64> {
        match self {
            Role::Follower => None,
            Role::Elected { round, .. } | Role::Leader(Leader { round, .. }) => Some(*round),
        }
    }
}

/// See the [module](self). The host calls [`flush`](Self::flush) after each batch of inputs, and at the time
/// that [`wake_ms`](Self::wake_ms) names.
pub struct Cache<R = Correct> {
    pub limits: Limits,
    engine: Engine,
    role: Role,
    replay: Replay,
    /// The entries and the clients of the last epoch that this replica has led, until their fate is known.
    pipeline: Pipeline,
    clients: Clients,
    queues: Queues,
    local_reads: LocalReads,
    now_ms: u64,
    unix: Option<UnixTime>,
    /// The end of the journal when the role last changed.
    elected_at_offset: u64,
    confirmations: u64,
    /// Identifies this replica's next `Begin`.
    nonce: u64,
    /// The hash seed that this replica proposes for the table if it becomes the cache's first leader.
    seed: Seed,
    rules: PhantomData<fn() -> R>,
}

impl<R: Rules> Cache<R> {
    /// Creates a replica. `entropy` must be new in each process, and hidden from clients.
    pub fn new(limits: Limits, environment: Box<dyn Environment>, entropy: [u64; 4]) -> Self {
        Cache {
            limits,
            engine: Engine::new(Table::new([0, 0]), environment, Random::new(entropy[0])),
            role: Role::Follower,
            replay: Replay::default(),
            pipeline: Pipeline::default(),
            clients: Clients::default(),
            queues: Queues::default(),
            local_reads: LocalReads::default(),
            now_ms: 0,
            unix: None,
            elected_at_offset: 0,
            confirmations: 1,
            nonce: entropy[1],
            seed: (entropy[2], entropy[3]),
            rules: PhantomData,
        }
    }

    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    pub fn is_loaded(&self) -> bool {
        self.replay.is_loaded
    }

    /// Returns true if this replica leads, and its epoch has begun.
    pub fn is_serving(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns the size of this replica's mutations that are not yet known to be committed or lost. A member
    /// that is stopping waits for this to reach 0.
    pub fn uncommitted_bytes(&self) -> usize {
        self.pipeline.bytes() + self.engine.table().log_len()
    }

    /// Estimates the memory of the [engine](Engine::overhead) besides its data, and that of the entries and
    /// responses that wait for a commit.
    pub fn overhead(&self) -> usize {
        self.engine.overhead()
            + self.pipeline.bytes()
            + self.replay.batch.len()
            + self.clients.response_bytes()
    }

    pub fn step(&mut self, input: Input, clock: Clock, out: &mut Vec<Output>) {
        self.begin_step(clock);
        let mut replayed = Ok(());
        match input {
            Input::Request(address, Request::Call(call)) => return self.on_call(address, call, out),
            Input::Request(address, Request::Detach) => self.detach(address),
            Input::Request(address, Request::Cancel) => self.cancel(address, out),
            Input::Attached(address) => self.on_attached(address),
            Input::LinkClosed(link) => {
                self.queues.forget(&|address| address.link == link);
                self.clients.behind(link).into_iter().for_each(|address| self.detach(address));
            }
            Input::Journal(Event::Appended { offset, end, entry }) => {
                replayed = self.on_appended(offset, end, entry, out);
            }
            Input::Journal(Event::Role { round, end }) if round != self.role.round() => {
                self.replay.end = self.replay.end.max(end);
                self.elected_at_offset = end;
                self.change_role(round, out);
            }
            Input::Journal(Event::Role { .. }) => {}
            Input::Chunk(requested, chunk) => replayed = self.on_chunk(requested, chunk, out),
            Input::Restored => self.reload(0, out),
            Input::Marked(mark) => self.local_reads.on_mark(mark),
            Input::Confirmed { id, is_confirmed } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.lease.on_answer::<R>(id, is_confirmed, self.now_ms);
                }
            }
        }
        if let Err(damage) = replayed {
            self.on_damage(damage, out);
        }
        self.replay.read_on(out);
    }

    /// Does what is due: expires keys, resumes calls, and proposes entries.
    pub fn flush(&mut self, clock: Clock, out: &mut Vec<Output>) {
        self.begin_step(clock);
        self.propose_begin(out);
        // Expire keys first: the writes that resume below may use up `window_bytes` again.
        if let Some(conditions) = self.conditions(false).filter(|_| self.is_serving()) {
            self.engine.tick(conditions);
            self.send_responses(out);
        }
        self.resume_calls(out);
        self.propose_batches(out);
        out.extend(self.engine.table_mut().take_garbage().map(Output::Free));
    }

    /// Returns true if a slow call is ready to run.
    pub fn has_slow_call(&self) -> bool {
        let left_ms = (self.queues.turns.slow_ms + MAX_SLOW_PAUSE_MS).saturating_sub(self.now_ms);
        let reserved = self.limits.quick_response_bytes / MAX_SLOW_PAUSE_MS as usize * left_ms as usize;
        !self.queues.slow.is_empty()
            && self.queues.turns.paused_until_ms(self.now_ms).is_none()
            && (left_ms == 0 || self.clients.response_bytes() + reserved < self.limits.response_bytes)
    }

    /// Executes a call that may take seconds. The host does so on a thread that serves nothing else.
    pub fn run_slow_call(&mut self, clock: Clock, out: &mut Vec<Output>) {
        self.begin_step(clock);
        if let Some(waiting) = self.queues.slow.pop_front() {
            self.execute(waiting, true, out);
        }
    }

    /// Returns the monotonic time of the next [`flush`](Self::flush), or `None` if only an input needs one.
    pub fn wake_ms(&self) -> Option<u64> {
        // Under the durability `none`, no entry reports the commit that has dropped the before-images.
        if !self.queues.throttled.is_empty() && self.uncommitted_bytes() == 0 && !self.is_throttled() {
            return Some(self.now_ms);
        }
        let resume_ms = self.queues.turns.paused_until_ms(self.now_ms).unwrap_or(u64::MAX);
        let poll_ms = resume_ms.min(self.now_ms + POLL_MS);
        let is_waiting = !self.queues.unconfirmed.is_empty()
            || !self.queues.throttled.is_empty()
            || !self.queues.slow.is_empty();
        let mut times = [is_waiting.then_some(poll_ms), self.begin_ms(), None, None, None, None];
        if let Role::Leader(leader) = &self.role {
            times[1..].copy_from_slice(&[
                (self.pipeline.has_queued() || self.is_throttled()).then_some(poll_ms),
                self.pipeline.resend_ms(),
                self.seal_ms(),
                leader.rewrite.next_step_ms(),
                self.conditions(false).map_or(Some(poll_ms), |conditions| self.engine.wake_ms(conditions)),
            ]);
        }
        times.into_iter().flatten().min()
    }

    fn begin_step(&mut self, clock: Clock) {
        self.now_ms = self.now_ms.max(clock.monotonic_ms);
        self.unix = clock.unix;
        self.engine.set_shard_role(self.limits.shard_role);
        self.clients.sent_bytes = 0;
        self.queues.turns.on_step(self.now_ms);
    }

    /// Ends this replica's epoch, if it has one. If `round` is set, the replica leads in that round, and
    /// prepares to begin the next epoch.
    fn change_role(&mut self, round: Option<u64>, out: &mut Vec<Output>) {
        if self.is_serving() {
            self.pipeline.seal(self.engine.table_mut(), self.limits.entry_bytes);
            self.propose(HANDOVER_BYTES, out);
            R::roll_back(self.engine.table_mut());
            self.engine.follow();
            self.clients.detach_settled(out);
        }
        if self.is_serving() || round.is_none() {
            self.queues.clear(out);
        }
        self.nonce = self.nonce.wrapping_add(1);
        let elected = |round| Role::Elected { round, since_ms: self.now_ms, retry_ms: 0 };
        self.role = round.map_or(Role::Follower, elected);
    }

    /// Returns the time at which to propose `Begin`: once the previous leader's lease has ended. The first
    /// epoch has no lease to wait for.
    fn begin_ms(&self) -> Option<u64> {
        let Role::Elected { since_ms, retry_ms, .. } = self.role else { return None };
        let delay_ms = if self.replay.epoch == 0 { 0 } else { R::takeover_delay_ms(LEASE_MS) };
        self.replay.is_current().then_some(retry_ms.max(since_ms + delay_ms))
    }

    fn propose_begin(&mut self, out: &mut Vec<Output>) {
        if self.begin_ms().is_some_and(|begin_ms| self.now_ms >= begin_ms)
            && let Role::Elected { round, ref mut retry_ms, .. } = self.role
        {
            *retry_ms = self.now_ms + BEGIN_INTERVAL_MS;
            let seed = self.replay.seed.unwrap_or(self.seed);
            let begin = Entry::Begin { ends: self.replay.epoch, round, nonce: self.nonce, seed };
            out.push(Output::ProposeAsLeader { round, entry: Writer::whole(&begin) });
        }
    }

    fn begin_to_lead(&mut self, round: u64, out: &mut Vec<Output>) {
        self.role = Role::Leader(Leader { round, ..Leader::default() });
        self.engine.lead(self.replay.epoch, self.now_ms);
        R::begin_epoch(self.engine.table_mut());
        self.attach_waiting(out);
    }

    /// Returns the time at which the logged mutations become a batch. While an earlier batch is uncommitted,
    /// they gather until they fill an entry. So batches grow with the load.
    fn seal_ms(&self) -> Option<u64> {
        let Role::Leader(leader) = &self.role else { return None };
        match self.engine.table().log_len() {
            0 => None,
            bytes if bytes >= self.limits.entry_bytes => Some(0),
            // Writes that have been acknowledged must not wait for the end of a slow call.
            _ if !self.queues.slow.is_empty() => Some(0),
            _ if !self.pipeline.is_empty() => None,
            _ if self.engine.is_undo_full() => Some(0),
            _ if self.clients.is_holding() || self.engine.is_commit_awaited() => Some(0),
            _ => Some(leader.sealed_ms + BATCH_INTERVAL_MS),
        }
    }

    fn propose_batches(&mut self, out: &mut Vec<Output>) {
        let is_due = self.seal_ms().is_some_and(|seal_ms| self.now_ms >= seal_ms);
        let Role::Leader(leader) = &mut self.role else { return };
        let is_rewriting = !matches!(leader.rewrite, Rewrite::Idle);
        self.engine.observe_journal(self.replay.journal_bytes(), is_rewriting, self.now_ms);
        let table = self.engine.table_mut();
        leader.rewrite.step::<R>(table, &mut self.pipeline, &self.replay, &self.limits, self.now_ms);
        if is_due {
            leader.sealed_ms = self.now_ms;
            self.pipeline.seal(table, self.limits.entry_bytes);
        }
        // Under the durability `none`, mutations advance the position without being logged.
        let position = table.position();
        if self.uncommitted_bytes() == 0 && position > self.clients.committed() {
            self.commit(position, out);
        }
        self.propose(self.limits.window_bytes, out);
    }

    fn propose(&mut self, window_bytes: usize, out: &mut Vec<Output>) {
        let entries = self.pipeline.take_due(window_bytes, self.now_ms);
        if !entries.is_empty() {
            out.push(Output::Propose(entries));
        }
    }
}
