//! Finds the replicas of buckets whose records differ, with `--corrupt-check-time`.
//!
//! A member takes a [census](quorate_node::replica::census), and sends each replica its verdict. A
//! diverged replica still votes, but does not lead, and answers no request: neither a client's, nor the
//! question which blocks are garbage. Its member uses the other replicas instead.
//!
//! If no majority agrees, any of the compared replicas may be the wrong one, so all are treated like that.
//!
//! Verdicts are not replicated, so that a comparison wakes no group. Such a replica has a file in its folder,
//! which keeps it from serving after a restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::metrics::family::{Family, one};
use quorate_node::replica::Replica;
use quorate_node::replica::census::compare_regularly;

use crate::bucket::{Verdict, buckets_with};
use crate::reports::{LEVEL, Reports, Request};

/// Counts how often this member has compared a bucket's replicas.
#[derive(Default)]
pub struct Comparisons {
    complete: AtomicU64,
    /// The comparisons that missed a replica, because it was down, behind, or had compacted its history.
    incomplete: AtomicU64,
}

impl Comparisons {
    /// Compares the replicas of all buckets regularly, for as long as the member runs.
    pub async fn run(self: Arc<Self>, reports: Arc<Reports>) {
        let cluster = &reports.cluster;
        let buckets = || {
            let directory = cluster.directory();
            let ids = directory.of_kind(GroupKind::Bucket).map(|(_, bucket)| bucket.id);
            ids.filter(|_| cluster.node.level.get() >= LEVEL)
                .filter_map(|id| cluster.first.other(id))
                .collect()
        };
        let counts = &self;
        let reports = &reports;
        let compare = |replica: Arc<Replica>| async move {
            let is_complete = Self::compare(reports, &replica).await;
            let count = if is_complete { &counts.complete } else { &counts.incomplete };
            count.fetch_add(1, Ordering::Relaxed);
        };
        compare_regularly(&cluster.first, buckets, |it: &Arc<Replica>| it.leadership.is_leader(), compare)
            .await;
    }

    /// Compares a bucket's replicas, and tells each member whether its replica agrees with the majority.
    /// Returns true if all replicas could be compared.
    async fn compare(reports: &Reports, replica: &Arc<Replica>) -> bool {
        let census = replica.take_census(|_| false).await;
        let Some(census) = census else { return false };
        for member in census.compared() {
            let verdict = match census.majority() {
                [] if census.agree() => break,
                [] => Verdict::Disputed,
                majority if majority.contains(&member) => Verdict::Sound,
                _ => Verdict::Diverged,
            };
            reports.call(member, Request::Verdict { bucket: replica.id, verdict }).await;
        }
        census.is_complete()
    }

    pub fn metrics(&self, cluster: &Cluster) -> [Family; 3] {
        let count = |verdict| buckets_with(cluster, verdict).len() as i64;
        let differing = count(Verdict::Diverged) + count(Verdict::Disputed);
        let Comparisons { complete, incomplete } = self;
        let [complete, incomplete] = [complete, incomplete].map(|it| it.load(Ordering::Relaxed) as i64);
        [
            one(Gauge, "quorate_files_differing_buckets", "Replicas that differ from others", differing),
            one(Counter, "quorate_files_comparisons", "Comparisons of all replicas of a bucket", complete),
            one(
                Counter,
                "quorate_files_partial_comparisons",
                "Comparisons that left a replica out",
                incomplete,
            ),
        ]
    }
}
