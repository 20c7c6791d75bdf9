//! Faults of members that run: broken links, disks that hang or fill up, and groups that refuse clients.

use quorate_golden::encodings::{Form, check, variant};
use quorate_group::cluster::refusals::{Cause, Causes, Refusals};
use quorate_group::cluster::report::{Dropout, FragmentsReport, FullReport, MemoryUsage, Usage};

use super::*;

impl Cluster {
    fn cut(&mut self, from: u64, to: u64) {
        self.report(from).unreached.insert(to);
    }

    fn elect(&mut self, group: u32, leader: u64) {
        for (member, report) in &mut self.0.answers {
            if let Some(replica) = report.as_mut().and_then(|it| it.replicas.get_mut(&group)) {
                replica.is_leader = *member == leader;
            }
        }
    }

    fn stoppable(&self) -> Vec<u64> {
        self.0.members.full_members().filter(|member| self.0.against_stop(&[*member]).is_empty()).collect()
    }
}

#[test]
fn a_replica_that_its_leader_does_not_reach_is_not_current() {
    for [from, to] in [[1, 3], [3, 1]] {
        let mut cluster = Cluster::of(3);
        cluster.cut(from, to);
        assert_eq!(Vec::from_iter(cluster.0.links().broken()), [[1, 3]]);
        cluster.elect(FIRST_GROUP, 1);
        assert_eq!(cluster.health(FIRST_GROUP), (State::UnderReplicated, Some(0)));
        assert_eq!(cluster.stoppable(), [3]);
        cluster.elect(FIRST_GROUP, 2);
        assert_eq!(cluster.health(FIRST_GROUP), (State::Healthy, Some(0)));
        assert_eq!(cluster.stoppable(), [1, 3]);
    }
}

/// Tries every set of broken links among five members, and compares with a search of all quorums.
#[test]
fn every_stop_that_is_allowed_leaves_a_connected_quorum() {
    let pairs = Vec::from_iter(subsets().filter(|it| it.len() == 2));
    let quorums = Vec::from_iter(subsets().filter(|it| it.len() == 3));
    for bits in 0..1 << pairs.len() {
        let broken = Vec::from_iter((0..pairs.len()).filter(|at| bits >> at & 1 == 1).map(|at| &pairs[at]));
        let mut cluster = Cluster::of(5);
        cluster.create(GroupKind::Volume, "0", &[1, 2, 3, 4, 5]);
        cluster.elect(FIRST_GROUP, 1);
        broken.iter().for_each(|pair| cluster.cut(pair[0], pair[1]));
        let can_lead = |member| broken.iter().filter(|pair| pair.contains(&member)).count() <= 2;
        let now = cluster.0.assess(&[]);
        assert_eq!(now[0].state.is_unavailable(), !can_lead(1), "{broken:?}");
        assert_eq!(now[0].state == State::NoQuorum, !(1..=5).any(can_lead), "{broken:?}");
        assert_eq!(cluster.0.is_in_minority(2), !can_lead(2), "{broken:?}");
        let is_connected =
            |quorum: &&Vec<u64>| !broken.iter().any(|pair| pair.iter().all(|id| quorum.contains(id)));
        let connected = Vec::from_iter(quorums.iter().filter(is_connected));
        for stopped in subsets().filter(|it| matches!(it.len(), 1 | 2)) {
            if connected.iter().all(|quorum| stopped.iter().any(|id| quorum.contains(id))) {
                assert_eq!(cluster.0.against_stop(&stopped).len(), 2, "{stopped:?} with {broken:?}");
                assert!(now.iter().all(|group| group.tolerance < Some(stopped.len())), "{broken:?}");
            }
        }
        assert!(broken.len() > 1 || cluster.stoppable().len() == 5, "{broken:?}");
    }
}

#[test]
fn no_command_leaves_a_group_on_both_ends_of_a_broken_link() {
    let mut cluster = Cluster::of(3);
    for (kind, name) in [(GroupKind::Keyspace, "a"), (GroupKind::Bucket, ".keys")] {
        let id = cluster.create(kind, name, &[1, 2, 3]);
        cluster.elect(id, 2);
    }
    cluster.cut(1, 3);
    assert_eq!(names(cluster.0.against_removal(2)), ["a", ".keys"]);
    assert_eq!(names(cluster.0.against_drain(2)), ["a", ".keys"]);
    assert_eq!(names(cluster.0.against_shrinking(2, |_, name| name == "a")), ["a"]);
    assert_eq!(names(cluster.0.against_move("a", &[1, 3])), ["a"]);
    assert!(cluster.0.against_move("a", &[1, 2]).is_empty() && cluster.0.against_removal(3).is_empty());
}

#[test]
fn a_missing_member_is_sought_through_one_that_reaches_it() {
    let mut cluster = Cluster::of(4);
    cluster.stop(4);
    cluster.cut(2, 4);
    assert_eq!(cluster.0.relay_to(4, 1), Some(3));
    cluster.cut(3, 4);
    assert_eq!(cluster.0.relay_to(4, 1), None);
    assert_eq!(cluster.0.links().broken().count(), 0, "it is down");
    assert!(!cluster.0.is_in_minority(1));
    cluster.stop(3);
    assert!(cluster.0.is_in_minority(1), "half is no majority");
}

#[test]
fn a_member_that_has_dropped_out_neither_votes_nor_is_lost() {
    for kind in GroupKind::ALL {
        let mut cluster = Cluster::of(5);
        let id = cluster.create(kind, "a", &[1, 2, 3]);
        cluster.report(1).dropout = Some(Dropout::DiskFull);
        cluster.report(1).blocks.left_out = vec![2];
        assert_eq!(cluster.health(id), (State::UnderReplicated, Some(0)));
        assert_eq!(cluster.stoppable(), [1, 4, 5]);
        for member in [2, 3] {
            cluster.report(member).dropout = Some(Dropout::DiskStalled);
            assert_eq!(cluster.health(id), (State::NoQuorum, None));
        }
        assert_eq!(cluster.0.plan_recovery(&[1]), Err(Obstacle::Running(1)));
        assert_eq!(cluster.0.plan_recovery(&[]).expect("a plan").affected, []);
    }
}

#[test]
fn a_member_that_has_dropped_out_can_be_drained_but_takes_no_replica() {
    let mut cluster = Cluster::of(4);
    cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3]);
    cluster.report(1).dropout = Some(Dropout::DiskFull);
    assert!(cluster.0.against_drain(1).is_empty());
    cluster.report(4).dropout = Some(Dropout::DiskFull);
    assert_eq!(names(cluster.0.against_drain(1)), ["a"]);
}

#[test]
fn an_outdated_report_vouches_for_no_replica() {
    for kind in GroupKind::ALL {
        let mut cluster = Cluster::of(3);
        let id = cluster.create(kind, "a", &[1, 2, 3]);
        cluster.report(1).is_outdated = true;
        assert_eq!(cluster.health(id).0, State::UnderReplicated);
    }
}

#[test]
fn refusals_come_from_the_leader_and_block_no_remedy() {
    let mut cluster = Cluster::of(4);
    let id = cluster.create(GroupKind::Bucket, "a", &[1, 2, 3]);
    cluster.elect(id, 1);
    cluster.report(2).refusals.groups.insert((id, Cause::DiskFull));
    cluster.report(2).refusals.needed_keys.insert(id, "new".into());
    cluster.report(3).refusals.master_keys = Some(vec!["new".into()]);
    cluster.report(4).refusals.master_keys = Some(vec!["old".into()]);
    (1..=3).for_each(|member| cluster.report(member).refusals.closed_ports = [id].into());
    assert!(cluster.0.refusals().is_empty());
    cluster.elect(id, 2);
    cluster.report(4).refusals.closed_ports.insert(id);
    let causes = [(Cause::DiskFull, vec![]), (Cause::NoMasterKey, vec![4]), (Cause::PortClosed, vec![])];
    assert_eq!(cluster.0.refusals()[&id], Causes::from(causes));
    assert_eq!(cluster.stoppable(), [1, 2, 3, 4]);
    assert!(cluster.0.against_drain(2).is_empty());
}

#[test]
fn the_encodings_are_those_of_level_7() {
    let report = MemberReport {
        unreached: [1].into(),
        snapshot_permille: [((2, 3), 4)].into(),
        dropout: Some(Dropout::DiskFull),
        refusals: Refusals {
            groups: Cause::ALL.map(|cause| (2, cause)).into(),
            needed_keys: [(3, "a".into())].into(),
            master_keys: Some(vec!["b".into()]),
            closed_ports: [4].into(),
        },
        is_outdated: true,
        withheld_bytes: 5,
        disk_failures: Some("c".into()),
        usage: Usage {
            bytes: [(2, 8)].into(),
            load: [(2, 9)].into(),
            process_load: 10,
            data_disk_id: 11,
            files_disk_id: 12,
        },
        memory: vec![MemoryUsage { name: "a".into(), used_bytes: 6, limit_bytes: 7 }],
        fragments: FragmentsReport { complete: [(13, 14)].into(), missing: [(15, 16)].into() },
        ..MemberReport::default()
    };
    assert_eq!(Writer::whole(&report), Writer::whole(&MemberReport::default()), "level 6 has none of it");
    check("tests/encodings/report-level-7.txt", &Form::of(variant), [FullReport(report)]);
    check("tests/encodings/dropouts-level-7.txt", &Form::of(variant), Dropout::ALL);
}

#[test]
fn a_barred_member_is_current_only_in_the_first_group() {
    let mut cluster = Cluster::of(3);
    let id = cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3]);
    cluster.change(&DirectoryChange::Outdated { members: vec![3], index: 9 });
    assert_eq!(cluster.health(FIRST_GROUP), (State::Healthy, Some(1)));
    assert_eq!(cluster.health(id), (State::UnderReplicated, Some(0)));
    assert_eq!(cluster.stoppable(), [3]);
}
