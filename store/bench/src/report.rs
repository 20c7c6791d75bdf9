//! The report of a run, for people and as JSON.

use std::fmt::Write;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::args::Common;
use super::kubernetes::{Delivered, Listed};
use super::run::Tally;
use super::servers::Usage;

/// For a benchmark of reads: how many of the keys exist, and how many reads found their key.
pub(super) struct Hits {
    /// How many of the benchmark's keys existed before the benchmark began.
    pub(super) keys: u64,
    /// The number of distinct keys that the benchmark may read.
    pub(super) of: u64,
    /// The number of reads that found their key.
    pub(super) answers: u64,
}

pub(super) struct Report {
    pub(super) op: &'static str,
    pub(super) common: Common,
    /// A phrase that describes the keys in the printed report, such as "under PREFIX/".
    pub(super) keys: String,
    pub(super) connections: u32,
    pub(super) endpoints: Vec<String>,
    pub(super) elapsed: Duration,
    pub(super) tally: Tally,
    pub(super) found: Option<Hits>,
    pub(super) list: Option<Listed>,
    pub(super) watch: Option<Delivered>,
    pub(super) own_cpu_seconds: f64,
    pub(super) servers: Vec<Usage>,
    pub(super) cut_short: Option<String>,
}

const QUANTILES: [(&str, f64); 5] =
    [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)];

impl Report {
    fn succeeded(&self) -> u64 {
        self.tally.latency.len()
    }

    fn errors(&self) -> u64 {
        self.tally.errors.values().sum()
    }

    fn total(&self) -> u64 {
        match self.common.duration {
            Some(_) => self.succeeded() + self.tally.conflicts + self.errors(),
            None => self.common.total,
        }
    }

    fn per_second(&self) -> f64 {
        per_second(self.succeeded(), self.elapsed)
    }

    fn micros_per_op(&self, seconds: f64) -> f64 {
        seconds * 1e6 / self.succeeded().max(1) as f64
    }

    fn server_cpu_seconds(&self) -> Option<f64> {
        let seconds = self.servers.iter().map(|server| server.cpu_seconds).collect::<Option<Vec<f64>>>()?;
        (!seconds.is_empty()).then(|| seconds.iter().sum())
    }

    /// Returns true if the benchmark was completed and at least one call succeeded.
    pub(super) fn complete(&self) -> bool {
        self.cut_short.is_none() && self.succeeded() > 0
    }

    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        let common = &self.common;
        let _ = writeln!(
            out,
            "{}: {} calls, {} clients on {} connections to {}, {} keys {}, values of {} bytes",
            self.op,
            self.total(),
            common.clients,
            self.connections,
            self.endpoints.join(" "),
            common.key_space,
            self.keys,
            common.value_bytes
        );
        let _ = writeln!(
            out,
            "  throughput  {:.0} per second ({:.2} s)",
            self.per_second(),
            self.elapsed.as_secs_f64()
        );
        if let Some(rate) = common.rate {
            let _ = writeln!(out, "  schedule    {rate} per second; latency counts from when a call was due");
        }
        let _ = writeln!(out, "  latency ms  {}", milliseconds(&self.tally.latency));
        self.text_of_kubernetes(&mut out);
        if let Some(Hits { keys, of, answers }) = &self.found {
            let _ =
                writeln!(out, "  found       {answers} answers held a record ({keys} of {of} keys exist)");
        }
        let _ = writeln!(out, "  errors      {}", self.errors());
        for (text, count) in &self.tally.errors {
            let _ = writeln!(out, "    {count} x {text}");
        }
        let own = self.micros_per_op(self.own_cpu_seconds);
        let _ = writeln!(
            out,
            "  this tool   {:.2} s of processor time, {own:.1} us per call",
            self.own_cpu_seconds
        );
        self.text_of_servers(&mut out);
        if let Some(why) = &self.cut_short {
            let _ = writeln!(out, "  CUT SHORT   {why}");
        }
        out
    }

    fn text_of_kubernetes(&self, out: &mut String) {
        if self.tally.conflicts > 0 {
            let _ = writeln!(out, "  conflicts   {} (not part of the throughput)", self.tally.conflicts);
        }
        if let Some(Listed { pages, keys }) = self.list {
            let rate = per_second(keys, self.elapsed);
            let _ = writeln!(out, "  listed      {keys} keys in {pages} pages, {rate:.0} keys per second");
        }
        if let Some(Delivered { watchers, delay, elapsed }) = &self.watch {
            let rate = per_second(delay.len(), *elapsed);
            let _ =
                writeln!(out, "  events      {} to {watchers} watchers, {rate:.0} per second", delay.len());
            let _ = writeln!(out, "  delay ms    {}", milliseconds(delay));
        }
    }

    fn text_of_servers(&self, out: &mut String) {
        if self.servers.is_empty() {
            let _ = writeln!(out, "  servers     no local process found (see --pids)");
            return;
        }
        if let Some(seconds) = self.server_cpu_seconds() {
            let each = self.micros_per_op(seconds);
            let _ = writeln!(out, "  servers     {seconds:.2} s of processor time, {each:.1} us per call");
        }
        for server in &self.servers {
            let cpu = server.cpu_seconds.map_or("ended".into(), |seconds| format!("{seconds:.2} s"));
            let peak = server.peak_bytes.map_or("?".into(), |bytes| format!("{:.1} MB", bytes as f64 / 1e6));
            let _ = writeln!(out, "    process {}: {cpu}, peak memory {peak}", server.pid);
        }
    }

    /// Formats the report as one JSON object on one line. Latencies are in microseconds.
    pub(super) fn json(&self) -> String {
        let rounded = |number: f64, decimals| (number * 10f64.powi(decimals)).round() / 10f64.powi(decimals);
        let per_op = |seconds| rounded(self.micros_per_op(seconds), 2);
        let list = self.list.map(|Listed { pages, keys }| {
            let rate = rounded(per_second(keys, self.elapsed), 1);
            json!({ "pages": pages, "keys": keys, "keys_per_second": rate })
        });
        let watch = self.watch.as_ref().map(|Delivered { watchers, delay, elapsed }| {
            let per_event = |seconds| rounded(seconds * 1e6 / delay.len().max(1) as f64, 3);
            json!({
                "watchers": watchers,
                "events": delay.len(),
                "seconds": rounded(elapsed.as_secs_f64(), 6),
                "events_per_second": rounded(per_second(delay.len(), *elapsed), 1),
                "delay_us": Value::from_iter(quantiles(delay)),
                "server_cpu_us_per_event": self.server_cpu_seconds().map(per_event),
            })
        });
        let servers = self.servers.iter().map(|server| {
            let cpu = server.cpu_seconds.map(|seconds| rounded(seconds, 2));
            json!({ "pid": server.pid, "cpu_seconds": cpu, "peak_memory_bytes": server.peak_bytes })
        });
        let report = json!({
            "op": self.op,
            "clients": self.common.clients,
            "connections": self.connections,
            "total": self.total(),
            "value_bytes": self.common.value_bytes,
            "key_space": self.common.key_space,
            "endpoints": self.endpoints,
            "seconds": rounded(self.elapsed.as_secs_f64(), 6),
            "succeeded": self.succeeded(),
            "per_second": rounded(self.per_second(), 1),
            "latency_us": Value::from_iter(quantiles(&self.tally.latency)),
            "found": self.found.as_ref().map(|found| found.answers),
            "errors": self.tally.errors,
            "tool_cpu_us_per_op": per_op(self.own_cpu_seconds),
            "server_cpu_us_per_op": self.server_cpu_seconds().map(per_op),
            "servers": Value::from_iter(servers),
            "cut_short": self.cut_short,
            "rate": self.common.rate,
            "conflicts": self.tally.conflicts,
            "list": list,
            "watch": watch,
        });
        format!("{report}\n")
    }
}

fn per_second(count: u64, elapsed: Duration) -> f64 {
    count as f64 / elapsed.as_secs_f64().max(1e-9)
}

fn quantiles(micros: &Histogram<u64>) -> [(&'static str, u64); 5] {
    QUANTILES.map(|(name, quantile)| (name, micros.value_at_quantile(quantile)))
}

fn milliseconds(micros: &Histogram<u64>) -> String {
    quantiles(micros).map(|(name, micros)| format!("{name} {:.3}", micros as f64 / 1000.0)).join("  ")
}
