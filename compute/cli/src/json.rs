//! Writes the answer to a query as JSON Lines: one object for each row.

use std::io::{self, Write};
use std::sync::{Arc, LazyLock};

use quorate_dataset::TableWriter;
use quorate_dataset::datafusion::arrow::array::{Array, AsArray, Float64Array, RecordBatch};
use quorate_dataset::datafusion::arrow::compute::cast;
use quorate_dataset::datafusion::arrow::datatypes::{DataType, FieldRef, SchemaRef};
use quorate_dataset::datafusion::arrow::error::ArrowError;
use quorate_dataset::datafusion::arrow::json::writer::{
    Encoder, EncoderFactory, EncoderOptions, LineDelimited, NullableEncoder, WriterBuilder, make_encoder,
};

pub struct Json {
    pub schema: SchemaRef,
    pub out: Box<dyn Write + Send>,
}

impl TableWriter for Json {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()> {
        if rows.num_rows() == 0 {
            return Ok(());
        }
        let rows =
            RecordBatch::try_new(self.schema.clone(), rows.columns().to_vec()).map_err(io::Error::other)?;
        // Write nulls explicitly, so that every object names all columns.
        let builder =
            WriterBuilder::new().with_explicit_nulls(true).with_encoder_factory(Arc::new(NotFinite));
        let mut lines = vec![];
        builder.build::<_, LineDelimited>(&mut lines).write(&rows).map_err(io::Error::other)?;
        self.out.write_all(&lines)
    }

    fn finish(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Writes `NaN`, `Infinity` and `-Infinity` without quotes, as Python's `json` module does. Arrow's JSON
/// writer would turn them into null.
#[derive(Debug)]
struct NotFinite;

impl EncoderFactory for NotFinite {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        static PLAIN: LazyLock<EncoderOptions> = LazyLock::new(EncoderOptions::default);
        if !array.data_type().is_floating() {
            return Ok(None);
        }
        let values = cast(array, &DataType::Float64)?.as_primitive().clone();
        let floats = Floats { values, finite: make_encoder(field, array, &PLAIN)? };
        Ok(Some(NullableEncoder::new(Box::new(floats), array.nulls().cloned())))
    }
}

struct Floats<'a> {
    values: Float64Array,
    finite: NullableEncoder<'a>,
}

impl Encoder for Floats<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        match self.values.value(row) {
            f64::INFINITY => out.extend(b"Infinity"),
            f64::NEG_INFINITY => out.extend(b"-Infinity"),
            value if value.is_nan() => out.extend(b"NaN"),
            _ => self.finite.encode(row, out),
        }
    }
}
