//! Random scripts of two connections with two channels each, over a few names, so that requests collide.
//!
//! A channel consumes only from one queue, because RabbitMQ does not order the deliveries of different
//! queues.

mod features;

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, ShortString, Table, Value};
use quorate_protocol::Random;
use quorate_queues::Settlement;

use super::script::{EXCHANGES, QUEUES, Script};
use crate::client::{self, declare, get, short, strings, table, to};

const REQUESTS: usize = 50;
const TYPES: [&str; 4] = ["direct", "fanout", "topic", "headers"];
const KEYS: [&str; 8] = ["", "a", "b", "a.b", "a.b.c", "a..c", "q0", "q1"];
const PATTERNS: [&str; 11] = ["", "a", "b", "a.b", "*", "#", "a.*", "a.#", "#.c", "*.*.c", "#.#.b.#"];

#[derive(Clone, Copy)]
struct Channel {
    connection: usize,
    number: u16,
}

struct Generator {
    script: Script,
    random: Random,
    /// A socket for questions that are not part of the script.
    probe: usize,
    /// The connection that has last declared each queue successfully.
    declarers: [usize; 3],
    exists: [bool; 3],
    /// The delivery tags that each channel has seen.
    tags: [Vec<u64>; 4],
    /// How many consumers each channel has had.
    consumers: [usize; 4],
    /// Each queue and exchange has usual flags, which most declarations of it repeat.
    usual: u64,
    /// The tags that each channel certainly still holds, and whether it is transactional.
    held: [Vec<u64>; 4],
    is_transactional: [bool; 4],
    /// Each queue that has ever been declared to refuse publishes.
    may_refuse: [bool; 3],
}

impl Channel {
    fn index(self) -> usize {
        self.connection * 2 + usize::from(self.number - 1)
    }
}

pub fn script(seed: u64) -> Script {
    let mut script = Script::new();
    // These scripts send dead letters that no queue takes, which RabbitMQ's default drops.
    crate::defaults::set(&mut script.cluster, "", &[("x-dead-letter-strategy", "at-most-once".into())])
        .unwrap();
    let probe = script.cluster.connect(0);
    let mut random = Random::new(seed);
    let usual = random.next_u64();
    let mut generator = Generator {
        script,
        random,
        probe,
        declarers: [0; 3],
        exists: [false; 3],
        tags: Default::default(),
        consumers: [0; 4],
        usual,
        held: Default::default(),
        is_transactional: [false; 4],
        may_refuse: [false; 3],
    };
    for connection in 0..2 {
        generator.script.call(connection, 2, ChannelOpen::default());
    }
    for number in 0..REQUESTS {
        let channel = Channel {
            connection: generator.random.below(2) as usize,
            number: 1 + generator.random.below(2) as u16,
        };
        generator.request(channel, number);
        generator.observe(channel);
        if number % 10 == 9 {
            generator.script.cluster.check_replicas();
        }
    }
    generator.script
}

impl Generator {
    fn pick(&mut self, names: &[&str]) -> ShortString {
        short(names[self.random.below(names.len() as u64) as usize])
    }

    fn queue(&mut self) -> ShortString {
        if self.random.percent(5) { short("") } else { self.pick(&QUEUES) }
    }

    fn exchange(&mut self) -> ShortString {
        if self.random.percent(10) {
            self.pick(&["", "amq.topic", "amq.match"])
        } else {
            self.pick(&EXCHANGES)
        }
    }

    /// The first requests build something to work with.
    fn request(&mut self, channel: Channel, number: usize) {
        let choice = match number {
            0..3 => return self.declare_queue(channel, number),
            3..6 => return self.declare_exchange(channel, number - 3),
            6..11 => 50,
            _ => self.random.below(100),
        };
        let any = self.random.below(3) as usize;
        let is_transactional = self.is_transactional[channel.index()];
        match choice {
            0..34 if is_transactional => self.transaction(channel, number),
            56..58 => self.select_transactions(channel),
            0..34 => self.publish(channel, number),
            34..39 => self.declare_queue(channel, any),
            39..42 => self.declare_exchange(channel, any),
            42..44 => {
                self.call(channel, ChannelClose::default());
                self.reopen(channel);
            }
            44 => self.reconnect(channel.connection),
            45..56 => {
                let method = self.binding(number > 10);
                self.call(channel, method)
            }
            _ => {
                let method = self.other(channel, number);
                match Settlement::of(&method) {
                    Some(_) if is_transactional => return self.transaction(channel, number),
                    None if method.id() != BasicRecover::ID => {}
                    _ => self.held[channel.index()].clear(),
                }
                self.call(channel, method)
            }
        }
    }

    fn flags(&mut self, subject: usize) -> Random {
        if self.random.percent(15) { self.random.fork() } else { Random::new(self.usual ^ subject as u64) }
    }

    fn declare_queue(&mut self, channel: Channel, queue: usize) {
        let mut flags = self.flags(queue);
        let request = QueueDeclare {
            passive: self.random.percent(8),
            durable: flags.percent(50),
            exclusive: flags.percent(10),
            auto_delete: flags.percent(20),
            arguments: self.queue_arguments(queue, &mut flags),
            ..declare(QUEUES[queue])
        };
        let first = self.script.steps.len();
        self.call(channel, request);
        if client::names(&self.script.steps[first].answers[channel.connection]) == ["queue.declare_ok"] {
            self.declarers[queue] = channel.connection;
        }
    }

    fn declare_exchange(&mut self, channel: Channel, exchange: usize) {
        let mut flags = self.flags(3 + exchange);
        let alternate = table([("alternate-exchange", EXCHANGES[flags.below(3) as usize].into())]);
        let request = ExchangeDeclare {
            exchange: short(EXCHANGES[exchange]),
            kind: short(TYPES[flags.below(4) as usize]),
            passive: self.random.percent(8),
            durable: flags.percent(50),
            auto_delete: flags.percent(20),
            internal: flags.percent(8),
            arguments: if flags.percent(30) { alternate } else { Table::default() },
            ..Default::default()
        };
        self.call(channel, request);
    }

    fn headers(&mut self) -> Vec<(&'static str, Value<'static>)> {
        let values = [Value::I32(1), Value::I8(1), Value::I64(2), Value::String(b"v"), Value::Void];
        let names = ["h", "i", "x-j"].map(|name| self.random.percent(40).then_some(name));
        names.into_iter().flatten().map(|name| (name, values[self.random.below(5) as usize])).collect()
    }

    fn binding(&mut self, may_unbind: bool) -> Method {
        let source = self.exchange();
        let is_unbind = may_unbind && self.random.percent(35);
        let routing_key = if self.random.percent(40) { short("a") } else { self.pick(&PATTERNS) };
        let mut fields = if self.random.percent(40) { self.headers() } else { Vec::new() };
        let mode = ["all", "any", "all-with-x", "any-with-x"][self.random.below(4) as usize];
        fields.extend((!fields.is_empty() && self.random.percent(70)).then_some(("x-match", mode.into())));
        let arguments = fields.into_iter().collect();
        if self.random.percent(20) {
            // A binding between two standard exchanges would outlive the script.
            let destination = self.pick(&EXCHANGES);
            return match is_unbind {
                false => {
                    ExchangeBind { source, destination, routing_key, arguments, ..Default::default() }.into()
                }
                true => ExchangeUnbind { source, destination, routing_key, arguments, ..Default::default() }
                    .into(),
            };
        }
        let queue = self.queue();
        match is_unbind {
            false => {
                QueueBind { queue, exchange: source, routing_key, arguments, ..Default::default() }.into()
            }
            true => {
                QueueUnbind { queue, exchange: source, routing_key, arguments, ..Default::default() }.into()
            }
        }
    }

    fn publish(&mut self, channel: Channel, number: usize) {
        let target = match self.random.percent(50) {
            true => to("", &self.pick(&QUEUES)),
            false => to(&self.exchange(), &self.pick(&KEYS)),
        };
        let publish = BasicPublish { mandatory: self.random.percent(30), ..target };
        let copies = strings(&self.pick(&["CC", "BCC"]), &[&self.pick(&KEYS)]);
        let mut fields: Vec<(&[u8], Value)> = copies.fields().filter(|_| self.random.percent(15)).collect();
        fields.extend(self.headers().into_iter().map(|(name, value)| (name.as_bytes(), value)));
        let headers: Table = fields.iter().copied().collect();
        let properties = self.properties();
        let properties = if fields.is_empty() { properties } else { properties.with_headers(&headers) };
        let description = format!("{} {publish:?} {properties:?}", channel.number);
        let bytes = client::message(channel.number, publish, &properties, number.to_string().as_bytes());
        self.script.send(channel.connection, description, bytes);
        self.react();
    }

    fn other(&mut self, channel: Channel, number: usize) -> Method {
        let [first, second] = [(); 2].map(|()| self.random.percent(30));
        // RabbitMQ requeues the deliveries of each consumer apart, and dispatches in between.
        let has_one_consumer = self.consumers[channel.index()] <= 1;
        let tags = &mut self.tags[channel.index()];
        let choice = self.random.below(if tags.is_empty() { 27 } else { 60 });
        let delivery_tag = match choice >= 25 && !tags.is_empty() && self.random.percent(95) {
            true => tags.swap_remove(self.random.below(tags.len() as u64) as usize),
            false => self.random.below(3),
        };
        match choice {
            0..7 => BasicConsume {
                consumer_tag: short(&format!("{}{number}", if first { "auto" } else { "c" })),
                no_ack: first,
                exclusive: self.random.percent(8),
                arguments: self.consumer_arguments(),
                ..client::consume(QUEUES[channel.index() % 3])
            }
            .into(),
            7..9 => BasicCancel { consumer_tag: self.consumer_tag(), no_wait: false }.into(),
            9..14 => BasicQos { prefetch_count: self.random.below(3) as u16, ..Default::default() }.into(),
            14..19 => BasicGet { no_ack: first, ..get(&self.queue()) }.into(),
            19..21 => ConfirmSelect { no_wait: first }.into(),
            21 => QueuePurge { queue: self.queue(), ..Default::default() }.into(),
            22 => {
                QueueDelete { queue: self.queue(), if_unused: first, if_empty: second, ..Default::default() }
                    .into()
            }
            23 => ExchangeDelete { exchange: self.exchange(), if_unused: first, ..Default::default() }.into(),
            24 => BasicRecover { requeue: true }.into(),
            25 | 27..40 => BasicAck { delivery_tag, multiple: first }.into(),
            26 | 40..50 => {
                BasicNack { delivery_tag, multiple: first && (second || has_one_consumer), requeue: !second }
                    .into()
            }
            _ => BasicReject { delivery_tag, requeue: !second }.into(),
        }
    }

    fn consumer_tag(&mut self) -> ShortString {
        let answers = self.script.steps.iter().flat_map(|step| step.answers.iter().flatten());
        let tags: Vec<_> = answers
            .filter_map(|it| if let Method::BasicConsumeOk(ok) = &it.method { Some(ok) } else { None })
            .collect();
        tags.get(self.random.below(tags.len() as u64 + 1) as usize)
            .map_or(short("none"), |ok| ok.consumer_tag.clone())
    }

    fn call(&mut self, channel: Channel, method: impl Into<Method>) {
        self.script.call(channel.connection, channel.number, method);
        self.react();
    }

    /// Notes the deliveries of the last step, and opens a channel again that the broker has closed.
    fn react(&mut self) {
        self.note_held();
        let mut closed = None;
        for (connection, answers) in self.script.steps.last().unwrap().answers.clone().into_iter().enumerate()
        {
            for answer in answers {
                let channel = Channel { connection, number: answer.channel };
                match answer.method {
                    Method::BasicDeliver(BasicDeliver { delivery_tag, .. })
                    | Method::BasicGetOk(BasicGetOk { delivery_tag, .. }) => {
                        self.tags[channel.index()].push(delivery_tag)
                    }
                    Method::BasicConsumeOk(_) => self.consumers[channel.index()] += 1,
                    Method::ChannelClose(_) => closed = Some(channel),
                    _ => {}
                }
            }
        }
        if let Some(channel) = closed {
            self.script.confirm_close(channel.connection, channel.number);
            self.reopen(channel);
        }
    }

    fn forget(&mut self, channel: Channel) {
        self.tags[channel.index()].clear();
        self.held[channel.index()].clear();
        self.is_transactional[channel.index()] = false;
    }

    fn reopen(&mut self, channel: Channel) {
        self.forget(channel);
        self.call(channel, ChannelOpen::default());
    }

    /// The channels are closed first, because RabbitMQ would requeue their deliveries in any order.
    fn reconnect(&mut self, connection: usize) {
        for number in [1, 2] {
            let channel = Channel { connection, number };
            self.call(channel, ChannelClose::default());
            self.forget(channel);
        }
        self.script.call(connection, 0, ConnectionClose::default());
        self.script.connect(connection);
        self.script.call(connection, 2, ChannelOpen::default());
    }

    /// Asks for the counts of every queue that the channel may see. That also makes RabbitMQ finish the
    /// request.
    fn observe(&mut self, channel: Channel) {
        let passive = ExchangeDeclare { exchange: short("amq.direct"), passive: true, ..Default::default() };
        self.call(channel, passive);
        for (at, queue) in QUEUES.into_iter().enumerate() {
            let cluster = &mut self.script.cluster;
            let answers = cluster.call(self.probe, QueueDeclare { passive: true, ..declare(queue) });
            let code = (client::names(&answers) != ["queue.declare_ok"]).then(|| client::error(&answers).0);
            if code.is_some() {
                let reopen =
                    [client::method(1, ChannelCloseOk {}), client::method(1, ChannelOpen::default())];
                cluster.exchange(self.probe, &reopen.concat());
            }
            let has_existed = std::mem::replace(&mut self.exists[at], code != Some(404));
            let is_asked = match code {
                None => true,
                // RabbitMQ deletes an auto-delete queue after it has answered, so the script waits for that.
                Some(404) => has_existed,
                Some(_) => self.declarers[at] == channel.connection,
            };
            if is_asked {
                self.script.poll(channel.connection, channel.number, queue);
                self.react();
            }
        }
    }
}
