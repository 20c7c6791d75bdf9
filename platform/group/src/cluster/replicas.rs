//! Decides which replicas a member starts and removes, so that they match the directory. This covers all
//! groups except the first group.
//!
//! A member's directory can be stale: the member may lag in the first group, and after a restart it begins
//! with its last checkpoint. A stale directory may omit the member from a group in which it now votes. It may
//! also list the member for a group whose replica the member has already removed. Therefore:
//!
//! 1. After a start, the member creates no replica until its replica of the first group has caught up.
//!    Replicas on the disk are resumed at once.
//! 2. A replica that the directory no longer lists is first *suspended*: it ignores its peers, so no leader
//!    can make it a voter again. It is removed only if a linearizable read, begun after the suspension,
//!    confirms that the directory does not list it.
//!
//! When a replica is removed, its promises (the ballots for which it has voted) stay in the log. The member
//! has the same id if it gets a replica again, and the group may still count on its earlier promises. Giving
//! each new replica an id of its own would also be safe, but the ids in every message would then have to be
//! translated to member ids.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::{Directory, DirectoryChange, DirectoryEntry, GroupKind, Move, Placement};
use quorate_protocol::{Ballot, Index, LogId, Membership, NodeId, Recovered};

use crate::GroupId;

/// The log of a deleted group is reset to this entry id, as a deletion mark. Group ids are never reused.
pub const DELETED: LogId = LogId { ballot: Ballot { round: 0, node: NodeId(0) }, index: Index(1 << 62) };

/// What a starting member finds on its disk for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    /// A deletion mark in the log, and perhaps files that must still be removed.
    Deleted,
    /// Only the promises (votes) of a replica that has been removed from this member.
    Promises,
    /// A state on disk, but neither entries nor a promise (vote) in the log. This is left behind if the first
    /// start of a replica is interrupted.
    Unused,
    Replica,
}

impl Stored {
    pub fn of(log: &Recovered, has_state: bool) -> Stored {
        let is_empty = log.base == LogId::default() && log.entries.is_empty();
        match has_state {
            _ if log.base == DELETED => Stored::Deleted,
            false if is_empty => Stored::Promises,
            true if is_empty && log.promised == Ballot::default() && log.held == LogId::default() => {
                Stored::Unused
            }
            _ => Stored::Replica,
        }
    }
}

/// The state with which a replica starts, in addition to what the log holds for its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The replica resumes from the state that it has stored on this member's disk.
    Stored,
    /// The initial state of a new group that has these members.
    Founding(Membership),
    /// The replica starts without a state. A leader will send it a snapshot.
    Empty,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Start(Origin),
    /// The replica's orderer needs a new [`Target`](crate::Target), the membership that the group should move
    /// to.
    Retarget,
    /// Tell the replica's orderer to ignore its peers (`true`) or to resume (`false`).
    Suspend(bool),
    /// Stop the replica if it runs, clear its log except for its promises (votes), and then remove its state.
    Leave,
    /// Like `Leave`, but reset the log to [`DELETED`].
    Delete,
}

#[derive(Debug)]
enum Replica {
    Stopped(Stored),
    /// A running replica. The fields are its directory entry, and the first group's log index at which this
    /// member first saw that entry.
    Running(DirectoryEntry, Index),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Confirmation {
    Needed,
    InFlight,
    Done,
}

#[derive(Debug)]
pub struct Replicas {
    own: u64,
    groups: BTreeMap<GroupId, Replica>,
    suspended: BTreeMap<GroupId, Confirmation>,
    is_reading: bool,
    has_caught_up: bool,
}

impl Replicas {
    pub fn new(own: NodeId, stored: impl IntoIterator<Item = (GroupId, Stored)>) -> Self {
        let left = stored.into_iter().filter(|(_, stored)| *stored != Stored::Deleted);
        Replicas {
            own: own.0,
            groups: left.map(|(id, stored)| (id, Replica::Stopped(stored))).collect(),
            suspended: BTreeMap::new(),
            is_reading: false,
            has_caught_up: false,
        }
    }

    /// Records that the first group has applied everything that was committed when this member started.
    pub fn set_caught_up(&mut self) {
        self.has_caught_up = true;
    }

    /// Returns the actions required by the directory as of index `at` of the first group. `is_removed` means
    /// that this member has been removed from the cluster. A removed member keeps its replicas, because each
    /// group may need its vote to commit the removal.
    pub fn follow(&mut self, directory: &Directory, at: Index, is_removed: bool) -> Vec<(GroupId, Action)> {
        let groups = directory.iter().filter(|(name, _)| GroupKind::of(name).has_consensus());
        let listed: BTreeMap<GroupId, &DirectoryEntry> = groups.map(|(_, group)| (group.id, group)).collect();
        // If the directory has assigned a group's id but no longer lists the group, the group has been
        // deleted. This holds even for a stale directory, because ids are never reused.
        let deleted = self.groups.extract_if(..=directory.last_id(), |id, _| !listed.contains_key(id));
        let mut actions: Vec<_> = deleted.map(|(id, _)| (id, Action::Delete)).collect();
        self.suspended.retain(|id, _| listed.contains_key(id));
        for (id, group) in listed {
            let is_held = group.is_held_by(self.own);
            if let Some(action) = self.start(group, is_held && !is_removed) {
                self.groups.insert(id, Replica::Running(group.clone(), at));
                actions.push((id, action));
            }
            actions.extend(self.leave(id, is_held || is_removed).map(|action| (id, action)));
        }
        actions
    }

    fn start(&self, group: &DirectoryEntry, is_wanted: bool) -> Option<Action> {
        let origin = match self.groups.get(&group.id) {
            Some(Replica::Running(known, _)) => return (known != group).then_some(Action::Retarget),
            Some(Replica::Stopped(Stored::Replica)) => Origin::Stored,
            _ if !is_wanted || !self.has_caught_up => return None,
            None | Some(Replica::Stopped(Stored::Unused)) if group.founders.contains(&self.own) => {
                let founders = Membership::new(group.founders.iter().copied().map(NodeId), []);
                Origin::Founding(founders.with_write_quorum(group.write_quorum))
            }
            _ => Origin::Empty,
        };
        Some(Action::Start(origin))
    }

    fn leave(&mut self, id: GroupId, stays: bool) -> Option<Action> {
        if stays {
            return self.suspended.remove(&id).map(|_| Action::Suspend(false));
        }
        match (self.groups.get(&id)?, self.suspended.get(&id)) {
            (Replica::Stopped(Stored::Promises), _) => None,
            // Until the first group has caught up, the directory may be stale, so do not suspend the replica
            // (cut it off from its peers) yet. A mistaken suspension could last long, since it ends only once
            // the first group has a quorum. All that time, the suspended replica's group would lack a voter.
            _ if !self.has_caught_up => None,
            (_, None) => {
                self.suspended.insert(id, Confirmation::Needed);
                Some(Action::Suspend(true))
            }
            (_, Some(Confirmation::Done)) => {
                self.suspended.remove(&id);
                self.groups.insert(id, Replica::Stopped(Stored::Promises));
                Some(Action::Leave)
            }
            (_, Some(_)) => None,
        }
    }

    /// Returns true if the host must begin a linearizable read of the first group now, to confirm that the
    /// suspended replicas (those that the directory no longer lists) can be removed.
    pub fn begin_read(&mut self) -> bool {
        let begins = !self.is_reading && self.advance(Confirmation::Needed, Confirmation::InFlight);
        self.is_reading |= begins;
        begins
    }

    /// Records the end of the linearizable read that `begin_read` asked for. The next call of
    /// [`follow`](Self::follow) must be given a directory that is at least as recent as the read.
    pub fn end_read(&mut self, is_confirmed: bool) {
        self.is_reading = false;
        self.advance(
            Confirmation::InFlight,
            if is_confirmed { Confirmation::Done } else { Confirmation::Needed },
        );
    }

    fn advance(&mut self, from: Confirmation, to: Confirmation) -> bool {
        self.suspended.values_mut().filter(|state| **state == from).map(|state| *state = to).count() > 0
    }

    /// Returns a change that corrects the sources of a group whose move was recalled too late to stop it.
    /// Otherwise its clients would be sent to members that no longer vote. The callback `led` returns the
    /// membership of a group if this member leads it.
    pub fn corrected_sources(&self, led: impl Fn(GroupId) -> Option<Membership>) -> Option<DirectoryChange> {
        self.groups.values().find_map(|replica| match replica {
            Replica::Running(group, _) if !group.earlier.is_empty() => {
                let membership = led(group.id).filter(|it| !it.is_joint())?;
                let held = group.replicas.iter().chain(&group.leaving).copied();
                let voters = Vec::from_iter(held.filter(|member| membership.is_voter(NodeId(*member))));
                let is_known = voters == group.replicas || group.sources().eq(voters.iter().copied());
                (!is_known).then(|| DirectoryChange::Sources { during: group.last_move(), voters })
            }
            _ => None,
        })
    }

    /// Returns the directory change that marks completed moves as settled, or `None` if no move is complete.
    /// It is safe to apply the change late, or more than once. The callback `settled` returns the result of
    /// [`Orderer::settled`](crate::Orderer::settled) for a group.
    pub fn settled(&self, settled: impl Fn(GroupId) -> Option<u64>) -> Option<DirectoryChange> {
        let complete = self.groups.iter().filter_map(|(&id, replica)| match replica {
            Replica::Running(group, since) if !group.is_settled() && settled(id)? >= since.0 => Some(group),
            _ => None,
        });
        let complete: Vec<&DirectoryEntry> = complete.collect();
        let by_members =
            |group: &&DirectoryEntry| Placement { id: group.id, replicas: group.replicas.clone() };
        let by_generation = |group: &&DirectoryEntry| Move { id: group.id, generation: group.generation };
        // A `generation` of 0 means that moves are not numbered. That holds for all groups of a directory or
        // for none, so it is enough to check the first.
        Some(match complete.first()?.generation {
            0 => DirectoryChange::Settle(complete.iter().map(by_members).collect()),
            _ => DirectoryChange::SettleMoves(complete.iter().map(by_generation).collect()),
        })
    }
}
