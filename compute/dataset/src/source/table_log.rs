//! Refuses to read the folders of Delta Lake, Iceberg and Hudi tables as plain files. These still contain
//! replaced and deleted rows, and only the table's log says which files are valid.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_filesystem::{Matches, below, concurrently, names_in};

/// Refuses files that belong to a Delta Lake, Iceberg or Hudi table, unless the pattern names a single file.
pub fn check(found: &Matches) -> Result<(), String> {
    if matches!(&found.files[..], [file] if below(&file.path, &found.root).is_some_and(|names| names.is_empty()))
    {
        return Ok(());
    }
    let folders: BTreeSet<&Path> = found.files.iter().filter_map(|file| file.path.parent()).collect();
    let mut tops: BTreeSet<&Path> = folders.into_iter().flat_map(possible_tops).collect();
    tops.insert(&found.root);
    let refusal = |folder: &&Path| match format_of(folder) {
        Some((format, remedy)) => Err(format!(
            "{} is a table of {format}, so its files would include replaced and deleted rows. {remedy}, or read all \
             files anyway with the option table-log=ignore",
            if folder.as_os_str().is_empty() { Path::new(".") } else { folder }.display()
        )),
        None => Ok(()),
    };
    concurrently(&Vec::from_iter(tops), refusal).map(drop)
}

/// Returns the folders that could hold the log of a table whose files are in `folder`. One candidate is the
/// nearest folder, from `folder` upwards, that is not a partition (`name=value`). If that folder is named
/// `data`, as in Iceberg, its parent is a candidate too.
fn possible_tops(folder: &Path) -> impl Iterator<Item = &Path> {
    let is_partition =
        |folder: &Path| folder.file_name().is_some_and(|name| name.as_encoded_bytes().contains(&b'='));
    let top = folder.ancestors().find(|folder| !is_partition(folder));
    top.into_iter().chain(top.filter(|top| top.ends_with("data")).and_then(Path::parent))
}

/// Returns the table format of a folder, if it has one, and how to read it. A folder that cannot be listed
/// counts as an ordinary folder.
fn format_of(folder: &Path) -> Option<(&'static str, &'static str)> {
    const EXPORT: &str = "Its log is not read here: export it as Parquet";
    let is_iceberg = || {
        names_in(&folder.join("metadata"))
            .is_ok_and(|names| names.iter().any(|name| name.contains(".metadata.json")))
    };
    names_in(folder).ok()?.iter().find_map(|name| match name.as_str() {
        "_delta_log" => Some(("Delta Lake", "Name that folder itself as a table for SQL")),
        ".hoodie" => Some(("Apache Hudi", EXPORT)),
        "metadata" if is_iceberg() => Some(("Apache Iceberg", EXPORT)),
        _ => None,
    })
}
