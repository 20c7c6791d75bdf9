//! A member's background tasks. They have nothing to do until the cluster has volumes.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_directory::{DirectoryEntry, GroupKind};
use quorate_group::FIRST_GROUP;

use super::owners::owners_in;
use super::volumes::Volumes;
use crate::host::{Severity, Task};
use crate::message::Request;
use crate::tasks::race;

/// The interval at which `watch` checks the disks, the connections to other members, and the volumes' moves.
const WATCH_MS: u64 = 500;

impl Volumes {
    /// Returns the background tasks with their names. None of them ends.
    pub fn workers(&self) -> Vec<(&'static str, Task<'static, ()>)> {
        alloc::vec![
            ("repair", Box::pin(race(self.clone().run_repair(), self.clone().run_conversion()))),
            ("scrub", Box::pin(self.clone().run_scrub())),
            ("watch", Box::pin(self.clone().watch())),
            ("clocks", Box::pin(self.clone().watch_clocks())),
            ("heartbeats", Box::pin(self.clone().run_heartbeats())),
        ]
    }

    async fn watch(self) {
        let (mut seen, mut deleted, mut moving) = (None, 0, (0, 0));
        let mut has_failed = false;
        let mut generations = BTreeMap::new();
        loop {
            let directory = self.host.directory();
            let volumes: Vec<_> =
                directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume.clone()).collect();
            let (has_volumes, own) = (!volumes.is_empty(), self.host.member());
            if has_volumes {
                self.signal(|state| &mut state.first_volumes);
                self.log_moves(&volumes, &mut moving);
                self.hint_after_moves(&mut generations);
                let up: Vec<u64> =
                    self.host.members().full_members().filter(|id| self.is_alive(*id)).collect();
                self.report_free_space(&up);
                // A change in the volumes, the live members or this member's disk may make a repair
                // necessary, or let a stalled repair go on.
                let now = (volumes, up, self.free_space_of(own), directory.erasure().generation);
                if seen.replace(now.clone()) != Some(now) {
                    self.schedule(|stale| stale.are_all_owners = true);
                    if directory.erasure().generation > 0 {
                        self.signal(|state| &mut state.conversion);
                    }
                }
                if core::mem::replace(&mut has_failed, self.host.disk().failure.is_some()) != has_failed {
                    self.schedule(|stale| stale.is_everything = true);
                }
                let now_deleted = directory.last_id() as usize - directory.len();
                if core::mem::replace(&mut deleted, now_deleted) != now_deleted {
                    self.signal(|state| &mut state.repair);
                }
                if self.host.leads(FIRST_GROUP) {
                    // Limit the wait. Otherwise a member that has stopped answering would block this loop,
                    // which must keep checking the disks.
                    race(self.tend_directory(), self.host.sleep(4 * WATCH_MS)).await;
                }
            }
            let pause = has_volumes.then(|| self.host.next_period(WATCH_MS));
            self.wait_until(|state| &mut state.directory, pause).await;
        }
    }

    async fn tend_directory(&self) {
        self.settle_moves().await;
        // If this fails, the next check retries it.
        _ = self.add_coded_volumes().await;
        self.remove_retired_volumes().await;
    }

    /// Tells the replicas of each moved plain volume to check for missing blocks of any owner. Until this
    /// member learned of a move, it sent its uploads to the former replicas only. If such an upload was
    /// committed after the new replicas had fetched the volume, the new replicas lack the upload's blocks.
    /// `generations` has each volume's generation as of the last call.
    fn hint_after_moves(&self, generations: &mut BTreeMap<u32, u64>) {
        let has_moved = |volume: &&DirectoryEntry| {
            generations.insert(volume.id, volume.generation).is_some_and(|seen| seen != volume.generation)
        };
        let directory = self.host.directory();
        let moved = directory.plain_volumes().map(|(_, volume)| volume).filter(has_moved);
        let replicas: BTreeSet<u64> = moved.flat_map(|volume| &volume.replicas).copied().collect();
        for member in replicas {
            let owners = owners_in(&directory).map(|(.., id)| id);
            self.with_peer(member, |peer| peer.hints.extend(owners));
        }
    }

    /// Logs when moves begin and end. `before` has the previous numbers of incoming and outgoing volumes.
    fn log_moves(&self, volumes: &[DirectoryEntry], before: &mut (usize, usize)) {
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

    fn report_free_space(&self, up: &[u64]) {
        let (member, space) = (self.host.member(), self.host.free_space());
        if space.for_records && space.for_blocks {
            return;
        }
        for to in up {
            let full =
                Request::Full { member, for_records: !space.for_records, for_blocks: !space.for_blocks };
            drop(self.host.call(*to, full));
        }
    }
}
