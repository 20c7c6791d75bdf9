//! Downtime after the leader crashes.
//!
//! The leader crashes at a random time between two heartbeats. The downtime lasts until an entry is committed
//! again, and is given in multiples of the minimum election timeout (each timeout is drawn between one and
//! two times that minimum). There are three settings:
//!
//! * The other nodes notice broken connections, as when a process ends.
//! * They have to wait for an election timeout, as when a machine loses power.
//! * A message takes up to a fifth of the minimum election timeout, so candidates often compete: votes are
//!   split, and Paxos proposers keep preempting each other.

use quorate_protocol::{Consensus, Random};

use super::setup::{DELAY, ELECTION, committed, with_leader};
use super::{Contender, Table, chart, share, spread};
use crate::Effort;
use crate::report::Drawing;
use crate::stats::{Times, trials};
use crate::svg::{Axis, Scale};
use crate::world::{Delay, Time};

const LIMIT: Time = 50 * ELECTION;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    /// Whether the other nodes notice that their connections to the leader are broken.
    noticed: bool,
    delay: Delay,
}

/// What recovery from a leader's crash costs, over all trials.
#[derive(Clone, Debug)]
pub(crate) struct Failover {
    /// For each trial, the time from the crash until an entry is committed again, in election timeouts.
    downtime: Times,
    /// The share of elections with more than one round.
    contested: f64,
    /// The mean number of messages during the downtime.
    messages: f64,
}

pub(super) fn measure<C: Consensus>(setting: &Setting, effort: Effort) -> Failover {
    let trial = |seed: u64| {
        let (mut world, leader) = with_leader::<C>(5, setting.delay, seed);
        let moment = Random::new(!seed).below(ELECTION / 10);
        world.run(world.now + moment, |_| false);
        let (round, crashed) = (world.round(), world.now);
        world.count();
        world.stop(leader, setting.noticed);
        let before = committed(&world);
        let done = world.run(crashed + LIMIT, |world| committed(world) > before && world.leader().is_some());
        let downtime = (world.now - crashed) as f64 / ELECTION as f64;
        (done.then_some(downtime), world.round() > round + 1, world.traffic().messages)
    };
    let all = trials(effort.of(5_000), trial);
    let count = all.len() as f64;
    Failover {
        contested: all.iter().filter(|(_, contested, _)| *contested).count() as f64 / count,
        messages: all.iter().map(|(_, _, messages)| *messages as f64).sum::<f64>() / count,
        downtime: Times::new(all.into_iter().map(|(downtime, _, _)| downtime)),
    }
}

pub(super) fn table(contenders: &[Contender], effort: Effort, head: Vec<String>) -> (Table, Drawing) {
    let fast = Delay::Fixed(DELAY);
    let settings = [
        ("connections break", Setting { noticed: true, delay: fast }),
        ("no notice", Setting { noticed: false, delay: fast }),
        (
            "no notice, messages take 5 to 20 ms",
            Setting { noticed: false, delay: Delay::Uniform(5 * DELAY, 20 * DELAY) },
        ),
    ];
    let mut rows = Vec::new();
    let mut lines = Vec::new();
    for (at, (name, setting)) in settings.iter().enumerate() {
        let outcomes: Vec<Failover> = contenders.iter().map(|c| (c.crash)(setting, effort)).collect();
        let mut push = |what: &str, show: &dyn Fn(&Failover) -> String| {
            let cells = outcomes.iter().map(show);
            rows.push(std::iter::once(format!("{name}: {what}")).chain(cells).collect::<Vec<String>>());
        };
        push("median / 99 %", &|outcome| spread(&outcome.downtime));
        push("more than one round", &|outcome| format!("{:.1} %", 100.0 * outcome.contested));
        push("messages", &|outcome| format!("{:.0}", outcome.messages));
        if at == 2 {
            let drawn = contenders.iter().zip(&outcomes);
            lines = drawn.map(|(c, outcome)| (c.name, outcome.downtime.distribution(300))).collect();
        }
    }
    let marks = [0.0, 1.0, 2.0, 3.0, 4.0, 5.0];
    let x = Axis::new("election timeouts without a leader", Scale::Linear(0.0, 5.0), &marks, "");
    let title = "Downtime after a leader crash, messages take 5 to 20 ms";
    let drawing = chart("compare-crash.svg", title, (x, share("groups that have recovered")), lines);
    (Table { title: "Leader crash", head, rows }, drawing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_connections_shorten_the_downtime() {
        for contender in crate::core::contenders() {
            let of = |noticed| {
                let setting = Setting { noticed, delay: Delay::Fixed(DELAY) };
                (contender.crash)(&setting, Effort::Brief).downtime
            };
            let (noticed, silent) = (of(true), of(false));
            assert_eq!((noticed.never(), silent.never()), (0, 0), "{}", contender.name);
            assert!(noticed.quantile(0.5) < Some(0.6), "{}: {:?}", contender.name, noticed.quantile(0.5));
            assert!(silent.quantile(0.5) > Some(0.9), "{}: {:?}", contender.name, silent.quantile(0.5));
        }
    }
}
