//! Three keyspaces under transfers and ordinary commands. Messages are delayed and lost at random, drivers change, and replicas
//! are restored from what a checkpoint has.
//!
//! Each keyspace is a log that two replicas apply, one of them late. No money may appear or vanish, and replicas that have
//! applied the same entries must be equal. Who has been told that a transaction is committed must find what it has written, although a
//! keyspace may not have carried it out yet: then its keys are locked, and the reader waits.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proptest::prelude::*;
use quorate_commit::{
    Age, Decision, Effect, Event, Message, Outcome, Protocol, Record, SiteId, Timestamp, TxnId,
};
use quorate_keyspace::{Codec, Keyspace, txn_work};
use quorate_kv::{
    Command, Compare, CompareResult, CompareTarget, KeyRange, KeyValue, MemoryStorage, Op, Principal, Put,
    Range, State, Txn, TxnOutcome,
};
use quorate_protocol::Random;

const SITES: usize = 3;
const ACCOUNTS: usize = 10;
const BALANCE: i64 = 100;

thread_local! {
    /// What is stored as bytes, by its number there.
    static TABLE: RefCell<Vec<Command>> = const { RefCell::new(Vec::new()) };
}

fn store(command: Command) -> Bytes {
    TABLE.with_borrow_mut(|table| {
        table.push(command);
        Bytes::copy_from_slice(&(table.len() as u64 - 1).to_le_bytes())
    })
}

fn stored(bytes: &Bytes) -> Option<Command> {
    let at = u64::from_le_bytes(bytes[..].try_into().ok()?);
    TABLE.with_borrow(|table| table.get(at as usize).cloned())
}

struct Table;

impl Codec for Table {
    fn decode_txn(payload: &Bytes) -> Option<Txn> {
        match stored(payload)? {
            Command::Txn(txn) => Some(*txn),
            _ => None,
        }
    }

    fn encode_result(revision: i64, _: TxnOutcome) -> Bytes {
        Bytes::copy_from_slice(&revision.to_le_bytes())
    }

    fn decode_command(entry: &Bytes) -> Option<(Principal, Command)> {
        Some((Principal::Anonymous, stored(entry)?))
    }
}

type Replica = Keyspace<MemoryStorage, Table>;

#[derive(Clone, Debug)]
enum Entry {
    Command(Bytes),
    Record(Record),
}

struct Site {
    log: Vec<Entry>,
    /// Each with the number of entries applied.
    replicas: [(Replica, usize); 2],
    driver: usize,
    /// Commands that have been carried out, on the first replica.
    done: usize,
}

struct World {
    random: Random,
    sites: Vec<Site>,
    network: VecDeque<(SiteId, SiteId, Message)>,
    now: u64,
    next: u64,
    begun: Vec<TxnId>,
    committed: usize,
    aborted: usize,
    /// What transactions write: keyspaces, accounts, and the least version that each will have.
    writes: BTreeMap<TxnId, Vec<(usize, usize, i64)>>,
    /// Clients have been told that these are committed, with all comparisons true.
    told: Vec<TxnId>,
    /// A planted bug: readers do not wait for transactions.
    reads_locked: bool,
    stale_reads: usize,
}

fn account(at: usize) -> Bytes {
    Bytes::from(format!("account/{at}"))
}

fn key(key: Bytes) -> KeyRange {
    KeyRange { key, ..KeyRange::default() }
}

fn put(at: usize, balance: i64) -> Op {
    Op::Put(Put { key: account(at), value: Bytes::from(balance.to_string()), ..Put::default() })
}

fn has(at: usize, balance: i64) -> Compare {
    let target = CompareTarget::Value(Bytes::from(balance.to_string()));
    Compare { range: key(account(at)), result: CompareResult::Equal, target }
}

fn range(at: usize) -> Range {
    Range { range: key(account(at)), ..Range::default() }
}

fn found(replica: &Replica, at: usize) -> KeyValue {
    replica.range(&range(at)).expect("it can be read").kvs.swap_remove(0)
}

fn balance(replica: &Replica, at: usize) -> i64 {
    str::from_utf8(&found(replica, at).value).expect("text").parse().expect("a number")
}

impl World {
    fn new(seed: u64) -> World {
        let mut world = World {
            random: Random::new(seed),
            sites: Vec::new(),
            network: VecDeque::new(),
            now: 0,
            next: 0,
            begun: Vec::new(),
            committed: 0,
            aborted: 0,
            writes: BTreeMap::new(),
            told: Vec::new(),
            reads_locked: false,
            stale_reads: 0,
        };
        for id in 0..SITES {
            let replica = || {
                let mut state = State::restore(MemoryStorage::default());
                for at in 0..ACCOUNTS {
                    let Op::Put(put) = put(at, BALANCE) else { unreachable!() };
                    state.apply(at as u64 + 1, (0, 0), &Command::Put(put));
                }
                (Replica::restore(id as u32, state).expect("it is new"), 0)
            };
            let replicas = [replica(), replica()];
            world.sites.push(Site { log: Vec::new(), replicas, driver: 0, done: 0 });
            world.drive(id, 0);
        }
        world
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn drive(&mut self, site: usize, replica: usize) {
        self.sites[site].driver = replica;
        for at in 0..2 {
            self.step(site, at, Event::Drive(at == replica));
        }
    }

    /// A new driver has applied everything first.
    fn change_driver(&mut self, site: usize, replica: usize) {
        while self.sites[site].replicas[replica].1 < self.sites[site].log.len() {
            self.apply(site, replica);
        }
        self.drive(site, replica);
    }

    fn step(&mut self, site: usize, replica: usize, event: Event) {
        let mut effects = Vec::new();
        self.sites[site].replicas[replica].0.step(event, &mut effects);
        self.carry_out(site, effects);
    }

    fn carry_out(&mut self, site: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Propose(record) => match self.below(20) {
                    0 => {
                        let driver = self.sites[site].driver;
                        self.step(site, driver, Event::Lost(record));
                    }
                    _ => self.sites[site].log.push(Entry::Record(record)),
                },
                Effect::Send { to, message } => {
                    self.network.push_back((SiteId(site as u64), to, message));
                }
                Effect::Outcome { txn, outcome: Outcome::Committed { first, .. } } => {
                    self.committed += 1;
                    self.told.extend(first.then_some(txn));
                }
                Effect::Outcome { outcome: Outcome::Aborted(_), .. } => self.aborted += 1,
                _ => {}
            }
        }
    }

    /// Apply the next entry on a replica.
    fn apply(&mut self, site: usize, replica: usize) {
        let Site { log, replicas, done, .. } = &mut self.sites[site];
        let (state, applied) = &mut replicas[replica];
        let Some(entry) = log.get(*applied).cloned() else { return };
        *applied += 1;
        let index = (*applied + ACCOUNTS) as u64;
        let (mut effects, mut carried_out) = (Vec::new(), 0);
        match entry {
            Entry::Command(bytes) => {
                let command = stored(&bytes).expect("it was stored");
                carried_out += usize::from(
                    state.apply(&Principal::Anonymous, index, (0, 0), &command, &bytes).is_some(),
                );
            }
            Entry::Record(record) => {
                carried_out += state.apply_record(index, (0, 0), record, &mut effects).len();
            }
        }
        state.site().check().expect("its invariants hold");
        if replica == 0 {
            *done += carried_out;
        }
        self.carry_out(site, effects);
    }

    /// Restart a replica from what a checkpoint of it has.
    fn restart(&mut self, site: usize, replica: usize) {
        let state = &mut self.sites[site].replicas[replica].0;
        state.save();
        let storage = state.storage().clone();
        let restored =
            Replica::restore(site as u32, State::restore(storage)).expect("what was saved is sound");
        assert_eq!(restored.digest(), state.digest());
        *state = restored;
        if self.sites[site].driver == replica {
            self.drive(site, replica);
        }
    }

    /// Move money between two keyspaces if the balances are still what they were.
    fn transfer(&mut self) {
        let (from, to) = (self.below(SITES), self.below(SITES));
        if from == to {
            return;
        }
        let (one, two, amount) = (self.below(ACCOUNTS), self.below(ACCOUNTS), self.below(50) as i64);
        let work = |site: usize, account: usize, change: i64| {
            let before = balance(&self.sites[site].replicas[self.sites[site].driver].0, account);
            let txn = Txn {
                compare: vec![has(account, before)],
                success: vec![put(account, before + change)],
                ..Txn::default()
            };
            let payload = store(Command::Txn(Box::new(txn.clone())));
            (SiteId(site as u64), txn_work(&txn, payload))
        };
        let works = vec![work(from, one, -amount), work(to, two, amount)];
        self.next += 1;
        let txn = TxnId { epoch: 1, coordinator: SiteId(from as u64), number: self.next };
        let writes = [(from, one), (to, two)].map(|(site, account)| {
            let state = &self.sites[site].replicas[self.sites[site].driver].0;
            (site, account, found(state, account).version + 1)
        });
        self.writes.insert(txn, writes.to_vec());
        let protocol = if self.below(2) == 0 { Protocol::Parallel } else { Protocol::TwoPhase };
        self.begun.push(txn);
        let driver = self.sites[from].driver;
        self.step(from, driver, Event::Begin { txn, age: Age(self.next), protocol, works });
    }

    /// An ordinary command that moves money within a keyspace.
    fn command(&mut self) {
        let site = self.below(SITES);
        let (one, two) = (self.below(ACCOUNTS), self.below(ACCOUNTS));
        if one == two {
            return;
        }
        let state = &self.sites[site].replicas[self.sites[site].driver].0;
        let (first, second) = (balance(state, one), balance(state, two));
        let txn = Txn {
            compare: vec![has(one, first), has(two, second)],
            success: vec![put(one, first - 1), put(two, second + 1)],
            ..Txn::default()
        };
        let bytes = store(Command::Txn(Box::new(txn)));
        self.sites[site].log.push(Entry::Command(bytes));
    }

    fn act(&mut self) {
        let (site, replica) = (self.below(SITES), self.below(2));
        match self.below(400) {
            0..=7 => self.transfer(),
            8..=23 => self.command(),
            24 => self.restart(site, replica),
            25 => self.change_driver(site, replica),
            26..=190 => self.apply(site, replica),
            191..=380 => self.deliver(),
            _ => self.tick(),
        }
        self.read_what_was_told();
    }

    /// A linearizable read of everything that a transaction has written whose client knows that it is committed.
    fn read_what_was_told(&mut self) {
        for txn in std::mem::take(&mut self.told) {
            for (site, at, version) in self.writes.remove(&txn).unwrap_or_default() {
                let driver = self.sites[site].driver;
                while self.sites[site].replicas[driver].1 < self.sites[site].log.len() {
                    self.apply(site, driver);
                }
                let state = &self.sites[site].replicas[driver].0;
                let waits = state.is_locked_for(&range(at)) && !self.reads_locked;
                self.stale_reads += usize::from(!waits && found(state, at).version < version);
            }
        }
    }

    fn deliver(&mut self) {
        let Some((from, to, message)) = self.network.pop_front() else { return };
        match self.below(10) {
            0 => {}
            1 => self.network.push_back((from, to, message)),
            _ => {
                let (site, driver) = (to.0 as usize, self.sites[to.0 as usize].driver);
                self.step(site, driver, Event::Receive { from, message });
            }
        }
    }

    fn tick(&mut self) {
        self.now += 10_000;
        for site in 0..SITES {
            for replica in 0..2 {
                self.step(site, replica, Event::Tick { now: Timestamp(self.now) });
            }
        }
    }

    /// No more faults: everything ends.
    fn settle(&mut self) {
        for _ in 0..3_000 {
            self.tick();
            while let Some((from, to, message)) = self.network.pop_front() {
                let (site, driver) = (to.0 as usize, self.sites[to.0 as usize].driver);
                self.step(site, driver, Event::Receive { from, message });
            }
            for site in 0..SITES {
                while self.sites[site]
                    .replicas
                    .iter()
                    .any(|(_, applied)| *applied < self.sites[site].log.len())
                {
                    self.apply(site, 0);
                    self.apply(site, 1);
                }
            }
            if self.network.is_empty()
                && self.sites.iter().all(|site| !site.replicas[site.driver].0.site().is_active())
            {
                return;
            }
        }
        panic!("transactions never end");
    }

    fn check(&self) {
        let mut total = 0;
        for site in &self.sites {
            let [(one, _), (two, _)] = &site.replicas;
            assert_eq!(one.digest(), two.digest());
            total += (0..ACCOUNTS).map(|at| balance(one, at)).sum::<i64>();
            let commands = site.log.iter().filter(|entry| matches!(entry, Entry::Command(_))).count();
            assert_eq!(site.done, commands, "each command is carried out once");
        }
        assert_eq!(total, (SITES * ACCOUNTS) as i64 * BALANCE);
        assert_eq!(self.stale_reads, 0, "who was told of a transaction did not see it");
        for txn in &self.begun {
            let fates: Vec<Decision> =
                self.sites.iter().filter_map(|site| site.replicas[0].0.site().fate(*txn)).collect();
            assert!(fates.windows(2).all(|two| two[0] == two[1]), "{txn}: {fates:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn no_money_appears_or_vanishes(seed: u64) {
        let mut world = World::new(seed);
        for _ in 0..3_000 {
            world.act();
        }
        world.settle();
        world.check();
    }
}

#[test]
fn transfers_commit() {
    let (mut committed, mut aborted) = (0, 0);
    for seed in 0..20 {
        let mut world = World::new(seed);
        (0..3_000).for_each(|_| world.act());
        world.settle();
        committed += world.committed;
        aborted += world.aborted;
    }
    assert!(committed > 200, "{committed} committed, {aborted} aborted");
}

#[test]
fn a_locked_key_that_is_read_early_is_found() {
    let finds = |seed| {
        let mut world = World { reads_locked: true, ..World::new(seed) };
        (0..3_000).for_each(|_| world.act());
        world.stale_reads > 0
    };
    assert!((0..1_000).any(finds));
}
