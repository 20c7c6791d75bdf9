//! `quorate-compute sql`: queries over files, topics and keys.

use std::io::IsTerminal;
use std::ops::ControlFlow;

use clap::Args;
use quorate_cluster::{Built, RunTarget};
use quorate_dataset::{Context, Error, Step, split_statements};
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use serde::{Deserialize, Serialize};

use crate::print::{Format, print};
use crate::tables::Tables;

#[derive(Args, Clone, Deserialize, Serialize)]
pub struct Query {
    /// The query, for example: SELECT count(*) FROM words. If omitted, queries are read from a prompt or from
    /// the standard input, separated by semicolons
    query: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    tables: Tables,
    /// The format of the result [default: taken from the extension of --output; otherwise tab-separated lines
    /// if --cluster or --output is given; otherwise table]
    #[arg(long, value_enum, conflicts_with = "output_keys")]
    format: Option<Format>,
    /// Whether the answer is printed. A printed answer with a `format` is written as one file, not one per
    /// partition, so that its heading appears only once.
    #[arg(skip)]
    is_printed: bool,
    /// Whether the output is one file, not a folder.
    #[arg(skip)]
    #[serde(default)]
    is_file: bool,
}

impl Query {
    pub fn fixed(mut self, place: &RunTarget) -> Result<Self, quorate_cluster::Error> {
        self.tables.check_options()?;
        self.tables = self.tables.fixed(place)?;
        self.is_printed = place.output.is_none();
        let Some(output) = &place.output else { return Ok(self) };
        match (Format::of_name(output).map_err(quorate_cluster::Error::new)?, self.format) {
            (Some(named), Some(given)) if named != given => {
                let cause = format!("the name {} and --format ask for different formats", output.display());
                return Err(quorate_cluster::Error::new(cause));
            }
            (Some(named), None) => {
                (self.format, self.is_file) = (Some(named), !output.to_string_lossy().ends_with('/'));
            }
            _ => {}
        }
        Ok(self)
    }

    fn register(&self, cx: &Context) -> Result<(), Error> {
        if self.format == Some(Format::Parquet) {
            cx.store_types();
        }
        self.tables.register(cx)
    }

    /// Runs the queries in this process, and prints their answers, by default as tables. If no query was
    /// given, it reads queries from the standard input.
    pub fn print(self, place: &RunTarget) -> Result<(), quorate_cluster::Error> {
        let cx = place.context(self.query.is_none())?;
        self.register(&cx)?;
        let format = self.format.unwrap_or(Format::Table);
        let Some(text) = &self.query else { return prompt(&cx, format) };
        for query in split_statements(text)? {
            if print(&cx, query, format)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// Answers queries until the input ends or the output is closed. Ctrl-C discards the current input, or
/// cancels the running query.
fn prompt(cx: &Context, format: Format) -> Result<(), quorate_cluster::Error> {
    let failed = |error: ReadlineError| quorate_cluster::Error::new(error.to_string());
    let mut editor = DefaultEditor::new().map_err(failed)?;
    let (mut text, mut failures) = (String::new(), 0);
    loop {
        let mut is_over = match editor.readline(if text.is_empty() { "sql> " } else { "...> " }) {
            Ok(line) => {
                text = text + &line + "\n";
                false
            }
            Err(ReadlineError::Interrupted) => {
                text.clear();
                continue;
            }
            Err(ReadlineError::Eof) => true,
            Err(error) => return Err(failed(error)),
        };
        if !is_over && !text.trim().is_empty() && !text.trim_end().ends_with(';') {
            continue;
        }
        let queries = match split_statements(&text) {
            // Probably a string literal is still open, so read another line.
            Err(_) if !is_over => continue,
            Err(error) => vec![Err(error)],
            Ok(queries) => queries.into_iter().map(Ok).collect(),
        };
        for query in queries {
            match query.and_then(|query| print(cx, query, format)) {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => {
                    is_over = true;
                    break;
                }
                Err(error) => {
                    eprintln!("{error}");
                    failures += 1;
                }
            }
        }
        let _ = editor.add_history_entry(text.trim_end());
        text.clear();
        if is_over && failures > 0 && !std::io::stdin().is_terminal() {
            return Err(quorate_cluster::Error::new(format!("{failures} of the queries failed")));
        }
        if is_over {
            return Ok(());
        }
    }
}

/// Builds a job's output from the query's result. Unless the query has a `format`, the output is lines with
/// tabs between the columns.
pub fn output(cx: &Context, query: &Query) -> Result<Built, Error> {
    query.register(cx)?;
    let text = query.query.as_deref().ok_or_else(|| Error::Engine("a job needs a query".into()))?;
    let (lines, step) = (cx.sql_as_text(text), Step::here("save_as_text"));
    let output = match query.format {
        Some(format) => cx.sql_output(
            step,
            text,
            query.is_printed || query.is_file,
            format.extension(),
            move |schema, out| format.writer(schema, out),
        ),
        None => lines.text_output(step),
    };
    let output = if query.is_file { output.into_file() } else { output };
    Ok(Built { output, lines, is_escaped: true })
}
