//! Records that arrive sorted by key, read one key with its values at a time.

use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::EmptyRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::{Stream, StreamExt};

use crate::encode::show;
use crate::plan::sort;
use crate::row::{Key, Reader, Row};
use crate::stage::{Input, Task};
use crate::step::Flow;

/// Reads sorted `(K, V)` records, one key at a time. Their columns begin at the index `from` of each batch.
pub struct Groups<'a, K: Row, V: Row> {
    input: &'a mut Input,
    from: usize,
    batch: Option<(RecordBatch, K::Reader, V::Reader)>,
    row: usize,
    /// The key whose values are being read.
    key: Option<K>,
}

impl<'a, K: Key, V: Row> Groups<'a, K, V> {
    pub fn new(input: &'a mut Input, from: usize) -> Self {
        Groups { input, from, batch: None, row: 0, key: None }
    }

    /// Reads the next batch if the current one is used up. Returns false at the end of the input.
    fn fill(&mut self) -> Flow<bool> {
        while self.batch.as_ref().is_none_or(|(batch, ..)| self.row == batch.num_rows()) {
            let Some(batch) = self.input.next()? else { return Ok(false) };
            let mut at = self.from;
            let keys = K::Reader::open(batch.columns(), &mut at)?;
            let values = V::Reader::open(batch.columns(), &mut at)?;
            self.batch = Some((batch, keys, values));
            self.row = 0;
        }
        Ok(true)
    }

    /// Moves to the next key, skipping the unread values of the current one.
    pub fn next_key(&mut self) -> Flow<Option<K>> {
        while self.fill()? {
            let Some((_, keys, _)) = &self.batch else { break };
            let key = keys.get(self.row);
            if self.key.as_ref() != Some(&key) {
                self.key = Some(key.clone());
                return Ok(Some(key));
            }
            self.row += 1;
        }
        Ok(None)
    }

    pub fn next_value(&mut self) -> Flow<Option<V>> {
        if !self.fill()? {
            return Ok(None);
        }
        let Some((_, keys, values)) = &self.batch else { return Ok(None) };
        if self.key.as_ref() != Some(&keys.get(self.row)) {
            return Ok(None);
        }
        self.row += 1;
        Ok(Some(values.get(self.row - 1)))
    }

    /// Returns all values of the current key. They must fit into memory.
    pub fn values(&mut self) -> Flow<Vec<V>> {
        let mut values = vec![];
        while let Some(value) = self.next_value()? {
            values.push(value);
        }
        Ok(values)
    }

    /// Formats the record that was read last, for an error message. Returns an empty string if the current
    /// batch does not contain that record.
    pub fn last_record(&self) -> String {
        match &self.batch {
            Some((batch, ..)) if self.row > 0 => show(batch, self.row - 1),
            _ => String::new(),
        }
    }
}

/// Sorts a stream within the task, by its first `keys` columns. DataFusion spills to disk if necessary.
pub fn sorted(
    task: &Task,
    schema: SchemaRef,
    keys: usize,
    batches: impl Stream<Item = datafusion::error::Result<RecordBatch>> + Send + 'static,
) -> Flow<Input> {
    let stream: SendableRecordBatchStream =
        Box::pin(RecordBatchStreamAdapter::new(schema.clone(), batches.boxed()));
    let once = Arc::new(Once { schema: schema.clone(), stream: Mutex::new(Some(stream)) });
    let input = StreamingTableExec::try_new(schema, vec![once], None, [], false, None)?;
    let plan = sort(Arc::new(input), 0..keys, false)?;
    Ok(Input::new(plan.execute(0, task.context.clone())?, task))
}

/// Adapts an existing stream to be the leaf of a plan. The plan can be executed only once.
struct Once {
    schema: SchemaRef,
    stream: Mutex<Option<SendableRecordBatchStream>>,
}

impl std::fmt::Debug for Once {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str("Once")
    }
}

impl PartitionStream for Once {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let stream = self.stream.lock().unwrap_or_else(PoisonError::into_inner).take();
        stream.unwrap_or_else(|| Box::pin(EmptyRecordBatchStream::new(self.schema.clone())))
    }
}
