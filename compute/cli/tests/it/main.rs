//! All tests of datasets and of `quorate-compute`.

mod answers;
mod arithmetic;
mod bucket;
mod cluster;
mod commands;
mod data;
mod dates;
mod dialects;
mod documents;
mod errors;
mod examples;
mod folders;
mod inputs;
mod joins;
mod kills;
mod limits;
mod mapreduce;
mod operations;
mod outputs;
mod parquet;
mod pings;
mod reading;
mod s3;
mod secret;
mod service;
mod shell;
#[path = "../../../../proof/harness/src/skip.rs"]
mod skip;
mod sorting;
mod streaming;
mod tables;
mod temporary;
mod thousands;
mod topics;
mod totals;
mod values;
