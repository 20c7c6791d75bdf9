//! Fuzzes the code that reads snapshot files for `snapshot restore`.
//!
//! Such a file consists of database pages that are mostly empty. So a fuzzer input holds, for each page, a
//! length in two bytes and then the page without its trailing zeros. This fuzz target fills in the checksums
//! of the two meta (header) pages, and the file's hash is not checked.

use std::fs;
use std::io;
use std::sync::LazyLock;

use parking_lot::Mutex;
use quorate_kv::{KeyValue, Meta, Record, Revision, Storage};
use quorate_snapshot::page::{self, PAGE_BYTES};
use quorate_snapshot::{Protection, Revisions, measure, read, write};
use quorate_storage::{Options, StorageBackend, Store};

/// One store for all inputs, because creating a store takes longer than reading a file. The loaded data stay
/// in memory, so the store is replaced once it holds more than `MAX_PENDING_BYTES`.
static STORE: LazyLock<Mutex<Store>> = LazyLock::new(|| Mutex::new(empty()));

const MAX_PENDING_BYTES: u64 = 1 << 20;

static DIRECTORY: LazyLock<tempfile::TempDir> = LazyLock::new(|| tempfile::tempdir().expect("a directory"));

pub fn run(data: &[u8]) {
    let mut file = pages(data);
    file.chunks_mut(PAGE_BYTES).take(2).for_each(seal);
    let path = DIRECTORY.path().join("snapshot.db");
    fs::write(&path, file).expect("written");
    let mut store = STORE.lock();
    if store.pending_bytes() > MAX_PENDING_BYTES {
        *store = empty();
    }
    let _ = read(&path, true, Revisions::default(), &mut store);
}

fn pages(mut rest: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    while let Some((&length, more)) = rest.split_first_chunk() {
        let (page, later) =
            more.split_at(usize::from(u16::from_be_bytes(length)).min(more.len()).min(PAGE_BYTES));
        rest = later;
        file.extend(page);
        file.resize(file.len().next_multiple_of(PAGE_BYTES), 0);
    }
    file
}

/// Recomputes the checksum of a meta page (a header page of etcd's bbolt file).
fn seal(meta: &mut [u8]) {
    let word = |at: usize| page::u64_at(meta, page::HEADER_BYTES + at).unwrap_or(0);
    let (page_bytes, root, pages, transaction) = (word(8) as u32, word(16), word(40), word(48));
    let sealed = page::Meta { page_bytes, root, pages, transaction }.encode(0);
    meta[..sealed.len()].copy_from_slice(&sealed);
}

pub fn seeds() -> Vec<Vec<u8>> {
    let value = |length: usize| KeyValue {
        key: "a".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        value: vec![b'v'; length].into(),
        lease: 1,
    };
    let seed = |length: usize| {
        let mut store = empty();
        store.insert(Revision { main: 2, sub: 0 }, Record::Put(value(length)));
        store.insert(Revision { main: 3, sub: 0 }, Record::Tombstone { key: "a".into() });
        store.put_lease(1, 60);
        store.set_meta(&Meta { revision: 3, compact_revision: 1, finished_compaction: 1, ..Meta::default() });
        store.checkpoint(false).expect("a checkpoint");
        let view = store.view().expect("a view");
        let mut file = Vec::new();
        write(&view, &measure(&view, Protection::Open).expect("a measure"), &mut file).expect("a snapshot");
        file.chunks(PAGE_BYTES).flat_map(without_zeros).collect()
    };
    vec![seed(3), seed(5000)]
}

fn without_zeros(page: &[u8]) -> Vec<u8> {
    let length = page.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    [&(length as u16).to_be_bytes(), &page[..length]].concat()
}

fn empty() -> Store {
    Store::with_backend("memory", Memory::default(), &Options::default()).expect("a store")
}

/// A file in memory.
#[derive(Debug, Default)]
struct Memory(Mutex<Vec<u8>>);

impl StorageBackend for Memory {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.lock().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let from = offset as usize;
        out.copy_from_slice(self.0.lock().get(from..from + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.lock().resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let from = offset as usize;
        self.0.lock()[from..from + data.len()].copy_from_slice(data);
        Ok(())
    }
}
