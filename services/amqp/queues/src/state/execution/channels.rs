//! Opens and closes connections and channels, and passes each method to its handler.

use alloc::vec::Vec;

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Exception, Method, ReplyCode};
use quorate_protocol::NodeId;

use super::Execution;
use crate::command::Settlement;
use crate::limits;
use crate::output::Reply;
use crate::state::clients::{Channel, Connection};
use crate::state::records::{ChannelId, ConnectionId};

impl Execution<'_> {
    pub(super) fn connect(&mut self, member: NodeId, number: u64, wants_cancel: bool) {
        if let Err(exception) = limits::CONNECTIONS.check(self.content.clients.connections.count() + 1) {
            let close = exception.caused_by(ConnectionOpen::ID).connection_close();
            return self.replies.send(member, number, 0, Reply::Method(close));
        }
        let id = ConnectionId(self.content.counters.next_id());
        let unwritten = self.create_list();
        let connection =
            Connection { member, number, unwritten, unwritten_bytes: 0, wants_cancel, is_closing: false };
        self.content.clients.add_connection(id, connection);
        self.send(id, 0, Reply::Method(ConnectionOpenOk::default().into()));
    }

    pub(super) fn disconnect(&mut self, id: ConnectionId) {
        while self.content.backlog.pop(id).is_some() {}
        self.close_connection(id);
        let connection = self.content.clients.remove_connection(id);
        self.content.lists.orphan(connection.unwritten);
    }

    /// Ends a connection for no fault of its client, which is likely to come back.
    pub(super) fn dismiss(&mut self, id: ConnectionId) {
        self.is_dismissing = self.content.has_safeguards();
        self.disconnect(id);
        self.is_dismissing = false;
    }

    pub(super) fn raise(&mut self, connection: ConnectionId, number: u16, exception: Exception) {
        if exception.is_fatal(number) {
            self.close_connection(connection);
            return self.send(connection, 0, Reply::Method(exception.connection_close()));
        }
        match self.open_channel(connection, number) {
            Ok(None) => {}
            Ok(Some(channel)) => {
                self.release_channel(channel);
                self.content.clients.channels[channel].is_closing = true;
                self.answer(channel, exception.channel_close());
            }
            Err(not_open) => self.raise(connection, number, not_open.caused_by(exception.method)),
        }
    }

    /// Returns `None` for a channel that the broker has closed, whose commands are ignored.
    pub(super) fn open_channel(
        &self,
        connection: ConnectionId,
        number: u16,
    ) -> Result<Option<ChannelId>, Exception> {
        let id = self.content.clients.channel(connection, number);
        let id = id.ok_or_else(|| Exception::new(ReplyCode::ChannelError, "expected 'channel.open'"))?;
        Ok((!self.content.clients.channels[id].is_closing).then_some(id))
    }

    pub(super) fn call(
        &mut self,
        connection: ConnectionId,
        number: u16,
        method: Method,
    ) -> Result<(), Exception> {
        if number == 0 {
            return self.call_connection(connection, method);
        }
        let channel = self.content.clients.channel(connection, number);
        let is_closing = channel.is_some_and(|id| self.content.clients.channels[id].is_closing);
        match (method, channel) {
            (Method::ChannelOpen(_), None) => self.create_channel(connection, number)?,
            (Method::ChannelCloseOk(_), Some(id)) if is_closing => self.remove_channel(id),
            // Both sides have closed the channel at once. The client still owes its `close-ok`.
            (Method::ChannelClose(_), Some(id)) if is_closing => self.answer(id, ChannelCloseOk {}),
            (Method::ChannelClose(_), Some(id)) => {
                self.answer(id, ChannelCloseOk {});
                self.remove_channel(id);
            }
            (method, _) => {
                if let Some(id) = self.open_channel(connection, number)? {
                    self.call_channel(id, method)?;
                }
            }
        }
        Ok(())
    }

    fn call_connection(&mut self, connection: ConnectionId, method: Method) -> Result<(), Exception> {
        let answer = match method {
            Method::ConnectionClose(_) => {
                self.close_connection(connection);
                ConnectionCloseOk {}.into()
            }
            // A login does not expire, so there is nothing to renew.
            Method::ConnectionUpdateSecret(_) => ConnectionUpdateSecretOk {}.into(),
            _ => {
                return Err(Exception::new(
                    ReplyCode::ChannelError,
                    "unexpected method in connection state running",
                ));
            }
        };
        self.send(connection, 0, Reply::Method(answer));
        Ok(())
    }

    fn call_channel(&mut self, id: ChannelId, method: Method) -> Result<(), Exception> {
        if let Some((tag, multiple, settlement)) = Settlement::of(&method) {
            return self.settle(id, tag, multiple, settlement);
        }
        match method {
            Method::ExchangeDeclare(declare) => self.declare_exchange(id, declare)?,
            Method::ExchangeDelete(delete) => self.delete_exchange(id, delete)?,
            Method::ExchangeBind(bind) => self.bind_exchange(id, bind)?,
            Method::ExchangeUnbind(unbind) => self.unbind_exchange(id, unbind)?,
            Method::QueueDeclare(declare) => self.declare_queue(id, declare)?,
            Method::QueueBind(bind) => self.bind_queue(id, bind)?,
            Method::QueueUnbind(unbind) => self.unbind_queue(id, unbind)?,
            Method::QueuePurge(purge) => self.purge_queue(id, purge)?,
            Method::QueueDelete(delete) => self.delete_queue(id, delete)?,
            Method::BasicQos(qos) => self.set_prefetch(id, qos)?,
            Method::BasicConsume(consume) => self.consume(id, consume)?,
            Method::BasicCancel(cancel) => self.cancel(id, cancel),
            Method::BasicGet(get) => self.get(id, get)?,
            Method::BasicRecoverAsync(BasicRecoverAsync { requeue }) => self.recover(id, requeue)?,
            Method::BasicRecover(BasicRecover { requeue }) => {
                self.recover(id, requeue)?;
                self.answer(id, BasicRecoverOk {});
            }
            Method::ConfirmSelect(select) => self.select_confirms(id, select)?,
            Method::TxSelect(_) => self.select_transactions(id)?,
            Method::TxCommit(_) => self.commit(id, Vec::new())?,
            Method::TxRollback(_) => self.roll_back(id)?,
            Method::ChannelFlow(ChannelFlow { active: true }) => {
                self.answer(id, ChannelFlowOk { active: true })
            }
            Method::AccessRequest(_) => self.answer(id, AccessRequestOk { ticket: 1 }),
            method => return Err(refusal(&method)),
        }
        Ok(())
    }

    fn create_channel(&mut self, connection: ConnectionId, number: u16) -> Result<(), Exception> {
        limits::CHANNELS.check(self.content.clients.channels.count() + 1)?;
        let id = ChannelId(self.content.counters.next_id());
        let channel = Channel {
            connection,
            number,
            unacknowledged: self.create_list(),
            consumer_prefetch: 0,
            prefetch: 0,
            prefetched: 0,
            confirmed: None,
            last_queue: None,
            reply_queue: None,
            is_transactional: false,
            is_closing: false,
        };
        self.content.clients.add_channel(id, channel);
        self.answer(id, ChannelOpenOk::default());
        Ok(())
    }

    /// Cancels a channel's consumers, and requeues its deliveries.
    fn release_channel(&mut self, id: ChannelId) {
        for consumer in self.content.clients.consumers_of_channel(id) {
            self.remove_consumer(consumer);
        }
        self.settle_range(id, 0..=u64::MAX, Settlement::Requeue);
    }

    fn remove_channel(&mut self, id: ChannelId) {
        self.release_channel(id);
        let channel = self.content.clients.remove_channel(id);
        self.content.lists.orphan(channel.unacknowledged);
    }

    fn close_connection(&mut self, id: ConnectionId) {
        for channel in self.content.clients.channels_of(id) {
            self.remove_channel(channel);
        }
        for queue in self.content.topology.exclusive_queues(id) {
            self.remove_queue(queue);
        }
        self.content.clients.connections[id].is_closing = true;
    }
}

/// Returns the error for a method that an open channel does not take.
fn refusal(method: &Method) -> Exception {
    match method {
        Method::ChannelOpen(_) => Exception::new(ReplyCode::ChannelError, "second 'channel.open' seen"),
        Method::ChannelFlow(_) => Exception::new(ReplyCode::NotImplemented, "active=false"),
        _ => Exception::new(ReplyCode::CommandInvalid, "unimplemented method"),
    }
}
