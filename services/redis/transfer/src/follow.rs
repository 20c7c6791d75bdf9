//! Copies a running server as its replica: first a snapshot, then its writes until they stop.

use std::io::{self, BufRead, ErrorKind, Read};
use std::time::{Duration, Instant};

use quorate_client::{Client, ClientError};
use quorate_resp::{Framer, split_request};

use crate::load::copy_items;
use crate::progress::Progress;
use crate::replay::replay;
use crate::replies::{Info, Result, failure};
use crate::scan::{CHANGES, copy_keys};
use crate::source::{Link, Source, broken};
use crate::target::{Target, check_database};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Copies a source into a cache until nobody has written to the source for `quiet`, and returns the number
/// of keys. Progress goes to standard error. Reading from the source blocks the thread.
///
/// # Errors
/// Fails if the cache has keys, unless `replaces`, and whenever the copy might differ from the source.
pub async fn follow(
    client: &Client,
    id: u32,
    source: &Source,
    replaces: bool,
    quiet: Duration,
) -> Result<u64> {
    let mut target = Target::new(client, id);
    let cache = target.info().await?;
    if !replaces && cache.keys() > 0 {
        return Err(failure(
            "the cache is not empty; `quorate cache follow --replace` deletes its keys and functions first",
        ));
    }
    let mut link = source.connect()?;
    check_source(&link.info()?, &cache)?;
    let snapshot = request_snapshot(&mut link)?;
    target.begin(if replaces { "any" } else { "empty" }).await?;
    let copied = async {
        match snapshot {
            Some(snapshot @ Snapshot { offset, .. }) => {
                copy_snapshot(&mut link, &mut target, snapshot).await?;
                let replica = Replica {
                    link,
                    framer: Framer::default(),
                    received: offset,
                    applied: offset,
                    written_at: Instant::now(),
                };
                replica.run(source, &mut target, quiet).await?;
            }
            None => copy_keys(&mut source.connect()?, &mut target).await?,
        }
        target.finish().await
    };
    let remedy = "the cache is incomplete, and answers LOADING: begin again with --replace";
    copied.await.map_err(|error| ClientError::Explained(Box::new(error), remedy.into()))
}

/// Refuses a source whose import is bound to fail, before the target cache's keys are deleted.
fn check_source(info: &Info, cache: &Info) -> Result {
    if info.field("cluster_enabled") == Some("1") {
        return Err(failure(
            "the source is in cluster mode, so it has only a part of the keys; that is not supported",
        ));
    }
    if info.field("role") != Some("master") {
        return Err(failure("the source is not a primary: name the server that takes the writes"));
    }
    // A source that is a Quorate cache might be the target itself, which `replaces` would empty.
    if info.0.contains("\nquorate_") {
        return Err(failure("the source is a cache of Quorate: use `quorate cache save` and `create --rdb`"));
    }
    if let (Some(used), Some(limit)) = (info.number("used_memory_dataset"), cache.number("maxmemory"))
        && used > limit
    {
        eprintln!("quorate: the source's {used} bytes of data may not fit into the cache's {limit}");
    }
    info.databases().into_iter().try_for_each(|(db, _)| check_database(db))
}

/// The source's announcement of an RDB snapshot: its length or, with diskless replication, its end marker.
struct Snapshot {
    /// The offset at which the source's commands will begin.
    offset: u64,
    len: u64,
    mark: Option<String>,
}

/// Waits until a snapshot begins. Returns `None` if the source forbids replicas.
fn request_snapshot(link: &mut Link) -> Result<Option<Snapshot>> {
    eprintln!("Waiting for the source's snapshot");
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

struct Replica {
    link: Link,
    framer: Framer,
    /// The offsets up to which the source's replication stream has been received, and applied.
    received: u64,
    applied: u64,
    written_at: Instant,
}

impl Replica {
    async fn run(mut self, source: &Source, target: &mut Target, quiet: Duration) -> Result {
        eprintln!("Following the source. Stop its writers; this ends after {quiet:?} without a write");
        self.link.socket.set_read_timeout(Some(POLL_INTERVAL)).map_err(broken)?;
        let mut observer = source.connect()?;
        let mut progress = Progress::start();
        let mut changes = None;
        target.db = 0;
        loop {
            let info = observer.info()?;
            let offset = info
                .number("master_repl_offset")
                .ok_or_else(|| failure("the source's INFO has no offset"))?;
            if std::mem::replace(&mut changes, info.number(CHANGES)) != changes {
                self.written_at = Instant::now();
            }
            let lag = offset.saturating_sub(self.applied);
            progress.show(format_args!(
                "Lag: {lag} bytes; last write: {}s ago",
                self.written_at.elapsed().as_secs()
            ));
            let polled_at = Instant::now();
            while polled_at.elapsed() < POLL_INTERVAL {
                self.receive()?;
                self.apply(target, changes.is_some()).await?;
            }
            if self.applied >= offset && polled_at.duration_since(self.written_at) >= quiet {
                return Ok(());
            }
        }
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

    async fn apply(&mut self, target: &mut Target, counts_changes: bool) -> Result {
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
                    b"DEL" | b"UNLINK" | b"HDEL" if counts_changes => {}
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
