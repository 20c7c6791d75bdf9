//! How far the moves are, according to a survey.
//!
//! A move copies its group or volume once for each joining member. The size of a copy is that of the largest
//! replica, so it changes with the data. Members report sizes from cluster level 7 on; below, all are 0.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::{DirectoryEntry, GroupKind};

use super::assessment::Survey;
use crate::GroupId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveProgress {
    pub kind: GroupKind,
    /// The name of the group or volume, without its kind's prefix.
    pub name: String,
    pub leaving: Vec<u64>,
    pub joining: Vec<u64>,
    pub done_bytes: u64,
    pub total_bytes: u64,
}

impl Survey {
    /// Returns the moves that have begun and not settled.
    pub fn moves(&self) -> Vec<MoveProgress> {
        let mut moves = Vec::new();
        for kind in GroupKind::ALL {
            for (name, entry) in self.directory.of_kind(kind).filter(|(_, entry)| !entry.is_settled()) {
                let bytes = self.copy_bytes(entry);
                let copied = entry.joining.iter().map(|member| self.copied_bytes(kind, entry, *member));
                moves.push(MoveProgress {
                    kind,
                    name: name.into(),
                    leaving: entry.leaving.clone(),
                    joining: entry.joining.clone(),
                    done_bytes: copied.fold(0, u64::saturating_add),
                    total_bytes: bytes.saturating_mul(entry.joining.len() as u64),
                });
            }
        }
        moves
    }

    /// Returns the bytes that must still be copied before a drained member is empty, including the moves that
    /// have not begun. It is 0 for other members.
    pub fn bytes_to_drain(&self, member: u64) -> u64 {
        if !self.directory.is_drained(member) {
            return 0;
        }
        let held = self.directory.iter().filter(|(_, entry)| entry.is_held_by(member));
        let left = held.map(|(name, entry)| {
            let bytes = self.copy_bytes(entry);
            let copied = entry.joining.iter().map(|to| self.copied_bytes(GroupKind::of(name), entry, *to));
            if entry.replicas.contains(&member) { bytes } else { bytes - copied.min().unwrap_or(bytes) }
        });
        left.fold(0, u64::saturating_add)
    }

    fn stored_bytes(&self, id: GroupId, member: u64) -> u64 {
        self.report(member).and_then(|report| report.usage.bytes.get(&id)).copied().unwrap_or(0)
    }

    fn copy_bytes(&self, entry: &DirectoryEntry) -> u64 {
        let holders = entry.replicas.iter().chain(&entry.leaving);
        holders.map(|member| self.stored_bytes(entry.id, *member)).max().unwrap_or(0)
    }

    /// Returns how much of its copy a joining member has.
    fn copied_bytes(&self, kind: GroupKind, entry: &DirectoryEntry, member: u64) -> u64 {
        if !kind.has_consensus() {
            return self.stored_bytes(entry.id, member);
        }
        let senders = entry.replicas.iter().chain(&entry.leaving).filter_map(|it| self.report(*it));
        let sent = senders.filter_map(|it| it.snapshot_permille.get(&(entry.id, member))).copied().max();
        let has_state = self.report(member).is_some_and(|report| report.replicas.contains_key(&entry.id));
        let permille = sent.unwrap_or(if has_state { 1000 } else { 0 }).min(1000);
        self.copy_bytes(entry).saturating_mul(u64::from(permille)) / 1000
    }
}
