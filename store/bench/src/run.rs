//! The load: each client makes one call at a time on one connection.
//!
//! One thread drives all connections. Each connection has a task. The task waits for its socket, processes
//! all answers that have arrived, and starts the next call of each client that got an answer. It sends these
//! calls in one write. An operation is one call, or several in a row such as the pages of a list. Its latency
//! runs from when it is due (see [`super::schedule`]) to when its last answer is decoded.
//!
//! If a connection breaks, its calls in flight count as errors and are not repeated, and its clients continue
//! at the next endpoint in the list.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use super::http2::{CallResult, Done};
use super::link::Link;
use super::schedule::Schedule;
use super::target::Targets;

const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Builds the clients' requests, and interprets the answers.
pub(crate) trait Workload {
    /// Returns the gRPC path of most calls.
    fn path(&self) -> &'static str;

    /// Chooses a client's next operation.
    fn begin(&mut self, _client: u32) {}

    /// Returns the gRPC path and the framed request for the next call of `client`. One operation may need
    /// several calls.
    fn request(&mut self, client: u32, due: Instant) -> (&'static str, &[u8]);

    /// Receives the next chunk of the response body for a client's current call.
    fn receive(&mut self, _client: u32, _bytes: &[u8]) {}

    /// Judges the answer of a call that has ended with gRPC's status OK.
    fn answered(&mut self, _client: u32) -> Step {
        Step::Done
    }
}

pub(crate) type SharedLoad = Rc<RefCell<dyn Workload>>;

/// The state of a benchmark operation after one of its calls was answered.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Done,
    /// The operation needs another call.
    Continue,
    /// A comparison failed, and nothing was written.
    Conflict,
    Failed(String),
    /// The answer contradicts what the store is known to contain. This ends the benchmark.
    Wrong(String),
}

/// Returns an empty histogram of microseconds.
pub(crate) fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 600_000_000, 3).expect("constant bounds are valid")
}

/// The results of one phase of a benchmark, such as the warm-up.
#[derive(Clone)]
pub(crate) struct Tally {
    /// Latencies of successful operations, in microseconds.
    pub(crate) latency: Histogram<u64>,
    /// The number of reads that found their key.
    pub(crate) found: u64,
    pub(crate) conflicts: u64,
    /// The number of failed calls for each error message.
    pub(crate) errors: BTreeMap<String, u64>,
}

/// One phase of a benchmark: the initial put of all keys, the warm-up, or the counted calls. All connections
/// share this state.
pub(crate) struct Phase {
    load: SharedLoad,
    /// The pause between an answer and the next calls on its connection.
    pause: Duration,
    schedule: Schedule,
    /// A description of the first incorrect answer. Once it is set, no further operations begin.
    wrong: OnceCell<String>,
    ended: Cell<u64>,
    tally: RefCell<Tally>,
}

impl Phase {
    pub(crate) fn new(load: SharedLoad, schedule: Schedule, pause: Duration) -> Rc<Phase> {
        let tally =
            RefCell::new(Tally { latency: histogram(), found: 0, conflicts: 0, errors: BTreeMap::new() });
        Rc::new(Phase { load, pause, schedule, wrong: OnceCell::new(), ended: Cell::new(0), tally })
    }

    fn is_over(&self) -> bool {
        self.wrong.get().is_some() || self.schedule.is_over(Instant::now())
    }

    /// Runs these clients on one link until the phase is over and their operations have ended.
    async fn exchange(&self, link: &mut Link, clients: Range<u32>) -> io::Result<()> {
        let mut free: Vec<u32> = clients.collect();
        let mut sink = |client, bytes: &[u8]| self.load.borrow_mut().receive(client, bytes);
        loop {
            self.begin(link, &mut free);
            let is_over = self.is_over();
            if link.http2.in_flight() == 0 && is_over {
                return link.send().await;
            }
            if link.http2.in_flight() == 0 && link.http2.exhausted() {
                return Err(io::Error::other("all stream numbers are used up"));
            }
            let can_begin = !is_over && !free.is_empty() && !link.http2.exhausted();
            tokio::select! {
                biased;
                read = link.turn(&mut sink) => read?,
                () = self.schedule.wait(), if can_begin => continue,
            };
            let now = Instant::now();
            if !self.pause.is_zero() && !link.http2.done.is_empty() {
                tokio::time::sleep(self.pause).await;
            }
            while let Some(done) = link.http2.done.pop() {
                if self.record(&done, now) {
                    free.push(done.slot);
                } else {
                    self.call(link, done.slot, done.started);
                }
            }
        }
    }

    /// Starts the operations whose scheduled time has come, each on one of the idle clients in `free`.
    fn begin(&self, link: &mut Link, free: &mut Vec<u32>) {
        let now = Instant::now();
        while let Some(&client) = free.last()
            && !link.http2.exhausted()
            && self.wrong.get().is_none()
            && let Some(due) = self.schedule.take(now)
        {
            free.pop();
            self.load.borrow_mut().begin(client);
            self.call(link, client, due);
        }
        self.schedule.pass_on(now);
    }

    fn call(&self, link: &mut Link, client: u32, due: Instant) {
        let mut load = self.load.borrow_mut();
        let usual = load.path();
        match load.request(client, due) {
            (path, request) if path == usual => link.http2.start(client, due, request),
            (path, request) => link.http2.start_elsewhere(path, client, due, request),
        }
    }

    /// Records the end of a call. Returns true if that ends its operation.
    fn record(&self, done: &Done, now: Instant) -> bool {
        self.ended.set(self.ended.get() + 1);
        let mut tally = self.tally.borrow_mut();
        let step = match &done.outcome {
            CallResult::Ok { found } => {
                tally.found += u64::from(*found);
                self.load.borrow_mut().answered(done.slot)
            }
            CallResult::Failed { code, message } => {
                let name = tonic::Code::from(*code as i32).description();
                Step::Failed(format!("{name} ({code}): {message}"))
            }
        };
        match step {
            Step::Continue => return false,
            Step::Done => {
                let micros = now.duration_since(done.started).as_micros() as u64;
                tally.latency.saturating_record(micros.max(1));
            }
            Step::Conflict => tally.conflicts += 1,
            Step::Failed(text) => *tally.errors.entry(text).or_default() += 1,
            Step::Wrong(text) => {
                *tally.errors.entry("wrong answer".into()).or_default() += 1;
                self.wrong.get_or_init(|| text);
            }
        }
        true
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
    clients: Range<u32>,
    path: &'static str,
    link: Option<Link>,
    timeout: Duration,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    #[error("no endpoint accepts connections any more; the last refusal was: {0}")]
    Unreachable(String),
    #[error(
        "{endpoint} allows {allowed} calls at a time on a connection and {clients} clients share one: \
         raise {flag}"
    )]
    TooManyClients { endpoint: String, allowed: u32, clients: u32, flag: &'static str },
    #[error("no call has ended for {0} s: the servers do not answer (see --timeout)")]
    Stalled(u64),
    /// A check of the responses or the watch events found an incorrect result.
    #[error("{0}")]
    Check(String),
}

impl Connection {
    pub(crate) fn new(
        targets: Targets,
        at: usize,
        clients: Range<u32>,
        path: &'static str,
        timeout: Duration,
    ) -> Self {
        Connection { at: at % targets.len(), targets, clients, path, link: None, timeout }
    }

    pub(crate) async fn open(&mut self) -> Result<(), RunError> {
        self.link = Some(self.connect("--connections").await?);
        Ok(())
    }

    /// Tries the endpoints in turn until `timeout` has passed. `flag` is for the error message: it names the
    /// command-line flag that sets the number of connections of this kind.
    pub(crate) async fn connect(&mut self, flag: &'static str) -> Result<Link, RunError> {
        let clients = self.clients.len() as u32;
        let begun = Instant::now();
        loop {
            let target = &self.targets[self.at];
            let endpoint = &target.authority;
            let refusal = match tokio::time::timeout(CONNECT_TIMEOUT, Link::open(target, self.path)).await {
                Ok(Ok(link)) if link.http2.peer_streams() < clients => {
                    let allowed = link.http2.peer_streams();
                    return Err(RunError::TooManyClients {
                        endpoint: endpoint.clone(),
                        allowed,
                        clients,
                        flag,
                    });
                }
                Ok(Ok(link)) => return Ok(link),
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
            let Err(error) = phase.exchange(link, self.clients.clone()).await else { return Ok(()) };
            let lost = link.http2.abandon().len() + link.http2.done.len();
            phase.fail(lost as u64, &format!("connection lost: {error}"));
            self.link = None;
            if phase.is_over() {
                return Ok(());
            }
            self.at = (self.at + 1) % self.targets.len();
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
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
    if let Some(wrong) = phase.wrong.get() {
        result = Err(RunError::Check(wrong.clone()));
    }
    let tally = phase.tally.borrow().clone();
    (kept, tally, result)
}

#[cfg(test)]
mod tests;
