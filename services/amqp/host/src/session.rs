//! Serves an open connection on a member with a replica. Its socket is the client's own, or a stream from the
//! member that [relays](crate::relay) it.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_amqp::{Connection, Lookup, Rights, Settings};
use quorate_amqp_wire::Method;
use quorate_budget::{Client, Tenant};
use quorate_kv::Auth;
use quorate_kv::application::Privilege;
use quorate_node::Cluster;
use quorate_node::groups::GroupId;
use quorate_protocol::{NodeId, layout};
use quorate_queues::{Action, Operation};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep_until};

use crate::buffers::{Allowance, Held};
use crate::directory;
use crate::feed::Link;
use crate::login::Login;

const TICK: Duration = Duration::from_millis(500);

/// A stopping member waits this long for a client to confirm that its connection is closed.
pub const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// The room for a read: at first, and after a read that has filled the smaller size.
const SMALL_READ_BYTES: usize = 4 << 10;
const LARGE_READ_BYTES: usize = 64 << 10;

/// The result of a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opening {
    pub group: GroupId,
    /// The member to which the client is connected.
    pub member: u64,
    pub login: Login,
    pub settings: Settings,
    /// What the client has sent after `connection.open`.
    pub input: Bytes,
}

layout!(struct Opening { group, member, login, settings, input });

pub struct Session {
    cluster: Arc<Cluster>,
    link: Link,
    connection: Connection,
    login: Login,
    /// The users from which `privilege` and `rate` are taken.
    auth: Arc<Auth>,
    privilege: Privilege,
    /// The application's count of published messages, and their limit per second.
    rate: Option<(Arc<Tenant>, u32)>,
    /// The client is not read until then, because it is above its rate.
    paused_until: Option<Instant>,
    allowance: Allowance,
    block_reason: Option<&'static str>,
    /// The actions that are not submitted yet, because the first must [wait](Self::must_wait).
    held: VecDeque<Action>,
    input: BytesMut,
    read_bytes: usize,
    output: Vec<u8>,
    written: usize,
    /// The member that relays the connection. The end of the input can also mean that it stops.
    relay: Option<NodeId>,
    /// The relay has passed on that its client has gone.
    has_client_left: bool,
}

/// A relayed connection that neither its client nor the protocol has ended has lost its relay.
impl Drop for Session {
    fn drop(&mut self) {
        let has_ended = self.has_client_left || self.connection.is_finished();
        self.link.is_dismissed |= self.relay.is_some() && !has_ended;
    }
}

impl Session {
    /// # Errors
    /// Returns why this member cannot serve the connection now.
    pub async fn open(cluster: &Arc<Cluster>, opening: Opening) -> Result<Session, &'static str> {
        let Opening { group, member, login, settings, input } = opening;
        let host = directory::serving_replica(cluster, group).ok_or("the member has no replica")?;
        let link = Link::open(&host).await?;
        let auth = cluster.users().ok_or("the member stops")?;
        let privilege = login.privilege(&auth, &link.host.name).ok_or("the user's rights have changed")?;
        let mut connection = Connection::new(settings, cluster.node.now_ms());
        connection.restrict(Rights { user: login.user.clone(), privilege });
        let mut session = Session {
            cluster: Arc::clone(cluster),
            allowance: link.host.buffers.allowance(),
            link,
            connection,
            login,
            auth,
            privilege,
            rate: None,
            paused_until: None,
            block_reason: None,
            held: VecDeque::new(),
            input: input.into(),
            read_bytes: SMALL_READ_BYTES,
            output: Vec::new(),
            written: 0,
            relay: (member != cluster.member()).then_some(NodeId(member)),
            has_client_left: false,
        };
        session.take_rate();
        Ok(session)
    }

    /// Serves the client until its connection ends. When `stop` completes, it is closed with 320.
    pub async fn run(mut self, socket: impl AsyncRead + AsyncWrite, stop: impl Future) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(socket);
        let mut stop = pin!(stop);
        let mut must_stop = false;
        let mut is_stopping = false;
        let mut timer = pin!(sleep_until(Instant::now() + TICK));
        let mut has_input_ended = false;
        let host = Arc::clone(&self.link.host);
        loop {
            if (must_stop || has_input_ended) && !std::mem::replace(&mut is_stopping, true) {
                self.connection.shut_down("the member stops");
                timer.as_mut().reset(Instant::now() + STOP_TIMEOUT);
            }
            let admitted = host.admit_reader().await;
            self.advance();
            drop(admitted);
            if self.connection.is_finished() || has_input_ended && self.output.is_empty() {
                return Ok(());
            }
            let can_read = self.connection.can_read() && !self.is_paused() && !has_input_ended;
            let unwritten = &self.output[self.written..];
            tokio::select! {
                read = read(&mut reader, &mut self.input, self.read_bytes), if can_read => match read? {
                    0 if let Some(relay) = self.relay => {
                        has_input_ended = true;
                        self.has_client_left = true;
                        self.link.is_dismissed |= self.cluster.is_peer_stopping(relay);
                    }
                    0 => return Ok(()),
                    bytes => self.on_read(bytes),
                },
                written = write(&mut writer, unwritten), if !self.output.is_empty() => self.on_written(written?),
                () = self.link.has_mail() => {}
                () = self.allowance.overdrawn() => {}
                () = sleep_until(self.paused_until.unwrap_or_else(Instant::now)), if self.paused_until.is_some() => {
                    self.paused_until = None;
                }
                _ = &mut stop, if !must_stop => {
                    must_stop = true;
                    self.link.is_dismissed = true;
                }
                () = &mut timer => {
                    if is_stopping {
                        return Ok(());
                    }
                    timer.as_mut().reset(Instant::now() + TICK);
                    must_stop |= self.tick().is_break();
                }
            }
        }
    }

    /// Does all that needs no waiting.
    fn advance(&mut self) {
        let mail = self.link.take_mail();
        // No delivery may pass after the right to it has been withdrawn.
        if !mail.events.is_empty() {
            self.follow_rights();
        }
        mail.events.into_iter().for_each(|event| self.connection.on_event(event));
        if std::mem::replace(&mut self.block_reason, mail.block_reason) != mail.block_reason {
            self.connection.set_block_reason(mail.block_reason);
        }
        mail.end.inspect(|why| self.connection.shut_down(why));
        if !self.input.is_empty() {
            self.follow_rights();
            self.connection.set_replicas(self.link.host.replicas());
        }
        self.connection.receive(&mut self.input);
        if self.output.is_empty() {
            self.fill_output();
            // Writing makes room for further replies.
            self.connection.receive(&mut self.input);
        }
        self.submit();
        let held = Held {
            bytes: self.connection.buffered_bytes(),
            incoming_bytes: self.connection.incoming_bytes(),
            unfinished_bytes: self.connection.unfinished_bytes(),
        };
        self.allowance.update(held, !self.output.is_empty());
    }

    fn fill_output(&mut self) {
        let lock = || self.link.state();
        let mut state = None;
        self.connection.write(&mut self.output, |id| match state.get_or_insert_with(lock) {
            Some(state) if !self.allowance.admit_body(state.message_size(id).unwrap_or(0)) => Lookup::Later,
            state => state.as_ref().and_then(|state| state.message(id)).into(),
        });
        drop(state);
        if self.output.is_empty() {
            self.connection.on_flushed();
        }
    }

    fn submit(&mut self) {
        let actions = self.connection.take_actions();
        if let Some((tenant, rate)) = self.rate.as_ref().filter(|_| !actions.is_empty()) {
            let messages = actions.iter().map(count_messages).sum::<usize>();
            let now = Instant::now();
            let pause = tenant.charge(*rate, messages as u32, now.into_std());
            self.paused_until =
                self.paused_until.max((messages > 0 && !pause.is_zero()).then(|| now + pause));
        }
        self.held.extend(actions);
        let ready = self.held.iter().take_while(|action| !self.must_wait(action)).count();
        if ready > 0 {
            self.link.submit(self.held.drain(..ready));
        }
    }

    /// A client whose member has died reconnects, and declares its exclusive queue again. A refusal would end
    /// its automatic recovery, so the declaration waits until the old feed ends or that member answers.
    fn must_wait(&self, action: &Action) -> bool {
        let Action::Method { method: Method::QueueDeclare(declare), .. } = action else { return false };
        let owner = || self.link.host.read()?.member_of_owner(&declare.queue);
        let is_silent = |member| !self.cluster.node.peers.is_responsive(member);
        declare.exclusive && owner().is_some_and(|it| it.0 != self.cluster.member() && is_silent(it))
    }

    fn is_paused(&self) -> bool {
        self.paused_until.is_some() || !self.allowance.can_read()
    }

    fn on_read(&mut self, bytes: usize) {
        self.read_bytes = if bytes >= SMALL_READ_BYTES { LARGE_READ_BYTES } else { SMALL_READ_BYTES };
        self.allowance.on_read(bytes);
        self.connection.on_read();
    }

    fn on_written(&mut self, bytes: usize) {
        if self.written == self.output.len() {
            self.output.clear();
            self.written = 0;
            return self.connection.on_flushed();
        }
        self.written += bytes;
        self.connection.on_written();
    }

    /// Breaks if the connection must end soon.
    fn tick(&mut self) -> ControlFlow<()> {
        let is_held_back = self.connection.is_held_back() && self.output.is_empty();
        if self.allowance.tick(TICK.as_millis() as u64, is_held_back) {
            let why = "the member is short of memory, and this connection has held too much for too long";
            tracing::warn!(user = self.login.user, "an AMQP client is closed: {why}");
            self.connection.shut_down(why);
            return ControlFlow::Break(());
        }
        if self.allowance.is_above_share() {
            self.connection.release_body();
        }
        if self.is_paused() {
            self.connection.on_read();
        }
        self.connection.tick(self.cluster.node.now_ms());
        self.follow_rights();
        // An idle connection keeps no large buffers.
        if self.input.is_empty() {
            self.input = BytesMut::new();
            self.read_bytes = SMALL_READ_BYTES;
        }
        if self.output.is_empty() {
            self.output = Vec::new();
        }
        ControlFlow::Continue(())
    }

    fn follow_rights(&mut self) {
        let Some(auth) = self.cluster.users().filter(|auth| !Arc::ptr_eq(auth, &self.auth)) else { return };
        self.auth = auth;
        match self.login.privilege(&self.auth, &self.link.host.name) {
            None => {
                self.link.is_dismissed = true;
                return self.connection.shut_down("the login is no longer valid for this virtual host");
            }
            Some(privilege) if privilege == self.privilege => {}
            Some(privilege) => {
                self.privilege = privilege;
                self.connection.restrict(Rights { user: self.login.user.clone(), privilege });
            }
        }
        self.take_rate();
    }

    fn take_rate(&mut self) {
        let limited = self.auth.applications().by_login(&self.login.user).filter(|it| it.quota.rate != 0);
        self.rate = limited.and_then(|application| {
            let id = (application.id, "AMQP messages");
            Some((Client::default().join(&self.cluster.node.tenants, id, 0)?, application.quota.rate))
        });
    }
}

fn count_messages(action: &Action) -> usize {
    match action {
        Action::Commit { operations, .. } => {
            operations.iter().filter(|it| matches!(it, Operation::Publish { .. })).count()
        }
        action => matches!(action, Action::Publish { .. }).into(),
    }
}

async fn read(reader: &mut (impl AsyncRead + Unpin), input: &mut BytesMut, room: usize) -> io::Result<usize> {
    if input.capacity() - input.len() < room / 4 {
        input.reserve(room);
    }
    reader.read_buf(input).await
}

/// Writes some of the bytes, or flushes if there are none.
async fn write(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<usize> {
    if bytes.is_empty() {
        return writer.flush().await.map(|()| 0);
    }
    match writer.write(bytes).await? {
        0 => Err(io::ErrorKind::WriteZero.into()),
        written => Ok(written),
    }
}
