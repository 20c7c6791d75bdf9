//! A leader, a follower and a table loaded from a rewrite have the same contents.

use quorate_protocol::Random;
use quorate_table::{Edit, SYSTEM, Table};

use crate::generator::mutate;
use crate::{SEED, commit, name, put};

fn work(leader: &mut Table, random: &mut Random, keys: u64, count: u64) {
    for _ in 0..count {
        let savepoint = leader.savepoint();
        mutate(leader, random, keys, &mut |_| {});
        if random.percent(15) {
            leader.roll_back(savepoint);
        }
    }
}

fn loads_equal(seed: u64, planted: bool) -> bool {
    let random = &mut Random::new(seed);
    let keys = if seed % 50 == 49 { 1500 } else { random.between(3, 30) };
    let mut leader = Table::new(SEED);
    let mut follower = Table::new(SEED);
    if planted {
        leader.plant_uncopied_renames();
    }
    (0..4).all(|_| {
        work(&mut leader, random, keys, keys.min(50) * 4);
        (30..keys).for_each(|key| put(&mut leader, 0, &name(key), None));
        follower.replay(&commit(&mut leader)).unwrap();
        let mut loaded = Table::loading([seed, 7]);
        leader.begin_rewrite();
        let mut complete = false;
        for step in 0..5000 {
            work(&mut leader, random, keys, step % 3);
            complete = leader.rewrite(random.below(1500) as usize);
            work(&mut leader, random, keys, step % 2);
            if step < 20 && random.percent(3) {
                leader.roll_back_uncommitted();
                leader.begin_rewrite();
                continue;
            }
            let batch = commit(&mut leader);
            follower.replay(&batch).unwrap();
            loaded.replay(&batch).unwrap();
            if complete {
                break;
            }
        }
        loaded.finish_loading();
        assert!(complete && follower.digest() == leader.digest(), "seed {seed}");
        loaded.digest() == leader.digest()
    })
}

#[test]
fn uncopied_renames_are_found() {
    assert!((0..20).any(|seed| !loads_equal(seed, true)));
}

#[test]
fn a_rewrite_ends_although_all_large_values_are_renamed_at_every_step() {
    let mut leader = Table::new(SEED);
    for key in 0..8 {
        leader.write(0, &name(key), Edit::Put { value: &name(key).repeat(100_000), expires_ms: Some(key) });
    }
    commit(&mut leader);
    let mut loaded = Table::loading(SEED);
    leader.begin_rewrite();
    let ended = (0..130).any(|step| {
        for key in (0..8).rev() {
            leader.write(
                0,
                &name((key + step) % 9),
                Edit::Rename { db: 0, key: &name((key + step + 1) % 9) },
            );
        }
        put(&mut leader, 0, &name(100 + step), None);
        let complete = leader.rewrite(8000);
        assert!(leader.log_len() < 17_000);
        loaded.replay(&commit(&mut leader)).unwrap();
        complete
    });
    assert!(ended && loaded.digest() == leader.digest());
}

#[test]
fn a_volatile_table_logs_and_rewrites_only_the_hidden_database() {
    let mut leader = Table::new(SEED);
    leader.set_volatile(true);
    put(&mut leader, 0, b"page", None);
    leader.swap(0, 1);
    leader.flush(0);
    assert_eq!((leader.log_len(), leader.position()), (0, 3));
    put(&mut leader, SYSTEM, b"user", None);
    assert_eq!(commit(&mut leader).len() as u64, leader.data_bytes());
    leader.begin_rewrite();
    assert!(leader.rewrite(usize::MAX));
    let mut loaded = Table::loading(SEED);
    loaded.replay(&leader.take_log()).unwrap();
    assert_eq!((loaded.len(1), loaded.len(SYSTEM)), (0, 1));
}

mod long {
    use super::*;

    #[test]
    fn a_rewrite_among_mutations_loads_equal() {
        assert_eq!((0..300).find(|seed| !loads_equal(*seed, false)), None);
    }
}
