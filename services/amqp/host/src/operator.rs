//! Executes an operator's command as a client would: on a connection of its own, without a socket.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quorate_amqp::Event;
use quorate_amqp_wire::method::{BasicQos, ChannelOpen, ConfirmSelect};
use quorate_amqp_wire::{Method, ReplyCode, ShortString};
use quorate_queues::{Action, DefaultsChange, Message, PRECEDENCE, Reply, check_protections};
use tokio::time::{Instant, sleep, timeout_at};

use crate::feed::Link;
use crate::replica::VirtualHostReplica;
use crate::requests::{Definition, Error};

const CHANNEL: u16 = 1;

/// A new cluster takes a moment to reach its highest level.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(3);
const LEVEL_INTERVAL: Duration = Duration::from_millis(25);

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
                Reply::Method(Method::ConnectionOpenOk(_) | Method::ChannelOpenOk(_)) => {}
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

/// Returns the answer to a method. A deletion with `if_empty` becomes [`Action::DeleteIdle`].
pub async fn call(host: &Arc<VirtualHostReplica>, method: Method) -> Result<Method, Error> {
    let action = match method {
        Method::QueueDelete(delete) if delete.if_empty => {
            require_safeguards(host).await?;
            Action::DeleteIdle { channel: CHANNEL, queue: delete.queue }
        }
        method => on_channel(method),
    };
    let mut channel = Channel::open(host).await?;
    channel.link.submit([action]);
    channel.method().await
}

/// Returns once all definitions have taken effect.
pub async fn define(host: &Arc<VirtualHostReplica>, definitions: Vec<Definition>) -> Result<(), Error> {
    for definition in &definitions {
        check(host, definition).await?;
    }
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

/// Moves up to `count` ready messages to the end of another queue, in one command. Returns their number.
pub async fn move_messages(
    host: &Arc<VirtualHostReplica>,
    from: ShortString,
    to: ShortString,
    count: u32,
) -> Result<u64, Error> {
    require_safeguards(host).await?;
    let mut channel = Channel::open(host).await?;
    channel.link.submit([Action::Move { channel: CHANNEL, from, to, count }]);
    let Reply::Moved(moved) = channel.reply().await? else { return Err(Error::OutcomeUnknown) };
    Ok(moved.into())
}

pub async fn require_safeguards(host: &VirtualHostReplica) -> Result<(), Error> {
    let deadline = Instant::now() + LEVEL_TIMEOUT;
    while !host.can_use_safeguards() && Instant::now() < deadline {
        sleep(LEVEL_INTERVAL).await;
    }
    let text = "this needs level 8, with all members at release 0.6 or a later one: see `quorate upgrade`";
    let code = ReplyCode::PreconditionFailed as u32;
    if host.can_use_safeguards() { Ok(()) } else { Err(Error::Refused { code, text: text.into() }) }
}

/// Refuses what the virtual host would not keep to.
async fn check(host: &VirtualHostReplica, definition: &Definition) -> Result<(), Error> {
    match definition {
        Definition::Method(Method::QueueDeclare(declare)) => {
            check_protections(&declare.queue, &declare.arguments, host.replicas())
                .map_err(|it| Error::Refused { code: it.code as u32, text: it.text.to_string() })
        }
        Definition::Defaults(DefaultsChange { arguments: Some(it), .. }) if it.get(PRECEDENCE).is_some() => {
            require_safeguards(host).await
        }
        _ => Ok(()),
    }
}
