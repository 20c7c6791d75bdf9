//! `MULTI` and `WATCH`. A transaction goes to its shard as a whole, so it can follow a slot that moves.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commands::Command;
use quorate_resp::Reply;

use super::{CROSS_SLOT, RESERVED, Router, Transaction, Watch};
use crate::frames::{self, OK, build, error};
use crate::lane::MULTI;
use crate::round::{Finish, Shape};
use crate::rules::Rule;

impl Router {
    pub(super) fn begin_transaction(&mut self) {
        self.transaction = Some(Transaction {
            requests: [self.caching.as_deref().unwrap_or_default(), MULTI].concat(),
            slot: self.watch.filter(|watch| !watch.is_lost).map(|watch| watch.slot),
            has_several_slots: false,
            is_doomed: false,
        });
    }

    /// Refuses a command of the open transaction, which then fails.
    pub(super) fn doom(&mut self, reply: Bytes) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_doomed = true;
            transaction.requests = Vec::new();
        }
        self.reply(reply);
    }

    pub(super) fn continue_transaction(&mut self, command: &Command, rule: &Rule, request: &[u8]) {
        let slot = match (command.name, rule) {
            ("exec", _) => return self.execute(request),
            ("discard", _) => {
                self.transaction = None;
                self.unwatch();
                return self.reply(OK);
            }
            ("multi", _) => return self.reply(error("ERR MULTI calls can not be nested")),
            ("watch", _) => return self.reply(error("ERR WATCH inside MULTI is not allowed")),
            (_, Rule::Reserved) => return self.doom(error(RESERVED)),
            (_, Rule::CrossSlot | Rule::SplitWrite) => return self.doom(error(CROSS_SLOT)),
            (_, Rule::Slot(slot) | Rule::Blocking(slot)) => Some(*slot),
            (_, Rule::Any | Rule::Publish)
            | ("unwatch" | "wait" | "waitaof" | "script|load" | "client|caching", _) => None,
            (_, Rule::Several(..) | Rule::Info | Rule::Shared) if self.topology.layout.shards.len() == 1 => {
                None
            }
            (name, _) => {
                return self
                    .doom(error(format!("ERR '{name}' is not allowed in a transaction of a sharded cache")));
            }
        };
        // A transaction that has begun here is completed here, even if its slot's leader has changed.
        let is_settled = self.transaction.as_ref().is_some_and(|it| it.slot == slot);
        if !is_settled && let Some(moved) = self.redirection(command, rule) {
            self.shows_map = true;
            return self.doom(moved);
        }
        if let Some(transaction) = self.transaction.as_mut().filter(|it| !it.is_doomed) {
            transaction.slot = transaction.slot.or(slot);
            transaction.has_several_slots |= slot.is_some() && slot != transaction.slot;
            transaction.requests.extend_from_slice(request);
        }
        self.reply(Bytes::from_static(b"+QUEUED\r\n"));
    }

    fn execute(&mut self, request: &[u8]) {
        let Some(mut transaction) = self.transaction.take() else { return };
        let refusal = if transaction.is_doomed {
            error("EXECABORT Transaction discarded because of previous errors.")
        } else if transaction.has_several_slots {
            error(CROSS_SLOT)
        } else if self.watch.is_some_and(|it| it.is_lost || self.topology.shard_of(it.slot) != it.shard) {
            build(self.identity.is_resp3(), Reply::null_array)
        } else {
            let shape = Shape::Transaction { is_watched: self.watch.take().is_some() };
            transaction.requests.extend_from_slice(request);
            self.add_job(Finish::Forward);
            return match transaction.slot {
                Some(slot) => self.add_slot_part(slot, shape, transaction.requests.into()),
                None => self.add_part(self.home, shape, transaction.requests.into()),
            };
        };
        self.unwatch();
        self.reply(refusal);
    }

    pub(super) fn plan_watch(&mut self, slot: u16, request: Bytes) {
        if self.watch.is_some_and(|watch| !watch.is_lost && watch.slot != slot) {
            self.lose_watch();
            return self.reply(error(CROSS_SLOT));
        }
        self.add_job(Finish::Watch);
        self.add_slot_part(slot, Shape::Single, request);
    }

    pub(super) fn on_watched(&mut self, part: usize, has_failed: bool) {
        let shard = self.round.parts[part].shard;
        let slot = self.round.parts[part].slot.unwrap_or_default();
        let has_moved = self.watch.is_some_and(|watch| watch.shard != shard);
        let is_lost = has_failed || has_moved || self.watch.is_some_and(|watch| watch.is_lost);
        if has_moved {
            self.unwatch();
        }
        self.watch = Some(Watch { slot, shard, is_lost });
    }

    /// Makes the next transaction fail after a refused `WATCH`. A cluster client whose first `WATCH` is
    /// refused turns to another node, and leaves this connection to other transactions.
    pub(super) fn lose_watch(&mut self) {
        if self.watch.is_some() || self.is_proxy {
            self.watch.get_or_insert(Watch { slot: 0, shard: self.home, is_lost: true }).is_lost = true;
        }
    }

    pub(super) fn unwatch(&mut self) {
        if let Some(watch) = self.watch.take() {
            self.ask(watch.shard, frames::request(&[b"UNWATCH"]), Finish::Internal { is_required: false });
        }
    }
}
