//! [`Context`]: the entry point for creating datasets.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::dataframe::DataFrame;
use datafusion::prelude::SessionContext;
use quorate_reader::{Form, Format, Layout, Options};
use tempfile::TempDir;

use crate::answer;
use crate::dataset::Dataset;
use crate::encode::Batches;
use crate::engine::{Engine, Settings};
use crate::error::Error;
use crate::job::Job;
use crate::node::Node;
use crate::output::TableWriter;
use crate::remote::Cluster;
use crate::row::{Row, Text};
use crate::source::delta::DeltaTable;
use crate::source::files::{ColumnFiles, FileTable, for_queries};
use crate::source::list::List;
use crate::source::ordering::StoresTypes;
use crate::source::query;
use crate::source::statement::Client;
use crate::source::table::{self, Columns, Rows, Table};
use crate::source::text::{self, TextFiles};
use crate::source::topic::TopicTable;
use crate::stage::{Input, Stage, Task};
use crate::step::{Flow, Step};

/// The entry point for creating datasets. It computes the datasets on threads of this process, or on a
/// cluster.
///
/// File patterns have the syntax of a shell (`*`, `?`, `[a-z]`, `**`); a folder means the files in it, to any
/// depth. Paths that begin with `s3://` are in a bucket of the server that the `AWS_*` variables name.
/// Nothing is read before an *action* (a call that needs the dataset's result) runs, so a missing file or an
/// invalid query is reported only by the action.
#[derive(Clone)]
pub struct Context(Arc<Engine>);

impl Context {
    /// Creates a local context that uses all processors and half of the memory.
    pub fn local() -> Self {
        Self::with(&Settings::default())
    }

    pub fn with(settings: &Settings) -> Self {
        Context(Arc::new(Engine::new(settings, Job::default(), None)))
    }

    /// Creates the context of a job's driver, the process that coordinates the job. The context's actions run
    /// on a compute cluster.
    pub fn on(cluster: Arc<dyn Cluster>, job: &str, settings: &Settings) -> Self {
        Context(Arc::new(Engine::new(settings, Job::new(job, false), Some(cluster))))
    }

    /// Creates a context for an executor of a cluster. The executor runs the job's function again in this
    /// context, to rebuild the stages that the driver (the process that coordinates the job) has built.
    pub fn replay(job: &str, settings: &Settings) -> Self {
        Context(Arc::new(Engine::new(settings, Job::new(job, true), None)))
    }

    /// Returns one of the stages that were made in a [replay](Context::replay).
    pub fn stage(&self, number: usize) -> Option<Arc<Stage>> {
        self.0.job.get(number)
    }

    /// Reads the lines of UTF-8 files in order, without their line endings.
    #[track_caller]
    pub fn text_file(&self, pattern: &str) -> Dataset<Text> {
        let files = TextFiles { pattern: pattern.to_owned(), may_split: true };
        self.lines(Step::here("text_file"), files, |_, line| Text::new(line))
    }

    /// Reads lines, each with the path of its file. All lines of a file are in one partition.
    #[track_caller]
    pub fn named_text_file(&self, pattern: &str) -> Dataset<(Text, Text)> {
        let files = TextFiles { pattern: pattern.to_owned(), may_split: false };
        self.lines(Step::here("named_text_file"), files, |path, line| (Text::new(path), Text::new(line)))
    }

    /// Like [`named_text_file`](Context::named_text_file), but splits files to make partitions of equal size.
    #[track_caller]
    pub fn named_text_splits(&self, pattern: &str) -> Dataset<(Text, Text)> {
        let files = TextFiles { pattern: pattern.to_owned(), may_split: true };
        self.lines(Step::here("named_text_splits"), files, |path, line| (Text::new(path), Text::new(line)))
    }

    fn lines<T: 'static>(&self, step: Step, files: TextFiles, make: fn(&str, &str) -> T) -> Dataset<T> {
        let node = Arc::new(Node::Source { step, source: Box::new(files) });
        let read = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(T) -> Flow| {
            text::read(step, task, inputs, &mut |path, line| sink(make(path, line)))
        };
        Dataset::new(&self.0, vec![node], step, Arc::new(read))
    }

    /// Reads the named columns of CSV files.
    #[track_caller]
    pub fn csv<T: Row>(&self, pattern: &str, columns: &[&str]) -> Dataset<T> {
        self.columns(Step::here("csv"), Format::Csv, pattern, columns, &Options::default())
    }

    /// Like [`csv`](Context::csv), with options such as `options.set("header", "no")`.
    #[track_caller]
    pub fn csv_with<T: Row>(&self, pattern: &str, columns: &[&str], options: &Options) -> Dataset<T> {
        self.columns(Step::here("csv_with"), Format::Csv, pattern, columns, options)
    }

    /// Reads the named fields of the objects in JSON files. The objects may be one per line, in an array, or
    /// concatenated.
    #[track_caller]
    pub fn json<T: Row>(&self, pattern: &str, columns: &[&str]) -> Dataset<T> {
        self.columns(Step::here("json"), Format::Json, pattern, columns, &Options::default())
    }

    #[track_caller]
    pub fn parquet<T: Row>(&self, pattern: &str, columns: &[&str]) -> Dataset<T> {
        self.columns(Step::here("parquet"), Format::Parquet, pattern, columns, &Options::default())
    }

    fn columns<T: Row>(
        &self,
        step: Step,
        format: Format,
        pattern: &str,
        columns: &[&str],
        options: &Options,
    ) -> Dataset<T> {
        let columns = columns.iter().map(|&name| name.to_owned()).collect();
        let (pattern, options) = (pattern.to_owned(), options.clone());
        let source = ColumnFiles { format, pattern, options, columns, types: T::types() };
        Dataset::from_source(&self.0, step, source)
    }

    /// Returns the answer to a query over [registered](Dataset::register) datasets and the tables of the
    /// [session](Context::session).
    #[track_caller]
    pub fn sql<T: Row>(&self, query: &str) -> Dataset<T> {
        let table = Table::Query(query.to_owned(), self.0.session.state_weak_ref());
        Dataset::from_source(&self.0, Step::here("sql"), Rows { table, types: T::types() })
    }

    /// Returns the rows of a `DataFrame` as records. Its columns map to those of `T` by position.
    #[track_caller]
    pub fn table<T: Row>(&self, table: DataFrame) -> Dataset<T> {
        Dataset::from_source(
            &self.0,
            Step::here("table"),
            Rows { table: Table::Frame(Box::new(table)), types: T::types() },
        )
    }

    /// Returns the rows of a `DataFrame` as lines, with tabs between the columns.
    #[track_caller]
    pub fn table_as_text(&self, table: DataFrame) -> Dataset<Text> {
        self.as_text(Step::here("table_as_text"), Table::Frame(Box::new(table)))
    }

    /// Returns the answer to a query as lines, with tabs between the columns.
    #[track_caller]
    pub fn sql_as_text(&self, query: &str) -> Dataset<Text> {
        let table = Table::Query(query.to_owned(), self.0.session.state_weak_ref());
        self.as_text(Step::here("sql_as_text"), table)
    }

    fn as_text(&self, step: Step, table: Table) -> Dataset<Text> {
        let node = Arc::new(Node::Source { step, source: Box::new(Columns(table)) });
        let read = |_: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(Text) -> Flow| {
            table::read_lines(inputs, sink)
        };
        Dataset::new(&self.0, vec![node], step, Arc::new(read))
    }

    /// Returns a dataset of records that the program has in memory. Their order is kept.
    #[track_caller]
    pub fn parallelize<T: Row>(&self, records: impl IntoIterator<Item = T>) -> Dataset<T> {
        let batches = Batches::new(records.into_iter()).collect();
        Dataset::from_source(&self.0, Step::here("parallelize"), List { batches, schema: T::schema() })
    }

    /// Lets [`sql`](Context::sql) read files under this name, replacing any table of that name. The extension
    /// decides the format: `csv`, `tsv`, `json` or `parquet`, also for compressed files. All other files are
    /// read as text, with the single column `line`. A folder with a Delta Lake table is read by its log.
    pub fn register_files(&self, name: &str, pattern: &str) -> Result<(), Error> {
        self.register_files_with(name, pattern, &Options::default())
    }

    /// Like [`register_files`](Context::register_files), with options that override inference.
    pub fn register_files_with(&self, name: &str, pattern: &str, options: &Options) -> Result<(), Error> {
        if self.0.job.is_replay() {
            // An executor receives finished plans, so it needs no tables to rebuild a job's stages.
            return Ok(());
        }
        let folder = pattern.to_owned();
        let of_log = options.clone();
        match self.wait(async move { DeltaTable::open(&folder, &of_log).await })? {
            Some(table) => self.0.register(name, Arc::new(table)),
            None => self.0.register(name, Arc::new(self.file_table(pattern, options)?)),
        }
    }

    /// Lets [`sql`](Context::sql) read the committed records of a topic under this name. The `KAFKA_*`
    /// variables of an application name the brokers and the login. `topic` is the full name, with any prefix.
    pub fn register_topic(&self, name: &str, topic: &str, options: &Options) -> Result<(), Error> {
        if self.0.job.is_replay() {
            return Ok(());
        }
        let inputs = self.0.inputs.clone();
        let topic = topic.to_owned();
        let options = options.clone();
        self.0.register(name, self.wait(async move { TopicTable::open(&inputs, &topic, options).await })?)
    }

    fn file_table(&self, pattern: &str, options: &Options) -> Result<FileTable, Error> {
        let (inputs, pattern) = (self.0.inputs.clone(), pattern.to_owned());
        let options = for_queries(&self.0.session.state(), options.clone());
        self.wait(async move { FileTable::new(&inputs, &pattern, options).await })
    }

    /// Describes how the files that match a pattern would be read as a table, and which would be skipped.
    pub fn describe(&self, pattern: &str, options: &Options) -> Result<Layout, Error> {
        let table = self.file_table(pattern, options)?;
        let mut layout = Arc::unwrap_or_clone(table.layout());
        if let Some((file, cause)) = layout.files.first_mut().zip(table.without_columns) {
            file.warnings.push(format!("it is read as lines because of {cause}"));
        }
        Ok(layout)
    }

    /// Like [`describe`](Context::describe), but returns `None` for Parquet.
    pub fn layout(&self, pattern: &str, options: &Options) -> Result<Option<Layout>, Error> {
        let layout = self.describe(pattern, options)?;
        Ok(Some(layout)
            .filter(|layout| !layout.files.iter().any(|file| matches!(file.form, Form::Parquet { .. }))))
    }

    /// Returns all rows of the answer to a query.
    pub fn answer(&self, query: &str) -> Result<(SchemaRef, Vec<RecordBatch>), Error> {
        self.0.inputs.warnings.clear();
        self.0.run(|| {
            let session = self.0.session.clone();
            let query = query.to_owned();
            self.wait(async move {
                let answer = query::plan(&session, &query).await?;
                let schema = answer.schema().inner().clone();
                Ok((schema, answer.collect().await?))
            })
        })
    }

    /// Writes the answer to a query while it is computed. `writer` is called once, before the first row.
    pub fn stream_answer(
        &self,
        query: &str,
        writer: impl Fn(&SchemaRef) -> Box<dyn TableWriter> + Send + Sync + 'static,
    ) -> Result<(), Error> {
        answer::stream(&self.0, query, Arc::new(writer))
    }

    /// Plans a query without running it. Returns the columns of its answer, and the types of its parameters
    /// `$1`, `$2` and so on, where the query determines them.
    pub fn prepare(&self, query: &str) -> Result<(SchemaRef, Vec<Option<DataType>>), Error> {
        let session = self.0.session.clone();
        let query = query.to_owned();
        self.wait(async move {
            let (answer, _) = query::logical_plan(&session, &query).await?;
            let types = answer.get_parameter_types()?;
            let type_of = |number: usize| types.get(&format!("${number}")).cloned().flatten();
            Ok((answer.schema().inner().clone(), (1..=types.len()).map(type_of).collect()))
        })
    }

    /// Restricts SQL to queries of the registered tables, for the client of a server. Such a query can name
    /// no file, and changes nothing. `parameters` are the values of its placeholders; with `None` it can only
    /// be [prepared](Context::prepare).
    pub fn restrict_to_queries(&self, parameters: Option<Vec<ScalarValue>>) {
        self.0.session.state_ref().write().config_mut().set_extension(Arc::new(Client { parameters }));
    }

    /// Announces that answers are stored with their types, so that text which may not be ordered is refused.
    pub fn store_types(&self) {
        self.0.session.state_ref().write().config_mut().set_extension(Arc::new(StoresTypes));
    }

    /// Returns the warnings that were issued since the last call of [`answer`](Context::answer) began. They
    /// concern input that was skipped. A local context has also written them to standard
    /// error.
    pub fn warnings(&self) -> Vec<String> {
        self.0.inputs.warnings.all()
    }

    /// Ends all running actions with [`Error::Cancelled`].
    pub fn cancel(&self) {
        self.0.cancel();
    }

    /// Returns a function that does the same as [`cancel`](Context::cancel), but does not keep the context
    /// and its temporary files alive.
    pub fn canceller(&self) -> impl Fn() + Send + use<> {
        self.0.canceller()
    }

    /// Creates an empty folder among this context's temporary files. Dropping the result removes it.
    ///
    /// # Errors
    /// Fails if the [scratch folder](Settings::scratch) cannot be written.
    pub fn temporary_folder(&self) -> io::Result<impl AsRef<Path> + use<>> {
        self.0.folder.create(|parent| TempDir::with_prefix_in("folder-", parent))
    }

    /// Arranges that all temporary files are removed once this context, its clones and its datasets have been
    /// dropped. Call this if the program exits soon afterwards. Otherwise each file is removed by the task
    /// that uses it, and the tasks of a cancelled or failed action may still be running at the exit.
    ///
    /// With this, a `DataFrame` or a [session](Context::session) that outlives the context cannot spill, and
    /// cannot read its tables over pipes.
    pub fn remove_files_on_drop(&self) {
        self.0.remove_files_on_drop();
    }

    /// Returns DataFusion's own context, which gives access to all its features for tables.
    pub fn session(&self) -> &SessionContext {
        &self.0.session
    }

    /// Returns the totals of the counters that the last action's tasks have set. Failed tasks are not
    /// counted.
    pub fn counters(&self) -> BTreeMap<String, u64> {
        self.0.counters()
    }

    /// Runs a future to completion, such as one that a method of the [session](Context::session) returns.
    pub fn wait<R: Send + 'static>(
        &self,
        future: impl Future<Output = datafusion::error::Result<R>> + Send + 'static,
    ) -> Result<R, Error> {
        self.0.wait(|_| async { Ok(future.await?) })
    }
}
