//! Counts words with the two functions of MapReduce.
//!
//! `map` turns each word into the pair `(word, 1)`. Before the shuffle, `combine` sums a word's counts within
//! one part of the input. `reduce` gets a word with its sum from each part. Within a partition, the words
//! reach `reduce` in sorted order.

use quorate_dataset::{Context, Dataset, MapReduce, Out, Text};

struct WordCount;

impl MapReduce for WordCount {
    type Input = Text;
    type Key = Text;
    type Value = u64;
    type Output = (Text, u64);

    fn map(&self, line: Text, out: &mut Out<(Text, u64)>) {
        for word in line.split_ascii_whitespace() {
            out.emit((Text::new(word), 1));
        }
    }

    fn combine(&self, total: &mut u64, count: u64) -> Option<u64> {
        *total += count;
        None
    }

    fn reduce(&self, word: Text, counts: &mut dyn Iterator<Item = u64>, out: &mut Out<(Text, u64)>) {
        out.emit((word, counts.sum()));
    }
}

pub fn word_count(cx: &Context, files: &str) -> Dataset<(Text, u64)> {
    cx.text_file(files).map_reduce(WordCount)
}
