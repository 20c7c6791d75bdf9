//! The frames that a client sends, and the methods that it reads. It uses channel 1 only.

use bytes::{Bytes, BytesMut};
use quorate_amqp_wire::frame::{self, PROTOCOL_HEADER};
use quorate_amqp_wire::method::{BasicPublish, ConnectionOpen, ConnectionStartOk, ConnectionTuneOk};
use quorate_amqp_wire::{Frame, Method, Properties, ShortString};
use quorate_checker::queues::Message;

const FRAME_MAX: u32 = 128 << 10;

/// The bytes that a client is about to send.
#[derive(Default)]
pub struct Requests(pub Vec<u8>);

pub fn name(text: &str) -> ShortString {
    ShortString::truncated(text)
}

impl Requests {
    /// Returns a client's whole side of the handshake.
    pub fn handshake() -> Requests {
        let mut requests = Requests(PROTOCOL_HEADER.into());
        let response = Bytes::from_static(b"\0guest\0guest");
        requests.on_connection(ConnectionStartOk {
            mechanism: name("PLAIN"),
            response,
            ..Default::default()
        });
        requests.on_connection(ConnectionTuneOk { channel_max: 1, frame_max: FRAME_MAX, heartbeat: 0 });
        requests.on_connection(ConnectionOpen { virtual_host: name("/"), ..Default::default() });
        requests
    }

    pub fn on_connection(&mut self, method: impl Into<Method>) {
        frame::put_method(&mut self.0, 0, &method.into());
    }

    pub fn call(&mut self, method: impl Into<Method>) {
        frame::put_method(&mut self.0, 1, &method.into());
    }

    pub fn publish(&mut self, exchange: &str, routing_key: &str, properties: &Properties, body: &[u8]) {
        self.call(BasicPublish {
            exchange: name(exchange),
            routing_key: name(routing_key),
            ..Default::default()
        });
        frame::put_content(&mut self.0, 1, properties, body, FRAME_MAX);
    }
}

/// The frames that a client has read.
#[derive(Default)]
pub struct Replies {
    pub input: BytesMut,
    /// A method whose content is incomplete, with the body so far and its announced size.
    unfinished: Option<(Method, Vec<u8>, u64)>,
}

impl Replies {
    /// Returns the next complete method, with its body if it has one.
    pub fn take(&mut self) -> Option<(Method, Vec<u8>)> {
        loop {
            let (_, frame) = frame::take(&mut self.input, FRAME_MAX).expect("the frames are well-formed")?;
            match (frame, &mut self.unfinished) {
                (Frame::Method(method), None) if method.has_content() => {
                    self.unfinished = Some((method, Vec::new(), u64::MAX))
                }
                (Frame::Method(method), None) => return Some((method, Vec::new())),
                (Frame::Header { body_bytes, .. }, Some((_, _, size))) => *size = body_bytes,
                (Frame::Body(piece), Some((_, body, _))) => body.extend_from_slice(&piece),
                // A member that has lost its feed closes the connection, even within a delivery.
                (Frame::Method(close @ Method::ConnectionClose(_)), _) => return Some((close, Vec::new())),
                (frame, _) => panic!("a frame is out of place: {frame:?}"),
            }
            if let Some((method, body, _)) =
                self.unfinished.take_if(|(_, body, size)| body.len() as u64 == *size)
            {
                return Some((method, body));
            }
        }
    }
}

/// Returns a body that identifies its message.
pub fn body_of(Message { publisher, number }: Message, padding: usize) -> Vec<u8> {
    [&publisher.to_be_bytes()[..], &number.to_be_bytes(), &vec![0; padding]].concat()
}

pub fn identify(body: &[u8]) -> Message {
    let [publisher, number, ..] = body.as_chunks().0 else { panic!("nobody has published {body:?}") };
    Message { publisher: u64::from_be_bytes(*publisher), number: u64::from_be_bytes(*number) }
}
