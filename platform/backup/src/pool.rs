//! The pool: the data of objects and topics, which all runs of a backup folder share. There is a file for
//! each blob, in `blobs/XX/`, where `XX` is the first byte of the file's name.
//!
//! A file's name is a hash of the blob's identity, and blobs never change. So a run needs no index to know
//! which blobs the pool already has. A file ends with a big-endian CRC-32C, computed over its name and its
//! data. A run reads a file before it reuses it, and replaces it if it is damaged. An object store's own
//! checksum cannot stand in for that: it describes the last upload, not what a download returns today.
//!
//! A run writes new files into its own folder first, and moves them to the pool in batches once they are
//! durable. So a file in the pool is whole even after a crash. If a run is killed, the next run can reuse the
//! files that have already reached the pool. In an object store a file appears atomically, so it is written
//! in place.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fmt, mem};

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use sha2::{Digest, Sha256};

use super::folder::Folder;
use super::location::create_dir;
use super::session::{Session, locked};
use super::{Location, Result, damaged, failed, is_damage};

const SUM_BYTES: u64 = 4;

/// The size of the parts in which a file is read. Each part is sent as one message, and a member accepts
/// messages of this size regardless of its configured limits.
pub const PART_BYTES: u64 = 256 << 10;

/// A batch of new files is moved to the pool when it has this many files or bytes.
const BATCH_FILES: usize = 4096;
const BATCH_BYTES: u64 = 256 << 20;

/// The name of a file in the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Name(pub u128);

impl Name {
    /// Computes a file's name by hashing the bucket's name and the blob's identity. A small object has no
    /// blob, so its bytes are hashed instead.
    pub fn new(bucket: &str, content: &pb::SavedContent) -> Name {
        let mut hash = Sha256::new();
        for part in [bucket.as_bytes(), &content.blob, &content.data] {
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        Name(hash.finalize().iter().take(16).fold(0, |name, byte| name << 8 | u128::from(*byte)))
    }

    /// Returns the file name that a run has recorded in `content`.
    pub fn of(content: &pb::SavedContent) -> Result<Name> {
        let bytes = content.file[..].try_into();
        bytes
            .map(u128::from_be_bytes)
            .map(Name)
            .map_err(|_| ClientError::Input("a record names no file".into()))
    }

    pub fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    /// Returns the number `XX` of the file's folder `blobs/XX/`. It is unrelated to the shards of topics.
    pub fn shard(self) -> u8 {
        self.0.to_be_bytes()[0]
    }

    fn first_sum(self) -> u32 {
        quorate_crc::crc32c(&self.0.to_be_bytes())
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

pub struct Pool(Location);

impl Pool {
    pub(crate) fn of(folder: &Folder) -> Pool {
        Pool(folder.path.join("blobs"))
    }

    fn shard_dir(&self, shard: u8) -> Location {
        self.0.join(format!("{shard:02x}"))
    }

    pub fn path(&self, name: Name) -> Location {
        self.shard_dir(name.shard()).join(name.to_string())
    }

    /// Returns the size of a file's content.
    pub fn size(&self, name: Name) -> Result<u64> {
        Ok(self.path(name).size()?.saturating_sub(SUM_BYTES))
    }

    /// Visits the files in the folders `blobs/XX/` with these numbers. Skips any file whose name is invalid
    /// or belongs in another folder.
    pub fn for_each(
        &self,
        shards: impl Iterator<Item = u8>,
        mut visit: impl FnMut(Name) -> Result<()>,
    ) -> Result<()> {
        // In an object store, even the listing of an absent folder takes a request.
        let present: Vec<String> = self.0.names()?.collect::<Result<_>>()?;
        for shard in shards.filter(|shard| present.contains(&format!("{shard:02x}"))) {
            for text in self.shard_dir(shard).names()? {
                let text = text?;
                let name = u128::from_str_radix(&text, 16).ok().map(Name);
                if let Some(name) = name.filter(|name| name.to_string() == text && name.shard() == shard) {
                    visit(name)?;
                }
            }
        }
        Ok(())
    }

    /// Opens a file. Reports it as damaged unless its content has `size` bytes.
    pub fn open(&self, name: Name, size: u64) -> Result<Reader> {
        let path = self.path(name);
        let (file, found) = path.open()?;
        if size == 0 || found.saturating_sub(SUM_BYTES) != size {
            return Err(damaged(&path));
        }
        Ok(Reader { file, path, left: size, sum: name.first_sum() })
    }

    /// Reads a file, and checks its size and checksum. `on_read` gets the number of bytes after each read.
    pub(crate) fn verify(&self, name: Name, size: u64, on_read: impl Fn(u64)) -> Result<()> {
        let mut file = self.open(name, size)?;
        while let Some(part) = file.read_part()? {
            on_read(part.len() as u64);
        }
        Ok(())
    }
}

pub struct Reader {
    file: Box<dyn Read>,
    path: Location,
    left: u64,
    sum: u32,
}

impl Reader {
    /// Returns the next part of the file's content, or `None` at the end. The last part is returned only if
    /// the checksum is right.
    pub fn read_part(&mut self) -> Result<Option<Bytes>> {
        if self.left == 0 {
            return Ok(None);
        }
        let mut part = vec![0; self.left.min(PART_BYTES) as usize];
        self.file.read_exact(&mut part).map_err(failed(&self.path))?;
        self.left -= part.len() as u64;
        self.sum = quorate_crc::crc32c_append(self.sum, &part);
        if self.left == 0 {
            let mut stored = [0; SUM_BYTES as usize];
            self.file.read_exact(&mut stored).map_err(failed(&self.path))?;
            if stored != self.sum.to_be_bytes() {
                return Err(damaged(&self.path));
            }
        }
        Ok(Some(part.into()))
    }
}

#[derive(Default)]
struct Batch {
    names: Vec<Name>,
    bytes: u64,
}

/// Adds the files of one run to the pool.
pub struct Adder<'a> {
    session: &'a Session,
    pool: Pool,
    /// The folder of the files that are not durable yet; `None` in an object store.
    staging: Option<PathBuf>,
    batch: Mutex<Batch>,
    /// The error of a batch of new files that could not be moved to the pool. It fails the whole run, because
    /// the batch may have files of groups that were already counted as saved.
    failure: Mutex<Option<String>>,
}

/// A callback that receives the bytes of a new file, part by part.
pub type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<()>;

impl<'a> Adder<'a> {
    pub(crate) fn new(session: &'a Session, pool: Pool, run_dir: &Location) -> Result<Self> {
        let staging = run_dir.local().map(|path| path.join("new"));
        staging.as_deref().map(create_dir).transpose()?;
        Ok(Adder { session, pool, staging, batch: Mutex::default(), failure: Mutex::default() })
    }

    /// Adds a file with the bytes that `fill` writes, unless the pool has it intact or this run is adding it.
    pub fn add(&self, name: Name, size: u64, fill: impl FnOnce(Sink<'_>) -> Result<()>) -> Result<()> {
        let verify = || self.pool.verify(name, size, |read| self.session.advance(read));
        let is_present = self.pool.path(name).has_size(size.saturating_add(SUM_BYTES));
        if is_present {
            match verify() {
                Err(error) if is_damage(&error) => {
                    self.session.warn(format_args!("{error}: copying it again"))
                }
                result => return result,
            }
        }
        let Some(staging) = &self.staging else {
            let mut file = self.pool.path(name).create()?;
            write(&mut |part| file.write(part), name, size, fill)?;
            file.finish()?;
            // An upload counts as complete if the object has its size, which the damaged one has too.
            return if is_present { verify() } else { Ok(()) };
        };
        let path = staging.join(name.to_string());
        let mut file = match File::options().write(true).create_new(true).mode(0o600).open(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
            opened => opened.map_err(failed(path.display()))?,
        };
        write(&mut |part| file.write_all(part).map_err(failed(path.display())), name, size, fill)
            .inspect_err(|_| _ = fs::remove_file(&path))?;
        let mut batch = locked(&self.batch);
        batch.names.push(name);
        batch.bytes += size;
        if batch.names.len() < BATCH_FILES && batch.bytes < BATCH_BYTES {
            return Ok(());
        }
        let names = mem::take(&mut *batch).names;
        drop(batch);
        self.publish(staging, &names).inspect_err(|error| *locked(&self.failure) = Some(error.to_string()))
    }

    /// Moves this run's remaining files to the pool, and makes the pool durable. Files that other runs have
    /// added are made durable too, because this run may refer to them.
    pub(crate) fn finish(self) -> Result<()> {
        if let Some(failure) = locked(&self.failure).take() {
            return Err(ClientError::Input(failure));
        }
        let Some(staging) = &self.staging else { return Ok(()) };
        self.publish(staging, &locked(&self.batch).names)?;
        sync(staging)?;
        fs::remove_dir_all(staging).map_err(failed(staging.display()))
    }

    fn publish(&self, staging: &Path, names: &[Name]) -> Result<()> {
        sync(staging)?;
        for &name in names {
            let staged = staging.join(name.to_string());
            let target = self.pool.path(name).path;
            if fs::rename(&staged, &target).is_err() {
                create_dir(&self.pool.shard_dir(name.shard()).path)?;
                fs::rename(&staged, &target).map_err(failed(staged.display()))?;
            }
        }
        Ok(())
    }
}

/// Flushes the whole file system. For a batch of small files that is much faster than an fsync of each.
fn sync(folder: &Path) -> Result<()> {
    File::open(folder).and_then(|folder| Ok(rustix::fs::syncfs(folder)?)).map_err(failed(folder.display()))
}

fn write(file: Sink<'_>, name: Name, size: u64, fill: impl FnOnce(Sink<'_>) -> Result<()>) -> Result<()> {
    let mut sum = name.first_sum();
    let mut written = 0;
    fill(&mut |part| {
        sum = quorate_crc::crc32c_append(sum, part);
        written += part.len() as u64;
        file(part)
    })?;
    if written != size {
        return Err(ClientError::Input(format!("the member has sent {written} bytes of a blob of {size}")));
    }
    file(&sum.to_be_bytes())
}
