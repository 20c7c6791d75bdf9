//! Tests that groups share a member's threads, and do not wait for each other when the member starts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};

use crate::common::{program, setup};
use crate::deletions::puts;
use crate::http::{Exchange, get};

#[test]
#[cfg(target_os = "linux")]
fn the_number_of_threads_does_not_grow_with_groups() {
    const GROUPS: usize = 16;
    let cluster = Cluster::start(setup(1));
    let threads = || fs::read_dir(format!("/proc/{}/task", cluster.member(0).id())).expect("it runs").count();
    let before = threads();
    for number in 0..GROUPS {
        let name = format!("tenant{number}");
        cluster.ok(0, &["keyspace", "create", &name]);
        cluster.retry(&[0], &["put", "k", "v", "--keyspace", &name], TIMEOUT);
    }
    // Leave a margin, because a few temporary threads may be running blocking calls.
    wait_until!(threads() < before + GROUPS / 2, TIMEOUT, "{before} threads became {}", threads());
}

/// Returns the state folders of a member's replicas, except that of the default keyspace.
fn states(cluster: &Cluster, at: usize) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(cluster.data_dir(at)).expect("a directory").flatten();
    entries.filter(|it| it.file_name().to_string_lossy().starts_with("state-")).map(|it| it.path())
}

/// Adds a sparse file of 1 GiB to a replica's state folder, so that the state looks large.
fn enlarge(folder: &Path) {
    fs::File::create(folder.join("padding")).and_then(|file| file.set_len(1 << 30)).expect("a file");
}

/// Makes a replica's state look large, and replaces its file `CURRENT` with a named pipe. Opening the state
/// then blocks until the returned function is called.
fn block(folder: &Path) -> impl FnOnce() + use<> {
    enlarge(folder);
    let current = folder.join("CURRENT");
    let content = fs::read(&current).expect("a file");
    fs::remove_file(&current).expect("removed");
    assert!(Command::new("mkfifo").arg(&current).status().expect("it runs").success());
    move || fs::write(current, content).expect("written")
}

/// Begins a call for the key `k` of the keyspace `slow`. Unlike the command line, this never retries.
fn call(cluster: &Cluster, at: usize, method: &str) -> Exchange {
    let request = format!("POST /v3/kv/{method}");
    Exchange::begin(&cluster.endpoint(at), &request, "quorate-keyspace: slow\r\n", br#"{"key":"aw=="}"#)
}

fn succeeds(call: Exchange) -> String {
    let response = call.finish();
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

#[test]
fn a_group_that_is_slow_to_open_does_not_delay_the_others() {
    let mut cluster = Cluster::start(setup(1));
    let create = |cluster: &Cluster, name| {
        cluster.ok(0, &["keyspace", "create", name]);
        cluster.retry(&[0], &["put", "k", name, "--keyspace", name], TIMEOUT);
    };
    let mut folders = Vec::new();
    for name in ["slow", "deleted", "large", "small"] {
        create(&cluster, name);
        let new = states(&cluster, 0).find(|folder| !folders.contains(folder));
        folders.push(new.expect("a new state"));
    }
    cluster.stop(0);
    let open_slow = block(&folders[0]);
    let open_deleted = block(&folders[1]);
    enlarge(&folders[2]);

    cluster.restart(0);
    let serves = |name| cluster.retry(&[0], &["get", "k", "--keyspace", name], TIMEOUT).contains(name);
    assert!(serves("small") && serves("large"));
    cluster.ok(0, &["trash", "retention", "off"]);
    cluster.ok(0, &["keyspace", "delete", "deleted", "--force", "--command-timeout=30s"]);
    create(&cluster, "new");

    let early = call(&cluster, 0, "range");
    let readiness = |query: &str| get(&cluster.endpoint(0), &format!("/readyz{query}")).body;
    assert!(readiness("").contains("[-]replicas failed"));
    assert_eq!(readiness("?exclude=replicas"), "ok\n");
    open_slow();
    assert!(succeeds(early).contains(r#""version":"1""#));
    wait_until!(readiness("") == "ok\n", TIMEOUT, "{}", readiness(""));

    open_deleted();
    wait_until!(!folders[1].exists(), TIMEOUT, "the deleted state stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_serves_a_keyspace_while_one_of_its_replicas_opens() {
    let mut cluster = Cluster::start(setup(5).with_stable_leader());
    cluster.ok(0, &["keyspace", "create", "slow", "--replicas=3"]);
    let await_reads = |cluster: &Cluster| {
        (0..5).for_each(|at| _ = cluster.retry(&[at], &["get", "k", "--keyspace", "slow"], TIMEOUT));
    };
    await_reads(&cluster);
    let holders = Vec::from_iter((0..5).filter_map(|at| Some((at, states(&cluster, at).next()?))));
    assert_eq!(holders.len(), 3);
    // Block each replica in turn, so that the test covers whichever replica the other members prefer to call.
    for (holder, folder) in holders {
        cluster.stop(holder);
        let open = block(&folder);
        cluster.restart(holder);
        await_reads(&cluster);
        for at in 0..5 {
            succeeds(call(&cluster, at, "put"));
            let transaction = puts(&["slow"], &format!("{holder}/{at}"), 0);
            cluster.raw(at).call(transaction).await.expect("committed");
        }
        open();
        wait_until!(get(&cluster.endpoint(holder), "/readyz").status == 200, TIMEOUT, "it does not open");
        await_reads(&cluster);
    }
    let found = succeeds(call(&cluster, 0, "range"));
    assert!(found.contains(r#""version":"15""#), "each write counts once: {found}");
}

#[test]
fn during_an_upgrade_a_member_serves_only_once_all_its_states_are_read() {
    let Some(release) = crate::files::released::release() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(Setup::new(crate::released::program_of(&release, directory.path()), 1));
    cluster.retry(&[0], &["keyspace", "create", "slow"], TIMEOUT);
    cluster.retry(&[0], &["put", "k", "kept", "--keyspace", "slow"], TIMEOUT);
    cluster.ok(0, &["upgrade", "hold"]);
    cluster.stop(0);
    let open = block(&states(&cluster, 0).next().expect("a state"));
    cluster.set_binary(0, program().as_ref());
    cluster.launch(0);
    std::thread::sleep(Duration::from_secs(2));
    assert!(!cluster.member(0).said().contains("ready to serve"));
    std::thread::spawn(open);
    cluster.await_ready(0);
    assert!(cluster.retry(&[0], &["get", "k", "--keyspace", "slow"], TIMEOUT).contains("kept"));
}

/// A group takes no writes during a leadership transfer, so a transfer to a replica that is still opening
/// would stall the group's writes.
#[test]
fn leaderships_go_to_a_replica_only_once_it_is_open() {
    let mut cluster = Cluster::start(setup(3));
    // The balancer bounds each member's share of leaderships, and nine groups are too many for two members.
    // So m0 must lead some group, wherever it is on the hash ring.
    for name in ["a", "b", "c", "d", "e", "f", "g", "h", "i"] {
        cluster.ok(0, &["keyspace", "create", name]);
        cluster.retry(&[0], &["put", "k", "v", "--keyspace", name], TIMEOUT);
    }
    cluster.stop(0);
    let blocked = Vec::from_iter(states(&cluster, 0).map(|folder| block(&folder)));
    let transfers = |cluster: &Cluster| {
        [1, 2].map(|at| cluster.log(at).matches("the leadership goes to member m0").count())
    };
    let before = transfers(&cluster);
    cluster.restart(0);
    // Wait long enough for the leadership balancer to run, which it does at least every five seconds.
    std::thread::sleep(Duration::from_secs(6));
    assert_eq!(transfers(&cluster), before);
    std::thread::scope(|scope| blocked.into_iter().for_each(|open| _ = scope.spawn(open)));
    wait_until!(transfers(&cluster) != before, TIMEOUT, "{}", cluster.post_mortem());
}
