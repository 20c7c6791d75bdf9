//! The members that have missed a deletion, or the withdrawal of a right.
//!
//! Each member routes and admits requests by its own copy of the first group's state, so that other groups go
//! on while that one has no majority. A member that has not confirmed such a change is therefore recorded as
//! *outdated*. The others exchange nothing but the first group's messages with it, until it has caught up. So
//! it can serve only the groups of which the outdated members are a quorum by themselves.

use alloc::collections::BTreeMap;

use crate::{Directory, DirectoryEntry};

impl Directory {
    /// Returns the outdated members, each with the index of the first group's log that it must reach.
    pub fn outdated(&self) -> &BTreeMap<u64, u64> {
        &self.outdated
    }

    /// Replaces the record, when a stored directory is loaded.
    pub fn set_outdated(&mut self, outdated: BTreeMap<u64, u64>) {
        self.outdated = outdated;
    }

    pub(crate) fn mark_outdated(&mut self, members: &[u64], index: u64) {
        for member in members {
            let needed = self.outdated.entry(*member).or_default();
            *needed = index.max(*needed);
        }
    }

    /// Has no effect if the member has missed a later change meanwhile.
    pub(crate) fn mark_up_to_date(&mut self, member: u64, index: u64) {
        self.outdated.retain(|other, needed| *other != member || *needed > index);
    }
}

impl DirectoryEntry {
    /// Returns true if these members may be able to commit without any other. During a move, that is judged
    /// for each membership that the group may have.
    pub fn may_commit_among(&self, members: &[u64]) -> bool {
        let sources = self.sources().collect();
        [&self.replicas, &sources].into_iter().chain(&self.earlier).any(|voters| {
            let present = voters.iter().filter(|voter| members.contains(voter)).count();
            present > voters.len() / 2 || (1..=present).contains(&(self.write_quorum as usize))
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{DirectoryChange, GroupSettings};

    #[test]
    fn a_member_stays_outdated_until_it_has_reached_the_last_change_that_it_has_missed() {
        let mut directory = Directory::default();
        directory.mark_outdated(&[2, 3], 20);
        directory.mark_outdated(&[2], 30);
        directory.mark_outdated(&[2], 10);
        directory.mark_up_to_date(2, 20);
        directory.mark_up_to_date(3, 20);
        assert_eq!(*directory.outdated(), [(2, 30)].into());
        directory.remove_member(2);
        assert!(directory.outdated().is_empty());
    }

    #[test]
    fn members_may_commit_if_they_are_a_quorum_of_the_old_or_the_new_replicas() {
        let mut directory = Directory::default();
        let settings = GroupSettings::default();
        let create =
            DirectoryChange::Create { name: "k".into(), settings, write_quorum: 0, replicas: vec![1, 2, 3] };
        directory.change(&create, &[1, 2, 3, 4, 5]).expect("a valid change");
        let mut entry = directory.get("k").expect("a keyspace").clone();
        let among =
            |entry: &DirectoryEntry| [[1, 2], [1, 4], [4, 5]].map(|members| entry.may_commit_among(&members));
        assert_eq!(among(&entry), [true, false, false]);
        assert_eq!(among(&DirectoryEntry { write_quorum: 1, ..entry.clone() }), [true, true, false]);
        entry.place(vec![3, 4, 5]);
        assert_eq!(among(&entry), [true, false, true]);
    }
}
