//! A member's connections, and the timers of their feed. This stands in for the server's sockets and tasks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use quorate_amqp::{Connection, ConnectionKey, Handshake, Identity, Multiplexer, Settings, Step};
use quorate_feed::FeedId;
use quorate_group::Replicated;
use quorate_protocol::NodeId;
use quorate_protocol::codec::Writer;
use quorate_queues::{Entry, MessageId, Output, QUEUE_SAFEGUARDS};
use quorate_sim_nodes::node::service::Cx;

use crate::bugs;
use crate::frames::Requests;
use crate::replica::{State, now};

/// The leader ends a feed after this many election timeouts of silence. The server waits for longer, but then
/// few runs would have such a timeout.
pub const FEED_ELECTION_TIMEOUTS: u32 = 4;
const LEADERLESS_ELECTION_TIMEOUTS: u32 = 2;

/// A run without mixed releases has no level. Its virtual host gets the newest after this many election
/// timeouts, while clients work.
const UPGRADE_ELECTION_TIMEOUTS: u64 = 4;

const CLOCK_SKEW_MS: u64 = 1_500;

struct Socket {
    key: ConnectionKey,
    connection: Connection,
    input: BytesMut,
    /// It counts as flushed when the client has read it, as if the socket had no buffer.
    output: Vec<u8>,
    /// Its feed has ended, so it can read no further message from the state.
    is_abandoned: bool,
    /// For a planted bug.
    publishes: u64,
}

#[derive(Default)]
pub struct Member {
    /// `None` while the member has no use for a feed.
    multiplexer: Option<Multiplexer>,
    /// By the clients' numbers for their connections.
    sockets: BTreeMap<u64, Socket>,
    /// The round and the leader that the replica follows.
    leader: Option<(u64, NodeId)>,
    /// The same, but it is kept while there is no leader.
    last_leader: Option<(u64, NodeId)>,
    leaderless_ticks: u32,
    unused_ticks: u32,
    /// A report that is on its way to this leader.
    pub report: Option<(NodeId, FeedId)>,
    /// For a planted bug.
    delivered: BTreeSet<MessageId>,
}

fn agree_on_settings() -> Settings {
    let mut handshake = Handshake::new(Identity::default());
    let mut input = BytesMut::from(&Requests::handshake().0[..]);
    loop {
        match handshake.receive(&mut input, &mut Vec::new()) {
            Step::Login(_) => handshake.accept_login(&mut Vec::new()),
            Step::Open { settings, .. } => return settings,
            step => assert!(matches!(step, Step::Read) && !input.is_empty(), "the handshake has failed"),
        }
    }
}

impl Member {
    /// Takes a connection whose handshake has ended.
    pub fn accept(&mut self, id: u64, state: &State, cx: &mut Cx<'_>) {
        let multiplexer = self.multiplexer.get_or_insert_with(|| {
            let nonce = cx.env.random.host.next_u64();
            Multiplexer::new(cx.process.id(), nonce, state.feeds(), cx.env.swarm.election_ticks)
        });
        let socket = Socket {
            key: multiplexer.add_connection(),
            connection: Connection::new(agree_on_settings(), cx.process.now().monotonic_ms),
            input: BytesMut::new(),
            output: Vec::new(),
            is_abandoned: false,
            publishes: 0,
        };
        self.sockets.insert(id, socket);
    }

    /// Returns what has been written to a socket, or `None` if it is closed.
    pub fn read(&mut self, id: u64) -> Option<Vec<u8>> {
        let socket = self.sockets.get_mut(&id)?;
        socket.connection.on_flushed();
        Some(std::mem::take(&mut socket.output))
    }

    pub fn receive(&mut self, id: u64, bytes: &[u8]) {
        if let Some(socket) = self.sockets.get_mut(&id) {
            socket.input.extend_from_slice(bytes);
        }
    }

    pub fn close(&mut self, id: u64) {
        if let (Some(socket), Some(multiplexer)) = (self.sockets.remove(&id), &mut self.multiplexer) {
            multiplexer.remove_connection(socket.key);
        }
    }

    /// Returns true if no connection counts any memory.
    pub fn is_idle(&self) -> bool {
        bugs::miscounts_commands()
            || self.sockets.values().all(|socket| socket.connection.buffered_bytes() == 0)
    }

    pub fn on_leader(&mut self, leader: Option<(u64, NodeId)>) {
        self.leader = leader;
        if leader.is_some() && std::mem::replace(&mut self.last_leader, leader) != leader {
            self.multiplexer.iter_mut().for_each(Multiplexer::on_new_leader);
        }
    }

    pub fn on_outputs(&mut self, outputs: Vec<Output>, cx: &mut Cx<'_>) {
        let Some(multiplexer) = &mut self.multiplexer else { return };
        for (key, event) in outputs.into_iter().filter_map(|output| multiplexer.on_output(output)) {
            let socket = self.sockets.values_mut().find(|socket| socket.key == key);
            socket
                .into_iter()
                .zip(bugs::alter_event(event))
                .for_each(|(it, event)| it.connection.on_event(event));
        }
        if multiplexer.has_ended() {
            self.abandon("feeds ended by the leader", cx);
        }
    }

    /// Closes all connections with 320. New ones get another feed. `cause` is counted.
    pub fn abandon(&mut self, cause: &'static str, cx: &mut Cx<'_>) {
        if self.multiplexer.take().is_some() {
            cx.env.stats.count_named(cause, 1);
        }
        for socket in self.sockets.values_mut() {
            socket.is_abandoned = true;
            socket.connection.shut_down(cause);
        }
    }

    /// Returns the entry that ends a feed which this member has given up, or which an earlier process has
    /// left open.
    pub fn tick(&mut self, state: &State, cx: &mut Cx<'_>) -> Option<Bytes> {
        let election_ticks = cx.env.swarm.election_ticks;
        let is_report_due = cx.process.ticks.is_multiple_of(election_ticks.into());
        self.sockets.values_mut().for_each(|socket| socket.connection.tick(cx.process.now().monotonic_ms));
        let Some(multiplexer) = &mut self.multiplexer else {
            self.leaderless_ticks = 0;
            let leftover =
                state.feeds().latest(cx.process.id()).filter(|feed| feed.is_open && is_report_due)?;
            return Some(Writer::whole(&Entry::Feed(quorate_feed::Entry::End { feed: leftover.id })));
        };
        multiplexer.tick();
        self.report =
            self.leader.map(|(_, leader)| leader).zip(multiplexer.open_feed()).filter(|_| is_report_due);
        self.leaderless_ticks = if self.leader.is_some() { 0 } else { self.leaderless_ticks + 1 };
        self.unused_ticks = if self.sockets.is_empty() { self.unused_ticks + 1 } else { 0 };
        if self.leaderless_ticks >= LEADERLESS_ELECTION_TIMEOUTS * election_ticks {
            self.abandon("feeds given up without a leader", cx);
        } else if self.unused_ticks >= election_ticks {
            self.abandon("unused feeds given up", cx);
        }
        None
    }

    /// Lets all connections read and write. Returns the entries to propose.
    pub fn serve(&mut self, state: &State, cx: &mut Cx<'_>) -> Vec<Bytes> {
        for Socket { key, connection, input, output, is_abandoned, publishes } in self.sockets.values_mut() {
            connection.receive(input);
            if output.is_empty() {
                connection.write(output, |id| {
                    let message = state.message(id).filter(|_| !bugs::is_freed(id, &mut self.delivered));
                    if message.is_none() && !*is_abandoned {
                        cx.env
                            .checks
                            .fail("BodyKept", format!("{id:?} is freed before its delivery is written"));
                    }
                    message.filter(|_| !*is_abandoned)
                });
            }
            let actions = connection.take_actions();
            bugs::confirm_early(&actions, publishes, connection);
            if let Some(multiplexer) = &mut self.multiplexer {
                multiplexer.submit(*key, actions);
            }
        }
        let Some(multiplexer) = &mut self.multiplexer else { return Vec::new() };
        let can_use_safeguards = match cx.env.swarm.mixed {
            true => state.store().meta().level >= QUEUE_SAFEGUARDS,
            false => cx.env.now >= UPGRADE_ELECTION_TIMEOUTS * cx.env.swarm.election_us(),
        };
        // The clocks of two in three members are ahead, which must cost no message.
        let skew_ms = cx.process.id().0 % 3 * CLOCK_SKEW_MS;
        let now_ms = Some(now(cx).wall_us / 1_000).filter(|now_ms| can_use_safeguards && *now_ms != 0);
        multiplexer.set_time(now_ms.map_or(0, |now_ms| now_ms + skew_ms));
        let mut entries = multiplexer.poll();
        if can_use_safeguards && !state.has_safeguards() && !entries.is_empty() {
            entries.insert(0, Writer::whole(&Entry::Level(QUEUE_SAFEGUARDS)));
        }
        entries
    }
}
