//! A value that is loaded from files, and reloaded when one of them has changed.
//!
//! The files are checked each time the value is needed, that is once for each handshake. So a renewed
//! certificate is in force from the next connection on, however it was put there: written in place, renamed,
//! or by changing a symbolic link. The old value stays in force as long as the new files cannot be used, for
//! example because a certificate has been replaced but its key has not.

use std::fmt;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::TlsError;

type Load<T> = Box<dyn Fn() -> Result<T, TlsError> + Send + Sync>;

pub struct Renewed<T> {
    files: Vec<PathBuf>,
    load: Load<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// A fingerprint of each source file, taken at the last attempt to load `value` from them.
    seen: Vec<Option<Stamp>>,
    value: Arc<T>,
    /// True if that attempt could not read a file that exists. The cause may pass without a change of it.
    has_read_failed: bool,
}

/// A fingerprint that differs after any change of a file: inode, size, and the time of the last change in
/// nanoseconds.
#[derive(PartialEq, Eq)]
struct Stamp(u64, u64, i64, i64);

fn stamp(path: &Path) -> Option<Stamp> {
    let meta = std::fs::metadata(path).ok()?;
    Some(Stamp(meta.ino(), meta.size(), meta.ctime(), meta.ctime_nsec()))
}

impl<T> Renewed<T> {
    /// Loads the value from `files` by calling `load`. If a later reload fails, the last good value is kept.
    ///
    /// # Errors
    /// Fails if this first call of `load` fails.
    pub fn new(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        // Take the fingerprints before reading the files, so that the next check notices a change during the
        // read.
        let seen = files.iter().map(|path| stamp(path)).collect();
        let value = Arc::new(load()?);
        Ok(Renewed {
            files,
            load: Box::new(load),
            state: Mutex::new(State { seen, value, has_read_failed: false }),
        })
    }

    pub fn get(&self) -> Arc<T> {
        let seen: Vec<_> = self.files.iter().map(|path| stamp(path)).collect();
        let mut state = self.state.lock();
        let has_changed = state.seen != seen;
        if has_changed || state.has_read_failed {
            state.seen = seen;
            let loaded = (self.load)();
            state.has_read_failed =
                matches!(&loaded, Err(TlsError::Read { error, .. }) if error.kind() != ErrorKind::NotFound);
            match loaded {
                Ok(value) => {
                    tracing::info!(files = ?self.files, "TLS files have changed and are in force");
                    state.value = Arc::new(value);
                }
                Err(_) if !has_changed => {}
                Err(error) => {
                    tracing::warn!(
                        "TLS files have changed and cannot be used; the old ones stay in force: {error}"
                    );
                }
            }
        }
        Arc::clone(&state.value)
    }
}

impl<T> fmt::Debug for Renewed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewed").field("files", &self.files).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_files_are_read_again_and_broken_ones_are_not_taken() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("number");
        let write = |text: &str| std::fs::write(&path, text).expect("written");
        write("1");
        let from = path.clone();
        let load = move || {
            let text = std::fs::read_to_string(&from)
                .map_err(|error| TlsError::Read { path: from.clone(), error })?;
            text.parse::<u32>().map_err(|error| TlsError::Settings(error.to_string()))
        };
        let number = Renewed::new(vec![path.clone()], load).expect("a number");
        assert_eq!(*number.get(), 1);
        write("22");
        assert_eq!(*number.get(), 22);
        write("broken");
        assert_eq!(*number.get(), 22);
        std::fs::remove_file(&path).expect("removed");
        assert_eq!(*number.get(), 22);
        let new = directory.path().join("new");
        std::fs::write(&new, "33").expect("written");
        std::fs::rename(&new, &path).expect("renamed");
        assert_eq!(*number.get(), 33);
    }

    #[test]
    fn a_read_that_has_failed_is_repeated() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let results = Mutex::new(vec![Ok(2), Err(ErrorKind::OutOfMemory), Ok(1)]);
        let load = move || {
            let result = results.lock().pop().expect("no further read");
            result.map_err(|kind| TlsError::Read { path: PathBuf::new(), error: kind.into() })
        };
        let number = Renewed::new(vec![file.path().into()], load).expect("a number");
        std::fs::write(&file, "changed").expect("written");
        assert_eq!([(); 3].map(|()| *number.get()), [1, 2, 2]);
    }
}
