//! Counts words, the most frequent first.
//!
//! `emit` turns each word into the pair `(word, 1)`. `reduce_by_key` sums the counts of each word in two
//! steps: first within each part of the input, and then over all parts, after the shuffle has brought equal
//! words together. So a word crosses the shuffle once for each part, not once for each time it occurs.
//! Sorting reads its input twice, so the counts are persisted: otherwise all files would be read twice.

use std::cmp::Reverse;

use quorate_dataset::{Context, Dataset, Text};

pub fn word_count(cx: &Context, files: &str) -> Dataset<(Text, u64)> {
    cx.text_file(files)
        .emit(|line, out| line.split_ascii_whitespace().for_each(|word| out((Text::new(word), 1))))
        .reduce_by_key(|a, b| a + b)
        .persist()
        .sort_by(|(word, count)| (Reverse(*count), word.clone()))
}
