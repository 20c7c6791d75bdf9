//! Announces this member: its name and client URLs go into the members table.
//!
//! The announcement is an entry in the log. Once this member has applied it, the member has also applied
//! everything that was committed earlier. Until then, a new member has no data. A restarted member does not
//! know how much of its log is committed, so its state may be older than what clients have seen. Therefore
//! clients are served only after the announcement, as in etcd. This means that a member needs a majority to
//! start serving. Meanwhile the clients' connections wait to be accepted.
//!
//! A member gets replicas once it is announced, so it records its zone first.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_kv::{Command, DirectoryChange, NodeSettings, Publish};

use super::Cluster;
use crate::node::ManagerInput;
use crate::node::workers::report_failure;

/// The time after which a further attempt begins, because a member that has just started easily loses a
/// proposal on a connection that is not ready yet. Earlier attempts go on until their requests time out: they
/// may only be slow.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);

const MAX_ATTEMPTS: usize = 16;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How often a member logs that it is still waiting for its announcement (its name and client URLs) to be
/// applied.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Announces this member's name and client URLs, retrying until it succeeds. Then runs the services' checks,
/// and tells the replica manager that the member has caught up.
pub async fn run(cluster: Arc<Cluster>) {
    let node = &cluster.node;
    let Some(mut has_zone) = persist(&cluster, || record_zone(&cluster)).await else { return };
    let client_urls = node.config.advertise_client_urls.iter().map(ToString::to_string).collect();
    let publish =
        Command::Publish(Publish { member: cluster.member(), name: node.config.name.clone(), client_urls });
    if persist(&cluster, || propose(&cluster, &publish)).await.is_none() {
        return;
    }
    for service in cluster.services() {
        if let Err(why) = service.check_before_serving().await {
            return node.stop_signal.fail(why);
        }
    }
    node.manager.send(ManagerInput::CaughtUp);
    while !has_zone && !cluster.first.is_stopping() {
        tokio::time::sleep(ATTEMPT_INTERVAL).await;
        has_zone = record_zone(&cluster).await == Ok(true);
    }
}

/// Repeats `attempt` until one succeeds. Returns `None` if the member stops or has been removed.
async fn persist<T, F: Future<Output = Result<T, String>>>(
    cluster: &Cluster,
    attempt: impl Fn() -> F,
) -> Option<T> {
    let mut attempts = FuturesUnordered::new();
    let mut reported = Instant::now();
    loop {
        if attempts.len() < MAX_ATTEMPTS {
            attempts.push(attempt());
        }
        match tokio::time::timeout(ATTEMPT_INTERVAL, attempts.next()).await.ok().flatten() {
            Some(Ok(result)) => return Some(result),
            Some(Err(_)) if cluster.node.removal.is_known() => return None,
            Some(Err(error)) if cluster.first.is_stopping() => {
                tracing::info!("stopped before serving: {error}");
                return None;
            }
            Some(Err(error)) if attempts.is_empty() => {
                report_failure(format_args!("cannot join the cluster yet, trying on: {error}"));
            }
            _ if reported.elapsed() >= REPORT_INTERVAL => {
                reported = Instant::now();
                let last = cluster.first.view.last_index().0;
                let is_founding = cluster.node.peers.local.disks.awaits_founders();
                let whom = if is_founding { "all founding members" } else { "a majority of the members" };
                tracing::warn!("waiting for {whom} before clients are served; its log ends at {last}");
            }
            _ => {}
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn propose(cluster: &Cluster, command: &Command) -> Result<(), String> {
    let applied = cluster.propose(command).await.map_err(|error| error.to_string())?;
    applied.outcome.map(drop).map_err(|_| "it does not know this member".to_owned())
}

/// Records the zone of `--zone` in the directory. Returns false if that must wait: below level 7, a learner
/// cannot have a zone.
async fn record_zone(cluster: &Cluster) -> Result<bool, String> {
    let member = cluster.member();
    let zone = &cluster.node.config.zone;
    if zone.is_empty() {
        return Ok(true);
    }
    cluster.first.confirm_read().await.map_err(|_| "no majority answers".to_owned())?;
    let directory = cluster.directory();
    if directory.zone_of(member) == Some(zone.as_str()) {
        return Ok(true);
    }
    let mut command = Command::Keyspace(DirectoryChange::Zone { member, zone: zone.clone() });
    // After a snapshot, the state is at the cluster's level before the log has recorded that.
    if cluster.read_meta(|meta| meta.level) >= Some(command.level()) {
        cluster.wait_for_level(&command).await;
    }
    if cluster.node.level.get() < command.level() {
        if cluster.members().learners().any(|id| id == member) {
            return Ok(false);
        }
        let settings = NodeSettings { zone: zone.clone(), is_drained: directory.is_drained(member) };
        command = Command::Keyspace(DirectoryChange::Node { member, settings });
    }
    propose(cluster, &command).await.map(|()| true)
}
