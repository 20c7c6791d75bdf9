//! A watch of all keys through the `etcd-client` crate. If it is cut off, it continues at another member from
//! the revision after the last event. It records its events for the checkers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_client::{Client, Error, EventType, WatchOptions, WatchResponse};
use quorate_checker::Violation;
use quorate_checker::events::{Change, Event};
use quorate_checker::watch::{Received, Stream};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::TIMEOUT;

/// How long a member may be silent at the start of a stream before the next member is tried.
const BEGINNING: Duration = Duration::from_secs(3);

/// The state that a [`Watcher`] shares with its task.
#[derive(Debug, Default)]
struct Seen {
    revision: AtomicU64,
    resumed: AtomicU64,
    /// When set, the task switches to the next member.
    cut: AtomicBool,
    /// When set, the task stops.
    over: AtomicBool,
}

pub struct Watcher {
    seen: Arc<Seen>,
    task: JoinHandle<Stream>,
}

impl Watcher {
    /// Starts watching all keys for changes after revision `after` (1 for the whole history). The watcher
    /// connects to `endpoints[first]` first.
    pub fn start(runtime: &Handle, endpoints: Vec<String>, first: usize, after: u64) -> Watcher {
        let seen = Arc::new(Seen { revision: after.into(), ..Seen::default() });
        Watcher { task: runtime.spawn(everything(endpoints, first, Arc::clone(&seen))), seen }
    }

    /// Makes the watcher continue at the next endpoint.
    pub fn cut(&self) {
        self.seen.cut.store(true, Ordering::SeqCst);
    }

    /// Returns the number of times the watch was opened again.
    pub fn resumed(&self) -> u64 {
        self.seen.resumed.load(Ordering::SeqCst)
    }

    /// Waits until the watcher has seen a revision.
    pub async fn reaches(&self, revision: u64) -> Result<(), Violation> {
        let (begun, at) = (Instant::now(), || self.seen.revision.load(Ordering::SeqCst));
        while at() < revision {
            if begun.elapsed() > TIMEOUT {
                let detail = format!("a watch stands at revision {}, the store at {revision}", at());
                return Err(Violation::new("Convergence", detail));
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Stops the watcher once it has seen a revision. Returns all that it has received.
    pub async fn finish(&mut self, revision: u64) -> Result<Stream, Violation> {
        self.reaches(revision).await?;
        self.seen.over.store(true, Ordering::SeqCst);
        Ok(Stream { complete_through: revision, ..(&mut self.task).await.expect("it does not panic") })
    }
}

/// Reads the whole history up to `revision` with a new watch, which connects to `endpoints[first]` first.
pub async fn history(endpoints: Vec<String>, first: usize, revision: u64) -> Result<Vec<Event>, Violation> {
    Ok(events(&Watcher::start(&Handle::current(), endpoints, first, 1).finish(revision).await?))
}

async fn everything(endpoints: Vec<String>, first: usize, seen: Arc<Seen>) -> Stream {
    let mut stream = Stream {
        key: Bytes::from_static(&[0]),
        range_end: Bytes::from_static(&[0]),
        start_revision: seen.revision.load(Ordering::SeqCst) + 1,
        ..Stream::default()
    };
    let mut at = first;
    while !seen.over.load(Ordering::SeqCst) {
        // Ignore why the stream has ended. The watch resumes at the next member,
        // after the last revision seen.
        let _ = listen(&endpoints[at % endpoints.len()], &seen, &mut stream).await;
        if seen.over.load(Ordering::SeqCst) {
            break;
        }
        at += 1;
        seen.resumed.fetch_add(1, Ordering::SeqCst);
        let start_revision = seen.revision.load(Ordering::SeqCst) + 1;
        stream.received.push(Received::Reconnected { start_revision });
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    stream
}

async fn listen(endpoint: &str, seen: &Seen, stream: &mut Stream) -> Result<(), Error> {
    let start = seen.revision.load(Ordering::SeqCst) + 1;
    let mut client = Client::connect([endpoint], None).await?;
    let options = WatchOptions::new().with_all_keys().with_start_revision(start as i64);
    let watch = tokio::time::timeout(BEGINNING, client.watch("", Some(options))).await;
    let Ok(watch) = watch else { return Ok(()) };
    let mut watch = watch?;
    loop {
        // Wait with a timeout, so that `over` and `cut` are checked while no message arrives.
        let Ok(message) = tokio::time::timeout(Duration::from_millis(200), watch.message()).await else {
            if seen.over.load(Ordering::SeqCst) || seen.cut.swap(false, Ordering::SeqCst) {
                return Ok(());
            }
            continue;
        };
        if seen.cut.swap(false, Ordering::SeqCst) {
            return Ok(());
        }
        let Some(response) = message? else { return Ok(()) };
        let received = received(&response);
        if let Received::Events { events, .. } = &received
            && let Some(last) = events.last()
        {
            seen.revision.store(last.revision, Ordering::SeqCst);
        }
        stream.received.push(received);
        if response.canceled() {
            return Ok(());
        }
    }
}

fn received(response: &WatchResponse) -> Received {
    let revision = response.header().map_or(0, |header| header.revision() as u64);
    if response.created() {
        Received::Created { revision }
    } else if response.compact_revision() > 0 {
        Received::Compacted { compact_revision: response.compact_revision() as u64 }
    } else if response.events().is_empty() {
        Received::Progress { revision }
    } else {
        let events = response.events().iter().filter_map(event).collect();
        Received::Events { revision, events, fragment: false }
    }
}

fn event(event: &etcd_client::Event) -> Option<Event> {
    let kv = event.kv()?;
    let change = match event.event_type() {
        EventType::Put => Change::Put {
            value: Bytes::copy_from_slice(kv.value()),
            create_revision: kv.create_revision() as u64,
            version: kv.version() as u64,
        },
        EventType::Delete => Change::Delete,
    };
    Some(Event { revision: kv.mod_revision() as u64, key: Bytes::copy_from_slice(kv.key()), change })
}

/// Returns the events of a finished stream, in order.
pub fn events(stream: &Stream) -> Vec<Event> {
    let of = |received: &Received| match received {
        Received::Events { events, .. } => events.clone(),
        _ => Vec::new(),
    };
    stream.received.iter().flat_map(of).collect()
}
