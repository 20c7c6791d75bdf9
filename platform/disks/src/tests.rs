//! Tests of folders that are added, left out, lost and exchanged.

mod indexing;

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_config::FileSettings;
use quorate_volumes::folder::Origin;

use crate::watchdog::STALL_TICKS;
use crate::{Folders, Holder, Known};

fn known() -> Known {
    Known { directory: Arc::default(), members: Arc::default(), is_confirmed: true }
}

/// Opens a folder for each letter of `names`. `home` is also the data directory.
fn open_with(home: &Path, names: &str, replace_lost: bool) -> Result<Folders, String> {
    let mut paths = names.chars().map(|name| home.join(name.to_string()));
    let directory = paths.next();
    let settings =
        FileSettings { directory, further_directories: paths.collect(), replace_lost, ..Default::default() };
    let holder = Holder { cluster: 1, member: 1, origin: Origin::Restarted { has_volumes: true } };
    let folders = Folders::new(&settings, home, holder, RandomState::new().hash_one(0));
    folders.open(&known()).map_err(|error| error.to_string())?;
    Ok(folders)
}

fn open(home: &Path, names: &str) -> Folders {
    open_with(home, names, false).unwrap()
}

/// Writes those of four blocks that are missing, as repair does, and returns their number.
fn fill(folders: &Folders) -> usize {
    let missing: Vec<_> = (0..4).map(|byte| [byte; 24]).filter(|key| !folders.contains(*key)).collect();
    missing.iter().for_each(|key| folders.write(*key, &Bytes::from("intact"), |_| true).unwrap());
    missing.len()
}

fn filled(names: &str) -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    names.chars().for_each(|name| fs::create_dir(home.path().join(name.to_string())).unwrap());
    assert_eq!(fill(&open(home.path(), names)), 4);
    home
}

#[test]
fn folders_can_be_added_moved_and_reordered() {
    let home = filled("a");
    let home = home.path();
    // Release 0.4 wrote no path into the copy.
    fs::copy(home.join("a/label"), home.join("files-label")).unwrap();
    fs::create_dir(home.join("b")).unwrap();
    open(home, "ba").write([9; 24], &Bytes::from("new"), |_| true).unwrap();
    fs::rename(home.join("b"), home.join("c")).unwrap();
    fs::create_dir(home.join("b")).unwrap();
    let folders = open(home, "abc");
    assert_eq!(folders.failures(), None);
    assert_eq!(folders.keys([2; 24], 9), [[2; 24], [3; 24], [9; 24]]);
    assert_eq!(folders.bytes_by_volume()[&0x0909_0909], 3);
}

#[test]
fn a_folder_that_was_left_out_comes_back_and_the_sound_copies_stay() {
    let home = filled("ab");
    let home = home.path();
    assert_eq!(fill(&open(home, "b")), 2);
    let folders = open(home, "ab");
    for file in fs::read_dir(home.join("a")).unwrap().flatten() {
        let mut bytes = fs::read(file.path()).unwrap();
        if let Some(at) = bytes.windows(6).rposition(|it| it == b"intact") {
            bytes[at] = 0;
            fs::write(file.path(), bytes).unwrap();
        }
    }
    assert_eq!(folders.usage().blocks, 6);
    folders.remove_duplicates();
    assert_eq!(folders.usage().blocks, 4);
    (0..4).for_each(|byte| assert_eq!(folders.read([byte; 24], 0, 9).unwrap().unwrap(), "intact"));
}

#[test]
fn a_lost_folder_is_named_and_is_not_created_again_without_consent() {
    let home = filled("ab");
    let home = home.path();
    let folders = open(home, "ab");
    fs::remove_dir_all(home.join("a")).unwrap();
    assert!(folders.check(0, &known()).unwrap());
    assert_eq!((fill(&folders), folders.disk_state().failure), (2, None));
    drop(folders);
    assert!(open(home, "ab").failures().unwrap().contains("/a (--files-dir) is missing"));
    assert!(!home.join("a").exists());
    fs::create_dir(home.join("a")).unwrap();
    open_with(home, "ab", true).unwrap().write([9; 24], &Bytes::from("new"), |_| true).unwrap();
    assert!(open_with(home, "ab", true).err().unwrap().contains("is in order"));
    assert_eq!(open(home, "ab").usage().blocks, 5);
}

#[test]
fn a_full_folder_leaves_the_blocks_to_the_others() {
    let home = filled("ab");
    let folders = open(home.path(), "ab");
    let data = Bytes::from("new");
    assert_eq!(folders.write([9; 24], &data, |_| false), Err(quorate_volumes::Error::Full));
    assert_eq!(folders.write([9; 24], &data, |path| path.ends_with("b")), Ok(()));
}

#[test]
fn an_added_folder_must_be_empty_or_known() {
    let home = filled("ab");
    let home = home.path();
    let refusal = |names| open_with(home, names, false).err().unwrap();
    assert!(refusal("xy").contains("is missing or empty"));
    fs::rename(filled("c").path().join("c"), home.join("c")).unwrap();
    assert!(refusal("abc").contains("was written later"));
    fs::remove_file(home.join("c/label")).unwrap();
    assert!(open(home, "abc").failures().unwrap().contains("not known to belong"));
    fs::copy(home.join("a/label"), home.join("c/label")).unwrap();
    assert!(refusal("abc").contains("have the same label"));
    std::os::unix::fs::symlink(home.join("a"), home.join("l")).unwrap();
    assert!(refusal("al").contains("the same directory"));
}

#[test]
fn a_disk_is_used_when_it_is_mounted_late_or_after_it_was_given_up() {
    let home = filled("ab");
    let home = home.path();
    let mount = || {
        fs::remove_dir_all(home.join("b")).unwrap();
        fs::rename(home.join("x"), home.join("b")).unwrap();
    };
    fs::rename(home.join("b"), home.join("x")).unwrap();
    fs::create_dir(home.join("b")).unwrap();
    let folders = open(home, "ab");
    mount();
    assert!(folders.check(1, &known()).unwrap());
    assert_eq!((folders.failures(), folders.usage().blocks), (None, 4));
    drop(folders);

    fs::rename(home.join("b"), home.join("x")).unwrap();
    fs::create_dir(home.join("b")).unwrap();
    assert_eq!(fill(&open_with(home, "ab", true).unwrap()), 2);
    mount();
    assert_eq!(open(home, "ab").failures(), None);
}

#[test]
fn relative_paths_have_one_spelling() {
    assert_eq!(crate::copies::spelling(Path::new("./b/")), crate::copies::spelling(Path::new("b")));
}

#[test]
fn an_added_folder_is_used_only_once_it_exists() {
    let home = filled("a");
    let added = home.path().join("b");
    let folders = open(home.path(), "ab");
    folders.write([9; 24], &Bytes::from("new"), |_| true).unwrap();
    assert!(folders.failures().unwrap().contains("/b (--files-dir) does not exist"));
    fs::create_dir(added).unwrap();
    assert!(folders.check(1, &known()).unwrap());
    assert_eq!(folders.failures(), None);
}

#[test]
fn a_disk_counts_as_failed_while_it_hangs() {
    let home = filled("ab");
    let folders = open(home.path(), "ab");
    // This runs in the middle of a write to the first folder.
    let hang = |_: &Path| {
        (0..STALL_TICKS).for_each(|_| folders.tick());
        assert!(folders.failures().unwrap().contains("/a: its disk hangs"));
        assert!(folders.check(1, &known()).unwrap());
        assert!(folders.read([0; 24], 0, 9).is_err());
        assert_eq!(fill(&folders), 2);
        // A removal from before the stall has no effect any more.
        assert!(folders.remove(&[[1; 24]], 0).is_err() && folders.contains([1; 24]));
        folders.remove(&[[1; 24]], folders.stalls()).unwrap();
        true
    };
    folders.write([9; 24], &Bytes::from("new"), hang).unwrap();
    folders.tick();
    folders.remove_duplicates();
    assert_eq!((folders.failures(), folders.usage().blocks), (None, 4));
}
