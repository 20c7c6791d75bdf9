//! Assesses every group and volume of a cluster: whether it can serve requests, and how many more members it
//! can lose.
//!
//! Status, health checks, metrics and the [guards](super::guards) that refuse unsafe operator commands all
//! use `Survey::assess`. They differ only in which members they assume to be gone.
//!
//! A group is judged by the membership that its replicas report, not by the directory. The reason is that the
//! directory drops a removed member at once, but the group needs that member's vote until the group has
//! committed the removal.
//!
//! With [broken links](super::links), a group serves if its leader reaches a quorum. Its tolerance counts
//! only replicas that all reach each other, because any of them may have to lead next.
//!
//! Invariant: the result is never better than the reports justify. A member that is up but cannot report does
//! not count towards any quorum. Its groups are [`State::Unknown`] unless the other members form a quorum.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_kv::{CodedVolume, DEFAULT_KEYSPACE, Directory, DirectoryEntry, GroupKind, Members};
use quorate_protocol::NodeId;

use super::links::Links;
use super::report::{Dropout, MemberReport, ReplicaReport};
use crate::{FIRST_GROUP, GroupId};

/// How healthy a group or volume is. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Healthy,
    /// The group or volume serves, but has fewer up-to-date replicas than it should.
    UnderReplicated,
    /// The members' reports do not show whether the group or volume serves.
    Unknown,
    /// A quorum of the group's replicas runs, but none of them leads. Normally a leader is elected soon.
    NoLeader,
    NoQuorum,
    /// No remaining member has the data, or too few have fragments of it.
    NoCopy,
}

impl State {
    pub const ALL: [State; 6] = [
        State::Healthy,
        State::UnderReplicated,
        State::Unknown,
        State::NoLeader,
        State::NoQuorum,
        State::NoCopy,
    ];

    pub fn is_unavailable(self) -> bool {
        self >= State::NoLeader
    }

    /// Returns the state's name in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            State::Healthy => "healthy",
            State::UnderReplicated => "under-replicated",
            State::Unknown => "unknown",
            State::NoLeader => "no-leader",
            State::NoQuorum => "no-quorum",
            State::NoCopy => "no-copy",
        }
    }
}

/// The assessment of one group or volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    pub id: GroupId,
    pub kind: GroupKind,
    /// The name of the group or volume, without the prefix that marks its kind in the directory.
    pub name: String,
    pub state: State,
    /// The number of replicas that the group or volume should have in this cluster.
    pub wanted: usize,
    /// The voters that are *current*: they are running, and their replicas are up to date.
    pub current: Vec<u64>,
    /// All voters that are not in `current`: they are down or their state is unknown, they lag far behind,
    /// their leader does not reach them, they have dropped out or are barred, or they have lost data.
    pub absent: Vec<u64>,
    /// How many more members can be lost while the up-to-date replicas remain a quorum. `None` if they are
    /// not a quorum now.
    pub tolerance: Option<usize>,
}

impl Health {
    /// Returns true for a volume that holds fragments. Its name ends in its code.
    pub fn is_coded(&self) -> bool {
        self.kind == GroupKind::Volume && self.name.contains('+')
    }
}

/// The reports that one member has collected from the cluster, with its own view of the members table and the
/// directory.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub members: Arc<Members>,
    pub directory: Arc<Directory>,
    /// The members that are up, each with its report. The report is `None` if the member's release is too old
    /// to send one.
    pub answers: BTreeMap<u64, Option<MemberReport>>,
}

impl Survey {
    /// Assesses the first group and all entries of the directory. The members in `gone` are treated as
    /// stopped, like those that did not answer.
    pub fn assess(&self, gone: &[u64]) -> Vec<Health> {
        // A dropout, like a dead member, never notifies those it left out. They find their gaps themselves.
        let active = self.reports().filter(|(member, _)| self.is_active(*member));
        let left_out = active.flat_map(|(_, report)| report.blocks.left_out.iter().copied());
        let assessor = Assessor { survey: self, gone, links: self.links(), left_out: left_out.collect() };
        let voters: Vec<u64> = self.members.quorum_voters().collect();
        let first = DirectoryEntry { id: FIRST_GROUP, replicas: voters.clone(), ..DirectoryEntry::default() };
        let mut all =
            Vec::from([assessor.entry(GroupKind::Keyspace, DEFAULT_KEYSPACE, &first, voters.len())]);
        for kind in GroupKind::ALL {
            let assess = |(name, entry)| assessor.entry(kind, name, entry, self.wanted(name, entry));
            all.extend(self.directory.of_kind(kind).map(assess));
        }
        all
    }

    /// Returns the number of replicas that a group or volume should have. The number is capped at the number
    /// of full members. Drained ones count, too: otherwise a group that has lost a replica through a drain
    /// would look healthy. The exception is a system group, for which only the voters count that are not
    /// drained. A coded volume needs all its positions in any cluster.
    fn wanted(&self, name: &str, entry: &DirectoryEntry) -> usize {
        match self.directory.wanted_replicas(name, &entry.settings) {
            Some(wanted) if self.directory.coded_volume(entry.id).is_some() => wanted,
            Some(wanted) => wanted.min(self.members.full_members().count()),
            None => self.members.quorum_voters().filter(|member| !self.directory.is_drained(*member)).count(),
        }
    }

    pub fn report(&self, member: u64) -> Option<&MemberReport> {
        self.answers.get(&member)?.as_ref()
    }

    pub fn reports(&self) -> impl Iterator<Item = (u64, &MemberReport)> {
        self.answers.iter().filter_map(|(member, report)| Some((*member, report.as_ref()?)))
    }

    pub fn dropout(&self, member: u64) -> Option<Dropout> {
        self.report(member)?.dropout
    }

    /// Returns true if a member is up, and has not dropped out.
    pub(super) fn is_active(&self, member: u64) -> bool {
        self.answers.contains_key(&member) && self.dropout(member).is_none()
    }
}

/// Returns how many members the cluster can lose while all of `groups` keep serving. `None` if one of them
/// has no quorum of up-to-date replicas.
pub fn tolerance<'a>(groups: impl IntoIterator<Item = &'a Health>) -> Option<usize> {
    groups.into_iter().map(|group| group.tolerance).min().flatten()
}

struct Assessor<'a> {
    survey: &'a Survey,
    gone: &'a [u64],
    links: Links,
    /// The members that have missed blocks of an upload and have not been told yet. Their own counts of
    /// missing blocks are therefore too low.
    left_out: Vec<u64>,
}

/// The parts of a [`Health`] that are computed in one way for groups and in another way for volumes.
struct Finding {
    /// Why the group or volume does not serve; `None` if it does.
    failure: Option<State>,
    voters: Vec<u64>,
    current: Vec<u64>,
    tolerance: Option<usize>,
}

impl Assessor<'_> {
    fn entry(&self, kind: GroupKind, name: &str, entry: &DirectoryEntry, wanted: usize) -> Health {
        let finding = match self.survey.directory.coded_volume(entry.id) {
            Some(coded) => self.coded_volume(entry, coded),
            None if kind.has_consensus() => self.group(entry),
            None => self.volume(entry),
        };
        let Finding { failure, voters, current, tolerance } = finding;
        let absent: Vec<u64> = voters.into_iter().filter(|member| !current.contains(member)).collect();
        let has_unknown = absent.iter().any(|member| self.is_unknown(*member));
        let state = match failure {
            None if current.len() >= wanted => State::Healthy,
            None => State::UnderReplicated,
            Some(_) if has_unknown => State::Unknown,
            Some(failure) => failure,
        };
        Health { id: entry.id, kind, name: name.into(), state, wanted, current, absent, tolerance }
    }

    fn is_unknown(&self, member: u64) -> bool {
        self.survey.answers.get(&member) == Some(&None) && !self.gone.contains(&member)
    }

    fn is_outdated(&self, member: u64) -> bool {
        self.survey.report(member).is_some_and(|report| report.is_outdated)
    }

    fn is_barred(&self, member: u64, group: GroupId) -> bool {
        group != FIRST_GROUP && self.survey.directory.outdated().contains_key(&member)
    }

    fn group(&self, entry: &DirectoryEntry) -> Finding {
        let reported = |member: &u64| Some((*member, self.survey.report(*member)?.replicas.get(&entry.id)?));
        let mut all: BTreeMap<u64, &ReplicaReport> =
            self.survey.answers.keys().filter_map(reported).collect();
        let mut left = all.clone();
        left.retain(|member, _| !self.gone.contains(member));
        // The next leader will be the remaining replica with the longest log. But a member in `gone` may have
        // a newer membership, and may replicate it before stopping. So require a quorum in both memberships.
        let [Some(next), Some(latest)] =
            [&left, &all].map(|replicas| replicas.values().max_by_key(|replica| replica.last).copied())
        else {
            let voters = entry.replicas.iter().chain(&entry.leaving).copied().collect();
            return Finding { failure: Some(State::NoCopy), voters, current: Vec::new(), tolerance: None };
        };
        let tolerance_of = |holds: &dyn Fn(NodeId) -> bool| {
            next.membership.tolerance(holds).min(latest.membership.tolerance(holds))
        };
        all.retain(|member, _| self.survey.is_active(*member));
        let votes_now = |node: NodeId| all.get(&node.0).is_some_and(|replica| !replica.is_repairing);
        let can_vote = |node: NodeId| votes_now(node) && left.contains_key(&node.0);
        let reaches_quorum = |from: u64, votes: &dyn Fn(NodeId) -> bool| {
            tolerance_of(&|node| votes(node) && !self.links.is_broken(from, node.0)).is_some()
        };
        // A leader that is assumed to stop (it is in `gone`) still counts as a leader: if it stopped, the
        // remaining quorum would elect another.
        let leads = |member: &u64| all[member].is_leader && reaches_quorum(*member, &votes_now);
        let leaders: Vec<u64> = all.keys().copied().filter(leads).collect();
        let is_current = |node: NodeId| {
            can_vote(node)
                && !self.is_outdated(node.0)
                && !self.is_barred(node.0, entry.id)
                && !all.values().any(|replica| replica.lagging.contains(&node))
                && !leaders.iter().any(|leader| self.links.is_broken(*leader, node.0))
        };
        let mut voters = next.membership.nodes();
        voters.extend(latest.membership.nodes());
        voters.retain(|node| next.membership.is_voter(*node) || latest.membership.is_voter(*node));
        let failure = match voters.iter().any(|node| can_vote(*node) && reaches_quorum(node.0, &can_vote)) {
            true => leaders.is_empty().then_some(State::NoLeader),
            false => Some(State::NoQuorum),
        };
        let current: Vec<u64> = voters.iter().filter(|node| is_current(**node)).map(|node| node.0).collect();
        let clique = self.links.clique(current.iter().copied());
        let tolerance = tolerance_of(&|node| clique.contains(&node.0));
        Finding { failure, current, voters: voters.iter().map(|node| node.0).collect(), tolerance }
    }

    /// Assesses a volume. A block is acknowledged once a majority of the volume's replicas has it, so every
    /// majority includes a replica with the block. That guarantee fails if replicas have lost blocks. So if
    /// every replica is missing some blocks, the volume's state is `Unknown`.
    fn volume(&self, entry: &DirectoryEntry) -> Finding {
        let blocks = |member: u64| {
            let report = self.survey.report(member).filter(|_| !self.gone.contains(&member))?;
            report.blocks.is_usable.then_some(&report.blocks)
        };
        let voters: Vec<u64> = entry.replicas.iter().chain(&entry.leaving).copied().collect();
        let mut holders: Vec<u64> =
            voters.iter().copied().filter(|member| blocks(*member).is_some()).collect();
        let has_data = |member: &&u64| entry.is_source(**member);
        let has_copy = holders.iter().any(|member| has_data(&member));
        holders.retain(|member| self.survey.is_active(*member));
        let intact = || {
            holders
                .iter()
                .filter(has_data)
                .filter(|member| blocks(**member).is_some_and(|it| it.missing == 0))
        };
        let is_current = |member: &&u64| {
            blocks(**member).is_some_and(|it| it.is_counted)
                && !self.left_out.contains(member)
                && !self.is_outdated(**member)
        };
        let current: Vec<u64> = intact().filter(is_current).copied().collect();
        let is_writable =
            |member: &&u64| entry.replicas.contains(member) && blocks(**member).is_some_and(|it| !it.is_full);
        // A block is on a majority of the replicas of its time. New blocks need a majority with room.
        let placements = entry.placements();
        let tolerance_of = |members: &[u64]| {
            let spare = |all: &Vec<u64>| {
                all.iter().filter(|member| members.contains(member)).count().checked_sub(all.len() / 2 + 1)
            };
            let writable = members.iter().filter(is_writable).count();
            placements.iter().map(spare).min()?.min(writable.checked_sub(entry.replicas.len() / 2 + 1))
        };
        let failure = match tolerance_of(&holders) {
            _ if !has_copy => Some(State::NoCopy),
            None => Some(State::NoQuorum),
            Some(_) => intact().next().is_none().then_some(State::Unknown),
        };
        let tolerance = tolerance_of(&self.links.clique(holders)).min(current.len().checked_sub(1));
        Finding { failure, voters, current, tolerance }
    }

    /// Assesses a coded volume, of which any `k` complete positions serve. It takes no uploads, so full disks
    /// do not matter.
    fn coded_volume(&self, entry: &DirectoryEntry, coded: &CodedVolume) -> Finding {
        let report = |member: u64| {
            let is_left = !self.gone.contains(&member) && self.survey.is_active(member);
            self.survey.report(member).filter(|report| is_left && report.blocks.is_usable)
        };
        let is_running = |member| report(member).is_some();
        let presumed = |member| report(member)?.fragments.presumed_complete_at(member, entry);
        let known =
            |member| report(member).filter(|it| !it.is_outdated)?.fragments.complete.get(&entry.id).copied();
        let current = Vec::from_iter(coded.complete_holders(entry, is_running, known));
        let needed = usize::from(coded.code.data());
        let mut voters: Vec<u64> = entry.replicas.iter().chain(&entry.leaving).copied().collect();
        let failure = match coded.complete_holders(entry, is_running, presumed).len() < needed {
            true if voters.iter().filter(|id| entry.is_source(**id) && is_running(**id)).count() < needed => {
                Some(State::NoCopy)
            }
            is_doubtful => is_doubtful.then_some(State::Unknown),
        };
        // A member that runs and is still fetching a new position has not failed to be current.
        voters.retain(|member| !(entry.joining.contains(member) && is_running(*member)));
        let tolerance = self.links.clique(current.iter().copied()).len().checked_sub(needed);
        Finding { failure, voters, current, tolerance }
    }
}
