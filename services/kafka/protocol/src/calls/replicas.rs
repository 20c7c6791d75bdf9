//! The calls about the placement of replicas and leaders.
//!
//! A partition has the replicas of its shard, and the cluster places and balances shards itself. So its own
//! moves are listed as reassignments, a request for the present state succeeds, and any other is refused. A
//! partition's first replica is always its leader, which makes it the preferred one in Kafka's terms.

use std::collections::{BTreeMap, BTreeSet};

use quorate_kv::GroupKind;

use super::Call;
use super::lookup::{Key, Topics, code_of};
use crate::brokers::Brokers;
use crate::code::{Code, Refusal, report};
use crate::messages::list_partition_reassignments::ResponsePartition as Move;
use crate::messages::{
    alter_partition_reassignments, alter_replica_log_dirs, elect_leaders, list_partition_reassignments,
};
use crate::rights::Right;

/// The name of the only log directory of each broker.
pub(super) const LOG_DIR: &str = "quorate";

const PREFERRED_ELECTION: i8 = 0;
const UNCLEAN_ELECTION: i8 = 1;

/// Returns the number of the shard of a partition that the caller may manage.
fn managed_shard(known: &Topics<'_>, name: &str, index: i32) -> Result<usize, Code> {
    known.partition(known.topic(Key::Name(name), Right::Manage), index).map(|(shard, _)| shard.into())
}

/// `wanted` is `None` to cancel a reassignment.
fn check_assignment(
    wanted: Option<&[i32]>,
    brokers: &Brokers,
    shard: usize,
    is_moving: bool,
) -> Result<(), Refusal> {
    let invalid = |why: &str| Err(Refusal::new(Code::INVALID_REPLICA_ASSIGNMENT, why));
    match wanted {
        None if !is_moving => Err(Code::NO_REASSIGNMENT_IN_PROGRESS.into()),
        Some([]) => invalid("the list of replicas is empty"),
        Some(ids) if !ids.iter().all(|id| brokers.ids.values().any(|it| it == id)) => {
            invalid("a broker is unknown")
        }
        Some(ids) if BTreeSet::from_iter(ids).len() < ids.len() => invalid("a broker is named twice"),
        Some(ids) if !is_moving && brokers.shards[shard].replicas == ids => Ok(()),
        _ => Err(Refusal::new(Code::POLICY_VIOLATION, "the cluster places replicas and leaders itself")),
    }
}

impl Call<'_> {
    /// Returns, for each shard by number, its move if that changes its brokers.
    fn shard_moves(&self, brokers: &Brokers) -> Vec<Option<Move>> {
        let directory = self.service.streams.volumes().host().directory();
        let id_of = |member: u64| brokers.ids.get(&member).copied();
        let move_of = |number: usize| {
            let entry = directory.get(&GroupKind::Shard.name(&number.to_string()))?;
            let old = BTreeSet::from_iter(entry.sources().filter_map(id_of));
            let new = BTreeSet::from_iter(entry.replicas.iter().copied().filter_map(id_of));
            (old != new).then(|| Move {
                index: 0,
                replicas: new.iter().chain(old.difference(&new)).copied().collect(),
                adding_replicas: new.difference(&old).copied().collect(),
                removing_replicas: old.difference(&new).copied().collect(),
            })
        };
        (0..brokers.shards.len()).map(move_of).collect()
    }

    pub(super) async fn list_partition_reassignments(
        &self,
        request: list_partition_reassignments::Request,
    ) -> list_partition_reassignments::Response {
        use list_partition_reassignments::{Response, ResponseTopic};
        if !self.rights.is_known() {
            return Response { error: Code::CLUSTER_AUTHORIZATION_FAILED, ..Response::default() };
        }
        let catalog = self.recent_topics().await.catalog;
        let brokers = self.brokers(&catalog).await;
        let moves = self.shard_moves(&brokers);
        let asked: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
            topics.iter().flat_map(|it| it.indexes.iter().map(|index| (&*it.name, *index))).collect()
        });
        let mut response = Response::default();
        for topic in catalog.topics().filter(|topic| self.rights.has(Right::Describe, &topic.name)) {
            let partitions: Vec<Move> = (0..)
                .map_while(|index| topic.partition(index))
                .filter_map(|(shard, id)| {
                    Some(Move { index: id.index as i32, ..moves[usize::from(shard)].clone()? })
                })
                .filter(|it| asked.as_ref().is_none_or(|asked| asked.contains(&(&*topic.name, it.index))))
                .collect();
            if !partitions.is_empty() {
                response.topics.push(ResponseTopic { name: topic.name.clone(), partitions });
            }
        }
        response
    }

    pub(super) async fn alter_partition_reassignments(
        &self,
        request: alter_partition_reassignments::Request,
    ) -> alter_partition_reassignments::Response {
        use alter_partition_reassignments::{Response, ResponsePartition, ResponseTopic};
        let known = self.recent_topics().await;
        let brokers = self.brokers(&known.catalog).await;
        let moves = self.shard_moves(&brokers);
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let check = |shard: usize| {
                    check_assignment(asked.replicas.as_deref(), &brokers, shard, moves[shard].is_some())
                };
                let shard = managed_shard(&known, &topic.name, asked.index);
                let (error, message) = report(shard.map_err(Refusal::from).and_then(check));
                ResponsePartition { index: asked.index, error, message }
            });
            ResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
        });
        Response {
            allow_replication_factor_change: request.allow_replication_factor_change,
            topics: topics.collect(),
            ..Response::default()
        }
    }

    /// A request for all partitions is answered only for those without a leader.
    pub(super) async fn elect_leaders(&self, request: elect_leaders::Request) -> elect_leaders::Response {
        use elect_leaders::{RequestTopic, Response, ResponsePartition, ResponseTopic};
        let known = self.recent_topics().await;
        let brokers = self.brokers(&known.catalog).await;
        let leaderless = match request.election_type {
            _ if !self.rights.is_known() => Err(Refusal::from(Code::CLUSTER_AUTHORIZATION_FAILED)),
            PREFERRED_ELECTION => Ok(Code::PREFERRED_LEADER_NOT_AVAILABLE),
            UNCLEAN_ELECTION => Ok(Code::ELIGIBLE_LEADERS_NOT_AVAILABLE),
            _ => Err(Refusal::new(Code::INVALID_REQUEST, "the type of the election is unknown")),
        };
        let elect = |name: &str, index: i32| -> Result<(), Refusal> {
            let leaderless = leaderless.clone()?;
            Err(match brokers.shards[managed_shard(&known, name, index)?].leader {
                Some(_) => Refusal::new(Code::ELECTION_NOT_NEEDED, "the preferred replica leads"),
                None => Refusal::new(leaderless, "no majority of the replicas is up: see `quorate status`"),
            })
        };
        let is_for_all = request.topics.is_none();
        let asked = request.topics.unwrap_or_else(|| {
            let all = known
                .catalog
                .topics()
                .filter(|it| leaderless.is_ok() && self.rights.has(Right::Manage, &it.name));
            all.map(|it| RequestTopic { name: it.name.clone(), indexes: (0..it.partitions as i32).collect() })
                .collect()
        });
        let topics = asked.iter().map(|topic| {
            let partitions = topic.indexes.iter().filter_map(|&index| {
                let (error, message) = report(elect(&topic.name, index));
                (!is_for_all || error != Code::ELECTION_NOT_NEEDED).then_some(ResponsePartition {
                    index,
                    error,
                    message,
                })
            });
            ResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
        });
        Response { topics: topics.collect(), error: report(leaderless).0, throttle_ms: 0 }
    }

    pub(super) async fn alter_replica_log_dirs(
        &self,
        request: alter_replica_log_dirs::Request,
    ) -> alter_replica_log_dirs::Response {
        use alter_replica_log_dirs::{Response, ResponsePartition, ResponseTopic};
        let known = self.recent_topics().await;
        let brokers = self.brokers(&known.catalog).await;
        let check = |path: &str, name: &str, index: i32| match managed_shard(&known, name, index) {
            Err(Code::TOPIC_AUTHORIZATION_FAILED) => Err(Code::TOPIC_AUTHORIZATION_FAILED),
            _ if path != LOG_DIR => Err(Code::LOG_DIR_NOT_FOUND),
            Ok(shard) if !brokers.shards[shard].replicas.contains(&brokers.own) => {
                Err(Code::REPLICA_NOT_AVAILABLE)
            }
            shard => shard,
        };
        let mut codes: BTreeMap<&str, BTreeMap<i32, Code>> = BTreeMap::new();
        for dir in &request.dirs {
            for topic in dir.topics.iter().filter(|topic| !topic.indexes.is_empty()) {
                let each = topic
                    .indexes
                    .iter()
                    .map(|&index| (index, code_of(&check(&dir.path, &topic.name, index))));
                codes.entry(&topic.name).or_default().extend(each);
            }
        }
        let topics = codes.into_iter().map(|(name, codes)| ResponseTopic {
            name: name.into(),
            partitions: codes.into_iter().map(|(index, error)| ResponsePartition { index, error }).collect(),
        });
        Response { topics: topics.collect(), throttle_ms: 0 }
    }
}
