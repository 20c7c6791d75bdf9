//! Chooses the members that vote in the first group and in the system groups. It runs on the first group's
//! leader. The others are [observers](Voting).
//!
//! The voters are spread over the zones as evenly as possible. Beyond that, as few as possible change, and
//! the leader stays. A voter is replaced if it is drained, or has not been *current* for a minute. A member
//! is current if it is well, and has all the entries that were committed at the previous check. Unlike a
//! limit on the lag in entries, this does not depend on the rate of writes.
//!
//! Invariants:
//! 1. Only a current observer becomes a voter.
//! 2. A current voter becomes an observer only if all the new voters are current.
//!
//! The balancer's scheduler does not make this choice, because it rests while the directory is empty.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::{Directory, MemberChange, Members, VoterPolicy, Voting};
use quorate_protocol::Index;

/// An absence ends once the member has been current for this part of the timeout. So a voter that keeps
/// crashing is replaced, and such an observer displaces no sound voter.
const RECOVERY_DIVISOR: u64 = 6;

/// Returns the number of voters that a cluster should have. A write quorum was chosen for a certain number
/// of voters, so a cluster that has one never has observers.
pub fn wanted(members: &Members, policy: VoterPolicy, write_quorum: u32) -> usize {
    let full = members.full_members().count();
    // The observers stay while a member is being replaced after the loss of its disk.
    let size = if members.has_observers() { members.intended_size() } else { full };
    let is_limited = match policy {
        VoterPolicy::Automatic => size > Voting::MAX_ALL_VOTING,
        VoterPolicy::Five => true,
        VoterPolicy::All | VoterPolicy::Inherited => false,
    };
    if is_limited && write_quorum == 0 { full.min(Voting::VOTERS) } else { full }
}

/// What the first group's leader knows at one check.
pub struct Check<'a> {
    pub leader: u64,
    pub members: &'a Members,
    pub directory: &'a Directory,
    pub write_quorum: u32,
    /// True if the leader has founded the cluster with a release that knows observers. Every cluster begins
    /// at the lowest level, so its state does not tell a new one from one that was
    /// [upgraded](VoterPolicy::Inherited).
    pub is_founder: bool,
    pub committed: Index,
    /// Returns the match index of a peer, or `None` unless the peer answers and takes part in the group.
    pub matched: &'a dyn Fn(u64) -> Option<Index>,
}

impl Check<'_> {
    fn wanted(&self) -> usize {
        let policy = match self.members.voting().policy {
            VoterPolicy::Inherited if self.is_founder => VoterPolicy::Automatic,
            policy => policy,
        };
        wanted(self.members, policy, self.write_quorum)
    }
}

/// The state of one leadership. The host checks about once in an election timeout.
#[derive(Debug, Default)]
pub struct Selector {
    committed: Option<Index>,
    /// The first and the last check of each member's absence.
    absences: BTreeMap<u64, (u64, u64)>,
}

impl Selector {
    /// Returns the change to propose, if any. A voter is replaced once it has not been current for `timeout`,
    /// which has the unit of `now`.
    pub fn check(&mut self, check: &Check<'_>, now: u64, timeout: u64) -> Option<MemberChange> {
        let Check { members, directory, leader, .. } = *check;
        let committed = self.committed.replace(check.committed)?;
        let absent =
            members.full_members().filter(|id| *id != leader && (check.matched)(*id) < Some(committed));
        let absent = BTreeSet::from_iter(absent);
        absent.iter().for_each(|id| self.absences.entry(*id).or_insert((now, now)).1 = now);
        self.absences.retain(|_, (_, last)| now.saturating_sub(*last) <= timeout / RECOVERY_DIVISOR);
        let is_current = |id: u64| !absent.contains(&id);
        let wanted = check.wanted();
        let before = Vec::from_iter(members.quorum_voters());
        let is_reduction = before.len() > wanted;
        let standing = |id: u64| match self.absences.get(&id) {
            Some((first, _)) if !is_current(id) && (is_reduction || now >= first + timeout) => {
                Standing::Failed
            }
            Some(_) if members.is_observer(id) => Standing::Recovering,
            _ if directory.is_drained(id) => Standing::Drained,
            _ => Standing::Eligible,
        };
        let choose = |standing: &dyn Fn(u64) -> Standing| {
            let candidates = members.full_members().filter(|id| is_current(*id) || members.is_voter(*id));
            spread(directory, candidates.collect(), wanted, |id, in_zone| {
                (standing(id), in_zone, members.is_observer(id), !is_current(id), id != leader)
            })
        };
        let mut after = choose(&standing);
        if !after.iter().copied().all(is_current) {
            let stays =
                |id: u64| members.is_voter(id) && (is_current(id) || standing(id) == Standing::Eligible);
            after = choose(&|id| if stays(id) { Standing::Kept } else { standing(id) });
        }
        let is_safe = !is_reduction || after.iter().copied().all(is_current);
        (is_safe && after != before).then_some(MemberChange::Voters { before, after })
    }
}

/// How well a member suits as a voter, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Kept,
    Eligible,
    Drained,
    Recovering,
    Failed,
}

/// Takes the candidate of the lowest rank `count` times, and returns them ascending. `rank` is given the
/// number of members that have been taken from the candidate's zone. A member without a zone is a zone of its
/// own.
fn spread<R: Ord>(
    directory: &Directory,
    mut candidates: BTreeSet<u64>,
    count: usize,
    rank: impl Fn(u64, usize) -> R,
) -> Vec<u64> {
    if candidates.len() <= count {
        return Vec::from_iter(candidates);
    }
    let mut chosen: Vec<u64> = Vec::new();
    while chosen.len() < count {
        let in_zone = |id: u64| directory.zone_of(id).map_or(0, |zone| count_in(directory, &chosen, zone));
        let Some(best) = candidates.iter().copied().min_by_key(|id| rank(*id, in_zone(*id))) else { break };
        candidates.remove(&best);
        chosen.push(best);
    }
    chosen.sort_unstable();
    chosen
}

fn count_in(directory: &Directory, members: &[u64], zone: &str) -> usize {
    members.iter().filter(|id| directory.zone_of(**id) == Some(zone)).count()
}

/// Returns a zone without which the voters have no majority, and the number of voters in it.
fn dominant_zone<'a>(directory: &'a Directory, voters: &[u64]) -> Option<(&'a str, usize)> {
    let zones = voters.iter().filter_map(|id| directory.zone_of(*id));
    zones.map(|zone| (zone, count_in(directory, voters, zone))).find(|(_, count)| 2 * count >= voters.len())
}

/// Returns what an operator should do about the voters, as a sentence for the status.
pub fn advice(members: &Members, directory: &Directory, write_quorum: u32) -> Option<String> {
    let voters = Vec::from_iter(members.quorum_voters());
    let all = voters.len();
    let policy = members.voting().policy;
    if write_quorum != 0 || all != wanted(members, policy, 0) {
        return None;
    }
    // No choice of voters survives the loss of each of two zones.
    let zones = BTreeSet::from_iter(members.full_members().filter_map(|id| directory.zone_of(id)));
    let Some((zone, count)) = dominant_zone(directory, &voters).filter(|_| zones.len() > 2) else {
        return (policy == VoterPolicy::Inherited && all > Voting::MAX_ALL_VOTING)
            .then(|| format!("All {all} members vote: choose `quorate voters 5` or `quorate voters all`."));
    };
    let best = spread(directory, members.full_members().collect(), Voting::VOTERS, |id, in_zone| {
        (directory.is_drained(id), in_zone)
    });
    let remedy = match dominant_zone(directory, &best) {
        Some(_) => "add members to the other zones",
        None if members.has_observers() => "the voters are spread again once the members of all zones are up",
        None => "`quorate voters 5` spreads them",
    };
    Some(format!("Zone {zone} has {count} of the {all} voters, so the cluster stops without it: {remedy}."))
}
