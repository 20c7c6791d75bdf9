//! An open connection. It turns frames into actions for the log, and replies into frames.
//!
//! It gathers transactions, but otherwise does not know which channels are open or what a method means: the
//! virtual host decides that. Even an error that it finds itself goes through the log, so that the client
//! first gets the earlier replies.
//!
//! It stops reading while too many of its actions are pending, or too many replies are unwritten. So its
//! memory is bounded, and it cannot fill the feed that it shares with the member's other connections.

mod assembly;
mod outbox;
mod transactions;

use alloc::vec::Vec;
use core::fmt::Display;

use bytes::BytesMut;
use quorate_amqp_wire::method::{ConnectionBlocked, ConnectionCloseOk, ConnectionUnblocked, QueueDeclare};
use quorate_amqp_wire::{Exception, Frame, Method, ReplyCode, ShortString, frame};
use quorate_queues::limits::CREDIT_BYTES;
use quorate_queues::{Action, MessageId, Reply, check_protections};

use crate::handshake::Settings;
use crate::multiplexer::Event;
use crate::rights::Rights;
use assembly::Assembly;
pub use assembly::MAX_MESSAGE_BYTES;
pub use outbox::Lookup;
use outbox::{Deliveries, Outbox};
use transactions::Transactions;
pub use transactions::{MAX_TRANSACTION_BYTES, MAX_TRANSACTION_OPERATIONS};

/// A connection that is closing is dropped when it has written nothing for this long. A busy client needs the
/// time to read why it is closed.
pub const CLOSE_TIMEOUT_MS: u64 = 30_000;

/// A blocked connection gets a heartbeat this often, even if it has asked for none. Since it is not read,
/// only a failed write shows that its client has gone.
const PROBE_INTERVAL_MS: u64 = 2_000;

const MAX_PENDING_WEIGHT: usize = 1 << 20;
const MAX_UNWRITTEN_REPLY_BYTES: usize = 1 << 20;

/// Credit needs no entry of its own below this amount: it waits for the connection's next action or tick.
const CREDIT_BATCH_BYTES: u64 = CREDIT_BYTES / 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// An action that closes the connection is on its way through the log.
    Ending {
        owes_close_ok: bool,
    },
    /// The server's `connection.close` awaits its answer.
    Closing,
    /// Only the outbox remains to be written.
    Draining,
    Finished,
}

#[derive(Debug)]
pub struct Connection {
    settings: Settings,
    /// `None` allows everything.
    rights: Option<Rights>,
    /// The replicas of the virtual host.
    replicas: usize,
    phase: Phase,
    assembly: Assembly,
    transactions: Transactions,
    actions: Vec<Action>,
    pending_weight: usize,
    outbox: Outbox,
    /// The deliveries in the output that the host is writing, and those that are written but not yet
    /// reported.
    writing: Deliveries,
    written: Deliveries,
    /// Why publishers must wait, and whether this connection has published since, and so is not read.
    block_reason: Option<ShortString>,
    is_blocked: bool,
    /// `connection.open-ok` has come. Some clients take no heartbeat before it.
    is_announced: bool,
    /// The host has output that it has not yet flushed.
    is_writing: bool,
    now_ms: u64,
    last_heard_ms: u64,
    last_written_ms: u64,
}

impl Connection {
    /// Times are readings of a monotonic clock. `connection.open-ok` follows when the first action is
    /// applied.
    pub fn new(settings: Settings, now_ms: u64) -> Self {
        let mut connection = Connection {
            settings,
            rights: None,
            replicas: 1,
            phase: Phase::Running,
            assembly: Assembly::default(),
            transactions: Transactions::default(),
            actions: Vec::new(),
            pending_weight: 0,
            outbox: Outbox::default(),
            writing: Deliveries::default(),
            written: Deliveries::default(),
            block_reason: None,
            is_blocked: false,
            is_announced: false,
            is_writing: false,
            now_ms,
            last_heard_ms: now_ms,
            last_written_ms: now_ms,
        };
        connection.submit(Action::Connect { wants_cancel: settings.wants_cancel });
        connection
    }

    /// Checks all further actions against these rights.
    pub fn restrict(&mut self, rights: Rights) {
        self.rights = Some(rights);
    }

    /// Sets the number of replicas that the declaration of a queue may ask for.
    pub fn set_replicas(&mut self, replicas: usize) {
        self.replicas = replicas;
    }

    /// While this is false, the host must not read the socket. When it becomes true, the host must call
    /// [`receive`](Self::receive) with the input that is left, even if no more has arrived.
    pub fn can_read(&self) -> bool {
        match self.phase {
            Phase::Running => !self.is_held_back() && self.outbox.reply_bytes() < MAX_UNWRITTEN_REPLY_BYTES,
            Phase::Ending { .. } | Phase::Closing | Phase::Draining => true,
            Phase::Finished => false,
        }
    }

    /// If true, the host must close the socket.
    pub fn is_finished(&self) -> bool {
        self.phase == Phase::Finished
    }

    /// Returns the memory of unfinished messages and transactions, pending actions, unwritten replies, and
    /// the body that is being written.
    pub fn buffered_bytes(&self) -> usize {
        self.incoming_bytes() + self.outbox.reply_bytes() + self.outbox.body_bytes()
    }

    /// Returns the part of [`buffered_bytes`](Self::buffered_bytes) that the client has sent.
    pub fn incoming_bytes(&self) -> usize {
        self.unfinished_bytes() + self.pending_weight
    }

    /// Returns the bytes of the messages and transactions that the client has yet to finish.
    pub fn unfinished_bytes(&self) -> usize {
        self.assembly.bytes() + self.transactions.bytes()
    }

    /// Notes that bytes have arrived, even if they do not complete a frame.
    pub fn on_read(&mut self) {
        self.last_heard_ms = self.now_ms;
    }

    /// Consumes whole frames for as long as the connection [can read](Self::can_read).
    pub fn receive(&mut self, input: &mut BytesMut) {
        while self.can_read() {
            match frame::take(input, self.settings.frame_max) {
                Ok(None) => return,
                Ok(Some((channel, frame))) if self.phase == Phase::Running => {
                    if let Err(exception) = self.take_frame(channel, frame) {
                        self.raise(channel, exception);
                    }
                }
                Ok(Some((0, Frame::Method(method)))) => self.take_while_closing(&method),
                Ok(Some(_)) => {}
                Err(exception) => {
                    input.clear();
                    self.raise(0, exception);
                }
            }
        }
    }

    /// Returns the actions for [`Multiplexer::submit`](crate::Multiplexer::submit). Any other call may add
    /// some.
    pub fn take_actions(&mut self) -> Vec<Action> {
        if !self.actions.is_empty() || self.written.credit_bytes >= CREDIT_BATCH_BYTES {
            self.give_credit();
        }
        core::mem::take(&mut self.actions)
    }

    pub fn on_event(&mut self, event: Event) {
        match event {
            Event::Executed { weight } => self.pending_weight -= weight,
            Event::Reply { .. } if !matches!(self.phase, Phase::Running | Phase::Ending { .. }) => {}
            Event::Reply { reply: Reply::Method(close @ Method::ConnectionClose(_)), .. } => {
                self.close(close)
            }
            Event::Reply { reply: Reply::Method(Method::ConnectionCloseOk(_)), .. } => self.confirm_close(),
            Event::Reply { channel, reply } => {
                self.is_announced = true;
                self.transactions.on_reply(channel, &reply);
                self.outbox.push(channel, reply);
            }
        }
    }

    /// Appends the next part of the output; nothing if there is none. `read` is
    /// [`VirtualHost::message`](quorate_queues::VirtualHost::message). When the socket has taken all of it,
    /// the host must call [`on_flushed`](Self::on_flushed), and only then this function again.
    pub fn write<L: Into<Lookup>>(&mut self, out: &mut Vec<u8>, mut read: impl FnMut(MessageId) -> L) {
        let start = out.len();
        if !self.outbox.write(out, self.settings.frame_max, &mut self.writing, |id| read(id).into()) {
            // No later reply may overtake this delivery.
            self.outbox = Outbox::default();
            self.phase = Phase::Running;
            self.shut_down("the member has lost contact with the virtual host");
            self.outbox.write(out, self.settings.frame_max, &mut self.writing, |_| Lookup::Gone);
        }
        self.is_writing = out.len() != start;
    }

    /// Frees the body of the delivery that is being written. [`write`](Self::write) reads it again.
    pub fn release_body(&mut self) {
        self.outbox.release_body();
    }

    /// Notes that the socket has taken some bytes.
    pub fn on_written(&mut self) {
        self.last_written_ms = self.now_ms;
        // A client that is not read because its replies pile up shows that it lives by reading them.
        if !self.can_read() {
            self.last_heard_ms = self.now_ms;
        }
    }

    pub fn on_flushed(&mut self) {
        if core::mem::take(&mut self.is_writing) {
            self.on_written();
        }
        self.written += core::mem::take(&mut self.writing);
        if self.phase == Phase::Draining && self.outbox.is_empty() {
            self.phase = Phase::Finished;
        }
    }

    /// Sends and checks heartbeats. The host calls this about twice a second.
    pub fn tick(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.give_credit();
        if self.is_held_back() || matches!(self.phase, Phase::Ending { .. }) {
            self.last_heard_ms = now_ms;
        }
        let idle_ms = now_ms.saturating_sub(self.last_written_ms);
        let heartbeat_ms = u64::from(self.settings.heartbeat_s) * 1_000;
        match self.phase {
            Phase::Closing | Phase::Draining if idle_ms >= CLOSE_TIMEOUT_MS => self.phase = Phase::Finished,
            Phase::Running | Phase::Ending { .. } if heartbeat_ms != 0 => {
                if Some(now_ms.saturating_sub(self.last_heard_ms)) > self.settings.silence_timeout_ms() {
                    self.phase = Phase::Finished;
                } else if self.is_announced && idle_ms >= heartbeat_ms / 2 {
                    self.outbox.request_heartbeat();
                }
            }
            _ => {}
        }
        if self.is_blocked && idle_ms >= PROBE_INTERVAL_MS {
            self.outbox.request_heartbeat();
        }
    }

    /// While there is a reason, a connection is no longer read after its next `basic.publish`.
    pub fn set_block_reason(&mut self, reason: Option<&str>) {
        self.block_reason = reason.map(ShortString::truncated);
        if reason.is_none() && core::mem::take(&mut self.is_blocked) {
            self.notify(ConnectionUnblocked {}.into());
        }
    }

    /// Closes the connection with 320, without the log: for a member that stops, or has lost its feed.
    pub fn shut_down(&mut self, why: impl Display) {
        if matches!(self.phase, Phase::Running | Phase::Ending { .. }) {
            self.close(Exception::new(ReplyCode::ConnectionForced, why).connection_close());
        }
    }

    /// Returns true if the connection is not read for a reason that its client cannot remove.
    pub fn is_held_back(&self) -> bool {
        self.is_blocked || self.pending_weight >= MAX_PENDING_WEIGHT
    }

    fn take_frame(&mut self, channel: u16, frame: Frame) -> Result<(), Exception> {
        if channel > self.settings.channel_max {
            let why = format_args!(
                "channel {channel} is above the negotiated channel_max ({})",
                self.settings.channel_max
            );
            return Err(Exception::new(ReplyCode::NotAllowed, why));
        }
        let is_publish = matches!(frame, Frame::Method(Method::BasicPublish(_)));
        let action = self.assembly.push(channel, frame)?;
        if let (Some(rights), Some(action)) = (&self.rights, &action) {
            rights.check(action)?;
        }
        if let Some(Action::Method { method: Method::QueueDeclare(declare), .. }) = &action
            && !declare.passive
        {
            check_protections(&declare.queue, &declare.arguments, self.replicas)
                .map_err(|it| it.caused_by(QueueDeclare::ID))?;
        }
        // A client could have begun a message on each channel before there was a reason.
        let is_publish = is_publish || matches!(action, Some(Action::Publish { .. }));
        if let Some(reason) = self.block_reason.clone().filter(|_| is_publish) {
            self.is_blocked = true;
            self.notify(ConnectionBlocked { reason }.into());
        }
        if let Some(Action::Method { channel: 0, method: Method::ConnectionClose(_) }) = action {
            self.phase = Phase::Ending { owes_close_ok: true };
        }
        if let Some(action) = action
            && let Some(action) = self.transactions.gather(action)?
        {
            self.submit(action);
        }
        Ok(())
    }

    fn take_while_closing(&mut self, method: &Method) {
        match (self.phase, method) {
            (Phase::Ending { .. }, Method::ConnectionClose(_)) => {
                self.phase = Phase::Ending { owes_close_ok: true }
            }
            (Phase::Closing, Method::ConnectionClose(_)) => self.confirm_close(),
            (Phase::Closing, Method::ConnectionCloseOk(_)) => self.phase = Phase::Finished,
            _ => {}
        }
    }

    fn raise(&mut self, channel: u16, exception: Exception) {
        if self.phase != Phase::Running {
            return;
        }
        if exception.is_fatal(channel) {
            self.phase = Phase::Ending { owes_close_ok: false };
        }
        self.submit(Action::Raise { channel, exception });
    }

    fn close(&mut self, close: Method) {
        self.outbox.push(0, Reply::Method(close));
        if self.phase == (Phase::Ending { owes_close_ok: true }) {
            return self.confirm_close();
        }
        self.phase = Phase::Closing;
        self.last_written_ms = self.now_ms;
    }

    fn confirm_close(&mut self) {
        self.outbox.push(0, Reply::Method(ConnectionCloseOk {}.into()));
        self.phase = Phase::Draining;
        self.last_written_ms = self.now_ms;
    }

    fn notify(&mut self, method: Method) {
        if self.settings.wants_blocked && self.phase == Phase::Running {
            self.outbox.push(0, Reply::Method(method));
        }
    }

    fn give_credit(&mut self) {
        let deliveries = core::mem::take(&mut self.written).count;
        if deliveries != 0 {
            self.submit(Action::Credit { deliveries });
        }
    }

    fn submit(&mut self, action: Action) {
        self.pending_weight += action.weight();
        self.actions.push(action);
    }
}
