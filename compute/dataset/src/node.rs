//! What a dataset is made from: a graph of stages, shuffles and sorts, and its translation to a DataFusion
//! plan.
//!
//! | node | in the plan |
//! |---|---|
//! | source | the plan that the source itself returns |
//! | stage | [`StageExec`] |
//! | shuffle | `RepartitionExec`, by the hash of the leading columns |
//! | sort | `SortExec` in each partition, which can spill to disk |
//! | union | `UnionExec` |
//! | range | a job that samples the keys, then a stage, a shuffle and a sort |
//! | cache | a scan of the persisted batches, after a job that computes them if there are none yet |
//!
//! The plan is final: no optimizer runs over it, so no step that a stage depends on is reordered or removed.
//! A dataset that is used twice is in the plan twice.

use std::sync::Arc;

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::union::UnionExec;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::cache::Cache;
use crate::error::Error;
use crate::exec::{Setting, StageExec};
use crate::plan::{Plan, shuffle, sort};
use crate::remote::run;
use crate::stage::Stage;
use crate::step::Step;

/// A source of data. Nothing is read before a plan is made.
pub trait Source: Send + Sync {
    /// Describes what this source reads, such as its files or its query.
    fn describe(&self) -> String;

    /// Returns true if the source reads only external data, such as files, and runs no other steps. An error
    /// from such a source is attributed to the step that reads the source.
    fn is_leaf(&self) -> bool {
        true
    }

    fn plan(&self, context: Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>>;
}

pub enum Node {
    Source {
        step: Step,
        source: Box<dyn Source>,
    },
    Stage {
        stage: Arc<Stage>,
        inputs: Vec<Arc<Node>>,
        /// Extra data that the stage receives besides its inputs, such as the folder to write files to.
        side: Option<RecordBatch>,
    },
    /// Sends records that are equal in their first `keys` columns to the same partition.
    Shuffle {
        keys: usize,
        partitions: Option<usize>,
        input: Arc<Node>,
    },
    /// Sorts each partition by some columns.
    Sort {
        columns: std::ops::Range<usize>,
        input: Arc<Node>,
    },
    Union(Vec<Arc<Node>>),
    Range(Range),
    Cache(Cache, Arc<Node>),
}

/// A sort of the whole dataset by range partitioning. The stage `sample` samples the keys, and the stage
/// `route` sends each record to the partition for its key's range.
pub struct Range {
    pub input: Arc<Node>,
    pub sample: Arc<Stage>,
    pub route: Arc<Stage>,
    /// Computes the keys at which partitions begin. Its arguments are the sampled keys, the number of
    /// partitions, and `descending`.
    pub bounds: fn(&[RecordBatch], usize, bool) -> Result<RecordBatch>,
    pub keys: usize,
    pub descending: bool,
}

/// Translates nodes of the dataset graph into a DataFusion plan.
#[derive(Clone)]
pub struct Planner {
    pub context: Arc<TaskContext>,
    /// If true, planning runs the computations that the plan depends on: those that sample keys or fill a
    /// cache. If false, the plan can be shown, but not run.
    pub runs_jobs: bool,
}

impl Planner {
    pub fn plan<'a>(&'a self, node: &'a Node) -> BoxFuture<'a, Result<Plan>> {
        async move {
            match node {
                Node::Source { step, source } => {
                    let plan = source.plan(self.context.clone()).await;
                    plan.map_err(|error| Error::step(*step, Error::from(error)).into())
                }
                Node::Stage { stage, inputs, side } => {
                    let is_leaf = |input: &Arc<Node>| matches!(&**input, Node::Source { source, .. } if source.is_leaf());
                    let reads_source = inputs.iter().all(is_leaf);
                    let setting = Setting { side: side.clone(), reads_source, ..Setting::default() };
                    Ok(Arc::new(StageExec::new(stage.clone(), self.plan_all(inputs).await?, setting)) as Plan)
                }
                Node::Shuffle { keys, partitions, input } => {
                    shuffle(self.plan(input).await?, *keys, partitions.unwrap_or(self.partitions()))
                }
                Node::Sort { columns, input } => sort(self.plan(input).await?, columns.clone(), false),
                Node::Union(inputs) => UnionExec::try_new(self.plan_all(inputs).await?),
                Node::Range(range) => self.plan_range(range).await,
                Node::Cache(cache, input) => match cache.plan() {
                    Some(plan) => plan,
                    None if self.runs_jobs => cache.fill(self.plan(input).await?, &self.context).await,
                    None => self.plan(input).await,
                },
            }
        }
        .boxed()
    }

    async fn plan_all(&self, nodes: &[Arc<Node>]) -> Result<Vec<Plan>> {
        let mut plans = vec![];
        for node in nodes {
            plans.push(self.plan(node).await?);
        }
        Ok(plans)
    }

    fn partitions(&self) -> usize {
        self.context.session_config().target_partitions()
    }

    async fn plan_range(&self, range: &Range) -> Result<Plan> {
        let side = if self.runs_jobs && self.partitions() > 1 {
            let input = self.plan(&range.input).await?;
            let sample = StageExec::new(range.sample.clone(), vec![input], Setting::default());
            let samples = run(Arc::new(sample), &self.context).await?.partitions.concat();
            Some((range.bounds)(&samples, self.partitions(), range.descending)?)
        } else {
            None
        };
        let setting = Setting { side, ..Setting::default() };
        let route = StageExec::new(range.route.clone(), vec![self.plan(&range.input).await?], setting);
        let shuffled = shuffle(Arc::new(route), 1, self.partitions())?;
        sort(shuffled, 1..1 + range.keys, range.descending)
    }
}

impl Node {
    fn inputs(&self) -> &[Arc<Node>] {
        match self {
            Node::Source { .. } => &[],
            Node::Stage { inputs, .. } | Node::Union(inputs) => inputs,
            Node::Shuffle { input, .. } | Node::Sort { input, .. } | Node::Cache(_, input) => {
                std::slice::from_ref(input)
            }
            Node::Range(range) => std::slice::from_ref(&range.input),
        }
    }

    /// Returns the lines of text that describe this node in a lineage. Returns `None` if the node is shown as
    /// part of the stage that reads it.
    fn describe(&self) -> Option<Vec<String>> {
        match self {
            Node::Source { .. } | Node::Shuffle { .. } | Node::Sort { .. } => None,
            Node::Stage { stage, inputs, .. } => {
                let mut lines: Vec<String> = stage.steps.iter().map(Step::to_string).collect();
                if let [input] = &inputs[..]
                    && let Node::Source { source, .. } = &**input
                {
                    lines[0] = format!("{}: {}", lines[0], source.describe());
                }
                Some(lines)
            }
            Node::Union(_) => Some(vec!["union".to_owned()]),
            Node::Range(range) => Some(range.route.steps.iter().map(Step::to_string).collect()),
            Node::Cache(cache, _) => Some(vec![cache.to_string()]),
        }
    }

    /// Appends the stages that lead to this node to `out`. Returns the numbers of the stages that produce
    /// the node's output.
    fn write_lineage(self: &Arc<Self>, out: &mut Lineage) -> Vec<usize> {
        if let Some((_, stages)) = out.known.iter().find(|(node, _)| Arc::ptr_eq(node, self)) {
            return stages.clone();
        }
        let mut stages: Vec<usize> =
            self.inputs().iter().flat_map(|input| input.write_lineage(out)).collect();
        if let Some(lines) = self.describe() {
            out.stages += 1;
            let from: Vec<String> = stages.iter().map(|stage| format!("stage {stage}")).collect();
            let from = if from.is_empty() { String::new() } else { format!(", from {}", from.join(" and ")) };
            out.text.push_str(&format!("stage {}{from}\n    {}\n", out.stages, lines.join("\n    ")));
            stages = vec![out.stages];
        }
        out.known.push((self.clone(), stages.clone()));
        stages
    }

    /// Describes all steps that lead to this node, by stage.
    pub fn lineage(self: &Arc<Self>) -> String {
        let mut lineage = Lineage::default();
        self.write_lineage(&mut lineage);
        lineage.text
    }
}

#[derive(Default)]
struct Lineage {
    text: String,
    stages: usize,
    /// The nodes that are already described, each with the numbers of the stages that produce its output.
    known: Vec<(Arc<Node>, Vec<usize>)>,
}
