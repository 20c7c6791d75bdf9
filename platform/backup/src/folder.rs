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
//!
//! An object store can neither rename nor lock. There a run is written to `runs/RUN/`, and is finished once
//! it has its manifest. The lock is a [lease](super::remote::Lease) in `locks/`.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use prost::Message;
use quorate_api::proto::quorate as pb;
use quorate_cli::timestamp;
use quorate_client::ClientError;

use super::location::{create_dir, sync_dir};
use super::remote::{Access, Lease, random};
use super::session::Session;
use super::{Location, Result, failed, sealed};

pub const FORMAT: u32 = 1;

/// The format of a run with `--only`. Release 0.4 must refuse it, or it would take the run for a whole one.
pub const PARTIAL_FORMAT: u32 = 2;

const LOCK: &str = "quorate-backup";
const MANIFEST: &str = "manifest";
const UNFINISHED: &str = ".part";

/// The pattern of a run's name, in which each `0` stands for a digit. Names sort by time.
const RUN_PATTERN: &str = "00000000T000000.000Z";

/// An open backup folder. The folder stays locked until this value is dropped.
pub struct Folder {
    pub path: Location,
    _lock: Option<File>,
    lease: Option<Lease>,
}

fn run_name(ms: u64) -> String {
    format!("{}.{:03}Z", timestamp(ms).replace(['-', ':', 'Z'], ""), ms % 1000)
}

pub fn is_dated_after(run: &str, ms: u64) -> bool {
    *run > *run_name(ms)
}

/// Returns the earliest time from `from_ms` on whose name follows `run`.
fn first_ms_after(run: &str, from_ms: u64) -> u64 {
    /// The end of the year 9999.
    const LAST_MS: u64 = 253_402_300_799_999;
    let mut candidates = from_ms..LAST_MS;
    while !candidates.is_empty() {
        let middle = candidates.start.midpoint(candidates.end);
        if *run_name(middle) > *run { candidates.end = middle } else { candidates.start = middle + 1 }
    }
    candidates.start
}

fn is_run_name(name: &str) -> bool {
    name.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(RUN_PATTERN.bytes())
}

/// Creates a local folder with its lock file, and makes it accessible to its owner only.
fn prepare(path: &Path) -> Result<()> {
    create_dir(path)?;
    let lock = path.join(LOCK);
    if fs::metadata(path).map_err(failed(path.display()))?.permissions().mode() & 0o077 != 0 {
        if fs::read_dir(path).map_err(failed(path.display()))?.next().is_some() && !lock.exists() {
            return Err(ClientError::Input(format!(
                "{} has other files, and other users can enter it, but a backup holds secrets: name a new \
                     folder, or give this one mode 0700",
                path.display()
            )));
        }
        fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(failed(path.display()))?;
    }
    File::options().append(true).create(true).mode(0o600).open(&lock).map_err(failed(lock.display()))?;
    Ok(())
}

fn lock_file(folder: &Path, is_exclusive: bool) -> std::io::Result<File> {
    let lock = File::options().read(true).write(is_exclusive).open(folder.join(LOCK))?;
    match if is_exclusive { lock.try_lock() } else { lock.try_lock_shared() } {
        Ok(()) => {}
        Err(TryLockError::Error(error)) => return Err(error),
        Err(TryLockError::WouldBlock) => {
            eprintln!("quorate: waiting for another command that uses {}", folder.display());
            if is_exclusive { lock.lock() } else { lock.lock_shared() }?;
        }
    }
    Ok(lock)
}

impl Folder {
    /// Opens a backup folder for a new run, and creates it if necessary.
    pub fn create(session: &Session, path: &Path) -> Result<Folder> {
        let path = Location::parse(session, path)?;
        match path.local() {
            Some(local) => prepare(local)?,
            None => path.join(LOCK).create()?.finish()?,
        }
        let folder = Folder::lock(path, Access::Add)?;
        if folder.is_in_cluster(session) {
            return Err(ClientError::Input(format!(
                "{} is in the cluster that is saved: set the AWS variables to another store",
                folder.path
            )));
        }
        Ok(folder)
    }

    /// Returns false if the cluster does not answer, because a failing one needs its backup most.
    fn is_in_cluster(&self, session: &Session) -> bool {
        let Some((bucket, key)) = self.lease.as_ref().map(Lease::object) else { return false };
        let request = pb::ObjectHeadRequest { bucket, key, version: String::new() };
        session.runtime.block_on(session.client.read(&request)).is_ok()
    }

    /// Opens a folder, which may be read-only, with a shared lock. Waits until a running prune has ended.
    pub fn open(session: &Session, path: &Path) -> Result<Folder> {
        Folder::lock(Location::parse(session, path)?, Access::Read)
    }

    /// Opens a folder with an exclusive lock. Waits until no other command uses the folder.
    pub fn open_alone(session: &Session, path: &Path) -> Result<Folder> {
        Folder::lock(Location::parse(session, path)?, Access::Delete)
    }

    fn lock(path: Location, access: Access) -> Result<Folder> {
        let name = path.join(LOCK);
        if !name.is_present()? {
            let text = format!("{path} is not a folder of `quorate backup`: it has no file {LOCK}");
            return Err(ClientError::Input(text));
        }
        let lock = path.local().map(|local| lock_file(local, access == Access::Delete));
        Ok(Folder {
            _lock: lock.transpose().map_err(failed(&name))?,
            lease: path.join("locks").lease(access)?,
            path,
        })
    }

    fn runs_dir(&self) -> Location {
        self.path.join("runs")
    }

    pub fn run_dir(&self, run: &str) -> Location {
        self.runs_dir().join(run)
    }

    pub fn unfinished_dir(&self, run: &str) -> Location {
        if self.path.local().is_some() {
            self.runs_dir().join(format!("{run}{UNFINISHED}"))
        } else {
            self.run_dir(run)
        }
    }

    fn is_finished(&self, run: &str) -> Result<bool> {
        Ok(self.path.local().is_some() || self.run_dir(run).join(MANIFEST).is_present()?)
    }

    /// Returns the finished runs, oldest first.
    pub fn runs(&self) -> Result<Vec<String>> {
        let mut runs = Vec::new();
        for name in self.runs_dir().names()? {
            let name = name?;
            if is_run_name(&name) && self.is_finished(&name)? {
                runs.push(name);
            }
        }
        runs.sort_unstable();
        Ok(runs)
    }

    /// Returns the run named `wanted`, or the newest run if `wanted` is `latest`.
    pub fn find(&self, wanted: &str) -> Result<String> {
        let found = self.runs()?.into_iter().rfind(|run| run == wanted || wanted == "latest");
        found.ok_or_else(|| {
            let which = if wanted == "latest" { "finished run".into() } else { format!("run {wanted}") };
            ClientError::Input(format!("{} has no {which}: see `quorate backup list`", self.path))
        })
    }

    pub fn manifest(&self, run: &str) -> Result<pb::BackupManifest> {
        let manifest: pb::BackupManifest = sealed::read(&self.run_dir(run).join(MANIFEST))?;
        match manifest.format {
            FORMAT | PARTIAL_FORMAT => Ok(manifest),
            other => Err(ClientError::Input(format!("run {run} has format {other}: use a later release"))),
        }
    }

    /// Creates the folder of an unfinished run, under a name that no other run has. Returns the name. It
    /// follows those of all finished runs even if a clock was wrong, since the last one counts as the newest.
    pub fn begin_run(&self, now_ms: u64) -> Result<String> {
        let mut ms = self.runs()?.last().map_or(now_ms, |newest| first_ms_after(newest, now_ms));
        while !self.claim(&run_name(ms))? {
            ms += 1;
        }
        Ok(run_name(ms))
    }

    /// Tries to reserve a name for a run. Returns false if another run has it.
    fn claim(&self, run: &str) -> Result<bool> {
        let dir = self.unfinished_dir(run);
        let Some(path) = dir.local() else {
            // Not every store has conditional writes. Of two runs that write and then list, one sees the
            // other.
            let claim = dir.join(format!("claim-{:016x}", random()));
            claim.create()?.finish()?;
            let is_alone = dir.names()?.take(2).collect::<Result<Vec<_>>>()?.len() < 2;
            return if is_alone { Ok(true) } else { claim.remove().map(|()| false) };
        };
        create_dir(&self.runs_dir().path)?;
        match DirBuilder::new().mode(0o700).create(path) {
            Ok(()) if !self.run_dir(run).path.exists() => Ok(true),
            Ok(()) => fs::remove_dir(path).map(|()| false).map_err(failed(&dir)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            Err(error) => Err(failed(&dir)(error)),
        }
    }

    /// Writes a run's manifest, and renames a local folder from `RUN.part` to `RUN`. All other files of the
    /// run must already be durable.
    pub fn finish_run(&self, run: &str, manifest: &pb::BackupManifest) -> Result<()> {
        let dir = self.unfinished_dir(run);
        let mut file = sealed::Writer::create(&dir.join(MANIFEST))?;
        file.write(&manifest.encode_to_vec())?;
        file.finish()?;
        let Some(path) = dir.local() else { return Ok(()) };
        sync_dir(path)?;
        fs::rename(path, self.run_dir(run).path).map_err(failed(&dir))?;
        sync_dir(&self.runs_dir().path)
    }

    /// Deletes these runs, and all unfinished ones. The folder must have been opened with `open_alone`.
    pub fn delete_runs(&self, runs: &[String]) -> Result<()> {
        self.runs_dir().local().map(create_dir).transpose()?;
        self.delete_unfinished()?;
        // Mark each run as unfinished first, so that a half-deleted run never looks finished.
        for run in runs {
            let dir = self.run_dir(run);
            match dir.local() {
                Some(path) => fs::rename(path, self.unfinished_dir(run).path).map_err(failed(&dir))?,
                None => dir.join(MANIFEST).remove()?,
            }
        }
        self.runs_dir().local().map(sync_dir).transpose()?;
        self.delete_unfinished()
    }

    fn delete_unfinished(&self) -> Result<()> {
        for name in self.runs_dir().names()? {
            let name = name?;
            if name.strip_suffix(UNFINISHED).is_some_and(is_run_name)
                || is_run_name(&name) && !self.is_finished(&name)?
            {
                self.runs_dir().join(name).remove_folder()?;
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
