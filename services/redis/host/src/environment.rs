//! What a cache's commands can ask of the member.

use std::cell::RefCell;
use std::sync::Weak;
use std::time::Duration;

use quorate_commands::{Environment, Facts, Interpreter, Origin};
use quorate_config::Url;
use quorate_kv::GroupKind;
use quorate_node::groups::GroupId;
use quorate_node::process;
use quorate_protocol::NodeId;
use quorate_scripts::{Lua, compiler_time};
use ring::rand::{SecureRandom, SystemRandom};
use rustix::time::{ClockId, clock_gettime};

use crate::audit::RecentFlushes;
use crate::shared::Shared;
use crate::time::monotonic_us;

pub struct MemberEnvironment {
    pub shared: Weak<Shared>,
    pub group: GroupId,
    pub flushes: RefCell<RecentFlushes>,
}

impl MemberEnvironment {
    fn read_facts(&self) -> Option<Facts> {
        let shared = self.shared.upgrade()?;
        let cluster = &shared.cluster;
        let directory = cluster.directory();
        let (name, entry) = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == self.group)?;
        let members = cluster.members();
        let address = |member| {
            let mut urls = members.get(member)?.client_urls.iter().filter_map(|url| url.parse::<Url>().ok());
            let url = urls.find(|url| url.socket_path().is_none() && entry.settings.port != 0)?;
            Some((url.host().to_owned(), cluster.node.config.keyspace_url(entry.settings.port, &url).port()))
        };
        let others = || entry.serving().filter(|member| *member != cluster.member());
        Some(Facts {
            name: name.to_owned(),
            address: address(cluster.member()).unwrap_or_default(),
            replicas: others().filter_map(address).collect(),
            unreachable: others()
                .filter(|it| !cluster.node.peers.is_responsive(NodeId(*it)))
                .filter_map(address)
                .collect(),
            not_listening: shared.not_listening(entry),
            max_clients: shared.connections.get().map_or(0, |connections| connections.usage().limit),
            process_id: std::process::id(),
            resident_bytes: process::resident_bytes_and_cpu_ms().0,
        })
    }
}

impl Environment for MemberEnvironment {
    fn stopwatch_us(&self) -> u64 {
        monotonic_us()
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
        if !origin.is_operator
            && self.flushes.borrow_mut().admit(user, words, monotonic_us())
            && let Some(shared) = self.shared.upgrade()
        {
            crate::audit::record(&shared.cluster, self.group, origin, user, words);
        }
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
