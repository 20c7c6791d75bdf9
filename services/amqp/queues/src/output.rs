//! What a replica tells its own member. It has no outputs for the connections of other members.

use quorate_amqp_wire::method::{BasicDeliver, BasicGetOk};
use quorate_amqp_wire::{Method, ShortString, Table, Value};
use quorate_feed::Feed;
use quorate_protocol::layout;

use crate::command::Message;
use crate::import::ImportOutcome;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The replies to one connection must reach the client in this order.
    Reply { connection: u64, channel: u16, reply: Reply },
    /// Further actions of the connection have been executed, of this [weight](crate::Action::weight)
    /// together. `Disconnect` and `Dismiss` are not reported.
    ///
    /// That can be later than their entry: once an entry has done [its work](crate::limits::ENTRY_WORK), it
    /// stores its further commands, and entries of the leader execute them, each connection in turn. So a
    /// client with expensive commands slows down itself, and not the others.
    Executed { connection: u64, weight: usize },
    /// An entry of the member's feed has been applied. This follows the entry's replies.
    Feed(Feed),
    /// The outcome of an [`Entry::Import`](crate::Entry::Import) that this member has proposed.
    Imported { request: u64, outcome: ImportOutcome },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Method(Method),
    /// A mandatory message that no queue has taken.
    Return(Message),
    Delivery(Delivery),
    /// The number of messages that an [`Action::Move`](crate::Action::Move) has moved.
    Moved(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId(pub(crate) u64);

layout!(struct MessageId { 0 });

/// A delivery without its message, which [`VirtualHost::message`](crate::VirtualHost::message) reads. The
/// state keeps the message until the member has [given credit](crate::Action::Credit) for the delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub request: Request,
    pub tag: u64,
    pub is_redelivered: bool,
    pub message: MessageId,
    /// The value of the header `x-delivery-count`, if the message gets it.
    pub delivery_count: Option<u32>,
}

/// How the client has asked for a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Consume { consumer_tag: ShortString },
    Get { messages_left: u32 },
}

impl Delivery {
    /// Adds the headers that belong to this delivery, and not to the stored message.
    pub fn annotate(&self, message: &mut Message) {
        let Some(count) = self.delivery_count else { return };
        let name = &b"x-delivery-count"[..];
        let headers = message.properties.headers();
        let others = headers.fields().filter(|(other, _)| *other != name);
        let headers: Table = others.chain([(name, Value::I64(count.into()))]).collect();
        message.properties = message.properties.with_headers(&headers.sorted());
    }

    pub fn into_method(self, message: &Message) -> Method {
        let Delivery { tag: delivery_tag, is_redelivered: redelivered, .. } = self;
        let exchange = message.exchange.clone();
        let routing_key = message.routing_key.clone();
        match self.request {
            Request::Consume { consumer_tag } => {
                BasicDeliver { consumer_tag, delivery_tag, redelivered, exchange, routing_key }.into()
            }
            Request::Get { messages_left: message_count } => {
                BasicGetOk { delivery_tag, redelivered, exchange, routing_key, message_count }.into()
            }
        }
    }
}
