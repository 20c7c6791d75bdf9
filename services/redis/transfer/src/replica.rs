//! Acts as the replica of one server: copies first a snapshot, and then its writes.

use std::io::{self, BufRead, ErrorKind, Read};
use std::time::{Duration, Instant};

use quorate_resp::{Framer, split_request};

use crate::load::copy_items;
use crate::progress::Progress;
use crate::quiet::Activity;
use crate::replay::replay;
use crate::replies::{Result, failure};
use crate::scan::CHANGES;
use crate::source::{Link, broken};
use crate::target::Target;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The source's announcement of an RDB snapshot: its length or, with diskless replication, its end marker.
pub(crate) struct Snapshot {
    /// The offset at which the source's commands will begin.
    offset: u64,
    len: u64,
    mark: Option<String>,
}

/// Waits until a snapshot begins. Returns `None` if the source forbids replicas.
pub(crate) fn request_snapshot(link: &mut Link) -> Result<Option<Snapshot>> {
    // Claim a recent version. If Valkey has data of newer kinds, it drops an older replica, and our error
    // could then not name the unsupported keys.
    link.attempt(&["REPLCONF", "version", "9.0.0"])?;
    link.send(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    let mut line = link.line()?;
    if line.starts_with('+') {
        link.send(&["PSYNC", "?", "-1"])?;
        line = link.line()?;
    }
    match Vec::from_iter(line.split(' '))[..] {
        ["+FULLRESYNC", _, offset] => {
            let header = link.line()?;
            let mark = header.strip_prefix("$EOF:");
            let len = header.strip_prefix('$').and_then(|len| len.parse().ok()).or(mark.map(|_| u64::MAX));
            let len = len.ok_or_else(|| failure(format!("the source sends no snapshot: {header}")))?;
            Ok(Some(Snapshot { offset: offset.parse().map_err(broken)?, len, mark: mark.map(String::from) }))
        }
        ["-ERR" | "-NOPERM", ..] => {
            eprintln!(
                "The source forbids replicas ({line}). Copying with SCAN and DUMP: its writers must stop first"
            );
            Ok(None)
        }
        _ => Err(failure(format!("the source refuses PSYNC: {line}"))),
    }
}

/// Tells the source that its replica is alive while a snapshot is read.
struct Loading<'a> {
    link: &'a mut Link,
    told_at: Instant,
}

impl Read for Loading<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.link.stream.buffer().is_empty() && self.told_at.elapsed() > POLL_INTERVAL {
            self.told_at = Instant::now();
            self.link.write(b"\n")?;
        }
        self.link.stream.read(buffer)
    }
}

async fn copy_snapshot(link: &mut Link, target: &mut Target, Snapshot { len, mark, .. }: Snapshot) -> Result {
    let mut rdb = Loading { link, told_at: Instant::now() }.take(len);
    copy_items(target, &mut rdb).await?;
    let mut end = vec![0; mark.as_ref().map_or(0, String::len)];
    rdb.read_exact(&mut end).map_err(broken)?;
    match mark.map_or(rdb.limit() == 0, |mark| mark.as_bytes() == end) {
        true => Ok(()),
        false => Err(failure("the source's snapshot does not end as announced")),
    }
}

pub(crate) struct Replica {
    link: Link,
    framer: Framer,
    /// The offsets up to which the source's replication stream has been received, and applied.
    received: u64,
    applied: u64,
    written_at: Instant,
    /// The source's counter of writes, if it shows one.
    changes: Option<u64>,
    progress: Progress,
}

impl Replica {
    /// Copies the snapshot.
    pub async fn load(mut link: Link, target: &mut Target, snapshot: Snapshot) -> Result<Replica> {
        let offset = snapshot.offset;
        copy_snapshot(&mut link, target, snapshot).await?;
        link.socket.set_read_timeout(Some(POLL_INTERVAL)).map_err(broken)?;
        target.db = 0;
        Ok(Replica {
            link,
            framer: Framer::default(),
            received: offset,
            applied: offset,
            written_at: Instant::now(),
            changes: None,
            progress: Progress::start(),
        })
    }

    /// Applies the source's writes for a moment. `observer` is another connection to the source.
    pub async fn poll(&mut self, observer: &mut Link, target: &mut Target) -> Result<Activity> {
        let info = observer.info()?;
        let offset =
            info.number("master_repl_offset").ok_or_else(|| failure("the source's INFO has no offset"))?;
        if std::mem::replace(&mut self.changes, info.number(CHANGES)) != self.changes {
            self.written_at = Instant::now();
        }
        let lag = offset.saturating_sub(self.applied);
        let idle = self.written_at.elapsed().as_secs();
        self.progress.show(format_args!("{}Lag: {lag} bytes; last write: {idle}s ago", target.label));
        let polled_at = Instant::now();
        while polled_at.elapsed() < POLL_INTERVAL {
            self.receive()?;
            self.apply(target).await?;
        }
        Ok(Activity {
            written_at: self.written_at,
            current_at: (self.applied >= offset).then_some(polled_at),
        })
    }

    /// Acknowledges what has been applied, and waits a moment for more.
    fn receive(&mut self) -> Result {
        let dropped = |error| {
            failure(format!(
                "{error}; if the lag was large, raise the source's client-output-buffer-limit for replicas"
            ))
        };
        self.link.send(&["REPLCONF", "ACK", &self.applied.to_string()]).map_err(dropped)?;
        // TLS yields one small record at a time, and a batch for each would be slow.
        let before = self.received;
        while self.received - before < self.link.stream.capacity() as u64 {
            let bytes = match self.link.stream.fill_buf() {
                Ok([]) => return Err(dropped(broken("it was closed"))),
                Ok(bytes) => bytes,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => break,
                Err(error) => return Err(dropped(broken(error))),
            };
            let len = bytes.len();
            self.framer.input().extend_from_slice(bytes);
            self.link.stream.consume(len);
            self.received =
                self.received.checked_add(len as u64).ok_or_else(|| broken("its offset overflows"))?;
            self.link.socket.set_nonblocking(true).map_err(broken)?;
        }
        self.link.socket.set_nonblocking(false).map_err(broken)
    }

    async fn apply(&mut self, target: &mut Target) -> Result {
        while let batch @ [_, ..] = &self.framer.next_batch().map_err(broken)?[..] {
            let mut requests = batch;
            let mut args = Vec::new();
            while let Some(rest) = split_request(requests, &mut args) {
                requests = rest;
                let name = args[0].to_ascii_uppercase();
                match &name[..] {
                    b"PING" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH" => continue,
                    b"SELECT" | b"MULTI" | b"EXEC" => {}
                    // Keys and fields expire even without writers, so these commands do not count as writes.
                    // A deletion by a client shows in the source's change counter instead.
                    b"DEL" | b"UNLINK" | b"HDEL" if self.changes.is_some() => {}
                    _ => self.written_at = Instant::now(),
                }
                replay(target, &[&[&name[..]], &args[1..]].concat()).await?;
            }
        }
        target.flush().await?;
        self.applied = self.received.saturating_sub(self.framer.buffered() as u64);
        Ok(())
    }
}
