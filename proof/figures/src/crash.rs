//! Downtime after the leader crashes (Raft, extended version, §9.3 and figure 16).
//!
//! Five servers have logs of different lengths, so that some of them cannot win. The leader sends a heartbeat
//! to all others and crashes at a random time within the next heartbeat interval, which is half the shortest
//! timeout. The downtime lasts until there is a new leader. The paper says: "The measurements were taken on a
//! cluster of five servers with a broadcast time of roughly 15 ms". The broadcast time is the time to send a
//! request to all servers and to receive their replies.
//!
//! # What the paper leaves open
//!
//! The paper does not say how these 15 ms are divided between request and reply. Whether votes are split
//! depends on the time that a request needs to *reach* the other servers and reset their timers, not on the
//! round trip. If a request took half of the 15 ms, all timeouts of 150–155 ms would expire before the first
//! request arrives, and an election would take more than a second; the paper found a median of 287 ms. So
//! most of the 15 ms must pass after the request has arrived, perhaps while the vote is written to disk. This
//! experiment varies the time until the request arrives; the reply takes the rest of the 15 ms. The paper
//! gives numbers for four ranges of timeouts. The experiment's table shows the results for these four ranges
//! at each assumed arrival time. One arrival time ([`ARRIVAL`]) nearly reproduces all of the paper's numbers,
//! and the charts use it.
//!
//! # Refused votes
//!
//! Quorate's Raft core resets its election timer whenever it enters a later term, even if it refuses the
//! vote. Without PreVote, candidates that cannot win would then delay those that can: with timeouts of
//! 150–200 ms the worst of a thousand elections takes 2 s. The servers of the paper keep their timers running
//! (figure 2), so the paper's algorithm is measured with `Rules::resets_timeout_on_refusal` off. With PreVote
//! that rule makes no difference, since a candidate that cannot win does not start a term.
//!
//! # The worst case
//!
//! The paper reports the worst of a thousand trials. That value varies from one batch of a thousand to the
//! next, so this experiment reports its median over such batches.

use quorate_protocol::Random;

use crate::Effort;
use crate::core::{Variant, election};
use crate::election::Election;
use crate::report::{Report, Row};
use crate::stats::{Times, trials};
use crate::svg::{Axis, Chart, Line, Scale, Stroke};
use crate::world::{Delay, MS, Time};

/// The length of a tick.
const TICK: Time = MS / 4;

/// The round trip to all servers. The paper gives "a broadcast time of roughly 15 ms".
const BROADCAST: Time = 15 * MS;

/// The one-way delay of a request. The charts and the comparison with the paper both use this value.
const ARRIVAL: Time = 3 * MS;

/// The time after which a trial without a leader is given up. It lies just beyond the end of the time axis in
/// the paper's upper chart.
const TIME_LIMIT: Time = 11_000 * MS;

/// The size of a batch of trials. The paper reports the worst trial of one batch.
const BATCH: usize = 1_000;

/// A range of election timeouts, in ticks.
#[derive(Clone, Copy)]
struct Timeouts {
    name: &'static str,
    least_ticks: u32,
    range_ticks: u32,
}

const fn timeouts(name: &'static str, least_ticks: u32, range_ticks: u32) -> Timeouts {
    Timeouts { name, least_ticks, range_ticks }
}

impl Timeouts {
    /// Returns the number of trials. Ranges in which nearly every vote is split get fewer trials, since such
    /// trials run until the time limit.
    fn trials(&self, effort: Effort) -> u64 {
        match self.range_ticks {
            0 => 50,
            1..40 => effort.of(1_000),
            _ => effort.of(5_000),
        }
    }
}

const UPPER: [Timeouts; 6] = [
    timeouts("150–150 ms", 600, 0),
    timeouts("150–151 ms", 600, 4),
    timeouts("150–155 ms", 600, 20),
    timeouts("150–175 ms", 600, 100),
    timeouts("150–200 ms", 600, 200),
    timeouts("150–300 ms", 600, 600),
];

const LOWER: [Timeouts; 5] = [
    timeouts("12–24 ms", 48, 48),
    timeouts("25–50 ms", 100, 100),
    timeouts("50–100 ms", 200, 200),
    timeouts("100–200 ms", 400, 400),
    timeouts("150–300 ms", 600, 600),
];

/// Runs `n` trials, and returns the times from the leader's crash until a new one is elected, in
/// milliseconds. `arrival` is the one-way delay of a request.
fn downtimes(timeouts: Timeouts, variant: Variant, arrival: Time, n: u64) -> Times {
    let setup = Election {
        nodes: 5,
        also_down: 0,
        tick: TICK,
        election_ticks: timeouts.least_ticks,
        heartbeat: Delay::Fixed(arrival),
        request: Delay::Fixed(arrival),
        reply: Delay::Fixed(BROADCAST - arrival),
        uneven_logs: true,
        time_limit: TIME_LIMIT,
    };
    let interval = u64::from(timeouts.least_ticks) * TICK / 2;
    let trial = |seed: u64| {
        let crashed = Random::new(!seed).below(interval);
        let elected = election(timeouts.range_ticks, variant, &setup, seed).elected?;
        Some(elected.saturating_sub(crashed) as f64 / MS as f64)
    };
    Times::new(trials(n, trial))
}

/// Returns the typical worst downtime in a batch of a thousand trials: the median of the batches' maximums.
/// For batches of n trials, this median equals the quantile 0.5^(1/n) of the downtimes of single trials.
fn worst_of_a_batch(times: &Times) -> Option<f64> {
    times.quantile(0.5_f64.powf(1.0 / BATCH as f64))
}

fn shown(value: Option<f64>) -> String {
    value.map_or("over 10 s".into(), |value| format!("{value:.0} ms"))
}

/// The downtimes for the four timeout ranges whose results the paper reports. All four are measured with the
/// same assumed one-way delay of requests.
struct Four {
    none: Times,
    five: Times,
    fifty: Times,
    short: Times,
}

impl Four {
    fn measure(effort: Effort, variant: Variant, arrival: Time) -> Four {
        let of = |timeouts: Timeouts| downtimes(timeouts, variant, arrival, timeouts.trials(effort));
        Four { none: of(UPPER[0]), five: of(UPPER[2]), fifty: of(UPPER[4]), short: of(LOWER[0]) }
    }

    fn texts(&self) -> [String; 4] {
        let never = self.none.never();
        [
            format!("{never} of {} over 10 s", self.none.len()),
            format!("median {}", shown(self.five.quantile(0.5))),
            format!("worst {}", shown(worst_of_a_batch(&self.fifty))),
            format!("mean {:.0} ms, worst {}", self.short.mean(), shown(worst_of_a_batch(&self.short))),
        ]
    }

    /// Returns, for each range of timeouts, whether the results roughly agree with the paper. Without random
    /// timeouts, no leader must ever be elected. Otherwise, medians and means must be within 25 % of the
    /// paper's, and the worst of a thousand trials within 50 %.
    fn agrees(&self) -> [bool; 4] {
        let near = |value: Option<f64>, published: f64, by: f64| {
            value.is_some_and(|value| (1.0 - by..=1.0 + by).contains(&(value / published)))
        };
        [
            self.none.never() == self.none.len(),
            near(self.five.quantile(0.5), 287.0, 0.25),
            near(worst_of_a_batch(&self.fifty), 513.0, 0.5),
            near(Some(self.short.mean()), 35.0, 0.25) && near(worst_of_a_batch(&self.short), 152.0, 0.5),
        ]
    }
}

pub(crate) fn measure(effort: Effort, report: &mut Report) {
    let published = [
        ("150–150 ms", "all over 10 s"),
        ("150–155 ms", "median 287 ms"),
        ("150–200 ms", "worst 513 ms"),
        ("12–24 ms", "mean 35 ms, worst 152 ms"),
    ];
    for arrival in [MS, 2 * MS, ARRIVAL, BROADCAST / 2] {
        let basic = Four::measure(effort, Variant::Basic, arrival);
        let (texts, agrees) = (basic.texts(), basic.agrees());
        let pre_vote = (arrival == ARRIVAL).then(|| Four::measure(effort, Variant::PreVote, arrival).texts());
        for (line, (name, says)) in published.iter().enumerate() {
            report.rows.push(Row {
                what: format!("downtime, {name}, requests arrive in {} ms", arrival as f64 / MS as f64),
                published: (*says).to_string(),
                tolerance: "shape",
                measured: texts[line].clone(),
                as_shipped: pre_vote.as_ref().map_or(String::new(), |texts| texts[line].clone()),
                agrees: (arrival == ARRIVAL).then_some(agrees[line]),
            });
        }
    }
    charts(effort, report);
}

fn charts(effort: Effort, report: &mut Report) {
    let lines = |all: &[Timeouts]| -> Vec<Line> {
        let line = |(colour, timeouts): (usize, &Timeouts)| {
            let n = timeouts.trials(effort);
            let times = downtimes(*timeouts, Variant::Basic, ARRIVAL, n);
            let mut points = times.distribution(300);
            if points.is_empty() {
                // No leader was ever elected: draw a line along the x axis.
                points = vec![(80.0, 0.0), (10_000.0, 0.0)];
            }
            Line { name: timeouts.name.to_string(), colour, stroke: Stroke::Solid, points }
        };
        all.iter().enumerate().map(line).collect()
    };
    let share = Axis::linear("elections completed", 0.0..1.0, 0.2, "");
    let marks = [100.0, 200.0, 500.0, 1_000.0, 2_000.0, 5_000.0, 10_000.0];
    report.draw(
        "downtime-randomness.svg",
        &Chart {
            title: "Downtime after a crash, by randomness of the timeouts",
            x: Axis::new("time without a leader", Scale::Logarithmic(80.0, 10_000.0), &marks, " ms"),
            y: share.clone(),
            lines: lines(&UPPER),
        },
    );
    let marks = [0.0, 100.0, 200.0, 300.0, 400.0, 500.0, 600.0];
    report.draw(
        "downtime-timeouts.svg",
        &Chart {
            title: "Downtime after a crash, by length of the timeouts",
            x: Axis::new("time without a leader", Scale::Linear(0.0, 600.0), &marks, " ms"),
            y: share,
            lines: lines(&LOWER),
        },
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_randomness_no_leader_is_elected() {
        let times = downtimes(UPPER[0], Variant::Basic, ARRIVAL, 20);
        assert_eq!((times.never(), times.len()), (20, 20));
    }

    #[test]
    fn more_randomness_shortens_the_median_and_the_worst_downtime() {
        let of = |at: usize| downtimes(UPPER[at], Variant::Basic, ARRIVAL, 400);
        let [little, more] = [of(2), of(4)];
        let median = |times: &Times| times.quantile(0.5).unwrap_or(f64::INFINITY);
        assert!(median(&little) > 1.3 * median(&more), "{:?} {:?}", median(&little), median(&more));
        let late = |times: &Times| times.quantile(0.99).unwrap_or(f64::INFINITY);
        assert!(late(&little) > 1.5 * late(&more), "{:?} {:?}", late(&little), late(&more));
    }
}
