//! Announces this member: its name and client URLs go into the members table.
//!
//! The announcement is an entry in the log. Once this member has applied it, the member has also applied
//! everything that was committed earlier. Until then, a new member has no data. A restarted member does not
//! know how much of its log is committed, so its state may be older than what clients have seen. Therefore
//! clients are served only after the announcement, as in etcd. This means that a member needs a majority to
//! start serving. Meanwhile the clients' connections wait to be accepted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_kv::{Applied, Command, Publish};

use super::Cluster;
use crate::node::ManagerInput;
use crate::node::workers::report_failure;

/// The timeout of one attempt to announce this member's name and client URLs. It is shorter than the timeout
/// of other requests, because a member that has just started easily loses a proposal on a connection that is
/// not ready yet, and repeating the announcement is harmless.
const TIMEOUT: Duration = Duration::from_secs(1);

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How often a member logs that it is still waiting for its announcement (its name and client URLs) to be
/// applied.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Announces this member's name and client URLs, retrying until it succeeds. Then runs the services' checks,
/// and tells the replica manager that the member has caught up.
pub async fn run(cluster: Arc<Cluster>) {
    let (node, member) = (&cluster.node, cluster.member());
    let urls: Vec<String> = node.config.advertise_client_urls.iter().map(ToString::to_string).collect();
    let publish = Publish { member, name: node.config.name.clone(), client_urls: urls };
    let mut reported = Instant::now();
    loop {
        let command = Command::Publish(publish.clone());
        let Ok(published) = tokio::time::timeout(TIMEOUT, cluster.propose(&command)).await else {
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                let last = cluster.first.view.last_index().0;
                tracing::warn!(
                    "waiting for a majority of the members before clients are served; its log ends at {last}"
                );
            }
            continue;
        };
        match published {
            Ok(Applied { outcome: Ok(_), .. }) => break,
            _ if node.removal.is_known() => return,
            Ok(_) if cluster.first.is_stopping() => return,
            // This member is not in the members table. The table may be stale, so try again.
            Ok(_) => report_failure("cannot join the cluster yet: it does not know this member"),
            Err(error) if cluster.first.is_stopping() => {
                return tracing::info!("stopped before serving: {error}");
            }
            Err(error) => {
                report_failure(format_args!("cannot join the cluster yet, trying on: {error}"));
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    for service in cluster.services() {
        if let Err(why) = service.check_before_serving().await {
            return node.stop_signal.fail(why);
        }
    }
    node.manager.send(ManagerInput::CaughtUp);
}
