//! Runs commands the way Hadoop Streaming runs its mappers and reducers. Environment variables describe a
//! command's task, and the command can update counters by writing to standard error.

use std::io::Write;
use std::sync::Arc;

use crate::dataset::{Dataset, Produce};
use crate::pipe::{Lines, Pipe, Variables};
use crate::row::Text;
use crate::stage::{Input, Task};
use crate::step::{Flow, Step};

/// A shell command that acts as a mapper or a reducer, as in Hadoop Streaming.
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
    /// Pipes the lines of each file through a separate run of the command. The records are pairs of a file
    /// name and a line, as from [`named_text_file`](crate::Context::named_text_file). For lines without a
    /// file name, the command runs once per partition. No command runs if there are no lines.
    #[track_caller]
    pub fn stream(&self, streaming: Streaming) -> Dataset<Text> {
        let (step, produce) = (Step::here("pipe"), self.produce.clone());
        let piped = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(Text) -> Flow| {
            let pipe = Pipe { step, command: &streaming.command, task, reports: Some(report) };
            let feed = &mut |lines: &mut Lines| {
                let mut current = None;
                produce(task, inputs, &mut |(file, line)| {
                    if current.as_ref() != Some(&file) {
                        // Lines without a file name all go to one command, so that is the last one.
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

/// Handles a line of a command's standard error: adds the amount in a `reporter:counter:` line to its
/// counter, drops a `reporter:status:` line, and forwards any other line to this process's standard error.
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
