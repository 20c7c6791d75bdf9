//! Asks each bucket that this member leads to index its null versions (S3's versions with the id `null`) and
//! to count its bytes. The member starts asking as soon as the cluster's level supports these commands.
//! It also opens a bucket whose creation was interrupted.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::{GroupKind, levels};

use super::store::ObjectStore;
use crate::command::{Command, Outcome};
use crate::error::Error;

/// The interval between two checks for buckets that are new, or newly led by this member.
const INTERVAL_MS: u64 = 1_000;

impl ObjectStore {
    pub(super) async fn run_indexing(self) {
        // The buckets that have reported that their index of null versions and their count of bytes are
        // complete.
        let mut indexed = BTreeSet::new();
        loop {
            self.host().sleep(INTERVAL_MS).await;
            if self.host().level() < levels::BUCKET_INDEXES {
                continue;
            }
            let (before, mut due) = (core::mem::take(&mut indexed), Vec::<(String, u32)>::new());
            for (name, group) in self.host().directory().of_kind(GroupKind::Bucket) {
                if before.contains(&group.id) {
                    indexed.insert(group.id);
                } else if self.host().leads(group.id) {
                    due.push((name.into(), group.id));
                }
            }
            for (name, id) in due {
                if self.index(&name).await.is_ok() {
                    indexed.insert(id);
                }
            }
        }
    }

    async fn index(&self, name: &str) -> Result<(), Error> {
        let mut bucket = self.bucket(name).await?;
        while bucket.execute(Command::BuildIndexes).await? == Outcome::Unfinished {}
        if self.replicas.local_info(bucket.id).is_some_and(|info| info.created_ms == 0) {
            bucket.open().await?;
        }
        Ok(())
    }
}
