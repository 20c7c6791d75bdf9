//! Simulated requests that affect which objects expire under lifecycle rules. They change versioning, the
//! rules, tags, and the position of a version among the versions of its key.
//!
//! Such a request can change which objects are current. The client does not add that change to the history
//! that is checked for linearizability. Instead, the checks find and add the change by comparing the bucket's
//! records before and after the command.

use quorate_files::{Bucket, Command, Condition, Delete, Error, List, Rule, Summary, Versioning};
use quorate_protocol::Random;

use super::Request;
use crate::draw::one_of;
use crate::expiry::DAY_MS;
use crate::groups::tag_of_deletes;

fn tags(has_tag: bool) -> Vec<(String, String)> {
    has_tag.then(|| ("class".into(), "scratch".into())).into_iter().collect()
}

fn draw_rule(random: &mut Random, now_ms: u64) -> Rule {
    Rule {
        id: String::new(),
        is_enabled: random.percent(90),
        prefix: one_of(random, &["", "", "", "a/"]).into(),
        tags: tags(random.percent(25)),
        larger_than: random.percent(10).then_some(8),
        smaller_than: random.percent(10).then_some(24),
        days: one_of(random, &[None, None, Some(1), Some(2), Some(90)]),
        date_ms: random.percent(10).then_some(now_ms + DAY_MS / 2),
        removes_delete_markers: random.percent(40),
        noncurrent_days: one_of(random, &[None, Some(1), Some(1), Some(1), Some(2)]),
        keeps_noncurrent: one_of(random, &[0, 0, 0, 1]),
        upload_days: one_of(random, &[None, Some(1), Some(3)]),
    }
}

impl Request {
    /// Creates the bucket, with the settings of the run.
    pub(super) async fn create_bucket(&self) -> Result<(), Error> {
        self.files.create_bucket(self.bucket).await?;
        if !self.sim.settings.store.has_lifecycle {
            return Ok(());
        }
        let mut bucket = self.open().await?;
        if self.sim.settings.store.has_versions {
            bucket.execute(Command::SetVersioning(Versioning::Enabled)).await?;
        }
        if self.sim.settings.store.has_locks {
            self.set_lock(&mut bucket).await?;
        }
        self.set_rules(&mut bucket).await
    }

    pub(super) async fn tend_versions(&self) -> Result<(), Error> {
        let mut bucket = self.open().await?;
        let versioning = match self.below(4) {
            0 | 1 => Versioning::Enabled,
            2 => Versioning::Suspended,
            _ => {
                let versions = bucket.versions(List { limit: 100, ..List::default() }).await?.entries;
                let noncurrent = versions.into_iter().filter(|(_, entry)| !entry.is_latest);
                let noncurrent = noncurrent.map(|(key, entry)| (key, entry.summary)).collect();
                return self.delete_versions(&mut bucket, noncurrent).await;
            }
        };
        match bucket.execute(Command::SetVersioning(versioning)).await {
            Err(Error::LockNeedsVersioning) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Does one of three things: changes the bucket's lifecycle rules, changes the tags of a version, or
    /// removes a version. A removal changes the positions of other versions in the key's list of versions. It
    /// usually hits the latest version, and so makes the previous one current again.
    pub(super) async fn tend_lifecycle(&self) -> Result<(), Error> {
        let mut bucket = self.open().await?;
        if self.below(8) == 0 {
            return self.set_rules(&mut bucket).await;
        }
        let mut versions = bucket.versions(List { limit: 100, ..List::default() }).await?.entries;
        if self.below(3) > 0 {
            versions.retain(|(_, entry)| entry.is_latest);
        }
        let Some((key, entry)) = self.sim.with(|world| world.pick(&versions)) else { return Ok(()) };
        if entry.summary.is_delete_marker || self.below(2) == 0 {
            return self.delete_versions(&mut bucket, vec![(key, entry.summary)]).await;
        }
        let (version, tags) = (Some(entry.summary.version()), tags(self.below(2) == 0));
        match bucket.execute(Command::SetTags { key, version, tags }).await {
            Err(Error::NoSuchVersion) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Draws the tags of a new object.
    pub(super) fn draw_tags(&self) -> Vec<(String, String)> {
        tags(self.sim.settings.store.has_lifecycle && self.below(2) == 0)
    }

    async fn set_rules(&self, bucket: &mut Bucket) -> Result<(), Error> {
        let rules = self.sim.with(|world| {
            let (count, now_ms) = (one_of(&mut world.random, &[0, 1, 1, 1, 2, 2]), world.true_ms());
            (0..count).map(|_| draw_rule(&mut world.random, now_ms)).collect()
        });
        bucket.execute(Command::SetLifecycle(rules)).await.map(drop)
    }

    async fn delete_versions(
        &self,
        bucket: &mut Bucket,
        versions: Vec<(String, Summary)>,
    ) -> Result<(), Error> {
        let delete = |(key, version): (String, Summary)| Delete {
            key,
            version: Some(version.version()),
            condition: Condition::Sequence(version.sequence),
        };
        let deletes = versions.into_iter().map(delete).chain([tag_of_deletes()]);
        bucket.execute(Command::DeleteEach(deletes.collect())).await.map(drop)
    }
}
