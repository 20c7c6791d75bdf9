//! Shared by the tests of the store: a naive model, and an in-memory disk that can lose power or fill up.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Error, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_kv::{KeyValue, LeaseId, Meta, Record, Revision, Size, Storage};
use quorate_storage::{ImageReader, Options, StorageBackend, StorageError};

/// Returns options for small files.
pub fn options() -> Options {
    Options { cache_bytes: 1 << 20, ..Options::default() }
}

/// The reference model of a store: its records and leases in plain maps, and its metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    pub records: BTreeMap<Revision, Record>,
    pub leases: BTreeMap<LeaseId, i64>,
    pub meta: Meta,
}

impl Storage for Model {
    fn get(&self, revision: Revision) -> Option<Record> {
        self.records.get(&revision).cloned()
    }

    fn insert(&mut self, revision: Revision, record: Record) {
        self.records.insert(revision, record);
    }

    fn remove(&mut self, revisions: &[Revision]) {
        for revision in revisions {
            self.records.remove(revision);
        }
    }

    fn scan(&self, from: Revision, visit: &mut dyn FnMut(Revision, Record) -> bool) {
        let _ = self.records.range(from..).all(|(revision, record)| visit(*revision, record.clone()));
    }

    fn put_lease(&mut self, id: LeaseId, ttl: i64) {
        self.leases.insert(id, ttl);
    }

    fn remove_lease(&mut self, id: LeaseId) {
        self.leases.remove(&id);
    }

    fn leases(&self) -> Vec<(LeaseId, i64)> {
        self.leases.iter().map(|(id, ttl)| (*id, *ttl)).collect()
    }

    fn meta(&self) -> Meta {
        self.meta.clone()
    }

    fn set_meta(&mut self, meta: &Meta) {
        self.meta = meta.clone();
    }

    fn size(&self) -> Size {
        Size::default()
    }
}

pub fn rev(main: i64, sub: i64) -> Revision {
    Revision { main, sub }
}

pub fn put(main: i64, value: impl Into<Bytes>) -> Record {
    Record::Put(KeyValue {
        key: format!("key-{}", main % 7).into(),
        create_revision: 1,
        mod_revision: main,
        version: 2,
        value: value.into(),
        lease: 3,
    })
}

/// Returns the whole content of a storage as a model.
pub fn contents(storage: &dyn Storage) -> Model {
    let mut model = Model { meta: storage.meta(), ..Model::default() };
    storage.scan(rev(i64::MIN, i64::MIN), &mut |revision, record| {
        assert!(model.records.keys().all(|before| *before < revision), "ascending");
        model.records.insert(revision, record);
        true
    });
    model.leases = storage.leases().into_iter().collect();
    assert!(storage.leases().is_sorted(), "ascending");
    model
}

/// Returns the expected `Size::in_use` of a state: the bytes of its records and leases.
pub fn in_use(model: &Model) -> u64 {
    let body = |record: &Record| match record {
        Record::Put(kv) => 37 + kv.key.len() + kv.value.len(),
        Record::Tombstone { key } => 1 + key.len(),
    };
    let records: usize = model.records.values().map(|record| 20 + body(record)).sum();
    (records + 20 * model.leases.len()) as u64
}

/// The content of a `Disk`: the bytes that are durable (`synced`), and those that a read returns (`seen`).
#[derive(Debug, Default)]
struct Inner {
    synced: Vec<u8>,
    seen: Vec<u8>,
    /// Changes that a crash may or may not keep, in the order written.
    unsynced: Vec<Change>,
    /// The number of writes that will still succeed, and the error that all later writes return.
    fault: Option<(u64, ErrorKind)>,
}

#[derive(Clone, Debug)]
enum Change {
    Length(u64),
    Write(u64, Vec<u8>),
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Length(len) => bytes.resize(*len as usize, 0),
        Change::Write(offset, data) => {
            let end = *offset as usize + data.len();
            bytes.resize(bytes.len().max(end), 0);
            bytes[*offset as usize..end].copy_from_slice(data);
        }
    }
}

/// A disk whose writes are safe only once synced.
#[derive(Clone, Debug, Default)]
pub struct Disk(Arc<Mutex<Inner>>);

impl Disk {
    pub fn with_bytes(bytes: Vec<u8>) -> Disk {
        Disk(Arc::new(Mutex::new(Inner { synced: bytes.clone(), seen: bytes, ..Inner::default() })))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap()
    }

    /// Returns the disk as it would be if the power failed now. `keep` decides which unsynced writes had
    /// reached it.
    pub fn after_power_cut(&self, mut keep: impl FnMut() -> bool) -> Disk {
        let inner = self.inner();
        let mut bytes = inner.synced.clone();
        // Changes of the file's length always survive, as on a journaling file system. Each write of data may
        // be lost.
        for change in &inner.unsynced {
            if matches!(change, Change::Length(_)) || keep() {
                apply(&mut bytes, change);
            }
        }
        Disk::with_bytes(bytes)
    }

    /// Lets `after` more writes succeed. From then on, all writes and syncs fail with `kind`.
    pub fn fail_after(&self, after: u64, kind: ErrorKind) {
        self.inner().fault = Some((after, kind));
    }

    pub fn bytes(&self) -> Vec<u8> {
        self.inner().seen.clone()
    }

    fn change(&self, change: Change) -> Result<(), Error> {
        let mut inner = self.inner();
        match &mut inner.fault {
            Some((0, kind)) => return Err((*kind).into()),
            Some((left, _)) => *left -= 1,
            None => {}
        }
        apply(&mut inner.seen, &change);
        inner.unsynced.push(change);
        Ok(())
    }
}

impl Disk {
    /// Opens the disk without the store, so that a test can change its tables.
    pub fn open_with_redb(&self) -> redb::Database {
        redb::Builder::new().create_with_backend(RedbDisk(self.clone())).unwrap()
    }
}

#[derive(Debug)]
struct RedbDisk(Disk);

impl redb::StorageBackend for RedbDisk {
    fn len(&self) -> Result<u64, redb::BackendError> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), redb::BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), redb::BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), redb::BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), redb::BackendError> {
        Ok(self.0.write(offset, data)?)
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, Error> {
        Ok(self.inner().seen.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), Error> {
        let inner = self.inner();
        let end = offset as usize + out.len();
        let found = inner.seen.get(offset as usize..end).ok_or(ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(found);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), Error> {
        self.change(Change::Length(len))
    }

    fn sync_data(&self) -> Result<(), Error> {
        let mut inner = self.inner();
        if let Some((0, kind)) = inner.fault {
            return Err(kind.into());
        }
        inner.synced = inner.seen.clone();
        inner.unsynced.clear();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), Error> {
        self.change(Change::Write(offset, data.to_vec()))
    }
}

pub fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> =
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Returns a block of an image, with a valid checksum.
pub fn block(kind: u8, sequence: u32, payload: &[u8]) -> Bytes {
    let mut out = b"Qi\x02".to_vec();
    out.push(kind);
    out.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    out.extend_from_slice(&sequence.to_le_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&out), payload);
    out.extend_from_slice(&crc.to_le_bytes());
    [&out[..], payload].concat().into()
}

/// Reads all remaining blocks of an image.
pub fn chunks(mut reader: ImageReader) -> Result<Vec<Bytes>, StorageError> {
    std::iter::from_fn(|| reader.next_chunk().transpose()).collect()
}
