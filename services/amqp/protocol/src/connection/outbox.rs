//! The replies that a connection has not yet written. A delivery's message is read only when its turn comes,
//! so a client that does not read keeps at most one body in its member's memory.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::AddAssign;

use bytes::Bytes;
use quorate_amqp_wire::method::{BasicAck, BasicReturn};
use quorate_amqp_wire::{Method, ReplyCode, ShortString, frame};
use quorate_queues::limits::DELIVERY_OVERHEAD_BYTES;
use quorate_queues::{Delivery, Message, MessageId, Reply, Request};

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
    bytes: Bytes,
    written: usize,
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
        self.body.as_ref().map_or(0, |body| body.bytes.len())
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
        mut read: impl FnMut(MessageId) -> Option<Message>,
    ) -> bool {
        let end = out.len() + WRITE_BYTES;
        if core::mem::take(&mut self.needs_heartbeat) && self.is_empty() {
            frame::put_heartbeat(out);
        }
        while out.len() < end {
            if let Some(body) = &mut self.body {
                body.write_frame(out, frame_max);
            } else {
                let Some((channel, reply)) = self.replies.pop_front() else { break };
                self.reply_bytes -= weight(&reply);
                self.body = match reply {
                    Reply::Method(method) => {
                        frame::put_method(out, channel, &method);
                        None
                    }
                    Reply::Return(message) => Some(Body::begin(out, channel, &no_route(&message), message)),
                    Reply::Delivery(delivery) => {
                        let Some(mut message) = read(delivery.message) else { return false };
                        let completes = Deliveries {
                            count: 1,
                            credit_bytes: DELIVERY_OVERHEAD_BYTES + message.size() as u64,
                        };
                        delivery.annotate(&mut message);
                        Some(Body {
                            completes,
                            ..Body::begin(out, channel, &delivery.into_method(&message), message)
                        })
                    }
                };
            }
            if let Some(body) = self.body.take_if(|body| body.written == body.bytes.len()) {
                *deliveries += body.completes;
            }
        }
        true
    }
}

impl Body {
    /// Appends the frames that precede a message's body.
    fn begin(out: &mut Vec<u8>, channel: u16, method: &Method, message: Message) -> Body {
        frame::put_method(out, channel, method);
        frame::put_header(out, channel, message.body.len() as u64, &message.properties);
        Body { channel, bytes: message.body, written: 0, completes: Deliveries::default() }
    }

    fn write_frame(&mut self, out: &mut Vec<u8>, frame_max: u32) {
        let end = self.bytes.len().min(self.written + frame_max as usize - frame::OVERHEAD_BYTES);
        frame::put_body(out, self.channel, &self.bytes[self.written..end]);
        self.written = end;
    }
}

fn weight(reply: &Reply) -> usize {
    match reply {
        Reply::Delivery(Delivery { request: Request::Consume { .. }, .. }) => 0,
        Reply::Delivery(_) | Reply::Method(_) => REPLY_OVERHEAD_BYTES,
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
