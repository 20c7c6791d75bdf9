//! Serializes DataFusion plans. A *stage*, a step of a plan that runs the user's code, contains closures,
//! which cannot be sent to another process. So a stage is encoded as the description of its job, plus the
//! stage's number within that job. The receiver builds the job's stages again. This is why all processes must
//! run the same build of the program.

use std::collections::VecDeque;
use std::fmt;
use std::io::Cursor;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};

use ballista_core::serde::BallistaPhysicalExtensionCodec;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use quorate_dataset::cluster::{
    FenceExec, Plan, Setting, Stage, StageExec, checked_function, decode_scan, encode_scan, extreme,
    is_extreme, is_sum, mean_of_durations, sum,
};
use quorate_dataset::datafusion::arrow::ipc::reader::StreamReader;
use quorate_dataset::datafusion::arrow::ipc::writer::StreamWriter;
use quorate_dataset::datafusion::arrow::record_batch::RecordBatch;
use quorate_dataset::datafusion::error::{DataFusionError, Result};
use quorate_dataset::datafusion::execution::TaskContext;
use quorate_dataset::datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use quorate_dataset::{Context, Settings};
use serde::{Deserialize, Serialize};

use crate::jobs::{Job, Jobs};
use crate::keys::connect;
use crate::store::Access;
use crate::task::for_user;

/// The prefix that distinguishes an encoded stage from other operators.
const STAGE: &[u8] = b"quorate stage\n";

/// A [`FenceExec`] has nothing but its input.
const FENCE: &[u8] = b"quorate fence";

/// Marks the overflow-checked `sum` that `quorate_dataset` uses in place of DataFusion's `sum`.
const SUM: &[u8] = b"quorate sum";

/// Marks the other functions that `quorate_dataset` replaces. These are `min`, `max`, `avg`, and the
/// overflow-checked operators. The decoder tells them apart by name.
const CHECKED: &[u8] = b"quorate checked";

/// The number of jobs whose stages are cached. The stages of other jobs are rebuilt when a task needs them.
const READY_JOBS: usize = 8;

pub struct Codec {
    jobs: Arc<Jobs>,
    /// Access to Quorate's key-value store, for jobs that read keys.
    store: Access,
    /// Whether jobs may run shell commands in this process.
    allows_commands: bool,
    ready: Mutex<VecDeque<(Arc<str>, Context)>>,
    others: BallistaPhysicalExtensionCodec,
}

/// The JSON header of an encoded stage. It is followed by any data that the job's scheduler has computed for
/// the stage (`Setting::side`).
#[derive(Deserialize, Serialize)]
struct Header {
    job: String,
    number: usize,
    node: usize,
    partitions: Vec<usize>,
    reads_source: bool,
}

impl Codec {
    pub fn new(jobs: Arc<Jobs>, store: Access, allows_commands: bool) -> Self {
        let others = BallistaPhysicalExtensionCodec::default();
        Codec { jobs, store, allows_commands, ready: Mutex::default(), others }
    }

    fn stage(&self, job: &str, number: usize, context: &TaskContext) -> Result<Arc<Stage>> {
        let failed = |cause: String| DataFusionError::Plan(for_user(&cause));
        let mut ready = self.ready.lock().unwrap_or_else(PoisonError::into_inner);
        if !ready.iter().any(|(known, _)| **known == *job) {
            let partitions = context.session_config().target_partitions();
            let cx = Context::replay(job, &Settings { partitions, ..Settings::default() });
            connect(&cx, &self.store);
            let description: Job = serde_json::from_str(job).map_err(|error| failed(error.to_string()))?;
            catch_unwind(AssertUnwindSafe(|| self.jobs.build(&cx, &description))).map_err(|_| {
                failed(format!("the job {} panicked while it made its stages", description.name))
            })??;
            ready.truncate(READY_JOBS - 1);
            ready.push_front((job.into(), cx));
        }
        let cx = ready.iter().find(|(known, _)| **known == *job).map(|(_, cx)| cx);
        let stage = cx.and_then(|cx| cx.stage(number));
        let stage = stage.ok_or_else(|| failed(format!("a job made no stage {number} the second time")))?;
        if !self.allows_commands && stage.steps.iter().any(|step| step.name == "pipe") {
            return Err(failed("an executor runs no commands unless it has --allow-commands".into()));
        }
        Ok(stage)
    }
}

impl PhysicalExtensionCodec for Codec {
    fn try_encode(
        &self,
        node: Plan,
        out: &mut Vec<u8>,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        if let Some(scan) = encode_scan(&node) {
            out.extend(scan?);
            return Ok(());
        }
        if node.is::<FenceExec>() {
            out.extend_from_slice(FENCE);
            return Ok(());
        }
        let Some(exec) = node.downcast_ref::<StageExec>() else {
            return self.others.try_encode(node, out, converter);
        };
        let (stage, setting) = (exec.stage(), exec.setting());
        let header = Header {
            job: stage.job.to_string(),
            number: stage.number,
            node: setting.node,
            partitions: setting.partitions.clone(),
            reads_source: setting.reads_source,
        };
        out.extend_from_slice(STAGE);
        serde_json::to_writer(&mut *out, &header).map_err(external)?;
        out.push(b'\n');
        if let Some(side) = &setting.side {
            let mut writer = StreamWriter::try_new(out, &side.schema())?;
            writer.write(side)?;
            writer.finish()?;
        }
        Ok(())
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Plan],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        if let Some(scan) = decode_scan(bytes, inputs) {
            return scan;
        }
        if bytes == FENCE {
            return FenceExec::over(inputs.to_vec());
        }
        let Some(rest) = bytes.strip_prefix(STAGE) else {
            return self.others.try_decode(bytes, inputs, context, converter);
        };
        let end = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
        let header: Header = serde_json::from_slice(&rest[..end]).map_err(external)?;
        let Header { job, number, node, partitions, reads_source } = header;
        let stage = self.stage(&job, number, context)?;
        let side = read_side(rest.get(end + 1..).unwrap_or_default())?;
        let setting = Setting { node, partitions, side, reads_source };
        Ok(Arc::new(StageExec::new(stage, inputs.to_vec(), setting)))
    }

    fn try_encode_udf(&self, function: &ScalarUDF, out: &mut Vec<u8>) -> Result<()> {
        if checked_function(function.name()).as_ref() == Some(function) {
            out.extend_from_slice(CHECKED);
            return Ok(());
        }
        self.others.try_encode_udf(function, out)
    }

    fn try_decode_udf(&self, name: &str, bytes: &[u8]) -> Result<Arc<ScalarUDF>> {
        match checked_function(name) {
            Some(function) if bytes == CHECKED => Ok(Arc::new(function)),
            _ => self.others.try_decode_udf(name, bytes),
        }
    }

    /// Writes a marker for the aggregate functions of `quorate_dataset`. Without a marker, the decoder would
    /// look the function up by name, and find DataFusion's function of the same name.
    fn try_encode_udaf(&self, function: &AggregateUDF, out: &mut Vec<u8>) -> Result<()> {
        if is_sum(function) {
            out.extend_from_slice(SUM);
            return Ok(());
        }
        if is_extreme(function) || *function == mean_of_durations() {
            out.extend_from_slice(CHECKED);
            return Ok(());
        }
        self.others.try_encode_udaf(function, out)
    }

    fn try_decode_udaf(&self, name: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
        match bytes {
            SUM => Ok(Arc::new(sum())),
            CHECKED => Ok(Arc::new(extreme(name).unwrap_or_else(mean_of_durations))),
            _ => self.others.try_decode_udaf(name, bytes),
        }
    }
}

fn external(error: serde_json::Error) -> DataFusionError {
    DataFusionError::External(error.into())
}

fn read_side(bytes: &[u8]) -> Result<Option<RecordBatch>> {
    if bytes.is_empty() {
        return Ok(None);
    }
    Ok(StreamReader::try_new(Cursor::new(bytes), None)?.next().transpose()?)
}

impl fmt::Debug for Codec {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("Codec")
    }
}
