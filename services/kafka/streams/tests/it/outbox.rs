//! Transactions over a key and two shards. The key is a counter in a third group, which is also the
//! coordinator. Each transaction increments the counter, and appends a record to each shard. The test decides
//! the fate of every message and entry, and restarts groups from their checkpoints.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_commit::{
    Age, Config, Evaluation, Protocol, Resource, SiteId, Span, State, Termination, Timestamp, TxnId, Work,
    answer_for_retired,
};
use quorate_group::commits::decode_record;
use quorate_group::transactions::{Begin, Outgoing, Transactions, TxnMessage, TxnResult, epoch};
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_kv::MemoryStorage;
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::{NodeId, Random};
use quorate_streams::outbox::{Part, decode_offsets};
use quorate_streams::*;

use crate::common::{Batch, START_MS, Shard, mark_of, partition};
use crate::recovery::{STEP, rebuild};

const KEYS: u32 = 1;
const SHARD_IDS: [u32; 2] = [2, 3];
const PROTOCOLS: [Protocol; 3] =
    [Protocol::Parallel, Protocol::TwoPhase, Protocol::ThreePhase(Termination::Quorum)];

/// A transaction's record holds the transaction's number, plus this value if the comparison has failed.
const FAILED: u64 = 1 << 32;

#[derive(Clone, Copy, PartialEq)]
enum Plant {
    CheckpointsLackTransactions,
    RecordsLockNoKeys,
}

/// The numbers of the committed transactions, in order. `FAILED` is added if the comparison has failed, as it
/// does for every multiple of 3.
#[derive(Default)]
struct Key(Vec<u64>);

impl Resource for Key {
    fn evaluate(&self, payload: &Bytes) -> Evaluation {
        Evaluation {
            holds: !Reader::whole::<u64>(payload.clone()).unwrap().is_multiple_of(3),
            answer: Bytes::new(),
        }
    }
    fn commit(&mut self, _: TxnId, _: Timestamp, payload: &Bytes, first: bool) -> Bytes {
        self.0.push(Reader::whole::<u64>(payload.clone()).unwrap() + if first { 0 } else { FAILED });
        Bytes::new()
    }
    fn read(&self, _: Timestamp, _: &Bytes) -> Bytes {
        unreachable!()
    }
    fn encode(&self, _: &mut Writer) {}
    fn decode(_: &mut Reader) -> Result<Self, Malformed> {
        unreachable!()
    }
}

fn append(mark: u64) -> Append {
    Append {
        partition: partition(1, 0),
        batch: Batch::plain(mark).sent(),
        first_new_producer: 0,
        ticket: None,
    }
}

struct World {
    random: Random,
    plant: Option<Plant>,
    now_us: u64,
    key: State<Key>,
    coordinator: Transactions,
    shards: BTreeMap<u32, (ShardKind<MemoryStorage>, Shard)>,
    /// The entries that each group has proposed and not applied.
    logs: BTreeMap<u32, VecDeque<Bytes>>,
    messages: Vec<(u32, TxnMessage)>,
    results: BTreeMap<u64, TxnResult>,
    wakeups: usize,
}

impl World {
    fn new(seed: u64, plant: Option<Plant>) -> Self {
        let mut world = World {
            random: Random::new(seed),
            plant,
            now_us: START_MS * 1_000,
            key: State::new(Key::default()),
            coordinator: Transactions::new(Config { close_ticks: 0, ..Config::new(SiteId(KEYS.into())) }),
            shards: SHARD_IDS.map(|id| (id, (ShardKind::new(id), Shard::new()))).into(),
            logs: BTreeMap::new(),
            messages: Vec::new(),
            results: BTreeMap::new(),
            wakeups: 0,
        };
        world.groups().into_iter().for_each(|group| world.restart(group));
        world
    }

    fn groups(&self) -> Vec<u32> {
        self.shards.keys().copied().chain([KEYS]).collect()
    }

    /// Runs `act` as one step of `group`. The coordinator's group uses the same `Output` type as the shards.
    fn run(&mut self, group: u32, act: impl FnOnce(&mut World, &mut Context<Output>)) {
        let now = Now { monotonic_ms: 0, wall_us: self.now_us };
        let mut context = Context {
            now,
            is_leader: true,
            is_established: true,
            proposals: Vec::new(),
            outputs: Vec::new(),
        };
        act(self, &mut context);
        self.logs.entry(group).or_default().extend(context.proposals);
        for output in context.outputs {
            match output {
                Output::Txn(Outgoing::Message(to, message)) => self.messages.push((to, message)),
                Output::Txn(Outgoing::Outcome(_, txn, result)) => _ = self.results.insert(txn.number, result),
                Output::Appended(partitions) => self.wakeups += partitions.len(),
                output => panic!("{output:?}"),
            }
        }
    }

    fn begin(&mut self, number: u64, protocol: Protocol) {
        let part =
            Part { time_ms: START_MS, success: vec![append(number)], failure: vec![append(number + FAILED)] };
        let key = (self.plant != Some(Plant::RecordsLockNoKeys)).then_some((partition(1, 0), &b"key"[..]));
        let own = Work {
            writes: vec![Span::Key("key".into())],
            payload: Writer::whole(&number),
            ..Work::default()
        };
        let works = SHARD_IDS.map(|id| (id, part.work(key))).into_iter().chain([(KEYS, own)]);
        let begin = Begin {
            txn: TxnId { epoch: epoch(self.now_us), coordinator: SiteId(KEYS.into()), number },
            age: Age(number),
            protocol,
            works: works.map(|(id, work)| (SiteId(id.into()), work)).collect(),
            client: NodeId(1),
            is_outcome_enough: false,
        };
        self.deliver(KEYS, TxnMessage::Begin(begin));
    }

    fn deliver(&mut self, to: u32, message: TxnMessage) {
        self.run(to, |world, context| match (world.shards.get_mut(&to), message) {
            (_, message) if to == KEYS => world.coordinator.receive(&world.key, message, context),
            (Some((kind, shard)), TxnMessage::Message(from, message)) => {
                kind.step(&shard.state, Input::Txn(from, message), context)
            }
            (None, TxnMessage::Message(from, message)) => {
                let answer = answer_for_retired(SiteId(to.into()), from, &message);
                world
                    .messages
                    .extend(answer.map(|it| (from.0 as u32, TxnMessage::Message(SiteId(to.into()), it))));
            }
            (_, message) => panic!("{message:?}"),
        });
    }

    fn apply(&mut self, group: u32) {
        let Some(entry) = self.logs.entry(group).or_default().pop_front() else { return };
        self.run(group, |world, context| match world.shards.get_mut(&group) {
            Some((kind, shard)) => {
                let entry = ShardKind::<MemoryStorage>::decode(entry, 6).unwrap();
                kind.apply(&mut shard.state, shard.applied + 1, entry, context);
                shard.finish_entry();
            }
            None => world.coordinator.apply(&mut world.key, decode_record(&entry).unwrap().unwrap(), context),
        });
    }

    /// Gives a group a new leader, and discards its proposed entries. A shard restarts from a checkpoint.
    fn restart(&mut self, group: u32) {
        self.logs.remove(&group);
        self.run(group, |world, context| match world.shards.get_mut(&group) {
            Some((kind, shard)) => {
                if world.plant != Some(Plant::CheckpointsLackTransactions) {
                    shard.state.save();
                }
                *shard = shard.restored();
                *kind = ShardKind::new(group);
                kind.on_role(&shard.state, context);
            }
            None => {
                world.coordinator = Transactions::new(*world.coordinator.commits.driver().config());
                world.coordinator.on_role(&world.key, context);
            }
        });
    }

    fn is_active(&self, group: u32) -> bool {
        let shard = self.shards.get(&group);
        shard.map_or(self.coordinator.is_active(&self.key), |(kind, shard)| kind.is_active(&shard.state))
    }

    /// Ticks the active groups. Then delivers messages and applies entries, each with a chance of `percent`.
    fn tick(&mut self, percent: u64) {
        self.now_us += 10_000;
        for group in self.groups() {
            if self.is_active(group) {
                self.run(group, |world, context| match world.shards.get_mut(&group) {
                    Some((kind, shard)) => kind.tick(&shard.state, context),
                    None => world.coordinator.tick(&world.key, context),
                });
            }
            if self.random.percent(percent) {
                self.apply(group);
            }
        }
        for (to, message) in std::mem::take(&mut self.messages) {
            match self.random.percent(percent) {
                true => self.deliver(to, message),
                false if self.random.percent(90) => self.messages.push((to, message)),
                false => {}
            }
        }
    }

    /// Runs without faults until all groups are idle.
    fn settle(&mut self) -> Result<(), &'static str> {
        for _ in 0..2_000 {
            self.tick(100);
            if self.messages.is_empty() && !self.groups().into_iter().any(|group| self.is_active(group)) {
                return Ok(());
            }
        }
        Err("a group never becomes idle")
    }

    fn marks(&self, shard: u32) -> Vec<u64> {
        let read = Read { partition: partition(1, 0), offset: 0, max_bytes: 1 << 20, is_committed: true };
        let query = Query::Read { reads: vec![read], max_bytes: 1 << 20, has_minimum: true };
        let Answer::Data(found) = self.shards[&shard].1.state.query(&query) else { unreachable!() };
        let Ok(Found { data: Data::Batches(batches), .. }) = &found[0] else { panic!("{found:?}") };
        batches.iter().map(|batch| mark_of(batch)).collect()
    }

    /// Checks that every readable record belongs to a transaction that has changed or locked the key.
    fn check_reads(&self) -> Result<(), &'static str> {
        let written = &self.key.resource().0;
        let locking: Vec<u64> =
            self.coordinator.commits.driver().in_doubt(&self.key).map(|it| it.txn.number).collect();
        let is_found = |mark: &u64| written.contains(mark) || locking.contains(&(mark % FAILED));
        let is_fine = SHARD_IDS.iter().all(|shard| self.marks(*shard).iter().all(is_found));
        is_fine.then_some(()).ok_or("a record is read before its key")
    }

    fn offsets(&self, number: u64, shard: u32) -> Option<Vec<(PartitionId, i64)>> {
        let TxnResult::Committed { results, .. } = self.results.get(&number)? else { return None };
        Some(decode_offsets(&results.iter().find(|(site, _)| site.0 == u64::from(shard))?.1))
    }
}

/// Runs 30 transactions under random faults, and checks that both shards' records match the writes to the
/// key, in order. Returns the number of committed transactions.
fn run(seed: u64, plant: Option<Plant>) -> Result<usize, &'static str> {
    let mut world = World::new(seed, plant);
    for number in 1..=30 {
        world.begin(number, PROTOCOLS[seed as usize % 3]);
        for _ in 0..world.random.below(80) {
            world.tick(60);
            if world.random.below(150) == 0 {
                let group = 1 + world.random.below(3) as u32;
                world.restart(group);
            }
            world.check_reads()?;
        }
    }
    world.settle()?;
    let written = &world.key.resource().0;
    for shard in SHARD_IDS {
        let marks = world.marks(shard);
        if marks != *written {
            return Err(if marks.len() == written.len() { "records are out of order" } else { "not both" });
        }
        for (&number, result) in &world.results {
            let offset = marks.iter().position(|mark| mark % FAILED == number).map(|it| it as i64);
            assert_eq!(offset.is_some(), matches!(result, TxnResult::Committed { .. }), "seed {seed}");
            assert!(world.offsets(number, shard).is_none_or(|it| it == [(partition(1, 0), offset.unwrap())]));
        }
    }
    assert_eq!(world.wakeups, 2 * written.len(), "seed {seed}");
    Ok(written.len())
}

#[test]
fn records_and_keys_change_together_and_in_one_order() {
    let committed: usize =
        (0..30).map(|seed| run(seed, None).unwrap_or_else(|why| panic!("seed {seed}: {why}"))).sum();
    assert!(committed > 150, "only {committed} transactions were committed");
}

#[test]
fn planted_bugs_are_found() {
    let finds = |plant, why| (0..30).any(|seed| run(seed, Some(plant)) == Err(why));
    assert!(finds(Plant::RecordsLockNoKeys, "records are out of order"));
    assert!(finds(Plant::CheckpointsLackTransactions, "a group never becomes idle"));
}

/// Returns a world in which the shards have prepared the transaction 1, and have not yet voted.
fn prepared() -> World {
    let mut world = World::new(0, None);
    world.begin(1, Protocol::Parallel);
    world.tick(100);
    while world.logs.values().any(|log| !log.is_empty()) {
        world.groups().into_iter().for_each(|group| world.apply(group));
    }
    assert!(world.shards.values().all(|(kind, shard)| kind.in_doubt(&shard.state).len() == 1));
    world
}

#[test]
fn a_prepared_transaction_holds_up_neither_producers_nor_consumers_nor_a_deletion() {
    let mut world = prepared();
    world.shards.get_mut(&2).unwrap().1.apply(START_MS, Command::Append(vec![append(77)]));
    assert_eq!(world.marks(2), [77]);
    world.shards.get_mut(&3).unwrap().1.apply(0, Command::CloseTopics(vec![(TopicId(1), TopicId(1))]));
    world.settle().unwrap();
    assert_eq!(world.marks(2), [77, 1]);
    assert_eq!(world.offsets(1, 2), Some(vec![(partition(1, 0), 1)]));
    assert_eq!(world.offsets(1, 3), Some(vec![]));
    assert_eq!(world.shards[&3].1.state.bounds(partition(1, 0)), Err(Error::NoSuchTopic));
}

#[test]
fn a_shard_names_the_partitions_of_a_transaction_until_it_is_decided() {
    let mut world = prepared();
    world.restart(2);
    let Answer::Prepared(appends) = world.shards[&2].1.state.query(&Query::Prepared) else { unreachable!() };
    assert_eq!(Vec::from_iter(appends.iter().map(|(id, txn)| (*id, txn.number))), [(partition(1, 0), 1); 2]);
    world.settle().unwrap();
    assert_eq!(world.shards[&2].1.state.query(&Query::Prepared), Answer::Prepared(vec![]));
}

#[test]
fn a_prepared_transaction_keeps_its_records_in_the_trash() {
    let mut world = prepared();
    world.shards.get_mut(&3).unwrap().1.apply(0, crate::trash::fence(TopicId(1), 1, true));
    world.settle().unwrap();
    world.shards.get_mut(&3).unwrap().1.apply(0, crate::trash::fence(TopicId(1), 2, false));
    assert_eq!(world.marks(3), [1]);
}

#[test]
fn a_shard_that_is_given_up_leaves_no_key_locked() {
    for has_voted in [false, true] {
        let mut world = prepared();
        world.shards.remove(&3);
        if !has_voted {
            world.messages.clear();
            world.restart(KEYS);
        }
        world.settle().unwrap();
        assert_eq!(world.key.resource().0.len(), usize::from(has_voted));
        assert_eq!(world.marks(2), world.key.resource().0);
    }
}

#[test]
fn a_transaction_that_outlasts_a_recovery_lets_no_topic_reuse_offsets() {
    let mut world = prepared();
    rebuild(&mut world.shards.get_mut(&2).unwrap().1);
    world.settle().unwrap();
    assert_eq!(world.offsets(1, 2), Some(vec![(partition(1, 0), STEP)]));
    // The first of the two topics below was created after the transaction began, but before the recovery, so
    // it must skip offsets. The second was created after the recovery.
    let shard = &mut world.shards.get_mut(&2).unwrap().1;
    for (created_ms, base_offset) in [(START_MS + 1_000, STEP), (START_MS + 9_000, 0)] {
        let append = Append { partition: partition(created_ms * 1024, 0), ..append(0) };
        let outcome = shard.apply(START_MS + 5_000, Command::Append(vec![append]));
        assert_eq!(
            outcome,
            Outcome::Appended(vec![Ok(Appended { base_offset, start_offset: 0, is_duplicate: false })])
        );
    }
}

#[test]
fn a_transaction_that_outlasts_a_recovery_continues_after_the_offsets_of_the_clock() {
    let mut world = prepared();
    let upgrade = Command::Upgrade { may_replace: false };
    let shard = &mut world.shards.get_mut(&2).unwrap().1;
    shard.apply(START_MS, upgrade.clone());
    // A lost write may have got this offset, after a restore or an earlier recovery.
    let seen = (START_MS as i64 + 1_000) * 2_048;
    rebuild(shard);
    (0..20).for_each(|_| world.tick(100));
    world.shards.get_mut(&2).unwrap().1.apply(START_MS + 2_000, upgrade);
    world.settle().unwrap();
    assert_eq!(world.marks(2), [1]);
    let end_offset = world.shards[&2].1.state.bounds(partition(1, 0)).unwrap().end_offset;
    assert!(end_offset - 1 > seen, "{end_offset}");
}

#[test]
fn a_shard_forgets_old_decisions() {
    let mut world = World::new(0, None);
    let mut sizes = Vec::new();
    for number in 1..=20 {
        world.begin(number, Protocol::Parallel);
        world.settle().unwrap();
        world.restart(2);
        sizes.push(world.shards[&2].1.state.store().meta().transactions.len());
        world.now_us += 30_000_000;
    }
    assert_eq!(world.marks(2).len(), 20);
    assert!(sizes[0] > 0 && sizes[19] <= sizes[4], "{sizes:?}");
}

#[test]
fn no_member_id_makes_a_command_look_like_a_record() {
    for origin in 0..=255 {
        let proposal = Proposal { origin, request: 1, time_ms: 0, command: Command::NewProducer };
        let entry = ShardKind::<MemoryStorage>::decode(Writer::whole(&proposal), 6);
        assert!(matches!(entry, Ok(Entry::Proposal(decoded)) if decoded == proposal));
    }
}
