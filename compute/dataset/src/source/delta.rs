//! Delta Lake tables for queries. A plan names the version and its files, so every task reads the same rows,
//! whatever is written meanwhile.

use std::fmt;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown, TableType};
use quorate_delta::{Comparison, Condition, Table};
use quorate_reader::{InferredType, Options, Split};
use serde::{Deserialize, Serialize};

use crate::error::unreadable;
use crate::plan::Plan;
use crate::source::inputs::blocking;
use crate::source::scan::{Scan, ScanExec, ScanTask};

/// A version of a table.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Version {
    folder: PathBuf,
    number: u64,
    columns: Vec<(String, InferredType)>,
}

impl Version {
    fn schema(&self) -> Schema {
        let field = |(name, seen): &(String, InferredType)| Field::new(name, seen.data_type(), true);
        Schema::new(Vec::from_iter(self.columns.iter().map(field)))
    }

    fn failed(&self, cause: impl fmt::Display) -> DataFusionError {
        unreadable(format!(
            "version {} of the Delta Lake table {}: {cause}",
            self.number,
            self.folder.display()
        ))
    }
}

pub struct DeltaTable {
    version: Version,
    table: Arc<Table>,
}

impl DeltaTable {
    /// Opens the table in a folder. Returns `None` if there is none, or if `options` ignore its log.
    pub async fn open(folder: &str, options: &Options) -> Result<Option<Self>> {
        let folder = PathBuf::from(folder);
        let options = options.clone();
        blocking(move || {
            if options.ignores_table_log || !quorate_delta::is_table(&folder) {
                return Ok(None);
            }
            let failed = |cause| {
                let at = options.version.map(|number| format!(" at version {number}")).unwrap_or_default();
                unreadable(format!(
                    "{} is a table of Delta Lake that cannot be read{at}: {cause}",
                    folder.display()
                ))
            };
            if let Some(column) = options.types.keys().next() {
                return Err(failed(
                    format!("its log decides on types, so use CAST instead of type.{column}").into(),
                ));
            }
            let table = Table::open(&folder, options.version).map_err(failed)?;
            let schema = table.schema().map_err(failed)?;
            let columns =
                schema.fields().iter().map(|it| (it.name().clone(), InferredType::declared(it.data_type())));
            let version = Version { folder, number: table.version(), columns: columns.collect() };
            Ok(Some(DeltaTable { version, table: Arc::new(table) }))
        })
        .await
    }
}

impl fmt::Debug for DeltaTable {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "DeltaTable({})", self.version.folder.display())
    }
}

#[async_trait]
impl TableProvider for DeltaTable {
    fn schema(&self) -> SchemaRef {
        Arc::new(self.version.schema())
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        _: Option<usize>,
    ) -> Result<Plan> {
        let version = self.version.clone();
        let table = self.table.clone();
        let wanted = Condition::All(filters.iter().map(condition).collect());
        let files =
            blocking(move || Ok(table.files(&wanted))).await?.map_err(|cause| version.failed(cause))?;
        let bytes = files.iter().try_fold(0i64, |sum, file| sum.checked_add_unsigned(file.bytes));
        let bytes = bytes.ok_or_else(|| version.failed("its log has impossible sizes of files"))? as u64;
        let mut partitions = vec![vec![]; state.config().target_partitions()];
        let per_partition = bytes / partitions.len() as u64 + 1;
        let mut before = 0;
        for (at, file) in files.iter().enumerate() {
            partitions[((before + file.bytes / 2) / per_partition) as usize].push(Split {
                file: at,
                from: 0,
                to: None,
            });
            before += file.bytes;
        }
        let projection = projection.map(Vec::from).unwrap_or_else(|| (0..version.columns.len()).collect());
        let scan = DeltaScan {
            version,
            projection,
            files: files.into_iter().map(|file| file.path).collect(),
            bytes,
        };
        Ok(Arc::new(ScanExec::of_partitions(scan, partitions)?))
    }
}

/// Returns a condition that all rows meet which pass a filter.
fn condition(filter: &Expr) -> Condition {
    let compare = |column: &Expr, comparison, value: &Expr| match (
        column,
        value.as_literal().map(|it| it.to_array()),
    ) {
        (Expr::Column(column), Some(Ok(value))) => Condition::Compare(column.name.clone(), comparison, value),
        _ => Condition::Unknown,
    };
    match filter {
        Expr::InList(within) if !within.negated => Condition::Any(
            within.list.iter().map(|value| compare(&within.expr, Comparison::Equal, value)).collect(),
        ),
        // DataFusion has moved literals to the right.
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => Condition::All(vec![condition(left), condition(right)]),
            Operator::Or => Condition::Any(vec![condition(left), condition(right)]),
            Operator::Lt => compare(left, Comparison::Less, right),
            Operator::LtEq => compare(left, Comparison::LessOrEqual, right),
            Operator::Eq => compare(left, Comparison::Equal, right),
            Operator::GtEq => compare(left, Comparison::GreaterOrEqual, right),
            Operator::Gt => compare(left, Comparison::Greater, right),
            _ => Condition::Unknown,
        },
        _ => Condition::Unknown,
    }
}

/// Reads whole files of a table. The `file` of a split is an index into `files`.
#[derive(Debug, Deserialize, Serialize)]
pub struct DeltaScan {
    version: Version,
    projection: Vec<usize>,
    files: Vec<String>,
    bytes: u64,
}

impl fmt::Display for DeltaScan {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} files of version {}", self.files.len(), self.version.number)
    }
}

impl Scan for DeltaScan {
    const NAME: &str = "DeltaExec";

    fn schema(&self) -> Result<SchemaRef> {
        Ok(Arc::new(self.version.schema().project(&self.projection)?))
    }

    fn bytes(&self) -> usize {
        self.bytes as usize * self.projection.len() / self.version.columns.len().max(1)
    }

    fn is_sampled(&self) -> bool {
        false
    }

    fn read(&self, splits: Vec<Split>, task: &ScanTask) -> Result<()> {
        if splits.is_empty() {
            return Ok(());
        }
        let Version { folder, number, columns } = &self.version;
        let table = Table::open(folder, Some(*number)).map_err(|cause| self.version.failed(cause))?;
        let names: Vec<&str> = self.projection.iter().map(|at| columns[*at].0.as_str()).collect();
        let paths = splits.iter().map(|split| self.files[split.file].as_str()).collect();
        let schema = self.schema()?;
        let mut failure = None;
        let mut send = |rows: RecordBatch| match conformed(&rows, &schema) {
            Ok(rows) => task.send(rows),
            Err(error) => {
                failure = Some(error);
                ControlFlow::Break(())
            }
        };
        table.read(&paths, &names, &mut send).map_err(|cause| self.version.failed(cause))?;
        failure.map_or(Ok(()), Err)
    }
}

/// Gives rows the table's schema, in which nested fields are nullable and have no metadata.
fn conformed(rows: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let columns =
        rows.columns().iter().zip(schema.fields()).map(|(values, field)| cast(values, field.data_type()));
    let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns.collect::<Result<_, _>>()?, &options)?)
}
