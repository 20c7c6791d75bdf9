//! Backups in another store, partial runs, raised revisions, and the backup of `quorate dev`.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;

use quorate_harness::Process;
use quorate_harness::process::output;
use quorate_harness::redis::Redis;
use quorate_harness::s3::{KEY_ID, List, SECRET};
use serde_json::Value;

use super::{back_up, blank, fails, json, said, single, text};
use crate::common::{free_ports, ok, quorate, refused};
use crate::files::store::{BUCKET, Store, small_blobs};

/// It has characters that URLs and XML must escape.
const PREFIX: &str = "a b/c&ü+";

/// Returns a command for the cluster `store`, whose backups are in `other`.
fn remote(store: &Store, other: &Store, line: &str) -> Command {
    let mut command = quorate();
    command.args(line.split(' ')).arg(format!("s3://{BUCKET}/{PREFIX}/"));
    command.args(["-w=json", "--endpoints", &store.cluster.endpoint(0)]);
    command.envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)]);
    command.env("AWS_ENDPOINT_URL_S3", other.cluster.s3_url(0)).env_remove("AWS_SESSION_TOKEN");
    command
}

fn succeeds(mut command: Command) -> Value {
    let output = output(&mut command);
    assert!(output.status.success(), "{output:?}");
    json(&String::from_utf8_lossy(&output.stdout))
}

fn assert_refused(command: &mut Command, why: &str) {
    let output = output(command);
    assert!(output.status.code() == Some(1) && said(&output).contains(why), "{why}: {output:?}");
}

fn keys_in(other: &Store, folder: &str) -> Vec<String> {
    let listed = other.cluster.s3(0).list_all(BUCKET, List::default()).expect("a listing");
    listed.into_iter().map(|(key, _)| key).filter(|key| key.contains(folder)).collect()
}

#[test]
fn a_prune_in_another_store_waits_for_a_run_and_removes_a_killed_one() {
    let store = &blank(1);
    let other = &single();
    assert_refused(&mut remote(store, other, "backup list"), "is not a folder of `quorate backup`");
    for (secret, why) in [("", "needs the variable AWS_SECRET"), ("wrong", "SignatureDoesNotMatch")] {
        assert_refused(remote(store, other, "backup").env("AWS_SECRET_ACCESS_KEY", secret), why);
    }
    let run = succeeds(remote(store, other, "backup"));
    let lock = format!("{PREFIX}/locks/shared-1");
    let blob = format!("{PREFIX}/blobs/00/{:032x}", 1);
    for key in [&lock, &blob, &format!("{PREFIX}/runs/29990101T000000.000Z/keyspace-default.db")] {
        other.cluster.s3(0).put(BUCKET, key, b"").expect("stored");
    }
    let mut prune = Process::start(&mut remote(store, other, "backup prune --keep=1"));
    prune.says("waiting for another command");
    assert_eq!(succeeds(remote(store, other, "backup verify --run=latest"))["runs"][0], run["run"]);
    assert_eq!(keys_in(other, "/blobs/").len(), 1);
    other.cluster.s3(0).delete(BUCKET, &lock).expect("deleted");
    prune.ends_with(0, &[]);
    assert_eq!(["/blobs/", "/locks/", "/runs/2999"].map(|folder| keys_in(other, folder).len()), [0; 3]);
}

/// Starts a gateway before `other` that answers each `HEAD` of a manifest with a bare 404. Returns its URL.
fn gateway_without_route(other: &Store) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let port = other.cluster.s3_port(0);
    let relay = move |mut client: TcpStream| -> std::io::Result<()> {
        let mut store = TcpStream::connect(("127.0.0.1", port))?;
        let mut answers = store.try_clone()?;
        let mut back = client.try_clone()?;
        std::thread::spawn(move || std::io::copy(&mut answers, &mut back));
        let mut buffer = [0; 8192];
        while let read @ 1.. = client.read(&mut buffer)? {
            let request = String::from_utf8_lossy(&buffer[..read]);
            match request.starts_with("HEAD ") && request.contains("/manifest ") {
                true => client.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n")?,
                false => store.write_all(&buffer[..read])?,
            }
        }
        store.shutdown(Shutdown::Both)
    };
    std::thread::spawn(move || {
        listener.incoming().flatten().for_each(|client| drop(std::thread::spawn(move || relay(client))))
    });
    url
}

#[test]
fn a_bare_404_makes_a_prune_delete_nothing() {
    let store = &single();
    let other = &single();
    store.fill(BUCKET, &small_blobs("object", 2));
    succeeds(remote(store, other, "backup"));
    let before = keys_in(other, PREFIX);
    let mut prune = remote(store, other, "backup prune --keep=3");
    let output = output(prune.env("AWS_ENDPOINT_URL_S3", gateway_without_route(other)));
    assert_eq!(keys_in(other, PREFIX), before, "{output:?}");
    assert!(output.status.code() == Some(1) && said(&output).contains("answers 404"), "{output:?}");
}

#[test]
fn a_partial_run_neither_hides_nor_displaces_a_whole_one() {
    let store = single();
    let cluster = &store.cluster;
    let ask = |line: &str| json(&cluster.ok(0, &Vec::from_iter(line.split(' ').chain(["-w=json"]))));
    assert_eq!(ask("keyspace create tenant --quota=1Gi")["quota_bytes"], 1 << 30);
    let (folder, whole) = back_up(cluster);
    let dir = text(&folder);
    let recorded = ask("status")[0]["last_backup_ms"].as_u64().expect("a time");
    let partial = ask(&format!("backup {dir} --only=tenant"));
    assert!(partial["state"] == "partial" && partial["groups"] == 1, "{partial}");
    assert_eq!(ask("status --groups")["last_backup_ms"], recorded);
    fails(cluster, &["backup", dir, "--only=app/none"], &["the cluster has no app/none"]);
    assert!(ok(&["backup", "prune", dir, "--keep=1"]).starts_with("Deleted 0 runs"));
    assert_eq!(ask(&format!("restore {dir} --only=keyspace/tenant --as=copy"))["run"], partial["run"]);
    assert_eq!(ask(&format!("restore {dir} --only={BUCKET} --as=copy"))["run"], whole["run"]);
    assert_eq!(json(&blank(1).cluster.ok(0, &["restore", dir, "-w=json"]))["run"], whole["run"]);
}

#[test]
fn a_restore_raises_the_revision_of_every_keyspace() {
    let store = blank(1);
    let keyspaces = ["--keyspace=default", "--keyspace=tenant"];
    store.cluster.ok(0, &["keyspace", "create", "tenant"]);
    for keyspace in keyspaces {
        store.cluster.ok(0, &["put", "a", "1", keyspace]);
    }
    let (folder, _) = back_up(&store.cluster);
    let target = blank(1);
    for _ in 0..2 {
        target.cluster.ok(0, &["restore", text(&folder), &format!("--bump-revision={}", 1u64 << 58)]);
    }
    for keyspace in keyspaces {
        let read = json(&target.cluster.ok(0, &["get", "a", keyspace, "-w=json"]));
        assert!(read["header"]["revision"].as_i64() == Some(2 + (1 << 58)) && read["count"] == 1, "{read}");
        fails(&target.cluster, &["get", "a", "--rev=2", keyspace], &["compacted"]);
    }
}

#[test]
fn an_application_is_restored_with_its_login_and_only_its_resources() {
    let [source, target] = [(); 2].map(|()| blank(1));
    let ask = |store: &Store, line: &str| {
        json(&store.cluster.ok(0, &Vec::from_iter(line.split(' ').chain(["-w=json", "--user=root:word"]))))
    };
    for store in [&source, &target] {
        for line in ["user add root:word", "auth enable --all-keyspaces"] {
            store.cluster.ok(0, &Vec::from_iter(line.split(' ')));
        }
    }
    for name in ["shop", "shopping"] {
        ask(&source, &format!("app create {name} --cache-memory=0"));
        ask(&source, &format!("files bucket create {name}-photos"));
    }
    let folder = source.cluster.home().join("backups");
    let dir = text(&folder);
    assert_eq!(ask(&source, &format!("backup {dir} --only=app/shop"))["groups"], 3);
    ask(&source, &format!("backup {dir}"));
    let expected = Value::from(["keyspace shop", "bucket shop", "bucket shop-photos", "application shop"]);
    assert_eq!(ask(&target, &format!("restore {dir} --only=app/shop"))["restored"], expected);
    assert_eq!(ask(&target, "app show shop")["logins"], ask(&source, "app show shop")["logins"]);
}

mod long {
    use super::*;

    #[test]
    fn a_backup_in_another_store_is_incremental_and_restores() {
        let store = &single();
        let other = &single();
        let mut objects = small_blobs("object", 20);
        objects.insert("large".into(), 17 << 20);
        assert_refused(&mut remote(other, other, "backup"), "in the cluster that is saved");
        store.fill(BUCKET, &objects);
        succeeds(remote(store, other, "backup"));
        store.cluster.s3(0).delete(BUCKET, &objects.pop_last().expect("an object").0).expect("deleted");
        let second = succeeds(remote(store, other, "backup"));
        assert!(second["copied_bytes"].as_u64().is_some_and(|copied| copied < 1 << 20), "{second}");
        assert_eq!(keys_in(other, "/blobs/").len(), 21);
        assert_eq!(succeeds(remote(store, other, "backup prune --keep=1"))["kept"][0], second["run"]);
        let blobs = keys_in(other, "/blobs/");
        assert_eq!(blobs.len(), 20);
        succeeds(remote(store, other, "backup verify"));
        let target = &blank(1);
        succeeds(remote(target, other, "restore"));
        target.verify(0, BUCKET, &objects);
        let (_, name) = blobs[0].split_once("/blobs/").expect("a blob");
        other.cluster.s3(0).put(BUCKET, &format!("{PREFIX}/blobs/{name}"), b"").expect("stored");
        assert_refused(&mut remote(store, other, "backup verify --run=latest"), "is damaged");

        let s3 = &mut other.cluster.s3(0);
        let (_, name) = blobs[1].split_once("/blobs/").expect("a blob");
        let key = format!("{PREFIX}/blobs/{name}");
        let size = s3.get(BUCKET, &key).expect("an answer").expect("the blob").body.len();
        s3.put(BUCKET, &key, &vec![0; size]).expect("stored");
        succeeds(remote(store, other, "backup"));
        succeeds(remote(store, other, "backup verify"));
    }

    #[test]
    fn a_backup_of_dev_restores_into_a_new_dev_but_not_over_data_or_users() {
        let home = tempfile::tempdir().expect("a directory");
        let dev = |name| {
            let port = free_ports(3);
            let words = ["dev", "--client-port", &port.to_string(), "--data-dir"];
            let mut process = Process::start(quorate().args(words).arg(home.path().join(name)));
            process.prints("Ctrl-C ends it.");
            let endpoint = format!("--endpoints=127.0.0.1:{port}");
            let cache = json(&ok(&["cache", "list", "-w=json", &endpoint]))["caches"][0]["port"].as_u64();
            (process, endpoint, cache.expect("a port") as u16)
        };
        let call = |port, line| Redis::connect(port).expect("it listens").call(line);
        let folder = home.path().join("backups");
        let (old, endpoint, port) = dev("old");
        call(port, "SET greeting hello");
        ok(&["backup", text(&folder), &endpoint]);
        drop(old);
        let (_new, endpoint, port) = dev("new");
        let restore = ["restore", text(&folder), &endpoint];
        for (change, undo) in [("SET a 1", "DEL a"), ("ACL SETUSER reader", "ACL DELUSER reader")] {
            call(port, change);
            assert!(refused(&restore, 1).contains("the cache is in use"));
            assert_eq!(call(port, undo), "1");
        }
        ok(&restore);
        let is_back = || Redis::connect(port).is_ok_and(|mut redis| redis.call("GET greeting") == "hello");
        quorate_harness::wait_until!(is_back(), quorate_harness::TIMEOUT, "the key is missing");
    }
}
