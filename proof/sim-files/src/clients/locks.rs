//! Simulated requests that set object locks, and that try to weaken them or to delete locked versions.

use quorate_files::{
    Bucket, Clearance, Command, Condition, DefaultRetention, Delete, Error, List, Lock, Operation, Period,
    Retention, RetentionMode,
};

use super::Request;
use crate::expiry::DAY_MS;
use crate::groups::tag_of_deletes;
use crate::plant::Plant;

impl Request {
    fn draw_mode(&self) -> RetentionMode {
        if self.below(2) == 0 { RetentionMode::Governance } else { RetentionMode::Compliance }
    }

    pub(super) async fn set_lock(&self, bucket: &mut Bucket) -> Result<(), Error> {
        let days = self.below(4) as u32;
        let default =
            (days > 0).then(|| DefaultRetention { mode: self.draw_mode(), period: Period::Days(days) });
        match bucket.execute(Command::SetLock(Lock { default })).await {
            Err(Error::LockNeedsVersioning) => Ok(()),
            result => result.map(drop),
        }
    }

    pub(super) async fn tend_locks(&self) -> Result<(), Error> {
        let mut bucket = self.open().await?;
        let versions = bucket.versions(List { limit: 100, ..List::default() }).await?.entries;
        let Some((key, entry)) = self.sim.with(|world| world.pick(&versions)) else { return Ok(()) };
        let version = Some(entry.summary.version());
        let reached_ms = match self.sim.has(Plant::UnlockedByOwnClock) {
            true => self.sim.world().wall_ms(self.member),
            // `reached_ms` fails if the clocks leap ahead while it reads them. Fall back to time 0, at which
            // no retention has expired.
            false => bucket.reached_ms().await.unwrap_or(0),
        };
        let clearance = Clearance { reached_ms, bypasses_governance: self.below(3) == 0 };
        let operation = match self.below(8) {
            0 => return self.set_lock(&mut bucket).await,
            1 => Operation::SetLegalHold { key, version, is_on: self.below(2) == 0 },
            2 | 3 => {
                let days = self.below(4);
                let until_ms = self.sim.world().true_ms() + days * DAY_MS;
                let retention = (days > 0).then(|| Retention { mode: self.draw_mode(), until_ms });
                Operation::SetRetention { key, version, retention, clearance }
            }
            _ => Operation::DeleteRetained {
                delete: Delete { key, version, condition: Condition::Always },
                clearance,
            },
        };
        match bucket.execute(Command::Change(vec![operation, Operation::Delete(tag_of_deletes())])).await {
            Err(Error::Locked) => self.sim.world().count("changes refused by locks"),
            Ok(_) | Err(Error::NoLock | Error::NoSuchVersion) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
