//! Data directories that are full, unreadable, in use, or belong to another member or program.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, Process, TIMEOUT, cluster, ports, wait_until};

use super::unharmed;
use crate::common::{copy, quorate, setup, start};

/// Puts keys until a put is refused or the member is gone. Returns how many were acknowledged.
async fn fill(cluster: &Cluster, endpoint: &str) -> usize {
    let mut client = cluster::connect(endpoint).await;
    let value = "x".repeat(60_000);
    for n in 0..5_000 {
        let put = client.put(format!("full/{n:04}"), value.as_str(), None);
        match tokio::time::timeout(Duration::from_secs(10), put).await {
            Ok(Ok(_)) => {}
            _ => return n,
        }
    }
    panic!("the disk is never full: {}", cluster.post_mortem());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk() {
    let mut cluster = Cluster::prepare(setup(1).flag("--wal-segment-bytes=4194304"));
    let directory = cluster.data_dir(0);
    let Some(small) = Tmpfs::mount(&directory, 32 << 20) else {
        return;
    };
    cluster.restart(0);
    let acknowledged = fill(&cluster, &cluster.endpoint(0)).await;
    assert!(acknowledged > 20, "{acknowledged} fitted");
    let status = cluster.member_mut(0).ends();
    assert_eq!(status.code(), Some(1), "{}", cluster.log(0));
    let place = directory.to_str().expect("text");
    let is_clear = |line: &str| line.contains(place) && line.contains("cannot go on");
    wait_until!(cluster.log(0).lines().any(is_clear), TIMEOUT, "what is wrong where? {}", cluster.log(0));

    small.resize(128 << 20);
    cluster.restart(0);
    let mut client = cluster.client(0).await;
    for n in 0..acknowledged {
        let found = client.get(format!("full/{n:04}"), None).await.expect("get");
        assert!(found.kvs().len() == 1, "the acknowledged put {n} of {acknowledged} is lost");
        assert_eq!((found.kvs()[0].value().len(), found.kvs()[0].version()), (60_000, 1));
    }
    // There may be one more key: the last put may have been applied without being acknowledged.
    let count = etcd_client::GetOptions::new().with_prefix().with_count_only();
    let count = client.get("full/", Some(count)).await.expect("get").count() as usize;
    assert!((acknowledged..=acknowledged + 1).contains(&count), "{acknowledged}, {count}");
    unharmed(&cluster, "a full disk").await;
    drop(cluster);
    drop(small);
}

/// Asserts that a member with these arguments exits with code 1 and prints these texts.
fn does_not_start(words: &[String], texts: &[&str]) {
    Process::start(quorate().args(words)).ends_with(1, texts);
}

fn instead(words: &[String], flag: &str, value: &str) -> Vec<String> {
    let prefix = format!("--{flag}=");
    let replaced = |word: &String| match word.starts_with(&prefix) {
        true => format!("{prefix}{value}"),
        false => word.clone(),
    };
    words.iter().map(replaced).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_that_cannot_be_used() {
    let mut cluster = start(1);
    cluster.client(0).await.put("a", "1", None).await.expect("put");
    let words = cluster.words(0);
    let directory = cluster.data_dir(0);
    let place = directory.to_str().expect("text").to_owned();
    // The directory is in use: start the same member again, on other ports.
    let port = ports::free_pairs(1);
    let twin = instead(&words, "listen-client-urls", &format!("http://127.0.0.1:{port}"));
    let twin = instead(&twin, "listen-peer-urls", &format!("http://127.0.0.1:{}", port + 1));
    does_not_start(&twin, &[&place, "in use by another node"]);
    cluster.kill(0);

    // A file where the directory should be, and a directory below a file.
    let file = cluster.home().join("file");
    std::fs::write(&file, "not a directory").expect("a file");
    let at = file.to_str().expect("text");
    does_not_start(&instead(&words, "data-dir", at), &[at]);
    does_not_start(&instead(&words, "data-dir", &format!("{at}/below")), &[at]);

    // An etcd's data directory has none of our files, but must not be taken for an empty one.
    let of_etcd = cluster.home().join("default.etcd");
    std::fs::create_dir_all(of_etcd.join("member/snap")).expect("a directory");
    let at = of_etcd.to_str().expect("text");
    does_not_start(
        &instead(&words, "data-dir", at),
        &[at, "etcdctl snapshot save", "quorate snapshot restore"],
    );
    assert_eq!(std::fs::read_dir(&of_etcd).expect("a directory").count(), 1, "it was touched");
    damage(&directory, &words);
    cluster.restart(0);
    let got = cluster.client(0).await.get("a", None).await.expect("get");
    assert_eq!(got.kvs()[0].value(), b"1");
    unharmed(&cluster, "starts that were refused").await;
}

/// For each file of the member, copies the data directory and overwrites the start of that file with garbage.
/// The member must either refuse to start and leave the file untouched, or start without that file.
fn damage(directory: &Path, words: &[String]) {
    let files: Vec<PathBuf> = ["wal", "state"]
        .iter()
        .flat_map(|part| std::fs::read_dir(directory.join(part)).expect("a directory").flatten())
        .map(|entry| entry.path())
        .filter(|path| std::fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0))
        .collect();
    assert!(files.len() >= 3, "{files:?}");
    let mut refusals = 0;
    for (number, file) in files.iter().enumerate() {
        let spare = directory.with_file_name(format!("spare-{number}"));
        copy(directory, &spare);
        let place = spare.to_str().expect("text").to_owned();
        let hit = spare.join(file.strip_prefix(directory).expect("below it"));
        let mut broken = std::fs::read(&hit).expect("readable");
        let head = broken.len().min(4096);
        broken[..head].iter_mut().enumerate().for_each(|(at, byte)| *byte = at as u8 ^ 0x5a);
        std::fs::write(&hit, &broken).expect("written");
        if is_start_refused(&instead(words, "data-dir", &place), &place) {
            refusals += 1;
            assert!(std::fs::read(&hit).expect("readable") == broken, "{}: touched", hit.display());
        } else {
            // The member started, so the damaged file is one of the log's two redundant superblocks, or a
            // preallocated log segment.
            println!("{} is not needed to start", hit.display());
        }
    }
    assert!(refusals >= 2, "the log and the state are needed: {files:?}");
}

/// Returns true if the member refuses to start, and false if it serves. A refusal must name `directory`.
fn is_start_refused(words: &[String], directory: &str) -> bool {
    let mut process = Process::start(quorate().args(words));
    wait_until!(
        process.ended().is_some() || process.said().contains("ready to serve"),
        TIMEOUT,
        "neither refused nor ready: {}",
        process.everything()
    );
    let has_ended = process.ended().is_some();
    if has_ended {
        process.ends_with(1, &[directory]);
    }
    has_ended
}
