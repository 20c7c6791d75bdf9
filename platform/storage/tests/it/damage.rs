//! Damages the state files of a stopped member by flipping a bit, misplacing a page or removing a file.
//! Reopening the files must then either yield exactly the data that was written, or report the damage.

use std::fs;
use std::io::Error;

use crate::common::{Disk, Model, chunks, contents, names, options, put, rev};
use quorate_kv::{Member, Members, Meta, Storage};
use quorate_storage::{
    ImageWriter, Options, StorageBackend, StorageError, Store, activate, generation, image, move_aside,
    set_aside,
};
use redb::TableDefinition;

const PAGE: usize = 4096;

fn fill(storage: &mut dyn Storage, from: i64, to: i64) {
    for main in from..to {
        storage.insert(rev(main, 0), put(main, vec![main as u8; 100]));
        storage.put_lease(main, 60);
    }
    let member = Member { id: 7, name: "m7".into(), ..Member::default() };
    storage.set_meta(&Meta {
        applied_index: to as u64,
        revision: to - 1,
        members: Members::founding([member]).into(),
        membership: "who votes".into(),
        ..Meta::default()
    });
}

/// Returns the bytes of a small store, and its expected content. The store has had several checkpoints and
/// removals, and was closed gracefully.
fn stopped() -> (Vec<u8>, Model) {
    let disk = Disk::default();
    let mut store = Store::with_backend("disk", disk.clone(), &options()).unwrap();
    fill(&mut store, 2, 100);
    store.checkpoint(true).unwrap();
    store.remove(&(2..30).map(|main| rev(main, 0)).collect::<Vec<_>>());
    store.remove_lease(50);
    store.checkpoint(false).unwrap();
    fill(&mut store, 100, 120);
    store.checkpoint(true).unwrap();
    let expected = contents(&store);
    drop(store);
    (disk.bytes(), expected)
}

/// The results of opening damaged files.
#[derive(Debug, Default)]
struct DamageCounts {
    equal: usize,
    damaged: usize,
}

impl DamageCounts {
    fn judge(&mut self, opened: Result<Store, StorageError>, expected: &Model, what: &str) {
        match opened {
            Ok(store) => {
                assert_eq!(contents(&store), *expected, "{what}: other contents");
                self.equal += 1;
            }
            Err(error) => {
                assert!(error.is_damage(), "{what}: {error}");
                self.damaged += 1;
            }
        }
    }

    fn bytes(&mut self, bytes: Vec<u8>, expected: &Model, what: &str) {
        self.judge(Store::with_backend("disk", Disk::with_bytes(bytes), &options()), expected, what);
    }
}

/// Flips every bit of the file's header, and a bit of every 23rd byte of the rest.
#[test]
fn a_flipped_bit_is_detected_or_in_unused_space() {
    let (good, expected) = stopped();
    let mut header = DamageCounts::default();
    let mut pages = DamageCounts::default();
    for at in (0..320).chain((320..good.len()).step_by(23)) {
        for bit in 0..8 {
            if at >= 320 && bit != at % 8 {
                continue;
            }
            let mut bytes = good.clone();
            bytes[at] ^= 1 << bit;
            let counts = if at < 320 { &mut header } else { &mut pages };
            counts.bytes(bytes, &expected, &format!("byte {at}, bit {bit}"));
        }
    }
    assert!(header.damaged > 500, "{header:?}");
    assert!(pages.damaged > 500 && pages.equal > 500, "{pages:?}");
}

/// Overwrites each page with each of the other pages in turn, and with zeros. This simulates a write that
/// went to the wrong place, or never happened.
#[test]
fn a_misplaced_page_is_detected_or_unused() {
    let (good, expected) = stopped();
    let pages = good.len() / PAGE;
    let mut counts = DamageCounts::default();
    for to in 0..pages {
        for from in (0..=pages).filter(|from| *from != to) {
            let mut bytes = good.clone();
            match from < pages {
                true => bytes.copy_within(from * PAGE..(from + 1) * PAGE, to * PAGE),
                false => bytes[to * PAGE..(to + 1) * PAGE].fill(0),
            }
            counts.bytes(bytes, &expected, &format!("page {from} in the place of {to}"));
        }
    }
    assert!(counts.damaged > 50 && counts.equal > 10, "{counts:?}");
}

#[test]
fn a_truncated_or_extended_file_is_detected_or_complete() {
    let (good, expected) = stopped();
    let mut cut = DamageCounts::default();
    for len in (1..good.len()).step_by(509).chain((PAGE..good.len()).step_by(PAGE)) {
        cut.bytes(good[..len].to_vec(), &expected, &format!("cut to {len} bytes"));
    }
    assert!(cut.damaged > 100, "{cut:?}");
    let mut longer = DamageCounts::default();
    for len in [1, 511, PAGE, 10 * PAGE] {
        let bytes = [&good[..], &vec![0xa5; len]].concat();
        longer.bytes(bytes, &expected, &format!("{len} bytes too long"));
    }
}

/// A small store reopens redb for each checkpoint. If a page was damaged while redb was closed, the
/// checkpoint must fail without writing anything.
#[test]
fn damage_to_an_idle_small_store_is_detected_before_a_write() {
    let open = |disk: &Disk| Store::with_backend("disk", disk.clone(), &options());
    let disk = Disk::default();
    let mut store = open(&disk).unwrap();
    fill(&mut store, 2, 10);
    store.checkpoint(true).unwrap();
    let good = disk.bytes();
    let mut detected = 0;
    for page in (PAGE..good.len()).step_by(PAGE).filter(|page| good[*page] != 0) {
        let disk = Disk::with_bytes(good.clone());
        let mut store = open(&disk).unwrap();
        disk.write(page as u64 + 60, &[good[page + 60] ^ 1]).unwrap();
        let damaged = disk.bytes();
        if open(&Disk::with_bytes(damaged.clone())).is_err() {
            assert!(store.checkpoint(true).is_err_and(|error| error.is_damage()), "{page}");
            assert!(disk.bytes() == damaged, "{page}");
            detected += 1;
        }
    }
    assert!(detected > 3, "{detected}");
}

/// Damages the files of a store on a real file system, including the file `CURRENT`.
#[test]
fn damage_of_real_files_is_detected() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let mut store = Store::open(&dir, &options()).unwrap();
    fill(&mut store, 2, 60);
    store.checkpoint(true).unwrap();
    let expected = contents(&store);
    drop(store);
    let (file, pointer) = (generation::path(&dir, 1), dir.join("CURRENT"));
    let (good, named) = (fs::read(&file).unwrap(), fs::read(&pointer).unwrap());
    let mut counts = DamageCounts::default();
    for at in (0..good.len()).step_by(307) {
        let mut bytes = good.clone();
        bytes[at] ^= 1 << (at % 8);
        fs::write(&file, bytes).unwrap();
        counts.judge(Store::open(&dir, &options()), &expected, &format!("byte {at}"));
    }
    assert!(counts.damaged > 20 && counts.equal > 20, "{counts:?}");
    fs::write(&file, &good).unwrap();
    let mut counts = DamageCounts::default();
    for at in 0..named.len() * 8 {
        let mut bytes = named.clone();
        bytes[at / 8] ^= 1 << (at % 8);
        fs::write(&pointer, bytes).unwrap();
        counts.judge(Store::open(&dir, &options()), &expected, &format!("bit {at} of CURRENT"));
    }
    assert!(counts.damaged >= named.len() * 7, "{counts:?}");
    for (bytes, what) in [(&b""[..], "nothing"), (b"garbage", "garbage"), (&[0xff; 9000], "a file of ones")] {
        fs::write(&pointer, &named).unwrap();
        fs::write(&file, bytes).unwrap();
        let error = Store::open(&dir, &options()).err().expect(what);
        assert!(matches!(error, StorageError::Damaged { .. }), "{what}: {error}");
    }
    fs::remove_file(&file).unwrap();
    assert!(Store::open(&dir, &options()).err().is_some_and(|error| error.is_damage()), "missing");
}

/// The file `CURRENT` names the active generation of the state file. A crash between activating a new
/// generation and deleting the old one leaves the files of both. Whichever bit of `CURRENT` is then flipped,
/// the store must not open the old generation.
#[test]
fn a_flipped_bit_does_not_select_another_generation() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    drop(Store::open(dir, &options()).unwrap());
    let mut model = Model::default();
    fill(&mut model, 2, 30);
    let make = |number: u64| {
        let mut writer = ImageWriter::create(dir, &options()).unwrap();
        image::encode(&model).iter().for_each(|block| writer.write(block).unwrap());
        assert_eq!(writer.finish().unwrap().generation, number);
    };
    make(2);
    make(3);
    activate(dir, 3).unwrap();
    let named = fs::read(dir.join("CURRENT")).unwrap();
    for at in 0..named.len() * 8 {
        let mut bytes = named.clone();
        bytes[at / 8] ^= 1 << (at % 8);
        fs::write(dir.join("CURRENT"), bytes).unwrap();
        let current = generation::current(dir);
        let fits = matches!(current, Ok(Some(3)) | Err(StorageError::Damaged { .. }));
        assert!(fits, "bit {at}: {current:?}");
    }
}

/// Removes a record or a lease directly from the file. All remaining checksums are valid, so only the stored
/// totals (`Tally`) can reveal the loss.
#[test]
fn missing_records_are_detected() {
    let (good, _) = stopped();
    let unverified = Options { verify: false, ..options() };
    for (what, lease) in [("a record", false), ("a lease", true)] {
        let disk = Disk::with_bytes(good.clone());
        let engine = disk.open_with_redb();
        let txn = engine.begin_write().unwrap();
        match lease {
            true => {
                let leases = TableDefinition::<i64, &[u8]>::new("leases");
                assert!(txn.open_table(leases).unwrap().remove(77).unwrap().is_some());
            }
            false => {
                let records = TableDefinition::<u128, &[u8]>::new("records");
                assert!(txn.open_table(records).unwrap().pop_first().unwrap().is_some());
            }
        }
        txn.commit().unwrap();
        drop(engine);
        let disk = Disk::with_bytes(disk.bytes());
        let error = Store::with_backend("disk", disk.clone(), &options()).err().expect(what);
        assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
        assert!(error.to_string().contains(if lease { "116 leases" } else { "89 records" }), "{error}");
        let store = Store::with_backend("disk", disk, &unverified).unwrap();
        let sent = chunks(store.image().unwrap());
        assert!(matches!(sent, Err(StorageError::Damaged { .. })), "{what}: an image comes to its end");
    }
}

/// A disk that makes the storage engine panic.
#[derive(Debug)]
struct Trap(Disk);

impl StorageBackend for Trap {
    fn len(&self) -> Result<u64, Error> {
        self.0.len()
    }

    fn read(&self, _: u64, _: &mut [u8]) -> Result<(), Error> {
        panic!("the floor is gone")
    }

    fn set_len(&self, len: u64) -> Result<(), Error> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<(), Error> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), Error> {
        self.0.write(offset, data)
    }
}

#[test]
fn a_panic_while_opening_is_damage() {
    let trap = Trap(Disk::with_bytes(stopped().0));
    let error = Store::with_backend("disk", trap, &options()).err().unwrap();
    assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
    assert!(error.to_string().contains("gave up on it: the floor is gone"), "{error}");
}

#[test]
fn a_damaged_store_is_set_aside_and_replaced() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    assert_eq!(set_aside(&dir).unwrap(), None, "there is nothing yet");
    // A directory with a merely similar name is left alone.
    fs::create_dir(home.path().join("state.damaged-x")).unwrap();
    fs::write(home.path().join("state.damaged-9"), "a file").unwrap();
    for number in 1..4 {
        let mut store = Store::open(&dir, &options()).unwrap();
        assert_eq!(contents(&store), Model::default(), "empty, at index 0");
        fill(&mut store, 2, 30);
        store.checkpoint(true).unwrap();
        drop(store);
        fs::write(generation::path(&dir, 1), format!("garbage {number}")).unwrap();
        assert!(Store::open(&dir, &options()).err().unwrap().is_damage());
        let place = set_aside(&dir).unwrap().unwrap();
        assert_eq!(place, home.path().join(format!("state.damaged-{number}")));
        let kept = fs::read_to_string(generation::path(&place, 1)).unwrap();
        assert_eq!(kept, format!("garbage {number}"));
        let one = format!("state.damaged-{number}");
        assert_eq!(names(home.path()), [one.as_str(), "state.damaged-9", "state.damaged-x"]);
    }
    assert!(!StorageError::InUse { path: dir.clone() }.is_damage() && !dir.exists());
}

#[test]
fn all_directories_moved_aside_on_request_are_kept() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("m0");
    assert_eq!(move_aside(&dir, "lost").unwrap(), None, "there is nothing yet");
    for number in 1..4 {
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("file"), format!("{number}")).unwrap();
        let place = move_aside(&dir, "lost").unwrap().unwrap();
        assert_eq!(place, home.path().join(format!("m0.lost-{number}")));
        assert_eq!(fs::read_to_string(place.join("file")).unwrap(), format!("{number}"));
    }
    assert_eq!(names(home.path()), ["m0.lost-1", "m0.lost-2", "m0.lost-3"]);
}
