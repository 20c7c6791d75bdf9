//! Compares the status that members report with what is on their disks.
//!
//! A member reports itself healthy if it has counted its missing blocks and found none. But if an upload
//! skips a member, at first only the uploading member knows of the gap. So a healthy member may lack some
//! blocks of its volumes. The check requires a healthy member to have a block only in these two cases:
//!
//! * An object's record referred to the block before the member started.
//! * A record has referred to the block for some seconds, and by now the member must know whether the upload
//!   skipped it. The check assumes that the member knows this if all members report themselves healthy and
//!   know the current directory, and none has a pending hint for a skipped member. Also, no member may have
//!   crashed since the record was written, because a crash can lose such a hint.

use quorate_files::{BlockId, Health};

use super::world::{Sim, World};
use crate::plant::Plant;

/// The longest time between two comparisons of the members' reported status with their disks.
const LOOK_MS: u64 = 800;

/// The time within which an uploading member must notice that a replica is late in storing a block. A member
/// must act on a move within the same time.
const UNNOTICED_MS: u64 = 2_100;

pub async fn audit(sim: Sim) {
    loop {
        sim.idle(LOOK_MS).await;
        let running = sim.with(|world| {
            world.members.keys().filter_map(|id| Some((*id, world.files(*id)?))).collect::<Vec<_>>()
        });
        let mut reports: Vec<_> = running.into_iter().map(|(id, files)| (id, files.health())).collect();
        if sim.has(Plant::UnknownTakenForNone) {
            reports.iter_mut().for_each(|(_, health)| health.is_counted = true);
        }
        sim.world().check_reports(&reports);
    }
}

fn is_well(health: &Health) -> bool {
    health.is_counted && health.report.missing == 0 && health.disk_failure.is_none() && !health.is_stalled
}

impl World {
    /// Returns true if a member has had the time to act on the current directory.
    fn is_informed(&self, id: u64) -> bool {
        let member = &self.members[&id];
        let since_ms = member.applied_ms.max(self.runtime.paused_until(id));
        member.applied + 1 == self.views.len() && since_ms + UNNOTICED_MS <= self.runtime.now()
    }

    fn check_reports(&mut self, reports: &[(u64, Health)]) {
        let are_all_well = reports.len() == self.members.len()
            && self.members.keys().all(|id| self.is_informed(*id))
            && reports.iter().all(|(_, health)| is_well(health) && health.left_out.is_empty());
        let now = self.runtime.now();
        for (id, health) in reports.iter().filter(|(_, health)| is_well(health)) {
            let member = &self.members[id];
            let lacks = |block: BlockId, volume: u32| {
                // The member counts as a replica only if it has learned of the volume's last move.
                let [now, own] =
                    [self.view(), self.view_of(*id)].map(|view| view.group(volume).map(|it| it.generation));
                now == own
                    && self.required_piece(*id, block, volume).is_some_and(|piece| !member.confirms(piece))
            };
            let lacking = self.named().find(|(block, since)| {
                let is_known =
                    are_all_well && since.stamp > self.crashed_at && since.ms + UNNOTICED_MS <= now;
                (since.stamp < member.started_at || is_known)
                    && self.forms(*block).any(|volume| lacks(*block, volume))
            });
            if let Some((block, since)) = lacking {
                let detail =
                    format!("member {id} lacks {block:?}, named at {} ms, but says {health:?}", since.ms);
                return self.fail("StatusTrue", detail);
            }
        }
        if are_all_well {
            self.count("statuses ok");
        }
    }
}
