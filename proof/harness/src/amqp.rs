//! A small blocking client of AMQP 0-9-1, with one channel and publisher confirms. It sends no heartbeats.
//!
//! It never reconnects or repeats anything. A read that has timed out can be continued.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use bytes::BytesMut;
use quorate_amqp_wire::frame::{self, PROTOCOL_HEADER};
use quorate_amqp_wire::{Frame, Method, Properties, ShortString, Table, Value, method as m};
use rustls::ClientConnection;

use crate::dial::{Dialer, stream};

const CHANNEL: u16 = 1;
const FRAME_MAX: u32 = 128 << 10;

pub type Result<T> = std::result::Result<T, Failure>;

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the connection is closed with {code}: {text}")]
    ConnectionClosed { code: u16, text: String },
    /// [`Amqp::open_channel`] makes the connection usable again.
    #[error("the channel is closed with {code}: {text}")]
    ChannelClosed { code: u16, text: String },
    /// The unconfirmed messages are taken once the server unblocks the connection.
    #[error("the publisher is blocked: {0}")]
    Blocked(String),
    #[error("the server has sent {0}")]
    Unexpected(String),
}

impl Failure {
    /// Returns the reply code with which the server has closed the channel or the connection.
    pub fn code(&self) -> Option<u16> {
        match self {
            Failure::ConnectionClosed { code, .. } | Failure::ChannelClosed { code, .. } => Some(*code),
            _ => None,
        }
    }

    pub fn is_timeout(&self) -> bool {
        matches!(self, Failure::Io(error) if error.kind() == io::ErrorKind::WouldBlock)
    }
}

fn unexpected(what: impl std::fmt::Debug) -> Failure {
    Failure::Unexpected(format!("{what:?}"))
}

/// # Panics
/// Panics if the text has more than 255 bytes.
pub fn short(text: &str) -> ShortString {
    ShortString::new(text).expect("a short string")
}

#[derive(Clone, Copy, Debug)]
pub enum Login<'a> {
    Plain {
        user: &'a str,
        password: &'a str,
    },
    /// The user that the client's certificate names.
    External,
}

impl Login<'_> {
    pub const GUEST: Login<'static> = Login::Plain { user: "guest", password: "guest" };

    fn start_ok(self) -> m::ConnectionStartOk {
        let (mechanism, response) = match self {
            Login::Plain { user, password } => ("PLAIN", format!("\0{user}\0{password}")),
            Login::External => ("EXTERNAL", String::new()),
        };
        let capabilities = Table::from_iter([("connection.blocked", Value::Bool(true))]);
        m::ConnectionStartOk {
            client_properties: Table::from_iter([("capabilities", Value::Table(capabilities.fields()))]),
            mechanism: short(mechanism),
            response: response.into(),
            locale: short("en_US"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    pub tag: u64,
    pub is_redelivered: bool,
    pub properties: Properties,
    pub body: Vec<u8>,
}

impl Delivery {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

pub struct Amqp {
    pub socket: TcpStream,
    pub server_properties: Table,
    tls: Option<ClientConnection>,
    input: BytesMut,
    /// The method whose content is arriving, and that content so far.
    incoming: Option<(Method, Delivery)>,
    missing_bytes: u64,
    deliveries: VecDeque<Delivery>,
    published: u64,
    confirmed: u64,
    /// The reason of a `connection.blocked` that the caller has not been told yet.
    block_reason: Option<String>,
}

impl Amqp {
    /// Connects to the virtual host `/` of a cluster without authentication.
    pub fn connect(port: u16) -> Result<Amqp> {
        Amqp::dial(&Dialer::loopback(port), Login::GUEST, "/")
    }

    pub fn dial(dialer: &Dialer, login: Login, virtual_host: &str) -> Result<Amqp> {
        let (socket, tls) = dialer.dial()?;
        let mut amqp = Amqp {
            socket,
            server_properties: Table::default(),
            tls,
            input: BytesMut::new(),
            incoming: None,
            missing_bytes: 0,
            deliveries: VecDeque::new(),
            published: 0,
            confirmed: 0,
            block_reason: None,
        };
        amqp.write(&PROTOCOL_HEADER)?;
        amqp.server_properties = match amqp.reply()?.0 {
            Method::ConnectionStart(start) => start.server_properties,
            other => return Err(unexpected(other)),
        };
        amqp.call(login.start_ok())?;
        amqp.send(m::ConnectionTuneOk { channel_max: CHANNEL, frame_max: FRAME_MAX, heartbeat: 0 })?;
        amqp.call(m::ConnectionOpen { virtual_host: short(virtual_host), ..Default::default() })?;
        amqp.open_channel()?;
        Ok(amqp)
    }

    pub fn open_channel(&mut self) -> Result<()> {
        self.deliveries.clear();
        self.published = 0;
        self.confirmed = 0;
        self.call(m::ChannelOpen::default())?;
        self.call(m::ConfirmSelect::default()).map(drop)
    }

    /// Replaces the channel by one with transactions instead of confirms.
    pub fn select_transactions(&mut self) -> Result<()> {
        self.call(m::ChannelClose { reply_code: 200, ..Default::default() })?;
        self.call(m::ChannelOpen::default())?;
        self.call(m::TxSelect {}).map(drop)
    }

    pub fn send(&mut self, method: impl Into<Method>) -> Result<()> {
        let method = method.into();
        let channel = if method.id().0 == m::CONNECTION_CLASS { 0 } else { CHANNEL };
        let mut bytes = Vec::new();
        frame::put_method(&mut bytes, channel, &method);
        self.write(&bytes)
    }

    /// Sends a method, and returns its reply.
    pub fn call(&mut self, method: impl Into<Method>) -> Result<Method> {
        self.send(method)?;
        Ok(self.reply()?.0)
    }

    /// Returns when the server has applied all that was sent before.
    pub fn sync(&mut self) -> Result<()> {
        self.call(m::ExchangeDeclare { exchange: short("amq.direct"), passive: true, ..Default::default() })?;
        Ok(())
    }

    /// Declares a durable queue.
    pub fn declare(&mut self, queue: &str) -> Result<()> {
        self.call(m::QueueDeclare { queue: short(queue), durable: true, ..Default::default() }).map(drop)
    }

    /// Returns the number of ready messages of a queue.
    pub fn count(&mut self, queue: &str) -> Result<u32> {
        match self.call(m::QueueDeclare { queue: short(queue), passive: true, ..Default::default() })? {
            Method::QueueDeclareOk(found) => Ok(found.message_count),
            other => Err(unexpected(other)),
        }
    }

    /// Sends a mandatory message, without waiting for its confirm.
    pub fn publish(&mut self, exchange: &str, key: &str, properties: &Properties, body: &[u8]) -> Result<()> {
        let publish = m::BasicPublish {
            exchange: short(exchange),
            routing_key: short(key),
            mandatory: true,
            ..Default::default()
        };
        let mut bytes = Vec::new();
        frame::put_method(&mut bytes, CHANNEL, &publish.into());
        frame::put_content(&mut bytes, CHANNEL, properties, body, FRAME_MAX);
        self.published += 1;
        self.write(&bytes)
    }

    /// Waits until all messages are confirmed. A returned or rejected message is a failure.
    ///
    /// Each `connection.blocked` ends one call with [`Failure::Blocked`]. The next call goes on waiting.
    pub fn await_confirms(&mut self) -> Result<()> {
        while self.confirmed < self.published {
            if let Some(reason) = self.block_reason.take() {
                return Err(Failure::Blocked(reason));
            }
            self.expect_no_reply()?;
        }
        Ok(())
    }

    /// Publishes a message to a queue, and waits for its confirm.
    pub fn put(&mut self, queue: &str, body: impl AsRef<[u8]>) -> Result<()> {
        self.publish("", queue, &Properties::default(), body.as_ref())?;
        self.await_confirms()
    }

    /// Starts a consumer that must acknowledge. A `prefetch` of 0 sets no limit.
    pub fn consume(&mut self, queue: &str, prefetch: u16) -> Result<()> {
        self.call(m::BasicQos { prefetch_count: prefetch, ..Default::default() })?;
        self.call(m::BasicConsume { queue: short(queue), ..Default::default() }).map(drop)
    }

    /// Waits for the next delivery to a consumer.
    pub fn delivery(&mut self) -> Result<Delivery> {
        loop {
            match self.deliveries.pop_front() {
                Some(delivery) => return Ok(delivery),
                None => self.expect_no_reply()?,
            }
        }
    }

    /// Takes the first ready message of a queue, without acknowledging it.
    pub fn get(&mut self, queue: &str) -> Result<Option<Delivery>> {
        self.send(m::BasicGet { queue: short(queue), ..Default::default() })?;
        match self.reply()? {
            (Method::BasicGetOk(got), content) => {
                Ok(Some(Delivery { tag: got.delivery_tag, is_redelivered: got.redelivered, ..content }))
            }
            (Method::BasicGetEmpty(_), _) => Ok(None),
            (other, _) => Err(unexpected(other)),
        }
    }

    /// Takes all ready messages of a queue, without acknowledging them.
    pub fn get_all(&mut self, queue: &str) -> Result<Vec<Delivery>> {
        std::iter::from_fn(|| self.get(queue).transpose()).collect()
    }

    pub fn ack(&mut self, tag: u64) -> Result<()> {
        self.send(m::BasicAck { delivery_tag: tag, multiple: false })
    }

    /// Returns all unacknowledged deliveries to their queues.
    pub fn requeue_all(&mut self) -> Result<()> {
        self.call(m::BasicRecover { requeue: true }).map(drop)
    }

    pub fn close(mut self) -> Result<()> {
        self.call(m::ConnectionClose { reply_code: 200, ..Default::default() }).map(drop)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let mut stream = stream(&mut self.socket, &mut self.tls);
        stream.write_all(bytes)?;
        Ok(stream.flush()?)
    }

    fn reply(&mut self) -> Result<(Method, Delivery)> {
        loop {
            if let Some(reply) = self.receive()? {
                return Ok(reply);
            }
        }
    }

    fn expect_no_reply(&mut self) -> Result<()> {
        self.receive()?.map_or(Ok(()), |(method, _)| Err(unexpected(method)))
    }

    /// Reads one method with its content. Returns it, unless it is one that the server sends unasked.
    fn receive(&mut self) -> Result<Option<(Method, Delivery)>> {
        let (method, content) = self.read_method()?;
        match method {
            Method::ConnectionClose(close) => {
                _ = self.send(m::ConnectionCloseOk {});
                let text = close.reply_text.to_string();
                return Err(Failure::ConnectionClosed { code: close.reply_code, text });
            }
            Method::ChannelClose(close) => {
                _ = self.send(m::ChannelCloseOk {});
                let text = close.reply_text.to_string();
                return Err(Failure::ChannelClosed { code: close.reply_code, text });
            }
            Method::BasicAck(ack) => {
                let last = if ack.multiple { self.published } else { self.published.min(self.confirmed + 1) };
                if !(self.confirmed + 1..=last).contains(&ack.delivery_tag) {
                    return Err(unexpected(ack));
                }
                self.confirmed = ack.delivery_tag;
            }
            Method::BasicDeliver(it) => {
                let delivery = Delivery { tag: it.delivery_tag, is_redelivered: it.redelivered, ..content };
                self.deliveries.push_back(delivery);
            }
            Method::ConnectionBlocked(blocked) => self.block_reason = Some(blocked.reason.to_string()),
            Method::ConnectionUnblocked(_) => self.block_reason = None,
            Method::BasicNack(_) | Method::BasicReturn(_) => return Err(unexpected(method)),
            reply => return Ok(Some((reply, content))),
        }
        Ok(None)
    }

    fn read_method(&mut self) -> Result<(Method, Delivery)> {
        loop {
            match (self.read_frame()?, &mut self.incoming) {
                (Frame::Method(method), None) if !method.has_content() => {
                    return Ok((method, Delivery::default()));
                }
                (Frame::Method(method), None) => {
                    self.incoming = Some((method, Delivery::default()));
                    continue;
                }
                (Frame::Header { body_bytes, properties }, Some((_, content))) if self.missing_bytes == 0 => {
                    self.missing_bytes = body_bytes;
                    content.properties = properties;
                }
                (Frame::Body(piece), Some((_, content))) if piece.len() as u64 <= self.missing_bytes => {
                    self.missing_bytes -= piece.len() as u64;
                    content.body.extend_from_slice(&piece);
                }
                (frame, _) => return Err(unexpected(frame)),
            }
            if let Some(complete) = self.incoming.take_if(|_| self.missing_bytes == 0) {
                return Ok(complete);
            }
        }
    }

    /// Skips heartbeats, which a blocked connection gets unasked. They do not extend the socket's timeout.
    fn read_frame(&mut self) -> Result<Frame> {
        let begun = Instant::now();
        loop {
            match frame::take(&mut self.input, FRAME_MAX).map_err(unexpected)? {
                Some((_, Frame::Heartbeat)) => {
                    if self.socket.read_timeout()?.is_some_and(|timeout| begun.elapsed() >= timeout) {
                        return Err(Failure::Io(io::ErrorKind::WouldBlock.into()));
                    }
                    continue;
                }
                Some((_, frame)) => return Ok(frame),
                None => {}
            }
            let mut buffer = [0; 1 << 16];
            match stream(&mut self.socket, &mut self.tls).read(&mut buffer)? {
                0 => return Err(Failure::Io(io::ErrorKind::UnexpectedEof.into())),
                len => self.input.extend_from_slice(&buffer[..len]),
            }
        }
    }
}
