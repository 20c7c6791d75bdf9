//! Runs the clients, and records what they observe.
//!
//! For each member, one thread asks for `/readyz`. For each member and service, one writes and reads, and
//! one follows the stream. A client never turns to another member, and reconnects only after an error.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use quorate_harness::Cluster;
use quorate_harness::dial::Dialer;

use crate::history::{
    History, Operation, PROBE_PERIOD, ServiceHistory, Span, StreamEvent, Streaming, WriteId,
};
use crate::services::{Client, Position, Service};
use crate::testbed::Testbed;
use crate::{MEMBERS, Result};

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

pub struct Load {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    begun: Instant,
    interval: Duration,
    history: Mutex<History>,
    last_id: Mutex<WriteId>,
    starts: Arc<[AtomicU64; MEMBERS]>,
    is_over: AtomicBool,
}

impl Load {
    pub fn start(testbed: &Testbed, services: &[Arc<dyn Service>]) -> Load {
        let mut history = History { epoch: UNIX_EPOCH.elapsed().unwrap_or_default(), ..History::default() };
        for service in services {
            history
                .services
                .push(ServiceHistory { description: service.describe(), clients: Default::default() });
        }
        let shared = Arc::new(Shared {
            begun: Instant::now(),
            interval: testbed.interval,
            history: Mutex::new(history),
            last_id: Mutex::new(0),
            starts: testbed.starts.clone(),
            is_over: AtomicBool::new(false),
        });
        let mut threads = Vec::new();
        for (member, dialer) in testbed.dialers(Cluster::proxy_port).into_iter().enumerate() {
            let shared = shared.clone();
            let dialer = Dialer { tls: None, timeout: PROBE_PERIOD - PROBE_INTERVAL, ..dialer };
            threads.push(thread::spawn(move || shared.probe(member, &dialer)));
        }
        for (number, service) in services.iter().enumerate() {
            let latest = Arc::new(Mutex::new(None));
            for member in 0..testbed.cluster.len() {
                let worker = Worker {
                    shared: shared.clone(),
                    service: service.clone(),
                    number,
                    member,
                    latest: latest.clone(),
                };
                if service.describe().streaming != Streaming::None {
                    let worker = worker.clone();
                    threads.push(thread::spawn(move || worker.follow()));
                }
                threads.push(thread::spawn(move || worker.operate()));
            }
        }
        Load { shared, threads }
    }

    pub fn now(&self) -> Duration {
        self.shared.begun.elapsed()
    }

    pub fn since(&self, from: Duration) -> Span {
        Span { from, to: self.now() }
    }

    /// Returns the history so far. Clients wait while it is held.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.shared.history.lock()
    }

    pub fn finish(mut self) -> History {
        self.shared.is_over.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("no client panics"));
        std::mem::take(&mut self.history())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn probe(&self, member: usize, dialer: &Dialer) {
        while !self.is_over() {
            let from = self.begun.elapsed();
            thread::sleep(PROBE_INTERVAL);
            if !dialer.get("/readyz").is_ok_and(|response| response.starts_with("HTTP/1.1 200")) {
                self.history.lock().unready[member].push(Span { from, to: self.begun.elapsed() });
            }
        }
    }

    fn begin_operation(&self) -> Operation {
        let mut id = self.last_id.lock();
        *id += 1;
        let now = self.begun.elapsed();
        Operation {
            span: Span { from: now, to: now },
            id: *id,
            is_acknowledged: false,
            missed: None,
            error: None,
        }
    }
}

#[derive(Clone)]
struct Worker {
    shared: Arc<Shared>,
    service: Arc<dyn Service>,
    /// The service's index in the history.
    number: usize,
    member: usize,
    /// The service's last acknowledged write.
    latest: Arc<Mutex<Option<(WriteId, Position)>>>,
}

impl Worker {
    fn operate(&self) {
        // The clients of a service take turns, so that together they notice a pause below the interval.
        thread::sleep(self.shared.interval * self.member as u32 / MEMBERS as u32);
        let mut client = None;
        while !self.shared.is_over() {
            let mut operation = self.shared.begin_operation();
            let result = self.write_and_read(client.take(), &mut operation);
            operation.span.to = self.shared.begun.elapsed();
            match result {
                Ok(connected) => client = Some(connected),
                Err(error) => operation.error = Some(explain(&*error)),
            }
            let rest = self.shared.interval.saturating_sub(operation.span.to - operation.span.from);
            self.shared.history.lock().services[self.number].clients[self.member].operations.push(operation);
            thread::sleep(rest);
        }
    }

    fn write_and_read(
        &self,
        client: Option<Box<dyn Client>>,
        operation: &mut Operation,
    ) -> Result<Box<dyn Client>> {
        let mut client = client.map_or_else(|| self.service.connect(self.member), Ok)?;
        let written = (operation.id, client.write(operation.id)?);
        operation.is_acknowledged = true;
        let (id, position) = self.latest.lock().replace(written.clone()).unwrap_or(written);
        if !client.read(id, &position)? {
            operation.missed = Some(id);
        }
        Ok(client)
    }

    fn follow(&self) {
        let mut position = vec![0; self.service.describe().partitions];
        let starts = || self.shared.starts[self.member].load(Ordering::Relaxed);
        while !self.shared.is_over() {
            thread::sleep(self.shared.interval);
            let begun = self.shared.begun.elapsed();
            let start = starts();
            let mut stream = match self.service.connect(self.member).and_then(|it| it.follow(&position)) {
                Ok(stream) => stream,
                Err(error) => {
                    self.record(StreamEvent::Refused(begun, explain(&*error)));
                    continue;
                }
            };
            self.record(StreamEvent::Opened);
            // After a power loss of its own member, a real client would reconnect because of its keep-alive.
            while !self.shared.is_over() && starts() == start {
                match stream(&mut position) {
                    Ok(entries) => entries.into_iter().for_each(|it| self.record(StreamEvent::Received(it))),
                    Err(error) => {
                        self.record(StreamEvent::Ended(explain(&*error)));
                        break;
                    }
                }
            }
        }
    }

    fn record(&self, event: StreamEvent) {
        let mut history = self.shared.history.lock();
        history.services[self.number].clients[self.member].stream.push((self.shared.begun.elapsed(), event));
    }
}

/// Returns the text of an error. That of a socket's timeout would be "Resource temporarily unavailable".
fn explain(error: &dyn std::error::Error) -> String {
    error.to_string().replace(&std::io::Error::from(rustix::io::Errno::AGAIN).to_string(), "timed out")
}
