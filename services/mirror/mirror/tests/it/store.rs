//! Puts and gets.

use quorate_mirror::{Event, Failure, Outcome, PIECE_BYTES, TICK_MS};

use crate::ring::{Ring, name};

pub const LARGE: u64 = 1 << 30;

pub fn fill(ring: &mut Ring, values: u64) {
    for key in 0..values {
        assert_eq!(ring.put(key as usize % ring.hosts.len(), key, key, 1), Outcome::Complete);
    }
}

#[test]
fn a_later_put_wins_against_the_clock_and_nobody_waits_for_a_tick() {
    for nodes in [1, 2, 6] {
        let mut ring = Ring::new(nodes, LARGE);
        assert!(ring.get(0, 0..1).is_empty());
        for (size, time_us) in [(20 * PIECE_BYTES, 900), (1000, 500), (0, 100)] {
            assert_eq!(ring.put(0, 0, size, time_us), Outcome::Complete);
            assert_eq!(ring.get(nodes - 1, 0..1), [size]);
        }
        assert!(ring.now < TICK_MS);
    }
}

#[test]
fn all_values_are_found_right_after_two_neighbours_die() {
    let mut ring = Ring::new(16, LARGE);
    fill(&mut ring, 10_000);
    for dead in &ring.hosts[0].mirror.status().successors[5..7] {
        ring.hosts[usize::from(dead.node.port() - 1)].side = None;
    }
    for first in (0..10_000).step_by(100) {
        assert_eq!(ring.get(0, first..first + 100), Vec::from_iter(first..first + 100));
    }
}

#[test]
fn both_sides_of_a_partition_take_puts_and_agree_afterwards() {
    for split_ms in [0, 60_000] {
        let mut ring = Ring::new(10, LARGE);
        ring.hosts.iter_mut().step_by(2).for_each(|host| host.side = Some(1));
        ring.run(split_ms);
        for key in 0..20 {
            assert_eq!(ring.put(2, key, 7, 2000), Outcome::Complete);
            assert_eq!(ring.put(3, key, 8, 1000), Outcome::Complete);
        }
        ring.hosts.iter_mut().for_each(|host| host.side = Some(0));
        ring.run(120_000);
        (0..10).for_each(|node| assert_eq!(ring.get(node, 0..20), [7; 20]));
    }
}

#[test]
fn values_survive_a_restart_with_new_identifiers() {
    let mut before = Ring::new(12, LARGE);
    fill(&mut before, 200);
    let mut ring = Ring::with_seed(12, LARGE, 2);
    ring.recover(before);
    assert_eq!(ring.get(0, 0..200), Vec::from_iter(0..200));
}

#[test]
fn a_get_at_the_writer_restores_what_all_keepers_have_lost() {
    let mut ring = Ring::new(8, LARGE);
    assert_eq!(ring.put(0, 0, 7, 1), Outcome::Complete);
    ring.run(10_000);
    let piece = *ring.hosts[0].pieces.first().unwrap();
    (1..8).for_each(|node| ring.after(0, node, Event::Damaged { piece, request: None }));
    assert!(ring.get(1, 0..1).is_empty(), "the writer is no keeper");
    assert_eq!(ring.get(0, 0..1), [7]);
    ring.run(TICK_MS);
    assert_eq!(ring.get(1, 0..1), [7]);
}

#[test]
fn full_caches_come_to_rest() {
    let mut ring = Ring::new(6, 20 * 8192);
    fill(&mut ring, 300);
    ring.run(90_000);
    ring.records_sent = 0;
    ring.run(90_000);
    assert_eq!(ring.records_sent, 0);
    assert_eq!(ring.get(0, 295..300).len(), 5);
}

#[test]
fn empty_values_take_room_and_large_ones_evict_nothing_in_vain() {
    let mut ring = Ring::new(1, 5 * 4096);
    (0..20).for_each(|key| assert_eq!(ring.put(0, key, 0, 1), Outcome::Complete));
    assert_eq!(ring.put(0, 0, 5 * 4096, 1), Outcome::NoRoom);
    let request = ring.request(0, &|request| Event::Reserve { request, bytes: u64::MAX });
    assert_eq!(ring.outcome(request), Outcome::NoRoom);
    assert_eq!(ring.get(0, 0..20).len(), 5);
}

#[test]
fn a_clock_that_was_ahead_hides_no_later_put_and_marks_no_other_name() {
    let mut ring = Ring::new(8, LARGE);
    for key in 0..20 {
        ring.put(0, key, 7, 1 << 50);
        ring.put(1, key, 8, 1);
    }
    (0..8).for_each(|node| assert_eq!(ring.get(node, 0..20), [8; 20]));
    ring.put(0, 20, 9, 2);
    assert_eq!(ring.hosts[0].records[&name(20)].time_us, 2);
}

#[test]
fn a_replaced_value_does_not_return_when_the_new_one_is_lost() {
    let mut ring = Ring::new(8, LARGE);
    ring.put(0, 0, 7, 1);
    ring.put(1, 0, 8, 2);
    let piece = ring.hosts[1].records[&name(0)].file().piece(0);
    (0..8).for_each(|node| ring.after(0, node, Event::Damaged { piece, request: None }));
    assert!(ring.get(0, 0..1).is_empty());
}

#[test]
fn a_value_without_a_copy_is_counted_and_handed_over() {
    let mut ring = Ring::new(4, LARGE);
    ring.pull_failure = Some(Failure::Broken);
    assert_eq!(ring.put(0, 0, 7, 1), Outcome::Complete);
    ring.run(60_000);
    assert_eq!(ring.hosts[0].mirror.status().uncopied_values, 1);
    ring.pull_failure = None;
    ring.after(0, 0, Event::HandOver);
    ring.run(2 * TICK_MS);
    assert_eq!(ring.hosts[0].mirror.status().uncopied_values, 0);
}

#[test]
fn a_put_does_not_wait_for_keepers_that_cannot_copy() {
    for (failure, limit_ms) in [(Failure::Disk, 200), (Failure::Broken, 1200)] {
        let mut ring = Ring::new(3, 1 << 30);
        ring.pull_failure = Some(failure);
        assert_eq!(ring.put(0, 1, 1000, 1), Outcome::Complete);
        assert!(ring.now < limit_ms, "{failure:?}: {} ms", ring.now);
        ring.pull_failure = None;
        ring.run(10_000);
        assert!(ring.hosts.iter().all(|host| host.records.len() == 1));
    }
}

#[test]
fn only_another_node_finds_a_watched_name_contended_and_only_briefly() {
    let mut ring = Ring::new(5, LARGE);
    let is_found = |ring: &mut Ring, node, name| {
        let request = ring.request(node, &|request| Event::Get { request, name, pieces: 0..0 });
        ring.outcome(request) == Outcome::Complete
    };
    assert_eq!(
        [0, 0, 1, 2].map(|node| is_found(&mut ring, node, name(1).watched())),
        [false, false, true, true]
    );
    assert_eq!([0, 1].map(|node| is_found(&mut ring, node, name(1))), [false, false]);
    ring.run(2200);
    assert!(!is_found(&mut ring, 1, name(1).watched()));
    assert!(ring.hosts.iter().all(|host| host.records.is_empty()));
}
