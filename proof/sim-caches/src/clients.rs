//! Clients and their connections. A client sends a batch of requests, and waits for all replies. While there
//! are faults, it gives up after a while, and connects to any member again.

use quorate_cache::{Address, Connection, Input, Step};
use quorate_commands::{ClientId, Origin, new_session};
use quorate_protocol::NodeId;
use quorate_resp::Frame;
use quorate_sim_base::base::env::Env;
use quorate_sim_base::draw::one_of;
use quorate_sim_nodes::node::ids::{node_id, place_of};

use crate::links::Side;
use crate::member::Message;
use crate::workload::Session;
use crate::world::{Timer, World};

/// How often a client reconnects although nothing has failed. Otherwise no client would ever return to a
/// deposed leader.
const MOVE_PERCENT: u64 = 15;

#[derive(Default)]
pub struct Client {
    /// Set if this client only tests that one member serves requests: the index of that member's node. It is
    /// cleared once a whole batch has been answered.
    pub probes: Option<usize>,
    socket: Option<(usize, ClientId)>,
    session: Session,
    batch: u64,
}

impl Client {
    pub fn is_waiting(&self) -> bool {
        self.session.is_waiting()
    }

    fn has_socket(&self, id: ClientId) -> bool {
        self.socket.is_some_and(|(_, own)| own == id)
    }
}

/// A member's end of a client's connection.
pub struct Socket {
    pub client: usize,
    pub poll_ms: Option<u64>,
    connection: Connection,
}

impl Socket {
    /// Returns the connection so that the caller can give it an input, and schedules a poll.
    pub fn touch(&mut self) -> &mut Connection {
        self.poll_ms = Some(0);
        &mut self.connection
    }

    pub fn is_attached_to(&self, place: usize) -> bool {
        self.connection.member() == Some(node_id(place).0)
    }
}

impl World {
    pub fn add_client(&mut self, probes: Option<usize>, env: &mut Env) {
        self.clients.push(Client { probes, ..Client::default() });
        self.think(self.clients.len() - 1, env);
    }

    fn socket(&mut self, place: usize, id: ClientId) -> &mut Socket {
        self.member(place).sockets.get_mut(&id).expect("the socket is open")
    }

    fn think(&mut self, client: usize, env: &mut Env) {
        let at = env.now + 1 + env.random.clients.below(env.swarm.load.think_us + 1);
        self.schedule(at, Timer::NextBatch { client }, env);
    }

    fn connect(&mut self, client: usize, env: &mut Env) -> Option<(usize, ClientId)> {
        let id = self.next_number();
        let own = &mut self.clients[client];
        let place = own.probes.unwrap_or_else(|| one_of(&mut env.random.clients, &env.endpoints[0]));
        let is_operator = !self.workload.is_configured;
        let connection = Connection::new(new_session(Origin { is_operator, ..Origin::default() }));
        self.members.get_mut(&place)?.sockets.insert(id, Socket { client, poll_ms: None, connection });
        own.socket = Some((place, id));
        own.socket
    }

    pub fn send_batch(&mut self, client: usize, env: &mut Env) {
        if self.is_stopped && self.clients[client].probes.is_none() {
            return;
        }
        if let Some((place, id)) =
            self.clients[client].socket.filter(|_| env.random.clients.percent(MOVE_PERCENT))
        {
            self.disconnect(client, place, id, env);
        }
        let Some((place, id)) = self.clients[client].socket.or_else(|| self.connect(client, env)) else {
            return self.think(client, env);
        };
        let own = &mut self.clients[client];
        let requests = self.workload.next_batch(&mut own.session, own.probes.is_some(), env);
        own.batch += 1;
        env.stats.operations += 1;
        let timer = Timer::GiveUp { client, batch: own.batch };
        self.schedule(env.now + env.swarm.load.patience_us, timer, env);
        self.socket(place, id).touch().input().extend_from_slice(&requests);
        self.wake(place, env.now, env);
    }

    pub fn give_up(&mut self, client: usize, batch: u64, env: &mut Env) {
        let own = &self.clients[client];
        if let Some((place, id)) =
            own.socket.filter(|_| own.batch == batch && own.is_waiting() && !self.is_stopped)
        {
            self.disconnect(client, place, id, env);
        }
    }

    fn disconnect(&mut self, client: usize, place: usize, id: ClientId, env: &mut Env) {
        self.socket(place, id).touch().close();
        self.wake(place, env.now, env);
        self.on_closed(client, id, env);
    }

    pub fn on_closed(&mut self, client: usize, id: ClientId, env: &mut Env) {
        let own = &mut self.clients[client];
        if own.has_socket(id) {
            own.socket = None;
            if std::mem::take(&mut own.session).is_waiting() {
                env.stats.ambiguous += 1;
                self.think(client, env);
            }
        }
    }

    /// Passes the replies that connection `id` has buffered to its client. They come from the leader of
    /// `round`.
    pub fn read_replies(&mut self, place: usize, id: ClientId, round: u64, env: &mut Env) {
        let Socket { client, ref mut connection, .. } = *self.socket(place, id);
        let output: Vec<u8> = connection.output().iter().map(|bytes| &bytes[..]).collect::<Vec<_>>().concat();
        connection.on_written(output.len());
        let own = &mut self.clients[client];
        if output.is_empty() || !own.has_socket(id) {
            return;
        }
        let mut rest = &output[..];
        while !rest.is_empty() {
            let (frame, len) = Frame::parse(rest).ok().flatten().expect("a whole reply");
            self.workload.on_reply(&mut own.session, &frame, round, env);
            rest = &rest[len..];
        }
        if !own.is_waiting() {
            own.probes = None;
            env.stats.answered += 1;
            self.think(client, env);
        }
    }

    pub fn poll_sockets(&mut self, place: usize, env: &mut Env) {
        let now_ms = self.member(place).clock(env).monotonic_ms;
        let leader = self.member(place).leader;
        let is_due = |socket: &Socket| socket.poll_ms.is_some_and(|poll_ms| poll_ms <= now_ms);
        while let Some((&id, socket)) = self.member(place).sockets.iter_mut().find(|(_, it)| is_due(it)) {
            match socket.connection.poll(leader, now_ms) {
                Step::Wait(poll_ms) => {
                    socket.poll_ms = poll_ms;
                    assert!(!is_due(socket), "a connection waits for a time that has passed");
                }
                Step::Send { member, attachment, request } => {
                    let link = self.link(place, place_of(NodeId(member)));
                    let address = Address { link: link as u64, client: id, attachment };
                    self.transmit(link, Side::Cache, Message::Input(Input::Request(address, request)), env);
                }
                Step::Close => {
                    let client = socket.client;
                    self.member(place).sockets.remove(&id);
                    self.on_closed(client, id, env);
                }
            }
        }
    }
}
