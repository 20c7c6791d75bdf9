//! The files of a backup, on a local disk or in an object store.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, iter};

use quorate_client::ClientError;

use crate::remote::{Access, Bucket, Download, Lease, Upload};
use crate::session::Session;
use crate::{Result, failed};

/// Creates a folder with its parents, accessible to its owner only.
pub fn create_dir(path: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed(path.display()))
}

pub fn sync_dir(path: &Path) -> Result<()> {
    File::open(path).and_then(|folder| folder.sync_all()).map_err(failed(path.display()))
}

/// Creates or empties a file that only its owner can read.
pub fn create_private(path: &Path) -> Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .map_err(failed(path.display()))
}

/// A file or folder of a backup. `Display` gives its path or URL.
#[derive(Clone)]
pub struct Location {
    bucket: Option<Arc<Bucket>>,
    /// The local path, or the key in `bucket`.
    pub(crate) path: PathBuf,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.bucket {
            Some(bucket) => write!(f, "s3://{}/{}", bucket.name, self.key()),
            None => self.path.display().fmt(f),
        }
    }
}

impl Location {
    /// Parses a path, or `s3://BUCKET/PREFIX`.
    pub(crate) fn parse(session: &Session, path: &Path) -> Result<Location> {
        let text = path.to_string_lossy();
        let Some(rest) = text.strip_prefix("s3://") else {
            return Ok(Location { bucket: None, path: path.into() });
        };
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name =
            !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        if !is_name || prefix.split_terminator('/').any(|part| matches!(part, "" | "." | "..")) {
            let remedy = "write s3://BUCKET/PREFIX, without credentials, a port, `//`, `.` or `..`";
            return Err(ClientError::Input(remedy.into()));
        }
        let bucket = Bucket::from_environment(name, session).map_err(ClientError::Input)?;
        Ok(Location { bucket: Some(Arc::new(bucket)), path: prefix.trim_end_matches('/').into() })
    }

    pub(crate) fn local(&self) -> Option<&Path> {
        self.bucket.is_none().then_some(&self.path)
    }

    fn key(&self) -> String {
        self.path.to_string_lossy().into()
    }

    pub(crate) fn join(&self, name: impl AsRef<Path>) -> Location {
        Location { bucket: self.bucket.clone(), path: self.path.join(name) }
    }

    /// Begins to write the file, in place of any that exists.
    pub fn create(&self) -> Result<NewFile> {
        let target = match &self.bucket {
            Some(bucket) => Target::Remote(Upload::new(bucket.clone(), self.key())),
            None => Target::Local(create_private(&self.path)?),
        };
        Ok(NewFile { target, location: self.clone() })
    }

    /// Returns a reader of the file, and its size.
    pub fn open(&self) -> Result<(Box<dyn Read>, u64)> {
        if let Some(bucket) = &self.bucket {
            let download = Download::begin(bucket.clone(), self.key()).map_err(failed(self))?;
            let size = download.size;
            return Ok((Box::new(download), size));
        }
        let file = File::open(&self.path).map_err(failed(self))?;
        let size = file.metadata().map_err(failed(self))?.len();
        Ok((Box::new(BufReader::new(file)), size))
    }

    pub(crate) fn size(&self) -> Result<u64> {
        let size = match &self.bucket {
            Some(bucket) => bucket.size(&self.key()),
            None => fs::metadata(&self.path).map(|found| found.len()),
        };
        size.map_err(failed(self))
    }

    /// Returns true if the file has this size. False proves nothing, and saves a request for a missing one.
    pub(crate) fn has_size(&self, size: u64) -> bool {
        match &self.bucket {
            Some(bucket) => bucket.probe(&self.key()).is_ok_and(|found| found == Some(size)),
            None => self.size().is_ok_and(|found| found == size),
        }
    }

    pub(crate) fn is_present(&self) -> Result<bool> {
        match self.size() {
            Err(ClientError::Io { error, .. }) if error.kind() == ErrorKind::NotFound => Ok(false),
            size => size.map(|_| true),
        }
    }

    pub(crate) fn remove(&self) -> Result<()> {
        let removed = match &self.bucket {
            Some(bucket) => bucket.delete(&self.key()),
            None => fs::remove_file(&self.path),
        };
        removed.map_err(failed(self))
    }

    /// Removes a folder with its files.
    pub(crate) fn remove_folder(&self) -> Result<()> {
        match self.local() {
            Some(path) => fs::remove_dir_all(path).map_err(failed(self)),
            None => self.names()?.try_for_each(|name| self.join(name?).remove()),
        }
    }

    /// Returns the names of the entries in a folder. A missing folder counts as empty.
    pub(crate) fn names(&self) -> Result<impl Iterator<Item = Result<String>>> {
        let names: Box<dyn Iterator<Item = io::Result<String>>> = match &self.bucket {
            Some(bucket) => Box::new(bucket.list(&self.key()).map(|entry| Ok(entry?.name))),
            None => match fs::read_dir(&self.path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Box::new(iter::empty()),
                Err(error) => return Err(failed(self)(error)),
                Ok(entries) => Box::new(entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into()))),
            },
        };
        Ok(names.map(move |name| name.map_err(failed(self))))
    }

    /// Takes a lease in this folder, if it is in an object store.
    pub(crate) fn lease(&self, access: Access) -> Result<Option<Lease>> {
        let Some(bucket) = &self.bucket else { return Ok(None) };
        Lease::acquire(bucket, &self.key(), access).map_err(failed(self))
    }
}

/// A file that is being written.
pub struct NewFile {
    target: Target,
    location: Location,
}

enum Target {
    Local(File),
    Remote(Upload),
}

impl NewFile {
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let written = match &mut self.target {
            Target::Local(file) => file.write_all(bytes),
            Target::Remote(upload) => upload.write(bytes),
        };
        written.map_err(failed(&self.location))
    }

    /// Makes the file durable.
    pub fn finish(self) -> Result<()> {
        let finished = match self.target {
            Target::Local(file) => file.sync_all(),
            Target::Remote(upload) => upload.finish(),
        };
        finished.map_err(failed(&self.location))
    }
}
