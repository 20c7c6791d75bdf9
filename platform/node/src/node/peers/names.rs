//! The names of members, for log messages.
//!
//! The members table has a member's name only from its first start until its removal. Before the first start,
//! the name comes from `--initial-cluster`. After the removal, the last known name is used.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_config::Config;
use quorate_kv::Member;

#[derive(Default)]
pub struct MemberNames {
    /// The names in `--initial-cluster`, by peer URL.
    initial: BTreeMap<String, String>,
    /// The last name that each member had, by id.
    last: Mutex<BTreeMap<u64, String>>,
}

impl MemberNames {
    pub fn new(config: &Config) -> Self {
        let entries = config.initial_cluster.iter();
        let initial = entries.flat_map(|(name, urls)| urls.iter().map(|url| (url.to_string(), name.clone())));
        MemberNames { initial: initial.collect(), last: Mutex::default() }
    }

    /// Returns a member's name, or its id in hexadecimal if no name is known. `members` is the current list.
    pub(super) fn of(&self, id: u64, members: &[Member]) -> String {
        let mut last = self.last.lock();
        for member in members {
            let published = Some(&member.name).filter(|name| !name.is_empty());
            let name = published.or_else(|| member.peer_urls.iter().find_map(|url| self.initial.get(url)));
            last.extend(name.map(|name| (member.id, name.clone())));
        }
        last.get(&id).cloned().unwrap_or_else(|| format!("{id:x}"))
    }
}
