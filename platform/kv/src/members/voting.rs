//! Which members vote in the first group.
//!
//! In a large cluster most members are *observers*. To the first group's consensus core an observer is a
//! learner. To everything else it is a full member: it holds replicas, votes in their groups, and serves
//! clients. The roles are a part of the members table, so that one entry changes both, and the table's own
//! checks count the true voters. The first group's leader chooses them.

use alloc::collections::BTreeSet;
use core::fmt;

use quorate_protocol::layout;

use super::Members;

/// From which size on a cluster has only [`Voting::VOTERS`] voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VoterPolicy {
    /// Above [`Voting::MAX_ALL_VOTING`] members.
    #[default]
    Automatic,
    /// Whenever it has more members than that.
    Five,
    /// Never.
    All,
    /// Like `All`, but no operator has chosen it. The cluster was large when it reached level 7, and an
    /// upgrade must not change which failures it survives.
    Inherited,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voting {
    pub policy: VoterPolicy,
    pub observers: BTreeSet<u64>,
}

impl Voting {
    /// The number of voters of a cluster with observers.
    pub const VOTERS: usize = 5;

    /// Up to this number of members, all vote by default.
    pub const MAX_ALL_VOTING: usize = 7;
}

layout!(enum VoterPolicy "voters: unknown policy" { 0 => Automatic, 1 => Five, 2 => All, 3 => Inherited });
layout!(struct Voting { policy, observers });

impl Members {
    pub fn voting(&self) -> &Voting {
        &self.voting
    }

    /// Returns the table with these roles. Returns `None` if an observer is not a full member, or if all full
    /// members would be observers.
    pub fn with_voting(self, voting: Voting) -> Option<Self> {
        let known = self.full_members().filter(|id| voting.observers.contains(id)).count();
        let is_sound = known == voting.observers.len() && (known == 0 || known < self.full_members().count());
        is_sound.then_some(Members { voting, ..self })
    }

    /// Returns the ids of the first group's voters, ascending. The consensus membership may lag behind.
    pub fn quorum_voters(&self) -> impl Iterator<Item = u64> + '_ {
        self.full_members().filter(|id| !self.is_observer(*id))
    }

    /// Returns the ids of the observers, ascending.
    pub fn observers(&self) -> impl Iterator<Item = u64> + '_ {
        self.voting.observers.iter().copied()
    }

    pub fn has_observers(&self) -> bool {
        !self.voting.observers.is_empty()
    }

    pub fn is_observer(&self, id: u64) -> bool {
        self.voting.observers.contains(&id)
    }

    /// Returns true if the member votes in the first group.
    pub fn is_voter(&self, id: u64) -> bool {
        self.get(id).is_some_and(|member| !member.is_learner) && !self.is_observer(id)
    }

    /// Returns the number of full members, including those that are promoted once they have caught up.
    pub fn intended_size(&self) -> usize {
        self.iter().filter(|member| !member.is_learner || member.is_returning).count()
    }

    /// Makes a member a voter without any check, so that it can continue a cluster that has lost its quorum.
    pub fn force_voter(&mut self, id: u64) {
        if let Ok(at) = self.place(id) {
            self.list[at].is_learner = false;
            self.list[at].is_returning = false;
            self.voting.observers.remove(&id);
        }
    }

    /// Gives a new full member its role. Under the automatic policy, the leader chooses the first observers,
    /// because the table does not show whether the cluster has a write quorum.
    pub(super) fn admit(&mut self, id: u64) {
        let is_extra =
            self.voting.policy == VoterPolicy::Five && self.quorum_voters().count() > Voting::VOTERS;
        if is_extra || self.has_observers() {
            self.voting.observers.insert(id);
        }
    }

    /// Applies [`MemberChange::Voters`](crate::MemberChange::Voters).
    pub(super) fn replace_voters(&mut self, before: &[u64], after: &[u64]) {
        let is_current = self.quorum_voters().eq(before.iter().copied())
            && self.full_members().filter(|id| after.contains(id)).eq(after.iter().copied());
        let is_allowed = self.voting.policy != VoterPolicy::All || before.iter().all(|id| after.contains(id));
        if is_current && is_allowed && !after.is_empty() {
            self.voting.observers = self.full_members().filter(|id| !after.contains(id)).collect();
            if self.voting.policy == VoterPolicy::Inherited {
                self.voting.policy = VoterPolicy::Automatic;
            }
        }
    }

    pub(crate) fn inherit_voters(&mut self) {
        self.voting.policy = VoterPolicy::Inherited;
    }
}

/// Omits the field of level 7 while it is not in use, because tests compare this output with recordings from
/// earlier levels.
impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Members");
        out.field("list", &self.list).field("removed", &self.removed);
        if self.voting != Voting::default() {
            out.field("voting", &self.voting);
        }
        out.finish()
    }
}
