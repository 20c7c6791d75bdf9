//! Topics as tables for queries.
//!
//! The cuts of all topics are fixed together when a query is first planned, and its splits are ranges of
//! offsets. So a task that runs again reads the same records.
//!
//! | module | what |
//! |---|---|
//! | `columns` | the columns of a topic, inferred from its records |
//! | `ranges` | which offsets a query's filters leave to read, and their splits |
//! | `rows` | records as rows |
//! | `scan` | reading splits |

mod columns;
mod ranges;
mod rows;
mod scan;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_optimizer::pruning::PruningPredicate;
use parking_lot::Mutex;
use quorate_reader::{ColumnLayout, Options};
use quorate_topics::{Committed, Cut, Record, Topic, count_offsets, without_gaps};
use serde::{Deserialize, Serialize};

use self::columns::{Columns, Inference};
pub use self::scan::TopicScan;
use crate::error::unreadable;
use crate::plan::Plan;
use crate::source::inputs::{GrowingTable, Inputs, blocking};
use crate::source::prune;
use crate::source::scan::ScanExec;

/// A range of offsets for each partition.
type Offsets = BTreeMap<i32, Range<i64>>;

const FETCH_BYTES: i32 = 4 << 20;

/// Identifies a topic, also among those that have had the same name.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Identity {
    name: String,
    id: u128,
}

impl Identity {
    fn connect<'a>(&self, is_cancelled: &'a dyn Fn() -> bool) -> Result<Topic<'a>> {
        Topic::new(&self.name, self.id, is_cancelled).map_err(|cause| self.failed(cause))
    }

    /// Returns what stands for the topic among the files whose values did not fit their types.
    fn path(&self) -> PathBuf {
        format!("topic:{}", self.name).into()
    }

    fn place(&self, partition: i32, offset: i64) -> String {
        format!("topic {}, partition {partition}, offset {offset}", self.name)
    }

    fn failed(&self, cause: impl fmt::Display) -> DataFusionError {
        unreadable(format!("cannot read the topic {}: {cause}", self.name))
    }

    fn visit(
        &self,
        partition: i32,
        records: &Committed,
        visit: impl FnMut(&Record<'_>) -> Result<()>,
    ) -> Result<()> {
        records.try_for_each(visit, |offset, cause| {
            unreadable(format!("{}: {cause}", self.place(partition, offset)))
        })
    }
}

/// What is known about the running action.
#[derive(Default)]
struct Action {
    cut: Cut,
    /// The ranges that its plans read.
    planned: Vec<(i32, Range<i64>)>,
    /// Whether the columns were inferred from all records in these ranges.
    is_complete: bool,
}

pub struct TopicTable {
    topic: Identity,
    prefers_record: bool,
    inference: Mutex<Inference>,
    columns: Mutex<Arc<Columns>>,
    action: Arc<Mutex<Action>>,
}

impl TopicTable {
    /// Infers the columns of a topic from a sample of its records.
    pub async fn open(inputs: &Inputs, name: &str, options: Options) -> Result<Arc<Self>> {
        let topic = Identity { name: name.to_owned(), id: 0 };
        let table = Arc::new(blocking(move || Self::sample(topic, options)).await?);
        inputs.add_topic(Arc::<Self>::downgrade(&table));
        Ok(table)
    }

    fn sample(mut topic: Identity, options: Options) -> Result<Self> {
        let prefers_record = options.prefers_record;
        let mut inference = Inference::new(options).map_err(|cause| topic.failed(cause))?;
        let mut reader = topic.connect(&|| false)?;
        let add = |partition, records: &Committed| {
            topic.visit(partition, records, |record| inference.add(&topic, partition, record))?;
            Ok(inference.has_values())
        };
        reader.sample(add, |cause| topic.failed(cause))?;
        topic.id = reader.id();
        let columns = Mutex::new(Arc::new(inference.columns().map_err(|cause| topic.failed(cause))?));
        Ok(TopicTable {
            topic,
            prefers_record,
            inference: Mutex::new(inference),
            columns,
            action: Arc::default(),
        })
    }

    fn columns(&self) -> Arc<Columns> {
        self.columns.lock().clone()
    }

    /// Returns the columns for the fields of JSON values.
    pub fn inferred_columns(&self) -> Vec<ColumnLayout> {
        self.columns().named_fields()
    }

    /// Fails if one of the column names in a query has two meanings.
    pub fn check_names(&self, names: &[String]) -> Result<()> {
        if self.prefers_record { Ok(()) } else { self.columns().check_names(&self.topic.name, names) }
    }
}

impl GrowingTable for TopicTable {
    fn path(&self) -> PathBuf {
        self.topic.path()
    }

    fn name(&self) -> (String, u128) {
        (self.topic.name.clone(), self.topic.id)
    }

    fn begin_action(&self) {
        *self.action.lock() = Action::default();
    }

    fn complete(&self) -> Result<()> {
        let topic = &self.topic;
        let mut inference = self.inference.lock();
        let mut reader = topic.connect(&|| false)?.with_cut(self.action.lock().cut.clone());
        let mut planned = std::mem::take(&mut self.action.lock().planned);
        planned.sort_by_key(|(partition, range)| (*partition, range.start));
        planned.dedup();
        for (partition, mut range) in planned {
            while !range.is_empty() {
                let records = reader
                    .fetch(partition, range.clone(), FETCH_BYTES)
                    .map_err(|cause| topic.failed(cause))?;
                topic.visit(partition, &records, |record| inference.add(topic, partition, record))?;
                range.start = records.offsets.end;
            }
        }
        *self.columns.lock() = Arc::new(inference.columns().map_err(|cause| topic.failed(cause))?);
        self.action.lock().is_complete = true;
        Ok(())
    }
}

/// Returns the offsets that a scan has to read. It blocks.
fn wanted_offsets(
    topic: &Identity,
    action: &Mutex<Action>,
    cut: Cut,
    filter: Option<&PruningPredicate>,
) -> Result<Vec<(i32, Range<i64>)>> {
    let mut offsets: Offsets = cut.iter().map(|(index, part)| (*index, part.offsets.clone())).collect();
    let mut reader = topic.connect(&|| false)?.with_cut(cut.clone());
    action.lock().cut = cut;
    if let Some(filter) = filter {
        ranges::narrow(&mut offsets, filter);
        let times = ranges::earliest_times(&offsets, filter);
        for (partition, first) in reader.offsets_at(&times).map_err(|cause| topic.failed(cause))? {
            offsets
                .entry(partition)
                .and_modify(|it| it.start = if first < 0 { it.end } else { it.start.max(first) });
        }
    }
    let mut parts = vec![];
    for (partition, range) in offsets {
        let first_record =
            |offsets| reader.fetch(partition, offsets, 1).map(|records| records.first_offset());
        let found = without_gaps(range, first_record).map_err(|cause| topic.failed(cause))?;
        parts.extend(found.into_iter().map(|range| (partition, range)));
    }
    action.lock().planned.extend(parts.clone());
    Ok(parts)
}

impl fmt::Debug for TopicTable {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "TopicTable({})", self.topic.name)
    }
}

#[async_trait]
impl TableProvider for TopicTable {
    fn schema(&self) -> SchemaRef {
        self.columns().schema()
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
        let columns = self.columns();
        let projection =
            projection.map(Vec::from).unwrap_or_else(|| (0..columns.schema().fields().len()).collect());
        columns.check_rounding(&projection)?;
        let filter = prune::predicate(state, columns.schema(), filters);
        let topic = self.topic.clone();
        let action = self.action.clone();
        let cut = Inputs::of(&state.task_ctx()).cut(self.name()).await?;
        let fixed = cut.clone();
        let offsets = blocking(move || wanted_offsets(&topic, &action, fixed, filter.as_ref())).await?;
        let scan = TopicScan {
            topic: self.topic.clone(),
            cut,
            columns,
            projection,
            offsets: count_offsets(&offsets).try_into().unwrap_or(u64::MAX),
            is_sampled: !self.action.lock().is_complete,
        };
        Ok(Arc::new(ScanExec::of_partitions(
            scan,
            ranges::splits(&offsets, state.config().target_partitions()),
        )?))
    }
}
