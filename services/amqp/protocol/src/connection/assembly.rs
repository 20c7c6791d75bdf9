//! Joins the frames of published messages. The frames of different channels may alternate.
//!
//! A body grows with the frames that arrive, never by the size that its header claims.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_amqp_wire::method::{BasicPublish, CONNECTION_CLASS};
use quorate_amqp_wire::{Exception, Frame, Method, Properties, ReplyCode};
use quorate_queues::{Action, Message};

/// The largest body, as in RabbitMQ.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// The unfinished messages of all channels of a connection may take this much.
const MAX_UNFINISHED_BYTES: usize = 4 * MAX_MESSAGE_BYTES;

#[derive(Debug)]
enum Unfinished {
    Header(BasicPublish),
    Body(Content),
    /// The message has been refused. Its client may send the rest of the body, or give up.
    Refused,
}

#[derive(Debug)]
struct Content {
    publish: BasicPublish,
    properties: Properties,
    body: Vec<u8>,
    missing_bytes: usize,
}

#[derive(Debug, Default)]
pub struct Assembly {
    channels: BTreeMap<u16, Unfinished>,
    bytes: usize,
}

impl Assembly {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the action that this frame completes.
    pub fn push(&mut self, channel: u16, frame: Frame) -> Result<Option<Action>, Exception> {
        match (channel, frame) {
            (0, Frame::Heartbeat) => Ok(None),
            (0, Frame::Method(method)) => Ok(Some(Action::Method { channel, method })),
            (0, _) => Err(unexpected("content on channel 0")),
            (_, frame) => {
                let unfinished = self.channels.remove(&channel);
                if let Some(Unfinished::Body(content)) = &unfinished {
                    self.bytes -= content.bytes();
                }
                self.advance(channel, unfinished, frame)
            }
        }
    }

    fn advance(
        &mut self,
        channel: u16,
        unfinished: Option<Unfinished>,
        frame: Frame,
    ) -> Result<Option<Action>, Exception> {
        match (unfinished, frame) {
            (_, Frame::Heartbeat) => Err(unexpected("a heartbeat on a channel other than 0")),
            (None | Some(Unfinished::Refused), Frame::Method(method)) => self.take_method(channel, method),
            (Some(Unfinished::Refused), Frame::Body(_)) => self.wait(channel, Unfinished::Refused),
            (None | Some(Unfinished::Refused), _) => {
                Err(unexpected("expected method frame, got non method frame instead"))
            }
            (Some(Unfinished::Header(publish)), Frame::Header { body_bytes, properties }) => {
                if body_bytes > MAX_MESSAGE_BYTES as u64 {
                    self.channels.insert(channel, Unfinished::Refused);
                    let why = format_args!(
                        "message size {body_bytes} is larger than configured max size {MAX_MESSAGE_BYTES}"
                    );
                    return Err(
                        Exception::new(ReplyCode::PreconditionFailed, why).caused_by(BasicPublish::ID)
                    );
                }
                let content =
                    Content { publish, properties, body: Vec::new(), missing_bytes: body_bytes as usize };
                self.take_body(channel, content, Bytes::new())
            }
            (Some(Unfinished::Header(_)), _) => {
                let why = "expected content header for class 60, got non content header frame instead";
                Err(unexpected(why).caused_by(BasicPublish::ID))
            }
            (Some(Unfinished::Body(content)), Frame::Body(piece)) => self.take_body(channel, content, piece),
            (Some(Unfinished::Body(_)), _) => {
                Err(unexpected("expected content body, got non content body frame instead")
                    .caused_by(BasicPublish::ID))
            }
        }
    }

    fn take_method(&mut self, channel: u16, method: Method) -> Result<Option<Action>, Exception> {
        match method {
            Method::BasicPublish(BasicPublish { immediate: true, .. }) => {
                Err(Exception::new(ReplyCode::NotImplemented, "immediate=true").caused_by(BasicPublish::ID))
            }
            Method::BasicPublish(publish) => self.wait(channel, Unfinished::Header(publish)),
            _ if method.has_content() || method.id().0 == CONNECTION_CLASS => {
                Err(Exception::new(ReplyCode::CommandInvalid, "unimplemented method").caused_by(method.id()))
            }
            _ => Ok(Some(Action::Method { channel, method })),
        }
    }

    fn take_body(
        &mut self,
        channel: u16,
        mut content: Content,
        piece: Bytes,
    ) -> Result<Option<Action>, Exception> {
        let Some(missing_bytes) = content.missing_bytes.checked_sub(piece.len()) else {
            let why = "the body is longer than its content header has announced";
            return Err(Exception::new(ReplyCode::FrameError, why).caused_by(BasicPublish::ID));
        };
        content.missing_bytes = missing_bytes;
        content.body.extend_from_slice(&piece);
        if missing_bytes == 0 {
            let Content { publish, properties, body, .. } = content;
            let BasicPublish { exchange, routing_key, mandatory: is_mandatory, .. } = publish;
            let message = Message { exchange, routing_key, properties, body: body.into() };
            return Ok(Some(Action::Publish { channel, is_mandatory, message }));
        }
        if self.bytes + content.bytes() > MAX_UNFINISHED_BYTES {
            let why = format_args!(
                "the unfinished messages of this connection exceed {MAX_UNFINISHED_BYTES} bytes"
            );
            return Err(Exception::new(ReplyCode::ResourceError, why).caused_by(BasicPublish::ID));
        }
        self.bytes += content.bytes();
        self.wait(channel, Unfinished::Body(content))
    }

    fn wait(&mut self, channel: u16, unfinished: Unfinished) -> Result<Option<Action>, Exception> {
        self.channels.insert(channel, unfinished);
        Ok(None)
    }
}

impl Content {
    fn bytes(&self) -> usize {
        self.properties.as_bytes().len() + self.body.len()
    }
}

fn unexpected(why: &str) -> Exception {
    Exception::new(ReplyCode::UnexpectedFrame, why)
}
