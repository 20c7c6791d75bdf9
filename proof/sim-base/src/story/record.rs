//! Trace files: JSON lines. There is a header line, one line for each event, and a final line with the
//! result.
//!
//! `docs/develop/trace.md` describes the format. A change of the format increments [`FORMAT_VERSION`].
//! Numbers that may exceed 2^53 are written as strings, because some JSON readers would round them.

use std::io::{self, Write};

use super::event::TraceEntry;
use super::json::{Object, array};
use super::label::{Label, Value};
use crate::faults::Fault;
use crate::settings::knobs::KNOBS;
use crate::settings::options::Options;
use crate::verdict::report::{Failure, Report, Stats};

pub const FORMAT_VERSION: u64 = 2;

pub struct Recorder<W: Write> {
    out: W,
    /// The first error; nothing is written after it.
    failed: Option<io::Error>,
}

impl<W: Write> Recorder<W> {
    pub fn begin(out: W, options: &Options) -> Self {
        let mut recorder = Recorder { out, failed: None };
        let swarm = options.swarm();
        let mut settings = Object::new();
        for knob in KNOBS {
            settings.number(knob.name, (knob.get)(&swarm));
        }
        let mut header = Object::new();
        header
            .text("kind", "header")
            .text("format", "quorate-trace")
            .number("version", FORMAT_VERSION)
            .text("command", &options.command())
            .text("protocol", options.protocol.name())
            .text("seed", &options.seed.to_string())
            .number("nodes", swarm.nodes as u64);
        if let Some(plant) = options.plant {
            header.text("plant", plant.name());
        }
        header.raw("swarm", &settings.end());
        recorder.line(&header.end());
        recorder
    }

    pub fn write(&mut self, entry: &TraceEntry) {
        let mut line = Object::new();
        line.number("t", entry.at);
        if let Some(node) = entry.event.node() {
            line.number("node", node);
        }
        line.text("kind", entry.event.kind());
        for (key, value) in entry.event.fields() {
            put(&mut line, key, &value);
        }
        self.line(&line.end());
    }

    /// Writes the final line and flushes. Returns the first error that any write to the file has had.
    pub fn end(mut self, report: &Report) -> io::Result<()> {
        let mut end = Object::new();
        end.number("t", report.stats.virtual_us).text("kind", "end");
        if let Some(Failure { property, detail, .. }) = &report.failure {
            end.text("property", property).text("detail", detail);
        }
        end.text("trace_hash", &format!("{:016x}", report.trace_hash))
            .raw("stats", &statistics(&report.stats));
        self.line(&end.end());
        match self.failed {
            Some(error) => Err(error),
            None => self.out.flush(),
        }
    }

    /// Writes one line of JSON, unless an earlier write has failed.
    pub fn line(&mut self, line: &str) {
        if self.failed.is_none() {
            self.failed = writeln!(self.out, "{line}").err();
        }
    }
}

impl Recorder<Vec<u8>> {
    /// Returns the bytes written since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }
}

fn put(line: &mut Object, key: &str, value: &Value) {
    match value {
        Value::Number(number) => line.number(key, *number),
        Value::Flag(flag) => line.raw(key, if *flag { "true" } else { "false" }),
        Value::Text(text) => line.text(key, text),
        Value::Numbers(numbers) => line.raw(key, &array(numbers.iter().map(u64::to_string))),
        Value::Pairs(pairs) => line.raw(key, &array(pairs.iter().map(|(from, to)| format!("[{from},{to}]")))),
        Value::Label(label) => line.raw(key, &message(label)),
    };
}

fn message(label: &Label) -> String {
    let mut object = Object::new();
    object.text("name", &label.name);
    for (key, value) in &label.fields {
        put(&mut object, key, value);
    }
    object.text("text", &label.text);
    object.end()
}

fn statistics(stats: &Stats) -> String {
    let mut faults = Object::new();
    for fault in Fault::ALL {
        faults.number(fault.name().trim_start(), stats.faults[*fault as usize]);
    }
    let mut object = Object::new();
    object
        .number("events", stats.events)
        .number("elections", stats.elections)
        .number("committed", stats.committed)
        .number("snapshots", stats.snapshots)
        .number("operations", stats.operations)
        .number("answered", stats.answered)
        .number("ambiguous", stats.ambiguous)
        .number("watched", stats.watched)
        .number("transactions_committed", stats.transactions_committed)
        .number("transactions_aborted", stats.transactions_aborted)
        .number("doubts", stats.doubts.all().count)
        .number("doubt_us", stats.doubts.all().sum_us)
        .number("longest_doubt_us", stats.doubts.all().most_us)
        .number("doubt_after_faults_us", stats.doubts.healed_us)
        .number("in_doubt_at_end", stats.doubts.open)
        .raw("faults", &faults.end());
    object.end()
}
