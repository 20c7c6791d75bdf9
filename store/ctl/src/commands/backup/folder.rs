//! The folder of a backup.
//!
//! | path | content |
//! |---|---|
//! | `quorate-backup` | marks the folder as a backup, and serves as its lock file |
//! | `runs/RUN/` | the manifest of a run, and a file for each group. `RUN` is the time at which the run began |
//! | `runs/RUN.part/` | a run that is in progress, or was killed |
//! | `blobs/` | the [pool](super::pool) |
//!
//! A run's folder loses the suffix `.part` once its manifest and all files that the manifest refers to are
//! durable. No file changes after that. Only `quorate backup prune` deletes files. It takes the lock
//! exclusively, while all other commands take it in shared mode.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use prost::Message;
use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;

use super::{Result, failed, sealed};
use crate::commands::files::date;

pub const FORMAT: u32 = 1;

const LOCK: &str = "quorate-backup";
const MANIFEST: &str = "manifest";
const UNFINISHED: &str = ".part";

/// The pattern of a run's name, in which each `0` stands for a digit. Names sort by time.
const RUN_PATTERN: &str = "00000000T000000.000Z";

/// An open backup folder. The folder stays locked until this value is dropped.
pub struct Folder {
    pub path: PathBuf,
    _lock: File,
}

/// Creates a folder with its parents, accessible to its owner only.
pub fn create_dir(path: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed(path))
}

pub fn sync_dir(path: &Path) -> Result<()> {
    File::open(path).and_then(|folder| folder.sync_all()).map_err(failed(path))
}

/// Returns the names of the entries in a folder. A missing folder counts as empty.
pub fn names_in(path: &Path) -> Result<impl Iterator<Item = Result<String>>> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        entries => Some(entries.map_err(failed(path))?),
    };
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    Ok(entries.into_iter().flatten().map(move |entry| entry.map(name).map_err(failed(path))))
}

fn run_name(ms: u64) -> String {
    let seconds = ms / 1000 % (24 * 3600);
    let day = date(ms).replace('-', "");
    format!("{day}T{:02}{:02}{:02}.{:03}Z", seconds / 3600, seconds / 60 % 60, seconds % 60, ms % 1000)
}

pub fn is_dated_after(run: &str, ms: u64) -> bool {
    *run > *run_name(ms)
}

fn is_run_name(name: &str) -> bool {
    name.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(RUN_PATTERN.bytes())
}

impl Folder {
    /// Opens a backup folder for a new run. Creates the folder if necessary, and makes it accessible to its
    /// owner only.
    pub fn create(path: &Path) -> Result<Folder> {
        create_dir(path)?;
        let lock = path.join(LOCK);
        if fs::metadata(path).map_err(failed(path))?.permissions().mode() & 0o077 != 0 {
            if names_in(path)?.next().is_some() && !lock.exists() {
                return Err(ClientError::Input(format!(
                    "{} has other files, and other users can enter it, but a backup holds secrets: name a new \
                     folder, or give this one mode 0700",
                    path.display()
                )));
            }
            fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(failed(path))?;
        }
        File::options().append(true).create(true).mode(0o600).open(&lock).map_err(failed(&lock))?;
        Folder::open(path)
    }

    /// Opens a folder, which may be read-only, with a shared lock. Waits until a running prune has ended.
    pub fn open(path: &Path) -> Result<Folder> {
        Folder::lock(path, false)
    }

    /// Opens a folder with an exclusive lock. Waits until no other command uses the folder.
    pub fn open_alone(path: &Path) -> Result<Folder> {
        Folder::lock(path, true)
    }

    fn lock(path: &Path, is_exclusive: bool) -> Result<Folder> {
        let name = path.join(LOCK);
        let lock = match File::options().read(true).write(is_exclusive).open(&name) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let text =
                    format!("{} is not a folder of `quorate backup`: it has no file {LOCK}", path.display());
                return Err(ClientError::Input(text));
            }
            opened => opened.map_err(failed(&name))?,
        };
        match if is_exclusive { lock.try_lock() } else { lock.try_lock_shared() } {
            Ok(()) => {}
            Err(TryLockError::Error(error)) => return Err(failed(&name)(error)),
            Err(TryLockError::WouldBlock) => {
                eprintln!("quorate: waiting for another command that uses {}", path.display());
                if is_exclusive { lock.lock() } else { lock.lock_shared() }.map_err(failed(&name))?;
            }
        }
        Ok(Folder { path: path.into(), _lock: lock })
    }

    fn runs_dir(&self) -> PathBuf {
        self.path.join("runs")
    }

    pub fn run_dir(&self, run: &str) -> PathBuf {
        self.runs_dir().join(run)
    }

    pub fn unfinished_dir(&self, run: &str) -> PathBuf {
        self.runs_dir().join(format!("{run}{UNFINISHED}"))
    }

    /// Returns the finished runs, oldest first.
    pub fn runs(&self) -> Result<Vec<String>> {
        let mut runs: Vec<String> = names_in(&self.runs_dir())?.collect::<Result<_>>()?;
        runs.retain(|name| is_run_name(name));
        runs.sort_unstable();
        Ok(runs)
    }

    /// Returns the run named `wanted`, or the newest run if `wanted` is `latest`.
    pub fn find(&self, wanted: &str) -> Result<String> {
        let found = self.runs()?.into_iter().rfind(|run| run == wanted || wanted == "latest");
        found.ok_or_else(|| {
            let which = if wanted == "latest" { "finished run".into() } else { format!("run {wanted}") };
            ClientError::Input(format!("{} has no {which}: see `quorate backup list`", self.path.display()))
        })
    }

    pub fn manifest(&self, run: &str) -> Result<pb::BackupManifest> {
        let manifest: pb::BackupManifest = sealed::read(&self.run_dir(run).join(MANIFEST))?;
        match manifest.format {
            FORMAT => Ok(manifest),
            other => Err(ClientError::Input(format!("run {run} has format {other}: use a later release"))),
        }
    }

    /// Creates the folder of an unfinished run, under a name that no other run has. Returns the name.
    pub fn begin_run(&self, mut ms: u64) -> Result<String> {
        create_dir(&self.runs_dir())?;
        loop {
            let run = run_name(ms);
            let path = self.unfinished_dir(&run);
            match DirBuilder::new().mode(0o700).create(&path) {
                Ok(()) if !self.run_dir(&run).exists() => return Ok(run),
                Ok(()) => fs::remove_dir(&path).map_err(failed(&path))?,
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(failed(&path)(error)),
            }
            ms += 1;
        }
    }

    /// Writes a run's manifest, and renames its folder from `RUN.part` to `RUN`. All other files of the run
    /// must already be durable.
    pub fn finish_run(&self, run: &str, manifest: &pb::BackupManifest) -> Result<()> {
        let path = self.unfinished_dir(run);
        let mut file = sealed::Writer::create(&path.join(MANIFEST))?;
        file.write(&manifest.encode_to_vec())?;
        file.finish()?;
        sync_dir(&path)?;
        fs::rename(&path, self.run_dir(run)).map_err(failed(&path))?;
        sync_dir(&self.runs_dir())
    }

    /// Deletes these runs, and all unfinished ones. The folder must have been opened with `open_alone`.
    pub fn delete_runs(&self, runs: &[String]) -> Result<()> {
        create_dir(&self.runs_dir())?;
        self.delete_unfinished()?;
        // Rename each run to `RUN.part` first, so that a half-deleted run never looks finished.
        for run in runs {
            let path = self.run_dir(run);
            fs::rename(&path, self.unfinished_dir(run)).map_err(failed(&path))?;
        }
        sync_dir(&self.runs_dir())?;
        self.delete_unfinished()
    }

    fn delete_unfinished(&self) -> Result<()> {
        for name in names_in(&self.runs_dir())? {
            if let Some(run) = name?.strip_suffix(UNFINISHED).filter(|run| is_run_name(run)) {
                let path = self.unfinished_dir(run);
                fs::remove_dir_all(&path).map_err(failed(&path))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_named_by_its_time() {
        let name = run_name(1_767_225_599_007);
        assert_eq!(name, "20251231T235959.007Z");
        assert!(is_run_name(&name));
        for other in ["", "latest", "20251231T235959.007Z.part", "20251231T235959Z", "../51231T235959.007Z"] {
            assert!(!is_run_name(other), "{other}");
        }
    }
}
