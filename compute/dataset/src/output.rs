//! Saves a dataset as a folder of files, or as one file.
//!
//! Tasks write into a hidden folder beside the output, each under a unique name, and report what they have
//! written. Once all tasks have succeeded, the files get their final names, and then the hidden folder is
//! renamed to the output's name. So whatever exists under the output's name is complete. A failure removes
//! the hidden folder. [`filesystem::publish`] says how saving differs in a bucket.

use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::parquet::arrow::ArrowWriter;
use datafusion::parquet::basic::Compression;
use datafusion::parquet::file::properties::WriterProperties;
use quorate_filesystem::{self as filesystem, NewFile, Purpose};
use quorate_reader::{Format, Options};

use crate::context::Context;
use crate::dataset::Dataset;
use crate::encode::{Encoder, encoded, first, records, single};
use crate::engine::Engine;
use crate::error::Error;
use crate::line::Line;
use crate::node::Node;
use crate::row::{Row, Text};
use crate::source::files::ColumnFiles;
use crate::source::table::{Columns, Table, Whole};
use crate::stage::{Input, Stage, Task};
use crate::step::{Flow, Step};

/// A file that a task has written.
#[derive(Clone, Debug)]
pub struct Part {
    pub partition: u64,
    /// The file's name in the hidden folder into which tasks write.
    pub name: String,
    pub records: u64,
}

/// Writes one partition to a file, and returns the number of records.
type WritePart = dyn Fn(&Task, &mut [Input], &mut NewFile) -> Flow<u64> + Send + Sync;

/// Writes the rows of a table in some format.
pub trait TableWriter: Send {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()>;

    /// Finishes the file. It is called once, after the last row.
    fn finish(&mut self) -> io::Result<()>;
}

/// Gives the files in the temporary folder `partial` their final names, and publishes them as the output
/// `folder`. Any process may repeat the call until it succeeds.
///
/// # Errors
/// Fails if something else already exists under the output's name.
pub fn commit(partial: &Path, parts: &[Part], extension: &str, folder: &Path) -> io::Result<()> {
    let names = |part: &Part| (part.name.clone(), format!("part-{:05}{extension}", part.partition));
    filesystem::publish(partial, &parts.iter().map(names).collect::<Vec<_>>(), folder)
}

/// Like [`commit`], but for an output that is a single file: renames the only file in `parts` to `file`.
pub fn commit_file(partial: &Path, parts: &[Part], file: &Path) -> io::Result<()> {
    let [part] = parts else {
        return Err(io::Error::other(format!("there are {} parts for one file", parts.len())));
    };
    filesystem::publish_file(partial, &part.name, file)
}

/// A new hidden folder beside the output, into which tasks write. Dropping this value removes the folder,
/// unless `is_kept` is set.
struct Partial {
    path: PathBuf,
    is_kept: bool,
}

impl Partial {
    fn beside(folder: &Path) -> io::Result<Self> {
        filesystem::check_free(folder)?;
        // Cut the unique name to 16 characters, to leave room for the output's name in a 255-byte file name.
        let path = filesystem::hidden_beside(folder, &format!("partial-{:.16}", filesystem::unique_name()))?;
        filesystem::create_private_folder(&path)?;
        Ok(Partial { path, is_kept: false })
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        if !self.is_kept {
            // If this fails, only a hidden folder is left behind.
            let _ = filesystem::remove_folder(&self.path);
        }
    }
}

fn write_part(step: Step, task: &Task, inputs: &mut [Input], write: &WritePart) -> Flow<(u64, Text, u64)> {
    let folder: String = first(task.side.as_ref())?;
    let failed = |error: io::Error| Error::step(step, format!("cannot write to {folder}: {error}"));
    let mut part = NewFile::create(Path::new(&folder), "task-", Purpose::Output).map_err(failed)?;
    let records = write(task, inputs, &mut part)?;
    let name = part.keep().map_err(failed)?;
    Ok((task.partition as u64, Text::from(name), records))
}

/// A dataset that is ready to be saved, with one file for each partition.
pub struct FileOutput {
    engine: Arc<Engine>,
    stage: Arc<Stage>,
    inputs: Vec<Arc<Node>>,
    extension: &'static str,
    is_file: bool,
}

impl FileOutput {
    /// Makes the output a single file instead of a folder. The output must have only one partition.
    pub fn into_file(self) -> Self {
        FileOutput { is_file: true, ..self }
    }

    pub fn is_file(&self) -> bool {
        self.is_file
    }

    /// Returns the extension of the output's files.
    pub fn extension(&self) -> &'static str {
        self.extension
    }

    /// Writes a file for each partition into an existing folder.
    pub fn write(&self, folder: &Path) -> Result<Vec<Part>, Error> {
        let side = Some(single(folder.to_string_lossy().into_owned())?);
        let node = Node::Stage { stage: self.stage.clone(), inputs: self.inputs.clone(), side };
        let written = self.engine.collect(Arc::new(node))?;
        let parts = records::<(u64, String, u64)>(written.into_iter().flatten())?;
        Ok(parts.into_iter().map(|(partition, name, records)| Part { partition, name, records }).collect())
    }

    /// Writes the files into a new folder, and returns the number of records.
    pub fn save(&self, folder: &Path) -> Result<u64, Error> {
        let failed = |error: io::Error| Error::Output { path: folder.to_owned(), cause: error.to_string() };
        let mut partial = Partial::beside(folder).map_err(failed)?;
        let parts = self.write(&partial.path)?;
        let committed = match self.is_file {
            true => commit_file(&partial.path, &parts, folder),
            false => commit(&partial.path, &parts, self.extension, folder),
        };
        // In a bucket, a rename may still take effect after its request has failed. So keep the partial
        // folder. If it were being removed during such a late rename, only some of the files would be
        // published.
        let is_refused = committed.as_ref().is_err_and(|error| error.kind() == ErrorKind::AlreadyExists);
        partial.is_kept = filesystem::is_in_bucket(folder) && !is_refused;
        committed.map_err(failed)?;
        Ok(parts.iter().map(|part| part.records).sum())
    }
}

impl<T: 'static> Dataset<T> {
    fn output(&self, step: Step, extension: &'static str, write: Arc<WritePart>) -> FileOutput {
        let steps = self.steps.iter().copied().chain([step]).collect();
        let written = encoded(move |task, inputs, out| out.push(&write_part(step, task, inputs, &*write)?));
        let stage = self.engine.job.stage(steps, <(u64, Text, u64)>::schema(), written);
        FileOutput {
            engine: self.engine.clone(),
            stage,
            inputs: self.inputs.clone(),
            extension,
            is_file: false,
        }
    }

    /// Writes each record as a [`Line`] into files in a new folder, one for each partition, and returns the
    /// number of records.
    #[track_caller]
    pub fn save_as_text(&self, folder: impl AsRef<Path>) -> Result<u64, Error>
    where
        T: Line,
    {
        self.text_output(Step::here("save_as_text")).save(folder.as_ref())
    }

    /// Returns an output that saves the records as lines of text. Nothing is written yet.
    pub fn text_output(&self, step: Step) -> FileOutput
    where
        T: Line,
    {
        let produce = self.produce.clone();
        let write = move |task: &Task, inputs: &mut [Input], file: &mut NewFile| {
            let (mut records, mut file) = (0, BufWriter::with_capacity(1 << 16, file));
            let failed = |error| Error::step(step, format!("cannot write the output: {error}"));
            produce(task, inputs, &mut |record| {
                records += 1;
                record.write(&mut file).and_then(|()| file.write_all(b"\n")).map_err(failed)?;
                Ok(())
            })?;
            file.flush().map_err(failed)?;
            Ok(records)
        };
        self.output(step, "", Arc::new(write))
    }
}

impl Context {
    /// Returns an output for the result of a query, without running the query yet. The output has one file
    /// per partition, or a single file if `in_one_file` is set. `writer` creates the writer of each file.
    pub fn sql_output(
        &self,
        step: Step,
        query: &str,
        in_one_file: bool,
        extension: &'static str,
        writer: impl Fn(&SchemaRef, Box<dyn Write + Send>) -> Box<dyn TableWriter> + Send + Sync + 'static,
    ) -> FileOutput {
        let mut rows = self.sql_as_text(query);
        if in_one_file {
            let answer = Columns(Table::Query(query.to_owned(), self.session().state_weak_ref()));
            rows.inputs = vec![Arc::new(Node::Source { step, source: Box::new(Whole(answer)) })];
        }
        let write = move |_: &Task, inputs: &mut [Input], file: &mut NewFile| {
            let failed = |error| Error::step(step, format!("cannot write the output: {error}"));
            let file = BufWriter::with_capacity(1 << 16, file.clone());
            let (mut rows, mut writer) = (0, writer(&inputs[0].schema(), Box::new(file)));
            while let Some(batch) = inputs[0].next()? {
                rows += batch.num_rows() as u64;
                writer.write(&batch).map_err(failed)?;
            }
            writer.finish().map_err(failed)?;
            Ok(rows)
        };
        rows.output(step, extension, Arc::new(write))
    }
}

impl<T: Row> Dataset<T> {
    /// Writes Parquet files into a new folder, one for each partition, and returns the number of records.
    #[track_caller]
    pub fn save_as_parquet(&self, folder: impl AsRef<Path>, columns: &[&str]) -> Result<u64, Error> {
        let (step, produce) = (Step::here("save_as_parquet"), self.produce.clone());
        let schema = T::schema();
        if schema.fields().len() != columns.len() {
            let (names, columns) = (columns.len(), schema.fields().len());
            return Err(Error::step(step, format!("there are {names} names for {columns} columns")));
        }
        let named =
            schema.fields().iter().zip(columns).map(|(field, &name)| Field::clone(field).with_name(name));
        let schema = Arc::new(Schema::new(named.collect::<Vec<_>>()));
        let write = move |task: &Task, inputs: &mut [Input], file: &mut NewFile| {
            write_parquet(step, file, &schema, |out| {
                let (mut records, mut encoder) = (0, Encoder::<T>::new(out));
                produce(task, inputs, &mut |record| {
                    records += 1;
                    encoder.push(&record)
                })?;
                encoder.flush()?;
                Ok(records)
            })
        };
        self.output(step, ".parquet", Arc::new(write)).save(folder.as_ref())
    }
}

impl<T: Row> Dataset<T> {
    /// Saves the dataset as Parquet in a new folder, and returns a dataset that reads from there. The new
    /// dataset's lineage begins at those files, so the earlier steps are not computed again.
    #[track_caller]
    pub fn checkpoint(&self, folder: impl AsRef<Path>) -> Result<Dataset<T>, Error> {
        let (step, folder) = (Step::here("checkpoint"), folder.as_ref());
        let columns: Vec<String> = (0..T::width()).map(|at| format!("c{at}")).collect();
        self.save_as_parquet(folder, &columns.iter().map(String::as_str).collect::<Vec<_>>())?;
        let pattern = folder.to_string_lossy().into_owned();
        let options = Options::default();
        let source = ColumnFiles { format: Format::Parquet, pattern, options, columns, types: T::types() };
        Ok(Dataset::from_source(&self.engine, step, source))
    }
}

fn write_parquet(
    step: Step,
    file: &mut NewFile,
    schema: &SchemaRef,
    produce: impl FnOnce(&mut dyn FnMut(RecordBatch) -> Flow) -> Flow<u64>,
) -> Flow<u64> {
    let failed = |error| Error::step(step, format!("cannot write the output: {error}"));
    let mut writer = ParquetWriter::new(schema, Box::new(file.clone()));
    let records = produce(&mut |batch| Ok(writer.write(&batch).map_err(failed)?))?;
    writer.finish().map_err(failed)?;
    Ok(records)
}

/// Writes a Parquet file. The column names come from `schema`, not from the batches that are written.
pub struct ParquetWriter {
    schema: SchemaRef,
    /// The writer, or the error from creating it, which `write` and `finish` then return.
    writer: Result<ArrowWriter<Box<dyn Write + Send>>, String>,
}

impl ParquetWriter {
    pub fn new(schema: &SchemaRef, out: Box<dyn Write + Send>) -> Self {
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let writer = ArrowWriter::try_new(out, schema.clone(), Some(properties));
        ParquetWriter { schema: schema.clone(), writer: writer.map_err(|error| error.to_string()) }
    }

    fn writer(&mut self) -> io::Result<&mut ArrowWriter<Box<dyn Write + Send>>> {
        self.writer.as_mut().map_err(|cause| io::Error::other(cause.clone()))
    }
}

impl TableWriter for ParquetWriter {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()> {
        /// A row group is kept in memory until it is this large.
        const GROUP_BYTES: usize = 32 << 20;
        let rows =
            RecordBatch::try_new(self.schema.clone(), rows.columns().to_vec()).map_err(io::Error::other)?;
        let writer = self.writer()?;
        writer.write(&rows)?;
        if writer.in_progress_size() > GROUP_BYTES {
            writer.flush()?;
        }
        Ok(())
    }

    fn finish(&mut self) -> io::Result<()> {
        let writer = self.writer()?;
        writer.finish()?;
        writer.inner_mut().flush()
    }
}
