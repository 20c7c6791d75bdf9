//! What stays in memory of each page: its lower bound, and a summary of its entries.
//!
//! A *bound* is a string of bytes that sorts like the pair of a key and a revision. A page has the entries
//! from its own bound up to that of the next page.

use alloc::vec::Vec;

use quorate_protocol::codec::Malformed;
use quorate_protocol::layout;

use super::entry::Entry;
use super::page::Page;
use crate::record::Revision;
use crate::storage::PageVersion;
use crate::tree::{Weigh, Weight};
use crate::versions::LATEST;

/// Lets a count, a scan or a compaction pass a page without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The number of keys whose newest version is in this page, and how many of them are live.
    pub keys: u32,
    pub live: u32,
    /// The first and the last main revision at which an entry was added or replaced.
    pub first_change: i64,
    pub last_change: i64,
    /// The lowest revision at which a compaction removes an entry; [`LATEST`] if none does.
    pub garbage_at: i64,
}

layout!(struct Summary { keys, live, first_change, last_change, garbage_at });

impl Default for Summary {
    fn default() -> Self {
        Summary { keys: 0, live: 0, first_change: LATEST, last_change: 0, garbage_at: LATEST }
    }
}

impl Summary {
    pub fn of(page: &Page<'_>) -> Result<Summary, Malformed> {
        let mut summary = Summary::default();
        page.entries().try_for_each(|entry| entry.map(|entry| summary.add(&entry)))?;
        Ok(summary)
    }

    pub fn add(&mut self, entry: &Entry<'_>) {
        self.keys += u32::from(entry.is_newest());
        self.live += u32::from(entry.head.is_some());
        self.first_change = self.first_change.min(entry.main());
        let last_change = if entry.is_newest() { entry.main() } else { entry.replaced_at };
        self.last_change = self.last_change.max(last_change);
        self.garbage_at = self.garbage_at.min(entry.garbage_at());
    }

    /// Records that a key's `newest` version was replaced at main revision `at`.
    pub fn replace(&mut self, newest: &Entry<'_>, at: i64) {
        self.keys -= 1;
        self.live -= u32::from(newest.head.is_some());
        self.add(&newest.replaced(at));
    }

    /// Returns the number of keys that were live at main revision `at`, if the summary tells it.
    pub fn live_at(&self, at: i64) -> Option<usize> {
        match at {
            _ if at >= self.last_change => Some(self.live as usize),
            _ if at < self.first_change => Some(0),
            _ => None,
        }
    }
}

/// A page in the directory of pages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Listing {
    pub page: PageVersion,
    pub summary: Summary,
}

impl Weigh for Listing {
    fn weight(&self) -> Weight {
        let Summary { live, last_change, garbage_at, .. } = self.summary;
        Weight { live, stale: u32::from(garbage_at != LATEST), settled: last_change }
    }
}

/// Returns the bound of a version. Zeros in the key are escaped, so that a pair of zeros can end it.
pub fn bound(key: &[u8], revision: Revision) -> Vec<u8> {
    let mut bound = Vec::with_capacity(key.len() + 24);
    for (at, part) in key.split(|byte| *byte == 0).enumerate() {
        bound.extend_from_slice(if at > 0 { &[0, 0xff] } else { &[] });
        bound.extend_from_slice(part);
    }
    bound.extend_from_slice(&[0, 0]);
    bound.extend_from_slice(&revision.main.max(0).to_be_bytes());
    bound.extend_from_slice(&revision.sub.to_be_bytes());
    bound
}

/// Returns the lowest bound that is greater than `bound`.
pub fn just_after(bound: &[u8]) -> Vec<u8> {
    [bound, &[0]].concat()
}

/// Returns the bound for a page that begins with `first`, if the page before it ends with a version of the
/// key `previous`.
///
/// Between two keys, all versions that either may ever get stay on their side of the bound. Between two
/// versions of a key, the bound is exactly that of the newer one. Together with the rule that versions are
/// removed oldest first, this means that the page that would hold a key at some revision also holds the
/// version that the key had then.
pub fn separator(previous: &[u8], first: &Entry<'_>) -> Vec<u8> {
    let mut separator = bound(first.key, first.version.revision());
    if previous != first.key {
        let before = bound(previous, Revision::default());
        separator.truncate(1 + before.iter().zip(&separator).take_while(|(one, other)| one == other).count());
    }
    separator
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn version() -> impl Strategy<Value = (Vec<u8>, Revision)> {
        let key = prop::collection::vec(prop::sample::select(&[0, 1, 0xff][..]), 0..4);
        (key, (1..600_i64, 0..3_i64).prop_map(|(main, sub)| Revision { main, sub }))
    }

    proptest! {
        #[test]
        fn bounds_sort_like_versions(one in version(), other in version()) {
            prop_assert_eq!(bound(&one.0, one.1).cmp(&bound(&other.0, other.1)), one.cmp(&other));
        }

        #[test]
        fn no_version_of_either_key_crosses_a_separator(one in version(), other in version()) {
            prop_assume!(one.0 != other.0);
            let (left, right) = (one.clone().min(other.clone()), one.max(other));
            let separator = separator(&left.0, &Entry::newest(&right.0, right.1, None));
            let newest = Revision { main: LATEST, sub: LATEST };
            prop_assert!(bound(&left.0, newest) < separator);
            prop_assert!(separator <= bound(&right.0, Revision::default()));
        }
    }
}
