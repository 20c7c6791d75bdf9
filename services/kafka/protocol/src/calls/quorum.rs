//! The calls about Kafka's controllers and features. The catalog's consensus group stands for the metadata
//! quorum.
//!
//! Members also hold keys, objects and caches, and only `quorate member` checks that a change of membership
//! is safe for those. So the calls that would add or remove a member are refused with the name of that
//! command.

use quorate_streams::Catalog;

use super::Call;
use super::cluster::FEATURES;
use crate::code::{Code, Refusal, report};
use crate::inspector::Quorum;
use crate::messages::{
    add_raft_voter, describe_quorum, remove_raft_voter, unregister_broker, unregister_controller,
    update_features,
};

const METADATA_TOPIC: &str = "__cluster_metadata";

const MEMBERSHIP_REMEDY: &str =
    "brokers and controllers are the members of the cluster: use `quorate member`";

/// The ids of members that have never been brokers begin here.
const FIRST_UNLISTED_ID: u64 = 1 << 30;

fn node_id(catalog: &Catalog, member: u64) -> i32 {
    let unlisted = FIRST_UNLISTED_ID + member % FIRST_UNLISTED_ID;
    catalog.brokers.get(&member).map_or(unlisted as i32, |broker| broker.number as i32)
}

/// Log indexes count from 1, so the index of the last entry is what Kafka calls the end offset.
fn describe(quorum: &Quorum, catalog: &Catalog) -> describe_quorum::ResponsePartition {
    let offset = |index: Option<u64>| index.map_or(-1, |index| index as i64);
    let replicas = |is_voter: bool| {
        let chosen = quorum.replicas.iter().filter(|it| it.is_voter == is_voter);
        let mut all = Vec::from_iter(chosen.map(|it| describe_quorum::ResponseReplica {
            replica_id: node_id(catalog, it.member),
            log_end_offset: offset(it.last_index),
            ..Default::default()
        }));
        all.sort_by_key(|it| it.replica_id);
        all
    };
    describe_quorum::ResponsePartition {
        leader_id: node_id(catalog, quorum.leader),
        leader_epoch: quorum.term.try_into().unwrap_or(i32::MAX),
        high_watermark: offset(quorum.commit_index),
        current_voters: replicas(true),
        observers: replicas(false),
        ..Default::default()
    }
}

/// Accepts an update that changes nothing.
fn check_update(update: &update_features::RequestUpdate) -> Result<(), Refusal> {
    let why = match FEATURES.iter().find(|(name, _)| *name == update.feature) {
        _ if !(1..=3).contains(&update.upgrade_type) => "the type of the upgrade is unknown".into(),
        Some((_, level)) if *level == update.level => return Ok(()),
        Some((name, level)) => format!("{name} is {level}, and changes only with the release of Quorate"),
        None => format!("Quorate does not have the feature `{}`", update.feature),
    };
    Err(Refusal::new(Code::INVALID_UPDATE_VERSION, why))
}

impl Call<'_> {
    pub(super) async fn describe_quorum(
        &self,
        request: describe_quorum::Request,
    ) -> describe_quorum::Response {
        use describe_quorum::{Response, ResponseListener, ResponseNode, ResponsePartition, ResponseTopic};
        if !self.rights.is_known() {
            return Response { error: Code::CLUSTER_AUTHORIZATION_FAILED, ..Response::default() };
        }
        let refuse = |error: Code, why: &str| {
            let topics = request.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|it| ResponsePartition {
                    index: it.index,
                    error,
                    message: Some(why.into()),
                    ..Default::default()
                });
                ResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
            });
            Response { topics: topics.collect(), ..Response::default() }
        };
        let first = [describe_quorum::RequestPartition { index: 0 }];
        if !matches!(&request.topics[..], [it] if it.name == METADATA_TOPIC && it.partitions == first) {
            return refuse(
                Code::UNKNOWN_TOPIC_OR_PARTITION,
                "ask only for partition 0 of __cluster_metadata",
            );
        }
        self.prepare().await;
        let catalog = self.recent_topics().await.catalog;
        let quorum = async { self.service.inspector.as_ref()?.quorum().await };
        let Some(quorum) = quorum.await else {
            return refuse(Code::NOT_LEADER_OR_FOLLOWER, "the catalog has no leader: see `quorate status`");
        };
        let nodes = quorum.replicas.iter().filter_map(|replica| {
            let address = catalog.brokers.get(&replica.member)?.addresses.get(self.peer.listener)?;
            let listener = ResponseListener {
                name: "BROKER".into(),
                host: address.host.clone(),
                port: address.port as u16,
            };
            Some(ResponseNode { node_id: node_id(&catalog, replica.member), listeners: vec![listener] })
        });
        let topic =
            ResponseTopic { name: METADATA_TOPIC.into(), partitions: vec![describe(&quorum, &catalog)] };
        Response { topics: vec![topic], nodes: nodes.collect(), ..Response::default() }
    }

    fn check_operator(&self) -> Result<(), Refusal> {
        if self.rights.is_root() { Ok(()) } else { Err(Code::CLUSTER_AUTHORIZATION_FAILED.into()) }
    }

    /// The code is the one that Kafka gives if its voters are fixed by its configuration.
    fn refuse_voter(&self, cluster_id: Option<String>) -> Result<(), Refusal> {
        self.check_operator()?;
        let own = self.service.cluster_id();
        Err(match cluster_id.is_some_and(|id| id != own) {
            true => Refusal::new(Code::INCONSISTENT_CLUSTER_ID, format!("this cluster has the id {own}")),
            false => Refusal::new(Code::UNSUPPORTED_VERSION, MEMBERSHIP_REMEDY),
        })
    }

    pub(super) async fn add_raft_voter(&self, request: add_raft_voter::Request) -> add_raft_voter::Response {
        let (error, message) = report(self.refuse_voter(request.cluster_id));
        add_raft_voter::Response { error, message, throttle_ms: 0 }
    }

    pub(super) async fn remove_raft_voter(
        &self,
        request: remove_raft_voter::Request,
    ) -> remove_raft_voter::Response {
        let (error, message) = report(self.refuse_voter(request.cluster_id));
        remove_raft_voter::Response { error, message, throttle_ms: 0 }
    }

    async fn refuse_unregistration(&self, id: i32, unknown: Code) -> Result<(), Refusal> {
        self.check_operator()?;
        let catalog = self.recent_topics().await.catalog;
        let members = self.service.streams.volumes().host().members();
        let member = members.iter().map(|it| it.id).find(|member| node_id(&catalog, *member) == id);
        Err(match member {
            Some(member) => Refusal::new(
                Code::POLICY_VIOLATION,
                format!("node {id} is a member of the cluster: use `quorate member remove {member:x}`"),
            ),
            None => Refusal::new(unknown, format!("no member has the node id {id}")),
        })
    }

    pub(super) async fn unregister_broker(
        &self,
        request: unregister_broker::Request,
    ) -> unregister_broker::Response {
        let refusal = self.refuse_unregistration(request.broker_id, Code::BROKER_ID_NOT_REGISTERED);
        let (error, message) = report(refusal.await);
        unregister_broker::Response { error, message, throttle_ms: 0 }
    }

    pub(super) async fn unregister_controller(
        &self,
        request: unregister_controller::Request,
    ) -> unregister_controller::Response {
        let refusal = self.refuse_unregistration(request.controller_id, Code::CONTROLLER_ID_NOT_REGISTERED);
        let (error, message) = report(refusal.await);
        unregister_controller::Response { error, message, throttle_ms: 0 }
    }

    pub(super) async fn update_features(
        &self,
        request: update_features::Request,
    ) -> update_features::Response {
        use update_features::{Response, ResponseResult};
        let checked = self.check_operator().and_then(|()| request.updates.iter().try_for_each(check_update));
        let (error, message) = report(checked);
        let accepted = request.updates.into_iter().filter(|_| error == Code::NONE);
        let results = accepted.map(|it| ResponseResult { feature: it.feature, ..Default::default() });
        Response { error, message, results: results.collect(), throttle_ms: 0 }
    }
}
