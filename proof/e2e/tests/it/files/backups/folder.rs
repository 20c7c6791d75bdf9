//! Tests backups that fail, are killed, or share a folder. Also tests restores from damaged backup files, and
//! checks which existing data a restore leaves untouched.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use quorate_api::proto::quorate as pb;
use quorate_harness::s3::Request;
use quorate_harness::{Cluster, TIMEOUT, raw, run_async, wait_until};

use super::{back_up, begin, blank, fails, files_in, json, said, single, text};
use crate::common::{free_ports, full_pipe, ok, quorate, refused};
use crate::files::packs;
use crate::files::store::{BLOCK_BYTES, BUCKET, Objects, Store, content, small_blobs};

fn size_of(folder: &Path) -> u64 {
    files_in(folder).iter().map(|(_, size)| size).sum()
}

fn states(folder: &Path) -> Vec<String> {
    let listed = json(&ok(&["backup", "list", text(folder), "-w=json"]));
    let runs = listed["runs"].as_array().expect("runs").iter();
    runs.map(|run| run["state"].as_str().expect("a state").to_owned()).collect()
}

fn flip_a_bit(file: &Path) {
    let mut bytes = fs::read(file).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).expect("a file");
}

#[test]
fn damage_is_found_and_costs_only_the_objects_that_it_touches() {
    let store = single();
    let mut objects = small_blobs("sound", 5);
    objects.insert("large".into(), 2 * BLOCK_BYTES);
    store.fill(BUCKET, &objects);
    let (folder, run) = back_up(&store.cluster);
    let dir = text(&folder);
    let run_dir = folder.join("runs").join(run["run"].as_str().expect("a name"));
    for (file, _) in files_in(&run_dir) {
        flip_a_bit(&file);
        let expected = format!("{} is damaged", file.display());
        assert!(refused(&["backup", "verify", dir], 1).contains(&expected));
        assert!(refused(&["backup", "prune", dir, "--keep=1"], 1).contains("nothing is deleted"));
        flip_a_bit(&file);
    }
    let (large, _) =
        files_in(&folder.join("blobs")).into_iter().max_by_key(|(_, size)| *size).expect("a file");
    flip_a_bit(&large);
    for flag in ["--run=latest", "--debug=false"] {
        assert!(refused(&["backup", "verify", dir, flag], 1).contains("bucket bucket, object \"large\""));
    }

    let target = blank(1);
    fails(
        &target.cluster,
        &["restore", dir],
        &["\"large\"", "--skip-damaged", "not restored: bucket bucket"],
    );
    let s3 = &mut target.cluster.s3(0);
    let refusals = [s3.get(BUCKET, "sound00000").map(drop), s3.put(BUCKET, "new", b"x").map(drop)];
    assert_eq!(refusals.map(|it| it.expect_err("it is being restored").status()), [Some(503); 2]);
    let output = target.cluster.run(&[0], &["restore", dir, "--only", BUCKET, "--as=rest", "--skip-damaged"]);
    assert!(output.status.success() && said(&output).contains("\"large\" is left out"), "{output:?}");
    target.verify(0, "rest", &small_blobs("sound", 5));
    flip_a_bit(&large);
    target.cluster.ok(0, &["restore", dir]);
    target.verify(0, BUCKET, &objects);

    fs::remove_file(&large).expect("a file");
    assert!(refused(&["backup", "verify", dir], 1).contains("\"large\""));
    back_up(&store.cluster);
    ok(&["backup", "verify", dir]);
}

#[test]
fn a_run_replaces_a_damaged_blob_and_a_prune_does_not_rely_on_one() {
    let store = single();
    let (folder, _) = back_up(&store.cluster);
    let dir = text(&folder);
    store.fill(BUCKET, &[("large".into(), 2 * BLOCK_BYTES)].into());
    back_up(&store.cluster);
    let (large, _) =
        files_in(&folder.join("blobs")).into_iter().max_by_key(|(_, size)| *size).expect("a file");
    flip_a_bit(&large);
    let output = store.cluster.run(&[0], &["backup", dir]);
    ok(&["backup", "verify", dir]);
    assert!(output.status.success() && said(&output).contains("is damaged: copying it again"), "{output:?}");

    flip_a_bit(&large);
    assert!(refused(&["backup", "prune", dir, "--keep=1"], 1).contains("nothing is deleted"));
    assert_eq!(states(&folder).len(), 3);
    flip_a_bit(&large);
    assert!(ok(&["backup", "prune", dir, "--keep=1"]).starts_with("Deleted 2 runs"));
}

#[test]
fn nothing_that_is_there_is_overwritten() {
    let store = single();
    let cluster = &store.cluster;
    cluster.ok(0, &["keyspace", "create", BUCKET]);
    cluster.ok(0, &["put", "a", "saved", "--keyspace", BUCKET]);
    cluster.s3(0).put(BUCKET, "a", b"saved").expect("a put");
    let (folder, _) = back_up(cluster);
    let dir = text(&folder);
    cluster.ok(0, &["del", "a", "--keyspace", BUCKET]);
    cluster.s3(0).put(BUCKET, "a", b"later").expect("a put");
    fails(
        cluster,
        &["restore", dir],
        &["--as NAME", "not restored: keyspace bucket, bucket .keys, bucket bucket"],
    );
    assert_eq!(cluster.ok(0, &["get", "a", "--keyspace", BUCKET]), "");
    let read =
        |bucket| cluster.s3(0).send(&Request::new("GET", &format!("/{bucket}/a"))).expect("an object").text();
    assert_eq!(read(BUCKET), "later");

    fails(cluster, &["restore", dir, "--only", BUCKET], &["keyspace/bucket or bucket/bucket"]);
    fails(cluster, &["restore", dir, "--only=nothing"], &["has no nothing"]);
    fails(cluster, &["restore", dir, "--only=.keys", "--as=secrets"], &["a bucket's name"]);
    fails(cluster, &["restore", dir, "--only=bucket/bucket", "--as=.keys"], &["a bucket's name"]);
    fails(cluster, &["restore", dir, "--keyspace", BUCKET], &["leave --keyspace out"]);
    for only in ["--only=keyspace/bucket", "--only=bucket/bucket"] {
        cluster.ok(0, &["restore", dir, only, "--as=before"]);
    }
    assert_eq!(cluster.ok(0, &["get", "a", "--keyspace=before"]), "a\nsaved\n");
    assert_eq!(read("before"), "saved");
    cluster.s3(0).put("before", "a", b"changed").expect("a put");
    fails(cluster, &["restore", dir, "--only=bucket/bucket", "--as=before"], &["from this run before"]);

    let future = folder.join("runs/29990101T000000.000Z");
    fs::create_dir(&future).expect("a folder");
    assert!(said(&cluster.run(&[0], &["backup", dir])).contains("dated in the future"));
    assert!(folder.join("runs/29990101T000000.001Z").exists(), "the new run is the latest");

    let shared = cluster.home().join("shared");
    fs::create_dir_all(shared.join("other")).expect("a folder");
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o755)).expect("a folder");
    fails(cluster, &["backup", text(&shared)], &["has other files"]);
    fails(cluster, &["backup", "prune", text(&shared), "--keep=1"], &["is not a folder of"]);
}

#[test]
fn sweeps_spare_what_a_backup_holds() {
    let store = single();
    store.fill(BUCKET, &small_blobs("old", 1));
    let sweep = || (0..6).for_each(|_| _ = store.cluster.ok(0, &["files", "sweep"]));
    run_async(async {
        let raw = store.cluster.raw(0);
        let hold =
            |revision, release| raw.call(pb::BucketHoldRequest { bucket: BUCKET.into(), revision, release });
        let revision = hold(0, false).await.expect("a hold").revision;
        store.cluster.s3(0).put(BUCKET, "old00000", b"new").expect("a put");
        sweep();
        let request = pb::BucketSaveRequest { bucket: BUCKET.into(), revision, ..Default::default() };
        let page = raw.call(request).await.expect("a page").page.expect("a page");
        let saved = &page.items.last().expect("the object").contents[0];
        let request = pb::BlobSaveRequest { bucket: BUCKET.into(), blob: saved.blob.clone() };
        let part = raw.receive(&request).await.expect("a stream").next().await.expect("the bytes");
        assert!(part.expect("a part").data == content("old00000", saved.size as usize));
        hold(revision, true).await.expect("released");
        sweep();
        store.await_blocks(0, &[]);
    });
}

#[test]
fn the_port_of_a_keyspace_serves_no_backups() {
    let store = single();
    let port = free_ports(1);
    store.cluster.ok(0, &["keyspace", "create", "tenant", &format!("--port={port}")]);
    let endpoint = format!("http://127.0.0.1:{port}");
    run_async(async {
        wait_until!(raw::status(&endpoint).await.is_some(), TIMEOUT, "the port is closed");
        let refusal = raw::at(&endpoint).receive(&pb::KeyspaceSaveRequest {}).await.err().expect("a refusal");
        assert!(refusal.message().contains("only the default keyspace"), "{refusal}");
    });
}

#[test]
fn a_run_that_lacks_a_lost_object_does_not_stop_a_prune() {
    let store = single();
    let folder = back_up(&store.cluster).0;
    store.fill(BUCKET, &small_blobs("lost", 1));
    packs::blocks(&store.files_dir(0)).iter().for_each(|block| block.damage(0));
    fails(&store.cluster, &["backup", text(&folder)], &["1 blob could not be read"]);
    ok(&["backup", "prune", text(&folder), "--keep=1"]);
    assert_eq!(states(&folder), ["complete", "incomplete"]);
}

mod long {
    use super::*;

    #[test]
    fn a_second_run_copies_only_what_is_new_and_a_prune_keeps_what_is_needed() {
        let store = single();
        // Write more objects than one page of a backup lists. Some objects are stored in blocks, the others
        // inline.
        let size = |number| if number % 10 == 0 { 200_000 } else { 6000 };
        let mut objects: Objects = (0..1200).map(|number| (format!("{number:04}"), size(number))).collect();
        store.fill(BUCKET, &objects);
        let (folder, first) = back_up(&store.cluster);
        let whole = size_of(&folder);
        let changed: Objects =
            objects.iter().step_by(101).map(|(key, size)| (key.clone(), size + 1)).collect();
        store.fill(BUCKET, &changed);
        objects.extend(changed);
        let (_, second) = back_up(&store.cluster);
        let copied = second["copied_bytes"].as_u64().expect("bytes");
        assert!(size_of(&folder) - whole < whole / 20 && copied < whole / 20, "{first} {second}");

        let pool = folder.join("blobs");
        assert_eq!(files_in(&pool).len(), 1212);
        assert!(ok(&["backup", "prune", text(&folder), "--keep-days=1"]).starts_with("Deleted 0 runs"));
        let aside = folder.join("aside");
        std::fs::rename(&pool, &aside).expect("moved");
        fails(&store.cluster, &["backup", "prune", text(&folder), "--keep=1"], &["nothing is deleted"]);
        std::fs::rename(&aside, &pool).expect("moved");
        assert!(ok(&["backup", "prune", text(&folder), "--keep=1"]).starts_with("Deleted 1 run "));
        assert_eq!(files_in(&pool).len(), 1200);
        ok(&["backup", "verify", text(&folder)]);

        // A restore that was killed resumes when the command is repeated.
        let target = blank(1);
        let mut restore = begin(&target.cluster, &["restore", text(&folder)]);
        wait_until!(
            target.files_dir(0).exists() && size_of(&target.files_dir(0)) > 1 << 20,
            TIMEOUT,
            "{}",
            restore.said()
        );
        restore.kill();
        target.cluster.ok(0, &["restore", text(&folder)]);
        target.verify(0, BUCKET, &objects);
    }

    #[test]
    fn runs_that_fail_are_killed_or_overlap_harm_no_other() {
        let mut store = Store::of(Cluster::start(Store::setup(3, "raft")));
        let objects = small_blobs("object", 40);
        store.fill(BUCKET, &objects);
        let cluster = &mut store.cluster;
        cluster.ok(0, &["keyspace", "create", "alone", "--replicas=1"]);
        cluster.ok(0, &["keyspace", "create", "later"]);
        let shown = json(&cluster.ok(0, &["keyspace", "show", "alone", "-w=json"]));
        let holder = format!("{:x}", shown["keyspaces"][0]["replicas"][0].as_u64().expect("an id"));
        if holder != cluster.id(2, 0) {
            cluster.ok(0, &["keyspace", "move", "alone", "m2", "--force"]);
        }
        let folder = cluster.home().join("backups");
        let dir = text(&folder);
        for mut run in [(); 2].map(|()| begin(cluster, &["backup", dir])) {
            run.ends_with(0, &[]);
        }

        cluster.kill(2);
        cluster.await_write(&[0]);
        // Start a backup that cannot finish: its standard error is a full pipe, so printing its progress
        // blocks.
        let (_unread, stderr) = full_pipe();
        let mut command = quorate();
        command.args(["backup", dir, "--endpoints", &cluster.endpoint(0)]);
        let mut killed = command.stderr(stderr).spawn().expect("the binary starts");
        wait_until!(
            fs::read_dir(folder.join("runs")).expect("runs").count() == 3,
            TIMEOUT,
            "it has not begun"
        );
        let mut prune = begin(cluster, &["backup", "prune", dir, "--keep=1"]);
        prune.says("waiting for another command");
        assert_eq!(states(&folder), ["complete"; 2]);
        killed.kill().and_then(|()| killed.wait()).expect("it ends");
        prune.ends_with(0, &[]);
        assert_eq!(fs::read_dir(folder.join("runs")).expect("runs").count(), 1);

        fails(cluster, &["backup", dir, "--command-timeout=2s"], &["all is saved but keyspace alone\n"]);
        ok(&["backup", "prune", dir, "--keep=1"]);
        assert_eq!(states(&folder), ["complete", "incomplete"]);
        ok(&["backup", "verify", dir]);
        let target = blank(1);
        fails(&target.cluster, &["restore", dir], &["--run", "not restored: keyspace alone\n"]);
        target.cluster.ok(0, &["get", "a", "--keyspace=later"]);
        target.verify(0, BUCKET, &objects);
    }
}
