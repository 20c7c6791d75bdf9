//! No revision that a client may have seen is used again, however a keyspace has lost its last writes.

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::quorate::{KeyspaceCreateRequest, KeyspaceLoadRequest};
use quorate_harness::{Cluster, Setup, TIMEOUT, raw, run_async, wait_until};
use serde_json::Value;

use crate::common::{ok, program, program_a_year_ahead, refused, setup, start};
use crate::released::{folder, program_of};

fn run(cluster: &Cluster, at: usize, line: &str) -> String {
    cluster.retry(&[at], &Vec::from_iter(line.split(' ')), TIMEOUT)
}

/// Writes three times, and returns the first and the last revision.
fn write(cluster: &Cluster, at: usize, keyspace: &str) -> [i64; 2] {
    let [first, _, last] = [(); 3].map(|()| {
        let answer = run(cluster, at, &format!("put k v --keyspace={keyspace} -w=json"));
        let answer: Value = serde_json::from_str(&answer).expect("JSON");
        answer["header"]["revision"].as_i64().expect("a revision")
    });
    [first, last]
}

/// Checks that a client that has seen the revision `seen` cannot go on from there. Returns the last revision
/// that it has seen afterwards.
#[track_caller]
fn assert_beyond(cluster: &Cluster, at: usize, keyspace: &str, seen: i64) -> i64 {
    let [first, last] = write(cluster, at, keyspace);
    assert!(first > seen, "the revision {first} follows {seen}");
    let output = cluster.run(&[at], &["get", "k", &format!("--rev={}", seen + 1), "--keyspace", keyspace]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("compacted"), "{output:?}");
    last
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.home().join(name).display().to_string()
}

#[test]
fn each_restore_of_a_backup_goes_on_beyond_the_one_before() {
    let source = start(1);
    let folder = path(&source, "backups");
    for line in ["keyspace create empty", "put saved 1", &format!("backup {folder}")] {
        run(&source, 0, line);
    }
    let mut seen = ["default", "empty"].map(|keyspace| (keyspace, write(&source, 0, keyspace)[1]));
    for _ in 0..2 {
        let target = start(1);
        let watch =
            pb::WatchCreateRequest { key: "k".into(), start_revision: seen[0].1 + 1, ..Default::default() };
        run_async(async {
            let mut watching = raw::Watching::open(&target.raw(0), watch).await.expect("a watch");
            assert!(watching.next().await.expect("an answer").created);
            for _ in 0..2 {
                let output = target.run(&[0], &["restore", &folder]);
                assert!(output.status.success(), "{output:?}");
            }
            for (keyspace, seen) in &mut seen {
                *seen = assert_beyond(&target, 0, keyspace, *seen);
            }
            let answer = watching.next().await.expect("an answer");
            assert!(answer.canceled && answer.compact_revision > 0, "{answer:?}");
        });
        assert_eq!(target.ok(0, &["get", "saved"]), "saved\n1\n");
    }
}

#[test]
fn a_repeated_restore_does_not_take_a_compacted_change_for_its_own_work() {
    let cluster = start(1);
    let folder = path(&cluster, "backups");
    for line in ["keyspace create t", "put saved 1 --keyspace=t", &format!("backup {folder}")] {
        run(&cluster, 0, line);
    }
    let restore = ["restore", &folder, "--only=t", "--as=copy"];
    cluster.ok(0, &restore);
    let deleted: Value =
        serde_json::from_str(&run(&cluster, 0, "del saved --keyspace=copy -w=json")).expect("JSON");
    run(&cluster, 0, &format!("compaction {} --physical --keyspace=copy", deleted["header"]["revision"]));
    assert_eq!(cluster.run(&[0], &restore).status.code(), Some(1));
}

#[test]
fn each_restore_of_a_snapshot_goes_on_beyond_the_one_before() {
    let source = start(1);
    let file = path(&source, "saved.db");
    for line in ["put saved 1", &format!("snapshot save {file}")] {
        run(&source, 0, line);
    }
    let mut seen = write(&source, 0, "default")[1];
    for members in [3, 1] {
        let mut target = Cluster::prepare(setup(members));
        for at in 0..members {
            assert!(target.restore(at, file.as_ref(), &[]).status.success());
        }
        // A majority is enough, although the level cannot rise without the last member.
        (0..members.min(2)).for_each(|at| target.launch(at));
        (0..members.min(2)).for_each(|at| target.await_ready(at));
        seen = assert_beyond(&target, 0, "default", seen);
        target.start_all();
        run_async(async { assert_eq!(target.agree().await.1, seen) });
    }
    run(&source, 0, &format!("keyspace create loaded --snapshot {file}"));
    assert_beyond(&source, 0, "loaded", seen);
}

#[test]
fn a_keyspace_goes_on_beyond_every_other_that_had_its_name() {
    let cluster = start(3);
    let file = path(&cluster, "saved.db");
    for line in ["trash retention 1h", "keyspace create t", &format!("snapshot save {file}")] {
        run(&cluster, 0, line);
    }
    let mut seen = write(&cluster, 0, "t")[1];
    // Without a successor, the history comes back from the trash.
    for line in ["keyspace delete t", "trash restore keyspace/t", "get k --rev=2 --keyspace=t"] {
        run(&cluster, 0, line);
    }
    for lines in [
        &["keyspace delete t", "keyspace create t"][..],
        &["trash restore keyspace/t --replace"],
        &["keyspace delete t", "trash empty --all", "keyspace create t"],
        &["keyspace delete t", "keyspace create t", &format!("keyspace load t {file}")],
    ] {
        lines.iter().for_each(|line| _ = run(&cluster, 1, line));
        seen = assert_beyond(&cluster, 1, "t", seen);
    }
}

#[test]
fn a_program_that_knows_nothing_of_skipping_gets_no_revision_twice() {
    let cluster = start(1);
    let file = path(&cluster, "saved.db");
    for line in
        ["keyspace create t", "put saved 1 --keyspace=t", &format!("snapshot save {file} --keyspace=t")]
    {
        run(&cluster, 0, line);
    }
    let seen = write(&cluster, 0, "t")[1];
    run(&cluster, 0, "keyspace delete t");
    run_async(async {
        let raw = cluster.raw(0);
        raw.call(KeyspaceCreateRequest { name: "t".into(), ..Default::default() }).await.expect("created");
        let snapshot =
            KeyspaceLoadRequest { blob: std::fs::read(&file).expect("read").into(), ..Default::default() };
        let mut loading = raw.converse(&snapshot).await.expect("a load");
        loading.end_requests();
        while loading.next().await.expect("loaded").is_some() {}
    });
    assert_beyond(&cluster, 0, "t", seen);
    assert_beyond(&cluster, 0, "default", seen);
}

#[test]
fn a_successor_takes_a_history_only_if_it_was_created_for_that() {
    let cluster = start(1);
    let file = path(&cluster, "saved.db");
    let save = format!("snapshot save {file}");
    for line in ["put saved 1", &save, "keyspace create t", "keyspace delete t", "keyspace create t"] {
        run(&cluster, 0, line);
    }
    let load = ["keyspace", "load", "t", &file, "--keep-history"];
    let output = cluster.run(&[0], &load);
    assert!(String::from_utf8_lossy(&output.stderr).contains("create it with --keep-history"), "{output:?}");
    for line in ["keyspace delete t", "keyspace create t --keep-history"] {
        run(&cluster, 0, line);
    }
    assert_eq!(cluster.ok(0, &load), "Keyspace t loaded, at revision 2\n");
}

#[test]
fn a_keyspace_that_is_ahead_of_the_clock_is_succeeded_beyond_its_revision() {
    let cluster = start(1);
    let folder = path(&cluster, "backups");
    let restore = format!("restore {folder} --only=t --bump-revision={}", 1u64 << 52);
    for line in
        ["keyspace create t", &format!("backup {folder}"), "keyspace delete t", "trash empty --all", &restore]
    {
        run(&cluster, 0, line);
    }
    let mut seen = write(&cluster, 0, "t")[1];
    for lines in [&["keyspace delete t", "keyspace create t"][..], &["trash restore keyspace/t --replace"]] {
        lines.iter().for_each(|line| _ = run(&cluster, 0, line));
        seen = assert_beyond(&cluster, 0, "t", seen);
    }
}

/// Returns three members that have not started yet. The clock of the first is a year ahead.
fn with_fast_member() -> Option<Cluster> {
    let mut cluster = Cluster::prepare(setup(3));
    let ahead = program_a_year_ahead(cluster.home())?;
    cluster.set_binary(0, &ahead);
    Some(cluster)
}

#[test]
fn a_fast_clock_does_not_make_the_revisions_of_the_next_restore_fall() {
    let Some(mut cluster) = with_fast_member() else { return };
    cluster.start_all();
    let folder = path(&cluster, "backups");
    for line in ["keyspace create t", &format!("backup {folder}")] {
        run(&cluster, 1, line);
    }
    let mut seen = 1;
    for at in [0, 1] {
        for line in ["keyspace delete t", "trash empty --all", &format!("restore {folder} --only=t")] {
            run(&cluster, at, line);
        }
        seen = assert_beyond(&cluster, at, "t", seen);
    }

    // Of two clocks that differ, either may be the wrong one.
    run(&cluster, 1, "keyspace delete t");
    cluster.stop(2);
    for words in [["keyspace", "create", "t"], ["recover", "m2", "--apply"]] {
        let is_refused = || {
            let output = cluster.run(&[0], &words);
            assert!(!output.status.success(), "{output:?}");
            String::from_utf8_lossy(&output.stderr).contains("synchronize their clocks")
        };
        wait_until!(is_refused(), TIMEOUT, "{words:?} does not name the cause");
    }
}

#[test]
fn a_fast_clock_does_not_decide_the_revision_of_a_restored_snapshot() {
    let Some(mut cluster) = with_fast_member() else { return };
    let source = start(1);
    let file = path(&source, "saved.db");
    run(&source, 0, &format!("snapshot save {file}"));
    (0..3).for_each(|at| assert!(cluster.restore(at, file.as_ref(), &[]).status.success()));
    (0..2).for_each(|at| cluster.launch(at));
    cluster.member_mut(0).says("synchronize their clocks");
    cluster.start_all();
    let seen = assert_beyond(&cluster, 0, "default", 1);
    run(&source, 0, &format!("keyspace create t --snapshot {file}"));
    assert_beyond(&source, 0, "t", seen);
}

#[test]
fn a_backup_that_is_ahead_of_the_clock_is_restored_only_with_a_bump() {
    let cluster = start(1);
    let [folder, file] = ["backups", "saved.db"].map(|name| path(&cluster, name));
    for line in [
        &format!("backup {folder}"),
        &format!("restore {folder} --only=default --as=ahead --bump-revision={}", 1u64 << 52),
        &format!("backup {folder}"),
        &format!("snapshot save {file} --keyspace=ahead"),
    ] {
        run(&cluster, 0, line);
    }
    let offline = Cluster::prepare(setup(1));
    let restore = ["restore", &folder, "--only=ahead", "--as=first"];
    for output in [cluster.run(&[0], &restore), offline.restore(0, file.as_ref(), &[])] {
        assert!(String::from_utf8_lossy(&output.stderr).contains("could be used twice"), "{output:?}");
        assert!(!output.status.success(), "{output:?}");
    }
    assert!(offline.restore(0, file.as_ref(), &["--bump-revision=1000"]).status.success());
    let mut seen = write(&cluster, 0, "ahead")[1];
    for (name, bump) in [("first", 1000), ("second", 2000)] {
        run(&cluster, 0, &format!("restore {folder} --only=ahead --as={name} --bump-revision={bump}"));
        seen = assert_beyond(&cluster, 0, name, seen);
    }
}

#[test]
fn a_restored_cluster_skips_once_no_member_of_0_5_answers_although_a_lease_has_expired() {
    let Some(release) = folder("-0.5") else { return };
    let source = start(1);
    let old = program_of(&release, source.home());
    let file = path(&source, "saved.db");
    run_async(async {
        let raw = source.raw(0);
        raw.call(pb::LeaseGrantRequest { id: 7, ttl: 3 }).await.expect("a lease");
        raw.call(pb::PutRequest { lease: 7, ..raw::put("leased", "1") }).await.expect("a put");
        raw::save_snapshot(&source.endpoint(0), "", file.as_ref()).await.expect("a snapshot");
    });
    let seen = write(&source, 0, "default")[1];
    let mut target = Cluster::prepare(setup(2));
    target.set_binary(1, &old);
    for at in 0..2 {
        assert!(target.restore(at, file.as_ref(), &[]).status.success());
        target.launch(at);
    }
    target.member_mut(0).says("a member runs an earlier release");
    wait_until!(run(&target, 1, "get leased").is_empty(), TIMEOUT, "the lease does not expire");
    target.set_binary(1, program().as_ref());
    target.restart(1);
    target.await_ready(0);
    assert_beyond(&target, 0, "default", seen);
}

fn start_release_0_5(release: &std::path::Path, home: &std::path::Path) -> Cluster {
    Cluster::start(Setup { level: Some(7), ..Setup::new(program_of(release, home), 1) })
}

#[test]
fn a_keyspace_goes_on_beyond_one_that_was_deleted_before_the_upgrade() {
    let Some(release) = folder("-0.5") else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = start_release_0_5(&release, directory.path());
    run(&cluster, 0, "keyspace create t");
    let seen = write(&cluster, 0, "t")[1];
    run(&cluster, 0, "keyspace delete t");
    cluster.stop(0);
    cluster.set_binary(0, program().as_ref());
    cluster.restart(0);
    cluster.member_mut(0).says("the cluster is at level 8");
    run(&cluster, 0, "keyspace create t");
    assert_beyond(&cluster, 0, "t", seen);
}

#[test]
fn a_keyspace_goes_on_beyond_one_that_the_backup_lacks() {
    let [source, target] = [1, 1].map(start);
    let folder = path(&source, "backups");
    for line in [&format!("backup {folder}"), "keyspace create t"] {
        run(&source, 0, line);
    }
    let seen = write(&source, 0, "t")[1];
    for line in [&format!("restore {folder}"), "keyspace create t"] {
        run(&target, 0, line);
    }
    assert_beyond(&target, 0, "t", seen);
}

#[test]
fn a_member_of_release_0_5_loads_nothing_unless_the_operator_chooses_the_revisions() {
    let Some(release) = folder("-0.5") else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = start_release_0_5(&release, directory.path());
    let [file, folder] = ["saved.db", "backups"].map(|name| path(&cluster, name));
    for line in ["put saved 1", "keyspace create t", &format!("snapshot save {file}")] {
        run(&cluster, 0, line);
    }
    run(&cluster, 0, &format!("backup {folder}"));
    let endpoint = format!("--endpoints={}", cluster.endpoint(0));
    for (words, flag) in [
        (["keyspace", "load", "t", &file], "--keep-history"),
        (["keyspace", "create", "u", &format!("--snapshot={file}")], "--keep-history"),
        (["restore", &folder, "--only=default", "--as=v"], "--bump-revision=1000"),
    ] {
        let said = refused(&[&words[..], &[&endpoint]].concat(), 1);
        assert!(said.contains("could use revisions twice"), "{said}");
        ok(&[&words[..], &[&endpoint, flag]].concat());
    }
}

/// Returns a cluster whose member 0 is down and lacks the last writes, and whose others are lost.
fn with_outdated_survivor() -> (Cluster, [i64; 2]) {
    let mut cluster = start(3);
    for line in ["keyspace create t", "put saved 1 --keyspace=t", "get saved --keyspace=t"] {
        run(&cluster, 0, line);
    }
    cluster.stop(0);
    let seen = ["default", "t"].map(|keyspace| write(&cluster, 1, keyspace)[1]);
    (1..3).for_each(|at| cluster.kill(at));
    (cluster, seen)
}

#[test]
fn a_member_that_is_forced_to_go_on_alone_skips_the_lost_revisions() {
    let (mut cluster, [default, named]) = with_outdated_survivor();
    cluster.launch_with(0, &["--force-new-cluster"]);
    cluster.await_ready(0);
    assert_beyond(&cluster, 0, "default", default);
    assert_beyond(&cluster, 0, "t", named);
}

#[test]
fn a_recovered_keyspace_skips_the_lost_revisions() {
    let mut cluster = start(5);
    for line in [
        "keyspace create t",
        "keyspace move t m0 m3 m4",
        "put saved 1 --keyspace=t",
        "get saved --keyspace=t",
    ] {
        run(&cluster, 0, line);
    }
    cluster.stop(0);
    let seen = write(&cluster, 3, "t")[1];
    (3..5).for_each(|at| cluster.kill(at));
    cluster.restart(0);
    run(&cluster, 0, "recover m3 m4 --apply --command-timeout=60s");
    let last = assert_beyond(&cluster, 0, "t", seen);
    cluster.kill(0);
    cluster.restart(0);
    assert_eq!(write(&cluster, 1, "t")[0], last + 1);
    assert_eq!(run(&cluster, 1, "get saved --keyspace=t"), "saved\n1\n");
}
