//! Typed datasets and MapReduce, built on the query engine DataFusion. DataFusion sorts data larger than
//! memory, shuffles, reads Parquet and runs SQL. Ballista distributes DataFusion's query plans, so a dataset
//! can be computed on a cluster.
//!
//! A [`Dataset`] describes records and the steps that make them, in the vocabulary of Spark's resilient
//! distributed datasets (Zaharia et al., 2012). An *action*, such as `collect`, runs the steps:
//!
//! ```no_run
//! use quorate_dataset::{Context, Dataset, Error, Text};
//!
//! fn words(cx: &Context, pattern: &str) -> Dataset<(Text, u64)> {
//!     cx.text_file(pattern)
//!         .emit(|line, out| line.split_ascii_whitespace().for_each(|word| out((word.into(), 1))))
//!         .reduce_by_key(|a, b| a + b)
//! }
//!
//! fn main() -> Result<(), Error> {
//!     for (word, count) in words(&Context::local(), "books/*.txt").collect()? {
//!         println!("{count}\t{word}");
//!     }
//!     Ok(())
//! }
//! ```
//!
//! | module | what |
//! |---|---|
//! | `context` | where datasets begin: files, topics, tables, queries |
//! | `dataset`, `keyed`, `sort`, `sort_lines`, `pipe`, `streaming`, `mapreduce` | the steps |
//! | `action`, `answer`, `output` | the actions, which run the steps and return or save the result |
//! | `row`, `encode`, `line`, `escape` | records as columns, and as text |
//! | `table`, `join`, `groups` | bringing the values of a key together, in memory or by spilling to disk |
//! | `node`, `stage`, `exec`, `route`, `plan`, `hidden`, `cache` | a dataset's graph and its physical plan |
//! | `engine`, `memory`, `spill` | threads, their shared memory limit, and temporary files |
//! | `sum`, `checked`, `decimals`, `extreme` | replacements for SQL arithmetic that DataFusion gets wrong |
//! | `optimizer` | the order of a query's joins, and their algorithms |
//! | [`cluster`], `remote`, `job`, `attempt`, `report`, `stored` | support for running on a cluster |
//! | `step`, `error`, `warnings` | errors with their location, and warnings about skipped input |

mod action;
mod answer;
mod attempt;
mod cache;
mod checked;
pub mod cluster;
mod context;
mod dataset;
mod decimals;
mod encode;
mod engine;
mod error;
mod escape;
mod exec;
mod extreme;
mod groups;
mod hidden;
mod job;
mod join;
mod keyed;
mod line;
mod mapreduce;
mod memory;
mod node;
mod optimizer;
mod output;
mod pipe;
mod plan;
mod remote;
mod report;
mod route;
mod row;
mod sort;
mod sort_lines;
mod source;
mod spill;
mod stage;
mod step;
mod stored;
mod streaming;
mod sum;
mod table;
mod warnings;

pub use datafusion;
pub use quorate_delta::is_table as is_delta_table;
pub use quorate_reader as reader;
pub use quorate_topics::full_name as full_topic_name;

pub use context::Context;
pub use dataset::Dataset;
pub use engine::Settings;
pub use error::Error;
pub use keyed::Cogrouped;
pub use line::Line;
pub use mapreduce::{MapReduce, Out};
pub use output::{ParquetWriter, TableWriter};
pub use row::{Key, Reader, Row, Text, Writer};
pub use source::statement::split_statements;
pub use step::Step;
pub use streaming::Streaming;
