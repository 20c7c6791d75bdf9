//! Tests the assessment of coded volumes.

use quorate_kv::ErasureChange;

use super::*;

/// Returns five members with a coded volume under 3+2 whose positions are complete, and that volume's id.
fn coded() -> (Cluster, u32) {
    let mut cluster = Cluster::of(5);
    let sources = vec![Placement {
        id: cluster.create(GroupKind::Volume, "v", &[1, 2, 3]),
        replicas: vec![1, 2, 3, 4, 5],
    }];
    let code = "3+2".parse().expect("a code");
    cluster.change(&DirectoryChange::Erasure(ErasureChange::Code(Some(code))));
    cluster.change(&DirectoryChange::Erasure(ErasureChange::Add { code, sources }));
    let id = cluster.0.directory.last_id();
    let generation = cluster.0.directory.volume(id).expect("it is added").generation;
    (1..=5).for_each(|member| _ = cluster.report(member).fragments.complete.insert(id, generation));
    (cluster, id)
}

#[test]
fn the_tolerance_is_the_number_of_complete_positions_beyond_k() {
    for (stopped, lacking) in subsets().flat_map(|stopped| subsets().map(move |it| (stopped.clone(), it))) {
        let (mut cluster, id) = coded();
        for member in &lacking {
            let fragments = &mut cluster.report(*member).fragments;
            fragments.complete.clear();
            fragments.missing.insert(id, 1);
        }
        let assumed = cluster.0.assess(&stopped);
        stopped.iter().for_each(|member| cluster.stop(*member));
        assert_eq!(cluster.0.assess(&[]), assumed);
        let complete = (1..=5).filter(|member| !stopped.contains(member) && !lacking.contains(member));
        let (state, tolerance) = cluster.health(id);
        assert_eq!(tolerance, complete.count().checked_sub(3), "without {stopped:?} and {lacking:?}");
        assert_eq!(state == State::NoCopy, stopped.len() > 2);
    }
}

#[test]
fn a_position_that_has_not_been_compared_adds_no_tolerance() {
    let (mut cluster, id) = coded();
    cluster.report(5).fragments.complete.clear();
    assert_eq!(cluster.health(id).1, Some(1));
}
