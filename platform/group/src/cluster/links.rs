//! Which of the running members reach each other.
//!
//! A link is broken if either end says so, since a request and its answer need both directions. The links
//! of a member that is down do not count as broken.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::assessment::Survey;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    broken: BTreeSet<[u64; 2]>,
}

impl Links {
    /// Returns each broken link once, with the lower id first.
    pub fn broken(&self) -> impl Iterator<Item = [u64; 2]> {
        self.broken.iter().copied()
    }

    pub fn is_broken(&self, a: u64, b: u64) -> bool {
        self.broken.contains(&[a.min(b), a.max(b)])
    }

    /// Returns a subset of `members` in which all reach each other.
    ///
    /// The largest clique is NP-hard to find. So this drops the member with the most broken links, the last
    /// among equals, until none is broken. A result that is too small only makes a guard more cautious.
    pub fn clique(&self, members: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut members = Vec::from_iter(members);
        if self.broken.is_empty() {
            return members;
        }
        loop {
            let count = |a: &u64| members.iter().filter(|b| self.is_broken(*a, **b)).count();
            let worst = members.iter().map(count).enumerate().max_by_key(|(_, broken)| *broken);
            let Some((at, 1..)) = worst else { return members };
            members.remove(at);
        }
    }
}

impl Survey {
    pub fn links(&self) -> Links {
        let mut broken = BTreeSet::new();
        for (from, report) in self.reports() {
            let running = report.unreached.iter().filter(|to| self.answers.contains_key(to));
            broken.extend(running.map(|&to| [from.min(to), from.max(to)]));
        }
        Links { broken }
    }

    /// Returns true if a member reaches at most half of the voters, itself included. Its survey then proves
    /// no outage and no loss: the members that it misses may be serving without it.
    pub fn is_in_minority(&self, member: u64) -> bool {
        let links = self.links();
        let is_reached = |voter: &u64| self.answers.contains_key(voter) && !links.is_broken(member, *voter);
        2 * self.members.quorum_voters().filter(is_reached).count() <= self.members.quorum_voters().count()
    }

    /// Returns a member through which `asking` can get the report of `missing`.
    pub fn relay_to(&self, missing: u64, asking: u64) -> Option<u64> {
        let mut others = self.reports().filter(|(member, _)| *member != asking);
        others.find(|(_, report)| !report.unreached.contains(&missing)).map(|(member, _)| member)
    }
}
