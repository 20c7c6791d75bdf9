//! Each of these tests gives a single node messages that a correct leader would never send, or would send in
//! another order.

use bytes::Bytes;
use quorate_protocol::{
    Ballot, Config, Consensus, Effect, Effects, Entry, EntryKind, Event, Index, LogId, Membership, NodeId,
    Random, Recovered, Role, Seq,
};
use quorate_raft::{Body, Message, Paper, Raft, Rules, Term};

fn ballot(round: u64) -> Ballot {
    Ballot { round, node: NodeId(1 + round % 3) }
}

fn id(index: u64, round: u64) -> LogId {
    LogId { ballot: ballot(round), index: Index(index) }
}

fn entry(index: u64, round: u64) -> Entry {
    Entry { id: id(index, round), kind: EntryKind::Command, data: Bytes::from_static(b"x") }
}

/// Creates node 3 of a group of three, with one log entry for each of `terms`.
fn follower<R: Rules>(terms: &[u64]) -> Raft<R> {
    let entries: Vec<Entry> = (1..).zip(terms).map(|(index, term)| entry(index, *term)).collect();
    let promised = Ballot { round: terms.last().copied().unwrap_or(0), node: NodeId(0) };
    let durable = Recovered { promised, entries, ..Recovered::default() };
    Raft::recover(Config::new(NodeId(3), (1..=3).map(NodeId).collect()), durable, Random::new(1))
}

fn receive<R: Rules>(raft: &mut Raft<R>, from: u64, term: u64, body: Body) -> Effects<Message> {
    let mut effects = Vec::new();
    let message = Message { term: Term(term), body };
    raft.step(Event::Receive { from: NodeId(from), message }, &mut effects);
    effects
}

fn sent(effects: &Effects<Message>) -> Vec<(Body, Seq)> {
    let sends = effects.iter().filter_map(|effect| match effect {
        Effect::Send { message, after, .. } => Some((message.body.clone(), *after)),
        _ => None,
    });
    sends.collect()
}

fn append(prev: LogId, entries: Vec<Entry>, commit: u64) -> Body {
    Body::Append { prev, entries, commit: Index(commit) }
}

/// Tells a follower that the leader has committed indexes 2 and 3, although the follower holds different
/// entries at those indexes. Returns the follower's commit index after a heartbeat and after an append.
fn told_of_unmatched_commits<R: Rules>() -> (Index, Index) {
    let mut raft = follower::<R>(&[1, 1, 1]);
    receive(&mut raft, 1, 2, Body::Heartbeat { commit: Index(3), round: 0 });
    let by_heartbeat = raft.status().commit;
    receive(&mut raft, 1, 2, append(id(1, 1), vec![], 3));
    (by_heartbeat, raft.status().commit)
}

#[test]
fn a_commit_index_applies_only_as_far_as_the_log_has_matched() {
    struct Unmatched;
    impl Rules for Unmatched {
        fn follower_commit(commit: Index, _: Index) -> Index {
            commit
        }
    }
    assert_eq!(told_of_unmatched_commits::<Paper>(), (Index(0), Index(1)));
    assert_eq!(
        told_of_unmatched_commits::<Unmatched>(),
        (Index(3), Index(3)),
        "the rule is what prevents it"
    );
}

#[test]
fn matched_entries_do_not_carry_over_to_the_next_leader() {
    let mut raft = follower::<Paper>(&[1, 1]);
    receive(&mut raft, 1, 2, append(id(2, 1), vec![entry(3, 2)], 1));
    assert_eq!(raft.status().commit, Index(1));
    receive(&mut raft, 2, 3, Body::Heartbeat { commit: Index(3), round: 0 });
    assert_eq!(raft.status().commit, Index(1));
    receive(&mut raft, 2, 3, append(id(2, 1), vec![], 3));
    assert_eq!(raft.status().commit, Index(2));
}

#[test]
fn an_acknowledgement_waits_for_all_that_was_written() {
    let mut raft = follower::<Paper>(&[1]);
    let effects = receive(&mut raft, 1, 2, append(id(1, 1), vec![entry(2, 2)], 0));
    assert_eq!(sent(&effects), [(Body::Accepted { matched: Index(2) }, Seq(2))], "term, then entries");
    // A repeated append writes nothing, but its acknowledgement still waits for the earlier write.
    let effects = receive(&mut raft, 1, 2, append(id(1, 1), vec![entry(2, 2)], 0));
    assert_eq!(sent(&effects), [(Body::Accepted { matched: Index(2) }, Seq(2))]);
}

#[test]
fn malformed_appends_are_dropped() {
    let mut raft = follower::<Paper>(&[1, 1]);
    let hole = vec![entry(3, 2), entry(5, 2)];
    let descending = vec![entry(3, 2), entry(4, 1)];
    let from_the_future = vec![entry(3, 9)];
    for entries in [hole, descending, from_the_future] {
        let effects = receive(&mut raft, 1, 2, append(id(2, 1), entries, 0));
        assert_eq!(sent(&effects), []);
        assert_eq!(raft.status().last, id(2, 1));
    }
    let far = LogId { ballot: ballot(2), index: Index(u64::MAX) };
    let effects = receive(&mut raft, 1, 2, append(far, vec![], 0));
    assert!(matches!(sent(&effects)[..], [(Body::Rejected { .. }, _)]));
    assert_eq!(raft.check(), Ok(()));
}

/// Returns node 3 as the leader of term 1, elected with the vote of node 1.
fn leader() -> Raft {
    let mut raft = follower::<Paper>(&[]);
    let mut effects = Vec::new();
    while effects.is_empty() {
        raft.step(Event::Tick, &mut effects);
    }
    let campaign = receive(&mut raft, 1, 1, Body::PreVoteReply { granted: true });
    let writes = campaign.iter().filter_map(|effect| match effect {
        Effect::Write { seq, .. } => Some(*seq),
        _ => None,
    });
    let vote = writes.max().expect("the vote is written");
    receive(&mut raft, 1, 1, Body::VoteReply { granted: true });
    // The candidate's own vote counts only once it is on disk. Otherwise a node that is a quorum by itself
    // could lead, crash, forget its vote, and vote for another node in the same term.
    assert_eq!(raft.status().role, Role::Candidate);
    raft.step(Event::Durable(vote), &mut effects);
    assert_eq!(raft.status().role, Role::Leader);
    raft
}

#[test]
fn replies_about_nonexistent_entries_are_dropped() {
    let mut raft = leader();
    receive(&mut raft, 1, 1, Body::Accepted { matched: Index(u64::MAX) });
    receive(&mut raft, 1, 1, Body::Rejected { prev: Index(u64::MAX), hint: id(u64::MAX, 1), lost: false });
    assert_eq!(raft.check(), Ok(()));
    assert_eq!(raft.status().commit, Index(0));
}

#[test]
fn a_second_leader_in_a_term_is_a_violation() {
    let mut raft = leader();
    receive(&mut raft, 1, 1, Body::Heartbeat { commit: Index(0), round: 0 });
    assert!(raft.check().is_err());
    assert!(raft.broken().is_some());
}

#[test]
fn a_leader_that_contradicts_what_is_committed_is_a_violation() {
    let committed = || {
        let mut raft = follower::<Paper>(&[1, 1]);
        receive(&mut raft, 1, 2, append(id(2, 1), vec![], 2));
        assert_eq!((raft.status().commit, raft.check()), (Index(2), Ok(())));
        raft
    };
    let mut raft = committed();
    receive(&mut raft, 2, 3, append(id(1, 1), vec![entry(2, 3)], 0));
    assert!(raft.check().is_err(), "another entry in its place");
    let mut raft = committed();
    receive(&mut raft, 2, 3, append(id(2, 3), vec![entry(3, 3)], 0));
    assert!(raft.check().is_err(), "another entry before what it sends");
}

#[test]
fn messages_from_itself_are_ignored_but_a_non_member_may_lead() {
    let heartbeat = || Body::Heartbeat { commit: Index(0), round: 0 };
    let mut raft = follower::<Paper>(&[1]);
    for from in [0, 3] {
        assert!(receive(&mut raft, from, 9, heartbeat()).is_empty());
    }
    assert_eq!(raft.status().promised.round, 1);
    // "A server accepts AppendEntries requests from a leader that is not part of the server's latest
    // configuration" (dissertation §4.1): the server may have missed the change that added the leader.
    receive(&mut raft, 4, 9, heartbeat());
    assert_eq!((raft.status().promised.round, raft.status().leader), (9, Some(quorate_protocol::NodeId(4))));
}

#[test]
fn a_snapshot_of_a_later_term_is_ignored() {
    for id in [id(9, 3), id(u64::MAX, 2)] {
        let mut raft = follower::<Paper>(&[1]);
        let effects = receive(&mut raft, 1, 2, Body::Snapshot { id, membership: Membership::default() });
        assert!(!effects.iter().any(|effect| matches!(effect, Effect::InstallSnapshot(_))), "{id}");
    }
}
