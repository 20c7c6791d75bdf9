//! `quorate files`: the administration of the object store. Objects are read and written with clients of S3.

use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::json;

use super::Context;
use super::output::size;

mod buckets;
mod keys;
pub(super) mod lost;
mod master_keys;
mod status;
mod upkeep;

pub use master_keys::add_master_key;
pub(super) use master_keys::warn_of_missing_master_keys;
pub(super) use status::total;

/// Administer the object store: access keys, buckets, repairs
#[derive(Debug, Clone, clap::Args)]
pub struct Files {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Create, list and delete the access keys of S3 clients
    #[command(subcommand)]
    Key(keys::Action),
    /// Create, list, change and delete buckets
    #[command(subcommand)]
    Bucket(buckets::Action),
    /// Generate, inspect and rotate the master keys of encrypted objects
    #[command(subcommand)]
    MasterKey(master_keys::Action),
    /// Show what each member stores, what is being repaired or moved, and the buckets
    Status,
    /// Verify all blocks of object data on all members, repair damaged or missing blocks, and wait until done
    Scrub,
    /// List the objects and the records of topics whose data is on no running member
    Lost {
        /// List only the lost objects of this bucket
        bucket: Option<String>,
    },
    /// Free the space of deleted objects and records now, and wait until that is done
    ///
    /// Freeing the space takes two sweeps after an object is deleted. Uploads and downloads that are in
    /// progress during both sweeps may fail, and must then be repeated.
    Sweep,
    /// Atomically rename an object, or a folder with all its contents
    Rename {
        bucket: String,
        /// Key of the object, or name of the folder ending in /
        from: String,
        /// The new name; for a folder, it must end in /
        to: String,
        /// Overwrite existing objects that have the new names; without this flag, TO must not exist
        #[arg(long)]
        replace: bool,
    },
}

impl Files {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self.action {
            Action::Key(action) => action.run(context).await,
            Action::Bucket(action) => action.run(context).await,
            Action::MasterKey(action) => action.run(context).await,
            Action::Status => status::show(context).await,
            Action::Scrub => upkeep::scrub(context).await,
            Action::Lost { bucket } => lost::show(context, bucket).await,
            Action::Sweep => upkeep::sweep(context).await,
            Action::Rename { bucket, from, to, replace } => {
                let request = pb::FilesRenameRequest { bucket, from, to, replace };
                let renamed = context.client.write(&request).await?.renamed;
                let text = format!("{} renamed\n", counted(renamed.into(), "object"));
                context.output.show(&json!({ "renamed": renamed }), text)
            }
        }
    }
}

/// Formats a count with its noun: `1 block`, `2 blocks`.
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub(super) fn bytes(count: u64) -> String {
    size(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Formats milliseconds since 1970 as a date in UTC, such as `2025-12-31`. Returns `-` for 0, which means
/// unknown.
pub(super) fn date(ms: u64) -> String {
    // The Gregorian calendar repeats after 400 years.
    const CYCLE_DAYS: u64 = 146_097;
    if ms == 0 {
        return "-".into();
    }
    let days = Duration::from_millis(ms).as_secs() / (24 * 3600);
    let (mut year, mut month, mut day) = (1970 + days / CYCLE_DAYS * 400, 1, days % CYCLE_DAYS);
    loop {
        let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        let length = match month {
            2 => 28 + u64::from(is_leap),
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        if day < length {
            return format!("{year}-{month:02}-{:02}", day + 1);
        }
        (year, month, day) = (year + month / 12, month % 12 + 1, day - length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_know_leap_years() {
        let dates = [0, 1, 951_782_400, 1_767_225_599, 1_767_225_600, 4_107_542_400].map(|s| date(s * 1000));
        assert_eq!(dates, ["-", "1970-01-01", "2000-02-29", "2025-12-31", "2026-01-01", "2100-03-01"]);
        assert_eq!(date(u64::MAX), "584556019-04-03");
    }
}
