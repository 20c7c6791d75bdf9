//! The options for reading files, and the command `quorate-compute schema`, which shows the format and the
//! column types that are inferred from files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use quorate_cluster::RunTarget;
use quorate_dataset::datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use quorate_dataset::datafusion::arrow::datatypes::Schema;
use quorate_dataset::datafusion::arrow::util::pretty::pretty_format_batches;
use quorate_dataset::reader::{ColumnLayout, FileLayout, Form, Layout, Options};
use quorate_dataset::{Error, full_topic_name, is_delta_table};

use crate::input::TOPIC;

/// A parsed `--read` option: the table (`None` for all tables), the option's name, and its value.
pub type Reading = (Option<String>, String, String);

/// Parses `[TABLE:]OPTION=VALUE`.
pub fn parse(text: &str) -> Result<Reading, String> {
    let (name, value) = text.split_once('=').ok_or("write it as OPTION=VALUE or TABLE:OPTION=VALUE")?;
    let (table, name) = match name.split_once(':') {
        Some((table, name)) => (Some(table.to_owned()), name),
        None => (None, name),
    };
    Options::default().set(name, value)?;
    Ok((table, name.to_owned(), value.to_owned()))
}

/// Returns the reader options for `table`, from the `--read` options that name this table or no table.
pub fn options(readings: &[Reading], table: &str) -> Result<Options, Error> {
    let mut options = Options::default();
    let of_table = |(of, ..): &&Reading| of.as_deref().is_none_or(|of| of == table);
    for (_, name, value) in readings.iter().filter(of_table) {
        options.set(name, value).map_err(Error::Engine)?;
    }
    Ok(options)
}

#[derive(Args)]
pub struct FileSchema {
    /// What to read as one table: a file, a folder, a pattern or topic:TOPIC
    #[arg(required = true)]
    patterns: Vec<String>,
    /// Override how the files are read, for example header=no. `sql --help` lists the options under --read
    #[arg(long = "read", value_name = "OPTION=VALUE", value_parser = parse)]
    readings: Vec<Reading>,
}

impl FileSchema {
    pub fn print(&self, place: &RunTarget) -> Result<(), quorate_cluster::Error> {
        let cx = place.context(false)?;
        for pattern in &self.patterns {
            let options = options(&self.readings, "")?;
            let topic = pattern.strip_prefix(TOPIC).map(full_topic_name);
            if topic.is_some() || !options.ignores_table_log && is_delta_table(Path::new(pattern)) {
                match &topic {
                    Some(topic) => cx.register_topic("t", topic, &options)?,
                    None => cx.register_files_with("t", pattern, &options)?,
                }
                let kind = if topic.is_some() { "a topic" } else { "Delta Lake" };
                println!("{pattern}: {kind}\n{}", stored_columns(&cx.prepare("SELECT * FROM t")?.0)?);
                continue;
            }
            let layout = cx.describe(pattern, &options)?;
            if layout.files.iter().any(|file| matches!(file.form, Form::Parquet { .. })) {
                println!("{pattern}: Parquet\n{}", stored_columns(&layout.schema())?);
            } else {
                for (form, paths) in forms(&layout) {
                    match &paths[..] {
                        [path] => println!("{}: {form}", path.display()),
                        [path, ..] => {
                            println!("{} and {} more files: {form}", path.display(), paths.len() - 1)
                        }
                        [] => {}
                    }
                }
                println!("{}", columns(&layout)?);
            }
            layout.warnings().chain(layout.doubts()).for_each(|warning| println!("{warning}"));
            layout.columns.iter().filter_map(ColumnLayout::doubt).for_each(|it| println!("{it}"));
            layout.left_out.iter().for_each(|path| println!("{}: not read", path.display()));
        }
        Ok(())
    }
}

/// Groups the files by a description of their format, separator, header, encoding and compression.
fn forms(layout: &Layout) -> Vec<(String, Vec<PathBuf>)> {
    let mut forms = BTreeMap::<String, Vec<PathBuf>>::new();
    layout.files.iter().for_each(|file| forms.entry(form(file)).or_default().push(file.path.clone()));
    forms.into_iter().collect()
}

fn form(file: &FileLayout) -> String {
    let mut parts = match &file.form {
        Form::Csv { dialect, has_header, .. } => vec![
            "CSV".to_owned(),
            format!("separator {:?}", char::from(dialect.separator)),
            if *has_header { "with a header" } else { "without a header" }.to_owned(),
        ],
        Form::Json(_) => vec!["JSON".to_owned()],
        Form::Lines => vec!["lines of text".to_owned()],
        Form::Parquet { .. } => vec!["Parquet".to_owned()],
    };
    parts.extend(file.coding.encoding.clone());
    parts.extend(file.coding.compression.map(|compression| format!("{compression:?}").to_lowercase()));
    parts.join(", ")
}

fn columns(layout: &Layout) -> Result<String, Error> {
    let because = |column: &ColumnLayout| column.witness.as_ref().map(ToString::to_string);
    let columns = &layout.columns;
    let names: StringArray = columns.iter().map(|column| Some(&column.name)).collect();
    let types: StringArray = columns.iter().map(|column| Some(column.seen.type_name())).collect();
    let causes: StringArray = columns.iter().map(because).collect();
    shown([("column", names), ("type", types), ("because of", causes)])
}

/// Describes columns with their Arrow types.
fn stored_columns(schema: &Schema) -> Result<String, Error> {
    let names = schema.fields().iter().map(|field| Some(field.name())).collect();
    let types = schema.fields().iter().map(|field| Some(field.data_type().to_string())).collect();
    shown([("column", names), ("type", types)])
}

fn shown<const COLUMNS: usize>(table: [(&str, StringArray); COLUMNS]) -> Result<String, Error> {
    let table = table.map(|(name, values)| (name, Arc::new(values) as ArrayRef, true));
    let shown = RecordBatch::try_from_iter_with_nullable(table)
        .and_then(|table| pretty_format_batches(&[table]).map(|table| table.to_string()));
    shown.map_err(|error| Error::Engine(error.to_string()))
}
