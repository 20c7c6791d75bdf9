//! Handles INT96, the Parquet type in which Spark, Hive and Impala write times: a day, and the nanoseconds
//! within it.
//!
//! No time unit of Arrow can represent all such times, and the `parquet` crate wraps around or truncates
//! without an error. So this module checks the values.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef, TimeUnit};
use parquet::basic::Type;
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::Int96Type;
use parquet::errors::Result;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::reader::ChunkReader;
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::SchemaDescriptor;

/// Returns the indexes of the leaf columns of the type INT96.
pub fn leaves(schema: &SchemaDescriptor) -> impl Iterator<Item = usize> {
    (0..schema.num_columns()).filter(|leaf| schema.column(*leaf).physical_type() == Type::INT96)
}

/// Returns true if all timestamps of a leaf column can be represented exactly in the chosen unit. That unit
/// is nanoseconds if `in_nanoseconds` is set, and microseconds otherwise.
pub fn fits(
    file: impl ChunkReader + 'static,
    group: &RowGroupMetaData,
    leaf: usize,
    in_nanoseconds: bool,
) -> Result<bool> {
    let chunk = group.column(leaf);
    let pages = SerializedPageReader::new(Arc::new(file), chunk, usize::try_from(group.num_rows())?, None)?;
    let mut reader = ColumnReaderImpl::<Int96Type>::new(chunk.column_descr_ptr(), Box::new(pages));
    loop {
        let (mut defined, mut repeated, mut times) = (vec![], vec![], vec![]);
        let (records, ..) = reader.read_records(8192, Some(&mut defined), Some(&mut repeated), &mut times)?;
        let all_fit = times.iter().all(|time| match in_nanoseconds {
            true => time.to_micros().checked_mul(1000).is_some(),
            false => time.to_micros().wrapping_mul(1000) == time.to_nanos(),
        });
        if records == 0 || !all_fit {
            return Ok(all_fit);
        }
    }
}

/// Returns a copy of `field` in which the leaf columns listed in `leaves` use microseconds instead of
/// nanoseconds. `leaf` must be the index of the field's first leaf column; the call advances it past the
/// field's last leaf column.
pub fn in_microseconds(field: &FieldRef, leaves: &[usize], leaf: &mut usize) -> FieldRef {
    let mut inner = |field: &FieldRef| in_microseconds(field, leaves, leaf);
    let data_type = match field.data_type() {
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::List(item) => DataType::List(inner(item)),
        DataType::LargeList(item) => DataType::LargeList(inner(item)),
        DataType::ListView(item) => DataType::ListView(inner(item)),
        DataType::LargeListView(item) => DataType::LargeListView(inner(item)),
        DataType::FixedSizeList(item, length) => DataType::FixedSizeList(inner(item), *length),
        DataType::Map(entries, is_sorted) => DataType::Map(inner(entries), *is_sorted),
        other => {
            *leaf += 1;
            match other {
                DataType::Timestamp(TimeUnit::Nanosecond, zone) if leaves.contains(&(*leaf - 1)) => {
                    DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
                }
                _ => other.clone(),
            }
        }
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}
