//! Reads files that have columns, either as tables for queries or as datasets.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Column;
use datafusion::dataframe::DataFrame;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType, cast};
use datafusion::prelude::SessionContext;
use futures::FutureExt;
use futures::future::BoxFuture;
use quorate_reader::{ColumnLayout, Dates, FileLayout, Form, Format, InferredType, Layout, Options};

use crate::error::{Error, unreadable};
use crate::node::Source;
use crate::plan::Plan;
use crate::source::file_scan::ReadExec;
use crate::source::find::{self, Kind};
use crate::source::inputs::{FileLayouts, Inputs, blocking};
use crate::source::prune;

/// A source that reads the named columns from files, and converts them to the given types.
pub struct ColumnFiles {
    pub format: Format,
    pub pattern: String,
    pub options: Options,
    pub columns: Vec<String>,
    pub types: Vec<(DataType, bool)>,
}

impl Source for ColumnFiles {
    fn describe(&self) -> String {
        format!("{} of {}", self.columns.join(", "), self.pattern)
    }

    fn plan(&self, context: Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>> {
        async move {
            let config = context.session_config().clone();
            let session = SessionContext::new_with_config_rt(config, context.runtime_env());
            // Read as text and cast to the record's types. Inferring a type could lose data: "007" becomes 7.
            let mut options = Options { format: Some(self.format), is_text: true, ..self.options.clone() };
            let has_comma = self.format == Format::Csv && options.notation.has_decimal_comma;
            let mut numbers = vec![];
            for (name, (data_type, _)) in self.columns.iter().zip(&self.types) {
                numbers.extend(data_type.is_numeric().then_some(name));
                // The cast alone would ignore the notation, or truncate a fraction in a Parquet file.
                if has_comma && data_type.is_numeric()
                    || self.format == Format::Parquet && data_type.is_integer()
                {
                    options.types.insert(name.clone(), InferredType::declared(data_type));
                }
            }
            let files = FileTable::new(&Inputs::of(&context), &self.pattern, options).await?;
            files.layout().check_numbers(&numbers).map_err(unreadable)?;
            let table = session.read_table(Arc::new(files))?;
            let columns = self.columns.iter().map(|name| Expr::Column(Column::new_unqualified(name)));
            typed(table, columns.collect(), &self.types)?.create_physical_plan().await
        }
        .boxed()
    }
}

/// Selects `columns` and casts them to `types`, the types of a record's fields. Names the results `c0`, `c1`
/// and so on, like the columns of any record.
pub fn typed(table: DataFrame, columns: Vec<Expr>, types: &[(DataType, bool)]) -> Result<DataFrame> {
    if columns.len() != types.len() {
        let (given, wanted) = (columns.len(), types.len());
        return Err(DataFusionError::Plan(format!("there are {given} columns for a record of {wanted}")));
    }
    let typed = columns.into_iter().zip(types).enumerate();
    table.select(
        typed.map(|(at, (column, (data_type, _)))| cast(column, data_type.clone()).alias(format!("c{at}"))),
    )
}

/// Adapts a table's `options` for SQL queries: text in Parquet files is read as `Utf8View` if the session is
/// configured for that.
pub fn for_queries(state: &dyn Session, options: Options) -> Options {
    Options { has_views: state.config_options().execution.parquet.schema_force_view_types, ..options }
}

/// Returns true if a column has no value from which its type could be inferred.
pub fn is_empty(column: &ColumnLayout) -> bool {
    column.seen == InferredType::Nothing || column.seen.data_type().is_null()
}

/// A table whose files [`quorate_reader`] reads.
#[derive(Clone)]
pub struct FileTable {
    pub layouts: Arc<FileLayouts>,
    /// For `.tsv` files, a second layout in which each line is one value.
    lines: Option<Arc<FileLayouts>>,
    /// The error that prevented reading `.tsv` files as columns, if any. They can then be read only as lines.
    pub without_columns: Option<String>,
    /// The names of the empty columns that get a numeric type instead of the default, text.
    empty_numbers: Vec<String>,
    /// The names of the columns whose dates, such as 31.12.2026, are read as text.
    dates_as_text: Vec<String>,
}

impl FileTable {
    /// Returns the table of the files that match a pattern.
    pub async fn new(inputs: &Arc<Inputs>, pattern: &str, options: Options) -> Result<Self> {
        if options.version.is_some() {
            return Err(unreadable(format!("{pattern} is not a table of Delta Lake, so it has no versions")));
        }
        let asked = (inputs.clone(), pattern.to_owned(), options.clone());
        let (files, kind) = blocking(move || find::table(&asked.0, &asked.1, &asked.2)).await?;
        let format = if let Kind::Format(format) = kind { format } else { Format::Text };
        if kind != Kind::Tabs {
            return Ok(Self::of(inputs.table(files, format, options).await?));
        }
        let of_lines = Options { encoding: options.encoding.clone(), ..Options::default() };
        let lines = inputs.table(files.clone(), Format::Text, of_lines).await?;
        let options = Options { separator: options.separator.or(Some(b'\t')), ..options };
        Ok(match inputs.table(files, Format::Csv, options).await {
            Ok(columns) => FileTable { lines: Some(lines), ..Self::of(columns) },
            Err(error) => {
                FileTable { without_columns: Some(Error::from(error).to_string()), ..Self::of(lines) }
            }
        })
    }

    fn of(layouts: Arc<FileLayouts>) -> Self {
        FileTable {
            layouts,
            lines: None,
            without_columns: None,
            empty_numbers: vec![],
            dates_as_text: vec![],
        }
    }

    pub fn layout(&self) -> Arc<Layout> {
        let mut layout = self.layouts.layout();
        if !self.empty_numbers.is_empty() {
            let columns = Arc::make_mut(&mut layout).columns.iter_mut();
            let empty =
                columns.filter(|column| is_empty(column) && self.empty_numbers.contains(&column.name));
            empty.for_each(|column| column.seen = InferredType::declared(&DataType::Int64));
        }
        if !self.dates_as_text.is_empty() {
            let columns = Arc::make_mut(&mut layout).columns.iter_mut();
            for column in columns.filter(|it| it.has_local_dates() && self.dates_as_text.contains(&it.name)) {
                column.seen = InferredType::Text;
                column.has_dates_as_text = true;
            }
        }
        layout
    }

    /// Returns the columns with dates such as 31.12.2026, unless an option asks for such dates.
    pub fn local_dates(&self) -> Vec<ColumnLayout> {
        let layout = self.layout();
        let is_inferred =
            |column: &&ColumnLayout| layout.notation.dates == Dates::Iso && column.has_local_dates();
        layout.columns.iter().filter(is_inferred).cloned().collect()
    }

    pub fn with_dates_as_text(&self, dates_as_text: Vec<String>) -> Self {
        FileTable { dates_as_text, ..self.clone() }
    }

    /// For `.tsv` files, returns a table that reads the same files as lines, in a single column named `line`.
    pub fn as_lines(&self) -> Option<Self> {
        self.lines.clone().map(Self::of)
    }

    pub fn with_empty_numbers(&self, names: &[String]) -> Self {
        FileTable { empty_numbers: names.to_vec(), ..self.clone() }
    }

    /// Fails if the values of these columns, or the number of rows, would rest on a doubtful guess.
    fn check(&self, layout: &Layout, columns: &[usize]) -> Result<(), String> {
        let of_column = || columns.iter().find_map(|at| layout.columns[*at].doubt());
        if let Some(doubt) = layout.doubts().next().or_else(of_column) {
            return Err(doubt);
        }
        let has_header = |file: &&FileLayout| matches!(file.form, Form::Csv { has_header: true, .. });
        let is_text = layout.columns.iter().all(|column| column.seen == InferredType::Text);
        // Unlike CSV files, `.tsv` files often have no header.
        if self.lines.is_some()
            && self.layouts.guesses_header()
            && is_text
            && let Some(file) = layout.files.iter().find(has_header)
        {
            let path = file.path.display();
            return Err(format!(
                "{path}: line 1 may be a row or the header. The option header or format=text decides that"
            ));
        }
        match &self.without_columns {
            Some(cause) if columns.is_empty() => {
                Err(format!("{cause}. The option format=text counts its lines"))
            }
            _ => Ok(()),
        }
    }
}

impl std::fmt::Debug for FileTable {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        write!(f, "FileTable({})", self.schema())
    }
}

#[async_trait]
impl TableProvider for FileTable {
    fn schema(&self) -> SchemaRef {
        self.layout().schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Inexact, Unsupported};
        Ok(vec![if prune::is_possible(&self.layout()) { Inexact } else { Unsupported }; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        _: Option<usize>,
    ) -> Result<Plan> {
        let layout = self.layout();
        let columns = projection.map(Vec::from).unwrap_or_else(|| (0..layout.columns.len()).collect());
        self.check(&layout, &columns).map_err(unreadable)?;
        let warnings = &Inputs::of(&state.task_ctx()).warnings;
        warnings.add_layout(&layout);
        if let Some(cause) = &self.without_columns {
            warnings.add(format!("{cause}. So the table has lines, not columns"));
        }
        let splits = prune::splits(state, layout.clone(), filters).await?;
        Ok(Arc::new(ReadExec::of_splits(layout, columns, splits)?))
    }
}
