//! Serves the calls to a group in the consumer protocol, and converts groups between the two protocols.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_consumers::classic::PROTOCOL_TYPE;
use quorate_consumers::{
    ClassicMember, Group, Heartbeat, JOIN_EPOCH, Lookup, Now, Policy, Profile, Progress, Resolution,
    STATIC_LEAVE_EPOCH, Topics, Update,
};
use quorate_group::Context;
use quorate_kv::Storage;

use super::consumers::{Hosted, Scope, Served};
use super::membership::Answers;
use super::{Coordinator, delete_offsets, fit_offsets, send};
use crate::command::Command;
use crate::consumer::{MemberCall, MemberRequest, policy};
use crate::error::Error;
use crate::group::{GroupAnswer, GroupCall, GroupRecord, Identity, Joined, Member, Offset, Sync};
use crate::limits::MAX_MEMBER_ID_BYTES;
use crate::shard::Output;
use crate::topic::PartitionId;

impl<S: Storage> Scope<'_, S> {
    fn policy(&self) -> Policy {
        policy(self.state.cluster_settings()).with(&self.state.group_settings(self.name))
    }
}

impl Coordinator {
    pub(super) fn serve_consumers<S: Storage>(
        &mut self,
        scope: &Scope<'_, S>,
        hosted: &mut Hosted,
        mut call: GroupCall,
    ) -> Result<Served, Error> {
        let name = scope.name;
        let done = fit_offsets(scope.state, name, scope.owner, &mut call)?.unwrap_or(GroupAnswer::Done);
        let group = &hosted.group;
        Ok(match call {
            GroupCall::Member(request) => self.serve_member(scope, hosted, *request)?,
            GroupCall::Sync(request) => Served::AfterChanges(sync(hosted.changeable()?, request)?),
            GroupCall::Leave(members) => {
                let group = hosted.changeable()?;
                let leave =
                    |it: &Identity| group.leave(&it.id, it.instance.as_deref()).err().map(Error::from);
                Served::AfterChanges(GroupAnswer::Each(members.iter().map(leave).collect()))
            }
            GroupCall::Commit { identity, generation, offsets } => {
                if generation >= 0 || !group.is_empty() {
                    check_commit(group, &identity, generation, &offsets)?;
                }
                let offsets = offsets.into_iter().map(|(id, offset)| (id, Some(offset))).collect();
                Served::AfterCommand(Command::SetOffsets { group: name.into(), offsets }.into(), done)
            }
            GroupCall::CommitInTransaction { identity, generation, offsets, ticket } => {
                if generation >= 0 || identity != Identity::default() {
                    check_commit(group, &identity, generation, &offsets)?;
                }
                Served::AfterCommand(
                    Command::HoldOffsets { ticket, group: name.into(), offsets }.into(),
                    done,
                )
            }
            GroupCall::CheckEpoch { id, epoch } => {
                group.check_epoch(&id, epoch).map(|()| Served::Now(done))?
            }
            GroupCall::DeleteOffsets(partitions) => {
                let subscribed = group.subscribed_names().into_iter().map(str::as_bytes).collect();
                let (command, answer) = delete_offsets(name, Some(subscribed), &partitions)?;
                Served::AfterCommand(command.into(), answer)
            }
            GroupCall::Describe => {
                Served::Now(GroupAnswer::Consumers { state: group.state().into(), group: group.describe() })
            }
            GroupCall::Delete | GroupCall::DeleteWithin(_) if !group.is_empty() => {
                return Err(Error::GroupNotEmpty);
            }
            GroupCall::Delete | GroupCall::DeleteWithin(_) if hosted.is_saving() => {
                return Err(Error::Unavailable);
            }
            GroupCall::Delete | GroupCall::DeleteWithin(_) => {
                Served::AfterCommand(super::deletion(name, call).into(), done)
            }
            // Such a join or heartbeat comes from a member of the cluster that has yet to learn of its level.
            GroupCall::Join(_) | GroupCall::Heartbeat { .. } => return Err(Error::Unavailable),
            _ => return Err(Error::Internal),
        })
    }

    fn serve_member<S: Storage>(
        &mut self,
        scope: &Scope<'_, S>,
        hosted: &mut Hosted,
        MemberRequest { call, user, resolution }: MemberRequest,
    ) -> Result<Served, Error> {
        let group = hosted.changeable()?;
        match call {
            MemberCall::Heartbeat(heartbeat) if heartbeat.epoch < JOIN_EPOCH => leave(group, heartbeat),
            MemberCall::Heartbeat(heartbeat) => {
                let update = group.check_heartbeat(heartbeat, user)?;
                self.update(scope, group, update, resolution, GroupAnswer::Progress)
            }
            MemberCall::ClassicJoin(join) if group.is_empty() => {
                if !join.member.identity.id.is_empty() {
                    return Err(Error::UnknownMember);
                }
                hosted.successor = classic_record(group);
                Ok(Served::AfterChanges(GroupAnswer::Pending(String::new())))
            }
            MemberCall::ClassicJoin(join) => {
                let ClassicMember { id, profile, .. } = from_member(join.member);
                let first = profile.protocols.first().filter(|_| join.protocol_type == PROTOCOL_TYPE);
                let protocol = first.ok_or(Error::InconsistentProtocol)?.0.clone();
                if id.len() > MAX_MEMBER_ID_BYTES {
                    return Err(Error::UnknownMember);
                }
                let is_new = id.is_empty();
                let Policy { can_upgrade, can_downgrade, .. } = scope.policy();
                let can_migrate = can_upgrade || can_downgrade;
                if is_new && !can_migrate {
                    return Err(Error::InconsistentProtocol);
                }
                if is_new && join.needs_known_id && profile.instance.is_none() {
                    return Ok(Served::Now(GroupAnswer::IdRequired(join.new_id)));
                }
                let id = if is_new { join.new_id } else { id };
                let update = group.check_join(id.clone(), is_new, profile, user)?;
                self.update(scope, group, update, resolution, |progress| {
                    let group = record_of(progress.epoch, protocol, Vec::new());
                    GroupAnswer::Joined(Joined { id, group, keeps_assignment: false })
                })
            }
            MemberCall::ClassicHeartbeat { identity: Identity { id, instance }, generation } => {
                let update = group.check_classic_heartbeat(&id, instance.as_deref(), generation, user)?;
                let served = self.update(scope, group, update, resolution, |_| GroupAnswer::Done)?;
                let is_applied = matches!(served, Served::AfterChanges(_));
                if is_applied && group.request_join(&id, scope.now.ms) {
                    return Err(Error::RebalanceInProgress);
                }
                if is_applied && scope.policy().can_downgrade {
                    hosted.successor = classic_record(group);
                }
                Ok(served)
            }
        }
    }

    /// Applies an update, or asks for its resolution.
    fn update<S: Storage>(
        &mut self,
        scope: &Scope<'_, S>,
        group: &mut Group,
        mut update: Update,
        resolution: Option<Resolution>,
        answer: impl FnOnce(Progress) -> GroupAnswer,
    ) -> Result<Served, Error> {
        let Some(mut resolution) = resolution.filter(|it| group.is_resolved(&update, it)) else {
            return Ok(Served::Now(GroupAnswer::Lookup(group.lookup(update, scope.now.stamp))));
        };
        let mut more_bytes = group.growth(&update, &resolution);
        if self.check_room(scope.state, scope.owner, false, &|| group.bytes(), more_bytes).is_err() {
            // A refusal is fatal for a consumer. Its next heartbeat finds the new partitions again.
            group.defer_new_partitions(&mut update, &mut resolution);
            more_bytes = group.growth(&update, &resolution);
            self.check_room(scope.state, scope.owner, false, &|| group.bytes(), more_bytes)?;
        }
        let progress = group.apply(update, resolution, &scope.policy(), scope.now)?;
        self.bytes += more_bytes;
        Ok(Served::AfterChanges(answer(progress)))
    }

    /// Serves the first heartbeat to a group that is classic or does not exist. Sets `hosted` if it succeeds.
    pub(super) fn upgrade<S: Storage>(
        &mut self,
        scope: &Scope<'_, S>,
        MemberRequest { call, user, resolution }: MemberRequest,
        hosted: &mut Option<Hosted>,
        context: &mut Context<Output>,
    ) -> Result<Served, Error> {
        let MemberCall::Heartbeat(heartbeat) = call else { return Err(Error::Internal) };
        let classic = self.groups.get(scope.name);
        if classic.is_some_and(|it| it.is_saving()) {
            return Err(Error::Unavailable);
        }
        let record = classic.map(|it| it.record()).or_else(|| scope.state.group(scope.name));
        let is_new = record.is_none();
        let (mut group, classic_names) = convert(scope, record.unwrap_or_default(), resolution.as_ref())?;
        let update = group.check_heartbeat(heartbeat, user)?;
        let is_current =
            |it: &Resolution| it.lookup.classic_names == classic_names && group.is_resolved(&update, it);
        let Some(resolution) = resolution.filter(is_current) else {
            let lookup = Lookup { classic_names, digest: None, ..group.lookup(update, scope.now.stamp) };
            return Ok(Served::Now(GroupAnswer::Lookup(lookup)));
        };
        let held = classic.map_or(0, |it| it.bytes());
        let more_bytes = (group.bytes() + group.growth(&update, &resolution)).saturating_sub(held);
        self.check_room(scope.state, scope.owner, is_new, &|| held, more_bytes)?;
        let progress = group.apply(update, resolution, &scope.policy(), scope.now)?;
        self.bytes = self.bytes() + more_bytes;
        // The joins and syncs that wait are repeated, and then reach the converted group.
        let mut answers = Answers::new();
        for (id, mut session) in self.groups.remove(scope.name).into_iter().flat_map(|it| it.sessions) {
            session.answer(Ok(GroupAnswer::Pending(id)), &mut answers);
        }
        send(answers, context);
        *hosted = Some(Hosted::new(group));
        Ok(Served::AfterChanges(GroupAnswer::Progress(progress)))
    }
}

fn convert<S: Storage>(
    scope: &Scope<'_, S>,
    record: GroupRecord,
    resolution: Option<&Resolution>,
) -> Result<(Group, BTreeSet<String>), Error> {
    let can_change_online = record.protocol_type == PROTOCOL_TYPE && scope.policy().can_upgrade;
    if !record.members.is_empty() && !can_change_online {
        return Err(Error::GroupNotConvertible);
    }
    let no_topics = Topics::new();
    let topics = resolution.map_or(&no_topics, |it| &it.classic_topics);
    let stamp = resolution.map_or(0, |it| it.lookup.stamp.min(scope.now.stamp));
    let members = record.members.into_iter().map(from_member);
    Ok(Group::from_classic(record.generation, members, topics, Now { stamp, ..scope.now })?)
}

fn check_commit(
    group: &Group,
    identity: &Identity,
    epoch: i32,
    offsets: &[(PartitionId, Offset)],
) -> Result<(), Error> {
    Ok(group.check_commit(&identity.id, epoch, offsets.iter().map(|(id, _)| (id.topic.0, id.index)))?)
}

fn leave(group: &mut Group, Heartbeat { id, epoch, instance, .. }: Heartbeat) -> Result<Served, Error> {
    match instance.as_deref() {
        Some(instance) if epoch == STATIC_LEAVE_EPOCH => group.release_instance(&id, instance)?,
        instance => group.leave(&id, instance)?,
    }
    Ok(Served::AfterChanges(GroupAnswer::Progress(Progress { epoch, ..Progress::default() })))
}

fn sync(group: &Group, request: Sync) -> Result<GroupAnswer, Error> {
    let Identity { id, instance } = &request.identity;
    let (protocol, assignment) = group.sync(id, instance.as_deref(), request.generation)?;
    if request.protocol_type.is_some_and(|said| said != PROTOCOL_TYPE)
        || request.protocol.is_some_and(|said| said != protocol)
    {
        return Err(Error::InconsistentProtocol);
    }
    Ok(GroupAnswer::Synced { protocol_type: PROTOCOL_TYPE.into(), protocol, assignment })
}

fn record_of(generation: i32, protocol: String, members: Vec<Member>) -> GroupRecord {
    GroupRecord { generation, protocol_type: PROTOCOL_TYPE.into(), protocol, leader: String::new(), members }
}

/// Returns the classic form of a group, if it is ready for that. It has no leader yet, so it rebalances.
fn classic_record(group: &Group) -> Option<GroupRecord> {
    Some(record_of(group.epoch(), String::new(), group.to_classic()?.into_iter().map(to_member).collect()))
}

fn from_member(member: Member) -> ClassicMember {
    let profile = Profile {
        instance: member.identity.instance,
        client_id: member.client_id,
        client_host: member.client_host,
        session_timeout_ms: member.session_timeout_ms,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        protocols: member.protocols,
        ..Profile::default()
    };
    ClassicMember { id: member.identity.id, profile, assignment: member.assignment }
}

fn to_member(ClassicMember { id, profile, assignment }: ClassicMember) -> Member {
    Member {
        identity: Identity { id, instance: profile.instance },
        client_id: profile.client_id,
        client_host: profile.client_host,
        session_timeout_ms: profile.session_timeout_ms,
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        protocols: profile.protocols,
        assignment,
    }
}
