//! Counts the writes and syncs of a store, and checks that the optimizations that reduce them keep
//! checkpoints atomic.

use std::io;
use std::sync::{Arc, Mutex, mpsc};

use crate::common::{Disk, chunks, contents, options, put, rev};
use quorate_kv::{Meta, Storage};
use quorate_storage::{Options, StorageBackend, StorageError, Store};

/// A disk that calls a function before each write and each sync. The argument is the length of the write, or
/// `None` for a sync.
struct Observed(Disk, Box<dyn Fn(Option<usize>) -> io::Result<()> + Send + Sync>);

impl std::fmt::Debug for Observed {
    fn fmt(&self, out: &mut std::fmt::Formatter) -> std::fmt::Result {
        out.write_str("Observed")
    }
}

impl StorageBackend for Observed {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.1(None).and_then(|()| self.0.sync_data())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.1(Some(data.len())).and_then(|()| self.0.write(offset, data))
    }
}

/// Returns a store, and a channel that receives `Some(length)` for each write to its disk and `None` for each
/// sync.
fn observed(disk: &Disk, options: &Options) -> (Store, mpsc::Receiver<Option<usize>>) {
    let (sender, calls) = mpsc::channel();
    let disk = Observed(disk.clone(), Box::new(move |call| sender.send(call).map_err(io::Error::other)));
    (Store::with_backend("disk", disk, options).unwrap(), calls)
}

fn fill(store: &mut Store, count: i64) {
    let last = store.meta().revision;
    (last + 1..=last + count).for_each(|main| store.insert(rev(main, 0), put(main, vec![main as u8; 900])));
    store.set_meta(&Meta { revision: last + count, ..Meta::default() });
}

#[test]
fn a_large_checkpoint_writes_each_page_once_and_many_at_a_time() {
    let (mut store, calls) = observed(&Disk::default(), &Options::default());
    fill(&mut store, 8000);
    store.checkpoint(true).unwrap();
    let writes = Vec::from_iter(calls.try_iter().flatten());
    let pages = writes.iter().sum::<usize>() / 4096;
    assert!(pages < 2300 && writes.len() < 500, "{pages} pages in {} writes", writes.len());
}

#[test]
fn a_large_checkpoint_is_synced_in_portions_of_two_mebibytes() {
    let (mut store, calls) = observed(&Disk::default(), &Options::default());
    fill(&mut store, 8000);
    store.checkpoint(true).unwrap();
    let calls = Vec::from_iter(calls.try_iter());
    let portions = calls.split(Option::is_none).map(|writes| writes.iter().flatten().sum::<usize>());
    assert_eq!(portions.max().map(|bytes| bytes >> 20), Some(2));
}

#[test]
fn removals_share_a_slice_while_their_pages_fit_the_cache() {
    let count_slices = |values: [usize; 2]| {
        let disk = Disk::default();
        let mut store = Store::with_backend("disk", disk.clone(), &options()).unwrap();
        (1..=6000).for_each(|main| store.insert(rev(main, 0), put(main, vec![0; values[main as usize % 2]])));
        store.set_meta(&Meta { revision: 6000, ..Meta::default() });
        store.checkpoint(true).unwrap();
        store.remove(&Vec::from_iter((1..=3000).map(|half| rev(2 * half, 0))));
        fill(&mut store, 10);
        let slices = std::cell::Cell::new(0);
        let checkpoint = store.begin_checkpoint();
        drop(checkpoint.commit_with_progress(true, &|_| slices.set(slices.get() + 1)).unwrap());
        let reopened = Store::with_backend("disk", disk.after_power_cut(|| false), &options()).unwrap();
        assert_eq!(reopened.saved_records(), 3010);
        slices.get()
    };
    assert_eq!([count_slices([2100, 2100]), count_slices([2100, 900])], [2, 6]);
}

#[test]
fn a_small_store_opens_with_one_sync_and_its_file_does_not_grow() {
    let disk = Disk::default();
    let mut store = Store::with_backend("disk", disk.clone(), &options()).unwrap();
    for main in 1..300 {
        fill(&mut store, 1);
        store.remove(&[rev(main, 0)]);
        store.checkpoint(true).unwrap();
    }
    assert!(disk.bytes().len() < 1 << 20, "{} bytes", disk.bytes().len());
    let restarted = disk.after_power_cut(|| false);
    let (reopened, calls) = observed(&restarted, &options());
    assert_eq!(contents(&reopened), contents(&store));
    drop(reopened);
    assert_eq!(Vec::from_iter(calls.try_iter()), [Some(512), None]);
    assert!(restarted.bytes() == disk.bytes());
}

/// If redb stayed open, it would write to the file when the store is dropped.
#[test]
fn a_small_store_releases_redb_after_a_view_or_an_image() {
    for is_view in [true, false] {
        let (mut store, calls) = observed(&Disk::default(), &options());
        store.checkpoint(true).unwrap();
        match is_view {
            true => drop(store.view().unwrap()),
            false => drop(store.image().unwrap()),
        }
        calls.try_iter().for_each(drop);
        drop(store);
        assert_eq!(calls.try_iter().count(), 0, "{is_view}");
    }
}

#[test]
fn a_small_store_keeps_its_file_locked() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = Store::open(dir.path(), &options()).unwrap();
    store.checkpoint(true).unwrap();
    assert!(matches!(Store::open(dir.path(), &options()), Err(StorageError::InUse { .. })));
    assert!(matches!(redb::Database::open(store.path()), Err(redb::DatabaseError::DatabaseAlreadyOpen)));
}

/// Makes each sync of a large checkpoint fail in turn. The checkpoint takes many redb transactions (slices).
/// Only one sync fails in each run; the disk works again afterwards.
#[test]
fn nobody_sees_a_part_of_a_checkpoint() {
    for failing in 0.. {
        let disk = Disk::default();
        let countdown = Arc::new(Mutex::new(-1));
        let left = Arc::clone(&countdown);
        let observe = move |call: Option<usize>| {
            let mut left = left.lock().unwrap();
            *left -= i32::from(call.is_none());
            if call.is_none() && *left == 0 { Err(io::ErrorKind::Other.into()) } else { Ok(()) }
        };
        let mut store =
            Store::with_backend("disk", Observed(disk.clone(), Box::new(observe)), &options()).unwrap();
        fill(&mut store, 20);
        store.checkpoint(true).unwrap();
        let before = contents(&store);
        store.remove(&[rev(2, 0)]);
        fill(&mut store, 8000);
        let after = contents(&store);
        *countdown.lock().unwrap() = failing + 1;
        if store.checkpoint(true).is_ok() {
            return assert!(failing > 4, "{failing} failures only");
        }
        // redb may refuse to read after a failure.
        let seen = store.view().and_then(|view| view.records()?.collect::<Result<Vec<_>, _>>());
        assert!(seen.ok().is_none_or(|seen| seen.len() == 20), "{failing}");
        let mut keep = [true, false].into_iter().cycle();
        let crashed = disk.after_power_cut(|| keep.next() == Some(true));
        drop(store);
        for disk in [crashed, disk] {
            let found = contents(&Store::with_backend("disk", disk, &options()).unwrap());
            assert!(found == before || found == after, "{failing}");
        }
    }
}

/// Reads while a checkpoint is being written. A read that misses redb's cache makes redb write pages of the
/// checkpoint on the reader's thread.
#[test]
fn readers_beside_a_checkpoint_see_whole_states() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = Store::open(dir.path(), &options()).unwrap();
    for _ in 0..3 {
        fill(&mut store, 2000);
        let checkpoint = store.begin_checkpoint();
        let writer = std::thread::spawn(|| checkpoint.commit(true).unwrap());
        while !writer.is_finished() {
            // Reading an image fails if its records differ from its tally, so this would detect a partial
            // state.
            chunks(store.image().unwrap()).unwrap();
        }
        store.finish_checkpoint(writer.join().unwrap());
    }
    drop(store);
    assert_eq!(Store::open(dir.path(), &options()).unwrap().meta().revision, 6001);
}
