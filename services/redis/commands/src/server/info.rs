//! `INFO`, `ROLE` and `TIME`. Every member answers with the leader's figures, if there is a leader.

use alloc::format;
use alloc::string::String;
use core::fmt::{Display, Write};

use quorate_resp::{Decimal, Reply};
use quorate_table::DATABASES;

use super::REDIS_VERSION;
use super::transfer::ATTEMPT;
use crate::args::is;
use crate::channels::Topic;
use crate::command::flags::*;
use crate::command::{Args, Command, server};
use crate::contract::Facts;
use crate::engine::Engine;
use crate::error::Result;
use crate::session::Client;
use crate::settings::Durability;

const WORK: usize = 500;

pub(super) static COMMANDS: &[Command] = &[
    server("info", -1, ANY_KEY | DANGEROUS | REPEATABLE | REVERSIBLE, info),
    server("role", 1, ADMIN | FAST | NO_SCRIPT | REPEATABLE | REVERSIBLE, role),
    server("time", 1, FAST | REPEATABLE | REVERSIBLE, time),
];

type Section = fn(&Engine, &Facts, &mut Report);

const SECTIONS: &[(&str, Section)] = &[
    ("Server", process),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", statistics),
    ("Replication", replication),
    ("Modules", |_, _, _| {}),
    ("Cluster", |_, _, report| report.field("cluster_enabled", &0)),
    ("Keyspace", keyspace),
];

struct Report(String);

impl Report {
    fn field(&mut self, name: &str, value: &dyn Display) {
        _ = write!(self.0, "{name}:{value}\r\n");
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

fn info(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    engine.db.spend(WORK + engine.clients.len() / 4)?;
    let is_named = |name| args[1..].iter().any(|word| is(word, name));
    let wants_all = args.len() == 1 || ["default", "all", "everything"].into_iter().any(is_named);
    let facts = engine.environment.facts();
    let mut report = Report(String::new());
    for (title, section) in SECTIONS.iter().filter(|(title, _)| wants_all || is_named(title)) {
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
    report.field("arch_bits", &usize::BITS);
    report.field("process_id", &facts.process_id);
    report.field("tcp_port", &facts.address.1);
    report.field("server_time_usec", &engine.db.conditions.time.now_us);
    report.field("uptime_in_seconds", &seconds);
    report.field("uptime_in_days", &(seconds / 86_400));
}

fn clients(engine: &Engine, facts: &Facts, report: &mut Report) {
    report.field("connected_clients", &engine.clients.len());
    report.field("maxclients", &facts.max_clients);
    let waits = || engine.clients.values().filter_map(|client| client.as_ref()?.wait.as_ref());
    report.field("blocked_clients", &waits().count());
    report.field("tracking_clients", &engine.db.trackers.clients().len());
    report.field("clients_in_timeout_table", &waits().filter(|wait| wait.deadline_ms.is_some()).count());
    report.field("total_blocking_keys", &engine.db.waits.key_count());
    report.field("total_watched_keys", &engine.db.watches.keys().len());
}

fn memory(engine: &Engine, facts: &Facts, report: &mut Report) {
    report.size("used_memory", engine.db.table.memory() as u64);
    report.size("used_memory_rss", facts.resident_bytes);
    report.size("maxmemory", engine.memory_limit());
    report.field("maxmemory_policy", &engine.settings.eviction_name());
    report.field("mem_clients_normal", &engine.pinned_bytes);
    report.field("mem_not_counted_for_evict", &engine.overhead());
}

fn persistence(engine: &Engine, _: &Facts, report: &mut Report) {
    report.field("loading", &u8::from(engine.db.is_importing));
    report.field("quorate_last_import", &engine.db.import_field(ATTEMPT).escape_ascii());
    report.field("quorate_epoch", &engine.epoch);
    report.field("async_loading", &0);
    report.field("durability", &engine.settings.durability_name());
    report.field("rdb_bgsave_in_progress", &0);
    report.field("aof_enabled", &u8::from(engine.settings.durability != Durability::None));
    report.field("aof_last_write_status", if engine.db.conditions.is_disk_full { &"err" } else { &"ok" });
}

fn statistics(engine: &Engine, _: &Facts, report: &mut Report) {
    let counters = engine.db.counters;
    report.field("total_connections_received", &counters.connections);
    report.field("total_commands_processed", &counters.commands);
    report.field("total_net_input_bytes", &counters.input_bytes);
    report.field("total_net_output_bytes", &counters.output_bytes);
    report.field("expired_keys", &counters.expired);
    report.field("evicted_keys", &counters.evicted);
    report.field("keyspace_hits", &counters.hits);
    report.field("keyspace_misses", &counters.misses);
    report.field("pubsub_channels", &engine.db.channels.of(Topic::Channel).len());
    report.field("pubsub_patterns", &engine.db.channels.of(Topic::Pattern).len());
    report.field("pubsubshard_channels", &engine.db.channels.of(Topic::ShardChannel).len());
    report.field("total_error_replies", &counters.errors);
}

/// Unlike Redis, this does not list the other replicas, because a client that connects to one finds a master.
/// `connected_slaves` is the most that `WAIT` returns, since clients derive the argument of `WAIT` from it.
fn replication(engine: &Engine, facts: &Facts, report: &mut Report) {
    let leads = !engine.db.is_read_only;
    let replicates = leads && engine.settings.durability != Durability::None;
    let leader = if leads { format!("{}:{}", facts.address.0, facts.address.1) } else { String::new() };
    report.field("role", &"master");
    report.field("connected_slaves", &if replicates { engine.environment.replica_count() / 2 } else { 0 });
    report.field("master_repl_offset", &engine.db.table.position());
    report.field("quorate_reads", &engine.settings.reads_name());
    report.field("quorate_leader", &leader);
    report.field("quorate_not_listening", &facts.not_listening.join(","));
    report.field("quorate_replicas", &(facts.replicas.len() + 1));
}

fn keyspace(engine: &Engine, _: &Facts, report: &mut Report) {
    let table = &engine.db.table;
    for db in (0..DATABASES).filter(|db| table.len(*db) > 0) {
        let counts = format!("keys={},expires={},avg_ttl=0", table.len(db), table.expiring(db));
        report.field(&format!("db{db}"), &counts);
    }
}

fn role(engine: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(engine.db.table.position() as i64);
    reply.array(0);
    Ok(())
}

fn time(engine: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    let now_us = engine.db.conditions.time.now_us as i64;
    reply.array(2);
    reply.bulk(&Decimal::new(now_us / 1_000_000));
    reply.bulk(&Decimal::new(now_us % 1_000_000));
    Ok(())
}
