//! The requests to a replica of a virtual host, their responses, and their encoding between members.

use quorate_amqp_wire::{Method, ShortString};
use quorate_feed::FeedId;
use quorate_protocol::layout;
use quorate_queues::{
    BindingSummary, Census, Defaults, DefaultsChange, ImportOutcome, ImportStep, Message, QueueSummary,
};

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Report(FeedId),
    /// Is answered from the replica as it is, so that a quiescent group stays so.
    Summary,
    Queues {
        after: String,
    },
    Queue {
        name: String,
        messages: u32,
    },
    Method(Method),
    Publish(Message),
    Move {
        from: ShortString,
        to: ShortString,
        count: u32,
    },
    Import {
        step: ImportStep,
        bytes: u64,
    },
    Defaults,
    /// Are executed in this order, up to the first that fails.
    Define(Vec<Definition>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Definition {
    /// A declaration or a binding, with `no_wait`.
    Method(Method),
    Defaults(DefaultsChange),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Done,
    Summary(Summary),
    Queues { queues: Vec<QueueSummary>, has_more: bool },
    Queue(Option<QueueDetails>),
    Method(Method),
    Imported(ImportOutcome),
    Moved(u64),
    Defaults(Vec<Defaults>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    pub census: Census,
    pub messages: u64,
    pub bytes: u64,
    pub block_reason: Option<String>,
    pub is_restoring: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueDetails {
    pub summary: QueueSummary,
    pub bindings: Vec<BindingSummary>,
    pub messages: Vec<Peeked>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Peeked {
    /// The body may be cut short.
    pub message: Message,
    pub body_bytes: u64,
    pub is_redelivered: bool,
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// Nothing was done.
    #[error("{0}")]
    Unavailable(String),
    #[error("the virtual host did not answer in time, and may still carry out the request")]
    OutcomeUnknown,
    /// With a reply code of AMQP.
    #[error("{text}")]
    Refused { code: u32, text: String },
    #[error("no queue takes the message: check the queue's name, or the exchange's bindings")]
    Unroutable,
    #[error("{0}")]
    Full(String),
}

layout!(enum Request "virtual host: request" {
    0 => Report(feed), 1 => Summary, 2 => Queues { after }, 3 => Queue { name, messages }, 4 => Method(method),
    5 => Publish(message), 6 => Import { step, bytes }, 7 => Move { from, to, count }, 8 => Defaults,
    9 => Define(definitions),
});
layout!(enum Definition "virtual host: definition" { 0 => Method(method), 1 => Defaults(change) });
layout!(enum Response "virtual host: response" {
    0 => Done, 1 => Summary(summary), 2 => Queues { queues, has_more }, 3 => Queue(details), 4 => Method(method),
    5 => Imported(outcome), 6 => Moved(count), 7 => Defaults(defaults),
});
layout!(struct Summary { census, messages, bytes, block_reason, is_restoring });
layout!(struct QueueDetails { summary, bindings, messages });
layout!(struct Peeked { message, body_bytes, is_redelivered });
layout!(enum Error "virtual host: error" {
    0 => Unavailable(why), 1 => OutcomeUnknown, 2 => Refused { code, text }, 3 => Unroutable, 4 => Full(why),
});
