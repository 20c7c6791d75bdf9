//! Checks the promises of queues against what publishers and workers have seen.
//!
//! | property | what must hold |
//! |---|---|
//! | ConfirmOrder | confirms cover a connection's publishes in order, each once |
//! | ConfirmedKept | every queue delivers every confirmed message, and a worker acknowledges it |
//! | PublishOrder | a worker's first deliveries from one publisher are in the order of their publishing |
//! | RepeatMarked | every delivery of a message but the first is marked as redelivered |
//! | OneHolder | a message is delivered again only if its holder has requeued it, or has lost its connection |
//! | Prefetch | a worker holds no more than its prefetch |
//! | DelayKept | a delayed message is not delivered before its delay has passed |
//!
//! [`fates`] checks transactions and dead letters.

pub mod fates;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec::Vec;
use core::fmt::Arguments;

use crate::Violation;

/// A client that reconnects gets another number.
pub type Connection = u64;
pub type Queue = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Message {
    pub publisher: Connection,
    /// Counts the connection's messages from 1, as its confirms do.
    pub number: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub worker: Connection,
    pub queue: Queue,
    pub message: Message,
    pub is_redelivered: bool,
    pub received_at: u64,
}

/// What the clients have seen. Every message is published to all queues, which have no rules.
#[derive(Debug, Default)]
pub struct History {
    published_at: BTreeMap<Message, u64>,
    /// The number of each publisher's last confirmed message.
    confirmed: BTreeMap<Connection, u64>,
    /// The number of the last first delivery, by worker and publisher.
    latest: BTreeMap<(Connection, Connection), u64>,
    unmarked: BTreeSet<(Queue, Message)>,
    acknowledged: BTreeSet<(Queue, Message)>,
    /// The deliveries that have not been requeued.
    holders: BTreeMap<(Queue, Message), Vec<Delivery>>,
    unsettled: BTreeMap<Connection, u16>,
    /// The latest time at which the broker is known to have had a connection.
    connected_at: BTreeMap<Connection, u64>,
}

fn require(holds: bool, property: &'static str, detail: Arguments) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation::new(property, detail.to_string())) }
}

impl History {
    /// Returns a publisher's next message.
    pub fn publish(&mut self, publisher: Connection, now: u64) -> Message {
        let message = Message { publisher, number: self.last_published(publisher) + 1 };
        self.published_at.insert(message, now);
        message
    }

    pub fn published_at(&self, message: Message) -> Option<u64> {
        self.published_at.get(&message).copied()
    }

    pub fn unconfirmed(&self, publisher: Connection) -> u64 {
        self.last_published(publisher).saturating_sub(self.confirmed.get(&publisher).copied().unwrap_or(0))
    }

    pub fn confirmed(&self) -> impl Iterator<Item = Message> {
        self.confirmed
            .iter()
            .flat_map(|(&publisher, &last)| (1..=last).map(move |number| Message { publisher, number }))
    }

    /// Takes the confirm of a message, and with `is_multiple` of all before it.
    ///
    /// # Errors
    /// Returns a violation of ConfirmOrder.
    pub fn on_confirm(&mut self, message: Message, is_multiple: bool) -> Result<(), Violation> {
        let next = self.confirmed.get(&message.publisher).map_or(1, |last| last + 1);
        let is_next = message.number == next || is_multiple && message.number > next;
        require(
            is_next && self.published_at.contains_key(&message),
            "ConfirmOrder",
            format_args!("{message:?} is confirmed, but number {next} is next"),
        )?;
        self.confirmed.insert(message.publisher, message.number);
        Ok(())
    }

    /// # Errors
    /// Returns a violation of RepeatMarked, PublishOrder or Prefetch.
    pub fn on_delivery(&mut self, delivery: Delivery, prefetch: u16) -> Result<(), Violation> {
        let Delivery { worker, queue, message, .. } = delivery;
        if !delivery.is_redelivered {
            require(
                self.unmarked.insert((queue, message)),
                "RepeatMarked",
                format_args!("{delivery:?} is not the first"),
            )?;
            let latest = self.latest.insert((worker, message.publisher), message.number);
            require(
                latest < Some(message.number),
                "PublishOrder",
                format_args!("{delivery:?} follows number {latest:?}"),
            )?;
        }
        self.holders.entry((queue, message)).or_default().push(delivery);
        self.on_answer(worker, self.published_at(message).unwrap_or(0));
        let unsettled = self.unsettled.entry(worker).or_default();
        *unsettled = unsettled.saturating_add(1);
        require(
            *unsettled <= prefetch,
            "Prefetch",
            format_args!("{delivery:?} exceeds the prefetch {prefetch}"),
        )
    }

    /// Checks the delivery of a message that has asked for a delay.
    ///
    /// # Errors
    /// Returns a violation of DelayKept.
    pub fn check_delay(&self, message: Message, delay: u64, received_at: u64) -> Result<(), Violation> {
        let waited = self.published_at(message).and_then(|at| received_at.checked_sub(at));
        require(
            waited >= Some(delay),
            "DelayKept",
            format_args!("{message:?} has waited {waited:?} of {delay}"),
        )
    }

    /// Notes that the broker has answered, on this connection, something that was sent at `sent_at`.
    pub fn on_answer(&mut self, connection: Connection, sent_at: u64) {
        let connected_at = self.connected_at.entry(connection).or_default();
        *connected_at = sent_at.max(*connected_at);
    }

    /// Notes that a worker has acknowledged a delivery, or requeued it.
    pub fn settle(&mut self, Delivery { worker, queue, message, .. }: Delivery, requeue: bool) {
        self.unsettled.entry(worker).and_modify(|count| *count = count.saturating_sub(1));
        if requeue {
            self.holders.entry((queue, message)).or_default().retain(|it| it.worker != worker);
        } else {
            self.acknowledged.insert((queue, message));
        }
    }

    /// Checks the end of a run, in which workers have emptied the queues `0..queues`.
    ///
    /// # Errors
    /// Returns a violation of ConfirmedKept or OneHolder.
    pub fn finish(&self, queues: usize) -> Result<(), Violation> {
        for queued in self.confirmed().flat_map(|message| (0..queues).map(move |queue| (queue, message))) {
            require(
                self.acknowledged.contains(&queued),
                "ConfirmedKept",
                format_args!("no worker of queue {} has acknowledged {:?}", queued.0, queued.1),
            )?;
        }
        for holders in self.holders.values() {
            for (at, second) in holders.iter().enumerate() {
                // Workers on lagging members can get deliveries in another order than they were made, so
                // either may be the one that has gone.
                let outlives = |it: &Delivery| self.connected_at.get(&it.worker) > Some(&second.received_at);
                let first = holders[..at].iter().find(|first| outlives(first) && outlives(second));
                require(first.is_none(), "OneHolder", format_args!("{second:?} overlaps {first:?}"))?;
            }
        }
        Ok(())
    }

    fn last_published(&self, publisher: Connection) -> u64 {
        let own = Message { publisher, number: 0 }..=Message { publisher, number: u64::MAX };
        self.published_at.range(own).next_back().map_or(0, |(message, _)| message.number)
    }
}
