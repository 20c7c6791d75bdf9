//! Sorting a whole dataset.
//!
//! A first pass samples the keys, and divides them into ranges with about the same number of records. Each
//! range gets a partition. Then each record goes to the partition of its key's range, and every partition is
//! sorted.

use std::sync::Arc;

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::error::{DataFusionError, Result};

use crate::dataset::Dataset;
use crate::encode::{Batches, Encoder, decode, encoded, records};
use crate::node::{Node, Range};
use crate::route::routes;
use crate::row::{Key, Row};
use crate::stage::{Input, Task};
use crate::step::{Flow, Step};

/// Sorting first samples the keys of each partition. A large partition contributes at least this many keys,
/// and fewer than twice as many.
const SAMPLED_KEYS: usize = 1 << 10;

impl<T: Row> Dataset<T> {
    /// Sorts all records by a key: each partition is sorted, and its keys come before those of the next. The
    /// dataset is computed twice, first to sample its keys. [`persist`](Dataset::persist) avoids that.
    #[track_caller]
    pub fn sort_by<K: Key>(&self, f: impl Fn(&T) -> K + Send + Sync + 'static) -> Dataset<T> {
        self.sort_as(Step::here("sort_by"), false, f)
    }

    #[track_caller]
    pub fn sort_by_descending<K: Key>(&self, f: impl Fn(&T) -> K + Send + Sync + 'static) -> Dataset<T> {
        self.sort_as(Step::here("sort_by_descending"), true, f)
    }

    fn sort_as<K: Key>(
        &self,
        step: Step,
        descending: bool,
        f: impl Fn(&T) -> K + Send + Sync + 'static,
    ) -> Dataset<T> {
        let keyed = self.map_as(step, move |record| (f(&record), record));
        let job = &self.engine.job;
        let route = move |task: &Task, inputs: &mut [Input], out: &mut Encoder<_>| {
            route::<K, T>(descending, task, inputs, out)
        };
        let range = Range {
            input: keyed.node(),
            sample: job.stage(vec![step], <(u64, K)>::schema(), encoded(sample::<K, T>)),
            route: job.stage(vec![step], <(u64, (K, T))>::schema(), encoded(route)),
            bounds: bounds::<K>,
            keys: K::width(),
            descending,
        };
        Dataset::read(&self.engine, Arc::new(Node::Range(range)), 1 + K::width(), step)
    }
}

/// Samples every nth key, with n large enough that the sample stays small. Each key comes with the number of
/// records that it stands for.
fn sample<K: Key, T: Row>(_: &Task, inputs: &mut [Input], out: &mut Encoder<(u64, K)>) -> Flow {
    let (mut keys, mut every, mut seen) = (vec![], 1, 0u64);
    read(inputs, &mut |(key, _): (K, T)| {
        seen += 1;
        if seen.is_multiple_of(every) {
            keys.push(key);
        }
        if keys.len() == 2 * SAMPLED_KEYS {
            every *= 2;
            let mut at = 0;
            keys.retain(|_| {
                at += 1;
                at % 2 == 0
            });
        }
        Ok(())
    })?;
    keys.into_iter().try_for_each(|key| out.push(&(every, key)))
}

/// Returns the boundaries between partitions, in order: the key at which each partition after the first
/// begins.
fn bounds<K: Key>(samples: &[RecordBatch], partitions: usize, descending: bool) -> Result<RecordBatch> {
    let mut keys: Vec<(u64, K)> = records(samples.iter().cloned())?;
    keys.sort_unstable_by(|(_, a), (_, b)| a.cmp(b));
    if descending {
        keys.reverse();
    }
    let total: u64 = keys.iter().map(|(weight, _)| weight).sum();
    let (mut bounds, mut before) = (vec![], 0);
    for (weight, key) in keys {
        if before * partitions as u64 >= (bounds.len() as u64 + 1) * total && bounds.len() + 1 < partitions {
            bounds.push(key);
        }
        before += weight;
    }
    Batches::new(bounds.into_iter()).next().unwrap_or_else(|| Ok(RecordBatch::new_empty(K::schema())))
}

fn route<K: Key, T: Row>(
    descending: bool,
    task: &Task,
    inputs: &mut [Input],
    out: &mut Encoder<(u64, (K, T))>,
) -> Flow {
    let mut bounds: Vec<K> = vec![];
    if let Some(side) = &task.side {
        decode(side, 0, &mut |key| {
            bounds.push(key);
            Ok(())
        })?;
    }
    let routes = routes(task.target_partitions())?;
    read(inputs, &mut |(key, record): (K, T)| {
        let partition =
            bounds.partition_point(|bound| if descending { *bound >= key } else { *bound <= key });
        let route =
            routes.get(partition).copied().ok_or_else(|| DataFusionError::Internal("no route".into()))?;
        out.push(&(route, (key, record)))
    })
}

fn read<T: Row>(inputs: &mut [Input], sink: &mut dyn FnMut(T) -> Flow) -> Flow {
    while let Some(batch) = inputs[0].next()? {
        decode(&batch, 0, sink)?;
    }
    Ok(())
}
