//! The calls by which clients and tools learn about the cluster, above all `ApiVersions` and `Metadata`.

use std::collections::BTreeSet;
use std::io;

use quorate_streams::{Topic, check_topic_name};

use super::lookup::Key;
use super::replicas::LOG_DIR;
use super::{Call, Reply, decode};
use crate::brokers::Brokers;
use crate::code::Code;
use crate::messages::{
    APIS, Api, Request as _, api_versions, describe_cluster, describe_log_dirs, metadata, produce,
};
use crate::rights::Right;
use crate::wire::Reader;

/// The types of endpoints that `DescribeCluster` can ask for.
const BROKER_ENDPOINTS: i8 = 1;
const CONTROLLER_ENDPOINTS: i8 = 2;

/// The Kafka features that the cluster announces, each with its feature level. Clients use the transaction
/// protocol of KIP-890 if `transaction.version` is 2. Tools infer Kafka's release from `metadata.version`, in
/// which 29 stands for Kafka 4.2.
pub(super) const FEATURES: [(&str, i16); 3] =
    [(GROUP_VERSION, 1), ("metadata.version", 29), ("transaction.version", 2)];

/// The feature whose level 1 is the consumer protocol (KIP-848).
const GROUP_VERSION: &str = "group.version";

/// Maps each right to a bit set of Kafka's ACL operations on a topic. Row by row: read; write and create;
/// delete, alter and alter configs; describe and describe configs.
const OPERATIONS: [(Right, i32); 4] = [
    (Right::Consume, 1 << 3),
    (Right::Produce, 1 << 4 | 1 << 5),
    (Right::Manage, 1 << 6 | 1 << 7 | 1 << 11),
    (Right::Describe, 1 << 8 | 1 << 10),
];

impl Call<'_> {
    pub(super) async fn api_versions(mut self, reader: Reader) -> io::Result<Reply> {
        use api_versions::{
            Request, Response, ResponseApiKey, ResponseFinalizedFeature, ResponseSupportedFeature,
        };
        let range = |api: &&Api| ResponseApiKey {
            api_key: api.key,
            // librdkafka compresses only if `Produce` is announced from version 0 on (KAFKA-18659).
            min_version: if api.key == produce::Request::API.key { 0 } else { *api.versions.start() },
            max_version: *api.versions.end(),
        };
        let supported = |(name, level): (&str, i16)| ResponseSupportedFeature {
            name: name.into(),
            min_version: level,
            max_version: level,
        };
        let finalized = |(name, level): (&str, i16)| ResponseFinalizedFeature {
            name: name.into(),
            min_level: level,
            max_level: level,
        };
        let mut response = Response {
            api_keys: APIS.iter().map(range).collect(),
            supported_features: FEATURES.map(supported).into(),
            finalized_features_epoch: 1,
            finalized_features: FEATURES.map(finalized).into(),
            ..Response::default()
        };
        if !self.service.streams.has_consumer_protocol() {
            response.finalized_features.retain(|feature| feature.name != GROUP_VERSION);
            response.finalized_features_epoch = 0;
        }
        if Request::API.versions.contains(&self.version()) {
            if let Err(error) = self.check_client(&decode(reader)?) {
                response = Response { error, ..Response::default() };
            }
        } else {
            // Answer in version 0, which every client can read. The client then asks again with a version
            // that the answer lists.
            self.header.version = 0;
            response.error = Code::UNSUPPORTED_VERSION;
            response.api_keys.retain(|api| api.api_key == Request::API.key);
        }
        Ok(self.reply::<Request>(&response))
    }

    /// Checks the client's software name (KIP-511), and the cluster id that the client expects. The expected
    /// broker id is ignored, because any member serves every call.
    fn check_client(&self, request: &api_versions::Request) -> Result<(), Code> {
        let is_name = |text: &str| {
            text.trim_matches(['.', '-']) == text
                && !text.is_empty()
                && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
        };
        let has_names = is_name(&request.client_software_name) && is_name(&request.client_software_version);
        match &request.cluster_id {
            _ if self.version() >= 3 && !has_names => Err(Code::INVALID_REQUEST),
            id if id.is_some() != (request.node_id != -1) => Err(Code::INVALID_REQUEST),
            Some(id) if *id != self.service.cluster_id() => Err(Code::REBOOTSTRAP_REQUIRED),
            _ => Ok(()),
        }
    }

    pub(super) async fn metadata(self, reader: Reader) -> io::Result<Reply> {
        let (response, is_cut_off) = self.describe_all(decode(reader)?).await;
        // A member that is cut off closes the connection, so that the client asks another broker.
        Ok(Reply { is_last: is_cut_off, ..self.reply::<metadata::Request>(&response) })
    }

    /// Returns the response to `Metadata`, and [`Brokers::is_cut_off`].
    async fn describe_all(&self, request: metadata::Request) -> (metadata::Response, bool) {
        self.prepare().await;
        let mut known = self.recent_topics().await;
        // In version 0, the empty list asks for all topics.
        let asked = request.topics.as_ref().filter(|topics| self.version() > 0 || !topics.is_empty());
        let keys: Option<BTreeSet<Key<'_>>> = asked.map(|topics| {
            topics.iter().map(|it| Key::of(it.name.as_deref().unwrap_or_default(), it.topic_id)).collect()
        });
        let may_create = request.allow_auto_topic_creation && self.can_create_on_use(&known.catalog.settings);
        let wanted = keys.iter().filter(|_| may_create).flatten().copied().collect();
        let created = self.create_missing(&known, wanted).await;
        if !created.is_empty() {
            known = self.recent_topics().await;
        }
        let brokers = self.brokers(&known.catalog).await;
        let describe =
            |topic: &Topic| self.describe(topic, &brokers, request.include_topic_authorized_operations);
        let topics = match keys {
            Some(keys) => {
                let answer = |key| match known.topic(key, Right::Describe) {
                    Ok(topic) => describe(topic),
                    Err(code) => {
                        self.missing_topic(key, created.get(&key).copied().flatten().unwrap_or(code))
                    }
                };
                keys.into_iter().map(answer).collect()
            }
            None => {
                let visible =
                    known.catalog.topics().filter(|topic| self.rights.has(Right::Describe, &topic.name));
                visible.map(|topic| describe(topic)).collect()
            }
        };
        let broker = |(id, address): (&i32, &quorate_streams::Address)| metadata::ResponseBroker {
            node_id: *id,
            host: address.host.clone(),
            port: address.port as i32,
            rack: brokers.racks.get(id).cloned(),
        };
        let response = metadata::Response {
            brokers: brokers.alive.iter().map(broker).collect(),
            cluster_id: Some(self.service.cluster_id()),
            controller_id: brokers.controller(),
            topics,
            ..Default::default()
        };
        (response, brokers.is_cut_off)
    }

    pub(super) fn missing_topic(&self, key: Key<'_>, code: Code) -> metadata::ResponseTopic {
        let error = match (key, code) {
            (_, Code::TOPIC_AUTHORIZATION_FAILED) => code,
            (Key::Name(name), _) if check_topic_name(name).is_err() => Code::INVALID_TOPIC_EXCEPTION,
            _ if code == Code::NOT_LEADER_OR_FOLLOWER || !self.service.streams.has_shards() => {
                Code::LEADER_NOT_AVAILABLE
            }
            _ => code,
        };
        let (name, topic_id) = match key {
            Key::Name(name) => (Some(name.into()), 0),
            // Before version 12 of `Metadata`, a topic's name cannot be null, so send an empty one.
            Key::Uuid(uuid) => ((self.version() < 12).then(String::new), uuid),
        };
        metadata::ResponseTopic { error, name, topic_id, ..Default::default() }
    }

    /// Returns the caller's rights to a topic as a bit set of Kafka's operations.
    pub(super) fn topic_operations(&self, name: &str) -> i32 {
        OPERATIONS.iter().filter(|(right, _)| self.rights.has(*right, name)).map(|(_, bits)| bits).sum()
    }

    pub(super) fn describe(
        &self,
        topic: &Topic,
        brokers: &Brokers,
        has_operations: bool,
    ) -> metadata::ResponseTopic {
        let partition = |(shard, id): (u8, quorate_streams::PartitionId)| {
            let placement = &brokers.shards[usize::from(shard)];
            let in_sync = placement.replicas.iter().filter(|id| !placement.offline.contains(id));
            metadata::ResponsePartition {
                error: if placement.leader.is_some() { Code::NONE } else { Code::LEADER_NOT_AVAILABLE },
                index: id.index as i32,
                leader_id: placement.leader.unwrap_or(-1),
                leader_epoch: 0,
                replica_nodes: placement.replicas.clone(),
                isr_nodes: in_sync.copied().collect(),
                offline_replicas: placement.offline.clone(),
            }
        };
        metadata::ResponseTopic {
            name: Some(topic.name.clone()),
            topic_id: topic.uuid(),
            partitions: (0..).map_while(|index| topic.partition(index)).map(partition).collect(),
            topic_authorized_operations: if has_operations {
                self.topic_operations(&topic.name)
            } else {
                i32::MIN
            },
            ..Default::default()
        }
    }

    pub(super) async fn describe_cluster(
        &self,
        request: describe_cluster::Request,
    ) -> describe_cluster::Response {
        use describe_cluster::{Response, ResponseBroker};
        if request.endpoint_type != BROKER_ENDPOINTS {
            let message = Some("there are no controllers: connect with bootstrap.servers".into());
            let error = match request.endpoint_type {
                CONTROLLER_ENDPOINTS => Code::MISMATCHED_ENDPOINT_TYPE,
                _ => Code::UNSUPPORTED_ENDPOINT_TYPE,
            };
            return Response { error, message, ..Response::default() };
        }
        self.prepare().await;
        let brokers = self.brokers(&self.recent_topics().await.catalog).await;
        let controller_id = brokers.controller();
        let fenced = brokers.fenced.iter().filter(|_| request.include_fenced_brokers);
        let brokers = brokers.alive.iter().chain(fenced).map(|(&broker_id, address)| ResponseBroker {
            broker_id,
            host: address.host.clone(),
            port: address.port as i32,
            rack: brokers.racks.get(&broker_id).cloned(),
            is_fenced: brokers.fenced.contains_key(&broker_id),
        });
        let cluster_id = self.service.cluster_id();
        Response { cluster_id, controller_id, brokers: brokers.collect(), ..Response::default() }
    }

    /// Reports the sizes of the partitions for which `Metadata` lists this broker as a replica. They are all
    /// reported under a single log directory.
    pub(super) async fn describe_log_dirs(
        &self,
        request: describe_log_dirs::Request,
    ) -> describe_log_dirs::Response {
        use describe_log_dirs::{Response, ResponsePartition, ResponseResult, ResponseTopic};
        if !self.rights.is_known() {
            return Response { error: Code::CLUSTER_AUTHORIZATION_FAILED, ..Response::default() };
        }
        // The use of the disk would tell an application about the others.
        let disk = match &self.service.inspector {
            Some(inspector) if self.rights.application().is_none() => inspector.disk().await,
            _ => None,
        };
        let known = self.recent_topics().await;
        let brokers = self.brokers(&known.catalog).await;
        let asked: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
            topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.name, *index)))
                .collect()
        });
        let mut partitions = Vec::new();
        for topic in known.catalog.topics().filter(|topic| self.rights.has(Right::Describe, &topic.name)) {
            partitions.extend((0..).map_while(|index| topic.partition(index)).filter(|(shard, id)| {
                brokers.shards[usize::from(*shard)].replicas.contains(&brokers.own)
                    && asked.as_ref().is_none_or(|asked| asked.contains(&(&*topic.name, id.index as i32)))
            }));
        }
        let bounds = self.service.streams.bounds(partitions.clone()).await;
        let sizes: Vec<_> = partitions
            .iter()
            .zip(bounds)
            .filter_map(|((_, id), bounds)| Some((*id, bounds.ok()?.bytes)))
            .collect();
        let topics = sizes.chunk_by(|(a, _), (b, _)| a.topic == b.topic).filter_map(|sizes| {
            let partitions = sizes.iter().map(|(id, bytes)| ResponsePartition {
                index: id.index as i32,
                partition_size: *bytes as i64,
                ..ResponsePartition::default()
            });
            let name = known.catalog.by_id(sizes[0].0.topic)?.name.clone();
            Some(ResponseTopic { name, partitions: partitions.collect() })
        });
        let result = ResponseResult {
            log_dir: LOG_DIR.into(),
            topics: topics.collect(),
            total_bytes: disk.map_or(-1, |disk| disk.total_bytes as i64),
            usable_bytes: disk.map_or(-1, |disk| disk.free_bytes as i64),
            ..Default::default()
        };
        Response { results: vec![result], ..Response::default() }
    }
}
