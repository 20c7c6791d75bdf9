//! Clients that run transactions over several sites and record their history. Each client runs one
//! transaction at a time.
//!
//! A client generates a random transaction ([`super::workload`]) and sends it to a node of the coordinating
//! site. Without a reply it retries under the same transaction id, there or at another node, until it knows
//! the outcome or the id has expired. An aborted transaction is tried again under a new id. The new attempt
//! keeps the transaction's age, which is its priority in lock conflicts (wait-die), but writes new values:
//! every value is written only once, so that a read identifies the write it saw.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checker::atomic_commit::Decision;
use quorate_checker::isolation::{Op as Recorded, Status, Transaction};
use quorate_commit::{Age, Outcome, Refusal, SiteId, Timestamp, TxnId};

use super::Load;
use super::workload::{Generator, Work};
use crate::base::env::Env;
use crate::base::epochs::NAME_EPOCHS;
use crate::base::event::{Begin, ClientEvent, Event, NodeEvent, Reply, Request};
use crate::draw::one_of;
use crate::label;
use crate::node::ledger::data::{self, Op, account};
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};
use crate::verdict::commit::{is_list, recorded_read, txn_of};

/// The maximum number of retries of an aborted transaction. The limit does not apply to probes, the clients
/// that check that each site has recovered.
const MAX_RETRIES: u64 = 6;

#[derive(Debug)]
enum Task {
    Transaction {
        txn: TxnId,
        age: Age,
        retries: u64,
        work: Work,
        /// The transaction's index in the history.
        recorded: usize,
    },
    /// Reads all accounts as of a timestamp.
    SnapshotRead {
        at: Timestamp,
        /// The balances of the sites that have replied.
        found: BTreeMap<usize, i64>,
    },
}

#[derive(Debug)]
struct Pending {
    /// The number of the latest request; replies to earlier ones are ignored. 0 if no request is in flight.
    number: u64,
    task: Task,
}

#[derive(Debug, Default)]
struct Client {
    /// For a probe (a client of the recovery phase), the site at which it must commit one transaction.
    probe: Option<usize>,
    served: bool,
    number: u64,
    generator: Generator,
    pending: Option<Pending>,
}

/// The clients of the load. In the recovery phase, one more client per site is appended, to probe that site.
#[derive(Debug, Default)]
pub struct TransactionClients {
    clients: Vec<Client>,
    stopped: bool,
}

impl Load for TransactionClients {
    fn stop(&mut self) {
        self.stopped = true;
    }

    fn requests_in_flight(&self) -> usize {
        self.clients.iter().filter(|client| client.pending.is_some()).count()
    }

    /// Starts a probe for each site: a client that retries until that site commits one of its transactions.
    fn probe(&mut self, _members: &[usize], env: &mut Env) {
        for site in 0..env.swarm.groups {
            let client = self.clients.len();
            let generator = Generator::new(client);
            self.clients.push(Client { probe: Some(site), generator, ..Client::default() });
            env.schedule(0, Event::Client(ClientEvent::NextRequest { client }));
        }
    }

    fn unserved(&self) -> Vec<usize> {
        self.clients.iter().filter(|client| !client.served).filter_map(|client| client.probe).collect()
    }
}

impl TransactionClients {
    pub fn new(count: usize, env: &mut Env) -> Self {
        let client = |at| Client { generator: Generator::new(at), ..Client::default() };
        let clients = (0..count).map(client).collect();
        for client in 0..count {
            let delay = env.random.clients.below(500_000);
            env.schedule(delay, Event::Client(ClientEvent::NextRequest { client }));
        }
        TransactionClients { clients, stopped: false }
    }

    pub fn handle(&mut self, event: ClientEvent, env: &mut Env) {
        match event {
            ClientEvent::NextRequest { client } => {
                env.trace.event(32, env.now, client as u64, 0);
                let wanted = self.clients[client].probe.is_some() || !self.stopped;
                match &self.clients[client].pending {
                    Some(_) => self.send(client, env),
                    None if wanted => self.begin(client, env),
                    None => {}
                }
            }
            ClientEvent::Timeout { client, number } => self.receive(client, number, Reply::Lost, env),
            ClientEvent::Reply { client, number, reply } => self.receive(client, number, reply, env),
        }
    }

    /// Draws a client's next task (a transaction or a snapshot read) and sends its first request.
    fn begin(&mut self, at: usize, env: &mut Env) {
        let client = &mut self.clients[at];
        let snapshot = client.probe.is_none() && env.random.clients.percent(15);
        let task = if snapshot {
            let back = env.random.clients.below(env.swarm.election_us());
            Task::SnapshotRead { at: Timestamp(env.now.saturating_sub(back)), found: BTreeMap::new() }
        } else {
            let work = match client.probe {
                Some(site) => client.generator.probe(site, env),
                None => client.generator.draw(env),
            };
            client.new_transaction(at, Age(env.now), 0, work, env)
        };
        client.pending = Some(Pending { number: 0, task });
        self.send(at, env);
    }

    /// Sends those requests of a client's transaction or snapshot read that have no reply yet.
    fn send(&mut self, at: usize, env: &mut Env) {
        let client = &mut self.clients[at];
        let Some(pending) = &mut client.pending else { return };
        client.number += 1;
        let number = client.number;
        pending.number = number;
        let requests: Vec<(usize, Request)> = match &pending.task {
            Task::Transaction { txn, age, work, .. } => {
                let works = work.iter().map(|(site, ops)| (SiteId(*site as u64), data::work(ops)));
                let begin =
                    Begin { txn: *txn, age: *age, protocol: env.commit_protocol(), works: works.collect() };
                vec![(txn.coordinator.0 as usize, Request::Begin(Box::new(begin)))]
            }
            Task::SnapshotRead { at, found } => {
                let missing = (0..env.swarm.groups).filter(|site| !found.contains_key(site));
                let read = |site| data::encode_ops(&[Op::Read(account(site))]);
                let request = |site| Request::SnapshotRead { at: *at, payload: read(site) };
                missing.map(|site| (site, request(site))).collect()
            }
        };
        for (site, request) in requests {
            env.stats.operations += 1;
            let node = one_of(&mut env.random.clients, &env.endpoints[site]);
            let label = label::of_request(&request);
            record!(env, TraceEvent::Request { client: at as u64, number, node: node as u64 + 1, label });
            let delay = env.random.clients.between(50, 500);
            let event = NodeEvent::Request { client: at, number, request };
            env.schedule(delay, Event::Node { node, life: None, event });
        }
        let timeout = env.swarm.load.patience_us;
        env.schedule(timeout, Event::Client(ClientEvent::Timeout { client: at, number }));
    }

    fn receive(&mut self, at: usize, number: u64, reply: Reply, env: &mut Env) {
        let client = &mut self.clients[at];
        let Some(mut pending) = client.pending.take_if(|pending| pending.number == number) else { return };
        env.trace.event(33, env.now, at as u64, number);
        record!(env, TraceEvent::Reply { client: at as u64, number, label: label::of_reply(&reply) });
        env.stats.answered += u64::from(!matches!(reply, Reply::Refused | Reply::Lost));
        let progress = match &mut pending.task {
            Task::SnapshotRead { at, found } => receive_balance(*at, found, reply, env),
            Task::Transaction { .. } => client.receive_outcome(at, &mut pending.task, reply, env),
        };
        if let Progress::MoreReplies = progress {
            client.pending = Some(pending);
            return;
        }
        let retry_us = env.random.clients.between(500, 2 * env.swarm.tick_us);
        let delay = match progress {
            Progress::Retry => {
                // Other sites may refuse the same request. Reset the request number, so that their replies
                // are ignored and only one retry is scheduled.
                client.pending = Some(Pending { number: 0, ..pending });
                retry_us
            }
            _ if client.probe.is_some() && !client.served => retry_us,
            _ if client.probe.is_some() || self.stopped => return,
            _ => 1_000 + env.random.clients.below(env.swarm.load.think_us + 1),
        };
        env.schedule(delay, Event::Client(ClientEvent::NextRequest { client: at }));
    }
}

/// The effect of a reply on a client's pending transaction or snapshot read.
enum Progress {
    Done,
    /// The client still waits for the replies of other sites.
    MoreReplies,
    Retry,
}

/// Adds the balance in one site's reply to `found`, the results of the snapshot read at timestamp `at`. Once
/// all sites have replied, records the balances for the checker.
fn receive_balance(at: Timestamp, found: &mut BTreeMap<usize, i64>, reply: Reply, env: &mut Env) -> Progress {
    match reply {
        Reply::Snapshot { site, result } => {
            let Some(balance) = balance(&result) else { return Progress::Retry };
            found.insert(site, balance);
            if found.len() < env.swarm.groups {
                return Progress::MoreReplies;
            }
            let reader = env.commit_checks.history.len() as u64;
            let balances: Vec<i64> = found.values().copied().collect();
            log!(env, "the balances as of {at} are {balances:?}");
            env.commit_checks.balances.push((reader, balances));
            Progress::Done
        }
        // A snapshot read is not retried once its timestamp is older than twice the client's timeout.
        _ if env.now > at.0 + 2 * env.swarm.load.patience_us => Progress::Done,
        _ => Progress::Retry,
    }
}

impl Client {
    /// Gives `work` a new transaction id and new values, adds it to the history, and returns the task that
    /// runs it.
    fn new_transaction(&mut self, at: usize, age: Age, retries: u64, mut work: Work, env: &mut Env) -> Task {
        self.generator.assign_values(&mut work);
        let coordinator = SiteId(self.generator.coordinator(self.probe, &work, env) as u64);
        let number = (at as u64) << 32 | self.generator.next_number();
        let txn = TxnId { epoch: env.epoch(), coordinator, number };
        let recorded = env.commit_checks.history.len();
        env.commit_checks.begun(txn_of(txn), work.keys().map(|site| *site as u64));
        let invoked = env.checks.next_timestamp();
        let ops = recorded_writes(&work, None);
        let (id, process, status) = (recorded as u64, at as u64, Status::Unknown);
        env.commit_checks.history.push(Transaction {
            id,
            process,
            invoked,
            completed: u64::MAX,
            status,
            ops,
        });
        Task::Transaction { txn, age, retries, work, recorded }
    }

    /// Handles a reply to a transaction.
    fn receive_outcome(&mut self, at: usize, task: &mut Task, reply: Reply, env: &mut Env) -> Progress {
        let Task::Transaction { txn, age, retries, work, recorded } = task else { return Progress::Retry };
        let (txn, recorded) = (*txn, *recorded);
        let expired = txn.epoch + NAME_EPOCHS < env.epoch();
        let outcome = match reply {
            Reply::Outcome(outcome) => outcome,
            _ if expired => return unknown_outcome(env),
            _ => return Progress::Retry,
        };
        let decision = match outcome {
            Outcome::Committed { .. } => Decision::Commit,
            Outcome::Aborted(_) => Decision::Abort,
            Outcome::Refused(Refusal::Malformed | Refusal::NotCoordinator) => {
                env.checks.fail("Asked", format!("transaction {txn}: {outcome:?}"));
                return Progress::Done;
            }
            // The transaction's id is too old: the site may have decided the transaction and then forgotten
            // it.
            Outcome::Refused(Refusal::Stale) => return unknown_outcome(env),
            Outcome::Refused(_) | Outcome::Unknown if expired => return unknown_outcome(env),
            Outcome::Refused(_) | Outcome::Unknown => return Progress::Retry,
        };
        let verdict = env.commit_checks.replied(at, txn_of(txn), decision);
        env.checks.check(verdict);
        let completed = env.checks.next_timestamp();
        let record = &mut env.commit_checks.history[recorded];
        record.completed = completed;
        match outcome {
            Outcome::Committed { first, answers, .. } => {
                record.status = Status::Committed;
                record.ops = recorded_ops(work, first, &answers);
                if work.values().all(|ops| matches!(ops[..], [Op::Read(ref key)] if key.starts_with(b"a"))) {
                    let balances: Vec<i64> =
                        answers.iter().filter_map(|(_, answer)| balance(answer)).collect();
                    env.commit_checks.balances.push((recorded as u64, balances));
                }
                self.served = true;
                Progress::Done
            }
            _ => {
                record.status = Status::Aborted;
                if *retries >= MAX_RETRIES && self.probe.is_none() {
                    return Progress::Done;
                }
                let (age, retries, work) = (*age, *retries + 1, std::mem::take(work));
                *task = self.new_transaction(at, age, retries, work, env);
                Progress::Retry
            }
        }
    }
}

fn unknown_outcome(env: &mut Env) -> Progress {
    env.stats.ambiguous += 1;
    Progress::Done
}

fn balance(result: &Bytes) -> Option<i64> {
    data::decode_found(result).ok()?.first()?.1.last().copied()
}

/// Converts the writes of a transaction for the history. `before` holds the number of versions that each key
/// had before the transaction.
fn recorded_writes(work: &Work, before: Option<&BTreeMap<(usize, Bytes), usize>>) -> Vec<Recorded> {
    let mut recorded = Vec::new();
    for (site, ops) in work {
        for op in ops {
            let Op::Put(key, value) = op else { continue };
            let (key, value) = (key.clone(), *value as u64);
            if is_list(&key) {
                recorded.push(Recorded::Append { key, value });
            } else {
                let versions = before.and_then(|before| before.get(&(*site, key.clone())));
                let version = versions.map(|versions| *versions as u64 + 1);
                recorded.push(Recorded::Write { key, value, version });
            }
        }
    }
    recorded
}

/// Converts the reads and writes of a committed transaction for the history. The writes are included only if
/// `first` is true, which means that the transaction took its success branch.
fn recorded_ops(work: &Work, first: bool, answers: &[(SiteId, Bytes)]) -> Vec<Recorded> {
    let mut recorded = Vec::new();
    let mut before = BTreeMap::new();
    for (site, answer) in answers {
        let site = site.0 as usize;
        let Ok(found) = data::decode_found(answer) else { continue };
        let mut found = found.into_iter();
        for op in work.get(&site).into_iter().flatten() {
            match op {
                Op::Scan(_) => {
                    recorded.extend(found.by_ref().map(|(key, values)| recorded_read(key, &values)));
                }
                Op::Put(key, _) => {
                    let versions = found.next().map_or(0, |(_, values)| values.len());
                    before.insert((site, key.clone()), versions);
                }
                Op::Read(key) => {
                    let values = found.next().map_or(Vec::new(), |(_, values)| values);
                    if !key.starts_with(b"a") {
                        recorded.push(recorded_read(key.clone(), &values));
                    }
                }
                Op::Add(..) => drop(found.next()),
            }
        }
    }
    if first {
        recorded.extend(recorded_writes(work, Some(&before)));
    }
    recorded
}
