//! Reads splits of files.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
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

    fn rows(&self) -> Option<usize> {
        self.layout.files.iter().try_fold(0, |sum: usize, file| sum.checked_add(file.rows? as usize))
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
