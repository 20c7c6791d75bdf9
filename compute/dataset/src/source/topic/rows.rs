//! Collects records as the rows of a record batch.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BinaryBuilder, Int32Builder, Int64Builder, MapBuilder, MapFieldNames, RecordBatch,
    RecordBatchOptions, StringBuilder, TimestampMillisecondBuilder,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use quorate_reader::{Misfit, ObjectReader};
use quorate_topics::Record;

use super::columns::{COMMON, Columns, HEADERS, KEY, OFFSET, PARTITION, TIME, UTC, VALUE};

/// The timestamp of a record that has none.
const NO_TIME: i64 = -1;

/// Text is collected as bytes, and cast when the batch is finished.
enum Builder {
    Partition(Int32Builder),
    Offset(Int64Builder),
    Time(TimestampMillisecondBuilder),
    Key(BinaryBuilder),
    Headers(Box<MapBuilder<StringBuilder, BinaryBuilder>>),
    Value(BinaryBuilder),
    /// The next column of the `ObjectReader`.
    Field,
}

pub struct Rows<'a> {
    columns: &'a Columns,
    schema: SchemaRef,
    builders: Vec<Builder>,
    /// `None` unless some field is wanted, so that a query for keys or offsets accepts any value.
    objects: Option<ObjectReader<'a>>,
    pub count: usize,
    pub bytes: usize,
}

impl<'a> Rows<'a> {
    /// `schema` has the columns of `projection`.
    pub fn new(columns: &'a Columns, projection: &[usize], schema: SchemaRef) -> Self {
        let builder = |at: &usize| match COMMON.get(*at).copied() {
            Some(PARTITION) => Builder::Partition(Int32Builder::new()),
            Some(OFFSET) => Builder::Offset(Int64Builder::new()),
            Some(TIME) => Builder::Time(TimestampMillisecondBuilder::new().with_timezone(UTC)),
            Some(KEY) => Builder::Key(BinaryBuilder::new()),
            Some(HEADERS) => Builder::Headers(Box::new(MapBuilder::new(
                Some(MapFieldNames::default()),
                StringBuilder::new(),
                BinaryBuilder::new(),
            ))),
            _ if columns.fields.is_some() => Builder::Field,
            _ => Builder::Value(BinaryBuilder::new()),
        };
        let wanted: Vec<usize> = projection.iter().filter_map(|at| at.checked_sub(COMMON.len())).collect();
        let fields = columns.fields.as_deref().filter(|_| !wanted.is_empty());
        let objects = fields.map(|fields| ObjectReader::new(fields, &wanted, columns.notation));
        Rows {
            columns,
            schema,
            builders: projection.iter().map(builder).collect(),
            objects,
            count: 0,
            bytes: 0,
        }
    }

    /// # Errors
    /// Fails if the record does not fit the columns. The rows are then unusable.
    pub fn push(&mut self, partition: i32, record: &Record<'_>) -> Result<(), Misfit> {
        let binary = self.columns.binary;
        for builder in &mut self.builders {
            match builder {
                Builder::Partition(values) => values.append_value(partition),
                Builder::Offset(values) => values.append_value(record.offset),
                Builder::Time(values) => {
                    values.append_option(Some(record.timestamp).filter(|it| *it != NO_TIME))
                }
                Builder::Key(values) => values.append_option(checked(KEY, record.key, binary.key)?),
                Builder::Value(values) => values.append_option(checked(VALUE, record.value, binary.value)?),
                Builder::Headers(map) => {
                    for (name, value) in &record.headers {
                        map.keys().append_value(String::from_utf8_lossy(name));
                        map.values().append_option(checked("header", *value, binary.headers)?);
                        self.bytes += name.len() + value.map_or(0, <[u8]>::len);
                    }
                    map.append(true)
                        .map_err(|error| Misfit { cause: error.to_string(), is_unseen: false })?;
                }
                Builder::Field => {}
            }
        }
        if let Some(objects) = &mut self.objects {
            let binary =
                |_| Misfit { cause: "the value is not UTF-8, so it is not JSON".into(), is_unseen: false };
            objects.push(record.value.map(str::from_utf8).transpose().map_err(binary)?)?;
        }
        self.count += 1;
        self.bytes += record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        Ok(())
    }

    /// Returns the rows since the last call.
    pub fn finish(&mut self) -> Result<RecordBatch> {
        let mut fields = self.objects.as_mut().map_or(Ok(vec![]), ObjectReader::finish)?.into_iter();
        let array = |builder: &mut Builder| -> Option<ArrayRef> {
            Some(match builder {
                Builder::Partition(values) => Arc::new(values.finish()),
                Builder::Offset(values) => Arc::new(values.finish()),
                Builder::Time(values) => Arc::new(values.finish()),
                Builder::Key(values) | Builder::Value(values) => Arc::new(values.finish()),
                Builder::Headers(map) => Arc::new(map.finish()),
                Builder::Field => fields.next()?,
            })
        };
        let arrays = self.builders.iter_mut().filter_map(array).zip(self.schema.fields());
        let arrays =
            arrays.map(|(values, field)| cast(&values, field.data_type())).collect::<Result<_, _>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(std::mem::take(&mut self.count)));
        self.bytes = 0;
        Ok(RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options)?)
    }
}

/// Returns a part of a record, if it is text or its column takes any bytes.
fn checked<'a>(part: &str, bytes: Option<&'a [u8]>, is_binary: bool) -> Result<Option<&'a [u8]>, Misfit> {
    if is_binary || bytes.is_none_or(|bytes| str::from_utf8(bytes).is_ok()) {
        return Ok(bytes);
    }
    Err(Misfit { cause: format!("the {part} is not UTF-8"), is_unseen: true })
}
