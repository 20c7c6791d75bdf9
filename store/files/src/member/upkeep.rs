//! The tasks that run beside a member's requests. Until there is a bucket they have nothing to do.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_group::FIRST_GROUP;
use quorate_kv::{GroupKind, Keyspace};

use super::buckets::Bucket;
use super::files::Files;
use super::tasks::first;
use crate::command::Command;
use crate::error::Error;
use crate::host::{Severity, Task};
use crate::message::Request;

/// The interval between two checks of the disks, the connections and the moves.
const WATCH_MS: u64 = 500;

/// The number of leadership checks per interval of a bucket's periodic work.
const LOOKS: u64 = 10;

impl Files {
    /// Returns the background tasks, none of which ends.
    pub fn tasks(&self) -> Vec<Task<'static, ()>> {
        let sweep = |mut bucket: Bucket| async move { bucket.execute(Command::Sweep).await.map(drop) };
        let expire = |mut bucket: Bucket| async move { bucket.expire().await };
        alloc::vec![
            Box::pin(self.clone().run_repair()),
            Box::pin(self.clone().run_scrub()),
            Box::pin(self.clone().watch()),
            Box::pin(self.clone().watch_clocks()),
            Box::pin(self.clone().run_indexing()),
            Box::pin(self.clone().run_heartbeats()),
            Box::pin(self.clone().run_as_leader("sweep", self.options.sweep_ms, sweep)),
            Box::pin(self.clone().run_as_leader("expiry", self.options.expiry_ms, expire)),
        ]
    }

    /// Runs `act` once per interval for each bucket that this member leads. A failure is retried soon.
    async fn run_as_leader<F>(self, what: &str, interval_ms: u64, act: impl Fn(Bucket) -> F)
    where
        F: Future<Output = Result<(), Error>>,
    {
        // When each bucket's current interval began. A new leader waits a whole interval: its predecessor may
        // just have done the work.
        let mut since: BTreeMap<u32, u64> = BTreeMap::new();
        loop {
            self.host.sleep(interval_ms / LOOKS).await;
            let before = core::mem::take(&mut since);
            for (name, bucket) in
                self.known_buckets().into_iter().filter(|(_, bucket)| self.host.leads(bucket.id))
            {
                let (id, now) = (bucket.id, self.now_ms());
                let mut last = before.get(&id).copied().unwrap_or(now);
                if now >= last + interval_ms {
                    match act(bucket).await {
                        Ok(()) | Err(Error::NoSuchBucket) => last = self.now_ms(),
                        Err(error) => {
                            self.host
                                .log(Severity::Warning, format_args!("the {what} of {name} fails: {error}"));
                        }
                    }
                }
                since.insert(id, last);
            }
        }
    }

    async fn watch(self) {
        let (mut seen, mut deleted, mut moving) = (None, 0, (0, 0));
        let mut generations = BTreeMap::new();
        loop {
            let directory = self.host.directory();
            let volumes: Vec<_> =
                directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume.clone()).collect();
            let (has_volumes, own) = (!volumes.is_empty(), self.host.member());
            if has_volumes {
                self.signal(|shared| &mut shared.first_volumes);
                self.log_moves(&volumes, &mut moving);
                self.hint_after_moves(&volumes, &mut generations);
                let up: Vec<u64> = self.host.members().voters().filter(|id| self.is_alive(*id)).collect();
                self.report_room(&up);
                // A change in any of these may have left something to repair, or may make a repair possible.
                let now = (volumes, up, self.room_of(own), self.host.disk().failure.is_some());
                if seen.replace(now.clone()) != Some(now) {
                    self.compare(None);
                }
                let now_deleted = directory.last_id() as usize - directory.len();
                if core::mem::replace(&mut deleted, now_deleted) != now_deleted {
                    self.signal(|shared| &mut shared.repair);
                }
                if self.host.leads(FIRST_GROUP) {
                    // Bound the wait: the disks must be checked, and a member that has stopped answering
                    // would otherwise block this loop.
                    first(self.settle_moves(), self.host.sleep(4 * WATCH_MS)).await;
                }
            }
            self.wait(|shared| &mut shared.directory, has_volumes.then_some(WATCH_MS)).await;
        }
    }

    /// Sends hints to the replicas of volumes that have moved. Until this member learned of a move, it sent
    /// its uploads to the former replicas, and the new ones may have compared before those uploads were
    /// committed. `generations` has the volumes' generations at the last check.
    fn hint_after_moves(&self, volumes: &[Keyspace], generations: &mut BTreeMap<u32, u64>) {
        let has_moved = |volume: &&Keyspace| {
            generations.insert(volume.id, volume.generation).is_some_and(|seen| seen != volume.generation)
        };
        let replicas: BTreeSet<u64> =
            volumes.iter().filter(has_moved).flat_map(|volume| &volume.replicas).copied().collect();
        let directory = self.host.directory();
        for member in replicas {
            let buckets = directory.of_kind(GroupKind::Bucket).map(|(_, bucket)| bucket.id);
            self.with_peer(member, |peer| peer.hints.extend(buckets));
        }
    }

    /// Logs when moves begin and end. `before` has the previous numbers of incoming and outgoing volumes.
    fn log_moves(&self, volumes: &[Keyspace], before: &mut (usize, usize)) {
        let own = self.host.member();
        let coming = volumes.iter().filter(|volume| volume.joining.contains(&own)).count();
        let going = volumes.iter().filter(|volume| volume.leaving.contains(&own)).count();
        match core::mem::replace(before, (coming, going)) {
            (was_coming, was_going) if coming > was_coming || going > was_going => {
                let counts =
                    format_args!("moves begin: {coming} volumes come to this member, {going} leave it");
                self.host.log(Severity::Info, counts);
            }
            was if was != (0, 0) && (coming, going) == (0, 0) => {
                self.host.log(Severity::Info, format_args!("all moves to and from this member have ended"));
            }
            _ => {}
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
