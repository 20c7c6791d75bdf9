//! Tests that PUT, GET, DELETE and LIST are linearizable across all members, even while members are killed.
//!
//! A listing reads several keys at one instant. So each request is recorded as a transaction, and the history
//! is checked for strict serializability. The checker needs two things, which the workload provides:
//!
//! * *Which write each read has seen.* Each put writes different content. A key exists before the clients use
//!   it and is deleted at most once, so a read that finds no object has seen that one delete.
//! * *The order of each key's writes.* In a bucket with versioning, every client writes every key, and
//!   version ids give the order. In a bucket without versioning, each key has one writer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_checker::isolation::{self, Level, Op, Status, Transaction};
use quorate_harness::s3::{Failure, List, Request, Response};
use quorate_protocol::Random;

use super::store::{BLOCK_BYTES, BUCKET, INLINE_BYTES, Roaming, Store, content};

quorate_harness::under_each_protocol!(histories_are_linearizable);

const VERSIONED: &str = "versioned";
const CLIENTS: u64 = 6;

/// The number of requests after which the clients go on to a new folder. All clients work in the same folder,
/// which has one key per client.
const FOLDER_REQUESTS: u64 = 120;

/// The value that stands for a deleted key in the history.
const DELETED: u64 = 0;

#[derive(Clone, Copy)]
struct Folder(u64);

impl Folder {
    fn bucket(self) -> &'static str {
        if self.0.is_multiple_of(2) { BUCKET } else { VERSIONED }
    }

    fn key(self, number: u64) -> String {
        format!("{}/{number}", self.0)
    }
}

#[derive(Default)]
struct History {
    clock: AtomicU64,
    requests: AtomicU64,
    /// The number of folders whose keys have been created so far.
    folders: Mutex<u64>,
    deleted: Mutex<BTreeSet<String>>,
    /// The recorded transactions. Each comes with the ETag of every key that it has listed.
    transactions: Mutex<Vec<(Transaction, BTreeMap<String, String>)>>,
    values_by_etag: Mutex<BTreeMap<String, u64>>,
}

fn body(value: u64) -> Vec<u8> {
    let size = match value % 101 {
        0 => BLOCK_BYTES + 100,
        draw => 100 + (draw % 2) as usize * INLINE_BYTES,
    };
    [&value.to_le_bytes()[..], &content(&value.to_string(), size)].concat()
}

/// Returns the version id of a response. Version ids are increasing hexadecimal numbers.
fn version_in(response: &Response) -> Option<u64> {
    response.header("x-amz-version-id").map(|id| u64::from_str_radix(id, 16).expect("a version id"))
}

impl History {
    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst) + 1
    }

    fn record(&self, invoked: u64, status: Status, ops: Vec<Op>, listed: BTreeMap<String, String>) {
        let transaction =
            Transaction { id: invoked, process: invoked, invoked, completed: self.tick(), status, ops };
        self.transactions.lock().expect("a history").push((transaction, listed));
    }

    fn name_etag(&self, response: &Response, value: u64) {
        self.values_by_etag.lock().expect("a map").insert(response.etag().into(), value);
    }

    /// Puts or deletes a key. Returns true if the write was acknowledged.
    fn write(&self, roaming: &mut Roaming, folder: Folder, key: &str, is_delete: bool) -> bool {
        let invoked = self.tick();
        let (method, value, body) =
            if is_delete { ("DELETE", DELETED, vec![]) } else { ("PUT", invoked, body(invoked)) };
        let request = Request::new(method, &format!("/{}/{key}", folder.bucket())).body(&body);
        let (status, version) = match roaming.once(|client| client.send(&request)) {
            Ok(response) => {
                self.name_etag(&response, value);
                assert_eq!(version_in(&response).is_some(), folder.bucket() == VERSIONED);
                (Status::Committed, version_in(&response).or(Some(invoked)))
            }
            Err(failure) if !failure.is_transient() => panic!("{method} {key}: {failure}"),
            Err(failure) if failure.is_outcome_unknown() => (Status::Unknown, None),
            Err(_) => (Status::Aborted, None),
        };
        self.record(
            invoked,
            status,
            vec![Op::Write { key: key.to_owned().into(), value, version }],
            BTreeMap::new(),
        );
        status == Status::Committed
    }

    fn get(&self, roaming: &mut Roaming, folder: Folder, key: &str) -> Result<(), Failure> {
        let invoked = self.tick();
        let (mut value, mut version) = (DELETED, None);
        if let Some(response) = roaming.once(|client| client.get(folder.bucket(), key))? {
            (value, version) = (u64::from_le_bytes(response.body.as_chunks().0[0]), version_in(&response));
            assert!(response.body == body(value), "{key} is not one whole version");
            self.name_etag(&response, value);
        }
        let read = Op::Read { key: key.to_owned().into(), value: Some(value), version };
        self.record(invoked, Status::Committed, vec![read], BTreeMap::new());
        Ok(())
    }

    /// Lists a folder in two pages, and records the listing in the history as one transaction that reads all
    /// of the folder's keys.
    fn list(&self, roaming: &mut Roaming, folder: Folder) -> Result<(), Failure> {
        let (invoked, prefix) = (self.tick(), format!("{}/", folder.0));
        let list = List { prefix: &prefix, max_keys: Some(CLIENTS as u32 / 2), ..List::default() };
        let listed = BTreeMap::from_iter(roaming.once(|client| client.list_all(folder.bucket(), list))?);
        let absent = (0..CLIENTS).map(|number| folder.key(number)).filter(|key| !listed.contains_key(key));
        let reads = absent.map(|key| Op::Read { key: key.into(), value: Some(DELETED), version: None });
        self.record(invoked, Status::Committed, reads.collect(), listed);
        Ok(())
    }

    /// Returns the folder of the bucket in which all clients work now. When a new folder is due, the calling
    /// client first creates that folder's keys.
    fn folder(&self, roaming: &mut Roaming) -> Folder {
        let mut folders = self.folders.lock().expect("a count");
        if self.requests.fetch_add(1, Ordering::SeqCst).is_multiple_of(FOLDER_REQUESTS) {
            for key in (0..CLIENTS).map(|number| Folder(*folders).key(number)) {
                assert!((0..1_000).any(|_| self.write(roaming, Folder(*folders), &key, false)), "no {key}");
            }
            *folders += 1;
        }
        Folder(*folders - 1)
    }

    fn step(&self, roaming: &mut Roaming, client: u64, random: &mut Random) {
        let folder = self.folder(roaming);
        let any = folder.key(random.below(CLIENTS));
        let read = match random.below(10) {
            0..3 => self.get(roaming, folder, &any),
            3..6 => self.list(roaming, folder),
            draw => {
                let key = if folder.bucket() == VERSIONED { any } else { folder.key(client) };
                let is_delete = draw == 9 && self.deleted.lock().expect("a set").insert(key.clone());
                self.write(roaming, folder, &key, is_delete);
                Ok(())
            }
        };
        read.unwrap_or_else(|failure| assert!(failure.is_transient(), "{failure}"));
    }

    /// Returns the history, with each ETag in a listing converted to a read of the corresponding value. If a
    /// listed ETag was never returned by a PUT or GET, its value is unknown, and the read is left out. That
    /// is allowed only for a key that had a write with an unknown outcome.
    fn finish(self) -> Vec<Transaction> {
        let values = self.values_by_etag.into_inner().expect("a map");
        let recorded = self.transactions.into_inner().expect("a history");
        let unknown = recorded.iter().filter(|(transaction, _)| transaction.status == Status::Unknown);
        let unknown: BTreeSet<_> = unknown.map(|(transaction, _)| transaction.ops[0].key().clone()).collect();
        let resolve = |(mut transaction, listed): (Transaction, BTreeMap<String, String>)| {
            for (key, etag) in listed {
                match values.get(&etag).copied() {
                    None => assert!(unknown.contains(key.as_bytes()), "nobody has put {etag} as {key}"),
                    value => transaction.ops.push(Op::Read { key: key.into(), value, version: None }),
                }
            }
            transaction
        };
        recorded.into_iter().map(resolve).collect()
    }
}

/// Builds a stale read, which the checker must reject. It comes after all other operations, and returns a
/// value that was overwritten.
fn stale_read(history: &[Transaction]) -> Transaction {
    let acknowledged = history.iter().filter(|transaction| transaction.status == Status::Committed);
    let mut first = BTreeMap::new();
    let read = acknowledged.flat_map(|transaction| &transaction.ops).find_map(|op| {
        let Op::Write { key, value, .. } = op else { return None };
        first.insert(key, *value).map(|old| Op::Read { key: key.clone(), value: Some(old), version: None })
    });
    let (id, ops) = (u64::MAX - 1, vec![read.expect("a key was overwritten")]);
    Transaction { id, process: id, invoked: id, completed: id, status: Status::Committed, ops }
}

fn histories_are_linearizable(protocol: &str) {
    let mut store = Store::start(protocol);
    store.create_bucket(VERSIONED);
    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let enable = Request::new("PUT", &format!("/{VERSIONED}")).query("versioning", "").body(enabled);
    store.roaming(0).retry(|client| client.send(&enable));

    let history = History::default();
    store.under_kills(CLIENTS as usize, |client, mut roaming, is_enough| {
        let mut random = Random::new(client as u64);
        while !is_enough.load(Ordering::SeqCst)
            || history.requests.load(Ordering::SeqCst) < 2 * FOLDER_REQUESTS
        {
            history.step(&mut roaming, client as u64, &mut random);
        }
    });
    let mut history = history.finish();
    let unknown = history.iter().filter(|transaction| transaction.status == Status::Unknown).count();
    println!("{} requests, {unknown} of them with an unknown outcome", history.len());
    isolation::check(&history, Level::Strict).unwrap_or_else(|violation| panic!("{violation}"));

    history.push(stale_read(&history));
    isolation::check(&history, Level::Strict).expect_err("a stale read would have been found");
}
