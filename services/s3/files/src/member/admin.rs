//! Operator commands that report on or act on the members of the cluster. The sweep is implemented here; the
//! others are passed on to the volumes.

use alloc::vec::Vec;

use quorate_volumes::{Health, Removal, Report, Severity};

use super::store::ObjectStore;
use crate::command::Command;
use crate::error::Error;

impl ObjectStore {
    /// Applies the lifecycle rules, and sweeps every bucket now. A blob is not removed until two epochs after
    /// its upload began, so it takes two calls to remove all garbage that exists now. Uploads and downloads
    /// that last across both calls may fail.
    ///
    /// # Errors
    /// A bucket does not answer.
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
            note(&name, bucket.expire().await);
        }
        self.repair_all().await;
        for (name, mut bucket) in self.known_buckets() {
            note(&name, bucket.execute(Command::Sweep).await.map(drop));
        }
        self.repair_all().await;
        self.host().log(Severity::Info, format_args!("the sweep of all buckets ends"));
        result
    }

    /// See [`Volumes::report`](quorate_volumes::Volumes::report).
    pub fn report(&self) -> Report {
        self.volumes.report()
    }

    /// See [`Volumes::health`](quorate_volumes::Volumes::health).
    pub fn health(&self) -> Health {
        self.volumes.health()
    }

    /// See [`Volumes::clock_offset_ms`](quorate_volumes::Volumes::clock_offset_ms).
    pub fn clock_offset_ms(&self) -> Option<i64> {
        self.volumes.clock_offset_ms()
    }

    /// See [`Volumes::reports`](quorate_volumes::Volumes::reports).
    pub async fn reports(&self) -> Vec<(u64, Option<Report>)> {
        self.volumes.reports().await
    }

    /// See [`Volumes::reports_within`](quorate_volumes::Volumes::reports_within).
    pub async fn reports_within(&self, ms: u64) -> Vec<(u64, Option<Report>)> {
        self.volumes.reports_within(ms).await
    }

    /// See [`Volumes::survey_members`](quorate_volumes::Volumes::survey_members).
    pub async fn survey_members(&self, limit_ms: Option<u64>) -> Vec<(u64, Option<Report>, Option<Health>)> {
        self.volumes.survey_members(limit_ms).await
    }

    /// See [`Volumes::repair_all`](quorate_volumes::Volumes::repair_all).
    pub async fn repair_all(&self) {
        self.volumes.repair_all().await;
    }

    /// See [`Volumes::scrub_all`](quorate_volumes::Volumes::scrub_all).
    pub async fn scrub_all(&self) {
        self.volumes.scrub_all().await;
    }

    /// See [`Volumes::secure_blocks_of`](quorate_volumes::Volumes::secure_blocks_of).
    pub async fn secure_blocks_of(&self, member: u64) -> Result<Removal, Error> {
        Ok(self.volumes.secure_blocks_of(member).await?)
    }

    /// See [`Volumes::cancel_removal`](quorate_volumes::Volumes::cancel_removal).
    pub fn cancel_removal(&self, removal: Removal) {
        self.volumes.cancel_removal(removal);
    }
}
