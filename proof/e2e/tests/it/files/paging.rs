//! Tests buckets whose index is on the disk. Long names and a low limit make a few thousand objects enough.

use std::fs;

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::comparison::{self, assert_all_agree};
use super::monitoring::metric;
use super::store::{BUCKET, INLINE_BYTES, Objects, Store, small_blobs};

const INSTALLED: &str = "a snapshot from the leader is installed";

fn long_name(number: usize) -> String {
    format!("{:x<1000}", number * 7919 % 10_007)
}

/// Returns a bucket whose names need more than `--index-memory`, and its objects.
fn beyond_memory() -> (Store, Objects) {
    let setup = Store::setup(3, "raft").flag("--index-memory=4MiB").flag("--snapshot-count=10");
    let store = Store::of(Cluster::start(setup.flag(comparison::FLAG)));
    let mut objects = small_blobs("blob", 20);
    objects.extend((0..4_000).map(|number| (long_name(number), 0)));
    store.fill(BUCKET, &objects);
    for at in 0..3 {
        let used = || metric(&store.cluster, at, r#"quorate_budget_used{budget="index_bytes"}"#);
        wait_until!(used() < 1 << 20, TIMEOUT, "the index of m{at} takes {} bytes", used());
    }
    (store, objects)
}

/// While a member is down, the command sweeps the others, and then fails.
fn sweep(store: &Store) {
    for _ in 0..4 {
        let output = store.cluster.run(&[0], &["files", "sweep"]);
        assert!(String::from_utf8_lossy(&output.stdout).contains("0 blocks removed"), "{output:?}");
    }
}

mod long {
    use super::*;

    #[test]
    fn a_follower_that_was_away_gets_only_what_it_missed() {
        let (mut store, mut objects) = beyond_memory();
        // A replica resumes from its checkpoint, and gets the whole state if that lacks half of the changes.
        let unsaved = || metric(&store.cluster, 2, r#"quorate_budget_used{budget="unsaved_bytes"}"#);
        wait_until!(unsaved() == 0, TIMEOUT, "{} bytes are not saved", unsaved());
        store.cluster.kill(2);
        let before = store.cluster.log(2).len();
        for name in (0..50).map(long_name) {
            store.roaming(0).retry(|client| client.delete(BUCKET, &name));
            objects.remove(&name);
        }
        // These compact the deletions, and the next writes make a checkpoint due, which truncates the log.
        sweep(&store);
        let missed = Objects::from_iter((0..700).map(|number| (format!("missed{number}"), INLINE_BYTES)));
        store.fill(BUCKET, &missed);
        objects.extend(missed);
        store.cluster.launch(2);
        // The leader goes on writing checkpoints while the follower catches up.
        let later = Objects::from_iter((0..700).map(|number| (format!("later{number}"), INLINE_BYTES)));
        store.fill(BUCKET, &later);
        objects.extend(later);
        let is_caught_up =
            |log: &str| log.lines().any(|it| it.contains(INSTALLED) && it.contains("after_revision"));
        wait_until!(is_caught_up(&store.cluster.log(2)[before..]), TIMEOUT, "{}", store.cluster.log(2));
        assert_all_agree(&store.cluster);
        store.cluster.kill(2);
        store.cluster.restart(2);
        store.cluster.retry(&[0], &["node", "can-stop", "m1"], TIMEOUT);
        store.verify(2, BUCKET, &objects);
    }

    /// Flips a bit wherever a member's state has the key of a blob in the index: a length of 21, then `b`,
    /// and the high bytes of a volume's id.
    fn damage_pages_of_blobs(store: &Store, at: usize) {
        let folders = fs::read_dir(store.cluster.data_dir(at)).expect("a directory").flatten();
        let folder =
            folders.map(|it| it.path()).find(|it| it.join("VERIFY-LATER").exists()).expect("a state");
        let generation = quorate_storage::generation::current(&folder).expect("readable").expect("a file");
        let path = quorate_storage::generation::path(&folder, generation);
        let mut bytes = fs::read(&path).expect("readable");
        let places = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"\x15b\0\0")));
        assert!(places.len() >= 20, "{places:?}");
        places.into_iter().for_each(|at| bytes[at + 16] ^= 1);
        fs::write(path, bytes).expect("writable");
    }

    #[test]
    fn a_damaged_page_makes_no_block_look_unused() {
        let (mut store, objects) = beyond_memory();
        let blocks = store.await_copies(20);
        store.cluster.stop(2);
        damage_pages_of_blobs(&store, 2);
        store.cluster.launch(2);
        let has_stopped = || store.cluster.log(2).contains("of its index is missing or fails its checksum");
        wait_until!(has_stopped(), TIMEOUT, "{}", store.cluster.log(2));
        store.cluster.kill(2);
        store.cluster.restart(2);
        wait_until!(store.cluster.log(2).contains(INSTALLED), TIMEOUT, "{}", store.cluster.log(2));
        assert!(store.cluster.log(2).contains("is set aside"));
        sweep(&store);
        assert_all_agree(&store.cluster);
        (0..3).for_each(|at| assert_eq!(store.blocks(at), blocks));
        store.verify(2, BUCKET, &objects);
    }
}
