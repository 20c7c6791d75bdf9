//! A failed run as a space-time diagram: a column for each node, time down the page, messages as arrows.
//!
//! ```text
//!                 1       2       3
//!    0.031000     ┃       │       │     node 1 is leader in round 2
//!    0.031520     ├───────┼──────▶│     1→3 Append 5..7 after 4:2@1, commit 4
//!    0.040000     ✖       │       │     node 1 loses power, restarts in 8000 us
//! ```
//!
//! A message is drawn when it arrives or, if it never does, when it is sent. `┃` is a node that believes that
//! it is the leader, `╎` a paused node; a node that is down has no line. Background messages, such as
//! heartbeats, are left out. Of the early part of a long run, only elections and faults are shown.

use std::fmt::Write;

use quorate_protocol::Role;

use super::event::{Delivery, TraceEntry, TraceEvent};
use crate::verdict::report::Failure;

/// Returns true for elections and faults, which are shown however long the run is.
pub fn is_milestone(entry: &TraceEntry) -> bool {
    weight(&entry.event) == Weight::Milestone
}

/// The width of a node's column, in characters.
const WIDTH: usize = 8;

/// The importance of an event, which decides whether the diagram shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Weight {
    /// Never shown.
    None,
    /// Shown only if it is among the last events, or if all events fit into the diagram.
    Detail,
    Milestone,
}

/// What one row of the sequence diagram draws across the nodes' columns.
enum Shape {
    Blank,
    /// A symbol in the column of a node.
    Mark(u64, char),
    /// An arrow: sender, receiver, and whether the message arrives.
    Arrow(u64, u64, bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Line {
    Down,
    Up,
    Leading,
}

struct Diagram {
    lines: Vec<Line>,
    /// The end of each node's last pause.
    paused_until: Vec<u64>,
}

/// Draws a failed run as a sequence diagram in text, with a column per node and about `limit` lines.
pub fn diagram(entries: &[TraceEntry], nodes: usize, failure: &Failure, limit: usize) -> String {
    // Nodes may have been added during the run.
    let last = entries.iter().filter_map(|entry| entry.event.node()).max();
    let nodes = nodes.max(last.unwrap_or(0) as usize);
    let weights: Vec<Weight> = entries.iter().map(|entry| weight(&entry.event)).collect();
    let chosen = choose(&weights, limit.max(8));
    let mut diagram = Diagram { lines: vec![Line::Down; nodes], paused_until: vec![0; nodes] };
    let mut page = diagram.heading();
    let mut omitted = 0;
    for ((entry, weight), chosen) in entries.iter().zip(weights).zip(chosen) {
        diagram.update(entry);
        if !chosen {
            omitted += usize::from(weight != Weight::None);
            continue;
        }
        if std::mem::take(&mut omitted) > 0 {
            let _ = writeln!(page, "{:>11} {}", "...", diagram.row(entry.at, &Shape::Blank));
        }
        let row = diagram.row(entry.at, &shape(&entry.event));
        let _ = writeln!(page, "{} {row} {}", seconds(entry.at), entry.event);
    }
    let _ = writeln!(
        page,
        "{} {:>width$} {} violated",
        seconds(failure.at_us),
        "==>",
        failure.property,
        width = nodes * WIDTH
    );
    page
}

fn seconds(at: u64) -> String {
    format!("{:>4}.{:06}", at / 1_000_000, at % 1_000_000)
}

/// Selects the lines to print. If not all fit, selects the last lines, and the most recent elections and
/// faults before them.
fn choose(weights: &[Weight], limit: usize) -> Vec<bool> {
    let mut chosen = vec![false; weights.len()];
    let (mut left, mut milestones) = (limit * 3 / 4, limit / 4);
    let fits = weights.iter().filter(|weight| **weight != Weight::None).count() <= limit;
    for (at, weight) in weights.iter().enumerate().rev() {
        let budget = match weight {
            Weight::None => continue,
            _ if fits => {
                chosen[at] = true;
                continue;
            }
            _ if left > 0 => &mut left,
            Weight::Milestone if milestones > 0 => &mut milestones,
            _ => continue,
        };
        *budget -= 1;
        chosen[at] = true;
    }
    chosen
}

fn weight(event: &TraceEvent) -> Weight {
    match event {
        // A message that will arrive is drawn at its `Receive` event instead.
        TraceEvent::Send { delivery: Delivery::Arrives(_), .. } => Weight::None,
        TraceEvent::Send { label, .. } | TraceEvent::Receive { label, .. } => match label {
            Some(label) if label.background => Weight::None,
            _ => Weight::Detail,
        },
        TraceEvent::WatchMessage { label, .. } if label.background => Weight::None,
        TraceEvent::Role { role: Role::Follower, .. } => Weight::Detail,
        TraceEvent::Role { .. }
        | TraceEvent::Start { .. }
        | TraceEvent::Crash { .. }
        | TraceEvent::Pause { .. }
        | TraceEvent::Cut { .. }
        | TraceEvent::LinksRepaired
        | TraceEvent::Fault { .. }
        | TraceEvent::InstallImage { .. }
        | TraceEvent::FaultsEnd => Weight::Milestone,
        _ => Weight::Detail,
    }
}

fn shape(event: &TraceEvent) -> Shape {
    match event {
        TraceEvent::Send { from, to, .. } | TraceEvent::Drop { from, to, .. } => {
            Shape::Arrow(*from, *to, false)
        }
        TraceEvent::Receive { from, to, .. } => Shape::Arrow(*from, *to, true),
        TraceEvent::Start { node, .. } => Shape::Mark(*node, '○'),
        TraceEvent::Crash { node, .. } => Shape::Mark(*node, '✖'),
        TraceEvent::Commit { node, .. } => Shape::Mark(*node, '✓'),
        TraceEvent::Role { node, role: Role::Candidate, .. } => Shape::Mark(*node, '?'),
        TraceEvent::Request { node, .. } | TraceEvent::Watch { node, .. } => Shape::Mark(*node, '«'),
        TraceEvent::InstallImage { node, .. } => Shape::Mark(*node, '▣'),
        _ => Shape::Blank,
    }
}

impl Diagram {
    fn heading(&self) -> String {
        let names: String = (1..=self.lines.len()).map(|name| format!("{name:^WIDTH$}")).collect();
        format!("{:11} {}\n", "", names)
    }

    /// Applies an event to the nodes' states: down, up, leading or paused.
    fn update(&mut self, entry: &TraceEntry) {
        let (node, line) = match &entry.event {
            TraceEvent::Start { node, .. } => (*node, Line::Up),
            TraceEvent::Crash { node, .. } => (*node, Line::Down),
            TraceEvent::Role { node, role: Role::Leader, .. } => (*node, Line::Leading),
            TraceEvent::Role { node, .. } => (*node, Line::Up),
            TraceEvent::Pause { node, for_us } => {
                if let Some(paused_until) = self.paused_until.get_mut(*node as usize - 1) {
                    *paused_until = entry.at + for_us;
                }
                return;
            }
            TraceEvent::FaultsEnd => return self.paused_until.fill(0),
            _ => return,
        };
        if let Some(present) = self.lines.get_mut(node as usize - 1) {
            *present = line;
            if line == Line::Down {
                self.paused_until[node as usize - 1] = 0;
            }
        }
    }

    fn row(&self, at: u64, shape: &Shape) -> String {
        let mut row = vec![' '; self.lines.len() * WIDTH];
        let column = |node: u64| (node as usize - 1) * WIDTH + WIDTH / 2;
        for (place, line) in self.lines.iter().enumerate() {
            row[column(place as u64 + 1)] = match line {
                Line::Down => ' ',
                _ if self.paused_until[place] > at => '╎',
                Line::Up => '│',
                Line::Leading => '┃',
            };
        }
        match *shape {
            Shape::Blank => {}
            Shape::Mark(node, sign) => row[column(node)] = sign,
            Shape::Arrow(from, to, arrives) => arrow(&mut row, column(from), column(to), arrives),
        }
        row.into_iter().collect()
    }
}

/// Draws an arrow that ends before the line of the receiver, or halfway if the message does not arrive.
fn arrow(row: &mut [char], from: usize, to: usize, arrives: bool) {
    let rightward = from < to;
    let end = match (arrives, rightward) {
        (true, true) => to - 1,
        (true, false) => to + 1,
        (false, _) => (from + to) / 2,
    };
    let (low, high) = if rightward { (from + 1, end) } else { (end, from.saturating_sub(1)) };
    for cell in &mut row[low..=high.max(low)] {
        *cell = if *cell == ' ' { '─' } else { '┼' };
    }
    row[from] = if rightward { '├' } else { '┤' };
    row[end] = match (arrives, rightward) {
        (true, true) => '▶',
        (true, false) => '◀',
        (false, _) => '✗',
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::options::Options;

    fn failure() -> Failure {
        Failure {
            seed: 0,
            property: "ElectionSafety".into(),
            detail: String::new(),
            at_us: 50_000,
            options: Options::default(),
        }
    }

    fn run() -> Vec<TraceEntry> {
        let start = |node| TraceEvent::Start { node, life: 0 };
        let dropped = TraceEvent::Drop { id: None, from: 3, to: 1, why: "the node is down" };
        let events = vec![
            start(1),
            start(2),
            start(3),
            TraceEvent::Role { node: 1, role: Role::Leader, round: 2, leader: Some(1) },
            TraceEvent::Receive { id: None, from: 1, to: 3, label: None },
            TraceEvent::Receive { id: None, from: 3, to: 2, label: None },
            TraceEvent::Crash { node: 1, power: true, down_us: 5 },
            dropped,
        ];
        let entry = |(at, event)| TraceEntry { at: 5_000 * at as u64, event };
        events.into_iter().enumerate().map(entry).collect()
    }

    #[test]
    fn messages_are_arrows_and_nodes_are_lines() {
        let expected = "               1       2       3    \n\
\x20  0.000000     ○                    node 1 starts, life 0\n\
\x20  0.005000     │       ○            node 2 starts, life 0\n\
\x20  0.010000     │       │       ○    node 3 starts, life 0\n\
\x20  0.015000     ┃       │       │    node 1 is leader in round 2, leader 1\n\
\x20  0.020000     ├───────┼──────▶│    1→3 an unreadable message\n\
\x20  0.025000     ┃       │◀──────┤    3→2 an unreadable message\n\
\x20  0.030000     ✖       │       │    node 1 loses power, restarts in 5 us\n\
\x20  0.035000             ✗───────┤    3→1 dropped: the node is down\n\
\x20  0.050000                      ==> ElectionSafety violated\n";
        assert_eq!(diagram(&run(), 3, &failure(), 20), expected);
    }

    #[test]
    fn of_a_long_run_the_end_and_the_milestones_are_shown() {
        let message = TraceEvent::Receive { id: None, from: 1, to: 2, label: None };
        let mut entries = run();
        entries.extend((0..100).map(|at| TraceEntry { at: 40_000 + at, event: message.clone() }));
        let page = diagram(&entries, 3, &failure(), 16);
        let lines: Vec<&str> = page.lines().collect();
        assert_eq!(lines.iter().filter(|line| line.contains("1→2")).count(), 12, "{page}");
        assert!(lines[1].contains("node 3 starts") || lines[1].contains("..."), "{page}");
        assert!(page.contains("node 1 loses power"), "{page}");
        assert!(lines.len() <= 16 + 6, "{page}");
    }
}
