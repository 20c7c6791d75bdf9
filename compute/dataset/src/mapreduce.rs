//! [`MapReduce`], as in the paper of Dean and Ghemawat (2004), sections 2 and 4.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::dataset::Dataset;
use crate::groups::Groups;
use crate::node::Node;
use crate::route::routes;
use crate::row::{Key, Row};
use crate::stage::{Input, Task};
use crate::step::{Flow, Halt, Step};
use crate::table::Table;

/// A job of two functions: `map` turns each record into key-value pairs, and `reduce`
/// gets all values of a key.
pub trait MapReduce: Send + Sync + 'static {
    type Input: 'static;
    type Key: Key;
    type Value: Row;
    type Output: 'static;

    fn map(&self, record: Self::Input, out: &mut Out<(Self::Key, Self::Value)>);

    /// Reduces the values of one key. Keys arrive in order within a partition, and values in no particular
    /// order. Values that are not consumed are skipped.
    fn reduce(
        &self,
        key: Self::Key,
        values: &mut dyn Iterator<Item = Self::Value>,
        out: &mut Out<Self::Output>,
    );

    /// Combines `value` into `total` before the shuffle, so that less data is sent. Returns `None` if it did
    /// so, or else `Some(value)`, which is then sent as it is. The default implementation combines nothing.
    fn combine(&self, _total: &mut Self::Value, value: Self::Value) -> Option<Self::Value> {
        Some(value)
    }

    /// Returns the partition that reduces a key; the result is taken modulo `partitions`. The default uses
    /// the key's hash.
    fn partition(&self, key: &Self::Key, partitions: usize) -> usize {
        // No random seed: a task that is repeated must send every key to the same partition.
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        (hasher.finish() % partitions as u64) as usize
    }
}

/// Receives the records that a job's `map` or `reduce` emits.
pub struct Out<'a, T> {
    task: &'a Task,
    sink: &'a mut dyn FnMut(T) -> Flow,
    flow: Flow,
}

impl<T> Out<'_, T> {
    pub fn emit(&mut self, record: T) {
        if self.flow.is_ok() {
            self.flow = (self.sink)(record);
        }
    }

    /// Adds `more` to the counter `name`. [`Context::counters`](crate::Context::counters) returns the totals.
    pub fn count(&mut self, name: &str, more: u64) {
        self.task.count(name, more);
    }
}

impl<T: 'static> Dataset<T> {
    #[track_caller]
    pub fn map_reduce<J: MapReduce<Input = T>>(&self, job: J) -> Dataset<J::Output> {
        let (step, job) = (Step::here("map_reduce"), Arc::new(job));
        let mapped = map(self, step, job.clone());
        let shuffled = Arc::new(Node::Shuffle { keys: 1, partitions: None, input: mapped });
        let sorted = Arc::new(Node::Sort { columns: 1..1 + J::Key::width(), input: shuffled });
        let reduced = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(J::Output) -> Flow| {
            let mut groups = Groups::<J::Key, J::Value>::new(&mut inputs[0], 1);
            while let Some(key) = groups.next_key()? {
                let mut values = Values { groups: &mut groups, failure: None };
                let mut out = Out { task, sink: &mut *sink, flow: Ok(()) };
                step.call(|| job.reduce(key, &mut values, &mut out));
                out.flow?;
                values.failure.map_or(Ok(()), Err)?;
            }
            Ok(())
        };
        Dataset::new(&self.engine, vec![sorted], step, Arc::new(reduced))
    }
}

/// Builds the map stage of a job. It calls `job.map`, combines the pairs where `job.combine` allows it, and
/// tags each pair with the partition that will reduce it.
fn map<J: MapReduce>(input: &Dataset<J::Input>, step: Step, job: Arc<J>) -> Arc<Node> {
    let produce = input.produce.clone();
    input.stage::<(u64, (J::Key, J::Value))>(Some(step), move |task, inputs, encoder| {
        let routes = routes(task.target_partitions())?;
        let mut send = |(key, value): (J::Key, J::Value)| {
            let partition = step.call(|| job.partition(&key, routes.len())) % routes.len();
            encoder.push(&(routes[partition], (key, value)))
        };
        let mut table = Table::<J::Key, J::Value>::new(task, step.name);
        // Combine until `job.combine` first declines to combine a value. From then on, pairs are sent
        // directly, because the hash table for combining would be only overhead.
        let mut combines = true;
        produce(task, inputs, &mut |record| {
            let mut add = |(key, value): (J::Key, J::Value)| {
                if !combines {
                    return send((key, value));
                }
                let rest = table.merge(key, value, |total, value| step.call(|| job.combine(total, value)));
                combines = rest.is_none();
                rest.map_or(Ok(()), &mut send)?;
                if table.is_full() { table.drain().try_for_each(&mut send) } else { Ok(()) }
            };
            let mut out = Out { task, sink: &mut add, flow: Ok(()) };
            step.call(|| job.map(record, &mut out));
            out.flow
        })?;
        table.drain().try_for_each(&mut send)
    })
}

/// An iterator over the values of one key, which reads them on demand.
struct Values<'a, 'b, K: Row, V: Row> {
    groups: &'a mut Groups<'b, K, V>,
    /// A failure while reading. The job's `reduce` need not handle it: the iterator just ends, and the task
    /// fails with this error once `reduce` has returned.
    failure: Option<Box<Halt>>,
}

impl<K: Key, V: Row> Iterator for Values<'_, '_, K, V> {
    type Item = V;

    fn next(&mut self) -> Option<V> {
        if self.failure.is_some() {
            return None;
        }
        self.groups.next_value().unwrap_or_else(|halt| {
            self.failure = Some(halt);
            None
        })
    }
}
