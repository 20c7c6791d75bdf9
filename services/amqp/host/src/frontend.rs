//! The AMQP port. It runs the handshake, and then serves the connection here or relays it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use quorate_amqp::{HANDSHAKE_TIMEOUT_MS, Handshake, Identity, Settings, Step};
use quorate_budget::{Client, Connections, Standing, Timeouts};
use quorate_kv::application::Privilege;
use quorate_node::cluster::by_preference;
use quorate_node::descriptors::ConnectionBudget;
use quorate_node::groups::GroupId;
use quorate_node::ports::socket::Socket;
use quorate_node::ports::{Accepted, Frontend};
use quorate_node::{Cluster, NodeContext, Task};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::directory::{self, DEFAULT_NAME};
use crate::login::{self, Login};
use crate::relay::{self, Relay};
use crate::session::{Opening, Session};

pub const LISTEN_FLAG: &str = "listen-amqp-urls";

/// The maximum number of connections that have not logged in. Each can make the member hold about 16 KB.
const MAX_STRANGERS: usize = 4096;

/// Writes to a client's socket wait while the kernel holds this many unsent bytes (only on Linux).
const MAX_UNSENT_BYTES: u32 = 256 << 10;

const READ_BYTES: usize = 1 << 10;

/// How often a connection looks for a replica while none takes it.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A refused client has this long to close its socket. Closing it first could discard the refusal.
const LINGER: Duration = Duration::from_secs(1);

/// Creates the budget that the connections to all AMQP ports share.
pub fn connections(node: &NodeContext) -> Arc<Connections> {
    let connections = Connections::new("AMQP clients", 0, MAX_STRANGERS, Timeouts::default());
    node.descriptors.add(ConnectionBudget {
        name: "amqp_connections",
        connections: Arc::clone(&connections),
        is_listening: !node.config.listen_urls(LISTEN_FLAG).is_empty(),
    });
    connections
}

pub struct AmqpFrontend {
    pub cluster: Arc<Cluster>,
    pub relay: Relay,
    pub connections: Arc<Connections>,
    pub announced_version: String,
}

/// Where an open connection is served.
enum Destination {
    Here(Box<Session>),
    Elsewhere(relay::Stream, Settings),
}

enum Refusal {
    NotAllowed(String),
    Unavailable(String),
}

impl Frontend for AmqpFrontend {
    fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    fn serve(self: Arc<Self>, Accepted { mut socket, info, mut open, .. }: Accepted) -> Task<'static, ()> {
        Box::pin(async move {
            let client = open.client();
            socket.limit_unsent(MAX_UNSENT_BYTES);
            let mut handshake =
                Handshake::new(Identity { version: &self.announced_version, ..Identity::default() });
            info.certificate_name.iter().for_each(|name| handshake.offer_certificate(name.clone()));
            let opening = Opener { frontend: &self, client: &client, handshake, login: None };
            let opened = tokio::select! {
                opened = opening.run(&mut socket) => opened,
                () = open.closing() => return,
            };
            // Consumers wait for messages, so an open connection never counts as idle.
            open.hold(client.begin_request());
            let ended = match opened {
                Ok(Some(Destination::Here(session))) => session.run(socket, open.closing()).await,
                Ok(Some(Destination::Elsewhere(stream, settings))) => {
                    relay::copy(socket, stream, settings, open.closing()).await
                }
                refused => refused.map(drop),
            };
            tracing::debug!("an AMQP client's connection ends: {ended:?}");
        })
    }
}

struct Opener<'a> {
    frontend: &'a AmqpFrontend,
    client: &'a Client,
    handshake: Handshake,
    login: Option<Login>,
}

impl Opener<'_> {
    /// Returns `None` if the client was refused.
    async fn run(mut self, socket: &mut Socket) -> io::Result<Option<Destination>> {
        let deadline = Instant::now() + Duration::from_millis(HANDSHAKE_TIMEOUT_MS);
        let mut input = BytesMut::new();
        let mut out = Vec::new();
        loop {
            let step = self.handshake.receive(&mut input, &mut out);
            timeout_at(deadline.max(Instant::now() + LINGER), send(socket, &mut out)).await??;
            match step {
                Step::Read => {
                    input.reserve(READ_BYTES);
                    if timeout_at(deadline, socket.read_buf(&mut input)).await?? == 0 {
                        return Ok(None);
                    }
                }
                Step::Login(credentials) => {
                    self.log_in(&credentials.user, &credentials.password, &mut out).await
                }
                Step::Open { virtual_host, settings } => {
                    match self.open(&virtual_host, settings, &input).await {
                        Ok(destination) => return Ok(Some(destination)),
                        Err(Refusal::NotAllowed(why)) => self.handshake.refuse_virtual_host(why, &mut out),
                        Err(Refusal::Unavailable(why)) => {
                            let why = format_args!("vhost {virtual_host} is unavailable: {why}");
                            self.handshake.refuse_for_now(why, &mut out);
                        }
                    }
                }
                Step::Close => {
                    _ = timeout(LINGER, socket.read(&mut [0; READ_BYTES])).await;
                    return Ok(None);
                }
            }
        }
    }

    async fn log_in(&mut self, user: &str, password: &[u8], out: &mut Vec<u8>) {
        let password = (!self.handshake.uses_certificate()).then_some(password);
        match Login::check(&self.frontend.cluster, user, password).await {
            Ok(login) => {
                self.client.set_standing(Standing::Known);
                self.login = Some(login);
                self.handshake.accept_login(out);
            }
            Err(login::Refusal::Wrong) => {
                tracing::info!(user, "an AMQP client's login is refused");
                self.handshake.refuse_login(out);
            }
            Err(login::Refusal::Busy) => self.handshake.refuse_for_now("the member is busy", out),
        }
    }

    async fn open(&self, given: &str, settings: Settings, input: &[u8]) -> Result<Destination, Refusal> {
        let login = self.login.clone().expect("the handshake has a login before it opens");
        let group = self.admit(&login, given).await?;
        let opening = Opening {
            group,
            member: self.frontend.cluster.member(),
            login,
            settings,
            input: input.to_vec().into(),
        };
        let deadline = Instant::now() + self.frontend.cluster.node.request_timeout();
        loop {
            match self.find_replica(directory::name_for(given), &opening).await {
                Err(why) if Instant::now() >= deadline => return Err(Refusal::Unavailable(why)),
                Err(_) => sleep(RETRY_INTERVAL).await,
                Ok(destination) => return Ok(destination),
            }
        }
    }

    /// Checks the rights and the quota, and finds the virtual host. The first client creates `/`, or its
    /// application's own virtual host.
    async fn admit(&self, login: &Login, given: &str) -> Result<GroupId, Refusal> {
        let cluster = &self.frontend.cluster;
        let name = directory::name_for(given);
        let auth = cluster.users().ok_or_else(|| Refusal::Unavailable("the member stops".into()))?;
        let Some(privilege) = login.privilege(&auth, name) else {
            return Err(Refusal::NotAllowed(format!(
                "access to vhost '{given}' refused for user '{}'",
                login.user
            )));
        };
        let application = auth.application_of(&login.principal(&auth));
        if let Some(application) = application
            && self
                .client
                .join(&cluster.node.tenants, (application.id, "AMQP"), application.quota.connections)
                .is_none()
        {
            let why = format!("the application {} is at its quota of connections", application.name);
            return Err(Refusal::NotAllowed(why));
        }
        let find = || directory::find(&cluster.directory(), name).map(|entry| entry.id);
        if find().is_none() {
            let confirmed = cluster.first.confirm_read().await;
            confirmed.map_err(|_| Refusal::Unavailable("this member reaches no majority".into()))?;
            let is_own = application.is_some_and(|application| application.name == name);
            if is_own || name == DEFAULT_NAME && privilege == Privilege::Admin {
                directory::provide(cluster, name).await.map_err(|it| Refusal::Unavailable(it.to_string()))?;
            }
        }
        find().ok_or_else(|| Refusal::NotAllowed(format!("vhost {given} not found")))
    }

    /// Returns why no replica takes the connection, if none does.
    async fn find_replica(&self, name: &str, opening: &Opening) -> Result<Destination, String> {
        let cluster = &self.frontend.cluster;
        let mut why = match Session::open(cluster, opening.clone()).await {
            Ok(session) => return Ok(Destination::Here(Box::new(session))),
            Err(why) if directory::serving_replica(cluster, opening.group).is_some() => why.to_owned(),
            Err(_) => "no member with a replica answers".to_owned(),
        };
        let directory = cluster.directory();
        let entry = directory::find(&directory, name).ok_or("it has been deleted")?;
        let mut members = by_preference(entry, cluster.member());
        while let Some(member) = cluster.node.peers.take_replica(entry.id, &mut members) {
            match self.frontend.relay.open(member, opening).await {
                Ok(stream) => return Ok(Destination::Elsewhere(stream, opening.settings)),
                Err(error) => why = error.to_string(),
            }
        }
        Err(why)
    }
}

async fn send(socket: &mut Socket, out: &mut Vec<u8>) -> io::Result<()> {
    socket.write_all(&std::mem::take(out)).await?;
    socket.flush().await
}
