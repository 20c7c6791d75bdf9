//! Columns that are encoded in the names of folders, as Hive and Spark write them: `year=2026/`.

use std::path::Path;

use percent_encoding::percent_decode_str;
use quorate_filesystem::below;

/// The value that Hive writes in a folder name `NAME=VALUE` to stand for null.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

/// Returns a column name and a value for each folder named `NAME=VALUE` between `root` and the file at
/// `path`. A null is returned as an empty string.
pub fn values(path: &Path, root: Option<&Path>) -> Vec<(String, String)> {
    let folders = path.parent().zip(root).and_then(|(folder, root)| below(folder, root));
    let decoded = |text: &str| percent_decode_str(text).decode_utf8().map_or(text.to_owned(), Into::into);
    let value = |folder: &String| {
        let (name, value) = folder.split_once('=').filter(|(name, _)| !name.is_empty())?;
        Some((decoded(name), if value == NULL { String::new() } else { decoded(value) }))
    };
    folders.unwrap_or_default().iter().filter_map(value).collect()
}
