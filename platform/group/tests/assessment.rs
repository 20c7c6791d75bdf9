//! Tests the assessment of a cluster's health, the guards against unsafe commands, and the recovery plan. On
//! small clusters, their results are compared with what the cluster can really serve.

#[path = "assessment/erasure.rs"]
mod erasure;
#[path = "assessment/faults.rs"]
mod faults;
#[path = "assessment/progress.rs"]
mod progress;
#[path = "assessment/voters.rs"]
mod voters;
#[path = "assessment/zones.rs"]
mod zones;

use std::sync::Arc;

use quorate_group::FIRST_GROUP;
use quorate_group::cluster::assessment::{Health, State, Survey, tolerance};
use quorate_group::cluster::placement;
use quorate_group::cluster::recovery::{Fate, Obstacle};
use quorate_group::cluster::report::{BlocksReport, DiskSpace, MemberReport, ReplicaReport};
use quorate_kv::{
    Directory, DirectoryChange, GroupKind, Member, Members, NodeSettings, Placement, Rebuild, Recovery,
};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::{Index, Membership, NodeId, PeerStatus, Random};

fn membership(voters: &[u64]) -> Membership {
    Membership::new(voters.iter().copied().map(NodeId), [])
}

/// A survey of a test cluster. All replicas are reported as up to date until a test edits the reports.
struct Cluster(Survey);

impl Cluster {
    fn of(size: u64) -> Self {
        let member =
            |id| Member { id, name: format!("m{id}"), client_urls: vec!["url".into()], ..Member::default() };
        let blocks = BlocksReport { is_counted: true, is_usable: true, ..BlocksReport::default() };
        let report = MemberReport { blocks, ..MemberReport::default() };
        let mut cluster = Cluster(Survey {
            members: Arc::new(Members::founding((1..=size).map(member))),
            directory: Arc::default(),
            answers: (1..=size).map(|id| (id, Some(report.clone()))).collect(),
        });
        cluster.run(FIRST_GROUP, &Vec::from_iter(1..=size));
        cluster
    }

    fn directory(&mut self) -> &mut Directory {
        Arc::make_mut(&mut self.0.directory)
    }

    fn change(&mut self, change: &DirectoryChange) {
        let voters: Vec<u64> = self.0.members.full_members().collect();
        self.directory().change(change, &voters).expect("a valid change");
    }

    fn report(&mut self, member: u64) -> &mut MemberReport {
        self.0.answers.get_mut(&member).and_then(Option::as_mut).expect("it reports")
    }

    fn replica(&mut self, member: u64, group: u32) -> &mut ReplicaReport {
        self.report(member).replicas.entry(group).or_default()
    }

    /// Starts the replicas of a group. Each replica claims to lead, so that the group has a leader whichever
    /// member a test stops.
    fn run(&mut self, group: u32, voters: &[u64]) {
        let replica = ReplicaReport { membership: membership(voters), is_leader: true, ..Default::default() };
        voters.iter().for_each(|member| *self.replica(*member, group) = replica.clone());
    }

    fn create(&mut self, kind: GroupKind, name: &str, replicas: &[u64]) -> u32 {
        let groups = vec![(name.to_owned(), replicas.to_vec())];
        self.change(&DirectoryChange::CreateAll { kind, write_quorum: 0, groups });
        let id = self.0.directory.last_id();
        if kind.has_consensus() {
            self.run(id, replicas);
        }
        id
    }

    fn stop(&mut self, member: u64) {
        self.0.answers.remove(&member);
    }

    fn health(&self, id: u32) -> (State, Option<usize>) {
        let health = self.0.assess(&[]).into_iter().find(|health| health.id == id).expect("it is assessed");
        (health.state, health.tolerance)
    }
}

fn names(groups: Vec<Health>) -> Vec<String> {
    groups.into_iter().map(|group| group.name).collect()
}

fn subsets() -> impl Iterator<Item = Vec<u64>> {
    (0..32).map(|bits| (1..=5).filter(|member| bits >> (member - 1) & 1 == 1).collect())
}

/// Tries every placement with every set of stopped members. The tolerance is the number of further members
/// that may be lost; it is checked by trying every set of further losses.
#[test]
fn the_state_and_the_tolerance_are_exact() {
    for replicas in subsets().skip(1) {
        for (kind, stopped) in GroupKind::ALL.into_iter().flat_map(|kind| subsets().map(move |it| (kind, it)))
        {
            let mut cluster = Cluster::of(5);
            let id = cluster.create(kind, "a", &replicas);
            let assumed = cluster.0.assess(&stopped);
            stopped.iter().for_each(|member| cluster.stop(*member));
            assert_eq!(cluster.0.assess(&[]), assumed, "to assume a loss is to predict it");
            let serves_without = |more: &[u64]| {
                let left = replicas.iter().filter(|id| !stopped.contains(id) && !more.contains(id));
                2 * left.count() > replicas.len()
            };
            let fewest_fatal = subsets().filter(|more| !serves_without(more)).map(|more| more.len()).min();
            let (state, tolerance) = cluster.health(id);
            assert_eq!(!state.is_unavailable(), serves_without(&[]), "{replicas:?} without {stopped:?}");
            assert_eq!(tolerance, fewest_fatal.and_then(|fatal| fatal.checked_sub(1)));
            assert_eq!(state == State::NoCopy, replicas.iter().all(|id| stopped.contains(id)));
        }
    }
}

#[test]
fn a_member_without_a_report_never_improves_a_state() {
    let mut random = Random::new(1);
    for _ in 0..2000 {
        let mut cluster = Cluster::of(5);
        let replicas = subsets().nth(random.between(1, 31) as usize).expect("a subset");
        let id = cluster.create(GroupKind::ALL[random.below(3) as usize], "a", &replicas);
        let unknown: Vec<u64> = (1..=5).filter(|_| random.percent(30)).collect();
        let without = cluster.0.assess(&unknown).pop().expect("the group");
        unknown.iter().for_each(|member| _ = cluster.0.answers.insert(*member, None));
        let is_affected = without.state.is_unavailable() && replicas.iter().any(|id| unknown.contains(id));
        let expected = if is_affected { State::Unknown } else { without.state };
        assert_eq!(cluster.health(id), (expected, without.tolerance), "{replicas:?}, {unknown:?}");
    }
}

/// The directory forgets a removed member at once. According to the directory alone, this group would have a
/// single member, and thus a quorum.
#[test]
fn a_group_is_judged_by_its_own_membership() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3]);
    for member in [1, 2] {
        cluster.stop(member);
        cluster.directory().remove_member(member);
    }
    assert_eq!(cluster.health(id), (State::NoQuorum, None));
}

#[test]
fn a_change_of_the_membership_needs_both_majorities() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3]);
    cluster.replica(4, id).membership = membership(&[1, 2, 3]);
    let leader = cluster.replica(1, id);
    leader.membership = membership(&[1, 2, 3]).enter_joint(&membership(&[1, 4, 5]));
    leader.last.index.0 = 9;
    assert_eq!(cluster.health(id), (State::Healthy, Some(0)), "member 5 has no replica");
    assert_eq!(names(cluster.0.against_stop(&[1])), ["a"], "it may yet pass on its membership");
    assert!(cluster.0.against_stop(&[2]).is_empty());
}

#[test]
fn a_replica_that_lags_or_repairs_its_log_is_not_current() {
    let mut cluster = Cluster::of(3);
    let id = cluster.create(GroupKind::Bucket, "a", &[1, 2, 3]);
    cluster.replica(1, id).lagging = vec![NodeId(2)];
    assert_eq!(cluster.health(id), (State::UnderReplicated, Some(0)));
    assert_eq!([2, 3].map(|member| cluster.0.against_stop(&[member]).len()), [0, 1]);
    cluster.replica(3, id).is_repairing = true;
    assert_eq!(cluster.health(id), (State::UnderReplicated, None), "it serves once member 2 has caught up");
    cluster.replica(2, id).is_repairing = true;
    assert_eq!(cluster.health(id), (State::NoQuorum, None));
}

#[test]
fn a_quorum_without_a_leader_is_unavailable_but_stops_no_command() {
    let mut cluster = Cluster::of(3);
    let id = cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3]);
    (1..=3).for_each(|member| cluster.replica(member, id).is_leader = false);
    assert_eq!(cluster.health(id), (State::NoLeader, Some(1)));
    assert!(cluster.0.against_removal(1).is_empty());
}

#[test]
fn a_volume_needs_a_replica_that_lacks_nothing() {
    let mut cluster = Cluster::of(4);
    let id = cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    cluster.report(1).blocks.missing = 1;
    assert_eq!(cluster.health(id), (State::UnderReplicated, Some(1)));
    cluster.report(2).blocks.is_counted = false;
    assert_eq!(cluster.health(id), (State::UnderReplicated, Some(0)));
    cluster.report(4).blocks.left_out = vec![3];
    assert_eq!(cluster.health(id), (State::UnderReplicated, None));
    cluster.report(2).blocks.missing = 1;
    cluster.report(3).blocks.is_usable = false;
    assert_eq!(cluster.health(id), (State::Unknown, None));
}

#[test]
fn a_full_disk_is_no_part_of_a_majority_for_uploads() {
    let mut cluster = Cluster::of(3);
    cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    cluster.report(3).blocks.is_full = true;
    assert_eq!([1, 3].map(|member| cluster.0.against_stop(&[member]).len()), [1, 0]);
}

#[test]
fn a_follower_lags_if_it_needs_a_snapshot_or_many_entries() {
    let follower = |(node, matched)| PeerStatus {
        node: NodeId(node),
        matched: Index(matched),
        next: Index(matched + 1),
        active: true,
    };
    let followers = [(1, 99), (2, 100), (3, 20_000)].map(follower);
    assert_eq!(ReplicaReport::lagging(&followers, Index(100), Index(200)), [NodeId(1)]);
    assert_eq!(ReplicaReport::lagging(&followers, Index(0), Index(20_000)), [NodeId(1), NodeId(2)]);
}

#[test]
fn only_a_cluster_of_two_relies_on_the_vote_of_the_member_that_leaves() {
    let mut cluster = Cluster::of(2);
    cluster.create(GroupKind::Keyspace, "a", &[1, 2]);
    assert!(cluster.0.against_removal(2).is_empty());
    assert_eq!(names(cluster.0.awaiting_removal(2)), ["a"]);
    cluster.stop(2);
    assert_eq!(names(cluster.0.against_removal(2)), ["a"]);
}

#[test]
fn a_stopped_member_stays_while_a_volume_has_no_majority_without_it() {
    let mut cluster = Cluster::of(5);
    cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    cluster.stop(1);
    assert!(cluster.0.against_removal(1).is_empty());
    assert!(cluster.0.against_removal(2).is_empty(), "a member that runs hands its blocks over");
    cluster.stop(2);
    assert_eq!(names(cluster.0.against_removal(1)), ["0"]);
}

#[test]
fn a_drain_leaves_the_group_on_every_voter_a_majority() {
    let mut cluster = Cluster::of(5);
    cluster.create(GroupKind::Bucket, ".keys", &[1, 2, 3, 4, 5]);
    cluster.stop(5);
    assert!(cluster.0.against_drain(1).is_empty());
    cluster.stop(4);
    assert_eq!(names(cluster.0.against_drain(1)), [".keys"]);
    assert!(cluster.0.against_drain(4).is_empty());
}

#[test]
fn new_replicas_of_a_volume_count_only_when_they_have_its_blocks() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    cluster.change(&DirectoryChange::DefaultReplicas(5));
    cluster.change(&DirectoryChange::Place(vec![Placement { id, replicas: vec![1, 2, 3, 4, 5] }]));
    assert_eq!(cluster.health(id), (State::UnderReplicated, Some(1)));
    assert_eq!(names(cluster.0.against_stop(&[1, 2])), ["0"]);
}

/// A block may be stored on members 1 and 2 only. So these two must not both be stopped, even if the volume
/// is shrinking to member 3 alone.
#[test]
fn a_volume_that_shrinks_needs_a_majority_of_its_earlier_replicas() {
    let mut cluster = Cluster::of(3);
    let id = cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    cluster.change(&DirectoryChange::Place(vec![Placement { id, replicas: vec![3] }]));
    assert_eq!(names(cluster.0.against_stop(&[1, 2])), ["default", "0"]);
}

#[test]
fn a_removal_is_refused_by_the_groups_that_could_not_commit_it() {
    let mut cluster = Cluster::of(5);
    for (name, replicas) in [("both", &[1, 2, 3][..]), ("one", &[1, 3, 4]), ("pair", &[4, 5]), ("lone", &[2])]
    {
        cluster.create(GroupKind::Keyspace, name, replicas);
    }
    assert_eq!(names(cluster.0.against_removal(5)), ["pair"], "its replacement would be copied first");
    assert_eq!(tolerance(&cluster.0.assess(&[])), Some(0));
    cluster.stop(1);
    assert!(cluster.0.against_removal(1).is_empty());
    assert_eq!(names(cluster.0.against_removal(3)), ["both", "one"]);
    cluster.stop(2);
    assert_eq!(names(cluster.0.against_removal(1)), ["both"], "the outage of `lone` is not its concern");
}

#[test]
fn a_drain_needs_a_place_for_each_replica() {
    let mut cluster = Cluster::of(4);
    cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3]);
    cluster.create(GroupKind::Bucket, ".keys", &[1, 2, 3, 4]);
    assert!(cluster.0.against_drain(1).is_empty());
    let settings = NodeSettings { is_drained: true, ..NodeSettings::default() };
    cluster.change(&DirectoryChange::Node { member: 4, settings });
    assert_eq!(names(cluster.0.against_drain(1)), ["a"]);
}

#[test]
fn replicas_neither_move_nor_shrink_to_members_that_are_down() {
    let mut cluster = Cluster::of(5);
    cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3, 4, 5]);
    cluster.create(GroupKind::Keyspace, "b", &[1, 2, 3]);
    assert!(cluster.0.against_shrinking(1, |_, _| true).is_empty());
    [4, 5].into_iter().for_each(|member| cluster.stop(member));
    assert_eq!(names(cluster.0.against_shrinking(3, |_, _| true)), ["a"]);
    assert_eq!(names(cluster.0.against_move("a", &[1, 4, 5])), ["a"]);
    assert!(cluster.0.against_move("b", &[1, 4, 5]).is_empty(), "that move waits for its new members");
}

#[test]
fn placement_follows_the_clusters_number_and_puts_system_groups_everywhere() {
    let mut cluster = Cluster::of(5);
    let keys = cluster.create(GroupKind::Bucket, ".keys", &[1, 2, 3]);
    let photos = cluster.create(GroupKind::Bucket, "photos", &[1, 2, 3]);
    let sizes = |cluster: &Cluster| {
        let planned = placement::plan(&cluster.0.members, &cluster.0.directory, GroupKind::Bucket, |_| false);
        [keys, photos].map(|id| planned.iter().find(|it| it.id == id).map_or(3, |it| it.replicas.len()))
    };
    assert_eq!(sizes(&cluster), [5, 3]);
    for (replicas, expected) in [(9, 5), (1, 1)] {
        cluster.change(&DirectoryChange::DefaultReplicas(replicas));
        assert_eq!(sizes(&cluster), [5, expected]);
    }
}

#[test]
fn a_recovery_rebuilds_only_groups_without_a_majority_and_takes_the_most_advanced_replica() {
    let mut cluster = Cluster::of(5);
    cluster.create(GroupKind::Keyspace, "unharmed", &[1, 2, 4]);
    let halved = cluster.create(GroupKind::Keyspace, "halved", &[1, 2, 4, 5]);
    let gone = cluster.create(GroupKind::Bucket, "gone", &[4, 5]);
    let volume = cluster.create(GroupKind::Volume, "0", &[3, 4, 5]);
    cluster.replica(1, halved).last.index = Index(9);
    cluster.replica(2, halved).last.index = Index(8);
    assert_eq!(cluster.0.plan_recovery(&[4]), Err(Obstacle::Running(4)));
    [4, 5].into_iter().for_each(|member| cluster.stop(member));
    assert_eq!(cluster.0.plan_recovery(&[4]), Err(Obstacle::Silent(5)));

    let fates = |cluster: &Cluster| {
        let plan = cluster.0.plan_recovery(&[4, 5]).expect("a plan");
        Vec::from_iter(plan.affected.iter().map(|group| (group.id, group.fate)))
    };
    let from = |member| (halved, Fate::Rebuilt(Rebuild { member, index: 1 << 40 }));
    assert_eq!(fates(&cluster), [from(1), (gone, Fate::Lost), (volume, Fate::Incomplete)]);
    cluster.replica(2, halved).chosen = Index(8);
    assert_eq!(fates(&cluster)[0], from(2), "in a log with holes, the commit index decides");
    cluster.report(2).replicas.remove(&halved);
    assert_eq!(cluster.0.plan_recovery(&[4, 5]), Err(Obstacle::Idle(2)));
}

#[test]
fn the_empty_target_of_a_recalled_move_hides_no_loss() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    for replicas in [vec![1, 2, 4], vec![1, 2, 3]] {
        cluster.change(&DirectoryChange::Place(vec![Placement { id, replicas }]));
    }
    [2, 3].into_iter().for_each(|member| cluster.stop(member));
    let plan = cluster.0.plan_recovery(&[2, 3]).expect("a plan");
    assert_eq!(Vec::from_iter(plan.affected.iter().map(|it| it.fate)), [Fate::Incomplete]);
}

#[test]
fn two_recoveries_at_once_do_not_split_a_group() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Keyspace, "k", &[1, 2, 4, 5]);
    let mut order = |lost: &[u64], member, last| {
        let rebuilds = [(id, Rebuild::after(member, last))].into();
        cluster.directory().recover(&Recovery { lost: lost.iter().copied().collect(), rebuilds });
        Vec::from_iter(cluster.directory().get("k").expect("it stays").serving())
    };
    assert_eq!(order(&[4, 5], 1, 9), [1]);
    assert_eq!(order(&[], 2, 8), [1], "member 1 may have begun");
    assert_eq!(order(&[], 3, 1 << 40), [1], "member 3 has no replica");
    assert_eq!(order(&[1], 2, 8), [2]);
}

#[test]
fn a_group_without_a_replica_is_not_placed() {
    let mut cluster = Cluster::of(5);
    cluster.create(GroupKind::Keyspace, "k", &[5]);
    cluster.directory().remove_member(5);
    assert_eq!(placement::plan(&cluster.0.members, &cluster.0.directory, GroupKind::Keyspace, |_| false), []);
}

/// The encoding must not change: during an upgrade, members of different releases exchange these reports.
#[test]
fn the_encoding_of_a_report_is_that_of_level_6() {
    let mut cluster = Cluster::of(1);
    cluster.replica(1, FIRST_GROUP).lagging = vec![NodeId(2)];
    let report = cluster.report(1);
    report.blocks.missing = 3;
    report.blocks.left_out = vec![4];
    report.data_disk = DiskSpace { used_bytes: 5, free_bytes: 6 };
    report.undecided = [7].into();
    let bytes = Writer::whole(&*report);
    let recorded = include_str!("encodings/report-level-6.txt").replace('\n', "");
    assert_eq!(String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))), recorded);
    assert_eq!(Reader::whole(bytes).as_ref(), Ok(&*report));
}

#[test]
fn a_group_is_lost_only_if_the_members_that_were_joining_it_report_no_replica() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Bucket, "b", &[1, 5]);
    let is_lost = |cluster: &Cluster| {
        cluster.0.has_no_replica(cluster.0.directory.get(&GroupKind::Bucket.name("b")).expect("it stays"))
    };
    cluster.report(1).replicas.remove(&id);
    cluster.directory().remove_member(5);
    assert!(!is_lost(&cluster), "member 1 may have a replica that it does not run");
    cluster.directory().replace_member(1, 2);
    assert!(is_lost(&cluster));
    cluster.report(2).replicas.insert(id, Default::default());
    assert!(!is_lost(&cluster), "member 2 has received it");
    cluster.0.answers.remove(&2);
    assert!(!is_lost(&cluster), "member 2 may have received it");
    cluster.directory().remove_member(2);
    assert!(is_lost(&cluster));
}

#[test]
fn a_keyspace_without_a_majority_is_deleted_only_if_no_transaction_can_be_waiting_for_it() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Keyspace, "k", &[5]);
    let other = cluster.create(GroupKind::Shard, "0", &[4]);
    cluster.create(GroupKind::Bucket, "b", &[5]);
    let against = |cluster: &Cluster| Vec::from_iter(cluster.0.against_deletion("k").iter().map(|it| it.id));
    assert_eq!(against(&cluster), [id], "it can still begin a transaction");
    cluster.stop(5);
    assert_eq!(against(&cluster), []);
    cluster.stop(4);
    assert_eq!(against(&cluster), [other], "the shard cannot report its transactions");
    cluster.directory().remove_member(4);
    assert_eq!(against(&cluster), []);
    cluster.report(1).undecided.insert(id);
    assert_eq!(against(&cluster), [id]);
    cluster.directory().remove_member(5);
    assert_eq!(against(&cluster), [], "a lost keyspace never decides");
}

#[test]
fn caches_are_placed_by_memory_and_a_volatile_one_keeps_its_leader() {
    let mut cluster = Cluster::of(5);
    for (member, bytes) in [(1, 100), (2, 100), (3, 100), (4, 60), (5, 0)] {
        cluster.change(&DirectoryChange::CacheMemory { member, bytes });
    }
    let settings = quorate_kv::GroupSettings { quota_bytes: 40, ..Default::default() };
    let choose = |Cluster(survey): &Cluster| {
        placement::choose_for_cache(&survey.members, &survey.directory, &settings, &[])
    };
    for (name, is_volatile, expected) in [("a", true, [1, 2, 3]), ("b", false, [1, 2, 4])] {
        let replicas = choose(&cluster).expect("there is room");
        assert_eq!(replicas, expected);
        let cache = quorate_kv::CacheSettings { is_volatile, ..Default::default() };
        cluster.change(&DirectoryChange::CreateCache {
            name: name.into(),
            settings,
            cache,
            write_quorum: 0,
            replicas,
        });
    }
    assert_eq!(choose(&cluster), None);
    // Member 4 has room for only one of the two caches.
    assert_eq!(names(cluster.0.against_drain(1)), ["a"]);
    let Survey { members, directory, .. } = &cluster.0;
    let planned = placement::plan(members, directory, GroupKind::Cache, |member| member == 1);
    assert_eq!(planned, [Placement { id: 3, replicas: vec![2, 3, 4] }]);

    let view = quorate_group::cluster::Cluster {
        own: NodeId(5),
        members,
        directory,
        is_connected: &|_| true,
        leads: &|_| true,
    };
    let moves = quorate_group::cluster::Balancer::default().balance(&view, 1_000);
    assert!(matches!(moves.leaderships[..], [(3, _)]), "{moves:?}");
}
