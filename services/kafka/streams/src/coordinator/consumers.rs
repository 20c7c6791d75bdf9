//! Hosts the groups that use the consumer protocol: routes calls to them, and stores their changes.
//!
//! A group has at most one command with changes in flight, and the answers to its members wait for the
//! command that includes their effects. A command that the orderer drops is proposed again.
//!
//! A call that cannot be served for a moment gets [`Error::Unavailable`], after which its sender repeats it.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem::take;

use quorate_consumers::classic::PROTOCOL_TYPE;
use quorate_consumers::{Group, JOIN_EPOCH, Now};
use quorate_group::Context;
use quorate_kv::Storage;
use quorate_kv::application::Application;

use super::membership::{self, Answers};
use super::{Coordinator, InFlight, MAX_IN_FLIGHT, send};
use crate::command::Command;
use crate::consumer::MemberCall;
use crate::error::Error;
use crate::group::{GroupAnswer, GroupCall, GroupRecord, Listed};
use crate::limits::MAX_MEMBERS;
use crate::shard::{Output, ShardState};

/// The maximum number of answers that wait for a group's next command.
const MAX_HELD: usize = 2 * MAX_MEMBERS;

#[derive(Debug, Default)]
pub(super) struct Hosted {
    pub group: Group,
    /// The classic group that this one is being converted to. Its members do not change in the meantime.
    pub successor: Option<GroupRecord>,
    /// The command in flight, and the answers that wait for it.
    saving: Option<(Command, Answers)>,
    /// The answers that wait for the next command.
    held: Answers,
}

/// The circumstances of a call.
pub(super) struct Scope<'a, S> {
    pub state: &'a ShardState<S>,
    pub name: &'a str,
    pub owner: Option<&'a Application>,
    pub now: Now,
}

/// An answer, and when it may be sent.
pub(super) enum Served {
    Now(GroupAnswer),
    AfterChanges(GroupAnswer),
    AfterCommand(Box<Command>, GroupAnswer),
}

impl Hosted {
    pub fn new(group: Group) -> Self {
        Hosted { group, ..Hosted::default() }
    }

    fn load<S: Storage>(state: &ShardState<S>, name: &str, now: Now) -> Option<Self> {
        state.consumers(name).map(|records| Hosted::new(Group::restore(records, now)))
    }

    /// Loads all groups that have members.
    pub fn load_all<S: Storage>(state: &ShardState<S>, now: Now) -> BTreeMap<String, Self> {
        let load = |name: String| Hosted::load(state, &name, now).map(|hosted| (name, hosted));
        state.group_names().into_iter().filter_map(load).filter(|(_, it)| !it.group.is_empty()).collect()
    }

    pub fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Returns the group, for a call that may change its members.
    pub fn changeable(&mut self) -> Result<&mut Group, Error> {
        let is_busy = self.successor.is_some() || self.held.len() >= MAX_HELD;
        if is_busy { Err(Error::Unavailable) } else { Ok(&mut self.group) }
    }

    pub fn listed(&self, name: String) -> Listed {
        Listed { name, protocol_type: PROTOCOL_TYPE.into(), state: self.group.state().into() }
    }

    pub fn resign(self, answers: &mut Answers) {
        let waiting = self.saving.into_iter().flat_map(|(_, answers)| answers).chain(self.held);
        answers.extend(waiting.map(|(token, _)| (token, Err(Error::OutcomeUnknown))));
    }
}

impl Coordinator {
    /// Serves a call, or returns it if it is one for a classic group.
    pub(super) fn route<S: Storage>(
        &mut self,
        scope: &Scope<'_, S>,
        token: u64,
        call: GroupCall,
        context: &mut Context<Output>,
    ) -> Option<GroupCall> {
        let &Scope { state, name, owner, now } = scope;
        if let GroupCall::ListTyped = call {
            send([(token, Ok(GroupAnswer::Typed(self.list_typed(state))))].into(), context);
            return None;
        }
        let mut hosted = self.consumers.remove(name).or_else(|| Hosted::load(state, name, now));
        let served = match (call, hosted.as_mut()) {
            (GroupCall::Settings, _) => Ok(Served::Now(GroupAnswer::Settings(state.group_settings(name)))),
            (GroupCall::ListConfigured, _) => {
                Ok(Served::Now(GroupAnswer::Configured(state.configured_groups())))
            }
            (GroupCall::Configure(edits), _) => state.check_room_for_settings(name, owner).map(|()| {
                let command = Command::ConfigureGroup { name: name.into(), edits };
                Served::AfterCommand(command.into(), GroupAnswer::Done)
            }),
            (call, Some(hosted)) => self.serve_consumers(scope, hosted, call),
            (GroupCall::CheckEpoch { .. }, None) => Ok(Served::Now(GroupAnswer::Done)),
            (GroupCall::Member(request), None) => match &request.call {
                MemberCall::Heartbeat(it) if it.epoch == JOIN_EPOCH => {
                    self.upgrade(scope, *request, &mut hosted, context)
                }
                MemberCall::Heartbeat(_) => Err(Error::UnknownMember),
                _ => return request.call.into_classic(),
            },
            (call, None) => return Some(call),
        };
        let mut answers = Answers::new();
        match (served, hosted.as_mut()) {
            (Ok(Served::AfterChanges(answer)), Some(hosted)) => hosted.held.push((token, Ok(answer))),
            (Ok(Served::Now(answer) | Served::AfterChanges(answer)), _) => answers.push((token, Ok(answer))),
            (Ok(Served::AfterCommand(command, answer)), _) if self.in_flight.len() < MAX_IN_FLIGHT => {
                self.propose(*command, InFlight::Request(token, answer), context);
            }
            (Ok(Served::AfterCommand(..)), _) => answers.push((token, Err(Error::Overloaded))),
            (Err(error), _) => answers.push((token, Err(error))),
        }
        send(answers, context);
        if let Some(hosted) = hosted {
            self.save(name.into(), hosted, context);
        }
        None
    }

    fn list_typed<S: Storage>(&self, state: &ShardState<S>) -> Vec<(Listed, bool)> {
        let typed = |group: Listed| {
            let is_hosted =
                self.consumers.contains_key(&group.name) || state.has_consumer_protocol(&group.name);
            (group, is_hosted)
        };
        self.list(state).into_iter().map(typed).collect()
    }

    /// Proposes a group's changes, unless a command is in flight. Keeps the group unless it is idle.
    fn save(&mut self, name: String, mut hosted: Hosted, context: &mut Context<Output>) {
        if hosted.saving.is_none() && (hosted.successor.is_some() || hosted.group.has_changes()) {
            let command = match hosted.successor.clone() {
                Some(record) => Command::StoreGroup { name: name.clone(), record },
                None => Command::StoreConsumers { name: name.clone(), changes: hosted.group.take_changes() },
            };
            self.propose(command.clone(), InFlight::Changes(name.clone()), context);
            hosted.saving = Some((command, take(&mut hosted.held)));
        } else if hosted.saving.is_none() {
            send(take(&mut hosted.held), context);
        }
        if hosted.saving.is_some() || !hosted.group.is_empty() {
            self.consumers.insert(name, hosted);
        }
    }

    /// Takes note that the command with a group's changes was applied, or was dropped by the orderer.
    pub(super) fn on_saved(&mut self, name: String, is_applied: bool, context: &mut Context<Output>) {
        let Some(mut hosted) = self.consumers.remove(&name) else { return };
        match hosted.saving.take() {
            Some((command, answers)) if !is_applied => {
                self.propose(command.clone(), InFlight::Changes(name.clone()), context);
                hosted.saving = Some((command, answers));
            }
            Some((Command::StoreGroup { record, .. }, mut answers)) => {
                let group = membership::Group::new(record, context.now.monotonic_ms);
                self.settle(name, group, &mut answers, context);
                return send(answers, context);
            }
            Some((_, answers)) => send(answers, context),
            None => {}
        }
        self.save(name, hosted, context);
    }

    pub(super) fn expire_consumers(&mut self, context: &mut Context<Output>) {
        for (name, mut hosted) in take(&mut self.consumers) {
            if let Ok(group) = hosted.changeable() {
                group.expire(context.now.monotonic_ms);
            }
            self.save(name, hosted, context);
        }
    }
}
