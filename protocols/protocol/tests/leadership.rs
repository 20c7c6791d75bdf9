//! Tests the leader's bookkeeping that all protocols share, on its own, without a consensus core.

use bytes::Bytes;
use quorate_protocol::lease::VoterLease;
use quorate_protocol::{
    ClientMessage, Config, DropReason, Effect, Effects, Index, Leadership, Membership, Node, NodeId, Peer,
    Random, Seq,
};

const LEADER: NodeId = NodeId(1);

/// A message with the term it carries.
#[derive(Clone, Debug, PartialEq)]
struct Sent(u64, ClientMessage);

impl From<(u64, ClientMessage)> for Sent {
    fn from((term, message): (u64, ClientMessage)) -> Self {
        Sent(term, message)
    }
}

fn config() -> Config {
    Config { max_uncommitted_bytes: 3, heartbeat_ticks: 2, ..Config::new(LEADER, voters()) }
}

fn voters() -> Vec<NodeId> {
    (1..=3).map(NodeId).collect()
}

fn node() -> Node {
    let lease = VoterLease::new(&config(), false);
    Node::new(config(), Random::new(1), 1, Index(0), Vec::new(), |token| token, lease)
}

fn leadership() -> Leadership {
    let peers = [2, 3].map(|id| (NodeId(id), Peer::new(Index(1))));
    Leadership::new(peers.into_iter(), Index(0), [].iter())
}

#[test]
fn an_index_is_durable_at_the_leader_once_its_write_is() {
    let mut leader = leadership();
    leader.on_write(Seq(1), Index(4));
    leader.on_write(Seq(2), Index(9));
    leader.on_durable(Seq(1));
    assert_eq!(leader.durable_at(LEADER, LEADER), Index(4));
    let peer = leader.peers.get_mut(&NodeId(2)).expect("it is a peer");
    peer.acknowledged(Index(7));
    assert_eq!(leader.durable_at(LEADER, NodeId(2)), Index(7));
    leader.peers.get_mut(&NodeId(2)).expect("it is a peer").counts = false;
    assert_eq!(leader.durable_at(LEADER, NodeId(2)), Index(0));
}

#[test]
fn proposals_are_dropped_when_too_much_is_uncommitted() {
    let (mut leader, mut out) = (leadership(), Effects::<Sent>::new());
    let proposals = vec![Bytes::from_static(b"four")];
    assert_eq!(leader.admit(proposals.clone(), &config(), &mut out), Some(proposals.clone()));
    assert_eq!(leader.admit(proposals, &config(), &mut out), None);
    assert!(matches!(out[..], [Effect::Dropped { reason: DropReason::Overloaded, .. }]));
}

#[test]
fn check_quorum_wants_a_majority_heard_since_the_last_time() {
    let (mut leader, membership) = (leadership(), Membership::new(voters(), []));
    assert!(!leader.check_quorum(&node(), &membership));
    leader.peers.get_mut(&NodeId(3)).expect("it is a peer").active = true;
    assert!(leader.check_quorum(&node(), &membership));
    assert!(!leader.check_quorum(&node(), &membership));
}

#[test]
fn the_successor_has_the_highest_priority_above_the_leaders_and_is_up_to_date() {
    let (mut leader, membership) = (leadership(), Membership::new(voters(), []));
    for (id, priority) in [(2, 5), (3, 4)] {
        let peer = leader.peers.get_mut(&NodeId(id)).expect("it is a peer");
        peer.acknowledged(Index(1));
        (peer.active, peer.priority) = (true, priority);
    }
    let successor = |leader: &Leadership, priority, last| {
        let config = Config { priority, ..config() };
        leader.successor_by_priority(&config, &membership, Index(last), |_| true)
    };
    assert_eq!(successor(&leader, 0, 1), Some(NodeId(2)));
    assert_eq!((successor(&leader, 5, 1), successor(&leader, 0, 2)), (None, None));
    assert!(leader.begin_transfer(NodeId(3), LEADER, &membership));
    assert_eq!(successor(&leader, 0, 1), None, "a transfer is active");
}

#[test]
fn heartbeats_are_due_at_intervals_and_count_stalled_peers() {
    let mut leader = leadership();
    leader.peers.get_mut(&NodeId(2)).expect("it is a peer").sent(Index(0));
    assert!(!leader.tick(&config(), Peer::awaits_answer) && leader.tick(&config(), Peer::awaits_answer));
    assert!(leader.peers[&NodeId(2)].is_stalled(), "a probe is repeated after one interval");
    assert!(!leader.peers[&NodeId(3)].is_stalled());
}

#[test]
fn a_follower_forwards_proposals_in_numbered_messages() {
    let (mut node, mut out) = (node(), Effects::<Sent>::new());
    node.forward((5, 5), vec![Bytes::new()], &mut out);
    assert!(matches!(out[..], [Effect::Dropped { reason: DropReason::NoLeader, .. }]));
    node.leader = Some(NodeId(2));
    out.clear();
    (0..2).for_each(|_| node.forward((5, 5), vec![Bytes::new()], &mut out));
    let numbers = out.iter().map(|effect| match effect {
        Effect::Send { to: NodeId(2), message: Sent(5, ClientMessage::Forward { id, .. }), .. } => id.number,
        other => panic!("{other:?} forwards nothing"),
    });
    assert_eq!(numbers.collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn followers_take_turns_when_the_connection_to_the_leader_is_lost() {
    let membership = Membership::new(voters(), []);
    let mut node = node();
    (node.leader, node.timeout) = (Some(NodeId(3)), 1_000);
    node.on_connection_lost(NodeId(2), &membership);
    assert_eq!(node.timeout, 1_000, "it does not lead");
    node.on_connection_lost(NodeId(3), &membership);
    assert_eq!((node.timeout, node.has_recent_leader()), (2 * 2 + 1, false));
}
