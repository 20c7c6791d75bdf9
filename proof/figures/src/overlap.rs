//! Measures the gain if a leader syncs an entry while it sends it, instead of before (Ongaro's dissertation,
//! §10.2.1). The simulated delays come from our own measurements of disk and network.
//!
//! On the development machine, a write with fdatasync takes 92 µs in the median and rarely less than 80 µs. A
//! round trip over loopback takes 13 µs, and a switch to another thread and back takes 7 µs. A minimal
//! prototype with three replicas made 4,400 sequential operations a second if the leader synced while it
//! sent, and 2,600 if it synced first. The simulation is compared with a factor of 1.75. Both variants of the
//! prototype were slower than the times above would predict. The simulation lacks that extra overhead, so its
//! factor is slightly higher.

use crate::Effort;
use crate::core::time_per_op;
use crate::fsync::Timing;
use crate::report::{Report, Row};
use crate::svg::{Axis, Chart, Line, Scale, Stroke};
use crate::world::{Delay, Time, US};

/// The one-way delay of a message: half a round trip over loopback.
const DELAY: Time = 6_500;

/// The time for a context switch to the log thread and back.
const HANDOVER: Time = 7 * US;

/// The duration of a sync: [`HANDOVER`] plus the disk's latency. That latency is at least 80 µs, with a
/// median of 92 µs.
const SYNC: Delay = Delay::Tail(80 * US + HANDOVER, 12 * US);

/// Returns how many times faster an operation is if the leader syncs while it sends, instead of before.
pub(crate) fn gain(network: Delay, sync: Delay, ops: u64) -> f64 {
    let time = |syncs_before_sending| time_per_op(&Timing { network, sync, syncs_before_sending }, ops, 7);
    time(true) / time(false)
}

pub(crate) fn measure(effort: Effort, report: &mut Report) {
    let ops = effort.of(50_000);
    let found = gain(Delay::Fixed(DELAY), SYNC, ops);
    report.rows.push(Row {
        what: "the leader syncs while it sends, one operation at a time: gain".into(),
        published: "1.75 times".into(),
        tolerance: "15 %",
        measured: format!("{found:.2} times"),
        as_shipped: String::new(),
        agrees: Some((found / 1.75 - 1.0).abs() <= 0.15),
    });
    let ratios = (0..=40).map(|step| 0.05 * 1.16_f64.powi(step));
    let calculated = |ratio: f64| (ratio, (2.0 + ratio) / (1.0 + ratio));
    let measured = |ratio: f64| {
        let delay = Delay::Fixed((ratio * 50.0 * US as f64) as Time);
        (ratio, gain(delay, Delay::Fixed(100 * US), effort.of(5_000)))
    };
    let varying = |ratio: f64| {
        let delay = Delay::Fixed((ratio * 50.0 * US as f64) as Time);
        (ratio, gain(delay, Delay::Tail(50 * US, 50 * US), effort.of(20_000)))
    };
    let dots = [0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0];
    let chart = Chart {
        title: "Speedup from syncing while sending, one operation at a time",
        x: Axis::new(
            "network round trip ÷ median sync",
            Scale::Logarithmic(0.05, 20.0),
            &[0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0],
            "",
        ),
        y: Axis::linear("times faster", 1.0..2.2, 0.25, ""),
        lines: vec![
            Line::new("calculated, equal syncs", 0, Stroke::Solid, ratios.map(calculated).collect()),
            Line::new("measured, equal syncs", 0, Stroke::Dots, dots.map(measured).to_vec()),
            Line::new(
                "measured, syncs that vary (50 µs and more)",
                1,
                Stroke::Dots,
                dots.map(varying).to_vec(),
            ),
        ],
    };
    report.draw("sync-while-sending.svg", &chart);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gain_with_constant_syncs_is_as_calculated() {
        for (delay, sync) in [(5 * US, 100 * US), (50 * US, 100 * US), (500 * US, 100 * US)] {
            let calculated = (2 * sync + 2 * delay) as f64 / (sync + 2 * delay) as f64;
            let found = gain(Delay::Fixed(delay), Delay::Fixed(sync), 100);
            assert!((found - calculated).abs() < 0.01, "{found} for {calculated}");
        }
    }
}
