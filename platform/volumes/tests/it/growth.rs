//! Volumes are added, and uploads follow their weights.

use std::collections::BTreeMap;

use quorate_directory::{Directory, DirectoryChange, GroupKind};
use quorate_volumes::growth::{Disk, MAX_VOLUMES, MAX_WEIGHT, choose, plan};
use quorate_volumes::{BlobId, Host, Request};

use crate::host::{BlobList, Process, run};

/// Returns a directory whose volumes have these replicas, and the ids from 2 on.
fn directory(volumes: &[&[u64]]) -> Directory {
    let groups = volumes.iter().enumerate().map(|(at, members)| (at.to_string(), members.to_vec())).collect();
    let change = DirectoryChange::CreateAll { kind: GroupKind::Volume, write_quorum: 0, groups };
    let mut directory = Directory::default();
    directory.change(&change, &[1, 2, 3]).unwrap();
    directory
}

fn disks(sizes: &[u64]) -> BTreeMap<u64, Disk> {
    let disk = |bytes: &u64| Disk { total_bytes: *bytes, free_bytes: *bytes, ..Disk::default() };
    (1..).zip(sizes.iter().map(disk)).collect()
}

#[test]
fn each_member_gets_ten_volumes_up_to_a_limit() {
    let directory = directory(&[&[1u64][..]; 64]);
    let counts = [3, 6, 7, 100, 500].map(|size| 64 + plan(&directory, &disks(&vec![0; size]), 64, 10).added);
    assert_eq!(counts, [64, 64, 70, 1_000, MAX_VOLUMES]);
    assert_eq!(plan(&Directory::default(), &disks(&[0; 9]), 64, 10).added, 0);
}

#[test]
fn a_volume_above_a_twentieth_of_its_smallest_disk_is_replaced_once() {
    let mut disks = disks(&[u64::MAX, 2_000]);
    for (bytes, added) in [(100, 0), (101, 1)] {
        disks.get_mut(&1).unwrap().volume_bytes = [(2, bytes), (3, bytes)].into();
        let plan = plan(&directory(&[&[1, 2], &[1]]), &disks, 2, 0);
        assert_eq!((plan.added, plan.weights), (added, [(2, u8::from(added == 0))].into()));
    }
    assert_eq!(plan(&directory(&[&[1, 2], &[1], &[1]]), &disks, 2, 0).added, 0);
}

#[test]
fn neither_a_tiny_disk_nor_an_outage_multiplies_the_volumes() {
    let mut disks = disks(&[20]);
    assert_eq!(plan(&directory(&[&[1, 2]]), &disks, 2, 0).added, 0);
    disks.get_mut(&1).unwrap().volume_bytes = (2..9).map(|id| (id, 2)).collect();
    let added = [4, 5, 6].map(|count| plan(&directory(&vec![&[1u64][..]; count]), &disks, 2, 0).added);
    assert_eq!(added, [2, 1, 0]);
}

#[test]
fn disks_get_uploads_in_proportion_to_their_free_space() {
    let directory = directory(&[&[1], &[1], &[2], &[3]]);
    let weights = plan(&directory, &disks(&[1_000, 3_000, 6_000]), 0, 0).weights;
    let volumes = Vec::from_iter((2..6).map(|id| (id, weights.get(&id).copied().unwrap_or(MAX_WEIGHT))));
    let member = |draw| directory.volume(choose(&volumes, draw).unwrap()).unwrap().replicas[0];
    let percents = [1, 2, 3].map(|id| ((0..10_000).filter(|draw| member(*draw) == id).count() + 50) / 100);
    assert_eq!(percents, [10, 30, 60]);
}

#[test]
fn a_sealed_volume_takes_uploads_only_if_no_other_can() {
    let process = Process::default();
    let volumes = process.volumes();
    run(&process, volumes.create_volumes()).unwrap();
    let upload = |_| {
        let mut writer = volumes.writer(BlobList { process: process.clone(), id: 9 }, 0);
        run(&process, writer.write(b"data".as_slice())).unwrap();
        run(&process, writer.finish()).unwrap().1.id.volume
    };
    run(&process, volumes.serve(Request::UploadWeights([(2, 0)].into()))).unwrap();
    assert!((0..8).map(&upload).all(|id| id == 3));
    run(&process, volumes.serve(Request::UploadWeights([(2, 0), (3, 0)].into()))).unwrap();
    assert!((0..8).map(&upload).any(|id| id == 2));
}

#[test]
fn a_member_keeps_the_blocks_of_a_volume_that_it_does_not_know() {
    let process = Process::default();
    let volumes = process.volumes();
    run(&process, volumes.create_volumes()).unwrap();
    run(&process, volumes.create_groups(GroupKind::Bucket, vec!["list".into()])).unwrap();
    let owner = process.directory().last_id();
    let blob = BlobId { volume: owner + 1, epoch: 0, nonce: 1 };
    process.world().listed.insert(blob, 1);
    run(&process, process.write_block(blob.block(owner, 0), "data".into())).unwrap();
    run(&process, async {
        for _ in 0..5 {
            process.world().epoch += 1;
            volumes.repair_all().await;
        }
    });
    assert_eq!(volumes.report().blocks, 1);
}
