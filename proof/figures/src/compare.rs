//! Compares the consensus protocols under equal conditions.
//!
//! All numbers are measured on the production cores. They run in a minimal simulated host
//! ([`crate::world`]), with equal delays, timeouts and random seeds.
//!
//! | table | module | content |
//! |---|---|---|
//! | cost of an operation | `cost` | messages, bytes and message delays without faults |
//! | leader crash | `crash` | downtime, with and without broken connections, and with competing candidates |
//! | partial partitions | `partial` | the three scenarios of Omni-Paxos (Ng, Haridi and Carbone, EuroSys 2023, §2) |
//! | recovery | `recovery` | the work of a new leader for entries that may or may not be committed |
//!
//! # Invariants
//!
//! 1. No experiment has code for a particular protocol; a [`Contender`] instantiates the generic experiments
//!    with the type of a core.
//! 2. Results are deterministic: they depend only on the number of trials.
//!
//! # Caveats
//!
//! Disks are instant, and a message takes one millisecond in each direction, whatever its size. Random disk
//! delays would make the counts inexact and add little: except during a change of leader, a commit waits for
//! the same writes in all protocols. Byte counts cover only the cores' messages, without frames and
//! addresses. To measure real processes, use `quorate bench`.

mod cost;
mod crash;
mod partial;
mod recovery;
mod setup;

use std::fmt;

use quorate_protocol::Consensus;

use crate::Effort;
use crate::report::Drawing;
use crate::stats::Times;
use crate::svg::{Axis, Chart, Line, Stroke};

/// A consensus protocol in the comparison: its name, and the functions that run each experiment on it.
pub(crate) struct Contender {
    name: &'static str,
    cost: fn(&cost::Setting) -> cost::Cost,
    crash: fn(&crash::Setting, Effort) -> crash::Failover,
    partial: fn(partial::Partition, u64) -> partial::Availability,
    recovery: fn(u64) -> recovery::RecoveryCost,
    catch_up: fn(u64) -> recovery::RecoveryCost,
}

impl Contender {
    /// Instantiates all experiments for the consensus core `C`.
    pub fn of<C: Consensus>() -> Self {
        Contender {
            name: C::NAME,
            cost: cost::measure::<C>,
            crash: crash::measure::<C>,
            partial: partial::measure::<C>,
            recovery: recovery::recover::<C>,
            catch_up: recovery::catch_up::<C>,
        }
    }
}

/// A table with a heading.
#[derive(Clone, Debug)]
pub struct Table {
    pub title: &'static str,
    pub head: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Table { title, head, rows } = self;
        writeln!(f, "### {title}\n\n| {} |", head.join(" | "))?;
        writeln!(f, "|{}", "---|".repeat(head.len()))?;
        rows.iter().try_for_each(|row| writeln!(f, "| {} |", row.join(" | ")))?;
        writeln!(f)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub tables: Vec<Table>,
    pub drawings: Vec<Drawing>,
}

/// Prints all tables, one after the other.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tables.iter().try_for_each(|table| write!(f, "{table}"))
    }
}

/// Measures all tables. Calls `progress` with the name of each before it is measured.
pub(crate) fn measure(
    contenders: &[Contender],
    effort: Effort,
    mut progress: impl FnMut(&str),
) -> Comparison {
    let mut comparison = Comparison::default();
    let head = |first: &str| -> Vec<String> {
        std::iter::once(first.to_string()).chain(contenders.iter().map(|c| c.name.to_string())).collect()
    };
    progress("cost of an operation");
    comparison.tables.push(cost::table(contenders, head("three nodes, entries of 256 bytes")));
    progress("leader crash");
    let (table, chart) = crash::table(contenders, effort, head("five nodes, downtime in election timeouts"));
    comparison.tables.push(table);
    comparison.drawings.push(chart);
    progress("partial partitions");
    comparison.tables.push(partial::table(
        contenders,
        effort,
        head("five nodes (chained: three), times in election timeouts"),
    ));
    progress("recovery");
    let (table, chart) = recovery::table(contenders, head("three nodes, entries of 256 bytes"));
    comparison.tables.push(table);
    comparison.drawings.push(chart);
    comparison
}

type Points = Vec<(f64, f64)>;

fn chart(file: &'static str, title: &'static str, axes: (Axis, Axis), lines: Vec<(&str, Points)>) -> Drawing {
    let line =
        |(colour, (name, points)): (usize, (&str, Points))| Line::new(name, colour, Stroke::Solid, points);
    let (x, y) = axes;
    let chart = Chart { title, x, y, lines: lines.into_iter().enumerate().map(line).collect() };
    Drawing { file, svg: chart.to_svg() }
}

/// Formats the median and the 99th percentile.
fn spread(times: &Times) -> String {
    let shown = |value: Option<f64>| value.map_or("never".to_string(), |value| format!("{value:.2}"));
    format!("{} / {}", shown(times.quantile(0.5)), shown(times.quantile(0.99)))
}

/// Returns an axis from 0 to 1.
fn share(label: &'static str) -> Axis {
    Axis::linear(label, 0.0..1.0, 0.2, "")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare;

    mod long {
        use super::*;

        #[test]
        fn every_table_is_complete_and_deterministic() {
            let comparison = compare(Effort::Brief, |_| ());
            assert_eq!(comparison.tables.len(), 4);
            for table in &comparison.tables {
                assert!(table.rows.iter().all(|row| row.len() == table.head.len()), "{}", table.title);
            }
            assert_eq!(comparison.to_string(), compare(Effort::Brief, |_| ()).to_string());
        }
    }
}
