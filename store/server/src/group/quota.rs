//! The alarm `NOSPACE`, which a member raises when its quota is reached, and clears once there is room again.
//!
//! It is replicated: the whole cluster stops growing, and operators see why (`docs/etcd.md`, Maintenance).

use std::sync::Arc;
use std::time::Duration;

use quorate_kv::{Alarm, AlarmChange, AlarmKind, Command, Maintenance};

use super::Group;
use super::requests::Deadline;

/// How often to look whether there is room again.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Group {
    /// The alarms, and whether a downgrade is in progress, as applied here.
    pub fn maintenance(&self) -> Maintenance {
        self.state.read().meta().maintenance.as_deref().cloned().unwrap_or_default()
    }

    /// Raise the alarm `NOSPACE` for this member, unless there is one, and wait until that is applied.
    pub async fn raise_no_space(&self, deadline: Deadline) {
        if !self.capacity.is_full() {
            tracing::warn!("the quota is reached: writes that need space are refused until some is freed");
            self.change_no_space(true, deadline).await;
        }
        self.capacity.set_raised();
    }

    async fn change_no_space(&self, raise: bool, deadline: Deadline) {
        let alarm = Alarm { kind: AlarmKind::NoSpace, member: self.member() };
        let own = self.authenticator.own_principal();
        let change = Command::Alarm(AlarmChange { alarm, raise, automatic: true });
        if let Err(error) = self.replicate(&own, &change, 0, deadline).await {
            tracing::warn!(raise, "the alarm NOSPACE cannot be changed now: {}", error.text());
        }
    }

    /// Returns true if this member has raised `NOSPACE` by itself.
    fn has_raised_no_space(&self) -> bool {
        let alarm = Alarm { kind: AlarmKind::NoSpace, member: self.member() };
        let state = self.state.read();
        state.meta().maintenance.as_ref().is_some_and(|all| all.alarms.get(&alarm) == Some(&true))
    }
}

/// Raise and clear this member's alarm `NOSPACE` for as long as the node runs. Space becomes free without a command, when
/// a compaction's removals reach the file; and a member's quota can be reached by what others have proposed.
pub async fn run(group: Arc<Group>) {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    let capacity = &group.capacity;
    loop {
        tokio::select! {
            // Space becomes free without a command.
            _ = interval.tick(), if capacity.is_full() || capacity.is_exceeded() => {}
            () = capacity.exhausted.notified() => {}
        }
        capacity.update(&group.state.read());
        if capacity.is_exceeded() || capacity.is_refusing() {
            group.raise_no_space(group.deadline(None)).await;
        } else if capacity.is_full()
            && capacity.has_room(group.node.config.max_request_bytes)
            && group.has_raised_no_space()
        {
            tracing::info!("there is room within the quota again");
            group.change_no_space(false, group.deadline(None)).await;
        }
    }
}
