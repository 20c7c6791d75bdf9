//! A replica of a site of atomic commit, and the records that it keeps in the log.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_commit::{Config, Message, ReadId, Record, Site, SiteId, TxnId};
use quorate_protocol::codec::{Encode, Reader, Writer};
use quorate_wal::GroupId;

use super::data::{BALANCE, Data, account};
use crate::base::env::Env;
use crate::base::event::Waiter;
use crate::plant::CommitRules;

/// The group number in the frames of messages between sites.
pub const SITES: GroupId = 1;

/// The first byte of an entry that holds a record of a site. No request begins with it.
const RECORD: u8 = 0xac;

type Core = Site<Data, CommitRules>;

/// See the [module](self).
pub struct SiteReplica {
    pub group: usize,
    pub core: Core,
    pub is_driver: bool,
    /// The virtual time at which the process started.
    pub started_us: u64,
    pub transactions: BTreeMap<TxnId, Vec<Waiter>>,
    pub reads: BTreeMap<ReadId, Waiter>,
    pub last_read: u64,
    /// Messages of the site to itself.
    pub loopback: VecDeque<Message>,
}

fn config(group: usize, env: &Env) -> Config {
    let commit = &env.swarm.commit;
    Config {
        vote_ticks: commit.vote_ticks,
        retry_ticks: commit.retry_ticks,
        doubt_ticks: commit.doubt_ticks,
        close_ticks: commit.close_ticks,
        read_ticks: commit.vote_ticks,
        max_proposed: commit.max_proposed,
        ..Config::new(SiteId(group as u64))
    }
}

impl SiteReplica {
    /// The site of the node at `place`, if the world has sites.
    pub fn restore(place: usize, saved: &Bytes, env: &mut Env) -> Option<Box<Self>> {
        env.swarm.is_atomic().then(|| Box::new(SiteReplica::new(env.group_of(place), saved, env)))
    }

    /// Restores a site from its saved state. An empty state is that of a new site.
    pub fn new(group: usize, saved: &Bytes, env: &mut Env) -> Self {
        let config = config(group, env);
        let core = match saved.is_empty() {
            true => Core::new(config, Data::with_accounts([account(group)].into_iter(), BALANCE)),
            false => Core::decode(config, &mut Reader::new(saved.clone())).unwrap_or_else(|malformed| {
                env.checks.fail("SiteImage", format!("site {group}: {malformed}"));
                Core::new(config, Data::default())
            }),
        };
        SiteReplica {
            group,
            core,
            is_driver: false,
            started_us: env.now,
            transactions: BTreeMap::new(),
            reads: BTreeMap::new(),
            last_read: 0,
            loopback: VecDeque::new(),
        }
    }

    pub fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        self.core.encode(&mut out);
        out.into_bytes()
    }

    /// The clients that wait for a reply.
    pub fn waiters(&self) -> impl Iterator<Item = Waiter> {
        self.transactions.values().flatten().chain(self.reads.values()).copied()
    }

    pub fn is_driver(&self) -> bool {
        self.is_driver
    }

    /// Returns true if no transaction is unfinished.
    pub fn is_idle(&self) -> bool {
        let open = self.core.unfinished() + self.core.waiting();
        self.core.in_doubt().next().is_none() && (open == 0 || !self.is_driver)
    }

    /// Describes the unfinished transactions.
    pub fn describe_open(&self) -> String {
        let in_doubt: Vec<String> = self.core.in_doubt().map(|doubt| doubt.txn.to_string()).collect();
        let (unfinished, waiting) = (self.core.unfinished(), self.core.waiting());
        format!(
            "in doubt {in_doubt:?}, {unfinished} unfinished, {waiting} waiting for locks, driver: {}",
            self.is_driver
        )
    }

    /// Returns true if the site has voted on a transaction or knows its outcome.
    pub fn knows(&self, txn: TxnId) -> bool {
        self.core.fate(txn).is_some() || self.core.in_doubt().any(|doubt| doubt.txn == txn)
    }

    pub fn data(&self) -> &Data {
        self.core.resource()
    }
}

/// Decodes the record in an entry. Returns `None` if the entry is not a record.
pub fn decode_record(entry: &Bytes) -> Option<Result<Record, String>> {
    (entry.first() == Some(&RECORD))
        .then(|| Reader::whole(entry.slice(1..)).map_err(|malformed| malformed.to_string()))
}

pub fn encode_record(record: &Record) -> Bytes {
    let mut out = Writer::new();
    out.u8(RECORD);
    record.encode(&mut out);
    out.into_bytes()
}
