//! Drives an [`Engine`] as a cache and its connections do, and replays its mutations into other tables.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::mem::take;

use quorate_commands::{
    ClientId, Conditions, Engine, Environment, Interpreter, Origin, Outgoing, Postponed, Response,
    SessionUpdate, UnixTime, new_session,
};
use quorate_protocol::Random;
use quorate_resp::{Frame, encode_request};
use quorate_scripts::Lua;
use quorate_table::Table;

/// The Unix time at which a driver starts.
pub const START_MS: u64 = 1_800_000_000_000;

/// The operator's client, which every driver has.
pub const OPERATOR: ClientId = 1;

const SEED: [u64; 2] = [3, 4];

/// A rewrite copies this much after each call, so that it overlaps with many commands.
const REWRITE_STEP_BYTES: usize = 48;

#[derive(Default)]
struct Connection {
    session: Vec<u8>,
    unanswered: Vec<u8>,
    /// The engine has taken a call, and has not answered it yet.
    is_waiting: bool,
    is_closed: bool,
    replies: Vec<Frame>,
    pushes: Vec<Frame>,
}

/// An environment whose stopwatch advances by a fixed step whenever it is read.
#[derive(Default)]
pub struct Host {
    now_us: Cell<u64>,
    step_us: u64,
    timer_ns: Cell<u64>,
}

impl Environment for Host {
    fn stopwatch_us(&self) -> u64 {
        self.now_us.replace(self.now_us.get() + self.step_us)
    }

    fn timer_ns(&self) -> u64 {
        self.timer_ns.replace(self.timer_ns.get() + 2_000)
    }

    fn fill_secret(&self, secret: &mut [u8]) -> bool {
        secret.fill(0xa5);
        true
    }

    fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
        Some(Box::new(Lua::default()))
    }
}

/// A leader whose mutations are committed after each call.
pub struct Driver {
    pub engine: Engine,
    pub conditions: Conditions,
    /// The number of calls that were repeated because they take long.
    pub slow_calls: usize,
    connections: BTreeMap<ClientId, Connection>,
    follower: Table,
    /// A table that has seen only the log since the start of the last rewrite.
    loaded: Option<Table>,
    is_rewriting: bool,
}

impl Driver {
    /// Returns a cache without a password.
    pub fn new() -> Self {
        Driver::with_stopwatch(0)
    }

    /// Returns a cache without a password, whose stopwatch advances by `step_us` each time it is read.
    pub fn with_stopwatch(step_us: u64) -> Self {
        let mut driver = Driver::start(step_us);
        assert_eq!(driver.ask(OPERATOR, "CONFIG SET requirepass ''"), "OK");
        driver
    }

    /// Returns a cache as it is created, which admits only the operator.
    pub fn locked() -> Self {
        Driver::start(0)
    }

    fn start(step_us: u64) -> Self {
        let host = Host { now_us: Cell::new(0), step_us, timer_ns: Cell::new(0) };
        Driver::in_environment(Box::new(host))
    }

    /// Like `locked`, with another host.
    pub fn in_environment(environment: Box<dyn Environment>) -> Self {
        let mut driver = Driver {
            engine: Engine::new(Table::new(SEED), environment, Random::new(1)),
            conditions: Conditions {
                memory_limit: 128 << 20,
                has_field_expiry: true,
                ..Conditions::default()
            },
            slow_calls: 0,
            connections: BTreeMap::new(),
            follower: Table::new(SEED),
            loaded: None,
            is_rewriting: false,
        };
        driver.set_time(START_MS);
        driver.engine.lead(1, 0);
        driver.connect_from(Origin { is_operator: true, ..Origin::default() });
        driver
    }

    pub fn connect(&mut self) -> ClientId {
        self.connect_from(Origin::default())
    }

    pub fn connect_from(&mut self, origin: Origin) -> ClientId {
        let client = OPERATOR + self.connections.len() as u64;
        let session = new_session(origin);
        self.connections.insert(client, Connection { session: session.to_vec(), ..Connection::default() });
        self.engine.attach(client, session, self.conditions.monotonic_ms).unwrap();
        client
    }

    pub fn disconnect(&mut self, client: ClientId) {
        self.connection(client).is_closed = true;
        self.engine.detach(client);
    }

    pub fn is_closed(&self, client: ClientId) -> bool {
        self.connections[&client].is_closed
    }

    /// Begins a new epoch, in which all clients present their sessions and repeat their unanswered calls.
    pub fn change_leader(&mut self) {
        self.change_leader_after(1, "PING");
    }

    /// Like `change_leader`, but begins `epoch`, and executes the request `line` before the clients reattach.
    pub fn change_leader_after(&mut self, epoch: u64, line: &str) {
        let now_ms = self.conditions.monotonic_ms;
        self.engine.follow();
        self.engine.lead(epoch, now_ms);
        let early = self.connect_from(Origin { is_operator: true, ..Origin::default() });
        self.ask(early, line);
        self.engine.detach(early);
        self.connections.remove(&early);
        for (client, connection) in self.connections.iter_mut().filter(|(_, it)| !it.is_closed) {
            connection.is_waiting = false;
            self.engine.attach(*client, connection.session.clone().into(), now_ms).unwrap();
        }
        self.settle();
    }

    /// Sets the cluster's time, without a tick.
    pub fn set_time(&mut self, unix_ms: u64) {
        self.conditions.time = UnixTime { now_us: unix_ms * 1000, expiry_ms: unix_ms };
    }

    /// Advances both clocks, and ticks once.
    pub fn advance(&mut self, ms: u64) {
        self.set_time(self.conditions.time.now_us / 1000 + ms);
        self.conditions.monotonic_ms += ms;
        self.engine.tick(self.conditions);
        self.settle();
    }

    /// Sends the [`words`] of a line, and returns all replies as [`show`] writes them.
    /// A blocked call has none.
    pub fn ask(&mut self, client: ClientId, line: &str) -> String {
        self.send(client, &words(line));
        show_all(&self.replies(client))
    }

    /// Sends a request that must get exactly one reply.
    pub fn call(&mut self, client: ClientId, request: &[impl AsRef<[u8]>]) -> Frame {
        self.send(client, request);
        let [reply] = self.replies(client).try_into().expect("a request has one reply");
        reply
    }

    pub fn send(&mut self, client: ClientId, request: &[impl AsRef<[u8]>]) {
        encode_request(request, &mut self.connection(client).unanswered);
        self.settle();
    }

    /// Removes and returns the replies that a client has received.
    pub fn replies(&mut self, client: ClientId) -> Vec<Frame> {
        take(&mut self.connection(client).replies)
    }

    /// Removes and returns the messages that answer no request.
    pub fn pushes(&mut self, client: ClientId) -> Vec<Frame> {
        take(&mut self.connection(client).pushes)
    }

    /// Begins a rewrite, which proceeds a little with each call.
    pub fn begin_rewrite(&mut self) {
        self.engine.table_mut().begin_rewrite();
        self.loaded = Some(Table::loading(SEED));
        self.is_rewriting = true;
    }

    /// Completes a rewrite, and checks that the follower and the loaded table have the leader's data.
    pub fn assert_replicated(&mut self) {
        if self.loaded.is_none() {
            self.begin_rewrite();
        }
        while self.is_rewriting {
            self.replicate();
        }
        let digest = self.engine.table().digest();
        assert!(self.follower.digest() == digest, "the follower differs from the leader");
        assert!(self.loaded.take().unwrap().digest() == digest, "the loaded table differs from the leader");
    }

    fn connection(&mut self, client: ClientId) -> &mut Connection {
        self.connections.get_mut(&client).expect("the client has connected")
    }

    /// Submits calls until all clients are answered, blocked or throttled.
    fn settle(&mut self) {
        let clients: Vec<_> = self.connections.keys().copied().collect();
        self.deliver();
        while clients.iter().any(|client| self.submit(*client)) {
            self.deliver();
        }
    }

    /// Returns true if the engine has taken a call of this client.
    fn submit(&mut self, client: ClientId) -> bool {
        let Connection { unanswered, is_waiting, is_closed, .. } = self.connections.get_mut(&client).unwrap();
        if *is_waiting || *is_closed || unanswered.is_empty() {
            return false;
        }
        let mut outcome = self.engine.run(client, unanswered, 0, self.conditions);
        if outcome == Err(Postponed::Slow) {
            self.slow_calls += 1;
            let conditions = Conditions { may_take_long: true, ..self.conditions };
            outcome = self.engine.run(client, unanswered, 0, conditions);
            assert_ne!(outcome, Err(Postponed::Slow));
        }
        *is_waiting = outcome.is_ok();
        *is_waiting
    }

    fn deliver(&mut self) {
        self.replicate();
        for Outgoing { client, response, .. } in self.engine.responses().collect::<Vec<_>>() {
            self.connection(client).receive(response);
            if self.is_closed(client) {
                self.engine.detach(client);
            }
        }
    }

    fn replicate(&mut self) {
        let table = self.engine.table_mut();
        let ends_rewrite = self.is_rewriting && table.rewrite(REWRITE_STEP_BYTES);
        let log = table.take_log();
        table.commit(table.position());
        for replica in self.loaded.iter_mut().chain([&mut self.follower]) {
            replica.replay(&log).expect("the leader's mutations can be replayed");
        }
        if ends_rewrite {
            self.is_rewriting = false;
            self.loaded.iter_mut().for_each(Table::finish_loading);
        }
    }
}

impl Connection {
    fn receive(&mut self, response: Response) {
        match response {
            Response::Answer(answer) => {
                self.unanswered.drain(..answer.consumed as usize);
                self.is_waiting = false;
                self.is_closed |= answer.closes;
                self.replies.extend(parse_all(&answer.replies));
                match answer.session {
                    SessionUpdate::Keep => {}
                    SessionUpdate::Append(bytes) => self.session.extend_from_slice(&bytes),
                    SessionUpdate::Replace(bytes) => self.session = bytes.to_vec(),
                }
            }
            Response::Push(bytes) => self.pushes.extend(parse_all(&bytes)),
            Response::Declined { rewritten } => {
                self.unanswered.clear();
                self.is_waiting = false;
                self.replies.push(Frame::Status("DECLINED".into()));
                self.replies.extend(parse_all(&rewritten.unwrap_or_default()));
            }
            Response::Detached(_) | Response::Closed | Response::Idle { .. } => self.is_closed = true,
        }
    }
}

pub fn parse_all(mut bytes: &[u8]) -> Vec<Frame> {
    let mut frames = Vec::new();
    while !bytes.is_empty() {
        let (frame, len) = Frame::parse(bytes).expect("a reply is RESP").expect("a reply is complete");
        frames.push(frame);
        bytes = &bytes[len..];
    }
    frames
}

/// Splits a line at spaces. Text in single quotes is one word.
pub fn words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    parts
        .flat_map(|(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() })
        .collect()
}

/// Writes a reply on one line, like `OK`, `-ERR syntax error` or `[1 'text' nil]`.
pub fn show(frame: &Frame) -> String {
    match frame {
        Frame::Status(text) => String::from_utf8_lossy(text).into(),
        Frame::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        Frame::Integer(value) => value.to_string(),
        Frame::Bulk(bytes) => format!("'{}'", bytes.escape_ascii()),
        Frame::Null => "nil".into(),
        Frame::NullArray => "*nil".into(),
        Frame::Boolean(value) => value.to_string(),
        Frame::Double(text) => format!(",{}", text.escape_ascii()),
        Frame::BigNumber(text) => format!("({}", text.escape_ascii()),
        Frame::Verbatim(text) => format!("='{}'", text.escape_ascii()),
        Frame::Array(items) => format!("[{}]", show_all(items)),
        Frame::Map(items) => format!("{{{}}}", show_all(items)),
        Frame::Set(items) => format!("~[{}]", show_all(items)),
        Frame::Push(items) => format!(">[{}]", show_all(items)),
    }
}

pub fn show_all(frames: &[Frame]) -> String {
    frames.iter().map(show).collect::<Vec<_>>().join(" ")
}
