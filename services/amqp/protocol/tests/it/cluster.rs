//! A host for tests: members with replicas and sockets, and a log that stands in for consensus.

use bytes::{Bytes, BytesMut};
use quorate_amqp::{Connection, ConnectionKey, Event, Handshake, Identity, Multiplexer, Step};
use quorate_amqp_wire::method::ChannelOpen;
use quorate_amqp_wire::{Method, ShortString};
use quorate_group::machine::{self, Input};
use quorate_group::{Machine, Now, Replicated};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::Writer;
use quorate_protocol::{Ballot, Entry, EntryKind, Index, LogId, NodeId, Random, Role};
use quorate_queues::{Action, Output, QUEUE_SAFEGUARDS, Reply, Report, VirtualHost, VirtualHostKind};

pub const TICK_MS: u64 = 500;
pub const FEED_TIMEOUT_TICKS: u32 = 20;
pub const REPEAT_TICKS: u32 = 2;

/// What the wall clocks read when a cluster starts.
pub const START_MS: u64 = 1_800_000_000_000;

type Kind = VirtualHostKind<MemoryStorage>;

pub struct Member {
    pub state: VirtualHost<MemoryStorage>,
    machine: Machine<Kind>,
    multiplexer: Multiplexer,
    pub is_down: bool,
}

#[derive(Default)]
enum Stage {
    Handshake(Handshake),
    Open(ConnectionKey, Box<Connection>),
    #[default]
    Closed,
}

#[derive(Default)]
pub struct Socket {
    pub member: usize,
    stage: Stage,
    pub input: BytesMut,
    pub output: BytesMut,
    /// The client does not read, and the socket's buffer is full.
    pub is_stalled: bool,
}

pub struct Cluster {
    pub members: Vec<Member>,
    pub sockets: Vec<Socket>,
    /// Proposed, and not yet in the log.
    pub proposals: Vec<Bytes>,
    pub log: Vec<Entry>,
    pub leader: usize,
    /// The wall clock of all members, which tests may set. It stands still at 0, which means unknown.
    pub wall_ms: u64,
    /// By how much the members' clocks are ahead of the leader's when they propose commands.
    pub skew_ms: u64,
    /// The result of the latest move.
    pub moved: Option<u32>,
    /// The cluster's level. The virtual host has its own.
    pub level: u32,
    /// The latest error on a channel.
    refusal: Option<(ConnectionKey, String)>,
    round: u64,
    now_ms: u64,
    random: Random,
}

fn node(member: usize) -> NodeId {
    NodeId(member as u64 + 1)
}

pub fn restore(storage: &MemoryStorage) -> VirtualHost<MemoryStorage> {
    VirtualHost::restore(State::restore(storage.clone())).expect("a checkpoint can be restored")
}

impl Member {
    fn start(member: usize, state: VirtualHost<MemoryStorage>, nonce: u64) -> Member {
        let kind = Kind::new(ShortString::truncated("/"), node(member), FEED_TIMEOUT_TICKS);
        let machine = Machine::new(kind, &state);
        let multiplexer = Multiplexer::new(node(member), nonce, state.feeds(), REPEAT_TICKS);
        Member { state, machine, multiplexer, is_down: false }
    }

    pub fn checkpoint(&self) -> MemoryStorage {
        let storage = self.state.store().storage().clone();
        assert!(restore(&storage) == self.state, "a restart would change the state");
        storage
    }
}

impl Socket {
    pub fn is_closed(&self) -> bool {
        matches!(self.stage, Stage::Closed)
    }

    pub fn connection(&mut self) -> Option<&mut Connection> {
        let Stage::Open(_, connection) = &mut self.stage else { return None };
        Some(connection)
    }
}

impl Cluster {
    pub fn new(members: usize) -> Cluster {
        let mut cluster = Cluster::at_level_7(members);
        cluster.raise_level();
        cluster
    }

    /// Returns a cluster that applies its log as release 0.5 did.
    pub fn at_level_7(members: usize) -> Cluster {
        let mut random = Random::new(1);
        let start = |member| Member::start(member, restore(&MemoryStorage::new()), random.next_u64());
        let mut cluster = Cluster {
            members: (0..members).map(start).collect(),
            sockets: Vec::new(),
            proposals: Vec::new(),
            log: Vec::new(),
            leader: 0,
            wall_ms: START_MS,
            skew_ms: 0,
            moved: None,
            level: 7,
            refusal: None,
            round: 0,
            now_ms: 0,
            random,
        };
        cluster.elect(0);
        cluster.settle();
        cluster
    }

    pub fn raise_level(&mut self) {
        self.level = QUEUE_SAFEGUARDS;
        self.proposals.push(Writer::whole(&quorate_queues::Entry::Level(self.level)));
        self.settle();
    }

    pub fn accept(&mut self, member: usize) -> usize {
        let stage = Stage::Handshake(Handshake::new(Identity::default()));
        self.sockets.push(Socket { member, stage, ..Socket::default() });
        self.sockets.len() - 1
    }

    pub fn send(&mut self, socket: usize, bytes: &[u8]) {
        let socket = &mut self.sockets[socket];
        socket.input.extend_from_slice(bytes);
        socket.connection().into_iter().for_each(Connection::on_read);
    }

    /// Executes an operator's action on channel 1 of a connection without a socket, as the first member
    /// would. Returns the text of its error.
    pub fn operate(&mut self, action: Action) -> Result<(), String> {
        let multiplexer = &mut self.members[0].multiplexer;
        let key = multiplexer.add_connection();
        let open = Action::Method { channel: 1, method: ChannelOpen::default().into() };
        multiplexer.submit(key, [Action::Connect { wants_cancel: false }, open, action]);
        multiplexer.remove_connection(key);
        self.settle();
        self.refusal.take_if(|(refused, _)| *refused == key).map_or(Ok(()), |(_, why)| Err(why))
    }

    pub fn hang_up(&mut self, socket: usize) {
        let socket = &mut self.sockets[socket];
        if let Stage::Open(key, _) = std::mem::take(&mut socket.stage) {
            self.members[socket.member].multiplexer.remove_connection(key);
        }
    }

    /// Closes a socket as a member does that stops.
    pub fn dismiss(&mut self, socket: usize) {
        let socket = &mut self.sockets[socket];
        if let Stage::Open(key, _) = std::mem::take(&mut socket.stage) {
            self.members[socket.member].multiplexer.submit(key, [Action::Dismiss]);
        }
    }

    /// Lets a socket read and write what it can. Returns true if it has done anything.
    pub fn serve(&mut self, index: usize) -> bool {
        let socket = &mut self.sockets[index];
        let member = &mut self.members[socket.member];
        let before = socket.input.len();
        let mut out = Vec::new();
        let mut must_close = false;
        match &mut socket.stage {
            Stage::Closed => return false,
            Stage::Handshake(handshake) => match handshake.receive(&mut socket.input, &mut out) {
                Step::Read => {}
                Step::Login(login) if login.password == b"guest" => handshake.accept_login(&mut out),
                Step::Login(_) => handshake.refuse_login(&mut out),
                Step::Open { virtual_host, .. } if &*virtual_host != "/" => {
                    handshake.refuse_virtual_host(format_args!("vhost {virtual_host} not found"), &mut out)
                }
                Step::Open { settings, .. } => {
                    let connection = Box::new(Connection::new(settings, self.now_ms));
                    socket.stage = Stage::Open(member.multiplexer.add_connection(), connection);
                }
                Step::Close => must_close = true,
            },
            Stage::Open(key, connection) => {
                connection.receive(&mut socket.input);
                if !socket.is_stalled {
                    connection.write(&mut out, |id| member.state.message(id));
                    connection.on_flushed();
                }
                member.multiplexer.submit(*key, connection.take_actions());
                must_close = connection.is_finished();
            }
        }
        socket.output.extend_from_slice(&out);
        let has_worked = must_close || !out.is_empty() || socket.input.len() != before;
        if must_close {
            self.hang_up(index);
        }
        has_worked
    }

    pub fn propose(&mut self, member: usize) {
        if !self.members[member].is_down {
            let multiplexer = &mut self.members[member].multiplexer;
            let has_time = self.level >= QUEUE_SAFEGUARDS && self.wall_ms != 0;
            multiplexer.set_time(if has_time { self.wall_ms + self.skew_ms } else { 0 });
            self.proposals.extend(multiplexer.poll());
        }
    }

    pub fn commit(&mut self, kind: EntryKind, data: Bytes) {
        let ballot = Ballot { round: self.round, node: node(self.leader) };
        self.log.push(Entry { id: LogId { ballot, index: Index(self.log.len() as u64 + 1) }, kind, data });
    }

    /// Applies the next entry on a member, and returns its outputs without passing them on.
    pub fn apply_next(&mut self, member: usize) -> Option<Vec<Output>> {
        let now = self.now();
        let Member { state, machine, is_down: false, .. } = &mut self.members[member] else { return None };
        let entry = self.log.get(state.store().meta().applied_index as usize)?.clone();
        let mut outputs = Vec::new();
        machine.apply(state, [machine::decode::<Kind>(entry, self.level).unwrap()], now, &mut outputs);
        while state.store_mut().compact_step(usize::MAX) {}
        Some(self.take_outputs(member, outputs))
    }

    pub fn pass_on(&mut self, member: usize, outputs: Vec<Output>) {
        let multiplexer = &mut self.members[member].multiplexer;
        let events = Vec::from_iter(outputs.into_iter().filter_map(|output| multiplexer.on_output(output)));
        for (key, event) in events {
            if let Event::Reply { reply: Reply::Method(Method::ChannelClose(close)), .. } = &event {
                self.refusal = Some((key, close.reply_text.to_string()));
            }
            if let Event::Reply { reply: Reply::Moved(count), .. } = event {
                self.moved = Some(count);
            }
            let connection = self.sockets.iter_mut().find_map(|socket| match &mut socket.stage {
                Stage::Open(own, connection) if *own == key => Some(connection),
                _ => None,
            });
            connection.into_iter().for_each(|connection| connection.on_event(event.clone()));
        }
        if self.members[member].multiplexer.has_ended() {
            self.abandon_feed(member);
        }
    }

    /// Closes a member's connections with 320, and starts another feed.
    pub fn abandon_feed(&mut self, member: usize) {
        for index in 0..self.sockets.len() {
            if self.sockets[index].member == member
                && let Some(connection) = self.sockets[index].connection()
            {
                connection.shut_down("the feed has ended");
            }
        }
        let Member { state, multiplexer, .. } = &mut self.members[member];
        let next = Multiplexer::new(node(member), self.random.next_u64(), state.feeds(), REPEAT_TICKS);
        self.proposals.extend(std::mem::replace(multiplexer, next).end());
    }

    /// Runs without faults until nothing more happens.
    pub fn settle(&mut self) {
        while self.run_once() {}
    }

    pub fn run_once(&mut self) -> bool {
        let mut has_worked = false;
        (0..self.sockets.len()).for_each(|socket| has_worked |= self.serve(socket));
        (0..self.members.len()).for_each(|member| self.propose(member));
        std::mem::take(&mut self.proposals)
            .into_iter()
            .for_each(|data| self.commit(EntryKind::Command, data));
        for member in 0..self.members.len() {
            while let Some(outputs) = self.apply_next(member) {
                self.pass_on(member, outputs);
                has_worked = true;
            }
        }
        has_worked
    }

    /// Lets time pass. The members for which `is_heard` is true report to the leader.
    pub fn tick(&mut self, mut is_heard: impl FnMut(usize) -> bool) {
        self.now_ms += TICK_MS;
        self.wall_ms += if self.wall_ms == 0 { 0 } else { TICK_MS };
        self.sockets.iter_mut().filter_map(Socket::connection).for_each(|it| it.tick(self.now_ms));
        for member in 0..self.members.len() {
            self.members[member].multiplexer.tick();
            let feed = self.members[member].multiplexer.open_feed();
            if let Some(feed) = feed.filter(|_| !self.members[member].is_down && is_heard(member)) {
                self.step(self.leader, Input::Kind(Report(feed)));
            }
        }
        if self.is_active() {
            self.step(self.leader, Input::Tick);
        }
    }

    pub fn is_active(&self) -> bool {
        let Member { state, machine, .. } = &self.members[self.leader];
        machine.is_active(state)
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.now_ms, wall_us: self.wall_ms * 1_000 }
    }

    pub fn run_for(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.tick(|_| true);
            self.settle();
        }
    }

    pub fn elect(&mut self, leader: usize) {
        self.round += 1;
        self.step(self.leader, Input::Role { role: Role::Follower, round: self.round });
        self.leader = leader;
        self.step(leader, Input::Role { role: Role::Leader, round: self.round });
        self.commit(EntryKind::Noop, Bytes::new());
    }

    /// Gives the leader a kind that knows this quota, and elects it again.
    pub fn set_quota(&mut self, quota_bytes: u64) {
        let mut kind = Kind::new(ShortString::truncated("/"), node(self.leader), FEED_TIMEOUT_TICKS);
        kind.set_quota_bytes(quota_bytes);
        let member = &mut self.members[self.leader];
        member.machine = Machine::new(kind, &member.state);
        self.elect(self.leader);
        self.settle();
    }

    pub fn kill(&mut self, member: usize) {
        self.members[member].is_down = true;
        self.sockets.iter_mut().filter(|it| it.member == member).for_each(|it| it.stage = Stage::Closed);
    }

    pub fn restart(&mut self, member: usize, checkpoint: &MemoryStorage) {
        self.kill(member);
        self.members[member] = Member::start(member, restore(checkpoint), self.random.next_u64());
    }

    /// Every replica that has applied the whole log is the same, and so is what a restart makes of it.
    pub fn check_replicas(&self) {
        let restored = restore(&self.members[self.leader].checkpoint());
        for member in self.members.iter().filter(|member| !member.is_down) {
            assert!(member.state == restored, "a replica differs from the restored checkpoint");
            assert_eq!(member.state.store().digest(), restored.store().digest());
        }
    }

    pub fn step(&mut self, member: usize, input: Input<Report>) {
        let now = self.now();
        let Member { state, machine, is_down: false, .. } = &mut self.members[member] else { return };
        let mut outputs = Vec::new();
        machine.step(state, input, now, &mut outputs);
        assert_eq!(self.take_outputs(member, outputs), []);
    }

    fn take_outputs(&mut self, member: usize, outputs: Vec<machine::Output<Output>>) -> Vec<Output> {
        let mut of_kind = Vec::new();
        for output in outputs {
            match output {
                machine::Output::Kind(outputs) => of_kind.extend(outputs),
                machine::Output::LeaderCommands { commands, .. } => self.proposals.extend(commands),
                machine::Output::NewLeader(_) => self.members[member].multiplexer.on_new_leader(),
                _ => {}
            }
        }
        of_kind
    }
}
