//! Finds the versions and uploads that have expired under a bucket's lifecycle rules, and
//! proposes their deletion.
//!
//! Two checks precede every deletion. This module checks that a majority of the members' clocks has reached
//! the expiry time. The bucket checks, when it applies the command, that the version or upload is still due.
//! Both need cluster level 6, so nothing expires below that level.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::levels;
use quorate_volumes::Severity;

use super::buckets::Bucket;
use crate::command::{Candidate, Command};
use crate::error::Error;
use crate::lifecycle::{DAY_MS, Rank, Rule, is_upload_due};
use crate::limits::MAX_PAGE;
use crate::object::{Summary, VersionId};
use crate::query::{Entry, List};

/// The cluster level that the expiry commands need.
const LEVEL: u32 = levels::OBJECT_EXPIRY;

/// Returns the query for the page of a listing that begins after this key and version. Each page is read at
/// the current revision: changes between pages are harmless, because the expiry commands check their
/// candidates again.
fn page_after((after, after_version): (String, Option<VersionId>)) -> List {
    List { after, after_version, limit: MAX_PAGE, ..List::default() }
}

/// The next newer version of the object that is being examined. A listing has each key's versions from newest
/// to oldest, so a version's successor is already known. The successor's `modified_ms` is the time at which
/// the examined version became noncurrent. Noncurrent versions that are about to expire do not count as
/// successors, unless a lock may keep them.
struct Successor {
    key: String,
    sequence: u64,
    modified_ms: u64,
    /// The number of noncurrent versions of `key` that do not expire, counted from the newest up to
    /// and including the successor.
    noncurrent: u32,
}

impl Bucket {
    pub(super) async fn expire(&mut self) -> Result<(), Error> {
        let rules = self.lifecycle().await?;
        let has_uploads = !self.uploads(List { limit: 1, ..List::default() }).await?.entries.is_empty();
        let has_rules_for_versions = rules.iter().any(Rule::is_for_versions);
        if !has_uploads && !has_rules_for_versions {
            return Ok(());
        }
        if self.store.host().level() < LEVEL {
            let message = format_args!(
                "nothing expires in {} before the cluster is at level {LEVEL}: see `quorate upgrade`",
                self.name
            );
            self.store.host().log(Severity::Warning, message);
            return Ok(());
        }
        // As in S3, things expire at the first midnight UTC after they have become due.
        let now_ms = self.reached_ms().await? / DAY_MS * DAY_MS;
        if has_uploads {
            self.expire_uploads(&rules, now_ms).await?;
        }
        if has_rules_for_versions {
            self.expire_versions(&rules, now_ms).await?;
        }
        Ok(())
    }

    async fn expire_uploads(&mut self, rules: &[Rule], now_ms: u64) -> Result<(), Error> {
        let mut next = Some(Default::default());
        while let Some(place) = next {
            let page = self.uploads(page_after(place)).await?;
            next = page.next;
            for (key, upload) in page.entries {
                if is_upload_due(rules, &key, upload.began_ms, now_ms) {
                    self.execute(Command::ExpireUpload { key, upload: upload.id, now_ms }).await?;
                }
            }
        }
        Ok(())
    }

    async fn expire_versions(&mut self, rules: &[Rule], now_ms: u64) -> Result<(), Error> {
        let has_lock = self.lock().await?.is_some();
        let (mut next, mut successor) = (Some(Default::default()), None::<Successor>);
        while let Some(place) = next {
            let page = self.versions(page_after(place)).await?;
            // Start the next page after the last entry's sequence number, not after its version id. The id
            // may be `null`, which no longer identifies a position once that version has been deleted.
            let last = page.entries.last().filter(|_| page.next.is_some());
            next = last.map(|(key, entry)| (key.clone(), Some(VersionId::Number(entry.summary.sequence))));
            let mut candidates = Vec::new();
            for (at, (key, Entry { summary, .. })) in page.entries.iter().enumerate() {
                let newer = successor.as_ref().filter(|newer| newer.key == *key);
                let rank = match newer {
                    Some(newer) => {
                        Rank::Noncurrent { since_ms: newer.modified_ms, newer_noncurrent: newer.noncurrent }
                    }
                    // At the end of a page it is unknown whether older versions follow, so assume that there
                    // are none. The bucket checks this assumption when it applies the command.
                    None => Rank::Latest { is_only: page.entries.get(at + 1).is_none_or(|it| it.0 != *key) },
                };
                let is_due = self.is_due(rules, key, summary, rank, now_ms).await?;
                let (sequence, modified_ms) = (summary.sequence, summary.modified_ms);
                if is_due {
                    let successor = newer.map(|newer| newer.sequence);
                    candidates.push(Candidate { key: key.clone(), sequence, successor });
                }
                if !is_due || has_lock || newer.is_none() {
                    let noncurrent = newer.map_or(0, |newer| newer.noncurrent.saturating_add(1));
                    successor = Some(Successor { key: key.clone(), sequence, modified_ms, noncurrent });
                }
            }
            if !candidates.is_empty() {
                self.execute(Command::ExpireVersions { candidates, now_ms }).await?;
            }
        }
        Ok(())
    }

    /// Returns true if an object version is due for expiry. Its tags are read only if the result depends on
    /// them.
    async fn is_due(
        &mut self,
        rules: &[Rule],
        key: &str,
        version: &Summary,
        rank: Rank,
        now_ms: u64,
    ) -> Result<bool, Error> {
        let due: Vec<&Rule> = rules.iter().filter(|rule| rule.is_due(key, version, rank, now_ms)).collect();
        if due.is_empty() || due.iter().any(|rule| rule.tags.is_empty()) {
            return Ok(!due.is_empty());
        }
        match self.object(key, Some(version.version())).await {
            Ok(object) => Ok(due.iter().any(|rule| rule.is_for_tags(&object.attributes.tags))),
            Err(Error::NoSuchVersion) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
