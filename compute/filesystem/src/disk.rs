//! Patterns and publishing on a disk.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use glob::{Pattern, glob_with};

use crate::names::{COMPLETE, Found, is_hidden, match_options};

/// What exists under the very name of a pattern is meant, whatever characters it has.
pub fn matching(pattern: &str) -> io::Result<Found> {
    let mut files = vec![];
    let literal = Path::new(pattern).exists().then(|| Pattern::escape(pattern));
    for path in glob_with(literal.as_deref().unwrap_or(pattern), match_options()).map_err(io::Error::other)? {
        let path = path.map_err(io::Error::other)?;
        if !path.is_dir() {
            files.push(path);
            continue;
        }
        for entry in path.read_dir()? {
            let entry = entry?;
            if entry.path().is_file() && !is_hidden(entry.file_name().as_encoded_bytes()) {
                files.push(entry.path());
            }
        }
    }
    let has_folders = files.is_empty()
        && Path::new(pattern)
            .read_dir()
            .is_ok_and(|mut entries| entries.any(|entry| entry.is_ok_and(|entry| entry.path().is_dir())));
    Ok(Found { files, has_folders })
}

/// Gives the files their final names, and then their folder that of the output.
pub fn publish(partial: &Path, names: &[(String, String)], output: &Path) -> io::Result<()> {
    publish_with(partial, names, output, |path| File::open(path)?.sync_all())
}

/// `sync` makes a file or the names in a folder durable.
fn publish_with(
    partial: &Path,
    names: &[(String, String)],
    output: &Path,
    mut sync: impl FnMut(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let parent = output.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let complete = partial.join(COMPLETE);
    let is_left = |(name, _): &(String, String)| partial.join(name).exists();
    if output.exists() && !complete.exists() && !names.iter().any(is_left) {
        // An earlier attempt may have ended between the rename and this.
        return sync(parent);
    }
    fs::create_dir_all(&complete)?;
    for (from, to) in names {
        let to = complete.join(to);
        match fs::rename(partial.join(from), &to) {
            // It has been renamed before.
            Err(error) if error.kind() == ErrorKind::NotFound && to.exists() => {}
            renamed => renamed?,
        }
    }
    sync(&complete)?;
    fs::rename(&complete, output)?;
    sync(parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_the_output_is_made_durable_also_by_a_repeated_attempt() {
        let folder = tempfile::tempdir().expect("a folder");
        let partial = folder.path().join("partial");
        let output = folder.path().join("output");
        fs::create_dir(&partial).expect("a folder");
        fs::write(partial.join("attempt-1"), "rows").expect("a file");
        let names = [("attempt-1".to_owned(), "part-0".to_owned())];
        for attempt in 1..=2 {
            let mut is_durable = false;
            let sync = |path: &Path| {
                is_durable |= path == folder.path() && output.join("part-0").exists();
                Ok(())
            };
            publish_with(&partial, &names, &output, sync).expect("it is published");
            assert!(is_durable, "in attempt {attempt}");
        }
    }
}
