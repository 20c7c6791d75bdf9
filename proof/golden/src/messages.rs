//! Generates random fields for a core's messages, and checks the encoding of such messages.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};
use quorate_protocol::{
    Ballot, ClientMessage, Entry, EntryKind, ForwardId, Index, LogId, Membership, NodeId, Random,
};

use crate::encodings::{self, Form};

pub fn ballot(random: &mut Random) -> Ballot {
    Ballot { round: random.next_u64(), node: NodeId(random.next_u64()) }
}

pub fn id(random: &mut Random) -> LogId {
    LogId { ballot: ballot(random), index: Index(random.next_u64()) }
}

fn data(random: &mut Random) -> Bytes {
    let len = [0, 1, 100, 5_000][random.below(4) as usize];
    (0..len).map(|_| random.next_u64() as u8).collect()
}

fn entry(random: &mut Random) -> Entry {
    let kind = if random.percent(50) { EntryKind::Noop } else { EntryKind::Command };
    Entry { id: id(random), kind, data: data(random) }
}

pub fn membership(random: &mut Random) -> Membership {
    let mut some =
        |from: u64| (0..4).map(|at| NodeId(from + at)).filter(|_| random.percent(60)).collect::<Vec<_>>();
    let settled = Membership::new(some(1), some(3));
    let target = Membership::new(some(2), some(5));
    settled.enter_joint(&target.with_write_quorum(random.below(4) as u32))
}

pub fn entries(random: &mut Random) -> Vec<Entry> {
    (0..random.below(4)).map(|_| entry(random)).collect()
}

pub fn client_message(random: &mut Random) -> ClientMessage {
    let id = ForwardId { round: random.next_u64(), stream: random.next_u64(), number: random.next_u64() };
    match random.below(4) {
        0 => ClientMessage::Forward { id, proposals: (0..random.below(4)).map(|_| data(random)).collect() },
        1 => ClientMessage::ReadIndex { token: random.next_u64() },
        2 => ClientMessage::ReadIndexReply { token: random.next_u64(), index: Index(random.next_u64()) },
        _ => ClientMessage::ForwardReply { upto: id, is_over: random.percent(50) },
    }
}

/// Checks that messages survive encoding and decoding, that truncated ones are refused, that damaged ones
/// cause no panic, and that the recorded encodings have not changed. The function `message` generates a
/// random message. Its first argument is a counter, which selects each kind of message in turn.
pub fn check<M: Encode + Decode + Debug + PartialEq>(
    message: fn(u64, &mut Random) -> M,
    kind: fn(&M) -> String,
) {
    let mut random = Random::new(1);
    for number in 0..20_000 {
        let message = message(number, &mut random);
        let whole = Writer::whole(&message);
        assert_eq!(Reader::whole(whole.clone()), Ok(message));
        if number < 200 {
            for len in 0..whole.len().min(200) {
                assert!(Reader::whole::<M>(whole.slice(..len)).is_err(), "{len} of {} bytes", whole.len());
            }
        }
        let mut damaged = whole.to_vec();
        for _ in 0..random.between(1, 5) {
            // Damage the first bytes: they hold the kind, counts and lengths, where
            // decoders are most at risk.
            let at = random.below(damaged.len().min(80) as u64) as usize;
            damaged[at] = random.next_u64() as u8;
        }
        // The damaged bytes may or may not decode; what matters is that decoding returns.
        let _ = Reader::whole::<M>(damaged.into());
    }
    let samples = (0..400).map(|number| message(number, &mut random));
    encodings::check("tests/encodings/level-3.txt", &Form::of(kind), samples);
}
