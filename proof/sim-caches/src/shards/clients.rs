//! Clients behind routers. Each transaction changes the two lists of a hash tag, and reads both.
//!
//! A tag has one writer, which so knows all states that the lists may have.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;

use quorate_cache::{Address, Request};
use quorate_commands::{Answer, ClientId, LocalCall, Origin, Response};
use quorate_redis_cluster::{Host, Layout, Router, Shard, Status, Topology};
use quorate_resp::{Frame, encode_request};
use quorate_sim_base::faults::FaultClass;

use super::world::{Client, Event, FIRST, Lists, START_MS, STOP_MS, Transaction, World, shard_of};

const CLIENTS: usize = 3;
const TAGS: usize = 2;
const REQUESTS: usize = 5;

/// A list of so many elements of this size is not packed, so it is copied in pieces.
const LONG: u64 = 12;
const LONG_BYTES: usize = 800;
const MAX_PAUSE_MS: u64 = 100;

/// What a router sees of the world.
struct Links<'a> {
    world: &'a mut World,
    client: ClientId,
    attached: &'a mut BTreeMap<u32, u64>,
}

impl Host for Links<'_> {
    fn leader(&mut self, shard: u32) -> Option<u64> {
        self.world.groups.get(&shard).map(|group| group.leader)
    }

    fn send(&mut self, shard: u32, attachment: u32, request: Request) {
        if matches!(&request, Request::Call(call) if call.session.is_some()) {
            let leader = self.leader(shard);
            self.attached.extend(leader.map(|leader| (shard, leader)));
        }
        if let Some(member) = self.attached.get(&shard) {
            self.world.send(1, *member, Address { link: 0, client: self.client, attachment }, request);
        }
    }

    fn read_locally(&mut self, _: u32, _: LocalCall) -> Poll<Option<Answer>> {
        Poll::Ready(None)
    }

    fn share(&mut self) {
        unreachable!("these clients change no shared state");
    }
}

fn parse_list(frame: &Frame) -> Vec<u64> {
    let Frame::Array(elements) = frame else { panic!("LRANGE has replied {frame:?}") };
    let parse = |element: &Frame| {
        if let Frame::Bulk(text) = element {
            str::from_utf8(&text[text.len().saturating_sub(10)..]).ok()?.parse::<u64>().ok()
        } else {
            None
        }
    };
    elements.iter().map(|element| parse(element).expect("a number")).collect()
}

impl World {
    fn topology(&mut self) -> Arc<Topology> {
        let version = self.next_number();
        let map = self.map();
        let shard = |id: &u32| Shard { id: *id, leader: Some(self.groups[id].leader), replicas: Vec::new() };
        let layout = Layout {
            first: FIRST,
            is_sharded: true,
            is_proxy: true,
            shards: map.shards.iter().map(shard).collect(),
            ranges: map.ranges().map(|(range, shard)| (range.slots(), shard)).collect(),
            version,
            migrating: map.migration.map(|migration| migration.slots.slots()),
            ..Layout::default()
        };
        Arc::new(Topology::new(layout, None, self.now_ms))
    }

    pub fn announce_topology(&mut self) {
        let delay_ms = if self.draws(FaultClass::Loss, 300, "late topologies") { 100 } else { 2 };
        self.schedule(delay_ms, Event::Topology);
    }

    pub fn update_topologies(&mut self) {
        let topology = self.topology();
        self.tell_routers(&|router| {
            router.set_topology(Arc::clone(&topology));
            router.on_leaders_changed();
        });
    }

    pub fn on_lost(&mut self, member: u64) {
        let now_ms = self.now_ms;
        self.tell_routers(&|router| router.on_lost(member, now_ms));
    }

    fn tell_routers(&mut self, tell: &dyn Fn(&mut Router)) {
        self.clients.values_mut().for_each(|client| tell(&mut client.router));
        Vec::from_iter(self.clients.keys().copied()).into_iter().for_each(|id| self.poll_client(id));
    }

    pub fn add_clients(&mut self) {
        for _ in 0..CLIENTS {
            let tags = (0..TAGS).map(|_| (self.random.next_u64(), vec![Lists::default()])).collect();
            self.connect(START_MS, tags);
        }
    }

    fn connect(&mut self, delay_ms: u64, tags: Vec<(u64, Vec<Lists>)>) {
        let id = self.next_number();
        let router = Router::new(id, Origin::default(), self.topology(), true);
        let attached = BTreeMap::new();
        self.clients.insert(id, Client { router, attached, tags, pending: None, poll_ms: None, verified: 0 });
        self.schedule(delay_ms, Event::Send(id));
    }

    /// Draws a command on the lists of a tag, and applies it to them.
    fn draw_command(&mut self, tag: u64, lists: &mut Lists) -> String {
        let own = self.random.below(2) as usize;
        let [key, other] = [own, 1 - own].map(|at| format!("{{{tag}}}{at}"));
        match self.random.below(10) {
            0..3 if !lists[own].is_empty() => {
                lists[1 - own] = std::mem::take(&mut lists[own]);
                format!("RENAME {key} {other}")
            }
            3..6 if !lists[own].is_empty() => {
                lists[own].pop();
                format!("RPOP {key}")
            }
            _ => {
                let count = if lists[own].is_empty() && self.random.percent(50) { LONG } else { 1 };
                let elements = Vec::from_iter((0..count).map(|_| self.next_number()));
                lists[own].extend(&elements);
                let padding = if count == LONG { "0".repeat(LONG_BYTES) } else { String::new() };
                let words = Vec::from_iter(elements.iter().map(|element| format!("{padding}{element}")));
                format!("RPUSH {key} {}", words.join(" "))
            }
        }
    }

    pub fn send_transaction(&mut self, id: ClientId) {
        let Some(client) = self.clients.get(&id).filter(|client| client.verified < TAGS) else { return };
        let is_stopped = self.now_ms >= STOP_MS;
        if is_stopped && self.settled_ms.is_none() {
            return self.schedule(100, Event::Send(id));
        }
        let at = if is_stopped { client.verified } else { self.random.below(TAGS as u64) as usize };
        let (tag, mut outcomes) = client.tags[at].clone();
        let command = match &mut outcomes[..] {
            [lists] if !is_stopped => self.draw_command(tag, lists),
            _ => "PING".into(),
        };
        self.log(format_args!("client {id}: {command:.80}"));
        let mut requests = Vec::new();
        for line in format!("MULTI,{command},LRANGE {{{tag}}}0 0 -1,LRANGE {{{tag}}}1 0 -1,EXEC").split(',') {
            encode_request(&Vec::from_iter(line.split(' ')), &mut requests);
        }
        let client = self.clients.get_mut(&id).expect("the client is connected");
        client.router.input().extend_from_slice(&requests);
        client.pending = Some(Transaction { tag: at, outcomes, sent_ms: self.now_ms, replies: Vec::new() });
        self.stats.operations += 1;
        self.poll_client(id);
    }

    pub fn on_client_response(&mut self, member: u64, address: Address, response: Response) {
        if matches!(response, Response::Declined { .. }) {
            self.count("requests declined");
        }
        let client = self.clients.get_mut(&address.client).expect("the client is connected");
        client.router.on_response(shard_of(member), address.attachment, response, self.now_ms);
        self.poll_client(address.client);
    }

    pub fn poll_client(&mut self, id: ClientId) {
        let Some(mut client) = self.clients.remove(&id) else { return };
        let now_ms = self.now_ms;
        let mut links = Links { world: self, client: id, attached: &mut client.attached };
        let mut polls = (0..1_000).map(|_| client.router.poll(&mut links, now_ms));
        let status = polls.find(|it| !matches!(it, Status::Busy)).expect("a router comes to rest");
        let output = Vec::from_iter(client.router.output().iter().map(|bytes| &bytes[..])).concat();
        client.router.on_written(output.len());
        let mut rest = &output[..];
        while let Some((pending, (frame, len))) =
            client.pending.as_mut().zip(Frame::parse(rest).expect("RESP"))
        {
            pending.replies.push(frame);
            rest = &rest[len..];
        }
        let is_closed = matches!(status, Status::Closed);
        if let Some(ended) = client.pending.take_if(|it| is_closed || it.replies.len() >= REQUESTS) {
            self.conclude(&mut client, ended);
            let delay_ms = self.random.between(1, 40);
            self.schedule(delay_ms, Event::Send(id));
        }
        let Status::Waiting(until_ms) = status else { return self.connect(10, client.tags) };
        let poll_ms = until_ms.map(|ms| ms.max(now_ms + 1));
        if let Some(ms) = poll_ms.filter(|_| std::mem::replace(&mut client.poll_ms, poll_ms) != poll_ms) {
            self.schedule(ms - now_ms, Event::Poll(id));
        }
        self.clients.insert(id, client);
    }

    fn conclude(
        &mut self,
        client: &mut Client,
        Transaction { tag, outcomes, sent_ms, replies }: Transaction,
    ) {
        let (name, states) = &mut client.tags[tag];
        let waited_ms = self.now_ms - sent_ms;
        let results = if let Some(Frame::Array(results)) = replies.last() { &results[..] } else { &[] };
        if !self.has_had_faults && (waited_ms > MAX_PAUSE_MS || results.is_empty()) {
            self.fail("ShortPause", format!("after {waited_ms} ms without a fault: {replies:?}"));
        }
        let [_, first, second] = results else {
            self.stats.ambiguous += 1;
            if states.len() == 1 {
                states.extend(outcomes);
            }
            return;
        };
        let lists = [first, second].map(parse_list);
        if !outcomes.contains(&lists) && !self.may_have_lost {
            self.fail("Durable", format!("the tag {name} has {lists:?}, and not one of {outcomes:?}"));
        }
        *states = vec![lists];
        self.stats.answered += 1;
        client.verified += usize::from(sent_ms >= STOP_MS);
    }
}
