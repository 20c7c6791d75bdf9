//! The columns of a topic: those that every record has, and then its value or the fields of its value.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::error::Result;
use quorate_reader::{ColumnLayout, Format, Notation, ObjectInference, Options};
use quorate_topics::Record;
use serde::{Deserialize, Serialize};

use super::Identity;
use crate::error::unreadable;

pub const PARTITION: &str = "partition";
pub const OFFSET: &str = "offset";
pub const TIME: &str = "time";
pub const KEY: &str = "key";
pub const HEADERS: &str = "headers";
pub const VALUE: &str = "value";

/// The columns that every topic has, in their order.
pub const COMMON: [&str; 5] = [PARTITION, OFFSET, TIME, KEY, HEADERS];

/// The time zone of the column `time`.
pub const UTC: &str = "+00:00";

const MAX_FIELDS: usize = 10_000;

/// Which parts of records are not always UTF-8. They are read as bytes, and the others as text.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub struct Binary {
    pub key: bool,
    pub headers: bool,
    pub value: bool,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct Columns {
    pub binary: Binary,
    /// The fields of the values, or `None` if each value is read as a whole.
    pub fields: Option<Vec<ColumnLayout>>,
    pub notation: Notation,
}

pub fn bytes_or_text(is_binary: bool) -> DataType {
    if is_binary { DataType::Binary } else { DataType::Utf8 }
}

impl Columns {
    pub fn schema(&self) -> SchemaRef {
        let header = (
            Field::new("keys", DataType::Utf8, false),
            Field::new("values", bytes_or_text(self.binary.headers), true),
        );
        let mut all = vec![
            Field::new(PARTITION, DataType::Int32, false),
            Field::new(OFFSET, DataType::Int64, false),
            Field::new(TIME, DataType::Timestamp(TimeUnit::Millisecond, Some(UTC.into())), true),
            Field::new(KEY, bytes_or_text(self.binary.key), true),
            Field::new_map(HEADERS, "entries", header.0, header.1, false, true),
        ];
        all.extend(self.fields.is_none().then(|| Field::new(VALUE, bytes_or_text(self.binary.value), true)));
        all.extend(self.named_fields().into_iter().map(|it| Field::new(it.name, it.seen.data_type(), true)));
        Arc::new(Schema::new(all))
    }

    /// Returns the fields under the names of their columns. One whose name is taken gets the suffix `_2`, as
    /// a repeated name in a CSV file does.
    pub fn named_fields(&self) -> Vec<ColumnLayout> {
        let fields = self.fields.as_deref().unwrap_or_default();
        let named = |field: &ColumnLayout| {
            let mut numbered = (2..).map(|number| format!("{}_{number}", field.name));
            let name = match COMMON.contains(&field.name.as_str()) {
                true => {
                    numbered.find(|name| fields.iter().all(|other| other.name != *name)).unwrap_or_default()
                }
                false => field.name.clone(),
            };
            ColumnLayout { name, ..field.clone() }
        };
        fields.iter().map(named).collect()
    }

    /// Fails if one of these columns would have rounded values.
    pub fn check_rounding(&self, projection: &[usize]) -> Result<()> {
        let fields = self.fields.as_deref().unwrap_or_default();
        let doubt =
            projection.iter().find_map(|at| fields.get(at.checked_sub(COMMON.len())?)?.rounding_doubt());
        doubt.map_or(Ok(()), |doubt| Err(unreadable(doubt)))
    }

    /// Fails if a query that names these columns may mean a field, but would get a column of the record.
    pub fn check_names(&self, topic: &str, names: &[String]) -> Result<()> {
        for (field, named) in self.fields.iter().flatten().zip(self.named_fields()) {
            let common = field.name.to_lowercase();
            if COMMON.contains(&common.as_str()) && names.contains(&common) && !names.contains(&named.name) {
                return Err(unreadable(format!(
                    "in the topic {topic}, {common} may mean the column of the record or a field of its value. The \
                     field is the column \"{}\", and the option same-names=record selects the other",
                    named.name
                )));
            }
        }
        Ok(())
    }
}

/// Infers the columns from the records that it is given.
pub struct Inference {
    options: Options,
    binary: Binary,
    objects: ObjectInference,
    /// The number of values that are JSON objects, and that of other values.
    counts: (u64, u64),
    /// Whether values are read as JSON objects. Once that is decided, other values are errors.
    is_json: Option<bool>,
}

impl Inference {
    pub fn new(options: Options) -> Result<Self, &'static str> {
        let is_json = match options.format {
            _ if options.version.is_some() => {
                return Err("it has no versions: use a condition on time or offset");
            }
            Some(Format::Csv | Format::Parquet) => {
                return Err("the format of its values must be json or text");
            }
            Some(format) => Some(format == Format::Json),
            None => None,
        };
        Ok(Inference {
            options,
            binary: Binary::default(),
            objects: ObjectInference::default(),
            counts: (0, 0),
            is_json,
        })
    }

    pub fn add(&mut self, topic: &Identity, partition: i32, record: &Record<'_>) -> Result<()> {
        let is_binary = |bytes: Option<&[u8]>| bytes.is_some_and(|bytes| str::from_utf8(bytes).is_err());
        self.binary.key |= is_binary(record.key);
        self.binary.headers |= record.headers.iter().any(|(_, value)| is_binary(*value));
        let Some(value) = record.value.map(str::from_utf8) else { return Ok(()) };
        self.binary.value |= value.is_err();
        let place = || topic.place(partition, record.offset);
        match self.is_json != Some(false) && value.is_ok_and(|json| self.objects.add(json, place)) {
            true => self.counts.0 += 1,
            false => self.counts.1 += 1,
        }
        if self.objects.width() > MAX_FIELDS {
            let remedy = "The option format=text reads them as a whole";
            return Err(
                topic.failed(format!("its values have more than {MAX_FIELDS} different fields. {remedy}"))
            );
        }
        Ok(())
    }

    pub fn has_values(&self) -> bool {
        self.counts != (0, 0)
    }

    /// Returns the columns. The first call decides whether the values are JSON: they are if most are objects.
    pub fn columns(&mut self) -> Result<Columns, String> {
        let (objects, others) = self.counts;
        let is_empty_with_types = objects + others == 0 && !self.options.types.is_empty();
        let is_json = *self.is_json.get_or_insert(objects >= others.max(1) || is_empty_with_types);
        if let Some(name) = self.options.types.keys().next().filter(|_| !is_json) {
            return Err(format!("its values are not read as JSON, so type.{name} names no field"));
        }
        let fields = is_json.then(|| self.objects.columns(&self.options));
        Ok(Columns { binary: self.binary, fields, notation: self.options.notation })
    }
}
