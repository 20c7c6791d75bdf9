//! Fuzzes a connection to the peer port: the handshake (`hello`), and the packets after it.
//!
//! If the first byte is 0, the rest of the input is sent unchanged. Any other first byte selects whether the
//! handshake comes from a member or from a non-member, and the rest is a list of packets. Each packet
//! consists of its kind, its length in two bytes, and its payload. This fuzz target adds the packets'
//! checksums. How a consensus core handles its messages is fuzzed in [`cores`](super::cores).

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::codec::Writer;
use quorate_wire::{Kind, Packet, PeerRequest, PeerResponse, SnapshotChunk, encode_frame};
use socket2::SockRef;

use quorate_node::peers::any_group::{hello, peers};
use quorate_node::peers::receiver::serve;
use quorate_node::peers::registry::Peers;

static PORT: LazyLock<(Arc<Peers>, TcpListener)> =
    LazyLock::new(|| (peers(8), TcpListener::bind("127.0.0.1:0").expect("a port")));

pub fn run(data: &[u8]) {
    let Some((&greeting, rest)) = data.split_first() else { return };
    let sent = match greeting {
        0 => rest.to_vec(),
        _ => [hello(greeting % 2 == 1).to_frame().concat(), frames(rest)].concat(),
    };
    let (peers, listener) = &*PORT;
    let address = listener.local_addr().expect("bound");
    let mut socket = TcpStream::connect(address).expect("connected");
    let served = listener.accept().expect("a connection").0;
    // Close without lingering. Otherwise the sockets would stay in `TIME_WAIT`, and the system would
    // run out of ports.
    [&socket, &served].iter().for_each(|end| drop(SockRef::from(*end).set_linger(Some(Duration::ZERO))));
    // This cannot block: the socket buffers hold more than any input.
    socket.write_all(&sent).and_then(|()| socket.shutdown(Shutdown::Write)).expect("room for the input");
    let _ = serve(peers, served);
    let answered = io::copy(&mut socket.take(1 << 20), &mut io::sink()).unwrap_or(0);
    assert!(answered < 1 << 16, "{answered} bytes for {}", sent.len());
}

/// Encodes the packets of a fuzzer's input as frames with valid checksums, and returns the bytes to send.
fn frames(mut rest: &[u8]) -> Vec<u8> {
    use Kind::{FileTunnel, Hello, Message, Ping, Pong, Request, Response, SnapshotChunk, Tunnel};
    let kinds = [Hello, Message, SnapshotChunk, Request, Response, Ping, Pong, Tunnel, FileTunnel];
    let mut frames = Vec::new();
    while let Some((&[kind, high, low], more)) = rest.split_first_chunk() {
        let (payload, later) = more.split_at(usize::from(u16::from_be_bytes([high, low])).min(more.len()));
        rest = later;
        let mut out = Writer::new();
        payload.iter().for_each(|byte| out.u8(*byte));
        let frame = encode_frame(kinds[usize::from(kind) % kinds.len()], out).expect("it is small");
        frames.extend(frame.concat());
    }
    frames
}

pub fn seeds() -> Vec<Vec<u8>> {
    let urls = vec!["http://a:1".to_owned()];
    let image =
        |offset, last| Packet::SnapshotChunk(SnapshotChunk { stream: 0, offset, last, bytes: Bytes::new() });
    let packets = [
        Packet::request(1, &PeerRequest::Probe),
        Packet::request(2, &PeerRequest::InGroup { group: 0, ask: Box::new(PeerRequest::Members) }),
        Packet::request(3, &PeerRequest::ReplaceLost { old: 5, peer_urls: urls }),
        Packet::response(0, &PeerResponse::Refused { why: "no".into() }),
        Packet::Message { group: 0, body: Bytes::from_static(b"message") },
        Packet::Ping { token: 4 },
        image(0, false),
        image(0, true),
    ];
    let mut sent: Vec<u8> = Vec::new();
    let mut seeds = Vec::new();
    for packet in &packets {
        let frame = packet.encode().expect("it is small").concat();
        let payload = &frame[quorate_wire::frame::HEADER_BYTES..];
        // Frame kinds are numbered from 1 on the wire, but from 0 in the fuzzer's input.
        sent.extend([frame[2] - 1, 0, payload.len() as u8]);
        sent.extend(payload);
        seeds.extend([1, 2].map(|greeting| [&[greeting], &sent[..]].concat()));
    }
    seeds.push([&[0], &hello(true).to_frame().concat()[..]].concat());
    seeds
}
