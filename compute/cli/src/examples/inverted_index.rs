//! Finds the files in which each word occurs: the index of a search engine.
//!
//! Each line comes with the path of its file. `distinct` drops repeated pairs of word and path before the
//! pairs are grouped. So a word has one entry for each file, however often it occurs in that file.

use quorate_dataset::{Context, Dataset, Text};

pub fn inverted_index(cx: &Context, files: &str) -> Dataset<(Text, Vec<Text>)> {
    cx.named_text_splits(files)
        .emit(|(path, line), out| {
            for word in line.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()) {
                out((Text::from(word.to_lowercase()), path.clone()));
            }
        })
        .distinct()
        .group_by_key()
        .map_values(|mut paths| {
            paths.sort_unstable();
            paths
        })
}
