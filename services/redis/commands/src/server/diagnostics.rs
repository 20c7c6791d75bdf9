//! `SLOWLOG`, `MONITOR` and `LATENCY`.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, parse_integer};

use crate::channels::{Message, Topic};
use crate::command::flags::*;
use crate::command::{Args, Command, ServerFunction, container, refused, server};
use crate::database::Effect;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::registry::help;
use crate::session::Client;
use crate::slow_log::{SlowCommand, excerpt, shortened};

/// A call on a shared thread takes far less than this, so it is timed only if the slow log's threshold is
/// lower.
const QUICK_CALL_US: u64 = 10_000;

/// Once a script or a transaction has this many effects, monitors see no more of its commands.
const MAX_EFFECTS: usize = 4096;

const WORK_PER_ENTRY: usize = 32;

const NO_SAMPLES: &str = "a cache samples no latencies; see SLOWLOG GET and the members' metrics";

pub(super) static COMMANDS: &[Command] = &[
    server("monitor", 1, ADMIN | NO_SCRIPT | REPEATABLE, monitor),
    container("slowlog", SLOWLOG),
    container("latency", LATENCY),
];

static SLOWLOG: &[Command] = &[
    server("slowlog|get", -2, ADMIN | REPEATABLE | REVERSIBLE, list_slow),
    server("slowlog|len", 2, ADMIN | REPEATABLE | REVERSIBLE, count_slow),
    server("slowlog|reset", 2, ADMIN, reset_slow),
    help("slowlog|help"),
];

/// These are the answers of a Redis whose latency monitor and tracking are off, as `CONFIG GET` reports.
static LATENCY: &[Command] = &[
    query("latency|latest", 2, no_samples),
    query("latency|history", 3, no_samples),
    query("latency|histogram", -2, |_, _, _, reply| {
        reply.map(0);
        Ok(())
    }),
    query("latency|reset", -2, |_, _, _, reply| {
        reply.count(0);
        Ok(())
    }),
    refused("latency|doctor", NO_SAMPLES),
    refused("latency|graph", NO_SAMPLES),
    help("latency|help"),
];

const fn query(name: &'static str, arity: i8, run: ServerFunction) -> Command {
    server(name, arity, ADMIN | NO_SCRIPT | REPEATABLE | REVERSIBLE, run)
}

impl Engine {
    /// Runs a client's own command, and logs it if it is slow. A script or a transaction counts as a whole.
    pub(crate) fn invoke_timed(
        &mut self,
        client: &mut Client,
        command: &'static Command,
        args: Args,
        reply: &mut Reply,
    ) -> Result {
        let can_reach =
            |threshold_us: &u64| *threshold_us < QUICK_CALL_US || self.db.conditions.may_take_long;
        let Some(threshold_us) = u64::try_from(self.settings.slow_log.threshold_us).ok().filter(can_reach)
        else {
            return self.invoke(client, command, args, reply);
        };
        let began_us = self.environment.stopwatch_us();
        let outcome = self.invoke(client, command, args, reply);
        let duration_us = self.environment.stopwatch_us().saturating_sub(began_us);
        if duration_us >= threshold_us && !matches!(outcome, Err(Error::Slow | Error::Block(_))) {
            self.slow_log.entries.push_front(SlowCommand {
                id: self.slow_log.next_id,
                unix_seconds: self.db.now_ms() / 1000,
                duration_us,
                words: excerpt(args),
                address: client.profile.origin.address.clone(),
                client_name: shortened(&client.profile.name),
            });
            self.slow_log.next_id += 1;
            self.slow_log.entries.truncate(self.settings.slow_log.max_entries);
        }
        outcome
    }

    /// Shows an executed command to the monitors, unless it is rolled back later.
    pub(crate) fn feed_monitors(&mut self, client: &Client, command: &Command, args: Args) {
        let Some((_, monitors)) = self.db.channels.of(Topic::Monitor).first_key_value() else { return };
        if command.has(ADMIN) || self.db.effects.len() >= MAX_EFFECTS {
            return;
        }
        let now_us = self.db.conditions.time.now_us;
        let origin = &client.profile.origin;
        let address = if origin.is_operator { "operator:0" } else { &origin.address };
        let mut line =
            format!("+{}.{:06} [{} {address}]", now_us / 1_000_000, now_us % 1_000_000, client.profile.db)
                .into();
        excerpt(args).iter().for_each(|word| quote(word, &mut line));
        line.extend(b"\r\n");
        // The command has already run, so exceeding the work budget can only postpone later commands.
        _ = self.db.spend(WORK_PER_ENTRY + monitors.len());
        self.db
            .effects
            .push(Effect::Published(Message::raw(line.into()), monitors.iter().copied().collect()));
    }
}

fn quote(word: &[u8], line: &mut Vec<u8>) {
    line.extend(b" \"");
    for byte in word {
        match byte {
            b'\'' => line.push(*byte),
            _ => line.extend(byte.escape_ascii()),
        }
    }
    line.push(b'"');
}

fn monitor(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    if client.profile.is_in_transaction {
        return Err("ERR MONITOR isn't allowed for DENY BLOCKING client".into());
    }
    engine.db.channels.add(Topic::Monitor, Bytes::new(), client.id);
    client.set_subscribed(Topic::Monitor, Bytes::new(), true);
    reply.ok();
    Ok(())
}

fn list_slow(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    if args.len() > 3 {
        return Err(Error::subcommand_syntax(args));
    }
    let count = args.get(2).map_or(Some(10), |word| parse_integer(word)).filter(|count| *count >= -1);
    let count = count.ok_or("ERR count should be greater than or equal to -1")?;
    let entries = engine.slow_log.entries.iter().take(count.try_into().unwrap_or(usize::MAX));
    engine.db.spend(entries.len() * WORK_PER_ENTRY)?;
    reply.array(entries.len());
    for entry in entries {
        reply.array(6);
        reply.integer(entry.id);
        reply.integer(entry.unix_seconds as i64);
        reply.integer(entry.duration_us as i64);
        reply.array(entry.words.len());
        entry.words.iter().for_each(|word| reply.bulk(word));
        reply.bulk(entry.address.as_bytes());
        reply.bulk(&entry.client_name);
    }
    Ok(())
}

fn count_slow(engine: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.count(engine.slow_log.entries.len());
    Ok(())
}

fn reset_slow(engine: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    engine.slow_log.entries.clear();
    reply.ok();
    Ok(())
}

fn no_samples(_: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.array(0);
    Ok(())
}
