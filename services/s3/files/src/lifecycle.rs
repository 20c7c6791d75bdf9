//! Decides when versions and uploads expire. These are S3's lifecycle rules, without transitions between
//! storage classes. A day is 24 hours.
//!
//! Replicas evaluate these rules when they apply a command, and all replicas must reach the same result. So
//! the logic may change only with a new cluster level.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::object::Summary;

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The number of days after which a multipart upload is aborted, unless a lifecycle rule applies to it.
const DEFAULT_UPLOAD_DAYS: u32 = 7;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    pub id: String,
    pub is_enabled: bool,
    /// This field and the next three select the objects that the rule applies to. All must match.
    pub prefix: String,
    pub tags: Vec<(String, String)>,
    pub larger_than: Option<u64>,
    pub smaller_than: Option<u64>,
    /// The latest version is deleted when it is this many days old.
    pub days: Option<u32>,
    /// The Unix time at which the latest version is deleted, as an alternative to `days`.
    pub date_ms: Option<u64>,
    /// A delete marker is removed once it is the only version of its object.
    pub removes_delete_markers: bool,
    /// A noncurrent version is removed this many days after the next newer version was written.
    pub noncurrent_days: Option<u32>,
    /// This many of the newest noncurrent versions are kept regardless of their age.
    pub keeps_noncurrent: u32,
    pub upload_days: Option<u32>,
}

/// The position of a version among the versions of its key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rank {
    Latest { is_only: bool },
    Noncurrent { since_ms: u64, newer_noncurrent: u32 },
}

fn is_older(days: Option<u32>, since_ms: u64, now_ms: u64) -> bool {
    days.is_some_and(|days| now_ms.saturating_sub(since_ms) >= u64::from(days) * DAY_MS)
}

impl Rule {
    /// Returns true if the object version has expired under this lifecycle rule. The caller must check that
    /// the version has the rule's tags.
    pub(crate) fn is_due(&self, key: &str, version: &Summary, rank: Rank, now_ms: u64) -> bool {
        let applies = self.is_enabled
            && key.starts_with(&self.prefix)
            && self.larger_than.is_none_or(|bytes| version.size > bytes)
            && self.smaller_than.is_none_or(|bytes| version.size < bytes);
        let is_old = is_older(self.days, version.modified_ms, now_ms)
            || self.date_ms.is_some_and(|date| now_ms >= date);
        applies
            && match rank {
                Rank::Latest { is_only } if version.is_delete_marker => {
                    is_only && (is_old || self.removes_delete_markers)
                }
                Rank::Latest { .. } => is_old,
                Rank::Noncurrent { since_ms, newer_noncurrent } => {
                    newer_noncurrent >= self.keeps_noncurrent
                        && is_older(self.noncurrent_days, since_ms, now_ms)
                }
            }
    }

    pub(crate) fn is_for_tags(&self, tags: &[(String, String)]) -> bool {
        self.tags.iter().all(|tag| tags.contains(tag))
    }

    pub(crate) fn is_for_versions(&self) -> bool {
        let has_age = self.days.is_some() || self.date_ms.is_some() || self.noncurrent_days.is_some();
        self.is_enabled && (has_age || self.removes_delete_markers)
    }
}

pub(crate) fn is_upload_due(rules: &[Rule], key: &str, began_ms: u64, now_ms: u64) -> bool {
    let own = rules.iter().filter(|rule| rule.is_enabled && key.starts_with(&rule.prefix));
    is_older(own.filter_map(|rule| rule.upload_days).min().or(Some(DEFAULT_UPLOAD_DAYS)), began_ms, now_ms)
}

layout!(struct Rule {
    id, prefix, tags, larger_than, smaller_than, days, date_ms, noncurrent_days, keeps_noncurrent, upload_days;
    flags is_enabled, removes_delete_markers
});

#[cfg(test)]
mod tests {
    use super::*;

    const LATEST: Rank = Rank::Latest { is_only: false };

    /// Returns the first day on which `rule` expires a version of 10 bytes that was written on day 0.
    fn day(rule: Rule, rank: Rank, is_delete_marker: bool) -> Option<u64> {
        let version = Summary {
            sequence: 1,
            size: 10,
            modified_ms: 0,
            etag: String::new(),
            is_null: false,
            is_delete_marker,
        };
        (0..20).find(|day| rule.is_due("a/b", &version, rank, day * DAY_MS))
    }

    fn enabled() -> Rule {
        Rule { is_enabled: true, ..Rule::default() }
    }

    #[test]
    fn an_object_expires_only_if_every_filter_holds() {
        let aged = || Rule { days: Some(3), ..enabled() };
        let filtered = Rule { prefix: "a/".into(), larger_than: Some(9), smaller_than: Some(11), ..aged() };
        assert_eq!(day(filtered, LATEST, false), Some(3));
        assert_eq!(day(Rule { date_ms: Some(2 * DAY_MS), ..enabled() }, LATEST, false), Some(2));
        for rule in [
            Rule { is_enabled: false, ..aged() },
            Rule { prefix: "b".into(), ..aged() },
            Rule { larger_than: Some(10), ..aged() },
            Rule { smaller_than: Some(10), ..aged() },
            Rule { noncurrent_days: Some(1), removes_delete_markers: true, ..enabled() },
        ] {
            assert_eq!(day(rule.clone(), Rank::Latest { is_only: true }, false), None, "{rule:?}");
        }
    }

    #[test]
    fn an_older_version_counts_from_its_successor() {
        let rule = || Rule { days: Some(1), noncurrent_days: Some(2), keeps_noncurrent: 1, ..enabled() };
        let rank = |newer_noncurrent| Rank::Noncurrent { since_ms: 5 * DAY_MS, newer_noncurrent };
        assert_eq!([0, 1].map(|newer| day(rule(), rank(newer), false)), [None, Some(7)]);
    }

    #[test]
    fn a_delete_marker_stays_while_it_hides_a_version() {
        let rule = || Rule { days: Some(1), removes_delete_markers: true, ..enabled() };
        assert_eq!([false, true].map(|is_only| day(rule(), Rank::Latest { is_only }, true)), [None, Some(0)]);
    }

    #[test]
    fn an_upload_ends_after_a_week_unless_a_rule_is_for_it() {
        let rules = [Rule { prefix: "a/".into(), upload_days: Some(9), ..enabled() }];
        let day = |key| (0..20).find(|day| is_upload_due(&rules, key, 0, day * DAY_MS));
        assert_eq!([day("a/b"), day("b")], [Some(9), Some(7)]);
    }
}
