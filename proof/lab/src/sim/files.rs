//! `quorate-lab sim --protocol files`. The output and the exit codes are those of the other worlds, without a
//! diagram.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Instant;

use quorate_sim::files::{Fault, Options, Plant, Report, explore, run};
use quorate_sim::{TraceEntry, format_duration};

use super::args::SimArgs;
use super::progress::Progress;

const MAX_NODES: u8 = 9;

pub(super) fn main(args: &SimArgs) -> u8 {
    if let Some(list) = list(args) {
        // Write errors are ignored: the reader may have closed the pipe.
        let _ = io::stdout().write_all(list.as_bytes());
        return 0;
    }
    match options(args) {
        Ok(options) if args.hashes => hashes(args, &options),
        Ok(options) if args.seed.is_some() => one(args, &options),
        Ok(options) => many(args, &options),
        Err(mistake) => {
            eprintln!("quorate-lab sim: {mistake}");
            2
        }
    }
}

fn list(args: &SimArgs) -> Option<String> {
    let line = |name: &str, text: &str| format!("{name:<24} {text}\n");
    match (args.plant.as_deref(), args.faults.as_deref()) {
        (Some("list"), _) => {
            Some(Plant::ALL.iter().map(|plant| line(plant.name(), plant.breaks())).collect())
        }
        (_, Some("list")) => {
            Some(Fault::ALL.iter().map(|fault| line(fault.name(), fault.description())).collect())
        }
        _ => None,
    }
}

fn options(args: &SimArgs) -> Result<Options, String> {
    let others =
        [("set", &args.set), ("actions", &args.actions), ("groups", &args.groups), ("trace", &args.trace)];
    if let Some((flag, _)) = others.iter().find(|(_, value)| value.is_some()) {
        return Err(format!("the world of files has no --{flag}: leave it out"));
    }
    if args.nodes.is_some_and(|nodes| nodes > MAX_NODES) {
        return Err(format!("no world of files has so many members: choose from 1 to {MAX_NODES}"));
    }
    let unknown = |what: &str, name: &str, flag: &str| {
        format!("no {what} of files is called {name:?}: see quorate-lab sim --protocol files --{flag} list")
    };
    let plant =
        args.plant.as_deref().map(|name| Plant::named(name).ok_or_else(|| unknown("bug", name, "plant")));
    let fault = |name| Fault::named(name).ok_or_else(|| unknown("fault", name, "faults"));
    let faults = match args.faults.as_deref() {
        None | Some("all") => None,
        Some("none") => Some(Vec::new()),
        Some(names) => Some(names.split(',').map(fault).collect::<Result<_, _>>()?),
    };
    Ok(Options {
        seed: args.seeds().start,
        nodes: args.nodes.map(usize::from),
        faults,
        plant: plant.transpose()?,
    })
}

fn print_counts(virtual_us: u64, counts: &BTreeMap<&str, u64>) {
    println!("{:<24} {:>14}", "virtual time", format_duration(virtual_us));
    counts.iter().for_each(|(name, count)| println!("{name:<24} {count:>14}"));
}

fn one(args: &SimArgs, options: &Options) -> u8 {
    // A closed pipe does not stop the run.
    let mut sink = |entry: &TraceEntry| _ = writeln!(io::stdout(), "{entry}");
    let report = run(options, if args.verbose { Some(&mut sink) } else { None });
    if report.violation.is_some() {
        println!("{report}");
        return 1;
    }
    print_counts(report.virtual_us, &report.counts);
    println!("{:<24} {:016x}", "trace hash", report.trace_hash);
    0
}

fn hashes(args: &SimArgs, options: &Options) -> u8 {
    let (mut next, mut waiting, mut has_failed) = (options.seed, BTreeMap::new(), false);
    explore(args.seeds(), args.jobs(), options, |report| {
        if report.violation.is_some() {
            has_failed = true;
            eprintln!("{report}");
        }
        waiting.insert(report.options.seed, report.trace_hash);
        while let Some(hash) = waiting.remove(&next) {
            if writeln!(io::stdout(), "{next} {hash:016x}").is_err() {
                return false;
            }
            next += 1;
        }
        true
    });
    u8::from(has_failed)
}

fn many(args: &SimArgs, options: &Options) -> u8 {
    let (seeds, began) = (args.seeds(), Instant::now());
    let mut progress = Progress::new(seeds.end - seeds.start);
    let (mut failed, mut virtual_us, mut counts) = (Vec::<Report>::new(), 0, BTreeMap::new());
    explore(seeds, args.jobs(), options, |report| {
        failed.extend(report.violation.is_some().then(|| report.clone()));
        virtual_us += report.virtual_us;
        for (name, count) in report.counts.iter().chain([(&"runs", &1)]) {
            *counts.entry(*name).or_default() += count;
        }
        progress.ran(report.virtual_us, failed.len());
        failed.is_empty()
    });
    progress.end();
    if let Some(first) = failed.iter().min_by_key(|report| report.options.seed) {
        println!("{first}\n");
    }
    print_counts(virtual_us, &counts);
    println!("{:<24} {:>14.1}", "seconds it took", began.elapsed().as_secs_f64());
    println!("{:<24} {:>14}", "violations", failed.len());
    u8::from(!failed.is_empty())
}

#[cfg(test)]
mod tests {
    use super::super::tests::args;
    use super::*;

    #[test]
    fn a_caught_bug_is_a_failure_and_a_wrong_flag_a_mistake() {
        for (flags, code) in [
            ("--seed 1", 0),
            ("--seeds 3 --hashes", 0),
            ("--seeds 3 --nodes 9 --faults none", 0),
            ("--plant list", 0),
            ("--faults list", 0),
            ("--seeds 20 --plant garbage-kept", 1),
            ("--plant ack-before-fsync", 2),
            ("--faults loss,gremlins", 2),
            ("--nodes 10", 2),
            ("--set load.keys=1", 2),
        ] {
            assert_eq!(super::super::main(&args(&format!("sim --protocol files {flags}"))), code, "{flags}");
        }
    }

    #[test]
    fn what_a_failure_prints_is_read_back() {
        let line = "sim --seed 5 --protocol files --nodes 4 --plant stale-read --faults move,crash";
        assert_eq!(options(&args(line)).expect("options").command(), format!("cargo lab {line}"));
    }
}
