//! The replies that a connection has not yet written. A delivery's message is read only when its turn comes,
//! so a client that does not read keeps at most one body in its member's memory, and even that can be
//! released.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::AddAssign;

use bytes::Bytes;
use quorate_amqp_wire::method::{BasicAck, BasicReturn};
use quorate_amqp_wire::{Method, ReplyCode, ShortString, frame};
use quorate_queues::limits::DELIVERY_OVERHEAD_BYTES;
use quorate_queues::{Delivery, Message, MessageId, Reply, Request};

/// A host's answer when a connection needs the message of a delivery.
#[derive(Debug)]
pub enum Lookup {
    Found(Message),
    /// The host has no memory for it now. The output pauses before this delivery.
    Later,
    /// The feed has ended, and has taken the message with it.
    Gone,
}

impl From<Option<Message>> for Lookup {
    fn from(message: Option<Message>) -> Self {
        message.map_or(Lookup::Gone, Lookup::Found)
    }
}

/// One write ends with the frame that reaches this size.
const WRITE_BYTES: usize = 256 << 10;

/// What a reply counts besides its message.
const REPLY_OVERHEAD_BYTES: usize = 256;

/// A number of deliveries, and what they take of the connection's credit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deliveries {
    pub count: u32,
    pub credit_bytes: u64,
}

impl AddAssign for Deliveries {
    fn add_assign(&mut self, other: Deliveries) {
        self.count += other.count;
        self.credit_bytes += other.credit_bytes;
    }
}

/// The body of the last reply, while it is being written.
#[derive(Debug)]
struct Body {
    channel: u16,
    /// `None` while it is released.
    bytes: Option<Bytes>,
    written: usize,
    /// The stored message, from which a released body is read again; `None` for a returned message.
    message: Option<MessageId>,
    /// The delivery that is complete with it; none for a returned message.
    completes: Deliveries,
}

#[derive(Debug, Default)]
pub struct Outbox {
    replies: VecDeque<(u16, Reply)>,
    reply_bytes: usize,
    body: Option<Body>,
    needs_heartbeat: bool,
}

impl Outbox {
    pub fn is_empty(&self) -> bool {
        self.replies.is_empty() && self.body.is_none()
    }

    /// Returns the memory of the replies, except for deliveries to consumers, which the credit bounds.
    pub fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    pub fn body_bytes(&self) -> usize {
        self.body.as_ref().and_then(|body| body.bytes.as_ref()).map_or(0, Bytes::len)
    }

    pub fn release_body(&mut self) {
        if let Some(body) = self.body.as_mut().filter(|body| body.message.is_some()) {
            body.bytes = None;
        }
    }

    pub fn request_heartbeat(&mut self) {
        self.needs_heartbeat = true;
    }

    /// Consecutive confirms of a channel become one, with the flag `multiple`.
    pub fn push(&mut self, channel: u16, reply: Reply) {
        if let Reply::Method(Method::BasicAck(next)) = &reply
            && let Some((last_channel, Reply::Method(Method::BasicAck(last)))) = self.replies.back_mut()
            && *last_channel == channel
        {
            *last = BasicAck { delivery_tag: next.delivery_tag, multiple: true };
            return;
        }
        self.reply_bytes += weight(&reply);
        self.replies.push_back((channel, reply));
    }

    /// Appends frames, and adds the deliveries that they complete to `deliveries`. Returns false if a message
    /// is missing.
    pub fn write(
        &mut self,
        out: &mut Vec<u8>,
        frame_max: u32,
        deliveries: &mut Deliveries,
        mut read: impl FnMut(MessageId) -> Lookup,
    ) -> bool {
        let start = out.len();
        let end = start + WRITE_BYTES;
        while out.len() < end {
            let stored = match self.next_lookup().map(&mut read) {
                Some(Lookup::Found(message)) => Some(message),
                Some(Lookup::Later) => break,
                Some(Lookup::Gone) => return false,
                None => None,
            };
            if let Some(body) = &mut self.body {
                body.bytes = stored.map(|message| message.body).or(body.bytes.take());
                body.write_frame(out, frame_max);
            } else {
                let Some((channel, reply)) = self.replies.pop_front() else { break };
                self.reply_bytes -= weight(&reply);
                self.body = Body::of_reply(out, channel, reply, stored);
            }
            if let Some(body) = self.body.take_if(|body| body.is_written()) {
                *deliveries += body.completes;
            }
        }
        if core::mem::take(&mut self.needs_heartbeat) && out.len() == start {
            frame::put_heartbeat(out);
        }
        true
    }

    /// Returns the stored message that the next frames need.
    fn next_lookup(&self) -> Option<MessageId> {
        match (&self.body, self.replies.front()) {
            (Some(body), _) => body.message.filter(|_| body.bytes.is_none()),
            (None, Some((_, Reply::Delivery(delivery)))) => Some(delivery.message),
            (None, _) => None,
        }
    }
}

impl Body {
    /// Appends the frames of a reply up to its body, if it has one. A delivery needs its `stored` message.
    fn of_reply(out: &mut Vec<u8>, channel: u16, reply: Reply, stored: Option<Message>) -> Option<Body> {
        match reply {
            Reply::Method(method) => {
                frame::put_method(out, channel, &method);
                None
            }
            Reply::Moved(_) => None,
            Reply::Return(message) => Some(Body::begin(out, channel, &no_route(&message), message)),
            Reply::Delivery(delivery) => {
                let mut stored = stored?;
                let credit_bytes = DELIVERY_OVERHEAD_BYTES + stored.size() as u64;
                let message = Some(delivery.message);
                delivery.annotate(&mut stored);
                let begun = Body::begin(out, channel, &delivery.into_method(&stored), stored);
                Some(Body { message, completes: Deliveries { count: 1, credit_bytes }, ..begun })
            }
        }
    }

    fn begin(out: &mut Vec<u8>, channel: u16, method: &Method, message: Message) -> Body {
        frame::put_method(out, channel, method);
        frame::put_header(out, channel, message.body.len() as u64, &message.properties);
        Body {
            channel,
            bytes: Some(message.body),
            written: 0,
            message: None,
            completes: Deliveries::default(),
        }
    }

    fn write_frame(&mut self, out: &mut Vec<u8>, frame_max: u32) {
        let Some(bytes) = &self.bytes else { return };
        let end = bytes.len().min(self.written + frame_max as usize - frame::OVERHEAD_BYTES);
        frame::put_body(out, self.channel, &bytes[self.written..end]);
        self.written = end;
    }

    fn is_written(&self) -> bool {
        self.bytes.as_ref().is_some_and(|bytes| bytes.len() == self.written)
    }
}

fn weight(reply: &Reply) -> usize {
    match reply {
        Reply::Delivery(Delivery { request: Request::Consume { .. }, .. }) => 0,
        Reply::Delivery(_) | Reply::Method(_) | Reply::Moved(_) => REPLY_OVERHEAD_BYTES,
        Reply::Return(message) => REPLY_OVERHEAD_BYTES + message.size(),
    }
}

fn no_route(message: &Message) -> Method {
    let returned = BasicReturn {
        reply_code: ReplyCode::NoRoute as u16,
        reply_text: ShortString::truncated(ReplyCode::NoRoute.name()),
        exchange: message.exchange.clone(),
        routing_key: message.routing_key.clone(),
    };
    returned.into()
}
