//! A script of requests. It is written while it runs against our broker, so it can react to the answers.

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, ShortString};

use crate::client::{self, Received};
use crate::cluster::Cluster;

/// The only queues and exchanges that a script may create, apart from exclusive queues with generated names.
pub const QUEUES: [&str; 3] = ["q0", "q1", "q2"];
pub const EXCHANGES: [&str; 3] = ["x0", "x1", "x2"];

/// The methods that RabbitMQ sends whenever a queue is ready for it.
const UNORDERED: [MethodId; 3] = [BasicDeliver::ID, BasicAck::ID, BasicCancel::ID];

pub enum Request {
    /// Opens a socket, in place of the one that the connection has had.
    Connect,
    Send(Vec<u8>),
    /// Asks for the counts of a queue. RabbitMQ may answer that before earlier requests, so it is repeated
    /// until the answer is the expected one.
    Poll(Vec<u8>),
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

    pub fn send(&mut self, connection: usize, description: String, bytes: Vec<u8>) -> &Step {
        self.cluster.send(self.sockets[connection], &bytes);
        let answers = self.sockets.map(|socket| self.cluster.received(socket));
        self.steps.push_mut(Step { connection, request: Request::Send(bytes), description, answers })
    }

    pub fn transcript(&self) -> Vec<String> {
        self.steps.iter().flat_map(|step| self.lines(step, &step.answers)).collect()
    }

    /// The order of answers is defined only within a channel, and not between [`UNORDERED`] and the rest.
    pub fn lines(&self, step: &Step, answers: &[Vec<Received>; 2]) -> Vec<String> {
        let mut lines = vec![format!("> {} {}", step.connection, step.description)];
        for (connection, answers) in answers.iter().enumerate() {
            let mut answers: Vec<_> = answers.iter().map(|answer| self.normalize(answer)).collect();
            answers.sort_by_key(|it| (it.channel, UNORDERED.iter().position(|id| *id == it.method.id())));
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
        match &mut answer.method {
            Method::QueueDeclareOk(ok) => cut(&mut ok.queue, "amq.gen-"),
            Method::BasicConsumeOk(ok) => cut(&mut ok.consumer_tag, "amq.ctag-"),
            // A script never has two unconfirmed messages.
            Method::BasicAck(ack) => ack.multiple = false,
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
