//! The peer port: a listener, and a thread for each connection that another process has dialled.
//!
//! The process at the other end is one of these:
//!
//! * a member, possibly one whose addition has not been applied here yet;
//! * a removed member, which is told of its removal;
//! * a process that is about to join, and asks about the cluster.

use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_protocol::NodeId;
use quorate_protocol::codec::{Decode, Malformed, Reader};
use quorate_storage::{Image, ImageWriter};
use quorate_wire::{FrameDecoder, Hello, HelloError, Packet, PeerRequest, PeerResponse, SnapshotChunk};

use super::link::{Link, cork};
use super::registry::{Peers, UNREQUESTED, member_addresses};
use super::socket::{TIMEOUT, read_hello, read_some, write_all};
use super::stream::{Stream, split};
use super::tunnel::{Purpose, into_tunnel};
use crate::node::groups::{FIRST_GROUP, GroupHandle, GroupId};
use crate::node::threads;

const READ_BYTES: usize = 64 << 10;

/// A frame of this size takes much of the read buffer, so it need not be copied.
const MIN_SHARED_BYTES: usize = 1 << 20;

/// The largest frame from a process that is not a member.
const MAX_QUESTION_BYTES: usize = 64 << 10;

/// A peer that sends nothing for this long counts as gone. A live peer sends pings when it is idle.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Accepts connections until the member stops.
pub fn listen(peers: &Arc<Peers>, listener: &TcpListener) {
    for socket in listener.incoming() {
        if peers.is_stopping() {
            return;
        }
        let Ok(socket) = socket else {
            // `accept` failed, for example for lack of file descriptors. Pause, so as not to spin.
            std::thread::sleep(Duration::from_millis(100));
            continue;
        };
        let Some(slot) = peers.slots.take() else {
            peers.evict_stranger();
            continue;
        };
        let peers = Arc::clone(peers);
        let started = threads::spawn(move || {
            let _slot = slot;
            let from = socket.peer_addr().map_or("unknown".into(), |address| address.to_string());
            if let Err(error) = serve(&peers, socket)
                && !peers.is_stopping()
            {
                log_end(&peers, &from, &error);
            }
        });
        if let Err(error) = started {
            tracing::warn!("a connection on the peer port is closed: {error}");
        }
    }
}

/// Logs why an incoming connection has ended.
fn log_end(peers: &Peers, from: &str, error: &io::Error) {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        // If this member has replaced one that lost its disk, peers dial the old id many times a second,
        // until all their groups know the new id. So log this error only once.
        Some(&HelloError::WrongTarget { meant, .. }) => {
            if peers.mistaken_for.swap(meant, Ordering::Relaxed) != meant {
                let why = "that is normal if this member has replaced it; otherwise check --initial-cluster";
                tracing::info!(from, "peers expect member {meant:x} at this address: {why}");
            }
        }
        _ => tracing::warn!(from, "a connection on the peer port ends: {error}"),
    }
}

/// Serves a connection until it ends.
pub fn serve(peers: &Arc<Peers>, socket: TcpStream) -> io::Result<()> {
    let handshake = peers.track(peers.local.node, &socket);
    socket.set_nodelay(true)?;
    let mut socket = peers.tls.accept(socket, TIMEOUT)?;
    socket.check_revocation(&peers.watchlist)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.socket().set_write_timeout(Some(TIMEOUT))?;
    let from = shake_hands(peers, &mut socket)?;
    socket.watch(&peers.watchlist, from.map(|member| member.0))?;
    let Some(from) = from else {
        return serve_unknown_peer(peers, &mut socket);
    };
    let _tracked = peers.track(from, socket.socket());
    drop(handshake);
    // Check again whether the peer has been removed. A removal closes all sockets tracked under the peer's
    // id, but a removal between the handshake and the call of `track` would have missed this socket.
    if !peers.accepts(from) {
        return Err(removed(peers, from));
    }
    if let Some(link) = peers.link(from) {
        link.redial();
    }
    socket.set_read_timeout(Some(SILENCE_TIMEOUT))?;
    let mut connection = InboundConnection { peers, from, incoming: None, staged: None };
    let link = || peers.link(from);
    let end = for_each_packet(&mut socket, FrameDecoder::default(), link, |packet, socket| match packet {
        // The peer finds the connection closed, and reports that.
        Packet::Tunnel | Packet::FileTunnel | Packet::SessionTunnel | Packet::StreamTunnel
            if peers.barred.has(from) =>
        {
            Ok(ControlFlow::Break(None))
        }
        Packet::Tunnel => socket.write_all(&[1]).map(|()| ControlFlow::Break(Some(Purpose::Relay))),
        Packet::FileTunnel => socket.write_all(&[1]).map(|()| ControlFlow::Break(Some(Purpose::Rpc))),
        Packet::SessionTunnel => socket.write_all(&[1]).map(|()| ControlFlow::Break(Some(Purpose::Sessions))),
        Packet::StreamTunnel => socket.write_all(&[1]).map(|()| ControlFlow::Break(Some(Purpose::Streams))),
        packet => connection.take(packet, socket).map(ControlFlow::Continue),
    })?;
    match end {
        ControlFlow::Break(Some(purpose)) => peers.take_tunnel(purpose, into_tunnel(socket)?),
        ControlFlow::Break(None) | ControlFlow::Continue(()) => Ok(()),
    }
}

/// A guard that records, in a link's traffic, that this thread is handling bytes from the peer.
struct Handling(Arc<Link>);

impl Handling {
    fn begin(link: Arc<Link>, bytes: usize) -> Handling {
        link.traffic.begin_handling(bytes);
        Handling(link)
    }
}

impl Drop for Handling {
    fn drop(&mut self) {
        self.0.traffic.end_handling();
    }
}

/// Passes packets to `take` until the connection ends or `take` returns `Break`. `link` returns the link to
/// the sender, if there is one.
fn for_each_packet(
    socket: &mut Stream,
    mut decoder: FrameDecoder,
    link: impl Fn() -> Option<Arc<Link>>,
    mut take: impl FnMut(Packet, &mut Stream) -> io::Result<ControlFlow<Option<Purpose>>>,
) -> io::Result<ControlFlow<Option<Purpose>>> {
    let mut chunk = vec![0; READ_BYTES];
    let mut handling: Option<Handling> = None;
    loop {
        let mut corked = None;
        while let Some(mut frame) = decoder.next_frame().map_err(io::Error::other)? {
            // A quiet group retains its entries for long. As slices, they would keep all the traffic of busy
            // groups in memory.
            if frame.payload.len() < MIN_SHARED_BYTES {
                frame.payload = bytes::Bytes::copy_from_slice(&frame.payload);
            }
            let packet = Packet::decode(frame).map_err(io::Error::other)?;
            match packet {
                Packet::Message { .. } => _ = corked.get_or_insert_with(cork),
                // While `corked` is set, this thread's outgoing messages are queued. Send them before
                // handling a request: its handler may block on other members, which may be waiting for those
                // messages.
                _ => corked = None,
            }
            if let ControlFlow::Break(purpose) = take(packet, socket)? {
                return Ok(ControlFlow::Break(purpose));
            }
        }
        drop((corked, handling));
        match read_some(socket, &mut chunk)? {
            0 => return Ok(ControlFlow::Continue(())),
            n => {
                handling = link().map(|link| Handling::begin(link, n));
                decoder.feed(&chunk[..n]);
            }
        }
    }
}

/// Exchanges `Hello` packets, and returns the peer's id. Returns `None` if the peer is not a member; such a
/// process may only ask about the cluster.
fn shake_hands(peers: &Peers, socket: &mut Stream) -> io::Result<Option<NodeId>> {
    let local = &peers.local;
    let theirs = read_hello(socket)?;
    let accepted = theirs.is_stranger() || theirs.cluster != local.cluster || peers.accepts(theirs.from);
    if accepted && peers.tls.needs_member_host {
        check_member_host(peers, socket)?;
    }
    let hello = Hello { removed: !accepted, ..local.hello(theirs.from, theirs.levels.is_some()) };
    // Send this member's `Hello` even if the peer will be refused, so that the peer can report the reason
    // too.
    write_all(socket, &hello.to_frame())?;
    if let Some(issuer) = socket.issuing_member().map(NodeId).filter(|issuer| !peers.accepts(*issuer)) {
        return Err(removed(peers, issuer));
    }
    // This comes first, so that the disks which a removed member knows can neither stop this one nor spread.
    if !accepted {
        return Err(removed(peers, theirs.from));
    }
    match local.check(&theirs, None) {
        Ok(()) => Ok(Some(theirs.from)),
        Err(HelloError::Stranger) => Ok(None),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Fails unless the peer's certificate is valid for the host of some member. Its authority may also have
/// signed those of clients.
fn check_member_host(peers: &Peers, socket: &Stream) -> io::Result<()> {
    let members = peers.groups.first().map(|first| first.roster().members).unwrap_or_default();
    let mut addresses =
        members.iter().flat_map(member_addresses).chain(peers.linked().into_values().flatten());
    let is_member =
        addresses.any(|address| split(&address).1.is_some_and(|host| socket.is_certified_for(host)));
    let why = "its certificate names no member's host: if it is a member's, set --peer-cert-allowed-cn";
    is_member.then_some(()).ok_or_else(|| io::Error::other(why))
}

fn removed(peers: &Peers, member: NodeId) -> io::Error {
    io::Error::other(format!("member {} has been removed from the cluster", peers.name_of(member)))
}

/// Answers the requests of a process that is not a member, over the same connection.
fn serve_unknown_peer(peers: &Peers, socket: &mut Stream) -> io::Result<()> {
    for_each_packet(
        socket,
        FrameDecoder::new(MAX_QUESTION_BYTES),
        || None,
        |packet, socket| {
            let Packet::Request { token, body } = packet else {
                return Err(io::Error::other("a node that is not a member may only ask questions"));
            };
            let answer = match PeerRequest::decode(&mut Reader::new(body)) {
                Ok(ask) if ask.is_for_strangers() => answer(peers, ask),
                _ => PeerResponse::Unsupported,
            };
            write_all(socket, &Packet::response(token, &answer).encode().map_err(io::Error::other)?)
                .map(ControlFlow::Continue)
        },
    )
    .map(|_| ())
}

/// A snapshot being received.
struct Incoming {
    group: GroupId,
    writer: ImageWriter,
    offset: u64,
}

/// One peer's connection to this member.
struct InboundConnection<'a> {
    peers: &'a Arc<Peers>,
    from: NodeId,
    incoming: Option<Incoming>,
    /// A fully received snapshot, kept until the consensus message that refers to it arrives.
    staged: Option<Image>,
}

impl Drop for InboundConnection<'_> {
    fn drop(&mut self) {
        self.discard_staged();
    }
}

impl InboundConnection<'_> {
    /// Deletes a snapshot that no replica has accepted.
    fn discard_staged(&mut self) {
        if let Some(Err(error)) = self.staged.take().map(Image::discard) {
            tracing::warn!("a snapshot that is not needed stays: {error}");
        }
    }

    fn take(&mut self, packet: Packet, socket: &mut Stream) -> io::Result<()> {
        match packet {
            Packet::Message { group, .. }
                if self.peers.barred.is_barred_from(self.from, group)
                    || self.peers.local.disks.awaits_founders() =>
            {
                self.discard_staged();
                Ok(())
            }
            Packet::Message { group, body } => {
                // Drop the message if this member has no replica of the group, either not yet or no longer.
                let Some(group) = self.peers.groups.get(group) else { return Ok(()) };
                let Some(image) = self.staged.clone() else { return group.receive(self.from, body) };
                group.receive_snapshot(self.from, body, image, &mut || socket.write_all(&[1]))?;
                self.staged = None;
                Ok(())
            }
            Packet::SnapshotChunk(chunk) => self.take_chunk(&chunk),
            Packet::Request { token, body } => self.take_request(token, body),
            Packet::Response { token, body } => {
                let answer = Reader::whole::<PeerResponse>(body).map_err(io::Error::other)?;
                match answer {
                    PeerResponse::Members(roster) if token == UNREQUESTED => {
                        self.peers.take_roster(self.from, &roster)
                    }
                    answer => self.peers.take_answer(token, answer),
                }
                Ok(())
            }
            Packet::Ping { token } => {
                self.peers.answer_ping(self.from, token);
                Ok(())
            }
            Packet::Pong { token } => {
                self.peers.take_pong(self.from, token);
                Ok(())
            }
            Packet::Tunnel | Packet::FileTunnel | Packet::SessionTunnel | Packet::StreamTunnel => {
                Err(io::Error::other(Malformed("packet: a tunnel within a connection")))
            }
        }
    }

    fn take_request(&self, token: u64, body: bytes::Bytes) -> io::Result<()> {
        let ask = PeerRequest::decode(&mut Reader::new(body));
        if let Ok(PeerRequest::Written { span }) = ask {
            self.peers.local.spans.learn(span);
            return Ok(());
        }
        if let Ok(PeerRequest::Condition { condition }) = ask {
            let condition = Reader::whole(condition).map_err(io::Error::other)?;
            self.peers.detector.write().on_condition(self.from, condition);
            return Ok(());
        }
        if matches!(ask, Ok(PeerRequest::InGroup { .. })) && self.peers.barred.has(self.from) {
            return Ok(());
        }
        if let Ok(ask) = &ask
            && ask.is_long()
        {
            let (peers, from, ask) = (Arc::clone(self.peers), self.from, ask.clone());
            return threads::spawn(move || peers.send_answer(from, token, &answer(&peers, ask)));
        }
        let answer = ask.map_or(PeerResponse::Unsupported, |ask| answer(self.peers, ask));
        // A notification gets no answer.
        if token != UNREQUESTED {
            self.peers.send_answer(self.from, token, &answer);
        }
        Ok(())
    }

    fn group(&self, id: GroupId) -> io::Result<Arc<dyn GroupHandle>> {
        self.peers.groups.get(id).ok_or_else(|| io::Error::other(format!("there is no group {id} here")))
    }

    fn take_chunk(&mut self, chunk: &SnapshotChunk) -> io::Result<()> {
        let unknown = || io::Error::other(Malformed("snapshot: no such group"));
        let group = GroupId::try_from(chunk.stream).map_err(|_| unknown())?;
        if self.peers.detector().is_disk_full() {
            self.peers.refused_snapshots.lock().insert(group);
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has no room for a snapshot"));
        }
        self.peers.refused_snapshots.lock().remove(&group);
        let mut incoming = match self.incoming.take() {
            Some(incoming) => incoming,
            None => {
                self.discard_staged();
                let name = self.peers.groups.name_of(group);
                tracing::info!(from = self.peers.name_of(self.from), group = name, "receiving a snapshot");
                let writer = self.group(group)?.image_writer().map_err(io::Error::other)?;
                Incoming { group, writer, offset: 0 }
            }
        };
        if (chunk.offset, group) != (incoming.offset, incoming.group) {
            return Err(io::Error::other(Malformed("snapshot: a chunk is missing")));
        }
        incoming.writer.write(&chunk.bytes).map_err(io::Error::other)?;
        incoming.offset += chunk.bytes.len() as u64;
        match chunk.last {
            true => self.staged = Some(incoming.writer.finish().map_err(io::Error::other)?),
            false => self.incoming = Some(incoming),
        }
        Ok(())
    }
}

fn answer(peers: &Peers, ask: PeerRequest) -> PeerResponse {
    let (group, ask) = match ask {
        PeerRequest::InGroup { group, ask } => (group, *ask),
        ask => (FIRST_GROUP, ask),
    };
    peers.groups.get(group).map_or(PeerResponse::Unsupported, |group| group.answer(ask))
}

#[cfg(test)]
#[path = "receiver_tests.rs"]
mod tests;
