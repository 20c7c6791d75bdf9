//! The sender threads, one for each link to a peer. Each thread dials its peer, and writes the messages that
//! are queued on the link.

use std::collections::BTreeMap;
use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_protocol::NodeId;
use quorate_wire::HelloError;

use super::link::Link;
use super::registry::{PeerAddresses, Peers, roster_frame};
use super::socket::{TIMEOUT, read_hello, write_all};
use super::stream::{Seal, Stream, split};
use crate::node::groups::GroupId;

/// The shortest and the longest interval between two attempts to reach a peer.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The delay before redialling after the loss of a working connection.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(10);

impl Peers {
    /// Sets the peers that this group needs. Then opens and closes links, so that there is a link to each
    /// peer that any group needs. If groups have different addresses for a peer, the addresses of the group
    /// with the lowest id are used.
    ///
    /// `choose` gets the current links and returns the group's peers. Calls of `choose` never overlap, so the
    /// last call sees the latest state.
    pub fn follow(self: &Arc<Self>, group: GroupId, choose: impl FnOnce(PeerAddresses) -> PeerAddresses) {
        let mut by_group = self.wanted.lock();
        let (linked, before) = (self.linked(), by_group.remove(&group).unwrap_or_default());
        let mut chosen = choose(linked.clone());
        chosen.retain(|node, _| !self.lost.lock().contains(node));
        // Fast path: if this group changes no link, the other groups need not be examined. There may be
        // thousands of groups.
        let is_same = before.keys().all(|node| chosen.contains_key(node))
            && chosen
                .iter()
                .all(|(node, addresses)| *node == self.local.node || linked.get(node) == Some(addresses));
        by_group.extend((!chosen.is_empty()).then_some((group, chosen)));
        if !is_same {
            self.relink(&by_group);
        }
    }

    /// Closes the links to members that are declared lost, and refuses these members from now on, even if a
    /// group still counts them among its voters.
    pub fn fence(self: &Arc<Self>, members: impl Iterator<Item = NodeId>) {
        let mut by_group = self.wanted.lock();
        let new: Vec<NodeId> = members.filter(|node| self.lost.lock().insert(*node)).collect();
        if !new.is_empty() {
            by_group.values_mut().for_each(|wanted| wanted.retain(|node, _| !new.contains(node)));
            self.ban(new);
            self.relink(&by_group);
        }
    }

    /// Opens and closes links, so that there is one to each peer that any group wants.
    fn relink(self: &Arc<Self>, by_group: &BTreeMap<GroupId, PeerAddresses>) {
        let mut wanted = BTreeMap::new();
        for addresses in by_group.values().rev() {
            wanted.extend(addresses.iter());
        }
        let mut links = self.links.write();
        let unwanted: Vec<NodeId> = links.keys().filter(|node| !wanted.contains_key(node)).copied().collect();
        for node in &unwanted {
            if let Some(link) = links.remove(node) {
                link.close();
                self.detector.write().remove_peer(*node);
            }
        }
        let mut new = Vec::new();
        for (&node, addresses) in wanted.into_iter().filter(|(node, _)| **node != self.local.node) {
            match links.get(&node) {
                Some(link) => link.set_addresses(addresses),
                None => {
                    let link = Link::new(addresses.clone()).expect("descriptors are kept for links");
                    let link = Arc::new(link);
                    links.insert(node, Arc::clone(&link));
                    self.detector.write().add_peer(node);
                    new.push((node, link));
                }
            }
        }
        drop(links);
        for (to, socket) in self.sockets.lock().values() {
            if unwanted.contains(to) {
                let _ = socket.shutdown(std::net::Shutdown::Both);
            }
        }
        self.threads.lock().extend(new.into_iter().map(|(node, link)| spawn(self, node, link)));
    }
}

fn spawn(peers: &Arc<Peers>, to: NodeId, link: Arc<Link>) -> JoinHandle<()> {
    let peers = Arc::clone(peers);
    std::thread::Builder::new()
        .name(format!("to-{to}"))
        .spawn(move || keep_connected(&peers, to, &link))
        .expect("the system has room for a thread")
}

fn keep_connected(peers: &Peers, to: NodeId, link: &Arc<Link>) {
    let report_reset = || peers.groups.all().iter().for_each(|group| group.link_reset(to));
    let is_over = || peers.is_stopping() || link.is_closed();
    let mut last_error = String::new();
    let mut absent_since = Instant::now();
    while !is_over() {
        let mut pause = retry_interval(absent_since.elapsed());
        let addresses = link.dial_addresses();
        let dialled = dial(peers, to, &addresses);
        let error = match dialled.and_then(non_blocking) {
            Ok((socket, seal)) => {
                last_error.clear();
                tracing::info!(to = peers.name_of(to), "connected to a peer");
                link.connect(&socket, seal);
                peers.report_on(link, |detector| detector.on_connected(to));
                send_roster(peers, link);
                peers.announce(to, link);
                peers.groups.connected.notify_waiters();
                report_reset();
                let error = serve(peers, to, link, &socket).expect_err("a connection ends with a reason");
                link.disconnect();
                peers.report_on(link, |detector| detector.on_disconnected(to));
                report_reset();
                pause = RECONNECT_INTERVAL;
                absent_since = Instant::now();
                error
            }
            Err(error) => error,
        };
        let error = error.to_string();
        if !is_over() && error != last_error {
            tracing::warn!(to = peers.name_of(to), ?addresses, "no connection to a peer: {error}");
            last_error = error;
        }
        let paused = Instant::now();
        link.pause(pause);
        if paused.elapsed() < pause {
            // The peer has dialled this member, or has new addresses.
            absent_since = Instant::now();
        }
    }
}

/// Backs off in proportion to a peer's absence, so that an outage lasts at most 3 % longer. A peer that
/// restarts need not wait at all, since its own dialling ends the pause.
fn retry_interval(absence: Duration) -> Duration {
    (absence / 32).clamp(RETRY_INTERVAL, MAX_RETRY_INTERVAL)
}

fn non_blocking(stream: Stream) -> io::Result<(Arc<TcpStream>, Seal)> {
    let (socket, seal) = stream.into_parts();
    socket.set_nonblocking(true)?;
    Ok((socket, seal))
}

/// Sends the list of members to a peer. The peer may have been away for so long that it knows none of the
/// current members.
fn send_roster(peers: &Peers, link: &Arc<Link>) {
    let roster = peers.groups.first().map(|group| group.roster());
    if let Some(frame) = roster.and_then(roster_frame) {
        link.send(frame);
    }
}

/// Connects to the first of these addresses at which the member `to` answers.
pub fn dial(peers: &Peers, to: NodeId, addresses: &[String]) -> io::Result<Stream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the peer's address names no host");
    for address in addresses {
        let (address, host) = split(address);
        let resolved = match address.to_socket_addrs() {
            Ok(resolved) => resolved,
            Err(error) => {
                last = error;
                continue;
            }
        };
        for address in resolved {
            let connected = TcpStream::connect_timeout(&address, TIMEOUT);
            match connected.and_then(|socket| shake_hands(peers, to, socket, host)) {
                Ok(socket) => return Ok(socket),
                Err(error) => last = error,
            }
        }
    }
    Err(last)
}

/// Exchanges hellos (the handshake frames) on a socket that this member has dialled. For `host`, see
/// [`PeerTls::connect`](super::stream::PeerTls::connect).
fn shake_hands(peers: &Peers, to: NodeId, socket: TcpStream, host: Option<&str>) -> io::Result<Stream> {
    socket.set_nodelay(true)?;
    let tracked = peers.track(to, &socket);
    let mut socket = peers.tls.connect(socket, host, TIMEOUT)?;
    socket.check_revocation(&peers.watchlist)?;
    socket.socket().set_write_timeout(Some(TIMEOUT))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    write_all(&mut socket, &peers.local.hello(to, false).to_frame())?;
    let checked = peers.local.check(&read_hello(&mut socket)?, Some(to));
    if let (Err(HelloError::Removed { .. }), Some(group)) = (&checked, peers.groups.first()) {
        group.removed_by_peers();
    }
    checked.map_err(io::Error::other)?;
    socket.watch(&peers.watchlist, Some(to.0))?;
    drop(tracked);
    Ok(socket)
}

/// Writes the queued messages as the socket accepts them, and pings the peer, until the connection ends.
fn serve(
    peers: &Peers,
    to: NodeId,
    link: &Arc<Link>,
    socket: &TcpStream,
) -> io::Result<std::convert::Infallible> {
    let _tracked = peers.track(to, socket);
    loop {
        let time_left = link.pings.lock().time_left(Instant::now());
        link.write_backlog(socket, time_left)?;
        if peers.is_stopping() || link.is_closed() {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the link is closed"));
        }
        if link.pings.lock().on_timer(Instant::now()) {
            link.send(peers.ping().map_err(io::Error::other)?);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use super::*;
    use crate::node::peers::any_group::peers;

    #[test]
    fn dialling_backs_off_while_a_peer_is_away() {
        let interval_ms = |seconds| retry_interval(Duration::from_secs(seconds)).as_millis();
        assert_eq!([0, 3, 16, 3_600].map(interval_ms), [100, 100, 500, 2_000]);
    }

    #[test]
    fn links_follow_what_was_known_last() {
        let peers = peers(8);
        let (begun, has_begun) = mpsc::channel();
        let is_member = AtomicBool::new(true);
        let choose = || {
            let member = is_member.load(Ordering::SeqCst).then(|| (NodeId(2), Vec::new()));
            member.into_iter().collect::<PeerAddresses>()
        };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                peers.follow(1, |_| {
                    let chosen = choose();
                    begun.send(()).expect("awaited");
                    std::thread::sleep(Duration::from_millis(50));
                    chosen
                });
            });
            has_begun.recv().expect("chosen");
            is_member.store(false, Ordering::SeqCst);
            peers.follow(1, |_| choose());
        });
        assert!(peers.linked().is_empty(), "the member has left");
        peers.stop();
    }

    #[test]
    fn a_member_is_linked_while_any_group_wants_it() {
        let peers = peers(8);
        let with =
            |nodes: &[u64]| nodes.iter().map(|&node| (NodeId(node), Vec::new())).collect::<PeerAddresses>();
        peers.follow(1, |_| with(&[1, 2]));
        peers.follow(7, |_| with(&[2, 3]));
        assert_eq!(peers.linked(), with(&[2, 3]), "none to itself");
        peers.follow(1, |_| with(&[1]));
        assert_eq!(peers.linked(), with(&[2, 3]));
        peers.follow(7, |_| with(&[]));
        assert!(peers.linked().is_empty());
        peers.stop();
    }
}
