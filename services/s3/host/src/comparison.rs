//! Finds the replicas of buckets whose records differ, with `--corrupt-check-time`.
//!
//! A bucket's leader takes a [census](quorate_node::replica::census), and sends each replica its verdict. A
//! diverged replica still votes, but does not lead, and answers no request: neither a client's, nor the
//! question which blocks are garbage. Its member uses the other replicas instead.
//!
//! Verdicts are not stored, so that a comparison writes nothing and wakes no group. A member that restarts
//! learns its verdicts again at the next comparison.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::metrics::family::{Family, one};
use quorate_node::replica::Replica;

use crate::bucket::{Verdict, buckets_with};
use crate::reports::{LEVEL, Reports, Request};

/// Counts how often this member, as a bucket's leader, has compared that bucket's replicas.
#[derive(Default)]
pub struct Comparisons {
    complete: AtomicU64,
    /// The comparisons that missed a replica, because it was down, behind, or had compacted its history.
    incomplete: AtomicU64,
}

impl Comparisons {
    /// Compares the replicas of the buckets that this member leads, one bucket after the other.
    pub async fn run(self: Arc<Self>, reports: Arc<Reports>) {
        let cluster = &reports.cluster;
        let interval = cluster.node.config.corrupt_check_time;
        while !interval.is_zero() {
            tokio::time::sleep(interval).await;
            if cluster.node.level.get() < LEVEL {
                continue;
            }
            let ids = Vec::from_iter(cluster.directory().of_kind(GroupKind::Bucket).map(|(_, it)| it.id));
            for id in ids {
                if let Some(replica) = cluster.first.other(id).filter(|it| it.leadership.is_leader()) {
                    let count = if Self::compare(&reports, &replica).await {
                        &self.complete
                    } else {
                        &self.incomplete
                    };
                    count.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    /// Compares a bucket's replicas, and tells each member whether its replica agrees with the majority.
    /// Returns true if all replicas could be compared.
    async fn compare(reports: &Reports, replica: &Arc<Replica>) -> bool {
        let census = replica.take_census(|node| replica.node.peers.is_responsive(node)).await;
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
