//! Describes the health of a cluster in sentences, with the worst finding first.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::group_health::State;
use quorate_api::proto::quorate::member_health::State as MemberState;

use crate::commands::files::counted;
use crate::commands::names::Names;
use crate::commands::output::size;

/// The maximum number of groups that one sentence lists by name.
const MAX_NAMED: usize = 20;

/// `quorate status` reports a disk as nearly full once its usage reaches this percentage.
const NEARLY_FULL_PERCENT: u64 = 80;

pub(super) fn state_name(group: &pb::GroupHealth) -> String {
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

pub(super) struct Findings<'a> {
    status: &'a pb::ClusterStatusResponse,
    pub(super) names: Names,
}

impl<'a> Findings<'a> {
    pub(super) fn new(status: &'a pb::ClusterStatusResponse) -> Self {
        let names = status.members.iter().map(|member| (member.id, member.name.clone())).collect();
        Findings { status, names }
    }

    pub(super) fn sentences(&self) -> Vec<String> {
        let mut sentences = self.of_groups(&self.status.groups);
        for (state, what) in [
            (MemberState::Down, "Down"),
            (MemberState::OlderRelease, "Of an older release, without a report"),
        ] {
            let members = self.members_in(state);
            sentences
                .extend((!members.is_empty()).then(|| format!("{what}: {}.", self.names.list(&members))));
        }
        if self.status.groups.iter().any(|group| matches!(group.state(), State::NoQuorum | State::NoCopy)) {
            sentences
                .push("If members are lost for good, `quorate recover` brings back what is left.".into());
        }
        sentences.extend(self.of_topics());
        sentences.extend(self.status.members.iter().filter_map(|member| self.of_disks(member)));
        sentences.extend(self.of_open_keyspaces());
        sentences.extend(self.of_tolerance());
        sentences
    }

    /// Returns the reason for `quorate status` to fail, or `None` if there is none.
    pub(super) fn failure(&self) -> Option<String> {
        if self.status.groups.iter().any(is_unavailable) {
            return Some("a part of the cluster is unavailable".into());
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
        (down > 0)
            .then(|| format!("the cluster serves, with {down} of {} members down", self.status.members.len()))
    }

    fn members_in(&self, state: MemberState) -> Vec<u64> {
        self.status.members.iter().filter(|member| member.state() == state).map(|member| member.id).collect()
    }

    /// Returns one sentence for each unhealthy state. Each sentence lists the groups in that state.
    pub(super) fn of_groups(&self, groups: &[pb::GroupHealth]) -> Vec<String> {
        let mut by_state: BTreeMap<_, Vec<&pb::GroupHealth>> = BTreeMap::new();
        for group in groups.iter().filter(|group| group.state() != State::Healthy) {
            by_state.entry(Reverse((is_unavailable(group), group.state()))).or_default().push(group);
        }
        let sentence = |(Reverse((_, state)), groups): (Reverse<(bool, State)>, Vec<_>)| {
            let what = match state {
                State::NoCopy => "Unavailable, no replica is left",
                State::NoQuorum => "Unavailable, no majority of the replicas is left",
                State::NoLeader => "Unavailable, no leader is elected",
                State::UnderReplicated | State::Healthy => "Too few current replicas",
                State::Unknown => "Not known to serve",
            };
            format!("{what}: {}.", list(&groups))
        };
        by_state.into_iter().map(sentence).collect()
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
            (stopped().any(|group| group.state() == State::NoCopy), lost),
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
        let needed = 2 * default + 1;
        if default > all && u64::from(self.status.replicas) < needed {
            sentence += &format!(". `quorate replicas {needed}` makes the others as safe");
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
