//! Reads splits of files.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::common::{ScalarValue, Statistics};
use datafusion::error::Result;
use quorate_reader::{Layout, Reader, Split, splits};
use serde::{Deserialize, Serialize};

use crate::error::unreadable;
use crate::plan::Plan;
use crate::source::scan::{Scan, ScanExec, ScanTask};

#[derive(Debug, Deserialize, Serialize)]
pub struct FileScan {
    layout: Arc<Layout>,
    /// The columns that are read.
    projection: Vec<usize>,
}

/// The node of a plan that reads files.
pub type ReadExec = ScanExec<FileScan>;

impl ReadExec {
    pub fn new(layout: Arc<Layout>, projection: Vec<usize>, partitions: usize) -> Result<Self> {
        let partitions = splits(&layout, partitions)?;
        Self::of_splits(layout, projection, partitions)
    }

    /// Creates the plan node from the splits (parts of files) of each partition.
    pub fn of_splits(
        layout: Arc<Layout>,
        projection: Vec<usize>,
        partitions: Vec<Vec<Split>>,
    ) -> Result<Self> {
        Self::of_partitions(FileScan { layout, projection }, partitions)
    }

    /// Creates the plan node. Its input is a plan that yields the splits (parts of files) to read.
    pub fn over(layout: Arc<Layout>, projection: Vec<usize>, splits: Plan) -> Result<Self> {
        Self::of_input(Arc::new(FileScan { layout, projection }), vec![splits])
    }

    pub fn layout(&self) -> &Arc<Layout> {
        &self.scan().layout
    }

    pub fn projection(&self) -> &[usize] {
        &self.scan().projection
    }
}

impl fmt::Display for FileScan {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} files", self.layout.files.len())
    }
}

impl Scan for FileScan {
    const NAME: &str = "ReadExec";

    fn schema(&self) -> Result<SchemaRef> {
        Ok(Arc::new(self.layout.schema().project(&self.projection)?))
    }

    fn bytes(&self) -> usize {
        let bytes: u64 = self.layout.files.iter().map(|file| file.bytes).sum();
        bytes as usize * self.projection.len() / self.layout.columns.len().max(1)
    }

    /// Nothing is marked as exact, since DataFusion would answer from it without reading the files.
    fn refine(&self, statistics: &mut Statistics) {
        let rows = self.layout.files.iter().try_fold(0, |sum: u64, file| sum.checked_add(file.rows?));
        let Some(rows) = rows else { return };
        statistics.num_rows = Precision::Inexact(rows as usize);
        for (at, statistics) in self.projection.iter().zip(&mut statistics.column_statistics) {
            let column = &self.layout.columns[*at];
            let data_type = column.seen.data_type();
            let value = |number: i64| ScalarValue::from(number).cast_to(&data_type).map(Precision::Inexact);
            if let Some((least, greatest)) = column.range
                && (data_type.is_integer() || data_type == DataType::Date32)
                && let (Ok(least), Ok(greatest)) = (value(least), value(greatest))
            {
                statistics.min_value = least;
                statistics.max_value = greatest;
            }
        }
    }

    fn is_sampled(&self) -> bool {
        !self.layout.is_complete
    }

    fn read(&self, splits: Vec<Split>, task: &ScanTask) -> Result<()> {
        for batch in Reader::new(self.layout.clone(), splits, &self.projection, task.batch_rows) {
            let batch = batch.map_err(|error| match self.is_sampled() {
                true => task.inputs.mismatch(&error.path, &error),
                false => unreadable(error),
            })?;
            if task.send(batch).is_break() {
                break;
            }
        }
        Ok(())
    }
}
