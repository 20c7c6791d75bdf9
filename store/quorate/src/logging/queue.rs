//! A queue of log messages on their way to one output. A separate thread writes the lines, so that logging
//! never blocks: a pipe that is not read would otherwise stop the whole member.
//!
//! While the output is blocked, up to [`CAPACITY`] lines are queued, and later ones are dropped and counted.
//! Once the queue has drained, a log message says how many lines were dropped.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use tracing_subscriber::fmt::MakeWriter;

const CAPACITY: usize = 10_000;

/// An output that has accepted nothing for this long is abandoned when the process ends.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Queue {
    lines: SyncSender<Vec<u8>>,
    counts: Arc<Counts>,
}

/// Counters of the log lines that were queued, written and dropped.
#[derive(Default)]
struct Counts {
    accepted: AtomicU64,
    written: AtomicU64,
    dropped: AtomicU64,
}

impl Queue {
    /// Starts a thread that writes queued lines to `output`, and returns the queue.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn start(output: impl Write + Send + 'static) -> io::Result<Queue> {
        let (lines, waiting) = sync_channel(CAPACITY);
        let counts = Arc::new(Counts::default());
        let shared = Arc::clone(&counts);
        std::thread::Builder::new()
            .name(super::THREAD_NAME.into())
            .spawn(move || write(output, &waiting, &shared))?;
        Ok(Queue { lines, counts })
    }

    pub(super) fn push(&mut self, line: Vec<u8>) {
        // Count the line before queueing it, so that `written` never exceeds `accepted`.
        self.counts.accepted.fetch_add(1, Ordering::SeqCst);
        if self.lines.try_send(line).is_err() {
            self.counts.accepted.fetch_sub(1, Ordering::SeqCst);
            self.counts.dropped.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Waits until everything is written, or the output has stalled.
    pub(super) fn flush(&self) {
        let (mut written, mut since) = (0, Instant::now());
        while !self.counts.is_all_written() && since.elapsed() < STALL_TIMEOUT {
            std::thread::sleep(Duration::from_millis(1));
            let now = self.counts.written.load(Ordering::SeqCst);
            if now > written {
                (written, since) = (now, Instant::now());
            }
        }
    }
}

impl Counts {
    fn is_all_written(&self) -> bool {
        self.written.load(Ordering::SeqCst) >= self.accepted.load(Ordering::SeqCst)
    }
}

/// Writes queued lines to an output. Runs on the output's thread.
fn write(mut output: impl Write, waiting: &Receiver<Vec<u8>>, counts: &Counts) {
    let mut reported = 0;
    for line in waiting {
        // A write error is ignored, because the log is the only place where it could be reported.
        let _ = output.write_all(&line).and_then(|()| output.flush());
        counts.written.fetch_add(1, Ordering::SeqCst);
        let dropped = counts.dropped.load(Ordering::SeqCst);
        if dropped > reported && counts.is_all_written() {
            tracing::warn!(
                lines = dropped - reported,
                "log lines are missing here: nobody read the log in time"
            );
            reported = dropped;
        }
    }
}

/// Each call of `write` must pass exactly one log line.
impl Write for Queue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Queue {
    type Writer = Queue;

    fn make_writer(&'a self) -> Queue {
        self.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// An output whose writes block until the test receives them.
    struct Slow(mpsc::SyncSender<Vec<u8>>);

    impl Write for Slow {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            self.0.send(line.to_vec()).map_err(io::Error::other)?;
            Ok(line.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_are_dropped_and_counted_while_nobody_reads() {
        let (sender, reader) = mpsc::sync_channel(0);
        let mut queue = Queue::start(Slow(sender)).expect("a thread");
        let begun = Instant::now();
        for line in 0..CAPACITY + 100 {
            queue.push(line.to_string().into_bytes());
        }
        let dropped = queue.counts.dropped.load(Ordering::SeqCst);
        // The test pushes 100 lines more than the queue holds. Only 99 are dropped if the writer thread has
        // already taken a line from the queue.
        assert!((99..=100).contains(&dropped), "{dropped}");
        queue.flush();
        assert!(begun.elapsed() >= STALL_TIMEOUT);
        let accepted = CAPACITY + 100 - dropped as usize;
        assert_eq!(reader.iter().take(accepted).count(), accepted);
        queue.flush();
        assert!(queue.counts.is_all_written());
    }

    #[test]
    fn a_slow_reader_gets_every_line() {
        let (sender, reader) = mpsc::sync_channel(0);
        let mut queue = Queue::start(Slow(sender)).expect("a thread");
        (0..30).for_each(|_| queue.push(b"line".to_vec()));
        let reading = std::thread::spawn(move || {
            let read = reader.iter().inspect(|_| std::thread::sleep(STALL_TIMEOUT / 10));
            read.take(30).count()
        });
        queue.flush();
        assert!(queue.counts.is_all_written());
        assert_eq!(reading.join().expect("read"), 30);
    }
}
