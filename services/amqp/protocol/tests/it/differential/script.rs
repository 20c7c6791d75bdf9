//! A script of requests. It is written while it runs against our broker, so it can react to the answers.

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Array, Method, Properties, ShortString, Table, Value};
use quorate_queues::REPLY_TO;

use crate::client::{self, Received};
use crate::cluster::{Cluster, TICK_MS};

/// The only queues and exchanges that a script may create, apart from exclusive queues with generated names.
pub const QUEUES: [&str; 3] = ["q0", "q1", "q2"];
pub const EXCHANGES: [&str; 3] = ["x0", "x1", "x2"];

/// The methods that RabbitMQ sends whenever a queue is ready for it.
const UNORDERED: [MethodId; 4] = [BasicDeliver::ID, BasicAck::ID, BasicNack::ID, BasicCancel::ID];

pub enum Request {
    /// Opens a socket, in place of the one that the connection has had.
    Connect,
    Send(Vec<u8>),
    /// Asks for the counts of a queue. RabbitMQ may answer that before earlier requests, so it is repeated
    /// until the answer is the expected one.
    Poll(Vec<u8>),
    /// Lets this many milliseconds pass.
    Wait(u64),
    /// Sends what the function makes of the latest [reply address](reply_address), which each broker
    /// generates.
    Reply(fn(&str) -> Vec<u8>),
}

pub struct Step {
    pub connection: usize,
    pub request: Request,
    pub description: String,
    /// What each of the two connections receives.
    pub answers: [Vec<Received>; 2],
}

pub struct Script {
    pub cluster: Cluster,
    sockets: [usize; 2],
    pub steps: Vec<Step>,
    /// If false, only the codes of errors are compared.
    pub compares_texts: bool,
}

impl Script {
    /// Begins with two connections, each with channel 1.
    pub fn new() -> Script {
        let mut script =
            Script { cluster: Cluster::new(1), sockets: [0; 2], steps: Vec::new(), compares_texts: true };
        (0..2).for_each(|connection| script.connect(connection));
        script
    }

    pub fn connect(&mut self, connection: usize) {
        self.sockets[connection] = self.cluster.accept(0);
        self.cluster.exchange(self.sockets[connection], &client::handshake(0).concat());
        self.steps.push(Step {
            connection,
            request: Request::Connect,
            description: "connect".into(),
            answers: Default::default(),
        });
        self.call(connection, 1, ChannelOpen::default());
    }

    pub fn call(&mut self, connection: usize, channel: u16, method: impl Into<Method>) -> &Step {
        let method = method.into();
        self.send(connection, format!("{channel} {method:?}"), client::method(channel, method))
    }

    /// Confirms the `channel.close` that the last step has caused. RabbitMQ may requeue the channel's
    /// deliveries before or after that, so what others receive counts for the confirmation.
    pub fn confirm_close(&mut self, connection: usize, channel: u16) {
        let failed = &mut self.steps.last_mut().unwrap().answers;
        let is_close = |answer: &Received| answer.method.id() == ChannelClose::ID;
        let others = failed.each_mut().map(|answers| answers.extract_if(.., |it| !is_close(it)).collect());
        assert!(self.call(connection, channel, ChannelCloseOk {}).answers.iter().all(Vec::is_empty));
        self.steps.last_mut().unwrap().answers = others;
    }

    pub fn poll(&mut self, connection: usize, channel: u16, queue: &str) {
        let request = QueueDeclare { passive: true, ..client::declare(queue) };
        self.send(connection, format!("{channel} poll {queue}"), client::method(channel, request.clone()));
        self.steps.last_mut().unwrap().request = Request::Poll(client::method(channel, request));
    }

    pub fn wait(&mut self, ms: u64) {
        self.cluster.run_for((ms / TICK_MS) as u32);
        self.send(0, format!("wait {ms} ms"), Vec::new());
        self.steps.last_mut().unwrap().request = Request::Wait(ms);
    }

    pub fn reply(&mut self, connection: usize, request: fn(&str) -> Vec<u8>) {
        let address = self.steps.iter().rev().find_map(|step| reply_address(&step.answers)).unwrap();
        self.send(connection, "use the reply address".into(), request(&address));
        self.steps.last_mut().unwrap().request = Request::Reply(request);
    }

    pub fn send(&mut self, connection: usize, description: String, bytes: Vec<u8>) -> &Step {
        self.cluster.send(self.sockets[connection], &bytes);
        let answers = self.sockets.map(|socket| self.cluster.received(socket));
        self.steps.push_mut(Step { connection, request: Request::Send(bytes), description, answers })
    }

    pub fn transcript(&self) -> Vec<String> {
        self.steps.iter().flat_map(|step| self.lines(step, &step.answers)).collect()
    }

    /// The order of answers is defined only within a channel, and not between [`UNORDERED`] and the rest.
    /// Nor is the order in which consumers are cancelled.
    pub fn lines(&self, step: &Step, answers: &[Vec<Received>; 2]) -> Vec<String> {
        let mut lines = vec![format!("> {} {}", step.connection, step.description)];
        for (connection, answers) in answers.iter().enumerate() {
            let mut answers: Vec<_> = answers.iter().map(|answer| self.normalize(answer)).collect();
            answers.sort_by_key(|it| {
                let cancelled = if let Method::BasicCancel(it) = &it.method {
                    Some(it.consumer_tag.clone())
                } else {
                    None
                };
                (it.channel, UNORDERED.iter().position(|id| *id == it.method.id()), cancelled)
            });
            lines.extend(answers.iter().map(|answer| format!("< {connection} {answer:?}")));
        }
        lines
    }

    fn normalize(&self, answer: &Received) -> Received {
        let mut answer = answer.clone();
        let cut = |name: &mut ShortString, prefix: &str| {
            if name.starts_with(prefix) {
                *name = client::short(prefix);
            }
        };
        if let Some((properties, _)) = &mut answer.content {
            *properties = without_times_and_addresses(properties);
        }
        match &mut answer.method {
            Method::QueueDeclareOk(ok) => {
                ["amq.gen-", REPLY_TO].into_iter().for_each(|it| cut(&mut ok.queue, it))
            }
            Method::BasicDeliver(BasicDeliver { routing_key, .. })
            | Method::BasicReturn(BasicReturn { routing_key, .. }) => cut(routing_key, REPLY_TO),
            Method::BasicConsumeOk(ok) => cut(&mut ok.consumer_tag, "amq.ctag-"),
            // A script never has two unconfirmed messages.
            Method::BasicAck(ack) => ack.multiple = false,
            Method::BasicNack(nack) => (nack.multiple, nack.requeue) = (false, false),
            Method::ChannelClose(close) if !self.compares_texts => {
                *close = ChannelClose { reply_code: close.reply_code, ..Default::default() }
            }
            Method::ConnectionClose(close) if !self.compares_texts => {
                *close = ConnectionClose { reply_code: close.reply_code, ..Default::default() }
            }
            _ => {}
        }
        answer
    }
}

/// Returns the property `reply-to` of a message among these answers.
pub fn reply_address(answers: &[Vec<Received>; 2]) -> Option<String> {
    let address = answers.iter().flatten().find_map(|answer| answer.content.as_ref()?.0.reply_to())?;
    Some(String::from_utf8_lossy(address).into())
}

fn without_times_and_addresses(properties: &Properties) -> Properties {
    let mut properties = properties.clone();
    if properties.reply_to().is_some_and(|address| address.starts_with(format!("{REPLY_TO}.").as_bytes())) {
        properties = properties.with_reply_to(&client::short("generated"));
    }
    let headers = properties.headers();
    let Some(Value::Array(deaths)) = headers.get("x-death") else { return properties };
    let without_time = |death| -> Table {
        let Value::Table(fields) = death else { panic!("{death:?} in x-death") };
        fields
            .map(|(name, it)| (name, if let Value::Timestamp(_) = it { Value::Timestamp(0) } else { it }))
            .collect()
    };
    let deaths: Vec<_> = deaths.map(without_time).collect();
    let deaths: Array = deaths.iter().map(|death| Value::Table(death.fields())).collect();
    let replace =
        |(name, value)| (name, if name == b"x-death" { Value::Array(deaths.items()) } else { value });
    properties.with_headers(&headers.fields().map(replace).collect())
}
