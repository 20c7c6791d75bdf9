//! The load: each client makes one call at a time on one connection.
//!
//! One thread drives all connections. Each connection has a task. The task waits for its socket, processes
//! all answers that have arrived, and starts the next call of each client that got an answer. It sends these
//! calls in one write. The tasks do not communicate with each other. The latency of a call runs from when its
//! request enters the send buffer to when its answer is decoded.
//!
//! If a connection breaks, its calls in flight count as errors and are not repeated, and its clients continue
//! at the next endpoint in the list.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::http2::{CallResult, Done, Http2};
use super::load::Load;
use super::target::{Stream, Target, Targets};

const READ_BUFFER_BYTES: usize = 64 << 10;
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The results of one phase of a benchmark, such as the warm-up.
pub(crate) struct Tally {
    /// Latencies of successful calls, in microseconds.
    pub(crate) latency: Histogram<u64>,
    /// The number of reads that found their key.
    pub(crate) found: u64,
    /// The number of failed calls for each error message.
    pub(crate) errors: BTreeMap<String, u64>,
}

/// One phase of a benchmark: the initial put of all keys, the warm-up, or the counted calls. All connections
/// share this state.
pub(crate) struct Phase {
    load: RefCell<Load>,
    /// The pause between an answer and the next calls on its connection.
    pause: Duration,
    remaining: Cell<u64>,
    ended: Cell<u64>,
    tally: RefCell<Tally>,
}

impl Phase {
    pub(crate) fn new(load: Load, total: u64, pause: Duration) -> Rc<Phase> {
        let latency = Histogram::new_with_bounds(1, 600_000_000, 3).expect("constant bounds are valid");
        let tally = Tally { latency, found: 0, errors: BTreeMap::new() };
        Rc::new(Phase {
            load: RefCell::new(load),
            pause,
            remaining: Cell::new(total),
            ended: Cell::new(0),
            tally: RefCell::new(tally),
        })
    }

    /// Reserves one more call. Returns false if this phase of the benchmark has none left.
    fn take(&self) -> bool {
        let left = self.remaining.get();
        self.remaining.set(left.saturating_sub(1));
        left > 0
    }

    fn record(&self, done: Done, now: Instant) {
        self.ended.set(self.ended.get() + 1);
        let mut tally = self.tally.borrow_mut();
        match done.outcome {
            CallResult::Ok { found } => {
                tally.found += u64::from(found);
                let micros = now.duration_since(done.started).as_micros() as u64;
                tally.latency.saturating_record(micros.max(1));
            }
            CallResult::Failed { code, message } => {
                let text = format!("{} ({code}): {message}", tonic::Code::from(code as i32).description());
                *tally.errors.entry(text).or_default() += 1;
            }
        }
    }

    fn fail(&self, count: u64, text: &str) {
        self.ended.set(self.ended.get() + count);
        if count > 0 {
            *self.tally.borrow_mut().errors.entry(text.into()).or_default() += count;
        }
    }
}

pub(crate) struct Connection {
    targets: Targets,
    /// The index of the server in `targets` that this connection uses.
    at: usize,
    clients: u32,
    path: &'static str,
    link: Option<Link>,
    timeout: Duration,
}

struct Link {
    socket: Box<dyn Stream>,
    http2: Http2,
    input: Vec<u8>,
    filled: usize,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    #[error("no endpoint accepts connections any more; the last refusal was: {0}")]
    Unreachable(String),
    #[error(
        "{endpoint} allows {allowed} calls at a time on a connection and {clients} clients share one: \
         raise --connections"
    )]
    TooManyClients { endpoint: String, allowed: u32, clients: u32 },
    #[error("no call has ended for {0} s: the servers do not answer (see --timeout)")]
    Stalled(u64),
}

impl Connection {
    pub(crate) fn new(
        targets: Targets,
        at: usize,
        clients: u32,
        path: &'static str,
        timeout: Duration,
    ) -> Self {
        Connection { at: at % targets.len(), targets, clients, path, link: None, timeout }
    }

    /// Connects and waits for the server's settings. Tries the endpoints in turn until `timeout` has passed.
    pub(crate) async fn open(&mut self) -> Result<(), RunError> {
        let begun = Instant::now();
        loop {
            let target = &self.targets[self.at];
            let endpoint = &target.authority;
            let refusal = match tokio::time::timeout(CONNECT_TIMEOUT, Link::open(target, self.path)).await {
                Ok(Ok(link)) if link.http2.peer_streams() < self.clients => {
                    let allowed = link.http2.peer_streams();
                    let clients = self.clients;
                    return Err(RunError::TooManyClients { endpoint: endpoint.clone(), allowed, clients });
                }
                Ok(Ok(link)) => {
                    self.link = Some(link);
                    return Ok(());
                }
                Ok(Err(error)) => format!("{endpoint}: {error}"),
                Err(_) => format!("{endpoint}: no answer within {} s", CONNECT_TIMEOUT.as_secs()),
            };
            if begun.elapsed() > self.timeout {
                return Err(RunError::Unreachable(refusal));
            }
            self.at = (self.at + 1) % self.targets.len();
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Makes calls until the phase has none left and all calls have ended.
    pub(crate) async fn drive(&mut self, phase: &Phase) -> Result<(), RunError> {
        loop {
            if self.link.is_none() {
                self.open().await?;
            }
            let Some(link) = &mut self.link else { return Ok(()) };
            for slot in 0..self.clients {
                if phase.take() {
                    link.start(slot, phase);
                }
            }
            let Err(error) = link.exchange(phase).await else { return Ok(()) };
            let lost = link.http2.abandon();
            phase.fail(lost.len() as u64, &format!("connection lost: {error}"));
            self.link = None;
            if phase.remaining.get() == 0 {
                return Ok(());
            }
            self.at = (self.at + 1) % self.targets.len();
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }
}

impl Link {
    async fn open(target: &Target, path: &'static str) -> io::Result<Link> {
        let socket = target.connect().await?;
        let http2 = Http2::new(target.headers(path));
        let mut link = Link { socket, http2, input: vec![0; READ_BUFFER_BYTES], filled: 0 };
        while !link.http2.settled() {
            link.turn().await?;
        }
        Ok(link)
    }

    fn start(&mut self, slot: u32, phase: &Phase) {
        let mut load = phase.load.borrow_mut();
        match load.next() {
            (request, None) => self.http2.start(slot, Instant::now(), request),
            (request, Some(path)) => self.http2.start_elsewhere(path, slot, Instant::now(), request),
        }
    }

    /// Processes answers and starts calls until none is in flight.
    async fn exchange(&mut self, phase: &Phase) -> io::Result<()> {
        while self.http2.in_flight() > 0 {
            self.turn().await?;
            if self.http2.done.is_empty() {
                continue;
            }
            let now = Instant::now();
            if !phase.pause.is_zero() {
                tokio::time::sleep(phase.pause).await;
            }
            let mut done = std::mem::take(&mut self.http2.done);
            for call in done.drain(..) {
                let slot = call.slot;
                phase.record(call, now);
                if !self.http2.exhausted() && phase.take() {
                    self.start(slot, phase);
                }
            }
            self.http2.done = done;
        }
        if self.http2.exhausted() && phase.remaining.get() > 0 {
            return Err(io::Error::other("all stream numbers are used up"));
        }
        // Bytes that the socket does not accept now are sent in the benchmark's next phase.
        poll_fn(|context| match self.poll_send(context) {
            Poll::Pending => Poll::Ready(Ok(())),
            sent => sent,
        })
        .await
    }

    /// Writes the send buffer to the socket, then waits for one read and processes its bytes.
    async fn turn(&mut self) -> io::Result<()> {
        let count = poll_fn(|context| {
            // The remaining bytes are sent when the socket accepts more, or after the next answers.
            if let Poll::Ready(Err(error)) = self.poll_send(context) {
                return Poll::Ready(Err(error));
            }
            let mut free = ReadBuf::new(&mut self.input[self.filled..]);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut free))?;
            Poll::Ready(Ok(free.filled().len()))
        });
        let count = count.await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.filled += count;
        let used = self.http2.receive(&self.input[..self.filled]).map_err(io::Error::other)?;
        self.input.copy_within(used..self.filled, 0);
        self.filled -= used;
        Ok(())
    }

    /// Writes the send buffer to the socket. Returns `Ready` once everything is sent.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.http2.out.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, &self.http2.out))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => drop(self.http2.out.drain(..count)),
            }
        }
        Pin::new(&mut self.socket).poll_flush(context)
    }
}

/// Runs one phase of the benchmark on all connections. Returns the connections, the results so far, and an
/// error if the run cannot continue.
pub(crate) async fn run_phase(
    connections: Vec<Connection>,
    phase: Rc<Phase>,
    stall: Duration,
) -> (Vec<Connection>, Tally, Result<(), RunError>) {
    let mut tasks = tokio::task::JoinSet::new();
    for mut connection in connections {
        let phase = phase.clone();
        tasks.spawn_local(async move {
            let result = connection.drive(&phase).await;
            (connection, result)
        });
    }
    let mut kept = Vec::new();
    let mut result = Ok(());
    let mut progress = (phase.ended.get(), Instant::now());
    loop {
        match tokio::time::timeout(Duration::from_secs(1), tasks.join_next()).await {
            Ok(Some(Ok((connection, ended)))) => {
                kept.push(connection);
                result = result.and(ended);
            }
            Ok(Some(Err(panic))) => std::panic::resume_unwind(panic.into_panic()),
            Ok(None) => break,
            Err(_) if phase.ended.get() != progress.0 => progress = (phase.ended.get(), Instant::now()),
            Err(_) if progress.1.elapsed() > stall => {
                result = Err(RunError::Stalled(stall.as_secs()));
                tasks.abort_all();
                break;
            }
            Err(_) => {}
        }
    }
    drop(tasks);
    let empty =
        Tally { latency: Histogram::new(3).expect("a valid precision"), found: 0, errors: BTreeMap::new() };
    let tally = phase.tally.replace(empty);
    (kept, tally, result)
}
