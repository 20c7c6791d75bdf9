//! Dataset steps that work on key-value pairs. These steps need a shuffle, because they bring the records of
//! a key together.
//!
//! Combining and joining use hash tables. If a table does not fit into memory, the records go through
//! DataFusion's sort instead, which spills to disk. They are then read back key by key.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::iter;

use crate::dataset::Dataset;
use crate::encode::{Batches, decode};
use crate::groups::{Groups, sorted};
use crate::join::join;
use crate::node::Node;
use crate::route::routes;
use crate::row::{Key, Row};
use crate::stage::{Input, Task};
use crate::step::{Flow, Step, with_record};
use crate::table::Table;

/// Before the shuffle, the hash table that combines values is flushed when it reaches this many keys: with so
/// many different keys, combining saves little.
const COMBINED_KEYS: usize = 1 << 20;

/// A key, its values in the first dataset, and its values in the second.
pub type Cogrouped<K, V, W> = (K, (Vec<V>, Vec<W>));

impl<K: Key, V: Row> Dataset<(K, V)> {
    /// Combines all values of a key into one. `f` must be commutative and associative.
    #[track_caller]
    pub fn reduce_by_key(&self, f: impl Fn(V, V) -> V + Send + Sync + 'static) -> Dataset<(K, V)> {
        self.reduce_as(Step::here("reduce_by_key"), f)
    }

    pub(crate) fn reduce_as(
        &self,
        step: Step,
        f: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Dataset<(K, V)> {
        let f = Arc::new(f);
        let (produce, combine) = (self.produce.clone(), f.clone());
        let combined = self.stage::<(K, V)>(Some(step), move |task, inputs, out| {
            let mut table = Table::new(task, step.name);
            produce(task, inputs, &mut |(key, value)| {
                table.add(key, value, |a, b| step.call(|| combine(a, b)));
                if table.len() < COMBINED_KEYS && !table.is_full() {
                    return Ok(());
                }
                table.drain().try_for_each(|row| out.push(&row))
            })?;
            table.drain().try_for_each(|row| out.push(&row))
        });
        let merged = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut((K, V)) -> Flow| {
            merge(task, &mut inputs[0], &|a, b| step.call(|| f(a, b)), sink)
        };
        Dataset::new(&self.engine, vec![by_key::<K>(combined)], step, Arc::new(merged))
    }

    /// Collects all values of a key, in no particular order. The values of one key must fit into memory.
    ///
    /// To sum or count them, [`reduce_by_key`](Dataset::reduce_by_key) sends far less through the shuffle.
    #[track_caller]
    pub fn group_by_key(&self) -> Dataset<(K, Vec<V>)> {
        let grouped = |_: &Task, inputs: &mut [Input], sink: &mut dyn FnMut((K, Vec<V>)) -> Flow| {
            let mut groups = Groups::<K, V>::new(&mut inputs[0], 0);
            while let Some(key) = groups.next_key()? {
                let values = groups.values()?;
                with_record(|| groups.last_record(), || sink((key, values)))?;
            }
            Ok(())
        };
        Dataset::new(
            &self.engine,
            vec![sorted_by_key::<K>(self.node())],
            Step::here("group_by_key"),
            Arc::new(grouped),
        )
    }

    /// Returns each key that occurs in either dataset, with its values from both. The values of one key must
    /// fit into memory.
    #[track_caller]
    pub fn cogroup<W: Row>(&self, other: &Dataset<(K, W)>) -> Dataset<Cogrouped<K, V, W>> {
        let grouped = |_: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(Cogrouped<K, V, W>) -> Flow| {
            let [left, right] = inputs else { return Ok(()) };
            cogroup(Groups::<K, V>::new(left, 0), Groups::<K, W>::new(right, 0), sink)
        };
        let inputs = vec![sorted_by_key::<K>(self.node()), sorted_by_key::<K>(other.node())];
        Dataset::new(&self.engine, inputs, Step::here("cogroup"), Arc::new(grouped))
    }

    /// Pairs each value of a key with each value that `other` has for that key. This is fastest if `other` is
    /// the smaller dataset, because `other` is held in memory if it fits within the memory limit.
    #[track_caller]
    pub fn join<W: Row + Clone>(&self, other: &Dataset<(K, W)>) -> Dataset<(K, (V, W))>
    where
        V: Clone,
    {
        let inputs = vec![by_key::<K>(self.node()), by_key::<K>(other.node())];
        let joined = |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut((K, (V, W))) -> Flow| {
            let [left, right] = inputs else { return Ok(()) };
            join(task, left, right, sink)
        };
        Dataset::new(&self.engine, inputs, Step::here("join"), Arc::new(joined))
    }

    /// Brings equal keys together, and sorts each partition by key and value.
    #[track_caller]
    pub fn sorted(&self) -> Dataset<(K, V)> {
        let node = Node::Sort { columns: 0..<(K, V)>::width(), input: by_key::<K>(self.node()) };
        Dataset::read(&self.engine, Arc::new(node), 0, Step::here("sorted"))
    }

    /// Sends each record to partition number `f(key) % partitions`.
    #[track_caller]
    pub fn partition_by(
        &self,
        partitions: usize,
        f: impl Fn(&K) -> usize + Send + Sync + 'static,
    ) -> Dataset<(K, V)> {
        let (step, partitions, produce) =
            (Step::here("partition_by"), partitions.max(1), self.produce.clone());
        let routed = self.stage::<(u64, (K, V))>(Some(step), move |task, inputs, out| {
            let routes = routes(partitions)?;
            produce(task, inputs, &mut |(key, value)| {
                let partition = step.call(|| f(&key)) % partitions;
                out.push(&(routes[partition], (key, value)))
            })
        });
        let node = Node::Shuffle { keys: 1, partitions: Some(partitions), input: routed };
        Dataset::read(&self.engine, Arc::new(node), 1, step)
    }
}

impl<T: Key> Dataset<T> {
    /// Removes duplicate records.
    #[track_caller]
    pub fn distinct(&self) -> Dataset<T> {
        let step = Step::here("distinct");
        self.map_as(step, |record| (record, ()))
            .reduce_as(step, |(), ()| ())
            .map_as(step, |(record, ())| record)
    }
}

fn by_key<K: Row>(input: Arc<Node>) -> Arc<Node> {
    Arc::new(Node::Shuffle { keys: K::width(), partitions: None, input })
}

fn sorted_by_key<K: Row>(input: Arc<Node>) -> Arc<Node> {
    Arc::new(Node::Sort { columns: 0..K::width(), input: by_key::<K>(input) })
}

/// Runs after the shuffle: combines the partial results that the tasks of the previous stage
/// sent for each key.
fn merge<K: Key, V: Row>(
    task: &Task,
    input: &mut Input,
    f: &dyn Fn(V, V) -> V,
    sink: &mut dyn FnMut((K, V)) -> Flow,
) -> Flow {
    let mut table = Table::new(task, "reduce_by_key");
    let mut fits = true;
    while fits && let Some(batch) = input.next()? {
        decode(&batch, 0, &mut |(key, value)| {
            table.add(key, value, f);
            fits = fits && !table.is_full();
            Ok(())
        })?;
    }
    if fits {
        return table.into_rows().try_for_each(sink);
    }
    let batches = iter(Batches::new(table.into_rows())).chain(input.take());
    let mut input = sorted(task, <(K, V)>::schema(), K::width(), batches)?;
    let mut groups = Groups::<K, V>::new(&mut input, 0);
    while let Some(key) = groups.next_key()? {
        let mut total = groups.next_value()?.unwrap_or_default();
        while let Some(value) = groups.next_value()? {
            total = f(total, value);
        }
        sink((key, total))?;
    }
    Ok(())
}

fn cogroup<K: Key, V: Row, W: Row>(
    mut left: Groups<K, V>,
    mut right: Groups<K, W>,
    sink: &mut dyn FnMut(Cogrouped<K, V, W>) -> Flow,
) -> Flow {
    let (mut next_left, mut next_right) = (left.next_key()?, right.next_key()?);
    loop {
        let key = match (&next_left, &next_right) {
            (None, None) => return Ok(()),
            (Some(key), None) | (None, Some(key)) => key.clone(),
            (Some(a), Some(b)) => a.min(b).clone(),
        };
        let (mut values, mut others) = (vec![], vec![]);
        if next_left.as_ref() == Some(&key) {
            values = left.values()?;
            next_left = left.next_key()?;
        }
        if next_right.as_ref() == Some(&key) {
            others = right.values()?;
            next_right = right.next_key()?;
        }
        sink((key, (values, others)))?;
    }
}
