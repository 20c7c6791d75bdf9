//! Attaches connections to a leader, and executes their calls or lets them wait.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_commands::{Conditions, Postponed, Reason, Response};

use super::turns::Turns;
use super::{Cache, Role};
use crate::contract::{Address, Call, LEADER_TIMEOUT_MS, Output};
use crate::rules::Rules;

#[derive(Debug)]
pub(super) struct Waiting {
    address: Address,
    call: Call,
    arrived_ms: u64,
}

impl Waiting {
    fn waited_ms(&self, now_ms: u64) -> u64 {
        self.call.waited_ms.saturating_add(now_ms - self.arrived_ms)
    }
}

/// The calls that have not been executed, by what they wait for. A connection has at most one.
#[derive(Debug, Default)]
pub(super) struct Queues {
    /// Calls that wait for the epoch to begin, for a lease, for the cluster's time to be known, or for room
    /// for their responses.
    pub unconfirmed: VecDeque<Waiting>,
    pub throttled: VecDeque<Waiting>,
    pub slow: VecDeque<Waiting>,
    pub turns: Turns,
}

impl Queues {
    pub fn forget(&mut self, is_gone: &dyn Fn(Address) -> bool) {
        for queue in [&mut self.unconfirmed, &mut self.throttled, &mut self.slow] {
            queue.retain(|waiting| !is_gone(waiting.address));
        }
    }

    /// Empties the queues. Calls whose clients are not attached yet are redirected to the next leader.
    pub fn clear(&mut self, out: &mut Vec<Output>) {
        for waiting in core::mem::take(self).unconfirmed {
            if waiting.call.session.is_some() {
                out.push(Output::Respond(waiting.address, Response::Detached(Reason::NotServing)));
            }
        }
    }
}

impl<R: Rules> Cache<R> {
    pub(super) fn on_call(&mut self, address: Address, call: Call, out: &mut Vec<Output>) {
        let mut waiting = Waiting { address, call, arrived_ms: self.now_ms };
        match self.role {
            Role::Leader(_) => {
                if self.attach(&mut waiting, out) {
                    // A call that arrives between a lease's confirmation and the next flush must not overtake
                    // the queued calls.
                    match self.queues.unconfirmed.is_empty() {
                        true => self.execute(waiting, false, out),
                        false => self.queues.unconfirmed.push_back(waiting),
                    }
                    self.renew_lease(out);
                }
            }
            // A client from when this replica led. It is detached once the outcome of its held responses is
            // known.
            _ if self.clients.address(address.client) == Some(address) => {}
            Role::Elected { .. } if waiting.call.session.is_some() => {
                self.queues.unconfirmed.push_back(waiting)
            }
            _ => out.push(Output::Respond(address, Response::Detached(Reason::NotServing))),
        }
    }

    /// Attaches the client if its call carries a session. Returns false, after sending a refusal, if the
    /// session cannot be attached or the call is not from the client's current attachment.
    fn attach(&mut self, waiting: &mut Waiting, out: &mut Vec<Output>) -> bool {
        let address = waiting.address;
        let known = self.clients.address(address.client);
        let refusal = match waiting.call.session.take() {
            None if known == Some(address) => return true,
            Some(session) if self.engine.is_awaiting_users(&session) => Response::Detached(Reason::Loading),
            Some(session) if known.is_none_or(|known| known.attachment < address.attachment) => {
                known.inspect(|known| self.detach(*known));
                if self.engine.attach(address.client, session, self.now_ms).is_ok() {
                    self.engine.set_link(address.client, address.link);
                    self.clients.insert(address);
                    return true;
                }
                Response::Closed
            }
            _ => Response::Detached(Reason::NotServing),
        };
        out.push(Output::Respond(address, refusal));
        false
    }

    /// If the engine has lost the client meanwhile, its next call is declined, and it attaches again.
    pub(super) fn on_attached(&mut self, address: Address) {
        if self.clients.address(address.client).is_none() && self.engine.confirm_attachment(address.client) {
            self.clients.insert(address);
        }
    }

    /// Attaches all waiting clients before any call is executed, so that no subscriber misses a message.
    ///
    /// The calls that have waited longest, including their time at earlier leaders, run first. So blocked
    /// clients keep their order, and block again before newer writes run. All calls count as having arrived
    /// now, because `resume_calls` needs the queue in the order of arrival.
    pub(super) fn attach_waiting(&mut self, out: &mut Vec<Output>) {
        for mut waiting in core::mem::take(&mut self.queues.unconfirmed) {
            if self.attach(&mut waiting, out) {
                waiting.call.waited_ms = waiting.waited_ms(self.now_ms);
                waiting.arrived_ms = self.now_ms;
                self.queues.unconfirmed.push_back(waiting);
            }
        }
        self.queues.unconfirmed.make_contiguous().sort_by_key(|waiting| Reverse(waiting.call.waited_ms));
    }

    pub(super) fn detach(&mut self, address: Address) {
        self.queues.forget(&|waiting| waiting == address);
        if self.clients.address(address.client) == Some(address) {
            self.clients.remove(address.client);
            self.engine.detach(address.client);
        }
    }

    pub(super) fn cancel(&mut self, address: Address, out: &mut Vec<Output>) {
        self.queues.forget(&|waiting| waiting == address);
        if self.clients.address(address.client) != Some(address) {
            return out.push(Output::Respond(address, Response::Closed));
        }
        self.engine.detach(address.client);
        self.clients.send(address.client, 0, Response::Closed, out);
    }

    pub(super) fn conditions(&self, may_take_long: bool) -> Option<Conditions> {
        Some(Conditions {
            monotonic_ms: self.now_ms,
            lease_end_ms: None,
            time: self.unix?,
            memory_limit: self.limits.memory_bytes,
            is_throttled: self.is_throttled(),
            is_disk_full: self.limits.is_disk_full,
            is_congested: self.limits.is_congested,
            has_field_expiry: self.limits.has_field_expiry,
            may_take_long,
        })
    }

    /// Returns true if writes, blocked clients and expiry must wait.
    pub(super) fn is_throttled(&self) -> bool {
        let debt = if let Role::Leader(leader) = &self.role { leader.rewrite.debt() } else { 0 };
        self.uncommitted_bytes() + debt >= self.limits.window_bytes
            || self.engine.is_undo_full()
            || !self.has_room_for_responses()
    }

    fn has_room_for_responses(&self) -> bool {
        self.clients.response_bytes() < self.limits.response_bytes
    }

    fn lease_end_ms(&self, waiting: &Waiting) -> Option<u64> {
        let Role::Leader(leader) = &self.role else { return None };
        Some(leader.lease.end_ms(waiting.arrived_ms))
    }

    fn may_execute(&self, waiting: &Waiting) -> bool {
        self.has_room_for_responses()
            && self.unix.is_some()
            && self.lease_end_ms(waiting).is_some_and(|end_ms| self.now_ms < end_ms)
    }

    pub(super) fn execute(&mut self, waiting: Waiting, may_take_long: bool, out: &mut Vec<Output>) {
        let Some(conditions) = self.conditions(may_take_long).filter(|_| self.may_execute(&waiting)) else {
            return self.queues.unconfirmed.push_back(waiting);
        };
        let conditions = Conditions { lease_end_ms: self.lease_end_ms(&waiting), ..conditions };
        let waited_ms = waiting.waited_ms(self.now_ms);
        let logged = self.engine.table().log_len();
        match self.engine.run(waiting.address.client, &waiting.call.requests, waited_ms, conditions) {
            Ok(()) => self.queues.turns.on_executed(waiting.address.client, may_take_long, self.now_ms),
            Err(Postponed::Throttled) => self.queues.throttled.push_back(waiting),
            Err(Postponed::Slow) => self.queues.slow.push_back(waiting),
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.rewrite.on_written(self.engine.table().log_len() - logged);
        }
        self.send_responses(out);
    }

    pub(super) fn send_responses(&mut self, out: &mut Vec<Output>) {
        for outgoing in self.engine.responses() {
            self.clients.send(outgoing.client, R::awaited_position(&outgoing), outgoing.response, out);
        }
    }

    /// Executes the calls that need not wait any longer, and gives up those that have waited too long.
    pub(super) fn resume_calls(&mut self, out: &mut Vec<Output>) {
        for _ in 0..self.queues.throttled.len() {
            let is_open = !self.is_throttled();
            let Some(waiting) = self.queues.throttled.pop_front_if(|_| is_open) else { break };
            self.execute(waiting, false, out);
        }
        while let Some(waiting) = self.queues.unconfirmed.pop_front() {
            if self.may_execute(&waiting) {
                self.execute(waiting, false, out);
            } else if self.has_timed_out(&waiting) {
                self.detach(waiting.address);
                let reason = if self.replay.is_loaded { Reason::NotServing } else { Reason::Loading };
                out.push(Output::Respond(waiting.address, Response::Detached(reason)));
            } else {
                self.queues.unconfirmed.push_front(waiting);
                return self.renew_lease(out);
            }
        }
    }

    /// Returns true if a call has waited too long for the epoch to begin or for the cluster's time. Waiting
    /// for a lease has no timeout, because the leader either gets one or steps down.
    fn has_timed_out(&self, waiting: &Waiting) -> bool {
        (!self.is_serving() || self.unix.is_none()) && self.now_ms >= waiting.arrived_ms + LEADER_TIMEOUT_MS
    }

    fn renew_lease(&mut self, out: &mut Vec<Output>) {
        if let Role::Leader(leader) = &mut self.role
            && leader.lease.renew(self.confirmations, self.now_ms)
        {
            out.push(Output::Confirm(self.confirmations));
            self.confirmations += 1;
        }
    }
}
