//! Reads row groups of Parquet files as record batches of their table.

use std::path::Path;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::{DataType, SchemaRef};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::errors::Result;

use super::chunks::Chunks;
use super::{constant, decoding, failure, metadata, typed};
use crate::convert::convert;
use crate::int96;
use crate::layout::{Error, Form, Layout};
use crate::split::Split;

pub struct Batches {
    layout: Arc<Layout>,
    /// The parts of files that remain to be read. Each is one row group.
    splits: std::vec::IntoIter<Split>,
    projection: Vec<usize>,
    schema: SchemaRef,
    batch_rows: usize,
    /// The file that is being read.
    file: usize,
    footer: Option<ArrowReaderMetadata>,
    /// The columns that are decoded from the current file, each as its index in the table.
    decoded: Vec<usize>,
    group: Option<ParquetRecordBatchReader>,
}

impl Batches {
    pub fn new(
        layout: Arc<Layout>,
        splits: Vec<Split>,
        projection: &[usize],
        schema: SchemaRef,
        batch_rows: usize,
    ) -> Self {
        let (splits, projection) = (splits.into_iter(), projection.to_vec());
        Batches {
            layout,
            splits,
            projection,
            schema,
            batch_rows,
            file: 0,
            footer: None,
            decoded: vec![],
            group: None,
        }
    }

    pub fn next(&mut self) -> Result<Option<RecordBatch>, Error> {
        // `read` may move on to another file, so the error's path is filled in afterwards.
        let batch = decoding(Path::new(""), || self.read());
        batch.map_err(|error| Error { path: self.layout.files[self.file].path.clone(), ..error })
    }

    fn read(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.group.as_mut().and_then(Iterator::next) {
                return self.conformed(&batch?).map(Some);
            }
            self.group = None;
            let Some(split) = self.splits.next() else { return Ok(None) };
            if std::mem::replace(&mut self.file, split.file) != split.file {
                self.footer = None;
            }
            self.open(split.from as usize)?;
        }
    }

    fn open(&mut self, group: usize) -> Result<()> {
        let file = &self.layout.files[self.file];
        let changed = || failure("the file has changed since the table was made");
        let Form::Parquet { groups, columns, nanoseconds } = &file.form else { return Err(changed()) };
        let footer = match self.footer.take() {
            Some(footer) => footer,
            None => {
                let is_view = |at: usize| {
                    let column = columns.get(at).copied().flatten();
                    column.is_some_and(|column| {
                        self.layout.columns[column].seen.data_type() == DataType::Utf8View
                    })
                };
                typed(metadata(&file.path, file.bytes, Some(&file.version))?, nanoseconds, is_view)?
            }
        };
        if footer.metadata().num_row_groups() != groups.len()
            || footer.schema().fields().len() != columns.len()
        {
            return Err(changed());
        }
        let wanted = |(at, column): (usize, &Option<usize>)| {
            Some((at, column.filter(|column| self.projection.contains(column))?))
        };
        let roots: Vec<usize>;
        (roots, self.decoded) = columns.iter().enumerate().filter_map(wanted).unzip();
        let (schema, row_group) = (footer.parquet_schema(), footer.metadata().row_group(group));
        let mask = ProjectionMask::roots(schema, roots);
        let leaves: Vec<usize> = (0..schema.num_columns()).filter(|leaf| mask.leaf_included(*leaf)).collect();
        let chunks = Chunks::fetch(&file.path, file.bytes, Some(&file.version), row_group, &leaves)?;
        for leaf in int96::leaves(schema).filter(|leaf| mask.leaf_included(*leaf)) {
            if !int96::fits(chunks.clone(), row_group, leaf, nanoseconds.contains(&leaf))? {
                let name = schema.column(leaf).path().string();
                return Err(failure(format!(
                    "{name} has nanoseconds and years outside of 1678 to 2261, and no type holds both"
                )));
            }
        }
        let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(chunks, footer.clone());
        self.group = Some(
            builder
                .with_row_groups(vec![group])
                .with_projection(mask)
                .with_batch_size(self.batch_rows)
                .build()?,
        );
        self.footer = Some(footer);
        Ok(())
    }

    /// Converts a batch to the columns and types of the table.
    fn conformed(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let (file, rows) = (&self.layout.files[self.file], batch.num_rows());
        let mut columns: Vec<ArrayRef> = vec![];
        for (column, field) in self.projection.iter().zip(self.schema.fields()) {
            columns.push(
                match (self.decoded.iter().position(|decoded| decoded == column), file.constant(*column)) {
                    (Some(at), _) => convert(batch.column(at), field.data_type())
                        .map_err(|error| failure(format!("the column {}: {error}", field.name())))?,
                    (None, Some(text)) => constant(&self.layout, *column, text, rows)?,
                    (None, None) => new_null_array(field.data_type(), rows),
                },
            );
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)?)
    }
}
