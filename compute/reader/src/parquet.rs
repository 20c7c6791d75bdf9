//! Reads the columns and the statistics of Parquet files. The `parquet` crate does the decoding.

mod chunks;
mod file;
mod read;

use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, UInt32Array, UInt64Array};
use arrow::compute::{cast, max, min, take};
use arrow::datatypes::{DataType, FieldRef, Fields, Int64Type, Schema};
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::basic::{ColumnOrder, Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use quorate_filesystem::{File, size_and_version};

use self::chunks::Chunks;
pub use self::file::ParquetFile;
pub use self::read::Batches;
use crate::column::Column;
use crate::convert::convert;
use crate::given::Given;
use crate::infer::Depth;
use crate::inferred_type::InferredType;
use crate::int96;
use crate::layout::{Error, FileLayout, Form, Layout, Witness};
use crate::merge::{Columns, FileSchema};
use crate::open::FileEncoding;
use crate::options::Options;

/// Reads a file's metadata. A file ends with its metadata, their length in four bytes, and `PAR1`.
fn metadata(path: &Path, bytes: u64, version: Option<&str>) -> Result<Arc<ParquetMetaData>> {
    /// The size of the first read from the file's end. The metadata usually fit in it, which saves a second
    /// request.
    const GUESS: u64 = 64 << 10;
    let last = |length: u64| {
        let mut tail = vec![];
        File::open_version(path, bytes.saturating_sub(length)..bytes, version)?.read_to_end(&mut tail)?;
        Ok::<_, ParquetError>(tail)
    };
    let mut tail = last(GUESS)?;
    let Some(&[a, b, c, d, b'P', b'A', b'R', b'1']) = tail.last_chunk() else {
        let is_packed = FileEncoding::detect(path, None).is_ok_and(|coding| coding.compression.is_some());
        return Err(failure(match () {
            () if bytes == 0 => "the file is empty",
            () if is_packed => "this is not a Parquet file. It is compressed as a whole: unpack it",
            () if tail.ends_with(b"PARE") => "the file is encrypted",
            () => "this is not a Parquet file, or it is not complete: it does not end with PAR1",
        }));
    };
    let length = u32::from_le_bytes([a, b, c, d]) as usize + 8;
    if length > tail.len() {
        tail = last(length as u64)?;
    }
    let from = tail.len().checked_sub(length).ok_or_else(|| failure("its metadata are damaged"))?;
    ParquetMetaDataReader::decode_metadata(&tail[from..tail.len() - 8]).map(Arc::new)
}

fn failure(cause: impl Into<String>) -> ParquetError {
    ParquetError::General(cause.into())
}

/// Decodes a part of a file. The `parquet` crate can panic on damaged data, so a panic is caught and returned
/// as an error.
pub fn decoding<T>(path: &Path, decode: impl FnOnce() -> Result<T>) -> Result<T, Error> {
    let decoded =
        catch_unwind(AssertUnwindSafe(decode)).unwrap_or_else(|_| Err(failure("the file is damaged")));
    decoded.map_err(|error| Error::new(path, None, cause(error)))
}

/// Returns an error's message without the library's prefix for its kind.
fn cause(error: ParquetError) -> String {
    match error {
        ParquetError::General(cause) => cause,
        ParquetError::External(cause) => cause.to_string(),
        other => other.to_string(),
    }
}

/// Returns the metadata, together with the Arrow type to which each column is decoded. `is_view` is called
/// with the position of each text column, and returns true if the column is to be decoded as `Utf8View`.
fn typed(
    metadata: Arc<ParquetMetaData>,
    nanoseconds: &[usize],
    is_view: impl Fn(usize) -> bool,
) -> Result<ArrowReaderMetadata> {
    let stored = ArrowReaderMetadata::try_new(metadata.clone(), ArrowReaderOptions::new())?;
    let leaves: Vec<usize> =
        int96::leaves(stored.parquet_schema()).filter(|leaf| !nanoseconds.contains(leaf)).collect();
    let mut leaf = 0;
    let field = |(at, field): (usize, &FieldRef)| match int96::in_microseconds(field, &leaves, &mut leaf) {
        text if text.data_type().is_string() => {
            let data_type = if is_view(at) { DataType::Utf8View } else { DataType::Utf8 };
            Arc::new(text.as_ref().clone().with_data_type(data_type))
        }
        other => other,
    };
    let fields: Fields = stored.schema().fields().iter().enumerate().map(field).collect();
    ArrowReaderMetadata::try_new(
        metadata,
        ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields))),
    )
}

/// Infers the layout of a Parquet file. Only the metadata are read, except that with `Depth::All` the values
/// of INT96 columns are examined to choose their time unit.
pub fn infer(path: &Path, options: &Options, depth: Depth) -> Result<FileSchema> {
    let (bytes, version) = size_and_version(path)?;
    let metadata = metadata(path, bytes, Some(&version))?;
    let mut nanoseconds = vec![];
    for leaf in int96::leaves(metadata.file_metadata().schema_descr()).filter(|_| depth == Depth::All) {
        for group in metadata.row_groups() {
            if !int96::fits(Chunks::fetch(path, bytes, Some(&version), group, &[leaf])?, group, leaf, false)?
            {
                nanoseconds.push(leaf);
                break;
            }
        }
    }
    let groups = metadata
        .row_groups()
        .iter()
        .map(|group| group.compressed_size().clamp(1, bytes as i64) as u64)
        .collect();
    let mut columns = Columns::default();
    let footer = typed(metadata, &nanoseconds, |_| options.has_views)?;
    for (expected, field) in footer.schema().fields().iter().enumerate() {
        if columns.position(field.name()) != expected {
            return Err(failure(format!("two columns are named {}", field.name())));
        }
        let seen = InferredType::Given(Given(field.data_type().clone()));
        let witness = Witness { value: seen.type_name(), path: path.to_owned(), line: None };
        let is_number = field.data_type().is_numeric() || field.data_type().is_temporal();
        columns.tallies[expected].add("", is_number);
        columns.add(expected, seen, || Some(witness.clone()));
        columns.widen(expected, range(&footer, expected));
    }
    let form = Form::Parquet { groups, columns: vec![], nanoseconds };
    let rows = footer.metadata().file_metadata().num_rows().try_into().ok();
    let file = FileLayout { rows, ..FileLayout::new(path, (bytes, version), FileEncoding::default(), form) };
    Ok(FileSchema { file, columns })
}

/// Returns the least and the greatest value that a file states for a column of integers or dates.
fn range(footer: &ArrowReaderMetadata, at: usize) -> Option<(i64, i64)> {
    let data_type = footer.schema().field(at).data_type();
    if !data_type.is_integer() && *data_type != DataType::Date32 {
        return None;
    }
    let Bounds { least, greatest, .. } = of_statistics(footer, at, data_type)?;
    let numbers = |values| cast(values, &DataType::Int64).ok();
    let least = min(numbers(&least)?.as_primitive::<Int64Type>())?;
    let greatest = max(numbers(&greatest)?.as_primitive::<Int64Type>())?;
    (least <= greatest).then_some((least, greatest))
}

/// The least and the greatest value of a column, for each row group of a file. A file that is not Parquet
/// counts as one row group. A null means that the bound is unknown.
pub struct Bounds {
    pub least: ArrayRef,
    pub greatest: ArrayRef,
    /// The number of nulls.
    pub nulls: Option<UInt64Array>,
}

/// Returns the bounds that each column in `wanted` has in one file of the table, or `None` for a column whose
/// bounds are unknown or cannot be trusted.
pub fn bounds(layout: &Layout, file: &FileLayout, wanted: &[usize]) -> Vec<Option<Bounds>> {
    let mut footer = None;
    let of_column = |&column: &usize| {
        let data_type = layout.columns[column].seen.data_type();
        let Form::Parquet { groups, columns, .. } = &file.form else {
            return of_constant(layout, file, column, 1);
        };
        let Some(at) = columns.iter().position(|place| *place == Some(column)) else {
            return of_constant(layout, file, column, groups.len());
        };
        // Statistics omit NaN, so they do not bound a floating-point column.
        if data_type.is_floating() || data_type.is_nested() {
            return None;
        }
        let load = || typed(metadata(&file.path, file.bytes, Some(&file.version)).ok()?, &[], |_| false).ok();
        let footer = footer.get_or_insert_with(load).as_ref()?;
        of_statistics(footer, at, &data_type).filter(|bounds| bounds.least.len() == groups.len())
    };
    wanted.iter().map(of_column).collect()
}

fn of_constant(layout: &Layout, file: &FileLayout, column: usize, parts: usize) -> Option<Bounds> {
    let value = constant(layout, column, file.constant(column)?, parts).ok()?;
    Some(Bounds { least: value.clone(), greatest: value, nulls: None })
}

fn of_statistics(footer: &ArrowReaderMetadata, at: usize, data_type: &DataType) -> Option<Bounds> {
    let field = footer.schema().fields().get(at)?;
    let statistics =
        StatisticsConverter::try_new(field.name(), footer.schema(), footer.parquet_schema()).ok()?;
    let statistics = statistics.with_missing_null_counts_as_zero(false);
    let leaf = statistics.parquet_column_index()?;
    // Old writers compared bytes and unsigned numbers as signed, so their bounds are wrong. INT96
    // has no defined order.
    let is_signed = field.data_type().is_signed_integer() || field.data_type().is_temporal();
    let has_order =
        is_signed || footer.metadata().file_metadata().column_order(leaf) != ColumnOrder::UNDEFINED;
    // The bounds may not hold after a conversion to another type, which can order values differently.
    let is_same = field.data_type() == data_type || field.data_type().is_string() && data_type.is_string();
    if !has_order || !is_same || footer.parquet_schema().column(leaf).physical_type() == Type::INT96 {
        return None;
    }
    let groups = footer.metadata().row_groups();
    Some(Bounds {
        least: convert(&statistics.row_group_mins(groups).ok()?, data_type).ok()?,
        greatest: convert(&statistics.row_group_maxes(groups).ok()?, data_type).ok()?,
        nulls: statistics.row_group_null_counts(groups).ok(),
    })
}

/// Returns an array with `rows` copies of `text`, the value that a column gets from a folder name such as
/// `year=2026`.
fn constant(layout: &Layout, column: usize, text: &str, rows: usize) -> Result<ArrayRef> {
    let column = &layout.columns[column];
    let mut value = Column::of(column, layout.notation);
    if !value.push(text) {
        return Err(failure(format!(
            "{text:?} in the name of its folder is not of type {}",
            column.seen.type_name()
        )));
    }
    Ok(take(&value.finish()?, &UInt32Array::from_value(0, rows), None)?)
}
