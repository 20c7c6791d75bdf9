//! Tests every step and action against a naive model on `Vec`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_dataset::{Context, Text};

use crate::data::{CONTEXTS, Pair, assert_same, below, folder, for_all, shapes, with_partitions};

fn grouped(pairs: &[Pair]) -> BTreeMap<Text, Vec<u64>> {
    let mut groups = BTreeMap::<Text, Vec<u64>>::new();
    for (key, value) in pairs {
        groups.entry(key.clone()).or_default().push(*value);
    }
    groups.values_mut().for_each(|values| values.sort());
    groups
}

#[test]
fn narrow_steps() {
    for_all(1, |cx, pairs| {
        let data = cx.parallelize(pairs.clone());
        // The operations below must preserve the order of the records.
        assert_eq!(data.collect().unwrap(), pairs);
        let lengths = pairs.iter().map(|(key, value)| key.len() as u64 + value);
        assert_eq!(
            data.map(|(key, value)| key.len() as u64 + value).collect().unwrap(),
            lengths.collect::<Vec<_>>()
        );
        let even: Vec<Pair> = pairs.iter().filter(|(_, value)| value % 2 == 0).cloned().collect();
        assert_eq!(data.filter(|(_, value)| value % 2 == 0).collect().unwrap(), even);
        let repeated: Vec<u64> =
            pairs.iter().flat_map(|(_, value)| (0..value % 4).collect::<Vec<_>>()).collect();
        assert_eq!(data.flat_map(|(_, value)| 0..value % 4).collect().unwrap(), repeated);
        assert_eq!(data.emit(|(_, value), out| (0..value % 4).for_each(out)).collect().unwrap(), repeated);
        let keyed: Vec<(u64, Pair)> = pairs.iter().map(|pair| (pair.1 % 3, pair.clone())).collect();
        assert_eq!(data.key_by(|(_, value)| value % 3).collect().unwrap(), keyed);
        let doubled: Vec<Pair> = pairs.iter().map(|(key, value)| (key.clone(), value * 2)).collect();
        assert_eq!(data.map_values(|value| value * 2).collect().unwrap(), doubled);
        assert_eq!(data.union(&data).collect().unwrap(), [pairs.clone(), pairs.clone()].concat());
    });
}

#[test]
fn steps_that_combine_keys() {
    for_all(2, |cx, pairs| {
        let (data, groups) = (cx.parallelize(pairs.clone()), grouped(&pairs));
        let sums = groups.iter().map(|(key, values)| (key.clone(), values.iter().sum()));
        assert_same(data.reduce_by_key(|a, b| a + b).collect().unwrap(), sums);
        let sorted = data.group_by_key().map_values(|mut values| {
            values.sort();
            values
        });
        assert_same(sorted.collect().unwrap(), groups);
        assert_same(data.distinct().collect().unwrap(), pairs.iter().cloned().collect::<BTreeSet<_>>());
    });
}

#[test]
fn steps_on_two_datasets() {
    for cx in &*CONTEXTS {
        for (left, right) in shapes(3)
            .into_iter()
            .flat_map(|left| shapes(4).into_iter().map(move |right| (left.clone(), right)))
        {
            // Truncate both inputs: joining two frequent keys would otherwise make millions of pairs.
            let (left, right) = (&left[..left.len().min(400)], &right[..right.len().min(300)]);
            let (a, b) = (cx.parallelize(left.to_vec()), cx.parallelize(right.to_vec()));
            let others = grouped(right);
            let joined = left.iter().flat_map(|(key, value)| {
                let others = others.get(key).into_iter().flatten();
                others.map(|other| (key.clone(), (*value, *other))).collect::<Vec<_>>()
            });
            assert_same(a.join(&b).collect().unwrap(), joined);
            let values = grouped(left);
            let keys: BTreeSet<&Text> = values.keys().chain(others.keys()).collect();
            let of =
                |groups: &BTreeMap<Text, Vec<u64>>, key: &Text| groups.get(key).cloned().unwrap_or_default();
            let expected = keys.into_iter().map(|key| (key.clone(), (of(&values, key), of(&others, key))));
            let found = a.cogroup(&b).map_values(|(mut values, mut others)| {
                values.sort();
                others.sort();
                (values, others)
            });
            assert_same(found.collect().unwrap(), expected);
        }
    }
}

#[test]
fn steps_that_choose_partitions() {
    for_all(5, |cx, pairs| {
        let data = cx.parallelize(pairs.clone());
        let parts = data.repartition(5).collect_partitions().unwrap();
        assert_eq!(parts.len(), 5);
        assert_same(parts.concat(), pairs.clone());
        // Equal records must end up in the same partition.
        let distinct: usize = parts.iter().map(|part| part.iter().collect::<BTreeSet<_>>().len()).sum();
        assert_eq!(distinct, pairs.iter().collect::<BTreeSet<_>>().len());
    });
    let cx = &CONTEXTS[1];
    for partitions in [1, 2, 3, 64, 200] {
        let numbers = cx.parallelize((0..1000u64).map(|number| (number, ())));
        let parts = numbers.partition_by(partitions, |number| *number as usize).collect_partitions().unwrap();
        assert_eq!(parts.len(), partitions);
        for (partition, part) in parts.into_iter().enumerate() {
            let expected = (0..1000u64).filter(|number| *number as usize % partitions == partition);
            assert_same(part, expected.map(|number| (number, ())));
        }
    }
}

#[test]
fn sampling() {
    let cx = &CONTEXTS[1];
    let numbers = cx.parallelize(0..20_000u64);
    let sample = numbers.sample(0.25, 7).collect().unwrap();
    assert!((4700..5300).contains(&sample.len()), "{}", sample.len());
    assert!(sample.is_sorted_by(|a, b| a < b));
    assert_eq!(sample, numbers.sample(0.25, 7).collect().unwrap());
    assert_ne!(sample, numbers.sample(0.25, 8).collect().unwrap());
    assert_eq!(numbers.sample(0.0, 7).count().unwrap(), 0);
    assert_eq!(numbers.sample(1.0, 7).count().unwrap(), 20_000);
}

#[test]
fn actions() {
    for_all(6, |cx, pairs| {
        let data = cx.parallelize(pairs.clone());
        let values = data.map(|(_, value)| value);
        assert_eq!(data.count().unwrap(), pairs.len() as u64);
        for count in [0, 1, 3, 100_000] {
            assert_eq!(data.take(count).unwrap(), pairs[..pairs.len().min(count)]);
        }
        let total: u64 = pairs.iter().map(|(_, value)| value).sum();
        assert_eq!(values.reduce(|a, b| a + b).unwrap(), (!pairs.is_empty()).then_some(total));
        let text =
            values.fold(Text::default(), |text, value| text + &value.to_string(), |a, b| a + &b).unwrap();
        assert_eq!(text.as_str(), pairs.iter().map(|(_, value)| value.to_string()).collect::<String>());
        let seen = Arc::new(AtomicU64::new(0));
        let sum = seen.clone();
        let add = move |value| {
            sum.fetch_add(value, Ordering::Relaxed);
        };
        values.foreach(add).unwrap();
        assert_eq!(seen.load(Ordering::Relaxed), total);
    });
}

/// Returns a dataset, and a counter that goes up whenever one of its records is computed.
fn counted(cx: &Context) -> (quorate_dataset::Dataset<u64>, Arc<AtomicU64>) {
    let made = Arc::new(AtomicU64::new(0));
    let count = made.clone();
    let numbers = cx.parallelize(0..100u64).map(move |number| {
        count.fetch_add(1, Ordering::Relaxed);
        number
    });
    (numbers, made)
}

#[test]
fn persisted_datasets_are_computed_once() {
    for cx in &*CONTEXTS {
        let (numbers, made) = counted(cx);
        numbers.count().unwrap();
        numbers.count().unwrap();
        assert_eq!(made.load(Ordering::Relaxed), 200);
        let kept = numbers.persist();
        assert_eq!(kept.collect().unwrap(), (0..100).collect::<Vec<_>>());
        assert_eq!(kept.union(&kept).count().unwrap(), 200);
        assert_eq!(made.load(Ordering::Relaxed), 300);
        kept.unpersist();
        assert_eq!(kept.count().unwrap(), 100);
        assert_eq!(made.load(Ordering::Relaxed), 400);
    }
}

#[test]
fn a_checkpoint_is_read_instead_of_computed() {
    for cx in &*CONTEXTS {
        let (numbers, made) = counted(cx);
        let scratch = folder(&[]);
        let pairs = numbers.map(|number| (number % 7, vec![Text::from("x"); number as usize % 3]));
        let saved = pairs.checkpoint(below(&scratch, "saved")).unwrap();
        assert_same(saved.collect().unwrap(), pairs.collect().unwrap());
        assert_eq!(saved.count().unwrap(), 100);
        assert_eq!(made.load(Ordering::Relaxed), 200);
        assert!(!saved.lineage().contains("parallelize"), "{}", saved.lineage());
    }
}

#[test]
fn explain_and_lineage_name_the_steps() {
    let cx = with_partitions(2);
    let line = line!() + 1;
    let counts = cx.parallelize([1u64, 2]).map(|number| (number, 1u64)).reduce_by_key(|a, b| a + b);
    let lineage = counts.filter(|_| true).lineage();
    let place = format!("({}:{line}:", file!());
    for step in ["parallelize", "map", "reduce_by_key"] {
        assert!(lineage.contains(&format!("{step} {place}")), "{lineage}");
    }
    assert!(
        lineage.contains("stage 2, from stage 1\n    reduce_by_key") && lineage.contains("filter"),
        "{lineage}"
    );
    let plan = counts.explain().unwrap();
    assert!(plan.contains("RepartitionExec: partitioning=Hash([c0@0], 2)"), "{plan}");
    assert!(plan.contains("StageExec: parallelize, map, reduce_by_key"), "{plan}");
}
