//! A replica that gets only the records that it has missed ends in the same state as the others.

use std::cell::Cell;

use proptest::prelude::*;
use quorate_kv::*;

use crate::common::{Store, random};

/// Gives `follower` the records of `leader` after main revision `base`, one main revision at a time.
fn catch_up(follower: &mut State<MemoryStorage>, leader: &State<MemoryStorage>, base: i64) {
    let mut records = Vec::new();
    leader.storage().scan(Revision { main: base + 1, sub: 0 }, &mut |revision, record| {
        records.push((revision, record));
        true
    });
    for revision in records.chunk_by(|one, next| one.0.main == next.0.main) {
        follower.catch_up(revision.iter().cloned());
    }
    follower.finish_catch_up(leader.meta().clone(), leader.storage().leases());
}

fn is_offered(leader: &State<MemoryStorage>, follower: Position) -> bool {
    leader.has_all_records_after(follower, Position::of(leader.meta()))
}

/// A command, and whether the follower or the leader then runs a step of its compaction.
type Step = (Command, Option<bool>);

/// The follower applies `overlap` more commands after it has told its position. Returns true if it could
/// catch up.
fn catches_up(steps: Vec<Step>, asked_at: usize, overlap: usize, is_paged: [bool; 2]) -> bool {
    let mut stores = [Store::new(), Store::new()];
    let mut position = Position::of(stores[1].state.meta());
    for (at, (command, compacting)) in steps.into_iter().enumerate() {
        let count = if at < asked_at + overlap { 2 } else { 1 };
        stores[..count].iter_mut().for_each(|store| drop(store.apply(command.clone())));
        if let Some(store) = compacting.map(|is_follower| &mut stores[usize::from(is_follower)]) {
            store.state.compact_step(3);
        }
        if at + 1 == asked_at {
            position = Position::of(stores[1].state.meta());
            stores.iter_mut().zip(is_paged).filter(|it| it.1).for_each(|it| _ = it.0.state.page_index());
        }
    }
    let [mut leader, mut follower] = stores.map(|store| store.state);
    if !is_offered(&leader, position) {
        return false;
    }
    assert!(follower.can_catch_up(position.revision, Position::of(leader.meta())));
    catch_up(&mut follower, &leader, position.revision);
    assert_eq!((follower.digest(), follower.check()), (leader.digest(), Ok(())));
    while leader.compact_step(100) | follower.compact_step(100) {}
    assert_eq!((follower.storage().size(), follower.meta()), (leader.storage().size(), leader.meta()));
    true
}

#[test]
fn missed_records_give_the_same_state() {
    let steps = prop::collection::vec((random::command(), prop::option::weighted(0.2, any::<bool>())), 40);
    let caught_up = Cell::new(0);
    let cases = (steps, 5..25_usize, 0..5_usize, any::<[bool; 2]>());
    proptest!(ProptestConfig::with_cases(300), |((steps, asked_at, overlap, is_paged) in cases)| {
        caught_up.set(caught_up.get() + usize::from(catches_up(steps, asked_at, overlap, is_paged)));
    });
    assert!(caught_up.get() > 100, "only {caught_up:?} followers have caught up");
}

#[test]
fn a_removed_deletion_rules_out_catching_up() {
    let mut leader = Store::new();
    leader.put("deleted", "");
    let mut follower = leader.state.clone();
    let position = Position::of(follower.meta());
    leader.delete("deleted", "");
    let revision = leader.put("other", "");
    leader.compact(revision);
    assert!(is_offered(&leader.state, position), "the compaction has removed nothing yet");
    assert!(!is_offered(&State::restore(leader.state.storage().clone()), position), "a restart forgets that");
    while leader.state.compact_step(100) {}
    assert!(!is_offered(&leader.state, position));
    // The planted bug is a leader that sends its records anyway.
    catch_up(&mut follower, &leader.state, position.revision);
    assert_ne!(follower.digest(), leader.state.digest());
}

#[test]
fn only_an_earlier_state_of_the_same_history_catches_up() {
    let mut store = Store::new();
    let empty = store.state.clone();
    let revision = store.put("a", "");
    let early = store.state.clone();
    let position = Position::of(store.state.meta());
    store.put("b", "");
    let target = Position::of(store.state.meta());
    assert!(is_offered(&store.state, position) && early.can_catch_up(revision, target));
    assert!(!is_offered(&store.state, Position::of(empty.meta())));
    assert!(!is_offered(&early, target) && !store.state.can_catch_up(revision, position));
    assert!(!early.can_catch_up(revision + 1, target), "it has lost a revision since it was asked");
    let recovered = (0..u64::BITS).map(|bit| 1 << bit).find(|index| Rebuild::count_before(*index) > 0);
    store.index = recovered.expect("a recovery skips indexes");
    store.put("c", "");
    assert!(!is_offered(&store.state, position));
    assert!(!early.can_catch_up(revision, Position::of(store.state.meta())));
}
