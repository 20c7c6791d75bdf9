//! Transactional producers. Each writes batches and offsets, and then commits, aborts, or abandons its
//! transaction.
//!
//! A producer either gets a new epoch with each transaction (KIP-890), or keeps its epoch. In the latter case
//! Kafka's protocol cannot tell a delayed request from one of the next transaction. So such a producer waits
//! for every answer, or else gets a new epoch before it goes on. The commands of its requests can still be
//! delayed.

use std::collections::BTreeMap;

use quorate_checker::topics::{Commit, Ending, Step, Transaction};
use quorate_streams::group::{GroupCall, Identity, Offset};
use quorate_streams::transaction::{Enlistment, Producer};
use quorate_streams::{Append, Error, Streams, shard_of_group};

use super::batches;
use super::clients::{Client, GROUPS, Partition, RETRY_MS, only};
use super::producer::record_batch;
use crate::draw::one_of;

/// The transactional id that the producers with the roles `Steady` and `Rival` share.
const SHARED_ID: &str = "orders";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Steady,
    /// Starts now and then with the same transactional id as `Steady`, and so fences that producer.
    Rival,
    /// Takes a new transactional id whenever it has abandoned a transaction, so only the coordinator can end
    /// that transaction.
    Forgetful,
}

const ROLES: [Role; 3] = [Role::Steady, Role::Rival, Role::Forgetful];

/// The number that identifies the first transactional producer in the history. All non-transactional clients
/// have lower numbers.
const FIRST_NUMBER: u64 = 100;

const MAX_BATCHES: u64 = 3;

/// How many times a request is sent before the producer gives up its transaction.
const ATTEMPTS: usize = 3;

/// The longest delay of a *stray* batch: a batch whose producer goes on without waiting for the answer. The
/// member delays the append after the coordinator has added the partition to the transaction.
const STRAY_MS: u64 = 400;

/// Runs the producers until the faults have ended. Their last transactions may stay open.
pub async fn run(admin: Client) {
    let start = |(index, role): (usize, Role)| {
        let mut client = admin.clone();
        client.number = FIRST_NUMBER + index as u64;
        admin.sim.runtime.run(None, Application::new(client).run(role))
    };
    for producer in Vec::from_iter(ROLES.into_iter().enumerate().map(start)) {
        producer.await;
    }
}

/// Waits until the coordinators have ended all transactions, without the help of a producer.
pub async fn wait_for_ends(admin: &Client) -> Option<()> {
    for id in admin.sim.with(|world| world.topics.transactional_ids.clone()) {
        let has_ended = |streams: Streams| {
            let id = id.clone();
            async move {
                let is_active = streams.transaction(&id).await?.is_some_and(|(it, _)| it.phase.is_active());
                if is_active { Err(Error::TransactionIsEnding) } else { Ok(()) }
            }
        };
        admin.insist("the end of a transaction", || admin.request(has_ended)).await?;
    }
    let now = admin.stamp();
    admin.sim.world().topics.history.transactions.values_mut().for_each(|it| _ = it.ended.get_or_insert(now));
    Some(())
}

fn is_refusal(error: Error) -> bool {
    matches!(error, Error::TransactionFenced | Error::NotInTransaction | Error::OutOfOrderSequence)
}

/// A transaction that is not known to have ended.
struct Open {
    id: u64,
    /// If a batch was sent without awaiting its answer, and so may still arrive, its partition.
    stray: Option<Partition>,
    /// The partition and the consumer group for which the transaction commits an offset.
    offset: Option<(Partition, u64)>,
}

struct Application {
    client: Client,
    id: String,
    producer: Producer,
    renews_epoch: bool,
    /// For each partition, two sequence numbers as the history counts them: that of the next record, and that
    /// of the first record in the current producer epoch. Their difference is Kafka's sequence number.
    sequences: BTreeMap<u64, (u64, u64)>,
}

impl Application {
    fn new(client: Client) -> Self {
        Application {
            client,
            id: SHARED_ID.into(),
            producer: Producer::default(),
            renews_epoch: false,
            sequences: BTreeMap::new(),
        }
    }

    async fn run(mut self, role: Role) -> Option<()> {
        let sim = self.client.sim.clone();
        let mut left: Option<Open> = None;
        loop {
            if role == Role::Rival {
                sim.idle(sim.settings.faults_ms / 2).await;
            }
            if !self.client.is_faulty() {
                return Some(());
            }
            // Keep the transactional id while a batch may be in flight. Under a new id, that batch would not
            // be fenced, and could be appended after the next transaction's batches.
            if role == Role::Forgetful && left.as_ref().is_none_or(|open| open.stray.is_none()) {
                self.id = format!("job-{}", self.client.stamp());
                left = None;
            }
            self.init(left.is_some()).await?;
            if let Some(open) = left.take() {
                self.note_end(open).await;
            }
            while left.is_none() && self.client.is_faulty() {
                let mut open = Open { id: self.client.stamp(), stray: None, offset: None };
                sim.world().topics.history.transactions.insert(open.id, Transaction::default());
                match self.transact(&mut open).await {
                    Some(()) => self.note_end(open).await,
                    None => left = Some(open),
                }
                sim.idle(sim.settings.faults_ms / 50).await;
            }
        }
    }

    /// Obtains a new producer epoch. If `has_producer`, half of the requests carry the current producer id
    /// and epoch. The other requests omit them, as a process does that has just started.
    async fn init(&mut self, has_producer: bool) -> Option<()> {
        self.renews_epoch = self.client.below(2) == 0;
        self.client.is_patient = !self.renews_epoch;
        let client = &self.client;
        client.sim.world().topics.transactional_ids.insert(self.id.clone());
        let timeout_ms = one_of(&mut client.sim.world().random, &[500, 2_000, 5_000]);
        let attempt = || {
            let id = self.id.clone();
            let current = (has_producer && client.below(2) == 0).then_some(self.producer);
            client.request(
                move |streams| async move { streams.init_transactions(&id, timeout_ms, current).await },
            )
        };
        let producer = client.insist("the start of a transactional producer", attempt).await?;
        self.adopt(producer);
        Some(())
    }

    fn adopt(&mut self, producer: Producer) {
        if std::mem::replace(&mut self.producer, producer) != producer {
            self.sequences.values_mut().for_each(|(next, first)| *first = *next);
        }
    }

    /// Records that all markers of a transaction are written. If a batch may still be in flight, then reads
    /// the bounds of its partition. If the transaction had an offset, reads the consumer group's offset.
    /// These reads let the checker detect effects that come after the transaction's end.
    async fn note_end(&self, open: Open) {
        let now = self.client.stamp();
        self.change(&open, |transaction| transaction.ended = Some(now));
        if let Some(partition) = open.stray {
            _ = self.client.bounds(partition).await;
        }
        if let Some((partition, group)) = open.offset {
            _ = self.client.committed(partition, group).await;
        }
    }

    fn change(&self, open: &Open, change: impl FnOnce(&mut Transaction)) {
        change(self.client.sim.world().topics.history.transactions.entry(open.id).or_default());
    }

    /// Runs one transaction. Returns `None` if the producer needs a new producer epoch before its next
    /// transaction.
    async fn transact(&mut self, open: &mut Open) -> Option<()> {
        let sim = self.client.sim.clone();
        let is_written = self.write(open).await.is_ok();
        match self.client.below(100) {
            0..10 => {
                sim.world().count("transactions abandoned");
                sim.idle(sim.settings.faults_ms / 4).await;
                None
            }
            10..65 if is_written => self.end(open, true).await,
            65..70 if is_written => {
                // Wait, so that the commit races with the transaction's timeout.
                sim.idle(2_000).await;
                self.end(open, true).await
            }
            70..85 if is_written => {
                let partition = self.client.any_partition();
                open.stray = Some(partition);
                sim.runtime.spawn(None, drop_result(self.batch(open, partition, STRAY_MS)));
                sim.idle(STRAY_MS / 4).await;
                self.end(open, false).await.filter(|()| self.renews_epoch)
            }
            _ => self.end(open, false).await.filter(|()| is_written || self.renews_epoch),
        }
    }

    async fn write(&mut self, open: &mut Open) -> Result<(), Error> {
        for _ in 0..=self.client.below(MAX_BATCHES) {
            let partition = self.client.any_partition();
            open.stray = Some(partition);
            self.batch(open, partition, 0).await?;
            open.stray = None;
        }
        if self.client.below(2) == 0 { self.hold_offset(open).await } else { Ok(()) }
    }

    /// Returns a future that sends a new batch, with a few retries. The serving member first has the
    /// coordinator add the partition to the transaction, and then waits up to `delay_ms` before the append.
    fn batch(
        &mut self,
        open: &Open,
        partition: Partition,
        delay_ms: u64,
    ) -> impl Future<Output = Result<(), Error>> + use<> {
        let Partition { shard, id, first_new_producer, .. } = partition;
        let client = self.client.clone();
        let (next, first) = self.sequences.entry(partition.number).or_default();
        let sequence = (self.producer.id, self.producer.epoch, (*next - *first) as i32);
        let records = client.draw_records(next, Some(open.id));
        let batch = batches::encode(sequence, &records, client.sim.world().true_ms());
        let enlistment = Enlistment { partitions: [id].into(), ..self.enlistment(shard) };
        async move {
            let attempt = || async {
                let enlistment = enlistment.clone();
                let batch = batch.clone();
                let sim = client.sim.clone();
                let invoked = client.stamp();
                let append = client.request(|streams| async move {
                    let ticket = Some(streams.enlist(enlistment, true).await?);
                    sim.idle(delay_ms).await;
                    only(
                        streams
                            .append(vec![(
                                shard,
                                Append { partition: id, batch, first_new_producer, ticket },
                            )])
                            .await,
                    )
                });
                let result = append.await;
                record_batch(&client, partition, invoked, records.clone(), result);
                result.map(drop)
            };
            repeat(&client, attempt).await
        }
    }

    fn enlistment(&self, shard: u8) -> Enlistment {
        Enlistment {
            id: self.id.clone(),
            producer: self.producer,
            shards: [shard].into(),
            partitions: [].into(),
        }
    }

    /// Adds a consumer group's offset to the transaction. The offset's metadata is the transaction's id.
    async fn hold_offset(&self, open: &mut Open) -> Result<(), Error> {
        let client = &self.client;
        let partition = client.any_partition();
        let group = client.below(GROUPS.len() as u64);
        let name = GROUPS[group as usize];
        let commit = Commit { id: open.id, offset: client.below(4) };
        open.offset = Some((partition, group));
        client.record(partition, client.stamp(), Step::Commit { group, commit, is_acknowledged: false });
        let attempt = || {
            let enlistment = self.enlistment(shard_of_group(name));
            let stored =
                Offset { offset: commit.offset as i64, leader_epoch: 0, metadata: commit.id.to_string() };
            client.request(move |streams| async move {
                let ticket = streams.enlist(enlistment, true).await?;
                let offsets = vec![(partition.id, stored)];
                let call = GroupCall::CommitInTransaction {
                    identity: Identity::default(),
                    generation: -1,
                    offsets,
                    ticket,
                };
                streams.coordinate(name, call).await
            })
        };
        repeat(client, attempt).await.map(|_| client.sim.world().count("offsets in transactions"))
    }

    /// Commits or aborts the transaction. Returns `None` unless the request is acknowledged.
    async fn end(&mut self, open: &Open, is_commit: bool) -> Option<()> {
        let Application { ref client, ref id, producer, renews_epoch, .. } = *self;
        let invoked = client.stamp();
        let attempt = || {
            let id = id.clone();
            client.request(move |streams| async move {
                streams.end_transaction(&id, producer, is_commit, renews_epoch, None).await
            })
        };
        let result = match attempt().await {
            // Only a refusal of the first attempt proves that the transaction has not committed.
            Err(error) if is_refusal(error) => {
                client.sim.world().count("transactions refused");
                return None;
            }
            Err(_) if client.below(4) > 0 => repeat(client, attempt).await,
            result => result,
        };
        if is_commit {
            self.change(open, |it| it.ending = Ending::Commit { invoked, is_acknowledged: result.is_ok() });
        }
        client.sim.world().count(match result {
            Ok(_) if is_commit => "transactions committed",
            Ok(_) => "transactions aborted",
            Err(_) => "transactions in doubt",
        });
        result.ok().map(|next| self.adopt(next))
    }
}

async fn drop_result(task: impl Future) {
    task.await;
}

/// Repeats an attempt a few times, until it succeeds or is refused.
async fn repeat<T, F: Future<Output = Result<T, Error>>>(
    client: &Client,
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    for _ in 1..ATTEMPTS {
        match attempt().await {
            Err(error) if !is_refusal(error) => {}
            result => return result,
        }
        client.sim.idle(RETRY_MS).await;
    }
    attempt().await
}
