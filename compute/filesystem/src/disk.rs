//! The backend for a disk: it finds the files that match a pattern, and moves finished outputs into place.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use glob::{Pattern, glob_with};

use crate::matches::{Match, Matches};
use crate::names::{COMPLETE, exists_already, is_visible, match_options};

/// Returns the files that match a pattern. If the pattern itself is an existing path, it is taken literally.
pub fn matching(pattern: &str) -> io::Result<Matches> {
    let mut found = Matches::default();
    let literal = Path::new(pattern).exists().then(|| Pattern::escape(pattern));
    let paths =
        glob_with(literal.as_deref().unwrap_or(pattern), match_options()).map_err(io::Error::other)?;
    let mut paths: Vec<PathBuf> = paths.collect::<Result<_, _>>().map_err(io::Error::other)?;
    // A link such as `latest`, which points to a sibling folder, must not add the same files twice.
    paths.sort_by_cached_key(|path| path.ancestors().filter(|part| part.is_symlink()).count());
    let mut walk = Walk::default();
    let mut seen = HashSet::new();
    for path in paths {
        let is_folder = path.is_dir();
        let place = match path.file_name() {
            Some(name) if !is_folder => parent(&path).canonicalize()?.join(name),
            _ => path.canonicalize()?,
        };
        if !seen.insert(place) {
            found.skipped.push(path);
        } else if is_folder {
            walk.add_folder(&mut found, &path, 0)?;
        } else {
            found.files.push(Match { path, depth: 0 });
        }
    }
    if let Some(link) = walk.links.iter().find(|link| !walk.has_seen(link)) {
        if let Err(error) = link.metadata() {
            return Err(io::Error::other(format!("{} is a broken link: {error}", link.display())));
        }
        let remedy = "name the files with a pattern, whose wildcards follow links";
        return Err(io::Error::other(format!("{} is a link out of its folder: {remedy}", link.display())));
    }
    found.skipped.extend(walk.links);
    if found.files.iter().any(|file| file.path.is_symlink()) {
        skip_links_to_matches(&mut found);
    }
    Ok(found)
}

/// Skips a link such as `latest.csv` if the file that it leads to is read anyway. One with another extension
/// may not be, since tables leave out other formats.
fn skip_links_to_matches(found: &mut Matches) {
    /// The longest chain of links that Linux follows.
    const MAX_LINKS: usize = 40;
    let place = |path: &Path| Some(parent(path).canonicalize().ok()?.join(path.file_name()?));
    let files: HashSet<PathBuf> = found.files.iter().filter_map(|file| place(&file.path)).collect();
    let links = found.files.extract_if(.., |file| {
        let target = |link: &PathBuf| place(&parent(link).join(link.read_link().ok()?));
        let mut targets = std::iter::successors(target(&file.path), target).take(MAX_LINKS);
        targets.any(|target| target.extension() == file.path.extension() && files.contains(&target))
    });
    found.skipped.extend(links.map(|link| link.path));
}

#[derive(Default)]
struct Walk {
    /// The canonical paths of the folders that were read.
    folders: HashSet<PathBuf>,
    /// The links in these folders that lead to no file. They are not followed.
    links: Vec<PathBuf>,
}

impl Walk {
    fn has_seen(&self, folder: &Path) -> bool {
        folder.canonicalize().is_ok_and(|folder| self.folders.contains(&folder))
    }

    /// Adds the files of a folder, recursively.
    fn add_folder(&mut self, found: &mut Matches, folder: &Path, depth: usize) -> io::Result<()> {
        let entries = match folder.read_dir() {
            Err(error) if error.kind() == ErrorKind::PermissionDenied && folder.ends_with("lost+found") => {
                found.skipped.push(folder.to_owned());
                return Ok(());
            }
            Err(error) if depth > 0 => {
                return Err(io::Error::other(format!("{}: {error}", folder.display())));
            }
            entries => entries?,
        };
        self.folders.insert(folder.canonicalize()?);
        for entry in entries {
            let entry = entry?;
            let path = entry.path();
            let kind = entry.file_type()?;
            match () {
                () if !is_visible(&entry.file_name().to_string_lossy(), kind.is_dir()) => {
                    found.hidden.push(path)
                }
                () if kind.is_dir() => self.add_folder(found, &path, depth + 1)?,
                () if path.is_file() => found.files.push(Match { path, depth }),
                () if kind.is_symlink() => self.links.push(path),
                () => {
                    let remedy = "remove it, or name the files with a pattern";
                    return Err(io::Error::other(format!(
                        "{} is not a regular file: {remedy}",
                        path.display()
                    )));
                }
            }
        }
        Ok(())
    }
}

/// Gives a file the name of the output, by creating a hard link. Unlike a rename, a link fails if another
/// file has that name.
pub fn publish_file(file: &Path, output: &Path) -> io::Result<()> {
    let identity = |path: &Path| path.symlink_metadata().map(|file| (file.dev(), file.ino()));
    if let Err(error) = fs::hard_link(file, output) {
        match (identity(file), identity(output)) {
            // An earlier attempt has created the link.
            (Ok(file), Ok(output)) if file == output => {}
            (Err(gone), Ok(_)) if gone.kind() == ErrorKind::NotFound => {}
            (_, Ok(_)) => return Err(exists_already()),
            // The link failed although the name is free, so assume that the file system has no hard links.
            (Ok(_), Err(free)) if free.kind() == ErrorKind::NotFound => fs::rename(file, output)?,
            _ => return Err(error),
        }
    }
    File::open(parent(output))?.sync_all()
}

pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Moves the files into a subfolder of `partial` under their final names, and then renames that subfolder to
/// `output`.
pub fn publish(partial: &Path, names: &[(String, String)], output: &Path) -> io::Result<()> {
    publish_with(partial, names, output, |path| File::open(path)?.sync_all())
}

/// Like `publish`, with `sync` as the function that makes a file or the names in a folder durable.
fn publish_with(
    partial: &Path,
    names: &[(String, String)],
    output: &Path,
    mut sync: impl FnMut(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let parent = parent(output);
    let complete = partial.join(COMPLETE);
    let is_left = |(name, _): &(String, String)| partial.join(name).exists();
    if output.exists() && !complete.exists() && !names.iter().any(is_left) {
        // An earlier attempt has renamed the folder to `output`, but may have ended before it synced the
        // parent.
        return sync(parent);
    }
    fs::create_dir_all(&complete)?;
    for (from, to) in names {
        let to = complete.join(to);
        fs::create_dir_all(self::parent(&to))?;
        match fs::rename(partial.join(from), &to) {
            // An earlier or concurrent attempt has renamed the file already.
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
    fn a_file_is_published_again_but_replaces_no_other() {
        let folder = tempfile::tempdir().expect("a folder");
        let [first, second, output] = ["first", "second", "output"].map(|name| folder.path().join(name));
        fs::write(&first, "first").and_then(|()| fs::write(&second, "second")).expect("two files");
        publish_file(&first, &output).and_then(|()| publish_file(&first, &output)).expect("it is published");
        assert_eq!(
            publish_file(&second, &output).map_err(|error| error.kind()),
            Err(ErrorKind::AlreadyExists)
        );
        assert_eq!(fs::read_to_string(output).expect("the output"), "first");
    }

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
