//! Draws the arguments, properties and transactions whose effect does not depend on the time.

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties, Table, Value};
use quorate_protocol::Random;

use super::{Channel, Generator};
use crate::client::{self, ack, reject, to};
use crate::differential::script::{EXCHANGES, QUEUES, Request};

const OVERFLOW_MODES: [&str; 3] = ["drop-head", "reject-publish", "reject-publish-dlx"];

impl Generator {
    /// Only the first queue has dead letters, because RabbitMQ does not order those of different queues.
    pub(super) fn queue_arguments(&mut self, queue: usize, flags: &mut Random) -> Table {
        let mode = OVERFLOW_MODES[flags.below(3) as usize];
        let has_dead_letters = queue == 0 && flags.percent(80);
        let (exchange, routing_key) = match flags.percent(70) {
            true => ("", Some(QUEUES[flags.below(3) as usize])),
            false => (EXCHANGES[flags.below(3) as usize], flags.percent(50).then_some("a")),
        };
        let fields = [
            ("x-dead-letter-exchange", has_dead_letters.then_some(exchange.into())),
            ("x-dead-letter-routing-key", routing_key.filter(|_| has_dead_letters).map(Value::from)),
            ("x-max-length", flags.percent(30).then_some(Value::I32(flags.below(4) as i32))),
            ("x-max-length-bytes", flags.percent(10).then_some(Value::I32(flags.below(7) as i32))),
            ("x-overflow", flags.percent(50).then_some(mode.into())),
            ("x-max-priority", flags.percent(30).then_some(Value::I32(2))),
            ("x-message-ttl", flags.percent(20).then_some(Value::I32(600_000 * flags.below(2) as i32))),
            ("x-single-active-consumer", flags.percent(20).then_some(Value::Bool(true))),
        ];
        let arguments: Table = fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        self.may_refuse[queue] |= arguments.get("x-overflow").is_some() && mode != "drop-head";
        arguments
    }

    pub(super) fn consumer_arguments(&mut self) -> Table {
        let priority = Value::I32(self.random.below(3) as i32 - 1);
        self.random.percent(40).then_some(("x-priority", priority)).into_iter().collect()
    }

    pub(super) fn properties(&mut self) -> Properties {
        let priority = self.random.percent(50).then_some(self.random.below(4) as u8);
        let expiration = self.random.percent(15).then(|| self.pick(&["0", "600000"]));
        // RabbitMQ is late to notice an expired message that its priority has made the head.
        let priority = priority.filter(|_| expiration.as_deref() != Some("0"));
        client::properties(priority, expiration.as_deref())
    }

    pub(super) fn select_transactions(&mut self, channel: Channel) {
        // A refusal closes the channel, which resets this.
        self.is_transactional[channel.index()] = true;
        self.call(channel, TxSelect {});
    }

    /// Draws only operations that succeed, because RabbitMQ reports an error at once, and not at the commit.
    /// It dispatches after each of them, so a transaction has one publish and one settlement at most.
    pub(super) fn transaction(&mut self, channel: Channel, number: usize) {
        let queue = self.random.below(3) as usize;
        if !self.may_refuse[queue] {
            let publish = BasicPublish { mandatory: self.random.percent(30), ..to("", QUEUES[queue]) };
            let properties = self.properties();
            let description = format!("{} {publish:?} {properties:?}", channel.number);
            let bytes = client::message(channel.number, publish, &properties, number.to_string().as_bytes());
            self.script.send(channel.connection, description, bytes);
        }
        let tag = self.held[channel.index()].pop();
        match (tag, self.random.below(3)) {
            (None, _) => {}
            (Some(tag), 0) => self.call(channel, ack(tag)),
            (Some(tag), choice) => self.call(channel, reject(tag, choice == 1)),
        }
        if self.random.percent(75) {
            return self.call(channel, TxCommit {});
        }
        self.held[channel.index()].extend(tag);
        self.call(channel, TxRollback {});
    }

    /// Notes the deliveries of the last step that await an acknowledgement.
    pub(super) fn note_held(&mut self) {
        let step = self.script.steps.last().unwrap();
        // The flag `no_ack` is the last byte of a `basic.get`, before the end of the frame.
        let is_auto_get = matches!(&step.request, Request::Send(bytes) if bytes.ends_with(&[1, 0xce]));
        for (connection, answers) in step.answers.iter().enumerate() {
            for answer in answers {
                let tag = match &answer.method {
                    Method::BasicDeliver(it) if !it.consumer_tag.starts_with("auto") => it.delivery_tag,
                    Method::BasicGetOk(it) if !is_auto_get => it.delivery_tag,
                    _ => continue,
                };
                self.held[Channel { connection, number: answer.channel }.index()].push(tag);
            }
        }
    }
}
