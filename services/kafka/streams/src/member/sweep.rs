//! The sweep that an operator asks for, to free the space of deleted records at once.

use super::{Streams, join_all};
use crate::error::Error;
use crate::topic::SHARDS;

impl Streams {
    /// Applies retention and begins a new epoch in every shard. Records that were deleted before one call
    /// leave the disks in the round of repair that follows the next call.
    ///
    /// # Errors
    /// Fails if a shard does not answer. The others are swept all the same.
    pub async fn sweep_all(&self) -> Result<(), Error> {
        if !self.has_shards() {
            return Ok(());
        }
        // Repair first: an unlisted blob is kept for some more epochs, which count from the round of repair
        // that first finds it unlisted.
        self.volumes.repair_all().await;
        let sweep = |number| async move { self.shard(number)?.sweep().await };
        join_all(0..SHARDS, sweep).await.into_iter().collect()
    }
}
