//! Joins two logs: one has the path of each request, and the other has the status of its response.
//!
//! `join` brings the lines of a request together. Only failures matter, so the log of responses is filtered
//! before the join, not after it.

use quorate_dataset::{Context, Dataset, Text};

pub fn failures(cx: &Context, requests: &str, responses: &str) -> Dataset<(Text, u64)> {
    let paths = cx.csv::<(u64, Text)>(requests, &["request", "path"]);
    let failed = cx.csv::<(u64, u16)>(responses, &["request", "status"]).filter(|(_, status)| *status >= 500);
    paths
        .join(&failed)
        .map(|(_, (path, _))| (path, 1))
        .reduce_by_key(|a, b| a + b)
        .sort_by(|(path, _)| path.clone())
}
