//! The access log: a line of JSON for each request to the S3 port.
//!
//! A request only queues its line, and a separate thread writes it. A line that finds the queue full, or that
//! cannot be written, is dropped and counted. The file may be renamed, removed or truncated at any time.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant, SystemTime};

use quorate_files::MAX_KEY_BYTES;
use quorate_s3::Served;
use serde_json::json;
use time::OffsetDateTime;

const QUEUE_LINES: usize = 8192;

/// The maximum number of lines in one write.
const BATCH_LINES: usize = 256;

/// How long a member that stops waits for the queued lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub struct AccessLog {
    queue: SyncSender<String>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    pending: AtomicU64,
    dropped: AtomicU64,
}

impl Counts {
    fn settle(&self, lines: u64, is_written: bool) {
        self.dropped.fetch_add(if is_written { 0 } else { lines }, Ordering::SeqCst);
        self.pending.fetch_sub(lines, Ordering::SeqCst);
    }
}

impl AccessLog {
    /// Opens a file, or standard output for the path `-`.
    pub fn open(path: &Path) -> io::Result<Self> {
        match path == Path::new("-") {
            true => Self::start(Box::new(io::stdout())),
            false => Self::start(Box::new(Reopening { file: append_to(path)?, path: path.into() })),
        }
    }

    fn start(mut output: Box<dyn Write + Send>) -> io::Result<Self> {
        let (queue, queued) = sync_channel(QUEUE_LINES);
        let log = AccessLog { queue, counts: Arc::default() };
        let counts = Arc::clone(&log.counts);
        let thread = std::thread::Builder::new().name("access-log".into());
        thread.spawn(move || write_lines(&mut output, &queued, &counts))?;
        Ok(log)
    }

    pub fn record(&self, served: &Served) {
        self.push(line(served, SystemTime::now().into()));
    }

    fn push(&self, line: String) {
        self.counts.pending.fetch_add(1, Ordering::SeqCst);
        if self.queue.try_send(line).is_err() {
            self.counts.settle(1, false);
        }
    }

    pub fn dropped(&self) -> u64 {
        self.counts.dropped.load(Ordering::SeqCst)
    }

    pub fn flush(&self) {
        let begun = Instant::now();
        while self.counts.pending.load(Ordering::SeqCst) > 0 && begun.elapsed() < FLUSH_TIMEOUT {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Truncates a bucket name or key to `MAX_KEY_BYTES`, which only an invalid one exceeds. This bounds the size
/// of each queued log line.
pub fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_KEY_BYTES)]
}

fn line(served: &Served, now: OffsetDateTime) -> String {
    let (hour, minute, second, milli) = now.to_hms_milli();
    let fields = json!({
        "time": format!("{}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z", now.date()),
        "id": served.id,
        "source": served.source.map(|address| address.to_string()),
        "access_key": served.access_key,
        "operation": served.operation,
        "bucket": shortened(&served.bucket),
        "key": shortened(&served.key),
        "status": served.status,
        "error": served.code,
        "complete": served.is_complete,
        "received_bytes": served.bytes_in,
        "sent_bytes": served.bytes_out,
        "duration_ms": served.duration.as_micros() as f64 / 1000.0,
    });
    format!("{fields}\n")
}

fn write_lines(output: &mut dyn Write, queued: &Receiver<String>, counts: &Counts) {
    let mut has_failed = false;
    for first in queued {
        let lines = Vec::from_iter([first].into_iter().chain(queued.try_iter()).take(BATCH_LINES));
        // A write that failed may have left half a line.
        let text = String::from(if has_failed { "\n" } else { "" }) + &lines.concat();
        let written = output.write_all(text.as_bytes()).and_then(|()| output.flush());
        if let (Err(error), false) = (&written, has_failed) {
            tracing::warn!("lines of --s3-access-log are dropped, because it cannot be written: {error}");
        }
        has_failed = written.is_err();
        counts.settle(lines.len() as u64, !has_failed);
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(0o640).open(path)
}

/// A log file that is reopened when its path no longer refers to it, as after log rotation.
struct Reopening {
    path: PathBuf,
    file: File,
}

impl Write for Reopening {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let identity = |metadata: Metadata| (metadata.dev(), metadata.ino());
        if fs::metadata(&self.path).ok().map(identity) != Some(identity(self.file.metadata()?)) {
            self.file = append_to(&self.path)?;
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn while_nobody_reads_each_line_is_queued_or_counted() {
        let (reader, writer) = io::pipe().expect("a pipe");
        let log = AccessLog::start(Box::new(writer)).expect("a thread");
        (0..3 * QUEUE_LINES).for_each(|number| log.push(format!("{number:200}\n")));
        let dropped = log.dropped() as usize;
        drop(log);
        assert!(dropped > QUEUE_LINES);
        assert_eq!(io::read_to_string(reader).expect("text").lines().count() + dropped, 3 * QUEUE_LINES);
    }
}
