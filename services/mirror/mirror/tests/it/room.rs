//! What the store evicts, and what it declines.

use quorate_mirror::{Event, Failure, File, Outcome, PIECE_BYTES};

use crate::ring::{Ring, name};
use crate::store::{LARGE, fill};

/// The room that a small value takes.
const VALUE: u64 = 8192;

#[test]
fn a_restart_moves_no_value() {
    for limit in [LARGE, 20 * VALUE] {
        let mut before = Ring::placed(&[limit; 6], 1);
        fill(&mut before, 100);
        let mut ring = Ring::placed(&[limit; 6], 2);
        ring.recover(before);
        assert!(limit < LARGE || ring.pulls == 0, "{} pulls", ring.pulls);
        assert_eq!(ring.get(0, 85..100), Vec::from_iter(85..100));
    }
}

#[test]
fn a_restart_at_other_addresses_evicts_no_last_copy() {
    let names = |ring: &Ring| {
        (0..100).filter(|key| ring.hosts.iter().any(|it| it.records.contains_key(&name(*key)))).count()
    };
    let mut before = Ring::new(6, 20 * VALUE);
    fill(&mut before, 100);
    let count = names(&before);
    let mut ring = Ring::with_seed(6, 20 * VALUE, 2);
    ring.recover(before);
    ring.run(60_000);
    assert_eq!(names(&ring), count);
}

#[test]
fn a_restart_keeps_the_order_of_eviction() {
    let mut before = Ring::new(1, 20 * VALUE);
    fill(&mut before, 30);
    let mut ring = Ring::new(1, 20 * VALUE);
    ring.recover(before);
    (30..40).for_each(|key| _ = ring.put(0, key, key, 1));
    assert_eq!(ring.get(0, 0..40), Vec::from_iter(20..40));
}

#[test]
fn copies_that_were_taken_for_an_absent_keeper_are_evicted_first() {
    let mut ring = Ring::placed(&[100 * VALUE; 4], 1);
    (1..=100).for_each(|key| _ = ring.put(3, key, key, 1));
    let own = ring.hosts[1].records.clone();
    for side in [1, 0] {
        ring.hosts[3].side = Some(side);
        ring.run(90_000);
    }
    let surplus = (ring.hosts[1].records.len() - own.len()) as u64;
    assert!(surplus > 0);
    ring.download(1..2, File::identified_by(&[], surplus * VALUE));
    assert_eq!(ring.hosts[1].records, own);
}

#[test]
fn overwrites_evict_no_other_name_even_if_it_had_the_same_value() {
    let mut ring = Ring::new(1, 20 * VALUE);
    fill(&mut ring, 10);
    (1..100).for_each(|size| _ = ring.put(0, 10, size, 1));
    assert_eq!(ring.get(0, 0..10), Vec::from_iter(0..10));
}

#[test]
fn a_put_that_is_too_large_for_all_keepers_is_refused() {
    let mut ring = Ring::placed(&[&[LARGE; 2][..], &[PIECE_BYTES; 8]].concat(), 1);
    let mut refused = 0;
    for key in 0..20 {
        let is_stored = ring.put(0, key, PIECE_BYTES + key, 1) == Outcome::Complete;
        (0..2).for_each(|node| assert_eq!(ring.get(node, key..key + 1).len(), usize::from(is_stored)));
        refused += u32::from(!is_stored);
    }
    assert!((1..20).contains(&refused));
}

#[test]
fn a_value_that_the_disk_does_not_take_evicts_nothing() {
    for failure in [Failure::Disk, Failure::DiskFull] {
        let mut ring = Ring::new(2, LARGE);
        fill(&mut ring, 50);
        ring.pull_failure = Some(failure);
        ring.put(1, 50, 3 * PIECE_BYTES, 1);
        ring.run(10_000);
        assert_eq!(ring.hosts[0].records.len(), 50);
        assert!(failure == Failure::Disk || ring.pulls <= 53, "{} pulls", ring.pulls);
    }
}

#[test]
fn a_full_disk_lowers_the_limit_once_and_for_a_while() {
    let mut ring = Ring::new(1, LARGE);
    (1..=80).for_each(|key| _ = ring.put(0, key, key, 1));
    (0..9).for_each(|_| ring.after(0, 0, Event::DiskFull));
    assert_eq!(ring.put(0, 81, 81, 1), Outcome::Complete);
    assert_eq!(ring.hosts[0].records.len(), 70);
    ring.run(61_000);
    assert_eq!(ring.put(0, 0, PIECE_BYTES, 1), Outcome::Complete);
}

#[test]
fn a_get_holds_only_the_pieces_that_its_client_has_yet_to_take() {
    let mut ring = Ring::new(1, 5 * PIECE_BYTES);
    ring.put(0, 0, 4 * PIECE_BYTES, 1);
    let get = ring.request(0, &|request| Event::Get { request, name: name(0), pieces: 1..3 });
    ring.stalled.insert(get);
    assert_eq!(ring.put(0, 1, 3 * PIECE_BYTES, 1), Outcome::NoRoom);
    ring.after(0, 0, Event::Delivered(get));
    assert_eq!(ring.put(0, 1, 3 * PIECE_BYTES, 1), Outcome::Complete);
}
