//! One Parquet file, for callers that know its table's schema from elsewhere.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{Fields, Schema};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::errors::Result;

use super::chunks::Chunks;
use super::{decoding, metadata};
use crate::int96;
use crate::layout::Error;

const BATCH_ROWS: usize = 8192;

/// The types are those of Parquet, whatever Arrow schema the writer has added. Times of the type INT96 are in
/// microseconds, which hold all years.
pub struct ParquetFile {
    path: PathBuf,
    bytes: u64,
    footer: ArrowReaderMetadata,
}

impl ParquetFile {
    /// Reads the metadata of a file with this size.
    ///
    /// # Errors
    /// Fails if the file is missing or damaged.
    pub fn open(path: &Path, bytes: u64) -> Result<Self, Error> {
        let footer = decoding(path, || {
            let metadata = metadata(path, bytes, None)?;
            let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
            let stored = ArrowReaderMetadata::try_new(metadata.clone(), options.clone())?;
            let leaves = Vec::from_iter(int96::leaves(stored.parquet_schema()));
            let mut leaf = 0;
            let fields =
                stored.schema().fields().iter().map(|it| int96::in_microseconds(it, &leaves, &mut leaf));
            let schema = Schema::new(Fields::from_iter(fields));
            ArrowReaderMetadata::try_new(metadata, options.with_schema(Arc::new(schema)))
        })?;
        Ok(ParquetFile { path: path.to_owned(), bytes, footer })
    }

    pub fn footer(&self) -> &ArrowReaderMetadata {
        &self.footer
    }

    /// Returns some columns of all rows, in order. One row group is in memory at a time.
    pub fn batches(&self, mask: ProjectionMask) -> impl Iterator<Item = Result<RecordBatch, Error>> {
        let mut groups = 0..self.footer.metadata().num_row_groups();
        let mut reader: Option<ParquetRecordBatchReader> = None;
        let mut next = move || loop {
            if let Some(batch) = reader.as_mut().and_then(Iterator::next) {
                return Ok(Some(batch?));
            }
            reader = None;
            let Some(group) = groups.next() else { return Ok(None) };
            reader = Some(self.open_group(group, &mask)?);
        };
        std::iter::from_fn(move || decoding(&self.path, &mut next).transpose())
    }

    fn open_group(&self, group: usize, mask: &ProjectionMask) -> Result<ParquetRecordBatchReader> {
        let leaves = (0..self.footer.parquet_schema().num_columns()).filter(|leaf| mask.leaf_included(*leaf));
        let row_group = self.footer.metadata().row_group(group);
        let chunks = Chunks::fetch(&self.path, self.bytes, None, row_group, &Vec::from_iter(leaves))?;
        ParquetRecordBatchReaderBuilder::new_with_metadata(chunks, self.footer.clone())
            .with_row_groups(vec![group])
            .with_projection(mask.clone())
            .with_batch_size(BATCH_ROWS)
            .build()
    }
}
