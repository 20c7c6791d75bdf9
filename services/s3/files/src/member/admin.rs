//! The object store's operator commands, which inspect the cluster's members or make them act. The sweep is
//! implemented here. The other commands are delegated to `Volumes`, which manages a member's blocks.

use alloc::vec::Vec;

use quorate_volumes::{Health, Removal, Report, Severity};

use super::expiry::Scan;
use super::store::ObjectStore;
use crate::command::Command;
use crate::error::Error;

impl ObjectStore {
    /// Applies the lifecycle rules, and sweeps every bucket now. A blob is not removed until two epochs after
    /// its upload began, and each call advances every bucket's epoch by one. So it takes two calls to remove
    /// all garbage that exists now. An upload or download may fail if it stays in progress through both
    /// calls.
    ///
    /// # Errors
    /// Fails if a bucket does not answer.
    pub async fn sweep_all(&self) -> Result<(), Error> {
        self.host().log(Severity::Info, format_args!("the sweep of all buckets begins"));
        self.host().confirm_directory().await?;
        // A bucket that fails does not keep the others from being swept.
        let mut result = Ok(());
        let mut note = |name: &str, outcome: Result<(), Error>| match outcome {
            Ok(()) | Err(Error::NoSuchBucket) => {}
            Err(error) => {
                self.host().log(Severity::Warning, format_args!("the sweep of {name} fails: {error}"));
                result = Err(error);
            }
        };
        for (name, mut bucket) in self.known_buckets() {
            note(&name, bucket.expire(&mut Scan::default()).await);
        }
        self.repair_all().await;
        for (name, mut bucket) in self.known_buckets() {
            note(&name, bucket.execute(Command::Sweep).await.map(drop));
        }
        self.repair_all().await;
        self.host().log(Severity::Info, format_args!("the sweep of all buckets ends"));
        result
    }

    /// Returns this member's report on its blocks. See [`Volumes::report`](quorate_volumes::Volumes::report).
    pub fn report(&self) -> Report {
        self.volumes.report()
    }

    /// Returns this member's report on its blocks, with details about its disk and clock. See
    /// [`Volumes::health`](quorate_volumes::Volumes::health).
    pub fn health(&self) -> Health {
        self.volumes.health()
    }

    /// Returns how far this member's clock is ahead of the cluster's time. See
    /// [`Volumes::clock_offset_ms`](quorate_volumes::Volumes::clock_offset_ms).
    pub fn clock_offset_ms(&self) -> Option<i64> {
        self.volumes.clock_offset_ms()
    }

    /// Asks each voting member of the cluster for its report on its blocks. See
    /// [`Volumes::reports`](quorate_volumes::Volumes::reports).
    pub async fn reports(&self) -> Vec<(u64, Option<Report>)> {
        self.volumes.reports().await
    }

    /// Like `reports`, but waits at most `ms` milliseconds for a member. See
    /// [`Volumes::reports_within`](quorate_volumes::Volumes::reports_within).
    pub async fn reports_within(&self, ms: u64) -> Vec<(u64, Option<Report>)> {
        self.volumes.reports_within(ms).await
    }

    /// Asks the members for their reports on their blocks, and for their health. See
    /// [`Volumes::survey_members`](quorate_volumes::Volumes::survey_members).
    pub async fn survey_members(&self, limit_ms: Option<u64>) -> Vec<(u64, Option<Report>, Option<Health>)> {
        self.volumes.survey_members(limit_ms).await
    }

    /// Runs a round of repair on every member that answers. See
    /// [`Volumes::repair_all`](quorate_volumes::Volumes::repair_all).
    pub async fn repair_all(&self) {
        self.volumes.repair_all().await;
    }

    /// Makes every member that answers verify its blocks and repair the damaged ones. See
    /// [`Volumes::scrub_all`](quorate_volumes::Volumes::scrub_all).
    pub async fn scrub_all(&self) {
        self.volumes.scrub_all().await;
    }

    /// Makes sure that the remaining replicas have the blocks of a member that is to be removed. See
    /// [`Volumes::secure_blocks_of`](quorate_volumes::Volumes::secure_blocks_of).
    pub async fn secure_blocks_of(&self, member: u64) -> Result<Removal, Error> {
        Ok(self.volumes.secure_blocks_of(member).await?)
    }

    /// Cancels the removal of a member, which then accepts blocks again. See
    /// [`Volumes::cancel_removal`](quorate_volumes::Volumes::cancel_removal).
    pub fn cancel_removal(&self, removal: Removal) {
        self.volumes.cancel_removal(removal);
    }
}
