//! Tests a survivor of a group that was rebuilt from another replica. The rebuilt log continues after a gap,
//! and may have dropped slots that the survivor holds. So its compaction does not show that they were chosen.

use quorate_paxos::{Body, Message, Paxos};
use quorate_protocol::{
    Ballot, Config, Consensus, Entry, EntryKind, Event, Index, LogId, NodeId, Random, Recovered,
};

/// Returns the commit index of a node with two uncommitted slots, once a peer has compacted up to `base`.
fn commit_after_compaction(base: u64) -> Index {
    let ballot = Ballot { round: 1, node: NodeId(2) };
    let id = |index| LogId { ballot, index: Index(index) };
    let entries = [1, 2].map(|index| Entry { id: id(index), kind: EntryKind::Command, data: "x".into() });
    let recovered = Recovered { promised: ballot, entries: entries.into(), ..Recovered::default() };
    let config = Config::new(NodeId(1), vec![NodeId(1), NodeId(2), NodeId(3)]);
    let mut node: Paxos = Paxos::recover(config, recovered, Random::new(1));
    let message = Message { ballot, body: Body::Compacted { base: id(base) } };
    node.step(Event::Receive { from: NodeId(2), message }, &mut Vec::new());
    node.status().commit
}

#[test]
fn no_slot_is_committed_across_a_rebuild() {
    assert_eq!(commit_after_compaction(1_000), Index(2));
    assert_eq!(commit_after_compaction((1 << 32) + 1), Index(0));
}
