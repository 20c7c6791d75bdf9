//! `quorate files`: the administration of the object store. Objects are read and written with clients of S3.
#![forbid(unsafe_code)]

use quorate_api::proto::quorate as pb;
use quorate_cli::{Context, LossReport, bytes, counted, date};
use quorate_client::ClientError;
use serde_json::json;

mod backup;
mod buckets;
mod erasure;
mod keys;
pub mod lost;
mod master_keys;
mod status;
mod upkeep;

pub use backup::BucketBackup;
pub use master_keys::add_master_key;
pub use master_keys::warn_of_missing_master_keys;
pub use status::total;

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
    Scrub {
        /// Also decode the stripe of every fragment, and replace the fragments that differ from it
        #[arg(long)]
        deep: bool,
    },
    /// Show or set the erasure code, under which older data takes less space than three copies
    Erasure(erasure::Erasure),
    /// List the objects and the records of topics whose data is on no member
    Lost {
        /// List only the lost objects of this bucket
        bucket: Option<String>,
    },
    /// Free the space of deleted objects and records now, and wait until that is done
    ///
    /// Freeing the space takes two sweeps after an object is deleted. Uploads and downloads that are in
    /// progress during both sweeps may fail, and must then be repeated.
    Sweep {
        /// Then convert all data to the erasure code, or to copies if that is off, whatever its age
        #[arg(long)]
        code: bool,
    },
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
    /// Runs the command. `find_records` finds the lost records of topics, for `quorate files lost`.
    pub async fn run(
        self,
        context: &Context,
        find_records: impl AsyncFnOnce(&Context) -> LossReport,
    ) -> Result<(), ClientError> {
        match self.action {
            Action::Key(action) => action.run(context).await,
            Action::Bucket(action) => action.run(context).await,
            Action::MasterKey(action) => action.run(context).await,
            Action::Status => status::show(context).await,
            Action::Scrub { deep } => upkeep::scrub(context, deep).await,
            Action::Erasure(erasure) => erasure.run(context).await,
            Action::Lost { bucket } => lost::show(context, bucket, find_records).await,
            Action::Sweep { code } => upkeep::sweep(context, code).await,
            Action::Rename { bucket, from, to, replace } => {
                let request = pb::FilesRenameRequest { bucket, from, to, replace };
                let renamed = context.client.write(&request).await?.renamed;
                let text = format!("{} renamed\n", counted(renamed.into(), "object"));
                context.output.show(&json!({ "renamed": renamed }), text)
            }
        }
    }
}
