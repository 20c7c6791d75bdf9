//! Tests that a leader does not react to a reply that changes nothing. A restarted follower has forgotten how
//! far its log agrees with the leader's. It accepts every proposal, but always replies with `matched` = 0.
//! Leader and follower must not keep answering each other: their messages must stop even if no heartbeat is
//! sent.

use bytes::Bytes;
use quorate_paxos::{Body, Message, Paxos};
use quorate_protocol::{Config, Consensus, Effect, Event, Index, NodeId, Random, Recovered, Role, Seq};

const FOLLOWER: NodeId = NodeId(2);

/// Steps the leader, with every write durable at once. Returns the messages that it sends to the follower.
fn step(leader: &mut Paxos, event: Event<Message>) -> Vec<Message> {
    let mut effects = Vec::new();
    leader.step(event, &mut effects);
    let written = effects.iter().filter_map(|effect| match effect {
        Effect::Write { seq, .. } => Some(*seq),
        _ => None,
    });
    if let Some(seq) = written.max().filter(|seq| *seq > Seq(0)) {
        leader.step(Event::Durable(seq), &mut effects);
    }
    let sent = effects.into_iter().filter_map(|effect| match effect {
        Effect::Send { to: FOLLOWER, message, .. } => Some(message),
        _ => None,
    });
    sent.collect()
}

fn says(leader: &mut Paxos, ballot: quorate_protocol::Ballot, body: Body) -> Vec<Message> {
    step(leader, Event::Receive { from: FOLLOWER, message: Message { ballot, body } })
}

#[test]
fn a_restarted_follower_is_not_sent_the_same_endlessly() {
    let mut config = Config::new(NodeId(1), vec![NodeId(1), FOLLOWER, NodeId(3)]);
    (config.election_ticks, config.heartbeat_ticks, config.max_message_bytes) = (10, 1_000, 1);
    let mut leader = Paxos::recover(config, Recovered::default(), Random::new(1));
    let asked = (0..30).flat_map(|_| step(&mut leader, Event::Tick)).next().expect("it asks");
    says(&mut leader, asked.ballot, Body::PreVoteReply { granted: true });
    let ballot = leader.status().promised;
    let promise = Body::Promise { from: Index(1), entries: Vec::new(), more: false, commit: Index(0) };
    says(&mut leader, ballot, promise);
    assert_eq!(leader.status().role, Role::Leader);

    says(&mut leader, ballot, Body::Accepted { from: Index(1), upto: Index(1), matched: Index(1) });
    let mut under_way = step(&mut leader, Event::Propose(vec![Bytes::from_static(b"x"); 6]));
    // The follower restarts, and answers every message from the leader. Each answer arrives twice.
    for _ in 0..200 {
        let Some(message) = under_way.pop() else { return };
        let Body::Accept { entries, .. } = message.body else { continue };
        for entry in entries {
            let at = entry.id.index;
            for _ in 0..2 {
                let body = Body::Accepted { from: at, upto: at, matched: Index(0) };
                under_way.extend(says(&mut leader, ballot, body));
            }
        }
    }
    panic!("messages beget messages: {} under way", under_way.len());
}
