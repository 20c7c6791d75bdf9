//! Runs a workload while faults are injected into members, and then checks the result.
//!
//! Several writers put test records into the store, and a watch that was opened earlier receives their
//! writes. [`run`] kills the leader with SIGKILL and starts it again, then each follower in turn, then all
//! three at once; [`run_while`] lets the caller inject its own faults instead. Afterwards, the following is
//! checked:
//!
//! 1. every acknowledged write is in the store, and no write is in it twice ([`acknowledged`]);
//! 2. every record exists and was written once;
//! 3. all members return the same hash of the history (HashKV);
//! 4. revisions are consecutive, per key and overall ([`events`](quorate_checker::events)), and the revisions
//!    in answers agree with the real-time order of the requests ([`revision_order`]);
//! 5. the operations are linearizable per key ([`linearizable`]), and every answer fits the history
//!    ([`replay`]);
//! 6. the watch saw every event exactly once and in order ([`watch`]).
//!
//! Checks 1, 4, 5 and 6 need a reference history. It is read afterwards by a new watch, which connects to
//! another member and starts at the first revision.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_checker::events::{Change, Event};
use quorate_checker::history::Operation;
use quorate_checker::watch::Stream;
use quorate_checker::{Violation, acknowledged, events, linearizable, replay, revision_order, watch};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use crate::follow::{self, Watcher};
use crate::load::{Load, Writer};
use crate::{Cluster, TIMEOUT, records};

/// The statistics of a run in which writers loaded test records while faults were injected.
#[derive(Debug)]
pub struct Report {
    /// The number of test records loaded. Each was found in the store exactly once.
    pub records: usize,
    pub answered: usize,
    /// Attempts with an unknown outcome.
    pub unknown: usize,
    /// The store's last revision.
    pub revision: u64,
    /// The hash of the history (HashKV), which is the same on all members.
    pub hash: u32,
    /// Number of times the watch was opened again.
    pub resumed: u64,
    pub loaded_in: Duration,
    /// Each member's memory at the end, in bytes.
    pub memory_bytes: Vec<u64>,
}

/// Runs the load while members are killed and restarted, and checks the result.
///
/// # Errors
/// Returns the first violation that the checks find.
pub fn run(cluster: &mut Cluster, records: Vec<records::Record>, writers: u64) -> Result<Report, Violation> {
    run_while(cluster, records, writers, break_things)
}

/// Lets the code that injects faults wait until the writers have got through a share of their test records.
pub struct Progress<'a> {
    load: &'a Load,
    records: usize,
}

impl Progress<'_> {
    /// Waits until the writers have taken `share` percent of the test records that they have to write.
    pub fn reaches(&self, share: usize) {
        let goal = self.records - self.records * share / 100;
        let begun = Instant::now();
        while self.load.left() > goal && begun.elapsed() < 20 * TIMEOUT {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// Runs the load while `disturb` does something to the cluster, and checks the result.
///
/// # Errors
/// Returns the first violation that the checks find.
pub fn run_while(
    cluster: &mut Cluster,
    records: Vec<records::Record>,
    writers: u64,
    disturb: impl FnOnce(&mut Cluster, &Runtime, &Progress<'_>),
) -> Result<Report, Violation> {
    let runtime = Runtime::new().expect("a runtime");
    let begun = Instant::now();
    let wanted = records.clone();
    let load = Load::new(records);
    let mut watcher = Watcher::start(runtime.handle(), cluster.endpoints(), 0, 1);
    let tasks: Vec<JoinHandle<()>> = (0..writers)
        .map(|number| {
            let (load, endpoints) = (Arc::clone(&load), cluster.endpoints());
            runtime.spawn(async move {
                Writer::new(load, number, &endpoints).await.expect("endpoints").run().await;
            })
        })
        .collect();
    disturb(cluster, &runtime, &Progress { load: &load, records: wanted.len() });
    load.over.store(true, Ordering::SeqCst);
    for task in tasks {
        runtime.block_on(task).expect("a writer does not panic");
    }
    let loaded_in = begun.elapsed();
    let (hash, revision) = runtime.block_on(cluster.agree());
    let history = runtime.block_on(follow::history(cluster.endpoints(), 1, revision as u64))?;
    let stream = runtime.block_on(watcher.finish(revision as u64))?;
    let operations = load.recorded().into_operations();
    judge(&operations, &history, &stream)?;
    every_record_once(&wanted, &history)?;
    Ok(Report {
        records: wanted.len(),
        answered: load.answered.load(Ordering::SeqCst),
        unknown: load.unknown.load(Ordering::SeqCst),
        revision: revision as u64,
        hash,
        resumed: watcher.resumed(),
        loaded_in,
        memory_bytes: (0..cluster.len()).map(|at| cluster.member(at).memory_bytes()).collect(),
    })
}

/// Kills and restarts the leader, then each follower, then all members at once, at different stages of the
/// load.
fn break_things(cluster: &mut Cluster, runtime: &Runtime, progress: &Progress<'_>) {
    let loaded = |share: usize| progress.reaches(share);
    loaded(15);
    let leader = runtime.block_on(cluster.leader());
    cluster.kill(leader);
    loaded(25);
    cluster.restart(leader);
    for (turn, at) in (0..cluster.len()).filter(|&at| at != leader).enumerate() {
        loaded(35 + 20 * turn);
        cluster.kill(at);
        loaded(45 + 20 * turn);
        cluster.restart(at);
    }
    loaded(80);
    (0..cluster.len()).for_each(|at| cluster.kill(at));
    cluster.start_all();
}

fn judge(operations: &[Operation], history: &[Event], stream: &Stream) -> Result<(), Violation> {
    events::check(history)?;
    acknowledged::check(operations, history)?;
    revision_order::check(operations)?;
    replay::check(operations, history)?;
    watch::check(stream, history)?;
    linearizable::check(operations)
}

fn every_record_once(wanted: &[records::Record], history: &[Event]) -> Result<(), Violation> {
    let mut puts: BTreeMap<&[u8], Vec<&Event>> = BTreeMap::new();
    for event in history.iter().filter(|event| event.key.starts_with(records::PREFIX)) {
        puts.entry(&event.key).or_default().push(event);
    }
    let broken = |key: &[u8], what: String| {
        Err(Violation::new("EveryRecordOnce", format!("{}: {what}", key.escape_ascii())))
    };
    for (key, value) in wanted {
        match puts.get(key.as_slice()).map(Vec::as_slice) {
            None => return broken(key, "it is not there".into()),
            Some([Event { change: Change::Put { value: found, version: 1, .. }, .. }]) if found == value => {}
            Some(events) => return broken(key, format!("it was written otherwise: {events:?}")),
        }
    }
    Ok(())
}
