//! Sets the default arguments of queues. They take effect at once, also in the queues that exist.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use quorate_amqp_wire::Exception;

use super::Execution;
use super::direct_replies::is_reply_queue;
use crate::arguments::precondition_failed;
use crate::command::DefaultsChange;
use crate::limits;
use crate::rules::{self, DeadLetterRoute, Overflow, QueueRules, Strategy};
use crate::state::records::{DefaultsId, QueueId};
use crate::state::timers::Purpose;
use crate::state::topology::{Defaults, Queue};

impl Execution<'_> {
    pub(super) fn set_defaults(&mut self, change: DefaultsChange) -> Result<(), Exception> {
        let DefaultsChange { prefix, arguments, is_forced } = change;
        let topology = &self.content.topology;
        let current = topology.defaults.iter().find(|(_, it)| it.prefix == prefix).map(|(id, _)| id);
        let wanted = arguments.map(|arguments| Defaults { prefix: prefix.clone(), arguments });
        if let Some(wanted) = &wanted {
            let subject = format!("the defaults of the prefix '{prefix}'");
            rules::check_defaults(&wanted.arguments, subject, self.content.level)?;
            limits::DEFAULTS.check(topology.defaults.count() + usize::from(current.is_none()))?;
        }
        let others = topology.defaults.values().filter(|it| it.prefix != prefix);
        let all = Vec::from_iter(others.chain(&wanted).cloned());
        let changed = self.changed_rules(&prefix, &all);
        if !is_forced {
            self.refuse_loss(&changed)?;
        }
        match (wanted, current) {
            (Some(wanted), _) => {
                let id = current.unwrap_or_else(|| DefaultsId(self.content.counters.next_id()));
                self.content.topology.defaults.insert(id, wanted);
            }
            (None, Some(id)) => _ = self.content.topology.defaults.remove(id),
            (None, None) => {}
        }
        changed.into_iter().for_each(|(queue, rules)| self.set_rules(queue, rules));
        Ok(())
    }

    /// Brings the records of a lower level, or of a backup, into agreement with the present level.
    pub(super) fn follow_level(&mut self) {
        let defaults = Vec::from_iter(self.content.topology.defaults.values().cloned());
        self.changed_rules("", &defaults).into_iter().for_each(|(queue, rules)| self.set_rules(queue, rules));
    }

    /// Returns the queues with this prefix that would have other rules under these defaults.
    fn changed_rules(&mut self, prefix: &str, defaults: &[Defaults]) -> Vec<(QueueId, QueueRules)> {
        let topology = &self.content.topology;
        let queues = topology.queues_from(prefix).map(|id| (id, &topology.queues[id]));
        let mut changed = Vec::new();
        for (id, queue) in queues.take_while(|(_, queue)| queue.name.starts_with(prefix)) {
            self.work += 1 + queue.arguments.as_bytes().len() / limits::HEADER_STEP_BYTES;
            // Both tables have been checked, and so the rules are valid.
            let defaults = Defaults::choose(defaults, &queue.name);
            let rules = QueueRules::parse(&queue.arguments, &defaults, &queue.name, self.content.level);
            let is_exempt = is_reply_queue(&queue.name) || self.content.letters_in_remnant(id) != 0;
            let rules = rules.ok().filter(|rules| *rules != queue.rules && !is_exempt);
            changed.extend(rules.map(|rules| (id, rules)));
        }
        changed
    }

    fn refuse_loss(&mut self, changed: &[(QueueId, QueueRules)]) -> Result<(), Exception> {
        let mut held_bytes = BTreeMap::<QueueId, u64>::new();
        if self.content.has_safeguards() && changed.iter().any(|(_, rules)| rules.max_bytes.is_some()) {
            let channels = self.content.clients.channels.values();
            for delivery in channels.flat_map(|channel| self.content.lists.iter(channel.unacknowledged)) {
                *held_bytes.entry(delivery.queue).or_default() += u64::from(delivery.body_bytes);
                self.work += 1;
            }
        }
        for (id, rules) in changed {
            if self.could_drop(*id, rules, held_bytes.get(id).copied().unwrap_or(0)) {
                let subject = self.subject("queue", &self.content.topology.queues[*id].name);
                let why = format_args!("the defaults could drop messages of {subject}");
                return Err(precondition_failed(why));
            }
        }
        Ok(())
    }

    /// Returns true if these rules could drop the messages that a queue has now: by a length limit, together
    /// with the queue, or because they lose their dead-letter exchange. From level 8 on, unacknowledged
    /// messages count, since they can return.
    fn could_drop(&self, id: QueueId, rules: &QueueRules, held_bytes: u64) -> bool {
        let Queue { ready, rules: before, .. } = &self.content.topology.queues[id];
        let ready_count = self.content.lists.count(*ready) as u64;
        let ready_bytes = self.content.lists.body_bytes(*ready);
        let held = if self.content.has_safeguards() { self.content.unacknowledged.get(id) } else { 0 };
        let falls_below = |amount: u64, limit: fn(&QueueRules) -> Option<u64>| {
            let bound = |it: &QueueRules| limit(it).filter(|_| it.overflow == Overflow::DropHead);
            bound(rules).is_some_and(|new| new < amount && bound(before).is_none_or(|old| new < old))
        };
        let overflows = rules.overflow == Overflow::DropHead
            && rules.is_exceeded_by(ready_count, ready_bytes)
            || falls_below(ready_count + held, |it| it.max_length)
            || falls_below(ready_bytes + held_bytes, |it| it.max_bytes);
        let expires_sooner = rules.expires_ms.unwrap_or(u64::MAX) < before.expires_ms.unwrap_or(u64::MAX);
        let loses_dead_letters = before.dead_letters.as_ref().is_some_and(|old| {
            !rules.dead_letters.as_ref().is_some_and(|new| new == old || self.can_replace(old, new))
        });
        overflows || (expires_sooner || loses_dead_letters) && ready_count + held != 0
    }

    /// From level 8 on, letters wait if the new route is wrong, except with `at-most-once`. That strategy
    /// itself is the operator's explicit wish.
    fn can_replace(&self, old: &DeadLetterRoute, new: &DeadLetterRoute) -> bool {
        if !self.content.has_safeguards() {
            return self.has_target(new);
        }
        new.strategy == Strategy::AtLeastOnce
            || new.exchange == old.exchange && new.routing_key == old.routing_key
    }

    /// Returns true if the route's exchange exists, or for the default exchange the queue that it names.
    fn has_target(&self, route: &DeadLetterRoute) -> bool {
        if route.exchange.is_empty() {
            route.routing_key.as_ref().is_some_and(|key| self.content.topology.queue_named(key).is_some())
        } else {
            self.find_exchange(&route.exchange).is_ok()
        }
    }

    fn set_rules(&mut self, id: QueueId, rules: QueueRules) {
        let expires_ms = rules.expires_ms;
        let before = core::mem::replace(&mut self.content.topology.queues[id].rules, rules);
        if before.expires_ms != expires_ms {
            self.content.timers.cancel(Purpose::Unused(id));
            self.renew(id);
        }
        self.to_dispatch.push_back(id);
    }
}
