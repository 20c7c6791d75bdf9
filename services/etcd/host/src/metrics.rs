//! The counters of etcd's API, under etcd's names. They are totals over all keyspaces of the member.

pub mod rpcs;

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use quorate_kv::{Event, Record};

use rpcs::Rpcs;

#[derive(Debug)]
pub struct Metrics {
    pub registry: Registry,
    pub rpcs: Rpcs,
    pub leases_expired: Counter,
    pub leases_granted: Counter,
    pub leases_revoked: Counter,
    /// Lease renewals that this member has granted as the leader.
    pub leases_renewed: Counter,
    /// The numbers of successful and of failed `/health` checks.
    pub health_success: AtomicU64,
    pub health_failures: AtomicU64,
    puts: Counter,
    deletes: Counter,
    events: Counter,
    pub ranges: Counter,
    pub txns: Counter,
}

impl Metrics {
    /// Creates the metrics. `measures_calls` enables histograms of the duration of each RPC.
    pub fn new(measures_calls: bool) -> Self {
        let mut registry = Registry::default();
        let mut counter = |name: &str, help: &str| {
            let counter = Counter::default();
            registry.register(name, help, counter.clone());
            counter
        };
        Metrics {
            rpcs: Rpcs::new(measures_calls),
            leases_granted: counter("etcd_debugging_lease_granted", "Leases granted"),
            leases_revoked: counter("etcd_debugging_lease_revoked", "Leases revoked"),
            leases_renewed: counter("etcd_debugging_lease_renewed", "Leases renewed by this leader"),
            leases_expired: counter("etcd_debugging_server_lease_expired", "Leases that expired"),
            puts: counter("etcd_mvcc_put", "Puts applied"),
            deletes: counter("etcd_mvcc_delete", "Deletions applied"),
            events: counter("etcd_debugging_mvcc_events", "Events made"),
            ranges: counter("etcd_mvcc_range", "Ranges served"),
            txns: counter("etcd_mvcc_txn", "Transactions served"),
            health_success: AtomicU64::new(0),
            health_failures: AtomicU64::new(0),
            registry,
        }
    }

    /// Returns the number of puts and deletions applied.
    pub fn writes(&self) -> u64 {
        self.puts.get() + self.deletes.get()
    }

    /// Counts the events of applied commands. `batches` has the events of each revision.
    pub fn count_applied(&self, batches: &[(i64, Vec<Event>)]) {
        let all = batches.iter().flat_map(|(_, events)| events);
        let (mut puts, mut deletes) = (0, 0);
        all.for_each(|event| match event.record {
            Record::Put(_) => puts += 1,
            Record::Tombstone { .. } => deletes += 1,
        });
        self.puts.inc_by(puts);
        self.deletes.inc_by(deletes);
        self.events.inc_by(puts + deletes);
    }
}
