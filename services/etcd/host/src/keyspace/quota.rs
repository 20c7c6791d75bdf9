//! Raises and clears the alarm `NOSPACE` through the log, whenever a keyspace's
//! [`Quota`](quorate_keyspace::Quota) calls for it.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv::{Command, Maintenance};
use quorate_node::workers::report_failure;
use quorate_protocol::NodeId;

use super::KeyspaceReplica;
use quorate_node::replica::conditions::Deadline;

/// How often to check whether the keyspace's quota has room again.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl KeyspaceReplica {
    /// Returns the alarms, and whether a downgrade is in progress, according to this replica's applied state.
    pub fn maintenance(&self) -> Maintenance {
        self.state.read().meta().maintenance.as_deref().cloned().unwrap_or_default()
    }

    /// Raises or clears the `NOSPACE` alarm if the quota calls for it, and waits until the change is applied.
    pub async fn update_alarm(&self, deadline: Deadline) {
        let (own, max_bytes) = (NodeId(self.replica.member()), self.node.config.max_request_bytes as u64);
        let Some(change) = self.capacity.get().alarm_change(self.state.read().meta(), own, max_bytes) else {
            return;
        };
        match change.raise {
            true => {
                tracing::warn!("the quota is reached: writes that need space are refused until some is freed")
            }
            false => tracing::info!("there is room within the quota again"),
        }
        if let Err(error) =
            self.replicate(&self.authenticator.own_principal(), &Command::Alarm(change), 0, deadline).await
        {
            let verb = if change.raise { "raised" } else { "cleared" };
            report_failure(format_args!("the alarm NOSPACE cannot be {verb} now: {}", error.text()));
        }
    }
}

/// Keeps the `NOSPACE` alarm up to date for as long as the replica runs. While the alarm is raised, this task
/// polls, because space can become free without any command. That happens when the deletions of a compaction
/// are written to the state's file.
pub async fn run(group: Arc<KeyspaceReplica>) {
    loop {
        let quota = group.capacity.get();
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL), if quota.is_full() || quota.needs_alarm() => {}
            () = group.capacity.changed.notified() => {}
        }
        group.capacity.update(&group.state.read());
        group.update_alarm(group.replica.deadline(None)).await;
    }
}
