//! The trait `MapReduce`: combiner, partitioner, counters.

use std::collections::BTreeMap;

use quorate_dataset::{MapReduce, Out, Text};

use crate::data::{CONTEXTS, Pair, assert_same, shapes, with_partitions};

/// A MapReduce job that sums the values of each key, and skips the key "k0".
struct Sum {
    combines: bool,
}

impl MapReduce for Sum {
    type Input = Pair;
    type Key = Text;
    type Value = u64;
    type Output = (Text, u64, u64);

    fn map(&self, (key, value): Pair, out: &mut Out<(Text, u64)>) {
        if key == "k0" { out.count("left out", 1) } else { out.emit((key, value)) }
    }

    fn combine(&self, total: &mut u64, value: u64) -> Option<u64> {
        if !self.combines {
            return Some(value);
        }
        *total += value;
        None
    }

    fn reduce(&self, key: Text, values: &mut dyn Iterator<Item = u64>, out: &mut Out<(Text, u64, u64)>) {
        let (sum, count) = values.fold((0, 0), |(sum, count), value| (sum + value, count + 1));
        out.count("values", count);
        out.emit((key, sum, count));
    }
}

#[test]
fn reduces_all_values_of_a_key() {
    // Do not use the shared `CONTEXTS`: this test checks counters, which other tests would change.
    for (cx, pairs) in [1, 3, 8]
        .map(with_partitions)
        .iter()
        .flat_map(|cx| shapes(31).into_iter().map(move |pairs| (cx, pairs)))
    {
        let mut groups = BTreeMap::<Text, (u64, u64)>::new();
        for (key, value) in pairs.iter().filter(|(key, _)| key != "k0") {
            let (sum, count) = groups.entry(key.clone()).or_default();
            (*sum, *count) = (*sum + value, *count + 1);
        }
        let data = cx.parallelize(pairs.clone());
        let found = data.map_reduce(Sum { combines: false }).collect().unwrap();
        let counters = cx.counters();
        assert_same(found, groups.iter().map(|(key, (sum, count))| (key.clone(), *sum, *count)));
        let of = |name: &str| counters.get(name).copied().unwrap_or(0);
        let kept = pairs.iter().filter(|(key, _)| key != "k0").count() as u64;
        assert_eq!((of("values"), of("left out")), (kept, pairs.len() as u64 - kept));

        let found =
            data.map_reduce(Sum { combines: true }).map(|(key, sum, _)| (key, sum)).collect().unwrap();
        assert_same(found, groups.iter().map(|(key, (sum, _))| (key.clone(), *sum)));
        // With the combiner, `reduce` gets at most one value for each key from each partition.
        let values = cx.counters().get("values").copied().unwrap_or(0);
        assert!(values <= kept.min(groups.len() as u64 * 8), "{values}");
    }
}

/// A job that reads only the first two values of each key, and has its own partitioner.
struct Firsts;

impl MapReduce for Firsts {
    type Input = u64;
    type Key = u64;
    type Value = u64;
    type Output = (u64, Vec<u64>);

    fn map(&self, number: u64, out: &mut Out<(u64, u64)>) {
        out.emit((number % 10, number));
    }

    fn reduce(&self, key: u64, values: &mut dyn Iterator<Item = u64>, out: &mut Out<(u64, Vec<u64>)>) {
        out.emit((key, values.take(2).collect()));
    }

    fn partition(&self, key: &u64, _: usize) -> usize {
        *key as usize
    }
}

#[test]
fn a_job_can_choose_partitions_and_skip_values() {
    let cx = &CONTEXTS[1];
    let parts = cx.parallelize(0..1000u64).map_reduce(Firsts).collect_partitions().unwrap();
    for (partition, part) in parts.iter().enumerate() {
        let keys: Vec<u64> = part.iter().map(|(key, _)| *key).collect();
        assert_eq!(keys, (0..10).filter(|key| *key as usize % 3 == partition).collect::<Vec<_>>());
        for (key, values) in part {
            assert!(values.len() == 2 && values.iter().all(|value| value % 10 == *key), "{key}: {values:?}");
        }
    }
}
