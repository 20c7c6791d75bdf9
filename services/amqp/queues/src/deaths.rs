//! The headers in which a dead letter records where and why it has died.
//!
//! `x-death` has one table for each pair of a queue and a reason, the latest first. Such headers count only
//! if the broker has written them: the history of a message that a client publishes again begins anew.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec::Vec;

use quorate_amqp_wire::{Array, Fields, Table, Value};

use crate::command::Message;
use crate::drops::DropReason;
use crate::limits::MAX_DEATHS;
use crate::rules::{self, DeadLetterRoute};
use crate::stored::Stored;

const HISTORY: &str = "x-death";
const FIRST: [&str; 3] = ["x-first-death-queue", "x-first-death-reason", "x-first-death-exchange"];
const LAST: [&str; 3] = ["x-last-death-queue", "x-last-death-reason", "x-last-death-exchange"];

pub struct Death<'a> {
    pub queue: &'a str,
    pub reason: DropReason,
    pub time_ms: u64,
}

impl Death<'_> {
    /// Returns the dead letter of a message.
    pub fn letter(&self, stored: Stored, route: &DeadLetterRoute) -> Stored {
        let message = &stored.message;
        let has_died = stored.is_dead_letter;
        let headers = message.properties.headers();
        let is_same = |death: &Fields| {
            text(*death, "queue") == self.queue && text(*death, "reason") == self.reason.name()
        };
        let (same, others): (Vec<_>, Vec<_>) = history(&headers).filter(|_| has_died).partition(is_same);
        let latest = same.first().map_or_else(|| self.describe(&stored, &headers), |it| count_again(*it));
        let deaths: Array =
            [latest.fields()].into_iter().chain(others).take(MAX_DEATHS).map(Value::Table).collect();
        let mut fields: BTreeMap<&[u8], Value> = headers.fields().collect();
        fields.insert(HISTORY.as_bytes(), Value::Array(deaths.items()));
        let summary = [self.queue, self.reason.name(), &message.exchange].map(Value::from);
        fields.extend(LAST.map(str::as_bytes).into_iter().zip(summary));
        if !has_died {
            fields.extend(FIRST.map(str::as_bytes).into_iter().zip(summary));
        }
        let message = Message {
            properties: message.properties.without_expiration().with_headers(&fields.into_iter().collect()),
            exchange: route.exchange.clone(),
            routing_key: route.routing_key.as_ref().unwrap_or(&message.routing_key).clone(),
            body: message.body.clone(),
        };
        let is_readdressed = stored.is_readdressed || route.routing_key.is_some();
        Stored { message, is_dead_letter: true, is_readdressed, ..stored }
    }

    fn describe(&self, stored: &Stored, headers: &Table) -> Table {
        let message = &stored.message;
        let keys: Array = stored.visible_keys(headers).map(Value::from).collect();
        let expiration = rules::expiration_ms(&message.properties).ok().flatten().map(|ms| ms.to_string());
        let fields = [
            ("count", Value::I64(1)),
            ("reason", self.reason.name().into()),
            ("queue", self.queue.into()),
            ("time", Value::Timestamp(self.time_ms / 1_000)),
            ("exchange", (*message.exchange).into()),
            ("routing-keys", Value::Array(keys.items())),
        ];
        expiration.as_deref().map(|it| ("original-expiration", it.into())).into_iter().chain(fields).collect()
    }
}

/// The queues that a dead letter has passed since a consumer last rejected it. If it entered one of them
/// again, it could circle for ever.
pub struct Trail<'a> {
    queues: BTreeSet<&'a str>,
    is_full: bool,
}

impl<'a> Trail<'a> {
    /// With `has_safeguards`, reaching a delivery limit counts as a rejection: it needs a consumer, too.
    pub fn new(headers: &'a Table, has_safeguards: bool) -> Self {
        let is_rejection = |reason: &str| {
            reason == DropReason::Rejected.name()
                || (has_safeguards && reason == DropReason::DeliveryLimit.name())
        };
        let automatic = history(headers).take_while(|it| !is_rejection(text(*it, "reason")));
        let queues: Vec<_> = automatic.map(|death| text(death, "queue")).collect();
        Trail { is_full: queues.len() >= MAX_DEATHS, queues: queues.into_iter().collect() }
    }

    /// A trail that fills the history may have lost its beginning, so it counts as having every queue.
    pub fn has(&self, queue: &str) -> bool {
        self.is_full || self.queues.contains(queue)
    }
}

fn history(headers: &Table) -> impl Iterator<Item = Fields<'_>> {
    let items = if let Some(Value::Array(items)) = headers.get(HISTORY) { Some(items) } else { None };
    items
        .into_iter()
        .flatten()
        .filter_map(|item| if let Value::Table(death) = item { Some(death) } else { None })
}

fn text<'a>(death: Fields<'a>, name: &str) -> &'a str {
    death.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn count_again(death: Fields) -> Table {
    let raised = death.map(|field| match field {
        (name @ b"count", Value::I64(count)) => (name, Value::I64(count.saturating_add(1))),
        other => other,
    });
    raised.collect()
}
