//! The frequency of split votes (Ongaro's dissertation, §9.3).
//!
//! The timers of all followers start when the last heartbeat arrives, and messages take a constant time. A
//! vote is *split* if the term ends without a leader because other nodes became candidates before they
//! received the first candidate's request. The result depends on the ratio of the message delay to the range
//! of the timeouts, and on the number of votes that a candidate can miss and still win.
//!
//! # Calculation
//!
//! Let s followers draw timeouts that are uniform over a range of 1, and let a message take λ. A follower
//! that times out within λ after the first candidate votes for itself, so the first candidate misses this
//! vote. If a candidate can miss m votes and still win, the vote is split when the gap between the first and
//! the (m+2)-th of the s timeouts is less than λ. That gap has a Beta distribution. So the probability of a
//! split vote equals the probability of more than m successes in s trials, where each trial succeeds with
//! probability λ ([`expected`]). This gives the published numbers to the last digit.
//!
//! # Quorate's variant
//!
//! Quorate's core uses PreVote, which makes no difference here: a follower starts its term one round trip
//! after its timeout. A second follower splits the vote only if its own PreVote replies arrive before the
//! first candidate's request. That happens if its timeout expires within λ of the first candidate's, which is
//! the same condition as without PreVote. If the delays vary, this is only approximately true.
//!
//! But Quorate's core also staggers its followers: each has a fixed time to campaign, called its *turn*. A
//! follower campaigns at its turn or at its random timeout, whichever comes first. That avoids split votes if
//! turns are more than λ apart and come before the random timeouts. In this experiment the distance between
//! turns is half the range of timeouts, so random timeouts fall between the turns, and slightly more votes
//! are split.

use crate::Effort;
use crate::core::{Variant, election};
use crate::election::Election;
use crate::report::{Report, Row};
use crate::stats::trials;
use crate::svg::{Axis, Chart, Line, Stroke};
use crate::world::{Delay, Time};

/// The shortest timeout in ticks, and also the width of the range of timeouts. Each timeout is a whole number
/// of ticks, but the ticks of each node have a random phase, so timeouts are uniform over the range.
const RANGE: u32 = 100;

/// The length of a tick. Its value does not affect the result. It only sets the resolution of the random
/// offset (phase) of each node's ticks.
const TICK: Time = 100_000;

/// Measures the fraction of elections that end in a split vote. There are five voters, of which `down` are
/// not running.
pub(crate) fn measured(variant: Variant, down: u64, ratio: f64, n: u64) -> f64 {
    let delay = Delay::Fixed((ratio * f64::from(RANGE) * TICK as f64) as Time);
    let setup = Election {
        nodes: 5,
        also_down: down - 1,
        tick: TICK,
        election_ticks: RANGE,
        heartbeat: Delay::Fixed(0),
        request: delay,
        reply: delay,
        uneven_logs: false,
        time_limit: 100 * u64::from(RANGE) * TICK,
    };
    let split = trials(n, |seed| election(RANGE, variant, &setup, seed).split);
    split.iter().filter(|split| **split).count() as f64 / n as f64
}

/// Calculates the share of split votes if `up` followers are running, and a candidate can still win without
/// the votes of `missable` of them. `ratio` is the message delay divided by the range of the timeouts.
pub(crate) fn expected(up: u64, missable: u64, ratio: f64) -> f64 {
    let choose = |k: u64| (0..k).fold(1.0, |product, i| product * (up - i) as f64 / (i + 1) as f64);
    let exactly = |k: u64| choose(k) * ratio.powi(k as i32) * (1.0 - ratio).powi((up - k) as i32);
    (missable + 1..=up).map(exactly).sum()
}

/// Given that `down` of five voters have failed, returns two numbers: how many followers are running, and how
/// many of their votes a candidate can miss and still win.
fn left(down: u64) -> (u64, u64) {
    (5 - down, 5 - down - 3)
}

pub(crate) fn measure(effort: Effort, report: &mut Report) {
    let published = [(1, 0.01, 0.06, 0.5), (1, 0.1, 5.2, 0.5), (1, 0.2, 18.1, 0.5), (2, 0.2, 48.8, 1.0)];
    for (down, ratio, percent, tolerance) in published {
        let n = effort.of(50_000);
        let share = |variant| 100.0 * measured(variant, down, ratio, n);
        let (basic, pre_vote) = (share(Variant::Basic), share(Variant::PreVote));
        report.rows.push(Row {
            what: format!("split votes, {down} of 5 down, latency {ratio} of the range"),
            published: format!("{percent} %"),
            tolerance: if tolerance < 1.0 { "0.5 points" } else { "1 point" },
            measured: format!("{basic:.2} %"),
            as_shipped: format!("{pre_vote:.2} %"),
            agrees: Some((basic - percent).abs() <= tolerance),
        });
    }
    let mut lines = Vec::new();
    for (colour, down) in [(0, 1), (1, 2)] {
        let (up, missable) = left(down);
        let fine = (0..=60).map(|step| f64::from(step) * 0.005);
        lines.push(Line::new(
            format!("{down} down, calculated"),
            colour,
            Stroke::Solid,
            fine.map(|ratio| (ratio, 100.0 * expected(up, missable, ratio))).collect(),
        ));
        let coarse = [0.01, 0.025, 0.05, 0.075, 0.1, 0.15, 0.2, 0.25, 0.3];
        let point = |ratio| (ratio, 100.0 * measured(Variant::Basic, down, ratio, effort.of(20_000)));
        lines.push(Line::new(
            format!("{down} down, measured"),
            colour,
            Stroke::Dots,
            coarse.map(point).to_vec(),
        ));
    }
    let chart = Chart {
        title: "Split votes with five voters",
        x: Axis::linear("one-delay latency ÷ range of election timeouts", 0.0..0.3, 0.05, ""),
        y: Axis::linear("split votes", 0.0..70.0, 10.0, " %"),
        lines,
    };
    report.draw("split-votes.svg", &chart);
}

#[cfg(test)]
mod tests {
    use quorate_protocol::Random;

    use super::*;

    #[test]
    fn the_calculation_agrees_with_the_paper() {
        for (down, ratio, percent) in [(1, 0.01, 0.06), (1, 0.1, 5.2), (1, 0.2, 18.1), (2, 0.2, 48.8)] {
            let (up, missable) = left(down);
            let calculated = 100.0 * expected(up, missable, ratio);
            assert!((calculated - percent).abs() < 0.05, "{down} down, {ratio}: {calculated}");
        }
    }

    /// Estimates the fraction of split votes for Quorate's own Raft core. There, each follower campaigns at
    /// its random timeout or at a fixed time (its *turn*), whichever comes first. This function only draws
    /// timeouts, and runs no nodes.
    fn expected_in_turn(up: u64, missable: u64, ratio: f64) -> f64 {
        const DRAWS: u64 = 50_000;
        let mut random = Random::new(1);
        let mut is_split = || {
            // A follower's turn is the fixed time at which it campaigns at the latest. The first turn is half
            // a heartbeat interval after the shortest timeout; the others follow one interval apart.
            let timeout = |turn: u64| (random.below(10_000) as f64 / 10_000.0).min(0.25 + 0.5 * turn as f64);
            let timeouts: Vec<f64> = (0..up).map(timeout).collect();
            let first = timeouts.iter().copied().fold(f64::INFINITY, f64::min);
            timeouts.iter().filter(|&&timeout| timeout < first + ratio).count() as u64 > missable + 1
        };
        (0..DRAWS).filter(|_| is_split()).count() as f64 / DRAWS as f64
    }

    /// Compares the measured rate of split votes with the calculated rate. With 2,000 trials, the standard
    /// deviation is 0.9 percentage points at a rate of 18 %, and 1.1 points at a rate of 49 %. The tolerances
    /// are five standard deviations. They still catch a wrong range of timeouts: twice the range would give
    /// rates of 5 % and 27 %, and half the range would give 52 % and 78 %.
    #[test]
    fn votes_are_split_as_often_as_calculated() {
        for variant in [Variant::Basic, Variant::PreVote] {
            for (down, ratio, band) in [(1, 0.1, 2.5), (1, 0.2, 4.3), (2, 0.2, 5.6)] {
                let (up, missable) = left(down);
                let percent = 100.0 * measured(variant, down, ratio, 2_000);
                let expected = if variant == Variant::Basic { expected } else { expected_in_turn };
                let calculated = 100.0 * expected(up, missable, ratio);
                assert!((percent - calculated).abs() < band, "{variant:?}, {down} down, {ratio}: {percent}");
            }
        }
    }
}
