//! Elections over a wide area network (Ongaro's dissertation, §9.5).
//!
//! There are five voters. The leader is down, and in one variant a second voter is down too. Messages take 30
//! to 40 ms, and election timeouts are 300 to 600 ms. Time is counted from the leader's last heartbeat, which
//! reaches all nodes at once, as in the dissertation's other simulations. This experiment stops the clock
//! when the winner has its votes. The mean times in the dissertation are a few percent longer, perhaps
//! because it stops the clock later.

use crate::Effort;
use crate::core::{Variant, election};
use crate::election::Election;
use crate::report::{Report, Row};
use crate::stats::{Times, trials};
use crate::svg::{Axis, Chart, Line, Scale, Stroke};
use crate::world::{Delay, MS, Time};

/// The shortest election timeout, in ticks. Timeouts are drawn from `RANGE..2 * RANGE`.
const RANGE: u32 = 150;

/// The length of a tick.
const TICK: Time = 2 * MS;

/// Returns the durations of `n` elections in milliseconds, with `down` of the five voters down.
pub(crate) fn times(variant: Variant, down: u64, n: u64) -> Times {
    let delay = Delay::Uniform(30 * MS, 40 * MS);
    let setup = Election {
        nodes: 5,
        also_down: down - 1,
        tick: TICK,
        election_ticks: RANGE,
        heartbeat: Delay::Fixed(0),
        request: delay,
        reply: delay,
        uneven_logs: false,
        time_limit: 60_000 * MS,
    };
    let elected = trials(n, |seed| election(RANGE, variant, &setup, seed).elected);
    Times::new(elected.into_iter().map(|at| at.map(|at| at as f64 / MS as f64)))
}

pub(crate) fn measure(effort: Effort, report: &mut Report) {
    let mut lines = Vec::new();
    for (colour, down, mean, longest) in [(0, 1, 475.0, 1_500.0), (1, 2, 650.0, 3_000.0)] {
        let n = effort.of(100_000);
        let (basic, pre_vote) = (times(Variant::Basic, down, n), times(Variant::PreVote, down, n));
        let late = |times: &Times| times.quantile(0.999).unwrap_or(f64::INFINITY);
        report.rows.push(Row {
            what: format!("30–40 ms, timeouts 300–600 ms, {down} of 5 down: mean"),
            published: format!("about {mean} ms"),
            tolerance: "10 %",
            measured: format!("{:.0} ms", basic.mean()),
            as_shipped: format!("{:.0} ms", pre_vote.mean()),
            agrees: Some((basic.mean() / mean - 1.0).abs() <= 0.1),
        });
        report.rows.push(Row {
            what: format!("the same, {down} of 5 down: 99.9 % within"),
            published: format!("{longest} ms"),
            tolerance: "at most, 10 %",
            measured: format!("{:.0} ms", late(&basic)),
            as_shipped: format!("{:.0} ms", late(&pre_vote)),
            agrees: Some(late(&basic) <= 1.1 * longest),
        });
        let line = |times: &Times, variant: &str, stroke| {
            Line::new(format!("{down} of 5 down, {variant}"), colour, stroke, times.distribution(300))
        };
        lines.push(line(&basic, "without PreVote", Stroke::Solid));
        lines.push(line(&pre_vote, "with PreVote", Stroke::Dashed));
    }
    let chart = Chart {
        title: "Time to elect a leader over a wide area",
        x: Axis::new(
            "time since the last heartbeat",
            Scale::Linear(300.0, 2_000.0),
            &[300.0, 500.0, 750.0, 1_000.0, 1_250.0, 1_500.0, 1_750.0, 2_000.0],
            " ms",
        ),
        y: Axis::linear("elections completed", 0.0..1.0, 0.2, ""),
        lines,
    };
    report.draw("election-wan.svg", &chart);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With 1,000 trials, the mean has a standard deviation of about 5 ms with one node down, and 11 ms with
    /// two. Doubling the range of timeouts would add about 55 ms and 30 ms to these means.
    #[test]
    fn elections_take_as_long_as_published() {
        for (down, mean, band) in [(1, 473.0, 30.0), (2, 645.0, 60.0)] {
            let times = times(Variant::Basic, down, 1_000);
            assert_eq!(times.never(), 0);
            assert!((times.mean() - mean).abs() < band, "{down} down: {}", times.mean());
        }
    }

    #[test]
    fn pre_vote_takes_one_more_round_trip() {
        let mean = |variant| times(variant, 1, 1_000).mean();
        let more = mean(Variant::PreVote) - mean(Variant::Basic);
        assert!((50.0..110.0).contains(&more), "{more}");
    }
}
