//! Tests the forwarding of proposals from one sender to one leader, when messages are lost, the leadership
//! ends, or the leader restarts.

use alloc::vec;

use super::*;

const LEADER: NodeId = NodeId(1);
const SENDER: NodeId = NodeId(2);

/// The size of the leader's buffer for messages that arrive out of order.
const BUFFER_BYTES: usize = 4;

fn config() -> Config {
    Config { max_uncommitted_bytes: 10, ..Config::new(SENDER, vec![LEADER, SENDER, NodeId(3)]) }
}

fn commands(text: &'static str) -> Vec<Bytes> {
    vec![Bytes::from_static(text.as_bytes())]
}

/// A node that forwards proposals, and the leader of round 1 that receives them. `proposed` holds the
/// proposals that the leader has accepted.
struct Pair {
    sender: Forwards,
    leader: TakenForwards,
    can_take: Option<bool>,
    proposed: Vec<Bytes>,
}

impl Pair {
    fn new() -> Pair {
        let mut leader = TakenForwards::default();
        leader.lead(1);
        Pair { sender: Forwards::new(7), leader, can_take: Some(true), proposed: Vec::new() }
    }

    fn send(&mut self, text: &'static str) -> ClientMessage {
        self.sender.send((LEADER, 1), commands(text), &config()).expect("it is forwarded")
    }

    /// Delivers a message to the leader, and returns its reply.
    fn receive(&mut self, message: ClientMessage) -> Option<ClientMessage> {
        let ClientMessage::Forward { id, proposals } = message else {
            panic!("{message:?} forwards nothing")
        };
        let config = Config { max_uncommitted_bytes: 8 * BUFFER_BYTES, ..config() };
        let (taken, answer) = self.leader.receive_in_order(SENDER, (id, proposals), self.can_take, &config);
        self.proposed.extend(taken);
        answer
    }

    /// Delivers a reply to the sender, and returns the proposals that the sender must submit again.
    fn answer(&mut self, message: ClientMessage) -> Vec<Bytes> {
        let ClientMessage::ForwardReply { upto, is_over } = message else {
            panic!("{message:?} is not an answer")
        };
        self.sender.answered(LEADER, upto, is_over)
    }

    fn resend(&mut self) -> Vec<ClientMessage> {
        self.sender.resend(LEADER).into_iter().map(|(_, message)| message).collect()
    }
}

#[test]
fn what_a_lost_connection_took_is_sent_again_and_proposed_once_in_order() {
    let mut pair = Pair::new();
    let first = pair.send("a");
    let _lost = pair.send("b");
    let third = pair.send("c");
    pair.receive(first);
    assert!(pair.receive(third).is_none(), "a message is missing before it");
    for message in pair.resend() {
        pair.receive(message);
    }
    assert_eq!(pair.proposed, ["a", "b", "c"]);
    let acknowledged = pair.leader.acknowledge();
    assert_eq!(acknowledged.len(), 1);
    assert!(pair.answer(acknowledged[0].1.clone()).is_empty());
    assert!(pair.resend().is_empty() && pair.leader.acknowledge().is_empty());
}

#[test]
fn reordered_messages_are_proposed_once_in_order_without_a_retransmission() {
    let mut pair = Pair::new();
    let messages = ["a", "b", "c", "d"].map(|text| pair.send(text));
    for at in [3, 1, 1, 0, 2, 1] {
        pair.receive(messages[at].clone());
    }
    assert_eq!(pair.proposed, ["a", "b", "c", "d"]);
    assert!(pair.leader.buffered.is_empty());
}

#[test]
fn a_buffered_message_expires_and_does_not_count_as_taken() {
    let mut pair = Pair::new();
    let [first, second, third] = ["a", "b", "c"].map(|text| pair.send(text));
    pair.receive(second);
    assert!((0..RETRY_HEARTBEATS + 2).all(|_| pair.leader.acknowledge().is_empty()));
    pair.receive(third);
    pair.receive(first.clone());
    assert_eq!(pair.proposed, ["a"]);
    pair.can_take = None;
    let answer = pair.receive(first).expect("it knows");
    assert_eq!(pair.answer(answer), ["b", "c"]);
}

#[test]
fn the_buffer_is_bounded_in_bytes_and_in_messages() {
    for (text, sent, buffered) in [("x", 8, BUFFER_BYTES), ("", 1000, MAX_BUFFERED_MESSAGES)] {
        let mut pair = Pair::new();
        let messages = Vec::from_iter((0..sent).map(|_| pair.send(text)));
        for message in messages[1..].iter().chain(&messages[..1]) {
            pair.receive(message.clone());
        }
        assert_eq!(pair.proposed.len(), 1 + buffered);
    }
}

#[test]
fn what_a_former_leader_did_not_take_comes_back() {
    let mut pair = Pair::new();
    let taken = pair.send("a");
    let late = pair.send("b");
    pair.receive(taken);
    pair.can_take = None;
    let question = pair.sender.tick((Some(NodeId(3)), 2), &config());
    assert_eq!(question.len(), 1, "one message asks for all");
    let answer = pair.receive(question[0].1.clone()).expect("it knows");
    assert_eq!(pair.answer(answer.clone()), ["b"]);
    assert!(pair.answer(answer).is_empty(), "only once");
    assert!(pair.receive(late).is_some());
    assert_eq!(pair.proposed, ["a"]);
}

#[test]
fn abandoned_proposals_do_not_come_back() {
    let mut pair = Pair::new();
    let late = pair.send("abandoned");
    pair.sender.send((NodeId(3), 2), commands("kept"), &config()).expect("it is forwarded");
    pair.sender.abandon(|leader| leader == LEADER);
    pair.can_take = None;
    let answer = pair.receive(late).expect("it knows");
    assert!(pair.answer(answer).is_empty() && pair.resend().is_empty());
    assert_eq!(pair.sender.resend(NodeId(3)).len(), 1);
    assert_eq!(pair.sender.bytes, "kept".len());
}

#[test]
fn a_leader_that_could_not_answer_is_asked_again_within_a_heartbeat() {
    let mut pair = Pair::new();
    pair.send("a");
    pair.can_take = Some(false);
    let next = (Some(NodeId(3)), 2);
    let question = pair.sender.tick(next, &config());
    assert!(pair.receive(question[0].1.clone()).is_none(), "it still transfers its leadership");
    pair.can_take = None;
    let again: Vec<_> =
        (0..config().heartbeat_ticks).flat_map(|_| pair.sender.tick(next, &config())).collect();
    let answer = pair.receive(again[0].1.clone()).expect("it knows");
    assert_eq!(pair.answer(answer), ["a"]);
}

#[test]
fn a_leadership_that_is_over_gets_nothing_more() {
    let mut pair = Pair::new();
    let message = pair.send("a");
    pair.can_take = None;
    let answer = pair.receive(message).expect("it is told");
    assert_eq!(pair.answer(answer), ["a"]);
    let refused = pair.sender.send((LEADER, 1), commands("b"), &config());
    assert_eq!(refused, Err((commands("b"), DropReason::NoLeader)));
    assert!(pair.sender.send((LEADER, 3), commands("b"), &config()).is_ok(), "it leads again");
}

#[test]
fn a_leader_that_has_restarted_does_not_answer() {
    let mut pair = Pair::new();
    let message = pair.send("a");
    (pair.leader, pair.can_take) = (TakenForwards::default(), None);
    assert!(pair.receive(message).is_none());
}

#[test]
fn without_an_acknowledgement_messages_are_sent_again_and_later_given_up() {
    let mut pair = Pair::new();
    pair.send("a");
    let present = (Some(LEADER), 1);
    let config = config();
    let mut tick = || pair.sender.tick(present, &config);
    let interval = RETRY_HEARTBEATS * config.heartbeat_ticks;
    assert!((1..interval).all(|_| tick().is_empty()));
    assert_eq!(tick().len(), 1);
    let sent = (interval..config.election_ticks * MAX_AGE_ELECTIONS + interval).flat_map(|_| tick()).last();
    let Some((_, ClientMessage::Forward { id, proposals })) = sent else {
        panic!("its number is still needed")
    };
    assert_eq!((id.number, proposals.len()), (1, 0));
}

#[test]
fn what_is_unacknowledged_is_bounded() {
    let mut pair = Pair::new();
    pair.send("eleven byte");
    let refused = pair.sender.send((LEADER, 1), commands("b"), &config());
    assert_eq!(refused, Err((commands("b"), DropReason::Overloaded)));
}

#[test]
fn a_leader_that_takes_nothing_now_is_asked_again() {
    let mut pair = Pair::new();
    let message = pair.send("a");
    pair.can_take = Some(false);
    assert!(pair.receive(message).is_none());
    pair.can_take = Some(true);
    let again = pair.resend();
    assert!(pair.receive(again[0].clone()).is_none() && pair.proposed == ["a"]);
}
