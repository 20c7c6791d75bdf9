//! Implements `CREATE EXTERNAL TABLE`, which registers files as a table, with options and declared columns.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider, TableProviderFactory};
use datafusion::common::Constraints;
use datafusion::error::Result;
use datafusion::logical_expr::dml::InsertOp;
use datafusion::logical_expr::{CreateExternalTable, Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::prelude::SessionContext;
use quorate_filesystem::is_in_bucket;
use quorate_reader::{Format, InferredType, Options};

use crate::error::unreadable;
use crate::plan::Plan;
use crate::source::delta::DeltaTable;
use crate::source::files::{FileTable, for_queries};
use crate::source::inputs::{Inputs, blocking};

/// The DataFusion options that are ignored, because `quorate_reader` infers these properties from the files.
const FOUND_OUT: [&str; 4] =
    ["compression", "newlines_in_values", "newline_delimited", "schema_infer_max_rec"];

#[derive(Debug)]
struct Factory {
    format: Format,
    /// DataFusion's own factory. It handles all writes. It also reads a table that has the option `reader`.
    other: Arc<dyn TableProviderFactory>,
}

/// Replaces a session's table factories, so that external tables are read with `quorate_reader`.
pub fn install(session: &SessionContext) {
    let state = session.state_ref();
    let mut state = state.write();
    let factories = state.table_factories_mut();
    factories.insert("DELTA".to_owned(), Arc::new(DeltaFactory));
    let formats = [
        ("CSV", Format::Csv),
        ("JSON", Format::Json),
        ("NDJSON", Format::Json),
        ("PARQUET", Format::Parquet),
    ];
    for (name, format) in formats {
        if let Some(other) = factories.remove(name) {
            factories.insert(name.to_owned(), Arc::new(Factory { format, other }));
        }
    }
}

impl Factory {
    /// Returns the file pattern and the options with which `quorate_reader` reads a table, or the reason why
    /// it cannot read the table.
    fn reading(&self, table: &CreateExternalTable) -> Result<(String, Options), String> {
        let [location] = &table.locations[..] else { return Err("it has several locations".into()) };
        if table.unbounded || location.contains("://") && !is_in_bucket(location.as_ref()) {
            return Err("it is a stream, or its location is a URL".into());
        }
        let mut options = Options { format: Some(self.format), ..Options::default() };
        for (name, value) in &table.options {
            // Translate DataFusion's option names.
            match name.strip_prefix("format.").unwrap_or(name) {
                "has_header" => options.set("header", value)?,
                name if FOUND_OUT.contains(&name) => {}
                name => options.set(name, value)?,
            }
        }
        let declared = table.schema.fields().iter();
        options.columns =
            declared.map(|field| (field.name().clone(), InferredType::declared(field.data_type()))).collect();
        Ok((location.clone(), options))
    }
}

#[async_trait]
impl TableProviderFactory for Factory {
    async fn create(
        &self,
        state: &dyn Session,
        table: &CreateExternalTable,
    ) -> Result<Arc<dyn TableProvider>> {
        let inputs = Inputs::of(&state.task_ctx());
        let mut for_other = table.clone();
        let reader = for_other.options.remove("format.reader");
        if reader.is_some_and(|reader| reader.eq_ignore_ascii_case("datafusion")) {
            return self.other.create(state, &for_other).await;
        }
        let (pattern, options) = self.reading(table).map_err(|cause| {
            unreadable(format!(
                "{cause}. With OPTIONS ('reader' 'datafusion'), DataFusion reads the table, and may change its values"
            ))
        })?;
        let mut options = for_queries(state, options);
        let mut found = None;
        if options.columns.is_empty() {
            let files = FileTable::new(&inputs, &pattern, options.clone()).await?;
            if self.format != Format::Parquet {
                return Ok(Arc::new(files));
            }
            let layout = files.layout();
            options.columns = layout
                .columns
                .iter()
                .map(|column| (column.name.clone(), InferredType::declared(&column.seen.data_type())))
                .collect();
            options.types.clear();
            found = Some(files);
        }
        let field = |(name, seen): &(String, InferredType)| Field::new(name, seen.data_type(), true);
        let schema = Arc::new(Schema::new(options.columns.iter().map(field).collect::<Vec<_>>()));
        let (definition, writer) = (table.clone(), self.other.clone());
        Ok(Arc::new(Declared { pattern, options, schema, definition, writer, _found: found }))
    }
}

#[derive(Debug)]
struct DeltaFactory;

#[async_trait]
impl TableProviderFactory for DeltaFactory {
    async fn create(&self, _: &dyn Session, table: &CreateExternalTable) -> Result<Arc<dyn TableProvider>> {
        let ([folder], true) = (&table.locations[..], table.schema.fields().is_empty()) else {
            return Err(unreadable(
                "a table of Delta Lake has one location, and its log declares its columns",
            ));
        };
        let mut options = Options::default();
        for (name, value) in &table.options {
            options.set(name.strip_prefix("format.").unwrap_or(name), value).map_err(unreadable)?;
        }
        let table = DeltaTable::open(folder, &options).await?;
        Ok(Arc::new(
            table
                .ok_or_else(|| unreadable(format!("{folder} has no folder _delta_log that can be listed")))?,
        ))
    }
}

/// A table with fixed columns. Each query lists the table's files again, since `INSERT` may have added some.
#[derive(Debug)]
pub struct Declared {
    pattern: String,
    options: Options,
    schema: SchemaRef,
    definition: CreateExternalTable,
    writer: Arc<dyn TableProviderFactory>,
    /// The files from which the columns were inferred. Holding them keeps their column names registered in
    /// [`Inputs`], where queries look names up case-insensitively.
    _found: Option<FileTable>,
}

impl Declared {
    /// Returns DataFusion's table of the same files.
    pub async fn for_writing(&self, state: &dyn Session) -> Result<Arc<dyn TableProvider>> {
        self.writer.create(state, &self.definition).await
    }
}

#[async_trait]
impl TableProvider for Declared {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn get_table_definition(&self) -> Option<&str> {
        self.definition.definition.as_deref()
    }

    fn get_column_default(&self, column: &str) -> Option<&Expr> {
        self.definition.column_defaults.get(column)
    }

    fn constraints(&self) -> Option<&Constraints> {
        Some(&self.definition.constraints)
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Plan> {
        let inputs = Inputs::of(&state.task_ctx());
        let error = match FileTable::new(&inputs, &self.pattern, self.options.clone()).await {
            Ok(files) => return files.scan(state, projection, filters, limit).await,
            Err(error) => error,
        };
        let pattern = self.pattern.clone();
        match blocking(move || Ok(quorate_filesystem::find(&pattern))).await? {
            // A folder has no files before the first `INSERT`. A missing one may be a misspelt name.
            Err(none) if none.kind() == ErrorKind::NotFound && Path::new(&self.pattern).is_dir() => {
                inputs.warnings.add(format!("{none}, so the table is empty"))
            }
            _ => return Err(error),
        }
        let schema =
            projection.map_or(Ok(self.schema.as_ref().clone()), |columns| self.schema.project(columns))?;
        Ok(Arc::new(EmptyExec::new(Arc::new(schema))))
    }

    async fn insert_into(&self, state: &dyn Session, rows: Plan, operation: InsertOp) -> Result<Plan> {
        self.for_writing(state).await?.insert_into(state, rows, operation).await
    }
}
