//! What a round has found, and whether a command that ends has reached its goal.

use std::collections::{BTreeMap, BTreeSet};

use crate::Failure;

/// The id that a topic has here, and the index of a partition.
pub type Key = (u64, u32);

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub topics: BTreeMap<String, TopicLag>,
    pub groups: BTreeMap<String, GroupLag>,
    pub failures: BTreeSet<Failure>,
    pub warnings: Vec<String>,
    /// The end offsets in the source when the round began.
    pub source_ends: BTreeMap<Key, i64>,
    /// The end offsets of the copies that are known to match their sources.
    pub copied_ends: BTreeMap<Key, i64>,
    /// A consumer group whose positions in the source have changed since the previous round.
    pub moving_group: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct TopicLag {
    pub id: u64,
    pub partitions: u32,
    /// The offsets that are not copied yet; `None` if a partition's are unknown.
    pub lag: Option<u64>,
    /// When the round began, the copy was behind or had an open transaction.
    pub is_unstable: bool,
}

#[derive(Clone, Debug, Default)]
pub struct GroupLag {
    /// The offsets by which the group's positions here are behind those in the source.
    pub lag: u64,
    /// The group consumes here, so some of its positions are not replaced.
    pub is_local: bool,
    /// One of these positions differs from that in the source.
    pub is_kept: bool,
    /// A position is to be lowered in the next round.
    pub is_pending: bool,
}

/// Remembers the source's end offsets that a command waits for.
#[derive(Debug, Default)]
pub struct Goal {
    ends: Option<BTreeMap<Key, i64>>,
    quiet_since_ms: u64,
}

impl Report {
    fn has_copied(&self, ends: &BTreeMap<Key, i64>) -> bool {
        let is_copied = |key: &Key| self.copied_ends.get(key) >= ends.get(key);
        self.failures.is_empty()
            && self.source_ends.keys().all(is_copied)
            && !self.groups.values().any(|it| it.is_pending)
    }
}

impl Goal {
    /// Returns true once the copies have all that the source had in the first round without a failure. That
    /// takes two rounds, because one can miss a group whose coordinator moves.
    pub fn has_caught_up(&mut self, report: &Report) -> bool {
        let has_caught_up = self.ends.as_ref().is_some_and(|ends| report.has_copied(ends));
        if self.ends.is_none() && report.failures.is_empty() {
            self.ends = Some(report.source_ends.clone());
        }
        has_caught_up
    }

    /// Returns why the topics cannot be switched after a round that ran during `round_ms`, if they cannot.
    pub fn obstacle(
        &mut self,
        report: &Report,
        round_ms: std::ops::Range<u64>,
        quiet_ms: u64,
    ) -> Option<String> {
        let before = self.ends.replace(report.source_ends.clone());
        if before.as_ref() != Some(&report.source_ends) || report.moving_group.is_some() {
            self.quiet_since_ms = round_ms.end;
        }
        let before = before.unwrap_or_default();
        let grown =
            report.source_ends.iter().find(|(key, end)| before.get(*key).is_some_and(|it| it != *end));
        if let Some((name, _)) =
            grown.and_then(|(key, _)| report.topics.iter().find(|(_, it)| it.id == key.0))
        {
            Some(format!("producers still write to topic {name} in the source"))
        } else if let Some(name) = &report.moving_group {
            Some(format!("group {name} still consumes in the source"))
        } else if !report.has_copied(&report.source_ends) {
            Some("the copy has not caught up".into())
        } else if round_ms.start < self.quiet_since_ms.saturating_add(quiet_ms) {
            Some("the source has not been quiet for long enough".into())
        } else {
            let (name, _) = report.topics.iter().find(|(_, it)| it.is_unstable)?;
            Some(format!("topic {name} may have an open transaction"))
        }
    }
}
