//! Names in the status the settings of caches that do not hold, and reshardings that are stalled. Each leader
//! tells all members, since any of them may be asked for the status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::{GroupKind, levels};
use quorate_node::next_period;

use crate::link::Message;
use crate::route::Route;
use crate::shared::Shared;

const INTERVAL: Duration = Duration::from_secs(1);

impl Shared {
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (name, cache) in self.cluster.directory().live(GroupKind::Cache) {
            let unmet = self.routes.read().get(&cache.id).map(|route| route.unmet_settings.lock().clone());
            if let Some(unmet) = unmet.filter(|unmet| !unmet.is_empty()) {
                warnings
                    .push(format!("In the cache {name}, {unmet}. Restore the fixed values with CONFIG SET."));
            }
            let stall = self.routes.read().get(&cache.id).map(|route| route.stall.lock().clone());
            if let Some(stall) = stall.filter(|stall| !stall.is_empty()) {
                warnings.push(format!("The resharding of the cache {name} is stalled ({stall})."));
            }
        }
        warnings
    }

    /// Returns the messages about a cache, if this member leads it and all members understand them.
    pub fn warnings_of(&self, route: &Route) -> Option<[Message; 2]> {
        route.claimed_round(self.cluster.member())?;
        let stall = Message::Stall { group: route.group, text: route.stall.lock().clone() };
        let unmet = Message::UnmetSettings { group: route.group, text: route.unmet_settings.lock().clone() };
        (self.cluster.node.level.get() >= levels::CACHE_SETTINGS).then_some([unmet, stall])
    }

    pub async fn announce_unmet_settings(self: Arc<Self>) {
        let mut sent: BTreeMap<_, [Message; 2]> = BTreeMap::new();
        loop {
            let earlier = std::mem::take(&mut sent);
            for route in self.all_routes() {
                let Some(messages) = self.warnings_of(&route) else { continue };
                if earlier.get(&route.group) != Some(&messages) {
                    messages.iter().for_each(|message| self.broadcast(message));
                }
                sent.insert(route.group, messages);
            }
            next_period(INTERVAL).await;
        }
    }
}
