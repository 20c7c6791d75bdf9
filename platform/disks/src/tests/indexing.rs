//! Tests of folders whose index has a damaged page.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;

use bytes::Bytes;
use quorate_blocks::Key;

use super::{known, open};
use crate::folder::RELOAD_INTERVAL;
use crate::indexing::{MAX_FAILURES, RETRY_STEPS};
use crate::watchdog::STALL_TICKS;
use crate::{Folders, IndexMaintenance};

/// From this number of blocks on, an index has a file.
const INDEXED_BLOCKS: u32 = 4096;

fn key(number: u32) -> Key {
    let mut key = [0; 24];
    key[20..].copy_from_slice(&number.to_be_bytes());
    key
}

fn write(folders: &Folders, number: u32) {
    folders.write(key(number), &Bytes::from("intact"), |path| path.ends_with("a")).unwrap();
}

/// Returns the last of the files whose names begin with `prefix`.
fn last_file(directory: &Path, prefix: &str) -> PathBuf {
    let entries = fs::read_dir(directory).unwrap().flatten();
    let matching = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    matching.map(|entry| entry.path()).max().unwrap()
}

/// Creates the folders `a` and `b`. The index file of `a` has the even numbers, in the returned pack.
fn indexed() -> (tempfile::TempDir, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    ["a", "b"].iter().for_each(|name| fs::create_dir(home.path().join(name)).unwrap());
    let folders = open(home.path(), "ab");
    (0..INDEXED_BLOCKS).for_each(|number| write(&folders, 2 * number));
    drop(folders);
    IndexMaintenance::new(&Arc::new(open(home.path(), "ab")), 0).step(true);
    let pack = last_file(&home.path().join("a"), "pack-");
    (home, pack)
}

fn damage_first_page(home: &Path) {
    let file = last_file(&home.join("files-index"), "pages-");
    let mut bytes = fs::read(&file).unwrap();
    bytes[100] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Replaces a pack by a link to itself. Returns the function that undoes this.
fn make_unreadable(pack: &Path) -> impl FnOnce() {
    let aside = pack.parent().unwrap().with_file_name(pack.file_name().unwrap());
    fs::rename(pack, &aside).unwrap();
    std::os::unix::fs::symlink(pack, pack).unwrap();
    move || fs::rename(aside, pack).unwrap()
}

#[test]
fn the_damaged_index_of_a_failed_folder_is_reported_until_it_is_rebuilt() {
    let (home, _) = indexed();
    damage_first_page(home.path());
    let folders = Arc::new(open(home.path(), "ab"));
    let folder = folders.folder(0);
    folder.report(&folder.stall_error());
    assert!(folders.read(key(0), 0, 9).is_err());
    assert!(folders.is_index_damaged());

    IndexMaintenance::new(&folders, 0).step(true);
    assert!(!folders.is_index_damaged());
    assert_eq!(folders.read(key(0), 0, 9).unwrap().unwrap(), "intact");
}

#[test]
fn the_damaged_index_of_a_hanging_folder_is_not_reported() {
    let (home, _) = indexed();
    damage_first_page(home.path());
    let folders = open(home.path(), "ab");
    assert!(folders.try_contains(key(0)).is_err() && folders.is_index_damaged());
    folders.folder(0).watchdog.watch(|| {
        (0..STALL_TICKS).for_each(|_| folders.tick());
        assert!(!folders.is_index_damaged());
    });
}

/// Returns folders whose damaged page has just been rebuilt, and the pack that it has kept out, with block 1.
fn rebuilt_without_a_pack(home: &Path, old_pack: &Path) -> (Arc<Folders>, PathBuf) {
    write(&open(home, "ab"), 1);
    let new_pack = last_file(&home.join("a"), "pack-");
    damage_first_page(home);

    // The new pack is loaded only when the old one, from which the page is rebuilt, has become unreadable.
    let restore_new = make_unreadable(&new_pack);
    let folders = Arc::new(open(home, "ab"));
    restore_new();
    let restore_old = make_unreadable(old_pack);
    sleep(RELOAD_INTERVAL);
    folders.check(0, &known()).unwrap();

    restore_old();
    IndexMaintenance::new(&folders, 0).step(true);
    assert!(folders.contains(key(0)) && !folders.contains(key(1)));
    (folders, new_pack)
}

#[test]
fn an_index_counts_as_damaged_until_the_packs_that_it_kept_out_are_loaded() {
    let (home, old_pack) = indexed();
    let (folders, _) = rebuilt_without_a_pack(home.path(), &old_pack);
    assert!(folders.is_index_damaged());
    folders.check(0, &known()).unwrap();
    assert!(folders.contains(key(1)) && !folders.is_index_damaged());
}

#[test]
fn a_pack_that_stays_unreadable_does_not_keep_the_index_damaged() {
    let (home, old_pack) = indexed();
    let (folders, new_pack) = rebuilt_without_a_pack(home.path(), &old_pack);
    let _restore = make_unreadable(&new_pack);
    folders.check(0, &known()).unwrap();
    assert!(!folders.contains(key(1)) && !folders.is_index_damaged());
}

#[test]
fn a_rebuild_gives_up_on_an_unreadable_pack_only_after_its_retries() {
    let (home, pack) = indexed();
    damage_first_page(home.path());
    let folders = Arc::new(open(home.path(), "ab"));
    let restore = make_unreadable(&pack);
    assert!(folders.try_contains(key(0)).is_err());

    let mut maintenance = IndexMaintenance::new(&folders, 0);
    (1..u64::from(MAX_FAILURES) * RETRY_STEPS).for_each(|_| maintenance.step(true));
    assert!(folders.is_index_damaged());
    maintenance.step(true);
    assert!(!folders.is_index_damaged() && !folders.try_contains(key(0)).unwrap());

    drop((maintenance, folders));
    restore();
    let folders = Arc::new(open(home.path(), "ab"));
    _ = folders.try_contains(key(0));
    IndexMaintenance::new(&folders, 0).step(true);
    assert_eq!(folders.read(key(0), 0, 9).unwrap().unwrap(), "intact");
}

#[test]
fn what_a_rebuild_has_given_up_is_reported_and_tried_again() {
    for is_scrubbed in [false, true] {
        let (home, pack) = indexed();
        damage_first_page(home.path());
        let folders = Arc::new(open(home.path(), "ab"));
        let restore = make_unreadable(&pack);
        assert!(folders.try_contains(key(0)).is_err());
        let mut maintenance = IndexMaintenance::new(&folders, 0);
        (0..u64::from(MAX_FAILURES) * RETRY_STEPS).for_each(|_| maintenance.step(true));
        folders.check(0, &known()).unwrap();
        assert!(!folders.contains(key(0)));
        assert!(folders.failures().is_some_and(|failure| failure.contains("/a cannot be read")));

        restore();
        if is_scrubbed {
            folders.reload();
            assert!(folders.contains(key(0)));
        } else {
            sleep(RELOAD_INTERVAL);
        }
        assert!(folders.check(0, &known()).unwrap(), "repair must learn of it");
        assert_eq!(folders.read(key(0), 0, 9).unwrap().unwrap(), "intact");
        assert!(folders.failures().is_none() && !folders.disk_state().has_unlisted);
    }
}

#[test]
fn a_table_that_is_unreadable_for_a_moment_puts_no_block_in_doubt() {
    let (home, pack) = indexed();
    let folders = Arc::new(open(home.path(), "ab"));
    let mut maintenance = IndexMaintenance::new(&folders, 0);
    let restore = make_unreadable(&pack);
    (0..RETRY_STEPS).for_each(|_| maintenance.step(true));
    assert!(folders.contains(key(0)) && folders.needs_verification(0, &[key(0)]));

    restore();
    (0..RETRY_STEPS).for_each(|_| maintenance.step(true));
    assert!(folders.contains(key(0)) && !folders.needs_verification(0, &[key(0)]));
}
