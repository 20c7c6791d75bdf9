//! Names in the status the settings of caches that do not hold. Each leader tells all members, since any of
//! them may be asked for the status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::{GroupKind, levels};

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
        }
        warnings
    }

    /// Returns the message about a cache's settings, if this member leads it and all members understand that.
    pub fn unmet_settings(&self, route: &Route) -> Option<Message> {
        route.claimed_round(self.cluster.member())?;
        let message =
            Message::UnmetSettings { group: route.group, text: route.unmet_settings.lock().clone() };
        (self.cluster.node.level.get() >= levels::CACHE_SETTINGS).then_some(message)
    }

    pub async fn announce_unmet_settings(self: Arc<Self>) {
        let mut sent: BTreeMap<_, Message> = BTreeMap::new();
        loop {
            let earlier = std::mem::take(&mut sent);
            for route in self.all_routes() {
                let Some(message) = self.unmet_settings(&route) else { continue };
                if earlier.get(&route.group) != Some(&message) {
                    self.broadcast(&message);
                }
                sent.insert(route.group, message);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}
