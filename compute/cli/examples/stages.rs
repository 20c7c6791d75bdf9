//! An example of a user's own program for a compute cluster. Its jobs have several stages, and some jobs run
//! an external command in each stage.
//!
//! ```text
//! cargo run --example stages -- run lengths '{"files": "/data/*.txt", "commands": ["cat", "cat", "cat"]}'
//! ```
//!
//! The tests pass commands that block, and kill executors while those commands are blocked.

use std::fmt::Debug;
use std::process::ExitCode;

use quorate_cluster::App;
use quorate_dataset::{Context, Dataset, Error, Text};
use serde::Deserialize;

#[derive(Deserialize)]
struct Parameters {
    files: String,
    /// The commands, one for each stage. Each reads lines and writes lines.
    commands: [String; 3],
}

type Counts = Dataset<(Text, u64)>;
type Totals<K> = Dataset<(K, (u64, u64))>;

fn words(cx: &Context, parameters: &Parameters) -> Counts {
    let lines = cx.text_file(&parameters.files).pipe(&parameters.commands[0]);
    lines
        .flat_map(|line| line.split_whitespace().map(|word| (Text::new(word), 1)).collect::<Vec<_>>())
        .reduce_by_key(|a, b| a + b)
}

fn through(command: &str, counts: Counts) -> Counts {
    let lines = counts.map(|(word, count)| Text::from(format!("{word}\t{count}"))).pipe(command);
    lines.map(|line| {
        let (word, count) = line.split_once('\t').expect("a word, a tab, and a number");
        (Text::new(word), count.parse().expect("a number"))
    })
}

/// Returns, for each word length, the number of distinct words and the number of their occurrences. This
/// takes two shuffles, one after the other.
fn lengths(cx: &Context, parameters: &Parameters) -> Result<Totals<u64>, Error> {
    let words = through(&parameters.commands[1], words(cx, parameters));
    let lengths = words.map(|(word, count)| (word.len() as u64, (1, count)));
    let lengths = lengths.reduce_by_key(|a, b| (a.0 + b.0, a.1 + b.1));
    let lines = lengths.map(|(length, (words, count))| Text::from(format!("{length} {words} {count}")));
    Ok(lines.pipe(&parameters.commands[2]).map(|line| {
        let mut numbers = line.split(' ').map(|number| number.parse().expect("a number"));
        let mut next = || numbers.next().expect("three numbers");
        (next(), (next(), next()))
    }))
}

/// Returns, for each word, how often it occurs and how many distinct words have the same first letter. This
/// joins the outputs of two shuffles.
fn initials(cx: &Context, parameters: &Parameters) -> Result<Totals<Text>, Error> {
    let initial = |word: &str| Text::new(&word[..word.chars().next().map_or(0, char::len_utf8)]);
    let words = words(cx, parameters);
    let alike = words.map(move |(word, _)| (initial(&word), 1)).reduce_by_key(|a, b| a + b);
    let alike = through(&parameters.commands[1], alike);
    let joined = words.map(move |(word, count)| (initial(&word), (word, count))).join(&alike);
    let lines = joined.map(|(_, ((word, count), alike))| Text::from(format!("{word}\t{count}\t{alike}")));
    Ok(lines.pipe(&parameters.commands[2]).map(|line| {
        let mut parts = line.split('\t');
        let word = Text::new(parts.next().expect("a word"));
        let mut next = || parts.next().and_then(|part| part.parse().ok()).expect("two numbers");
        (word, (next(), next()))
    }))
}

/// Applies many kinds of step to the files. Returns their outputs as lines that begin with the step's name.
fn steps(cx: &Context, files: &str) -> Dataset<Text> {
    fn named<T: Debug + 'static>(name: &'static str, records: &Dataset<T>) -> Dataset<Text> {
        records.map(move |record| Text::from(format!("{name} {record:?}")))
    }
    let lines = cx.text_file(files);
    let pairs = lines.map(|line| (line.chars().take(3).collect::<String>(), line.len() as u64));
    let (even, kept) = (pairs.filter(|(_, length)| length % 2 == 0), pairs.persist());
    let sorted_values = |mut values: Vec<u64>| {
        values.sort();
        values
    };
    let groups = kept.group_by_key().map_values(sorted_values);
    let both = kept.cogroup(&even).map_values(move |(a, b)| (sorted_values(a), sorted_values(b)));
    let all = [
        named("sample", &pairs.sample(0.5, 7)),
        named("distinct", &pairs.distinct()),
        named("group_by_key", &groups),
        named("cogroup", &both),
        named("join", &kept.distinct().join(&groups)),
        named("union", &pairs.union(&even)),
        named("repartition", &kept.repartition(5)),
        named("partition_by", &pairs.partition_by(3, |key| key.len())),
        named("sorted", &pairs.sorted()),
        named("sort_by_descending", &kept.sort_by_descending(|(key, length)| (*length, key.clone()))),
        named("pipe", &lines.pipe("wc -l").map(|_| ())),
    ];
    all.into_iter().reduce(|a, b| a.union(&b)).expect("some steps")
}

/// Returns a dataset whose closure panics at any line that is not a number, like a bug in a user's program.
fn broken(cx: &Context, files: &str) -> Dataset<u64> {
    cx.text_file(files).map(|line| line.parse().expect("a line that is a number"))
}

fn main() -> ExitCode {
    App::default()
        .job("lengths", lengths)
        .job("initials", initials)
        .job("steps", |cx, files: &String| Ok(steps(cx, files)))
        .job("broken", |cx, files: &String| Ok(broken(cx, files)))
        .main()
}
