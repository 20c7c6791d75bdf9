//! Writers that put test records into the store through the `etcd-client` crate while members are killed.
//!
//! Half of the writers use plain puts. A put with an unknown outcome is not repeated until the test has
//! stopped killing members and no request can be in flight any more, since repeating it earlier could write
//! the key twice. The other half use transactions (*if the key does not exist, put it, else read it*) and
//! repeat each transaction until it is answered. Every attempt is recorded for the checkers. Sometimes a
//! writer uses one of a few contended keys, so that operations overlap.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use etcd_client::{
    Client, Compare, CompareOp, DeleteResponse, Error, GetResponse, KeyValue, PutResponse, ResponseHeader,
    Txn, TxnOp, TxnOpResponse, TxnResponse,
};
use quorate_checker::history::{Call, Completion, Record, Recorder, Return};
use quorate_protocol::Random;

use crate::records;

/// Prefix of the few keys that all writers share.
pub const CONTENDED: &str = "contended:";

/// Number of keys that all writers share, so that their operations overlap.
const CONTENDED_KEYS: u64 = 8;

/// Timeout of a request.
const ANSWER: Duration = Duration::from_secs(4);

/// State shared by all writers.
#[derive(Debug, Default)]
pub struct Load {
    todo: Mutex<VecDeque<records::Record>>,
    /// Records whose put has an unknown outcome. They are checked once the test has stopped killing members.
    later: Mutex<VecDeque<records::Record>>,
    recorder: Mutex<Recorder>,
    pub answered: AtomicUsize,
    /// Number of attempts with an unknown outcome.
    pub unknown: AtomicUsize,
    /// Set once the test has stopped killing members. Writers then end when all records are written.
    pub over: AtomicBool,
}

impl Load {
    pub fn new(records: Vec<records::Record>) -> Arc<Load> {
        Arc::new(Load { todo: Mutex::new(records.into()), ..Load::default() })
    }

    /// Returns the number of test records that no writer has taken yet.
    pub fn left(&self) -> usize {
        self.todo.lock().expect("writers do not panic").len()
    }

    pub fn recorded(&self) -> Recorder {
        self.recorder.lock().expect("writers do not panic").clone()
    }
}

pub struct Writer {
    load: Arc<Load>,
    number: u64,
    client: Client,
    random: Random,
    made: u64,
}

impl Writer {
    /// Creates a writer with a client of these endpoints.
    ///
    /// # Errors
    /// Fails if an endpoint is invalid.
    pub async fn new(load: Arc<Load>, number: u64, endpoints: &[String]) -> Result<Writer, Error> {
        let client = Client::connect(endpoints, None).await?;
        Ok(Writer { load, number, client, random: Random::new(number + 1), made: 0 })
    }

    /// Writes until all records are written and the test has stopped killing members.
    pub async fn run(mut self) {
        loop {
            let over = self.load.over.load(Ordering::SeqCst);
            match take(&self.load.todo) {
                Some((key, value)) if self.number.is_multiple_of(2) => {
                    if !self.put(key.clone(), value.clone()).await {
                        self.load.later.lock().expect("writers do not panic").push_back((key, value));
                    }
                }
                Some((key, value)) => self.put_once(key, value).await,
                None if over => break,
                None => tokio::time::sleep(Duration::from_millis(5)).await,
            }
            if self.random.percent(8) {
                self.contend().await;
            }
        }
        while let Some((key, value)) = take(&self.load.later) {
            self.put_once(key, value).await;
        }
    }

    /// Makes one attempt to put the key. Returns true if there was an answer.
    async fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> bool {
        let call = Call::Put { key: key.clone().into(), value: value.clone().into() };
        let answer = |answer: &PutResponse| Return::Put { revision: revision(answer.header()) };
        self.attempt(call, self.client.kv_client().put(key, value, None), answer).await.is_some()
    }

    async fn put_once(&mut self, key: Vec<u8>, value: Vec<u8>) {
        while !self.compare_and_put(&key, 0, &value).await {}
    }

    /// Makes one attempt at a conditional put. Returns true if there was an answer.
    async fn compare_and_put(&mut self, key: &[u8], expect: u64, value: &[u8]) -> bool {
        let own = Bytes::copy_from_slice(key);
        let call = Call::Cas { key: own, expect, value: Bytes::copy_from_slice(value) };
        let txn = Txn::new()
            .when([Compare::mod_revision(key, CompareOp::Equal, expect as i64)])
            .and_then([TxnOp::put(key, value, None)])
            .or_else([TxnOp::get(key, None)]);
        let answer = |answer: &TxnResponse| {
            let found = answer.op_responses().into_iter().find_map(|response| match response {
                TxnOpResponse::Get(get) => get.kvs().first().map(record),
                _ => None,
            });
            let revision = revision(answer.header());
            Return::Cas { revision, succeeded: answer.succeeded(), found }
        };
        self.attempt(call, self.client.kv_client().txn(txn), answer).await.is_some()
    }

    /// Reads or writes one of the few keys that all writers share.
    async fn contend(&mut self) {
        let key = format!("{CONTENDED}{}", self.random.below(CONTENDED_KEYS)).into_bytes();
        self.made += 1;
        let value = format!("{}.{}", self.number, self.made).into_bytes();
        match self.random.below(4) {
            0 => {
                self.put(key, value).await;
            }
            1 => self.delete(key).await,
            _ => {
                if let Some(expect) = self.get(&key).await {
                    self.compare_and_put(&key, expect, &value).await;
                }
            }
        }
    }

    async fn delete(&mut self, key: Vec<u8>) {
        let call = Call::Delete { key: key.clone().into() };
        let answer = |answer: &DeleteResponse| Return::Delete {
            revision: revision(answer.header()),
            deleted: answer.deleted() as u64,
        };
        self.attempt(call, self.client.kv_client().delete(key, None), answer).await;
    }

    /// Returns the key's `mod_revision`, 0 if the key does not exist, or `None` if there was no answer.
    async fn get(&mut self, key: &[u8]) -> Option<u64> {
        let call = Call::Get { key: Bytes::copy_from_slice(key) };
        let answer = |answer: &GetResponse| Return::Get {
            revision: revision(answer.header()),
            record: answer.kvs().first().map(record),
        };
        let found = self.attempt(call, self.client.kv_client().get(key, None), answer).await?;
        Some(found.kvs().first().map_or(0, |kv| kv.mod_revision() as u64))
    }

    /// Sends a request once, and records the call and its outcome.
    async fn attempt<T>(
        &mut self,
        call: Call,
        request: impl Future<Output = Result<T, Error>>,
        answer: impl FnOnce(&T) -> Return,
    ) -> Option<T> {
        let ticket = self.load.recorder.lock().expect("writers do not panic").invoke(self.number, call);
        let (count, outcome, response) = match tokio::time::timeout(ANSWER, request).await {
            Ok(Ok(response)) => (&self.load.answered, Completion::Ok(answer(&response)), Some(response)),
            failure => {
                if let Ok(Err(error)) = failure {
                    self.back_off(&error).await;
                }
                (&self.load.unknown, Completion::Ambiguous, None)
            }
        };
        count.fetch_add(1, Ordering::Relaxed);
        self.load.recorder.lock().expect("writers do not panic").end(ticket, outcome);
        response
    }

    /// Pauses after an error. Panics unless a lost or unavailable server explains the error, since any other
    /// error is a bug of the test or of the server.
    async fn back_off(&mut self, error: &Error) {
        use tonic::Code;
        match error {
            Error::GRpcStatus(status)
                if matches!(
                    status.code(),
                    Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal
                ) => {}
            // This error comes from a member that came back after a lost disk, and does not vote yet.
            Error::GRpcStatus(status) if status.message().contains("rpc not supported for learner") => {}
            Error::TransportError(_) | Error::IoError(_) => {}
            other => panic!("writer {}: an unexpected refusal: {other}", self.number),
        }
        tokio::time::sleep(Duration::from_millis(self.random.between(5, 50))).await;
    }
}

fn take(records: &Mutex<VecDeque<records::Record>>) -> Option<records::Record> {
    records.lock().expect("writers do not panic").pop_front()
}

fn revision(header: Option<&ResponseHeader>) -> u64 {
    header.map_or(0, |header| header.revision() as u64)
}

fn record(kv: &KeyValue) -> Record {
    Record {
        value: Bytes::copy_from_slice(kv.value()),
        create_revision: kv.create_revision() as u64,
        mod_revision: kv.mod_revision() as u64,
        version: kv.version() as u64,
    }
}
