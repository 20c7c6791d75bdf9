//! Tests transactions across keyspaces, with each commit protocol. Clients transfer money between accounts in
//! five keyspaces while members are killed. No money may appear or vanish, and some serial order that
//! preserves real time must explain what all clients have seen.
//!
//! `QUORATE_TEST_TRANSFER_SECONDS` says how long the transfers and kills go on; the default is short.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_api::proto::etcdserverpb::request_op::Request as Op;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::quorate::{
    TransactionCommitRequest, TransactionCommitResponse, TransactionListRequest, TransactionPart,
};
use quorate_checker::isolation::{self, Level, Op as Recorded, Status as Fate, Transaction};
use quorate_harness::{Cluster, TIMEOUT, raw, wait_until};
use quorate_protocol::Random;
use tonic::Status;

use crate::common::{ok, program, program_a_year_ahead, setup};
use crate::deletions::puts;

/// The number of members. It is one more than the number of replicas of a keyspace, so that each member lacks
/// a replica of some keyspace.
const MEMBERS: u64 = 4;
const KEYSPACES: usize = 5;
const BALANCE: i64 = 1_000;
const WORKERS: u64 = 6;
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

fn name(at: usize) -> String {
    format!("bank-{at}")
}

fn get() -> pb::RequestOp {
    let range = raw::range("account", "");
    pb::RequestOp { request: Some(Op::RequestRange(range)) }
}

/// The value of an account. Every write has a unique `number`, which tells a reader which write it has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Account {
    balance: i64,
    number: u64,
}

impl Account {
    fn text(self) -> String {
        format!("{} {}", self.balance, self.number)
    }

    fn of(kvs: &[quorate_api::proto::mvccpb::KeyValue]) -> Account {
        let text = str::from_utf8(&kvs[0].value).expect("text");
        let (balance, number) = text.split_once(' ').expect("two numbers");
        Account { balance: balance.parse().expect("a number"), number: number.parse().expect("a number") }
    }

    fn put(self) -> pb::RequestOp {
        let put = raw::put("account", self.text());
        pb::RequestOp { request: Some(Op::RequestPut(put)) }
    }

    fn is_there(self) -> pb::Compare {
        pb::Compare {
            key: "account".into(),
            result: CompareResult::Equal.into(),
            target: CompareTarget::Value.into(),
            target_union: Some(TargetUnion::Value(self.text().into())),
            ..Default::default()
        }
    }
}

#[derive(Clone)]
struct Bank {
    members: Vec<raw::Raw>,
    begun: Instant,
    /// The last value that was used for [`Account::number`].
    entries: Arc<AtomicU64>,
    history: Arc<Mutex<Vec<Transaction>>>,
}

impl Bank {
    /// Records a transaction. `outcome` has its reads and writes if it committed, and is `None` if its
    /// outcome is unknown. In that case only `writes`, the writes that it attempted, are recorded.
    fn record(&self, process: u64, invoked: u64, outcome: Option<Vec<Recorded>>, writes: Vec<Recorded>) {
        let (completed, mut history) = (self.now(), self.history.lock().expect("a list"));
        let (id, status) =
            (history.len() as u64, outcome.as_ref().map_or(Fate::Unknown, |_| Fate::Committed));
        let ops = outcome.unwrap_or(writes);
        history.push(Transaction { id, process, invoked, completed, status, ops });
    }

    fn now(&self) -> u64 {
        self.begun.elapsed().as_nanos() as u64
    }

    async fn account(&self, member: usize, keyspace: usize) -> Result<Account, Status> {
        let raw = self.members[member].with_keyspace(&name(keyspace)).with_timeout(CALL_TIMEOUT);
        Ok(Account::of(&raw.call(raw::range("account", "")).await?.kvs))
    }

    /// Waits until all members have the same history of a keyspace.
    async fn agree(&self, keyspace: usize) {
        let begun = Instant::now();
        loop {
            let mut hashes = Vec::new();
            for member in &self.members {
                let answer = member.with_keyspace(&name(keyspace)).call(pb::HashKvRequest::default());
                let answer = answer.await.expect("a hash");
                hashes.push((answer.hash, answer.hash_revision));
            }
            if hashes.iter().all(|hash| *hash == hashes[0]) {
                return;
            }
            assert!(begun.elapsed() < Duration::from_secs(10), "{}: {hashes:?}", name(keyspace));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until every keyspace can be read through every member, after the last restart.
    async fn await_recovery(&self) {
        for (member, client) in self.members.iter().enumerate() {
            for keyspace in 0..KEYSPACES {
                let raw = client.with_keyspace(&name(keyspace)).with_timeout(CALL_TIMEOUT);
                // Read a key that no transaction locks. A read of the account would block until all in-doubt
                // transactions are resolved.
                let read = || raw.call(raw::range("unlocked", ""));
                wait_until!(read().await.is_ok(), TIMEOUT, "m{member} serves nobody");
            }
        }
    }

    /// Checks that no transaction stays in doubt.
    async fn has_no_doubts(&self) {
        let healed = Instant::now();
        loop {
            let list = self.members[0].call(TransactionListRequest {}).await;
            let waiting = list.expect("a list").transactions;
            if waiting.is_empty() {
                break;
            }
            assert!(healed.elapsed() < Duration::from_secs(10), "{waiting:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Checks that some serial order that preserves real time explains the whole history.
    fn check_history(&self) {
        let mut history = std::mem::take(&mut *self.history.lock().expect("a list"));
        let founding = |at| Recorded::Write { key: name(at).into(), value: 0, version: Some(2) };
        history.push(Transaction {
            id: history.len() as u64,
            process: u64::MAX - 1,
            invoked: 0,
            completed: 0,
            status: Fate::Committed,
            ops: (0..KEYSPACES).map(founding).collect(),
        });
        isolation::check(&history, Level::Strict).unwrap_or_else(|violation| panic!("{violation}"));
    }

    async fn commit(
        &self,
        member: usize,
        parts: Vec<TransactionPart>,
        protocol: i32,
    ) -> Result<TransactionCommitResponse, Status> {
        let request = TransactionCommitRequest { parts, protocol, ..Default::default() };
        self.members[member].with_timeout(CALL_TIMEOUT).call(request).await
    }

    /// Reads two random accounts, and transfers a random amount between them in a transaction that requires
    /// both to be unchanged. Returns true if the money was moved.
    async fn transfer(&self, process: u64, random: &mut Random) -> Result<bool, Status> {
        let member = random.below(MEMBERS) as usize;
        let (from, to) = (random.below(KEYSPACES as u64) as usize, random.below(KEYSPACES as u64) as usize);
        if from == to {
            return Ok(false);
        }
        let amount = random.below(100) as i64;
        let (mut parts, mut reads, mut writes) = (Vec::new(), Vec::new(), Vec::new());
        for (keyspace, change) in [(from, -amount), (to, amount)] {
            let before = self.account(member, keyspace).await?;
            let number = self.entries.fetch_add(1, Ordering::Relaxed) + 1;
            let after = Account { balance: before.balance + change, number };
            let (compare, success) = (vec![before.is_there()], vec![after.put()]);
            parts.push(TransactionPart { keyspace: name(keyspace), compare, success, ..Default::default() });
            reads.push(read(keyspace, before, None));
            writes.push((keyspace, after));
        }
        let write = |(keyspace, after): &(usize, Account), version| Recorded::Write {
            key: name(*keyspace).into(),
            value: after.number,
            version,
        };
        let (invoked, protocol) = (self.now(), (process % 3) as i32);
        let answer = self.commit(member, parts, protocol).await;
        let unversioned = writes.iter().map(|after| write(after, None)).collect();
        match &answer {
            Ok(answer) if answer.succeeded => {
                let version = |at: usize| Some(answer.results[at].response.as_ref()?.header?.revision as u64);
                reads.extend(writes.iter().enumerate().map(|(at, after)| write(after, version(at))));
                self.record(process, invoked, Some(reads), Vec::new());
            }
            // The transaction did not succeed and has changed nothing, so it is not recorded.
            Ok(_) => {}
            Err(_) => self.record(process, invoked, None, unversioned),
        }
        Ok(answer?.succeeded)
    }

    /// Reads all balances in one transaction, and returns their sum.
    async fn audit(&self, member: usize) -> Result<i64, Status> {
        let part = |at| TransactionPart { keyspace: name(at), success: vec![get()], ..Default::default() };
        let invoked = self.now();
        let answer = self.commit(member, (0..KEYSPACES).map(part).collect(), 0).await?;
        let (mut reads, mut total) = (Vec::new(), 0);
        for (at, result) in answer.results.iter().enumerate() {
            let lost = || Status::unknown("a leader has changed before it had the results");
            let response = result.response.as_ref().ok_or_else(lost)?;
            let Some(Response::ResponseRange(range)) = &response.responses[0].response else {
                panic!("{response:?}")
            };
            let account = Account::of(&range.kvs);
            total += account.balance;
            reads.push(read(at, account, Some(range.kvs[0].mod_revision as u64)));
        }
        self.record(u64::MAX, invoked, Some(reads), Vec::new());
        Ok(total)
    }
}

fn read(keyspace: usize, account: Account, version: Option<u64>) -> Recorded {
    Recorded::Read { key: name(keyspace).into(), value: Some(account.number), version }
}

async fn work(bank: Bank, seed: u64, ends: Arc<AtomicBool>, moved: Arc<AtomicU64>) {
    let mut random = Random::new(seed);
    while !ends.load(Ordering::Relaxed) {
        match bank.transfer(seed, &mut random).await {
            Ok(true) => drop(moved.fetch_add(1, Ordering::Relaxed)),
            Ok(false) => {}
            // A member is down, or the outcome is unknown.
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

async fn audit(bank: Bank, ends: Arc<AtomicBool>, audits: Arc<AtomicU64>) {
    while !ends.load(Ordering::Relaxed) {
        let done = audits.load(Ordering::Relaxed);
        if let Ok(total) = bank.audit((done % MEMBERS) as usize).await {
            assert_eq!(total, KEYSPACES as i64 * BALANCE, "after {done} audits");
            audits.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Kills and restarts random members for `duration`. If `is_enough` is still false then, as on a slow
/// machine, the kills go on until it is true, but for at most five times `duration` in total.
async fn kill_members(cluster: &mut Cluster, duration: Duration, is_enough: impl Fn() -> bool) {
    let (begun, mut random) = (Instant::now(), Random::new(7));
    while begun.elapsed() < duration * if is_enough() { 1 } else { 5 } {
        tokio::time::sleep(Duration::from_millis(500 + random.below(1500))).await;
        let at = random.below(MEMBERS) as usize;
        cluster.kill(at);
        tokio::time::sleep(Duration::from_millis(random.below(1500))).await;
        cluster.restart(at);
    }
}

async fn no_money_appears_or_vanishes_while_members_are_killed(protocol: &str) {
    let setup = setup(MEMBERS as usize).protocol(protocol);
    let mut cluster = Cluster::start(setup);
    let endpoint = cluster.endpoint(0);
    for at in 0..KEYSPACES {
        ok(&["keyspace", "create", &name(at), "--endpoints", &endpoint]);
        let founding = Account { balance: BALANCE, number: 0 }.text();
        ok(&["put", "account", &founding, "--keyspace", &name(at), "--endpoints", &endpoint]);
    }
    let bank = Bank {
        members: cluster.endpoints().iter().map(|endpoint| raw::at(endpoint)).collect(),
        begun: Instant::now(),
        entries: Arc::default(),
        history: Arc::default(),
    };
    let (ends, moved) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let workers: Vec<_> = (0..WORKERS)
        .map(|seed| tokio::spawn(work(bank.clone(), seed, Arc::clone(&ends), Arc::clone(&moved))))
        .collect();
    let audits = Arc::new(AtomicU64::new(0));
    let auditor = tokio::spawn(audit(bank.clone(), Arc::clone(&ends), Arc::clone(&audits)));
    let is_enough = || moved.load(Ordering::Relaxed) > 20 && audits.load(Ordering::Relaxed) > 5;
    let seconds = std::env::var("QUORATE_TEST_TRANSFER_SECONDS").ok().and_then(|text| text.parse().ok());
    kill_members(&mut cluster, Duration::from_secs(seconds.unwrap_or(12)), is_enough).await;
    ends.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await.expect("a worker does not panic");
    }
    auditor.await.expect("no money appears or vanishes");
    eprintln!("{moved:?} transfers, {audits:?} audits");
    assert!(is_enough(), "{moved:?} transfers, {audits:?} audits");

    bank.await_recovery().await;
    bank.has_no_doubts().await;
    // On a busy machine an audit can take longer than `CALL_TIMEOUT`, so repeat it until it succeeds.
    let begun = Instant::now();
    let total = loop {
        match bank.audit(0).await {
            Ok(total) => break total,
            Err(status) => assert!(begun.elapsed() < TIMEOUT, "no audit succeeds: {status:?}"),
        }
    };
    assert_eq!(total, KEYSPACES as i64 * BALANCE);
    for at in 0..KEYSPACES {
        bank.agree(at).await;
    }
    bank.check_history();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_clock_is_a_year_ahead_stops_no_transactions() {
    let mut cluster = Cluster::prepare(setup(3));
    let Some(ahead) = program_a_year_ahead(cluster.home()) else { return };
    cluster.set_binary(0, &ahead);
    cluster.start_all();
    cluster.await_level();
    cluster.retry(&[1], &["keyspace", "create", "alone", "--replicas=1"], TIMEOUT);
    cluster.retry(&[1], &["keyspace", "move", "alone", "m0"], TIMEOUT);
    for at in [0, 1, 2] {
        let commit = async || cluster.raw(at).call(puts(&["alone", "default"], "key", 0)).await;
        wait_until!(commit().await.is_ok(), TIMEOUT, "no transaction commits at member {at}");
    }
}

mod long {
    use quorate_harness::proxy::Proxies;
    use tokio::task::block_in_place;

    use super::*;

    /// Member 1 knows only its own clock and that of member 0, so it cannot tell which is wrong.
    #[tokio::test(flavor = "multi_thread")]
    async fn one_of_two_known_clocks_stops_no_transactions_of_the_other_member() {
        for (members_ahead, callers) in [(&[1, 2][..], &[1][..]), (&[1], &[1, 0])] {
            let mut cluster = Cluster::prepare(setup(3));
            let Some(ahead) = program_a_year_ahead(cluster.home()) else { return };
            members_ahead.iter().for_each(|at| cluster.set_binary(*at, &ahead));
            cluster.start_all();
            cluster.await_level();
            cluster.retry(&[1], &["keyspace", "create", "alone", "--replicas=1"], TIMEOUT);
            cluster.retry(&[1], &["keyspace", "move", "alone", "m1"], TIMEOUT);
            let request = || puts(&["alone", "default"], "key", 0);
            wait_until!(cluster.raw(1).call(request()).await.is_ok(), TIMEOUT, "no transaction commits");
            cluster.kill(2);
            cluster.kill(1);
            cluster.restart(1);
            for &at in callers {
                wait_until!(cluster.raw(at).call(request()).await.is_ok(), TIMEOUT, "none commits at {at}");
            }
        }
    }

    /// After its restart, member 0 knows three clocks, of which two are fast. Member 1 leads.
    #[tokio::test(flavor = "multi_thread")]
    async fn two_fast_clocks_of_five_stop_no_transactions() {
        let mut cluster = Cluster::prepare(setup(5));
        let Some(ahead) = program_a_year_ahead(cluster.home()) else { return };
        (0..2).for_each(|at| cluster.set_binary(at, &ahead));
        cluster.start_all();
        cluster.await_level();
        cluster.retry(&[2], &["keyspace", "create", "alone", "--replicas=1"], TIMEOUT);
        cluster.retry(&[2], &["keyspace", "move", "alone", "m1"], TIMEOUT);
        let request = || puts(&["alone", "default"], "key", 0);
        for at in [1, 2] {
            wait_until!(cluster.raw(at).call(request()).await.is_ok(), TIMEOUT, "none commits at first");
        }
        for at in [3, 4, 0] {
            cluster.kill(at);
        }
        cluster.restart(0);
        for at in [0, 2] {
            wait_until!(cluster.raw(at).call(request()).await.is_ok(), TIMEOUT, "none commits at {at}");
        }
    }

    /// After its restart, member 0 reaches only member 1, which leads the default keyspace.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_fast_member_that_cannot_read_the_clocks_stops_no_transactions() {
        let mut cluster = Cluster::prepare(setup(5).proxied());
        let Some(ahead) = program_a_year_ahead(cluster.home()) else { return };
        let proxies = block_in_place(|| Proxies::start(&cluster)).expect("free ports");
        cluster.set_binary(0, &ahead);
        cluster.start_all();
        cluster.await_level();
        cluster.retry(&[1], &["keyspace", "create", "alone", "--replicas=1"], TIMEOUT);
        cluster.retry(&[1], &["keyspace", "move", "alone", "m0"], TIMEOUT);
        let id = u64::from_str_radix(&cluster.id(0, 1), 16).expect("an id");
        cluster.kill(1);
        cluster.launch_with(1, &["--election-priority=9"]);
        let request = || puts(&["alone", "default"], "key", 0);
        wait_until!(cluster.raw(1).call(request()).await.is_ok(), TIMEOUT, "none commits at first");
        cluster.kill(0);
        wait_until!(cluster.leader().await == 1, TIMEOUT, "member 1 does not lead");
        (2..5).for_each(|at| proxies.set((id, at), |rule| rule.cut = true));
        cluster.restart(0);
        for at in [0, 1] {
            wait_until!(cluster.raw(at).call(request()).await.is_ok(), TIMEOUT, "none commits at {at}");
        }
        block_in_place(|| drop(proxies));
    }

    /// Member 1 reads two fast clocks and a right one. Member 0 reaches only member 1.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_fast_leader_that_has_read_no_clocks_forgets_no_transactions() {
        let mut cluster = Cluster::prepare(setup(5).proxied());
        let Some(ahead) = program_a_year_ahead(cluster.home()) else { return };
        let proxies = block_in_place(|| Proxies::start(&cluster)).expect("free ports");
        cluster.start_all();
        cluster.await_level();
        cluster.retry(&[1], &["keyspace", "create", "alone", "--replicas=1"], TIMEOUT);
        cluster.retry(&[1], &["keyspace", "move", "alone", "m0"], TIMEOUT);
        let id = u64::from_str_radix(&cluster.id(0, 1), 16).expect("an id");
        let request = || puts(&["alone", "default"], "key", 0);
        wait_until!(cluster.raw(1).call(request()).await.is_ok(), TIMEOUT, "none commits at first");
        (3..5).for_each(|at| cluster.kill(at));
        for (binary, is_cut) in [(ahead.as_path(), true), (program().as_ref(), false)] {
            for at in 0..2 {
                cluster.kill(at);
                cluster.set_binary(at, binary);
            }
            proxies.set((id, 2), |rule| rule.cut = is_cut);
            cluster.launch_with(1, &["--election-priority=9"]);
            cluster.restart(0);
            cluster.await_ready(1);
            wait_until!(cluster.raw(1).call(request()).await.is_ok(), TIMEOUT, "none commits: {binary:?}");
        }
        block_in_place(|| drop(proxies));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_clocks_are_read_before_the_first_transaction() {
        let mut cluster = Cluster::prepare(setup(3));
        let Some(ahead) = program_a_year_ahead(cluster.home()) else { return };
        cluster.set_binary(0, &ahead);
        cluster.start_all();
        cluster.await_level();
        cluster.retry(&[1], &["keyspace", "create", "other"], TIMEOUT);
        wait_until!(
            cluster.log(0).contains("the clock of member m0 is"),
            TIMEOUT,
            "m0 has not read the clocks"
        );
    }

    quorate_harness::under_each_protocol!(async no_money_appears_or_vanishes_while_members_are_killed);
}
