//! Converts records to Arrow record batches and back.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::error::Result;

use crate::row::{Reader, Row, Writer};
use crate::stage::{Input, Run, Task};
use crate::step::{Flow, Halt, beginning, with_record};

/// A batch is emitted when it has this many rows, or earlier if it reaches `BATCH_BYTES`. The limit in bytes
/// keeps batches of long records small.
pub const BATCH_ROWS: usize = 8192;
const BATCH_BYTES: usize = 1 << 20;

/// Collects records, and emits a batch whenever it is full.
pub struct Encoder<'a, T: Row> {
    writer: T::Writer,
    rows: usize,
    schema: SchemaRef,
    out: &'a mut dyn FnMut(RecordBatch) -> Flow,
}

impl<'a, T: Row> Encoder<'a, T> {
    pub fn new(out: &'a mut dyn FnMut(RecordBatch) -> Flow) -> Self {
        Encoder { writer: T::Writer::default(), rows: 0, schema: T::schema(), out }
    }

    #[inline]
    pub fn push(&mut self, row: &T) -> Flow {
        self.writer.push(row);
        self.rows += 1;
        if self.rows == BATCH_ROWS || self.writer.bytes() >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    /// Emits the remaining records.
    pub fn flush(&mut self) -> Flow {
        if self.rows == 0 {
            return Ok(());
        }
        self.rows = 0;
        let mut columns = vec![];
        self.writer.finish(&mut columns);
        (self.out)(RecordBatch::try_new(self.schema.clone(), columns)?)
    }
}

/// Returns the function that a stage runs. That function calls `write`, which pushes records into an
/// `Encoder`, and it emits those records in batches.
pub fn encoded<T: Row>(
    write: impl Fn(&Task, &mut [Input], &mut Encoder<T>) -> Flow + Send + Sync + 'static,
) -> Run {
    Arc::new(move |task, inputs, out| {
        let mut encoder = Encoder::new(out);
        write(task, inputs, &mut encoder)?;
        encoder.flush()
    })
}

/// Encodes an iterator of records, one batch at a time.
pub struct Batches<I> {
    rows: I,
    schema: SchemaRef,
}

impl<T: Row, I: Iterator<Item = T>> Batches<I> {
    pub fn new(rows: I) -> Self {
        Batches { rows, schema: T::schema() }
    }
}

impl<T: Row, I: Iterator<Item = T>> Iterator for Batches<I> {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut writer = T::Writer::default();
        let mut count = 0;
        while count < BATCH_ROWS && writer.bytes() < BATCH_BYTES {
            let Some(row) = self.rows.next() else { break };
            writer.push(&row);
            count += 1;
        }
        let mut columns: Vec<ArrayRef> = vec![];
        writer.finish(&mut columns);
        (count > 0).then(|| Ok(RecordBatch::try_new(self.schema.clone(), columns)?))
    }
}

/// Calls `sink` for each record of a batch. The record's columns begin at the column with index `from`.
pub fn decode<T: Row>(batch: &RecordBatch, mut from: usize, sink: &mut dyn FnMut(T) -> Flow) -> Flow {
    let reader = T::Reader::open(batch.columns(), &mut from)?;
    for row in 0..batch.num_rows() {
        with_record(|| show(batch, row), || sink(reader.get(row)))?;
    }
    Ok(())
}

/// Decodes all records of some batches.
pub fn records<T: Row>(batches: impl IntoIterator<Item = RecordBatch>) -> Result<Vec<T>> {
    let mut records = vec![];
    for batch in batches {
        let flow = decode(&batch, 0, &mut |record| {
            records.push(record);
            Ok(())
        });
        if let Err(halt) = flow
            && let Halt::Failed(error) = *halt
        {
            return Err(error);
        }
    }
    Ok(records)
}

/// Encodes one record as a batch.
pub fn single<T: Row>(record: T) -> Result<RecordBatch> {
    let batch = Batches::new(std::iter::once(record)).next();
    batch.unwrap_or_else(|| Ok(RecordBatch::new_empty(T::schema())))
}

/// Returns the first record of a batch, or the default if there is none.
pub fn first<T: Row>(batch: Option<&RecordBatch>) -> Flow<T> {
    let mut first = None;
    batch.map_or(Ok(()), |batch| {
        decode(batch, 0, &mut |record| {
            first.get_or_insert(record);
            Ok(())
        })
    })?;
    Ok(first.unwrap_or_default())
}

/// Formats a row of a batch for an error message, truncated if it is long.
pub fn show(batch: &RecordBatch, row: usize) -> String {
    let options = FormatOptions::default();
    let column = |column: &ArrayRef| match ArrayFormatter::try_new(column, &options) {
        Ok(format) => format.value(row).to_string(),
        Err(_) => "?".to_owned(),
    };
    let columns: Vec<String> = batch.columns().iter().map(column).collect();
    beginning(&columns.join(", "))
}
