//! Executes an operator's command as a client would: on a connection of its own, without a socket.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_amqp::Event;
use quorate_amqp_wire::method::{BasicGet, BasicQos, ChannelOpen, ConfirmSelect, QueueDeclare, TxSelect};
use quorate_amqp_wire::{Method, ShortString};
use quorate_queues::{Action, Delivery, Message, Operation, Reply, Settlement};
use tokio::time::{Instant, timeout_at};

use crate::feed::Link;
use crate::replica::VirtualHostReplica;
use crate::requests::{Definition, Error};

const CHANNEL: u16 = 1;

/// A transaction that moves messages ends with the one that reaches this size.
const MAX_MOVED_BYTES: usize = 8 << 20;

/// A connection with one channel.
struct Channel {
    link: Link,
    events: VecDeque<Event>,
    deadline: Instant,
}

fn on_channel(method: impl Into<Method>) -> Action {
    Action::Method { channel: CHANNEL, method: method.into() }
}

impl Channel {
    async fn open(host: &Arc<VirtualHostReplica>) -> Result<Channel, Error> {
        let link = Link::open(host).await.map_err(|why| Error::Unavailable(why.into()))?;
        link.submit([Action::Connect { wants_cancel: false }, on_channel(ChannelOpen::default())]);
        let deadline = Instant::now() + host.replica.node.request_timeout();
        Ok(Channel { link, events: VecDeque::new(), deadline })
    }

    /// Returns the next reply that does not merely confirm a preparation.
    async fn reply(&mut self) -> Result<Reply, Error> {
        let refused = |code, text: &str| Err(Error::Refused { code: u32::from(code), text: text.into() });
        loop {
            let Event::Reply { reply, .. } = self.event().await? else { continue };
            match reply {
                Reply::Method(
                    Method::ConnectionOpenOk(_) | Method::ChannelOpenOk(_) | Method::TxSelectOk(_),
                ) => {}
                Reply::Method(Method::ChannelClose(close)) => {
                    return refused(close.reply_code, &close.reply_text);
                }
                Reply::Method(Method::ConnectionClose(close)) => {
                    return refused(close.reply_code, &close.reply_text);
                }
                reply => return Ok(reply),
            }
        }
    }

    async fn event(&mut self) -> Result<Event, Error> {
        loop {
            let mail = self.link.take_mail();
            self.events.extend(mail.events);
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            if mail.end.is_some() || timeout_at(self.deadline, self.link.has_mail()).await.is_err() {
                return Err(Error::OutcomeUnknown);
            }
        }
    }

    async fn method(&mut self) -> Result<Method, Error> {
        let Reply::Method(method) = self.reply().await? else { return Err(Error::Unroutable) };
        Ok(method)
    }
}

/// Returns the answer to a method.
pub async fn call(host: &Arc<VirtualHostReplica>, method: Method) -> Result<Method, Error> {
    let mut channel = Channel::open(host).await?;
    channel.link.submit([on_channel(method)]);
    channel.method().await
}

/// Returns once all definitions have taken effect.
pub async fn define(host: &Arc<VirtualHostReplica>, definitions: Vec<Definition>) -> Result<(), Error> {
    let mut channel = Channel::open(host).await?;
    let action = |definition| match definition {
        Definition::Method(method) => on_channel(method),
        Definition::Defaults(change) => Action::SetDefaults { channel: CHANNEL, change },
    };
    // Definitions are not answered, so a method without any effect follows them.
    channel.link.submit(definitions.into_iter().map(action).chain([on_channel(BasicQos::default())]));
    channel.method().await.map(drop)
}

/// Returns once a queue has the message.
pub async fn publish(host: &Arc<VirtualHostReplica>, message: Message) -> Result<(), Error> {
    let mut channel = Channel::open(host).await?;
    let publish = Action::Publish { channel: CHANNEL, is_mandatory: true, message };
    channel.link.submit([on_channel(ConfirmSelect { no_wait: true }), publish]);
    match channel.method().await? {
        Method::BasicAck(_) => Ok(()),
        _ => Err(Error::Full("a queue has refused the message, because it is full".into())),
    }
}

/// Moves up to `count` ready messages to the end of another queue, in one transaction. Returns their number.
pub async fn move_messages(
    host: &Arc<VirtualHostReplica>,
    from: ShortString,
    to: ShortString,
    count: usize,
) -> Result<u64, Error> {
    let mut channel = Channel::open(host).await?;
    let find_target =
        || on_channel(QueueDeclare { queue: to.clone(), passive: true, no_wait: true, ..Default::default() });
    let get = on_channel(BasicGet { queue: from, ..BasicGet::default() });
    channel.link.submit([on_channel(TxSelect {}), find_target()].into_iter().chain(vec![get; count]));
    let mut operations = Vec::new();
    let mut moved = 0;
    let mut bytes = 0;
    for _ in 0..count {
        let Reply::Delivery(Delivery { tag, message, .. }) = channel.reply().await? else { continue };
        if bytes < MAX_MOVED_BYTES {
            let message = channel.link.state().and_then(|state| state.message(message));
            let message = readdress(message.ok_or(Error::OutcomeUnknown)?, &to);
            bytes += message.size();
            moved += 1;
            operations.push(Operation::Settle { tag, multiple: false, settlement: Settlement::Acknowledge });
            operations.push(Operation::Publish { is_mandatory: false, message });
        }
    }
    channel.link.submit([find_target(), Action::Commit { channel: CHANNEL, operations }]);
    channel.method().await.map(|_| moved)
}

/// The header `CC` would send copies to further queues.
fn readdress(mut message: Message, queue: &ShortString) -> Message {
    let headers = message.properties.headers();
    if headers.get("CC").is_some() {
        let others = headers.fields().filter(|(name, _)| *name != b"CC").collect();
        message.properties = message.properties.with_headers(&others);
    }
    Message { exchange: ShortString::default(), routing_key: queue.clone(), ..message }
}
