//! Tests that a leader does not add former members again when its applied state lags behind its log.
//!
//! The test uses Multi-Paxos, which makes the error likely: a new leader re-proposes the old entries that it
//! finds, so they are applied under its own ballot. Thus its state can be stale even after it has applied an
//! entry of that ballot. If the leader derived the desired membership from that state, it could give a vote
//! to a member that was removed and switched off.

use bytes::Bytes;
use quorate_group::Target;
use quorate_group::orderer::{Input, Limits, Orderer, Output};
use quorate_kv::{Member, Members};
use quorate_paxos::Paxos;
use quorate_protocol::{
    Ballot, Config, Consensus, Effect, Entry, EntryKind, Event, Index, LogId, Membership, NodeId, Random,
    Recovered, Role, Seq,
};

const OWN: NodeId = NodeId(1);

/// Returns a restarted replica. Its state is at Paxos slot (log index) 1, where members 1 and 2 were voters;
/// its log extends to slot 4, where this replica is the only voter.
fn restarted() -> Orderer<Paxos> {
    let ballot = Ballot { round: 3, node: OWN };
    let of = |voters: &[u64]| Membership::new(voters.iter().copied().map(NodeId), []);
    let entry = |index, kind, data| Entry { id: LogId { ballot, index: Index(index) }, kind, data };
    let start = LogId { ballot, index: Index(1) };
    let entries = vec![
        entry(2, EntryKind::Command, Bytes::from_static(b"remove node 2")),
        entry(3, EntryKind::Config, of(&[1, 2]).enter_joint(&of(&[1])).to_bytes()),
        entry(4, EntryKind::Config, of(&[1]).to_bytes()),
    ];
    let durable = Recovered {
        promised: ballot,
        base: start,
        applied: start,
        membership: of(&[1, 2]),
        entries,
        ..Recovered::default()
    };
    let core = Paxos::recover(Config::new(OWN, vec![]), durable, Random::new(7));
    Orderer::new(core, Limits::default())
}

/// Gives the replica an input, and reports each resulting write as durable at once. Returns the entries to
/// apply.
fn step(replica: &mut Orderer<Paxos>, input: Input<<Paxos as Consensus>::Message>) -> Vec<Entry> {
    let (mut out, mut applied) = (Vec::new(), Vec::new());
    replica.step(input, &mut out);
    replica.reconcile(|_| true, &mut out);
    while let Some(seq) = last_write(&out, &mut applied) {
        out.clear();
        replica.step(Event::Durable(seq).into(), &mut out);
    }
    applied
}

fn last_write<M>(out: &[Output<M>], applied: &mut Vec<Entry>) -> Option<Seq> {
    let mut last = None;
    for output in out {
        match output {
            Output::Core(Effect::Write { seq, .. }) => last = Some(*seq),
            Output::Apply(entries) => applied.extend(entries.iter().cloned()),
            _ => {}
        }
    }
    last
}

#[test]
fn a_state_that_lags_behind_the_log_may_not_change_the_membership() {
    let mut replica = restarted();
    let both = Target::of_members(&Members::founding([1, 2].map(|id| Member { id, ..Member::default() })));
    let mut applied = Vec::new();
    while replica.core().status().role != Role::Leader {
        applied.extend(step(&mut replica, Event::Tick.into()));
    }
    let (status, last) = (replica.core().status(), applied.last().map(|entry| entry.id.index));
    assert_eq!(last, Some(Index(5)), "what it found, and its no-op");
    assert!(
        applied.iter().all(|entry| entry.id.ballot == status.promised),
        "old entries, under its own ballot"
    );
    assert_eq!(status.membership.voters().nodes().len(), 1);

    // The state lags behind the log, so the target membership derived from it may be obsolete. In that target
    // member 2 votes. The leader must ignore it.
    for at in [2, 4] {
        step(&mut replica, Input::Target { target: both.clone(), at: Index(at) });
        assert_eq!(replica.core().status().membership, status.membership, "at {at}");
    }
    // The leader accepts a target membership once the state has applied all entries that the log held when
    // this leadership began.
    step(&mut replica, Input::Target { target: both.clone(), at: Index(5) });
    assert!(replica.core().status().membership.is_joint());
}
