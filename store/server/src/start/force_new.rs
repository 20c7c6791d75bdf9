//! `--force-new-cluster`: a member keeps its data and continues without the cluster's majority.
//!
//! This is for a cluster that has lost its majority permanently. No quorum is left to say what was chosen, so
//! the member decides alone, as if it were the only voter. It applies the log entries that it has not applied
//! yet, up to the first hole in the log. Then it removes the lost members from its members table, and resets
//! the log to an index above any that the log has ever held. A write that was in progress may be kept,
//! although it was never acknowledged. Keyspaces skip the revisions that the lost members may have used.
//!
//! | other [survivors](super::survivors) | what is rewritten |
//! |---|---|
//! | none | every group that has a replica here. The other groups stay in the directory, without a replica |
//! | some | only the first group. The survivors get its state as a snapshot, and `quorate recover` then rebuilds the other groups |
//!
//! The new state is made durable before the log is reset. After a crash between these two steps, the state
//! already contains the old log's entries, and the next start completes the work. The cluster and the member
//! keep their ids, as in etcd; a former member that comes back is told that it was removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_config::Config;
use quorate_group::{FIRST_GROUP, applied_id, position};
use quorate_kv::{
    DEFAULT_KEYSPACE, GroupKind, Member, Members, Meta, Rebuild, Recovery, State, Storage, VoterPolicy,
    Voting, revision_after_loss,
};
use quorate_node::groups::GroupId;
use quorate_node::replica::replay::Replay;
use quorate_node::replica::ticks::wall_us;
use quorate_protocol::{Index, LogId, Membership, NodeId, WriteOp};
use quorate_storage::Store;

use super::data_dir::{Opened, OpenedGroup};
use super::error::StartError;
use super::services::Services;
use super::survivors::{self, Own};

/// Rewrites the data directory so that this member continues without the lost members. The data directory
/// must then be opened again.
///
/// # Errors
/// Fails if the member has no data yet, if replicas on other members would be lost needlessly, or if the disk
/// fails.
pub fn force(config: &Config, services: &Services, opened: Opened) -> Result<(), StartError> {
    let Opened { identity, mut wal, groups, .. } = opened;
    let has_data = |group: &OpenedGroup| group.state.meta().applied_index > 0;
    if !has_data(&groups[0]) {
        return Err(StartError::NothingToKeep { directory: config.data_dir.clone() });
    }
    let here: BTreeSet<GroupId> = groups.iter().filter(|group| has_data(group)).map(|it| it.id).collect();
    let own = Own::new(config, identity, &groups[0].recovered, &here);
    let mut groups = groups.into_iter();
    let first = groups.next().expect("the first group is always there");
    let meta = rewrite(services, GroupKind::Keyspace, first, identity.member, |state| {
        let others = survivors::find(&own, state.meta())?;
        Ok(match others.is_empty() {
            true => alone(config, state.meta(), identity.member, &here),
            false => with_survivors(state, identity.member, &others),
        })
    })?;
    let mut reset = |name: &str, id, meta: &Meta| {
        wal.append(id, &[WriteOp::Reset { id: applied_id(meta) }])?;
        tracing::warn!(group = name, revision = meta.revision, "it continues from this member's replica");
        wal.commit()
    };
    reset(DEFAULT_KEYSPACE, FIRST_GROUP, &meta)?;
    let directory = meta.directory.unwrap_or_default();
    let is_alone = meta.members.len() == 1;
    for group in groups.filter(|group| is_alone && here.contains(&group.id)) {
        // A group that the directory does not list was deleted. Its files are removed at startup.
        let Some((name, entry)) = directory.iter().find(|(_, entry)| entry.id == group.id) else { continue };
        let kind = GroupKind::of(name);
        let change = |state: &mut State<Store>| {
            // Make a shard's applied index jump. The shard then knows that it may have lost records, and does
            // not reuse their offsets.
            if kind.has_offsets() {
                skip_indexes(state, identity.member);
            }
            Ok(alone(config, state.meta(), identity.member, &here))
        };
        reset(name, entry.id, &rewrite(services, kind, group, identity.member, change)?)?;
    }
    for (group, _) in directory.iter().filter(|(_, entry)| entry.replicas.is_empty()) {
        tracing::warn!(group, "no member that is left has a replica of it, so it is lost");
    }
    tracing::warn!("a right that was withdrawn after this member's last entry is back: check users and keys");
    let next = if is_alone { "this member is the only one now" } else { "now run `quorate recover`" };
    tracing::warn!("{next}; start this member without --force-new-cluster from now on");
    Ok(wal.seal()?)
}

/// Applies a group's log to its state in memory. Then makes the state durable, with the metadata that
/// `change` returns and with member `own` as the only voter. Returns that metadata. If `change` fails,
/// nothing is written.
fn rewrite(
    services: &Services,
    kind: GroupKind,
    OpenedGroup { id, state, files, recovered, .. }: OpenedGroup,
    own: u64,
    change: impl Fn(&mut State<Store>) -> Result<Meta, StartError>,
) -> Result<Meta, StartError> {
    let save = |state: &mut State<Store>| {
        if kind == GroupKind::Keyspace {
            state.skip_revisions(revision_after_loss(state.revision(), wall_us()));
        }
        let meta = Meta { membership: Membership::new([NodeId(own)], []).to_bytes(), ..change(state)? };
        state.storage_mut().set_meta(&meta);
        state.storage_mut().checkpoint(true)?;
        Ok(meta)
    };
    let mut saved = None;
    let finish = &mut |state: &mut State<Store>| saved = Some(save(state));
    let service = services.of(kind).expect("a kind with consensus has a service");
    service.replay(Replay { group: id, store: state, files, recovered, finish })?;
    saved.expect("a replay calls `finish`")
}

/// Returns `meta` with `own` as the only member. `here` lists the groups that have a replica on this member.
fn alone(config: &Config, meta: &Meta, own: u64, here: &BTreeSet<GroupId>) -> Meta {
    let mut meta = Meta { members: Arc::new(without_others(config, &meta.members, own)), ..meta.clone() };
    if let Some(directory) = &mut meta.directory {
        Arc::make_mut(directory).continue_alone(own, |id| here.contains(&id));
    }
    meta
}

/// Advances the applied index far beyond any index that a replica holds, as a [`Rebuild`] does.
fn skip_indexes(state: &mut State<Store>, own: u64) {
    let last = applied_id(state.meta());
    let (index, ballot) = position(LogId { index: Index(Rebuild::after(own, last.index.0).index), ..last });
    state.apply_noop(index, ballot);
}

/// Returns the first group's metadata, in which all members except `own` and `others` are marked as lost.
/// Also advances the applied index beyond any that the other survivors have reached, so that they all receive
/// this state as a snapshot.
fn with_survivors(state: &mut State<Store>, own: u64, others: &BTreeSet<u64>) -> Meta {
    skip_indexes(state, own);
    let mut meta = state.meta().clone();
    let ids = meta.members.iter().map(|member| member.id);
    let lost: BTreeSet<u64> = ids.filter(|id| *id != own && !others.contains(id)).collect();
    Arc::make_mut(&mut meta.members).force_voter(own);
    meta.members = Arc::new(meta.members.without(&lost).expect("this member votes"));
    Arc::make_mut(meta.directory.get_or_insert_default()).recover(&Recovery { lost, ..Recovery::default() });
    meta
}

fn without_others(config: &Config, members: &Members, own: u64) -> Members {
    let others = members.iter().map(|member| member.id);
    let removed: BTreeSet<u64> =
        members.removed().iter().copied().chain(others).filter(|id| *id != own).collect();
    let own = members.get(own).cloned().unwrap_or_else(|| Member {
        id: own,
        peer_urls: config.initial_advertise_peer_urls.iter().map(ToString::to_string).collect(),
        ..Member::default()
    });
    let own = Member { is_learner: false, is_returning: false, ..own };
    let chosen = Some(members.voting().policy).filter(|policy| *policy != VoterPolicy::Inherited);
    let voting = Voting { policy: chosen.unwrap_or_default(), ..Voting::default() };
    Members::from_parts(vec![own], removed)
        .and_then(|alone| alone.with_voting(voting))
        .expect("one member, which is not among the removed")
}
