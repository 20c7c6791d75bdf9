//! The calls by which a producer gets its id, and begins and ends its transactions.

use quorate_kv::levels::SHARD_LOSSES;
use quorate_streams::group::{GroupCall, Identity, Offset};
use quorate_streams::limits::MAX_TRANSACTIONAL_ID_BYTES;
use quorate_streams::transaction::{Enlistment, Phase, Producer};
use quorate_streams::{Error, PartitionId, shard_of_group};

use super::Call;
use super::lookup::{Key, code_of, on_accepted};
use super::offsets::{admit, check_size, for_coordinator};
use crate::code::Code;
use crate::messages::{
    add_offsets_to_txn, add_partitions_to_txn, end_txn, init_producer_id, txn_offset_commit,
};
use crate::rights::Right;

/// The first version of `TxnOffsetCommit` whose clients understand the error code `TRANSACTION_ABORTABLE`.
const ABORTABLE_VERSION: i16 = 4;

/// From this version on, `TxnOffsetCommit` adds its consumer group to the transaction by itself, and `EndTxn`
/// gives the producer a new epoch (KIP-890).
const KIP_890_VERSION: i16 = 5;

fn enlistment_of_group(id: &str, producer: Producer, group: &str) -> Enlistment {
    Enlistment { id: id.into(), producer, shards: [shard_of_group(group)].into(), ..Enlistment::default() }
}

impl Call<'_> {
    pub(super) fn check_transactional_id(&self, id: &str) -> Result<(), Code> {
        self.check_transactional_id_for(Right::Transaction, id)
    }

    pub(super) fn check_transactional_id_for(&self, right: Right, id: &str) -> Result<(), Code> {
        match self.rights.has(right, id) {
            true if id.is_empty() || id.len() > MAX_TRANSACTIONAL_ID_BYTES => Err(Code::INVALID_REQUEST),
            true => Ok(()),
            false => Err(Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
        }
    }

    /// Returns the code for an error of a coordinator. `fenced_version` is the first version of this call
    /// that has the code `PRODUCER_FENCED`.
    fn code_for_producer(&self, error: Error, fenced_version: i16) -> Code {
        match error {
            Error::TransactionFenced if self.version() >= fenced_version => Code::PRODUCER_FENCED,
            error => Code::of_group(error),
        }
    }

    pub(super) async fn init_producer_id(
        &self,
        request: init_producer_id::Request,
    ) -> init_producer_id::Response {
        let producer = self.init_producer(&request).await;
        let Producer { id, epoch } = producer.unwrap_or(Producer { id: -1, epoch: -1 });
        init_producer_id::Response {
            error: code_of(&producer),
            producer_id: id,
            producer_epoch: epoch,
            throttle_ms: 0,
        }
    }

    /// Returns the producer id and epoch for an `InitProducerId` request. A producer without a transactional
    /// id always gets a new id, even if it asks only for a new epoch.
    async fn init_producer(&self, request: &init_producer_id::Request) -> Result<Producer, Code> {
        let streams = &self.service.streams;
        let current = Producer { id: request.producer_id, epoch: request.producer_epoch };
        match &request.transactional_id {
            Some(id) => self.check_transactional_id(id)?,
            None => self.rights.is_known().then_some(()).ok_or(Code::CLUSTER_AUTHORIZATION_FAILED)?,
        }
        if (current.id == -1) != (current.epoch == -1) {
            return Err(Code::INVALID_REQUEST);
        }
        let Some(id) = &request.transactional_id else {
            let id = streams.new_producer().await.map_err(|_| Code::COORDINATOR_LOAD_IN_PROGRESS)?;
            return Ok(Producer { id, epoch: 0 });
        };
        let timeout_ms = request.transaction_timeout_ms.max(0) as u32;
        self.check_bound(Code::INVALID_TRANSACTION_TIMEOUT, |settings| {
            (1..=settings.number("transaction.max.timeout.ms")).contains(&u64::from(timeout_ms))
        })
        .await?;
        let producer = streams.init_transactions(id, timeout_ms, (current.id != -1).then_some(current)).await;
        producer.map_err(|error| self.code_for_producer(error, 4))
    }

    async fn enlist(&self, enlistment: Enlistment) -> Result<(), Code> {
        let ticket = self.service.streams.enlist(enlistment, true).await;
        let ticket = ticket.map_err(|error| self.code_for_producer(error, 2))?;
        self.connection.confirm(ticket.producer.id, ticket.number);
        Ok(())
    }

    /// Adds the request's partitions to the producer's transaction: either all of them, or none.
    pub(super) async fn add_partitions_to_txn(
        &self,
        request: add_partitions_to_txn::Request,
    ) -> add_partitions_to_txn::Response {
        use add_partitions_to_txn::{Response, ResponsePartition, ResponseTopic};
        let named =
            || request.topics.iter().flat_map(|it| it.partitions.iter().map(|at| (Key::Name(&it.name), *at)));
        let known = self.topics_with(named().collect()).await;
        let allowed = self.check_transactional_id(&request.transactional_id);
        let find = |(key, index)| known.partition(allowed.and(known.topic(key, Right::Produce)), index);
        let found: Vec<Result<(u8, PartitionId), Code>> = named().map(find).collect();
        let added = if allowed.is_ok() && found.iter().all(Result::is_ok) {
            let (shards, partitions) = found.iter().flatten().copied().unzip();
            let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
            let enlistment =
                Enlistment { id: request.transactional_id.clone(), producer, shards, partitions };
            self.enlist(enlistment).await
        } else {
            Err(Code::OPERATION_NOT_ATTEMPTED)
        };
        let mut codes = found.into_iter().map(|found| code_of(&found.map_err(for_coordinator).and(added)));
        let topics = request.topics.iter().map(|topic| {
            let answers = topic.partitions.iter().zip(&mut codes);
            let partitions = answers.map(|(&index, error)| ResponsePartition { index, error });
            ResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
        });
        Response { topics: topics.collect(), throttle_ms: 0 }
    }

    pub(super) async fn add_offsets_to_txn(
        &self,
        request: add_offsets_to_txn::Request,
    ) -> add_offsets_to_txn::Response {
        let add_offsets_to_txn::Request { transactional_id: id, producer_id, producer_epoch, group } =
            request;
        let added = async {
            self.check_transactional_id(&id).and(self.check_group(&group))?;
            let enlistment =
                enlistment_of_group(&id, Producer { id: producer_id, epoch: producer_epoch }, &group);
            self.enlist(enlistment).await
        };
        add_offsets_to_txn::Response { error: code_of(&added.await), throttle_ms: 0 }
    }

    pub(super) async fn txn_offset_commit(
        &self,
        request: txn_offset_commit::Request,
    ) -> txn_offset_commit::Response {
        use txn_offset_commit::{Response, ResponsePartition, ResponseTopic};
        let topics =
            || request.topics.iter().map(|topic| (Key::of(&topic.name, topic.topic_id), &topic.partitions));
        let named = topics().flat_map(|(key, partitions)| partitions.iter().map(move |it| (key, it.index)));
        let known = self.topics_with(named.collect()).await;
        let allowed =
            self.check_transactional_id(&request.transactional_id).and(self.check_group(&request.group));
        let mut offsets = Vec::new();
        for (key, partitions) in topics() {
            let topic = allowed.and(known.topic(key, Right::Consume));
            offsets.extend(partitions.iter().map(|asked| {
                let id = known.partition(topic, asked.index);
                admit(
                    &known,
                    id,
                    asked.committed_offset,
                    asked.committed_leader_epoch,
                    &asked.committed_metadata,
                )
            }));
        }
        let commit = |offsets: Vec<_>| async {
            let count = offsets.len();
            vec![self.commit_in_transaction(&request, offsets).await; count]
        };
        let mut results = on_accepted(offsets, commit).await.into_iter();
        let topics = request.topics.iter().map(|topic| {
            let answers = topic.partitions.iter().zip(&mut results);
            let partitions =
                answers.map(|(it, result)| ResponsePartition { index: it.index, error: code_of(&result) });
            ResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        Response { topics: topics.collect(), throttle_ms: 0 }
    }

    async fn commit_in_transaction(
        &self,
        request: &txn_offset_commit::Request,
        offsets: Vec<(PartitionId, Offset)>,
    ) -> Result<(), Code> {
        check_size(&offsets)?;
        let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let enlistment = enlistment_of_group(&request.transactional_id, producer, &request.group);
        let ticket = self.service.streams.enlist(enlistment, self.version() >= KIP_890_VERSION).await;
        let ticket = ticket.map_err(|error| match error {
            Error::TransactionIsEnding => Code::COORDINATOR_LOAD_IN_PROGRESS,
            Error::NotInTransaction if self.version() >= ABORTABLE_VERSION => Code::TRANSACTION_ABORTABLE,
            error => Code::of_group(error),
        })?;
        let identity = Identity { id: request.member_id.clone(), instance: request.instance_id.clone() };
        let generation = request.generation;
        let level = self.service.streams.volumes().host().level();
        let call = if self.version() < KIP_890_VERSION && level >= SHARD_LOSSES {
            let connection = self.connection.id;
            let is_confirmed = self.connection.confirm(producer.id, ticket.number);
            GroupCall::CommitOnConnection { connection, is_confirmed, identity, generation, offsets, ticket }
        } else {
            GroupCall::CommitInTransaction { identity, generation, offsets, ticket }
        };
        self.coordinate(&request.group, call).await.map(drop).map_err(|code| match code {
            // KafkaJS has no later version, and retries no other code.
            Code::CONCURRENT_TRANSACTIONS if self.version() <= 1 => Code::UNKNOWN_TOPIC_OR_PARTITION,
            Code::CONCURRENT_TRANSACTIONS => Code::COORDINATOR_LOAD_IN_PROGRESS,
            code => self.stale_epoch_since(6, code),
        })
    }

    /// Decides the transaction of a producer that keeps its epoch, unless the request may be
    /// [delayed](quorate_streams::transaction).
    async fn end_if_confirmed(
        &self,
        id: &str,
        producer: Producer,
        is_commit: bool,
    ) -> Result<Producer, Error> {
        let streams = &self.service.streams;
        let (latest, _) = streams.transaction(id).await?.ok_or(Error::UnknownProducer)?;
        let is_undecided = (latest.phase, latest.producer) == (Phase::Ongoing, producer);
        if is_undecided && !self.connection.confirm(producer.id, latest.number) {
            return Err(Error::TransactionIsEnding);
        }
        streams.end_transaction(id, producer, is_commit, false, Some(latest.number)).await
    }

    pub(super) async fn end_txn(&self, request: end_txn::Request) -> end_txn::Response {
        let end_txn::Request { transactional_id: id, producer_id, producer_epoch, committed } = request;
        let producer = Producer { id: producer_id, epoch: producer_epoch };
        let ended = async {
            self.check_transactional_id(&id)?;
            let next = match self.version() >= KIP_890_VERSION {
                true => self.service.streams.end_transaction(&id, producer, committed, true, None).await,
                false => self.end_if_confirmed(&id, producer, committed).await,
            };
            next.map_err(|error| self.code_for_producer(error, 2))
        };
        match ended.await {
            Ok(next) => {
                end_txn::Response { producer_id: next.id, producer_epoch: next.epoch, ..Default::default() }
            }
            Err(error) => end_txn::Response { error, ..Default::default() },
        }
    }
}
