//! Diagnostic logging for a process that runs members. Lines go to standard error, standard output or files,
//! as text or as JSON.
//!
//! Members log through `tracing`. Libraries log at `warn` and above only, whatever `--log-level` says. A
//! thread that logs never waits for an output, because each output has a [`queue`]. Call [`flush`] before the
//! process ends.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use quorate_server::config::{LogFormat, LogLevel};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::flags::LogTarget;
use queue::Queue;
use rotation::Rotating;

mod json;
mod queue;
mod rotation;

/// The name of the threads that write log messages.
pub(crate) const THREAD_NAME: &str = "log";

/// The log outputs of this process, each behind its own queue.
static OUTPUTS: OnceLock<Vec<Queue>> = OnceLock::new();

/// The values of `--log-level` in the commands that clap parses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Level {
    Debug,
    Info,
    Warn,
    Error,
}

impl From<Level> for LogLevel {
    fn from(level: Level) -> LogLevel {
        match level {
            Level::Debug => LogLevel::Debug,
            Level::Info => LogLevel::Info,
            Level::Warn => LogLevel::Warn,
            Level::Error => LogLevel::Error,
        }
    }
}

/// Sets up the diagnostic log of this process. Call once.
///
/// # Errors
/// Fails if a file cannot be opened or a thread cannot be started. The error says which.
pub(crate) fn start(level: LogLevel, format: LogFormat, targets: &[LogTarget]) -> Result<(), String> {
    let level = match level {
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
    };
    // The target `quorate` is a prefix, so it matches all crates of this workspace.
    let filter = Targets::new().with_default(level.min(LevelFilter::WARN)).with_target("quorate", level);
    // Silence `s3s`, because it logs every refused request as an error, with parts of the request's body.
    let filter = filter.with_target("s3s", LevelFilter::OFF);
    let outputs: Vec<Queue> = targets.iter().map(open).collect::<Result<_, _>>()?;
    let writers = outputs.iter().map(|output| BoxMakeWriter::new(output.clone()));
    let writer = writers.reduce(|before, next| BoxMakeWriter::new(before.and(next)));
    let writer = writer.unwrap_or_else(|| BoxMakeWriter::new(io::sink));
    let terminal = match targets {
        [LogTarget::Stderr] => io::stderr().is_terminal(),
        [LogTarget::Stdout] => io::stdout().is_terminal(),
        _ => false,
    };
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(terminal);
    let started = match format {
        LogFormat::Json => {
            tracing_subscriber::registry().with(filter).with(lines.event_format(json::Lines)).try_init()
        }
        LogFormat::Console => tracing_subscriber::registry().with(filter).with(lines).try_init(),
    };
    if let Err(error) = started {
        eprintln!("quorate: there will be no log: {error}");
    }
    let _ = OUTPUTS.set(outputs);
    Ok(())
}

fn open(target: &LogTarget) -> Result<Queue, String> {
    let queue = match target {
        LogTarget::Stderr => Queue::start(io::stderr()),
        LogTarget::Stdout => Queue::start(io::stdout()),
        LogTarget::File(path, rotation) => {
            let refuse = |error| format!("cannot log to {} (--log-outputs): {error}", path.display());
            match rotation {
                Some(rotation) => Queue::start(Rotating::open(path, rotation.clone()).map_err(refuse)?),
                // In append mode, each line goes to the current end of the file, so other programs may safely
                // truncate the file.
                None => Queue::start(File::options().create(true).append(true).open(path).map_err(refuse)?),
            }
        }
    };
    queue.map_err(|error| format!("cannot start a thread for the log: {error}"))
}

/// Waits until each output has written all its queued log messages, or has stalled.
pub(crate) fn flush() {
    OUTPUTS.get().into_iter().flatten().for_each(Queue::flush);
}

/// Flushes the diagnostic log, and then prints the reason for exiting to standard error. Does not block for
/// ever if the output is not read.
pub(crate) fn last_words(text: &str) {
    flush();
    if let Ok(mut stderr) = Queue::start(io::stderr()) {
        stderr.push(format!("{text}\n").into_bytes());
        stderr.flush();
    }
}
