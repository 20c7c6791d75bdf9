//! Queues with rules, and transactional workers, beside the plain queues of a simulation.
//!
//! Every message, in half of the runs after a delay, also enters `source`, which has dead letters, and
//! `lossy`, which has none. A worker moves a message from `source` to both `left` and `right` in one
//! transaction, or rejects it. `right` refuses publishes when it is full. At the end, the queues show what
//! has become of each message. A violation begins with one of these names.
//!
//! | name | promise |
//! |---|---|
//! | `torn` | A transaction takes effect whole or not at all. |
//! | `doubled` | A message is moved once or becomes one dead letter, and not both. |
//! | `vanished` | One of the two happens to every confirmed message. |
//! | `undeclared` | A dead letter names a rule of its queue, and that rule has applied to it. |
//! | `uncounted` | The counters account for every message that has been dropped. |

use std::collections::{BTreeMap, BTreeSet};

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties, Value};
use quorate_protocol::Random;
use quorate_queues::DropReason;

use super::MEMBERS;
use super::history::{Message, Verdict, identify};
use crate::client::{self, Received, ack, bind, consume, declare, declare_with, message, method, reject, to};
use crate::cluster::Cluster;

const TTL_MS: u64 = 4_000;

pub struct Pipeline {
    random: Random,
    /// The reasons for which `source` may make dead letters.
    declared: Vec<&'static str>,
    workers: [usize; 2],
    published_ms: BTreeMap<Message, u64>,
    rejected: BTreeSet<Message>,
}

impl Pipeline {
    pub fn new(cluster: &mut Cluster, admin: usize, mut random: Random) -> Pipeline {
        let ttl = ("x-message-ttl", Value::I64(TTL_MS as i64));
        let rules = [
            ("expired", ttl),
            ("maxlen", ("x-max-length", Value::I32(8))),
            ("delivery_limit", ("x-delivery-limit", Value::I32(1))),
        ];
        // Without a rule, a full `right` would make the workers try for ever.
        let certain = random.below(2) as usize * 2;
        let rules = rules.into_iter().enumerate().filter(|(at, _)| *at == certain || random.percent(50));
        let (mut declared, mut arguments): (Vec<_>, Vec<_>) = rules.map(|(_, rule)| rule).unzip();
        declared.push("rejected");
        arguments.push(("x-max-priority", Value::I32(1)));
        arguments.push(("x-single-active-consumer", Value::Bool(random.percent(30))));
        let room = ("x-max-length", Value::I32(random.between(5, 60) as i32));
        for queue in [
            client::declare_with_dead_letters("source", "dead", &arguments),
            declare_with("lossy", [ttl, ("x-max-length", Value::I32(5))]),
            declare_with("right", [room, ("x-overflow", "reject-publish".into())]),
            declare("left"),
            declare("dead"),
        ] {
            cluster.call(admin, queue);
        }
        let exchange = if random.percent(50) { "amq.fanout" } else { declare_delay(cluster, admin) };
        ["source", "lossy"].into_iter().for_each(|queue| _ = cluster.call(admin, bind(queue, exchange, "")));
        let workers = [(); 2].map(|()| connect(cluster, &mut random));
        Pipeline { random, declared, workers, published_ms: BTreeMap::new(), rejected: BTreeSet::new() }
    }

    pub fn on_publish(&mut self, body: &[u8], wall_ms: u64) {
        self.published_ms.insert(identify(body).0, wall_ms);
    }

    /// Lets each worker read and answer. Returns true if one has done anything.
    pub fn work(&mut self, cluster: &mut Cluster) -> Result<bool, String> {
        let mut has_worked = false;
        for at in 0..self.workers.len() {
            let socket = self.workers[at];
            has_worked |= cluster.serve(socket);
            for answer in client::parse(&mut cluster.sockets[socket].output) {
                match &answer.method {
                    Method::BasicDeliver(it) => {
                        cluster.send(socket, &self.handle(it.delivery_tag, answer.body()))
                    }
                    Method::ConnectionClose(close) if close.reply_code == 320 => cluster.hang_up(socket),
                    Method::ChannelClose(close) if close.reply_text.ends_with("is full") => {
                        cluster.hang_up(socket)
                    }
                    Method::ConnectionClose(_) | Method::ChannelClose(_) => {
                        return Err(format!("error: {answer:?}"));
                    }
                    _ => {}
                }
            }
            if cluster.sockets[socket].is_closed() {
                self.workers[at] = connect(cluster, &mut self.random);
            }
        }
        Ok(has_worked)
    }

    fn handle(&mut self, tag: u64, body: &[u8]) -> Vec<u8> {
        let copy = |queue| {
            message(1, to("", queue), &Properties::default(), body.split(|it| *it == b'.').next().unwrap())
        };
        let moved = [copy("left"), copy("right"), method(1, ack(tag))].concat();
        let choice = self.random.below(10);
        let operations = match choice {
            0..3 => [moved, method(1, TxRollback {}), method(1, reject(tag, choice != 0))].concat(),
            _ => moved,
        };
        self.rejected.extend((choice == 0).then(|| identify(body).0));
        [operations, method(1, TxCommit {})].concat()
    }

    /// Empties the queues, and checks them. `source` is empty, and the TTL has passed.
    pub fn finish(&self, cluster: &mut Cluster, confirmed: &[Message]) -> Verdict {
        let reader = cluster.connect(0);
        let [left, right, dead] = ["left", "right", "dead"].map(|queue| cluster.take_all(reader, queue));
        cluster.run_for(1);
        let messages = |answers: &[Received]| Vec::from_iter(answers.iter().map(|it| identify(it.body()).0));
        if messages(&left) != messages(&right) {
            return Err(format!(
                "torn: {} messages on the left, and {} on the right",
                left.len(),
                right.len()
            ));
        }
        let mut ended = BTreeSet::new();
        if let Some(message) =
            [messages(&left), messages(&dead)].concat().into_iter().find(|it| !ended.insert(*it))
        {
            return Err(format!("doubled: {message:?}"));
        }
        if let Some(message) = confirmed.iter().find(|message| !ended.contains(message)) {
            return Err(format!("vanished: {message:?}"));
        }
        if let Some(letter) = dead.iter().find(|letter| !self.is_justified(letter)) {
            return Err(format!("undeclared: {:?}", letter.deaths()));
        }
        let state = &cluster.members[0].state;
        let dropped = state.dropped(DropReason::Expired) + state.dropped(DropReason::MaxLength);
        let dead_lettered: u64 = DropReason::ALL.into_iter().map(|reason| state.dead_lettered(reason)).sum();
        if (dropped, dead_lettered) != (ended.len() as u64, dead.len() as u64) {
            return Err(format!(
                "uncounted: {dropped} of {}, and {dead_lettered} of {}",
                ended.len(),
                dead.len()
            ));
        }
        Ok(())
    }

    fn is_justified(&self, letter: &Received) -> bool {
        let message = identify(letter.body()).0;
        let [death] = &letter.deaths()[..] else { return false };
        let (Some(reason), Some(Value::Timestamp(time_s))) =
            (death.get("reason").and_then(Value::as_str), death.get("time"))
        else {
            return false;
        };
        self.declared.contains(&reason)
            && match reason {
                "rejected" => self.rejected.contains(&message),
                "expired" => time_s >= (self.published_ms[&message] + TTL_MS) / 1_000,
                _ => true,
            }
    }
}

/// Makes the messages pass a delaying exchange, and returns its name.
fn declare_delay(cluster: &mut Cluster, admin: usize) -> &'static str {
    cluster.call(admin, client::declare_delaying("delay", "fanout"));
    let source = client::short("amq.fanout");
    let destination = client::short("delay");
    cluster.call(admin, ExchangeBind { source, destination, ..Default::default() });
    "delay"
}

fn connect(cluster: &mut Cluster, random: &mut Random) -> usize {
    let socket = cluster.accept(random.below(MEMBERS as u64) as usize);
    let setup = [
        client::handshake(0).concat(),
        method(1, ChannelOpen::default()),
        method(1, TxSelect {}),
        method(1, BasicQos { prefetch_count: 2, ..Default::default() }),
        method(1, consume("source")),
    ];
    cluster.send(socket, &setup.concat());
    socket
}
