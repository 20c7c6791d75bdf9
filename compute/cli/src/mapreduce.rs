//! `quorate-compute mapreduce`: MapReduce with commands in any language, as in Hadoop Streaming.

use clap::Args;
use quorate_cluster::{Error, RunTarget, job_id};
use quorate_dataset::{Context, Dataset, Streaming, Text};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::input;

#[derive(Args, Clone, Deserialize, Serialize)]
pub struct Commands {
    /// The input text files: a pattern or a folder, on a disk or under s3://BUCKET/. Or use `keys:PREFIX` to
    /// read the store's keys: each input line is then a key, a tab and its value
    #[arg(long, value_name = "PATTERN")]
    input: String,
    /// The map command, for example: tr -s ' ' '\n'
    #[arg(long, value_name = "COMMAND")]
    map: String,
    /// The reduce command, for example: uniq -c
    #[arg(long, value_name = "COMMAND")]
    reduce: String,
    /// Split files between lines, so that all partitions get the same amount. The map command then runs once
    /// for each part, and must not rely on a file's first line, on line numbers, or on earlier lines
    #[arg(long)]
    #[serde(default)]
    split_files: bool,
}

impl Commands {
    pub fn parameters(&self, place: &RunTarget) -> Result<Value, Error> {
        let input = input::fixed(&self.input, place)?;
        Ok(serde_json::to_value(Commands { input, ..self.clone() })?)
    }
}

pub fn lines(cx: &Context, commands: &Commands) -> Result<Dataset<Text>, quorate_dataset::Error> {
    let job = job_id(cx);
    let streaming =
        |command: &String, is_map| Streaming { command: command.clone(), job: job.clone(), is_map };
    let lines = input::lines(cx, &commands.input, commands.split_files)
        .stream(streaming(&commands.map, true))
        .sort_lines()
        .map(|line| (Text::default(), line))
        .stream(streaming(&commands.reduce, false));
    Ok(lines)
}
