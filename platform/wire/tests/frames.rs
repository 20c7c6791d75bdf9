//! Tests the encoding and decoding of frames, packets, hellos (the first message of a connection) and peer
//! requests. Also tests how a hello is validated.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use quorate_golden::encodings::{self, Form, variant};
use quorate_golden::strategies::{bytes, samples};
use quorate_golden::strategy;
use quorate_kv::Member;
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::{Ballot, Index, Levels, LogId, NodeId};
use quorate_wire::frame::{HEADER_BYTES, MAX_PAYLOAD_BYTES};
use quorate_wire::{
    Disk, Disks, Frame, FrameDecoder, FrameError, Hello, HelloError, Kind, Local, Packet, PeerRequest,
    PeerResponse, Roster, SnapshotChunk, Span, Spans, StateHash, encode_frame, encode_message,
};

fn packet() -> impl Strategy<Value = Packet> {
    prop_oneof![
        strategy!(Packet::Message { group, body: bytes() }),
        strategy!(SnapshotChunk { stream, offset, last, bytes: bytes() }).prop_map(Packet::SnapshotChunk),
        strategy!(Packet::Request { token, body: bytes() }),
        strategy!(Packet::Response { token, body: bytes() }),
        strategy!(Packet::Ping { token }),
        strategy!(Packet::Pong { token }),
        Just(Packet::Tunnel),
        Just(Packet::FileTunnel),
    ]
}

fn hello() -> impl Strategy<Value = Hello> {
    (".{0,12}", any::<u64>(), 1u64.., 1u64.., any::<u64>()).prop_map(
        |(protocol, cluster, from, to, incarnation)| Hello {
            levels: None,
            protocol,
            cluster,
            from: NodeId(from),
            to: NodeId(to),
            incarnation,
            removed: incarnation % 2 == 1,
            disks: Disks::default(),
            spans: Spans::default(),
        },
    )
}

fn ask() -> impl Strategy<Value = PeerRequest> {
    let in_group = |(group, ask)| PeerRequest::InGroup { group, ask: Box::new(ask) };
    prop_oneof![ask_first(), (any::<u32>(), ask_first()).prop_map(in_group)]
}

/// Generates a peer request that is addressed to the first group.
fn ask_first() -> impl Strategy<Value = PeerRequest> {
    prop_oneof![
        strategy!(PeerRequest::LeaseRenew { id }),
        strategy!(PeerRequest::LeaseRemaining { id }),
        Just(PeerRequest::Probe),
        Just(PeerRequest::Members),
        Just(PeerRequest::Keyspace),
        strategy!(PeerRequest::Rest { leader, round, last }),
        strategy!(PeerRequest::Commit { message: bytes(), to_leader }),
        strategy!(PeerRequest::HashKv { applied, revision }),
        strategy!(PeerRequest::InSync { id }),
        strategy!(PeerRequest::ReplaceLost { old, peer_urls: vec(".{0,20}", 0..3) }),
    ]
}

fn roster() -> impl Strategy<Value = Roster> {
    let urls = || vec(".{0,20}", 0..3);
    let member = strategy!(Member {
        id,
        name: ".{0,9}",
        peer_urls: urls(),
        client_urls: urls(),
        is_learner,
        is_returning
    });
    strategy!(Roster {
        cluster,
        leader,
        protocol: ".{0,9}",
        members: vec(member, 0..4),
        removed: vec(any::<u64>(), 0..3)
    })
}

fn answer() -> impl Strategy<Value = PeerResponse> {
    prop_oneof![
        strategy!(PeerResponse::Renewed { ttl }),
        strategy!(PeerResponse::Remaining { remaining, granted }),
        Just(PeerResponse::NotFound),
        Just(PeerResponse::NotLeader),
        strategy!(PeerResponse::Version { version: ".{0,12}" }),
        Just(PeerResponse::Unsupported),
        roster().prop_map(PeerResponse::Members),
        strategy!(PeerResponse::InSync { ready }),
        strategy!(PeerResponse::Replaced { cluster, id }),
        strategy!(PeerResponse::Refused { why: ".{0,30}" }),
        strategy!(PeerResponse::Keyspace { leader, revision, in_use_bytes, is_full }),
        strategy!(StateHash { applied, revision, compact_revision, hash }).prop_map(PeerResponse::HashKv),
    ]
}

fn frame_of(kind: Kind, payload: &[u8]) -> Vec<u8> {
    let mut out = Writer::new();
    payload.iter().for_each(|byte| out.u8(*byte));
    encode_frame(kind, out).unwrap().concat()
}

/// Decodes a stream that arrives in pieces, whose sizes cycle through `pieces`.
fn decode(stream: &[u8], pieces: &[usize]) -> Result<Vec<Frame>, FrameError> {
    let mut decoder = FrameDecoder::default();
    let mut frames = Vec::new();
    let mut rest = stream;
    for size in pieces.iter().cycle() {
        while let Some(frame) = decoder.next_frame()? {
            frames.push(frame);
        }
        if rest.is_empty() {
            return Ok(frames);
        }
        let (piece, after) = rest.split_at((*size).clamp(1, rest.len()));
        decoder.feed(piece);
        rest = after;
    }
    Ok(frames)
}

proptest! {
    #[test]
    fn packets_survive_any_fragmentation(packets in vec(packet(), 1..8), pieces in vec(1usize..3000, 1..6)) {
        let stream: Vec<u8> =
            packets.iter().flat_map(|packet| packet.encode().unwrap().concat()).collect();
        let frames = decode(&stream, &pieces).unwrap();
        let read: Vec<Packet> = frames.into_iter().map(|frame| Packet::decode(frame).unwrap()).collect();
        prop_assert_eq!(read, packets);
    }

    /// A flipped bit anywhere in a frame makes decoding fail; it never yields another packet.
    #[test]
    fn a_flipped_bit_is_detected(packet in packet(), at: prop::sample::Index, bit in 0u32..8) {
        let mut stream = packet.encode().unwrap().concat();
        let at = at.index(stream.len());
        stream[at] ^= 1 << bit;
        prop_assert!(decode(&stream, &[4096]).is_err());
    }

    #[test]
    fn arbitrary_bytes_never_panic(data in vec(any::<u8>(), 0..100), pieces in vec(1usize..20, 1..4)) {
        let _ = decode(&data, &pieces);
        let _ = Hello::decode(data.clone().into());
        let _ = Reader::whole::<PeerRequest>(data.clone().into());
        let _ = Reader::whole::<PeerResponse>(data.clone().into());
        for kind in [Kind::Hello, Kind::Message, Kind::SnapshotChunk, Kind::Request, Kind::Response, Kind::Ping] {
            let _ = Packet::decode(Frame { kind, payload: data.clone().into() });
            let _ = Hello::from_frame(Frame { kind, payload: data.clone().into() });
        }
        // Decode the same bytes again with a valid tag in front, so that they reach the decoders
        // of the fields.
        for tag in 0..12 {
            let tagged = Bytes::from([&[tag], &data[..]].concat());
            let _ = Reader::whole::<PeerRequest>(tagged.clone());
            let _ = Reader::whole::<PeerResponse>(tagged);
        }
    }

    /// With one byte changed, decoding fails or yields a value that encodes to exactly the changed bytes.
    #[test]
    fn a_damaged_question_or_answer_never_panics(
        ask in ask(), answer in answer(), at: prop::sample::Index, byte: u8,
    ) {
        let damaged = |packet: Packet| {
            let (Packet::Request { body, .. } | Packet::Response { body, .. }) = packet else { panic!("neither") };
            let mut bytes = body.to_vec();
            let at = at.index(bytes.len());
            bytes[at] = byte;
            Bytes::from(bytes)
        };
        let bytes = damaged(Packet::request(1, &ask));
        if let Ok(read) = Reader::whole::<PeerRequest>(bytes.clone()) {
            prop_assert_eq!(Packet::request(1, &read), Packet::Request { token: 1, body: bytes });
        }
        let bytes = damaged(Packet::response(1, &answer));
        if let Ok(read) = Reader::whole::<PeerResponse>(bytes.clone()) {
            prop_assert_eq!(Packet::response(1, &read), Packet::Response { token: 1, body: bytes });
        }
    }

    #[test]
    fn hellos_questions_and_answers_are_decoded(hello in hello(), ask in ask(), answer in answer()) {
        let mut frames = decode(&hello.to_frame().concat(), &[7]).unwrap();
        prop_assert_eq!(Hello::from_frame(frames.remove(0)), Ok(hello));
        let Packet::Request { body, token: 9 } = Packet::request(9, &ask) else { panic!("another packet") };
        prop_assert_eq!(Reader::whole::<PeerRequest>(body), Ok(ask));
        let Packet::Response { body, token: 9 } = Packet::response(9, &answer) else { panic!("another packet") };
        prop_assert_eq!(Reader::whole::<PeerResponse>(body), Ok(answer));
    }

    #[test]
    fn a_truncated_hello_is_refused(hello in hello(), cut: prop::sample::Index) {
        let data = Writer::whole(&hello);
        prop_assert!(Hello::decode(data.slice(..cut.index(data.len()))).is_err());
    }
}

#[test]
fn a_message_has_its_group_and_the_cores_encoding() {
    let id = LogId { ballot: Ballot { round: 3, node: NodeId(1) }, index: Index(9) };
    let stream = encode_message(7, &id).unwrap().concat();
    let frame = decode(&stream, &[100]).unwrap().remove(0);
    let Ok(Packet::Message { group: 7, body }) = Packet::decode(frame) else { panic!("another packet") };
    assert_eq!(Reader::whole::<LogId>(body), Ok(id));
}

#[test]
fn large_values_are_neither_copied_into_nor_out_of_frames() {
    let large = Bytes::from(vec![5; 10_000]);
    let segments = encode_message(1, &large).unwrap();
    assert!(segments.iter().any(|segment| segment.as_ptr() == large.as_ptr()), "sent by reference");
    let mut decoder = FrameDecoder::default();
    decoder.feed(&segments.concat());
    let span = decoder.buffer().as_ptr_range();
    let frame = decoder.next_frame().unwrap().unwrap();
    assert!(span.contains(&frame.payload.as_ptr()), "received in place");
}

#[test]
fn the_header_is_frozen() {
    let frame = frame_of(Kind::Ping, &[1, 2, 3]);
    assert_eq!(frame[..8], [b'Q', b'w', 6, 0, 3, 0, 0, 0]);
    assert_eq!(frame[8..12], crc32c::crc32c(&[1, 2, 3]).to_le_bytes());
    assert_eq!(frame[12..16], crc32c::crc32c(&frame[..12]).to_le_bytes());
    assert_eq!(frame.len(), HEADER_BYTES + 3);
}

/// Returns a frame whose header has some bytes replaced and its checksum recomputed.
fn forged(change: impl Fn(&mut [u8])) -> Vec<u8> {
    let mut frame = frame_of(Kind::Ping, &[0; 8]);
    change(&mut frame);
    let crc = crc32c::crc32c(&frame[..12]);
    frame[12..16].copy_from_slice(&crc.to_le_bytes());
    frame
}

#[test]
fn each_fault_of_a_stream_has_its_error() {
    let http = b"GET / HTTP/1.1\r\n\r\n";
    assert_eq!(decode(http, &[2]), Err(FrameError::Magic(*b"GE")), "two bytes are enough to tell");
    let mut frame = frame_of(Kind::Ping, &[0; 8]);
    frame[20] ^= 1;
    assert_eq!(decode(&frame, &[100]), Err(FrameError::PayloadChecksum));
    frame[4] ^= 1;
    assert_eq!(decode(&frame, &[100]), Err(FrameError::HeaderChecksum));
    let kind = forged(|header| header[2] = 99);
    assert_eq!(decode(&kind, &[100]), Err(FrameError::Unknown { kind: 99, flags: 0 }));
    let flags = forged(|header| header[3] = 1);
    assert_eq!(decode(&flags, &[100]), Err(FrameError::Unknown { kind: 6, flags: 1 }));
    let large = forged(|header| header[4..8].fill(255));
    let max = MAX_PAYLOAD_BYTES as u32;
    assert_eq!(decode(&large, &[100]), Err(FrameError::TooLarge { len: u32::MAX, max }));
}

#[test]
fn a_length_without_the_bytes_reserves_little() {
    let header = forged(|header| header[4..8].copy_from_slice(&(MAX_PAYLOAD_BYTES as u32).to_le_bytes()));
    let mut decoder = FrameDecoder::default();
    decoder.feed(&header[..HEADER_BYTES]);
    assert_eq!(decoder.next_frame(), Ok(None));
    assert!(decoder.buffer().capacity() <= 2 << 20);
}

#[test]
fn a_failed_stream_stays_failed() {
    let mut decoder = FrameDecoder::default();
    let mut bad = frame_of(Kind::Ping, &[0; 8]);
    bad[16] ^= 1;
    decoder.feed(&bad);
    assert_eq!(decoder.next_frame(), Err(FrameError::PayloadChecksum));
    decoder.feed(&frame_of(Kind::Ping, &[0; 8]));
    assert_eq!(decoder.next_frame(), Err(FrameError::PayloadChecksum));
}

#[test]
fn the_host_sets_the_payload_limit() {
    let mut decoder = FrameDecoder::new(100);
    decoder.feed(&frame_of(Kind::Hello, &[0; 100]));
    assert!(decoder.next_frame().unwrap().is_some());
    decoder.feed(&frame_of(Kind::Hello, &[0; 101]));
    assert_eq!(decoder.next_frame(), Err(FrameError::TooLarge { len: 101, max: 100 }));
}

#[test]
fn the_sender_refuses_an_oversized_payload() {
    let body = Bytes::from(vec![0; MAX_PAYLOAD_BYTES]);
    let error = Packet::Message { group: 0, body }.encode().unwrap_err();
    assert_eq!(error, FrameError::TooLarge { len: (4 + (64 << 20)), max: 64 << 20 });
}

fn greeting() -> Hello {
    let (from, to) = (NodeId(0xa), NodeId(0xb));
    Hello { cluster: 0xc1, from, to, ..Hello::stranger("raft", 1) }
}

/// Returns what the first of these members knows, given as pairs of a member and its disk.
fn disks(pairs: &[(u64, u64)]) -> Disks {
    let mut disks = Disks::default();
    pairs.iter().for_each(|&(member, id)| _ = disks.learn(&Disks::new(Disk { member: NodeId(member), id })));
    disks
}

fn local() -> Local<'static> {
    Local { protocol: "raft", cluster: 0xc1, node: NodeId(0xb), dialled: None }
}

#[test]
fn a_matching_peer_is_accepted() {
    assert_eq!(greeting().check(&local()), Ok(()));
    assert_eq!(greeting().check(&Local { dialled: Some(NodeId(0xa)), ..local() }), Ok(()));
}

#[test]
fn a_mismatched_peer_is_refused_with_the_reason() {
    let text = |hello: Hello, local: Local| hello.check(&local).unwrap_err().to_string();
    let other = text(Hello { cluster: 0xc2, ..greeting() }, local());
    assert!(
        other.contains("c2") && other.contains("c1") && other.contains("--initial-cluster-token"),
        "{other}"
    );
    let other = text(Hello { protocol: "zab".into(), ..greeting() }, local());
    assert!(other.contains("zab") && other.contains("raft") && other.contains("--protocol"), "{other}");
    let wrong = "this address belongs to member b, not d: check --initial-cluster";
    assert_eq!(text(Hello { to: NodeId(0xd), ..greeting() }, local()), wrong);
    let wrong = "this address belongs to member a, not d: check --initial-cluster";
    assert_eq!(text(greeting(), Local { dialled: Some(NodeId(0xd)), ..local() }), wrong);
    assert_eq!(Hello { from: NodeId(0xb), ..greeting() }.check(&local()), Err(HelloError::SameId(0xb)));
}

#[test]
fn a_release_without_a_common_level_is_told_so() {
    let with = |min, max| Hello { levels: Some(Levels { min, max }), ..greeting() };
    for (min, max) in [(3, 4), (4, 5)] {
        assert_eq!(read_back(&with(min, max)), Ok(with(min, max)));
        assert_eq!(with(min, max).check(&local()), Ok(()));
    }
    let theirs = Levels { min: 98, max: 99 };
    let later = Hello { cluster: 0xc2, ..with(98, 99) };
    assert_eq!(later.check(&local()), Err(HelloError::Levels { theirs }), "whatever else is wrong");
}

/// A later release may append fields to its hello, and decoding skips them. In the old format, which has no
/// `levels` field, trailing bytes are an error.
#[test]
fn what_a_later_release_adds_to_its_greeting_is_skipped() {
    let spans =
        Spans::default().for_hello(Span { member: NodeId(0xa), start: 1, from: 2, to: 3 }, NodeId(0xb));
    let later =
        Hello { levels: Some(Levels { min: 8, max: 9 }), disks: disks(&[(0xa, 1)]), spans, ..greeting() };
    let bytes = |hello: &Hello| [&Writer::whole(hello)[..], b"more"].concat();
    assert_eq!(Hello::decode(bytes(&later).into()), Ok(later));
    let old = Hello { disks: disks(&[(0xa, 1)]), ..greeting() };
    assert_eq!(Hello::decode(Writer::whole(&old)), Err(Malformed("hello: trailing bytes").into()));
    assert!(Hello::decode(bytes(&greeting()).into()).is_err());
}

fn read_back(hello: &Hello) -> Result<Hello, HelloError> {
    Hello::from_frame(decode(&hello.to_frame().concat(), &[99]).unwrap().remove(0))
}

/// A joining process may send a hello and make requests, but is never accepted as a peer.
#[test]
fn a_stranger_may_only_ask() {
    let stranger = Hello::stranger("raft", 7);
    assert!(stranger.is_stranger() && !greeting().is_stranger());
    assert_eq!(read_back(&stranger), Ok(stranger.clone()));
    assert_eq!(stranger.check(&local()), Err(HelloError::Stranger));
    let back = Hello { to: NodeId(0), ..greeting() };
    assert_eq!(read_back(&back), Ok(back.clone()), "the answer to one");
    let wrong = Err(HelloError::WrongTarget { meant: 0, actual: 0xb });
    assert_eq!(back.check(&local()), wrong, "which is for nobody else");
    for knowing in [
        Hello { from: NodeId(0), ..greeting() },
        Hello { cluster: 1, ..stranger.clone() },
        Hello { to: NodeId(1), ..stranger.clone() },
        Hello { removed: true, ..stranger },
    ] {
        assert_eq!(read_back(&knowing), Err(Malformed("hello: a stranger knows the cluster").into()));
    }
    let asked = |ask: PeerRequest| ask.is_for_strangers();
    assert!(asked(PeerRequest::Probe) && asked(PeerRequest::Members));
    assert!(asked(PeerRequest::ReplaceLost { old: 1, peer_urls: Vec::new() }));
    assert!(!asked(PeerRequest::LeaseRenew { id: 1 }) && !asked(PeerRequest::LeaseRemaining { id: 1 }));
    assert!(!asked(PeerRequest::InSync { id: 1 }));
}

/// A member trusts the `removed` flag of a hello only if the hello comes from the member's own cluster and is
/// addressed to this member.
#[test]
fn a_removed_node_is_informed() {
    let told = Hello { removed: true, ..greeting() };
    let error = told.check(&local()).unwrap_err();
    assert_eq!(error, HelloError::Removed { by: 0xa, me: 0xb, cluster: 0xc1 });
    assert!(error.to_string().contains("removed from cluster c1"), "{error}");
    let other = Hello { cluster: 0xc2, ..told.clone() };
    assert!(matches!(other.check(&local()), Err(HelloError::Cluster { .. })));
    let other = Hello { to: NodeId(0xd), ..told };
    assert!(matches!(other.check(&local()), Err(HelloError::WrongTarget { .. })));
}

/// A false count in an answer must not make the decoder allocate far more memory than the answer's size.
#[test]
fn a_roster_with_a_false_count_is_refused() {
    let mut out = Writer::new();
    out.u8(7);
    out.u64(1);
    out.slice(b"raft");
    out.u64(0);
    out.u32(u32::MAX);
    assert_eq!(Reader::whole::<PeerResponse>(out.into_bytes()), Err(Malformed("count")));
}

#[test]
fn a_packet_fills_its_frame() {
    for len in [0, 7, 9] {
        let payload = Bytes::from(vec![0; len]);
        assert!(Packet::decode(Frame { kind: Kind::Ping, payload }).is_err(), "{len} bytes");
    }
}

#[test]
fn the_hello_is_the_first_frame_only() {
    let ping = Frame { kind: Kind::Ping, payload: Bytes::from_static(&[0; 8]) };
    assert!(Hello::from_frame(ping).is_err());
    let mut hello = decode(&greeting().to_frame().concat(), &[99]).unwrap();
    assert_eq!(Packet::decode(hello.remove(0)), Err(Malformed("packet: a second hello")));
}

#[test]
fn an_encoding_never_changes() {
    let asks = Form::of(variant);
    encodings::check("tests/encodings/questions-level-3.txt", &asks, samples(ask()));
    encodings::check("tests/encodings/questions-level-4.txt", &asks, [PeerRequest::Levels]);
    let answers = Form::of(variant);
    encodings::check("tests/encodings/answers-level-3.txt", &answers, samples(answer()));
    encodings::check(
        "tests/encodings/answers-level-4.txt",
        &answers,
        [PeerResponse::Levels(Levels { min: 3, max: 4 })],
    );
    encodings::check(
        "tests/encodings/questions-level-6.txt",
        &asks,
        [PeerRequest::Room, PeerRequest::Progress, PeerRequest::Retire],
    );
    let condition = PeerRequest::Condition { condition: "opaque".into() };
    encodings::check("tests/encodings/questions-level-7.txt", &asks, [condition, PeerRequest::Position]);
    let position = PeerResponse::Position { applied_index: 1, revision: 2 };
    encodings::check("tests/encodings/answers-level-7.txt", &answers, [position]);
    let room = PeerResponse::Room { lacks_descriptors: true, lacks_threads: false };
    let progress =
        PeerResponse::Progress { cluster: 1, member: 2, chosen: 3, round: 4, last: 5, has_leader: true };
    encodings::check(
        "tests/encodings/answers-level-6.txt",
        &answers,
        [room, progress, PeerResponse::Retiring { is_complete: true }],
    );
    let frames = Form {
        kind: variant,
        encode: |packet: &Packet| packet.encode().expect("a small packet").concat().into(),
        decode: |bytes| Packet::decode(decode(&bytes, &[99]).expect("a frame").remove(0)).expect("a packet"),
    };
    let older = packet().prop_filter("of level 5", |packet| *packet != Packet::FileTunnel);
    encodings::check("tests/encodings/packets-level-3.txt", &frames, samples(older));
    encodings::check("tests/encodings/packets-level-5.txt", &frames, [Packet::FileTunnel]);
    encodings::check("tests/encodings/packets-level-6.txt", &frames, [Packet::SessionTunnel]);
    encodings::check("tests/encodings/packets-level-7.txt", &frames, [Packet::StreamTunnel]);
    let hellos = Form {
        kind: variant,
        encode: |hello: &Hello| hello.to_frame().concat().into(),
        decode: |bytes| {
            Hello::from_frame(decode(&bytes, &[99]).expect("a frame").remove(0)).expect("a greeting")
        },
    };
    encodings::check("tests/encodings/greeting-level-3.txt", &hellos, [greeting()]);
    let levels = Some(Levels { min: 3, max: 4 });
    encodings::check("tests/encodings/greeting-level-4.txt", &hellos, [Hello { levels, ..greeting() }]);
}

#[path = "frames/disks.rs"]
mod known_disks;
