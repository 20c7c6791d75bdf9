//! The sections of `INFO` that count what has happened since the epoch began, or since `CONFIG RESETSTAT`.

use alloc::format;
use alloc::vec::Vec;

use super::Report;
use crate::channels::Topic;
use crate::contract::Facts;
use crate::database::Counters;
use crate::engine::Engine;

pub(super) fn totals(engine: &Engine, facts: &Facts, report: &mut Report) {
    let Engine { db, statistics, .. } = engine;
    let since_reset =
        |read: fn(&Counters) -> u64| read(&db.counters).saturating_sub(read(&statistics.baseline));
    let [commands, input_bytes, output_bytes] = statistics.rates(&db.counters, db.conditions.monotonic_ms);
    report.field("total_connections_received", &since_reset(|it| it.connections));
    report.field("total_commands_processed", &statistics.calls);
    report.field("instantaneous_ops_per_sec", &commands);
    report.field("total_net_input_bytes", &since_reset(|it| it.input_bytes));
    report.field("total_net_output_bytes", &since_reset(|it| it.output_bytes));
    report.field("instantaneous_input_kbps", &format!("{:.2}", input_bytes as f64 / 1024.0));
    report.field("instantaneous_output_kbps", &format!("{:.2}", output_bytes as f64 / 1024.0));
    report.field("rejected_connections", &facts.rejected_connections);
    report.field("expired_keys", &since_reset(|it| it.expired));
    report.field("expired_fields", &since_reset(|it| it.expired_fields));
    report.field("expired_time_cap_reached_count", &statistics.unfinished_expiries);
    report.field("evicted_keys", &since_reset(|it| it.evicted));
    report.field("keyspace_hits", &since_reset(|it| it.hits));
    report.field("keyspace_misses", &since_reset(|it| it.misses));
    report.field("pubsub_channels", &db.channels.of(Topic::Channel).len());
    report.field("pubsub_patterns", &db.channels.of(Topic::Pattern).len());
    report.field("pubsubshard_channels", &db.channels.of(Topic::ShardChannel).len());
    report.field("tracking_total_keys", &db.trackers.key_count());
    report.field("tracking_total_items", &db.trackers.read_count());
    report.field("tracking_total_prefixes", &db.trackers.prefix_count());
    report.field("total_reads_processed", &statistics.batches[0]);
    report.field("total_writes_processed", &statistics.batches[1]);
    report.field("total_error_replies", &statistics.errors.values().sum::<u64>());
    for (name, reason) in [("auth", "auth"), ("cmd", "command"), ("key", "key"), ("channel", "channel")] {
        report.field(&format!("acl_access_denied_{name}"), statistics.denials.get(reason).unwrap_or(&0));
    }
    report.zeros("sync_full sync_partial_ok sync_partial_err slave_expires_tracked_keys");
    report.zeros("latest_fork_usec total_forks migrate_cached_sockets unexpected_error_replies");
    report.zeros("active_defrag_hits active_defrag_misses active_defrag_key_hits active_defrag_key_misses");
}

pub(super) fn journal(engine: &Engine, report: &mut Report) {
    let journal = &engine.statistics.journal;
    let Some(base_bytes) = journal.base_bytes else { return };
    let seconds = |ms: Option<u64>| ms.map_or(-1, |ms| (ms / 1000) as i64);
    let current_ms =
        journal.rewriting_since_ms.map(|it| engine.db.conditions.monotonic_ms.saturating_sub(it));
    report.field("aof_rewrite_in_progress", &u8::from(current_ms.is_some()));
    // A rewrite begins as soon as it is due, and only the end of the epoch stops it.
    report.field("aof_rewrite_scheduled", &0);
    report.field("aof_last_bgrewrite_status", &"ok");
    report.field("aof_last_rewrite_time_sec", &seconds(journal.last_rewrite_ms));
    report.field("aof_current_rewrite_time_sec", &seconds(current_ms));
    report.field("aof_rewrites", &journal.rewrites);
    report.field("aof_current_size", &journal.bytes);
    report.field("aof_base_size", &base_bytes);
}

pub(super) fn processor(_: &Engine, facts: &Facts, report: &mut Report) {
    for (name, ms) in
        ["used_cpu_user", "used_cpu_sys"].into_iter().zip(facts.processor_ms.into_iter().flatten())
    {
        report.field(name, &format!("{:.6}", ms as f64 / 1000.0));
    }
    report.zeros("used_cpu_sys_children used_cpu_user_children");
}

pub(super) fn commands(engine: &Engine, _: &Facts, report: &mut Report) {
    for command in engine.statistics.used() {
        let figures = format!(
            "calls={},usec={},usec_per_call={:.2},rejected_calls={},failed_calls={}",
            command.calls,
            command.total_ns / 1000,
            command.total_ns as f64 / 1000.0 / command.calls.max(1) as f64,
            command.rejected,
            command.failed
        );
        report.field(&format!("cmdstat_{}", command.name), &figures);
    }
}

pub(super) fn errors(engine: &Engine, _: &Facts, report: &mut Report) {
    for (code, count) in &engine.statistics.errors {
        report.field(&format!("errorstat_{code}"), &format!("count={count}"));
    }
}

pub(super) fn latencies(engine: &Engine, _: &Facts, report: &mut Report) {
    let settings = &engine.settings.diagnostics;
    for command in engine.statistics.used() {
        let show = |percent: f64| {
            format!("p{percent}={:.3}", command.durations.percentile_ns(percent) as f64 / 1000.0)
        };
        let figures = Vec::from_iter(settings.percentiles().map(show));
        if settings.tracks_latency && command.durations.count() > 0 && !figures.is_empty() {
            report.field(&format!("latency_percentiles_usec_{}", command.name), &figures.join(","));
        }
    }
}
