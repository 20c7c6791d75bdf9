//! A member's cache thread, which runs its replica and its connections.
//!
//! The replica and the connections are called only after an input, or at the time that they have asked for.
//! So a forgotten request for a wake-up shows as a violation of Liveness.

use std::collections::{BTreeMap, VecDeque};

use quorate_cache::{Address, Cache, Clock, Event, Input, Output};
use quorate_commands::{ClientId, Response, UnixTime};
use quorate_sim_base::base::Stall;
use quorate_sim_base::base::env::Env;
use quorate_sim_base::draw::one_of;
use quorate_sim_base::faults::{Fault, FaultClass};
use quorate_sim_base::story::trace::log;

use crate::clients::Socket;
use crate::journal::{Notice, is_milestone};
use crate::links::Side;
use crate::rules::Planted;
use crate::stats::count;
use crate::world::{Timer, World};

/// In runs with pauses, the chance that a leader is paused just before it learns that its lease is confirmed.
const PAUSE_PERCENT: u64 = 5;

#[derive(Debug)]
pub enum Message {
    Input(Input),
    Leader(Option<u64>),
    /// A response from the leader of this round.
    Response {
        address: Address,
        response: Response,
        round: u64,
    },
    Lost {
        link: usize,
        peer: usize,
    },
}

pub struct Member {
    pub cache: Cache<Planted>,
    pub inbox: VecDeque<Message>,
    pub sockets: BTreeMap<ClientId, Socket>,
    /// The link to each peer's replica.
    pub links: BTreeMap<usize, usize>,
    pub leader: Option<u64>,
    life: u64,
    /// The length of a millisecond on the member's monotonic clock.
    ms_us: u64,
    run_at: Option<u64>,
    flush_ms: Option<u64>,
    /// The number of journal reads in progress. If it is 0, the table has all entries that were delivered.
    reads: usize,
    /// The end of the journal at the last read.
    read_to: u64,
    /// The last round in which the replica was elected, and the last one in which it served.
    elected_in: u64,
    served_in: u64,
}

impl Member {
    pub fn clock(&self, env: &Env) -> Clock {
        let unix = UnixTime { now_us: env.now, expiry_ms: env.now / 1000 };
        Clock { monotonic_ms: env.now / self.ms_us, unix: Some(unix) }
    }

    pub fn is_at_rest(&self) -> bool {
        self.inbox.is_empty() && self.flush_ms.is_none() && self.cache.uncommitted_bytes() == 0
    }

    fn wake_us(&self) -> Option<u64> {
        let times = self.sockets.values().filter_map(|socket| socket.poll_ms).chain(self.flush_ms);
        times.min().map(|ms| ms * self.ms_us)
    }
}

impl World {
    pub fn member(&mut self, place: usize) -> &mut Member {
        self.members.get_mut(&place).expect("the member is up")
    }

    /// Ends or starts a member to match `life`, the incarnation of its node. `None` means that it is down.
    pub fn set_life(&mut self, place: usize, life: Option<u64>, env: &mut Env) {
        if self.members.get(&place).map(|member| member.life) == life {
            return;
        }
        if let Some(ended) = self.members.remove(&place) {
            ended.sockets.iter().for_each(|(id, socket)| self.on_closed(socket.client, *id, env));
            self.break_links_of(place, env);
        }
        let Some(life) = life else { return };
        let random = &mut env.random.host;
        let member = Member {
            cache: Cache::new(self.limits, Box::new(()), [(); 4].map(|()| random.next_u64())),
            inbox: VecDeque::new(),
            sockets: BTreeMap::new(),
            links: BTreeMap::new(),
            leader: None,
            life,
            ms_us: if env.swarm.skew { one_of(random, &[1000, 1100]) } else { 1000 },
            run_at: None,
            flush_ms: None,
            reads: 0,
            read_to: 0,
            elected_in: 0,
            served_in: 0,
        };
        self.members.insert(place, member);
    }

    pub fn on_notice(&mut self, place: usize, notice: Notice, stall: &mut Stall, env: &mut Env) {
        let Some(member) = self.members.get_mut(&place) else { return };
        let input = match notice {
            Notice::Input(input) => input,
            Notice::Leader(leader) => return self.deliver(place, Message::Leader(leader), env),
            Notice::Rewritten { end, digest } => {
                count("rewrites", env);
                return self.compare_table(place, end, digest, env);
            }
        };
        let random = &mut env.random.host;
        match input {
            Input::Journal(Event::Appended { .. }) if random.percent(self.drop_percent) => {
                member
                    .inbox
                    .retain(|it| !matches!(it, Message::Input(Input::Journal(Event::Appended { .. }))));
            }
            // The server reads the journal directly, so a chunk can overtake the queued events.
            Input::Chunk(..) if member.reads == 1 && random.percent(50) => {
                member.inbox.push_front(Message::Input(input));
                return self.wake(place, env.now, env);
            }
            Input::Confirmed { .. } if env.swarm.has(FaultClass::Pause) && random.percent(PAUSE_PERCENT) => {
                let for_us =
                    random.below(env.swarm.election_us()) + one_of(random, &[50_000, 700_000, 1_200_000]);
                stall.paused_until = env.now + for_us;
                env.stats.count(Fault::Pause);
                log!(env, "node {} pauses for {for_us} us", place + 1);
                self.wake(place, env.now, env);
            }
            _ => {}
        }
        self.deliver(place, Message::Input(input), env);
    }

    pub fn deliver(&mut self, place: usize, message: Message, env: &mut Env) {
        if let Some(member) = self.members.get_mut(&place) {
            member.inbox.push_back(message);
            self.wake(place, env.now + env.random.host.below(self.lag_us), env);
        }
    }

    pub fn wake(&mut self, place: usize, at: u64, env: &mut Env) {
        let member = self.member(place);
        if member.run_at.is_none_or(|planned| at < planned) {
            member.run_at = Some(at);
            self.schedule(at, Timer::Run(place), env);
        }
    }

    /// Runs a member's cache thread if it is due. Returns the outputs for its journal.
    pub fn run(&mut self, place: usize, paused_until: u64, env: &mut Env) -> Vec<Output> {
        let mut outputs = Vec::new();
        if self.members.get_mut(&place).and_then(|it| it.run_at.take_if(|at| *at <= env.now)).is_none() {
            return outputs;
        }
        if paused_until > env.now {
            self.wake(place, paused_until, env);
            return outputs;
        }
        // The server closes the write window while checkpoints lag, and reopens it without an input.
        let is_closed = !self.is_stopped && env.now % 1_500_000 > 1_450_000;
        self.member(place).cache.limits.window_bytes = if is_closed { 0 } else { self.limits.window_bytes };
        loop {
            while let Some(message) = self.member(place).inbox.pop_front() {
                self.receive(place, message, &mut outputs, env);
            }
            self.flush(place, &mut outputs, env);
            self.poll_sockets(place, env);
            if self.member(place).inbox.is_empty() {
                break;
            }
        }
        if let Some(at) = self.member(place).wake_us() {
            self.wake(place, at.max(env.now + 1), env);
        }
        outputs
    }

    fn receive(&mut self, place: usize, message: Message, outputs: &mut Vec<Output>, env: &mut Env) {
        log!(env, "cache {}: {message:?}", place + 1);
        let member = self.member(place);
        let now_ms = member.clock(env).monotonic_ms;
        match message {
            Message::Input(input) => self.step(place, input, outputs, env),
            Message::Leader(leader) => {
                member.leader = leader;
                member.sockets.values_mut().for_each(|socket| _ = socket.touch());
            }
            Message::Response { address, response, round } => {
                if let Some(socket) = member.sockets.get_mut(&address.client) {
                    socket.touch().on_response(address.attachment, response, now_ms);
                    self.read_replies(place, address.client, round, env);
                }
            }
            Message::Lost { link, peer } if member.links.get(&peer) == Some(&link) => {
                member.links.remove(&peer);
                let attached = member.sockets.values_mut().filter(|socket| socket.is_attached_to(peer));
                attached.for_each(|socket| socket.touch().on_lost(now_ms));
            }
            Message::Lost { .. } => {}
        }
    }

    fn step(&mut self, place: usize, input: Input, outputs: &mut Vec<Output>, env: &mut Env) {
        let member = self.member(place);
        let mut milestone = None;
        match &input {
            Input::Journal(Event::Appended { entry, end, .. }) if is_milestone(entry) => {
                milestone = Some(*end)
            }
            Input::Journal(Event::Role { round: Some(round), .. }) => member.elected_in = *round,
            Input::Chunk(_, chunk) => {
                member.reads -= 1;
                member.read_to = chunk.end;
            }
            _ => {}
        }
        let earlier = outputs.len();
        member.cache.step(input, member.clock(env), outputs);
        member.reads += outputs[earlier..].iter().filter(|it| matches!(it, Output::Read(_))).count();
        member.flush_ms = Some(0);
        self.respond(place, outputs, env);
        let member = self.member(place);
        if member.cache.is_serving() {
            member.served_in = member.elected_in;
        } else if let Some(offset) = milestone.filter(|end| member.reads == 0 && *end >= member.read_to) {
            let digest = member.cache.engine().table().digest();
            self.compare_table(place, offset, digest, env);
        }
    }

    fn flush(&mut self, place: usize, outputs: &mut Vec<Output>, env: &mut Env) {
        let member = self.member(place);
        let clock = member.clock(env);
        if member.flush_ms.is_some_and(|flush_ms| flush_ms <= clock.monotonic_ms) {
            member.cache.flush(clock, outputs);
            while member.cache.has_slow_call() {
                member.cache.run_slow_call(clock, outputs);
                member.cache.flush(clock, outputs);
            }
            member.flush_ms = member.cache.wake_ms();
            self.respond(place, outputs, env);
        }
    }

    /// Removes the responses from a cache's outputs, and sends them.
    fn respond(&mut self, place: usize, outputs: &mut Vec<Output>, env: &mut Env) {
        let round = self.member(place).served_in;
        for output in std::mem::take(outputs) {
            let Output::Respond(address, response) = output else {
                outputs.push(output);
                continue;
            };
            if matches!(response, Response::Answer(_)) && !self.member(place).cache.is_serving() {
                count("answers of ex-leaders", env);
            }
            let message = Message::Response { address, response, round };
            self.transmit(address.link as usize, Side::Connections, message, env);
        }
    }
}
