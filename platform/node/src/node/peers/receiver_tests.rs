//! Tests of the peer port with arbitrary input.

use std::io::Read;
use std::time::Instant;

use bytes::Bytes;
use quorate_protocol::Random;
use quorate_protocol::codec::{Encode, Writer};
use quorate_storage::{Options, Store};
use quorate_wire::{Kind, encode_frame};

use super::*;
use crate::node::peers::any_group::{hello, peers};
use crate::node::peers::stream::PeerTls;

fn payload(content: &impl Encode) -> Vec<u8> {
    let mut out = Writer::new();
    content.encode(&mut out);
    out.into_bytes().to_vec()
}

/// Makes up to three random edits: changes a byte, inserts a byte, or truncates the input.
fn mutate(bytes: &mut Vec<u8>, random: &mut Random) {
    for _ in 0..random.below(4) {
        let at = random.below(bytes.len() as u64 + 1) as usize;
        match random.below(4) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, random.next_u64() as u8),
            _ if at == bytes.len() => {}
            2 => bytes[at] = [0, 1, 0x7f, 0x80, 0xff][random.below(5) as usize],
            _ => bytes[at] ^= 1 << random.below(8),
        }
    }
}

/// Returns the kind and the payload of a random packet that is valid or nearly valid.
fn packet(random: &mut Random) -> (Kind, Vec<u8>) {
    let number = random.below(3);
    let mut token = number.to_le_bytes().to_vec();
    let strings = vec!["http://a:1".to_owned(); number as usize];
    let (kind, body) = match random.below(7) {
        0 => (Kind::Request, payload(&PeerRequest::ReplaceLost { old: number, peer_urls: strings })),
        1 => (
            Kind::Request,
            payload(&PeerRequest::InGroup { group: number as u32, ask: Box::new(PeerRequest::Members) }),
        ),
        2 => (Kind::Response, payload(&PeerResponse::Refused { why: "no".into() })),
        3 => (Kind::SnapshotChunk, [&0u64.to_le_bytes()[..], &[random.below(2) as u8], b"image"].concat()),
        4 => (Kind::Message, vec![1; random.below(100) as usize]),
        5 => (Kind::Ping, Vec::new()),
        _ => (Kind::Hello, payload(&PeerRequest::Probe)),
    };
    token.extend(body);
    (kind, token)
}

/// Generates the input of one connection: a handshake and up to seven random packets, possibly corrupted.
fn stream(random: &mut Random) -> Vec<u8> {
    let mut sent = Vec::new();
    let mut add = |frame: Vec<Bytes>| frame.iter().for_each(|segment| sent.extend_from_slice(segment));
    let framed = |kind, bytes: Vec<u8>| {
        let mut out = Writer::new();
        bytes.iter().for_each(|byte| out.u8(*byte));
        encode_frame(kind, out).expect("it is small")
    };
    let mut greeting = Writer::new();
    hello(random.below(2) == 1).encode(&mut greeting);
    let mut greeting = greeting.into_bytes().to_vec();
    if random.percent(20) {
        mutate(&mut greeting, random);
    }
    add(framed(Kind::Hello, greeting));
    for _ in 0..random.below(8) {
        let (kind, mut bytes) = packet(random);
        if random.percent(50) {
            mutate(&mut bytes, random);
        }
        add(framed(kind, bytes));
    }
    // Mutate the framing, too.
    if random.percent(20) {
        mutate(&mut sent, random);
    }
    sent
}

#[test]
fn no_stream_of_bytes_harms_the_node() {
    let peers = peers(8);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound");
    for seed in 0..1_000 {
        let sent = stream(&mut Random::new(seed));
        std::thread::scope(|scope| {
            let served = scope.spawn(|| serve(&peers, listener.accept().expect("a connection").0));
            let mut socket = TcpStream::connect(address).expect("connected");
            // The receiver may close the connection before all bytes are written.
            let _ = socket.write_all(&sent).and_then(|()| socket.shutdown(std::net::Shutdown::Write));
            let answered = io::copy(&mut (&socket).take(1 << 20), &mut io::sink()).unwrap_or(0);
            assert!(answered < 64 << 10, "seed {seed}: {answered} bytes for {}", sent.len());
            drop(socket);
            assert!(served.join().is_ok(), "seed {seed} makes a thread panic");
        });
    }
    assert!(peers.sockets.lock().is_empty());
}

#[test]
fn connections_held_for_nothing_keep_no_member_out() {
    let peers = peers(4);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound");
    let listening = Arc::clone(&peers);
    let thread = std::thread::spawn(move || listen(&listening, &listener));
    let held: Vec<TcpStream> = (0..4).map(|_| TcpStream::connect(address).expect("connected")).collect();
    let begun = Instant::now();
    let greeted = || {
        let mut socket = PeerTls::default().connect(TcpStream::connect(address)?, None, TIMEOUT)?;
        write_all(&mut socket, &hello(true).to_frame())?;
        read_hello(&mut socket)
    };
    while greeted().is_err() {
        assert!(begun.elapsed() < TIMEOUT, "it would have been let in when the others had timed out");
        std::thread::sleep(Duration::from_millis(10));
    }
    drop(held);
    peers.stop();
    let _ = TcpStream::connect(address);
    thread.join().expect("the listener ends");
}

#[test]
fn a_small_message_does_not_keep_the_read_buffer() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut sender = TcpStream::connect(listener.local_addr().expect("an address")).expect("a connection");
    let packet = Packet::Message { group: 1, body: "an entry".into() };
    write_all(&mut sender, &packet.encode().expect("a frame")).expect("written");
    drop(sender);
    let (socket, _) = listener.accept().expect("a peer");
    let mut socket = PeerTls::default().accept(socket, TIMEOUT).expect("a stream");
    let mut are_unique = Vec::new();
    let take = |packet, _: &mut Stream| {
        are_unique.push(matches!(packet, Packet::Message { body, .. } if body.is_unique()));
        Ok(ControlFlow::Continue(()))
    };
    assert!(for_each_packet(&mut socket, FrameDecoder::default(), || None, take).is_ok());
    assert_eq!(are_unique, [true]);
}

#[test]
fn a_snapshot_is_deleted_if_its_message_never_comes() {
    let peers = peers(1);
    let source = tempfile::tempdir().expect("a directory");
    let store = Store::open(source.path(), &Options::default()).expect("a store");
    let mut image = store.image().expect("an image");
    let parts = Vec::from_iter(std::iter::from_fn(|| image.next_chunk().expect("a part")));
    let chunk =
        SnapshotChunk { stream: FIRST_GROUP.into(), offset: 0, last: true, bytes: parts.concat().into() };
    let mut connection = InboundConnection { peers: &peers, from: NodeId(2), incoming: None, staged: None };
    connection.take_chunk(&chunk).expect("a whole image");
    let path = connection.staged.as_ref().expect("it is staged").path.clone();
    assert!(path.exists());
    drop(connection);
    assert!(!path.exists());
}
