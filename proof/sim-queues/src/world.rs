//! All of a run that lies outside the nodes: the clients, what they have seen, and the checks at the end.
//!
//! When the faults end, publishers send a few more messages. All clients stay until these are confirmed, and
//! the virtual host has nothing left for the workers. No client gives up from then on, so a lost reply or a
//! consumer that is never woken shows as a violation of Liveness.

use std::collections::BTreeSet;

use quorate_amqp_wire::{Table, Value};
use quorate_checker::queues::fates::{DeadLetter, Fates, Reason};
use quorate_checker::queues::{History, Message};
use quorate_queues::{DropReason, QueueSummary, Usage};
use quorate_sim_base::base::env::Env;
use quorate_sim_base::base::event::Event;
use quorate_sim_base::draw::one_of;
use quorate_sim_base::story::trace::log;
use quorate_sim_nodes::load::Load;

use crate::client::{Role, Session, Stage};
use crate::frames::identify;
use crate::replica::{START_US, State};
use crate::topology::{DEAD, PLAIN, TARGETS, TTL_MS, Topology};

/// The event code with which a client's turn is hashed into the trace.
const TURN_EVENT: u8 = 80;

/// The pause between a client's turns once the faults have ended.
const BRISK_US: u64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Faults,
    Draining,
    Drained,
}

/// What all clients have in common.
pub struct Shared {
    pub phase: Phase,
    pub topology: Topology,
    pub history: History,
    pub rejected: BTreeSet<Message>,
    /// The number of connections so far.
    pub connections: u64,
    /// How many large messages are yet to be published, and how many others after the faults.
    pub large_messages: u64,
    pub late_messages: u64,
    pub wasteful_percent: u64,
}

pub struct Client {
    pub role: Role,
    /// The connection, with the index of its node.
    pub session: Option<(usize, Session)>,
    pub heard_at: u64,
    pub is_done: bool,
}

pub struct World {
    pub shared: Shared,
    pub clients: Vec<Client>,
    /// The time of each client's next turn.
    turns: BTreeSet<(u64, usize)>,
}

impl World {
    pub fn new(env: &mut Env) -> World {
        let random = &mut env.random.clients;
        let shared = Shared {
            phase: Phase::Faults,
            topology: Topology::draw(random),
            history: History::default(),
            rejected: BTreeSet::new(),
            connections: 0,
            large_messages: if random.percent(10) { 3 } else { 0 },
            late_messages: 10,
            wasteful_percent: one_of(random, &[0, 0, 0, 5]),
        };
        log!(env, "the virtual host has {:?}", shared.topology);
        let mut world = World { shared, clients: Vec::new(), turns: BTreeSet::new() };
        for role in [Role::Publisher, Role::Worker(0), Role::Worker(1), Role::Mover].repeat(2) {
            world.add(role, env);
        }
        world
    }

    fn add(&mut self, role: Role, env: &mut Env) {
        self.clients.push(Client { role, session: None, heard_at: 0, is_done: false });
        self.schedule(self.clients.len() - 1, env);
    }

    /// While there are faults, a client sometimes stops reading for a while.
    pub fn schedule(&mut self, client: usize, env: &mut Env) {
        let random = &mut env.random.clients;
        let longest_us = match self.shared.phase {
            Phase::Faults if random.percent(1) => 2 * env.swarm.election_us(),
            Phase::Faults => env.swarm.load.think_us,
            Phase::Draining | Phase::Drained => BRISK_US,
        };
        let pause_us = 1 + random.below(longest_us + 1);
        self.turns.insert((env.now + pause_us, client));
        env.schedule(pause_us, Event::Timer);
    }

    /// Returns the client whose turn it is.
    pub fn next_turn(&mut self, env: &mut Env) -> Option<usize> {
        let (_, client) = self.turns.pop_first()?;
        env.trace.event(TURN_EVENT, env.now, client as u64, 0);
        Some(client)
    }

    /// Returns true if only the present clients are connected, and all messages have reached their last
    /// queues. `state` must have every entry that any replica has applied.
    pub fn is_drained(&self, state: &State) -> bool {
        let is_waiting = |(_, it): &(usize, Session)| {
            it.stage != Stage::Working || self.shared.history.unconfirmed(it.id) != 0
        };
        if self.clients.iter().any(|client| client.session.as_ref().is_none_or(is_waiting))
            || self.shared.late_messages != 0
            || state.census().connections != self.clients.len() as u64
        {
            return false;
        }
        let sizes = Vec::from_iter(
            TARGETS.iter().chain([&DEAD]).flat_map(|it| state.peek(it)).map(|(it, _)| it.size() as u64),
        );
        let messages = sizes.len() as u64;
        state.usage()
            == Usage { messages, message_bytes: sizes.iter().sum(), references: messages, backlog_bytes: 0 }
    }

    /// Says what the clients wait for, and what the queues hold.
    pub fn describe(&self, state: &State) -> String {
        let mut text = format!("\n{:?}: {:?}, {:?}", self.shared.phase, state.census(), state.usage());
        for Client { role, session, .. } in self.clients.iter().filter(|client| !client.is_done) {
            let describe = |(place, it): &(usize, Session)| {
                format!(
                    "{:?} at node {}, {} unconfirmed",
                    it.stage,
                    place + 1,
                    self.shared.history.unconfirmed(it.id)
                )
            };
            text += &format!("\n{role:?}: {}", session.as_ref().map_or("not connected".into(), describe));
        }
        let depth =
            |it: QueueSummary| format!("\nqueue {}: {} ready, {} held", it.name, it.ready, it.unacknowledged);
        text.extend(state.queues("", 0).map(depth));
        text
    }

    pub fn check_history(&mut self, state: &State, env: &mut Env) {
        let Shared { history, topology, rejected, .. } = &mut self.shared;
        env.checks.check(history.finish(PLAIN.len()));
        let messages = |queue| state.peek(queue).map(|(message, _)| message);
        let fates = Fates {
            declared: topology.rules.clone(),
            ttl: TTL_MS * 1_000,
            rejected: std::mem::take(rejected),
            moved: TARGETS.map(|queue| messages(queue).map(|it| identify(&it.body)).collect()),
            dead_letters: messages(DEAD).map(|it| dead_letter(&it.body, &it.properties.headers())).collect(),
            counted_drops: state.dropped(DropReason::Expired) + state.dropped(DropReason::MaxLength),
            counted_dead_letters: DropReason::ALL.into_iter().map(|reason| state.dead_lettered(reason)).sum(),
        };
        env.checks.check(fates.check(history));
        env.stats.transactions_committed += fates.moved[0].len() as u64;
        env.stats.count_named("dead letters", fates.dead_letters.len() as u64);
    }
}

fn dead_letter(body: &[u8], headers: &Table) -> DeadLetter {
    let mut letter = DeadLetter { message: identify(body), reason: None, died_before: 0 };
    if let Some(Value::Array(deaths)) = headers.get("x-death")
        && let [Value::Table(death)] = Vec::from_iter(deaths)[..]
        && let Some(Value::Timestamp(seconds)) = death.get("time")
    {
        letter.died_before = ((seconds + 1) * 1_000_000).saturating_sub(START_US);
        letter.reason = match death.get("reason").and_then(Value::as_str) {
            Some("rejected") => Some(Reason::Rejected),
            Some("expired") => Some(Reason::Expired),
            Some("maxlen") => Some(Reason::Length),
            Some("delivery_limit") => Some(Reason::DeliveryLimit),
            _ => None,
        };
    }
    letter
}

impl Load for World {
    fn stop(&mut self) {
        self.shared.phase = Phase::Draining;
    }

    fn requests_in_flight(&self) -> usize {
        self.clients.iter().filter(|client| !client.is_done).count()
    }

    fn probe(&mut self, members: &[usize], env: &mut Env) {
        members.iter().for_each(|place| self.add(Role::Probe(*place), env));
    }

    fn unserved(&self) -> Vec<usize> {
        let waiting = self.clients.iter().filter(|client| !client.is_done);
        waiting
            .filter_map(|client| if let Role::Probe(place) = client.role { Some(place) } else { None })
            .collect()
    }
}
