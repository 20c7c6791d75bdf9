//! Counters for each RPC. They count calls in the same way as etcd's gRPC middleware, because etcd's alerting
//! rules depend on these numbers.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::histogram::Histogram;
use quorate_api::schema::{Method, Schema};
use tonic::Code;

/// One more than the highest gRPC status code.
const CODES: usize = 17;

/// The upper bounds, in seconds, of the histogram buckets for call durations. They match those of the Go gRPC
/// middleware that etcd uses.
const HANDLING_BUCKETS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// The counters of each RPC, by the path of a request, such as `/etcdserverpb.KV/Range`.
#[derive(Debug)]
pub struct Rpcs(HashMap<String, Arc<Rpc>>);

#[derive(Debug)]
pub struct Rpc {
    pub method: &'static Method,
    pub started: AtomicU64,
    /// Completed calls, by status code.
    handled: [AtomicU64; CODES],
    pub received: Messages,
    pub sent: Messages,
    /// The durations of calls, in seconds. Recorded only with `--metrics=extensive`.
    pub handling: Option<Histogram>,
}

#[derive(Debug, Default)]
pub struct Messages {
    pub count: AtomicU64,
    pub bytes: AtomicU64,
}

impl Messages {
    pub fn add(&self, count: u64, bytes: usize) {
        self.count.fetch_add(count, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Rpcs {
    pub fn new(measures: bool) -> Self {
        let path = |method: &Method| format!("/{}/{}", method.service, method.name);
        let rpc = |method| Rpc {
            method,
            started: 0.into(),
            handled: Default::default(),
            received: Messages::default(),
            sent: Messages::default(),
            handling: measures.then(|| Histogram::new(HANDLING_BUCKETS)),
        };
        Rpcs(Schema::get().methods().iter().map(|method| (path(method), Arc::new(rpc(method)))).collect())
    }

    pub fn get(&self, path: &str) -> Option<&Arc<Rpc>> {
        self.0.get(path)
    }

    pub fn all(&self) -> impl Iterator<Item = &Rpc> {
        self.0.values().map(|rpc| &**rpc)
    }
}

impl Rpc {
    /// Counts a call that has ended with `code`.
    pub fn count_handled(&self, code: Code) {
        self.handled[code as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the status codes that calls have ended with, and the count of each.
    pub fn handled(&self) -> impl Iterator<Item = (Code, u64)> {
        let read =
            |(code, count): (usize, &AtomicU64)| (Code::from(code as i32), count.load(Ordering::Relaxed));
        self.handled.iter().enumerate().map(read).filter(|(_, count)| *count > 0)
    }
}
