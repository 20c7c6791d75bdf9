//! The cache's folder, `mirror-v1` in the data directory. Another layout would get another name.
//!
//! | path | content |
//! |---|---|
//! | `lock` | nothing; a running mirror has locked it |
//! | `neighbours` | the addresses of present and former neighbours, one in each line |
//! | `pieces/FILE-INDEX` | the bytes, and a CRC-64 over them and the piece's name |
//! | `records/NAME` | an encoded record, and its CRC-64 |
//! | `temporary/NUMBER.part` | a file that is being written |
//!
//! Files with other names are left alone. Only a purge syncs: what a crash has torn fails its checksum.
//! If somebody deletes the folders, the next write creates them again.
//!
//! One thread creates, renames, deletes and opens all files, in the order of the calls. Since nothing new is
//! written before that thread has created a file for it, a slow disk slows down what feeds the queue.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_mirror::{Event, Failure, FileId, Name, PIECE_BYTES, Piece, Record};
use quorate_protocol::codec::{Reader, Writer};
use tokio::sync::{mpsc, oneshot};

use crate::counters::Counter;
use crate::crc::{CRC_BYTES, Crc};
use crate::web::identity::{from_hex, to_hex};

const NEIGHBOURS: &str = "neighbours";

type Job = Box<dyn FnOnce() + Send>;

pub struct Disk {
    root: PathBuf,
    lock: Mutex<File>,
    jobs: mpsc::UnboundedSender<Job>,
    temporaries: Counter,
    /// The pieces whose files could not be deleted. A restart would find them again.
    undeleted: Mutex<BTreeSet<Piece>>,
    pub failures: Counter,
}

/// A temporary file. It is deleted on drop, unless `keep` has moved it into the cache.
pub struct Temporary {
    disk: Arc<Disk>,
    pub path: PathBuf,
}

/// Returns the size of the piece stored in a cache file of `length` bytes, which includes a checksum. Returns
/// `None` if no piece's file can have that length.
pub fn piece_bytes(length: u64) -> Option<u32> {
    let bytes = length.checked_sub(CRC_BYTES as u64)?;
    (1..=PIECE_BYTES).contains(&bytes).then_some(bytes as u32)
}

/// Classifies an error of a write.
pub fn write_failure(error: &io::Error) -> Failure {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    if is_full { Failure::DiskFull } else { Failure::Disk }
}

impl Disk {
    /// Locks the folder, and returns its content as events for the node. This blocks.
    pub fn recover(data_dir: &Path) -> io::Result<(Arc<Disk>, Vec<Event>)> {
        let root = data_dir.join("mirror-v1");
        let lock = Mutex::new(prepare(&root, None)?);
        let events = scan(&root)?;
        let (jobs, mut queue) = mpsc::unbounded_channel::<Job>();
        std::thread::Builder::new().name("mirror-disk".into()).spawn(move || {
            while let Some(job) = queue.blocking_recv() {
                job();
            }
        })?;
        let disk = Disk {
            root,
            lock,
            jobs,
            temporaries: Counter::default(),
            undeleted: Mutex::default(),
            failures: Counter::default(),
        };
        Ok((Arc::new(disk), events))
    }

    /// Waits for all queued disk operations, and unlocks the cache's folder so that another mirror can use
    /// it.
    pub async fn close(&self) {
        _ = self.in_turn(self.root.clone(), File::open).await;
        _ = self.lock.lock().unlock();
    }

    pub async fn create(self: &Arc<Self>) -> io::Result<Temporary> {
        let temporary = Temporary { disk: self.clone(), path: self.temporary_path() };
        let disk = self.clone();
        let create = move |path| disk.repairing(&|| File::create_new(&path));
        self.in_turn(temporary.path.clone(), create).await.inspect_err(|error| self.warn(error))?;
        Ok(temporary)
    }

    pub async fn open(&self, piece: Piece) -> io::Result<File> {
        self.in_turn(self.piece_path(piece), File::open).await
    }

    pub fn delete(self: &Arc<Self>, piece: Piece) {
        let disk = self.clone();
        self.change(move || {
            remove_if_present(&disk.piece_path(piece))
                .inspect_err(|_| _ = disk.undeleted.lock().insert(piece))
        });
    }

    /// Waits for the deletions so far. Returns true if no deleted piece of `file` can return after a crash.
    pub async fn sync_deletions(self: &Arc<Self>, file: FileId) -> bool {
        let disk = self.clone();
        let sync = move |folder| {
            disk.undeleted
                .lock()
                .retain(|it| it.file != file || remove_if_present(&disk.piece_path(*it)).is_err());
            let folder = disk.repairing(&|| File::open(&folder))?;
            folder.sync_all().map(|()| folder)
        };
        self.in_turn(self.root.join("pieces"), sync).await.is_ok()
            && self.undeleted.lock().iter().all(|piece| piece.file != file)
    }

    pub fn save_record(self: &Arc<Self>, record: &Record) {
        let mut bytes = Writer::whole(record).to_vec();
        bytes.extend(Crc::default().and(&bytes).to_bytes());
        self.replace(self.record_path(record.name), bytes);
    }

    pub fn save_neighbours(self: &Arc<Self>, nodes: &[SocketAddr]) {
        let text: String = nodes.iter().map(|node| node.to_string() + "\n").collect();
        self.replace(self.root.join(NEIGHBOURS), text.into_bytes());
    }

    fn replace(self: &Arc<Self>, path: PathBuf, bytes: Vec<u8>) {
        let temporary = Temporary { disk: self.clone(), path: self.temporary_path() };
        self.change(move || {
            temporary.disk.repairing(&|| {
                fs::write(&temporary.path, &bytes).and_then(|()| fs::rename(&temporary.path, &path))
            })
        });
    }

    pub fn delete_record(self: &Arc<Self>, name: Name) {
        self.remove(self.record_path(name));
    }

    /// Runs `write`. If a folder is missing, creates it and runs `write` again.
    fn repairing<T>(&self, write: &dyn Fn() -> io::Result<T>) -> io::Result<T> {
        match write() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let mut lock = self.lock.lock();
                *lock = prepare(&self.root, Some(&lock))?;
                tracing::warn!("files in {} were deleted; its folders exist again", self.root.display());
                write()
            }
            result => result,
        }
    }

    /// Logs a failed write, but only the 1st, 2nd, 4th, 8th and so on.
    fn warn(&self, error: &io::Error) {
        if self.failures.add(1).is_power_of_two() {
            tracing::warn!("cannot write to {}: {error}", self.root.display());
        }
    }

    async fn in_turn(
        &self,
        path: PathBuf,
        open: impl FnOnce(PathBuf) -> io::Result<File> + Send + 'static,
    ) -> io::Result<File> {
        let (sender, file) = oneshot::channel();
        _ = self.jobs.send(Box::new(move || _ = sender.send(open(path))));
        file.await.map_err(io::Error::other)?
    }

    fn change(self: &Arc<Self>, change: impl FnOnce() -> io::Result<()> + Send + 'static) {
        let disk = self.clone();
        _ = self.jobs.send(Box::new(move || change().unwrap_or_else(|error| disk.warn(&error))));
    }

    fn remove(self: &Arc<Self>, path: PathBuf) {
        self.change(move || remove_if_present(&path));
    }

    fn piece_path(&self, piece: Piece) -> PathBuf {
        self.root.join("pieces").join(piece_name(piece))
    }

    fn record_path(&self, name: Name) -> PathBuf {
        self.root.join("records").join(to_hex(&name.0))
    }

    fn temporary_path(&self) -> PathBuf {
        self.root.join(format!("temporary/{}.part", self.temporaries.add(1)))
    }
}

impl Temporary {
    /// Moves the file into the cache. If that fails, the piece's first reader reports it as damaged.
    pub fn keep(self, piece: Piece) {
        let path = self.disk.piece_path(piece);
        self.disk.clone().change(move || self.disk.repairing(&|| fs::rename(&self.path, &path)));
    }

    pub fn warn(&self, error: &io::Error) {
        self.disk.warn(error);
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        self.disk.remove(std::mem::take(&mut self.path));
    }
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Creates the folders, and returns the locked file. `held` is the one that this mirror has locked before.
fn prepare(root: &Path, held: Option<&File>) -> io::Result<File> {
    for folder in ["pieces", "records", "temporary"] {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(root.join(folder))?;
    }
    fs::set_permissions(root, fs::Permissions::from_mode(0o700))?;
    let lock = File::options().append(true).create(true).open(root.join("lock"))?;
    if let Some(held) = held
        && held.metadata()?.ino() == lock.metadata()?.ino()
    {
        return held.try_clone();
    }
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("it is in use by another mirror"),
        TryLockError::Error(error) => error,
    })?;
    Ok(lock)
}

fn piece_name(piece: Piece) -> String {
    format!("{}-{}", to_hex(&piece.file.0), piece.index)
}

fn parse_piece(name: &str) -> Option<Piece> {
    let (file, index) = name.split_once('-')?;
    Some(Piece { file: FileId(from_hex(file)?), index: index.parse().ok()? })
        .filter(|piece| piece_name(*piece) == name)
}

fn decode_record(content: &[u8]) -> Option<Record> {
    let (bytes, crc) = content.split_last_chunk()?;
    Reader::whole(bytes.to_vec().into()).ok().filter(|_| Crc::default().and(bytes).to_bytes() == *crc)
}

fn scan(root: &Path) -> io::Result<Vec<Event>> {
    retain_files(&root.join("temporary"), &mut |name, _| {
        Ok(name.strip_suffix(".part").is_none_or(|number| number.parse::<u64>().is_err()))
    })?;
    let mut pieces = Vec::new();
    retain_files(&root.join("pieces"), &mut |name, path| {
        let Some(piece) = parse_piece(name) else { return Ok(true) };
        let metadata = path.metadata()?;
        let Some(bytes) = piece_bytes(metadata.len()) else { return Ok(false) };
        pieces.push((metadata.accessed()?, piece, bytes));
        Ok(true)
    })?;
    pieces.sort_unstable_by_key(|(used, ..)| *used);
    let mut events: Vec<_> =
        pieces.iter().map(|&(_, piece, bytes)| Event::RecoveredPiece { piece, bytes }).collect();
    retain_files(&root.join("records"), &mut |name, path| {
        let Some(name) = from_hex(name) else { return Ok(true) };
        let warn = |error: &io::Error| tracing::warn!("{} is skipped: {error}", path.display());
        let Ok(content) = fs::read(path).inspect_err(warn) else { return Ok(true) };
        let record = decode_record(&content).filter(|record| record.name.0 == name);
        events.extend(record.map(Event::RecoveredRecord));
        Ok(record.is_some())
    })?;
    match fs::read(root.join(NEIGHBOURS)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        content => {
            let content = content?;
            let nodes = String::from_utf8_lossy(&content).lines().flat_map(str::parse).collect();
            events.push(Event::RecoveredNeighbours(nodes));
        }
    }
    Ok(events)
}

/// Removes the plain files of a folder for which `stays` returns false.
fn retain_files(folder: &Path, stays: &mut dyn FnMut(&str, &Path) -> io::Result<bool>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_file() && !stays(&entry.file_name().to_string_lossy(), &entry.path())? {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
