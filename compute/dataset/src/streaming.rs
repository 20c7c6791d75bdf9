//! Runs commands as Hadoop Streaming runs its mappers and reducers: with variables that describe their task,
//! and with counters reported on standard error.

use std::io::Write;
use std::sync::Arc;

use crate::dataset::{Dataset, Produce};
use crate::pipe::{Lines, Pipe, Variables};
use crate::row::Text;
use crate::stage::{Input, Task};
use crate::step::{Flow, Step};

/// A mapper or a reducer.
#[derive(Clone, Debug)]
pub struct Streaming {
    /// The command, which is run in a shell.
    pub command: String,
    /// The job's id.
    pub job: String,
    pub is_map: bool,
}

impl Streaming {
    fn variables(&self, task: &Task, file: &str) -> Variables {
        let Streaming { job, is_map, .. } = self;
        let (partition, kind) = (task.partition, if *is_map { 'm' } else { 'r' });
        let mut variables = vec![
            ("mapreduce_job_id", job.clone()),
            ("mapreduce_task_id", format!("task_{job}_{kind}_{partition:06}")),
            ("mapreduce_task_partition", partition.to_string()),
            ("mapreduce_task_is_map", is_map.to_string()),
        ];
        if !file.is_empty() {
            variables.push(("mapreduce_map_input_file", file.to_owned()));
        }
        variables
    }
}

impl Dataset<(Text, Text)> {
    /// Runs one command for the lines of each file, as [`named_text_file`](crate::Context::named_text_file)
    /// yields them. Lines without a file name get one command per partition. No command runs if there are no
    /// lines.
    #[track_caller]
    pub fn stream(&self, streaming: Streaming) -> Dataset<Text> {
        let (step, produce) = (Step::here("pipe"), self.produce.clone());
        let piped = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(Text) -> Flow| {
            let pipe = Pipe { step, command: &streaming.command, task, reports: Some(report) };
            let feed = &mut |lines: &mut Lines| {
                let mut current = None;
                produce(task, inputs, &mut |(file, line)| {
                    if current.as_ref() != Some(&file) {
                        // Lines without a file name all go to one command, so `is_last` is true for it. After
                        // the lines of a named file, another file may follow and need another command.
                        lines.begin(streaming.variables(task, &file), file.is_empty())?;
                        current = Some(file);
                    }
                    lines.write(line)
                })
            };
            pipe.run(feed, sink)
        };
        self.then(step, Arc::new(piped) as Produce<Text>)
    }
}

/// Updates a counter if the line reports one, and otherwise forwards the line to standard error.
fn report(task: &Task, line: &[u8]) {
    let text = std::str::from_utf8(line).unwrap_or_default().trim_end();
    if text.starts_with("reporter:status:") {
        return;
    }
    let counter = text.strip_prefix("reporter:counter:").and_then(|counter| {
        let (name, amount) = counter.rsplit_once(',')?;
        let (group, name) = name.split_once(',')?;
        Some((format!("{group}.{name}"), amount.trim().parse().ok()?))
    });
    match counter {
        Some((name, amount)) => task.count(&name, amount),
        // Ignore the error if standard error has been closed.
        None => drop(std::io::stderr().write_all(line)),
    }
}
