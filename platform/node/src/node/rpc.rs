//! Calls between members, for any [`Interface`], over [tunnels](crate::node::peers::tunnel) of their own.
//!
//! Each interface has a [prefix](Interface::PREFIX). For each prefix, a member has two tunnels to each other
//! member, opened on first use: one for bulk data, and one for small requests, which should not wait behind
//! bulk data. Neither shares a connection with consensus, whose heartbeats must not wait at all.
//!
//! A member closes a tunnel on which it receives a request of an unknown type. So a new type of request may
//! be sent only once the cluster has reached the [level](quorate_protocol::level) that introduced it.

mod frames;
mod server;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Decode, Encode, Reader};
use quorate_wire::{FrameDecoder, Kind};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::node::peers::registry::Peers;
use crate::node::peers::tunnel::Purpose;
use frames::{Frame, Incoming};
use server::Handlers;

/// The maximum number of requests in flight on a tunnel for bulk data. `MAX_SMALL` is the limit on a tunnel
/// for small requests.
const MAX_BULK: usize = 32;
const MAX_SMALL: usize = 1024;

/// How long a request may wait before it is sent. A request waits for a free slot among its tunnel's requests
/// in flight, and then for the tunnel to open.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// If a request is not answered within the request timeout plus this margin, its tunnel is closed.
const ANSWER_MARGIN: Duration = Duration::from_secs(5);

/// Describes the calls that members make to each other for one service.
pub trait Interface: 'static {
    /// The bytes that precede each request, and distinguish it from requests of other interfaces: a zero, and
    /// then a name. As an exception, the interfaces introduced with cluster level 5 have an empty prefix, and
    /// so share their tunnels. Their requests are told apart by the first byte, a tag that is never zero.
    const PREFIX: &'static [u8];

    type Request: Encode + Decode + Send + Sync + 'static;
    type Response: Encode + Decode + Send + 'static;
    type Error: Encode + Decode + Send + 'static;

    /// Returns true if the request or its answer is large, so that other requests should not wait behind it.
    fn is_bulk(_request: &Self::Request) -> bool {
        false
    }
}

/// The response or the error that the called member has returned.
pub type Answer<I> = Result<<I as Interface>::Response, <I as Interface>::Error>;

/// Why a call has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallError {
    NotSent,
    /// The request does not fit into a frame, and was not sent.
    TooLarge,
    /// No answer has arrived, but the other member may have carried out the request.
    NoAnswer,
}

/// The requests that wait for replies, by token (request id); `None` once the tunnel has ended.
type Waiting = Mutex<Option<HashMap<u64, oneshot::Sender<Bytes>>>>;

struct Connection {
    queue: mpsc::Sender<(Frame, ())>,
    waiting: Arc<Waiting>,
    task: AbortHandle,
}

/// A tunnel for calls to one member. Each `Interface::PREFIX` has one for bulk requests and one for small
/// ones.
struct Link {
    turns: Semaphore,
    connection: tokio::sync::Mutex<Option<Arc<Connection>>>,
}

#[derive(PartialEq, Eq, Hash)]
struct LinkKey {
    member: u64,
    prefix: &'static [u8],
    is_bulk: bool,
}

pub struct Rpc {
    peers: Arc<Peers>,
    links: Mutex<HashMap<LinkKey, Arc<Link>>>,
    next_token: AtomicU64,
    answer_timeout: Duration,
    handlers: Arc<Handlers>,
}

impl Rpc {
    pub fn new(peers: &Arc<Peers>, request_timeout: Duration) -> Self {
        Rpc {
            peers: Arc::clone(peers),
            links: Mutex::default(),
            next_token: 0.into(),
            answer_timeout: request_timeout + ANSWER_MARGIN,
            handlers: Arc::default(),
        }
    }

    /// Sends a request to another member, without retries. If a tunnel (a connection) to that member has to
    /// be opened, the tunnel's task runs in the caller's async runtime. Do not drop the future early: if the
    /// tunnel alone hangs, only this future's timeout closes it.
    ///
    /// # Errors
    /// Fails if no answer is received. The error says whether the request may have been carried out.
    pub async fn call<I: Interface>(
        &self,
        member: u64,
        request: &I::Request,
    ) -> Result<Answer<I>, CallError> {
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        let frame =
            frames::encode(Kind::Request, token, I::PREFIX, request).map_err(|_| CallError::TooLarge)?;
        let key = LinkKey { member, prefix: I::PREFIX, is_bulk: I::is_bulk(request) };
        let reply = self.exchange(key, token, frame).await?;
        Reader::whole(reply).map_err(|_| CallError::NoAnswer)
    }

    async fn exchange(&self, key: LinkKey, token: u64, frame: Frame) -> Result<Bytes, CallError> {
        let member = key.member;
        let turns = if key.is_bulk { MAX_BULK } else { MAX_SMALL };
        let new = || Arc::new(Link { turns: Semaphore::new(turns), connection: Default::default() });
        let link = Arc::clone(self.links.lock().entry(key).or_insert_with(new));
        let ready = async { (link.turns.acquire().await, self.connect(&link, member).await) };
        let (_turn, connection) = timeout(QUEUE_TIMEOUT, ready).await.map_err(|_| CallError::NotSent)?;
        let connection = connection.map_err(|_| CallError::NotSent)?;
        let (sender, reply) = oneshot::channel();
        connection.waiting.lock().as_mut().ok_or(CallError::NotSent)?.insert(token, sender);
        connection.queue.try_send((frame, ())).map_err(|_| CallError::NotSent)?;
        match timeout(self.answer_timeout, reply).await {
            Ok(Ok(reply)) => Ok(reply),
            _ => {
                connection.task.abort();
                *connection.waiting.lock() = None;
                Err(CallError::NoAnswer)
            }
        }
    }

    async fn connect(&self, link: &Link, member: u64) -> io::Result<Arc<Connection>> {
        let mut known = link.connection.lock().await;
        if let Some(connection) = known.as_ref().filter(|connection| connection.waiting.lock().is_some()) {
            return Ok(Arc::clone(connection));
        }
        let peers = Arc::clone(&self.peers);
        let (tunnel, failure) = peers.open_watched_tunnel(NodeId(member), Purpose::Rpc).await?;
        let (incoming, outgoing) = frames::split(tunnel, FrameDecoder::default())?;
        let ((queue, queued), waiting) =
            (mpsc::channel(MAX_SMALL), Arc::new(Mutex::new(Some(HashMap::new()))));
        let answered = Arc::clone(&waiting);
        let task = tokio::spawn(async move {
            let failed = async {
                failure.await;
                io::Result::<()>::Err(io::ErrorKind::ConnectionAborted.into())
            };
            let replies = take_replies(incoming, &answered);
            let ended = tokio::try_join!(outgoing.send_all(queued), replies, failed);
            tracing::debug!(to = member, "a tunnel for calls ends: {ended:?}");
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
