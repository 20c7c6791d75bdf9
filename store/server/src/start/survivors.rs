//! Checks that `--force-new-cluster` does not needlessly discard data that other members still have.
//!
//! The members in `--surviving-members` are asked how far their logs have advanced. The member that is
//! started with `--force-new-cluster` must be the most advanced, because the others adopt its directory of
//! groups. If that directory were outdated, they would remove the replicas that it does not list.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_config::{Config, Url};
use quorate_group::cluster::guards::names;
use quorate_group::cluster::report::{Progress, ReplicaReport};
use quorate_kv::{CodedVolume, GroupKind, Member, Meta, levels};
use quorate_node::groups::GroupId;
use quorate_node::identity::Identity;
use quorate_node::peers::question;
use quorate_node::peers::stream::PeerTls;
use quorate_protocol::{LogId, Recovered};
use quorate_wire::{PeerRequest, PeerResponse};

use super::error::StartError;
use super::{protocols, tls};

const QUESTION_TIMEOUT: Duration = Duration::from_secs(3);

/// What a member that was started with `--force-new-cluster` knows about itself.
pub struct Own<'a> {
    config: &'a Config,
    identity: Identity,
    progress: Progress,
    /// The groups that have data on this member.
    groups: &'a BTreeSet<GroupId>,
}

impl<'a> Own<'a> {
    /// Computes how far this member has advanced in `log`, the log of the first group.
    pub fn new(
        config: &'a Config,
        identity: Identity,
        log: &Recovered,
        groups: &'a BTreeSet<GroupId>,
    ) -> Self {
        let ends = log.entries.last().map(|entry| entry.id).into_iter().chain([log.applied]);
        let last = ends.max_by_key(|id: &LogId| id.index).unwrap_or_default();
        let chosen = ReplicaReport::chosen(log.applied.index, protocols::caps(config.protocol));
        Own { config, identity, progress: Progress::new(chosen, last), groups }
    }

    /// Returns how far a member's log of the first group has advanced, and whether the member knows a leader.
    /// Returns `None` if it does not answer.
    fn ask(&self, tls: &PeerTls, asked: &Member) -> Option<(Progress, bool)> {
        let protocol = protocols::name(self.config.protocol);
        asked.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok()).find_map(|url| {
            match question::ask(tls, protocol, &url.peer_address(), &PeerRequest::Progress, QUESTION_TIMEOUT)
            {
                Ok(PeerResponse::Progress { cluster, member, chosen, round, last, has_leader })
                    if (cluster, member) == (self.identity.cluster, asked.id) =>
                {
                    Some((Progress { chosen, round, last }, has_leader))
                }
                _ => None,
            }
        })
    }
}

/// Returns the ids of the other surviving members. `meta` is the first group's metadata, after its whole log
/// has been applied.
///
/// # Errors
/// Fails if `--force-new-cluster` and `--surviving-members` do not fit the state of the cluster, for example
/// because data would be lost needlessly.
pub fn find(own: &Own<'_>, meta: &Meta) -> Result<BTreeSet<u64>, StartError> {
    let refuse = |why| StartError::NotForced { why };
    let tls = tls::for_peers(own.config)?;
    if own.config.surviving_members.is_empty() {
        check_majority_is_lost(own, meta, &tls).map_err(refuse)?;
        return check_nothing_is_lost(own, meta).map(|()| BTreeSet::new()).map_err(refuse);
    }
    let others = named(own, meta).map_err(refuse)?;
    check_members(own, meta, &others, &tls).map_err(refuse)?;
    if let Some(shortage) =
        shortage_of_fragments(meta, |id| id == own.identity.member || others.contains(&id))
    {
        tracing::warn!("{shortage}");
    }
    Ok(others)
}

/// Describes the coded volumes that the surviving members cannot decode, if there are any.
fn shortage_of_fragments(meta: &Meta, survives: impl Fn(u64) -> bool) -> Option<String> {
    let directory = meta.directory.as_ref()?;
    let short_code = |(id, coded): (&u32, &CodedVolume)| {
        let volume = directory.volume(*id)?;
        let left = volume.replicas.iter().chain(&volume.leaving).filter(|member| survives(**member));
        (left.count() < coded.code.data().into()).then_some(coded.code)
    };
    let codes = Vec::from_iter(directory.erasure().volumes.iter().filter_map(short_code));
    let code = codes.first()?;
    Some(format!(
        "under the code {code}, an object needs the fragments of {} members, and fewer survive in {} volumes. \
         Keep the folders of blocks of all other members: see \"Failures\" in docs/s3/erasure.md",
        code.data(),
        codes.len()
    ))
}

/// Fails if this member and those that answer are a majority. The flag may then have been left in the
/// configuration, and would make two clusters of one.
fn check_majority_is_lost(own: &Own<'_>, meta: &Meta, tls: &PeerTls) -> Result<(), String> {
    let voters = BTreeSet::from_iter(meta.members.quorum_voters());
    let others = meta.members.iter().filter(|it| it.id != own.identity.member && voters.contains(&it.id));
    let running = others.filter(|member| own.ask(tls, member).is_some());
    let running = Vec::from_iter(running.map(|member| meta.members.name_of(member.id)));
    if running.is_empty()
        || running.len() + usize::from(voters.contains(&own.identity.member)) <= voters.len() / 2
    {
        return Ok(());
    }
    Err(format!(
        "a majority is left, with {}: start this member without the flag. To give up their data, stop them first",
        running.join(", ")
    ))
}

/// Fails if another member may have a group or a volume that this one lacks.
fn check_nothing_is_lost(own: &Own<'_>, meta: &Meta) -> Result<(), String> {
    let directory = meta.directory.clone().unwrap_or_default();
    let mut elsewhere = Vec::new();
    for kind in GroupKind::ALL {
        for (name, entry) in directory.of_kind(kind) {
            let holders: Vec<u64> = entry.serving().chain(entry.leaving.iter().copied()).collect();
            let is_here = match kind.has_consensus() {
                true => own.groups.contains(&entry.id),
                false => holders.contains(&own.identity.member) && directory.coded_volume(entry.id).is_none(),
            };
            elsewhere.extend((!is_here && !holders.is_empty()).then_some((kind, name)));
        }
    }
    if elsewhere.is_empty() {
        return Ok(());
    }
    let shortage = shortage_of_fragments(meta, |id| id == own.identity.member);
    Err(format!(
        "this member has no replica of {}{}. Name all members that are left in --surviving-members, so that \
         their replicas are used. If there is no other, add --surviving-members={}",
        names(elsewhere.into_iter()),
        shortage.map(|shortage| format!("; {shortage}")).unwrap_or_default(),
        own.config.name
    ))
}

/// Returns the ids of the other members in `--surviving-members`.
fn named(own: &Own<'_>, meta: &Meta) -> Result<BTreeSet<u64>, String> {
    let mut ids = BTreeSet::new();
    for text in own.config.surviving_members.iter().filter(|text| **text != own.config.name) {
        let is_meant = |member: &&Member| member.name == *text || format!("{:x}", member.id) == *text;
        let meant: Vec<&Member> = meta.members.iter().filter(is_meant).collect();
        let [member] = meant[..] else {
            let all = Vec::from_iter(meta.members.iter().map(|member| meta.members.name_of(member.id)));
            return Err(format!("{text} does not name exactly one of the members {}", all.join(", ")));
        };
        ids.extend(Some(member.id).filter(|id| *id != own.identity.member));
    }
    Ok(ids)
}

fn check_members(own: &Own<'_>, meta: &Meta, others: &BTreeSet<u64>, tls: &PeerTls) -> Result<(), String> {
    if !others.is_empty() {
        if others.len() + 1 == meta.members.len() {
            return Err("no member is lost: start without this flag and --surviving-members".into());
        }
        if meta.level < levels::RECOVERY {
            return Err("other members can stay only once the upgrade to release 0.4 is complete".into());
        }
    }
    for member in meta.members.iter().filter(|member| member.id != own.identity.member) {
        let name = meta.members.name_of(member.id);
        return Err(match (own.ask(tls, member), others.contains(&member.id)) {
            (None, true) => format!("member {name} does not answer: start it as usual first"),
            (Some((_, true)), _) => {
                format!("member {name} has a leader: start this member as usual, and see `quorate recover`")
            }
            (Some(_), false) => format!("member {name} runs: add it to --surviving-members"),
            (Some((progress, _)), true) if progress > own.progress => format!(
                "member {name} has a later log than this one: start this member as usual, and use the flags \
                 with {name}"
            ),
            (None, false) | (Some(_), true) => continue,
        });
    }
    Ok(())
}
