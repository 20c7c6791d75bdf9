//! Reads ranges of a topic's offsets.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::{DataFusionError, Result};
use quorate_reader::{Misfit, Split};
use quorate_topics::Cut;
use serde::{Deserialize, Serialize};

use super::columns::Columns;
use super::rows::Rows;
use super::{FETCH_BYTES, Identity};
use crate::error::unreadable;
use crate::source::scan::{Scan, ScanTask};

/// A record batch ends at this many bytes of records, so that long ones do not pile up.
const BATCH_BYTES: usize = 4 << 20;

#[derive(Debug, Deserialize, Serialize)]
pub struct TopicScan {
    pub(super) topic: Identity,
    pub(super) cut: Cut,
    pub(super) columns: Arc<Columns>,
    pub(super) projection: Vec<usize>,
    /// The number of offsets in all splits.
    pub(super) offsets: u64,
    pub(super) is_sampled: bool,
}

impl TopicScan {
    fn misfit(&self, place: &str, Misfit { cause, is_unseen }: Misfit, task: &ScanTask) -> DataFusionError {
        if is_unseen && self.is_sampled {
            return task.inputs.mismatch(&self.topic.path(), &format!("{place}: {cause}"));
        }
        unreadable(format!("{place}: {cause}. The option format=text reads each value as a whole"))
    }
}

impl fmt::Display for TopicScan {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} offsets of {}", self.offsets, self.topic.name)
    }
}

impl Scan for TopicScan {
    const NAME: &str = "TopicExec";

    fn schema(&self) -> Result<SchemaRef> {
        Ok(Arc::new(self.columns.schema().project(&self.projection)?))
    }

    fn bytes(&self) -> usize {
        /// A guess at the size of a column's value.
        const VALUE_BYTES: usize = 16;
        /// DataFusion adds and multiplies such estimates.
        const MAX_BYTES: usize = 1 << 48;
        (self.offsets as usize).saturating_mul(self.projection.len() * VALUE_BYTES).min(MAX_BYTES)
    }

    fn is_sampled(&self) -> bool {
        self.is_sampled
    }

    fn read(&self, splits: Vec<Split>, task: &ScanTask) -> Result<()> {
        let is_cancelled = || task.is_cancelled();
        let mut reader = self.topic.connect(&is_cancelled)?.with_cut(self.cut.clone());
        let mut rows = Rows::new(&self.columns, &self.projection, self.schema()?);
        for Split { file, from, to } in splits {
            let partition = file as i32;
            let mut range = from as i64..to.unwrap_or(from) as i64;
            while !range.is_empty() && !task.is_cancelled() {
                let records = reader
                    .fetch(partition, range.clone(), FETCH_BYTES)
                    .map_err(|cause| self.topic.failed(cause))?;
                self.topic.visit(partition, &records, |record| {
                    let misfit =
                        |misfit| self.misfit(&self.topic.place(partition, record.offset), misfit, task);
                    rows.push(partition, record).map_err(misfit)?;
                    if rows.count >= task.batch_rows || rows.bytes >= BATCH_BYTES {
                        // If no more rows are wanted, the loop ends after this fetch.
                        let _ = task.send(rows.finish()?);
                    }
                    Ok(())
                })?;
                range.start = records.offsets.end;
            }
        }
        if rows.count > 0 {
            let _ = task.send(rows.finish()?);
        }
        Ok(())
    }
}
