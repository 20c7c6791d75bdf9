//! Reading and writing one file, on a disk or in S3.

use std::fs::{self, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use tempfile::{Builder, NamedTempFile};

use crate::names::{changed, unique_name};
use crate::s3::{Download, Location, Upload};

/// A file that is being read.
pub struct File(Box<dyn Read + Send>);

impl File {
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::open_range(path, 0..u64::MAX)
    }

    /// Opens a byte range of a file. The range may extend beyond the file's end.
    pub fn open_range(path: &Path, range: Range<u64>) -> io::Result<Self> {
        Self::open_version(path, range, None)
    }

    /// Like [`open_range`](File::open_range). With a `version`, which [`size_and_version`] has returned,
    /// opening or reading fails instead of returning bytes of any other version.
    pub fn open_version(path: &Path, range: Range<u64>, version: Option<&str>) -> io::Result<Self> {
        if let Some(location) = Location::of(path)? {
            return Ok(File(Box::new(Download::open(location, range, version)?)));
        }
        let mut file = fs::File::open(path)?;
        if range.start > 0 {
            file.seek(SeekFrom::Start(range.start))?;
        }
        let file = Unchanged { file, version: version.map(str::to_owned) };
        Ok(File(Box::new(file.take(range.end.saturating_sub(range.start)))))
    }
}

/// Returns the size of a file in bytes, and a text that changes when the file does. That is the ETag of an
/// object, and on a disk the size with the time of modification. An inode's number is not part of it, since
/// machines that share a file system may disagree on that.
pub fn size_and_version(path: &Path) -> io::Result<(u64, String)> {
    match Location::of(path)? {
        Some(location) => location.head().map(|object| (object.size, Download::version(&object))),
        None => path.metadata().map(|file| (file.len(), version_on_disk(&file))),
    }
}

fn version_on_disk(file: &fs::Metadata) -> String {
    format!("{} {}.{:09}", file.len(), file.mtime(), file.mtime_nsec())
}

/// A file on a disk that is checked after each read, because it can be written in place while it is open.
struct Unchanged {
    file: fs::File,
    version: Option<String>,
}

impl Read for Unchanged {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(out)?;
        match &self.version {
            Some(version) if *version != version_on_disk(&self.file.metadata()?) => Err(changed()),
            _ => Ok(length),
        }
    }
}

impl Read for File {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(out)
    }
}

/// A file that is being written, under a unique name. It is removed unless it is [kept](NewFile::keep).
/// Clones write to the same file.
#[derive(Clone)]
pub struct NewFile(Arc<Mutex<Option<Target>>>);

/// Decides the durability and permissions of a new file on a disk. It has no effect in a bucket, where
/// objects are always durable and the bucket controls access.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    /// An output file: it is synced to disk, and the umask decides who can read it.
    Output,
    /// A temporary file: it is not synced, and only its owner can read it.
    Temporary,
}

enum Target {
    Disk(NamedTempFile, Purpose),
    Bucket(Box<Upload>),
}

impl NewFile {
    /// Creates a file in an existing folder, with a name that begins with `prefix`.
    pub fn create(folder: &Path, prefix: &str, purpose: Purpose) -> io::Result<Self> {
        let target = match Location::of(folder)? {
            Some(folder) => {
                Target::Bucket(Box::new(Upload::new(folder.join(&format!("{prefix}{}", unique_name()))?)))
            }
            None => {
                let permissions =
                    Permissions::from_mode(if purpose == Purpose::Output { 0o666 } else { 0o600 });
                Target::Disk(
                    Builder::new().prefix(prefix).permissions(permissions).tempfile_in(folder)?,
                    purpose,
                )
            }
        };
        Ok(NewFile(Arc::new(Mutex::new(Some(target)))))
    }

    /// Completes the file, and returns its name.
    pub fn keep(self) -> io::Result<String> {
        let target = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        match target.ok_or_else(closed)? {
            Target::Disk(file, purpose) => {
                if purpose == Purpose::Output {
                    file.as_file().sync_all()?;
                }
                let (_, path) = file.keep()?;
                Ok(path.file_name().unwrap_or_default().to_string_lossy().into_owned())
            }
            Target::Bucket(upload) => upload.finish(),
        }
    }
}

impl Write for NewFile {
    /// Appends bytes. An error closes the file, so that `keep` fails instead of keeping a file with missing
    /// bytes.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut target = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let written = match target.as_mut().ok_or_else(closed)? {
            Target::Disk(file, _) => file.as_file_mut().write_all(bytes),
            Target::Bucket(upload) => upload.write_all(bytes),
        };
        written.map(|()| bytes.len()).inspect_err(|_| *target = None)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn closed() -> io::Error {
    io::Error::other("the file is closed: it is complete, or a write has failed")
}
