//! The report of a failure: the command that repeats it, the violated property, a smaller run with the same
//! violation, and a diagram of that run.

use quorate_sim::{Effort, Failure, TraceEntry, diagram, is_milestone, run, shrink};

use super::progress::Shrinking;

/// The number of lines in the diagram of a failed run.
const LINES: usize = 160;

/// The maximum number of events of a long run that are kept in memory until its diagram is drawn.
const MOST_KEPT: usize = 400_000;

/// The address at which `cargo xtask lab` serves the lab's web page, which shows a run in the browser.
const PAGE: &str = "http://127.0.0.1:8931/lab/";

/// A link to the lab's web page is printed only for failures up to this virtual time. The page simulates a
/// world from its beginning, and needs half a minute of real time to get this far.
const LONGEST_US: u64 = 1_200_000_000;

/// A link to the lab's web page opens the run this long before the failure, in virtual time.
const BEFORE_US: u64 = 100_000;

/// Reports a failure. First prints the command that reproduces the failure, and then, if `effort` is given,
/// shrinks the failing run.
pub(super) fn tell(failure: &Failure, effort: Option<Effort>) {
    println!("{failure}");
    let smaller = effort.map(|effort| {
        let mut progress = Shrinking::new();
        let shrunk = shrink(failure, effort, &mut |runs, size| progress.tried(runs, size));
        progress.end();
        shrunk
    });
    let mut shown = failure.clone();
    match smaller {
        Some(shrunk) if shrunk.failure != *failure => {
            println!("A smaller run that fails in the same way, after {} tries:", shrunk.runs);
            println!("{} --shrink 0", shrunk.failure.command());
            println!("it has  {}\ninstead of  {}\n", shrunk.after, shrunk.before);
            shown = shrunk.failure;
        }
        Some(shrunk) => println!("No smaller run was found in {} tries.\n", shrunk.runs),
        None => {}
    }
    print!("{}", drawn(&shown));
    println!("{}", shown.detail);
    if shown.at_us <= LONGEST_US && !shown.options.protocol.is_service() {
        println!("\nTo watch it in a browser, run `cargo xtask lab` and open\n{}", link(&shown));
    }
}

/// Returns a link that opens the run in the lab's web page, shortly before the violation.
fn link(failure: &Failure) -> String {
    let command = failure.command();
    let flags = command.split_once(" sim ").map_or("", |(_, flags)| flags).replace(' ', "+");
    let at_ms = failure.at_us.saturating_sub(BEFORE_US) / 1000;
    format!("{PAGE}#flags={flags}&at={at_ms}")
}

fn drawn(failure: &Failure) -> String {
    let mut entries: Vec<TraceEntry> = Vec::new();
    let mut keep = |entry: &TraceEntry| {
        if entries.len() >= MOST_KEPT {
            let recent = entries.split_off(MOST_KEPT / 2);
            entries.retain(is_milestone);
            entries.drain(..entries.len().saturating_sub(MOST_KEPT / 4));
            entries.extend(recent);
        }
        entries.push(entry.clone());
    };
    run(&failure.options, Some(&mut keep));
    diagram(&entries, failure.options.swarm().nodes, failure, LINES)
}

#[cfg(test)]
mod tests {
    use quorate_sim::Options;

    use super::*;

    #[test]
    fn the_link_has_the_flags_and_the_moment() {
        let mut options = Options { seed: 5, nodes: Some(3), ..Options::default() };
        options.plan.set("load.keys=1,roll=2").expect("settings");
        let (property, detail) = (String::new(), String::new());
        let failure = Failure { seed: 5, property, detail, at_us: 1_161_191, options };
        assert_eq!(
            link(&failure),
            "http://127.0.0.1:8931/lab/#flags=--seed+5+--nodes+3+--set+load.keys=1,roll=2&at=1061"
        );
    }
}
