//! [`StageExec`]: a stage as a node of DataFusion's plan.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, OrderingRequirements, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, ReplaceChildrenOptions,
};
use futures::StreamExt;
use futures::future::ready;
use futures::stream::once;
use tokio::runtime::Handle;

use crate::attempt::Attempt;
use crate::report::{Report, Reports};
use crate::stage::{Input, Stage, Task, Threads};

/// The number of records read from an input.
#[derive(Default)]
struct Read {
    records: AtomicU64,
    has_ended: AtomicBool,
}

impl Read {
    /// Returns the number of records, or `None` if the input was not read to its end.
    fn total(&self) -> Option<u64> {
        self.has_ended.load(Ordering::Relaxed).then(|| self.records.load(Ordering::Relaxed))
    }
}

fn counted(stream: SendableRecordBatchStream, read: Arc<Read>) -> SendableRecordBatchStream {
    let schema = stream.schema();
    let end = once(ready(None));
    let counted = stream.map(Some).chain(end).filter_map(move |batch| {
        match &batch {
            Some(Ok(batch)) => drop(read.records.fetch_add(batch.num_rows() as u64, Ordering::Relaxed)),
            Some(Err(_)) => {}
            None => read.has_ended.store(true, Ordering::Relaxed),
        }
        ready(batch)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, counted))
}

/// The settings of a stage in one plan, apart from its inputs.
#[derive(Clone, Debug, Default)]
pub struct Setting {
    /// The stage's number in the plan. It is set only if the plan runs on a cluster.
    pub node: usize,
    /// If a task runs only some of the stage's partitions, it renumbers them from 0. This list then maps each
    /// of the task's numbers to the partition's number in the whole plan.
    pub partitions: Vec<usize>,
    /// Side data: a value that the process coordinating the job has computed for the stage, such as the key
    /// ranges of a sort. It is stored here rather than captured in a closure, so that it can be sent to
    /// executors.
    pub side: Option<RecordBatch>,
    /// Whether the stage reads only data from outside the plan, such as files. Errors of its inputs are then
    /// reported as errors of its first step.
    pub reads_source: bool,
}

/// Runs a [`Stage`] over the partitions of its inputs.
#[derive(Debug)]
pub struct StageExec {
    stage: Arc<Stage>,
    inputs: Vec<Arc<dyn ExecutionPlan>>,
    setting: Setting,
    metrics: ExecutionPlanMetricsSet,
    properties: Arc<PlanProperties>,
}

impl StageExec {
    /// Creates the query plan's node that runs `stage`. All inputs must have the same number of partitions.
    pub fn new(stage: Arc<Stage>, inputs: Vec<Arc<dyn ExecutionPlan>>, setting: Setting) -> Self {
        let partitions =
            inputs.first().map_or(1, |input| input.properties().output_partitioning().partition_count());
        let properties = PlanProperties::new(
            EquivalenceProperties::new(stage.schema.clone()),
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let metrics = ExecutionPlanMetricsSet::new();
        StageExec { stage, inputs, setting, metrics, properties: Arc::new(properties) }
    }

    fn with_inputs(&self, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self::new(self.stage.clone(), inputs, self.setting.clone()))
    }

    pub fn with_setting(&self, setting: Setting) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self::new(self.stage.clone(), self.inputs.clone(), setting))
    }

    pub fn stage(&self) -> &Stage {
        &self.stage
    }

    pub fn setting(&self) -> &Setting {
        &self.setting
    }
}

impl DisplayAs for StageExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let names: Vec<&str> = self.stage.steps.iter().map(|step| step.name).collect();
        write!(f, "StageExec: {}", names.join(", "))
    }
}

impl ExecutionPlan for StageExec {
    fn name(&self) -> &str {
        "StageExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inputs.iter().collect()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    /// Declares the existing order of each input as required. The stage may depend on that order, and an
    /// optimizer could otherwise remove the sort that produces it.
    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        let order =
            |input: &Arc<dyn ExecutionPlan>| input.properties().output_ordering().cloned().map(Into::into);
        self.inputs.iter().map(order).collect()
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false; self.inputs.len()]
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.with_inputs(children))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.with_inputs(children))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut builder = RecordBatchReceiverStream::builder(self.stage.schema.clone(), 2);
        let config = context.session_config();
        let reports = config.get_extension::<Reports>();
        let (threads, attempt) = (config.get_extension::<Threads>(), config.get_extension::<Attempt>());
        let task = Task {
            partition: self.setting.partitions.get(partition).copied().unwrap_or(partition),
            context: context.clone(),
            runtime: Handle::current(),
            out: builder.tx(),
            counters: Mutex::default(),
            side: self.setting.side.clone(),
            thread: threads.and_then(|threads| threads.begin()),
        };
        let (mut inputs, mut reads) = (vec![], vec![]);
        for input in &self.inputs {
            let mut stream = input.execute(partition, context.clone())?;
            if reports.is_some() {
                let read = Arc::new(Read::default());
                stream = counted(stream, read.clone());
                reads.push(read);
            }
            let mut input = Input::new(stream, &task);
            input.source = self.stage.steps.first().copied().filter(|_| self.setting.reads_source);
            inputs.push(input);
        }
        let (stage, metrics, node) = (self.stage.clone(), self.metrics.clone(), self.setting.node);
        builder.spawn_blocking(move || {
            let (written, at) = (stage.run(&task, &mut inputs)?, task.partition);
            let counters = task.counters.into_inner().unwrap_or_else(PoisonError::into_inner);
            for (name, total) in &counters {
                MetricBuilder::new(&metrics).counter(name.clone(), partition).add(*total as usize);
            }
            if let Some(reports) = reports {
                let read = reads.iter().map(|read| read.total()).collect();
                reports.add(Report { node, partition: at, read, written, counters });
            }
            Ok(())
        });
        Ok(match attempt {
            Some(attempt) => attempt.limit(builder.build()),
            None => builder.build(),
        })
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

/// Adds the counters of all finished tasks of a plan to `totals`.
pub fn counters(plan: &Arc<dyn ExecutionPlan>, totals: &mut BTreeMap<String, u64>) {
    if plan.is::<StageExec>() {
        for metric in plan.metrics().iter().flat_map(MetricsSet::iter) {
            *totals.entry(metric.value().name().to_owned()).or_default() += metric.value().as_usize() as u64;
        }
    }
    for input in plan.children() {
        counters(input, totals);
    }
}
