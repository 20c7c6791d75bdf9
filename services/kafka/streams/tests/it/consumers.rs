//! Tests of the consumer protocol (KIP-848) on a shard's leader. The simulator adds faults.

use std::collections::BTreeSet;

use quorate_consumers::{Resolution, Topics};
use quorate_streams::consumer::classic::{Metadata, NamedPartitions, encode_assignment, parse_assignment};
use quorate_streams::consumer::*;
use quorate_streams::group::*;
use quorate_streams::limits::Limit;
use quorate_streams::settings::Edit;
use quorate_streams::settings::cluster::ClusterSettings;
use quorate_streams::{Command, Error};

use crate::assignors::topics;
use crate::common::{DAY_MS, START_MS, partition};
use crate::encodings::{check_at, stored};
use crate::leader::{GROUP, Leader, REBALANCE_MS, Reply, commit, join, sync};

struct Test {
    leader: Leader,
    topics: Topics,
}

fn named(id: &str) -> Identity {
    Identity { id: id.into(), instance: None }
}

/// Returns a full heartbeat of a consumer that owns these partitions of `t1`.
fn full(id: &str, epoch: i32, owned: &[u32]) -> Heartbeat {
    Heartbeat {
        id: id.into(),
        epoch,
        rebalance_timeout_ms: Some(REBALANCE_MS as u32),
        names: Some(["t1".into()].into()),
        owned: Some(owned.iter().map(|index| (1, *index)).collect()),
        ..Heartbeat::default()
    }
}

fn of_topic(indexes: &[u32]) -> NamedPartitions {
    [("t1".into(), indexes.into())].into()
}

fn classic_join(id: &str, owned: &[u32]) -> MemberCall {
    let mut join = join(&named(id), "old");
    join.member.protocols[0].1 =
        Metadata { names: ["t1".into()].into(), owned: of_topic(owned), rack: None }.encode();
    MemberCall::ClassicJoin(join)
}

fn request(call: MemberCall, resolution: Option<Resolution>) -> GroupCall {
    GroupCall::Member(Box::new(MemberRequest { call, user: String::new(), resolution }))
}

impl Test {
    fn new() -> Self {
        let mut leader = Leader::new();
        leader.call(GroupCall::Configure(vec![(GroupSetting::AssignmentInterval, Some(0))])).unwrap();
        Test { leader, topics: topics([2]) }
    }

    /// Returns a group in which `a` has both partitions in epoch 2, and `b` waits for one in epoch 3.
    fn with_two() -> Self {
        let mut test = Test::new();
        assert_eq!(test.beat(full("a", 0, &[])), Ok((2, vec![0, 1])));
        assert_eq!(test.beat(full("b", 0, &[])), Ok((3, vec![])));
        test
    }

    /// Returns a classic group in generation 1, whose member `old` has joined with both partitions.
    fn with_classic(assignment: bytes::Bytes) -> Self {
        let mut test = Test::new();
        test.leader.send(request(classic_join("", &[0, 1]), None));
        test.leader.pass(600);
        test.leader.call(sync(&named("old"), 1, vec![("old".into(), assignment)])).unwrap();
        test
    }

    /// Sends a call. Returns its second step, or its answer if it needs none.
    fn begin(&mut self, call: MemberCall) -> Result<GroupCall, Box<Reply>> {
        match self.leader.call(request(call.clone(), None)) {
            Ok(GroupAnswer::Lookup(lookup)) => {
                let topics = Some(self.topics.clone());
                Ok(request(call, Some(Resolution { lookup, topics, classic_topics: self.topics.clone() })))
            }
            reply => Err(Box::new(reply)),
        }
    }

    fn call(&mut self, call: MemberCall) -> Reply {
        self.begin(call).map_or_else(|reply| *reply, |second| self.leader.call(second))
    }

    /// Returns the member's epoch and its partitions.
    fn beat(&mut self, heartbeat: Heartbeat) -> Result<(i32, Vec<u32>), Error> {
        let GroupAnswer::Progress(it) = self.call(MemberCall::Heartbeat(heartbeat))? else { panic!() };
        Ok((it.epoch, it.assignment.into_iter().flatten().flat_map(|(_, indexes)| indexes).collect()))
    }

    fn classic_beat(&mut self, generation: i32) -> Reply {
        self.call(MemberCall::ClassicHeartbeat { identity: named("old"), generation })
    }

    /// Lets `old` join and sync after its heartbeat has asked for that.
    fn rejoin(&mut self, generation: i32, owned: &[u32]) -> (i32, Vec<u32>) {
        assert_eq!(self.classic_beat(generation), Err(Error::RebalanceInProgress));
        let Ok(GroupAnswer::Joined(Joined { group, .. })) = self.call(classic_join("old", owned)) else {
            panic!()
        };
        let synced = self.leader.call(sync(&named("old"), group.generation, Vec::new()));
        let Ok(GroupAnswer::Synced { assignment, .. }) = synced else { panic!("{synced:?}") };
        (group.generation, parse_assignment(&assignment).unwrap().into_values().flatten().collect())
    }

    /// Returns the group's state, and whether it uses the consumer protocol.
    fn listed(&mut self) -> Option<(GroupState, bool)> {
        let Ok(GroupAnswer::Typed(groups)) = self.leader.call(GroupCall::ListTyped) else { panic!() };
        groups.first().map(|(group, is_consumer)| (group.state, *is_consumer))
    }

    fn set(&mut self, name: &str, value: &str) {
        let settings = ClusterSettings::default().edited(&[(name.into(), Edit::Set(value.into()))], false);
        self.leader.shard.apply(START_MS, Command::SetSettings { expected: 0, settings: settings.unwrap() });
    }
}

#[test]
fn a_partition_moves_only_after_its_revocation_whichever_replica_leads() {
    let mut test = Test::with_two();
    for (heartbeat, epoch, assigned, state) in [
        (full("a", 2, &[0, 1]), 2, vec![0], GroupState::Reconciling),
        (Heartbeat { owned: None, ..full("a", 2, &[]) }, 2, vec![0], GroupState::Reconciling),
        (full("b", 3, &[]), 3, vec![], GroupState::Reconciling),
        (full("a", 2, &[0]), 3, vec![0], GroupState::Reconciling),
        (full("b", 3, &[]), 3, vec![1], GroupState::Stable),
        // The consumer has not got the answer with epoch 3.
        (full("a", 2, &[0]), 3, vec![0], GroupState::Stable),
    ] {
        assert_eq!(test.beat(heartbeat), Ok((epoch, assigned)));
        test.leader.change_leader(0);
        assert_eq!(test.listed(), Some((state, true)));
    }
    assert_eq!(test.beat(full("a", 2, &[0, 1])), Err(Error::FencedMemberEpoch));
    assert_eq!(test.beat(full("a", 4, &[0])), Err(Error::FencedMemberEpoch));
    assert_eq!(test.beat(full("c", 3, &[])), Err(Error::UnknownMember));
    assert_eq!(test.leader.call(commit(&named("a"), 2, &[0])), Ok(GroupAnswer::Done));
    for (id, epoch, index) in [("a", 2, 1), ("b", 2, 1), ("a", 4, 0)] {
        assert_eq!(test.leader.call(commit(&named(id), epoch, &[index])), Err(Error::StaleMemberEpoch));
    }
    assert_eq!(test.leader.call(commit(&named(""), -1, &[0])), Err(Error::UnknownMember));
}

#[test]
fn a_member_is_answered_only_once_its_state_is_stored() {
    let mut test = Test::new();
    let tokens = ["a", "b"].map(|id| test.begin(MemberCall::Heartbeat(full(id, 0, &[]))).unwrap());
    let tokens = tokens.map(|call| test.leader.send(call));
    test.leader.drop_last();
    test.leader.pass(100);
    assert_eq!((test.leader.proposed.len(), &test.leader.open), (1, &BTreeSet::from(tokens)));
    test.leader.change_leader(1);
    assert!(tokens.into_iter().all(|token| test.leader.reply(token) == Some(Err(Error::OutcomeUnknown))));
    assert_eq!(test.beat(full("b", 0, &[])), Ok((3, vec![])));
    test.beat(full("b", 3, &[])).unwrap();
    let applied = test.leader.shard.applied;
    test.beat(full("b", 3, &[])).unwrap();
    assert_eq!(test.leader.shard.applied, applied, "a heartbeat without news writes nothing");
}

#[test]
fn a_delayed_heartbeat_releases_nothing() {
    let mut test = Test::new();
    let delayed = test.begin(MemberCall::Heartbeat(full("a", 0, &[]))).unwrap();
    test.beat(full("a", 0, &[])).unwrap();
    test.beat(full("b", 0, &[])).unwrap();
    assert!(matches!(test.leader.call(delayed), Ok(GroupAnswer::Lookup(_))));
    assert_eq!(test.beat(full("b", 3, &[])), Ok((3, vec![])));
}

#[test]
fn members_time_out_and_then_their_group_expires() {
    let mut test = Test::with_two();
    let sweep = |test: &mut Test| {
        for now_ms in [START_MS, START_MS + 8 * DAY_MS] {
            test.leader.shard.apply(now_ms, Command::Sweep { now_ms });
        }
        test.leader.change_leader(0);
    };
    sweep(&mut test);
    for _ in 0..2 {
        assert_eq!(test.beat(full("a", 2, &[0, 1])), Ok((2, vec![0])));
        test.leader.pass(REBALANCE_MS / 2 + 100);
    }
    assert_eq!(test.beat(full("b", 3, &[])), Ok((4, vec![0, 1])));
    test.leader.pass(45_000);
    assert_eq!(test.leader.call(GroupCall::Delete), Err(Error::GroupNotEmpty));
    let delete =
        GroupCall::DeleteOffsets(vec![("t1".into(), partition(1, 0)), ("t2".into(), partition(2, 0))]);
    assert_eq!(test.leader.call(delete), Ok(GroupAnswer::Each(vec![Some(Error::GroupSubscribed), None])));
    test.leader.pass(100);
    assert_eq!(test.listed(), Some((GroupState::Empty, true)));
    assert!(!test.leader.is_active());
    sweep(&mut test);
    assert_eq!(test.leader.call(GroupCall::Describe), Err(Error::NoSuchGroup));
}

#[test]
fn the_assignment_follows_the_topics_after_its_interval() {
    let mut test = Test { leader: Leader::new(), topics: topics([1]) };
    assert_eq!(test.beat(full("a", 0, &[])), Ok((2, vec![0])));
    test.topics = topics([2]);
    assert_eq!(test.beat(full("a", 2, &[0])), Ok((2, vec![0])));
    assert_eq!(test.listed(), Some((GroupState::Assigning, true)));
    test.leader.pass(1_000);
    assert_eq!(test.beat(full("a", 2, &[0])), Ok((3, vec![0, 1])));
    test.topics.clear();
    assert_eq!(test.beat(full("a", 3, &[0, 1])), Ok((3, vec![])));
}

#[test]
fn a_static_member_restarts_without_a_rebalance() {
    let mut test = Test::new();
    let of = |id, epoch| Heartbeat { instance: Some("i".into()), ..full(id, epoch, &[]) };
    assert_eq!(test.beat(of("a", 0)), Ok((2, vec![0, 1])));
    assert_eq!(test.beat(of("b", 0)), Err(Error::UnreleasedInstance));
    assert_eq!(test.beat(of("a", -2)), Ok((-2, vec![])));
    assert_eq!(test.beat(of("b", 0)), Ok((2, vec![0, 1])));
    test.leader.change_leader(0);
    assert_eq!(test.beat(of("a", 2)), Err(Error::FencedInstance));
    test.leader
        .call(GroupCall::Leave(vec![Identity { id: String::new(), instance: Some("i".into()) }]))
        .unwrap();
    assert_eq!(test.call(classic_join("", &[])), Ok(GroupAnswer::Pending(String::new())));
    assert_eq!(test.listed(), Some((GroupState::Empty, false)));
}

#[test]
fn a_running_group_changes_its_protocol_and_back() {
    // The cooperative member has been told to give up partition 1, but may still have it.
    let mut test = Test::with_classic(encode_assignment(&of_topic(&[0])));
    assert_eq!(test.beat(full("new", 0, &[])), Ok((3, vec![])));
    test.leader.change_leader(0);
    assert_eq!(test.leader.call(commit(&named("old"), 1, &[1])), Ok(GroupAnswer::Done));
    assert_eq!(test.rejoin(1, &[0, 1]), (1, vec![0]));
    assert_eq!(test.beat(full("new", 3, &[])), Ok((3, vec![])));
    assert_eq!(test.rejoin(1, &[0]), (3, vec![0]));
    assert_eq!(test.beat(full("new", 3, &[])), Ok((3, vec![1])));
    assert_eq!(test.classic_beat(3), Ok(GroupAnswer::Done));
    test.beat(full("new", -1, &[])).unwrap();
    assert_eq!(test.rejoin(3, &[0]), (4, vec![0, 1]));
    assert_eq!(test.classic_beat(4), Ok(GroupAnswer::Done));
    test.leader.change_leader(0);
    assert_eq!(test.listed(), Some((GroupState::PreparingRebalance, false)));
    assert_eq!(test.leader.call(commit(&named("old"), 4, &[0, 1])), Ok(GroupAnswer::Done));
    assert_eq!(test.rejoin(4, &[0, 1]).0, 5);
    assert_eq!(test.leader.describe().1.leader, "old");
}

#[test]
fn a_refused_conversion_leaves_the_classic_group_alone() {
    let with_user_data = Test::with_classic(b"\0\0\0\0\0\0\0\0\0\x01x"[..].into());
    let [mut forbidden, mut full_group] = [(); 2].map(|()| Test::with_classic(Default::default()));
    forbidden.set("group.consumer.migration.policy", "downgrade");
    full_group.set("group.consumer.max.size", "1");
    let errors = [Error::GroupNotConvertible, Error::GroupNotConvertible, Error::GroupTooLarge];
    for (mut test, error) in [with_user_data, forbidden, full_group].into_iter().zip(errors) {
        assert_eq!(test.beat(full("new", 0, &[])), Err(error));
        assert_eq!(test.listed(), Some((GroupState::Stable, false)));
    }
}

#[test]
fn the_limits_of_a_shard_refuse_only_what_is_new() {
    let mut test = Test::with_two();
    test.leader.shard.apply(0, Command::SetLimits(vec![(Limit::Groups, 1), (Limit::MembershipBytes, 2_000)]));
    assert_eq!(test.beat(full("c", 0, &[])), Err(Error::GroupTooLarge));
    assert_eq!(test.beat(full("a", 2, &[0])), Ok((3, vec![0])));
    test.leader.group = "other".into();
    assert_eq!(test.beat(full("c", 0, &[])), Err(Error::TooManyGroups));
    let configure = GroupCall::Configure(vec![(GroupSetting::SessionTimeout, Some(50_000))]);
    assert_eq!(test.leader.call(configure), Err(Error::TooManyGroups));
}

#[test]
fn new_partitions_wait_for_room_in_a_full_shard() {
    let mut test = Test::with_two();
    test.leader.shard.apply(0, Command::SetLimits(vec![(Limit::MembershipBytes, 2_000)]));
    test.topics = topics([30]);
    assert_eq!(test.beat(full("a", 2, &[0])), Ok((3, vec![0])));
    assert_eq!(test.leader.kind.deferred_assignments(), 1);
    test.leader.shard.apply(0, Command::SetLimits(vec![(Limit::MembershipBytes, 1_000_000)]));
    assert_eq!(test.beat(full("a", 3, &[0])).unwrap().1.len(), 15);
    assert_eq!(test.leader.kind.deferred_assignments(), 0);
}

#[test]
fn a_classic_member_names_at_most_20_000_topics() {
    for (count, refusal) in [(20_000, None), (20_001, Some(Error::InconsistentProtocol))] {
        let names = (0..count).map(|number| format!("t{number}")).collect();
        let mut large = join(&named(""), "old");
        large.member.protocols[0].1 = Metadata { names, ..Metadata::default() }.encode();
        assert_eq!(Test::with_two().call(MemberCall::ClassicJoin(large)).err(), refusal);
    }
}

#[test]
fn the_protocols_of_a_join_share_one_limit_of_items() {
    let names = (0..7_000).map(|number| format!("t{number}")).collect();
    let metadata = Metadata { names, ..Metadata::default() }.encode();
    let mut large = join(&named(""), "old");
    large.member.protocols = vec![("range".into(), metadata); 16];
    assert_eq!(Test::with_two().call(MemberCall::ClassicJoin(large)), Err(Error::InconsistentProtocol));
}

#[test]
fn the_user_data_of_cooperative_sticky_does_not_prevent_a_conversion() {
    let mut test = Test::new();
    let MemberCall::ClassicJoin(mut sticky) = classic_join("", &[]) else { panic!() };
    sticky.member.protocols[0].0 = "cooperative-sticky".into();
    test.leader.send(request(MemberCall::ClassicJoin(sticky), None));
    test.leader.pass(600);
    let assignment = bytes::Bytes::from_static(b"\0\0\0\0\0\0\0\0\0\x01x");
    test.leader.call(sync(&named("old"), 1, vec![("old".into(), assignment)])).unwrap();
    test.beat(full("new", 0, &[])).unwrap();
}

#[test]
fn the_first_classic_rebalance_waits_as_long_as_is_set() {
    let mut test = Test::new();
    test.set("group.initial.rebalance.delay.ms", "3000");
    let token = test.leader.send(request(classic_join("", &[]), None));
    test.leader.pass(900);
    assert_eq!(test.leader.reply(token), None);
    assert_eq!(test.leader.describe().1.generation, 0);
    test.leader.pass(2_200);
    assert_eq!(test.leader.describe().1.generation, 1);
}

#[test]
fn no_classic_member_is_added_while_migration_is_disabled() {
    let mut test = Test::with_two();
    test.set("group.consumer.migration.policy", "disabled");
    assert_eq!(test.call(classic_join("", &[])), Err(Error::InconsistentProtocol));
}

#[test]
fn a_classic_member_cannot_choose_an_oversized_id() {
    assert_eq!(Test::with_two().call(classic_join(&"x".repeat(1_025), &[])), Err(Error::UnknownMember));
}

#[test]
fn encodings_do_not_change() {
    let mut test = Test::new();
    let heartbeat = MemberCall::Heartbeat(Heartbeat { assignor: Some(Assignor::Range), ..full("a", 0, &[]) });
    let edits = Vec::from(GroupSetting::ALL.map(|setting| (setting, Some(9))));
    let second = test.begin(heartbeat.clone()).unwrap();
    test.leader.send(second.clone());
    let proposal: quorate_streams::Proposal =
        quorate_protocol::codec::Reader::whole(test.leader.proposed[0].clone()).unwrap();
    let configure = Command::ConfigureGroup { name: GROUP.into(), edits: edits.clone() };
    check_at(7, "consumer-commands", [proposal.command, configure]);
    let calls = [
        second,
        request(classic_join("", &[]), None),
        request(MemberCall::ClassicHeartbeat { identity: named("old"), generation: 1 }, None),
        GroupCall::CheckEpoch { id: "a".into(), epoch: 2 },
        GroupCall::Describe,
        GroupCall::ListTyped,
        GroupCall::Configure(edits),
        GroupCall::Settings,
        GroupCall::ListConfigured,
    ];
    let mut answers = Vec::from_iter(calls.iter().flat_map(|call| test.leader.call(call.clone())));
    answers.extend(test.call(heartbeat));
    check_at(7, "consumer-calls", calls);
    check_at(7, "consumer-answers", answers);
    check_at(7, "consumer-stored", stored(&test.leader.shard));
}
