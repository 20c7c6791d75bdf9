//! The members table in the replicated state.
//!
//! As in etcd, the members are stored alongside the keys and are changed through the log. The table gives the
//! *intended* voters and learners. Quorums are defined by the consensus core's own membership. The leader
//! compares that membership with the table, and changes the membership until the two agree.
//!
//! Source: etcd's `membership.RaftCluster`, its `ValidateConfigurationChange` and `IsReadyTo…` functions, and
//! `docs/etcd/reference.md`, Members. The checks run in the same order as in etcd, because a client sees only
//! the first error. etcd enforces `--strict-reconfig-check` and `--max-learners` before it proposes a change.
//! Here the command carries these settings and is checked when it is applied, so that two changes proposed at
//! once cannot both pass checks against an outdated table. [`MemberChange::Replace`] does not exist in etcd.
//! It assigns a new id to a member that has lost its disk, so that the member starts afresh.
//!
//! Invariants:
//! 1. Members are sorted by id. No id is 0, occurs twice, or is also among the removed ids.
//! 2. A removed id is never used again.
//! 3. Once the table has a voter, it always has at least one.
//! 4. A refused change leaves the table as it was.
//! 5. Every [observer](Voting) is a member of the table, and is not a learner.

mod voting;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::Error;
use crate::command::{MemberChange, Publish};
pub use voting::{VoterPolicy, Voting};

/// A member as recorded in the replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The member's id; never 0.
    pub id: u64,
    /// The member's name; empty until the member has started and published it.
    pub name: String,
    /// The URLs at which peers reach the member.
    pub peer_urls: Vec<String>,
    /// The URLs at which clients reach the member; empty until it has published them.
    pub client_urls: Vec<String>,
    pub is_learner: bool,
    /// True if the member replaces a voter that lost its disk, or has joined with a token. It is promoted
    /// automatically once it has caught up.
    pub is_returning: bool,
}

impl Member {
    /// Returns true if the member has published its client URLs, which is etcd's sign that a member has
    /// started.
    pub fn is_started(&self) -> bool {
        !self.client_urls.is_empty()
    }
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Members {
    list: Vec<Member>,
    removed: BTreeSet<u64>,
    voting: Voting,
}

impl Members {
    /// Creates the table of a cluster's initial members, given in any order. Duplicates and id 0 are ignored.
    pub fn founding(members: impl IntoIterator<Item = Member>) -> Self {
        let mut list: Vec<Member> = members.into_iter().filter(|member| member.id != 0).collect();
        list.sort_by_key(|member| member.id);
        list.dedup_by_key(|member| member.id);
        Members { list, ..Members::default() }
    }

    /// Builds a members table from these members, in ascending order, and these removed ids. Returns `None`
    /// if the ids do not ascend strictly, or if one is 0 or also in `removed`.
    pub fn from_parts(list: Vec<Member>, removed: BTreeSet<u64>) -> Option<Self> {
        let ascending = list.windows(2).all(|pair| pair[0].id < pair[1].id);
        let sound = list.iter().all(|member| member.id != 0 && !removed.contains(&member.id));
        (ascending && sound).then_some(Members { list, removed, voting: Voting::default() })
    }

    /// Returns the members, ordered by id.
    pub fn iter(&self) -> core::slice::Iter<'_, Member> {
        self.list.iter()
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Returns true if there are no members: the state has not been initialised.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn get(&self, id: u64) -> Option<&Member> {
        self.place(id).ok().map(|at| &self.list[at])
    }

    /// Returns a member's name for messages. If it has none or has been removed, returns its id in
    /// hexadecimal.
    pub fn name_of(&self, id: u64) -> String {
        let named = self.get(id).filter(|member| !member.name.is_empty());
        named.map_or_else(|| alloc::format!("{id:x}"), |member| member.name.clone())
    }

    /// Returns true if a member with this id was removed.
    pub fn is_removed(&self, id: u64) -> bool {
        self.removed.contains(&id)
    }

    /// Returns the ids of former members.
    pub fn removed(&self) -> &BTreeSet<u64> {
        &self.removed
    }

    /// The name of [`full_members`](Self::full_members) in release 0.4, in which all of them voted.
    #[doc(hidden)]
    pub fn voters(&self) -> impl Iterator<Item = u64> + '_ {
        self.full_members()
    }

    /// Returns the ids of the members that hold data and serve clients, ascending: the
    /// [voters](Self::quorum_voters) and the [observers](Self::observers).
    pub fn full_members(&self) -> impl Iterator<Item = u64> + '_ {
        self.list.iter().filter(|member| !member.is_learner).map(|member| member.id)
    }

    /// Returns the ids of the learners in this table, ascending. The consensus membership may lag behind.
    pub fn learners(&self) -> impl Iterator<Item = u64> + '_ {
        self.list.iter().filter(|member| member.is_learner).map(|member| member.id)
    }

    fn place(&self, id: u64) -> Result<usize, usize> {
        self.list.binary_search_by_key(&id, |member| member.id)
    }

    /// Returns the position of a member in the sorted list of members.
    fn present(&self, id: u64) -> Result<usize, Error> {
        // etcd distinguishes removed members from unknown ones internally, but clients get the
        // same error for both.
        self.place(id).map_err(|_| Error::MemberNotFound)
    }

    /// Applies a change of the members.
    ///
    /// # Errors
    /// Fails if the change is refused. The table is then unchanged.
    pub fn change(&mut self, change: &MemberChange) -> Result<(), Error> {
        match change {
            MemberChange::Add { id, peer_urls, is_learner, max_learners, strict } => {
                if *strict && !is_learner && !self.may_add_voter() {
                    return Err(Error::NotEnoughStarted);
                }
                let at = self.vacancy(*id)?;
                self.check_urls(peer_urls, *id)?;
                if *is_learner && self.learners().count() as u64 >= u64::from(*max_learners) {
                    return Err(Error::TooManyLearners);
                }
                let (id, peer_urls, is_learner) = (*id, peer_urls.clone(), *is_learner);
                self.list.insert(at, Member { id, peer_urls, is_learner, ..Member::default() });
                if !is_learner {
                    self.admit(id);
                }
            }
            MemberChange::Remove { id, strict } => {
                let learner = self.get(*id).is_some_and(|member| member.is_learner);
                if *strict && !learner && !self.is_observer(*id) && !self.may_remove_voter(*id) {
                    return Err(Error::NotEnoughStarted);
                }
                self.remove(*id)?;
            }
            MemberChange::Update { id, peer_urls } => {
                let at = self.present(*id)?;
                self.check_urls(peer_urls, *id)?;
                self.list[at].peer_urls.clone_from(peer_urls);
            }
            MemberChange::Promote { id, strict } => {
                let at = self.present(*id)?;
                if !self.list[at].is_learner {
                    return Err(Error::MemberNotLearner);
                }
                if *strict && !self.may_promote() {
                    return Err(Error::NotEnoughStarted);
                }
                (self.list[at].is_learner, self.list[at].is_returning) = (false, false);
                self.admit(*id);
            }
            MemberChange::Replace { old, new } => self.replace(*old, *new)?,
            MemberChange::Join { id, name, peer_urls } => self.join(*id, name.clone(), peer_urls.clone())?,
            MemberChange::Voters { before, after } => self.replace_voters(before, after),
            MemberChange::Policy(policy) => self.voting.policy = *policy,
        }
        Ok(())
    }

    /// Returns the members table after the removal of these members. Ids that are not in the table are
    /// ignored.
    ///
    /// # Errors
    /// Fails if no voter would be left.
    pub fn without(&self, ids: &BTreeSet<u64>) -> Result<Members, Error> {
        let mut rest = self.clone();
        ids.iter().filter(|id| self.get(**id).is_some()).try_for_each(|id| rest.remove(*id).map(drop))?;
        Ok(rest)
    }

    /// Records a member's name and client URLs. Fails if the member is unknown: it was removed, or never
    /// existed.
    pub(crate) fn publish(&mut self, publish: &Publish) -> Result<(), Error> {
        let at = self.present(publish.member)?;
        self.list[at].name.clone_from(&publish.name);
        self.list[at].client_urls.clone_from(&publish.client_urls);
        Ok(())
    }

    /// Returns the position in the list for a new member. Fails if `id` is 0, in use, or was removed.
    fn vacancy(&self, id: u64) -> Result<usize, Error> {
        if self.removed.contains(&id) {
            return Err(Error::MemberNotFound);
        }
        match self.place(id) {
            Err(at) if id != 0 => Ok(at),
            _ => Err(Error::MemberExists),
        }
    }

    /// Checks that no member other than `id` has one of these URLs.
    fn check_urls(&self, peer_urls: &[String], id: u64) -> Result<(), Error> {
        let mut others = self.list.iter().filter(|member| member.id != id);
        match others.any(|member| member.peer_urls.iter().any(|url| peer_urls.contains(url))) {
            true => Err(Error::PeerUrlExists),
            false => Ok(()),
        }
    }

    fn remove(&mut self, id: u64) -> Result<Member, Error> {
        let at = self.present(id)?;
        if self.quorum_voters().eq([id]) {
            return Err(Error::NotEnoughStarted);
        }
        self.removed.insert(id);
        self.voting.observers.remove(&id);
        Ok(self.list.remove(at))
    }

    fn join(&mut self, id: u64, name: String, peer_urls: Vec<String>) -> Result<(), Error> {
        let at = self.vacancy(id)?;
        self.check_urls(&peer_urls, id)?;
        if self.iter().any(|member| member.name == name) {
            return Err(Error::MemberExists);
        }
        let member =
            Member { id, name, peer_urls, client_urls: Vec::new(), is_learner: true, is_returning: true };
        self.list.insert(at, member);
        Ok(())
    }

    fn replace(&mut self, old: u64, new: u64) -> Result<(), Error> {
        self.present(old)?;
        self.vacancy(new)?;
        let Member { name, peer_urls, is_learner, is_returning, .. } = self.remove(old)?;
        let is_returning = !is_learner || is_returning;
        let member =
            Member { id: new, name, peer_urls, client_urls: Vec::new(), is_learner: true, is_returning };
        // Search again: removing the old member may have shifted the position.
        let at = self.place(new).unwrap_or_else(|at| at);
        self.list.insert(at, member);
        Ok(())
    }

    /// Returns the numbers of voters and of started voters, excluding the member `but`.
    fn count(&self, but: Option<u64>) -> (usize, usize) {
        let voters = || self.list.iter().filter(|member| self.is_voter(member.id) && Some(member.id) != but);
        (voters().count(), voters().filter(|member| member.is_started()).count())
    }

    /// Returns true if the started voters still form a quorum after adding a voter that has not started. As
    /// an exception, a single voter that has started may always get a second one.
    fn may_add_voter(&self) -> bool {
        let (voters, started) = self.count(None);
        (voters, started) == (1, 1) || started > voters.div_ceil(2)
    }

    /// Returns true if a quorum of the remaining voters has started.
    fn may_remove_voter(&self, id: u64) -> bool {
        let (voters, started) = self.count(Some(id));
        voters > 0 && started > voters / 2
    }

    /// Returns true if the started voters form a quorum after promoting a learner, which counts as started.
    fn may_promote(&self) -> bool {
        let (voters, started) = self.count(None);
        started + 1 > voters.div_ceil(2)
    }
}

impl<'a> IntoIterator for &'a Members {
    type Item = &'a Member;
    type IntoIter = core::slice::Iter<'a, Member>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
