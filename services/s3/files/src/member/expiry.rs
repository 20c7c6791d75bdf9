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

/// A bucket with this many pages of versions is scanned once a day, and not at every interval.
const LARGE_PAGES: u32 = 1000;

/// A key, and a version of it.
type Place = (String, Option<VersionId>);

/// Returns the query for the page of a listing that begins after this key and version. Each page is read at
/// the current revision: changes between pages are harmless, because the expiry commands check their
/// candidates again.
fn page_after((after, after_version): Place) -> List {
    List { after, after_version, limit: MAX_PAGE, ..List::default() }
}

/// The next newer version of the object that is being examined. A listing has each key's versions from newest
/// to oldest, so a version's successor is already known. The successor's `modified_ms` is the time at which
/// the examined version became noncurrent. Noncurrent versions that are about to expire do not count as
/// successors, unless a lock may keep them.
#[derive(Clone)]
struct Successor {
    key: String,
    sequence: u64,
    modified_ms: u64,
    /// The number of noncurrent versions of `key` that do not expire, counted from the newest up to
    /// and including the successor.
    noncurrent: u32,
}

/// The progress of a scan of all versions. A leader keeps it between two intervals.
#[derive(Default)]
pub(super) struct Scan {
    rules: Vec<Rule>,
    /// The midnight for which the scan deletes what is due.
    now_ms: u64,
    /// The place after which the next page begins; `None` at the end.
    next: Option<Place>,
    successor: Option<Successor>,
    pages: u32,
}

impl Scan {
    /// Starts again at the first version. But under the same rules, the scan of a large bucket resumes after
    /// a failure, and is not repeated before the next midnight.
    fn begin(&mut self, rules: &[Rule], now_ms: u64) {
        let is_kept = self.pages >= LARGE_PAGES
            && self.rules == rules
            && (self.next.is_some() || self.now_ms == now_ms);
        if !is_kept {
            *self = Scan { rules: rules.into(), now_ms, next: Some(Place::default()), ..Scan::default() };
        }
    }
}

impl Bucket {
    pub(super) async fn expire(&mut self, scan: &mut Scan) -> Result<(), Error> {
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
            scan.begin(&rules, now_ms);
            self.expire_versions(scan).await?;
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

    async fn expire_versions(&mut self, scan: &mut Scan) -> Result<(), Error> {
        let (has_lock, now_ms) = (self.lock().await?.is_some(), scan.now_ms);
        while let Some(place) = scan.next.clone() {
            let mut successor = scan.successor.clone();
            let page = self.versions(page_after(place)).await?;
            // Start the next page after the last entry's sequence number, not after its version id. The id
            // may be `null`, which no longer identifies a position once that version has been deleted.
            let last = page.entries.last().filter(|_| page.next.is_some());
            let next =
                last.map(|(key, entry)| (key.clone(), Some(VersionId::Number(entry.summary.sequence))));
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
                let is_due = self.is_due(&scan.rules, key, summary, rank, now_ms).await?;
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
            (scan.next, scan.successor, scan.pages) = (next, successor, scan.pages.saturating_add(1));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scan_of_a_large_bucket_resumes_and_runs_once_a_day() {
        let (rules, middle) = ([Rule::default()], Some((String::from("m"), None)));
        let next = |pages, next: &Option<Place>, rules_now: &[Rule], now_ms| {
            let mut scan = Scan { rules: rules.to_vec(), next: next.clone(), pages, ..Scan::default() };
            scan.begin(rules_now, now_ms);
            scan.next
        };
        let first = Some(Place::default());
        assert_eq!(next(LARGE_PAGES, &middle, &rules, DAY_MS), middle);
        assert_eq!(next(LARGE_PAGES, &None, &rules, 0), None);
        assert_eq!(next(LARGE_PAGES, &None, &rules, DAY_MS), first);
        assert_eq!(next(LARGE_PAGES, &middle, &[], 0), first);
        assert_eq!(next(LARGE_PAGES - 1, &None, &rules, 0), first);
    }
}
