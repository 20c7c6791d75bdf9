//! Counts words with SQL.
//!
//! The dataset of input lines is turned into a table, and the query's result is turned back into a dataset.
//! Like `reduce_by_key`, DataFusion counts within each part of the input before the shuffle brings equal
//! words together.

use quorate_dataset::{Context, Dataset, Error, Text};

pub fn word_count(cx: &Context, files: &str) -> Result<Dataset<(Text, u64)>, Error> {
    cx.text_file(files).register("lines", &["line"])?;
    Ok(cx.sql(
        "SELECT word, count(*) AS occurrences
         FROM (SELECT unnest(string_to_array(line, ' ')) AS word FROM lines)
         WHERE word <> ''
         GROUP BY word
         ORDER BY occurrences DESC, word",
    ))
}
