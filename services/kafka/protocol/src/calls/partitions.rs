//! `DescribeTopicPartitions` (KIP-966), which returns the topics of `Metadata` in pages, ordered by name.

use std::collections::BTreeSet;

use super::Call;
use super::lookup::Key;
use crate::code::Code;
use crate::messages::describe_topic_partitions::{
    Cursor, Request, Response, ResponsePartition, ResponseTopic,
};
use crate::messages::metadata;
use crate::rights::Right;

/// The default of Kafka's `max.request.partition.size.limit`.
const MAX_PAGE_PARTITIONS: i32 = 2_000;

/// Unlike in `Metadata`, a missing leader is not an error.
fn convert(partition: metadata::ResponsePartition) -> ResponsePartition {
    ResponsePartition {
        error: Code::NONE,
        index: partition.index,
        leader_id: partition.leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replica_nodes,
        isr_nodes: partition.isr_nodes,
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        offline_replicas: partition.offline_replicas,
    }
}

impl Call<'_> {
    pub(super) async fn describe_topic_partitions(&self, request: Request) -> Response {
        self.prepare().await;
        let known = self.recent_topics().await;
        let brokers = self.brokers(&known.catalog).await;
        let mut names = BTreeSet::from_iter(request.topics.iter().map(|topic| &*topic.name));
        if request
            .cursor
            .0
            .as_ref()
            .is_some_and(|it| it.index < 0 || !names.is_empty() && !names.contains(&*it.name))
        {
            let topics = request.topics.iter().map(|topic| ResponseTopic {
                error: Code::INVALID_REQUEST,
                name: Some(topic.name.clone()),
                ..Default::default()
            });
            return Response { topics: topics.collect(), ..Response::default() };
        }
        if names.is_empty() {
            let all = known.catalog.topics().map(|topic| &*topic.name);
            names.extend(all.filter(|name| self.rights.has(Right::Describe, name)));
        }
        let start = request.cursor.0.unwrap_or_default();
        let mut room = request.response_partition_limit.clamp(1, MAX_PAGE_PARTITIONS) as usize;
        let mut response = Response::default();
        for name in names.into_iter().filter(|name| *name >= start.name.as_str()) {
            if room == 0 {
                response.next_cursor.0.get_or_insert_with(|| Cursor { name: name.into(), index: 0 });
                break;
            }
            let topic = match known.topic(Key::Name(name), Right::Describe) {
                Ok(topic) => self.describe(topic, &brokers, false),
                Err(code) => self.missing_topic(Key::Name(name), code),
            };
            let skipped = if name == start.name { start.index as usize } else { 0 };
            let mut rest = topic.partitions.into_iter().skip(skipped);
            let partitions = Vec::from_iter(rest.by_ref().take(room).map(convert));
            room -= partitions.len();
            response.next_cursor.0 = rest.next().map(|it| Cursor { name: name.into(), index: it.index });
            response.topics.push(ResponseTopic {
                error: topic.error,
                name: topic.name,
                topic_id: topic.topic_id,
                is_internal: topic.is_internal,
                partitions,
                topic_authorized_operations: self.topic_operations(name),
            });
        }
        response
    }
}
