//! A message as the store has it: with what its consumers do not see, but its dead letter needs.

use quorate_amqp_wire::Table;
use quorate_protocol::layout;

use crate::arguments::routing_keys_in;
use crate::command::Message;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub message: Message,
    /// The header `BCC`.
    pub hidden_headers: Table,
    pub is_dead_letter: bool,
    /// A dead-letter routing key has replaced all its keys. The header `CC` stays, but has no effect.
    pub is_readdressed: bool,
}

layout!(struct Stored { message, hidden_headers; flags is_dead_letter, is_readdressed });

impl Stored {
    /// Takes a client's message, whose properties have these `headers`.
    pub fn new(mut message: Message, headers: &Table) -> Stored {
        let hidden = headers.get("BCC");
        if hidden.is_some() {
            let visible = headers.fields().filter(|(name, _)| *name != b"BCC").collect();
            message.properties = message.properties.with_headers(&visible);
        }
        let hidden_headers = hidden.map(|keys| ("BCC", keys)).into_iter().collect();
        Stored { message, hidden_headers, is_dead_letter: false, is_readdressed: false }
    }

    /// Returns the routing key, and those in the header `CC` of `headers`.
    pub fn visible_keys<'a>(&'a self, headers: &'a Table) -> impl Iterator<Item = &'a str> {
        let copies = routing_keys_in(headers, "CC").filter(|_| !self.is_readdressed);
        [&*self.message.routing_key].into_iter().chain(copies)
    }

    pub fn hidden_keys(&self) -> impl Iterator<Item = &str> {
        routing_keys_in(&self.hidden_headers, "BCC").filter(|_| !self.is_readdressed)
    }
}
