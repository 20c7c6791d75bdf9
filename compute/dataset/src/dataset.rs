//! [`Dataset`], and its *narrow* steps, which look at one record at a time.
//!
//! Consecutive narrow steps are fused into a *stage*. One loop pushes each record through all closures of the
//! stage, with one indirect call for each step. Records are encoded as Arrow columns only where necessary:
//! for a shuffle, or for an action (a call that runs the steps).

use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;

use crate::cache::Cache;
use crate::encode::{Encoder, decode, encoded};
use crate::engine::Engine;
use crate::error::Error;
use crate::node::{Node, Source};
use crate::row::Row;
use crate::stage::{Input, Task};
use crate::step::{Flow, Step};

/// A function that computes the records of one partition from its inputs, and passes each to a callback.
pub type Produce<T> = Arc<dyn Fn(&Task, &mut [Input], &mut dyn FnMut(T) -> Flow) -> Flow + Send + Sync>;

/// A lazy collection of records. Its steps run only when an action, such as `collect`, needs the result.
///
/// A dataset that is used twice is computed twice, unless it is [persisted](Dataset::persist).
pub struct Dataset<T> {
    pub(crate) engine: Arc<Engine>,
    pub(crate) inputs: Vec<Arc<Node>>,
    /// The steps of the current stage: those applied to `inputs` so far.
    pub(crate) steps: Vec<Step>,
    pub(crate) produce: Produce<T>,
    /// True if the records are exactly the output of the only input node in the dataset graph. The method
    /// `node` can then return that input, instead of adding a stage that decodes and encodes the records.
    is_stored: bool,
}

impl<T> Clone for Dataset<T> {
    fn clone(&self) -> Self {
        Dataset {
            engine: self.engine.clone(),
            inputs: self.inputs.clone(),
            steps: self.steps.clone(),
            produce: self.produce.clone(),
            is_stored: self.is_stored,
        }
    }
}

impl<T: 'static> Dataset<T> {
    /// Creates a dataset at the beginning of a stage (the user code between two shuffles).
    pub(crate) fn new(engine: &Arc<Engine>, inputs: Vec<Arc<Node>>, step: Step, produce: Produce<T>) -> Self {
        Dataset { engine: engine.clone(), inputs, steps: vec![step], produce, is_stored: false }
    }

    /// Adds a step, such as `map`, to the dataset's current stage, without a shuffle in between.
    pub(crate) fn then<U>(&self, step: Step, produce: Produce<U>) -> Dataset<U> {
        let steps = self.steps.iter().copied().chain([step]).collect();
        Dataset { engine: self.engine.clone(), inputs: self.inputs.clone(), steps, produce, is_stored: false }
    }

    /// Ends the current stage, and returns its node in the dataset graph. `write` produces the stage's output
    /// records.
    pub(crate) fn stage<U: Row>(
        &self,
        step: Option<Step>,
        write: impl Fn(&Task, &mut [Input], &mut Encoder<U>) -> Flow + Send + Sync + 'static,
    ) -> Arc<Node> {
        let steps = self.steps.iter().copied().chain(step).collect();
        let stage = self.engine.job.stage(steps, U::schema(), encoded(write));
        Arc::new(Node::Stage { stage, inputs: self.inputs.clone(), side: None })
    }

    pub(crate) fn map_as<U: 'static>(
        &self,
        step: Step,
        f: impl Fn(T) -> U + Send + Sync + 'static,
    ) -> Dataset<U> {
        let produce = self.produce.clone();
        let mapped = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(U) -> Flow| {
            produce(task, inputs, &mut |record| sink(step.call(|| f(record))))
        };
        self.then(step, Arc::new(mapped))
    }

    #[track_caller]
    pub fn map<U: 'static>(&self, f: impl Fn(T) -> U + Send + Sync + 'static) -> Dataset<U> {
        self.map_as(Step::here("map"), f)
    }

    #[track_caller]
    pub fn filter(&self, f: impl Fn(&T) -> bool + Send + Sync + 'static) -> Dataset<T> {
        let (step, produce) = (Step::here("filter"), self.produce.clone());
        let filtered = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(T) -> Flow| {
            produce(task, inputs, &mut |record| if step.call(|| f(&record)) { sink(record) } else { Ok(()) })
        };
        self.then(step, Arc::new(filtered))
    }

    #[track_caller]
    pub fn flat_map<U, I>(&self, f: impl Fn(T) -> I + Send + Sync + 'static) -> Dataset<U>
    where
        U: 'static,
        I: IntoIterator<Item = U>,
    {
        let (step, produce) = (Step::here("flat_map"), self.produce.clone());
        let flattened = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(U) -> Flow| {
            produce(task, inputs, &mut |record| {
                let mut items = step.call(|| f(record).into_iter());
                while let Some(item) = step.call(|| items.next()) {
                    sink(item)?;
                }
                Ok(())
            })
        };
        self.then(step, Arc::new(flattened))
    }

    /// Like [`flat_map`](Dataset::flat_map), but `f` emits each new record with `out(record)`. So `f` can
    /// iterate over data borrowed from its argument, and need not collect the new records first.
    #[track_caller]
    pub fn emit<U: 'static>(&self, f: impl Fn(T, &mut dyn FnMut(U)) + Send + Sync + 'static) -> Dataset<U> {
        self.emit_as(Step::here("emit"), move |record, out| {
            f(record, out);
            Ok::<_, Infallible>(())
        })
    }

    /// Like [`emit`](Dataset::emit), but `f` may fail. Its error then ends the whole computation.
    #[track_caller]
    pub fn try_emit<U: 'static, E: Display>(
        &self,
        f: impl Fn(T, &mut dyn FnMut(U)) -> Result<(), E> + Send + Sync + 'static,
    ) -> Dataset<U> {
        self.emit_as(Step::here("try_emit"), f)
    }

    fn emit_as<U: 'static, E: Display>(
        &self,
        step: Step,
        f: impl Fn(T, &mut dyn FnMut(U)) -> Result<(), E> + Send + Sync + 'static,
    ) -> Dataset<U> {
        let produce = self.produce.clone();
        let emitted = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(U) -> Flow| {
            produce(task, inputs, &mut |record| {
                let mut flow = Ok(());
                let done = step.call(|| {
                    f(record, &mut |new| {
                        if flow.is_ok() {
                            flow = sink(new);
                        }
                    })
                });
                flow?;
                done.map_err(|error| Error::step(step, error).into())
            })
        };
        self.then(step, Arc::new(emitted))
    }

    /// Pairs each record with the key that `f` computes for it.
    #[track_caller]
    pub fn key_by<K: 'static>(&self, f: impl Fn(&T) -> K + Send + Sync + 'static) -> Dataset<(K, T)> {
        self.map_as(Step::here("key_by"), move |record| (f(&record), record))
    }

    /// Keeps each record with the probability `fraction`. The same seed keeps the same records if they arrive
    /// in the same order, as they do directly from a source or after a sort.
    #[track_caller]
    pub fn sample(&self, fraction: f64, seed: u64) -> Dataset<T> {
        let (step, produce) = (Step::here("sample"), self.produce.clone());
        let sampled = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(T) -> Flow| {
            let mut state = seed ^ (task.partition as u64).wrapping_mul(0xD1B5_4A32_D192_ED03);
            produce(task, inputs, &mut |record| {
                if uniform(&mut state) < fraction { sink(record) } else { Ok(()) }
            })
        };
        self.then(step, Arc::new(sampled))
    }
}

/// Returns the next number of SplitMix64, scaled to the range from 0 up to but excluding 1.
fn uniform(state: &mut u64) -> f64 {
    *state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let mut mixed = *state;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1u64 << 53) as f64
}

impl<K: 'static, V: 'static> Dataset<(K, V)> {
    #[track_caller]
    pub fn map_values<W: 'static>(&self, f: impl Fn(V) -> W + Send + Sync + 'static) -> Dataset<(K, W)> {
        self.map_as(Step::here("map_values"), move |(key, value)| (key, f(value)))
    }
}

impl<T: Row> Dataset<T> {
    /// Returns a dataset that decodes its records from the output of a node of the dataset graph, starting at
    /// the column `from`.
    pub(crate) fn read(engine: &Arc<Engine>, node: Arc<Node>, from: usize, step: Step) -> Self {
        let produce = move |_: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(T) -> Flow| {
            while let Some(batch) = inputs[0].next()? {
                decode(&batch, from, sink)?;
            }
            Ok(())
        };
        let is_stored = from == 0;
        Dataset { is_stored, ..Dataset::new(engine, vec![node], step, Arc::new(produce)) }
    }

    pub(crate) fn from_source(engine: &Arc<Engine>, step: Step, source: impl Source + 'static) -> Self {
        let node = Arc::new(Node::Source { step, source: Box::new(source) });
        // A source's columns are not named `c0`, `c1` and so on, so its batches cannot be passed on
        // unchanged.
        Dataset { is_stored: false, ..Dataset::read(engine, node, 0, step) }
    }

    /// Returns the node of the dataset graph that produces the records as columns.
    pub(crate) fn node(&self) -> Arc<Node> {
        if self.is_stored {
            return self.inputs[0].clone();
        }
        let produce = self.produce.clone();
        self.stage(None, move |task, inputs, out| produce(task, inputs, &mut |record| out.push(&record)))
    }

    /// Returns the records of both datasets, including duplicates.
    #[track_caller]
    pub fn union(&self, other: &Dataset<T>) -> Dataset<T> {
        let union = Arc::new(Node::Union(vec![self.node(), other.node()]));
        Dataset::read(&self.engine, union, 0, Step::here("union"))
    }

    /// Redistributes the records over `partitions` partitions (at least one), by the hash of the whole
    /// record.
    #[track_caller]
    pub fn repartition(&self, partitions: usize) -> Dataset<T> {
        let node =
            Node::Shuffle { keys: T::width(), partitions: Some(partitions.max(1)), input: self.node() };
        Dataset::read(&self.engine, Arc::new(node), 0, Step::here("repartition"))
    }

    /// Caches the records when an action first computes them. They are kept in memory, and those that exceed
    /// the memory limit spill to disk.
    #[track_caller]
    pub fn persist(&self) -> Dataset<T> {
        let (step, input) = (Step::here("persist"), self.node());
        let cache = Cache::new(&self.engine.job, step, T::schema());
        Dataset::read(&self.engine, Arc::new(Node::Cache(cache, input)), 0, step)
    }

    /// Frees the records that [`persist`](Dataset::persist) has cached. The next action computes them again.
    pub fn unpersist(&self) {
        for input in &self.inputs {
            if let Node::Cache(cache, _) = &**input {
                cache.clear();
            }
        }
    }
}
