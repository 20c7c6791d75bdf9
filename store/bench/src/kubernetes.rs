//! `quorate bench kubernetes`: the requests that kube-apiserver sends to etcd.

mod apiserver;
pub(crate) mod args;
mod audit;
pub(crate) mod pods;
mod scan;
#[cfg(test)]
mod tests;
mod watchers;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use quorate_api::proto::etcdserverpb::{RangeRequest, WatchCreateRequest};

use crate::report::Report;
use crate::{Bench, BenchError, prefix};
use apiserver::ApiServer;
pub(crate) use apiserver::Listed;
use args::Kubernetes;
pub(crate) use watchers::Delivered;
use watchers::Watchers;

/// The number of pods whose sizes one request checks.
const SIZE_PAGE: i64 = 100;

pub(crate) async fn run(bench: &Bench<'_>, args: &Kubernetes) -> Result<Report, BenchError> {
    let mut server = ApiServer::new(args);
    prefix::survey(&bench.client, &bench.common.prefix, |record| {
        if let Some(revision) = server.pods.number(&record.key).and_then(|pod| server.revisions.get_mut(pod))
        {
            *revision = record.mod_revision;
        }
    })
    .await?;
    if !matches!(args, Kubernetes::Lease { .. }) {
        server.missing = missing(bench, &server).await?;
    }
    let count = server.missing.len() as u64;
    let server = Rc::new(RefCell::new(server));
    if let Some(error) = bench.fill(server.clone(), count).await?.errors.into_keys().next() {
        return Err(BenchError::Fill(error));
    }
    let (opened, _held) = bench.warm_up(server.clone()).await?;
    server.borrow_mut().listed = Listed::default();
    let watchers = match args {
        Kubernetes::Watch(args) | Kubernetes::Mix(args) => Some(watch(bench, args, &server).await?),
        _ => None,
    };

    let meter = bench.meter();
    let mut report = bench.measure(opened, server.clone()).await;
    if let Some(watchers) = &watchers {
        let written = server.borrow_mut().written.take().unwrap_or_default();
        if report.cut_short.is_none() {
            report.cut_short = watchers.finish(&written).await.err().map(|error| error.to_string());
        }
        report.watch = Some(watchers.delivered(meter.begun));
    }
    report.list =
        matches!(args, Kubernetes::List { .. } | Kubernetes::Mix(_)).then(|| server.borrow().listed);
    Ok(meter.stop(report))
}

/// Returns the pods that must be written before the run: those that do not exist, or have another size than
/// `--value-bytes`.
async fn missing(bench: &Bench<'_>, server: &ApiServer) -> Result<Vec<usize>, BenchError> {
    let mut missing = BTreeSet::from_iter(0..server.pods.count());
    let (key, range_end) = server.pods.interval("/pods");
    let mut request = RangeRequest { key, range_end, limit: SIZE_PAGE, ..Default::default() };
    loop {
        let page = bench.client.read(&request).await?;
        let fitting = page.kvs.iter().filter(|record| record.value.len() == bench.common.value_bytes);
        for pod in fitting.filter_map(|record| server.pods.number(&record.key)) {
            missing.remove(&pod);
        }
        match page.kvs.last() {
            Some(last) if page.more => request.key = pods::after(&last.key),
            _ => break,
        }
    }
    let mut missing = Vec::from_iter(missing);
    // Shuffle the pods. Real pods are not written in key order, and that order would make lists
    // unrealistically cheap.
    missing.sort_unstable_by_key(|&pod| crate::load::Random(pod as u64).next());
    Ok(missing)
}

/// Starts all watchers at the next revision, so that they get the same events even from a member that lags.
async fn watch(
    bench: &Bench<'_>,
    args: &args::Watched,
    server: &RefCell<ApiServer>,
) -> Result<Watchers, BenchError> {
    let (key, range_end) = server.borrow().pods.interval("/pods");
    let now = bench.client.read(&RangeRequest { key: key.clone(), ..Default::default() }).await?;
    let start_revision = now.header.map_or(0, |header| header.revision.saturating_add(1));
    let create =
        WatchCreateRequest { key, range_end, start_revision, prev_kv: args.prev_kv, ..Default::default() };
    server.borrow_mut().written = Some(Vec::new());
    let epoch = server.borrow().epoch;
    Ok(Watchers::start(args, &bench.targets, create, epoch).await?)
}
