//! The group coordinator of a shard: the volatile state of consumer groups on the shard's leader.
//!
//! Heartbeats, timers and rebalances in progress are not replicated. A group's members and their assignment
//! are stored when a rebalance ends, and the members learn their assignment only after that. So a new leader
//! continues with a stable group, and gives each member a whole session timeout.
//!
//! When a consumer commits offsets, the coordinator checks the consumer's generation, and then proposes the
//! offsets as a command of the leader. The log orders that command before the `GroupRecord` of any later
//! generation, so the next consumer to own a partition finds the offset. A deposed leader can commit nothing.
//!
//! That is the classic protocol. [`consumers`] hosts the groups that use the consumer protocol.

mod connections;
mod consumer_calls;
mod consumers;
mod membership;
mod rebalance;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_consumers::Now;
use quorate_group::{Context, Replicated};
use quorate_kv::Storage;
use quorate_kv::application::{Application, Resource};
use quorate_protocol::codec::Writer;

use crate::command::{Command, Outcome, Proposal};
use crate::error::Error;
use crate::group::{GroupAnswer, GroupCall, GroupRequest, GroupState, Identity, Listed, Offset};
use crate::limits::{Limit, MAX_GROUP_BYTES, usable_bytes};
use crate::shard::{Output, ShardState};
use crate::topic::PartitionId;
use consumers::{Hosted, Scope};
use membership::{Answers, Group};

/// The maximum number of commands that have been proposed but not applied.
const MAX_IN_FLIGHT: usize = 10_000;

/// A command that has been proposed but not applied.
#[derive(Debug)]
enum InFlight {
    /// A consumer's request waits for the command. Holds the request's token, and the answer to send once the
    /// command is applied.
    Request(u64, GroupAnswer),
    /// The command stores the `GroupRecord` of this consumer group, as of this generation.
    Record(String, i32),
    /// The command stores the changes of this group in the consumer protocol.
    Changes(String),
}

#[derive(Debug)]
pub(crate) struct Coordinator {
    /// The consumer groups that have members, or whose last `GroupRecord` is not applied yet.
    groups: BTreeMap<String, Group>,
    /// Likewise, the groups in the consumer protocol. No name is in both maps.
    consumers: BTreeMap<String, Hosted>,
    /// The [stamp](Now::stamp) of the latest call.
    stamp: u64,
    in_flight: BTreeMap<u64, InFlight>,
    /// The request numbers of the commands that the orderer has dropped since the last tick.
    dropped: Vec<u64>,
    next_request: u64,
    /// An upper bound on the memory that the members of all consumer groups take. Each tick recomputes it.
    bytes: usize,
    /// For each producer id, the connection on which it may add offsets to its transactions.
    connections: BTreeMap<i64, u64>,
}

impl Coordinator {
    pub fn new<S: Storage>(state: &ShardState<S>, now_ms: u64) -> Self {
        let load = |name: String| {
            let record = state.group(&name).filter(|record| !record.members.is_empty())?;
            Some((name, Group::new(record, now_ms)))
        };
        let groups: BTreeMap<String, Group> = state.group_names().into_iter().filter_map(load).collect();
        let stamp = state.store().meta().applied_index << 20;
        let consumers = Hosted::load_all(state, Now { ms: now_ms, stamp });
        Coordinator {
            bytes: bytes_of(&groups, &consumers, |_| true),
            groups,
            consumers,
            stamp,
            in_flight: BTreeMap::new(),
            dropped: Vec::new(),
            connections: BTreeMap::new(),
            // All commands of earlier leaders are applied by now, but the orderer's notice that one was
            // dropped may still arrive. Fresh request numbers keep such a notice from matching a new command.
            next_request: state.store().meta().applied_index << 20,
        }
    }

    fn group_count(&self) -> u64 {
        (self.groups.len() + self.consumers.len()) as u64
    }

    pub fn is_active(&self) -> bool {
        self.group_count() > 0 || !self.in_flight.is_empty()
    }

    pub fn bytes(&self) -> usize {
        // A coordinator without consumer groups gets no ticks, so `bytes` may still include removed groups.
        if self.group_count() == 0 { 0 } else { self.bytes }
    }

    pub fn deferred_assignments(&self) -> u64 {
        self.consumers.values().filter(|it| it.group.has_deferred_partitions()).count() as u64
    }

    /// Fails all requests that wait, because this replica no longer leads.
    pub fn resign(self, context: &mut Context<Output>) {
        let mut answers = Answers::new();
        self.groups.into_values().for_each(|mut group| group.answer_all(Error::NotHere, &mut answers));
        self.consumers.into_values().for_each(|hosted| hosted.resign(&mut answers));
        for command in self.in_flight.into_values() {
            if let InFlight::Request(token, _) = command {
                answers.push((token, Err(Error::OutcomeUnknown)));
            }
        }
        send(answers, context);
    }

    pub fn handle<S: Storage>(
        &mut self,
        state: &ShardState<S>,
        token: u64,
        GroupRequest { group: name, call }: GroupRequest,
        owner: Option<&Application>,
        context: &mut Context<Output>,
    ) {
        if matches!(call, GroupCall::List) {
            return send([(token, Ok(GroupAnswer::Listed(self.list(state))))].into(), context);
        }
        let Some(call) = self.unless_delayed(call) else {
            return send([(token, Err(Error::TransactionIsEnding))].into(), context);
        };
        let now_ms = context.now.monotonic_ms;
        self.stamp = self.stamp.saturating_add(1);
        let scope = Scope { state, name: &name, owner, now: Now { ms: now_ms, stamp: self.stamp } };
        let Some(mut call) = self.route(&scope, token, call, context) else { return };
        let mut answers = Answers::new();
        let stored = || state.group(&name).map(|record| Group::new(record, now_ms));
        let found = self.groups.remove(&name).or_else(stored);
        let admitted = self.admit(state, found.as_ref(), owner, &call);
        let result = admitted.and_then(|()| fit_offsets(state, &name, owner, &mut call));
        let mut group = found.unwrap_or_default();
        group.settings.clone_from(state.cluster_settings());
        let bytes_before = matches!(call, GroupCall::Join(_) | GroupCall::Sync(_)).then(|| group.bytes());
        let served = result.and_then(|partial| {
            let served = serve(&name, &mut group, token, call, now_ms, &mut answers)?;
            Ok(served.map(|(command, answer)| (command, partial.unwrap_or(answer))))
        });
        match served {
            Ok(None) => {}
            Ok(Some((command, answer))) => self.propose(command, InFlight::Request(token, answer), context),
            Err(error) => answers.push((token, Err(error))),
        }
        self.bytes += bytes_before.map_or(0, |before| group.bytes().saturating_sub(before));
        self.settle(name, group, &mut answers, context);
        send(answers, context);
    }

    /// Checks that a call's consumer group exists or may be created, and that the call exceeds no limit.
    fn admit<S: Storage>(
        &self,
        state: &ShardState<S>,
        group: Option<&Group>,
        owner: Option<&Application>,
        call: &GroupCall,
    ) -> Result<(), Error> {
        let (missing, more_bytes) = match call {
            GroupCall::Join(join) if join.member.identity.id.is_empty() => (None, join.member.bytes()),
            GroupCall::Join(join) => {
                let known = group.map_or(0, |group| group.bytes_of(&join.member.identity.id));
                (Some(Error::UnknownMember), join.member.bytes().saturating_sub(known))
            }
            GroupCall::Sync(sync) => {
                let new: usize = sync.assignments.iter().map(|(_, data)| data.len()).sum();
                let members = group.into_iter().filter(|_| new > 0).flat_map(Group::members);
                (Some(Error::UnknownMember), new.saturating_sub(members.map(|it| it.assignment.len()).sum()))
            }
            GroupCall::Heartbeat { .. } => (Some(Error::UnknownMember), 0),
            GroupCall::Commit { generation: ..0, .. }
            | GroupCall::CommitInTransaction { generation: ..0, .. } => (None, 0),
            GroupCall::CommitInTransaction { .. } => (Some(Error::IllegalGeneration), 0),
            GroupCall::Commit { .. } => (Some(Error::UnknownMember), 0),
            GroupCall::Leave(_) => (Some(Error::UnknownMember), 0),
            _ => (Some(Error::NoSuchGroup), 0),
        };
        missing.filter(|_| group.is_none()).map_or(Ok(()), Err)?;
        self.check_room(state, owner, group.is_none(), &|| group.map_or(0, Group::bytes), more_bytes)?;
        let is_heartbeat = matches!(call, GroupCall::Heartbeat { .. });
        if self.in_flight.len() < MAX_IN_FLIGHT || is_heartbeat { Ok(()) } else { Err(Error::Overloaded) }
    }

    /// Checks the limits, and an application's shares of them, before a group is created or grows.
    /// `group_bytes` returns the size of that group, which the caller has taken out of its map.
    fn check_room<S: Storage>(
        &self,
        state: &ShardState<S>,
        owner: Option<&Application>,
        is_new: bool,
        group_bytes: &dyn Fn() -> usize,
        more_bytes: usize,
    ) -> Result<(), Error> {
        let groups = || state.group_count().max(self.group_count());
        if is_new && groups() >= state.limit(Limit::Groups) {
            return Err(Error::TooManyGroups);
        }
        if more_bytes > 0 {
            let held = group_bytes() + more_bytes;
            let room = usable_bytes(state.limit(Limit::MembershipBytes), held as u64);
            if held > MAX_GROUP_BYTES || (self.bytes() + more_bytes).max(held) as u64 > room {
                return Err(Error::GroupTooLarge);
            }
        }
        let Some(owner) = owner else { return Ok(()) };
        let is_owned = |name: &str| owner.owns(Resource::Group, name);
        if is_new {
            let owned = self.groups.keys().chain(self.consumers.keys()).filter(|name| is_owned(name));
            let held = || state.group_count_of(owner).max(owned.count() as u64);
            state.check_share(Limit::Groups, groups(), 1, held)?;
        }
        let held = || (bytes_of(&self.groups, &self.consumers, is_owned) + group_bytes()) as u64;
        state.check_share(Limit::MembershipBytes, self.bytes() as u64, more_bytes as u64, held)
    }

    /// Advances a consumer group's rebalance, and proposes its `GroupRecord` if it has changed. Then puts the
    /// group back into `groups`, unless it is idle.
    fn settle(
        &mut self,
        name: String,
        mut group: Group,
        answers: &mut Answers,
        context: &mut Context<Output>,
    ) {
        group.advance(context.now.monotonic_ms, answers);
        if let Some(record) = group.take_unsaved() {
            let stored = InFlight::Record(name.clone(), record.generation);
            self.propose(Command::StoreGroup { name: name.clone(), record }, stored, context);
        }
        if !group.is_idle() {
            self.groups.insert(name, group);
        }
    }

    fn propose(&mut self, command: Command, purpose: InFlight, context: &mut Context<Output>) {
        self.next_request = self.next_request.wrapping_add(1);
        self.in_flight.insert(self.next_request, purpose);
        let proposal = Proposal { origin: 0, request: self.next_request, time_ms: 0, command };
        context.proposals.push(Writer::whole(&proposal));
    }

    pub fn on_applied(&mut self, request: u64, outcome: Outcome, context: &mut Context<Output>) {
        let refusal =
            if let Outcome::Each(errors) = outcome { errors.into_iter().flatten().next() } else { None };
        self.finish(request, refusal.map_or(Ok(()), Err), context);
    }

    pub fn on_dropped(&mut self, request: u64) {
        self.dropped.push(request);
    }

    fn finish(&mut self, request: u64, result: Result<(), Error>, context: &mut Context<Output>) {
        let mut answers = Answers::new();
        match self.in_flight.remove(&request) {
            Some(InFlight::Request(token, answer)) => {
                answers.push((token, result.map(|()| answer)));
            }
            Some(InFlight::Record(name, generation)) => {
                if let Some(mut group) = self.groups.remove(&name) {
                    group.on_stored(generation, result.is_ok(), &mut answers);
                    self.settle(name, group, &mut answers, context);
                }
            }
            Some(InFlight::Changes(name)) => self.on_saved(name, result.is_ok(), context),
            None => {}
        }
        send(answers, context);
    }

    pub fn tick(&mut self, context: &mut Context<Output>) {
        for request in core::mem::take(&mut self.dropped) {
            self.finish(request, Err(Error::Overloaded), context);
        }
        let mut answers = Answers::new();
        for (name, mut group) in core::mem::take(&mut self.groups) {
            group.expire(context.now.monotonic_ms, &mut answers);
            self.settle(name, group, &mut answers, context);
        }
        self.expire_consumers(context);
        self.bytes = bytes_of(&self.groups, &self.consumers, |_| true);
        send(answers, context);
    }

    fn list<S: Storage>(&self, state: &ShardState<S>) -> Vec<Listed> {
        let names: BTreeSet<String> = state
            .group_names()
            .into_iter()
            .chain(self.groups.keys().chain(self.consumers.keys()).cloned())
            .collect();
        let listed = |name: String| match (self.groups.get(&name), self.consumers.get(&name)) {
            (_, Some(hosted)) => hosted.listed(name),
            (Some(group), None) => {
                Listed { protocol_type: group.protocol_type().into(), state: group.state(), name }
            }
            (None, None) => {
                let protocol_type = state.group(&name).unwrap_or_default().protocol_type;
                Listed { name, protocol_type, state: GroupState::Empty }
            }
        };
        names.into_iter().map(listed).collect()
    }
}

fn bytes_of(
    classic: &BTreeMap<String, Group>,
    consumers: &BTreeMap<String, Hosted>,
    is_counted: impl Fn(&str) -> bool,
) -> usize {
    let classic = classic.iter().filter(|(name, _)| is_counted(name)).map(|(_, it)| it.bytes());
    classic.chain(consumers.iter().filter(|(name, _)| is_counted(name)).map(|(_, it)| it.group.bytes())).sum()
}

/// Removes the offsets of a commit that the shard has no room for, and then returns the answer that says so.
/// A transaction's offsets are refused together.
fn fit_offsets<S: Storage>(
    state: &ShardState<S>,
    group: &str,
    owner: Option<&Application>,
    call: &mut GroupCall,
) -> Result<Option<GroupAnswer>, Error> {
    let check = |offsets: &[(PartitionId, Offset)]| -> Result<(), Error> {
        owner.map_or(Ok(()), |owner| state.check_offset_share(owner, group, offsets))?;
        if state.has_room_for_offsets(group, offsets) { Ok(()) } else { Err(Error::TooManyGroups) }
    };
    match call {
        GroupCall::Commit { offsets, .. } => {
            let Err(error) = check(offsets) else { return Ok(None) };
            let refusal = |offset: &_| (state.offset_growth(group, offset) > 0).then_some(error);
            let errors = offsets.iter().map(refusal).collect();
            offsets.retain(|offset| refusal(offset).is_none());
            // A member of release 0.4 would take a partial answer for a success.
            if offsets.is_empty() || !state.has_limits() {
                return Err(error);
            }
            Ok(Some(GroupAnswer::Each(errors)))
        }
        GroupCall::CommitInTransaction { offsets, .. } => {
            owner.map_or(Ok(()), |owner| state.check_pending_share(owner))?;
            check(offsets).map(|()| None)
        }
        _ => Ok(None),
    }
}

/// Serves a call. If a command must be applied before the call is answered, returns the command and the
/// answer. Otherwise the answer is added to `answers`, now or when the group's rebalance has advanced.
fn serve(
    name: &str,
    group: &mut Group,
    token: u64,
    call: GroupCall,
    now_ms: u64,
    answers: &mut Answers,
) -> Result<Option<(Command, GroupAnswer)>, Error> {
    let answer = match call {
        GroupCall::Join(join) => return group.join(token, join, now_ms, answers).map(|()| None),
        GroupCall::Sync(sync) => return group.sync(token, sync, now_ms, answers).map(|()| None),
        GroupCall::Heartbeat { identity, generation } => {
            group.heartbeat(&identity, generation, now_ms).map(|()| GroupAnswer::Done)?
        }
        GroupCall::Leave(members) => GroupAnswer::Each(
            members.iter().map(|member| group.leave(member, now_ms, answers).err()).collect(),
        ),
        GroupCall::Commit { identity, generation, offsets } => {
            group.check_commit(&identity, generation, now_ms)?;
            let offsets = offsets.into_iter().map(|(id, offset)| (id, Some(offset))).collect();
            return Ok(Some((Command::SetOffsets { group: name.into(), offsets }, GroupAnswer::Done)));
        }
        GroupCall::CommitInTransaction { identity, generation, offsets, ticket } => {
            if generation >= 0 || identity != Identity::default() {
                group.renew(&identity, generation, now_ms)?;
            }
            let command = Command::HoldOffsets { ticket, group: name.into(), offsets };
            return Ok(Some((command, GroupAnswer::Done)));
        }
        GroupCall::DeleteOffsets(partitions) => {
            return delete_offsets(name, group.subscriptions(), &partitions).map(Some);
        }
        GroupCall::Describe => GroupAnswer::Described { state: group.state(), group: group.record() },
        GroupCall::Delete | GroupCall::DeleteWithin(_) => {
            if group.state() != GroupState::Empty {
                return Err(Error::GroupNotEmpty);
            }
            return Ok(Some((deletion(name, call), GroupAnswer::Done)));
        }
        _ => return Err(Error::Internal),
    };
    answers.push((token, Ok(answer)));
    Ok(None)
}

fn deletion(name: &str, call: GroupCall) -> Command {
    match call {
        GroupCall::DeleteWithin(topics) => Command::DeleteGroupWithin { name: name.into(), topics },
        _ => Command::DeleteGroup(name.into()),
    }
}

fn delete_offsets(
    name: &str,
    subscribed: Option<BTreeSet<&[u8]>>,
    partitions: &[(String, PartitionId)],
) -> Result<(Command, GroupAnswer), Error> {
    let subscribed = subscribed.ok_or(Error::GroupNotEmpty)?;
    let is_subscribed = |topic: &String| subscribed.contains(topic.as_bytes());
    let free = partitions.iter().filter(|(topic, _)| !is_subscribed(topic));
    let command =
        Command::SetOffsets { group: name.into(), offsets: free.map(|(_, id)| (*id, None)).collect() };
    let errors = partitions.iter().map(|(topic, _)| is_subscribed(topic).then_some(Error::GroupSubscribed));
    Ok((command, GroupAnswer::Each(errors.collect())))
}

fn send(answers: Answers, context: &mut Context<Output>) {
    context.outputs.extend(answers.into_iter().map(|(token, answer)| Output::Group { token, answer }));
}
