//! Commits transactions. The connection gathers a transaction, so the state sees it only as one command.
//!
//! Everything that can fail is checked before the first change. Then the messages are published, and then the
//! deliveries are settled.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use quorate_amqp_wire::Exception;
use quorate_amqp_wire::method::{TxCommitOk, TxRollbackOk, TxSelectOk};

use super::Execution;
use super::publishing::Routed;
use super::settling::unknown_tag;
use crate::arguments::precondition_failed;
use crate::command::{Operation, Settlement};
use crate::limits::MAX_TRANSACTION_REFERENCES;
use crate::matching::Steps;
use crate::state::clients::Obstacle;
use crate::state::records::{ChannelId, QueueId};

/// The operations that have been checked so far.
#[derive(Default)]
struct Plan {
    /// Each with whether it is returned.
    publishes: Vec<(bool, Routed)>,
    steps: Steps,
    references: usize,
    /// The messages and body bytes that each queue gets.
    growth: BTreeMap<QueueId, (u64, u64)>,
    settlements: Vec<(RangeInclusive<u64>, Settlement)>,
    /// These tags are settled, and so are all up to `settled_up_to`.
    settled: BTreeSet<u64>,
    settled_up_to: u64,
}

impl Execution<'_> {
    pub(super) fn select_transactions(&mut self, id: ChannelId) -> Result<(), Exception> {
        let channel = &mut self.content.clients.channels[id];
        if channel.confirmed.is_some() {
            return Err(precondition_failed("cannot switch from confirm to tx mode"));
        }
        channel.is_transactional = true;
        self.answer(id, TxSelectOk {});
        Ok(())
    }

    /// The connection has already forgotten the operations.
    pub(super) fn roll_back(&mut self, channel: ChannelId) -> Result<(), Exception> {
        self.check_transactional(channel)?;
        self.answer(channel, TxRollbackOk {});
        Ok(())
    }

    pub(super) fn commit(&mut self, channel: ChannelId, operations: Vec<Operation>) -> Result<(), Exception> {
        self.check_transactional(channel)?;
        self.work += operations.len();
        let mut plan = Plan::default();
        operations.into_iter().try_for_each(|operation| self.plan(channel, operation, &mut plan))?;
        for (is_returned, routed) in plan.publishes {
            self.enqueue_or_return(channel, is_returned, routed);
        }
        self.dispatch();
        for (tags, settlement) in plan.settlements {
            self.settle_range(channel, tags, settlement);
        }
        self.to_wake.push(Obstacle::Channel(channel));
        self.answer(channel, TxCommitOk {});
        Ok(())
    }

    fn check_transactional(&self, channel: ChannelId) -> Result<(), Exception> {
        let is_transactional = self.content.clients.channels[channel].is_transactional;
        if is_transactional { Ok(()) } else { Err(precondition_failed("channel is not transactional")) }
    }

    fn plan(&mut self, channel: ChannelId, operation: Operation, plan: &mut Plan) -> Result<(), Exception> {
        match operation {
            Operation::Publish { is_mandatory, message } => {
                let routed = self.prepare(channel, message, &mut plan.steps)?;
                self.plan_room(&routed, plan)?;
                let is_returned = is_mandatory && self.is_unroutable(&routed, &mut plan.steps)?;
                plan.publishes.push((is_returned, routed));
            }
            Operation::Settle { tag, .. }
                if !self.holds(channel, tag) || tag <= plan.settled_up_to || plan.settled.contains(&tag) =>
            {
                return Err(unknown_tag(tag));
            }
            Operation::Settle { tag, multiple: false, settlement } => {
                plan.settled.insert(tag);
                plan.settlements.push((tag..=tag, settlement));
            }
            Operation::Settle { tag: last_tag, settlement, .. }
            | Operation::SettleAll { last_tag, settlement } => {
                plan.settled_up_to = plan.settled_up_to.max(last_tag);
                plan.settlements.push((0..=last_tag, settlement));
            }
        }
        Ok(())
    }

    /// A queue must have room for all its messages, even if consumers would take some at once.
    fn plan_room(&self, routed: &Routed, plan: &mut Plan) -> Result<(), Exception> {
        plan.references += routed.reached.count();
        if plan.references > MAX_TRANSACTION_REFERENCES {
            return Err(precondition_failed(format_args!(
                "a transaction may add at most {MAX_TRANSACTION_REFERENCES} messages to queues, where a \
                 message counts once for each of its queues"
            )));
        }
        self.check_references(plan.references)?;
        for queue in &routed.reached.queues {
            let (messages, body_bytes) = plan.growth.entry(*queue).or_default();
            *messages += 1;
            *body_bytes += routed.stored.message.body.len() as u64;
            if self.refuses(*queue, *messages, *body_bytes) {
                let subject = self.subject("queue", &self.content.topology.queues[*queue].name);
                return Err(precondition_failed(format_args!(
                    "the transaction has no effect, because {subject} is full"
                )));
            }
        }
        Ok(())
    }
}
