//! Carries a link's messages over a tunnel, until that breaks or the other member falls silent.

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_kv::levels;
use quorate_node::NodeContext;
use quorate_node::next_period;
use quorate_node::peers::tunnel::Tunnel;
use quorate_node::ports::socket::Socket;
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Decode, Malformed, Reader};
use quorate_wire::{FrameDecoder, Kind, encode_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

use super::flow::ReceiveWindow;
use super::multiplex::Assembly;
use super::{Link, Message};
use crate::threads::yield_to_ready;

/// A link serves many clients, so in one turn it reads as much as one of those may write.
const READ_BYTES: usize = 256 << 10;

/// Bounds the bytes that are queued in the kernel ahead of a small message.
const MAX_UNSENT_BYTES: u32 = 128 << 10;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const CHECKS_PER_HEARTBEAT: u32 = 2;

/// A link is unused once it has carried only heartbeats for this many checks. Each pair of members has two
/// links, so frequent heartbeats on these would be a large part of an idle cluster's packets.
const UNUSED_CHECKS: u32 = 50;
const UNUSED_CHECKS_PER_HEARTBEAT: u32 = 20;

/// A link ends after this many checks without input, if the member's main connection to the peer is silent
/// too.
const SILENT_CHECKS: u32 = 4;

/// A link ends after this many checks without input, even if the peer's main connection is alive. The limit
/// is high because the peer's cache threads may just lack CPU time.
const MAX_SILENT_CHECKS: u32 = 50;

type Receive<'a> = &'a mut (dyn FnMut(Message) -> Result<(), Malformed> + Send);

pub async fn run(
    node: &NodeContext,
    link: &Link,
    tunnel: Tunnel,
    receive: Receive<'_>,
) -> io::Result<Infallible> {
    let socket = Socket::from_tunnel(tunnel)?;
    socket.limit_unsent(MAX_UNSENT_BYTES);
    let (input, output) = tokio::io::split(socket);
    let silent_checks = AtomicU32::new(0);
    tokio::select! {
        biased;
        ended = read(node, link, input, &silent_checks, receive) => ended,
        ended = write(output, link) => ended,
        ended = watch(node, link, &silent_checks) => ended,
    }
}

async fn read(
    node: &NodeContext,
    link: &Link,
    mut input: ReadHalf<Socket>,
    silent_checks: &AtomicU32,
    receive: Receive<'_>,
) -> io::Result<Infallible> {
    let mut decoder = FrameDecoder::default();
    let mut assembly = Assembly::default();
    let mut window = ReceiveWindow::default();
    loop {
        decoder.buffer().reserve(READ_BYTES);
        if input.read_buf(decoder.buffer()).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        silent_checks.store(0, Ordering::Relaxed);
        while let Some(frame) = decoder.next_frame().map_err(io::Error::other)? {
            if let Some(bytes) = window.on_frame(frame.payload.len(), node.level.get()) {
                link.send(Message::Acknowledge { bytes });
            }
            // Without a copy, a small reply to a slow client would keep the whole buffer alive.
            let mut messages = Reader::copying(frame.payload);
            while messages.remaining() > 0 {
                match Message::decode(&mut messages)
                    .and_then(|it| assembly.add(it))
                    .map_err(io::Error::other)?
                {
                    Some(Message::Heartbeat { member }) => link.peer.store(member, Ordering::Relaxed),
                    Some(Message::Acknowledge { bytes }) => link.on_acknowledged(bytes),
                    Some(message) => {
                        link.mark_used();
                        receive(message).map_err(io::Error::other)?;
                    }
                    None => {}
                }
            }
        }
        yield_to_ready().await;
    }
}

async fn write(mut output: WriteHalf<Socket>, link: &Link) -> io::Result<Infallible> {
    loop {
        let payload = link.outbox.lock().next_frame();
        if payload.is_empty() {
            link.filled.notified().await;
            continue;
        }
        let segments = encode_frame(Kind::Message, payload).map_err(io::Error::other)?;
        let mut slices: Vec<_> = segments.iter().map(|segment| IoSlice::new(segment)).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match output.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => IoSlice::advance_slices(&mut rest, count),
            }
        }
        yield_to_ready().await;
    }
}

/// Sends heartbeats, and fails once the peer has been silent for too long. It counts checks rather than time,
/// so that a pause of this member is not held against the peer.
async fn watch(node: &NodeContext, link: &Link, silent_checks: &AtomicU32) -> io::Result<Infallible> {
    let mut since_heartbeat = 0;
    loop {
        if since_heartbeat == 0 {
            link.send(Message::Heartbeat { member: node.identity.member });
        }
        next_period(CHECK_INTERVAL).await;
        // Earlier releases end a link after a short silence, whether or not it is used.
        let is_unused = link.unused_checks.fetch_add(1, Ordering::Relaxed) >= UNUSED_CHECKS
            && node.level.get() >= levels::CACHE_FLOW_CONTROL;
        let period = if is_unused { UNUSED_CHECKS_PER_HEARTBEAT } else { CHECKS_PER_HEARTBEAT };
        since_heartbeat = (since_heartbeat + 1) % period;
        let checks = silent_checks.fetch_add(1, Ordering::Relaxed) + 1;
        let peer = NodeId(link.peer.load(Ordering::Relaxed));
        // An unused link is usually silent, so a mere suspicion must not end it.
        let answers =
            || if is_unused { node.peers.is_connected(peer) } else { node.peers.is_reachable(peer) };
        if checks >= MAX_SILENT_CHECKS + period - CHECKS_PER_HEARTBEAT
            || checks >= SILENT_CHECKS && !answers()
        {
            return Err(io::ErrorKind::TimedOut.into());
        }
    }
}
