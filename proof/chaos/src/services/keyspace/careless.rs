//! The careless clients of etcd's API.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::raw::{self, Watching};
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tonic::Status;

use super::Keyspace;
use crate::Result;
use crate::careless::{Habit, ROUND, TENANT};
use crate::testbed::Testbed;

/// Stores 20 MB.
pub fn store_bulk(keyspace: &Keyspace, testbed: &Testbed) -> Result<()> {
    testbed.grant("careless/")?;
    testbed.operate(&format!("keyspace create {TENANT}"))?;
    let client = keyspace.log_in(0, &keyspace.runtime)?;
    (0..200).try_for_each(|at| {
        client.wait(client.raw.call(raw::put(format!("careless/bulk/{at}"), vec![7; 100_000]))).map(drop)
    })
}

pub fn misbehave(keyspace: &Keyspace, habit: Habit, member: usize, round: u64) -> Result<()> {
    // Nothing reads the sockets of this runtime while no call blocks on it.
    let runtime = Arc::new(Builder::new_current_thread().enable_all().build()?);
    let connections = if matches!(habit, Habit::NotReading | Habit::Everything) { 40 } else { 1 };
    let clients: Vec<_> =
        (0..connections).map(|_| keyspace.log_in(member, &runtime)).collect::<Result<_>>()?;
    let everything = || raw::range("careless/bulk/", "careless/bulk0");
    let mut calls = JoinSet::new();
    let _entered = runtime.enter();
    for raw in clients.iter().map(|client| &client.raw) {
        match habit {
            Habit::NotReading => {
                (0..10).for_each(|_| start(&mut calls, raw.call(everything())));
                let raw = raw.clone();
                let key = "careless/".into();
                let range_end = "careless0".into();
                start(&mut calls, async move {
                    let _watch =
                        Watching::open(&raw, pb::WatchCreateRequest { key, range_end, ..Default::default() })
                            .await;
                    std::future::pending::<Answer<()>>().await
                });
            }
            Habit::Everything => start(&mut calls, raw.call(everything())),
            Habit::Pipelining => {
                (0..5_000).for_each(|_| start(&mut calls, raw.call(raw::put("careless/hot", vec![7; 4_000]))))
            }
            Habit::Names | Habit::Connections => {
                let raw = raw.with_keyspace(TENANT);
                (0..500).for_each(|at| {
                    start(&mut calls, raw.call(raw::put(format!("careless/{round}/{at:.<900}"), "")))
                });
            }
        }
    }
    if habit == Habit::NotReading {
        runtime.block_on(tokio::time::sleep(Duration::from_millis(200)));
        std::thread::sleep(ROUND);
    } else {
        runtime
            .block_on(tokio::time::timeout(ROUND, calls.join_all()))?
            .into_iter()
            .collect::<Answer<()>>()?;
    }
    Ok(())
}

type Answer<T> = std::result::Result<T, Status>;

fn start<T>(calls: &mut JoinSet<Answer<()>>, call: impl Future<Output = Answer<T>> + Send + 'static) {
    calls.spawn(async { call.await.map(drop) });
}
