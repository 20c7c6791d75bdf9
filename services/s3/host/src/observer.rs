//! Records each request to the S3 port: in the metrics, in the access log, and in the member's log if the
//! fault is the member's.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::metrics::MetricType::{self, Counter};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use quorate_node::metrics::family::{Family, Value, one};
use quorate_s3::Served;

use crate::access_log::{AccessLog, shortened};

/// During an outage all requests fail, so at most this many failures are logged in each `WINDOW`.
const MAX_LOGGED: u32 = 100;
const WINDOW: Duration = Duration::from_secs(10);

pub struct Observer {
    pub access_log: Option<AccessLog>,
    /// The totals by operation. The metrics have a bounded number of labels, because the names of operations
    /// and the statuses come from the member, not from clients.
    operations: Mutex<BTreeMap<&'static str, Totals>>,
    /// When the current window began, and the failures in it.
    failures: Mutex<(Instant, u32)>,
}

#[derive(Clone)]
struct Totals {
    by_status: BTreeMap<u16, u64>,
    seconds: Histogram,
    received: u64,
    sent: u64,
    incomplete: u64,
}

impl Default for Totals {
    fn default() -> Self {
        Totals {
            // Prometheus sees the first failure as an increase only if its series existed before.
            by_status: [(500, 0), (503, 0)].into(),
            seconds: Histogram::new(exponential_buckets(0.001, 2.0, 17)),
            received: 0,
            sent: 0,
            incomplete: 0,
        }
    }
}

impl Observer {
    pub fn new(access_log: Option<AccessLog>) -> Self {
        let operations = ["GetObject", "PutObject"].map(|name| (name, Totals::default()));
        Observer {
            access_log,
            operations: Mutex::new(operations.into()),
            failures: Mutex::new((Instant::now(), 0)),
        }
    }

    pub fn record(&self, served: &Served) {
        self.count(served);
        if served.operation == "Health" {
            return;
        }
        if let Some(log) = &self.access_log {
            log.record(served);
        }
        // 501 only says that a feature is not implemented, so it is not logged as a failure.
        if served.status >= 500 && served.status != 501 {
            self.log_failure(served);
        }
    }

    fn count(&self, served: &Served) {
        let mut operations = self.operations.lock();
        let totals = operations.entry(served.operation).or_default();
        *totals.by_status.entry(served.status).or_default() += 1;
        totals.seconds.observe(served.duration.as_secs_f64());
        totals.received += served.bytes_in;
        totals.sent += served.bytes_out;
        totals.incomplete += u64::from(!served.is_complete);
    }

    fn log_failure(&self, served: &Served) {
        let (since, count) = &mut *self.failures.lock();
        if since.elapsed() >= WINDOW {
            *since = Instant::now();
            *count = 0;
        }
        match *count {
            ..MAX_LOGGED => tracing::warn!(
                request_id = served.id,
                operation = served.operation,
                bucket = shortened(&served.bucket),
                status = served.status,
                code = served.code,
                cause = served.message,
                "an S3 request has failed"
            ),
            MAX_LOGGED => tracing::warn!("further S3 requests that fail are not logged for up to {WINDOW:?}"),
            _ => return,
        }
        *count += 1;
    }

    pub fn metrics(&self) -> Vec<Family> {
        let operations = self.operations.lock().clone();
        let label = |operation: &str| ("operation", operation.to_owned());
        let family = |kind, name, help, read: fn(&Totals) -> Value| {
            let samples = operations.iter().map(|(operation, totals)| (vec![label(operation)], read(totals)));
            Family { name, help, kind, samples: samples.collect() }
        };
        let mut samples = Vec::new();
        for (operation, totals) in &operations {
            for (status, count) in &totals.by_status {
                samples.push((vec![label(operation), ("status", status.to_string())], number(*count)));
            }
        }
        let dropped = self.access_log.as_ref().map_or(0, AccessLog::dropped);
        vec![
            Family {
                name: "quorate_s3_requests",
                help: "S3 requests that have ended",
                kind: Counter,
                samples,
            },
            family(
                MetricType::Histogram,
                "quorate_s3_request_duration_seconds",
                "Time until the last byte of the answer",
                |it| Value::Histogram(it.seconds.clone()),
            ),
            family(Counter, "quorate_s3_received_bytes", "Bodies of requests", |it| number(it.received)),
            family(Counter, "quorate_s3_sent_bytes", "Bodies of answers", |it| number(it.sent)),
            family(Counter, "quorate_s3_incomplete_answers", "Answers that broke off", |it| {
                number(it.incomplete)
            }),
            one(
                Counter,
                "quorate_s3_access_log_dropped_lines",
                "Lines that were not written",
                dropped as i64,
            ),
        ]
    }
}

fn number(count: u64) -> Value {
    Value::Number(count as i64)
}
