//! The registry of the jobs that a program can run on a cluster, by name.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_dataset::cluster::FileOutput;
use quorate_dataset::{Context, Dataset, Error, Line, Step, Text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The dataset that a job has made, independent of its record type.
pub struct Built {
    /// The output as a folder of files.
    pub output: FileOutput,
    /// The output as lines for the screen.
    pub lines: Dataset<Text>,
    /// If true, the values in the files' lines are escaped, as [`Context::table_as_text`] escapes them.
    pub is_escaped: bool,
}

type Build = dyn Fn(&Context, &Value) -> Result<Built, Error> + Send + Sync;

/// The jobs of a program, by name. Client, scheduler and executors all know the same jobs, because they run
/// the same program.
#[derive(Default)]
pub struct Jobs(BTreeMap<&'static str, Box<Build>>);

impl Jobs {
    /// Adds a job. Executors call the function `job` too, so it must build the same dataset whenever it gets
    /// the same parameters. It must not run an action (such as `collect`), or read anything that may change.
    #[track_caller]
    pub fn with<P: DeserializeOwned, T: Line + 'static>(
        self,
        name: &'static str,
        job: impl Fn(&Context, &P) -> Result<Dataset<T>, Error> + Send + Sync + 'static,
    ) -> Self {
        let step = Step::here("save_as_text");
        self.with_output::<P>(name, move |cx, parameters| {
            let dataset = job(cx, parameters)?;
            let lines = dataset.map(|record| line(&record));
            Ok(Built { output: dataset.text_output(step), lines, is_escaped: false })
        })
    }

    /// Adds a job whose function returns a [`Built`], and so decides how the job's output is written.
    pub fn with_output<P: DeserializeOwned>(
        mut self,
        name: &'static str,
        job: impl Fn(&Context, &P) -> Result<Built, Error> + Send + Sync + 'static,
    ) -> Self {
        let build = move |cx: &Context, parameters: &Value| {
            let parameters = P::deserialize(parameters)
                .map_err(|error| Error::Context(format!("the parameters of {name}: {error}")))?;
            job(cx, &parameters)
        };
        self.0.insert(name, Box::new(build));
        self
    }

    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.0.keys().copied()
    }

    /// Calls the job's function, which builds the job's stages in `cx` without running them.
    pub fn build(&self, cx: &Context, job: &Job) -> Result<Built, Error> {
        let build = self.0.get(&*job.name);
        let build = build.ok_or_else(|| Error::Context(format!("there is no job {:?}", job.name)))?;
        cx.session().state_ref().write().config_mut().set_extension(Arc::new(Id(job.id.clone())));
        build(cx, &job.parameters)
    }
}

fn line(record: &impl Line) -> Text {
    let mut bytes = vec![];
    // Writing to memory does not fail.
    let _ = record.write(&mut bytes);
    Text::from(String::from_utf8_lossy(&bytes))
}

/// Wraps the job's id, so that it can be stored as an extension in DataFusion's session configuration.
struct Id(String);

/// Returns the id of the job that a context belongs to. A function that was added to [`Jobs`] can call this.
pub fn job_id(cx: &Context) -> String {
    cx.session().copied_config().get_extension::<Id>().map_or(String::new(), |id| id.0.clone())
}

/// The description of a job. Every task of the job receives it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Job {
    pub id: String,
    pub name: String,
    pub parameters: Value,
    /// A folder that all machines reach. It is removed when the job ends.
    pub folder: PathBuf,
}
