//! Collects the columns of each file, and merges those of all files into the columns of the table.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use crate::dialect::unnamed;
use crate::inferred_type::InferredType;
use crate::json;
use crate::layout::{ColumnLayout, Error, FileLayout, Form, Grouping, Layout, Witness};
use crate::options::Options;
use crate::tally::Tally;
use crate::{declared, given, partition};

/// The names and types of columns, and the values that determined the types.
#[derive(Default)]
pub struct Columns {
    pub all: Vec<ColumnLayout>,
    /// For each column, how many values look like numbers and how many do not. This shows whether a text
    /// column has mostly numbers.
    pub tallies: Vec<Tally>,
    /// Whether some value of a CSV file may be a number with a decimal comma.
    pub has_decimal_commas: bool,
    /// Whether only a part of a CSV file was examined.
    pub is_sample: bool,
    /// The position of each column, by name.
    known: HashMap<String, usize>,
}

impl Columns {
    /// Returns the position of the column called `name`, adding the column if it is new.
    pub fn position(&mut self, name: &str) -> usize {
        if let Some(at) = self.known.get(name) {
            return *at;
        }
        self.all.push(ColumnLayout { name: name.to_owned(), ..ColumnLayout::default() });
        self.tallies.push(Tally::default());
        self.known.insert(name.to_owned(), self.all.len() - 1);
        self.all.len() - 1
    }

    /// Returns true if more values of a column can still change what is inferred.
    pub fn is_open(&self, at: usize) -> bool {
        !self.all[at].seen.is_settled() || !self.tallies[at].has_enough()
    }

    pub fn add(&mut self, at: usize, seen: InferredType, witness: impl Fn() -> Option<Witness>) {
        let column = &mut self.all[at];
        // Fast path: most values leave the column's type unchanged.
        if column.seen.is_settled() || seen == InferredType::Nothing || seen == column.seen {
            return;
        }
        if column.rounded.is_none() && seen.has_numbers(|shape| shape.is_rounded) {
            column.rounded = witness();
        }
        let mut merged = column.seen.clone();
        merged.merge(seen);
        if column.witness.is_none() || merged.is_settled() || merged.data_type() != column.seen.data_type() {
            column.witness = witness();
        }
        column.seen = merged;
    }

    /// Extends the range of a column's values by these ranges.
    pub fn widen(&mut self, at: usize, ranges: impl IntoIterator<Item = (i64, i64)>) {
        let ranges = ranges.into_iter().chain(self.all[at].range);
        self.all[at].range = ranges.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
    }

    /// Adds a value of JSON.
    pub fn add_json(
        &mut self,
        at: usize,
        value: &str,
        witness: impl Fn() -> Option<Witness>,
    ) -> serde_json::Result<()> {
        if self.is_open(at) {
            self.tallies[at].add_json(value, json::MAX_DEPTH);
            self.add(at, json::seen(value)?, witness);
        }
        Ok(())
    }

    /// Returns this table's spelling of a column name from another file, ignoring case: `ID` maps to `Id`.
    /// `others` lists all columns of that file. If that file has the name in several spellings, such as `id`
    /// and `ID`, `name` is returned unchanged.
    fn name_of(&self, name: &str, others: &[ColumnLayout]) -> String {
        let is_same = |column: &&ColumnLayout| column.name.eq_ignore_ascii_case(name);
        if self.known.contains_key(name) || others.iter().filter(is_same).count() > 1 {
            return name.to_owned();
        }
        self.all.iter().find(is_same).map_or(name, |column| &column.name).to_owned()
    }

    /// Adds the columns of a file, and returns the position of each in the table.
    fn add_file(&mut self, schema: &FileSchema) -> Result<Vec<Option<usize>>, Error> {
        let Columns { all: columns, tallies, .. } = &schema.columns;
        let names: Vec<String> = columns.iter().map(|column| self.name_of(&column.name, columns)).collect();
        let mut places = vec![];
        for (at, (column, name)) in columns.iter().zip(names).enumerate() {
            let is_needed = matches!(schema.file.form, Form::Csv { has_header: false, .. })
                || column.seen != InferredType::Nothing
                || column.name != unnamed(at);
            let place = is_needed.then(|| self.position(&name));
            if let Some(place) = place {
                check_types(&self.all[place], column, &schema.file.path)?;
                self.all[place].rounded = self.all[place].rounded.take().or_else(|| column.rounded.clone());
                self.widen(place, column.range);
                self.add(place, column.seen.clone(), || column.witness.clone());
                self.tallies[place].merge(&tallies[at]);
            }
            places.push(place);
        }
        Ok(places)
    }

    /// Adds a column for each folder such as `year=2026` in a file's path. If the file itself has that
    /// column, the file's values are used instead.
    fn add_folders(&mut self, file: &mut FileLayout, own: &[Option<usize>], options: &Options) {
        for (name, value) in partition::values(&file.path, options.root.as_deref()) {
            let place = match &options.columns[..] {
                [] => Some(self.position(&self.name_of(&name, &[]))),
                columns => declared::by_name(columns, &name),
            };
            let Some(place) = place.filter(|place| !own.contains(&Some(*place))) else { continue };
            if options.columns.is_empty() && !value.is_empty() {
                let seen = InferredType::of(&value, options.notation);
                self.tallies[place].add(&value, seen != InferredType::Text);
                self.add(place, seen, || {
                    Some(Witness { value: value.clone(), path: file.path.clone(), line: None })
                });
            }
            file.constants.push((place, value));
        }
    }
}

/// Checks that a column's types in two files are compatible. Types can conflict only if the files store them,
/// as Parquet files do: inferred types can always fall back to text.
fn check_types(known: &ColumnLayout, new: &ColumnLayout, path: &Path) -> Result<(), Error> {
    match (&known.seen, &new.seen, &known.witness) {
        (InferredType::Given(a), InferredType::Given(b), Some(witness))
            if given::unite(&a.0, &b.0).is_none() =>
        {
            let cause = format!("{} is {}, but {} in {}", new.name, b.0, a.0, witness.path.display());
            Err(Error::new(path, None, cause))
        }
        _ => Ok(()),
    }
}

/// The layout and columns inferred from one file alone.
pub struct FileSchema {
    pub file: FileLayout,
    pub columns: Columns,
}

/// Merges the columns of all files by name.
///
/// # Errors
/// Fails if:
/// * a CSV file shares no column name with the first file that has column names;
/// * no type can hold a column's values from all files.
pub fn merge(mut schemas: Vec<FileSchema>, options: &Options, is_complete: bool) -> Result<Layout, Error> {
    let is_declared = !options.columns.is_empty();
    let header = schemas.iter().find(|schema| !schema.columns.all.is_empty());
    let header = header.filter(|_| !is_declared).map(|schema| {
        let names: Vec<String> = schema.columns.all.iter().map(|column| column.name.clone()).collect();
        (schema.file.path.clone(), names)
    });
    let mut table = Columns::default();
    for (name, seen) in &options.columns {
        let at = table.position(name);
        table.all[at].seen = seen.clone();
    }
    let mut all_places = vec![];
    for schema in &mut schemas {
        if let Some(header) = &header {
            check_names(&schema.file, &schema.columns.all, header)?;
        }
        all_places.push(if is_declared {
            declared_places(schema, options)?
        } else {
            table.add_file(schema)?
        });
    }
    mark_grouping(&mut table.all, &schemas, &all_places, options);
    let mut files = vec![];
    for (FileSchema { mut file, columns: own, .. }, places) in schemas.into_iter().zip(all_places) {
        table.add_folders(&mut file, &places, options);
        match &mut file.form {
            Form::Csv { columns, .. } | Form::Parquet { columns, .. } => *columns = places,
            Form::Json(_) => {
                let named =
                    own.all.into_iter().zip(places).filter_map(|(column, place)| Some((column.name, place?)));
                file.aliases = named.filter(|(name, place)| table.all[*place].name != *name).collect();
            }
            Form::Lines => {}
        }
        files.push(file);
    }
    let mut columns = with_types(table.all, &files, options)?;
    if !options.is_text {
        mark_numbers_as_text(&mut columns, &table.tallies);
    }
    let keeps_empty_rows = options.keeps_empty_rows;
    Ok(Layout {
        files,
        columns,
        notation: options.notation,
        is_complete,
        is_declared,
        keeps_empty_rows,
        left_out: vec![],
    })
}

/// Marks the columns that were inferred as text, although most of their values look like numbers or times.
pub fn mark_numbers_as_text(columns: &mut [ColumnLayout], tallies: &[Tally]) {
    columns.iter_mut().zip(tallies).for_each(|(column, tally)| tally.mark(column));
}

/// Marks the columns of CSV files in which `1.234` may be 1234. `places` has the table's column for each
/// column of each file.
///
/// A column is doubtful if, in some file, all its points stand where thousands separators would, and either
/// that file's separator is `;` or some value of the table has a decimal comma. The opposite case needs no
/// rule, since `1,234` is text.
fn mark_grouping(
    columns: &mut [ColumnLayout],
    schemas: &[FileSchema],
    places: &[Vec<Option<usize>>],
    options: &Options,
) {
    if options.has_decimal_point || options.notation.has_decimal_comma {
        return;
    }
    let has_decimal_commas = schemas.iter().any(|schema| schema.columns.has_decimal_commas);
    let is_sample = schemas.iter().any(|schema| schema.columns.is_sample);
    for (schema, places) in schemas.iter().zip(places) {
        let Form::Csv { dialect, .. } = &schema.file.form else { continue };
        let is_likely = has_decimal_commas || dialect.separator == b';';
        for (own, place) in schema.columns.all.iter().zip(places) {
            let Some(column) = place.and_then(|place| columns.get_mut(place)) else { continue };
            if options.types.contains_key(&column.name) || matches!(column.grouping, Grouping::Doubtful(_)) {
                continue;
            }
            let has_points = match own.seen {
                InferredType::Nothing => false,
                InferredType::Number(shape) if !shape.has_decimal_point => shape.fraction.is_some(),
                _ => continue,
            };
            match &own.witness {
                Some(witness) if has_points && is_likely => {
                    column.grouping = Grouping::Doubtful(witness.clone())
                }
                _ if has_points && is_sample || schema.columns.is_sample => {
                    column.grouping = Grouping::Unchecked
                }
                _ => {}
            }
        }
    }
}

/// Maps each column of a file to its declared column.
fn declared_places(schema: &FileSchema, options: &Options) -> Result<Vec<Option<usize>>, Error> {
    let path = &schema.file.path;
    let names: Vec<&str> = schema.columns.all.iter().map(|column| column.name.as_str()).collect();
    if let Form::Csv { .. } = schema.file.form {
        let folders = partition::values(path, options.root.as_deref());
        return declared::places(&options.columns, &names, &folders)
            .map_err(|cause| Error::new(path, None, cause));
    }
    let place = |name: &&str| {
        // If a file has both `id` and `ID`, only the exact match maps to the declared column.
        let is_meant =
            |at: &usize| options.columns[*at].0 == *name || !names.contains(&options.columns[*at].0.as_str());
        declared::by_name(&options.columns, name).filter(is_meant)
    };
    let places: Vec<Option<usize>> = names.iter().map(place).collect();
    if !names.is_empty() && places.iter().all(Option::is_none) {
        return Err(Error::new(
            path,
            None,
            format!("it has none of the declared columns, but {}", names.join(", ")),
        ));
    }
    Ok(places)
}

/// Checks that a CSV file has at least one of the `names` of another file, at `path`.
fn check_names(
    file: &FileLayout,
    columns: &[ColumnLayout],
    (path, names): &(PathBuf, Vec<String>),
) -> Result<(), Error> {
    let is_shared = |column: &ColumnLayout| names.iter().any(|name| name.eq_ignore_ascii_case(&column.name));
    let is_csv = matches!(file.form, Form::Csv { .. });
    if is_csv && !columns.is_empty() && !columns.iter().any(is_shared) {
        let cause = format!("its first line has none of the names of {}", path.display());
        return Err(Error::new(&file.path, 1, format!("{cause}: {}", names.join(", "))));
    }
    Ok(())
}

/// Adds what the names of columns say about their types, and overrides the types as the user has asked in
/// `options.is_text` and `options.types`.
fn with_types(
    mut columns: Vec<ColumnLayout>,
    files: &[FileLayout],
    options: &Options,
) -> Result<Vec<ColumnLayout>, Error> {
    for column in &mut columns {
        if let InferredType::Number(shape) = &mut column.seen {
            shape.versions = shape.versions.with_name(&column.name);
        }
    }
    if options.is_text {
        columns.iter_mut().for_each(|column| column.seen = std::mem::take(&mut column.seen).as_text());
    }
    for (name, seen) in &options.types {
        match columns.iter_mut().find(|column| column.name == *name) {
            Some(column) => (column.seen, column.witness) = (seen.clone(), None),
            None => {
                let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
                let cause = format!("there is no column {name:?}, but {}", names.join(", "));
                return Err(Error::new(files.first().map_or(Path::new(""), |file| &file.path), None, cause));
            }
        }
    }
    Ok(columns)
}
