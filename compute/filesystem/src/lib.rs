//! Files and folders, on a disk or in a bucket of S3.
//!
//! A path that begins with `s3://` names an object, or the objects below a prefix. All functions block, and
//! may be called from any thread. Only [`find`] and [`matching`] include the path in their errors. The
//! other functions leave that to the caller, as [`std::fs`] does.
//!
//! | module | what |
//! |---|---|
//! | `file` | reading and writing one file |
//! | `names`, `matches` | rules for names and patterns, which hold on a disk and in a bucket |
//! | `blocking` | blocking calls, on one file or on many concurrently |
//! | `disk` | matching patterns and publishing finished outputs, on a disk |
//! | `s3` | the same in a bucket, and the S3 requests for it |
//! | `scratch`, `temporary` | temporary folders on a disk, and the removal of abandoned ones |
//! | `staged` | outputs that a library writes, and that may replace a file or add to a folder |

mod blocking;
mod disk;
mod file;
mod matches;
mod names;
mod s3;
mod scratch;
mod staged;
mod temporary;

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub use blocking::concurrently;
pub use file::{File, NewFile, Purpose, size_and_version};
pub use matches::{Match, Matches, below};
pub use names::unique_name;
pub use s3::{is_in_bucket, store};
pub use scratch::Scratch;
pub use staged::Staged;
pub use temporary::{Temporary, TemporaryFolder};

use crate::names::{exists_already, is_hidden};
use crate::s3::Location;

/// The mode of a folder that only its owner can open.
const PRIVATE: u32 = 0o700;

/// Returns the files that match a pattern. A matching folder stands for all files in it, to any depth. Within
/// such a folder, incomplete outputs and the metadata of known tools are skipped.
///
/// # Errors
/// Fails on an I/O error, if no file matches, or if such a folder has any other name that begins with `.` or
/// `_`, except a folder `_NAME=VALUE`. Such a name may be data, or something that was set aside.
pub fn find(pattern: &str) -> io::Result<Matches> {
    let found = Location::of(Path::new(pattern)).and_then(|location| match location {
        Some(location) => s3::matching(&location, pattern.ends_with('/')),
        None => disk::matching(pattern),
    });
    let found = found.map_err(|error| io::Error::other(format!("cannot read {pattern}: {error}")))?;
    let found = found.tidied(Path::new(pattern));
    if let Some(path) = found.hidden_data() {
        return Err(io::Error::other(format!(
            "cannot read {pattern}: {} has a hidden name, but may hold data. Rename or remove it, or name the \
             files with a pattern, whose wildcards match a leading _ and no leading dot",
            path.display()
        )));
    }
    if found.files.is_empty() {
        let hint = found.skipped.first().map(|path| format!(": {} is left out", path.display()));
        let cause = format!("no file matches {pattern}{}", hint.unwrap_or_default());
        return Err(io::Error::new(ErrorKind::NotFound, cause));
    }
    Ok(found)
}

/// Returns the paths of the files that [`find`] finds.
pub fn matching(pattern: &str) -> io::Result<Vec<PathBuf>> {
    Ok(find(pattern)?.files.into_iter().map(|file| file.path).collect())
}

/// Returns the names of all files and folders in a folder.
pub fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    if let Some(location) = Location::of(folder)? {
        let listing = location.list()?;
        return Ok(listing.files.iter().chain(&listing.folders).map(|one| one.name().to_owned()).collect());
    }
    let entries = fs::read_dir(Path::new(".").join(folder))?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Returns the files of a folder, in order, without those whose names begin with `.` or `_`.
///
/// # Errors
/// Fails on an I/O error, or if there is no such folder. In a bucket, a folder without files counts as
/// missing.
pub fn files_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files: Vec<PathBuf> = match Location::of(folder)? {
        Some(location) => match &location.list()?.files[..] {
            [] => return Err(io::Error::new(ErrorKind::NotFound, "there is no such folder")),
            files => files.iter().map(Location::path).collect(),
        },
        None => fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
    };
    files.retain(|file| !is_hidden(file.file_name().unwrap_or_default().as_encoded_bytes()));
    files.sort();
    Ok(files)
}

/// Returns a path or a pattern in a form that means the same in every process.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    if is_in_bucket(path) { Ok(path.to_owned()) } else { std::path::absolute(path) }
}

/// Returns the URL of a file. Brackets and percent signs in its name are escaped, so it is not a pattern.
pub fn url(path: &Path) -> io::Result<String> {
    if let Some(location) = Location::of(path)? {
        return Ok(location.url());
    }
    let url = url::Url::from_file_path(std::path::absolute(path)?);
    url.map(String::from).map_err(|()| io::Error::other("its name makes no URL"))
}

/// Returns the size of a file in bytes.
pub fn size(path: &Path) -> io::Result<u64> {
    match Location::of(path)? {
        Some(location) => Ok(location.head()?.size),
        None => Ok(path.metadata()?.len()),
    }
}

/// Writes a small private file atomically, replacing any file of that name.
pub fn write(folder: &Path, name: &str, bytes: Vec<u8>) -> io::Result<()> {
    if let Some(folder) = Location::of(folder)? {
        return folder.join(name)?.put(bytes);
    }
    DirBuilder::new().recursive(true).mode(PRIVATE).create(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(&bytes)?;
    file.persist(folder.join(name))?;
    Ok(())
}

/// Creates a folder that only its owner can open, and ordinary folders as its parents. Does nothing in a
/// bucket, where folders need not be created.
///
/// # Errors
/// Fails if another user has made the folder first, or a link in its place.
pub fn create_private_folder(folder: &Path) -> io::Result<()> {
    if is_in_bucket(folder) {
        return Ok(());
    }
    folder.parent().map_or(Ok(()), fs::create_dir_all)?;
    match DirBuilder::new().mode(PRIVATE).create(folder) {
        Err(_) if folder.symlink_metadata().is_ok_and(|found| found.is_dir()) => {
            fs::set_permissions(folder, Permissions::from_mode(PRIVATE))
        }
        created => created,
    }
}

/// Removes a folder with all that is in it, if it exists.
pub fn remove_folder(folder: &Path) -> io::Result<()> {
    if let Some(location) = Location::of(folder)? {
        return location.remove_all();
    }
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Checks that an output can have this name.
///
/// # Errors
/// Returns [`ErrorKind::AlreadyExists`] if a file or a folder has the name.
pub fn check_free(output: &Path) -> io::Result<()> {
    let exists = match Location::of(output)? {
        Some(location) if location.is_root() => {
            return Err(io::Error::other("name a folder in the bucket, as in s3://BUCKET/FOLDER"));
        }
        Some(location) => location.exists()?,
        None => output.exists(),
    };
    if exists { Err(exists_already()) } else { Ok(()) }
}

/// Returns the path `.OUTPUT.SUFFIX` in the same folder as `output`. The leading dot hides it from wildcards,
/// and being in the same folder allows it to be renamed to `output`.
pub fn hidden_beside(output: &Path, suffix: &str) -> io::Result<PathBuf> {
    let name = output.file_name().ok_or_else(|| io::Error::other("it has no name"))?;
    Ok(output.with_file_name(format!(".{}.{suffix}", name.to_string_lossy())))
}

/// Moves the named files from the folder `partial` into the new folder `output`, and removes `partial`.
/// `names` has the current and the final name of each file. Any process may repeat this until it succeeds.
///
/// Anything else in `partial` is deleted: it comes from failed tasks, some of which may still be writing.
///
/// # Errors
/// Returns [`ErrorKind::AlreadyExists`] if something else already exists at `output`. If `output` is in a
/// bucket and any other error occurs, the caller must leave `partial` as it is, because a request that seemed
/// to fail may still take effect.
pub fn publish(partial: &Path, names: &[(String, String)], output: &Path) -> io::Result<()> {
    match (Location::of(partial)?, Location::of(output)?) {
        (Some(partial), Some(output)) => {
            s3::publish(&partial, names, &output)?;
            // The output is published, so an error here must not fail the job. Only hidden files would
            // remain.
            let _ = partial.remove_all();
            Ok(())
        }
        (None, None) => disk::publish(partial, names, output).and_then(|()| remove_folder(partial)),
        _ => Err(io::Error::other("files are not moved between a disk and a bucket")),
    }
}

/// Like [`publish`], but for a single file: the file `name` in the folder `partial` becomes the new file
/// `output`.
pub fn publish_file(partial: &Path, name: &str, output: &Path) -> io::Result<()> {
    match (Location::of(partial)?, Location::of(output)?) {
        (Some(partial), Some(output)) => {
            s3::publish_file(&partial, name, &output)?;
            // The output is published, so an error here must not fail the job.
            let _ = partial.remove_all();
            Ok(())
        }
        (None, None) => disk::publish_file(&partial.join(name), output).and_then(|()| remove_folder(partial)),
        _ => Err(io::Error::other("files are not moved between a disk and a bucket")),
    }
}
