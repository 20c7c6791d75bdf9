//! `quorate-compute serve`: queries from clients of Arrow Flight SQL.
//!
//! The server starts this same command with `--worker` for each query. That process opens the tables anew, so
//! the query sees the files, records, keys and versions of its own time.

mod answer;

use std::path::Path;

use clap::Args;
use quorate_cluster::{Built, Error, RunTarget};
use quorate_dataset::datafusion::arrow::ipc::reader::StreamReader;
use quorate_dataset::datafusion::common::ScalarValue;
use quorate_dataset::datafusion::error::DataFusionError;
use quorate_dataset::datafusion::sql::sqlparser::dialect::GenericDialect;
use quorate_dataset::datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use quorate_dataset::{Context, Settings, Step};
use quorate_flight::{Options, Query, worker};
use serde::{Deserialize, Serialize};

use self::answer::{ArrowFile, ToClient, send_file};
use crate::tables::Tables;

/// The name of the job that runs a client's query on a cluster.
pub const JOB: &str = "query";

#[derive(Args)]
pub struct Server {
    #[command(flatten)]
    tables: Tables,
    #[command(flatten)]
    options: Options,
    /// Answer one query of the server that has started this process
    #[arg(long, hide = true)]
    worker: bool,
}

/// A client's query, with the tables that it names.
#[derive(Deserialize, Serialize)]
pub struct ClientQuery {
    text: String,
    /// See [`worker::parameters`].
    parameters: Vec<u8>,
    tables: Tables,
}

impl Server {
    pub fn run(self, place: RunTarget) -> Result<(), Error> {
        if self.worker {
            worker::run(|query| self.answer(query, place).map_err(|error| error.0));
        }
        if place.output.is_some() || place.output_keys.is_some() {
            return Err(Error::new("a server sends answers to its clients, so it takes no --output"));
        }
        if let Some(pipe) = self.tables.pipe() {
            return Err(Error::new(format!(
                "{pipe} is a pipe, which only one query could read: write it to a file"
            )));
        }
        self.tables.check_options()?;
        let arguments = std::env::args_os().skip(1).chain(["--worker".into()]);
        let worker = std::iter::once(std::env::current_exe()?.into()).chain(arguments).collect();
        quorate_flight::serve(&self.options, self.tables.names(), worker).map_err(Error)
    }

    fn answer(self, query: Query, place: RunTarget) -> Result<(), Error> {
        let Query { text, parameters, is_prepared_only } = query;
        let mib = place.memory.unwrap_or(Settings::default().memory_bytes >> 20);
        let mib = (mib / usize::from(self.options.max_queries)).max(1);
        worker::limit_memory((mib as u64).saturating_mul(1 << 20))?;
        let parameters = worker::parameters(parameters)?;
        let tables = mentioned(self.tables, &text).fixed(&place)?;
        let query = ClientQuery { text, parameters, tables };
        if place.cluster && !is_prepared_only {
            return place.run_on_cluster(JOB, serde_json::to_value(query)?, |folder: &Path, warnings| {
                Ok(send_file(folder, warnings)?)
            });
        }
        // On a cluster, --scratch is for the result, and may be in a bucket.
        let scratch = place.scratch.clone().filter(|_| !place.cluster);
        let cx = RunTarget { memory: Some(mib), scratch, ..place }.context(false)?;
        if is_prepared_only {
            query.tables.register(&cx)?;
            cx.restrict_to_queries(None);
            let (answer, parameters) = cx.prepare(&query.text)?;
            return Ok(worker::send_prepared(&answer, parameters)?);
        }
        query.set_up(&cx)?;
        let warned = cx.clone();
        Ok(cx.stream_answer(&query.text, move |schema| {
            Box::new(ToClient::begin(schema, &warned.warnings()))
        })?)
    }
}

/// Keeps the tables that a query may name, so that the others cost it nothing and cannot fail it.
fn mentioned(tables: Tables, query: &str) -> Tables {
    let tokens = Tokenizer::new(&GenericDialect {}, query).tokenize().unwrap_or_default();
    let word = |token: Token| match token {
        Token::Word(word) => Some(word.value.to_lowercase()),
        Token::SingleQuotedString(text) => Some(text.to_lowercase()),
        _ => None,
    };
    let words: Vec<String> = tokens.into_iter().filter_map(word).collect();
    let lists_all =
        words.first().is_some_and(|word| word == "show") || words.contains(&"information_schema".into());
    tables.only(|name| lists_all || words.contains(&name.to_lowercase()))
}

impl ClientQuery {
    fn set_up(&self, cx: &Context) -> Result<(), quorate_dataset::Error> {
        cx.restrict_to_queries(Some(self.values()?));
        self.tables.register(cx)
    }

    fn values(&self) -> Result<Vec<ScalarValue>, DataFusionError> {
        if self.parameters.is_empty() {
            return Ok(vec![]);
        }
        let row = StreamReader::try_new(&self.parameters[..], None)?.next().transpose()?;
        let columns = row.iter().filter(|row| row.num_rows() == 1).flat_map(|row| row.columns());
        columns.map(|values| ScalarValue::try_from_array(values, 0)).collect()
    }
}

/// Builds the output of a job on a cluster: one file with Arrow's IPC stream.
pub fn output(cx: &Context, query: &ClientQuery) -> Result<Built, quorate_dataset::Error> {
    query.set_up(cx)?;
    let step = Step::here("serve");
    let output = cx
        .sql_output(step, &query.text, true, ".arrows", |schema, out| Box::new(ArrowFile::new(schema, out)));
    Ok(Built { output, lines: cx.sql_as_text(&query.text), is_escaped: true })
}
