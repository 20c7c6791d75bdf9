//! Three shards on three members, and clients of the first member. A seed orders the messages.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::Poll;

use quorate_cache::Request;
use quorate_commands::shard_steps::{ShardReply, ShardStep};
use quorate_commands::{Conditions, Engine, Origin, Reason, Response, ShardRole, new_session};
use quorate_protocol::Random;
use quorate_redis_cluster::{Host, Layout, MapId, Node, Published, Router, Shard, ShardId, Status, Topology};
use quorate_resp::{Frame, encode_request};
use quorate_table::{SlotSet, Table};

/// The keys `b`, `c` and `a` are in these ranges, in that order.
const RANGES: [RangeInclusive<u16>; 3] = [0..=5460, 5461..=10922, 10923..=16383];

const OPERATOR: u64 = 100;
const CLIENTS: usize = 5;
const MEMBERSHIP: u64 = 3;

struct Replica {
    engine: Engine,
    attachments: [u32; CLIENTS],
    requests: VecDeque<(usize, u32, Request)>,
    responses: VecDeque<(usize, u32, Response)>,
}

struct Network<'a> {
    client: usize,
    layout: &'a Layout,
    replicas: &'a mut [Replica],
    published: &'a mut Published,
    /// The map that the client has asked to confirm.
    checked: Option<MapId>,
}

impl Host for Network<'_> {
    fn leader(&mut self, shard: ShardId) -> Option<u64> {
        self.layout.shards.iter().find(|it| it.id == shard)?.leader
    }

    fn send(&mut self, shard: ShardId, attachment: u32, request: Request) {
        self.replicas[shard as usize].requests.push_back((self.client, attachment, request));
    }

    fn share(&mut self) {}

    fn record_map(&mut self, map: MapId) {
        self.published.record(map);
    }

    fn confirm_map(&mut self, map: MapId) -> Poll<bool> {
        self.checked = Some(map);
        Poll::Pending
    }
}

pub struct World {
    pub layout: Layout,
    /// Client 0 is not used, since ids are positive.
    pub routers: Vec<Router>,
    /// The shards that execute nothing.
    pub stalled: BTreeSet<usize>,
    pub closed: BTreeSet<usize>,
    pub random: Random,
    pub now_ms: u64,
    replicas: Vec<Replica>,
    /// Stands for that of all members.
    pub published: Published,
    version: u64,
    topology: Arc<Topology>,
}

impl World {
    pub fn new(is_proxy: bool) -> World {
        let node = |member| Node { member, host: format!("fd00::{member}"), port: 6379, has_tls: false };
        let layout = Layout {
            member: 1,
            is_sharded: true,
            can_check_parts: true,
            shards: (0..3)
                .map(|id| Shard { id, leader: Some(u64::from(id) + 1), replicas: vec![1, 2, 3] })
                .collect(),
            ranges: RANGES.into_iter().zip(0..).collect(),
            nodes: (1..=3).map(node).collect(),
            ..Layout::default()
        };
        let topology = Arc::new(Topology::new(layout.clone(), None, 0));
        let router = |id| Router::new(id, Origin::default(), Arc::clone(&topology), is_proxy);
        let replica = |_| {
            let mut engine = Engine::new(Table::new([1, 2]), Box::new(()), Random::new(1));
            engine.lead(1, 0);
            engine
                .attach(OPERATOR, new_session(Origin { is_operator: true, ..Origin::default() }), 0)
                .unwrap();
            Replica {
                engine,
                attachments: [0; CLIENTS],
                requests: VecDeque::new(),
                responses: VecDeque::new(),
            }
        };
        let mut world = World {
            layout,
            routers: (0..CLIENTS as u64).map(router).collect(),
            stalled: BTreeSet::new(),
            closed: BTreeSet::new(),
            random: Random::new(1),
            now_ms: 0,
            replicas: (0..3).map(replica).collect(),
            published: Published::default(),
            version: 1,
            topology,
        };
        world.published.on_created(MEMBERSHIP);
        world.configure("requirepass", "");
        (0..3).for_each(|shard| world.assign(shard));
        world
    }

    fn conditions(&self) -> Conditions {
        Conditions {
            monotonic_ms: self.now_ms,
            memory_limit: 64 << 20,
            may_take_long: true,
            ..Conditions::default()
        }
    }

    pub fn configure(&mut self, name: &str, value: &str) {
        self.everywhere(&["CONFIG", "SET", name, value]);
    }

    pub fn everywhere(&mut self, words: &[&str]) {
        let mut request = Vec::new();
        encode_request(words, &mut request);
        (0..3).for_each(|shard| assert_eq!(self.operate(shard, &request), b"+OK\r\n"));
    }

    /// Makes a shard one that has not compared its users with those of the first.
    pub fn doubt_users(&mut self, shard: usize) {
        self.replicas[shard].engine.set_shard_role(ShardRole { cache_bytes: 0, is_further: true });
    }

    pub fn share_with(&mut self, shard: usize) {
        let ShardReply::Inventory(inventory) = self.take_step(shard, &ShardStep::Inventory) else { panic!() };
        let ShardReply::Update(update) = self.take_step(0, &ShardStep::Compare(inventory)) else { panic!() };
        self.take_step(shard, &ShardStep::Adopt(update));
    }

    pub fn operate(&mut self, shard: usize, request: &[u8]) -> Vec<u8> {
        let conditions = self.conditions();
        self.replicas[shard].engine.run(OPERATOR, request, 0, conditions).unwrap();
        self.commit(shard)
    }

    fn take_step(&mut self, shard: usize, step: &ShardStep) -> ShardReply {
        ShardReply::parse(&self.operate(shard, &step.request())).unwrap()
    }

    /// Queues the responses for clients, and returns the replies for the operator.
    fn commit(&mut self, shard: usize) -> Vec<u8> {
        let conditions = self.conditions();
        let Replica { engine, attachments, responses, .. } = &mut self.replicas[shard];
        engine.tick(conditions);
        let table = engine.table_mut();
        drop(table.take_log());
        table.commit(table.position());
        let mut replies = Vec::new();
        for outgoing in engine.responses() {
            match (outgoing.client, outgoing.response) {
                (OPERATOR, Response::Answer(answer)) => replies = answer.replies.to_vec(),
                (client, response) => {
                    responses.push_back((client as usize, attachments[client as usize], response))
                }
            }
        }
        replies
    }

    fn assign(&mut self, shard: usize) {
        let own = self.layout.ranges.iter().filter(|(_, id)| *id as usize == shard);
        let slots = own.fold(SlotSet::default(), |all, (range, _)| all.union(&SlotSet::of(range.clone())));
        self.version += 1;
        self.take_step(shard, &ShardStep::Assign { version: self.version, slots });
        while let ShardReply::Status(status) = self.take_step(shard, &ShardStep::Survey(SlotSet::default()))
            && status.is_busy
        {
            self.now_ms += 1;
        }
    }

    /// Moves a range to another shard. The routers learn of it only from `announce`.
    pub fn migrate(&mut self, range: usize, target: usize) {
        let source = std::mem::replace(&mut self.layout.ranges[range].1, target as u32) as usize;
        let slots = SlotSet::of(RANGES[range].clone());
        self.layout.version += 1;
        self.version += 1;
        let version = self.version;
        self.take_step(target, &ShardStep::BeginImport { version, slots: slots.clone() });
        self.take_step(source, &ShardStep::BeginExport { version, slots, piece_bytes: 1 << 20 });
        while let ShardReply::Piece(piece) = self.take_step(source, &ShardStep::Pull { version }) {
            let is_last = piece.is_last;
            self.take_step(target, &ShardStep::Push { version, piece });
            if is_last {
                break;
            }
        }
        self.assign(source);
        self.assign(target);
    }

    pub fn announce(&mut self) {
        self.topology = Arc::new(Topology::new(self.layout.clone(), Some(&self.topology), self.now_ms));
        self.routers.iter_mut().for_each(|router| router.set_topology(Arc::clone(&self.topology)));
    }

    pub fn set_leader(&mut self, shard: usize, leader: Option<u64>) {
        let before = std::mem::replace(&mut self.layout.shards[shard].leader, leader);
        self.announce();
        if let Some(member) = before.filter(|_| leader.is_none()) {
            self.replicas[shard].requests.clear();
            self.routers.iter_mut().for_each(|router| router.on_lost(member, self.now_ms));
        }
    }

    /// Moves a leadership as planned, so that the clients miss nothing.
    pub fn hand_over(&mut self, shard: usize, leader: u64) {
        let replica = &mut self.replicas[shard];
        for (client, attachment) in replica.attachments.into_iter().enumerate().filter(|it| it.1 > 0) {
            replica.engine.detach(client as u64);
            replica.responses.push_back((client, attachment, Response::Detached(Reason::SteppedDown)));
        }
        self.set_leader(shard, Some(leader));
        self.settle();
    }

    /// Polls the routers, and passes one message on. Returns false if nothing was to be done.
    pub fn step(&mut self) -> bool {
        let mut is_busy = false;
        for (client, router) in self.routers.iter_mut().enumerate() {
            let mut network = Network {
                client,
                layout: &self.layout,
                replicas: &mut self.replicas,
                published: &mut self.published,
                checked: None,
            };
            let status = router.poll(&mut network, self.now_ms);
            let checked = network.checked;
            if let Some(map) = checked {
                router.on_map_checked(self.published.can_confirm(map, MEMBERSHIP));
            }
            is_busy |= status == Status::Busy || checked.is_some();
            self.closed.extend((status == Status::Closed).then_some(client));
        }
        let has_mail = |it: &Replica| !it.requests.is_empty() || !it.responses.is_empty();
        let ready =
            Vec::from_iter((0..3).filter(|at| !self.stalled.contains(at) && has_mail(&self.replicas[*at])));
        let Some(&shard) = ready.get(self.random.below(6) as usize % ready.len().max(1)) else {
            return is_busy;
        };
        let conditions = self.conditions();
        let replica = &mut self.replicas[shard];
        if let Some((client, attachment, response)) = replica.responses.pop_front() {
            self.routers[client].on_response(shard as u32, attachment, response, self.now_ms);
        } else if let Some((client, attachment, request)) = replica.requests.pop_front() {
            replica.attachments[client] = attachment;
            if let Request::Call(call) = request {
                if let Some(session) = call.session {
                    replica.engine.attach(client as u64, session, self.now_ms).unwrap();
                }
                replica.engine.run(client as u64, &call.requests, call.waited_ms, conditions).unwrap();
            } else {
                replica.engine.detach(client as u64);
                replica.responses.extend((request == Request::Cancel).then_some((
                    client,
                    attachment,
                    Response::Closed,
                )));
            }
            self.commit(shard);
        }
        true
    }

    /// Runs until nothing happens within the longest pause between retries.
    pub fn settle(&mut self) {
        for _ in 0..4 {
            while self.step() {}
            self.now_ms += 50;
        }
    }

    /// Sends inline requests, which semicolons separate.
    pub fn send(&mut self, client: usize, requests: &str) {
        self.routers[client].input().extend_from_slice((requests.replace(';', "\n") + "\n").as_bytes());
    }

    /// Sends requests, and returns all that the client has received, separated by semicolons.
    pub fn ask(&mut self, client: usize, requests: &str) -> String {
        self.send(client, requests);
        self.settle();
        let router = &mut self.routers[client];
        let bytes = Vec::from_iter(router.output().iter().map(|it| &it[..])).concat();
        router.on_written(bytes.len());
        let mut rest = &bytes[..];
        let mut replies = Vec::new();
        while !rest.is_empty() {
            let (frame, len) = Frame::parse(rest).unwrap().unwrap();
            replies.push(show(&frame));
            rest = &rest[len..];
        }
        replies.join("; ")
    }

    #[track_caller]
    pub fn check(&mut self, client: usize, requests: &str, replies: &str) {
        assert_eq!(self.ask(client, requests), replies, "{requests}");
    }
}

/// Shows only the code of an error other than `MOVED`.
fn show(frame: &Frame) -> String {
    match frame {
        Frame::Error(text) if !text.starts_with(b"MOVED") => {
            String::from_utf8_lossy(text).split(' ').take(1).collect()
        }
        Frame::Status(text) | Frame::Bulk(text) | Frame::Error(text) => String::from_utf8_lossy(text).into(),
        Frame::Integer(number) => number.to_string(),
        Frame::Null | Frame::NullArray => "nil".into(),
        Frame::Array(items) | Frame::Map(items) | Frame::Push(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(show)).join(" "))
        }
        other => format!("{other:?}"),
    }
}
