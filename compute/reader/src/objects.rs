//! Reads JSON objects that are not in files, such as the values of a topic's records, as columns. The rules
//! for types are those of JSON files.

use std::collections::HashMap;

use arrow::array::ArrayRef;
use arrow::error::ArrowError;

use crate::column::Column;
use crate::inferred_type::InferredType;
use crate::json;
use crate::layout::{ColumnLayout, Witness, quoted};
use crate::merge::{Columns, mark_numbers_as_text};
use crate::options::{Notation, Options};

/// Infers a column for each field of the objects that it is given.
#[derive(Default)]
pub struct ObjectInference(Columns);

impl ObjectInference {
    /// Adds an object. `origin` says where it is from, for messages. Returns false if `json` is not an
    /// object.
    pub fn add(&mut self, json: &str, origin: impl Fn() -> String) -> bool {
        let Ok(members) = json::members(json) else { return false };
        members.iter().all(|(name, value)| {
            let at = self.0.position(name);
            let witness = || Some(Witness { value: (*value).to_owned(), path: origin().into(), line: None });
            self.0.add_json(at, value, witness).is_ok()
        })
    }

    /// Returns the number of fields that have been seen.
    pub fn width(&self) -> usize {
        self.0.all.len()
    }

    /// Returns the columns. A field whose type `options` chooses has a column even if no object had it.
    pub fn columns(&mut self, options: &Options) -> Vec<ColumnLayout> {
        let chosen = Vec::from_iter(options.types.iter().map(|(name, seen)| (self.0.position(name), seen)));
        let mut columns = self.0.all.clone();
        for (at, seen) in chosen {
            (columns[at].seen, columns[at].witness) = (seen.clone(), None);
        }
        mark_numbers_as_text(&mut columns, &self.0.tallies);
        columns
    }
}

/// Why an object cannot be read.
#[derive(Debug)]
pub struct Misfit {
    pub cause: String,
    /// Whether the object would fit if the columns had been inferred from it, too.
    pub is_unseen: bool,
}

/// Collects some fields of objects as arrays.
pub struct ObjectReader<'a> {
    /// For each known field, its position in `wanted`.
    places: HashMap<&'a str, Option<usize>>,
    wanted: Vec<(&'a ColumnLayout, Column)>,
}

impl<'a> ObjectReader<'a> {
    pub fn new(columns: &'a [ColumnLayout], projection: &[usize], notation: Notation) -> Self {
        // JSON has only one way to write numbers.
        let notation = Notation { has_decimal_comma: false, ..notation };
        let place = |(at, column): (usize, &'a ColumnLayout)| {
            (column.name.as_str(), projection.iter().position(|wanted| *wanted == at))
        };
        let builder = |at: &usize| {
            let column = &columns[*at];
            (column, Column::of(column, notation))
        };
        ObjectReader {
            places: columns.iter().enumerate().map(place).collect(),
            wanted: projection.iter().map(builder).collect(),
        }
    }

    /// Appends an object, or nulls for `None`.
    ///
    /// # Errors
    /// Fails if `json` is not an object, or does not fit the columns. The reader is then unusable.
    pub fn push(&mut self, json: Option<&str>) -> Result<(), Misfit> {
        let invalid = |error| Misfit {
            cause: format!(
                "{} is not a JSON object ({})",
                quoted(json.unwrap_or_default()),
                json::cause(&error)
            ),
            is_unseen: false,
        };
        let mut values = vec![None; self.wanted.len()];
        for (name, value) in json.map_or(Ok(vec![]), json::members).map_err(invalid)? {
            match self.places.get(&*name) {
                Some(Some(place)) => values[*place] = Some(value),
                None if value != "null" => {
                    return Err(Misfit {
                        cause: format!("{} is a new field", quoted(&name)),
                        is_unseen: true,
                    });
                }
                _ => {}
            }
        }
        for ((layout, column), value) in self.wanted.iter_mut().zip(values) {
            let value = value.unwrap_or("null");
            if !column.push_json(value) {
                if let Some(cause) = json::defect(value) {
                    return Err(Misfit { cause, is_unseen: false });
                }
                let cause = format!(
                    "{} in {} is not of type {}",
                    quoted(value),
                    layout.name,
                    layout.seen.type_name()
                );
                let is_unseen = layout.witness.is_some() || layout.seen == InferredType::Nothing;
                return Err(Misfit { cause, is_unseen });
            }
        }
        Ok(())
    }

    /// Returns the wanted columns of the objects since the last call.
    pub fn finish(&mut self) -> Result<Vec<ArrayRef>, ArrowError> {
        self.wanted.iter_mut().map(|(_, column)| column.finish()).collect()
    }
}
