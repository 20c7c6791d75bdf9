//! Clients that read and write over gRPC. Each client sends one request at a time.
//!
//! A client talks to one member, and switches to the next if it gets no answer. It never repeats a request.
//! So each value is written by only one request, and a value returned by a read identifies that request. A
//! request without an answer may have been applied. All requests are valid, so it is a violation if a member
//! rejects one as invalid.
//!
//! Every few seconds the clients switch to a new set of keys, a *generation*. That keeps each key's history
//! short enough for the linearizability check.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::rpc::Rpc;
use quorate_checker::Violation;
use quorate_checker::history::{Call, Completion, Return};
use quorate_protocol::Random;
use tonic::{Code, Status};

use super::history::{History, operation};
use crate::raw::{self, Raw, record};

/// How long a client waits for an answer.
pub const ANSWER: Duration = Duration::from_secs(3);

/// Maximum pause between two requests.
const THINK_MS: u64 = 16;

const GENERATION_NS: u64 = 8_000_000_000;

/// The number of keys in use at a time. The clients switch to new keys every `GENERATION_NS`.
const KEYS: u64 = 10;

/// The request failed; another member may answer.
pub(super) struct NoAnswer;

/// Waits for an answer. If the answer is an error that no injected fault can explain, records a violation.
pub(super) async fn ask<T>(
    history: &History,
    who: &str,
    request: impl Future<Output = Result<T, Status>>,
) -> Result<T, NoAnswer> {
    match tokio::time::timeout(ANSWER, request).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(status)) => {
            if unexpected(status.code()) {
                let detail = format!("{who} was refused what nobody may refuse: {status}");
                history.broken(Violation::new("NoRefusal", detail));
            }
            Err(NoAnswer)
        }
        Err(_) => Err(NoAnswer),
    }
}

/// Returns true if no injected fault can cause an error with this code.
fn unexpected(code: Code) -> bool {
    !matches!(
        code,
        Code::Unavailable
            | Code::Unknown
            | Code::Cancelled
            | Code::Internal
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Aborted
    )
}

pub struct Client {
    number: u64,
    members: Vec<Raw>,
    at: usize,
    random: Random,
    history: Arc<History>,
    made: u64,
    /// The last `mod_revision` that this client has seen for each key. Cleared when the client switches to a
    /// new set of keys (the next `generation`).
    seen: BTreeMap<Bytes, u64>,
    generation: u64,
}

impl Client {
    /// Creates the client with this `number`. It sends its first request to one of `endpoints`.
    pub fn new(number: u64, endpoints: &[String], random: Random, history: Arc<History>) -> Client {
        let members = endpoints.iter().map(|endpoint| raw::at(endpoint)).collect();
        let (seen, at) = (BTreeMap::new(), number as usize);
        Client { number, members, at, random, history, made: 0, seen, generation: 0 }
    }

    /// Sends requests until the test run ends.
    pub async fn run(mut self) {
        while !self.history.over() {
            let generation = self.history.now() / GENERATION_NS;
            if generation != self.generation {
                self.generation = generation;
                self.seen.clear();
            }
            let answered = match self.random.below(100) {
                0..24 => self.put().await,
                24..46 => self.get().await,
                46..66 => self.compare_and_swap().await,
                66..73 => self.delete().await,
                73..83 => self.put_two().await,
                83..90 => self.range().await,
                _ => self.read_stale().await,
            };
            if answered.is_err() {
                self.at += 1;
            }
            tokio::time::sleep(Duration::from_millis(self.random.below(THINK_MS))).await;
        }
    }

    /// Sends a request to the current member. Returns the time just before sending, and the answer.
    async fn send<Q: Rpc>(&self, request: Q) -> (u64, Result<Q::Response, NoAnswer>) {
        let (member, who) = (&self.members[self.at % self.members.len()], format!("client {}", self.number));
        (self.history.now(), ask(&self.history, &who, member.call(request)).await)
    }

    fn prefix(&self) -> String {
        format!("key/{:05}/", self.generation)
    }

    fn key(&mut self) -> Bytes {
        format!("{}{}", self.prefix(), self.random.below(KEYS)).into()
    }

    fn value(&mut self) -> Bytes {
        self.made += 1;
        format!("{}.{}", self.number, self.made).into()
    }

    /// Records the outcome of one request. `calls` has the request's operation on each key.
    fn end(
        &mut self,
        invoked: u64,
        calls: Vec<Call>,
        answers: Result<Vec<Return>, NoAnswer>,
    ) -> Result<(), NoAnswer> {
        let answered = self.history.now();
        let (outcomes, result) = match answers {
            Ok(answers) => (answers.into_iter().map(Completion::Ok).collect(), Ok(())),
            Err(none) => (vec![Completion::Ambiguous; calls.len()], Err(none)),
        };
        for (call, outcome) in calls.iter().zip(&outcomes) {
            let Completion::Ok(answer) = outcome else { continue };
            let modified = match answer {
                Return::Get { record, .. } => record.as_ref().map_or(0, |record| record.mod_revision),
                Return::Cas { succeeded: false, found, .. } => {
                    found.as_ref().map_or(0, |record| record.mod_revision)
                }
                Return::Delete { .. } => 0,
                answer => answer.revision(),
            };
            self.seen.insert(call.key().clone(), modified);
        }
        let client = self.number;
        self.history.record(
            calls
                .into_iter()
                .zip(outcomes)
                .map(|(call, outcome)| operation(client, invoked, answered, call, outcome)),
        );
        result
    }

    async fn put(&mut self) -> Result<(), NoAnswer> {
        let (key, value) = (self.key(), self.value());
        let (invoked, answer) = self.send(raw::put(key.clone(), value.clone())).await;
        let answer = answer.map(|answer| vec![Return::Put { revision: revision(answer.header) }]);
        self.end(invoked, vec![Call::Put { key, value }], answer)
    }

    async fn get(&mut self) -> Result<(), NoAnswer> {
        let key = self.key();
        let (invoked, answer) = self.send(raw::range(key.clone(), "")).await;
        self.end(invoked, vec![Call::Get { key }], answer.map(|answer| vec![got(&answer)]))
    }

    /// Performs a serializable read.
    async fn read_stale(&mut self) -> Result<(), NoAnswer> {
        let key = self.key();
        let request =
            pb::RangeRequest { key: key.clone(), serializable: true, ..pb::RangeRequest::default() };
        let (invoked, answer) = self.send(request).await;
        let (answered, outcome) = (self.history.now(), Completion::Ok(got(&answer?)));
        self.history.record_stale(operation(self.number, invoked, answered, Call::Get { key }, outcome));
        Ok(())
    }

    async fn delete(&mut self) -> Result<(), NoAnswer> {
        let key = self.key();
        let request = pb::DeleteRangeRequest { key: key.clone(), ..pb::DeleteRangeRequest::default() };
        let (invoked, answer) = self.send(request).await;
        let deleted = |answer: pb::DeleteRangeResponse| {
            vec![Return::Delete { revision: revision(answer.header), deleted: answer.deleted as u64 }]
        };
        self.end(invoked, vec![Call::Delete { key }], answer.map(deleted))
    }

    /// Writes a random key if its `mod_revision` is still the one that this client saw last, otherwise reads
    /// the key.
    async fn compare_and_swap(&mut self) -> Result<(), NoAnswer> {
        let (key, value) = (self.key(), self.value());
        let expect = self.seen.get(&key).copied().unwrap_or(0);
        let put = raw::put(key.clone(), value.clone());
        let get = raw::range(key.clone(), "");
        let compare = pb::Compare {
            key: key.clone(),
            target: pb::compare::CompareTarget::Mod.into(),
            result: pb::compare::CompareResult::Equal.into(),
            target_union: Some(pb::compare::TargetUnion::ModRevision(expect as i64)),
            ..pb::Compare::default()
        };
        let txn = pb::TxnRequest {
            compare: vec![compare],
            success: vec![step(pb::request_op::Request::RequestPut(put))],
            failure: vec![step(pb::request_op::Request::RequestRange(get))],
        };
        let (invoked, answer) = self.send(txn).await;
        let swapped = |answer: pb::TxnResponse| {
            let found = answer.responses.first().and_then(|response| match &response.response {
                Some(pb::response_op::Response::ResponseRange(range)) => range.kvs.first().map(record),
                _ => None,
            });
            vec![Return::Cas { revision: revision(answer.header), succeeded: answer.succeeded, found }]
        };
        self.end(invoked, vec![Call::Cas { key, expect, value }], answer.map(swapped))
    }

    /// Writes two keys in one transaction.
    async fn put_two(&mut self) -> Result<(), NoAnswer> {
        let (one, mut other, value) = (self.key(), self.key(), self.value());
        while other == one {
            other = self.key();
        }
        let put = |key: &Bytes| {
            let (key, value) = (key.clone(), value.clone());
            step(pb::request_op::Request::RequestPut(pb::PutRequest { key, value, ..Default::default() }))
        };
        let txn = pb::TxnRequest { success: vec![put(&one), put(&other)], ..pb::TxnRequest::default() };
        self.history.record_transaction(vec![(one.clone(), value.clone()), (other.clone(), value.clone())]);
        let (invoked, answer) = self.send(txn).await;
        let answer = answer.map(|answer| vec![Return::Put { revision: revision(answer.header) }; 2]);
        let calls = [one, other].map(|key| Call::Put { key, value: value.clone() });
        self.end(invoked, calls.into(), answer)
    }

    /// Reads all keys that are currently in use, at one revision.
    async fn range(&mut self) -> Result<(), NoAnswer> {
        let prefix = self.prefix();
        // '0' is the character after '/', so the range covers exactly the keys with this prefix.
        let range_end = format!("{}0", prefix.trim_end_matches('/'));
        let request = raw::range(prefix.clone(), range_end);
        let calls = (0..KEYS).map(|n| Call::Get { key: format!("{prefix}{n}").into() }).collect::<Vec<_>>();
        let (invoked, answer) = self.send(request).await;
        let split = |answer: pb::RangeResponse| {
            let revision = revision(answer.header);
            let find = |key: &Bytes| answer.kvs.iter().find(|kv| kv.key == key).map(record);
            calls.iter().map(|call| Return::Get { revision, record: find(call.key()) }).collect()
        };
        let answer = answer.map(split);
        self.end(invoked, calls.clone(), answer)
    }
}

fn step(request: pb::request_op::Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn revision(header: Option<pb::ResponseHeader>) -> u64 {
    header.map_or(0, |header| header.revision as u64)
}

fn got(answer: &pb::RangeResponse) -> Return {
    let revision = answer.header.as_ref().map_or(0, |header| header.revision as u64);
    Return::Get { revision, record: answer.kvs.first().map(record) }
}
