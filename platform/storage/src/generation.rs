//! Generations: versions of the file that holds a group's checkpoint.
//!
//! ```text
//! CURRENT               one line: the name of the current generation's file, and the crc32c of that name
//! state-<n>.redb        a complete generation
//! state-<n>.staging     one being built
//! ```
//!
//! A generation is built under its staging name, made durable, renamed, and only then named in `CURRENT`,
//! which is itself replaced by a rename. Each step is followed by an fsync of the directory. A crash between
//! any two steps leaves the old generation current. It may also leave stray files, which the next
//! `Store::open` deletes.
//!
//! The checksum prevents a flipped bit from naming another generation. A line without a checksum, as an
//! operator would write it, is accepted too.
//!
//! A damaged directory is [set aside](set_aside) as a whole, and a new one is created.
//!
//! A generation is deleted only after the current one has been opened and checked. A directory that was set
//! aside is deleted only after a newer one has been set aside durably. An I/O error never counts as a missing
//! or damaged file. Only the operating system user that owns the files can read them.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::error::StorageError;

/// The name of the file that says which generation (version) of the state's file is current.
const CURRENT: &str = "CURRENT";
const STAGING: &str = "staging";
const COMPLETE: &str = "redb";
const ASIDE: &str = "damaged";

/// Returns the path of a completely written generation (version) of the state's file.
pub fn path(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("state-{generation}.{COMPLETE}"))
}

/// Returns the temporary path under which a new generation (version) of the state's file is built.
pub(crate) fn staging_path(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("state-{generation}.{STAGING}"))
}

pub(crate) fn current_path(dir: &Path) -> PathBuf {
    dir.join(CURRENT)
}

/// Parses `state-<n>.<suffix>` into (n, suffix). Rejects other spellings of `n`, such as `01` or `+1`.
fn parse(name: &str) -> Option<(u64, &str)> {
    let (digits, suffix) = name.strip_prefix("state-")?.split_once('.')?;
    let number: u64 = digits.parse().ok()?;
    (number > 0 && number.to_string() == digits && (suffix == STAGING || suffix == COMPLETE))
        .then_some((number, suffix))
}

/// Returns the current generation (version) of the checkpoint file, or `None` if the file `CURRENT`, which
/// names that generation, does not exist.
///
/// # Errors
/// Fails if `CURRENT` cannot be read or does not name a generation.
pub fn current(dir: &Path) -> Result<Option<u64>, StorageError> {
    let path = current_path(dir);
    let text = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::io("read", &path, error)),
    };
    let line = str::from_utf8(&text).ok().map(|text| text.strip_suffix('\n').unwrap_or(text));
    let name = line.and_then(|line| match line.split_once(' ') {
        Some((name, crc)) => (crc == checksum(name)).then_some(name),
        None => Some(line),
    });
    match name.and_then(parse) {
        Some((generation, COMPLETE)) => Ok(Some(generation)),
        _ => Err(StorageError::damaged(&path, "it does not hold the name of a state file")),
    }
}

fn checksum(name: &str) -> String {
    format!("{:08x}", quorate_crc::crc32c(name.as_bytes()))
}

/// Returns all files that are named like a generation of the state's file. Each item has the generation's
/// number, whether the file is complete, and its path.
fn list(dir: &Path) -> Result<Vec<(u64, bool, PathBuf)>, StorageError> {
    let failed = |error| StorageError::io("list", dir, error);
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if let Some((number, suffix)) = entry.file_name().to_str().and_then(parse) {
            found.push((number, suffix == COMPLETE, entry.path()));
        }
    }
    found.sort();
    Ok(found)
}

/// Returns the numbers of the completely written generations (versions of the state's file), in ascending
/// order.
pub(crate) fn complete(dir: &Path) -> Result<Vec<u64>, StorageError> {
    Ok(list(dir)?.into_iter().filter(|(_, complete, _)| *complete).map(|(number, ..)| number).collect())
}

/// Returns a number that is greater than that of every generation of the state's file in `dir`.
pub(crate) fn next(dir: &Path) -> Result<u64, StorageError> {
    let greatest = list(dir)?.last().map_or(0, |(number, ..)| *number);
    Ok(greatest.max(current(dir)?.unwrap_or(0)) + 1)
}

/// Durably makes a complete generation (version) of the checkpoint file the current one. The previous
/// generation's file stays until the next [`Store::open`](crate::Store::open), which the caller may run
/// immediately.
///
/// # Errors
/// Fails if there is no such generation, or on a disk error. The previous generation is then still current.
/// If only the last fsync failed, either of the two may be current; both are complete.
pub fn activate(dir: &Path, generation: u64) -> Result<(), StorageError> {
    let (current, file) = (current_path(dir), path(dir, generation));
    if !file.try_exists().map_err(|error| StorageError::io("open", &file, error))? {
        return Err(StorageError::Missing { current, path: file });
    }
    let temporary = dir.join(format!("{CURRENT}.tmp"));
    let write = || {
        let mut out = crate::private::file().create(true).truncate(true).open(&temporary)?;
        let name = format!("state-{generation}.{COMPLETE}");
        out.write_all(format!("{name} {}\n", checksum(&name)).as_bytes())?;
        out.sync_all()?;
        fs::rename(&temporary, &current)
    };
    write().map_err(|error| StorageError::io("replace", &current, error))?;
    sync(dir)
}

/// Renames the file of a newly built generation from its temporary name to its final name. The file must be
/// durable already.
pub(crate) fn complete_staged(dir: &Path, generation: u64) -> Result<PathBuf, StorageError> {
    let (from, to) = (staging_path(dir, generation), path(dir, generation));
    fs::rename(&from, &to).map_err(|error| StorageError::io("rename", &from, error))?;
    sync(dir)?;
    Ok(to)
}

/// Deletes all versions of the state's file except the current one. Call it only after the current one has
/// been opened.
pub(crate) fn remove_others(dir: &Path, current: u64) -> Result<(), StorageError> {
    for (number, complete, file) in list(dir)? {
        if number != current || !complete {
            remove(&file)?;
        }
    }
    remove(&dir.join(format!("{CURRENT}.tmp")))
}

/// Moves a damaged checkpoint directory to `<dir>.damaged-<n>`, so that it can be examined later. Returns the
/// new path, or `None` if there was no directory. Only the newest such directory is kept: older ones are
/// deleted once this move is durable.
///
/// The next [`Store::open`](crate::Store::open) then creates an empty state at index 0.
///
/// # Errors
/// Fails if the directory cannot be moved, or if an older one cannot be deleted. A retry is safe.
pub fn set_aside(dir: &Path) -> Result<Option<PathBuf>, StorageError> {
    let Some((place, older)) = rename(dir, ASIDE)? else { return Ok(None) };
    for (_, path) in older {
        fs::remove_dir_all(&path).map_err(|error| StorageError::io("delete", &path, error))?;
    }
    Ok(Some(place))
}

/// Durably renames `dir` to `<dir>.<what>-<n>`. Unlike [`set_aside`], it keeps all directories that were
/// moved aside before. Returns the new path, or `None` if `dir` does not exist.
///
/// # Errors
/// Fails if the directory cannot be moved. A retry is safe.
pub fn move_aside(dir: &Path, what: &str) -> Result<Option<PathBuf>, StorageError> {
    Ok(rename(dir, what)?.map(|(place, _)| place))
}

/// Directories that were moved aside, each with the number at the end of its name.
type Numbered = Vec<(u64, PathBuf)>;

/// Renames `dir` to `<dir>.<what>-<n>`. Returns its new path and the directories that were moved aside
/// earlier, or `None` if `dir` does not exist.
fn rename(dir: &Path, what: &str) -> Result<Option<(PathBuf, Numbered)>, StorageError> {
    let failed = |error| StorageError::io("set aside", dir, error);
    let (Some(name), Some(parent)) = (dir.file_name().and_then(|name| name.to_str()), dir.parent()) else {
        return Err(failed(io::ErrorKind::InvalidInput.into()));
    };
    let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
    let older = aside(parent, &format!("{name}.{what}-")).map_err(failed)?;
    if !dir.try_exists().map_err(failed)? {
        return Ok(None);
    }
    let number = older.iter().map(|(number, _)| number + 1).max().unwrap_or(1);
    let place = parent.join(format!("{name}.{what}-{number}"));
    fs::rename(dir, &place).map_err(failed)?;
    sync(parent)?;
    Ok(Some((place, older)))
}

/// Returns the directories that were moved aside before. Their names consist of `prefix` and a number.
fn aside(parent: &Path, prefix: &str) -> io::Result<Numbered> {
    let mut found = Vec::new();
    for entry in fs::read_dir(parent)? {
        let entry = entry?;
        let name = entry.file_name();
        let digits = name.to_str().and_then(|name| name.strip_prefix(prefix));
        if let Some(number) = digits.and_then(|digits| digits.parse::<u32>().ok())
            && entry.file_type()?.is_dir()
        {
            found.push((u64::from(number), entry.path()));
        }
    }
    Ok(found)
}

/// Deletes a file if it exists.
pub(crate) fn remove(file: &Path) -> Result<(), StorageError> {
    match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StorageError::io("delete", file, error)),
        _ => Ok(()),
    }
}

fn sync(dir: &Path) -> Result<(), StorageError> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(|error| StorageError::io("sync", dir, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generation_names_are_parsed_strictly() {
        assert_eq!(parse("state-12.redb"), Some((12, COMPLETE)));
        assert_eq!(parse("state-3.staging"), Some((3, STAGING)));
        for other in
            ["state-.redb", "state-0.redb", "state-03.redb", "state-+3.redb", "state-3.old", "CURRENT"]
        {
            assert_eq!(parse(other), None, "{other}");
        }
    }

    #[test]
    fn only_an_existing_generation_becomes_current() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(current(dir.path()).unwrap(), None);
        assert!(matches!(activate(dir.path(), 4), Err(StorageError::Missing { .. })));
        fs::write(path(dir.path(), 4), "").unwrap();
        activate(dir.path(), 4).unwrap();
        assert_eq!(current(dir.path()).unwrap(), Some(4));
        assert_eq!(next(dir.path()).unwrap(), 5);
        fs::write(current_path(dir.path()), "state-4.staging\n").unwrap();
        assert!(matches!(current(dir.path()), Err(StorageError::Damaged { .. })));
    }
}
