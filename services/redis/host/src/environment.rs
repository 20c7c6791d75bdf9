//! What a cache's commands can ask of the member.

use std::cell::RefCell;
use std::env::consts::{ARCH, OS};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_commands::{ClientId, Environment, Facts, Interpreter, Origin, WaitingCalls};
use quorate_kv::{GroupKind, levels};
use quorate_node::groups::GroupId;
use quorate_node::process;
use quorate_node::replica::ticks;
use quorate_scripts::{Lua, compiler_time};
use ring::rand::{SecureRandom, SystemRandom};
use rustix::time::{ClockId, clock_gettime};

use crate::audit::RecentFlushes;
use crate::inbox::Inbox;
use crate::shared::Shared;
use crate::time::monotonic_us;
use crate::waiting::Waiting;

pub struct MemberEnvironment {
    pub shared: Weak<Shared>,
    pub group: GroupId,
    pub inbox: Arc<Inbox>,
    pub flushes: RefCell<RecentFlushes>,
}

impl MemberEnvironment {
    fn read_facts(&self) -> Option<Facts> {
        let shared = self.shared.upgrade()?;
        let cluster = &shared.cluster;
        let directory = cluster.directory();
        let (_, entry) = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == self.group)?;
        Some(Facts {
            not_listening: shared.not_listening(entry),
            max_clients: shared.connections.get().map_or(0, |connections| connections.usage().limit),
            rejected_connections: shared.connections.get().map_or(0, |it| it.usage().refusals),
            has_old_members: cluster.node.level.get() < levels::CACHE_SETTINGS,
            system: format!("{OS} {ARCH}"),
            processor_ms: process::user_and_system_ms(),
            process_id: std::process::id(),
            resident_bytes: process::resident_bytes_and_cpu_ms().0,
            ..shared.addresses(self.group)?
        })
    }
}

impl Environment for MemberEnvironment {
    fn monotonic_ms(&self) -> u64 {
        crate::time::monotonic_ms()
    }

    fn stopwatch_us(&self) -> u64 {
        monotonic_us()
    }

    fn timer_ns(&self) -> u64 {
        ticks::now().as_nanos() as u64
    }

    fn waiting_calls(&self) -> Option<Box<dyn WaitingCalls>> {
        let shared = self.shared.upgrade()?;
        let route = Arc::clone(shared.routes.read().get(&self.group)?);
        Some(Box::new(Waiting { shared, route, inbox: Arc::clone(&self.inbox) }))
    }

    fn processor_us(&self) -> u64 {
        let own = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        (own + compiler_time()).as_micros() as u64
    }

    fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
        Some(Box::new(Lua::default()))
    }

    fn fill_secret(&self, secret: &mut [u8]) -> bool {
        SystemRandom::new().fill(secret).is_ok()
    }

    fn log_for_script(&self, message: &[u8]) {
        tracing::debug!(group = ?self.group, "a script logs: {}", message.escape_ascii());
    }

    fn audit(&self, origin: &Origin, user: &[u8], words: &[Vec<u8>]) {
        if !origin.is_internal()
            && self.flushes.borrow_mut().admit(user, words, monotonic_us())
            && let Some(shared) = self.shared.upgrade()
        {
            crate::audit::record(&shared.cluster, self.group, origin, user, words);
        }
    }

    fn addresses(&self) -> Facts {
        self.shared.upgrade().and_then(|shared| shared.addresses(self.group)).unwrap_or_default()
    }

    fn previous_leader(&self) -> Option<(String, u16)> {
        self.shared.upgrade()?.previous_leader(self.group)
    }

    fn address_behind(&self, link: u64) -> Option<(String, u16)> {
        self.shared.upgrade()?.address_behind(self.group, link)
    }

    fn is_connected_here(&self, client: ClientId) -> bool {
        let route = self.shared.upgrade().and_then(|shared| shared.routes.read().get(&self.group).cloned());
        route.is_some_and(|route| route.has_session(client))
    }

    fn replica_count(&self) -> usize {
        let Some(shared) = self.shared.upgrade() else { return 1 };
        let directory = shared.cluster.directory();
        let found = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == self.group);
        found.map_or(1, |(_, entry)| entry.replicas.len().saturating_sub(entry.joining.len()))
    }

    fn facts(&self) -> Facts {
        self.read_facts().unwrap_or_default()
    }
}
