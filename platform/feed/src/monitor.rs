//! The leader's detection of members that have died with an open feed.
//!
//! Members report outside the log, so idle connections write nothing. The monitor is not replicated, and a
//! new leader counts anew. Ending the feed of a member that lives is safe: it costs that member its
//! connections.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::entry::FeedId;
use crate::feeds::Feeds;

#[derive(Debug)]
pub struct Monitor {
    timeout_ticks: u32,
    silent_ticks: BTreeMap<FeedId, u32>,
}

impl Monitor {
    pub fn new(timeout_ticks: u32) -> Self {
        Monitor { timeout_ticks, silent_ticks: BTreeMap::new() }
    }

    pub fn on_report(&mut self, feed: FeedId) {
        self.silent_ticks.remove(&feed);
    }

    /// Returns the feeds for which the leader must propose [`Entry::End`](crate::Entry::End). If such an
    /// entry is lost, its feed is returned again after another timeout.
    pub fn tick(&mut self, feeds: &Feeds) -> Vec<FeedId> {
        let silent = |feed| (feed, self.silent_ticks.get(&feed).map_or(1, |ticks| ticks + 1));
        self.silent_ticks = feeds.open().map(silent).collect();
        let expired = self.silent_ticks.extract_if(.., |_, ticks| *ticks >= self.timeout_ticks);
        expired.map(|(feed, _)| feed).collect()
    }
}
