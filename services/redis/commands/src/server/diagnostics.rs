//! `SLOWLOG`, `COMMANDLOG` and `MONITOR`.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, parse_integer};

use crate::args::is;
use crate::channels::{Message, Topic};
use crate::command::flags::*;
use crate::command::{Args, Command, container, server};
use crate::database::Effect;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::registry::help;
use crate::session::Client;
use crate::slow_log::{LARGE_REPLY, LARGE_REQUEST, LOG_NAMES, LoggedCommand, SLOW, excerpt, shortened};

/// A call on a shared thread takes far less than this, so it is timed only if a threshold is lower.
const QUICK_CALL_US: u64 = 10_000;

/// Once a script or a transaction has this many effects, monitors see no more of its commands.
const MAX_EFFECTS: usize = 4096;

const WORK_PER_ENTRY: usize = 32;

pub(super) static COMMANDS: &[Command] = &[
    server("monitor", 1, ADMIN | NO_SCRIPT | REPEATABLE, monitor),
    container("slowlog", SLOWLOG),
    container("commandlog", COMMANDLOG),
];

static SLOWLOG: &[Command] = &[
    server("slowlog|get", -2, ADMIN | REPEATABLE | REVERSIBLE, list),
    server("slowlog|len", 2, ADMIN | REPEATABLE | REVERSIBLE, count),
    server("slowlog|reset", 2, ADMIN, reset),
    help("slowlog|help"),
];

static COMMANDLOG: &[Command] = &[
    server("commandlog|get", 4, ADMIN | REPEATABLE | REVERSIBLE, list),
    server("commandlog|len", 3, ADMIN | REPEATABLE | REVERSIBLE, count),
    server("commandlog|reset", 3, ADMIN, reset),
    help("commandlog|help"),
];

impl Engine {
    /// Runs a client's own command, and logs it if it is slow or large. A script or a transaction counts as a
    /// whole.
    pub(crate) fn invoke_logged(
        &mut self,
        client: &mut Client,
        command: &'static Command,
        request_bytes: usize,
        args: Args,
        reply: &mut Reply,
    ) -> Result {
        let spike_us = self.settings.diagnostics.spike_us;
        let thresholds = self.settings.diagnostics.log_thresholds;
        let is_timed = thresholds[SLOW].min(spike_us) < QUICK_CALL_US || self.db.conditions.may_take_long;
        let began_us = is_timed.then(|| self.environment.stopwatch_us());
        let mark = reply.mark();
        let outcome = self.invoke(client, command, args, reply);
        if matches!(outcome, Err(Error::Slow | Error::Block(_))) {
            return outcome;
        }
        let duration_us = began_us.map_or(0, |it| self.environment.stopwatch_us().saturating_sub(it));
        let reply_bytes = reply.mark().saturating_sub(mark) as u64;
        for (log, amount) in
            [(SLOW, duration_us), (LARGE_REQUEST, request_bytes as u64), (LARGE_REPLY, reply_bytes)]
        {
            if amount >= thresholds[log] {
                self.log_command(log, amount, client, args);
            }
        }
        if duration_us >= spike_us {
            let event = if command.has(FAST) { "fast-command" } else { "command" };
            self.statistics.spikes.entry(event).or_default().add(self.db.now_ms() / 1000, duration_us / 1000);
        }
        outcome
    }

    #[cold]
    fn log_command(&mut self, kind: usize, amount: u64, client: &Client, args: Args) {
        let log = &mut self.logs[kind];
        log.entries.push_front(LoggedCommand {
            id: log.next_id,
            unix_seconds: self.db.now_ms() / 1000,
            amount,
            words: excerpt(args),
            address: client.profile.origin.address.clone(),
            client_name: shortened(&client.profile.name),
        });
        log.next_id += 1;
        log.entries.truncate(self.settings.diagnostics.log_entries[kind]);
    }

    /// Shows an executed command to the monitors, unless it is rolled back later.
    pub(crate) fn feed_monitors(&mut self, client: &Client, command: &Command, args: Args) {
        let Some((_, monitors)) = self.db.channels.of(Topic::Monitor).first_key_value() else { return };
        if command.has(ADMIN) || self.db.effects.len() >= MAX_EFFECTS {
            return;
        }
        let now_us = self.db.conditions.time.now_us;
        let origin = &client.profile.origin;
        let address = if origin.is_internal() { "operator:0" } else { &origin.address };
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

/// Returns the log that a request of `SLOWLOG` or `COMMANDLOG` is about.
fn chosen_log(args: Args) -> Result<usize> {
    if is(args[0], "slowlog") {
        return Ok(SLOW);
    }
    let log = LOG_NAMES.iter().position(|name| is(args[args.len() - 1], name));
    log.ok_or(Error::text("ERR type should be one of the following: slow, large-request, large-reply"))
}

fn list(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    if args.len() > 3 && is(args[0], "slowlog") {
        return Err(Error::subcommand_syntax(args));
    }
    let count = args.get(2).map_or(Some(10), |word| parse_integer(word)).filter(|count| *count >= -1);
    let count = count.ok_or("ERR count should be greater than or equal to -1")?;
    let entries = engine.logs[chosen_log(args)?].entries.iter().take(count.try_into().unwrap_or(usize::MAX));
    engine.db.spend(entries.len() * WORK_PER_ENTRY)?;
    reply.array(entries.len());
    for entry in entries {
        reply.array(6);
        reply.integer(entry.id);
        reply.integer(entry.unix_seconds as i64);
        reply.integer(entry.amount as i64);
        reply.array(entry.words.len());
        entry.words.iter().for_each(|word| reply.bulk(word));
        reply.bulk(entry.address.as_bytes());
        reply.bulk(&entry.client_name);
    }
    Ok(())
}

fn count(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    reply.count(engine.logs[chosen_log(args)?].entries.len());
    Ok(())
}

fn reset(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    engine.logs[chosen_log(args)?].entries.clear();
    reply.ok();
    Ok(())
}
