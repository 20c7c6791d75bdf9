//! Runs a task on an executor. This module wraps Ballista's execution engine, and adds cancellation, reports
//! of record counts, and error messages for the user.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use ballista_core::JobId;
use ballista_core::error::BallistaError;
use ballista_core::serde::protobuf::{
    RuntimeStatsReport, ShuffleWritePartition, TaskColumnStats, WindowStateReport,
};
use ballista_executor::execution_engine::{DefaultExecutionEngine, ExecutionEngine, QueryStageExecutor};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use quorate_dataset::cluster::{Attempt, Plan, Reports, SchemaMismatch, StageExec};
use quorate_dataset::datafusion::arrow::error::ArrowError;
use quorate_dataset::datafusion::error::{DataFusionError, Result};
use quorate_dataset::datafusion::execution::TaskContext;
use quorate_dataset::datafusion::physical_plan::metrics::MetricsSet;
use quorate_dataset::datafusion::prelude::SessionConfig;

use crate::jobs::Job;
use crate::reports;

/// `BEGIN` and `END` enclose a message for the user, so that it can be found in Ballista's long error text.
const BEGIN: &str = "message:";
const END: char = ';';

/// Extracts the message that [`for_user`] has embedded in a text.
pub fn message(text: &str) -> Option<String> {
    let (encoded, _) = text.split_once(BEGIN)?.1.split_once(END)?;
    String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()
}

#[derive(Default)]
pub struct Engine(DefaultExecutionEngine);

impl ExecutionEngine for Engine {
    fn create_query_stage_exec(
        &self,
        job: JobId,
        stage: usize,
        task: usize,
        partitions: Vec<usize>,
        plan: Plan,
        folder: &str,
        config: &SessionConfig,
    ) -> Result<Arc<dyn QueryStageExecutor>> {
        let reports = shared_folder(&plan).map(|shared| reports_folder(shared, &job));
        let inner = self.0.create_query_stage_exec(job, stage, task, partitions, plan, folder, config)?;
        Ok(Arc::new(Task { inner, reports }))
    }
}

/// Returns the folder in which the tasks of one of Ballista's jobs leave their record counts.
pub fn reports_folder(shared: PathBuf, job: &JobId) -> PathBuf {
    shared.join(format!("reports-{job}"))
}

/// Returns the job's temporary folder that all machines share, or `None` if the plan contains no `StageExec`.
fn shared_folder(plan: &Plan) -> Option<PathBuf> {
    if let Some(exec) = plan.downcast_ref::<StageExec>() {
        return Some(serde_json::from_str::<Job>(&exec.stage().job).ok()?.folder);
    }
    plan.children().into_iter().find_map(shared_folder)
}

#[derive(Debug)]
struct Task {
    inner: Arc<dyn QueryStageExecutor>,
    reports: Option<PathBuf>,
}

#[async_trait]
impl QueryStageExecutor for Task {
    async fn execute_query_stage(
        &self,
        task: usize,
        context: Arc<TaskContext>,
    ) -> Result<Vec<ShuffleWritePartition>> {
        let stages = Arc::new(Reports::default());
        let (_running, attempt) = tokio::sync::watch::channel(());
        let config = context
            .session_config()
            .clone()
            .with_extension(stages.clone())
            .with_extension(Arc::new(Attempt(attempt)));
        let written = self.inner.execute_query_stage(task, with_config(&context, config)).await;
        let written = written.map_err(for_driver)?;
        if let Some(folder) = &self.reports {
            reports::write(folder, stages.take())?;
        }
        Ok(written)
    }

    fn collect_plan_metrics(&self) -> Vec<MetricsSet> {
        self.inner.collect_plan_metrics()
    }

    fn collect_runtime_stats_reports(&self) -> Vec<RuntimeStatsReport> {
        self.inner.collect_runtime_stats_reports()
    }

    fn collect_window_state_reports(&self) -> Result<Vec<WindowStateReport>> {
        self.inner.collect_window_state_reports()
    }

    fn collect_column_stats(&self) -> Vec<TaskColumnStats> {
        self.inner.collect_column_stats()
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        self.inner.fmt(f)
    }
}

fn with_config(context: &TaskContext, config: SessionConfig) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(
        context.task_id(),
        context.session_id(),
        config,
        context.scalar_functions().clone(),
        context.higher_order_functions().clone(),
        context.aggregate_functions().clone(),
        context.window_functions().clone(),
        context.runtime_env(),
    ))
}

/// Converts a task's error for the driver, which coordinates the job. The error's type matters, because it
/// determines whether Ballista retries the task. The driver gets only the error's `Debug` text, so `for_user`
/// embeds the message in that text.
fn for_driver(error: DataFusionError) -> DataFusionError {
    let root = root(&error);
    if is_broken_transfer(root) {
        // Return an I/O error, the only kind that Ballista retries. If the sending executor is dead, the
        // retry fails to connect, and Ballista then knows that this executor's data is lost.
        log::warn!("a transfer broke off, the task will be tried again: {error}");
        return DataFusionError::IoError(std::io::Error::other(for_user(&error)));
    }
    match root {
        DataFusionError::External(cause) if cause.is::<BallistaError>() => error,
        DataFusionError::External(cause) if let Some(mismatch) = cause.downcast_ref::<SchemaMismatch>() => {
            DataFusionError::Execution(for_user(&mismatch.encode()))
        }
        DataFusionError::IoError(cause) => DataFusionError::IoError(std::io::Error::other(for_user(cause))),
        _ => DataFusionError::Execution(for_user(&quorate_dataset::Error::from(root))),
    }
}

/// Encodes a text so that [`message`] can extract it.
pub fn for_user(text: &dyn fmt::Display) -> String {
    format!("{BEGIN}{}{END}", BASE64_STANDARD.encode(text.to_string()))
}

/// Returns the root cause of an error, without the wrappers of DataFusion and Ballista.
fn root(error: &DataFusionError) -> &DataFusionError {
    let inner = error.find_root();
    match inner {
        DataFusionError::External(cause)
            if let Some(BallistaError::DataFusionError(cause)) = cause.downcast_ref::<BallistaError>() =>
        {
            root(cause)
        }
        _ => inner,
    }
}

/// Returns true if the error means that the transfer of shuffle data from another executor broke off.
fn is_broken_transfer(root: &DataFusionError) -> bool {
    match root {
        DataFusionError::External(cause) => match cause.downcast_ref::<BallistaError>() {
            Some(BallistaError::ArrowError(cause)) => matches!(**cause, ArrowError::IpcError(_)),
            _ => false,
        },
        DataFusionError::ArrowError(cause, _) => matches!(**cause, ArrowError::IpcError(_)),
        _ => false,
    }
}
