//! Tests that a member uses a folder of blocks only if the folder belongs to that member, and that the member
//! keeps running if the folder fails.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::packs;
use super::store::{BUCKET, Objects, Store, content, small_blobs};

const ADOPT: &str = "--adopt-files-dir";
const REPLACE: &str = "--replace-lost-files";

fn folder(store: &Store, at: usize) -> PathBuf {
    store.cluster.home().join(format!("blocks-{at}"))
}

/// Starts member `at` with the folder of blocks that belongs to member `of`.
fn launch(store: &mut Store, at: usize, of: usize, flags: &[&str]) {
    let folder = format!("--files-dir={}", folder(store, of).display());
    store.cluster.launch_with(at, &[&[folder.as_str()], flags].concat());
}

fn restart(store: &mut Store, at: usize, flags: &[&str]) {
    launch(store, at, at, flags);
    store.cluster.await_ready(at);
}

fn assert_refused(store: &mut Store, at: usize, of: usize, words: &[&str]) {
    let before = packs::blocks(&folder(store, of)).len();
    launch(store, at, of, &[]);
    store.cluster.member_mut(at).ends_with(1, words);
    assert_eq!(packs::blocks(&folder(store, of)).len(), before);
}

/// Returns a cluster in which each member has all blocks in a folder outside its data directory. The `label`
/// file of each folder already has the id of the cluster's object store.
fn filled(members: usize) -> (Store, Objects) {
    let mut store = Store { cluster: Cluster::prepare(Store::setup(members, "raft")) };
    (0..members).for_each(|at| launch(&mut store, at, at, &[]));
    store.cluster.start_all();
    store.cluster.create_s3_key(0);
    store.create_bucket(BUCKET);
    let objects = small_blobs("", 5);
    store.fill(BUCKET, &objects);
    for folder in (0..members).map(|at| folder(&store, at)) {
        let has_id = || fs::read_to_string(folder.join("label")).is_ok_and(|label| label.contains("store "));
        wait_until!(packs::blocks(&folder).len() == 5 && has_id(), TIMEOUT, "{folder:?} is not filled");
    }
    (store, objects)
}

fn await_log(store: &Store, at: usize, words: &str) {
    wait_until!(store.cluster.member(at).said().contains(words), TIMEOUT, "m{at} does not say {words:?}");
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp").success());
}

#[test]
fn a_missing_folder_stops_the_start_and_is_not_created() {
    let (mut store, objects) = filled(1);
    let (folder, away) = (folder(&store, 0), store.cluster.home().join("away"));
    store.cluster.kill(0);
    fs::rename(&folder, &away).expect("moved");
    assert_refused(&mut store, 0, 0, &["is missing or empty", REPLACE]);
    assert!(!folder.exists());
    fs::rename(&away, &folder).expect("moved");
    launch(&mut store, 0, 0, &[REPLACE]);
    store.cluster.member_mut(0).ends_with(1, &["is in order"]);
    restart(&mut store, 0, &[]);
    store.verify(0, BUCKET, &objects);
}

#[test]
fn a_forgotten_flag_does_not_decide_about_the_next_failure() {
    let (mut store, _) = filled(1);
    let (folder, away) = (folder(&store, 0), store.cluster.home().join("away"));
    let assert_flag_is_refused = |store: &mut Store, flag: &str| {
        launch(store, 0, 0, &[flag]);
        store.cluster.member_mut(0).ends_with(1, &[flag, "the last start had it"]);
    };
    store.cluster.kill(0);
    fs::rename(&folder, &away).expect("moved");
    restart(&mut store, 0, &[REPLACE]);
    store.fill(BUCKET, &small_blobs("later", 1));
    store.cluster.kill(0);
    fs::remove_dir_all(&folder).expect("removed");
    assert_flag_is_refused(&mut store, REPLACE);

    fs::rename(&away, &folder).expect("moved");
    restart(&mut store, 0, &[ADOPT]);
    store.cluster.kill(0);
    fs::remove_file(folder.join("label")).expect("removed");
    assert_flag_is_refused(&mut store, ADOPT);
    // Even a start that fails allows the flag again.
    assert_refused(&mut store, 0, 0, &[ADOPT]);
    restart(&mut store, 0, &[ADOPT]);
}

#[test]
fn old_blocks_beside_a_new_or_restored_data_directory_stop_the_start() {
    let (mut store, objects) = filled(1);
    let (data, home) = (store.cluster.data_dir(0), store.cluster.home().to_owned());
    let snapshot = home.join("snapshot").display().to_string();
    store.cluster.ok(0, &["snapshot", "save", &snapshot]);
    store.cluster.kill(0);
    fs::rename(&data, home.join("old")).expect("moved");
    assert_refused(&mut store, 0, 0, &["another object store", ADOPT]);
    assert!(!data.exists());

    let is_shared = |word: &&String| {
        ["--name", "--data-dir", "--initial-cluster=", "--initial-adv"]
            .iter()
            .any(|flag| word.starts_with(flag))
    };
    let words = store.cluster.words(0);
    let shared = words.iter().filter(is_shared).map(String::as_str);
    let restored =
        Command::new(crate::common::program()).args(["snapshot", "restore", &snapshot]).args(shared).output();
    assert!(restored.as_ref().is_ok_and(|output| output.status.success()), "{restored:?}");
    assert_refused(&mut store, 0, 0, &["another object store", ADOPT]);

    // Remove the label files, to imitate the block folders of release 0.3, which have none.
    fs::remove_file(folder(&store, 0).join("label")).expect("removed");
    fs::remove_file(home.join("old/files-label")).expect("removed");
    assert_refused(&mut store, 0, 0, &["not known to belong", ADOPT]);
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(home.join("old"), &data).expect("moved");
    restart(&mut store, 0, &[]);
    store.verify(0, BUCKET, &objects);
}

#[test]
fn an_older_copy_of_the_data_directory_needs_consent() {
    let (mut store, objects) = filled(1);
    let (data, older) = (store.cluster.data_dir(0), store.cluster.home().join("older"));
    store.cluster.kill(0);
    copy(&data, &older);
    restart(&mut store, 0, &[]);
    store.fill(BUCKET, &small_blobs("later", 1));
    store.cluster.kill(0);
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(&older, &data).expect("moved");
    assert_refused(&mut store, 0, 0, &["an older copy", ADOPT]);
    restart(&mut store, 0, &[ADOPT]);
    restart(&mut store, 0, &["--force-new-cluster"]);
    store.verify(0, BUCKET, &objects);
}

#[test]
fn a_replaced_member_inherits_its_own_folder_and_no_other() {
    let (mut store, objects) = filled(3);
    copy(&folder(&store, 0), &folder(&store, 3));
    store.cluster.kill(1);
    assert_refused(&mut store, 1, 3, &["has the blocks of member"]);

    fs::remove_dir_all(store.cluster.data_dir(1)).expect("removed");
    store.cluster.await_write(&[0]);
    launch(&mut store, 1, 3, &["--replace-lost-disk"]);
    store.cluster.member_mut(1).ends_with(1, &["has the blocks of member"]);
    assert_eq!(packs::blocks(&folder(&store, 3)).len(), 5);
    restart(&mut store, 1, &[]);
    await_log(&store, 1, "with the 5 blocks that it has");
    store.verify(1, BUCKET, &objects);
}

#[test]
fn a_folder_that_goes_away_takes_no_blocks_until_it_is_back() {
    let (store, mut objects) = filled(1);
    let (folder, away) = (folder(&store, 0), store.cluster.home().join("away"));
    fs::rename(&folder, &away).expect("moved");
    fs::create_dir(&folder).expect("a mount point");
    for _ in 0..3 {
        store.cluster.s3(0).put(BUCKET, "lost", &content("lost", 20_000)).expect_err("no folder");
    }
    await_log(&store, 0, "takes no blocks");
    assert!(store.report(0)["state"].to_string().contains("disk unusable"), "{}", store.status(0));
    store.cluster.shows(0, "quorate_files_disk_failed 1");
    fs::remove_dir(&folder).expect("nothing was written there");
    fs::rename(&away, &folder).expect("moved");
    objects.extend(small_blobs("later", 1));
    store.fill(BUCKET, &objects);
    store.verify(0, BUCKET, &objects);
    assert_eq!(store.cluster.member(0).said().matches("takes no blocks").count(), 1);
}

#[test]
fn the_blocks_of_a_failed_disk_are_fetched_to_a_disk_that_was_added() {
    let (mut store, mut objects) = filled(2);
    let added = folder(&store, 2);
    fs::create_dir(&added).expect("a folder");
    store.cluster.kill(0);
    restart(&mut store, 0, &[&format!("--files-dir={}", added.display())]);
    fs::remove_dir_all(folder(&store, 0)).expect("removed");
    objects.extend(small_blobs("later", 1));
    store.fill(BUCKET, &small_blobs("later", 1));
    wait_until!(packs::blocks(&added).len() >= 6, TIMEOUT, "the blocks are not fetched");
    store.verify(0, BUCKET, &objects);
    assert!(store.status(1).to_string().contains("blocks-0"), "{}", store.status(1));
    assert!(String::from_utf8_lossy(&store.cluster.run(&[1], &["status"]).stderr).contains("blocks-0"));
    store.cluster.shows(0, &format!("quorate_files_folder_failed{{folder={:?}}} 1", folder(&store, 0)));
    let events = || store.cluster.retry(&[1], &["events"], TIMEOUT);
    wait_until!(events().contains("failed_folder"), TIMEOUT, "{}", events());
}

#[test]
fn a_member_starts_with_an_unusable_folder_and_loads_it_later() {
    let (mut store, objects) = filled(1);
    let (folder, away) = (folder(&store, 0), store.cluster.home().join("away"));
    store.cluster.kill(0);
    fs::rename(&folder, &away).expect("moved");
    // Make the folder inaccessible: a symbolic link to itself cannot be followed, even by root.
    std::os::unix::fs::symlink(&folder, &folder).expect("a link");
    restart(&mut store, 0, &[]);
    store.cluster.ok(0, &["put", "key", "value"]);
    let link = store.cluster.home().join("link");
    std::os::unix::fs::symlink(&away, &link).and_then(|()| fs::rename(&link, &folder)).expect("a link");
    await_log(&store, 0, "takes blocks from now on");
    store.verify(0, BUCKET, &objects);
}

#[test]
fn a_member_warns_once_if_its_file_system_cannot_punch_holes() {
    let mut store = Store { cluster: Cluster::prepare(Store::setup(2, "raft")) };
    let Some(_disk) = Tmpfs::mount_ramfs(&folder(&store, 0)) else {
        return;
    };
    (0..2).for_each(|at| launch(&mut store, at, at, &[]));
    store.cluster.start_all();
    store.cluster.create_s3_key(0);
    store.create_bucket(BUCKET);
    store.fill(BUCKET, &small_blobs("", 5));
    await_log(&store, 0, "cannot punch holes");
    store.fill(BUCKET, &small_blobs("later", 5));
    assert_eq!([0, 1].map(|at| store.cluster.log(at).matches("cannot punch holes").count()), [1, 0]);
}

fn open_to_others(path: &Path) -> Vec<PathBuf> {
    let is_open = path.metadata().is_ok_and(|found| found.permissions().mode() & 0o077 != 0);
    let below =
        fs::read_dir(path).into_iter().flatten().flatten().flat_map(|entry| open_to_others(&entry.path()));
    below.chain(is_open.then(|| path.to_owned())).collect()
}

#[test]
fn all_files_are_private_and_open_folders_are_closed() {
    let (mut store, _) = filled(1);
    let (data, folder) = (store.cluster.data_dir(0), folder(&store, 0));
    store.cluster.kill(0);
    assert_eq!([open_to_others(&data), open_to_others(&folder)].concat(), [] as [PathBuf; 0]);
    for open in [&data, &data.join("wal"), &data.join("state"), &folder] {
        fs::set_permissions(open, Permissions::from_mode(0o755)).expect("opened");
    }
    restart(&mut store, 0, &[]);
    assert_eq!([open_to_others(&data), open_to_others(&folder)].concat(), [data]);
}

#[test]
fn a_log_and_a_data_directory_do_not_start_without_each_other() {
    let mut cluster = Cluster::prepare(Store::setup(1, "raft"));
    let (data, log, away) = (cluster.data_dir(0), cluster.home().join("log"), cluster.home().join("away"));
    let flag = format!("--wal-dir={}", log.display());
    cluster.launch_with(0, &[&flag]);
    cluster.await_ready(0);
    cluster.ok(0, &["put", "key", "value"]);
    cluster.kill(0);
    for (unmounted, words) in [(&log, "a state but no log"), (&data, "has no link to")] {
        fs::rename(unmounted, &away).expect("moved");
        cluster.launch_with(0, &[&flag]);
        cluster.member_mut(0).ends_with(1, &[words]);
        fs::rename(&away, unmounted).expect("nothing was written in its place");
    }
    cluster.launch_with(0, &[&flag]);
    cluster.await_ready(0);
    assert!(cluster.ok(0, &["get", "key"]).contains("value"));
    assert_eq!(open_to_others(&log), [] as [PathBuf; 0]);
}
