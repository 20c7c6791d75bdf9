//! A model of which versions and uploads may expire, and which must. It shares no code with the product's
//! lifecycle rules.
//!
//! If a command removes a version or an upload although no client sent that command, the model counts the
//! removal as an expiry. The version or upload must have been due to expire just before that command. The
//! model judges this by *true time* (the simulator's clock, not a member's) and by the rules that were in
//! force. For a version, it also considers the version's tags and its position among the versions of its key.
//!
//! A run lasts only seconds, so true time is advanced in leaps of 25 hours, on all clocks at once. Rules
//! count in whole days, and the extra hour keeps an object's age from being close to a whole number of days.
//! So the few seconds by which healthy clocks differ do not matter.

use quorate_files::Rule;

use super::records::{Records, Upload, Version};

pub const DAY_MS: u64 = 24 * 3_600_000;

pub const LEAP_MS: u64 = 25 * 3_600_000;

/// How long before its due time an object version or multipart upload may expire. This allows for the skew of
/// healthy clocks.
pub const TOLERANCE_MS: u64 = 60_000;

/// The number of days after which a multipart upload expires if no lifecycle rule applies to it.
const UPLOAD_DAYS: u32 = 7;

/// Returns the earliest write time of these versions of an object. This need not be the time of the oldest
/// version: if a command is delayed, the version that it creates can have an earlier time than its
/// predecessor.
fn earliest(versions: &[Version]) -> u64 {
    versions.iter().map(|version| version.written_ms).min().unwrap_or(u64::MAX)
}

/// Returns the write time of the last (oldest) version in the slice: the true time of the write, or the time
/// in the version's record, whichever is later.
fn latest(versions: &[Version]) -> u64 {
    versions.last().map_or(0, |version| version.written_ms.max(version.summary.modified_ms))
}

/// A bucket's lifecycle rules, evaluated at the true time `now_ms`.
pub struct Lifecycle<'a> {
    pub rules: &'a [Rule],
    pub now_ms: u64,
}

impl<'a> Lifecycle<'a> {
    /// Returns the rules as of the last midnight that all healthy clocks have passed. What has become due
    /// since then need not have expired yet.
    pub fn at_last_midnight(rules: &'a [Rule], now_ms: u64) -> Self {
        let midnight_ms = now_ms.saturating_sub(5 * TOLERANCE_MS) / DAY_MS * DAY_MS;
        Lifecycle { rules, now_ms: midnight_ms.saturating_sub(TOLERANCE_MS) }
    }

    fn has_reached(&self, time_ms: u64) -> bool {
        self.now_ms + TOLERANCE_MS >= time_ms
    }

    fn is_aged(&self, days: Option<u32>, since_ms: u64) -> bool {
        days.is_some_and(|days| self.has_reached(since_ms + u64::from(days) * DAY_MS))
    }

    fn rules_for(&self, key: &str) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(move |rule| rule.is_enabled && key.starts_with(&rule.prefix))
    }

    /// Returns true if `versions[rank]` is due to expire. `versions` are the key's versions, the newest
    /// first.
    ///
    /// The age of the current version counts from its own write. The age of an older version counts from the
    /// write of the next newer version. `since` estimates the time of that write. It is given a prefix of
    /// `versions` that ends with the version that the write created. Pass [`earliest`] for a lower bound, or
    /// [`latest`] for an upper bound.
    fn is_due(&self, key: &str, versions: &[Version], rank: usize, since: fn(&[Version]) -> u64) -> bool {
        let version = &versions[rank];
        let size = version.summary.size;
        let is_selected = |rule: &&Rule| {
            rule.tags.iter().all(|tag| version.tags.contains(tag))
                && rule.larger_than.is_none_or(|bytes| size > bytes)
                && rule.smaller_than.is_none_or(|bytes| size < bytes)
        };
        self.rules_for(key).filter(is_selected).any(|rule| {
            let is_old = self.is_aged(rule.days, since(&versions[..1]))
                || rule.date_ms.is_some_and(|date_ms| self.has_reached(date_ms));
            match rank {
                0 if version.summary.is_delete_marker => {
                    versions.len() == 1 && (is_old || rule.removes_delete_markers)
                }
                0 => is_old,
                _ => {
                    rank > rule.keeps_noncurrent as usize
                        && self.is_aged(rule.noncurrent_days, since(&versions[..rank]))
                }
            }
        })
    }

    fn may_be_locked(&self, version: &Version) -> bool {
        version.is_held || version.retention.is_some_and(|it| self.now_ms < it.until_ms + TOLERANCE_MS)
    }

    fn is_upload_due(&self, upload: &Upload, began_ms: u64) -> bool {
        let days = self.rules_for(&upload.key).filter_map(|rule| rule.upload_days).min();
        self.is_aged(days.or(Some(UPLOAD_DAYS)), began_ms)
    }

    /// Compares a bucket's records before and after a command. Returns the number of object versions and the
    /// number of multipart uploads that expired through the command.
    ///
    /// # Errors
    /// Returns a description of the violation if a version or upload expired before it was due.
    pub fn check(&self, before: &Records, after: &Records) -> Result<(u64, u64), String> {
        let (mut expired, mut aborted) = (0, 0);
        let early = |what: String| format!("at {} ms, under {:?}, {what}", self.now_ms, self.rules);
        for (key, versions) in &before.versions {
            let added =
                after.of(key).first().filter(|new| before.version(key, new.summary.sequence).is_none());
            for (rank, version) in versions.iter().enumerate() {
                let is_gone = after.version(key, version.summary.sequence).is_none();
                // While versioning is suspended, a new delete marker overwrites the key's null version (the
                // one with the id `null`). If that version is not the current one, it disappears without
                // having expired.
                let is_replaced = version.summary.is_null && added.is_some_and(|new| new.summary.is_null);
                let has_expired =
                    if rank == 0 { is_gone || added.is_some() } else { is_gone && !is_replaced };
                if has_expired && !self.is_due(key, versions, rank, earliest) {
                    return Err(early(format!("version {rank} of {key} has expired: {versions:?}")));
                }
                expired += u64::from(has_expired);
            }
        }
        for (_, upload) in before.uploads.iter().filter(|(id, _)| !after.uploads.contains_key(id)) {
            if !self.is_upload_due(upload, upload.began_ms) {
                return Err(early(format!("{upload:?} was aborted")));
            }
            aborted += 1;
        }
        Ok((expired, aborted))
    }

    /// Describes an object version or multipart upload that should have expired, if there is one. It must be
    /// due whether its age counts from the actual time of its write or from the time in its record.
    pub fn overdue(&self, records: &Records) -> Option<String> {
        let version = records.versions.iter().find_map(|(key, versions)| {
            let mut unlocked =
                (0..versions.len()).filter(|rank| *rank == 0 || !self.may_be_locked(&versions[*rank]));
            let rank = unlocked.find(|rank| self.is_due(key, versions, *rank, latest))?;
            Some(format!("version {rank} of {key}, of {versions:?},"))
        });
        let is_due = |upload: &&Upload| self.is_upload_due(upload, upload.began_ms.max(upload.recorded_ms));
        version.or_else(|| records.uploads.values().find(is_due).map(|upload| format!("{upload:?}")))
    }
}
