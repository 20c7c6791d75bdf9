//! Implements [`Inspector`] with the members' reports, on which `quorate status` is based too.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kafka::inspector::{Disk, Inspector, Quorum, QuorumReplica};
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::replica::apply::KindHost;
use quorate_streams::{CATALOG, Task};

use crate::shard::ShardReplica;

const MAX_QUORUM_AGE: Duration = Duration::from_secs(1);
const MAX_DISK_AGE: Duration = Duration::from_secs(10);

pub struct SurveyInspector(pub Weak<Cluster>);

impl Inspector for SurveyInspector {
    fn quorum(&self) -> Task<'_, Option<Quorum>> {
        Box::pin(async {
            let cluster = self.0.upgrade()?;
            let group = cluster.directory().get(&GroupKind::Shard.name(CATALOG))?.id;
            let assessed = cluster.survey(MAX_QUORUM_AGE).await;
            let answers = &assessed.survey.answers;
            let report_of = |member: u64| answers.get(&member)?.as_ref()?.replicas.get(&group);
            let reports = answers.keys().filter_map(|member| Some((*member, report_of(*member)?)));
            let (leader, report) =
                reports.filter(|(_, it)| it.is_leader).max_by_key(|(_, it)| it.progress())?;
            let replicas = report.membership.nodes().into_iter().map(|node| QuorumReplica {
                member: node.0,
                is_voter: report.membership.is_voter(node),
                // The leader's report may be the oldest, and tools would then show a negative lag.
                last_index: report_of(node.0).map(|it| it.last.index.0.min(report.last.index.0)),
            });
            let own = cluster.host::<ShardReplica>(group);
            let commit_index =
                own.map(|it| it.replica().committed.load(Ordering::SeqCst).min(report.last.index.0));
            Some(Quorum {
                leader,
                term: report.last.ballot.round,
                commit_index,
                replicas: replicas.collect(),
            })
        })
    }

    fn disk(&self) -> Task<'_, Option<Disk>> {
        Box::pin(async {
            let cluster = self.0.upgrade()?;
            let assessed = cluster.survey(MAX_DISK_AGE).await;
            let space = assessed.survey.answers.get(&cluster.member())?.as_ref()?.files_disk;
            let total_bytes = space.used_bytes.saturating_add(space.free_bytes);
            (total_bytes > 0).then_some(Disk { total_bytes, free_bytes: space.free_bytes })
        })
    }
}
