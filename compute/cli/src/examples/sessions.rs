//! Finds visits in a log. A visit is a series of one user's lines with no long pause between them. Each
//! timestamp is compared with the previous one, which is easier to write with closures than in SQL.
//!
//! `group_by_key` brings the times of a user together, in no particular order, so they are sorted first. The
//! times of one user must fit into memory.

use quorate_dataset::{Context, Dataset, Text};

const PAUSE_SECONDS: u64 = 30 * 60;

/// Splits a log of users and times into visits, which a pause of `PAUSE_SECONDS` or more separates. Returns
/// each visit's user, start time, end time, and number of log lines.
pub fn sessions(cx: &Context, files: &str) -> Dataset<(Text, u64, u64, u64)> {
    cx.text_file(files)
        .map(|line| {
            let (user, time) = line.split_once('\t').expect("a user, a tab, and a time");
            (Text::new(user), time.parse::<u64>().expect("a time in seconds"))
        })
        .group_by_key()
        .flat_map(|(user, mut times)| {
            times.sort_unstable();
            let visits = times.chunk_by(|before, time| time - before < PAUSE_SECONDS);
            visits
                .map(|visit| (user.clone(), visit[0], visit[visit.len() - 1], visit.len() as u64))
                .collect::<Vec<_>>()
        })
        .sort_by(|(user, first, ..)| (user.clone(), *first))
}
