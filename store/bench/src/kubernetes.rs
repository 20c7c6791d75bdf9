//! `quorate bench kubernetes`: the requests that kube-apiserver sends to etcd.
//!
//! The target may be the store of a real Kubernetes cluster. So the tool writes only under `--prefix`, whose
//! default differs from Kubernetes' own prefix. It writes nothing at all if the prefix holds a key that this
//! tool did not create.

mod apiserver;
mod args;
mod audit;
mod pods;
mod scan;
#[cfg(test)]
mod tests;
mod watchers;

use std::cell::RefCell;
use std::rc::Rc;

use quorate_api::proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use quorate_client::Client;

use crate::report::Report;
use crate::{Bench, BenchError};
use apiserver::ApiServer;
pub(crate) use apiserver::Listed;
pub(crate) use args::Kubernetes;
pub(crate) use watchers::Delivered;
use watchers::Watchers;

/// The number of keys that [`survey`] reads per request when it lists the existing keys.
const SURVEY_PAGE: i64 = 5_000;

pub(crate) async fn run(bench: &Bench<'_>, args: &Kubernetes) -> Result<Report, BenchError> {
    let mut server = ApiServer::new(args);
    survey(&bench.client, &mut server).await?;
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

/// Lists all keys under `--prefix`, without their values, and records each existing pod's revision in
/// `server`.
async fn survey(client: &Client, server: &mut ApiServer) -> Result<(), BenchError> {
    let (key, range_end) = server.pods.interval("");
    let mut request =
        RangeRequest { key, range_end, limit: SURVEY_PAGE, keys_only: true, ..Default::default() };
    loop {
        let page = client.read(&request).await?;
        for record in &page.kvs {
            match server.pods.number(&record.key) {
                Some(pod) if pod < server.pods.count() => server.revisions[pod] = record.mod_revision,
                None if !server.pods.is_event(&record.key) => {
                    let key = record.key.escape_ascii().to_string();
                    return Err(BenchError::Foreign { prefix: server.pods.prefix.clone(), key });
                }
                _ => {}
            }
        }
        match page.kvs.last() {
            Some(last) if page.more => request.key = pods::after(&last.key),
            _ => return Ok(()),
        }
    }
}

/// Returns the pods that must be written before the run: those that do not exist. Returns all pods if the
/// size of the first or last existing pod's value differs from `--value-bytes`.
async fn missing(bench: &Bench<'_>, server: &ApiServer) -> Result<Vec<usize>, BenchError> {
    let all = 0..server.pods.count();
    let mut existing = all.clone().filter(|&pod| server.revisions[pod] != 0);
    let mut resized = false;
    for pod in [existing.next(), existing.next_back()].into_iter().flatten() {
        let found =
            bench.client.read(&RangeRequest { key: server.pods.key(pod), ..Default::default() }).await?;
        resized |= found.kvs.iter().any(|record| record.value.len() != bench.common.value_bytes);
    }
    let mut missing: Vec<usize> = all.filter(|&pod| resized || server.revisions[pod] == 0).collect();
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
