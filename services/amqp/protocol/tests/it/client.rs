//! A client's frames: how tests build them, and how they read the answers.

use bytes::{Bytes, BytesMut};
use quorate_amqp_wire::frame::{self, PROTOCOL_HEADER};
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Array, Frame, Method, Properties, ShortString, Table, Value};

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

    /// Returns the tables of the header `x-death`, the latest first.
    pub fn deaths(&self) -> Vec<Table> {
        let headers = self.content.as_ref().expect("a method with content").0.headers();
        let Some(Value::Array(deaths)) = headers.get("x-death") else { return Vec::new() };
        deaths
            .map(|it| if let Value::Table(fields) = it { fields.collect() } else { panic!("{it:?}") })
            .collect()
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
    let items: Array = items.iter().copied().map(Value::from).collect();
    table([(name, Value::Array(items.items()))])
}

pub fn properties(priority: Option<u8>, expiration: Option<&str>) -> Properties {
    let flags = priority.map_or(0, |_| 0x08) | expiration.map_or(0, |_| 0x01);
    let mut bytes = Vec::from_iter([flags, 0].into_iter().chain(priority));
    bytes.extend(expiration.into_iter().flat_map(|text| [text.len() as u8].into_iter().chain(text.bytes())));
    Properties::decode(bytes.into()).unwrap()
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

pub fn declare_with<const N: usize>(queue: &str, arguments: [(&str, Value); N]) -> QueueDeclare {
    QueueDeclare { arguments: table(arguments), ..declare(queue) }
}

/// Declares a queue whose dead letters go to the queue `target`.
pub fn declare_with_dead_letters(queue: &str, target: &str, further: &[(&str, Value)]) -> QueueDeclare {
    let route = [("x-dead-letter-exchange", "".into()), ("x-dead-letter-routing-key", target.into())];
    QueueDeclare { arguments: route.iter().chain(further).copied().collect(), ..declare(queue) }
}

pub fn declare_delaying(exchange: &str, routing_type: &str) -> ExchangeDeclare {
    let arguments = table([("x-delayed-type", routing_type.into())]);
    ExchangeDeclare {
        exchange: short(exchange),
        kind: short("x-delayed-message"),
        arguments,
        ..Default::default()
    }
}

pub fn bind(queue: &str, exchange: &str, routing_key: &str) -> QueueBind {
    QueueBind {
        queue: short(queue),
        exchange: short(exchange),
        routing_key: short(routing_key),
        ..Default::default()
    }
}

pub fn ack(delivery_tag: u64) -> BasicAck {
    BasicAck { delivery_tag, multiple: false }
}

pub fn reject(delivery_tag: u64, requeue: bool) -> BasicReject {
    BasicReject { delivery_tag, requeue }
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
    /// Returns a single member, and a client that has declared these queues.
    pub fn with_queues(queues: impl IntoIterator<Item = QueueDeclare>) -> (Cluster, usize) {
        Cluster::new(1).and_queues(queues)
    }

    pub fn and_queues(mut self, queues: impl IntoIterator<Item = QueueDeclare>) -> (Cluster, usize) {
        let client = self.connect(0);
        for queue in queues {
            assert_eq!(names(&self.call(client, queue)), ["queue.declare_ok"]);
        }
        (self, client)
    }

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

    /// Takes all messages of a queue.
    pub fn take_all(&mut self, socket: usize, queue: &str) -> Vec<Received> {
        let requests =
            method(1, BasicGet { no_ack: true, ..get(queue) }).repeat(self.depth(socket, queue) as usize);
        self.exchange(socket, &requests)
    }

    pub fn take_bodies(&mut self, socket: usize, queue: &str) -> Vec<String> {
        self.take_all(socket, queue).iter().map(|answer| answer.body().escape_ascii().to_string()).collect()
    }

    /// Returns the number of ready messages in a queue.
    pub fn depth(&mut self, socket: usize, queue: &str) -> u32 {
        match &self.call(socket, QueueDeclare { passive: true, ..declare(queue) })[..] {
            [.., Received { method: Method::QueueDeclareOk(answer), .. }] => answer.message_count,
            other => panic!("{other:?}"),
        }
    }
}
