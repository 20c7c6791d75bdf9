//! The commands that entries have [deferred](crate::Output::Executed). They are in the store and also in
//! memory, with their messages.

use quorate_protocol::layout;

use super::keys;
use super::records::{ConnectionId, DeferredId, Records, Writes};
use super::turns::Turns;
use crate::command::Action;

#[derive(Debug, PartialEq, Eq)]
pub struct Deferred {
    pub connection: ConnectionId,
    pub action: Action,
}

layout!(struct Deferred { connection, action });

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    commands: Records<DeferredId, Deferred>,
    pub turns: Turns<ConnectionId, DeferredId>,
    bytes: u64,
}

impl Backlog {
    pub fn is_empty(&self) -> bool {
        self.commands.count() == 0
    }

    /// Returns the weight of all commands.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn push(&mut self, id: DeferredId, deferred: Deferred) {
        self.bytes += deferred.action.weight() as u64;
        self.turns.push(deferred.connection, id);
        self.commands.insert(id, deferred);
    }

    pub fn first(&self, connection: ConnectionId) -> Option<&Action> {
        self.turns.first(connection).map(|id| &self.commands[id].action)
    }

    pub fn pop(&mut self, connection: ConnectionId) -> Option<Action> {
        let id = self.turns.pop(connection)?;
        let action = self.commands.remove(id).action;
        self.bytes -= action.weight() as u64;
        Some(action)
    }

    pub fn mark_stored(&mut self) {
        self.commands.mark_stored();
        self.turns.mark_stored();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.commands.flush(keys::DEFERRED, writes);
        self.turns.flush(keys::BACKLOG_TURN, writes);
    }
}
