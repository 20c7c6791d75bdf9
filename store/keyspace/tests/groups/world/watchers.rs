//! Clients that watch a keyspace, and go to another member when theirs has no replica any more.

use quorate_protocol::Consensus;

use super::{Planted, Watcher, World};

impl<C: Consensus> World<C> {
    /// One for each keyspace that there is.
    pub(super) fn watch_all(&mut self) {
        let begin = |(node, group, found): (u64, u32, &super::Group<C>)| {
            let seen = found.store.commands.clone();
            Watcher { group, node, position: seen.len(), seen }
        };
        let mut watchers: Vec<Watcher> = self.groups().map(begin).collect();
        watchers.sort_by_key(|watcher| watcher.group);
        watchers.dedup_by_key(|watcher| watcher.group);
        self.watchers = watchers;
    }

    pub(super) fn serve_watchers(&mut self) {
        let mut watchers = std::mem::take(&mut self.watchers);
        for watcher in &mut watchers {
            let serving = self.groups().filter(|(_, group, _)| *group == watcher.group);
            let own = serving.filter(|(node, ..)| *node == watcher.node).map(|(.., group)| group).next();
            if let Some(group) = own {
                let new = group.store.commands.get(watcher.position..).unwrap_or_default();
                watcher.seen.extend_from_slice(new);
                watcher.position += new.len();
                continue;
            }
            let other = self.groups().find(|(_, group, _)| *group == watcher.group);
            let Some((node, _, group)) = other else { continue };
            watcher.node = node;
            if self.planted == Some(Planted::ForgetsPosition) {
                watcher.position = group.store.commands.len();
            }
        }
        self.watchers = watchers;
    }

    /// Every watcher of a keyspace that is left has seen all of its commands, once and in order.
    pub(super) fn have_seen_all(&self) -> bool {
        let latest = self.latest();
        let is_left = |group: u32| latest.iter().any(|(_, keyspace)| keyspace.id == group);
        let left = self.watchers.iter().filter(|watcher| is_left(watcher.group));
        left.into_iter().all(|watcher| self.chosen.get(&watcher.group).is_none_or(|all| *all == watcher.seen))
    }
}
