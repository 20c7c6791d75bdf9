//! Small networks of overlay nodes: how they form, fail and merge.

use std::ops::Range;

use quorate_chord::Rules;
use quorate_chord::overlay::{Event, SUCCESSORS};

use super::network::{BALANCER, Network};
use crate::{Effort, Report};

const SEEDS: Range<u64> = 0..4;

/// Checks that all successor lists become right within `seconds`.
#[track_caller]
fn settles(network: &mut Network, seconds: u64, seed: u64) {
    assert!(network.until(1.0, SUCCESSORS, seconds).is_finite(), "seed {seed}: {}", network.right(1));
}

#[test]
fn the_short_experiment_meets_its_bounds() {
    let mut report = Report::default();
    super::measure(Effort::Brief, &mut report);
    assert!(report.agrees(), "{report}");
}

#[test]
fn sixty_four_form_one_ring_from_any_seeds() {
    let all = Vec::from_iter(0..64);
    let mostly_dead = Vec::from_iter(62..80);
    for seeds in [&[0][..], &[63], &[5, 40, 99], &all, &mostly_dead, &[BALANCER]] {
        for seed in SEEDS {
            let mut network = Network::new(seeds, seed);
            network.start_crowd(64);
            settles(&mut network, 9, seed);
        }
    }
}

#[test]
fn a_late_seed_gathers_lone_members() {
    for seed in SEEDS {
        let mut network = Network::new(&[64], seed);
        network.start_crowd(64);
        network.run(20_000);
        assert_eq!(network.members.len(), 64);
        network.start(64);
        settles(&mut network, 10, seed);
    }
}

#[test]
fn a_ring_forms_on_a_slow_and_lossy_network() {
    for seed in SEEDS {
        let mut network = Network::new(&[0, 1, 2], seed);
        network.max_delay_ms = 100;
        network.loss_percent = 5;
        network.start_crowd(64);
        settles(&mut network, 40, seed);
    }
}

#[test]
fn answers_that_take_several_timeouts_do_no_harm() {
    for seed in SEEDS {
        let mut network: Network = Network::ring(64, &[0], seed);
        network.max_delay_ms = 900;
        for _ in 0..200 {
            network.look_up();
            network.run(100);
            assert!(network.right(SUCCESSORS) >= 1.0, "seed {seed}");
        }
        network.run(10_000);
        assert_eq!(network.lookups.right, 200, "seed {seed}");
    }
}

fn after_partition<R: Rules>(count: usize, cut: usize, seeds: &[usize], seed: u64) -> Network<R> {
    let mut network = Network::ring(count, seeds, seed);
    network.cut = cut;
    network.run(40_000);
    assert!(network.right(1) < 1.0 && network.members.len() == count, "seed {seed}");
    network.cut = 0;
    network
}

#[test]
fn rings_merge_after_a_partition() {
    for (count, cut) in [(2, 1), (5, 2), (64, 1), (64, 3), (64, 32), (64, 62)] {
        for seed in SEEDS {
            settles(&mut after_partition(count, cut, &[0], seed), 60, seed);
        }
    }
}

#[test]
fn rings_merge_although_all_seeds_are_dead() {
    for seed in SEEDS {
        settles(&mut after_partition(32, 16, &[99], seed), 60, seed);
    }
}

#[test]
fn rings_stay_apart_without_the_rule() {
    struct Apart;
    impl Rules for Apart {
        fn merges_rings() -> bool {
            false
        }
    }
    assert!(after_partition::<Apart>(16, 8, &[0], 1).until(1.0, 1, 120).is_infinite());
}

#[test]
fn a_lone_survivor_founds_a_ring_that_the_others_join_again() {
    for (count, survivor) in [(2, 0), (2, 1), (20, 7)] {
        for seed in SEEDS {
            let mut network = Network::new(&[0], seed);
            let others = (0..count).filter(|at| *at != survivor);
            network.start_crowd(count);
            settles(&mut network, 9, seed);
            others.clone().for_each(|at| network.kill(at));
            settles(&mut network, 10, seed);
            others.for_each(|at| network.start(at));
            settles(&mut network, 10, seed);
        }
    }
}

#[test]
fn nodes_restart_one_after_another_at_their_addresses() {
    for count in [2, 3, 20] {
        for seed in SEEDS {
            let mut network = Network::ring(count, &[0], seed);
            for at in 0..count {
                if seed % 2 == 0 {
                    network.step(at, Event::Leave);
                }
                network.kill(at);
                network.start(at);
                settles(&mut network, 10, seed);
            }
        }
    }
}

#[test]
fn lookups_go_on_while_half_of_the_nodes_are_dead() {
    for seed in SEEDS {
        let mut network = Network::ring(64, &[0], seed);
        (0..32).for_each(|at| network.kill(at));
        (0..500).for_each(|_| network.look_up());
        network.run(3_000);
        assert!(network.lookups.usable >= 495, "seed {seed}: {:?}", network.lookups);
        settles(&mut network, 15, seed);
    }
}
