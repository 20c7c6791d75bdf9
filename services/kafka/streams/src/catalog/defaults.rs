//! Passes the cluster's defaults on to the topics.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Catalog;
use crate::settings::Settings;
use crate::settings::cluster::ClusterSettings;
use crate::topic::TopicId;

impl Catalog {
    /// Returns the settings of a topic that has none of its own.
    pub fn topic_defaults(&self) -> Settings {
        self.defaults.clone()
    }

    /// Replaces the cluster's settings, and returns the topics that must be saved.
    ///
    /// Nobody can exempt a topic from a new default while it is in the trash or is being restored. So where
    /// the default would remove more of its records, such a topic gets the former value as its own.
    pub(crate) fn set_settings(&mut self, settings: ClusterSettings) -> Vec<TopicId> {
        self.defaults.inherited = Arc::new(settings.topic_defaults());
        self.settings = Arc::new(settings);
        let hidden = Vec::from_iter(self.topics.keys().copied().filter(|id| self.by_id(*id).is_none()));
        for (id, entry) in &mut self.topics {
            let settings = &mut Arc::make_mut(&mut entry.topic).settings;
            let former = hidden.binary_search(id).is_ok().then(|| settings.clone());
            settings.inherited = Arc::clone(&self.defaults.inherited);
            if let Some(former) = former {
                settings.keep_as_much_as(&former);
            }
        }
        hidden
    }
}
