//! Finds the queues of a message. Each exchange is visited once, so cycles of bindings end.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cell::LazyCell;

use quorate_amqp_wire::{Exception, Table};

use super::records::{ExchangeId, QueueId};
use super::topology::{Destination, ExchangeType, Targets, Topology};
use crate::delay;
use crate::limits::HEADER_STEP_BYTES;
use crate::matching::{self, Headers, Steps};

/// Where a message goes.
#[derive(Default)]
pub struct Reached {
    pub queues: BTreeSet<QueueId>,
    /// The exchanges that hold it back, each with the delay in milliseconds.
    pub delays: Vec<(ExchangeId, u32)>,
}

impl Reached {
    pub fn count(&self) -> usize {
        self.queues.len() + self.delays.len()
    }
}

impl Topology {
    /// Routes a message from an exchange. `None` is the default exchange.
    pub fn route(
        &self,
        exchange: Option<ExchangeId>,
        routing_keys: &BTreeSet<&str>,
        headers: &Table,
        steps: &mut Steps,
    ) -> Result<Reached, Exception> {
        let Some(exchange) = exchange else {
            let queues = routing_keys.iter().filter_map(|key| self.queue_named(key)).collect();
            return Ok(Reached { queues, delays: Vec::new() });
        };
        let delay_ms = LazyCell::new(|| delay::requested(headers));
        let headers = LazyCell::new(|| Headers::new(headers));
        let mut reached = Reached::default();
        let mut visited = BTreeSet::from([exchange]);
        let mut pending = Vec::from([exchange]);
        while let Some(id) = pending.pop() {
            let exchange = &self.exchanges[id];
            if exchange.is_delaying
                && let Some(delay_ms) = *delay_ms
            {
                steps.take(1)?;
                reached.delays.push((id, delay_ms));
                continue;
            }
            let has_conditions = exchange.kind == ExchangeType::Headers;
            let mut found = Vec::new();
            for (destination, arguments) in
                self.targets(id, routing_keys, steps)?.into_iter().flat_map(Targets::keys)
            {
                steps.take(
                    1 + if has_conditions { arguments.as_bytes().len() / HEADER_STEP_BYTES } else { 0 },
                )?;
                found.extend((!has_conditions || headers.is_match(arguments)).then_some(*destination));
            }
            let alternate = exchange.alternate.as_ref().filter(|_| found.is_empty());
            found.extend(alternate.and_then(|name| self.exchange_named(name)).map(Destination::Exchange));
            for destination in found {
                match destination {
                    Destination::Queue(queue) => _ = reached.queues.insert(queue),
                    Destination::Exchange(next) => pending.extend(visited.insert(next).then_some(next)),
                }
            }
        }
        Ok(reached)
    }

    /// Returns the bindings of one exchange that match any of the routing keys, each once.
    fn targets(
        &self,
        exchange: ExchangeId,
        routing_keys: &BTreeSet<&str>,
        steps: &mut Steps,
    ) -> Result<Vec<&Targets>, Exception> {
        steps.take(routing_keys.len())?;
        let Some(routes) = self.routes(exchange) else { return Ok(Vec::new()) };
        Ok(match self.exchanges[exchange].kind {
            ExchangeType::Direct => routing_keys.iter().filter_map(|key| routes.get(*key)).collect(),
            ExchangeType::Fanout | ExchangeType::Headers => routes.values().collect(),
            ExchangeType::Topic => {
                let mut patterns = BTreeSet::new();
                for key in routing_keys {
                    patterns.extend(matching::topics(routes, key, steps)?);
                }
                patterns.into_iter().map(|pattern| &routes[pattern]).collect()
            }
        })
    }
}
