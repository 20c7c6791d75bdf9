//! The links to all peers, and the requests (*questions*) and snapshots in flight on those links.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_budget::RateLimit;
use quorate_config::Url;
use quorate_detector::{Detector, Timing};
use quorate_kv::Member;
use quorate_protocol::codec::Encode;
use quorate_protocol::{Levels, NodeId};
use quorate_storage::ImageReader;
use quorate_tls::watchlist::Watchlist;
use quorate_wire::{
    Disks, FrameError, Hello, HelloError, Packet, PeerRequest, PeerResponse, Roster, Spans, encode_message,
};
use tokio::sync::oneshot;

use super::barred::Barred;
use super::link::Link;
use super::names::MemberNames;
use super::stream::PeerTls;
use super::tunnel::{Purpose, TakeTunnel, Tunnel};
use crate::node::descriptors::Slots;
use crate::node::groups::{FIRST_GROUP, GroupId, Groups};
use crate::node::known_disks::KnownDisks;
use crate::node::known_spans::KnownSpans;
use crate::node::level::Level;
use crate::node::stop_signal::StopSignal;

/// The token (request id) of a packet that is not part of a request-response pair: a notification, or a
/// roster that the peer has not asked for.
pub const UNREQUESTED: u64 = 0;

/// The identity that this member announces in a handshake.
#[derive(Clone, Debug)]
pub struct Local {
    /// The consensus protocol's name.
    pub protocol: &'static str,
    pub cluster: u64,
    pub node: NodeId,
    /// A number that increases with every start of this member.
    pub incarnation: u64,
    pub level: Arc<Level>,
    pub disks: Arc<KnownDisks>,
    pub spans: Arc<KnownSpans>,
    pub stop_signal: Arc<StopSignal>,
}

impl Local {
    /// Returns this member's hello. `has_levels` is true if the receiver is known to read the levels in it.
    pub(super) fn hello(&self, to: NodeId, has_levels: bool) -> Hello {
        let has_levels = has_levels || !self.disks.is_inherited() || self.level.get() > Levels::UNSAID.max;
        Hello {
            levels: has_levels.then_some(Levels::OWN),
            protocol: self.protocol.to_owned(),
            cluster: self.cluster,
            from: self.node,
            to,
            incarnation: self.incarnation,
            removed: false,
            disks: if has_levels { self.disks.for_hello(to) } else { Disks::default() },
            spans: if has_levels { self.spans.for_hello(to) } else { Spans::default() },
        }
    }

    /// Checks a peer's hello. `dialled` is the member that was dialled, if this end has dialled. Stops this
    /// member if the peer knows it with another disk, or with a later state of this one.
    pub(super) fn check(&self, theirs: &Hello, dialled: Option<NodeId>) -> Result<(), HelloError> {
        let Local { protocol, cluster, node, .. } = *self;
        theirs.check(&quorate_wire::Local { protocol, cluster, node, dialled })?;
        let admitted = self.disks.admit(theirs, self.level.get()).and_then(|()| self.spans.admit(theirs));
        admitted.inspect_err(|error| {
            if let HelloError::OwnDisk { .. } | HelloError::OwnRollback { .. } = error {
                self.stop_signal.fail(error.to_string());
            }
        })
    }
}

/// The addresses at which peers are dialled, as `host:port`.
pub type PeerAddresses = BTreeMap<NodeId, Vec<String>>;

/// One frame, as buffers for a vectored write.
pub type Frame = Vec<Bytes>;

/// A consensus core's message, ready to be sent.
#[derive(Debug)]
pub struct GroupMessage {
    frame: Frame,
    /// Whether the message refers to a snapshot, which must be sent first (see `Peers::stage_image`).
    carries_snapshot: bool,
}

impl GroupMessage {
    /// Encodes a group's message as a frame.
    ///
    /// # Errors
    /// Fails if the message exceeds the maximum size of a frame.
    pub fn encode(group: GroupId, message: &impl Encode, carries_snapshot: bool) -> Result<Self, FrameError> {
        Ok(GroupMessage { frame: encode_message(group, message)?, carries_snapshot })
    }
}

/// The snapshots that are waiting to be sent (*staged*) or are being sent, by group and receiver.
#[derive(Default)]
pub(super) struct Images {
    /// Snapshots that are kept open until the core sends the message that refers to them.
    pub staged: BTreeMap<(GroupId, NodeId), ImageReader>,
    pub sending: BTreeMap<(GroupId, NodeId), usize>,
    /// How much of each snapshot in transit has been sent.
    pub sent_permille: BTreeMap<(GroupId, u64), u32>,
}

impl std::fmt::Debug for Images {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Images").field("sending", &self.sending).finish_non_exhaustive()
    }
}

pub struct Peers {
    pub(crate) local: Local,
    pub(super) tls: PeerTls,
    /// The connections of peers and of clients on which a certificate was presented.
    pub watchlist: Watchlist,
    pub(super) groups: Arc<Groups>,
    names: MemberNames,
    pub(crate) detector: RwLock<Detector>,
    /// A copy of [`Detector::hears_nobody`], so that sending a message need not lock the detector.
    pub(crate) hears_nobody: AtomicBool,
    /// Signals each time that this member drops out.
    pub(crate) dropouts: tokio::sync::watch::Sender<()>,
    /// The groups whose last snapshot was refused because the disk was full.
    pub(super) refused_snapshots: Mutex<BTreeSet<GroupId>>,
    pub(super) links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    /// For each group, the addresses of the peers to which it needs links.
    pub(super) wanted: Mutex<BTreeMap<GroupId, PeerAddresses>>,
    /// Former members; their connections are refused.
    removed: Mutex<BTreeSet<NodeId>>,
    /// The former members that are declared lost. No group gets a link to them.
    pub(super) lost: Mutex<BTreeSet<NodeId>>,
    pub(super) barred: Barred,
    /// If a peer dials this member's address but expects another member there, this holds the id that the
    /// peer expected; otherwise 0. It is kept so that the mismatch is logged only once.
    pub(super) mistaken_for: AtomicU64,
    pub(super) threads: Mutex<Vec<JoinHandle<()>>>,
    /// This member's requests to peers that are not answered yet, by token (request id).
    questions: Mutex<HashMap<u64, oneshot::Sender<PeerResponse>>>,
    next_token: AtomicU64,
    pub(super) images: Mutex<Images>,
    /// The rate limit for all snapshots together.
    pub(super) rate_limit: RateLimit,
    stopping: AtomicBool,
    /// All open sockets, each with the id of the peer at its other end. A socket is shut down when the member
    /// stops or that peer is removed. Until the other end has identified itself as a member, this member's
    /// own id stands in for the peer's.
    pub(super) sockets: Mutex<HashMap<u64, (NodeId, TcpStream)>>,
    /// The limit on incoming connections.
    pub(super) slots: Arc<Slots>,
    /// The handlers of incoming tunnels, indexed by `Purpose`.
    tunnels: RwLock<[Option<TakeTunnel>; 4]>,
    /// The instant from which the timestamps in pings are counted.
    started: Instant,
}

impl Peers {
    /// Creates the registry of peer connections. `snapshot_rate_bytes` limits the bytes of snapshots sent per
    /// second; 0 means no limit.
    pub fn new(
        local: Local,
        groups: Arc<Groups>,
        names: MemberNames,
        tls: PeerTls,
        snapshot_rate_bytes: u64,
        slots: Arc<Slots>,
    ) -> Self {
        Peers {
            next_token: AtomicU64::new(local.incarnation << 20),
            detector: RwLock::new(Detector::new(local.node, Timing::new(0))),
            hears_nobody: AtomicBool::new(false),
            dropouts: tokio::sync::watch::Sender::new(()),
            refused_snapshots: Mutex::default(),
            local,
            tls,
            watchlist: Watchlist::default(),
            groups,
            names,
            links: RwLock::default(),
            wanted: Mutex::default(),
            removed: Mutex::default(),
            lost: Mutex::default(),
            barred: Barred::default(),
            mistaken_for: AtomicU64::new(0),
            threads: Mutex::default(),
            questions: Mutex::default(),
            images: Mutex::default(),
            rate_limit: RateLimit::new(snapshot_rate_bytes),
            stopping: AtomicBool::new(false),
            sockets: Mutex::default(),
            slots,
            tunnels: RwLock::default(),
            started: Instant::now(),
        }
    }

    /// Returns a member's name for log messages, or its id in hexadecimal if no name is known.
    pub fn name_of(&self, member: NodeId) -> String {
        let known = self.groups.first().map(|first| first.roster().members).unwrap_or_default();
        self.names.of(member.0, &known)
    }

    /// Returns the consensus protocol's name.
    pub fn protocol(&self) -> &'static str {
        self.local.protocol
    }

    /// Refuses connections from these members from now on.
    pub fn ban(&self, removed: impl IntoIterator<Item = NodeId>) {
        for member in removed {
            self.removed.lock().insert(member);
            self.local.disks.on_removal(member);
        }
    }

    /// Returns the peers to which this member has links, with their addresses.
    pub fn linked(&self) -> PeerAddresses {
        self.links.read().iter().map(|(node, link)| (*node, link.addresses())).collect()
    }

    /// Returns true if a connection from this peer is accepted: there is a link to it, or it is not known to
    /// have been removed.
    pub fn accepts(&self, from: NodeId) -> bool {
        self.links.read().contains_key(&from) || !self.removed.lock().contains(&from)
    }

    pub fn broadcast_roster(&self, roster: Roster) {
        if let Some(frame) = roster_frame(roster) {
            self.links.read().values().for_each(|link| link.send(frame.clone()));
        }
    }

    /// Learns from a peer's roster: members that are not known here yet, and the peer's own addresses.
    pub(super) fn take_roster(&self, from: NodeId, roster: &Roster) {
        if let Some(group) = self.groups.first() {
            group.merge_roster(roster);
        }
        if let Some((link, addresses)) = self.link(from).zip(roster_addresses(roster).remove(&from)) {
            link.set_announced(addresses);
        }
    }

    /// Returns the links to all peers.
    pub fn links(&self) -> Vec<(NodeId, Arc<Link>)> {
        self.links.read().iter().map(|(node, link)| (*node, Arc::clone(link))).collect()
    }

    pub(super) fn link(&self, to: NodeId) -> Option<Arc<Link>> {
        self.links.read().get(&to).cloned()
    }

    /// Sends a consensus message. It is dropped if the peer is not connected or barred, or its backlog is
    /// full.
    pub fn send_message(self: &Arc<Self>, group: GroupId, to: NodeId, message: GroupMessage) {
        match message.carries_snapshot {
            _ if self.barred.is_barred_from(to, group) => self.drop_staged_image(group, to),
            true => self.send_image(group, to, message.frame),
            false => self.send(to, message.frame),
        }
    }

    fn send(&self, to: NodeId, frame: Frame) {
        if let Some(link) = self.links.read().get(&to) {
            link.send(frame);
        }
    }

    /// Stages a snapshot for a peer: keeps it until the core sends the message that refers to it. The
    /// snapshot is sent then.
    pub fn stage_image(&self, group: GroupId, to: NodeId, image: ImageReader) {
        self.images.lock().staged.insert((group, to), image);
    }

    /// Drops a snapshot that will not be sent. An open snapshot keeps the state file from reusing any space
    /// that has been freed since the snapshot was taken.
    pub fn drop_staged_image(&self, group: GroupId, to: NodeId) {
        let dropped = self.images.lock().staged.remove(&(group, to));
        drop(dropped);
    }

    /// Drops all snapshots of a group that are waiting to be sent.
    pub fn drop_staged_images(&self, group: GroupId) {
        let dropped: Vec<_> = self.images.lock().staged.extract_if(.., |(of, _), _| *of == group).collect();
        drop(dropped);
    }

    /// Returns true while a snapshot of this group is being sent to this peer.
    pub fn is_sending_image(&self, group: GroupId, to: NodeId) -> bool {
        self.images.lock().sending.contains_key(&(group, to))
    }

    /// Returns the number of peers that are connected.
    pub fn connected(&self) -> usize {
        self.links().iter().filter(|(peer, _)| self.is_connected(*peer)).count()
    }

    /// Returns when this peer connected, or `None` if it is not connected.
    pub fn connected_since(&self, to: NodeId) -> Option<Instant> {
        self.link(to)?.connected().filter(|_| self.is_connected(to))
    }

    pub fn link_count(&self) -> usize {
        self.links.read().len()
    }

    /// Sends a request to the same group on another member. Returns `None` if the connection is lost or the
    /// answer takes longer than `timeout`.
    pub async fn ask(
        &self,
        group: GroupId,
        to: NodeId,
        ask: &PeerRequest,
        timeout: Duration,
    ) -> Option<PeerResponse> {
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        self.questions.lock().insert(token, sender);
        self.send_question(group, to, token, ask);
        let answer = tokio::time::timeout(timeout, receiver).await;
        self.questions.lock().remove(&token);
        answer.ok()?.ok()
    }

    /// Sends a request as a notification: the peer does not answer it.
    pub fn notify(&self, group: GroupId, to: NodeId, ask: &PeerRequest) {
        self.send_question(group, to, UNREQUESTED, ask);
    }

    fn send_question(&self, group: GroupId, to: NodeId, token: u64, ask: &PeerRequest) {
        let packet = match group {
            FIRST_GROUP => Packet::request(token, ask),
            group => Packet::request(token, &PeerRequest::InGroup { group, ask: Box::new(ask.clone()) }),
        };
        if let Ok(frame) = packet.encode() {
            self.send(to, frame);
        }
    }

    pub(super) fn take_answer(&self, token: u64, answer: PeerResponse) {
        if let Some(sender) = self.questions.lock().remove(&token) {
            let _ = sender.send(answer);
        }
    }

    pub(super) fn send_answer(&self, to: NodeId, token: u64, answer: &PeerResponse) {
        if let Ok(frame) = Packet::response(token, answer).encode() {
            self.send(to, frame);
        }
    }

    pub(super) fn ping(&self) -> Result<Frame, FrameError> {
        Packet::Ping { token: self.started.elapsed().as_nanos() as u64 }.encode()
    }

    pub(super) fn answer_ping(&self, from: NodeId, token: u64) {
        let _corked = super::link::cork();
        if let Ok(frame) = (Packet::Pong { token }).encode() {
            self.send(from, frame);
        }
        let is_due = self.link(from).is_some_and(|link| link.pings.lock().on_answer(Instant::now()));
        if is_due && let Ok(frame) = self.ping() {
            self.send(from, frame);
        }
    }

    /// Records the answer to a ping. `token` is the timestamp that [`ping`](Self::ping) has sent.
    pub(super) fn take_pong(&self, from: NodeId, token: u64) {
        let taken = self.started.elapsed().saturating_sub(Duration::from_nanos(token));
        self.detector.write().on_pong(from);
        if let Some(link) = self.links.read().get(&from) {
            link.traffic.round_trip.observe(taken.as_secs_f64());
        }
    }

    /// Counts sent bytes that do not go through the peer's link (its connection for consensus messages).
    pub(super) fn count_sent(&self, to: NodeId, bytes: u64) {
        if let Some(link) = self.links.read().get(&to) {
            link.traffic.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Sets the handler for tunnels of this purpose that peers open. Pass `None` to remove the handler when
    /// the member stops.
    pub fn set_tunnels(&self, purpose: Purpose, take: Option<TakeTunnel>) {
        self.tunnels.write()[purpose as usize] = take;
    }

    /// Passes an incoming tunnel to the handler for its purpose.
    ///
    /// # Errors
    /// Fails if this member has no handler for that purpose.
    pub(super) fn take_tunnel(&self, purpose: Purpose, tunnel: Tunnel) -> io::Result<()> {
        match &self.tunnels.read()[purpose as usize] {
            Some(take) => {
                take(tunnel);
                Ok(())
            }
            None => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Closes every connection, and waits for the links' threads.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        let tunnels = std::mem::take(&mut *self.tunnels.write());
        drop(tunnels);
        for (_, socket) in self.sockets.lock().values() {
            let _ = socket.shutdown(std::net::Shutdown::Both);
        }
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            let _ = thread.join();
        }
        self.local.spans.save();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    /// Closes the oldest connection whose other end has not identified itself as a member. This keeps idle
    /// connections of other processes from locking members out. Returns false if there is no such connection.
    pub(super) fn evict_stranger(&self) -> bool {
        let sockets = self.sockets.lock();
        let strangers = sockets.iter().filter(|(_, (with, _))| *with == self.local.node);
        let oldest = strangers.min_by_key(|(token, _)| **token);
        oldest.is_some_and(|(_, (_, socket))| socket.shutdown(std::net::Shutdown::Both).is_ok())
    }

    /// Registers a socket, so that it is shut down when the member stops or the peer is removed. The
    /// registration ends when the returned guard is dropped.
    pub(super) fn track(&self, with: NodeId, socket: &TcpStream) -> Tracked<'_> {
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        if let Ok(copy) = socket.try_clone() {
            self.sockets.lock().insert(token, (with, copy));
        }
        if self.is_stopping() {
            let _ = socket.shutdown(std::net::Shutdown::Both);
        }
        Tracked { peers: self, token }
    }
}

/// Returns the frame that sends the list of members to a peer that has not asked for it.
pub(super) fn roster_frame(roster: Roster) -> Option<Frame> {
    Packet::response(UNREQUESTED, &PeerResponse::Members(roster)).encode().ok()
}

pub(crate) fn member_addresses(member: &Member) -> Vec<String> {
    let urls = member.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok());
    urls.map(|url| url.peer_address()).collect()
}

pub fn roster_addresses(roster: &Roster) -> PeerAddresses {
    roster.members.iter().map(|member| (NodeId(member.id), member_addresses(member))).collect()
}

/// A guard that keeps a socket registered, so that [`Peers::stop`] can shut it down.
pub(super) struct Tracked<'a> {
    peers: &'a Peers,
    token: u64,
}

impl Drop for Tracked<'_> {
    fn drop(&mut self) {
        self.peers.sockets.lock().remove(&self.token);
    }
}
