//! A shard as the coordinator of [transactions](crate::transaction).

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::Storage;

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::catalog::allocate_id;
use crate::error::Error;
use crate::limits::{EARLY_TRANSACTIONAL_ID_EXPIRY_MS, Limit};
use crate::query::Answer;
use crate::topic::PartitionId;
use crate::transaction::{Enlistment, Phase, Producer, Step, Transaction};

/// No producer is given this epoch. It is reserved for fencing a producer that has the highest usable epoch.
const FENCING_EPOCH: i16 = i16::MAX;

/// A page of transactions ends once their ids take this many bytes, or after this many transactions.
const PAGE_BYTES: usize = 128 << 10;
const PAGE_TRANSACTIONS: usize = 1_000;

/// A transaction with the partitions that it has enlisted.
pub(super) type Stored = (Transaction, BTreeSet<PartitionId>);

impl Transaction {
    /// Checks that a request comes from the current producer.
    fn check(&self, producer: Producer) -> Result<(), Error> {
        if producer == self.producer && producer.epoch != FENCING_EPOCH {
            Ok(())
        } else if producer.id == self.producer.id || producer.id == self.writer.id {
            Err(Error::TransactionFenced)
        } else {
            Err(Error::UnknownProducer)
        }
    }

    /// Increments the producer's epoch. If its epochs are used up, switches to the id `spare_id` with epoch
    /// 0.
    fn renew(&mut self, spare_id: Option<i64>) -> Result<(), Error> {
        self.producer = match self.producer.epoch.saturating_add(1) {
            FENCING_EPOCH => Producer { id: spare_id.ok_or(Error::NoProducerId)?, epoch: 0 },
            epoch => Producer { epoch, ..self.producer },
        };
        Ok(())
    }

    fn begin(&mut self, time_ms: u64) {
        self.number = allocate_id(&mut (self.number + 1), time_ms);
        self.phase = Phase::Ongoing;
        self.writer = self.producer;
        self.previous = None;
        self.began_ms = time_ms;
    }

    /// Aborts the ongoing transaction, and fences its producer by incrementing the epoch.
    fn fence(&mut self, previous: Option<Producer>) {
        self.phase = Phase::Ending { is_commit: false };
        self.producer.epoch += 1;
        self.previous = previous;
    }

    /// Executes [`Step::Init`]. If a transaction is active, this only makes sure that it is decided, by
    /// aborting an ongoing one. The caller then sends the markers, and repeats the step.
    fn init(
        &mut self,
        timeout_ms: u32,
        current: Option<Producer>,
        spare_id: Option<i64>,
    ) -> Result<(), Error> {
        let is_repeated = current.is_some() && current == self.previous;
        if !is_repeated && current.is_some_and(|current| current != self.producer) {
            return Err(Error::TransactionFenced);
        }
        match self.phase {
            Phase::Ongoing => self.fence(current),
            Phase::Ending { .. } => {}
            Phase::Empty | Phase::Ended { .. } => {
                if !is_repeated || self.producer.epoch == FENCING_EPOCH {
                    self.renew(spare_id)?;
                }
                self.previous = current;
                self.timeout_ms = timeout_ms;
                self.phase = Phase::Empty;
            }
        }
        Ok(())
    }

    /// Decides to commit or abort the transaction `number`, without changing the producer's epoch. Repeating
    /// the request with the same decision succeeds.
    fn end(&mut self, producer: Producer, is_commit: bool, number: u64) -> Result<(), Error> {
        self.check(producer)?;
        if number != self.number {
            return Err(Error::NotInTransaction);
        }
        if self.phase == Phase::Ongoing {
            self.phase = Phase::Ending { is_commit };
        }
        if self.is_decided(is_commit) { Ok(()) } else { Err(Error::NotInTransaction) }
    }

    fn end_and_renew(
        &mut self,
        producer: Producer,
        is_commit: bool,
        spare_id: Option<i64>,
        time_ms: u64,
    ) -> Result<(), Error> {
        if self.previous == Some(producer) && self.is_decided(is_commit) {
            return if self.producer.epoch == FENCING_EPOCH { self.renew(spare_id) } else { Ok(()) };
        }
        self.check(producer)?;
        match self.phase {
            Phase::Ongoing => {}
            Phase::Ending { .. } => return Err(Error::TransactionIsEnding),
            _ if is_commit => return Err(Error::NotInTransaction),
            // No transaction is ongoing, so begin an empty one and abort it. A producer requests such an
            // abort when it does not know whether its first write has arrived.
            _ => self.begin(time_ms),
        }
        self.phase = Phase::Ending { is_commit };
        self.previous = Some(producer);
        self.renew(spare_id)
    }

    fn is_decided(&self, is_commit: bool) -> bool {
        self.marker().is_some_and(|marker| marker.is_commit == is_commit)
    }
}

/// Applies a step to a known transactional id. After an error, `stored` must be discarded.
fn advance((it, enlisted): &mut Stored, step: Step, time_ms: u64) -> Result<(), Error> {
    match step {
        Step::Init { timeout_ms, current, spare_id } => it.init(timeout_ms, current, spare_id)?,
        Step::Enlist { producer, shards, partitions } => {
            it.check(producer)?;
            match it.phase {
                Phase::Ongoing => {}
                Phase::Ending { .. } => return Err(Error::TransactionIsEnding),
                Phase::Empty | Phase::Ended { .. } => it.begin(time_ms),
            }
            it.shards.extend(shards);
            enlisted.extend(partitions);
        }
        Step::End { producer, is_commit, number } => it.end(producer, is_commit, number)?,
        Step::EndAndRenew { producer, is_commit, spare_id } => {
            it.end_and_renew(producer, is_commit, spare_id, time_ms)?;
        }
        Step::Expire(number) if (number, Phase::Ongoing) == (it.number, it.phase) => {
            it.fence(Some(it.producer))
        }
        Step::Expire(_) => {}
        Step::Complete(number) => {
            if let (Phase::Ending { is_commit }, true) = (it.phase, number == it.number) {
                it.phase = Phase::Ended { is_commit };
                it.shards.clear();
                enlisted.clear();
            }
        }
    }
    Ok(())
}

impl<S: Storage> ShardState<S> {
    pub(super) fn transaction(&self, id: &str) -> Option<Stored> {
        self.get(&keys::transaction(id))
    }

    pub(super) fn step_transaction(
        &mut self,
        id: String,
        step: Step,
        time_ms: u64,
        writes: &mut Writes,
    ) -> Result<Transaction, Error> {
        let mut stored = match (self.transaction(&id), step) {
            // A transaction that began before a recovery must not continue: the recovery may have lost its
            // abort.
            (Some((it, _)), Step::Enlist { .. } | Step::End { .. } | Step::EndAndRenew { .. })
                if self.predates_rebuild(&it) =>
            {
                return Err(Error::TransactionFenced);
            }
            // The recovery may have lost later epochs, and a transaction that the producer takes for ongoing.
            (
                Some((it, _)),
                Step::Enlist { .. }
                | Step::End { .. }
                | Step::EndAndRenew { .. }
                | Step::Init { current: Some(_), .. },
            ) if self.has_lost_epochs(&it) => {
                return Err(Error::TransactionFenced);
            }
            (Some((it, enlisted)), Step::Init { timeout_ms, spare_id, .. })
                if self.has_lost_epochs(&it) && !it.phase.is_active() =>
            {
                let producer = Producer { id: spare_id.ok_or(Error::NoProducerId)?, epoch: 0 };
                let first = self.first_transaction(producer, timeout_ms);
                (Transaction { writer: it.producer, number: it.number, ..first }, enlisted)
            }
            (Some(mut stored), step) => advance(&mut stored, step, time_ms).map(|()| stored)?,
            (None, Step::Init { .. })
                if self.count(keys::TRANSACTION) >= self.limit(Limit::TransactionalIds) =>
            {
                return Err(Error::TooManyTransactions);
            }
            (None, Step::Init { timeout_ms, spare_id, .. }) => {
                let producer = Producer { id: spare_id.ok_or(Error::NoProducerId)?, epoch: 0 };
                (self.first_transaction(producer, timeout_ms), BTreeSet::new())
            }
            (None, _) => return Err(Error::UnknownProducer),
        };
        stored.0.changed_ms = time_ms;
        if !self.is_upgraded && !self.active.contains_key(&id) {
            stored.0.rebuilds = self.counters.rebuilds;
        }
        writes.put(keys::transaction(&id), &stored);
        self.track_transaction(id, &stored.0);
        Ok(stored.0)
    }

    fn first_transaction(&self, producer: Producer, timeout_ms: u32) -> Transaction {
        let rebuilds = self.counters.rebuilds;
        Transaction { producer, writer: producer, timeout_ms, rebuilds, ..Transaction::default() }
    }

    /// Returns true if the producer's id dates from before a recovery. Only a new id can continue.
    fn has_lost_epochs(&self, transaction: &Transaction) -> bool {
        self.is_upgraded && transaction.rebuilds < self.counters.rebuilds
    }

    fn predates_rebuild(&self, transaction: &Transaction) -> bool {
        transaction.phase == Phase::Ongoing && transaction.rebuilds < self.counters.rebuilds
    }

    pub(super) fn track_transaction(&mut self, id: String, transaction: &Transaction) {
        match transaction.phase.is_active() {
            true => self.active.insert(id, transaction.clone()),
            false => self.active.remove(&id),
        };
    }

    /// Returns the number of the ongoing transaction if it includes all shards and partitions in `wanted`.
    pub(super) fn enlisted(&self, wanted: &Enlistment) -> Result<u64, Error> {
        let (it, partitions) = self.transaction(&wanted.id).ok_or(Error::UnknownProducer)?;
        it.check(wanted.producer)?;
        let has_all = wanted.shards.is_subset(&it.shards) && wanted.partitions.is_subset(&partitions);
        if it.phase == Phase::Ongoing && has_all { Ok(it.number) } else { Err(Error::NotInTransaction) }
    }

    pub(super) fn transactions_after(&self, after: &str) -> Answer {
        let after = keys::transaction(after);
        let mut page = Vec::new();
        let mut bytes = 0;
        self.store.scan_keys(&after, &[keys::TRANSACTION], self.store.revision(), &mut |key| {
            let stored = self.get::<Stored>(key).filter(|_| key != after);
            page.extend(stored.map(|(transaction, _)| (keys::name_in(key), transaction)));
            bytes += key.len();
            page.len() < PAGE_TRANSACTIONS && (bytes < PAGE_BYTES || page.is_empty())
        });
        Answer::Transactions(page)
    }

    /// Forgets the transactional ids that have been idle for too long. If the shard has many ids, the least
    /// recently used expire early, so that producers that keep taking new ids do not lock out the others.
    pub(super) fn expire_transactions(&self, now_ms: u64, writes: &mut Writes) {
        let all = self.keys(&[keys::TRANSACTION], |_| true);
        let surplus = (all.len() as u64).saturating_sub(self.limit(Limit::TransactionalIds) / 4 * 3) as usize;
        let with_idle_time = |key: Vec<u8>| {
            let (it, _) = self.get::<Stored>(&key).filter(|(it, _)| !it.phase.is_active())?;
            Some((now_ms.saturating_sub(it.changed_ms), key))
        };
        let mut idle = Vec::from_iter(all.into_iter().filter_map(with_idle_time));
        idle.sort_unstable();
        let full_ms = self.cluster_settings().number("transactional.id.expiration.ms");
        for (rank, (idle_ms, key)) in idle.into_iter().rev().enumerate() {
            if idle_ms > full_ms || rank < surplus && idle_ms > EARLY_TRANSACTIONAL_ID_EXPIRY_MS {
                writes.remove(key);
            }
        }
    }
}
