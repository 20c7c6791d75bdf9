//! Tests clusters of `quorate init` as their operators and applications use them, by the pages
//! `production.md`, `applications.md`, `trash.md` and `events.md` in `docs/operate`.

mod application;
mod browser;
mod caches;
mod calls;
mod certificates;
mod creation;
mod enrollment;
mod erasure;
mod events;
mod grants;
mod groups;
mod isolation;
mod kafka_security;
mod machine;
mod manifest;
mod migration;
mod obstacles;
mod pacing;
mod queues;
mod quotas;
mod restores;
mod routes;
mod snapshots;
mod topics;
mod trash;
mod withdrawal;

use std::fmt::Debug;
use std::time::{Duration, Instant};

use quorate_harness::TIMEOUT;

type Result<T, E = String> = std::result::Result<T, E>;

fn describe(error: impl Debug) -> String {
    format!("{error:?}")
}

/// Repeats an attempt until it succeeds.
#[track_caller]
fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(begun.elapsed() < TIMEOUT, "{why}"),
        }
        std::thread::sleep(Duration::from_millis(250));
    }
}

/// Repeats an attempt until it fails, and returns the error.
#[track_caller]
fn await_failure<T>(mut attempt: impl FnMut() -> Result<T>) -> String {
    retry(|| attempt().err().ok_or_else(|| "it keeps succeeding".into()))
}

#[track_caller]
fn assert_fails<T: Debug>(result: Result<T>, cause: &str) {
    assert!(result.as_ref().is_err_and(|why| why.contains(cause)), "{cause:?} was due: {result:?}");
}

/// Returns the items of a JSON array. An absent one is empty.
fn items(array: &serde_json::Value) -> &[serde_json::Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}
