//! Scripts for detectors that ping each other. The simulator tests them together with consensus.

use std::collections::BTreeSet;

use quorate_detector::{Action, Condition, Detector, DiskSample, Dropout, LocalReplica, Space, Timing};
use quorate_golden::encodings::{Form, check, variant};
use quorate_protocol::{Membership, NodeId};

const TICK_MS: u64 = 100;
const KEYSPACE: u32 = 1;
const SHARD: u32 = 2;
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const A: NodeId = ALL[0];
const B: NodeId = ALL[1];
const C: NodeId = ALL[2];
const STALLED: DiskSample = DiskSample { pending_write: Some(1), space: Space::Ample };

struct Member {
    detector: Detector,
    disk: DiskSample,
    actions: Vec<Action>,
}

struct Cluster {
    members: [Member; 3],
    /// The directions in which packets vanish.
    cut: BTreeSet<(NodeId, NodeId)>,
    loses_pongs: bool,
    keyspace_voters: &'static [NodeId],
}

fn connected(own: NodeId) -> Detector {
    let mut detector = Detector::new(own, Timing::new(1_000));
    for peer in ALL.into_iter().filter(|peer| *peer != own) {
        detector.add_peer(peer);
        detector.on_connected(peer);
    }
    detector
}

impl Cluster {
    fn new() -> Cluster {
        let member =
            |own| Member { detector: connected(own), disk: DiskSample::default(), actions: Vec::new() };
        let mut cluster = Cluster {
            members: ALL.map(member),
            cut: BTreeSet::new(),
            loses_pongs: false,
            keyspace_voters: &ALL,
        };
        cluster.run(1_000);
        cluster
    }

    fn at(&mut self, id: NodeId) -> &mut Member {
        &mut self.members[id.0 as usize - 1]
    }

    fn of(&self, id: NodeId) -> &Detector {
        &self.members[id.0 as usize - 1].detector
    }

    fn isolate(&mut self, id: NodeId) {
        self.cut.extend(ALL.into_iter().flat_map(|other| [(id, other), (other, id)]));
    }

    fn run(&mut self, time_ms: u64) {
        let replicas =
            [(KEYSPACE, self.keyspace_voters), (SHARD, &ALL)].map(|(group, voters)| LocalReplica {
                group,
                membership: Membership::new(voters.iter().copied(), []),
                needs_space: group == SHARD,
            });
        for _ in 0..time_ms / TICK_MS {
            for Member { detector, disk, actions } in &mut self.members {
                let listed = if detector.needs_replicas() { &replicas[..] } else { &[] };
                actions.extend(detector.tick(TICK_MS, *disk, listed));
            }
            for (from, to) in ALL.into_iter().flat_map(|from| ALL.map(|to| (from, to))) {
                if !self.cut.contains(&(from, to)) {
                    let condition = self.of(from).condition().clone();
                    self.at(to).detector.on_condition(from, condition);
                    if !self.cut.contains(&(to, from)) && !self.loses_pongs {
                        self.at(from).detector.on_pong(to);
                    }
                }
            }
        }
    }

    fn each<T>(&self, read: impl Fn(&Condition) -> T) -> [T; 3] {
        ALL.map(|id| read(self.of(id).condition()))
    }
}

#[test]
fn each_question_has_its_own_patience_with_a_silent_peer() {
    let mut cluster = Cluster::new();
    cluster.isolate(C);
    let answers = [1_000, 100, 1_000, 7_000, 1_200].map(|time_ms| {
        cluster.run(time_ms);
        let a = cluster.of(A);
        [a.is_responsive(C), a.is_up(C), a.is_alive(C), a.was_alive_within(C, 9_000)].map(u8::from)
    });
    assert_eq!(answers, [[1, 1, 1, 1], [0, 1, 1, 1], [0, 0, 0, 1], [0, 0, 0, 1], [0, 0, 0, 0]]);
    cluster.at(A).actions.retain(|action| *action != Action::Announce);
    assert_eq!(cluster.at(A).actions, [Action::Suspect(C), Action::AbortCalls(C), Action::Reconnect(C)]);
    assert_eq!(cluster.each(|it| it.handicap.is_none()), [true; 3], "no link is blamed");
}

#[test]
fn a_peer_that_hangs_before_its_first_ping_is_silent() {
    let mut detector = connected(A);
    (0..11).for_each(|_| _ = detector.tick(TICK_MS, DiskSample::default(), &[]));
    assert!(detector.is_silent(B));
    detector.on_pong(B);
    assert!(!detector.is_silent(B) && detector.is_responsive(B));
}

#[test]
fn a_peer_that_resumes_is_silent_until_it_is_connected_again() {
    let mut detector = connected(A);
    (0..21).for_each(|_| _ = detector.tick(TICK_MS, DiskSample::default(), &[]));
    detector.on_disconnected(B);
    detector.on_pong(B);
    assert!(detector.is_silent(B) && detector.was_alive_within(B, 9_000));
    detector.on_connected(B);
    assert!(!detector.is_silent(B) && detector.is_responsive(B));
}

#[test]
fn a_peer_that_has_ended_is_unlisted_at_once_and_is_up_with_its_next_connection() {
    let mut cluster = Cluster::new();
    cluster.isolate(C);
    [A, B].into_iter().for_each(|id| cluster.at(id).detector.on_disconnected(C));
    cluster.run(TICK_MS);
    assert!(!cluster.of(A).was_alive_within(C, 9_000));
    cluster.run(5_000);
    cluster.at(A).detector.on_connected(C);
    assert!(cluster.of(A).is_responsive(C));
}

#[test]
fn neither_a_pause_of_this_member_nor_a_congested_link_causes_a_suspicion() {
    let mut cluster = Cluster::new();
    cluster.at(A).detector.tick(TICK_MS, STALLED, &[]);
    cluster.at(A).detector.tick(60_000, STALLED, &[]);
    assert!(cluster.of(A).is_responsive(B) && cluster.of(A).condition().handicap.is_none());
    cluster.loses_pongs = true;
    cluster.run(10_000);
    assert!(cluster.of(A).is_responsive(B));
}

#[test]
fn both_ends_of_a_link_that_is_broken_in_one_direction_hand_over_until_it_has_been_stable() {
    let mut cluster = Cluster::new();
    cluster.cut.insert((A, B));
    cluster.run(2_300);
    assert_eq!(ALL.map(|id| cluster.of(id).successor(SHARD, ALL.into_iter())), [Some(C), Some(C), None]);
    assert!(!cluster.of(A).is_up(B) && cluster.of(A).is_alive(B));
    cluster.at(B).detector.on_connected(A);
    assert!(!cluster.of(B).is_up(A), "a handshake proves only one direction");
    cluster.cut.clear();
    cluster.run(4_000);
    assert!(cluster.of(A).is_up(B) && !cluster.of(C).can_lead(A, SHARD));
    cluster.run(2_000);
    assert!(cluster.of(C).can_lead(A, SHARD));
}

#[test]
fn a_member_whose_disk_hangs_hands_over_drops_out_and_catches_up_before_it_leads() {
    let mut cluster = Cluster::new();
    cluster.at(A).disk = STALLED;
    cluster.run(1_200);
    assert!(cluster.of(A).successor(SHARD, ALL.into_iter()).is_some() && cluster.of(B).is_up(A));
    assert_eq!(cluster.of(B).choose_replica(SHARD, [A, C].into_iter()), Some(C));
    cluster.run(1_200);
    let b = cluster.of(B);
    assert!(b.is_reachable(A) && !b.is_up(A) && !b.is_alive(A) && !cluster.of(A).is_up(B));
    assert!(cluster.at(B).actions.contains(&Action::AbortCalls(A)));
    cluster.at(A).disk = DiskSample::default();
    cluster.run(5_200);
    assert!(cluster.of(B).is_up(A) && !cluster.of(B).can_lead(A, SHARD));
    cluster.run(5_200);
    assert!(cluster.of(B).can_lead(A, SHARD));
}

#[test]
fn a_group_that_needs_a_member_prevents_its_dropout_only_while_its_disk_works() {
    let mut cluster = Cluster::new();
    cluster.keyspace_voters = &[A, B];
    let full = DiskSample { pending_write: None, space: Space::Full };
    let dropouts = [(full, 3_000), (STALLED, 7_000), (STALLED, 1_200), (DiskSample::default(), TICK_MS)].map(
        |(disk, time_ms)| {
            cluster.at(A).disk = disk;
            cluster.run(time_ms);
            cluster.of(B).dropout_of(A)
        },
    );
    assert_eq!(dropouts, [None, None, Some(Dropout::DiskStalled), None]);
}

#[test]
fn a_member_whose_peer_port_is_blocked_hears_nobody_and_resets_its_links_afterwards() {
    let mut cluster = Cluster::new();
    cluster.cut.extend([(B, A), (C, A)]);
    cluster.run(1_100);
    assert_eq!(ALL.map(|id| cluster.of(id).hears_nobody()), [true, false, false]);
    cluster.cut.remove(&(B, A));
    cluster.run(2 * TICK_MS);
    assert!(!cluster.of(A).hears_nobody());
    assert!(cluster.at(A).actions.contains(&Action::ResetLink { peer: B, group: None }));
}

#[test]
fn a_replica_is_cut_off_only_without_both_its_leader_and_a_quorum() {
    let mut cluster = Cluster::new();
    cluster.isolate(C);
    cluster.run(2_200);
    let five = Membership::new((1..=5).map(NodeId), []);
    let verdicts = [Some(A), Some(B), Some(C), None].map(|leader| cluster.of(A).is_cut_off(&five, leader));
    assert_eq!(verdicts, [true, false, true, true]);
    assert!(!cluster.of(A).is_cut_off(&Membership::new(ALL, []), Some(C)));
}

#[test]
fn a_disk_that_is_busy_with_one_write_after_another_is_healthy() {
    let mut cluster = Cluster::new();
    for write in 0..20 {
        cluster.at(A).disk.pending_write = Some(write);
        cluster.run(900);
    }
    assert!(cluster.of(A).condition().handicap.is_none());
}

#[test]
fn a_member_withdraws_as_its_disk_fills_but_returns_when_it_is_needed() {
    let mut cluster = Cluster::new();
    let withdrawn = |cluster: &Cluster| [KEYSPACE, SHARD].map(|group| cluster.of(B).has_withdrawn(A, group));
    for (space, expected) in [(Space::Low, [false, true]), (Space::Full, [true, true])] {
        cluster.at(A).disk.space = space;
        cluster.run(1_200);
        assert_eq!(withdrawn(&cluster), expected);
    }
    cluster.isolate(C);
    cluster.run(2_200);
    assert_eq!(withdrawn(&cluster), [false, false]);
}

#[test]
fn a_withdrawn_member_returns_if_the_others_do_not_reach_each_other() {
    let mut cluster = Cluster::new();
    cluster.at(A).disk.space = Space::Full;
    cluster.run(1_200);
    assert!(cluster.of(B).has_withdrawn(A, SHARD));
    cluster.cut.insert((B, C));
    cluster.run(1_500);
    assert!(!cluster.of(B).has_withdrawn(A, SHARD));
}

#[test]
fn a_link_that_waits_for_a_dial_is_not_lastingly_broken() {
    let mut cluster = Cluster::new();
    cluster.cut.insert((A, B));
    cluster.run(6_000);
    assert!(!cluster.of(A).has_lastingly_broken_link());
    cluster.run(4_000);
    assert!(cluster.of(A).has_lastingly_broken_link());
}

#[test]
fn a_fault_of_the_majority_withdraws_nobody() {
    for disk in [STALLED, DiskSample { pending_write: None, space: Space::Full }] {
        let mut cluster = Cluster::new();
        cluster.at(A).disk = disk;
        cluster.run(500);
        cluster.at(B).disk = disk;
        for _ in 0..100 {
            cluster.run(TICK_MS);
            assert_eq!(cluster.each(|it| it.has_withdrawn(SHARD)), [false; 3]);
        }
        cluster.at(A).disk = DiskSample::default();
        cluster.run(TICK_MS);
        assert!(!cluster.of(A).is_disk_stalled(), "the member is ready as soon as its write returns");
    }
}

#[test]
fn a_diverged_replica_is_a_worse_leader_than_any_other() {
    let mut cluster = Cluster::new();
    cluster.at(A).detector.set_diverged(KEYSPACE, true);
    cluster.at(B).disk.space = Space::Low;
    cluster.run(200);
    assert_eq!(
        [KEYSPACE, SHARD].map(|group| cluster.of(A).successor(group, [B].into_iter())),
        [Some(B), None]
    );
    assert_eq!([KEYSPACE, SHARD].map(|group| cluster.of(B).can_lead(A, group)), [false, true]);
}

#[test]
fn the_encodings_are_those_of_level_7() {
    let mut condition = Condition {
        heard: [A, B].into(),
        reached: [B].into(),
        dropout: Some(Dropout::DiskFull),
        withdrawn: [SHARD].into(),
        diverged: [KEYSPACE].into(),
        ..Condition::default()
    };
    condition.handicap.is_low_on_space = true;
    check("tests/encodings/conditions-level-7.txt", &Form::of(variant), [condition]);
    check(
        "tests/encodings/dropouts-level-7.txt",
        &Form::of(variant),
        [Dropout::DiskStalled, Dropout::DiskFull],
    );
}
