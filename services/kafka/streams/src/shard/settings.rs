//! The [cluster's settings](crate::settings::cluster) in the catalog, and their copy in a shard.

use alloc::sync::Arc;

use quorate_kv::Storage;

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::command::Outcome;
use crate::error::Error;
use crate::settings::cluster::ClusterSettings;

impl<S: Storage> ShardState<S> {
    pub fn cluster_settings(&self) -> &Arc<ClusterSettings> {
        &self.catalog.settings
    }

    pub(super) fn set_settings(
        &mut self,
        expected: u64,
        new: ClusterSettings,
        writes: &mut Writes,
    ) -> Outcome {
        if self.catalog.settings.version != expected {
            return Outcome::Each([Some(Error::Overloaded)].into());
        }
        writes.put([keys::CLUSTER_SETTINGS], &new);
        for id in Arc::make_mut(&mut self.catalog).set_settings(new) {
            self.save_topic(id, writes);
        }
        Outcome::Each([None].into())
    }
}
