//! A client's side of one connection: it reads replies, and decides what to send.

use std::collections::VecDeque;

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties, ReplyCode};
use quorate_checker::Violation;
use quorate_checker::queues::{Connection, Delivery, Message, Queue};
use quorate_sim_base::base::env::Env;

use crate::frames::{Replies, Requests, body_of, identify, name};
use crate::topology::{self, CONSUMER_TAG, DELAY_MS, EXCHANGE, PLAIN, SOURCE, TARGETS};
use crate::world::{Phase, Shared};

const PREFETCH: u16 = 3;
const MAX_UNCONFIRMED: u64 = 8;

/// Two such messages use up a connection's credit.
const LARGE_BODY_BYTES: usize = 530_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Publisher,
    /// Consumes one of the plain queues.
    Worker(Queue),
    /// Moves or rejects the messages of the queue with rules, in transactions.
    Mover,
    /// Only shows that the member with this index serves clients.
    Probe(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The answer to its last preparation is missing.
    Opening,
    Working,
    Closing {
        since: u64,
    },
    Closed,
    /// The member has closed the connection or its channel, for a reason that a client must expect.
    Broken,
}

pub struct Session {
    pub id: Connection,
    role: Role,
    pub stage: Stage,
    pub replies: Replies,
    pub requests: Requests,
    held: VecDeque<(u64, Delivery)>,
}

impl Session {
    pub fn open(role: Role, shared: &mut Shared, env: &mut Env) -> Session {
        let mut requests = Requests::default();
        requests.call(ChannelOpen::default());
        shared.topology.declare(&mut requests);
        let global = env.random.clients.percent(50);
        let consume = |queue, requests: &mut Requests| {
            requests.call(BasicQos { prefetch_count: PREFETCH, global, ..Default::default() });
            requests.call(BasicConsume {
                queue: name(queue),
                consumer_tag: name(CONSUMER_TAG),
                ..Default::default()
            });
        };
        match role {
            Role::Publisher | Role::Probe(_) => requests.call(ConfirmSelect::default()),
            Role::Worker(queue) => consume(PLAIN[queue], &mut requests),
            Role::Mover => {
                requests.call(TxSelect {});
                consume(SOURCE, &mut requests);
            }
        }
        shared.connections += 1;
        let id = shared.connections;
        Session {
            id,
            role,
            stage: Stage::Opening,
            replies: Replies::default(),
            requests,
            held: VecDeque::new(),
        }
    }

    /// Takes the replies that have arrived.
    pub fn read(&mut self, shared: &mut Shared, env: &mut Env) {
        while self.stage != Stage::Broken
            && let Some((method, body)) = self.replies.take()
        {
            let verdict = self.on_reply(method, &body, shared, env);
            env.checks.check(verdict);
        }
    }

    fn on_reply(
        &mut self,
        method: Method,
        body: &[u8],
        shared: &mut Shared,
        env: &mut Env,
    ) -> Result<(), Violation> {
        match (method, self.role) {
            (Method::ConfirmSelectOk(_) | Method::BasicConsumeOk(_), _) => self.stage = Stage::Working,
            (Method::BasicAck(ack), _) => {
                env.stats.answered += 1;
                return shared
                    .history
                    .on_confirm(Message { publisher: self.id, number: ack.delivery_tag }, ack.multiple);
            }
            (Method::BasicDeliver(deliver), Role::Worker(queue)) => {
                let message = identify(body);
                let is_redelivered = deliver.redelivered;
                let delivery =
                    Delivery { worker: self.id, queue, message, is_redelivered, received_at: env.now };
                env.stats.count_named("first deliveries", (!is_redelivered).into());
                self.held.push_back((deliver.delivery_tag, delivery));
                return shared.history.on_delivery(delivery, PREFETCH);
            }
            (Method::BasicDeliver(deliver), _) if self.stage == Stage::Working => {
                let message = identify(body);
                self.move_or_reject(deliver.delivery_tag, message, shared, env);
                if shared.topology.has_delay {
                    // The broker's clock counts whole milliseconds.
                    return shared.history.check_delay(message, (DELAY_MS as u64 - 1) * 1_000, env.now);
                }
            }
            (Method::ConnectionCloseOk(_), _) => {
                let Stage::Closing { since } = std::mem::replace(&mut self.stage, Stage::Closed) else {
                    return Err(Violation::new("NoError", "a connection that was not closed got close-ok"));
                };
                shared.history.on_answer(self.id, since);
            }
            (Method::ConnectionClose(close), _) if close.reply_code == ReplyCode::ConnectionForced as u16 => {
                self.stage = Stage::Broken
            }
            (Method::ChannelClose(close), Role::Mover) if close.reply_text.ends_with("is full") => {
                self.stage = Stage::Broken
            }
            (error @ (Method::ConnectionClose(_) | Method::ChannelClose(_) | Method::BasicNack(_)), _) => {
                return Err(Violation::new("NoError", format!("{error:?}")));
            }
            _ => {}
        }
        Ok(())
    }

    /// Sends what is due. While there are faults, a client sometimes closes its connection in order.
    pub fn act(&mut self, shared: &mut Shared, env: &mut Env) {
        if self.stage != Stage::Working {
            return;
        }
        let has_faults = shared.phase == Phase::Faults;
        match self.role {
            Role::Publisher if has_faults || shared.late_messages != 0 => self.publish(shared, env),
            Role::Worker(_) => self.settle(shared, env),
            _ => {}
        }
        if shared.phase == Phase::Drained || has_faults && env.random.clients.percent(1) {
            self.requests.on_connection(ConnectionClose::default());
            self.stage = Stage::Closing { since: env.now };
        }
    }

    fn publish(&mut self, shared: &mut Shared, env: &mut Env) {
        let random = &mut env.random.clients;
        if random.percent(shared.wasteful_percent) {
            topology::waste_work(&mut self.requests);
        }
        for _ in 0..random.below(3).min(MAX_UNCONFIRMED - shared.history.unconfirmed(self.id)) {
            let is_large = shared.large_messages != 0 && random.percent(20);
            shared.large_messages -= u64::from(is_large);
            let body =
                body_of(shared.history.publish(self.id, env.now), usize::from(is_large) * LARGE_BODY_BYTES);
            self.requests.publish(EXCHANGE, "", &topology::properties(random.percent(50)), &body);
            env.stats.operations += 1;
            shared.late_messages =
                shared.late_messages.saturating_sub((shared.phase != Phase::Faults).into());
        }
    }

    fn settle(&mut self, shared: &mut Shared, env: &mut Env) {
        let random = &mut env.random.clients;
        let has_faults = shared.phase == Phase::Faults;
        while let Some((delivery_tag, delivery)) =
            self.held.pop_front_if(|_| !has_faults || random.percent(70))
        {
            let requeue = has_faults && random.percent(15);
            shared.history.settle(delivery, requeue);
            match requeue {
                true => self.requests.call(BasicReject { delivery_tag, requeue }),
                false => self.requests.call(BasicAck { delivery_tag, multiple: false }),
            }
        }
    }

    fn move_or_reject(&mut self, delivery_tag: u64, message: Message, shared: &mut Shared, env: &mut Env) {
        for target in TARGETS {
            self.requests.publish("", target, &Properties::default(), &body_of(message, 0));
        }
        self.requests.call(BasicAck { delivery_tag, multiple: false });
        if env.random.clients.percent(30) {
            let requeue = env.random.clients.percent(66);
            shared.rejected.extend((!requeue).then_some(message));
            self.requests.call(TxRollback {});
            self.requests.call(BasicReject { delivery_tag, requeue });
        }
        self.requests.call(TxCommit {});
    }
}
