//! The fetches that wait for records in a replica. An append wakes only the fetches for its partition.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_streams::PartitionId;
use tokio::sync::Notify;

#[derive(Default)]
pub struct Fetches(Mutex<HashMap<PartitionId, Vec<Arc<Notify>>>>);

/// A fetch request that waits for new records. It stays registered in `Fetches` until it is dropped.
pub struct Waiting {
    fetches: Arc<Fetches>,
    partitions: Vec<PartitionId>,
    woken: Arc<Notify>,
}

impl Fetches {
    pub fn register(self: &Arc<Self>, mut partitions: Vec<PartitionId>) -> Waiting {
        partitions.sort_unstable();
        partitions.dedup();
        let woken = Arc::new(Notify::new());
        let mut all = self.0.lock();
        partitions.iter().for_each(|id| all.entry(*id).or_default().push(Arc::clone(&woken)));
        Waiting { fetches: Arc::clone(self), partitions, woken }
    }

    pub fn wake(&self, partitions: &[PartitionId]) {
        let mut all = self.0.lock();
        partitions.iter().filter_map(|id| all.remove(id)).flatten().for_each(|woken| woken.notify_one());
    }
}

impl Waiting {
    /// Waits for an append to any of the fetch's partitions. Returns at once if there has been one since
    /// `Fetches::register`.
    pub async fn woken(&self) {
        self.woken.notified().await;
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let mut all = self.fetches.0.lock();
        for id in &self.partitions {
            let Some(waiting) = all.get_mut(id) else { continue };
            waiting.retain(|other| !Arc::ptr_eq(other, &self.woken));
            if waiting.is_empty() {
                all.remove(id);
            }
        }
    }
}
