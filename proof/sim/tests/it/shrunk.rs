//! A failed run is shrunk, and the printed command repeats the smaller run.

use quorate_sim::{ActionId, Effort, Failure, Options, Plan, Plant, TraceEntry, TraceEvent, run, shrink};

use crate::common;

/// Returns the failure of a run in which the planted bug violates this property.
fn failed(plant: Plant, property: &str) -> Failure {
    let options = Options { plant: Some(plant), ..Options::default() };
    // Skip long runs, which take too long to shrink.
    common::find_case("to shrink", &options, 1_000, &|failure, stats| {
        failure.property == property && stats.events < 40_000
    })
}

/// Parses a simulator command line, as it is printed to repeat a failed run.
fn parse(command: &str) -> Options {
    let words = command.strip_prefix("cargo lab sim").expect("the simulator");
    let words: Vec<&str> = words.split_ascii_whitespace().collect();
    let mut options = Options::default();
    let mut plan = Plan::default();
    for pair in words.chunks(2) {
        match pair[0] {
            "--seed" => options.seed = pair[1].parse().expect("a seed"),
            "--nodes" => options.nodes = Some(pair[1].parse().expect("a number")),
            "--plant" => options.plant = Plant::named(pair[1]),
            "--faults" => plan.allow(pair[1]).expect("classes"),
            "--set" => plan.set(pair[1]).expect("settings"),
            "--actions" => plan.enable_only(pair[1]).expect("actions"),
            other => panic!("{other} is not a flag"),
        }
    }
    Options { plan, ..options }
}

fn effort(events: u64, jobs: usize) -> Effort {
    Effort { events, time: None, jobs }
}

fn smaller(plant: Plant, property: &str) {
    let failure = failed(plant, property);
    let mut calls = 0;
    let shrunk = shrink(&failure, effort(700_000, 2), &mut |_, _| calls += 1);
    println!("{}\n{}", failure.command(), shrunk.before);
    println!("{}\n{}", shrunk.failure.command(), shrunk.after);
    assert!(calls > 0);
    assert_eq!(shrunk.failure.property, failure.property);
    let (before, after) = (shrunk.before, shrunk.after);
    assert!(after.nodes <= before.nodes && after.clients <= before.clients, "{before}; {after}");
    let fewer_actions = after.actions < before.actions || before.actions == 0;
    assert!(after.classes < before.classes && fewer_actions, "{before}; {after}");
    assert!(after.events < before.events, "{before}; {after}");
    let options = parse(&shrunk.failure.command());
    assert_eq!(options, shrunk.failure.options, "the command determines the run");
    assert_eq!(run(&options, None).failure, Some(shrunk.failure), "the command repeats the run");
}

/// Returns the time, id and fault class of each periodic action of the nemesis (the fault injector).
fn actions(options: &Options) -> Vec<(u64, ActionId, &'static str)> {
    let mut actions = Vec::new();
    let mut collect = |entry: &TraceEntry| {
        if let TraceEvent::Fault { id: id @ ActionId::Periodic(_), what } = entry.event {
            actions.push((entry.at, id, what));
        }
    };
    run(options, Some(&mut collect));
    actions
}

#[test]
fn leaving_out_an_action_changes_no_other() {
    let many =
        |seed| Some(Options { seed, ..Options::default() }).filter(|options| actions(options).len() > 9);
    let mut options = (0..50).find_map(many).expect("a busy nemesis");
    let mut expected = actions(&options);
    expected.remove(4);
    options.plan.actions = Some(expected.iter().map(|(_, id, _)| *id).collect());
    assert_eq!(actions(&options), expected);
}

mod planted {
    use super::*;

    #[test]
    fn a_watch_resumed_one_late() {
        smaller(Plant::WatchResumesOneLate, "WatchResumable");
    }

    #[test]
    fn the_result_does_not_depend_on_the_number_of_jobs() {
        let failure = failed(Plant::ForgetVoteOnRestart, "PromiseKept");
        let shrunk = |jobs| shrink(&failure, effort(100_000, jobs), &mut |_, _| {}).failure;
        assert_eq!(shrunk(1), shrunk(3));
    }

    mod long {
        use super::*;

        #[test]
        fn a_vote_forgotten() {
            smaller(Plant::ForgetVoteOnRestart, "PromiseKept");
        }

        #[test]
        fn a_write_acknowledged_too_early() {
            smaller(Plant::AckBeforeFsync, "ChosenFirst");
        }
    }
}
