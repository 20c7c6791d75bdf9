//! Which keys are evicted, and the hit ratio that results.

use std::collections::{BTreeMap, HashMap};

use quorate_protocol::Random;
use quorate_table::Eviction::{
    self, AllKeysLfu, AllKeysLru, AllKeysRandom, VolatileLfu, VolatileLru, VolatileRandom, VolatileTtl,
};
use quorate_table::{Edit, SYSTEM, Table};

use crate::{SEED, commit, name, put};

const CAPACITY: usize = 2000;

#[test]
fn each_policy_evicts_all_that_it_may_and_nothing_else() {
    let all = [AllKeysLru, AllKeysLfu, AllKeysRandom].map(|policy| (policy, (0, 0)));
    let volatile = [VolatileLru, VolatileLfu, VolatileRandom, VolatileTtl].map(|policy| (policy, (1000, 0)));
    for (policy, left) in all.into_iter().chain(volatile).chain([(Eviction::None, (2000, 1000))]) {
        let mut table = Table::new(SEED);
        for db in [0, 15, SYSTEM] {
            (0..2000).for_each(|key| put(&mut table, db, &name(key), (key % 2 == 0).then_some(key)));
        }
        while let Some((db, key)) = table.victim(policy, table.position()) {
            assert!(table.get(db, &key).is_some());
            table.write(db, &key, Edit::Delete);
        }
        assert_eq!(
            [0, 15, SYSTEM].map(|db| (table.len(db), table.expiring(db))),
            [left, left, (2000, 1000)],
            "{policy:?}"
        );
    }
}

fn hits(trace: &[u64], policy: Eviction) -> usize {
    let mut table = Table::new(SEED);
    let mut hits = 0;
    for (time, key) in (0..).zip(trace) {
        if table.access(0, &name(*key), true).exists {
            hits += 1;
            continue;
        }
        if table.len(0) == CAPACITY {
            let (db, victim) = table.victim(policy, time).unwrap();
            table.write(db, &victim, Edit::Delete);
        }
        put(&mut table, 0, &name(*key), Some(time));
        commit(&mut table);
    }
    hits
}

fn hits_of_exact_lru(trace: &[u64]) -> usize {
    let mut times = HashMap::new();
    let mut keys = BTreeMap::new();
    let mut hits = 0;
    for (time, key) in trace.iter().enumerate() {
        keys.insert(time, key);
        if let Some(last) = times.insert(key, time) {
            keys.remove(&last);
            hits += 1;
        } else if keys.len() > CAPACITY {
            times.remove(keys.pop_first().unwrap().1);
        }
    }
    hits
}

#[test]
fn the_clock_hits_nearly_as_often_as_exact_lru() {
    let random = &mut Random::new(1);
    let zipf: Vec<_> = (0..100_000)
        .map(|_| 50_000f64.powf(random.below(1 << 20) as f64 / f64::from(1 << 20)) as u64)
        .collect();
    let drifting: Vec<_> = (0..).zip(&zipf).map(|(time, age)| 50_000 + time / 5 - age).collect();
    for trace in [zipf, drifting] {
        let exact = hits_of_exact_lru(&trace);
        for policy in [AllKeysLru, VolatileLru, AllKeysLfu, VolatileLfu, AllKeysRandom] {
            let ratio = hits(&trace, policy) as f64 / exact as f64;
            assert_eq!(ratio >= 0.97, policy != AllKeysRandom, "{policy:?}: {ratio}");
        }
    }
}
