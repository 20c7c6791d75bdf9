//! Simulated clients that read and write the key-value store, and record the history of their operations.
//! Each sends one request at a time.
//!
//! A request ends in one of three ways that the checks must distinguish: it is answered; it is refused, so it
//! certainly was not and will not be executed; or its outcome is unknown, because the reply does not arrive
//! or the connection is lost. Every value is written once, so a read identifies the write it saw.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checker::history::{Call, Completion, Operation, Record, Return};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_kv::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, KeyRange, KeyValue, LeaseId, Op, OpResult,
    Outcome, Put, Range, Txn,
};

use super::across::Across;
use crate::base::env::Env;
use crate::base::event::{ClientEvent, Event, NodeEvent, Reply, Request};
use crate::draw::one_of;
use crate::label;
use crate::story::event::TraceEvent;
use crate::story::trace::record;

#[derive(Debug)]
struct Pending {
    number: u64,
    kind: Kind,
    /// The positions of the request's operations in the history.
    operations: Vec<usize>,
}

/// The kind of a request, which decides how its reply is read.
#[derive(Clone, Debug)]
enum Kind {
    Puts,
    Get,
    Delete,
    Cas,
    Across(Across),
    /// A request that involves a lease. For a put of a leased key, this holds the put's position in the
    /// separate history of leased keys.
    Leased(Option<usize>),
    Other,
}

#[derive(Debug, Default)]
struct Client {
    node: usize,
    group: GroupId,
    /// True for a probe, which is a client of the recovery phase. A probe sends puts to one node until a put
    /// is answered.
    probe: bool,
    served: bool,
    number: u64,
    pending: Option<Pending>,
    /// For each key, the last revision that the client knows.
    revisions: BTreeMap<Bytes, u64>,
    newest: i64,
    lease: Option<LeaseId>,
}

/// The clients of the load, followed by the probes, which are the clients of the recovery phase.
#[derive(Debug, Default)]
pub struct Clients {
    clients: Vec<Client>,
    /// True once the load has stopped. Only probes, the clients of the recovery phase, then send requests.
    pub stopped: bool,
}

impl Clients {
    pub fn new(load: usize, env: &mut Env) -> Self {
        let clients: Vec<Client> =
            (0..load).map(|_| Client { group: FIRST_GROUP, ..Client::default() }).collect();
        for client in 0..load {
            let delay = env.random.clients.below(500_000);
            env.schedule(delay, Event::Client(ClientEvent::NextRequest { client }));
        }
        Clients { clients, stopped: false }
    }

    /// Starts a probe for each of these nodes: a client that sends puts to its node until one is answered.
    pub fn probe(&mut self, group: GroupId, nodes: &[usize], env: &mut Env) {
        for &node in nodes {
            let client = self.clients.len();
            self.clients.push(Client { node, group, probe: true, ..Client::default() });
            env.schedule(0, Event::Client(ClientEvent::NextRequest { client }));
        }
    }

    /// Returns the ids of the nodes that have not yet answered their probe (a client of the recovery phase).
    pub fn unserved(&self) -> Vec<usize> {
        let unserved = self.clients.iter().filter(|client| client.probe && !client.served);
        unserved.map(|client| client.node + 1).collect()
    }

    pub fn in_flight(&self) -> usize {
        self.clients.iter().filter(|client| client.pending.is_some()).count()
    }

    pub fn handle(&mut self, event: ClientEvent, env: &mut Env) {
        match event {
            ClientEvent::NextRequest { client } => {
                env.trace.event(30, env.now, client as u64, 0);
                let idle = self.clients[client].pending.is_none();
                if idle && (self.clients[client].probe || !self.stopped) {
                    self.send(client, env);
                }
            }
            ClientEvent::Timeout { client, number } => self.receive(client, number, Reply::Lost, env),
            ClientEvent::Reply { client, number, reply } => self.receive(client, number, reply, env),
        }
    }

    fn send(&mut self, at: usize, env: &mut Env) {
        let client = &mut self.clients[at];
        client.number += 1;
        client.may_change_keyspace(env);
        let (request, kind, operations) = client.draw(at, env);
        // Every third client acts as the restricted user `guest`, but only in requests that the permission
        // model covers.
        let is_guest =
            at % 3 == 2 && !client.probe && matches!(kind, Kind::Puts | Kind::Get | Kind::Delete | Kind::Cas);
        let request = if is_guest && client.group != FIRST_GROUP {
            Request::AsGuest(Box::new(request))
        } else {
            request
        };
        let group = if let Kind::Across(_) = kind { FIRST_GROUP } else { client.group };
        let number = client.number;
        env.stats.operations += 1;
        client.pending = Some(Pending { number, kind, operations });
        if !client.probe && env.random.clients.percent(25) {
            let nodes = env.serving(client.group);
            client.node = one_of(&mut env.random.clients, &nodes);
        }
        let node = client.node as u64 + 1;
        let label = || label::in_group(group, label::of_request(&request));
        record!(env, TraceEvent::Request { client: at as u64, number, node, label: label() });
        let event = NodeEvent::Request { client: at, number, request };
        let delay = env.random.clients.between(50, 500);
        env.schedule(delay, event.to(client.node, group));
        let timeout = env.swarm.load.patience_us;
        env.schedule(timeout, Event::Client(ClientEvent::Timeout { client: at, number }));
    }

    fn receive(&mut self, at: usize, number: u64, reply: Reply, env: &mut Env) {
        let client = &mut self.clients[at];
        let Some(pending) = client.pending.take_if(|pending| pending.number == number) else { return };
        env.trace.event(31, env.now, at as u64, number);
        record!(env, TraceEvent::Reply { client: at as u64, number, label: label::of_reply(&reply) });
        let answered = !matches!(reply, Reply::Refused | Reply::Lost);
        env.stats.answered += u64::from(answered);
        env.stats.ambiguous += u64::from(matches!(reply, Reply::Lost));
        client.record_reply(pending, reply, env);
        client.served |= answered;
        let continues = if client.probe { !client.served } else { !self.stopped };
        if continues {
            if !client.probe && !answered {
                let nodes = env.serving(client.group);
                client.node = one_of(&mut env.random.clients, &nodes);
            }
            // In a long run, a client's pause between requests can exceed the time allowed for recovery. So a
            // probe, which tests the recovery, retries sooner.
            let think_us = env.swarm.load.think_us;
            let think_us = if client.probe { think_us.min(env.swarm.tick_us) } else { think_us };
            let delay = 1_000 + env.random.clients.below(think_us + 1);
            env.schedule(delay, Event::Client(ClientEvent::NextRequest { client: at }));
        }
    }
}

impl Client {
    /// Sometimes moves the client to another keyspace, so that some keyspaces are crowded and others are
    /// quiescent.
    fn may_change_keyspace(&mut self, env: &mut Env) {
        if env.swarm.keyspaces > 0
            && !self.probe
            && env.random.clients.percent(if self.group == FIRST_GROUP { 20 } else { 6 })
        {
            let groups = env.keyspaces();
            let group = one_of(&mut env.random.clients, &groups);
            *self = Client { group, node: env.serving(group)[0], number: self.number, ..Client::default() };
        }
    }

    /// Draws a random request and adds its operations to the history.
    fn draw(&mut self, at: usize, env: &mut Env) -> (Request, Kind, Vec<usize>) {
        let value = Bytes::from(format!("c{at}-{}", self.number));
        let key = key(env.random.clients.below(env.swarm.load.keys));
        if self.probe {
            return self.puts(at, vec![key], value, env);
        }
        if env.swarm.load.leases && env.random.clients.percent(20) {
            return self.draw_lease(at, value, env);
        }
        if env.swarm.load.compact && self.newest > 2 && env.random.clients.percent(3) {
            let revision = self.newest - env.random.clients.below(5).min(self.newest as u64 - 1) as i64;
            return (Request::Write(Command::Compact { revision }), Kind::Other, Vec::new());
        }
        if env.random.clients.percent(env.swarm.load.read_percent) {
            return self.read(at, key, env);
        }
        match env.random.clients.below(10) {
            0..5 => self.puts(at, vec![key], value, env),
            5 => {
                let keys = (0..env.swarm.load.keys).map(self::key).collect();
                self.puts(at, keys, value, env)
            }
            6..8 => {
                let operations =
                    env.checks.invoke(self.group, at as u64, vec![Call::Delete { key: key.clone() }]);
                let delete = DeleteRange { range: single(&key), prev_kv: false };
                (Request::Write(Command::DeleteRange(delete)), Kind::Delete, operations)
            }
            _ => self.cas(at, key, value, env),
        }
    }

    fn puts(&self, at: usize, keys: Vec<Bytes>, value: Bytes, env: &mut Env) -> (Request, Kind, Vec<usize>) {
        let call = |key: &Bytes| Call::Put { key: key.clone(), value: value.clone() };
        let operations = env.checks.invoke(self.group, at as u64, keys.iter().map(call).collect());
        let mut puts: Vec<Put> = keys.iter().map(|key| put(key, &value)).collect();
        let command = match puts.len() {
            1 => Command::Put(puts.remove(0)),
            _ => {
                let success = puts.into_iter().map(Op::Put).collect();
                Command::Txn(Box::new(Txn { success, ..Txn::default() }))
            }
        };
        (Request::Write(command), Kind::Puts, operations)
    }

    fn read(&self, at: usize, key: Bytes, env: &mut Env) -> (Request, Kind, Vec<usize>) {
        let all = env.random.clients.percent(20);
        let keys = if all { (0..env.swarm.load.keys).map(self::key).collect() } else { vec![key.clone()] };
        let calls = keys.into_iter().map(|key| Call::Get { key }).collect();
        let operations = env.checks.invoke(self.group, at as u64, calls);
        let span = KeyRange { key: Bytes::from_static(b"k"), end: Bytes::from_static(b"l") };
        let range = Range { range: if all { span } else { single(&key) }, ..Range::default() };
        (Request::Read(range), Kind::Get, operations)
    }

    fn cas(&self, at: usize, key: Bytes, value: Bytes, env: &mut Env) -> (Request, Kind, Vec<usize>) {
        let expect = self.revisions.get(&key).copied().unwrap_or(0);
        let call = Call::Cas { key: key.clone(), expect, value: value.clone() };
        let operations = env.checks.invoke(self.group, at as u64, vec![call]);
        let txn = Txn {
            compare: vec![Compare {
                range: single(&key),
                result: CompareResult::Equal,
                target: CompareTarget::Mod(expect as i64),
            }],
            success: vec![Op::Put(put(&key, &value))],
            failure: vec![Op::Range(Range { range: single(&key), ..Range::default() })],
        };
        if env.swarm.keyspaces > 0
            && env.lasting_keyspaces().contains(&self.group)
            && env.random.clients.percent(60)
        {
            let (request, across) = Across::draw(self.group, operations[0], txn, (key, value), env);
            return (request, Kind::Across(across), Vec::new());
        }
        (Request::Write(Command::Txn(Box::new(txn))), Kind::Cas, operations)
    }

    fn draw_lease(&mut self, at: usize, value: Bytes, env: &mut Env) -> (Request, Kind, Vec<usize>) {
        let Some(lease) = self.lease else {
            let id = ((at as i64 + 1) << 32) | self.number as i64;
            self.lease = Some(id);
            let ttl = env.random.clients.between(1, 3) as i64;
            return (Request::Write(Command::LeaseGrant { id, ttl }), Kind::Other, Vec::new());
        };
        match env.random.clients.below(10) {
            0 => {
                self.lease = None;
                self.draw_lease(at, value, env)
            }
            1..5 => (Request::KeepAlive(lease), Kind::Leased(None), Vec::new()),
            _ => {
                let key = Bytes::from(format!("lease{}", env.random.clients.below(3)));
                let call = Call::Put { key: key.clone(), value: value.clone() };
                let invoked = env.checks.next_timestamp();
                let outcome = Completion::Ambiguous;
                let client = at as u64;
                env.checks.store(self.group).leased.push(Operation {
                    client,
                    invoked,
                    answered: u64::MAX,
                    call,
                    outcome,
                });
                let recorded = Some(env.checks.store(self.group).leased.len() - 1);
                let command = Command::Put(Put { lease, ..put(&key, &value) });
                (Request::Write(command), Kind::Leased(recorded), Vec::new())
            }
        }
    }

    /// Records the reply in the history, as the outcome of the request's operations.
    fn record_reply(&mut self, pending: Pending, reply: Reply, env: &mut Env) {
        let answered = env.checks.next_timestamp();
        if let Reply::Applied { revision, .. } | Reply::Range { revision, .. } = &reply {
            self.newest = self.newest.max(*revision);
        }
        if let Kind::Across(across) = &pending.kind {
            return across.record(&reply, answered, env);
        }
        if let Kind::Leased(recorded) = pending.kind {
            if let Reply::Ttl(None) | Reply::Applied { outcome: Err(_), .. } = &reply {
                self.lease = None;
            }
            if let Some(operation) = recorded.and_then(|at| env.checks.store(self.group).leased.get_mut(at)) {
                operation.answered = answered;
                operation.outcome = outcome(&pending.kind, &operation.call, &reply);
            }
            return;
        }
        for at in pending.operations {
            let operation = &mut env.checks.store(self.group).operations[at];
            operation.outcome = outcome(&pending.kind, &operation.call, &reply);
            if operation.outcome != Completion::Ambiguous {
                operation.answered = answered;
            }
            if let Completion::Ok(answer) = &operation.outcome {
                let revision = match answer {
                    Return::Get { record, .. } | Return::Cas { found: record, succeeded: false, .. } => {
                        record.as_ref().map_or(0, |record| record.mod_revision)
                    }
                    Return::Delete { .. } => 0,
                    _ => answer.revision(),
                };
                self.revisions.insert(operation.call.key().clone(), revision);
            }
        }
    }
}

/// Derives the outcome of one operation from the reply.
fn outcome(kind: &Kind, call: &Call, reply: &Reply) -> Completion {
    match (kind, reply) {
        (_, Reply::Lost) => Completion::Ambiguous,
        // A command that the state machine rejects changes nothing.
        (_, Reply::Refused | Reply::Applied { outcome: Err(_), .. }) => Completion::Failed,
        (Kind::Get, Reply::Range { found, revision }) => {
            let record = found.kvs.iter().find(|kv| kv.key == call.key()).map(record);
            Completion::Ok(Return::Get { revision: *revision as u64, record })
        }
        (Kind::Puts | Kind::Leased(_), Reply::Applied { revision, .. }) => {
            Completion::Ok(Return::Put { revision: *revision as u64 })
        }
        (Kind::Delete, Reply::Applied { outcome: Ok(Outcome::DeleteRange { deleted, .. }), revision }) => {
            Completion::Ok(Return::Delete { revision: *revision as u64, deleted: *deleted as u64 })
        }
        (Kind::Cas, Reply::Applied { outcome: Ok(Outcome::Txn(txn)), revision }) => {
            let found = match txn.responses.first().map(|response| &response.outcome) {
                Some(OpResult::Range(range)) => range.kvs.first().map(record),
                _ => None,
            };
            Completion::Ok(Return::Cas { revision: *revision as u64, succeeded: txn.succeeded, found })
        }
        _ => Completion::Ambiguous,
    }
}

fn record(kv: &KeyValue) -> Record {
    Record {
        value: kv.value.clone(),
        create_revision: kv.create_revision as u64,
        mod_revision: kv.mod_revision as u64,
        version: kv.version as u64,
    }
}

fn key(number: u64) -> Bytes {
    Bytes::from(format!("k{number}"))
}

fn single(key: &Bytes) -> KeyRange {
    KeyRange { key: key.clone(), end: Bytes::new() }
}

fn put(key: &Bytes, value: &Bytes) -> Put {
    Put { key: key.clone(), value: value.clone(), ..Put::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::options::Options;
    use crate::story::trace::Trace;
    use quorate_protocol::{Caps, Random};

    /// In a run that lasts a day, clients wait for minutes between requests. A probe (a client that tests the
    /// recovery) must retry a lost request sooner, or the recovery times out.
    #[test]
    fn a_probe_retries_soon() {
        let options = Options::default();
        let mut swarm = options.swarm();
        (swarm.load.clients, swarm.load.think_us) = (0, 600_000_000);
        for seed in 0..20 {
            let random = Random::new(seed);
            let (caps, trace) = (Caps { sparse_log: false }, Trace::new(false, |_| None));
            let mut env = Env::new(random, swarm.clone(), &options, caps, trace);
            let mut clients = Clients::new(0, &mut env);
            clients.probe(FIRST_GROUP, &[0], &mut env);
            let mut requests = 0;
            while requests < 10 {
                match env.next_event() {
                    Some(Event::Client(event)) => clients.handle(event, &mut env),
                    Some(_) => requests += 1,
                    None => panic!("a probe retries until it is served"),
                }
            }
            let each_us = swarm.load.patience_us + swarm.tick_us + 2_000;
            assert!(env.now <= 10 * each_us, "ten requests took {} us", env.now);
        }
    }
}
