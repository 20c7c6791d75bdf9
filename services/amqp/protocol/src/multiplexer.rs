//! Joins the connections of one member to one virtual host, through the member's [feed](quorate_feed).

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_feed::{FeedId, Feeds, Sender};
use quorate_protocol::NodeId;
use quorate_queues::{Action, Command, Output, Reply};

/// What a connection learns from its member's replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Reply {
        channel: u16,
        reply: Reply,
    },
    /// Further actions of the connection have been executed, of this [weight](Action::weight) together.
    Executed {
        weight: usize,
    },
}

/// Identifies a connection. A connection that is closing can outlive its multiplexer, and the next one
/// ignores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionKey {
    nonce: u64,
    number: u64,
}

#[derive(Debug)]
pub struct Multiplexer {
    nonce: u64,
    sender: Sender<Command>,
    last_connection: u64,
}

impl Multiplexer {
    /// The arguments are those of [`Sender::new`].
    pub fn new(member: NodeId, nonce: u64, feeds: &Feeds, timeout_ticks: u32) -> Self {
        let sender = Sender::new(member, nonce, feeds, timeout_ticks);
        Multiplexer { nonce, sender, last_connection: 0 }
    }

    pub fn add_connection(&mut self) -> ConnectionKey {
        self.last_connection += 1;
        ConnectionKey { nonce: self.nonce, number: self.last_connection }
    }

    /// Queues what [`Connection::take_actions`](crate::Connection::take_actions) has returned.
    pub fn submit(&mut self, key: ConnectionKey, actions: impl IntoIterator<Item = Action>) {
        for action in actions.into_iter().filter(|_| key.nonce == self.nonce) {
            if matches!(action, Action::Connect { .. }) {
                self.sender.begin_connection(key.number);
            }
            let weight = action.weight();
            self.sender.push(key.number, Command { connection: key.number, action }, weight);
        }
    }

    /// Must be called once for each connection when its socket has closed, unless [`Action::Dismiss`] is
    /// submitted instead.
    pub fn remove_connection(&mut self, key: ConnectionKey) {
        self.submit(key, [Action::Disconnect]);
    }

    /// Sets the [time](Action::Time) of the next entries. It must be 0 while it is unknown, or the cluster's
    /// level is too low.
    pub fn set_time(&mut self, now_ms: u64) {
        let command = Command { connection: 0, action: Action::Time { now_ms } };
        self.sender.set_preamble((now_ms != 0).then_some(command));
    }

    /// Returns the entries that the member must now propose, in this order.
    pub fn poll(&mut self) -> Vec<Bytes> {
        self.sender.poll()
    }

    /// Takes an output of the member's replica. Returns the event that it means, and the connection that gets
    /// it.
    pub fn on_output(&mut self, output: Output) -> Option<(ConnectionKey, Event)> {
        let (number, event) = match output {
            Output::Reply { connection, channel, reply } => (connection, Event::Reply { channel, reply }),
            Output::Executed { connection, weight } => (connection, Event::Executed { weight }),
            Output::Imported { .. } => return None,
            Output::Feed(feed) => {
                self.sender.on_applied(&feed);
                return None;
            }
        };
        // Before the feed is open, outputs are for the connections of an earlier feed.
        self.open_feed().map(|_| (ConnectionKey { nonce: self.nonce, number }, event))
    }

    /// If true, the host must [shut down](crate::Connection::shut_down) all connections, and drop this value.
    pub fn has_ended(&self) -> bool {
        self.sender.has_ended()
    }

    /// See [`Sender::open_feed`].
    pub fn open_feed(&self) -> Option<FeedId> {
        self.sender.open_feed()
    }

    pub fn on_new_leader(&mut self) {
        self.sender.repeat();
    }

    pub fn tick(&mut self) {
        self.sender.tick();
    }

    /// See [`Sender::end`].
    pub fn end(self) -> Option<Bytes> {
        self.sender.end()
    }
}
