//! Tests of errors that ordinary damage does not cause. In some, a file or image has valid checksums but
//! invalid content. In others, a stray file or folder occupies a path that `Store` needs.

use std::fs;
use std::io::ErrorKind;

use crate::common::{Disk, Model, block, chunks, options, put, rev};
use bytes::Bytes;
use quorate_kv::{Meta, Storage};
use quorate_storage::{
    ImageError, ImageWriter, Options, StorageError, Store, activate, generation, image, set_aside,
};
use redb::{TableDefinition, WriteTransaction};

const METADATA: TableDefinition<u128, &[u8]> = TableDefinition::new("facts");
const LEASES: TableDefinition<i64, &[u8]> = TableDefinition::new("leases");

fn filled() -> Disk {
    let disk = Disk::default();
    let mut store = Store::with_backend("disk", disk.clone(), &options()).unwrap();
    store.insert(rev(2, 0), put(2, "value"));
    store.put_lease(7, 60);
    store.set_meta(&Meta { applied_index: 3, revision: 2, ..Meta::default() });
    store.checkpoint(true).unwrap();
    drop(store);
    disk
}

fn sealed(key: u128, body: &[u8]) -> Vec<u8> {
    let crc = crc32c::crc32c_append(crc32c::crc32c(&key.to_le_bytes()), body);
    [&crc.to_le_bytes(), body].concat()
}

/// Fills a store, applies `change` directly to its redb file, and opens it again.
fn open_changed(change: impl FnOnce(&WriteTransaction), options: &Options) -> Result<Store, StorageError> {
    let disk = filled();
    let engine = disk.open_with_redb();
    let txn = engine.begin_write().unwrap();
    change(&txn);
    txn.commit().unwrap();
    drop(engine);
    Store::with_backend("disk", disk, options)
}

/// Replaces or removes one item of a store's metadata, and returns the error from opening that store.
fn with_item(name: u128, value: Option<&[u8]>) -> StorageError {
    let change = |txn: &WriteTransaction| {
        let mut table = txn.open_table(METADATA).unwrap();
        match value {
            Some(value) => drop(table.insert(name, value).unwrap()),
            None => assert!(table.remove(name).unwrap().is_some()),
        }
    };
    open_changed(change, &options()).err().expect("refused")
}

#[test]
fn another_format_is_reported() {
    let error = with_item(1, Some(&sealed(1, &9u32.to_le_bytes())));
    assert!(matches!(error, StorageError::Format { found: 9, expected: 2, .. }), "{error}");
}

#[test]
fn metadata_must_be_complete_and_valid() {
    let damaged = |error: StorageError, text: &str| {
        assert!(error.is_damage() && error.to_string().contains(text), "{error}, not {text}")
    };
    for (name, what) in [(1, "format"), (2, "applied index"), (3, "tally")] {
        damaged(with_item(name, None), &format!("its {what} is missing"));
        damaged(
            with_item(name, Some(&sealed(name + 1, &[2, 0, 0, 0]))),
            &format!("its {what} fails its checksum"),
        );
        damaged(with_item(name, Some(&[1])), &format!("its {what} fails its checksum"));
    }
    damaged(with_item(1, Some(&sealed(1, &[2, 0]))), "its format is not told");
    damaged(with_item(2, Some(&sealed(2, &[0; 30]))), "malformed end of input");
    damaged(with_item(3, Some(&sealed(3, &[0; 40]))), "malformed tally");
    damaged(
        with_item(3, Some(&sealed(3, &[0; 32]))),
        "it holds 1 records and 1 leases where 0 and 0 were written",
    );
}

#[test]
fn a_missing_table_is_detected() {
    let drop_leases = |txn: &WriteTransaction| {
        assert!(txn.delete_table(LEASES).unwrap());
    };
    for options in [options(), Options { verify: false, ..options() }] {
        let error = open_changed(drop_leases, &options).err().unwrap();
        assert!(error.is_damage() && error.to_string().contains("leases"), "{error}");
    }
}

/// Stores three damaged leases: one has a wrong checksum, one has a valid checksum but a value that is too
/// short, and one is empty. Each must be reported as damage.
#[test]
fn a_damaged_lease_is_never_returned() {
    for value in [sealed(8, &60i64.to_le_bytes()), sealed(7, &[60]), vec![]] {
        let change = |txn: &WriteTransaction| {
            txn.open_table(LEASES).unwrap().insert(7, &value[..]).unwrap();
        };
        let error = open_changed(change, &options()).err().unwrap();
        assert!(error.to_string().contains("lease 7 fails its checksum"), "{error}");
        let store = open_changed(change, &Options { verify: false, ..options() }).unwrap();
        let read = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| store.leases()));
        assert!(read.is_err(), "reading goes on");
        let sent = chunks(store.image().unwrap());
        assert!(matches!(sent, Err(StorageError::Damaged { .. })), "damage does not spread");
    }
}

fn record(main: i64, body: &[u8]) -> Vec<u8> {
    let len = (body.len() as u32).to_le_bytes();
    [&main.to_le_bytes()[..], &0i64.to_le_bytes(), &len, body].concat()
}

fn lease(id: i64) -> Vec<u8> {
    [id.to_le_bytes(), 60i64.to_le_bytes()].concat()
}

/// Images from a faulty sender: each chunk arrives intact, but together the chunks are not a valid image.
#[test]
fn an_invalid_image_is_refused() {
    let begin = image::encode(&Model::default()).remove(0);
    let dead = [&[2u8][..], b"key"].concat();
    let refused = |blocks: &[Bytes], what: &str| {
        let error = image::decode(blocks, &mut Model::default()).unwrap_err();
        assert!(error.to_string().contains(what), "{error}, not {what}");
        let home = tempfile::tempdir().unwrap();
        let mut writer = ImageWriter::create(home.path(), &options()).unwrap();
        let written = blocks.iter().try_for_each(|block| writer.write(block));
        let error = written.and_then(|()| writer.finish().map(drop)).unwrap_err();
        assert!(matches!(error, StorageError::Image { .. }) && !error.is_damage(), "{error}");
        assert!(error.to_string().contains(what), "{error}, not {what}");
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0, "nothing is left of it");
    };
    refused(&[Bytes::from_static(b"no image, but longer than a header")], "does not hold an image");
    refused(&[block(2, 0, &record(2, &dead))], "the begin block comes first");
    refused(&[begin.clone(), block(1, 1, &[])], "the begin block comes first and once");
    refused(&[begin.clone(), block(9, 1, &[])], "unknown kind of block");
    refused(&[block(1, 0, b"no metadata")], "malformed");
    let twice = [record(2, &dead), record(2, &dead)].concat();
    refused(&[begin.clone(), block(2, 1, &twice)], "revisions are out of order");
    refused(&[begin.clone(), block(2, 1, &record(2, &[7, 7]))], "record: unknown kind");
    refused(&[begin.clone(), block(2, 1, &record(2, &[]))], "malformed");
    refused(&[begin.clone(), block(2, 1, &record(2, &dead)[..9])], "malformed");
    refused(&[begin.clone(), block(3, 1, &[lease(5), lease(5)].concat())], "leases are out of order");
    refused(&[begin.clone(), block(3, 1, &lease(5)[..9])], "malformed");
    refused(&[begin.clone(), block(4, 1, &[0; 21])], "incomplete");
    refused(&[begin], "incomplete");
    let huge = [&b"Qi\x02\x01"[..], &[255; 12]].concat();
    let error = image::decode(&[huge.into()], &mut Model::default()).unwrap_err();
    assert_eq!(error, ImageError::Checksum { sequence: 0 }, "a length nobody sends is not waited for");
}

/// The error names the directory entry that is in the way, and the action that failed.
#[test]
fn an_obstructing_file_is_reported() {
    let refusal = |prepare: &dyn Fn(&std::path::Path), what: &str| {
        let home = tempfile::tempdir().unwrap();
        drop(Store::open(home.path(), &options()).unwrap());
        prepare(home.path());
        let error = Store::open(home.path(), &options()).err().expect(what);
        assert!(matches!(error, StorageError::Io { .. }) && !error.is_damage(), "{error}");
        assert!(error.to_string().contains(what), "{error}, not {what}");
    };
    refusal(
        &|dir| {
            fs::remove_file(dir.join("CURRENT")).unwrap();
            fs::create_dir(dir.join("CURRENT")).unwrap();
        },
        "cannot read",
    );
    refusal(&|dir| fs::create_dir(dir.join("state-9.staging")).unwrap(), "cannot delete");
    refusal(
        &|dir| {
            fs::remove_file(dir.join("CURRENT")).unwrap();
            fs::create_dir(dir.join("CURRENT.tmp")).unwrap();
        },
        "cannot replace",
    );
    refusal(
        &|dir| {
            fs::remove_file(dir.join("CURRENT")).unwrap();
            fs::remove_file(generation::path(dir, 1)).unwrap();
            fs::create_dir(dir.join("state-1.staging")).unwrap();
        },
        "cannot delete",
    );
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("file");
    fs::write(&file, "not a directory").unwrap();
    let error = Store::open(&file, &options()).err().unwrap();
    assert!(error.to_string().contains("cannot create"), "{error}");
    let gone = home.path().join("gone");
    let error = ImageWriter::create(&gone, &options()).err().unwrap();
    assert!(error.to_string().contains("cannot list"), "{error}");
    assert!(matches!(activate(&gone, 1), Err(StorageError::Missing { .. })));
    let error = set_aside(std::path::Path::new("/")).unwrap_err();
    assert!(error.to_string().contains("cannot set aside"), "{error}");
    let error = set_aside(&gone.join("deeper")).unwrap_err();
    assert!(
        matches!(&error, StorageError::Io { source, .. } if source.kind() == ErrorKind::NotFound),
        "{error}"
    );
}

/// Two concurrent writers get separate staging files, and each deletes only its own.
#[test]
fn a_staging_file_in_use_is_left_alone() {
    let home = tempfile::tempdir().unwrap();
    let first = ImageWriter::create(home.path(), &options()).unwrap();
    let second = ImageWriter::create(home.path(), &options()).unwrap();
    drop(first);
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1, "each has its own number");
    drop(second);
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
}
