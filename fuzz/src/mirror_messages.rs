//! The messages between mirrors. A node with a read, a put and a get in progress takes each one that decodes,
//! and must keep its invariants. The tests of `quorate-mirror` include this file.

use quorate_mirror::{
    ALL_PIECES, Config, Digest, Effect, Event, File, Id, MAX_MESSAGE_BYTES, Message, Mirror, Name,
    PIECE_BYTES, Peer, Reason, Record, RequestId, Stance, TICK_MS, Verdict,
};
use quorate_protocol::codec::{Decode, Reader, Writer};

pub const RECORD: Record =
    Record { name: Name([1; 32]), time_us: 2, writer: Id(3), digest: Digest([4; 32]), size: 5 };

fn peer(number: u8) -> Peer {
    Peer { id: Id(u64::from(number) << 62), node: ([127, 0, 0, 1 + number], 2370).into() }
}

fn file() -> File {
    File::identified_by(&[b"file"], 3 * PIECE_BYTES)
}

/// The input is a series of messages. Each is preceded by a byte that picks the message's sender, and the
/// number of ticks that pass after the message.
pub fn run(data: &[u8]) {
    let config = Config { own: peer(0), max_bytes: 8 * PIECE_BYTES };
    let mut mirror: Mirror = Mirror::among(config, &[0, 1, 2].map(peer), 0);
    let mut now = 0;
    let mut step = |event: Event| {
        now += if matches!(event, Event::Tick) { TICK_MS } else { 0 };
        let mut effects = Vec::new();
        mirror.step(now, event, &mut effects);
        mirror.check().expect("the invariants hold");
        for effect in effects {
            if let Effect::Send { message, .. } = effect {
                assert!(Writer::whole(&message).len() <= MAX_MESSAGE_BYTES, "{message:?}");
            }
        }
    };
    let Record { name, digest, size, time_us, .. } = RECORD;
    step(Event::Read { request: RequestId(0), file: file(), pieces: 0..3, verify: true });
    step(Event::Get { request: RequestId(1), name, pieces: ALL_PIECES });
    step(Event::Put { request: RequestId(2), name, digest, size, time_us });
    let mut input = Reader::new(data.to_vec().into());
    while let Ok((choice, message)) = <(u8, Message)>::decode(&mut input) {
        step(Event::Receive { from: peer(choice % 4).node, message });
        (0..choice / 16).for_each(|_| step(Event::Tick));
    }
}

/// Returns one sample of each kind of message between mirror nodes, except those of the Chord ring.
pub fn samples() -> Vec<Message> {
    let piece = file().piece(1);
    let name = RECORD.name;
    let request = RequestId(1);
    let stance = Stance { can_fetch: true, can_pull: true, is_urgent: true, ..Stance::default() };
    vec![
        Message::Ping,
        Message::Pong,
        Message::Want { piece, serial: 6, fetched: 7, stance },
        Message::Wait { piece, fetched: 7 },
        Message::Grant { piece, serial: 6 },
        Message::Take { piece, holder: peer(2).node },
        Message::Offer { piece, holder: ([0, 0, 0, 0, 0, 0, 0, 1], 2370).into() },
        Message::Have { pieces: vec![piece] },
        Message::Withdraw { piece },
        Message::Gone { piece },
        Message::Wanted { piece, is_scarce: true },
        Message::Unwanted { piece },
        Message::Slow,
        Message::Doubt { file: piece.file },
        Message::Replicate { records: vec![RECORD], reason: Reason::Handover },
        Message::Verdicts {
            verdicts: [Verdict::Kept, Verdict::Full, Verdict::TooLarge].map(|it| (RECORD, it)).into(),
        },
        Message::Copying { name, bytes: 8 },
        Message::Ask { request, name },
        Message::Answer { request, name, record: Some(RECORD) },
        Message::Strained { piece },
        Message::Neighbours { file: piece.file, nodes: vec![peer(1).node, peer(3).node] },
        Message::Forget { nodes: vec![peer(3).node] },
    ]
}

pub fn seeds() -> Vec<Vec<u8>> {
    samples().into_iter().map(|message| Writer::whole(&(17_u8, message)).to_vec()).collect()
}
