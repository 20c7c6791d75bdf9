//! A client's frames: how tests build them, and how they read the answers.

use bytes::{Bytes, BytesMut};
use quorate_amqp_wire::frame::{self, PROTOCOL_HEADER};
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Frame, Method, Properties, ShortString, Table, Value};

use crate::cluster::Cluster;

pub const FRAME_MAX: u32 = 128 << 10;

/// A method from the server, with its content if it has any.
#[derive(Clone, Debug, PartialEq)]
pub struct Received {
    pub channel: u16,
    pub method: Method,
    pub content: Option<(Properties, Bytes)>,
}

impl Received {
    pub fn body(&self) -> &[u8] {
        &self.content.as_ref().expect("a method with content").1
    }
}

pub fn short(text: &str) -> ShortString {
    ShortString::new(text).unwrap()
}

pub fn table<const N: usize>(fields: [(&str, Value); N]) -> Table {
    fields.into_iter().collect()
}

/// Returns a table with one field, an array of strings.
pub fn strings(name: &str, items: &[&str]) -> Table {
    let item = |text: &&str| [&b"S"[..], &(text.len() as u32).to_be_bytes(), text.as_bytes()].concat();
    let items: Vec<u8> = items.iter().flat_map(item).collect();
    let length = (items.len() as u32).to_be_bytes();
    Table::decode(&[&[name.len() as u8], name.as_bytes(), b"A", &length, &items].concat()).unwrap()
}

pub fn method(channel: u16, method: impl Into<Method>) -> Vec<u8> {
    let mut out = Vec::new();
    frame::put_method(&mut out, channel, &method.into());
    out
}

pub fn header(channel: u16, body_bytes: u64) -> Vec<u8> {
    let mut out = Vec::new();
    frame::put_header(&mut out, channel, body_bytes, &Properties::default());
    out
}

pub fn body(channel: u16, piece: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    frame::put_body(&mut out, channel, piece);
    out
}

pub fn message(channel: u16, publish: BasicPublish, properties: &Properties, body: &[u8]) -> Vec<u8> {
    let mut out = method(channel, publish);
    frame::put_content(&mut out, channel, properties, body, FRAME_MAX);
    out
}

pub fn to(exchange: &str, routing_key: &str) -> BasicPublish {
    BasicPublish { exchange: short(exchange), routing_key: short(routing_key), ..BasicPublish::default() }
}

pub fn declare(queue: &str) -> QueueDeclare {
    QueueDeclare { queue: short(queue), ..QueueDeclare::default() }
}

pub fn consume(queue: &str) -> BasicConsume {
    BasicConsume { queue: short(queue), ..BasicConsume::default() }
}

pub fn get(queue: &str) -> BasicGet {
    BasicGet { queue: short(queue), ..BasicGet::default() }
}

pub fn login() -> ConnectionStartOk {
    let capabilities =
        table([("consumer_cancel_notify", Value::Bool(true)), ("connection.blocked", Value::Bool(true))]);
    ConnectionStartOk {
        client_properties: table([("capabilities", Value::Table(capabilities.fields()))]),
        mechanism: short("PLAIN"),
        response: Bytes::from_static(b"\0guest\0guest"),
        locale: short("en_US"),
    }
}

pub fn tuning(heartbeat: u16) -> ConnectionTuneOk {
    ConnectionTuneOk { channel_max: 2047, frame_max: FRAME_MAX, heartbeat }
}

/// The three parts of a client's handshake, each of which the server answers with one method.
pub fn handshake(heartbeat: u16) -> [Vec<u8>; 3] {
    let open = ConnectionOpen { virtual_host: short("/"), ..ConnectionOpen::default() };
    [PROTOCOL_HEADER.into(), method(0, login()), [method(0, tuning(heartbeat)), method(0, open)].concat()]
}

/// Takes the complete methods and messages from the server's output, and drops its heartbeats.
pub fn parse(output: &mut BytesMut) -> Vec<Received> {
    let mut rest = output.clone();
    let mut complete = rest.len();
    let mut all = Vec::new();
    while let Some(received) = parse_one(&mut rest) {
        all.extend(received);
        complete = rest.len();
    }
    _ = output.split_to(output.len() - complete);
    all
}

fn parse_one(rest: &mut BytesMut) -> Option<Option<Received>> {
    let mut next = || frame::take(rest, FRAME_MAX).expect("the server's frames are well-formed");
    let (channel, method) = match next()? {
        (0, Frame::Heartbeat) => return Some(None),
        (channel, Frame::Method(method)) => (channel, method),
        other => panic!("{other:?} instead of a method"),
    };
    let mut content = None;
    if method.has_content() {
        let (_, Frame::Header { body_bytes, properties }) = next()? else { panic!("a header is missing") };
        let mut body = Vec::new();
        while (body.len() as u64) < body_bytes {
            let (_, Frame::Body(piece)) = next()? else { panic!("a body is missing") };
            body.extend_from_slice(&piece);
        }
        content = Some((properties, body.into()));
    }
    Some(Some(Received { channel, method, content }))
}

/// Returns the code and the text of the only answer, which closes a channel or the connection.
pub fn error(answers: &[Received]) -> (u16, String) {
    match answers {
        [Received { method: Method::ChannelClose(close), .. }] => {
            (close.reply_code, close.reply_text.to_string())
        }
        [Received { method: Method::ConnectionClose(close), .. }] => {
            (close.reply_code, close.reply_text.to_string())
        }
        _ => panic!("{answers:?} instead of an error"),
    }
}

pub fn names(answers: &[Received]) -> Vec<&'static str> {
    answers.iter().map(|answer| answer.method.name()).collect()
}

/// Returns the body of each delivery to a consumer, with a `*` after it if it is marked as redelivered.
pub fn deliveries(answers: &[Received]) -> Vec<String> {
    let describe = |answer: &Received| {
        let Method::BasicDeliver(deliver) = &answer.method else { return None };
        Some(format!("{}{}", answer.body().escape_ascii(), if deliver.redelivered { "*" } else { "" }))
    };
    answers.iter().filter_map(describe).collect()
}

/// Each of these runs the cluster until it is idle. Those without a channel use channel 1.
impl Cluster {
    pub fn connect(&mut self, member: usize) -> usize {
        self.connect_with_heartbeat(member, 0)
    }

    pub fn connect_with_heartbeat(&mut self, member: usize, heartbeat: u16) -> usize {
        let socket = self.accept(member);
        let answers = self
            .exchange(socket, &[handshake(heartbeat).concat(), method(1, ChannelOpen::default())].concat());
        assert_eq!(
            names(&answers),
            ["connection.start", "connection.tune", "connection.open_ok", "channel.open_ok"]
        );
        socket
    }

    pub fn exchange(&mut self, socket: usize, bytes: &[u8]) -> Vec<Received> {
        self.send(socket, bytes);
        self.received(socket)
    }

    pub fn received(&mut self, socket: usize) -> Vec<Received> {
        self.settle();
        parse(&mut self.sockets[socket].output)
    }

    pub fn call(&mut self, socket: usize, request: impl Into<Method>) -> Vec<Received> {
        self.exchange(socket, &method(1, request))
    }

    pub fn publish<B: AsRef<[u8]>>(
        &mut self,
        socket: usize,
        queue: &str,
        bodies: impl IntoIterator<Item = B>,
    ) {
        for body in bodies {
            self.send(socket, &message(1, to("", queue), &Properties::default(), body.as_ref()));
        }
        self.settle();
    }

    /// Makes routing through an exchange take more than the work of an entry, without changing its result.
    pub fn make_expensive(&mut self, socket: usize, exchange: &str) {
        let bind = |source, arguments| ExchangeBind {
            source: short(source),
            destination: short("amq.match"),
            arguments,
            ..Default::default()
        };
        self.call(socket, bind(exchange, Table::default()));
        for name in ["a", "b", "c"] {
            self.call(socket, bind("amq.match", table([(name, Value::Bytes(&[0; 120_000]))])));
        }
    }

    /// Returns the number of ready messages in a queue.
    pub fn depth(&mut self, socket: usize, queue: &str) -> u32 {
        match &self.call(socket, QueueDeclare { passive: true, ..declare(queue) })[..] {
            [.., Received { method: Method::QueueDeclareOk(answer), .. }] => answer.message_count,
            other => panic!("{other:?}"),
        }
    }
}
