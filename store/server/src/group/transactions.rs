//! Transactions across keyspaces. The protocols are in `quorate-commit`; here its effects are carried out.
//!
//! ```text
//!  client ──▶ any member ── Begin ──▶ leader of one keyspace ────────┬── Message ──▶ leaders of the others
//!                 ◀──────── Outcome ─────────┘   its log: records    └─ their logs: records
//! ```
//!
//! The leader of a group drives its part, once it has applied an entry of its own. What goes between leaders may be lost: the
//! protocol sends it again, and the member that the client has asked repeats the request, under the same id, to whoever leads.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate_commit::{
    Age, Effect, Event, Message, Outcome, Protocol, Reason, Record, Refusal, SiteId, Timestamp, TxnId, Work,
};
use quorate_protocol::codec::{Encode, Writer};
use quorate_protocol::{NodeId, layout};
use quorate_wire::{PeerRequest, encode_record};

use super::Group;
use super::inputs::ApplyInput;
use super::state_machine::StateMachine;
use crate::node::groups::{FIRST_GROUP, GroupId};

/// The length of an epoch in seconds. Transactions are remembered by it.
const EPOCH_SECONDS: u64 = 10;

/// Epochs for which a decision is remembered.
const KEPT_EPOCHS: u64 = 6;

/// Until a request is repeated that nobody has answered.
const REPEAT_INTERVAL: Duration = Duration::from_millis(200);

/// End records that are held back, at most: they count among those that the site may have proposed.
const MAX_END_RECORDS: usize = 64;

/// How long the client of a committed transaction waits for its results. They are lost if the leader has changed.
const RESULTS_TIMEOUT: Duration = Duration::from_millis(500);

/// What members send each other about transactions, addressed to a group.
#[derive(Clone, Debug)]
pub enum TxnMessage {
    /// Between the sites of a transaction.
    Message(SiteId, Message),
    /// A client's transaction, to its coordinator.
    Begin(Begin),
    /// Its outcome, to the member that the client has asked.
    Outcome(TxnId, TxnResult),
}

#[derive(Clone, Debug)]
pub struct Begin {
    pub txn: TxnId,
    pub age: Age,
    pub protocol: Protocol,
    pub works: Vec<(SiteId, Work)>,
    /// The member that waits for the outcome.
    pub client: NodeId,
    /// It needs no results.
    pub is_outcome_enough: bool,
}

/// What a client is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnResult {
    Committed {
        /// All comparisons held.
        first: bool,
        /// Of each keyspace, if they are known.
        results: Vec<(SiteId, Bytes)>,
    },
    /// Nothing was done.
    Aborted(Reason),
}

/// The transactions that a leader coordinates for clients.
#[derive(Default)]
pub struct Transactions {
    is_driver: bool,
    clients: HashMap<TxnId, Client>,
    /// Records that end a transaction. Nobody waits for them, so they go into the log with the next one, or at the next tick.
    end_records: Vec<Bytes>,
}

struct Client {
    member: NodeId,
    is_outcome_enough: bool,
    /// Which branch was taken, once the transaction is committed, and since when that is known.
    committed: Option<(bool, Instant)>,
}

impl Transactions {
    pub fn drive(&mut self, group: &Arc<Group>, drive: bool) {
        if drive != self.is_driver {
            self.is_driver = drive;
            // They will ask the next leader.
            self.clients.clear();
            self.end_records.clear();
            self.step(group, Event::Drive(drive));
        }
    }

    pub fn lost(&mut self, group: &Arc<Group>, record: Record) {
        self.step(group, Event::Lost(record));
    }

    pub fn tick(&mut self, group: &Arc<Group>) {
        let is_late = |client: &mut Client| {
            client.committed.is_some_and(|(_, since)| since.elapsed() > RESULTS_TIMEOUT)
        };
        for (txn, client) in self.clients.extract_if(|_, client| is_late(client)) {
            let first = client.committed.is_some_and(|(first, _)| first);
            answer(group, client.member, txn, TxnResult::Committed { first, results: Vec::new() });
        }
        self.step(group, Event::Tick { now: now() });
        self.propose(group, Vec::new());
    }

    /// Returns true if the site needs its clock.
    pub fn is_active(&self, state: &StateMachine) -> bool {
        state.site().is_active() || !self.clients.is_empty()
    }

    pub fn take(&mut self, group: &Arc<Group>, parcel: TxnMessage) {
        match parcel {
            TxnMessage::Message(from, message) => self.step(group, Event::Receive { from, message }),
            TxnMessage::Begin(Begin { txn, age, protocol, works, client, is_outcome_enough }) => {
                let client = Client { member: client, is_outcome_enough, committed: None };
                self.clients.entry(txn).or_insert(client);
                self.step(group, Event::Tick { now: now() });
                self.step(group, Event::Floor(epoch().saturating_sub(KEPT_EPOCHS)));
                self.step(group, Event::Begin { txn, age, protocol, works });
            }
            TxnMessage::Outcome(txn, finished) => group.transactions.finish(txn, finished),
        }
    }

    fn step(&mut self, group: &Arc<Group>, event: Event) {
        let mut effects = Vec::new();
        let mut state = group.state.write();
        state.step(event, &mut effects);
        group.transactions.set_active(self.is_active(&state));
        drop(state);
        self.carry_out(group, effects);
    }

    /// Carry out what a step of the site has asked for, with the state unlocked. What it proposes goes into the log together.
    pub fn carry_out(&mut self, group: &Arc<Group>, effects: Vec<Effect>) {
        let own = SiteId(group.id.into());
        let (mut effects, mut records) = (VecDeque::from(effects), Vec::new());
        while let Some(effect) = effects.pop_front() {
            match effect {
                Effect::Propose(record @ Record::Forget { .. }) => {
                    self.end_records.push(encode_record(&encode(&record)))
                }
                Effect::Propose(record) => records.push(encode_record(&encode(&record))),
                Effect::Send { to, message } if to == own => {
                    let mut more = Vec::new();
                    group.state.write().step(Event::Receive { from: own, message }, &mut more);
                    effects.extend(more);
                }
                Effect::Send { to, message } => send(group, group_of(to), TxnMessage::Message(own, message)),
                Effect::Outcome { txn, outcome } => self.decided(group, txn, outcome),
                Effect::Settled { txn, results } => {
                    if let Some(client) = self.clients.remove(&txn) {
                        let first = client.committed.is_some_and(|(first, _)| first);
                        answer(group, client.member, txn, TxnResult::Committed { first, results });
                    }
                }
                // Reads as of a timestamp are not offered.
                Effect::Resolved { .. } | Effect::ReadDone { .. } | Effect::ReadRefused { .. } => {}
            }
        }
        if !records.is_empty() || self.end_records.len() >= MAX_END_RECORDS {
            self.propose(group, records);
        }
    }

    fn propose(&mut self, group: &Group, mut records: Vec<Bytes>) {
        records.append(&mut self.end_records);
        if !records.is_empty() {
            // A record counts only while its proposer leads.
            group.consensus().propose_as_leader(group.leadership.round(), records);
        }
    }

    /// The results of a committed transaction come a moment later.
    fn decided(&mut self, group: &Arc<Group>, txn: TxnId, outcome: Outcome) {
        let Some(client) = self.clients.get_mut(&txn) else { return };
        let finished = match outcome {
            Outcome::Committed { first, .. } if client.is_outcome_enough => {
                TxnResult::Committed { first, results: Vec::new() }
            }
            Outcome::Committed { first, .. } => {
                client.committed.get_or_insert((first, Instant::now()));
                return;
            }
            Outcome::Aborted(reason) => TxnResult::Aborted(reason),
            // It may have been committed under an earlier leader: the request will be repeated.
            Outcome::Unknown | Outcome::Refused(Refusal::NotDriving | Refusal::Stale) => return,
            Outcome::Refused(_) => TxnResult::Aborted(Reason::Overloaded),
        };
        answer(group, client.member, txn, finished);
        self.clients.remove(&txn);
    }
}

/// Transactions as the rest of the group sees them.
#[derive(Default)]
pub struct PendingTxns {
    /// The site needs its clock.
    is_active: std::sync::atomic::AtomicBool,
    /// Clients of this member that wait for an outcome.
    waiting: parking_lot::Mutex<HashMap<TxnId, tokio::sync::oneshot::Sender<TxnResult>>>,
}

impl PendingTxns {
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    pub fn set_active(&self, is_active: bool) {
        self.is_active.store(is_active, Ordering::Relaxed);
    }

    fn finish(&self, txn: TxnId, finished: TxnResult) {
        if let Some(client) = self.waiting.lock().remove(&txn) {
            let _ = client.send(finished);
        }
    }
}

impl Group {
    /// Carry out a transaction that a keyspace coordinates. Returns `None` if nobody knows the outcome at the deadline. Called on the
    /// first group.
    pub async fn transact(
        self: &Arc<Self>,
        coordinator: SiteId,
        age: Age,
        protocol: Protocol,
        works: Vec<(SiteId, Work)>,
        is_outcome_enough: bool,
        deadline: tokio::time::Instant,
    ) -> Option<TxnResult> {
        let number = self.proposals.skip();
        let txn = TxnId { epoch: epoch(), coordinator, number };
        let client = NodeId(self.member());
        let begin = Begin { txn, age, protocol, works, client, is_outcome_enough };
        let (sender, mut outcome) = tokio::sync::oneshot::channel();
        self.transactions.waiting.lock().insert(txn, sender);
        let finished = loop {
            send(self, group_of(coordinator), TxnMessage::Begin(begin.clone()));
            let repeat_at = tokio::time::Instant::now() + REPEAT_INTERVAL;
            match tokio::time::timeout_at(repeat_at.min(deadline), &mut outcome).await {
                Ok(finished) => break finished.ok(),
                Err(_) if repeat_at >= deadline => break None,
                Err(_) => {}
            }
        };
        self.transactions.waiting.lock().remove(&txn);
        finished
    }
}

fn group_of(site: SiteId) -> GroupId {
    GroupId::try_from(site.0).unwrap_or(0)
}

/// The client's member may have no replica of the coordinator, but it has one of the first group.
fn answer(group: &Arc<Group>, client: NodeId, txn: TxnId, finished: TxnResult) {
    send_to(group.cluster().unwrap_or(group), client, TxnMessage::Outcome(txn, finished));
}

fn encode(content: &impl Encode) -> Bytes {
    let mut out = Writer::new();
    content.encode(&mut out);
    out.into_bytes()
}

/// Send a parcel to the leader of a group. It is lost if there is none.
fn send(from: &Arc<Group>, to: GroupId, parcel: TxnMessage) {
    let cluster = from.cluster().unwrap_or(from);
    if let Some(elsewhere) = cluster.keyspaces.elsewhere(to) {
        let peers = &cluster.node.peers;
        if let Some(member) = elsewhere.members.iter().find(|member| peers.is_connected(**member)) {
            peers.notify(to, *member, &PeerRequest::Commit { parcel: encode(&parcel), to_leader: true });
        }
        return;
    }
    let group = if to == FIRST_GROUP { Some(Arc::clone(cluster)) } else { cluster.keyspaces.by_id(to) };
    if let Some(group) = group
        && let Some(leader) = group.leadership.leader()
    {
        send_to(&group, NodeId(leader), parcel);
    }
}

/// Send a parcel to this group on a member.
fn send_to(group: &Arc<Group>, to: NodeId, parcel: TxnMessage) {
    if to.0 == group.member() {
        return group.apply(ApplyInput::TxnMessage(parcel));
    }
    group.node.peers.notify(group.id, to, &PeerRequest::Commit { parcel: encode(&parcel), to_leader: false });
}

/// A parcel has come from another member.
pub fn take(group: &Arc<Group>, parcel: TxnMessage, to_leader: bool) {
    match group.leadership.leader() {
        Some(leader) if to_leader => send_to(group, NodeId(leader), parcel),
        _ => group.apply(ApplyInput::TxnMessage(parcel)),
    }
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn now() -> Timestamp {
    Timestamp(since_1970().as_micros() as u64)
}

fn epoch() -> u64 {
    since_1970().as_secs() / EPOCH_SECONDS
}

/// The age of a transaction that begins now.
pub fn age() -> Age {
    Age(now().0)
}

layout!(enum TxnMessage "transaction: unknown message" { 1 => Message(from, message), 2 => Begin(begin), 3 => Outcome(txn, result) });
layout!(struct Begin { txn, age, protocol, works, client, is_outcome_enough });
layout!(enum TxnResult "transaction: unknown outcome" { 1 => Committed { first, results }, 2 => Aborted(reason) });

#[cfg(test)]
mod tests {
    use quorate_golden::encodings::{self, Form, variant};
    use quorate_protocol::codec::Reader;

    use super::*;

    #[test]
    fn an_encoding_never_changes() {
        let (txn, site) = (TxnId { epoch: 1, coordinator: SiteId(2), number: 3 }, SiteId(4));
        let work = Work { payload: "payload".into(), ..Work::default() };
        let (age, client, protocol) = (Age(5), NodeId(6), Protocol::TwoPhase);
        let begin = Begin { txn, age, protocol, works: vec![(site, work)], client, is_outcome_enough: true };
        let results = vec![(site, "result".into())];
        let samples = [
            TxnMessage::Message(site, Message { txn, body: quorate_commit::Body::Enquiry }),
            TxnMessage::Begin(begin),
            TxnMessage::Outcome(txn, TxnResult::Committed { first: true, results }),
            TxnMessage::Outcome(txn, TxnResult::Aborted(Reason::Conflict)),
        ];
        let form = Form {
            kind: variant,
            encode: |parcel: &TxnMessage| encode(parcel),
            decode: |bytes| Reader::whole(bytes).expect("a parcel"),
        };
        encodings::check("tests/encodings/transactions-level-3.txt", &form, samples);
    }
}
