//! The calls by which tools look at producers and transactions.

use std::collections::BTreeSet;

use quorate_streams::transaction::{ActiveProducer, Phase, Transaction};
use quorate_streams::{Catalog, PartitionId, check_topic_name};

use super::Call;
use super::lookup::{Key, code_of};
use crate::code::{Code, Refusal, report};
use crate::messages::{describe_producers, describe_transactions, list_transactions};
use crate::patterns::{MAX_AUTOMATON_BYTES, Pattern};
use crate::rights::Right;

/// Once a response lists this many producers or partitions, the remaining items get an error that clients
/// retry.
const MAX_LISTED: usize = 200_000;

/// The maximum total size of the ids in a `ListTransactions` response. A request for more is refused, and the
/// client must use a filter.
const MAX_LISTED_ID_BYTES: usize = 16 << 20;

impl Call<'_> {
    pub(super) async fn describe_producers(
        &self,
        request: describe_producers::Request,
    ) -> describe_producers::Response {
        use describe_producers::{Response, ResponseActiveProducer, ResponsePartition, ResponseTopic};
        let describe = |it: &ActiveProducer| ResponseActiveProducer {
            producer_id: it.producer.id,
            producer_epoch: it.producer.epoch.into(),
            last_sequence: it.last_sequence,
            last_timestamp: it.appended_ms as i64,
            coordinator_epoch: 0,
            current_txn_start_offset: it.transaction_offset.unwrap_or(-1),
        };
        let known = self.recent_topics().await;
        let mut response = Response::default();
        let mut listed = 0;
        for topic in &request.topics {
            let valid = check_topic_name(&topic.name).map_err(|_| Code::INVALID_TOPIC_EXCEPTION);
            let named = valid.and(known.topic(Key::Name(&topic.name), Right::Consume));
            let mut partitions = Vec::new();
            for &index in &topic.indexes {
                let found = match known.partition(named, index) {
                    Ok(_) if listed > MAX_LISTED => Err(Code::NOT_LEADER_OR_FOLLOWER),
                    Ok((shard, id)) => self.service.streams.producers(shard, id).await.map_err(Code::of_read),
                    Err(code) => Err(code),
                };
                // After one shard has not answered, the remaining partitions fail without waiting.
                let is_silent = found == Err(Code::NOT_LEADER_OR_FOLLOWER);
                listed += if is_silent { MAX_LISTED + 1 } else { found.as_ref().map_or(0, Vec::len) };
                let active_producers = found.iter().flatten().map(describe).collect();
                let (error, message) = report(found.map_err(Refusal::from));
                partitions.push(ResponsePartition { index, error, message, active_producers });
            }
            response.topics.push(ResponseTopic { name: topic.name.clone(), partitions });
        }
        response
    }

    pub(super) async fn describe_transactions(
        &self,
        request: describe_transactions::Request,
    ) -> describe_transactions::Response {
        use describe_transactions::{Response, ResponseTransactionState};
        let known = self.recent_topics().await;
        let mut response = Response::default();
        let mut listed = 0;
        for id in request.transactional_ids {
            let found = match self.check_transactional_id_for(Right::DescribeTransaction, &id) {
                Ok(()) if listed > MAX_LISTED => Err(Code::COORDINATOR_LOAD_IN_PROGRESS),
                Ok(()) => self.service.streams.transaction(&id).await.map_err(Code::of_group),
                Err(code) => Err(code),
            };
            let found = found.and_then(|found| found.ok_or(Code::TRANSACTIONAL_ID_NOT_FOUND));
            let is_silent = found == Err(Code::COORDINATOR_NOT_AVAILABLE);
            listed += if is_silent { MAX_LISTED + 1 } else { found.as_ref().map_or(0, |(_, it)| it.len()) };
            let error = code_of(&found);
            let state = found.map_or_else(
                |_| ResponseTransactionState::default(),
                |(transaction, partitions)| {
                    self.describe_transaction(&transaction, &partitions, &known.catalog)
                },
            );
            response.transaction_states.push(ResponseTransactionState {
                error,
                transactional_id: id,
                ..state
            });
        }
        response
    }

    fn describe_transaction(
        &self,
        transaction: &Transaction,
        partitions: &[PartitionId],
        catalog: &Catalog,
    ) -> describe_transactions::ResponseTransactionState {
        use describe_transactions::{ResponseTopic, ResponseTransactionState};
        let Transaction { phase, producer, timeout_ms, began_ms, .. } = *transaction;
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|ids| {
            let topic =
                catalog.by_id(ids[0].topic).filter(|it| self.rights.has(Right::Describe, &it.name))?;
            let partitions = ids.iter().map(|id| id.index as i32).collect();
            Some(ResponseTopic { name: topic.name.clone(), partitions })
        });
        ResponseTransactionState {
            transaction_state: phase.name().into(),
            transaction_timeout_ms: timeout_ms as i32,
            transaction_start_time_ms: if phase == Phase::Empty { -1 } else { began_ms as i64 },
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            topics: topics.collect(),
            ..ResponseTransactionState::default()
        }
    }

    pub(super) async fn list_transactions(
        &self,
        request: list_transactions::Request,
    ) -> list_transactions::Response {
        let listed = self.list_matching(&request).await;
        let is_unknown = |name: &&String| listed.is_ok() && !Phase::NAMES.contains(&name.as_str());
        list_transactions::Response {
            error: code_of(&listed),
            unknown_state_filters: request.state_filters.iter().filter(is_unknown).cloned().collect(),
            transaction_states: listed.unwrap_or_default(),
            throttle_ms: 0,
        }
    }

    /// The empty expression matches all. That of a stranger is not compiled, since it sees no ids anyway.
    async fn id_pattern(&self, expression: Option<String>) -> Result<Option<Pattern>, Code> {
        let Some(expression) = expression.filter(|it| !it.is_empty() && self.rights.is_known()) else {
            return Ok(None);
        };
        let compile = move || Pattern::new(&expression);
        let compiled = self.decompressing(&self.service.budgets.bulk, 2 * MAX_AUTOMATON_BYTES, compile).await;
        compiled.map_err(Code::of_group)?.map(Some).map_err(|_| Code::INVALID_REGULAR_EXPRESSION)
    }

    async fn list_matching(
        &self,
        request: &list_transactions::Request,
    ) -> Result<Vec<list_transactions::ResponseTransactionState>, Code> {
        let streams = &self.service.streams;
        let shards = self.own_shards().await;
        let pattern = self.id_pattern(request.transactional_id_pattern.clone()).await?;
        if shards.is_empty() || !streams.has_shards() {
            return Ok(Vec::new());
        }
        let now_ms = streams.volumes().stamp_ms().await.map_err(|error| Code::of_group(error.into()))?;
        let states = BTreeSet::from_iter(request.state_filters.iter().map(String::as_str));
        let producers = BTreeSet::from_iter(&request.producer_id_filters);
        let is_wanted = |(id, it): &(String, Transaction)| {
            (states.is_empty() || states.contains(it.phase.name()))
                && (producers.is_empty() || producers.contains(&it.producer.id))
                && now_ms.saturating_sub(it.began_ms) as i64 > request.duration_filter
                && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
                && self.rights.has(Right::DescribeTransaction, id)
        };
        let mut listed = Vec::new();
        let mut id_bytes = 0;
        for number in shards {
            let mut after = Some(String::new());
            while let Some(from) = after {
                let page = streams.transactions(number, from).await.map_err(Code::of_group)?;
                after = page.last().map(|(id, _)| id.clone());
                id_bytes += page.iter().filter(|it| is_wanted(it)).map(|(id, _)| id.len()).sum::<usize>();
                if id_bytes > MAX_LISTED_ID_BYTES {
                    return Err(Code::POLICY_VIOLATION);
                }
                listed.extend(page.into_iter().filter(is_wanted).map(|(transactional_id, it)| {
                    let transaction_state = it.phase.name().into();
                    list_transactions::ResponseTransactionState {
                        transactional_id,
                        producer_id: it.producer.id,
                        transaction_state,
                    }
                }));
            }
        }
        Ok(listed)
    }
}
