//! Implements `persist` on a cluster: each partition is saved as a file, in a folder that all machines can
//! reach.

use std::path::Path;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use quorate_filesystem::{File, NewFile, Purpose};

use crate::encode::{decode, encoded, first, records, single};
use crate::error::Error;
use crate::exec::{Setting, StageExec};
use crate::job::Job;
use crate::plan::Plan;
use crate::remote::run;
use crate::row::Row;
use crate::stage::{Input, Stage, Task};
use crate::step::{Flow, Step};

/// The stages that write and read the files of a dataset that is persisted on a cluster.
pub struct Stored {
    write: Arc<Stage>,
    read: Arc<Stage>,
}

impl Stored {
    pub fn new(job: &Job, step: Step, schema: SchemaRef) -> Self {
        let (write_schema, read_schema) = (schema.clone(), schema);
        let written = encoded::<(u64, String)>(move |task, inputs, out| {
            out.push(&(task.partition as u64, write(step, &write_schema, task, inputs)?))
        });
        let read = move |_: &Task, inputs: &mut [Input], out: &mut dyn FnMut(RecordBatch) -> Flow| {
            while let Some(batch) = inputs[0].next()? {
                decode(&batch, 0, &mut |path: String| read(step, &path, out))?;
            }
            Ok(())
        };
        Stored {
            write: job.stage(vec![step], <(u64, String)>::schema(), written),
            read: job.stage(vec![step], read_schema, Arc::new(read)),
        }
    }

    /// Runs `input`, writes each partition to a file in `folder`, and returns the paths in partition order.
    pub async fn fill(&self, input: Plan, folder: &Path, context: &Arc<TaskContext>) -> Result<Vec<String>> {
        let side = Some(single(folder.to_string_lossy().into_owned())?);
        let setting = Setting { side, ..Setting::default() };
        let plan = StageExec::new(self.write.clone(), vec![input], setting);
        let output = run(Arc::new(plan), context).await?;
        let mut files: Vec<(u64, String)> = records(output.partitions.concat())?;
        files.sort();
        Ok(files.into_iter().map(|(_, path)| path).collect())
    }

    pub fn plan(&self, paths: Vec<String>) -> Result<Plan> {
        let partitions: Result<Vec<_>> = paths.into_iter().map(|path| Ok(vec![single(path)?])).collect();
        let source = MemorySourceConfig::try_new(&partitions?, String::schema(), None)?;
        let input = DataSourceExec::from_data_source(source);
        Ok(Arc::new(StageExec::new(self.read.clone(), vec![input], Setting::default())))
    }
}

fn write(step: Step, schema: &SchemaRef, task: &Task, inputs: &mut [Input]) -> Flow<String> {
    let folder: String = first(task.side.as_ref())?;
    let failed =
        |error: &dyn std::fmt::Display| Error::step(step, format!("cannot write to {folder}: {error}"));
    let file = NewFile::create(Path::new(&folder), "persist-", Purpose::Temporary)
        .map_err(|error| failed(&error))?;
    let mut writer = StreamWriter::try_new_buffered(file.clone(), schema).map_err(|error| failed(&error))?;
    while let Some(batch) = inputs[0].next()? {
        writer.write(&batch).map_err(|error| failed(&error))?;
    }
    writer.finish().map_err(|error| failed(&error))?;
    writer.flush().map_err(|error| failed(&error))?;
    let name = file.keep().map_err(|error| failed(&error))?;
    Ok(Path::new(&folder).join(name).to_string_lossy().into_owned())
}

fn read(step: Step, path: &str, out: &mut dyn FnMut(RecordBatch) -> Flow) -> Flow {
    let failed = |error: &dyn std::fmt::Display| Error::step(step, format!("cannot read {path}: {error}"));
    let file = File::open(Path::new(path)).map_err(|error| failed(&error))?;
    for batch in StreamReader::try_new_buffered(file, None).map_err(|error| failed(&error))? {
        out(batch.map_err(|error| failed(&error))?)?;
    }
    Ok(())
}
