//! What a member knows about the maps of slots that it has shown to clients.

/// Identifies a map by its ranges, their masters and the replicas of those.
pub type MapId = u64;

/// It is kept only in memory, so a member that has restarted confirms no map.
#[derive(Debug, Default)]
pub struct Published {
    /// The version of the membership at the cache's creation, if this process has run since then.
    membership: Option<u64>,
    first: Option<MapId>,
    has_several: bool,
}

impl Published {
    /// Notes that no client can have used the cache before this process started.
    pub fn on_created(&mut self, membership: u64) {
        self.membership = Some(membership);
    }

    pub fn record(&mut self, map: MapId) {
        self.has_several |= *self.first.get_or_insert(map) != map;
    }

    /// Returns true if this member has never shown another map, and the members are still those of the
    /// creation. A member that has been removed cannot say what it has shown.
    pub fn can_confirm(&self, map: MapId, membership: u64) -> bool {
        self.membership == Some(membership) && !self.has_several && self.first.is_none_or(|it| it == map)
    }
}
