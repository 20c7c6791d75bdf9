//! `quorate-compute`: datasets and MapReduce from the command line, in this process or on a cluster.

mod examples;
mod input;
mod json;
mod mapreduce;
mod print;
mod reading;
mod serve;
mod sql;
mod tables;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use quorate_cluster::{Command, Error, Jobs, RunTarget};

use crate::examples::Example;
use crate::print::Format;

/// The C library's allocator returns the buffers of each batch to the kernel, which must then clear them
/// again.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Run SQL, MapReduce and other jobs over files, on this machine or on a cluster
#[derive(Parser)]
#[command(name = "quorate-compute", version)]
struct Cli {
    #[command(subcommand)]
    command: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Run a worked example
    Run {
        #[command(subcommand)]
        example: Example,
        #[command(flatten)]
        place: RunTarget,
    },
    /// Run MapReduce with a map command and a reduce command of your choice
    ///
    /// Both commands read lines and write lines. Each line that the map command writes is a key, a tab and a
    /// value. The reduce command gets these lines sorted, so equal keys follow each other. The map command
    /// runs once for each file that is not empty, and gets all its lines. For the store's keys, it runs once
    /// for each partition. The reduce command runs once for each partition that is not empty.
    Mapreduce {
        #[command(flatten)]
        commands: mapreduce::Commands,
        #[command(flatten)]
        place: RunTarget,
    },
    /// Run SQL queries over files, topics and the keys in a Quorate store
    Sql {
        #[command(flatten)]
        query: sql::Query,
        #[command(flatten)]
        place: RunTarget,
    },
    /// Answer SQL queries of pandas, Polars and JDBC tools, over Arrow Flight SQL
    Serve {
        #[command(flatten)]
        server: serve::Server,
        #[command(flatten)]
        place: RunTarget,
    },
    /// Show how `sql` would read files as a table: the separators, encodings and column types
    Schema {
        #[command(flatten)]
        schema: reading::FileSchema,
        #[command(flatten)]
        place: RunTarget,
    },
    #[command(flatten)]
    Cluster(Command),
}

/// Returns the jobs that this binary and its executors can run: the examples, `mapreduce`, `sql`, and the
/// queries of `serve`.
fn jobs() -> Jobs {
    examples::jobs()
        .with("mapreduce", mapreduce::lines)
        .with_output("sql", sql::output)
        .with_output(serve::JOB, serve::output)
}

fn run(verb: Verb) -> Result<(), Error> {
    if let Verb::Run { place, .. } | Verb::Mapreduce { place, .. } = &verb
        && let Some(output) =
            place.output.as_deref().filter(|output| Format::of_name(output) == Ok(Some(Format::Parquet)))
    {
        return Err(Error::new(format!(
            "{} would have lines of text: only `sql` writes Parquet",
            output.display()
        )));
    }
    match verb {
        Verb::Run { example, place } => {
            let (name, parameters) = example.job(place.cluster)?;
            place.run(&jobs(), &name, parameters)
        }
        Verb::Mapreduce { commands, place } => place.run(&jobs(), "mapreduce", commands.parameters(&place)?),
        Verb::Sql { query, place } => {
            let query = query.fixed(&place)?;
            if place.output.is_none() && place.output_keys.is_none() && !place.cluster {
                return query.print(&place);
            }
            place.run(&jobs(), "sql", serde_json::to_value(query)?)
        }
        Verb::Serve { server, place } => server.run(place),
        Verb::Schema { schema, place } => schema.print(&place),
        Verb::Cluster(command) => command.run(jobs()),
    }
}

fn main() -> ExitCode {
    quorate_cluster::log_to_stderr();
    match run(Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("quorate-compute: {error}");
            ExitCode::FAILURE
        }
    }
}
