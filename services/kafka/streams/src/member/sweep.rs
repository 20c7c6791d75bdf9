//! The sweep that an operator asks for, to free the space of deleted records at once.

use super::{Streams, join_all};
use crate::error::Error;

impl Streams {
    /// Applies retention and begins a new epoch of blobs in every shard. Freeing the space of deleted records
    /// takes two calls, followed by a round of repair.
    ///
    /// # Errors
    /// Fails if a shard does not answer. The others are swept all the same.
    pub async fn sweep_all(&self) -> Result<(), Error> {
        if !self.has_shards() {
            return Ok(());
        }
        // Repair first. A garbage blob is kept for some epochs, and the count starts only when a round of
        // repair finds that its shard no longer lists it.
        self.volumes.repair_all().await;
        let sweep = |number| async move { self.shard(number)?.sweep().await };
        join_all(0..self.known_shards(), sweep).await.into_iter().collect()
    }
}
