//! Automatic compaction.
//!
//! Both modes and their rules are etcd's (`docs/etcd/reference.md`, Compaction). The *periodic* mode keeps
//! the history of a given span of time: it samples the revision at intervals, and compacts up to the newest
//! sample that is older than that span. The *revision* mode keeps a given number of revisions. Only the
//! leader proposes compactions. A revision that is already compacted is skipped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::Command;
use quorate_node::workers::report_failure;
use tokio::time::Instant;

use super::KeyspaceReplica;
use quorate_config::AutoCompaction;

/// The longest interval between two periodic compactions.
const MAX_INTERVAL: Duration = Duration::from_secs(3600);

const REVISION_INTERVAL: Duration = Duration::from_secs(300);

/// Compacts the keyspace's history automatically, for as long as the member runs.
pub async fn run(group: Arc<KeyspaceReplica>) {
    match group.node.config.auto_compaction {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(age) => periodic(&group, age).await,
        AutoCompaction::Revision(kept) => loop {
            tokio::time::sleep(REVISION_INTERVAL).await;
            compact(&group, group.revision() - kept).await;
        },
    }
}

async fn periodic(group: &KeyspaceReplica, age: Duration) {
    let every = age.min(MAX_INTERVAL);
    let sample_interval = every / 10;
    let mut samples: VecDeque<(Instant, i64)> = VecDeque::new();
    let mut last = Instant::now() + age - every;
    loop {
        tokio::time::sleep(sample_interval).await;
        let now = Instant::now();
        samples.push_back((now, group.revision()));
        if now.duration_since(last) < every {
            continue;
        }
        last = now;
        let mut old = None;
        while let Some((_, revision)) = samples.pop_front_if(|(at, _)| now.duration_since(*at) >= age) {
            old = Some(revision);
        }
        if let Some(revision) = old {
            compact(group, revision).await;
        }
    }
}

async fn compact(group: &KeyspaceReplica, revision: i64) {
    if !group.replica.leadership.is_leader()
        || revision <= group.state.read().compact_revision()
        // Revision 1 has no history, and a keyspace that has been compacted takes no restore.
        || revision <= 1
    {
        return;
    }
    match group.propose_as_node(&Command::Compact { revision }).await {
        Ok(_) => tracing::info!(revision, "compacted automatically"),
        Err(error) => report_failure(format_args!(
            "the compaction to revision {revision} failed and will be tried again: {}",
            error.text()
        )),
    }
}
