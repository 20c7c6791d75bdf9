//! Computes the states of the Chord nodes on which Zave's invariant is checked.
//!
//! While a reply or a `Leaving` message is in flight, its receiver is checked as if the message had already
//! arrived. This is sound for a reply, because a node that is waiting for one does not show its predecessor
//! and successors to other nodes. So no other node can tell whether the reply has arrived yet.
//!
//! A duplicated request has two replies, and either may arrive first. So there are several cases (`CASES`).
//! The invariant must hold in at least one case, but a node may fail or leave only if that is safe in all.

use quorate_checker::Violation;
use quorate_checker::chord_ring::{self, Node};
use quorate_chord::{Effect, Event, Message, Phase, Rules, View};
use quorate_protocol::NodeId;

use super::member::{Member, place_of};
use super::node_id;

/// Converts a Chord node's state to the type on which the ring's invariant is checked.
pub fn node(view: &View) -> Node {
    Node {
        id: view.own.id.0,
        member: view.phase == Phase::Member,
        alone: view.alone,
        predecessor: view.predecessor.map(|peer| peer.id.0),
        successors: view.successors.iter().map(|peer| peer.id.0).collect(),
    }
}

/// Which reply the invariant check assumes a node to receive, if several are in flight to it.
#[derive(Clone, Copy)]
enum InFlight {
    First,
    Last,
    None,
}

/// The cases to check. Each pair says which of the replies in flight arrives, and whether the `Leaving`
/// messages of departed nodes arrive.
const CASES: [(InFlight, bool); 6] = [
    (InFlight::First, true),
    (InFlight::Last, true),
    (InFlight::None, true),
    (InFlight::First, false),
    (InFlight::Last, false),
    (InFlight::None, false),
];

/// Returns the states that all running nodes will have in one of the `CASES`, assuming that the `Leaving`
/// messages in `additional` arrive too.
fn views<R: Rules + Clone>(
    nodes: &[Member<R>],
    (reply, farewells): (InFlight, bool),
    additional: &[(NodeId, Message)],
) -> Vec<Node> {
    let up = nodes.iter().filter_map(|node| Some((node, node.process()?)));
    up.map(|(own, process)| {
        let mut received: Vec<Message> = Vec::new();
        if let Some((_, peer, token)) = process.view.asking {
            let mut replies = nodes[place_of(peer.node)].replies(node_id(own.place()), token);
            let message = match reply {
                InFlight::First => replies.next(),
                InFlight::Last => replies.last(),
                InFlight::None => None,
            };
            received.extend(message.cloned());
        }
        let for_own =
            |(to, message): &(NodeId, Message)| (*to == node_id(own.place())).then(|| message.clone());
        let sent = nodes.iter().filter(|_| farewells).flat_map(Member::farewells);
        received.extend(sent.chain(additional).filter_map(for_own));
        if received.is_empty() {
            return node(&process.view);
        }
        let mut chord = process.chord.clone();
        for message in received {
            let from = match &message {
                Message::State { own, .. } | Message::Leaving { own, .. } => own.node,
                _ => continue,
            };
            chord.step(Event::Receive { from, message }, &mut Vec::new());
        }
        node(&chord.view())
    })
    .collect()
}

/// Checks Zave's invariant of a Chord ring. It must hold under at least one of the assumptions in `CASES`
/// about which messages in flight arrive.
pub fn check<R: Rules + Clone>(nodes: &[Member<R>], principals: usize) -> Result<(), Violation> {
    let check = |case| chord_ring::check(&views(nodes, case, &[]), principals);
    check(CASES[0]).or_else(|violation| {
        if CASES[1..].iter().any(|case| check(*case).is_ok()) { Ok(()) } else { Err(violation) }
    })
}

/// Returns true if the node `gone` may fail without violating the assumptions of Zave's theorem. If `leaves`
/// is true, checks instead that the node may leave voluntarily, whether or not its `Leaving` messages arrive.
pub fn may_go<R: Rules + Clone>(nodes: &[Member<R>], gone: usize, leaves: bool, principals: usize) -> bool {
    let Some(process) = nodes[gone].process() else { return false };
    let mut effects = Vec::new();
    if leaves {
        process.chord.clone().step(Event::Leave, &mut effects);
    }
    let farewells: Vec<(NodeId, Message)> = (effects.into_iter())
        .filter_map(|effect| match effect {
            Effect::Send { to, message } => Some((to, message)),
            _ => None,
        })
        .collect();
    let id = process.view.own.id.0;
    let is_safe = |case, farewells| chord_ring::may_go(&views(nodes, case, farewells), id, principals);
    CASES.into_iter().all(|case| is_safe(case, &farewells[..]) && is_safe(case, &[]))
}
