//! Draws the clients' requests, and turns their replies into a history.
//!
//! *Lists* are strings to which unique elements are appended. Both databases use the same names for them, so
//! a forgotten `SELECT` shows. *Scratch keys* are set, renamed and deleted, and expire. Their values begin
//! with their time of expiry; otherwise they are checked by comparing tables.

use std::collections::VecDeque;

use quorate_checker::caches::{Element, Key, Outcome, Transaction};
use quorate_protocol::Random;
use quorate_resp::{Frame, encode_request};
use quorate_sim_base::base::env::Env;
use quorate_sim_base::draw::one_of;

use crate::stats::count;

const DATABASES: u64 = 2;
const SCRATCH_KEYS: u64 = 10;

/// The reply that a client expects to a request. Each `usize` is the index of a transaction in `history`.
#[derive(Debug)]
enum Expected {
    Success,
    Configured,
    Renamed,
    Scratch {
        sent_at: u64,
    },
    Append(usize),
    Read {
        txn: usize,
        key: Key,
        is_watched: bool,
    },
    /// The reply to `EXEC`, which ends with the values of these keys.
    Exec {
        txn: usize,
        reads: Vec<Key>,
    },
}

/// What a client knows about its connection.
#[derive(Default)]
pub struct Session {
    db: u64,
    watched: Option<(Key, Vec<Element>)>,
    /// The transaction whose `EXEC` comes with the next batch.
    open: Option<Expected>,
    last_txn: Option<usize>,
    requests: Vec<u8>,
    expected: VecDeque<Expected>,
}

impl Session {
    pub fn is_waiting(&self) -> bool {
        !self.expected.is_empty()
    }

    fn send(&mut self, args: &[&[u8]], expected: Expected) {
        encode_request(args, &mut self.requests);
        self.expected.push_back(expected);
    }

    fn select(&mut self, db: u64) {
        self.db = db;
        self.send(&[b"SELECT", db.to_string().as_bytes()], Expected::Success);
    }

    fn any_list(&self, env: &mut Env) -> Key {
        env.random.clients.below(env.swarm.load.keys) * DATABASES + self.db
    }

    fn end_transaction(&mut self) {
        if let Some(exec) = self.open.take() {
            self.send(&[b"EXEC"], exec);
        }
    }
}

fn name(key: Key) -> Vec<u8> {
    format!("list{}", key / DATABASES).into()
}

fn elements(value: &Frame) -> Vec<Element> {
    match value {
        Frame::Bulk(bytes) => bytes.as_chunks().0.iter().copied().map(Element::from_be_bytes).collect(),
        Frame::Null => Vec::new(),
        other => panic!("GET returned {other:?}"),
    }
}

pub struct Workload {
    pub durability: &'static str,
    /// The mean size of a scratch key's value. Large ones fill several records of the journal.
    pub value_bytes: u64,
    pub is_configured: bool,
    pub history: Vec<Transaction>,
    last_element: Element,
}

impl Workload {
    pub fn new(random: &mut Random) -> Self {
        Workload {
            durability: if random.percent(75) { "sync" } else { one_of(random, &["async", "async", "none"]) },
            value_bytes: one_of(random, &[10, 10, 10, 60, 60, 600]),
            is_configured: false,
            history: Vec::new(),
            last_element: 0,
        }
    }

    /// Returns a client's next requests. With `is_probe`, they write to each database and read all its lists.
    pub fn next_batch(&mut self, session: &mut Session, is_probe: bool, env: &mut Env) -> Vec<u8> {
        if !self.is_configured {
            let durability = self.durability.as_bytes();
            session.send(
                &[b"CONFIG", b"SET", b"durability", durability, b"requirepass", b""],
                Expected::Configured,
            );
        }
        if is_probe {
            for db in 0..DATABASES {
                session.select(db);
                self.transact(
                    session,
                    &[db],
                    (0..env.swarm.load.keys).map(|n| n * DATABASES + db).collect(),
                    env,
                );
                session.end_transaction();
            }
        } else if let Some((key, _)) = session.watched {
            self.transact(session, &[key], Vec::new(), env);
            session.end_transaction();
        } else if self.is_configured {
            for _ in 0..one_of(&mut env.random.clients, &[1, 1, 2, 5]) {
                session.end_transaction();
                self.draw(session, env);
            }
            if session.open.is_none() && env.random.clients.percent(10) {
                self.read(session, true, env);
            }
        }
        std::mem::take(&mut session.requests)
    }

    fn draw(&mut self, session: &mut Session, env: &mut Env) {
        if env.random.clients.percent(env.swarm.load.read_percent.min(50)) {
            return self.read(session, false, env);
        }
        let keys = [(); 3].map(|()| session.any_list(env));
        match env.random.clients.below(12) {
            0 => session.select((session.db + 1) % DATABASES),
            1..4 => {
                let txn = self.begin(session, env);
                self.append(session, txn, keys[0], Expected::Append(txn));
            }
            4..6 => self.transact(session, &keys[..2], vec![keys[2]], env),
            6 => self.use_scratch_hash(session, env),
            _ => self.use_scratch_key(session, env),
        }
    }

    fn begin(&mut self, session: &mut Session, env: &Env) -> usize {
        let txn = self.history.len();
        let follows = session.last_txn.replace(txn);
        let reads = Vec::from_iter(session.watched.take());
        self.history.push(Transaction { sent_at: env.now, follows, reads, ..Transaction::default() });
        txn
    }

    fn append(&mut self, session: &mut Session, txn: usize, key: Key, expected: Expected) {
        self.last_element = self.last_element.checked_add(1).expect("the run is too long for its elements");
        self.history[txn].appends.push((key, self.last_element));
        session.send(&[b"APPEND", &name(key), &self.last_element.to_be_bytes()], expected);
    }

    fn read(&mut self, session: &mut Session, is_watched: bool, env: &mut Env) {
        let key = session.any_list(env);
        if is_watched {
            session.send(&[b"WATCH", &name(key)], Expected::Success);
        }
        let txn = self.begin(session, env);
        session.send(&[b"GET", &name(key)], Expected::Read { txn, key, is_watched });
    }

    /// Sends all of a transaction but its `EXEC`.
    fn transact(&mut self, session: &mut Session, appends: &[Key], reads: Vec<Key>, env: &Env) {
        let txn = self.begin(session, env);
        session.send(&[b"MULTI"], Expected::Success);
        appends.iter().for_each(|key| self.append(session, txn, *key, Expected::Success));
        reads.iter().for_each(|key| session.send(&[b"GET", &name(*key)], Expected::Success));
        session.open = Some(Expected::Exec { txn, reads });
    }

    fn use_scratch_key(&self, session: &mut Session, env: &mut Env) {
        let random = &mut env.random.clients;
        let [key, other] = [(); 2].map(|()| format!("scratch{}", random.below(SCRATCH_KEYS)).into_bytes());
        let filling = vec![random.below(256) as u8; random.below(2 * self.value_bytes) as usize];
        let value = |expiry_ms: u64| [&expiry_ms.to_be_bytes()[..], &filling].concat();
        match random.below(12) {
            0..4 => session.send(&[b"SET", &key, &value(u64::MAX)], Expected::Success),
            4..6 => {
                let ms = env.now / 1000 + random.between(1, 400);
                session
                    .send(&[b"SET", &key, &value(ms), b"PXAT", ms.to_string().as_bytes()], Expected::Success);
            }
            6..9 => session.send(&[b"RENAME", &key, &other], Expected::Renamed),
            9 => session.send(&[b"DEL", &key], Expected::Success),
            _ => session.send(&[b"GET", &key], Expected::Scratch { sent_at: env.now }),
        }
    }

    /// Like the value of a scratch key, that of a field begins with its time of expiry.
    fn use_scratch_hash(&self, session: &mut Session, env: &mut Env) {
        let random = &mut env.random.clients;
        let [key, other, field] = [2, 2, 4].map(|count| format!("hash{}", random.below(count)).into_bytes());
        match random.below(8) {
            0..4 => {
                let ms = env.now / 1000 + random.between(1, 400);
                let value = ms.to_be_bytes().repeat(random.between(1, 10) as usize);
                let time = ms.to_string().into_bytes();
                session.send(
                    &[b"HSETEX", &key, b"PXAT", &time, b"FIELDS", b"1", &field, &value],
                    Expected::Success,
                );
            }
            4 => session.send(&[b"RENAME", &key, &other], Expected::Renamed),
            _ => session.send(&[b"HGET", &key, &field], Expected::Scratch { sent_at: env.now }),
        }
    }

    pub fn on_reply(&mut self, session: &mut Session, reply: &Frame, round: u64, env: &mut Env) {
        let done = Outcome::Done { at: env.now, round };
        match (session.expected.pop_front().expect("each reply has a request"), reply) {
            (Expected::Success | Expected::Renamed, Frame::Status(_) | Frame::Integer(_)) => {}
            (Expected::Renamed, Frame::Error(text)) if text == b"ERR no such key" => {}
            (Expected::Configured, Frame::Status(_)) => self.is_configured = true,
            (Expected::Scratch { .. }, Frame::Null) => {}
            (Expected::Scratch { sent_at }, Frame::Bulk(value)) => {
                let expiry_ms = value.first_chunk().copied().map_or(0, u64::from_be_bytes);
                if expiry_ms < sent_at / 1000 {
                    env.checks.fail("Expires", format!("a value was read that expired at {expiry_ms} ms"));
                }
            }
            (Expected::Append(txn), Frame::Integer(_)) => self.history[txn].outcome = done,
            (Expected::Read { txn, key, is_watched }, Frame::Bulk(_) | Frame::Null) => {
                session.watched = is_watched.then(|| (key, elements(reply)));
                self.history[txn].reads.push((key, elements(reply)));
                self.history[txn].outcome = done;
            }
            (Expected::Exec { txn, reads }, Frame::Array(replies)) => {
                let txn = &mut self.history[txn];
                assert_eq!(replies.len(), txn.appends.len() + reads.len(), "EXEC ran other commands");
                txn.reads.extend(reads.into_iter().zip(replies[txn.appends.len()..].iter().map(elements)));
                txn.outcome = done;
                count("transactions executed", env);
            }
            (Expected::Exec { txn, .. }, Frame::NullArray) if !self.history[txn].reads.is_empty() => {
                self.history[txn].outcome = Outcome::Refused;
                count("watches broken", env);
            }
            (expected, Frame::Error(text)) => {
                env.checks.fail("ReplyFits", format!("{expected:?} got {}", text.escape_ascii()));
            }
            (expected, reply) => env.checks.fail("ReplyFits", format!("{expected:?} got {reply:?}")),
        }
    }
}
