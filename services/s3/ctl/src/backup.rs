//! Buckets in backups. The access keys are saved as the internal bucket `.keys`.

mod restore;
mod save;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind as Saved;
use quorate_backup::{ContentVisitor, Group, Kind, Location, Result, Run, Task, sealed};

pub struct BucketBackup;

impl Kind for BucketBackup {
    fn noun(&self) -> &'static str {
        "bucket"
    }

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool {
        matches!(group.kind, Some(Saved::Bucket(_)))
    }

    fn credentials(&self, name: &str) -> Option<&'static str> {
        Some(if self.is_internal(name) { "the access keys" } else { "the policies of buckets" })
    }

    /// A bucket always needs an access key.
    fn is_protected(&self, _: pb::SavedSettings) -> bool {
        true
    }

    fn file_name(&self, group: &pb::SavedGroup) -> String {
        format!("bucket-{}.records", group.name)
    }

    fn save(&self, run: &Run<'_>, group: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>> {
        save::bucket(run, group.name, file).map(Some)
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        restore::bucket(task)
    }

    fn for_each_content(&self, file: &Location, visit: ContentVisitor<'_>) -> Result<()> {
        sealed::for_each_item(file, |item| {
            let part = format!("object {:?}", item.key);
            item.contents.into_iter().try_for_each(|content| visit(&part, content))
        })
    }
}
