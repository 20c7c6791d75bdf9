//! Tests loading a snapshot into a store that has never been written to.

use std::sync::Arc;

use quorate_kv::*;

use crate::common::*;

/// Builds a store with history, a compaction, a deletion and a lease. Returns the store and the two parts of
/// its snapshot: the records, and the metadata that finishes a load.
fn source() -> (Store, Vec<(Revision, Record)>, Loaded) {
    let mut store = Store::new();
    store.apply(Command::LeaseGrant { id: 7, ttl: 60 }).outcome.expect("a lease");
    for number in 0..20 {
        let lease = if number % 3 == 0 { 7 } else { 0 };
        let key = format!("k{}", number % 8);
        store.apply(Command::Put(Put { lease, ..put(&key, "v") })).outcome.expect("a put");
    }
    store.delete("k1", "");
    store.compact(12);
    while store.state.compact_step(100) {}
    store.put("late", "x");
    let (mut records, mut checksum) = (Vec::new(), Checksum::default());
    store.state.storage().scan(Revision::default(), &mut |revision, record| {
        checksum.add(revision, &record);
        records.push((revision, record));
        true
    });
    let meta = store.state.meta();
    let loaded = Loaded {
        checksum: checksum.finish(),
        revision: meta.revision,
        compact_revision: meta.compact_revision,
        finished_compaction: meta.finished_compaction,
        leases: store.state.leases().collect(),
        auth: Arc::clone(&meta.auth),
    };
    (store, records, loaded)
}

fn records(after: Revision, records: &[(Revision, Record)]) -> Command {
    Command::Load(Box::new(Load::Records { after, records: records.to_vec() }))
}

fn finish(loaded: &Loaded) -> Command {
    Command::Load(Box::new(Load::Finish(loaded.clone())))
}

/// Loads all but the last `left` records, a few at a time.
fn load(store: &mut Store, all: &[(Revision, Record)], left: usize) {
    let mut after = Revision::default();
    for slice in all[..all.len() - left].chunks(5) {
        store.apply(records(after, slice)).outcome.expect("the next records");
        after = slice.last().expect("not empty").0;
        store.state.check().expect("sound");
    }
}

#[test]
fn the_alarm_of_a_load_ends_with_it_and_cannot_come_back() {
    let (_, all, loaded) = source();
    let raise = || Command::Alarm(AlarmChange { alarm: Alarm::LOADING, raise: true, automatic: false });
    let mut store = Store::new();
    store.apply(raise()).outcome.expect("an empty store");
    load(&mut store, &all, 1);
    assert_eq!(store.apply(finish(&loaded)).outcome, Err(Error::LoadInterrupted));
    assert!(store.state.meta().has_alarm(Alarm::LOADING));
    load(&mut store, &all, 0);
    store.apply(finish(&loaded)).outcome.expect("the end");
    assert_eq!(store.apply(raise()).outcome, Err(Error::NotEmpty));
    assert_eq!(store.state.meta().maintenance, None);
}

#[test]
fn a_loaded_store_is_its_source() {
    let (source, all, loaded) = source();
    let mut store = Store::new();
    load(&mut store, &all, 0);
    assert_eq!(
        (store.state.revision(), store.state.key_count()),
        (1, 0),
        "nothing of it is seen before its end"
    );
    assert_eq!(store.apply(finish(&loaded)).revision, source.state.revision());
    store.state.check().expect("sound");
    assert_eq!(store.state.digest(), source.state.digest());
    assert_eq!(store.state.lease(7), source.state.lease(7));
    assert_eq!(store.put("next", ""), source.state.revision() + 1);
}

/// The storage records the progress of an unfinished load of a snapshot. So a member can continue the load
/// like the other members, even after it has restarted or has been sent another member's state.
#[test]
fn an_unfinished_load_is_in_the_storage() {
    let (source, all, loaded) = source();
    let mut store = Store::new();
    load(&mut store, &all, 2);
    store.state = State::restore(store.state.storage().clone());
    store.state.check().expect("sound");
    assert_eq!(store.state.key_count(), 0);
    let (before, rest) = all.split_at(all.len() - 2);
    let after = before.last().expect("some").0;
    store.apply(records(after, rest)).outcome.expect("the rest");
    store.apply(finish(&loaded)).outcome.expect("the end");
    assert_eq!(store.state.digest(), source.state.digest());
}

#[test]
fn a_load_can_be_begun_again() {
    let (source, all, loaded) = source();
    let mut store = Store::new();
    load(&mut store, &all, 7);
    assert_eq!(store.apply(finish(&loaded)).outcome, Err(Error::LoadInterrupted), "some are missing");
    assert_eq!(
        store.apply(records(all[3].0, &all[4..6])).outcome,
        Err(Error::LoadInterrupted),
        "not the next"
    );
    load(&mut store, &all, 0);
    store.apply(finish(&loaded)).outcome.expect("the end");
    assert_eq!(store.state.digest(), source.state.digest());
}

/// Two concurrent loads have records with the same revisions but different values. If the store has taken
/// records from both, finishing the load fails.
#[test]
fn two_loads_do_not_mix() {
    let (_, all, loaded) = source();
    let mut other = all.clone();
    for (_, record) in &mut other {
        if let Record::Put(kv) = record {
            kv.value = "other".into();
        }
    }
    let mut store = Store::new();
    load(&mut store, &other, 7);
    let (before, rest) = all.split_at(all.len() - 7);
    store.apply(records(before.last().expect("some").0, rest)).outcome.expect("they seem to be the next");
    assert_eq!(store.apply(finish(&loaded)).outcome, Err(Error::LoadInterrupted));
}

#[test]
fn whoever_writes_ends_a_load() {
    let (_, all, loaded) = source();
    let writes = [
        Command::Put(put("a", "")),
        Command::LeaseGrant { id: 1, ttl: 5 },
        Command::Compact { revision: 1 },
        Command::Auth(Box::new(AuthChange::RoleAdd { name: "r".into() })),
    ];
    for write in writes {
        let (mut store, mut plain) = (Store::new(), Store::new());
        load(&mut store, &all, 2);
        store.apply(write.clone()).outcome.expect("it is served");
        plain.apply(write.clone()).outcome.expect("it is served");
        store.state.check().expect("sound");
        assert_eq!(store.state.digest(), plain.state.digest(), "nothing is left of the load: {write:?}");
        let rest = records(all[all.len() - 3].0, &all[all.len() - 2..]);
        for command in [rest, finish(&loaded), records(Revision::default(), &all)] {
            assert_eq!(store.apply(command).outcome, Err(Error::NotEmpty), "{write:?}");
        }
    }
}

#[test]
fn records_that_no_store_has_are_refused() {
    let (_, all, _) = source();
    let mut store = Store::new();
    let at = |main, sub| vec![(Revision { main, sub }, all[0].1.clone())];
    let twice = vec![all[0].clone(), all[0].clone()];
    for malformed in [at(1, 0), at(-5, 0), at(2, -1), at(2, 1 << 32), twice] {
        let outcome = store.apply(records(Revision::default(), &malformed)).outcome;
        assert_eq!(outcome, Err(Error::LoadInterrupted), "{malformed:?}");
    }
    let empty = Store::new().state.digest();
    assert_eq!(store.state.digest(), empty);
}

#[test]
fn the_successor_of_a_deleted_store_takes_only_a_load_that_goes_on_beyond_its_first_revision() {
    let (source, all, loaded) = source();
    let mut storage = MemoryStorage::default();
    storage.set_meta(&Meta::default().beginning_at(Some(1000)));
    let mut store = Store::new();
    store.state = State::restore(storage);
    load(&mut store, &all, 0);
    store.state = State::restore(store.state.storage().clone());
    assert_eq!((store.state.revision(), store.state.key_count()), (1000, 0));
    let unfinished = Position::of(store.state.meta());
    assert!(
        !store.state.has_all_records_after(unfinished, unfinished),
        "a copy would keep the load's records"
    );
    assert_eq!(store.apply(finish(&loaded)).outcome, Err(Error::LoadInterrupted));

    let skipped = Loaded { revision: 2000, compact_revision: 2000, ..loaded };
    store.apply(finish(&skipped)).outcome.expect("the end");
    while store.state.compact_step(100) {}
    store.state.check().expect("sound");
    assert_eq!((store.state.revision(), store.state.key_count()), (2000, source.state.key_count()));
    assert_eq!(store.apply(records(Revision::default(), &[])).outcome, Err(Error::NotEmpty));
}
