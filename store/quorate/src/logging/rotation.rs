//! `--enable-log-rotation`: a file that has grown too large is renamed, and a new one is started.
//!
//! File names, settings and defaults are the same as in etcd, which takes them from the Go package
//! `lumberjack`. For example, `etcd.log` becomes `etcd-2026-01-31T12-00-00.000.log`.
//!
//! Rotated files are deleted when they exceed the configured number or age. Files with other names are never
//! deleted.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use crate::flags::Rotation;

/// A log file that is rotated when it grows too large.
pub(super) struct Rotating {
    path: PathBuf,
    rotation: Rotation,
    file: File,
    bytes: u64,
}

impl Rotating {
    /// Opens the log file at `path` for appending.
    ///
    /// # Errors
    /// Fails if the file cannot be opened.
    pub(super) fn open(path: &Path, rotation: Rotation) -> io::Result<Rotating> {
        let file = append(path)?;
        let bytes = file.metadata()?.len();
        Ok(Rotating { path: path.into(), rotation, file, bytes })
    }

    fn rotate(&mut self) -> io::Result<()> {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time)).map_err(io::Error::other)?;
        // Drop the microseconds and the time zone.
        time.truncate("2026-01-31T12:00:00.000".len());
        let (prefix, suffix) = self.name();
        std::fs::rename(
            &self.path,
            self.path.with_file_name(format!("{prefix}{}{suffix}", time.replace(':', "-"))),
        )?;
        self.file = append(&self.path)?;
        self.bytes = 0;
        self.remove_old()
    }

    /// Returns the prefix and the suffix that surround the timestamp in the name of a rotated file.
    fn name(&self) -> (String, String) {
        let text = |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
        let suffix = self.path.extension().map(|extension| format!(".{}", extension.to_string_lossy()));
        (text(self.path.file_stem()) + "-", suffix.unwrap_or_default())
    }

    fn remove_old(&self) -> io::Result<()> {
        let (prefix, suffix) = self.name();
        let directory = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let mut former = Vec::new();
        for entry in std::fs::read_dir(directory.unwrap_or(Path::new(".")))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let time = name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(&suffix));
            if time.is_some_and(is_time) {
                former.push((name, entry));
            }
        }
        // Sort the newest first.
        former.sort_by(|(a, _), (b, _)| b.cmp(a));
        let Rotation { max_age, max_backups, .. } = self.rotation;
        for (number, (_, entry)) in former.iter().enumerate() {
            let age = entry.metadata()?.modified()?.elapsed().unwrap_or_default();
            if (max_backups > 0 && number >= max_backups) || (!max_age.is_zero() && age > max_age) {
                std::fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

fn append(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

/// Returns true if the text has the format of the timestamp in a rotated file's name.
fn is_time(text: &str) -> bool {
    let is_fitting =
        |(byte, pattern): (u8, u8)| if pattern == b'0' { byte.is_ascii_digit() } else { byte == pattern };
    let pattern = b"0000-00-00T00-00-00.000";
    text.len() == pattern.len() && text.bytes().zip(*pattern).all(is_fitting)
}

impl Write for Rotating {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.bytes > 0 && self.bytes + line.len() as u64 > self.rotation.max_bytes {
            // An error is ignored: a file that is too large is better than no log.
            let _ = self.rotate();
        }
        let written = self.file.write(line)?;
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_full_file_is_renamed_and_the_oldest_are_removed() {
        let directory = tempfile::tempdir().expect("a directory");
        let names = || {
            let entries = std::fs::read_dir(directory.path()).expect("a directory");
            let mut names: Vec<_> = entries
                .map(|entry| entry.expect("an entry").file_name().into_string().expect("text"))
                .collect();
            names.sort_unstable();
            names
        };
        let path = directory.path().join("etcd.log");
        for foreign in ["etcd-old.log", "etcd-2026-01-31T12-00-00.000.txt"] {
            std::fs::write(directory.path().join(foreign), "").expect("written");
        }
        let rotation = Rotation { max_bytes: 10, max_age: Duration::ZERO, max_backups: 2 };
        let mut log = Rotating::open(&path, rotation.clone()).expect("a file");
        for line in ["first\n", "abc\n", "second\n", "third\n", "a line that is too long for any file\n"] {
            log.write_all(line.as_bytes()).expect("written");
            // Wait, so that each rotated file gets a name of its own.
            std::thread::sleep(Duration::from_millis(2));
        }
        let found = names();
        assert_eq!(found.len(), 2 + 2 + 1, "{found:?}");
        let former = |name: &&String| name.ends_with(".log") && name.starts_with("etcd-2");
        let former: Vec<String> = found
            .iter()
            .filter(former)
            .map(|name| std::fs::read_to_string(directory.path().join(name)).expect("text"))
            .collect();
        assert_eq!(former, ["second\n", "third\n"]);
        let mut log = Rotating::open(&path, rotation).expect("the same file");
        log.write_all(b"next\n").expect("written");
        assert_eq!(std::fs::read_to_string(&path).expect("text"), "next\n");
    }
}
