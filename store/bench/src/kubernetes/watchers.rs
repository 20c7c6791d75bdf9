//! Watchers on connections of their own, which count events and measure their delay.
//!
//! A watch that ends is not resumed: the run fails.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use quorate_api::proto::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion};
use quorate_api::rpc::{Bidirectional, Rpc};
use tokio::task::JoinSet;

use super::args::Watched;
use super::audit::Audit;
use super::scan::{Scanner, Shape};
use crate::http2::CallResult;
use crate::link::{Link, READ_BUFFER_BYTES};
use crate::run::{Connection, RunError, histogram};
use crate::target::Targets;
use crate::{load, share};

/// How often to check whether the watchers have caught up. The interval affects no result.
const POLL: Duration = Duration::from_millis(5);

pub(crate) struct Delivered {
    pub(crate) watchers: usize,
    /// The delay of each event at each watcher: microseconds from the put's scheduled time to the event's
    /// arrival.
    pub(crate) delay: Histogram<u64>,
    /// The time from the start of the load to the last event.
    pub(crate) elapsed: Duration,
}

struct Received {
    audit: Audit,
    delay: Histogram<u64>,
    /// The zero point of the time stamps that the benchmark writes at the start of each value.
    epoch: Instant,
    /// When a watcher was last created, or last got an event.
    latest: Instant,
    failure: Option<String>,
}

#[derive(Default)]
struct Stream {
    scanner: Scanner,
    /// Maps each watch ID on this stream to the number that `Audit` uses for that watcher.
    watchers: BTreeMap<i64, usize>,
}

pub(super) struct Watchers {
    received: Rc<RefCell<Received>>,
    stall: Duration,
    tasks: JoinSet<()>,
}

impl Watchers {
    /// Creates the watchers, and waits until the servers have confirmed them all.
    pub(super) async fn start(
        args: &Watched,
        targets: &Targets,
        create: WatchCreateRequest,
        epoch: Instant,
    ) -> Result<Watchers, RunError> {
        let mut request = Vec::new();
        load::frame(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }, &mut request);
        let received =
            Received { audit: Audit::default(), delay: histogram(), epoch, latest: epoch, failure: None };
        let stall = Duration::from_secs(args.shared.common.timeout);
        let mut watchers =
            Watchers { received: Rc::new(RefCell::new(received)), stall, tasks: JoinSet::new() };
        let streams = args.watch_streams.unwrap_or(args.watchers).min(args.watchers);
        let connections = args.watch_connections.min(streams);
        for at in 0..connections {
            let own = share(streams, connections, at);
            let path = <WatchRequest as Rpc<Bidirectional>>::PATH;
            let mut connection = Connection::new(targets.clone(), at as usize, own.clone(), path, stall);
            let mut link = connection.connect("--watch-connections").await?;
            for (slot, stream) in (0..).zip(own) {
                link.http2.start_endless(
                    slot,
                    epoch,
                    &request.repeat(share(args.watchers, streams, stream).len()),
                );
            }
            let received = watchers.received.clone();
            watchers.tasks.spawn_local(async move {
                let failure = listen(link, &received).await;
                received.borrow_mut().failure.get_or_insert(failure);
            });
        }
        let unconfirmed = |audit: &Audit| (args.watchers as usize).saturating_sub(audit.watchers());
        watchers.wait("their confirmation", &unconfirmed).await?;
        Ok(watchers)
    }

    /// Waits until every watcher has the events of all these revisions.
    pub(super) async fn finish(&self, written: &[i64]) -> Result<(), RunError> {
        let Some(&last) = written.iter().max() else { return Ok(()) };
        self.wait("events", &|audit| audit.behind(last)).await?;
        self.received.borrow().audit.covers(written).map_err(RunError::Check)
    }

    pub(super) fn delivered(&self, begun: Instant) -> Delivered {
        let Received { audit, delay, latest, .. } = &*self.received.borrow();
        Delivered { watchers: audit.watchers(), delay: delay.clone(), elapsed: latest.duration_since(begun) }
    }

    /// Waits until `lacking`, which counts the watchers that still wait, returns 0. Fails if they receive
    /// nothing for longer than `stall`; `what` names the awaited thing in that error.
    async fn wait(&self, what: &str, lacking: &dyn Fn(&Audit) -> usize) -> Result<(), RunError> {
        let begun = Instant::now();
        loop {
            tokio::time::sleep(POLL).await;
            let received = self.received.borrow();
            if let Some(failure) = &received.failure {
                return Err(RunError::Check(failure.clone()));
            }
            match lacking(&received.audit) {
                0 => return Ok(()),
                count if received.latest.max(begun).elapsed() > self.stall => {
                    return Err(RunError::Check(format!(
                        "{count} watchers still lack {what} (see --timeout)"
                    )));
                }
                _ => {}
            }
        }
    }
}

/// Receives on one connection until something fails, and returns a description of the failure.
async fn listen(mut link: Link, received: &RefCell<Received>) -> String {
    let mut streams: Vec<Stream> = (0..link.http2.in_flight()).map(|_| Stream::default()).collect();
    streams.iter_mut().for_each(|stream| stream.scanner.expect(Shape::Watch));
    loop {
        let mut arrived = None;
        let mut sink = |slot: u32, bytes: &[u8]| {
            let now = *arrived.get_or_insert_with(Instant::now);
            let mut received = received.borrow_mut();
            if received.failure.is_none() {
                received.failure = received.take(&mut streams[slot as usize], bytes, now).err();
            }
        };
        match link.turn(&mut sink).await {
            // A socket that is never empty must not hold up the other connections.
            Ok(READ_BUFFER_BYTES..) => tokio::task::yield_now().await,
            Ok(_) => {}
            Err(error) => return format!("watchers lost their connection: {error}"),
        }
        match link.http2.done.pop().map(|done| done.outcome) {
            Some(CallResult::Failed { message, .. }) => return format!("a watch stream failed: {message}"),
            Some(CallResult::Ok { .. }) => return "the server ended a watch stream".into(),
            None => {}
        }
    }
}

impl Received {
    fn take(&mut self, stream: &mut Stream, mut bytes: &[u8], now: Instant) -> Result<(), String> {
        let micros = now.duration_since(self.epoch).as_micros() as u64;
        while let Some(answer) = stream.scanner.next(&mut bytes) {
            if answer.canceled {
                let reason = if answer.text.is_empty() { &b"compacted"[..] } else { &answer.text };
                return Err(format!("the server canceled a watch: {}", reason.escape_ascii()));
            } else if answer.succeeded {
                stream.watchers.insert(answer.id, self.audit.add());
            } else if answer.records.is_empty() {
                continue;
            }
            self.latest = now;
            let &watcher = stream.watchers.get(&answer.id).ok_or("an event came for an unknown watch")?;
            for record in &answer.records {
                self.audit.event(watcher, record.mod_revision)?;
                self.delay.saturating_record(micros.saturating_sub(record.stamp).max(1));
            }
        }
        if stream.scanner.is_malformed() { Err("an event cannot be decoded".into()) } else { Ok(()) }
    }
}
