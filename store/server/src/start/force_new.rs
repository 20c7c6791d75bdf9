//! `--force-new-cluster`: a member keeps its data and continues alone.
//!
//! This is for a cluster that has lost its majority permanently. No quorum is left to say what was chosen, so
//! the member decides alone, as the only voter of its protocol would. It applies the log entries that its
//! state has not applied yet, up to the first hole in the log. Then it removes the other members from its
//! members table, and resets the log to an index above any that the log has ever held.
//!
//! Data that only the others had is lost, including keyspaces without a replica here. A write that was in
//! progress may be kept, although it was never acknowledged.
//!
//! The state is durable before the log is changed. After a crash between these two steps, the state already
//! contains the old log's entries, and the next start with the flag completes the work. The ids stay, as in
//! etcd; a former member that comes back is told that it was removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_group::FIRST_GROUP;
use quorate_kv::{Directory, GroupKind, Member, Members, Meta, State, Storage};
use quorate_node::replica::replay::Replay;
use quorate_protocol::{LogId, Membership, NodeId, WriteOp};
use quorate_storage::Store;

use super::data_dir::{Opened, OpenedGroup};
use super::error::StartError;
use super::services::Services;
use quorate_config::Config;
use quorate_node::groups::GroupId;

/// Makes this member the only one, on disk. The directory must then be opened again.
///
/// # Errors
/// The member has no data yet, or its disk fails.
pub fn make_only_member(config: &Config, services: &Services, opened: Opened) -> Result<(), StartError> {
    let Opened { identity, mut wal, groups, .. } = opened;
    if groups[0].state.meta().applied_index == 0 {
        return Err(StartError::NothingToKeep { directory: config.data_dir.clone() });
    }
    let has_data = |group: &OpenedGroup| group.state.meta().applied_index > 0;
    let here: BTreeSet<GroupId> =
        groups.iter().filter(|group| has_data(group)).map(|group| group.id).collect();
    // The first group comes first, and its directory says which kind each other group has.
    let mut directory: Option<Arc<Directory>> = None;
    for OpenedGroup { id, state, files, recovered, .. } in groups {
        let listed =
            directory.iter().flat_map(|directory| directory.iter()).find(|(_, group)| group.id == id);
        let kind = match listed {
            Some((name, _)) => GroupKind::of(name),
            None if id == FIRST_GROUP => GroupKind::Keyspace,
            // The directory no longer lists this group, so it was deleted. Its files are removed at startup.
            None => continue,
        };
        let Some(service) = services.of(kind) else { continue };
        let mut last = LogId::default();
        let mut former = 0;
        let mut revision = 0;
        let mut finish = |state: &mut State<Store>, end| {
            last = end;
            directory = directory.take().or_else(|| state.meta().directory.clone());
            let only = Membership::new([NodeId(identity.member)], []);
            revision = state.meta().revision;
            former = state.members().len().saturating_sub(1);
            let meta = Meta {
                members: Arc::new(without_others(config, state.members(), identity.member)),
                membership: only.to_bytes(),
                directory: state
                    .meta()
                    .directory
                    .as_deref()
                    .map(|found| reduced(found, identity.member, &here)),
                ..state.meta().clone()
            };
            let store = state.storage_mut();
            store.set_meta(&meta);
            store.checkpoint(true)?;
            Ok(())
        };
        service.replay(Replay { group: id, store: state, files, recovered, finish: &mut finish })?;
        wal.append(id, &[WriteOp::Reset { id: last }])?;
        wal.commit()?;
        tracing::warn!(
            group = id,
            former,
            revision,
            "this member is the only one now, with the data it had; start it without --force-new-cluster from now on"
        );
    }
    Ok(wal.seal()?)
}

/// Returns the directory reduced to the keyspaces that have a replica here.
fn reduced(directory: &Directory, own: u64, here: &BTreeSet<GroupId>) -> Arc<Directory> {
    let mut directory = directory.clone();
    for keyspace in directory.reduce_to(own, |id| here.contains(&id)) {
        tracing::warn!(keyspace, "this member had no replica of it, so it is lost");
    }
    Arc::new(directory)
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
    Members::from_parts(vec![own], removed).expect("one member, which is not among the removed")
}
