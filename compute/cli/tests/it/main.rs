//! All tests of datasets and of `quorate-compute`.

mod answers;
mod bucket;
mod cluster;
mod commands;
mod data;
mod dialects;
mod documents;
mod errors;
mod examples;
mod inputs;
mod kills;
mod limits;
mod mapreduce;
mod operations;
mod pings;
mod reading;
mod s3;
mod service;
mod sorting;
mod streaming;
mod tables;
