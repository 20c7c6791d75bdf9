//! Edits of all types, and their rollback.

use quorate_protocol::Random;
use quorate_table::{Edit, Mutation, Table, Type, Value};

use crate::generator::{edit_value, mutate};
use crate::model::Model;
use crate::{SEED, commit, name};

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
                    assert_eq!(table.memory(), *memory);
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
    }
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
