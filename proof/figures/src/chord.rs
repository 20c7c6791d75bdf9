//! The five experiments of the Chord paper (SIGCOMM 2001, §6), and the cost of two common mistakes.
//!
//! The tolerances are ours, not the paper's. Mean path lengths may deviate by 0.15 nodes. The number of keys
//! per node may deviate by 5 % at the 99th percentile, and by 15 % at the maximum. After a fraction of the
//! nodes has failed, the same fraction of lookups must fail, within the sampling error. Under churn only the
//! shape of the curve is compared, since the paper does not say how often its simulator refreshed each
//! finger.

mod measure;
#[cfg(test)]
mod tests;

use quorate_chord::{Corrected, Manner};

use crate::Effort;
use crate::report::{Report, Row};
use crate::svg::{Axis, Chart, Line, Scale, Stroke};
use measure::{Churn, Loads, Paper, Predecessor, Walking, churn, failures, loads, paths, virtual_loads};

/// The ring sizes in nodes, each with the mean path length that the paper reports.
const RINGS: [(usize, f64); 4] = [(256, 3.9), (1_024, 4.9), (4_096, 5.9), (16_384, 6.9)];

/// The number of random rings per load measurement. The report shows the mean over these rings, since the
/// maximum load varies widely between rings.
const DRAWS: u64 = 5;

pub(crate) fn measure(effort: Effort, report: &mut Report) {
    path_lengths(effort, report);
    mistakes(effort, report);
    load(effort, report);
    sudden_failures(effort, report);
    churning(effort, report);
}

/// Measures how many hops a lookup takes (the Chord paper, §6.3, figure 10).
fn path_lengths(effort: Effort, report: &mut Report) {
    let lookups = effort.of(20_000).max(2_000) as usize;
    let (mut fingers, mut both) = (Vec::new(), Vec::new());
    for (nodes, published) in RINGS {
        let [paper, iterative] = [
            paths::<Paper>(nodes, lookups, Manner::Iterative, 1),
            paths::<Corrected>(nodes, lookups, Manner::Iterative, 1),
        ];
        let recursive = paths::<Corrected>(nodes, lookups, Manner::Recursive, 1);
        let count = nodes as f64;
        fingers.push((count, paper.mean));
        both.push((count, iterative.mean));
        let ours = format!(
            "{:.2}; {:.1} messages, {:.1} recursively",
            iterative.mean, iterative.messages, recursive.messages
        );
        report.rows.push(Row {
            agrees: Some((paper.mean - published).abs() <= 0.15),
            what: format!("Chord, mean path, {nodes} nodes"),
            published: published.to_string(),
            tolerance: "0.15",
            measured: format!("{:.2}", paper.mean),
            as_shipped: ours,
        });
        let ends = format!("{} to {}", paper.p1, paper.p99);
        let known = nodes == 16_384;
        report.rows.push(Row {
            agrees: known.then_some(paper.p1 == 3 && paper.p99 == 11),
            what: format!("Chord, 1st to 99th percentile, {nodes} nodes"),
            published: if known { "3 to 11".into() } else { String::new() },
            measured: ends,
            ..Row::default()
        });
    }
    let half = RINGS.map(|(nodes, _)| (nodes as f64, (nodes as f64).log2() / 2.0)).to_vec();
    let ticks = RINGS.map(|(nodes, _)| nodes as f64);
    report.draw(
        "chord-paths.svg",
        &Chart {
            title: "Path length of a lookup",
            x: Axis::new("nodes", Scale::Logarithmic(200.0, 20_000.0), &ticks, ""),
            y: Axis::linear("mean path", 0.0..8.0, 2.0, ""),
            lines: vec![
                Line::new("½ log₂ N", 0, Stroke::Dashed, half),
                Line::new("fingers only, as in the paper", 0, Stroke::Dots, fingers),
                Line::new("also successor lists", 1, Stroke::Dots, both),
            ],
        },
    );
}

/// Measures the cost of two common mistakes in implementing Chord's lookups.
fn mistakes(effort: Effort, report: &mut Report) {
    let lookups = effort.of(2_000) as usize;
    for nodes in [256, 1_024] {
        let walking = paths::<Walking>(nodes, lookups, Manner::Recursive, 1).mean;
        let wrong = 100.0 * paths::<Predecessor>(nodes, lookups, Manner::Recursive, 1).wrong;
        let (path, share) = (format!("{walking:.0}"), format!("{wrong:.1} %"));
        report.rows.push(Row {
            what: format!("Chord, mean path if lookups follow only successors, {nodes} nodes"),
            measured: path,
            ..Row::default()
        });
        report.rows.push(Row {
            what: format!("Chord, wrong results if the predecessor counts as the owner, {nodes} nodes"),
            measured: share,
            ..Row::default()
        });
    }
}

/// Calls `draw` with `DRAWS` different seeds, and returns the mean of the results.
fn mean(draw: impl Fn(u64) -> Loads) -> Loads {
    let sum = (1..=DRAWS).map(draw).fold((0.0, 0.0), |sum, load| (sum.0 + load.p99, sum.1 + load.most));
    Loads { p99: sum.0 / DRAWS as f64, most: sum.1 / DRAWS as f64 }
}

/// Measures how evenly keys are spread over the nodes (the Chord paper, §6.2, figures 8 and 9).
fn load(effort: Effort, report: &mut Report) {
    let (nodes, keys) = if effort == Effort::Full { (10_000, 500_000) } else { (2_000, 100_000) };
    let one = mean(|seed| loads(nodes, keys, seed));
    let mut compare =
        |what: String, published: Option<f64>, tolerance: &'static str, band: f64, found: f64| {
            report.rows.push(Row {
                agrees: published.map(|published| (found / published - 1.0).abs() <= band),
                what,
                published: published.map_or_else(String::new, |published| format!("{published} times")),
                tolerance,
                measured: format!("{found:.2} times"),
                ..Row::default()
            });
        };
    let what = |what: &str| format!("Chord, keys per node / mean, {what}");
    compare(what("99th percentile"), Some(4.6), "5 %", 0.05, one.p99);
    compare(what("maximum"), Some(9.1), "15 %", 0.15, one.most);
    let (mut p99, mut most) = (Vec::new(), Vec::new());
    for (each, published) in [(1, Some(4.8)), (2, None), (5, None), (10, None), (20, Some(1.6))] {
        let load = mean(|seed| virtual_loads(10_000, each, 1_000_000, seed));
        compare(what(&format!("{each} virtual nodes, 99th percentile")), published, "5 %", 0.05, load.p99);
        p99.push((each as f64, load.p99));
        most.push((each as f64, load.most));
    }
    report.draw(
        "chord-loads.svg",
        &Chart {
            title: "A million keys on 10,000 nodes",
            x: Axis::new(
                "virtual nodes per node",
                Scale::Logarithmic(0.9, 22.0),
                &[1.0, 2.0, 5.0, 10.0, 20.0],
                "",
            ),
            y: Axis::linear("keys per node / mean", 0.0..10.0, 2.0, ""),
            lines: vec![
                Line::new("maximum", 1, Stroke::Solid, most),
                Line::new("99th percentile", 0, Stroke::Solid, p99),
                Line::new("99th percentile as published", 0, Stroke::Dots, vec![(1.0, 4.8), (20.0, 1.6)]),
            ],
        },
    );
}

/// Measures lookups after many nodes have failed at once (the Chord paper, §6.4, figure 11).
fn sudden_failures(effort: Effort, report: &mut Report) {
    let (nodes, lookups) = if effort == Effort::Full { (10_000, 10_000) } else { (400, 1_000) };
    let mut points = Vec::new();
    for percent in [5, 10, 20, 50] {
        let (lost, wrong) = failures(nodes, percent, lookups, percent);
        let share = percent as f64 / 100.0;
        points.push((percent as f64, 100.0 * lost));
        // Allow four standard deviations. The variance has three sources: which nodes fail, how many keys
        // they own, and which keys are looked up.
        let band = 4.0 * (share * (1.0 - share) * (2.0 / nodes as f64 + 1.0 / lookups as f64)).sqrt();
        report.rows.push(Row {
            agrees: Some((lost - share).abs() <= band && wrong <= 0.002),
            what: format!(
                "Chord, lookups that do not find the previous owner after {percent} % of the nodes failed"
            ),
            published: format!("{percent} %"),
            tolerance: "4 std. deviations",
            measured: format!("{:.1} %", 100.0 * lost),
            as_shipped: format!("{:.2} % do not find the current owner", 100.0 * wrong),
        });
    }
    let equal = vec![(0.0, 0.0), (50.0, 50.0)];
    report.draw(
        "chord-failures.svg",
        &Chart {
            title: "Lookups after simultaneous failures",
            x: Axis::linear("failed nodes", 0.0..55.0, 10.0, " %"),
            y: Axis::linear("failed lookups", 0.0..55.0, 10.0, " %"),
            lines: vec![
                Line::new("equal shares", 0, Stroke::Dashed, equal),
                Line::new("measured", 0, Stroke::Dots, points),
            ],
        },
    );
}

/// Measures failed lookups while nodes keep joining and failing (the Chord paper, §6.5, figure 12).
fn churning(effort: Effort, report: &mut Report) {
    let seconds = effort.of(10_000);
    let share = |churn: Churn| 100.0 * churn.failed as f64 / churn.lookups.max(1) as f64;
    let (mut published, mut basic, mut ours) = (Vec::new(), Vec::new(), Vec::new());
    for (rate, known) in [(0.01, 0.3), (0.05, 2.5), (0.10, 6.5)] {
        let paper = share(churn::<Paper>(500, rate, seconds, 1));
        let own = share(churn::<Corrected>(500, rate, seconds, 1));
        published.push((rate, known));
        basic.push((rate, paper));
        ours.push((rate, own));
        report.rows.push(Row {
            // The numbers must agree within a factor of three.
            agrees: Some(paper >= known / 3.0 && paper <= known * 3.0),
            what: format!("Chord, failed lookups with {rate} joins and failures per second, 500 nodes"),
            published: format!("{known} %"),
            tolerance: "shape",
            measured: format!("{paper:.2} %"),
            as_shipped: format!("{own:.2} %"),
        });
    }
    report.draw(
        "chord-churn.svg",
        &Chart {
            title: "Lookups while nodes join and fail",
            x: Axis::linear("joins and failures per second", 0.0..0.11, 0.02, ""),
            y: Axis::linear("failed lookups", 0.0..7.0, 1.0, " %"),
            lines: vec![
                Line::new("published", 0, Stroke::Dashed, published),
                Line::new("the paper's algorithm", 0, Stroke::Solid, basic),
                Line::new("as shipped", 1, Stroke::Solid, ours),
            ],
        },
    );
}
