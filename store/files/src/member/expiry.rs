//! Applies a bucket's lifecycle rules. Each deletion names the version that was examined, so none hits what was written since.

use alloc::string::String;
use alloc::vec::Vec;

use super::buckets::Bucket;
use crate::command::{Command, Condition, Delete};
use crate::error::Error;
use crate::lifecycle::{Rank, Rule, is_upload_due};
use crate::limits::{MAX_OPERATIONS, MAX_PAGE};
use crate::object::Summary;
use crate::query::{List, Page};

impl List {
    fn all() -> List {
        List { limit: MAX_PAGE, ..List::default() }
    }

    fn after<T>(page: &Page<T>) -> Option<List> {
        let (after, after_version) = page.next.clone()?;
        Some(List { after, after_version, revision: page.revision, ..List::all() })
    }
}

impl Bucket {
    pub(super) async fn expire(&mut self) -> Result<(), Error> {
        let (rules, now_ms) = (self.lifecycle().await?, self.files.wall_ms());
        let mut next = Some(List::all());
        while let Some(list) = next {
            let page = self.uploads(list).await?;
            next = List::after(&page);
            for (key, upload) in page.entries {
                if is_upload_due(&rules, &key, upload.began_ms, now_ms) {
                    match self.execute(Command::Abort { key, upload: upload.id }).await {
                        Ok(_) | Err(Error::NoSuchUpload) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        if rules.iter().any(Rule::is_for_versions) {
            self.expire_versions(&rules, now_ms).await
        } else {
            Ok(())
        }
    }

    async fn expire_versions(&mut self, rules: &[Rule], now_ms: u64) -> Result<(), Error> {
        // The version before in the listing: when it was written, and how many of its key were noncurrent up to it.
        let mut newer: Option<(String, u64, u32)> = None;
        let mut next = Some(List::all());
        while let Some(list) = next {
            let page = self.versions(list).await?;
            next = List::after(&page);
            let mut due = Vec::with_capacity(MAX_OPERATIONS);
            for (at, (key, entry)) in page.entries.iter().enumerate() {
                let (rank, noncurrent) = match newer.take().filter(|(newer, ..)| newer == key) {
                    Some((_, since_ms, count)) => {
                        (Rank::Noncurrent { since_ms, newer_noncurrent: count }, count + 1)
                    }
                    None => {
                        let following = page.entries.get(at + 1);
                        let is_only = following.map_or(next.is_none(), |(following, _)| following != key);
                        (Rank::Latest { is_only }, 0)
                    }
                };
                newer = Some((key.clone(), entry.summary.modified_ms, noncurrent));
                due.extend(self.deletion(rules, key, &entry.summary, rank, now_ms).await?);
            }
            if !due.is_empty() {
                self.execute(Command::DeleteEach(due)).await?;
            }
        }
        Ok(())
    }

    async fn deletion(
        &mut self,
        rules: &[Rule],
        key: &str,
        version: &Summary,
        rank: Rank,
        now_ms: u64,
    ) -> Result<Option<Delete>, Error> {
        let due: Vec<&Rule> = rules.iter().filter(|rule| rule.is_due(key, version, rank, now_ms)).collect();
        let tags = match !due.is_empty() && due.iter().all(|rule| !rule.tags.is_empty()) {
            true => match self.object(key, Some(version.version())).await {
                Ok(object) => object.attributes.tags,
                Err(Error::NoSuchVersion) => return Ok(None),
                Err(error) => return Err(error),
            },
            false => Vec::new(),
        };
        let is_object = matches!(rank, Rank::Latest { .. }) && !version.is_delete_marker;
        Ok(due.iter().any(|rule| rule.tags.iter().all(|tag| tags.contains(tag))).then(|| Delete {
            key: key.into(),
            version: (!is_object).then(|| version.version()),
            condition: Condition::Sequence(version.sequence),
        }))
    }
}
