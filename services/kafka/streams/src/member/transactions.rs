//! Drives [transactions](crate::transaction): takes producers' requests to their coordinators, sends markers,
//! and ends the transactions that their producers have abandoned.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::application::{Application, Resource};
use quorate_volumes::tasks::for_each_concurrent;

use super::routing::Shard;
use super::{Streams, join_all};
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::query::{Answer, Query};
use crate::topic::{PartitionId, SHARDS, shard_of_group};
use crate::transaction::{ActiveProducer, Enlistment, Marker, Phase, Producer, Step, Ticket, Transaction};

/// How often a shard's leader looks for transactions that have timed out. The leader also waits this long
/// before it sends the markers of a decided transaction, because the member that asked for the decision
/// usually sends them itself.
const CHECK_MS: u64 = 1_000;

/// The number of transactions that a shard's leader ends at a time.
const ENDED_AT_ONCE: usize = 64;

/// The maximum number of attempts at a producer's request that must first end an earlier transaction.
const MAX_ATTEMPTS: usize = 3;

/// The coordinator of one transactional id.
struct Coordinator<'a> {
    shard: Shard,
    id: &'a str,
}

impl Streams {
    fn coordinator<'a>(&self, id: &'a str) -> Result<Coordinator<'a>, Error> {
        Ok(Coordinator { shard: self.shard(shard_of_group(id))?, id })
    }

    /// Executes [`Step::Init`], and returns the new producer once its predecessor's transaction has ended.
    ///
    /// # Errors
    /// Fails if `current` has been fenced, or if a shard does not answer.
    pub async fn init_transactions(
        &self,
        id: &str,
        timeout_ms: u32,
        current: Option<Producer>,
    ) -> Result<Producer, Error> {
        self.create_shards().await?;
        let coordinator = self.coordinator(id)?;
        for _ in 0..MAX_ATTEMPTS {
            match coordinator.step_with_id(|spare_id| Step::Init { timeout_ms, current, spare_id }).await? {
                Transaction { phase: Phase::Empty, producer, .. } => return Ok(producer),
                ending => coordinator.complete(&ending).await?,
            }
        }
        Err(Error::TransactionIsEnding)
    }

    /// Returns the ticket that lets a producer write to the shards and partitions in `enlistment`. If the
    /// producer's ongoing transaction lacks some of them, they are added if `may_add`, and otherwise the
    /// request is refused. Adding begins a transaction if there is none.
    ///
    /// # Errors
    /// Fails if the coordinator refuses the producer or does not answer.
    pub async fn enlist(&self, enlistment: Enlistment, may_add: bool) -> Result<Ticket, Error> {
        let Enlistment { id, producer, shards, partitions } = enlistment.clone();
        let coordinator = self.coordinator(&id)?;
        let number = match ask!(coordinator.shard, Query::Enlisted(enlistment), Answer::Enlisted(it) => it)? {
            Err(Error::NotInTransaction) if may_add => {
                coordinator.step(Step::Enlist { producer, shards, partitions }).await?.number
            }
            number => number?,
        };
        Ok(Ticket { id, producer, number })
    }

    /// Decides a transaction, and returns the producer for the next transaction. All participants have their
    /// markers by then, so a linearizable read finds the outcome. A producer that keeps its epoch decides the
    /// transaction `number`, or without one the latest.
    ///
    /// # Errors
    /// Fails if the coordinator refuses the request, or if a shard does not answer. In the latter case the
    /// transaction may be decided, and the request can be repeated.
    pub async fn end_transaction(
        &self,
        id: &str,
        producer: Producer,
        is_commit: bool,
        renews_epoch: bool,
        number: Option<u64>,
    ) -> Result<Producer, Error> {
        let coordinator = self.coordinator(id)?;
        if is_commit && self.dates_losses() {
            coordinator.abort_if_incomplete(producer).await?;
        }
        let decided = if renews_epoch {
            coordinator.step_with_id(|spare_id| Step::EndAndRenew { producer, is_commit, spare_id }).await?
        } else {
            let number = match number {
                Some(number) => number,
                None => self.transaction(id).await?.ok_or(Error::UnknownProducer)?.0.number,
            };
            coordinator.step(Step::End { producer, is_commit, number }).await?
        };
        coordinator.complete(&decided).await?;
        Ok(decided.producer)
    }

    /// Returns the latest transaction of a transactional id with its partitions, or `None` for an unknown id.
    ///
    /// # Errors
    /// Fails if the coordinator does not answer.
    pub async fn transaction(&self, id: &str) -> Result<Option<(Transaction, Vec<PartitionId>)>, Error> {
        ask!(self.coordinator(id)?.shard, Query::Transaction(id.into()), Answer::Transaction(found) => found)
    }

    /// Returns a page of the transactional ids that a shard coordinates. The page after the last is empty.
    ///
    /// # Errors
    /// Fails if the shard does not answer.
    pub async fn transactions(&self, number: u8, after: String) -> Result<Vec<(String, Transaction)>, Error> {
        ask!(self.shard(number)?, Query::Transactions { after }, Answer::Transactions(page) => page)
    }

    /// # Errors
    /// Fails if the topic is deleted, or if the shard does not answer.
    pub async fn producers(&self, number: u8, partition: PartitionId) -> Result<Vec<ActiveProducer>, Error> {
        ask!(self.shard(number)?, Query::Producers(partition), Answer::Producers(producers) => producers)?
    }

    /// Returns the transaction that the producer with this id has open in a partition, if any.
    ///
    /// # Errors
    /// Fails if the topic is deleted, or if the shard does not answer.
    pub async fn open_transaction(
        &self,
        number: u8,
        partition: PartitionId,
        producer_id: i64,
    ) -> Result<Option<Ticket>, Error> {
        // The ticket is read first, so that it is never that of a later transaction in other partitions.
        let open = ask!(self.shard(number)?, Query::OpenTransactions, Answer::Tickets(open) => open)?;
        let producers = self.producers(number, partition).await?;
        let is_open =
            producers.iter().any(|it| it.producer.id == producer_id && it.transaction_offset.is_some());
        Ok(open.into_iter().find(|it| is_open && it.producer.id == producer_id))
    }

    /// Aborts a transaction that is open in the shard `number`, in all its partitions, and fences its
    /// producer.
    ///
    /// # Errors
    /// Fails with [`Error::NotInTransaction`] if the coordinator has committed it, or if a shard does not
    /// answer.
    pub async fn abort_transaction(&self, number: u8, ticket: &Ticket) -> Result<(), Error> {
        let coordinator = self.coordinator(&ticket.id)?;
        match coordinator.step(Step::Expire(ticket.number)).await {
            Ok(it) if it.marker().is_some_and(|it| it.number == ticket.number && it.is_commit) => {
                return Err(Error::NotInTransaction);
            }
            Ok(transaction) => coordinator.complete(&transaction).await?,
            Err(Error::UnknownProducer) => {}
            Err(error) => return Err(error),
        }
        self.shard(number)?.end_orphan(ticket.clone()).await
    }

    /// Ends the active transactions of an application that is being deleted, so that no offsets are pending.
    ///
    /// # Errors
    /// Fails if a shard does not answer.
    pub async fn end_transactions_of(&self, application: &Application) -> Result<(), Error> {
        let end_all = |number| async move {
            let active =
                ask!(self.shard(number)?, Query::ActiveTransactions, Answer::Transactions(it) => it)?;
            for (id, it) in active {
                if application.owns(Resource::Transaction, &id) {
                    let coordinator = self.coordinator(&id)?;
                    coordinator.complete(&coordinator.step(Step::Expire(it.number)).await?).await?;
                }
            }
            Ok(())
        };
        join_all(0..SHARDS, end_all).await.into_iter().collect()
    }

    pub(super) async fn run_transactions(self) {
        self.for_each_shard(|number| self.watch_transactions_of(number)).await;
    }

    /// Ends the abandoned transactions of a shard while this member leads it. Failures are not logged: the
    /// next check tries again, and the sweeps report a shard that does not answer.
    async fn watch_transactions_of(&self, number: u8) {
        loop {
            self.volumes.host().next_period(CHECK_MS).await;
            let Some(shard) = self.shard(number).ok().filter(|it| self.volumes.host().leads(it.id)) else {
                continue;
            };
            // Transactions that begin before a loss is dated are aborted, so that must not wait for a
            // request.
            _ = self.date_loss(shard.id).await;
            if let Ok(Answer::Transactions(active)) =
                self.host.query_local(shard.id, &Query::ActiveTransactions)
                && !active.is_empty()
                && let Ok(now_ms) = self.volumes.stamp_ms().await
            {
                let end = |(id, transaction): (String, Transaction)| async move {
                    self.coordinator(&id)?.end_if_left(&transaction, now_ms).await
                };
                for_each_concurrent(active, ENDED_AT_ONCE, end).await;
            }
        }
    }
}

impl Coordinator<'_> {
    async fn step(&self, step: Step) -> Result<Transaction, Error> {
        match self.shard.execute(Command::Transact { id: self.id.into(), step }).await? {
            Outcome::Transaction(result) => result,
            _ => Err(Error::OutcomeUnknown),
        }
    }

    /// Executes a step of the transaction's coordinator. If the step needs a new producer id, allocates an id
    /// and repeats the step.
    async fn step_with_id(&self, step: impl Fn(Option<i64>) -> Step) -> Result<Transaction, Error> {
        match self.step(step(None)).await {
            Err(Error::NoProducerId) => self.step(step(Some(self.shard.streams.new_producer().await?))).await,
            result => result,
        }
    }

    /// Aborts the producer's ongoing transaction, and so fences the producer, if a participant may have lost
    /// some of its writes. Fails unless all participants answer: a silent one may be about to be recovered.
    async fn abort_if_incomplete(&self, producer: Producer) -> Result<(), Error> {
        let streams = &self.shard.streams;
        let known = streams.transaction(self.id).await?.map(|(transaction, _)| transaction);
        let Some(ongoing) = known.filter(|it| (it.phase, it.producer) == (Phase::Ongoing, producer)) else {
            return Ok(());
        };
        let last_loss_ms = |number| async move { streams.shard(number)?.last_loss_ms().await };
        for loss_ms in join_all(ongoing.shards, last_loss_ms).await {
            if ongoing.began_ms < loss_ms? {
                return self.complete(&self.step(Step::Expire(ongoing.number)).await?).await;
            }
        }
        Ok(())
    }

    /// Sends the markers of a transaction that is ending, and records that all participants have them.
    async fn complete(&self, transaction: &Transaction) -> Result<(), Error> {
        let Some(marker) = transaction.marker().filter(|_| transaction.phase.is_active()) else {
            return Ok(());
        };
        let streams = &self.shard.streams;
        let mark =
            |number| async move { streams.shard(number)?.execute(Command::Mark(marker)).await.map(drop) };
        let marked = join_all(transaction.shards.clone(), mark).await;
        marked.into_iter().collect::<Result<(), Error>>()?;
        self.step(Step::Complete(marker.number)).await.map(drop)
    }

    async fn end_if_left(&self, transaction: &Transaction, now_ms: u64) -> Result<(), Error> {
        match transaction.phase {
            // With `abs_diff`, a transaction also expires if a wrong clock has put its start in the future.
            // Otherwise consumers would wait until that time.
            Phase::Ongoing if now_ms.abs_diff(transaction.began_ms) > transaction.timeout_ms.into() => {
                self.complete(&self.step(Step::Expire(transaction.number)).await?).await
            }
            Phase::Ending { .. } if now_ms.abs_diff(transaction.changed_ms) >= CHECK_MS => {
                self.complete(transaction).await
            }
            _ => Ok(()),
        }
    }
}

impl Shard {
    /// Ends the open transactions whose coordinators will send no marker. Such *orphans* exist only after a
    /// recovery has lost writes, or after a transactional write was delayed for an hour. An orphan would
    /// block the `read_committed` consumers of its partitions.
    pub(super) async fn end_orphans(&self) -> Result<(), Error> {
        let Answer::Tickets(open) = self.streams.host.query_local(self.id, &Query::OpenTransactions)? else {
            return Err(Error::Internal);
        };
        for_each_concurrent(open, ENDED_AT_ONCE, |ticket| self.end_orphan(ticket)).await.into_iter().collect()
    }

    /// Ends a transaction that is open in this shard, unless its coordinator says that it is ongoing. It is
    /// aborted unless the coordinator has committed it. Has no effect if it has ended here in the meantime.
    async fn end_orphan(&self, Ticket { id, producer, number }: Ticket) -> Result<(), Error> {
        let known = self.streams.transaction(&id).await?.map(|(transaction, _)| transaction);
        let is_commit = match known.filter(|it| (it.writer, it.number) == (producer, number)) {
            Some(Transaction { phase: Phase::Ongoing, .. }) => return Ok(()),
            known => known.and_then(|it| it.marker()).is_some_and(|marker| marker.is_commit),
        };
        self.execute(Command::Mark(Marker { producer, number, is_commit })).await.map(drop)
    }
}
