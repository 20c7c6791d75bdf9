//! Requests of the object store between members, over [tunnels](crate::node::peers::tunnel) of their own.
//!
//! A member has two tunnels to each other member, opened on first use: one for blocks, and one for requests
//! that should not wait behind them. Neither shares a connection with consensus, whose heartbeats must not
//! wait at all.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_files::{Error, Files, Request, Response};
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_wire::Kind;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::frames::{self, Frame, Incoming};
use crate::node::peers::registry::Peers;
use crate::node::peers::tunnel::{Purpose, Tunnel};

/// The maximum number of requests in flight on a tunnel for blocks. `MAX_SMALL` is the same for the other
/// tunnel.
const MAX_BULK: usize = 32;
const MAX_SMALL: usize = 1024;

/// How long a request may wait for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// A tunnel with requests in flight is closed if it is silent for the request timeout plus this margin.
const ANSWER_MARGIN: Duration = Duration::from_secs(5);

struct Reply(Result<Response, Error>);

impl Encode for Reply {
    fn encode(&self, out: &mut Writer) {
        out.bool(self.0.is_ok());
        match &self.0 {
            Ok(response) => response.encode(out),
            Err(error) => error.encode(out),
        }
    }
}

impl Decode for Reply {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(Reply(if input.bool()? { Ok(Response::decode(input)?) } else { Err(Error::decode(input)?) }))
    }
}

/// The requests that wait for replies, by number; `None` once the tunnel has ended.
type Waiting = Mutex<Option<HashMap<u64, oneshot::Sender<Reply>>>>;

struct Connection {
    queue: mpsc::Sender<(Frame, ())>,
    waiting: Arc<Waiting>,
    task: AbortHandle,
}

/// The link to a member for one class of requests.
struct Link {
    turns: Semaphore,
    connection: tokio::sync::Mutex<Option<Arc<Connection>>>,
}

pub struct Links {
    peers: Arc<Peers>,
    /// The links, by member and by whether they carry blocks.
    links: Mutex<HashMap<(u64, bool), Arc<Link>>>,
    next_token: AtomicU64,
    answer_timeout: Duration,
}

impl Links {
    pub fn new(peers: &Arc<Peers>, request_timeout: Duration) -> Self {
        let answer_timeout = request_timeout + ANSWER_MARGIN;
        Links { peers: Arc::clone(peers), links: Mutex::default(), next_token: 0.into(), answer_timeout }
    }

    /// See [`Host::call`](quorate_files::Host::call).
    pub async fn call(&self, member: u64, request: Request) -> Result<Response, Error> {
        let turns = if request.is_bulk() { MAX_BULK } else { MAX_SMALL };
        let new = || Arc::new(Link { turns: Semaphore::new(turns), connection: Default::default() });
        let link = Arc::clone(self.links.lock().entry((member, request.is_bulk())).or_insert_with(new));
        let ready = async { (link.turns.acquire().await, self.connect(&link, member).await) };
        let (_turn, connection) = timeout(QUEUE_TIMEOUT, ready).await.map_err(|_| Error::Unavailable)?;
        let connection = connection.map_err(|_| Error::Unavailable)?;

        let (token, (sender, reply)) = (self.next_token.fetch_add(1, Ordering::Relaxed), oneshot::channel());
        let frame = frames::encode(Kind::Request, token, &request).map_err(|_| Error::TooLarge)?;
        connection.waiting.lock().as_mut().ok_or(Error::Unavailable)?.insert(token, sender);
        connection.queue.try_send((frame, ())).map_err(|_| Error::Unavailable)?;
        match timeout(self.answer_timeout, reply).await {
            Ok(Ok(Reply(result))) => result,
            _ => {
                connection.task.abort();
                *connection.waiting.lock() = None;
                Err(Error::OutcomeUnknown)
            }
        }
    }

    async fn connect(&self, link: &Link, member: u64) -> io::Result<Arc<Connection>> {
        let mut known = link.connection.lock().await;
        if let Some(connection) = known.as_ref().filter(|connection| connection.waiting.lock().is_some()) {
            return Ok(Arc::clone(connection));
        }
        if !self.peers.is_connected(NodeId(member)) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let peers = Arc::clone(&self.peers);
        let tunnel = tokio::task::spawn_blocking(move || peers.open_tunnel(NodeId(member), Purpose::Files));
        let (incoming, outgoing) = frames::split(tunnel.await??)?;
        let ((queue, queued), waiting) =
            (mpsc::channel(MAX_SMALL), Arc::new(Mutex::new(Some(HashMap::new()))));
        let answered = Arc::clone(&waiting);
        let task = tokio::spawn(async move {
            let ended = tokio::try_join!(outgoing.send_all(queued), take_replies(incoming, &answered));
            tracing::debug!(to = member, "a tunnel for files ends: {ended:?}");
            *answered.lock() = None;
        });
        Ok(Arc::clone(known.insert(Arc::new(Connection { queue, waiting, task: task.abort_handle() }))))
    }
}

async fn take_replies(mut incoming: Incoming, waiting: &Waiting) -> io::Result<()> {
    loop {
        let (token, reply) = incoming.next().await?;
        if let Some(sender) = waiting.lock().as_mut().and_then(|waiting| waiting.remove(&token)) {
            // An error means that the request has timed out.
            _ = sender.send(reply);
        }
    }
}

/// Answers the requests on a tunnel that another member has opened, until it ends.
pub async fn serve(files: Files, tunnel: Tunnel) {
    let served = async {
        let (incoming, outgoing) = frames::split(tunnel)?;
        let (queue, queued) = mpsc::channel(MAX_SMALL);
        tokio::try_join!(outgoing.send_all(queued), take_requests(files, incoming, queue))
    };
    let ended = served.await;
    tracing::debug!("a tunnel for files ends: {ended:?}");
}

async fn take_requests(
    files: Files,
    mut incoming: Incoming,
    queue: mpsc::Sender<(Frame, tokio::sync::OwnedSemaphorePermit)>,
) -> io::Result<()> {
    let turns = Arc::new(Semaphore::new(MAX_SMALL));
    loop {
        let (token, request): (u64, Request) = incoming.next().await?;
        let weight = if request.is_bulk() { MAX_SMALL / MAX_BULK } else { 1 };
        let turn = Arc::clone(&turns).acquire_many_owned(weight as u32).await.map_err(io::Error::other)?;
        let (files, queue) = (files.clone(), queue.clone());
        tokio::spawn(async move {
            if let Ok(frame) = frames::encode(Kind::Response, token, &Reply(files.serve(request).await)) {
                _ = queue.send((frame, turn)).await;
            }
        });
    }
}
