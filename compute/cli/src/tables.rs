//! The tables that a command gives to its queries.

use clap::Args;
use quorate_cluster::RunTarget;
use quorate_dataset::datafusion::common::TableReference;
use quorate_dataset::{Context, Error, full_topic_name};
use serde::{Deserialize, Serialize};

use crate::input::{self, TOPIC};
use crate::reading::{self, Reading};

#[derive(Args, Clone, Deserialize, Serialize)]
pub struct Tables {
    /// Define a table, as NAME=PATTERN or NAME=s3://BUCKET/PATTERN. The file extension sets the format: csv,
    /// tsv, json or parquet. Other files are read as text, with one column, `line`. The first line of csv
    /// and tsv is the header, unless --read says header=no. A folder may be a table of Delta Lake.
    /// NAME=keys:PREFIX is a table of the store's keys, with the columns `key` and `value`. NAME=topic:TOPIC
    /// is a table of a topic's records
    #[arg(long = "table", value_name = "NAME=PATTERN", value_parser = parse_table)]
    tables: Vec<(String, String)>,
    /// Override how files are read, for all tables or only for TABLE; for example header=no. The options,
    /// with their values in parentheses: comment, dates (day-first, month-first), decimal (a comma),
    /// empty-rows (keep, skip), encoding, escape, format, header (yes, no), quote, same-names (record),
    /// separator, skip (a number of lines), table-log (ignore), totals (keep), type.COLUMN (text, bigint,
    /// double, boolean, date, timestamp), version (of a Delta Lake table)
    #[arg(long = "read", value_name = "[TABLE:]OPTION=VALUE", value_parser = reading::parse)]
    #[serde(default)]
    readings: Vec<Reading>,
}

fn parse_table(text: &str) -> Result<(String, String), String> {
    let (name, pattern) = text.split_once('=').ok_or("write it as NAME=PATTERN")?;
    Ok((name.to_owned(), pattern.to_owned()))
}

/// Returns a table's name as SQL sees it: in lower case, unless it is in quotes.
fn sql_name(name: &str) -> String {
    TableReference::from(name).table().to_owned()
}

impl Tables {
    /// Pins all inputs, so that they mean the same wherever the query runs.
    pub fn fixed(mut self, place: &RunTarget) -> Result<Self, quorate_cluster::Error> {
        for (_, pattern) in &mut self.tables {
            *pattern = match pattern.strip_prefix(TOPIC) {
                Some(topic) => format!("{TOPIC}{}", full_topic_name(topic)),
                None => input::fixed(pattern, place)?,
            };
        }
        Ok(self)
    }

    pub fn names(&self) -> Vec<String> {
        self.tables.iter().map(|(name, _)| sql_name(name)).collect()
    }

    /// Returns the first input that can be read only once.
    pub fn pipe(&self) -> Option<&str> {
        self.tables.iter().map(|(_, pattern)| pattern.as_str()).find(|it| *it == "-" || input::is_pipe(it))
    }

    /// Keeps the tables whose [names](Self::names) are wanted.
    pub fn only(mut self, is_wanted: impl Fn(&str) -> bool) -> Self {
        self.tables.retain(|(name, _)| is_wanted(&sql_name(name)));
        self
    }

    /// Fails if a `--read TABLE:…` names no table, and so would have no effect.
    pub fn check_options(&self) -> Result<(), Error> {
        for table in self.readings.iter().filter_map(|(table, ..)| table.as_ref()) {
            if self.tables.iter().all(|(name, _)| name != table) {
                return Err(Error::Engine(format!("--read names the table {table}, but no --table does")));
            }
        }
        Ok(())
    }

    pub fn register(&self, cx: &Context) -> Result<(), Error> {
        for (name, pattern) in &self.tables {
            if cx.session().table_exist(name.as_str())? {
                return Err(Error::Engine(format!("two tables are named {name}")));
            }
            let options = reading::options(&self.readings, name)?;
            match (input::pairs(cx, pattern), pattern.strip_prefix(TOPIC)) {
                (Some(keys), _) => keys.register(name, &["key", "value"])?,
                (_, Some(topic)) => cx.register_topic(name, topic, &options)?,
                _ => cx.register_files_with(name, pattern, &options)?,
            }
        }
        Ok(())
    }
}
