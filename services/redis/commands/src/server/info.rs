//! `INFO` and `TIME`. Every member answers with the leader's figures, if there is a leader.
//!
//! A field of Redis that has no true value here is left out.

mod activity;

use alloc::format;
use alloc::string::String;
use core::fmt::{Display, Write};

use quorate_resp::{Decimal, Reply};
use quorate_table::{DATABASES, SYSTEM};

use super::REDIS_VERSION;
use super::roles::{self, Role, role_for};
use super::transfer::ATTEMPT;
use crate::args::is;
use crate::command::flags::*;
use crate::command::{Args, Command, server};
use crate::contract::Facts;
use crate::database::system_hash;
use crate::engine::Engine;
use crate::error::Result;
use crate::scripting::{catalog, texts};
use crate::session::Client;
use crate::settings::Durability;

const WORK: usize = 500;
const WORK_PER_COMMAND: usize = 64;

/// These sections are not among the default ones.
const BY_COMMAND: [&str; 2] = ["Commandstats", "Latencystats"];

pub(super) static COMMANDS: &[Command] = &[
    server("info", -1, ANY_KEY | DANGEROUS | REPEATABLE | REVERSIBLE, info),
    server("time", 1, FAST | REPEATABLE | REVERSIBLE, time),
];

type Section = fn(&Engine, &Facts, &mut Report);

const SECTIONS: &[(&str, Section)] = &[
    ("Server", process),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", activity::totals),
    ("Replication", replication),
    ("CPU", activity::processor),
    ("Modules", |_, _, _| {}),
    ("Commandstats", activity::commands),
    ("Errorstats", activity::errors),
    ("Latencystats", activity::latencies),
    ("Cluster", |_, _, report| report.field("cluster_enabled", &0)),
    ("Keyspace", keyspace),
];

/// The text so far, and the role that its reader is told.
struct Report(String, Role);

impl Report {
    fn field(&mut self, name: &str, value: &dyn Display) {
        _ = write!(self.0, "{name}:{value}\r\n");
    }

    /// Adds fields that count what a cache never does: forks, RDB snapshots, `PSYNC` and defragmentation.
    fn zeros(&mut self, names: &str) {
        names.split(' ').for_each(|name| self.field(name, &0));
    }

    /// Adds two fields for a size: `name` in bytes, and `<name>_human` with a unit, such as `1.50K`.
    fn size(&mut self, name: &str, bytes: u64) {
        let power = bytes.max(1).ilog(1024) as usize;
        let scaled = bytes as f64 / (1u64 << (10 * power)) as f64;
        let places = if power == 0 { 0 } else { 2 };
        self.field(name, &bytes);
        self.field(&format!("{name}_human"), &format!("{scaled:.places$}{}", char::from(b"BKMGTPE"[power])));
    }
}

fn info(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    engine.db.spend(WORK + engine.clients.len() / 4)?;
    let is_named = |name| args[1..].iter().any(|word| is(word, name));
    let wants_all = is_named("all") || is_named("everything");
    let wants_default = args.len() == 1 || is_named("default");
    let is_wanted =
        |title: &'static str| wants_all || is_named(title) || wants_default && !BY_COMMAND.contains(&title);
    if BY_COMMAND.into_iter().any(is_wanted) {
        engine.db.spend(engine.statistics.commands.len() * WORK_PER_COMMAND)?;
    }
    let facts = engine.environment.facts();
    let mut report = Report(String::new(), role_for(engine, client));
    for (title, section) in SECTIONS.iter().filter(|(title, _)| is_wanted(title)) {
        report.0.extend(["\r\n# ", title, "\r\n"]);
        section(engine, &facts, &mut report);
    }
    reply.verbatim(b"txt", report.0.trim_start().as_bytes());
    Ok(())
}

fn process(engine: &Engine, facts: &Facts, report: &mut Report) {
    let seconds = engine.db.conditions.monotonic_ms.saturating_sub(engine.leading_since_ms) / 1000;
    report.field("redis_version", &REDIS_VERSION);
    report.field("redis_mode", &"standalone");
    report.field("server_name", &"quorate");
    report.field("quorate_version", &env!("CARGO_PKG_VERSION"));
    report.field("cache_name", &facts.name);
    report.field("os", &facts.system);
    report.field("arch_bits", &usize::BITS);
    report.field("process_id", &facts.process_id);
    report.field("run_id", &super::sentinel::id(&format!("{}:{}", facts.address.0, facts.address.1)));
    report.field("tcp_port", &facts.address.1);
    report.field("server_time_usec", &engine.db.conditions.time.now_us);
    report.field("uptime_in_seconds", &seconds);
    report.field("uptime_in_days", &(seconds / 86_400));
}

fn clients(engine: &Engine, facts: &Facts, report: &mut Report) {
    report.field("connected_clients", &engine.clients.len());
    report.field("maxclients", &facts.max_clients);
    let [input_bytes, output_bytes] = engine.statistics.recent_peaks(engine.db.conditions.monotonic_ms);
    report.field("client_recent_max_input_buffer", &input_bytes);
    report.field("client_recent_max_output_buffer", &output_bytes);
    let waits = || engine.clients.values().filter_map(|client| client.as_ref()?.wait.as_ref());
    report.field("blocked_clients", &waits().count());
    report.field("tracking_clients", &engine.db.trackers.clients().len());
    let count = |test: fn(&Client) -> bool| engine.clients.values().flatten().filter(|it| test(it)).count();
    report.field("pubsub_clients", &count(Client::is_subscribed));
    report.field("watching_clients", &count(|client| client.profile.is_watching));
    report.field("cluster_connections", &0);
    report.field("clients_in_timeout_table", &waits().filter(|wait| wait.deadline_ms.is_some()).count());
    report.field("total_blocking_keys", &engine.db.waits.key_count());
    report.field("total_watched_keys", &engine.db.watches.keys().len());
}

fn memory(engine: &Engine, facts: &Facts, report: &mut Report) {
    let used = engine.db.table.memory() as u64;
    let peak = used.max(engine.statistics.peak_bytes as u64);
    let dataset = (0..DATABASES).map(|db| engine.db.table.record_memory(db) as u64).sum::<u64>();
    let percent = |part: u64, whole: u64| format!("{:.2}%", 100.0 * part as f64 / whole.max(1) as f64);
    report.size("used_memory", used);
    report.size("used_memory_peak", peak);
    report.field("used_memory_peak_perc", &percent(used, peak));
    report.field("used_memory_overhead", &(used - dataset));
    report.field("used_memory_dataset", &dataset);
    report.field("used_memory_dataset_perc", &percent(dataset, used));
    report.size("used_memory_rss", facts.resident_bytes);
    report.size("maxmemory", engine.memory_limit());
    report.field("maxmemory_policy", &engine.settings.eviction_name());
    report.field("mem_clients_normal", &engine.pinned_bytes);
    report.field("mem_not_counted_for_evict", &engine.overhead());
    report.zeros("used_memory_startup mem_replication_backlog active_defrag_running");
    scripts(engine, report);
}

fn scripts(engine: &Engine, report: &mut Report) {
    let table = &engine.db.table;
    let count = |key: &[u8]| system_hash(table, key).map_or(0, |hash| hash.len());
    let bytes = |key: &[u8]| table.get(SYSTEM, key).map_or(0, |entry| entry.value.memory() as u64);
    let function_bytes = bytes(catalog::TEXTS) + bytes(catalog::RECORDS);
    let [of_scripts, of_functions] = engine.scripting.interpreter.as_ref().map_or([0, 0], |it| it.memory());
    report.size("used_memory_lua", of_scripts as u64);
    report.field("used_memory_vm_eval", &of_scripts);
    report.field("used_memory_vm_functions", &of_functions);
    report.size("used_memory_vm_total", (of_scripts + of_functions) as u64);
    report.field("used_memory_scripts_eval", &bytes(texts::TEXTS));
    report.field("used_memory_functions", &function_bytes);
    report.size("used_memory_scripts", bytes(texts::TEXTS) + function_bytes);
    report.field("number_of_cached_scripts", &count(texts::TEXTS));
    report.field("number_of_functions", &count(catalog::RECORDS));
    report.field("number_of_libraries", &count(catalog::TEXTS));
}

fn persistence(engine: &Engine, _: &Facts, report: &mut Report) {
    report.field("loading", &u8::from(engine.db.is_importing));
    report.field("quorate_last_import", &engine.db.import_field(ATTEMPT).escape_ascii());
    report.field("quorate_epoch", &engine.epoch);
    report.field("async_loading", &0);
    report.field("durability", &engine.settings.durability_name());
    report.zeros("rdb_bgsave_in_progress rdb_saves rdb_last_cow_size aof_last_cow_size current_cow_size");
    report.zeros("module_fork_in_progress module_fork_last_cow_size");
    report.field("rdb_last_bgsave_time_sec", &-1);
    report.field("rdb_current_bgsave_time_sec", &-1);
    activity::journal(engine, report);
    report.field("aof_buffer_length", &engine.db.table.log_len());
    report.field("aof_enabled", &u8::from(engine.settings.durability != Durability::None));
    report.field("aof_last_write_status", if engine.db.conditions.is_disk_full { &"err" } else { &"ok" });
}

fn replication(engine: &Engine, facts: &Facts, report: &mut Report) {
    let role = report.1;
    roles::replication(engine, role, facts, &mut |name, value| report.field(name, value));
    report.field("second_repl_offset", &-1);
    report.zeros("repl_backlog_active repl_backlog_first_byte_offset repl_backlog_histlen");
}

fn keyspace(engine: &Engine, _: &Facts, report: &mut Report) {
    let table = &engine.db.table;
    for (db, keys) in (0..DATABASES).map(|db| (db, engine.db.key_count(db))).filter(|(_, keys)| *keys > 0) {
        let ttl_ms = table.mean_expiry_ms(db).saturating_sub(engine.db.now_ms());
        let mut counts = format!("keys={keys},expires={},avg_ttl={ttl_ms}", table.expiring(db).min(keys));
        // Older exporters skip a line that has more than three figures.
        if let hashes @ 1.. = table.expiring_hashes(db) {
            _ = write!(counts, ",keys_with_volatile_items={hashes}");
        }
        report.field(&format!("db{db}"), &counts);
    }
}

fn time(engine: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    let now_us = engine.db.conditions.time.now_us as i64;
    reply.array(2);
    reply.bulk(&Decimal::new(now_us / 1_000_000));
    reply.bulk(&Decimal::new(now_us % 1_000_000));
    Ok(())
}
