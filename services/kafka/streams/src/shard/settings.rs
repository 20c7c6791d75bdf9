//! The [cluster's settings](crate::settings::cluster) in the catalog, and their copy in a shard.

use alloc::sync::Arc;

use quorate_kv::Storage;

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::command::Outcome;
use crate::error::Error;
use crate::limits::OFFSET_EXPIRY_MS;
use crate::settings::cluster::ClusterSettings;

impl<S: Storage> ShardState<S> {
    pub fn cluster_settings(&self) -> &Arc<ClusterSettings> {
        &self.catalog.settings
    }

    /// Returns how long unused offsets are kept. From level 8 on, the default is for ever: a record can
    /// arrive at any time, and a consumer that has lost its offset may skip it.
    pub(super) fn offset_expiry_ms(&self) -> u64 {
        let default_ms = if self.is_upgraded { u64::MAX } else { OFFSET_EXPIRY_MS };
        self.cluster_settings().offset_expiry_ms().unwrap_or(default_ms)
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
