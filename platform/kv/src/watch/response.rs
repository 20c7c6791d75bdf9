//! Builds the watch responses that carry events. Each response is built once, and shared by all watchers that
//! receive it.

use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::stream::View;
use super::{Hub, Status, WatchEvent, WatchMessage, WatcherKey, before, size};
use crate::record::Event;
use crate::state::State;
use crate::storage::Storage;

/// The fragments of a response, each with its size in bytes. There are none if there are no events.
pub type Response = Rc<[(Arc<WatchMessage>, usize)]>;

impl Hub {
    pub(super) fn response(&self, revision: i64, events: Vec<WatchEvent>, view: View) -> Response {
        let most = if view.fragment { self.options.fragment_bytes } else { usize::MAX };
        let parts = size::split(events, most);
        let count = parts.len();
        let message = |(at, (events, bytes))| {
            let fragment = at + 1 < count;
            (Arc::new(WatchMessage { revision, fragment, events, ..WatchMessage::default() }), bytes)
        };
        parts.into_iter().enumerate().map(message).collect()
    }

    /// Builds a response for each watcher that has caught up and wants some of `events`, the changes of
    /// `revision`. The result is ordered by watcher.
    pub(super) fn responses<S: Storage>(
        &self,
        revision: i64,
        events: &[Event],
        state: &State<S>,
    ) -> Vec<(WatcherKey, Response)> {
        // For each watched range that has events: its watchers, and the positions of those events in
        // `events`. The map identifies a range by its first watcher.
        let mut ranges = BTreeMap::new();
        for (at, event) in events.iter().enumerate() {
            self.interests.each_range(event.record.key(), &mut |watchers| {
                ranges.entry(watchers.first()).or_insert((watchers, Vec::new())).1.push(at);
            });
        }
        let mut previous = BTreeMap::new();
        let mut build = |positions: &[usize], view: View| {
            let wanted = positions.iter().filter(|&&at| view.wants(&events[at])).map(|&at| {
                let read = || previous.entry(at).or_insert_with(|| before(state, &events[at])).clone();
                (events[at].clone(), view.prev_kv.then(read).flatten())
            });
            self.response(revision, wanted.collect(), view)
        };
        let mut built: BTreeMap<&[usize], BTreeMap<View, Response>> = BTreeMap::new();
        let mut responses = Vec::with_capacity(ranges.values().map(|(watchers, _)| watchers.len()).sum());
        for (watchers, positions) in ranges.values() {
            let by_view = built.entry(positions).or_default();
            for &who in *watchers {
                let Some(watcher) = self.watcher(who) else { continue };
                if watcher.status == Status::Synced && watcher.next <= revision {
                    let response =
                        by_view.entry(watcher.view).or_insert_with(|| build(positions, watcher.view));
                    if !response.is_empty() {
                        responses.push((who, Rc::clone(response)));
                    }
                }
            }
        }
        responses.sort_unstable_by_key(|(who, _)| *who);
        responses
    }
}
