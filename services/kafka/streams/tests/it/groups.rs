//! Scripts of Kafka's classic protocol for consumer groups.

use bytes::Bytes;
use quorate_streams::group::*;
use quorate_streams::limits::MAX_MEMBERSHIP_BYTES;
use quorate_streams::{Answer, Command, Error, Query};

use crate::common::{DAY_MS, START_MS, partition};
use crate::leader::*;

const DONE: Reply = Ok(GroupAnswer::Done);

fn dynamic(id: &str) -> Identity {
    Identity { id: id.into(), instance: None }
}

fn instance(id: &str, instance: &str) -> Identity {
    Identity { id: id.into(), instance: Some(instance.into()) }
}

/// Returns a consumer's first join request, which asks to be given this identity.
fn first_join(member: &Identity) -> GroupCall {
    GroupCall::Join(join(&Identity { id: String::new(), ..member.clone() }, &member.id))
}

fn rejoin(member: &Identity) -> GroupCall {
    GroupCall::Join(join(member, "unused"))
}

fn joined(reply: Option<Reply>) -> Joined {
    let Some(Ok(GroupAnswer::Joined(joined))) = reply else { panic!("{reply:?}") };
    joined
}

fn synced(assignment: &'static str) -> Reply {
    let assignment = assignment.into();
    Ok(GroupAnswer::Synced { protocol_type: "consumer".into(), protocol: "range".into(), assignment })
}

/// Gives each consumer its own id as its assignment.
fn assignments(members: &[&Identity]) -> Vec<(String, Bytes)> {
    members.iter().map(|member| (member.id.clone(), member.id.clone().into())).collect()
}

/// Returns a consumer group in which the members have joined generation 1. The first member leads.
fn assigning(members: &[&Identity]) -> Leader {
    let mut leader = Leader::new();
    let tokens: Vec<u64> = members.iter().map(|member| leader.send(first_join(member))).collect();
    leader.pass(500);
    for (position, token) in tokens.into_iter().enumerate() {
        let Joined { group, .. } = joined(leader.reply(token));
        assert_eq!((group.generation, &group.leader), (1, &members[0].id));
        assert_eq!(group.members.len(), if position == 0 { members.len() } else { 0 });
    }
    leader
}

fn stable(members: &[&Identity]) -> Leader {
    let mut leader = assigning(members);
    leader.call(sync(members[0], 1, assignments(members))).unwrap();
    leader
}

fn offset_count(leader: &Leader) -> usize {
    match leader.shard.state.query(&Query::Offsets { group: GROUP.into(), partitions: None }) {
        Answer::Offsets(offsets) => offsets.committed.len(),
        answer => panic!("{answer:?}"),
    }
}

#[test]
fn members_learn_their_assignment_only_after_it_is_stored() {
    let [a, b] = ["a", "b"].map(dynamic);
    let mut leader = assigning(&[&a, &b]);
    let tokens = [leader.send(sync(&b, 1, Vec::new())), leader.send(sync(&a, 1, assignments(&[&a, &b])))];
    let early = leader.send(commit(&a, 1, &[0]));
    assert_eq!(leader.reply(early), Some(Err(Error::RebalanceInProgress)));
    leader.drop_last();
    leader.pass(TICK_MS);
    assert_eq!(tokens.map(|token| leader.reply(token)), [None, None]);
    leader.apply_all();
    assert_eq!(tokens.map(|token| leader.reply(token)), [Some(synced("b")), Some(synced("a"))]);

    // A new coordinator goes on without a rebalance.
    leader.change_leader(0);
    leader.pass(SESSION_MS);
    assert_eq!(leader.call(heartbeat(&a, 1)), DONE);
    assert_eq!(leader.call(sync(&b, 1, Vec::new())), synced("b"));
}

#[test]
fn a_new_member_starts_a_rebalance_in_which_the_others_may_still_commit() {
    let [a, b] = ["a", "b"].map(dynamic);
    let mut leader = stable(&[&a]);
    let asking = GroupCall::Join(Join { needs_known_id: true, ..join(&dynamic(""), "b") });
    assert_eq!(leader.call(asking), Ok(GroupAnswer::IdRequired("b".into())));
    assert_eq!(leader.call(heartbeat(&a, 1)), DONE);
    let waiting = leader.send(rejoin(&b));
    leader.pass(1_000);
    assert_eq!(leader.reply(waiting), Some(Ok(GroupAnswer::Pending("b".into()))));
    assert_eq!(leader.call(heartbeat(&a, 1)), Err(Error::RebalanceInProgress));
    assert_eq!(leader.call(commit(&a, 1, &[0])), DONE);
    assert_eq!(joined(Some(leader.call(rejoin(&a)))).group.members.len(), 2);
    // `b` retries the join that was answered with `Pending`. The rebalance has ended in the meantime.
    assert_eq!(joined(Some(leader.call(rejoin(&b)))).group.generation, 2);
    assert_eq!(leader.call(sync(&a, 2, assignments(&[&a, &b]))), synced("a"));
    assert_eq!(leader.call(commit(&a, 1, &[0])), Err(Error::IllegalGeneration));
    assert_eq!(leader.call(commit(&dynamic("c"), 2, &[0])), Err(Error::UnknownMember));
    assert_eq!(leader.call(commit(&dynamic(""), -1, &[0])), Err(Error::UnknownMember));
}

#[test]
fn members_that_are_silent_or_do_not_take_part_are_removed() {
    let [a, b] = ["a", "b"].map(dynamic);
    let mut leader = stable(&[&a, &b]);
    leader.pass(SESSION_MS);
    assert_eq!(leader.call(heartbeat(&a, 1)), DONE);
    leader.pass(TICK_MS);
    assert_eq!(leader.call(heartbeat(&b, 1)), Err(Error::UnknownMember));
    // The other consumer sends heartbeats, but does not join.
    for _ in 0..REBALANCE_MS / 1_000 {
        assert_eq!(leader.call(heartbeat(&a, 1)), Err(Error::RebalanceInProgress));
        leader.pass(1_000);
    }
    assert_eq!(leader.call(heartbeat(&a, 1)), Err(Error::UnknownMember));
    assert!(!leader.is_active());

    // This leading consumer sends heartbeats, but no assignment.
    let mut leader = assigning(&[&a]);
    for _ in 0..=REBALANCE_MS / 1_000 {
        assert_eq!(leader.call(heartbeat(&a, 1)), DONE);
        leader.pass(1_000);
    }
    assert_eq!(leader.describe().0, GroupState::Empty);
}

#[test]
fn a_member_without_a_common_protocol_is_refused() {
    let a = dynamic("a");
    let mut leader = stable(&[&a]);
    let mut sticky = join(&dynamic(""), "b");
    sticky.member.protocols[0].0 = "sticky".into();
    for refused in [sticky, Join { protocol_type: "connect".into(), ..join(&dynamic(""), "b") }] {
        assert_eq!(leader.call(GroupCall::Join(refused)), Err(Error::InconsistentProtocol));
    }
    assert_eq!(leader.call(heartbeat(&a, 1)), DONE);
}

#[test]
fn a_static_member_returns_without_a_rebalance_and_fences_its_predecessor() {
    let [a, old, new] = [dynamic("a"), instance("old", "i"), instance("new", "i")];
    let mut leader = stable(&[&a, &old]);
    let returned = joined(Some(leader.call(first_join(&new))));
    assert_eq!((returned.group.generation, returned.keeps_assignment), (1, true));
    for _ in 0..2 {
        assert_eq!(leader.call(sync(&new, 1, Vec::new())), synced("old"));
        assert_eq!(leader.call(heartbeat(&a, 1)), DONE);
        for call in [heartbeat(&old, 1), commit(&old, 1, &[0]), rejoin(&old)] {
            assert_eq!(leader.call(call), Err(Error::FencedInstance));
        }
        leader.change_leader(0);
    }
    let leave = GroupCall::Leave(vec![instance("", "i"), instance("", "other")]);
    assert_eq!(leader.call(leave), Ok(GroupAnswer::Each(vec![None, Some(Error::UnknownMember)])));
    assert_eq!(leader.call(heartbeat(&a, 1)), Err(Error::RebalanceInProgress));
}

/// Clients treat `FencedInstance` as fatal, but join again after `UnknownMember`.
#[test]
fn a_static_member_whose_id_was_not_stored_is_not_fenced_by_its_predecessor() {
    let [old, new, newest] = ["old", "new", "newest"].map(|id| instance(id, "i"));
    let mut leader = stable(&[&old]);
    assert_eq!(joined(Some(leader.call(rejoin(&old)))).group.generation, 2);
    assert_eq!(joined(Some(leader.call(first_join(&new)))).group.generation, 3);
    leader.change_leader(0);
    assert_eq!(leader.call(sync(&new, 3, Vec::new())), Err(Error::UnknownMember));
    assert!(joined(Some(leader.call(first_join(&newest)))).keeps_assignment);
}

#[test]
fn a_commit_is_acknowledged_only_if_it_is_applied() {
    let a = dynamic("a");
    let mut leader = stable(&[&a]);
    let dropped = leader.send(commit(&a, 1, &[0]));
    leader.drop_last();
    leader.pass(TICK_MS);
    assert_eq!(leader.reply(dropped), Some(Err(Error::Overloaded)));
    let tokens = [1, 2].map(|index| leader.send(commit(&a, 1, &[index])));
    leader.change_leader(1);
    assert!(tokens.iter().all(|token| leader.reply(*token) == Some(Err(Error::OutcomeUnknown))));
    assert_eq!(offset_count(&leader), 1);
}

#[test]
fn offsets_are_deleted_or_expire_only_when_no_member_needs_them() {
    let a = dynamic("a");
    let mut leader = stable(&[&a]);
    assert_eq!(leader.call(commit(&a, 1, &[0, 1])), DONE);
    let delete = GroupCall::DeleteOffsets(vec![("t".into(), partition(1, 0)), ("u".into(), partition(1, 1))]);
    assert_eq!(leader.call(delete), Ok(GroupAnswer::Each(vec![Some(Error::GroupSubscribed), None])));
    assert_eq!(leader.call(GroupCall::Delete), Err(Error::GroupNotEmpty));
    let count_on_day = |leader: &mut Leader, day: u64| {
        leader.shard.apply(0, Command::Sweep { now_ms: START_MS + day * DAY_MS });
        offset_count(leader)
    };
    assert_eq!([0, 30].map(|day| count_on_day(&mut leader, day)), [1, 1]);
    leader.call(GroupCall::Leave(vec![a])).unwrap();
    assert_eq!([31, 38, 39].map(|day| count_on_day(&mut leader, day)), [1, 1, 0]);
    assert_eq!(leader.call(GroupCall::Describe), Err(Error::NoSuchGroup));
}

#[test]
fn a_sweep_whose_majority_has_a_late_clock_does_not_make_offsets_expire_early() {
    let mut leader = Leader::new();
    assert_eq!(leader.call(commit(&dynamic(""), -1, &[0])), DONE);
    let mut count_after_sweep = |time_ms: u64, now_ms: u64| {
        let sweep = Command::Sweep { now_ms };
        leader.shard.apply(if sweep.needs_time() { time_ms } else { 0 }, sweep);
        offset_count(&leader)
    };
    assert_eq!(count_after_sweep(START_MS, START_MS - 365 * DAY_MS), 1);
    assert_eq!([1, 8].map(|day| START_MS + day * DAY_MS).map(|ms| count_after_sweep(ms, ms)), [1, 0]);
}

#[test]
fn refused_joins_do_not_use_up_the_memory_for_members() {
    let mut leader = Leader::new();
    let metadata = Bytes::from(vec![0; 1 << 20]);
    let mut large = join(&dynamic(""), "a");
    large.member.protocols[0].1 = metadata;
    for _ in 0..2 * (MAX_MEMBERSHIP_BYTES >> 20) {
        let refused = Join { protocol_type: String::new(), ..large.clone() };
        assert_eq!(leader.call(GroupCall::Join(refused)), Err(Error::InconsistentProtocol));
        leader.pass(TICK_MS);
    }
    assert!(!leader.is_active());
}

#[test]
fn a_new_assignment_does_not_count_together_with_the_one_that_it_replaces() {
    let member = dynamic("a");
    let mut leader = assigning(&[&member]);
    let large =
        vec![(member.id.clone(), Bytes::from(vec![0; quorate_streams::limits::MAX_GROUP_BYTES * 2 / 3]))];
    assert!(leader.call(sync(&member, 1, large.clone())).is_ok());
    assert_eq!(joined(Some(leader.call(rejoin(&member)))).group.generation, 2);
    assert!(leader.call(sync(&member, 2, large)).is_ok());
}
