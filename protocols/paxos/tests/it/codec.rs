//! The encoding of messages: a message decodes to what was encoded, and damaged bytes are rejected without a
//! panic.

use quorate_golden::encodings::variant;
use quorate_golden::messages::{self, ballot, client_message, entries, id, membership};
use quorate_paxos::{Body, Message};
use quorate_protocol::{Index, Random};

/// Returns a message of the given kind with random fields.
fn message(kind: u64, random: &mut Random) -> Message {
    let (granted, number, index) = (random.percent(50), random.next_u64(), Index(random.next_u64()));
    let many = random.below(4);
    let body = match kind % 17 {
        0 => Body::PreVote { commit: index },
        1 => Body::PreVoteReply { granted },
        2 => Body::Prepare { from: index, transfer: granted },
        3 => Body::Promise { from: index, entries: entries(random), more: granted, commit: Index(number) },
        4 => Body::Accept { entries: entries(random), commit: index },
        5 => Body::Accepted { from: Index(number), upto: index, matched: Index(many) },
        6 => Body::Heartbeat { commit: index, round: number },
        7 => {
            let (matched, lost_upto) = (index, Index(many));
            Body::HeartbeatReply {
                round: number,
                matched,
                unsure: granted,
                lost_upto,
                priority: number as u8,
            }
        }
        8 => Body::Snapshot { id: id(random), membership: membership(random) },
        9 => Body::Stale,
        10 => Body::Compacted { base: id(random) },
        11 => Body::CampaignInstead { since: index },
        12 => Body::TimeoutNow,
        _ => Body::Client(client_message(random)),
    };
    Message { ballot: ballot(random), body }
}

#[test]
fn the_encoding_is_sound_and_never_changes() {
    messages::check(message, |message| variant(&message.body));
}
