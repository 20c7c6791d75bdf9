//! Measures the Chord overlay at scale: many nodes that start at once (a *crowd*), and a ring under churn.
//!
//! There are no published numbers to compare with, so the results are checked against the mirror's needs.

mod network;
#[cfg(test)]
mod tests;

use crate::Effort;
use crate::report::{Report, Row};
use network::{BALANCER, Lookups, Network};

/// The mean lifetime of a node under churn.
const LIFE_MS: u64 = 600_000;

pub(crate) fn measure(effort: Effort, report: &mut Report) {
    let (crowd, runs, ring, churn_ms) = match effort {
        Effort::Full => (1_000, 5, 10_000, 120_000),
        Effort::Brief => (200, 1, 300, 60_000),
    };
    let mut row = |what: String, tolerance, as_shipped, agrees| {
        let what = format!("Chord overlay, {what}");
        report.rows.push(Row { what, tolerance, as_shipped, agrees: Some(agrees), ..Row::default() });
    };
    let all = Vec::from_iter(0..crowd);
    for (name, seeds) in
        [("three seeds", &all[..3]), ("all are seeds", &all), ("a load balancer", &[BALANCER])]
    {
        let [most, all] = slowest_start(crowd, seeds, runs);
        let what = format!("{crowd} nodes start, {name}: 90 % and all have the right successor");
        row(what, "≤ 5 s, ≤ 60 s", format!("{most:.1} s, {all:.1} s"), most <= 5.0 && all <= 60.0);
    }
    let lookups = churn(ring, churn_ms);
    let path = f64::from(lookups.hops) / f64::from(lookups.ended);
    let right = 100.0 * f64::from(lookups.right) / f64::from(lookups.ended);
    let what = format!("{ring} nodes that live 10 minutes");
    row(format!("{what}: mean path"), "≤ ½ log₂ N", format!("{path:.2}"), path <= (ring as f64).log2() / 2.0);
    row(format!("{what}: lookups that find the owner"), "≥ 98 %", format!("{right:.1} %"), right >= 98.0);
}

/// Starts `count` nodes within one second. Returns how many seconds it takes until 90 % of them have the
/// right successor, and until all do. Each time is the worst of `runs` runs.
fn slowest_start(count: usize, seeds: &[usize], runs: u64) -> [f64; 2] {
    (0..runs).fold([0.0; 2], |[most, all], seed| {
        let mut network: Network = Network::new(seeds, seed);
        network.start_crowd(count);
        [network.until(0.9, 1, 60).max(most), network.until(1.0, 1, 60).max(all)]
    })
}

/// Runs a ring for `ms` milliseconds, while random nodes crash and are replaced. Keys are looked up only in
/// the second half of the run, when every finger of the initial ring has been refreshed.
fn churn(count: usize, ms: u64) -> Lookups {
    let mut network: Network = Network::ring(count, &[BALANCER], 1);
    for now in 0..ms {
        if network.random.below(LIFE_MS) < count as u64 {
            let victim = network.any_node();
            network.kill(victim);
            network.start(network.nodes.len());
        }
        if now >= ms / 2 && now % 5 == 0 {
            network.look_up();
        }
        network.run(1);
    }
    network.run(5_000);
    network.lookups
}
