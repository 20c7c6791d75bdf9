//! The command line of programs that run on clusters.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use quorate_dataset::{Context, Dataset, Line};
use serde::de::DeserializeOwned;

use crate::command::Command;
use crate::jobs::Jobs;
use crate::run_target::RunTarget;

/// A program that defines jobs. The same binary acts as client, scheduler and executor.
///
/// ```no_run
/// use quorate_cluster::App;
/// use quorate_dataset::{Context, Dataset, Text};
///
/// fn words(cx: &Context, files: &str) -> Dataset<(Text, u64)> {
///     let words = cx.text_file(files).flat_map(|line| line.split(' ').map(Text::new).collect::<Vec<_>>());
///     words.map(|word| (word, 1)).reduce_by_key(|a, b| a + b)
/// }
///
/// fn main() -> std::process::ExitCode {
///     App::default().job("words", |cx, files: &String| Ok(words(cx, files))).main()
/// }
/// ```
#[derive(Default)]
pub struct App(Jobs);

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Run a job
    Run {
        job: String,
        /// The job's parameters, as JSON
        #[arg(default_value = "null", value_parser = |text: &str| serde_json::from_str::<serde_json::Value>(text))]
        parameters: serde_json::Value,
        #[command(flatten)]
        place: RunTarget,
    },
    #[command(flatten)]
    Cluster(Command),
}

impl App {
    /// Adds a job. Executors call the function `job` too, so it must build the same dataset whenever it gets
    /// the same parameters. It must not run an action (such as `collect`), or read anything that may change.
    #[track_caller]
    pub fn job<P: DeserializeOwned, T: Line + 'static>(
        self,
        name: &'static str,
        job: impl Fn(&Context, &P) -> Result<Dataset<T>, quorate_dataset::Error> + Send + Sync + 'static,
    ) -> Self {
        App(self.0.with(name, job))
    }

    /// Parses the command line and runs the command.
    pub fn main(self) -> ExitCode {
        log_to_stderr();
        let done = match Cli::parse().verb {
            Verb::Run { job, parameters, place } => place.run(&self.0, &job, parameters),
            Verb::Cluster(command) => command.run(self.0),
        };
        match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: {error}");
                ExitCode::FAILURE
            }
        }
    }
}

/// Logs the activity of a cluster's processes to standard error. `RUST_LOG` sets the filter, as with
/// `env_logger`.
pub fn log_to_stderr() {
    // Silence parts of Ballista: it repeats its messages while a scheduler is unreachable, and it logs errors
    // that the client prints anyway. Delta Lake's kernel does the latter, too.
    let filter = "warn,ballista_executor::execution_loop=error,ballista_scheduler=off,delta_kernel=off,\
                  quorate_cluster=info";
    env_logger::Builder::from_env(env_logger::Env::default().default_filter_or(filter)).init();
}
