//! `LATENCY`.

use alloc::vec::Vec;

use quorate_resp::Reply;

use crate::args::is;
use crate::command::flags::*;
use crate::command::{Args, Command, container, refused, server};
use crate::engine::Engine;
use crate::error::Result;
use crate::registry::help;
use crate::session::Client;

const QUERY: u32 = ADMIN | NO_SCRIPT | REPEATABLE | REVERSIBLE;
const WORK_PER_HISTOGRAM: usize = 32;
const NO_REPORTS: &str = "a cache writes no reports; see LATENCY LATEST, HISTORY and HISTOGRAM";

pub(super) static COMMANDS: &[Command] = &[container("latency", SUBCOMMANDS)];

static SUBCOMMANDS: &[Command] = &[
    server("latency|latest", 2, QUERY, latest),
    server("latency|history", 3, QUERY, history),
    server("latency|histogram", -2, QUERY, histogram),
    server("latency|reset", -2, ADMIN | NO_SCRIPT, reset),
    refused("latency|doctor", NO_REPORTS),
    refused("latency|graph", NO_REPORTS),
    help("latency|help"),
];

fn integers(numbers: &[u64], reply: &mut Reply) {
    numbers.iter().for_each(|number| reply.integer(*number as i64));
}

/// Returns true if a request has this name among its arguments, or has none.
fn is_chosen(args: Args, name: &str) -> bool {
    args.len() == 2 || args[2..].iter().any(|word| is(word, name))
}

fn latest(engine: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.array(engine.statistics.spikes.len());
    for (event, spikes) in &engine.statistics.spikes {
        let [unix_seconds, duration_ms] = spikes.samples.back().copied().unwrap_or_default();
        reply.array(4);
        reply.bulk(event.as_bytes());
        integers(&[unix_seconds, duration_ms, spikes.max_ms], reply);
    }
    Ok(())
}

fn history(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let chosen = engine.statistics.spikes.iter().filter(|(event, _)| is_chosen(args, event));
    let samples = Vec::from_iter(chosen.flat_map(|(_, spikes)| &spikes.samples));
    engine.db.spend(samples.len())?;
    reply.array(samples.len());
    for sample in samples {
        reply.array(2);
        integers(sample, reply);
    }
    Ok(())
}

fn reset(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    reply.count(engine.statistics.spikes.extract_if(.., |event, _| is_chosen(args, event)).count());
    Ok(())
}

fn histogram(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let mut commands = engine.statistics.used();
    engine.db.spend(commands.len() * (WORK_PER_HISTOGRAM + args.len()))?;
    commands.retain(|command| {
        let container = command.name.split('|').next().unwrap_or_default();
        command.durations.count() > 0 && (is_chosen(args, command.name) || is_chosen(args, container))
    });
    reply.map(commands.len());
    for command in commands {
        let buckets = command.durations.coarse();
        reply.bulk(command.name.as_bytes());
        reply.map(2);
        reply.bulk(b"calls");
        reply.integer(command.durations.count() as i64);
        reply.bulk(b"histogram_usec");
        reply.map(buckets.len());
        buckets.into_iter().for_each(|(bound_us, count)| integers(&[bound_us, count], reply));
    }
    Ok(())
}
