//! The latest requests that were denied. Only the leader has them.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

/// An incident that recurs within this time is counted in the same entry.
const GROUPING_MS: u64 = 60_000;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Incident {
    pub reason: &'static str,
    pub context: &'static str,
    pub object: Vec<u8>,
    pub user: Vec<u8>,
}

#[derive(Debug, Default)]
pub(crate) struct Entry {
    pub incident: Incident,
    pub id: u64,
    pub count: u64,
    pub client: String,
    pub created_ms: u64,
    pub updated_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Log {
    /// The newest entry is the first.
    pub entries: VecDeque<Entry>,
    created: u64,
}

impl Log {
    pub fn add(&mut self, incident: Incident, client: String, now_ms: u64) {
        let is_same =
            |old: &Entry| old.incident == incident && now_ms.abs_diff(old.updated_ms) <= GROUPING_MS;
        let earlier = self.entries.iter().position(is_same).and_then(|at| self.entries.remove(at));
        let entry = earlier.unwrap_or_else(|| {
            self.created += 1;
            Entry { incident, id: self.created - 1, created_ms: now_ms, ..Entry::default() }
        });
        self.entries.push_front(Entry { count: entry.count + 1, client, updated_ms: now_ms, ..entry });
    }
}
