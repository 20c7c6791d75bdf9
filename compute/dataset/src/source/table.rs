//! Lets DataFusion read datasets as tables, and lets datasets read DataFusion's tables and queries.

use std::fmt;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::catalog::{Session, TableProvider};
use datafusion::dataframe::DataFrame;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::prelude::SessionContext;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::RwLock;

use crate::escape::escape;
use crate::hidden::DatasetExec;
use crate::node::{Node, Planner, Source};
use crate::plan::{Plan, columns};
use crate::row::Text;
use crate::source::files::typed;
use crate::source::query;
use crate::source::statement::check_only_reads;
use crate::stage::Input;
use crate::step::Flow;

/// A dataset is planned for each action, and also to explain it, so its statement must change nothing.
const NO_QUERY: &str = "a job or a dataset takes only a query: run a statement such as COPY or INSERT with \
                        `sql` without --cluster and --output, or with Context::answer";

/// A DataFusion table as a source, converted to records.
pub struct Rows {
    pub table: Table,
    pub types: Vec<(DataType, bool)>,
}

pub enum Table {
    Frame(Box<DataFrame>),
    /// A query and its session. The reference is weak to avoid a cycle: this dataset may itself be registered
    /// as a table of the session.
    Query(String, Weak<RwLock<SessionState>>),
}

impl Table {
    /// Applies `select` to the table, and returns the physical plan of the result.
    async fn plan(&self, select: impl Fn(DataFrame) -> Result<DataFrame>) -> Result<Plan> {
        match self {
            Table::Frame(table) => select((**table).clone())?.create_physical_plan().await,
            Table::Query(query, session) => {
                let closed = || DataFusionError::Plan("the context of the query is gone".into());
                let state = session.upgrade().ok_or_else(closed)?.read().clone();
                let session = SessionContext::from(state);
                let (plan, _) = query::logical_plan(&session, query).await?;
                check_only_reads(&plan, NO_QUERY)?;
                select(session.execute_logical_plan(plan).await?)?.create_physical_plan().await
            }
        }
    }

    fn describe(&self) -> String {
        match self {
            Table::Frame(table) => table.logical_plan().display().to_string(),
            Table::Query(query, _) => query.clone(),
        }
    }
}

impl Source for Rows {
    fn describe(&self) -> String {
        self.table.describe()
    }

    /// Returns false, because a query may contain shuffles. Their errors must not be wrapped as errors of a
    /// step, since a cluster's recovery depends on their types.
    fn is_leaf(&self) -> bool {
        false
    }

    fn plan(&self, _: Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>> {
        async move {
            let select = |table: DataFrame| {
                let columns = table.schema().columns().into_iter().map(Expr::Column).collect();
                typed(table, columns, &self.types)
            };
            self.table.plan(select).await
        }
        .boxed()
    }
}

/// A DataFusion table as a source. Its columns stay as they are, whereas [`Rows`] converts them
/// to the types of a record.
pub struct Columns(pub Table);

impl Source for Columns {
    fn describe(&self) -> String {
        self.0.describe()
    }

    /// Returns false, as for [`Rows`]. A query may contain shuffles, and their errors must not be wrapped,
    /// since a cluster's recovery depends on the errors' types.
    fn is_leaf(&self) -> bool {
        false
    }

    fn plan(&self, _: Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>> {
        self.0.plan(Ok).boxed()
    }
}

/// A DataFusion table, merged into one partition.
pub struct Whole(pub Columns);

impl Source for Whole {
    fn describe(&self) -> String {
        self.0.describe()
    }

    fn is_leaf(&self) -> bool {
        false
    }

    fn plan(&self, context: Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>> {
        async move {
            let plan = self.0.plan(context).await?;
            // Merge only if there are several partitions. A sorted result has just one partition, and a
            // `CoalescePartitionsExec` on top of it would tell a cluster that the order does not matter.
            let is_whole = plan.properties().output_partitioning().partition_count() == 1;
            Ok(if is_whole { plan } else { Arc::new(CoalescePartitionsExec::new(plan)) })
        }
        .boxed()
    }
}

/// Emits each row as a line, with tabs between the columns. Nulls are empty. Values are [escaped](escape), so
/// that a row is one line.
pub fn read_lines(inputs: &mut [Input], sink: &mut dyn FnMut(Text) -> Flow) -> Flow {
    let options = FormatOptions::default();
    while let Some(batch) = inputs[0].next()? {
        let columns = batch.columns().iter();
        let columns: Vec<ArrayFormatter> =
            columns.map(|column| ArrayFormatter::try_new(column, &options)).collect::<Result<_, _>>()?;
        for row in 0..batch.num_rows() {
            let values = columns.iter().map(|column| escape(&column.value(row).to_string()).into_owned());
            sink(Text::from(values.collect::<Vec<String>>().join("\t")))?;
        }
    }
    Ok(())
}

/// Exposes a dataset as a table, so that SQL queries can read it.
pub struct DatasetTable {
    node: Arc<Node>,
    schema: SchemaRef,
}

impl DatasetTable {
    /// Creates a table of the records of a node of the dataset graph, with these column names.
    ///
    /// # Errors
    /// Fails if the number of names differs from the number of columns.
    pub fn new(node: Arc<Node>, types: Vec<(DataType, bool)>, names: &[&str]) -> Result<Self> {
        if names.len() != types.len() {
            let (names, types) = (names.len(), types.len());
            return Err(DataFusionError::Plan(format!("there are {names} names for {types} columns")));
        }
        let field = |(name, (data_type, nullable)): (&&str, _)| Field::new(*name, data_type, nullable);
        let fields: Vec<Field> = names.iter().zip(types).map(field).collect();
        Ok(DatasetTable { node, schema: Arc::new(Schema::new(fields)) })
    }
}

impl fmt::Debug for DatasetTable {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "DatasetTable({})", self.schema)
    }
}

#[async_trait]
impl TableProvider for DatasetTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Plan> {
        let plan = Planner { context: state.task_ctx(), runs_jobs: true }.plan(&self.node).await?;
        let all = columns(&plan.schema(), 0..self.schema.fields().len());
        let wanted = projection.map(Vec::from).unwrap_or_else(|| (0..all.len()).collect());
        let named = wanted
            .into_iter()
            .map(|at| ProjectionExpr { expr: all[at].clone(), alias: self.schema.field(at).name().clone() });
        Ok(Arc::new(DatasetExec(Arc::new(ProjectionExec::try_new(named, plan)?))))
    }
}
