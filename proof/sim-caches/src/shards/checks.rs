//! The checks of the shards' tables.

use quorate_table::{SYSTEM, SlotSet, Table};

use super::world::{FIRST, STOP_MS, World, members_of};

const RECOVERY_MS: u64 = 30_000;

/// After the last migration, the replicas get this long to catch up and to delete stray keys.
const REST_MS: u64 = 2_000;

fn users(table: &Table) -> Option<u64> {
    table.get(SYSTEM, b"users").map(|entry| entry.value.digest())
}

impl World {
    /// Returns the table of a shard's current leader, once that serves.
    fn table(&self, shard: u32) -> Option<&Table> {
        let group = &self.groups[&shard];
        let leader = &self.replicas[&group.leader];
        (leader.round == Some(group.round) && leader.cache.is_serving())
            .then(|| leader.cache.engine().table())
    }

    fn served(&self, shard: u32) -> SlotSet {
        self.table(shard).and_then(Table::ownership).unwrap_or_default().served
    }

    pub fn check_owners(&mut self) {
        let served = Vec::from_iter(self.groups.keys().map(|shard| self.served(*shard)));
        let all = served.iter().fold(SlotSet::default(), |all, slots| all.union(slots));
        if all.count() != served.iter().map(SlotSet::count).sum::<usize>() {
            self.fail("SingleOwner", format!("the shards serve {served:?}"));
        }
    }

    pub fn check_removal(&mut self, shard: u32) {
        if !self.served(shard).is_empty() || self.table(shard).is_some_and(|table| table.len(0) > 0) {
            self.fail("RemovedEmpty", format!("shard {shard} is removed with slots or keys"));
        }
    }

    pub fn check_end(&mut self) {
        if self.now_ms > STOP_MS + RECOVERY_MS {
            return self.fail("Liveness", format!("the map or a client is stuck: {:?}", self.map()));
        }
        self.settled_ms = self.settled_ms.or(Some(self.now_ms)).filter(|_| !self.map().is_resharding());
        self.has_ended = self.settled_ms.is_some_and(|ms| self.now_ms >= ms + REST_MS)
            && self.clients.values().all(|client| client.verified == client.tags.len());
        if self.has_ended
            && let Some((property, shard)) =
                self.groups.keys().find_map(|it| Some((self.violation(*it)?, *it)))
        {
            self.fail(property, format!("shard {shard} at the end of the run"));
        }
    }

    fn violation(&self, shard: u32) -> Option<&'static str> {
        let Some(table) = self.table(shard) else { return Some("Liveness") };
        let served = self.served(shard);
        let routed = self.map().slots_of(shard).map(|range| range.first..range.last + 1);
        let [first, second] = members_of(shard).map(|it| self.replicas[&it].cache.engine().table().digest());
        let properties = [
            ("SingleOwner", served.ranges().eq(routed)),
            ("NoStrays", table.usage(&served).keys == table.len(0)),
            ("UsersShared", users(table) == self.table(FIRST).and_then(users)),
            ("TablesEqual", first == second || self.durability == "none"),
        ];
        properties.into_iter().find_map(|(property, holds)| (!holds).then_some(property))
    }
}
