//! The encoding of messages: a message decodes to what was encoded, and damaged bytes are rejected without a
//! panic.

use quorate_golden::encodings::variant;
use quorate_golden::messages::{self, client_message, entries, id, membership};
use quorate_protocol::{Index, Random};
use quorate_raft::{Body, Message, Term};

/// Returns a message of the given kind with random fields.
fn message(kind: u64, random: &mut Random) -> Message {
    let (granted, number, index) = (random.percent(50), random.next_u64(), Index(random.next_u64()));
    let body = match kind % 16 {
        0 => Body::PreVote { last: id(random) },
        1 => Body::PreVoteReply { granted },
        2 => Body::Vote { last: id(random), transfer: granted },
        3 => Body::VoteReply { granted },
        4 => Body::Append { prev: id(random), entries: entries(random), commit: index },
        5 => Body::Accepted { matched: index },
        6 => Body::Rejected { prev: index, hint: id(random), lost: granted },
        7 => Body::Heartbeat { commit: index, round: number },
        8 => Body::HeartbeatReply { round: number, unsure: granted, priority: number as u8 },
        9 => Body::Snapshot { id: id(random), membership: membership(random) },
        10 => Body::Stale,
        11 => Body::TimeoutNow,
        _ => Body::Client(client_message(random)),
    };
    Message { term: Term(random.next_u64()), body }
}

#[test]
fn the_encoding_is_sound_and_never_changes() {
    messages::check(message, |message| variant(&message.body));
}
