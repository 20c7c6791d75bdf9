//! The volumes keep the blobs that an owner lists, and all blobs of an owner that does not answer.

use quorate_directory::{DirectoryChange, GroupKind};
use quorate_volumes::{Blob, Host};

use crate::host::{BlobList, Process, run};

/// Starts a member with one owner, and uploads two blobs. The first has three blocks and is committed; the
/// second has two and is not. Returns the member, the owner's id and the first blob.
fn start() -> (Process, u32, Blob) {
    let process = Process::default();
    let volumes = process.volumes();
    let kind = GroupKind::ALL.into_iter().find(|kind| kind.owns_blobs()).unwrap();
    run(&process, volumes.create_volumes()).unwrap();
    run(&process, volumes.create_groups(kind, vec!["list".into()])).unwrap();
    let id = process.directory().last_id();
    let [committed, _] = ["0123456789", "garbage"].map(|data| {
        let mut writer = volumes.writer(BlobList { process: process.clone(), id }, 0);
        run(&process, writer.write(data.as_bytes())).unwrap();
        run(&process, writer.finish()).unwrap().1
    });
    process.world().listed.insert(committed.id, committed.block_count());
    assert_eq!(volumes.report().blocks, 5);
    (process, id, committed)
}

/// Raises the owner's epoch several times, and runs a round of repair after each raise. Returns the number of
/// blocks after each round.
fn sweep(process: &Process) -> [u64; 4] {
    let volumes = process.volumes();
    let rounds = async {
        let mut counts = [0; 4];
        for count in &mut counts {
            process.world().epoch += 1;
            volumes.repair_all().await;
            *count = volumes.report().blocks;
        }
        counts
    };
    run(process, rounds)
}

#[test]
fn listed_blobs_stay_and_others_are_removed_after_the_grace_period() {
    let (process, id, blob) = start();
    assert_eq!(sweep(&process), [5, 5, 3, 3]);
    assert!(process.volumes().health().is_counted);

    let mut download = process.volumes().download(id, &[blob], 3..u64::MAX);
    let mut data = Vec::new();
    while let Some(bytes) = run(&process, download.next()).unwrap() {
        data.extend(bytes);
    }
    assert_eq!(data, b"3456789");
}

#[test]
fn a_listed_block_that_is_lost_is_counted() {
    let (process, id, blob) = start();
    process.world().blocks.remove(&blob.id.block(id, 1));
    sweep(&process);
    assert_eq!(process.volumes().report().missing, 1);
}

#[test]
fn an_owner_without_a_handle_keeps_its_blocks_until_it_is_deleted() {
    let (process, id, _) = start();
    process.world().is_owner_unknown = true;
    assert_eq!(sweep(&process), [5; 4]);
    let health = process.volumes().health();
    assert!(!health.is_counted);
    assert_eq!(health.silent_owners, ["list"]);

    run(&process, process.change_directory(DirectoryChange::Remove { id })).unwrap();
    assert_eq!(sweep(&process), [0; 4]);
    assert!(process.volumes().health().is_counted);
}
