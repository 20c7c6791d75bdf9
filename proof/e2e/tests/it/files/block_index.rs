//! Tests the index of a member's blocks in its data directory.

mod long {
    use std::fs;

    use quorate_harness::{TIMEOUT, wait_until};

    use crate::files::monitoring::metric;
    use crate::files::store::{BUCKET, INLINE_BYTES, Objects, Store};

    /// Just enough for a checkpoint.
    const BLOCKS: usize = 4_200;

    fn await_checkpoint(store: &Store) {
        let folder = store.files_dir(2);
        let series = format!("quorate_files_folder_index_entries_in_memory{{folder={folder:?}}}");
        let manifest = store.cluster.data_dir(2).join("files-index/manifest");
        wait_until!(
            manifest.exists() && metric(&store.cluster, 2, &series) == 0,
            TIMEOUT,
            "{}",
            store.cluster.log(2)
        );
    }

    #[test]
    fn a_damaged_or_deleted_index_is_rebuilt_and_costs_no_block() {
        let mut store = Store::start("raft");
        let objects = Objects::from_iter((0..BLOCKS).map(|number| (number.to_string(), INLINE_BYTES + 1)));
        store.fill(BUCKET, &objects);
        let blocks = store.await_copies(BLOCKS);
        // A start closes the open pack.
        store.cluster.kill(2);
        store.cluster.restart(2);
        await_checkpoint(&store);

        store.cluster.kill(2);
        let index = store.cluster.data_dir(2).join("files-index");
        let files = fs::read_dir(&index).expect("a directory").flatten().map(|file| file.path());
        let pages = files.max().expect("the index file");
        let mut bytes = fs::read(&pages).expect("readable");
        bytes[4096..4 * 4096].fill(0);
        fs::write(&pages, bytes).expect("writable");
        store.cluster.restart(2);
        store.verify(2, BUCKET, &objects);
        wait_until!(!pages.exists(), TIMEOUT, "{}", store.cluster.log(2));
        assert!(store.cluster.log(2).contains("3 of its pages were damaged"), "{}", store.cluster.log(2));
        (0..4).for_each(|_| _ = store.cluster.retry(&[0], &["files", "sweep"], TIMEOUT));

        store.cluster.kill(2);
        fs::remove_dir_all(index).expect("removed");
        store.cluster.restart(2);
        await_checkpoint(&store);
        (0..3).for_each(|at| assert!(store.blocks(at) == blocks, "m{at}"));
    }
}
