//! Keeps a few metrics of each member for the last five minutes, so that the console's charts do not begin
//! empty.
//!
//! Each member samples its own metrics, keeps the samples in memory only, and sends them when another member
//! asks. Samples are sent with their ages instead of timestamps, so the members' clocks need not agree.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_kv::levels;
use quorate_protocol::{NodeId, layout};
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::node::process;
use crate::node::rpc::Interface;

const INTERVAL: Duration = Duration::from_secs(2);

/// The number of samples of this member's metrics that are kept. They cover five minutes.
const MAX_SAMPLES: usize = 150;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A metric's name and value. The name of a counter ends in `_total`.
pub type Reading = (&'static str, u64);

/// A member's release and its recent samples. For a member that does not support level 6, only `max_level` is
/// set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    pub release: String,
    pub max_level: u32,
    /// The index of the last entry that the member has applied in the first group.
    pub applied: u64,
    /// How long ago each sample was taken, the oldest first.
    pub ages_ms: Vec<u64>,
    /// The name of each metric, and its value in each sample.
    pub series: Vec<(String, Vec<u64>)>,
}

struct HistoryCalls;

struct HistoryRequest {}

/// The error with which a member answers while it is stopping.
struct NotServing {}

layout!(struct History { release, max_level, applied, ages_ms, series });
layout!(
    struct HistoryRequest {}
);
layout!(
    struct NotServing {}
);

impl Interface for HistoryCalls {
    const PREFIX: &'static [u8] = b"\0history";

    type Request = HistoryRequest;
    type Response = History;
    type Error = NotServing;
}

#[derive(Default)]
pub(super) struct Samples(VecDeque<(Instant, Vec<Reading>)>);

impl Samples {
    fn push(&mut self, at: Instant, readings: Vec<Reading>) {
        if self.0.len() == MAX_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back((at, readings));
    }

    fn ages_ms(&self, now: Instant) -> Vec<u64> {
        self.0.iter().map(|(at, _)| now.saturating_duration_since(*at).as_millis() as u64).collect()
    }

    fn series(&self) -> Vec<(String, Vec<u64>)> {
        let mut series: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (at, (_, readings)) in self.0.iter().enumerate() {
            for (name, value) in readings {
                series.entry(name).or_insert_with(|| vec![0; self.0.len()])[at] = *value;
            }
        }
        series.into_iter().map(|(name, values)| (name.to_owned(), values)).collect()
    }
}

/// Samples this member's metrics until the member stops.
pub(super) async fn run(cluster: Arc<Cluster>) {
    while !cluster.node.shutdown.is_draining() {
        let readings = cluster.readings();
        cluster.samples.lock().push(Instant::now(), readings);
        sleep(INTERVAL).await;
    }
}

impl Cluster {
    /// Begins to answer the other members' requests for this member's recent metrics.
    pub fn serve_history(self: &Arc<Self>) {
        let cluster = Arc::clone(self);
        self.rpc.serve::<HistoryCalls, _>(&self.node.runtime, move |HistoryRequest {}| {
            std::future::ready(cluster.own_history().ok_or(NotServing {}))
        });
    }

    /// Returns the recent metrics of the members that answer in time, by member id.
    pub async fn histories(self: &Arc<Self>) -> BTreeMap<u64, History> {
        let ask = |member: u64| {
            // An RPC's future must not be dropped before it completes (see `Rpc::call`), so it runs in a task
            // that continues after the timeout.
            let answer = self.node.runtime.spawn(Arc::clone(self).ask_history(member));
            async move { Some((member, timeout(ANSWER_TIMEOUT, answer).await.ok()?.ok()??)) }
        };
        let asked: Vec<_> = self.members().iter().map(|member| ask(member.id)).collect();
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn ask_history(self: Arc<Self>, member: u64) -> Option<History> {
        if member == self.member() {
            return self.own_history();
        }
        let peers = &self.node.peers;
        if !peers.is_reachable(NodeId(member)) {
            return None;
        }
        if self.node.level.get() < levels::METRIC_HISTORY {
            let max_level = self.ask_levels(member).await?.max;
            if max_level < levels::METRIC_HISTORY {
                return Some(History { max_level, ..History::default() });
            }
        }
        self.rpc.call::<HistoryCalls>(member, &HistoryRequest {}).await.ok()?.ok()
    }

    fn own_history(&self) -> Option<History> {
        if self.node.shutdown.is_draining() {
            return None;
        }
        let samples = self.samples.lock();
        Some(History {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            max_level: self.levels().max,
            applied: self.first.applied.load(Ordering::Relaxed),
            ages_ms: samples.ages_ms(Instant::now()),
            series: samples.series(),
        })
    }

    fn readings(&self) -> Vec<Reading> {
        let metrics = &self.node.metrics;
        let (resident_bytes, cpu_ms) = process::resident_bytes_and_cpu_ms();
        let mut readings = vec![
            ("resident_bytes", resident_bytes),
            ("cpu_ms_total", cpu_ms),
            ("syncs_total", metrics.wal_syncs.load(Ordering::Relaxed)),
            ("sync_us_total", metrics.wal_sync_us.load(Ordering::Relaxed)),
        ];
        readings.extend(self.services().iter().flat_map(|service| service.readings()));
        readings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_samples_are_kept() {
        let start = Instant::now();
        let mut samples = Samples::default();
        for at in 0..1000 {
            samples.push(start + INTERVAL * at, vec![("a_total", at.into())]);
        }
        assert_eq!(samples.series(), [("a_total".to_owned(), (850..1000).collect())]);
        let ages = samples.ages_ms(start + INTERVAL * 1000);
        assert_eq!((ages.len(), ages[0], ages[MAX_SAMPLES - 1]), (MAX_SAMPLES, 300_000, 2000));
    }
}
