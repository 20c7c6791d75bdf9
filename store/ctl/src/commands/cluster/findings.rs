//! Describes the health of a cluster in sentences, with the worst finding first.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::group_health::State;
use quorate_api::proto::quorate::member_health::State as MemberState;
use quorate_cli::counted;

use super::view::View;
use super::{memory, placement};
use crate::commands::names::Names;
use crate::commands::output::size;

/// The maximum number of groups that one sentence lists by name.
const MAX_NAMED: usize = 20;

/// `quorate status` reports a disk as nearly full once its usage reaches this percentage.
const NEARLY_FULL_PERCENT: u64 = 80;

/// The status advises replicas for the loss of at most this many members, however large the cluster is.
const MAX_ADVISED_TOLERANCE: u64 = 2;

pub(super) fn state_name(group: &pb::GroupHealth) -> String {
    if is_refusing(group) && !is_unavailable(group) {
        return "refusing".into();
    }
    group.state().as_str_name().to_lowercase().replace('_', "-")
}

pub(in crate::commands) fn member_state(member: &pb::MemberHealth) -> String {
    member.state().as_str_name().to_lowercase().replace('_', "-")
}

pub(super) fn group_name(kind: &str, name: &str) -> String {
    match (kind, name) {
        ("bucket", ".keys") => "the access keys of S3".to_owned(),
        ("shard", ".catalog") => "the catalog of topics".to_owned(),
        ("shard", _) => format!("shard {name} of topics"),
        _ => format!("{kind} {name}"),
    }
}

pub(super) fn is_unavailable(group: &pb::GroupHealth) -> bool {
    matches!(group.state(), State::NoLeader | State::NoQuorum | State::NoCopy)
}

/// Returns true for a volume that lacks a quorum although most replicas are current: too few have room.
fn lacks_room(group: &pb::GroupHealth) -> bool {
    group.kind == "volume" && group.state() == State::NoQuorum && group.current.len() > group.absent.len()
}

fn is_refusing(group: &pb::GroupHealth) -> bool {
    group.refusals.iter().any(|refusal| refusal.failure)
}

/// Returns what a refusal means, and its remedy.
fn explain(cause: &str) -> (&str, &str) {
    match cause {
        "alarm-corrupt" => {
            ("Refusing requests, with the alarm CORRUPT", "See `quorate alarm list --keyspace NAME`")
        }
        "disputed" => ("Refusing requests, the replicas differ", "See `quorate files status`"),
        "alarm-nospace" => ("Refusing writes, with the alarm NOSPACE", "Compact, or raise the quota"),
        "disk-full" => ("Refusing new data, for lack of disk space", "See `quorate node list`"),
        "no-master-key" => {
            ("Refusing encrypted objects, for lack of the master key", "See `quorate files status`")
        }
        "not-loaded" => ("Refusing requests, the leader has not loaded the data", "See `quorate cache list`"),
        "port-closed" => ("Refusing connections, no member has the port", "Free it, or choose another"),
        "importing" => ("Closed until an import ends", "Wait for it, or repeat it if it was interrupted"),
        "moved" => ("Closed by `quorate follow --switch`", "Its clients have moved"),
        "replica-failed" => ("Stopped because of a bug", "See the member's log; a restart tries again"),
        "short-of-memory" => {
            ("Short of memory for clients", "Ask for less at a time, or raise --memory-limit")
        }
        "large-index" => ("Near or at the limit of the index", "Delete and compact, or raise --index-memory"),
        "index-full" => ("Refusing new data, the index is full", "Make room, or raise --index-memory"),
        "withdrawn" => ("Withdrawn for lack of disk space", "Free some space there"),
        "at-limit" => ("Full, and may refuse new data", "Delete data, or raise the limit"),
        "at-limit of a shard" => ("Near a limit of topics", "The metric quorate_streams_limit_used names it"),
        unknown => (unknown, "See the manual of the members' release"),
    }
}

pub(super) struct Findings<'a> {
    status: &'a pb::ClusterStatusResponse,
    pub(super) names: Names,
    cut_off: Vec<u64>,
    listening: &'a [u64],
}

impl<'a> Findings<'a> {
    pub(super) fn new(view: &'a View) -> Self {
        let status = &view.status;
        let names = status.members.iter().map(|member| (member.id, member.name.clone())).collect();
        Findings { status, names, cut_off: view.cut_off(), listening: &view.listening }
    }

    pub(super) fn sentences(&self) -> Vec<String> {
        let mut sentences = self.of_groups(&self.status.groups);
        sentences.extend(self.of_refusals());
        sentences.extend(self.of_faults());
        for (state, what) in [
            (MemberState::Down, if self.status.minority { "Not reached" } else { "Down" }),
            (MemberState::OlderRelease, "Of an older release, without a report"),
        ] {
            let members = self.members_in(state);
            sentences
                .extend((!members.is_empty()).then(|| format!("{what}: {}.", self.names.list(&members))));
        }
        if self.status.minority {
            sentences.push("Check the network, and start the members that are down.".into());
            return sentences;
        }
        if self.status.groups.iter().any(|group| self.is_perhaps_lost(group)) {
            sentences
                .push("Restart the members that are down. If they are lost, see `quorate recover`.".into());
        }
        sentences.extend(self.of_topics());
        sentences.extend(self.status.members.iter().filter_map(|member| self.of_disks(member)));
        sentences.extend(self.status.members.iter().filter_map(|it| memory::warning(it, &self.names)));
        sentences.extend(self.of_open_keyspaces());
        sentences.extend(placement::of_moves(&self.status.moves));
        sentences.extend(self.status.stalled_moves.iter().map(|it| placement::of_stalled(it, &self.names)));
        sentences.extend(placement::of_observers(self.status));
        sentences.extend(self.of_tolerance());
        sentences
            .extend(placement::of_zones(self.status, &self.names).filter(|_| self.status.tolerance >= 0));
        sentences
    }

    /// Returns the reason for `quorate status` to fail, or `None` if there is none.
    pub(super) fn failure(&self) -> Option<String> {
        if self.status.minority {
            return Some("no member that reaches a majority answers".into());
        }
        if self.status.groups.iter().any(is_unavailable) {
            return Some("a part of the cluster is unavailable".into());
        }
        if self.status.groups.iter().any(is_refusing) {
            return Some("a part of the cluster refuses its clients".into());
        }
        // During an upgrade it is normal that the state of some groups is unknown.
        let is_upgrading = !self.members_in(MemberState::OlderRelease).is_empty();
        if !is_upgrading && self.status.groups.iter().any(|group| group.state() == State::Unknown) {
            return Some(
                "objects or records of topics may be unreadable: see `quorate files status` and `quorate files lost`".into(),
            );
        }
        let has_started = |member: &&pb::MemberHealth| !member.name.is_empty();
        let started = self.status.members.iter().filter(has_started);
        let down = started.filter(|member| member.state() == MemberState::Down).count();
        let dropouts = self.status.members.iter().filter(|member| !member.dropout.is_empty()).count();
        let all = self.status.members.len();
        let fault = match self.status.broken_links.len() {
            _ if down > self.cut_off.len() => format!("{} of {all} members down", down - self.cut_off.len()),
            _ if down > 0 => format!("{down} of {all} members cut off"),
            _ if dropouts > 0 => format!("{dropouts} of {all} members dropped out"),
            0 => return None,
            links => counted(links as u64, "broken link"),
        };
        Some(format!("the cluster serves, with {fault}"))
    }

    /// Returns the members in a state, without those that are known to be cut off.
    fn members_in(&self, state: MemberState) -> Vec<u64> {
        let members = self.status.members.iter().filter(|member| member.state() == state);
        members.map(|member| member.id).filter(|id| !self.cut_off.contains(id)).collect()
    }

    fn member(&self, id: u64) -> Option<&pb::MemberHealth> {
        self.status.members.iter().find(|member| member.id == id)
    }

    /// Returns true if a member has dropped out, or is down and gives no sign that it is only cut off.
    pub(super) fn is_out_of_service(&self, id: u64) -> bool {
        let is_down = self.members_in(MemberState::Down).contains(&id) && !self.listening.contains(&id);
        is_down && !self.status.minority || self.member(id).is_some_and(|member| !member.dropout.is_empty())
    }

    /// Returns true if a group has replicas that run, but that a fault keeps from taking part.
    fn is_impaired(&self, group: &pb::GroupHealth) -> bool {
        let is_voter = |id: &u64| group.current.contains(id) || group.absent.contains(id);
        self.cut_off.iter().chain(self.listening).any(is_voter)
            || group.refusals.iter().any(|refusal| refusal.cause == "replica-failed")
            || self.status.members.iter().any(|member| !member.dropout.is_empty() && is_voter(&member.id))
            || self.status.broken_links.iter().any(|link| link.members.iter().all(is_voter))
    }

    /// Returns true if a group is unavailable only for want of members that may never return.
    fn is_perhaps_lost(&self, group: &pb::GroupHealth) -> bool {
        let is_gone = |id: &u64| self.member(*id).is_none_or(|member| member.state() == MemberState::Down);
        let lacks_members = group.state() == State::NoQuorum && group.absent.iter().any(is_gone);
        (lacks_members || group.state() == State::NoCopy) && !self.is_impaired(group) && !lacks_room(group)
    }

    /// Returns sentences about the members that run but are cut off or have dropped out, and about links.
    pub(super) fn of_faults(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        let asked = self.names.of(self.status.member);
        if self.status.minority {
            sentences.push(format!(
                "This is only the view of {asked}, which reaches no majority. The others may serve without it."
            ));
        }
        if !self.cut_off.is_empty() {
            let from = if self.status.minority { asked.as_str() } else { "the majority" };
            sentences.push(format!("Running, but cut off from {from}: {}.", self.names.list(&self.cut_off)));
        }
        if !self.listening.is_empty() {
            let names = self.names.list(self.listening);
            sentences.push(format!("Accepting clients' connections, so perhaps only cut off: {names}."));
        }
        for link in self.status.broken_links.iter().take(MAX_NAMED) {
            let ends = self.names.list(&link.members).replace(',', " and ");
            sentences.push(format!("The link between {ends} is broken."));
        }
        for member in &self.status.members {
            let cause = match member.dropout.as_str() {
                "" => continue,
                "disk-stalled" => "its disk hangs",
                "disk-full" => "its disk is full",
                unknown => unknown,
            };
            let name = self.names.of(member.id);
            sentences.push(format!("{name} has dropped out: {cause}. It catches up once the disk recovers."));
        }
        sentences
    }

    fn of_refusals(&self) -> Vec<String> {
        let mut by_cause: BTreeMap<_, Vec<&pb::GroupHealth>> = BTreeMap::new();
        for group in &self.status.groups {
            for refusal in &group.refusals {
                let cause = match (&*group.kind, &*refusal.cause) {
                    ("shard", "at-limit") => "at-limit of a shard",
                    ("bucket", "alarm-corrupt") => "disputed",
                    (_, cause) => cause,
                };
                by_cause.entry((!refusal.failure, cause, &refusal.members)).or_default().push(group);
            }
        }
        let sentences = by_cause.into_iter().map(|((_, cause, members), groups)| {
            let (what, remedy) = explain(cause);
            let on = if members.is_empty() { "" } else { " on " };
            format!("{what}{on}{}: {}. {remedy}.", self.names.list(members), list(&groups))
        });
        sentences.collect()
    }

    /// Returns one sentence for each unhealthy state. Each sentence lists the groups in that state.
    pub(super) fn of_groups(&self, groups: &[pb::GroupHealth]) -> Vec<String> {
        let mut by_state: BTreeMap<_, Vec<&pb::GroupHealth>> = BTreeMap::new();
        for group in groups.iter().filter(|group| group.state() != State::Healthy) {
            let state = match group.state() {
                State::NoCopy if self.status.minority || self.is_impaired(group) => State::NoQuorum,
                state => state,
            };
            let what = match state {
                State::NoQuorum if self.status.minority => "Unavailable at this member",
                State::NoQuorum if self.is_impaired(group) => "Unavailable, too few replicas can take part",
                State::NoQuorum if lacks_room(group) => "Taking no uploads, for lack of disk space",
                // The name of a coded volume ends in its code.
                State::NoCopy if group.kind == "volume" && group.name.contains('+') => {
                    "Too few fragments are left, and `quorate files lost` lists what is unreadable"
                }
                State::NoCopy => "Unavailable, no replica is left",
                State::NoQuorum => "Unavailable, no majority of the replicas is left",
                State::NoLeader => "Unavailable, no leader is elected",
                State::UnderReplicated | State::Healthy => "Too few current replicas",
                State::Unknown => "Not known to serve",
            };
            by_state.entry((Reverse((is_unavailable(group), state)), what)).or_default().push(group);
        }
        by_state.into_iter().map(|((_, what), groups)| format!("{what}: {}.", list(&groups))).collect()
    }

    /// Returns sentences that explain how the unavailable shards affect Kafka's clients.
    fn of_topics(&self) -> Vec<String> {
        let stopped = || self.status.groups.iter().filter(|it| it.kind == "shard" && is_unavailable(it));
        let catalog =
            "Without their catalog, topics cannot be created or changed, and new producers cannot start.";
        let shards =
            "The partitions and consumer groups in these shards do not serve: see `quorate topic list`.";
        let lost =
            "If `quorate recover` finds no replica of a shard, `quorate topic reset-lost` gives it up.";
        [
            (stopped().any(|group| !is_numbered_shard(group)), catalog),
            (stopped().any(is_numbered_shard), shards),
            (stopped().any(|group| group.state() == State::NoCopy && self.is_perhaps_lost(group)), lost),
        ]
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, sentence)| sentence.into())
        .collect()
    }

    fn of_disks(&self, member: &pb::MemberHealth) -> Option<String> {
        let percent = |disk: &pb::DiskSpace| {
            let total = u128::from(disk.used_bytes) + u128::from(disk.free_bytes);
            (u128::from(disk.used_bytes) * 100 / total.max(1)) as u64
        };
        let fullest = member.data_disk.iter().chain(&member.files_disk).max_by_key(|disk| percent(disk))?;
        let free = size(i64::try_from(fullest.free_bytes).unwrap_or(i64::MAX));
        let name = self.names.of(member.id);
        let has_cache = |group: &pb::GroupHealth| group.kind == "cache" && group.current.contains(&member.id);
        let consequence = match self.status.groups.iter().any(has_cache) {
            true => " Its caches may refuse new data: `quorate cache list` says which do.",
            false => "",
        };
        (percent(fullest) >= NEARLY_FULL_PERCENT).then(|| {
            format!("A disk of {name} is {} % full, with {free} free.{consequence}", percent(fullest))
        })
    }

    fn of_open_keyspaces(&self) -> Option<String> {
        let open = &self.status.open_keyspaces;
        let mut parts: Vec<String> =
            open.iter().take(MAX_NAMED).map(|name| format!("keyspace {name}")).collect();
        if open.len() > MAX_NAMED {
            parts.push(format!("{} more (see `quorate keyspace list`)", open.len() - MAX_NAMED));
        }
        let remedy = "`quorate auth keyspaces closed` makes them require the cluster's users";
        (!open.is_empty()).then(|| format!("Open to every client: {}. {remedy}.", parts.join(", ")))
    }

    fn of_tolerance(&self) -> Option<String> {
        let Ok(all) = u64::try_from(self.status.tolerance) else {
            let is_served = !self.status.groups.iter().any(is_unavailable);
            return is_served
                .then(|| "It is not known yet whether the cluster survives the loss of a member.".into());
        };
        let default = u64::try_from(self.status.default_tolerance).ok()?;
        let mut sentence = match all {
            0 => "The cluster does not survive the loss of a member".to_owned(),
            _ => format!("The cluster survives the loss of {}", counted(all, "member")),
        };
        if default > all {
            sentence += &format!("; the default keyspace survives that of {default}");
        }
        let advised = default.min(MAX_ADVISED_TOLERANCE);
        let needed = 2 * advised + 1;
        let is_degraded = self.status.groups.iter().any(|group| !group.absent.is_empty());
        if !is_degraded && advised > all && u64::from(self.status.replicas) < needed {
            let effect = if advised == default { "as safe" } else { "safer" };
            sentence += &format!(". `quorate replicas {needed}` makes the others {effect}");
        }
        Some(sentence + ".")
    }
}

fn is_numbered_shard(group: &pb::GroupHealth) -> bool {
    group.kind == "shard" && !group.name.starts_with('.')
}

/// Lists groups by their kinds and names. Volumes and shards are only counted, since their names mean nothing
/// to users.
fn list(groups: &[&pb::GroupHealth]) -> String {
    let shards = groups.iter().filter(|group| is_numbered_shard(group)).count();
    let named =
        Vec::from_iter(groups.iter().filter(|group| group.kind != "volume" && !is_numbered_shard(group)));
    let name = |group: &&&pb::GroupHealth| group_name(&group.kind, &group.name);
    let mut parts: Vec<String> = named.iter().take(MAX_NAMED).map(name).collect();
    if named.len() > MAX_NAMED {
        parts.push(format!("{} more (see `quorate status --groups`)", named.len() - MAX_NAMED));
    }
    if shards > 0 {
        parts.push(format!("{} of topics", counted(shards as u64, "shard")));
    }
    if let volumes @ 1.. = groups.len() - named.len() - shards {
        parts.push(format!("{} of objects", counted(volumes as u64, "volume")));
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes a shard on `a` and `b` that has no quorum without `b`.
    fn said(b: pb::MemberHealth, state: State, cut_off: &[u64]) -> String {
        let a = pb::MemberHealth { id: 1, state: MemberState::Up.into(), ..Default::default() };
        let shard = pb::GroupHealth {
            kind: "shard".into(),
            state: state.into(),
            absent: vec![2],
            ..Default::default()
        };
        let members = vec![a, pb::MemberHealth { id: 2, ..b }];
        let status = pb::ClusterStatusResponse { members, groups: vec![shard], ..Default::default() };
        let names = [(1, "a".to_owned()), (2, "b".to_owned())].into_iter().collect();
        Findings { status: &status, names, cut_off: cut_off.into(), listening: &[] }.sentences().join("\n")
    }

    #[test]
    fn a_volume_with_one_replica_down_and_one_full_needs_space_instead_of_recovery() {
        let volume = pb::GroupHealth {
            kind: "volume".into(),
            state: State::NoQuorum.into(),
            current: vec![1, 3],
            absent: vec![2],
            ..Default::default()
        };
        let status = pb::ClusterStatusResponse { groups: vec![volume], ..Default::default() };
        let findings =
            Findings { status: &status, names: Names::default(), cut_off: Vec::new(), listening: &[] };
        let text = findings.sentences().join("\n");
        assert!(text.contains("for lack of disk space") && !text.contains("quorate recover"), "{text}");
    }

    #[test]
    fn recovery_is_advised_only_for_members_that_may_be_lost() {
        let down = pb::MemberHealth::default;
        assert!(said(down(), State::NoQuorum, &[]).contains("quorate recover"));
        assert!(said(down(), State::NoCopy, &[]).contains("reset-lost"));
        let stalled =
            pb::MemberHealth { state: MemberState::Up.into(), dropout: "disk-stalled".into(), ..down() };
        for (text, cause) in [
            (said(down(), State::NoCopy, &[2]), "cut off from the majority: b."),
            (said(stalled, State::NoQuorum, &[]), "b has dropped out: its disk hangs."),
        ] {
            assert!(
                text.contains(cause) && !text.contains("quorate recover") && !text.contains("is left"),
                "{text}"
            );
        }
    }
}
