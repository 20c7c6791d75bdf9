//! Tests of the encoding of messages: decoding returns the message that was encoded, and damaged bytes are
//! rejected without a panic.

use quorate_golden::encodings::variant;
use quorate_golden::messages::{self, ballot, client_message, entries, id, membership};
use quorate_protocol::{Index, NodeId, Random};
use quorate_zab::{Body, History, Message, State, Vote};

fn history(random: &mut Random) -> History {
    History { current: random.next_u64(), last: id(random) }
}

/// Returns a message of the given kind with random fields.
fn message(kind: u64, random: &mut Random) -> Message {
    let (yes, number, index) = (random.percent(50), random.next_u64(), Index(random.next_u64()));
    let session = random.next_u64();
    let body = match kind % 20 {
        0 => {
            let vote = Vote { node: NodeId(number), history: history(random) };
            let state = [State::Looking, State::Following, State::Elected][random.below(3) as usize];
            Body::Notification { round: number, vote, state, transfer: yes }
        }
        1 => Body::FollowerInfo { accepted: ballot(random) },
        2 => Body::NewEpoch { chosen: yes },
        3 => Body::AckEpoch { history: history(random), end: id(random), heard: number },
        4 => Body::Sync { session, prev: id(random) },
        5 => Body::Snapshot { session, id: id(random), membership: membership(random) },
        6 => Body::NewLeader { session, last: id(random) },
        7 => Body::AckLeader { session, matched: index },
        8 => Body::UpToDate { session, commit: index },
        9 => Body::Propose { session, prev: index, entries: entries(random), commit: Index(number) },
        10 => Body::Ack { session, matched: index },
        11 => Body::Commit { session, commit: index },
        12 => {
            let (led, established) = (yes, random.percent(50));
            Body::Ping { session, sent: index, led, established, commit: Index(number), round: number }
        }
        13 => Body::Pong { round: number, priority: number as u8 },
        14 => Body::Stale { accepted: ballot(random) },
        15 => Body::TimeoutNow,
        _ => Body::Client(client_message(random)),
    };
    Message { epoch: random.next_u64(), body }
}

#[test]
fn the_encoding_is_sound_and_never_changes() {
    messages::check(message, |message| variant(&message.body));
}
