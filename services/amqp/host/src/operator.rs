//! Executes an operator's command as a client would: on a connection of its own, without a socket.

use std::sync::Arc;

use quorate_amqp::Event;
use quorate_amqp_wire::Method;
use quorate_amqp_wire::method::{ChannelOpen, ConfirmSelect};
use quorate_queues::{Action, Message, Reply};

use crate::calls::Error;
use crate::feed::Link;
use crate::replica::VirtualHostReplica;

const CHANNEL: u16 = 1;

fn on_channel(method: impl Into<Method>) -> Action {
    Action::Method { channel: CHANNEL, method: method.into() }
}

/// Returns the answer to a method.
pub async fn call(host: &Arc<VirtualHostReplica>, method: Method) -> Result<Method, Error> {
    execute(host, [on_channel(method)]).await
}

/// Returns once a queue has the message.
pub async fn publish(host: &Arc<VirtualHostReplica>, message: Message) -> Result<(), Error> {
    let publish = Action::Publish { channel: CHANNEL, is_mandatory: true, message };
    match execute(host, [on_channel(ConfirmSelect { no_wait: true }), publish]).await? {
        Method::BasicAck(_) => Ok(()),
        _ => Err(Error::Full("a queue has refused the message, because it is full".into())),
    }
}

/// Returns the first answer to these actions.
async fn execute(
    host: &Arc<VirtualHostReplica>,
    actions: impl IntoIterator<Item = Action>,
) -> Result<Method, Error> {
    let link = Link::open(host).map_err(|why| Error::Unavailable(why.into()))?;
    let opening = [Action::Connect { wants_cancel: false }, on_channel(ChannelOpen::default())];
    link.submit(opening.into_iter().chain(actions));
    let answer = async {
        loop {
            link.has_mail().await;
            let mail = link.take_mail();
            if let Some(answer) = mail.events.into_iter().find_map(answer_in) {
                return answer;
            }
            if mail.end.is_some() {
                return Err(Error::OutcomeUnknown);
            }
        }
    };
    tokio::time::timeout(host.replica.node.request_timeout(), answer)
        .await
        .map_err(|_| Error::OutcomeUnknown)?
}

fn answer_in(event: Event) -> Option<Result<Method, Error>> {
    let Event::Reply { reply, .. } = event else { return None };
    let refused = |code, text: &str| Some(Err(Error::Refused { code: u32::from(code), text: text.into() }));
    match reply {
        Reply::Method(Method::ConnectionOpenOk(_) | Method::ChannelOpenOk(_)) | Reply::Delivery(_) => None,
        Reply::Method(Method::ChannelClose(close)) => refused(close.reply_code, &close.reply_text),
        Reply::Method(Method::ConnectionClose(close)) => refused(close.reply_code, &close.reply_text),
        Reply::Method(method) => Some(Ok(method)),
        Reply::Return(_) => Some(Err(Error::Unroutable)),
    }
}
