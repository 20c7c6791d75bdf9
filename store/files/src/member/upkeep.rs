//! The tasks that run beside a member's requests. Until there is a bucket they have nothing to do.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_group::FIRST_GROUP;
use quorate_kv::GroupKind;

use super::buckets::Bucket;
use super::files::Files;
use super::tasks::first;
use crate::command::Command;
use crate::host::Task;
use crate::message::Request;

/// Between two looks at the disks, the connections and the moves.
const WATCH_MS: u64 = 500;

/// Looks at the buckets that this member leads, in each interval of their periodic work.
const LOOKS: u64 = 10;

impl Files {
    /// None of them ends.
    pub fn tasks(&self) -> Vec<Task<'static, ()>> {
        let sweep = |mut bucket: Bucket| async move { bucket.execute(Command::Sweep).await.is_ok() };
        let expire = |mut bucket: Bucket| async move { bucket.expire().await.is_ok() };
        alloc::vec![
            Box::pin(self.clone().run_repair()),
            Box::pin(self.clone().run_scrub()),
            Box::pin(self.clone().watch()),
            Box::pin(self.clone().watch_clocks()),
            Box::pin(self.clone().run_indexing()),
            Box::pin(self.clone().run_as_leader(self.options.sweep_ms, sweep)),
            Box::pin(self.clone().run_as_leader(self.options.expiry_ms, expire)),
        ]
    }

    /// Do something for each bucket that this member leads, once in an interval. It returns false if it should be repeated soon.
    async fn run_as_leader<F: Future<Output = bool>>(self, interval_ms: u64, act: impl Fn(Bucket) -> F) {
        // Since when each was left alone. A new leader waits a whole interval: its predecessor may just have done it.
        let mut since: BTreeMap<u32, u64> = BTreeMap::new();
        loop {
            self.host.sleep(interval_ms / LOOKS).await;
            let before = core::mem::take(&mut since);
            for (_, bucket) in
                self.known_buckets().into_iter().filter(|(_, bucket)| self.host.leads(bucket.id))
            {
                let (id, now) = (bucket.id, self.now_ms());
                let last = before.get(&id).copied().unwrap_or(now);
                let is_done = now >= last + interval_ms && act(bucket).await;
                since.insert(id, if is_done { self.now_ms() } else { last });
            }
        }
    }

    async fn watch(self) {
        let mut seen = None;
        loop {
            let directory = self.host.directory();
            let volumes: Vec<_> =
                directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume.clone()).collect();
            let has_volumes = !volumes.is_empty();
            if has_volumes {
                let up: Vec<u64> =
                    self.host.members().voters().filter(|member| self.is_up(*member)).collect();
                self.report_room(&up);
                // Whatever of these changes may have left something to repair, or may make that possible.
                let now = (volumes, directory.len(), up, self.room_of(self.host.member()));
                if seen.replace(now.clone()) != Some(now) {
                    self.signal(|shared| &mut shared.repair);
                }
                if self.host.leads(FIRST_GROUP) {
                    // Not for long: the disks must be looked at, and a member that has stopped answering is waited for otherwise.
                    first(self.settle_moves(), self.host.sleep(4 * WATCH_MS)).await;
                }
            }
            self.wait(|shared| &mut shared.directory, has_volumes.then_some(WATCH_MS)).await;
        }
    }

    fn report_room(&self, up: &[u64]) {
        let (member, room) = (self.host.member(), self.host.room());
        if room.for_records && room.for_blocks {
            return;
        }
        for to in up {
            let full = Request::Full { member, for_records: !room.for_records, for_blocks: !room.for_blocks };
            drop(self.host.call(*to, full));
        }
    }
}
