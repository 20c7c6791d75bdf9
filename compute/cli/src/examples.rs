//! Worked examples: well-known jobs, each in a short file.

mod failures;
mod inverted_index;
mod page_rank;
mod sessions;
mod word_count;
mod word_count_mapreduce;
mod word_count_sql;

use clap::{Args, Subcommand};
use quorate_cluster::{Error, Jobs};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::input;

#[derive(Args, Deserialize, Serialize)]
pub struct Files {
    /// The input files: a folder or a shell pattern such as 'books/*.txt'. For S3, begin with s3://BUCKET/
    files: String,
}

#[derive(Args, Deserialize, Serialize)]
pub struct Links {
    /// The input files: a folder or a shell pattern such as 'books/*.txt'. For S3, begin with s3://BUCKET/
    files: String,
    #[arg(long, default_value_t = 10)]
    rounds: usize,
}

#[derive(Args, Deserialize, Serialize)]
pub struct Logs {
    /// A CSV log with the columns `request` and `path`
    requests: String,
    /// A CSV log with the columns `request` and `status`
    responses: String,
}

#[derive(Serialize, Subcommand)]
#[serde(rename_all = "kebab-case")]
pub enum Example {
    /// Count how often each word occurs in text files
    WordCount(Files),
    /// Count words with MapReduce
    WordCountMapreduce(Files),
    /// Count words with SQL
    WordCountSql(Files),
    /// List the text files in which each word occurs
    InvertedIndex(Files),
    /// Rank pages by their links. Each input line is one link: the source page, a tab, and the target page
    PageRank(Links),
    /// Count the failed requests for each path, by joining two CSV logs
    Failures(Logs),
    /// Group a log into each user's visits; a pause of 30 minutes ends a visit. Each input line has a user, a
    /// tab, and a time in seconds
    Sessions(Files),
}

impl Example {
    /// Returns the name and the parameters of the example's job. For a cluster, paths are made absolute, so
    /// that they do not depend on the working directory.
    pub fn job(mut self, on_cluster: bool) -> Result<(String, Value), Error> {
        let paths = match &mut self {
            Example::Failures(logs) => vec![&mut logs.requests, &mut logs.responses],
            Example::PageRank(links) => vec![&mut links.files],
            Example::WordCount(files)
            | Example::WordCountMapreduce(files)
            | Example::WordCountSql(files)
            | Example::InvertedIndex(files)
            | Example::Sessions(files) => vec![&mut files.files],
        };
        for path in paths {
            *path = input::path(path, on_cluster)?;
        }
        // Serde writes an enum as a JSON object with one field: the variant's name and its content.
        match serde_json::to_value(self)? {
            Value::Object(variant) => variant.into_iter().next(),
            _ => None,
        }
        .ok_or_else(|| Error::new("an example without a name"))
    }
}

pub fn jobs() -> Jobs {
    Jobs::default()
        .with("word-count", |cx, p: &Files| Ok(word_count::word_count(cx, &p.files)))
        .with("word-count-mapreduce", |cx, p: &Files| Ok(word_count_mapreduce::word_count(cx, &p.files)))
        .with("word-count-sql", |cx, p: &Files| word_count_sql::word_count(cx, &p.files))
        .with("inverted-index", |cx, p: &Files| Ok(inverted_index::inverted_index(cx, &p.files)))
        .with("page-rank", |cx, p: &Links| Ok(page_rank::page_rank(cx, &p.files, p.rounds)))
        .with("failures", |cx, p: &Logs| Ok(failures::failures(cx, &p.requests, &p.responses)))
        .with("sessions", |cx, p: &Files| Ok(sessions::sessions(cx, &p.files)))
}
