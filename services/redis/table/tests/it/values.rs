//! Edits of all types, and their rollback.

use quorate_protocol::Random;
use quorate_table::{Edit, Mutation, Table, Type, Value};

use crate::generator::{DBS, edit_value, mutate};
use crate::model::Model;
use crate::{SEED, commit, name};

const COLLECTIONS: [Type; 4] = [Type::List, Type::Hash, Type::Set, Type::SortedSet];

#[test]
fn mutations_and_rollbacks_agree_with_the_model() {
    for seed in 0..40 {
        let random = &mut Random::new(seed);
        let mut table = Table::new(SEED);
        let mut follower = Table::new([3, seed]);
        let mut model = Model::default();
        let mut savepoints = Vec::new();
        let mut proposed = Vec::new();
        for step in 0..500 {
            match random.below(50) {
                0..5 => savepoints.push((table.savepoint(), model.clone(), table.memory())),
                5..8 if !savepoints.is_empty() => {
                    savepoints.truncate(1 + random.below(savepoints.len() as u64) as usize);
                    let (savepoint, saved, memory) = savepoints.last().unwrap();
                    table.roll_back(*savepoint);
                    assert!(table.memory() == *memory || has_large_collection(&table), "seed {seed}");
                    model = saved.clone();
                }
                8..12 => {
                    savepoints.clear();
                    proposed.push((table.take_log(), table.position()));
                }
                12..18 if !proposed.is_empty() => {
                    let (batch, position) = proposed.remove(0);
                    table.commit(position);
                    follower.replay(&batch).unwrap();
                }
                18 => {
                    table.roll_back_uncommitted();
                    assert_eq!((table.digest(), table.undo_memory()), (follower.digest(), 0), "seed {seed}");
                    model = Model::of(&follower);
                    savepoints.clear();
                    proposed.clear();
                }
                _ => mutate(&mut table, random, 3, &mut |mutation| model.apply(mutation)),
            }
            assert!(Model::of(&table) == model, "seed {seed}, step {step}");
        }
        for (db, key) in (0..DBS).flat_map(|db| (0..3).map(move |key| (db, name(key)))) {
            table.write(db, &key, Edit::Delete);
        }
        assert_eq!(table.memory(), 0, "seed {seed}");
    }
}

/// A rollback restores the items of such a value, but not the shape of its trees.
fn has_large_collection(table: &Table) -> bool {
    let mut values = (0..DBS).flat_map(|db| table.iter(db)).map(|entry| entry.value);
    values.any(|value| !value.is_packed() && COLLECTIONS.contains(&value.kind()))
}

fn add_element(table: &mut Table, kind: Type, number: u64) {
    let element = &name(number);
    let edit = match kind {
        Type::List => Edit::InsertElement { index: number as usize / 2, element },
        Type::Hash => Edit::SetField { field: element, value: element },
        Type::Set => Edit::AddMember(element),
        _ => Edit::SetScore { member: element, score: (number % 50) as f64 },
    };
    table.write(0, b"k", edit);
}

fn large_collection(kind: Type, len: u64) -> Table {
    let mut table = Table::new(SEED);
    table.write(0, b"k", Edit::Create(kind));
    (0..len).for_each(|number| add_element(&mut table, kind, number));
    commit(&mut table);
    table
}

#[test]
fn short_intervals_of_a_large_collection_are_rolled_back_one_by_one() {
    for kind in COLLECTIONS {
        let random = &mut Random::new(kind as u64);
        let mut table = large_collection(kind, 1500);
        let mut savepoints = Vec::new();
        for _ in 0..150 {
            savepoints.push((table.savepoint(), table.digest()));
            for _ in 0..random.below(8) {
                edit_value(&mut table, random, (0, b"k"), 2000, &mut |_| {});
            }
        }
        for (savepoint, digest) in savepoints.into_iter().rev() {
            table.roll_back(savepoint);
            assert_eq!(table.digest(), digest, "{kind:?}");
        }
        assert_eq!(table.undo_memory(), 0);
    }
}

#[test]
fn a_script_copies_no_nodes_of_a_large_collection_unless_a_before_image_shares_them() {
    const SCRIPTS: usize = 20;
    for kind in COLLECTIONS {
        let mut table = large_collection(kind, 5000);
        let bytes_per_script = |table: &mut Table| {
            let before = table.undo_memory();
            for number in 0..SCRIPTS as u64 {
                table.savepoint();
                add_element(table, kind, 250 * number);
            }
            (table.undo_memory() - before) / SCRIPTS
        };
        assert!(bytes_per_script(&mut table) < 200, "{kind:?}");
        table.write(0, b"k", Edit::Expire(Some(1)));
        assert!(bytes_per_script(&mut table) > 4000, "{kind:?}");
        commit(&mut table);
        assert!(bytes_per_script(&mut table) < 200, "{kind:?}");
    }
}

#[test]
fn the_inverses_of_one_interval_do_not_outgrow_the_value() {
    let mut table = large_collection(Type::Hash, 1000);
    (0..100_000).for_each(|number| add_element(&mut table, Type::Hash, number % 1000));
    assert!(table.undo_memory() < 4 * table.memory(), "{}", table.undo_memory());
}

/// The limits of scripts and transactions rely on this.
#[test]
fn undoing_an_interval_takes_little_more_memory_than_its_values() {
    let mut table = Table::new(SEED);
    let fill = |table: &mut Table, key: &[u8], byte| {
        (0..66).for_each(|field| {
            table.write(0, key, Edit::SetField { field: &name(field), value: &[byte; 1000] })
        });
    };
    for key in (0..300).map(name) {
        table.write(0, &key, Edit::Create(Type::Hash));
        fill(&mut table, &key, 1);
    }
    commit(&mut table);
    (0..300).for_each(|key| fill(&mut table, &name(key), 2));
    assert!(table.undo_memory() < table.memory() + (3 << 20), "{}", table.undo_memory());
}

#[test]
fn members_with_one_score_and_a_long_common_prefix_are_sorted() {
    let member = |number: u64| [&[b'x'; 23][..], &b"\0\0x"[..number as usize % 4], &name(number)].concat();
    let mut table = Table::new(SEED);
    table.write(0, b"k", Edit::Create(Type::SortedSet));
    let mut members = Vec::from_iter((0..3000).map(|number| member(number * 7919 % 3000)));
    members.iter().for_each(|member| table.write(0, b"k", Edit::SetScore { member, score: 0.0 }));
    members.sort();
    let Value::SortedSet(set) = table.get(0, b"k").unwrap().value else { panic!() };
    assert!(set.iter().map(|(member, _)| member).eq(&members));
    assert!(members.iter().enumerate().all(|(rank, member)| set.rank(member) == Some(rank)));
}

#[test]
fn deep_trees_agree_with_the_model() {
    for kind in Type::ALL {
        let random = &mut Random::new(kind as u64);
        let mut table = Table::new(SEED);
        table.write(0, b"k", Edit::Create(kind));
        let mut model = Model::of(&table);
        for round in 0..20 {
            let saved = (table.savepoint(), model.clone());
            for _ in 0..1500 {
                edit_value(&mut table, random, (0, b"k"), 20_000, &mut |mutation| model.apply(mutation));
            }
            assert!(Model::of(&table) == model, "{kind:?}, round {round}");
            if round % 5 == 4 {
                table.roll_back(saved.0);
                model = saved.1;
            }
        }
        let value = table.get(0, b"k").unwrap().value;
        assert!(!value.is_packed());
        value.edits(&mut |edit| model.apply(Mutation::Edit { db: 0, key: b"k", edit }));
        assert!(Model::of(&table) == model, "{kind:?} is rebuilt otherwise");
    }
}

#[test]
fn small_sets_keep_the_order_and_limits_of_redis() {
    let set_of = |members: Vec<Vec<u8>>| {
        let mut table = Table::new(SEED);
        table.write(0, b"k", Edit::Create(Type::Set));
        members.iter().for_each(|member| table.write(0, b"k", Edit::AddMember(member)));
        let value @ Value::Set(set) = table.get(0, b"k").unwrap().value else { panic!() };
        ((value.is_packed(), set.is_intset()), set.iter().collect::<Vec<_>>().join(&b' '))
    };
    let words = |text: &str| text.split(' ').map(Vec::from).collect();
    assert_eq!(set_of(words("10 -3 9 -20 0 9")), ((true, true), "-20 -3 0 9 10".into()));
    assert_eq!(set_of(words("3 2 01 1")), ((true, false), "2 3 01 1".into()));
    assert_eq!(set_of((0..512).map(name).collect()).0, (true, true));
    assert_eq!(set_of((0..513).map(name).collect()).0, (false, false));
    assert_eq!(set_of((0..127).map(name).chain(words("a")).collect()).0, (true, false));
    assert_eq!(set_of((0..128).map(name).chain(words("a")).collect()).0, (false, false));
}

#[test]
fn a_huge_element_is_not_copied_by_its_neighbours_and_ends_as_garbage() {
    let address = |table: &Table| {
        let Value::List(list) = table.get(0, b"k").unwrap().value else { panic!() };
        list.get(list.len() / 2).unwrap().as_ptr()
    };
    let mut table = Table::new(SEED);
    table.write(0, b"k", Edit::Create(Type::List));
    table.write(0, b"k", Edit::InsertElement { index: 0, element: &vec![1; 1 << 20] });
    commit(&mut table);
    let before = address(&table);
    for index in 0..1000 {
        table.write(0, b"k", Edit::InsertElement { index, element: b"before" });
        table.write(0, b"k", Edit::InsertElement { index: index + 2, element: b"after" });
    }
    assert_eq!(address(&table), before);
    assert!(table.undo_memory() < 32 << 10 && table.memory() < 1100 << 10);
    table.write(0, b"k", Edit::RemoveElements { start: 1, count: usize::MAX });
    assert!(table.undo_memory() > 1 << 20 && table.take_garbage().is_none());
    commit(&mut table);
    let _: Box<dyn Send> = Box::new((table.take_garbage().unwrap(), table));
}

#[test]
fn garbage_is_counted_and_does_not_outgrow_the_table() {
    let mut leader = Table::new(SEED);
    let mut follower = Table::new(SEED);
    let value = vec![1; 1 << 20];
    (0..20).for_each(|_| leader.write(0, b"k", Edit::Put { value: &value, expires_ms: None }));
    follower.replay(&leader.take_log()).unwrap();
    for table in [leader, follower] {
        assert!((1 << 20..3 << 20).contains(&table.overhead()), "{}", table.overhead());
    }
}
