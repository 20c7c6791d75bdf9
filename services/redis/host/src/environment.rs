//! What a cache's commands can ask of the member.

use std::sync::Weak;

use quorate_commands::{Environment, Facts, Interpreter};
use quorate_config::Url;
use quorate_kv::GroupKind;
use quorate_node::groups::GroupId;
use quorate_node::process;
use quorate_scripts::Lua;

use crate::shared::Shared;
use crate::time::monotonic_us;

pub struct MemberEnvironment {
    pub shared: Weak<Shared>,
    pub group: GroupId,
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
        Some(Facts {
            name: name.to_owned(),
            address: address(cluster.member()).unwrap_or_default(),
            replicas: entry
                .serving()
                .filter(|member| *member != cluster.member())
                .filter_map(address)
                .collect(),
            not_listening: shared.not_listening(entry),
            process_id: std::process::id(),
            resident_bytes: process::resident_bytes_and_cpu_ms().0,
        })
    }
}

impl Environment for MemberEnvironment {
    fn stopwatch_us(&self) -> u64 {
        monotonic_us()
    }

    fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
        Some(Box::new(Lua::default()))
    }

    fn log_for_script(&self, message: &[u8]) {
        tracing::debug!(group = ?self.group, "a script logs: {}", message.escape_ascii());
    }

    fn facts(&self) -> Facts {
        self.read_facts().unwrap_or_default()
    }
}
