//! The kinds that backups have, and `quorate restore` with their flags. [`quorate_backup`] does the work.

use quorate_backup::{Kinds, Result};

use super::Context;
use super::keyspace::backup::KeyspaceBackup;

/// The kinds that add flags to `quorate restore`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct KindFlags {
    #[command(flatten)]
    keyspaces: KeyspaceBackup,
    #[command(flatten)]
    caches: quorate_redis_ctl::CacheBackup,
}

/// Returns the kinds that a backup knows, with their default flags.
pub fn backup_kinds() -> Kinds {
    KindFlags::default().kinds()
}

impl KindFlags {
    /// Returns the table of kinds, which has a row for each service.
    pub(super) fn kinds(self) -> Kinds {
        let topics = quorate_kafka_ctl::TopicBackup::default();
        vec![
            Box::new(self.keyspaces),
            Box::new(quorate_s3_ctl::BucketBackup),
            Box::new(topics.clone()),
            Box::new(quorate_kafka_ctl::GroupBackup(topics)),
            Box::new(self.caches),
            Box::new(quorate_amqp_ctl::VirtualHostBackup),
        ]
    }
}

/// Restore a backup made by `quorate backup` into a new, running cluster, or restore single keyspaces,
/// buckets, topics, caches and virtual hosts
///
/// Nothing is overwritten: a keyspace, bucket, cache or virtual host that already has other content, and a
/// topic that exists, are skipped and reported. If the restore is interrupted, run the same command again to
/// continue.
#[derive(Debug, Clone, clap::Args)]
pub struct Restore {
    #[command(flatten)]
    common: quorate_backup::Restore,
    #[command(flatten)]
    flags: KindFlags,
}

impl Restore {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        self.common.run(context, self.flags.kinds()).await?;
        quorate_s3_ctl::warn_of_missing_master_keys(context).await;
        Ok(())
    }
}
