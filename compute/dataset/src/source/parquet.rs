//! Parquet files as a table: the engine reads them.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef, TimeUnit};
use datafusion::catalog::TableProvider;
use datafusion::error::{DataFusionError, Result};
use datafusion::parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use datafusion::parquet::file::statistics::Statistics;
use datafusion::prelude::{ParquetReadOptions, SessionContext};
use futures::stream::iter;
use futures::{StreamExt, TryStreamExt};
use quorate_filesystem::File;
use quorate_reader::Coding;

use crate::error::unreadable;

/// How many files are opened at a time to read their schemas.
const OPEN_FILES: usize = 32;

/// A table with the columns of all files, by name, and types that hold all of their values.
pub async fn table(session: &SessionContext, paths: &[PathBuf]) -> Result<Arc<dyn TableProvider>> {
    let options = || ParquetReadOptions { file_extension: "", ..ParquetReadOptions::default() };
    let schema = async |path: &PathBuf| {
        let table = session.read_parquet(url(path)?, options()).await;
        let table = table.map_err(|error| {
            let is_packed = Coding::detect(path, None).is_ok_and(|coding| coding.compression.is_some());
            let hint = if is_packed { ". It is compressed as a whole: unpack it" } else { "" };
            unreadable(format!("{}: {error}{hint}", path.display()))
        })?;
        Ok::<_, DataFusionError>(table.schema().inner().clone())
    };
    let schemas: Vec<SchemaRef> = iter(paths.iter().map(schema)).buffered(OPEN_FILES).try_collect().await?;
    let mut fields: Vec<(FieldRef, &Path)> = vec![];
    for (path, schema) in paths.iter().zip(&schemas) {
        for field in schema.fields() {
            match fields.iter_mut().find(|(known, _)| known.name() == field.name()) {
                Some((known, first)) => *known = merge((known, first), (field, path))?,
                None => fields.push((field.clone(), path)),
            }
        }
    }
    let schema = Schema::new(fields.into_iter().map(|(field, _)| field).collect::<Vec<_>>());
    let urls = paths.iter().map(|path| url(path)).collect::<Result<Vec<_>>>()?;
    Ok(session.read_parquet(urls, options().schema(&schema)).await?.into_view())
}

fn url(path: &Path) -> Result<String> {
    quorate_filesystem::url(path)
        .map_err(|error| unreadable(format!("cannot read {}: {error}", path.display())))
}

fn merge(first: (&FieldRef, &Path), second: (&FieldRef, &Path)) -> Result<FieldRef> {
    use DataType::{Float64, Int64, Timestamp};
    let (a, b) = (first.0.data_type(), second.0.data_type());
    let is_small =
        |data_type: &DataType| data_type.is_integer() && !matches!(data_type, Int64 | DataType::UInt64);
    let is_exact = |(field, path): (&FieldRef, &Path)| {
        field.data_type().is_floating()
            || is_small(field.data_type())
            || has_small_numbers(path, field.name())
    };
    let merged = if a == b {
        a.clone()
    } else if a.is_integer() && b.is_integer() && ![a, b].contains(&&DataType::UInt64) {
        Int64
    } else if a.is_integer() && b.is_integer() {
        DataType::Decimal128(20, 0)
    } else if a.is_numeric()
        && b.is_numeric()
        && !a.is_decimal()
        && !b.is_decimal()
        && is_exact(first)
        && is_exact(second)
    {
        Float64
    } else if a.is_string() && b.is_string() {
        DataType::Utf8View
    } else if let (Timestamp(_, zone), Timestamp(_, other)) = (a, b)
        && zone == other
    {
        Timestamp(TimeUnit::Nanosecond, zone.clone())
    } else {
        let name = first.0.name();
        let cause = format!("{name} is {a} in {}, and {b} in {}", first.1.display(), second.1.display());
        return Err(unreadable(cause));
    };
    Ok(Arc::new(Field::new(first.0.name(), merged, true)))
}

/// A file ends with its metadata, their length in four bytes, and `PAR1`.
fn metadata(path: &Path) -> Option<ParquetMetaData> {
    let end = quorate_filesystem::size(path).ok()?.checked_sub(8)?;
    let (mut length, mut bytes) = ([0; 4], vec![]);
    File::open_range(path, end..end + 4).ok()?.read_exact(&mut length).ok()?;
    let begin = end.checked_sub(u32::from_le_bytes(length).into())?;
    File::open_range(path, begin..end).ok()?.read_to_end(&mut bytes).ok()?;
    ParquetMetaDataReader::decode_metadata(&bytes).ok()
}

/// Whether floating-point numbers hold all whole numbers of a column. The file's statistics tell.
fn has_small_numbers(path: &Path, column: &str) -> bool {
    const EXACT: std::ops::RangeInclusive<i64> = -(1 << 53)..=1 << 53;
    let Some(metadata) = metadata(path) else { return false };
    metadata.row_groups().iter().all(|group| {
        let chunk = group.columns().iter().find(|chunk| chunk.column_path().string() == column);
        match chunk.and_then(|chunk| chunk.statistics()) {
            Some(Statistics::Int64(values)) => {
                let is_exact = |value: Option<&i64>| value.is_some_and(|value| EXACT.contains(value));
                let has_none = values.null_count_opt() == Some(group.num_rows() as u64);
                has_none || is_exact(values.min_opt()) && is_exact(values.max_opt())
            }
            _ => false,
        }
    })
}
