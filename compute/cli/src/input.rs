//! The inputs of commands: files, or keys of the store.

use quorate_cluster::{Error, RunTarget, absolute, keys};
use quorate_dataset::{Context, Dataset, Text};

/// The marker of an input that reads the store's keys instead of files: `keys:PREFIX`. When a job starts, the
/// store's revision is inserted, as in `keys@7:PREFIX`.
const KEYS: &str = "keys:";

/// The marker of a table that is a topic.
pub const TOPIC: &str = "topic:";

/// Pins an input, so that it means the same wherever and whenever the job runs: `keys:PREFIX` gets the
/// store's current revision, and a path for a cluster is made absolute.
pub fn fixed(input: &str, place: &RunTarget) -> Result<String, Error> {
    match input.strip_prefix(KEYS) {
        Some(prefix) => Ok(format!("keys@{}:{prefix}", place.revision()?)),
        None if input.starts_with("keys@") => Ok(input.to_owned()),
        None => path(input, place.cluster),
    }
}

/// Returns a path or pattern of files in the form that a job needs. For a cluster it is made absolute, and
/// pipes are refused. `-` means the standard input.
pub fn path(path: &str, on_cluster: bool) -> Result<String, Error> {
    let path = if path == "-" { "/dev/stdin" } else { path };
    if on_cluster && is_pipe(path) {
        return Err(Error::new(format!(
            "{path} is a pipe, which other machines cannot read: write it to a file"
        )));
    }
    if on_cluster { absolute(path) } else { Ok(path.to_owned()) }
}

pub fn is_pipe(path: &str) -> bool {
    std::fs::metadata(path).is_ok_and(|file| !file.is_file() && !file.is_dir())
}

/// Reads key-value pairs from the store if `input` has the form `keys@REVISION:PREFIX`. Returns `None` for
/// any other input, which names files.
#[track_caller]
pub fn pairs(cx: &Context, input: &str) -> Option<Dataset<(Text, Text)>> {
    let (revision, prefix) = input.strip_prefix("keys@")?.split_once(':')?;
    Some(keys(cx, prefix, revision.parse().ok()?))
}

/// Returns the lines of an input, each with the path of its file. If the input is the store's keys, each line
/// consists of a key, a tab and the value, and the path is empty.
#[track_caller]
pub fn lines(cx: &Context, input: &str, may_split: bool) -> Dataset<(Text, Text)> {
    match pairs(cx, input) {
        Some(keys) => {
            keys.try_emit(|(key, value), out| line_of(key, &value).map(|line| out((Text::default(), line))))
        }
        None if may_split => cx.named_text_splits(input),
        None => cx.named_text_file(input),
    }
}

/// Joins a key and its value into a line. Fails if a command could not tell them from that line.
fn line_of(key: Text, value: &str) -> Result<Text, String> {
    const BREAKS: [char; 2] = ['\n', '\r'];
    let cause = match () {
        () if key.contains('\t') => "has a tab",
        () if key.contains(BREAKS) => "has a line break",
        () if value.contains(BREAKS) => "has a value with a line break",
        () => return Ok(key + "\t" + value),
    };
    Err(format!("the key {key:?} {cause}, so it cannot be given to a command as a line: read it with `sql`"))
}
