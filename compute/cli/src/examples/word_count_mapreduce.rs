//! Counts words with the two functions of MapReduce.
//!
//! `map` makes a pair of each word and 1. `combine` adds what one part of the input has for a word, before
//! the shuffle. `reduce` gets a word with the sums of all parts. The words of a partition come in order.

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
