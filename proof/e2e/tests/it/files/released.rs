//! Tests that all objects written by release 0.3 are readable, and that members of that release can be
//! upgraded one by one while clients write.
//!
//! The release's [`folder`] contains its binary, the data directories left by a killed `quorate dev`, and a
//! description of their data (`content.json`).

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_harness::s3::{Client, Failure, Request, Response, elements};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_protocol::Levels;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use super::comparison;
use super::store::{BLOCK_BYTES, BUCKET, INLINE_BYTES, Objects, Roaming, SetOnDrop, Store, content};
use crate::common::{Process, free_ports, ok, program, quorate};
use crate::released::{folder, levels, program_of, unpack};

const VERSIONED: &str = "versioned";

pub fn release() -> Option<PathBuf> {
    folder("-0.3")
}

/// Sends a GET request, and repeats it as long as it fails transiently, as it does while there is no leader.
fn get(client: &mut Client, path: &str, query: &[(&str, &str)]) -> Response {
    let request =
        query.iter().fold(Request::new("GET", path), |request, (name, value)| request.query(name, value));
    let mut answer = client.send(&request);
    let mut is_final = || {
        if answer.as_ref().is_err_and(|failure| failure.is_transient()) {
            answer = client.send(&request);
            return false;
        }
        true
    };
    wait_until!(is_final(), TIMEOUT, "{path} is not served");
    answer.unwrap_or_else(|failure| panic!("{path}: {failure}"))
}

/// Returns the raw content of each XML element with this name, including its child elements.
fn sections<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (opening, closing) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&opening).skip(1).filter_map(|rest| Some(rest.split_once(&closing)?.0)).collect()
}

fn text(xml: &str, name: &str) -> String {
    elements(xml, name).pop().unwrap_or_else(|| panic!("no {name} in {xml}"))
}

/// Describes an object version in the form of `content.json`. `listed` is its entry in a listing.
fn describe_version(client: &mut Client, bucket: &str, listed: &str) -> (String, Value) {
    let (key, version) = (text(listed, "Key"), text(listed, "VersionId"));
    let path = format!("/{bucket}/{key}");
    let object = get(client, &path, &[("versionId", &version)]);
    let tagging = get(client, &path, &[("versionId", &version), ("tagging", "")]).text();
    let tag = |tag| json!({ "Key": text(tag, "Key"), "Value": text(tag, "Value") });
    let own =
        |(name, value): &(String, String)| Some((name.strip_prefix("x-amz-meta-")?.into(), json!(value)));
    let described = json!({
        "sha256": String::from_iter(Sha256::digest(&object.body).iter().map(|byte| format!("{byte:02x}"))),
        "etag": object.etag(),
        "modified": format!("{}+00:00", text(listed, "LastModified")[..19].replace('T', " ")),
        "type": object.header("content-type"),
        "metadata": Map::from_iter(object.headers.iter().filter_map(own)),
        "tags": Vec::from_iter(sections(&tagging, "Tag").into_iter().map(tag)),
    });
    (format!("{bucket}/{key} {version}"), described)
}

/// Describes the whole content of the object store, as one member serves it, in the format of `content.json`.
fn describe(client: &mut Client) -> Map<String, Value> {
    let mut found = Map::new();
    for bucket in elements(&get(client, "/", &[]).text(), "Name") {
        let path = format!("/{bucket}");
        let versions = get(client, &path, &[("versions", "")]).text();
        found.extend(sections(&versions, "Version").iter().map(|it| describe_version(client, &bucket, it)));
        let markers = sections(&versions, "DeleteMarker").into_iter().map(|marker| text(marker, "Key"));
        found.insert(format!("{bucket} markers"), markers.collect());
        let uploads = get(client, &path, &[("uploads", "")]).text();
        let with_parts = |upload| {
            let (key, id) = (text(upload, "Key"), text(upload, "UploadId"));
            json!([
                key,
                elements(&get(client, &format!("{path}/{key}"), &[("uploadId", &id)]).text(), "ETag")
            ])
        };
        found.insert(
            format!("{bucket} uploads"),
            sections(&uploads, "Upload").into_iter().map(with_parts).collect(),
        );
    }
    let policy = get(client, "/plain", &[("policy", "")]).body;
    found.insert("policy".into(), serde_json::from_slice(&policy).expect("JSON"));
    let rule = |rule| {
        let days: u32 = text(rule, "Days").parse().expect("a number");
        let (id, prefix, status) = (text(rule, "ID"), text(rule, "Prefix"), text(rule, "Status"));
        json!({ "ID": id, "Expiration": { "Days": days }, "Filter": { "Prefix": prefix }, "Status": status })
    };
    let rules = get(client, "/plain", &[("lifecycle", "")]).text();
    found.insert("lifecycle".into(), sections(&rules, "Rule").into_iter().map(rule).collect());
    found
}

/// The cluster is started twice. The first start raises the cluster's level, so the second start reads data
/// that the current release has written at the new level.
#[test]
fn the_data_of_release_0_3_open_whole() {
    let Some(release) = release() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    unpack(&release, "raft", directory.path());
    let saved = std::fs::read(release.join("content.json")).expect("content.json");
    let saved: Map<String, Value> = serde_json::from_slice(&saved).expect("JSON");
    for start in 0..2 {
        let port = free_ports(3);
        let ports = [format!("--client-port={port}"), format!("--s3-port={}", port + 3)];
        let mut dev =
            Process::start(quorate().arg("dev").args(ports).arg("--data-dir").arg(directory.path()));
        dev.prints("Ctrl-C ends it");
        let endpoints = [0, 10, 20].map(|far| format!("127.0.0.1:{}", port + far)).join(",");
        let command = |words: &[&str]| ok(&[words, &["--endpoints", &endpoints]].concat());
        let mut found =
            describe(&mut Client::new(port + 3 + 10 * start, "releasedkey", "released-secret-0123456789"));
        found.insert("keys".into(), command(&["get", "/app/", "--prefix"]).into());
        found.insert("tenant".into(), command(&["get", "", "--prefix", "--keyspace", "tenant"]).into());
        assert_eq!(found.len(), saved.len(), "{:?}", found.keys());
        saved.iter().for_each(|(name, value)| assert_eq!(found.get(name), Some(value), "{name}"));
        wait_until!(
            levels(&command(&["upgrade"])) == [Levels::OWN.max; 3],
            TIMEOUT,
            "{}",
            command(&["upgrade"])
        );
        let is_counted = || !command(&["files", "bucket", "list", "-w", "json"]).contains("\"bytes\":null");
        wait_until!(is_counted(), TIMEOUT, "{}", command(&["files", "bucket", "list"]));
        dev.stop(rustix::process::Signal::INT);
    }
}

/// Writes and reads objects of all sizes, and returns them. Meanwhile it changes one key of another bucket,
/// and alternately enables and suspends that bucket's versioning. So that key gets both versions with ids and
/// S3's `null` versions.
fn load(writer: usize, mut roaming: Roaming, rounds: &AtomicUsize, is_enough: &AtomicBool) -> Objects {
    let mut objects = Objects::new();
    for round in (0..).take_while(|_| !is_enough.load(Ordering::SeqCst)) {
        let size = if round % 16 == 0 { BLOCK_BYTES + 1 } else { [100, INLINE_BYTES + 1][round % 2] };
        let key = format!("{writer}/{round:05}");
        roaming.retry(|client| client.put(BUCKET, &key, &content(&key, size)));
        let read = roaming.retry(|client| client.get(BUCKET, &key));
        assert!(read.is_some_and(|read| read.body == content(&key, size)), "{key} is wrong");
        objects.insert(key, size);

        let status = ["Enabled", "Suspended"][round / 2 % 2];
        let versioning =
            format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
        let set = Request::new("PUT", &format!("/{VERSIONED}")).query("versioning", "");
        roaming.retry(|client| client.send(&set.clone().body(versioning.as_bytes())));
        roaming.retry(|client| match round % 3 {
            0 => client.delete(VERSIONED, "key"),
            _ => client.put(VERSIONED, "key", b"x").map(drop),
        });
        rounds.fetch_add(1, Ordering::SeqCst);
    }
    objects
}

/// Waits until `quorate status` succeeds and reports that the last member is not upgraded yet.
fn await_status_of_mixed_releases(cluster: &Cluster) {
    let is_right = || {
        let output = cluster.run(&[0], &["status"]);
        output.status.success() && String::from_utf8_lossy(&output.stderr).contains("without a report: m2.")
    };
    wait_until!(is_right(), TIMEOUT, "{:?}", cluster.run(&[0], &["status"]));
}

/// Checks that a cluster at level 5 refuses S3 Object Lock, which a replica of release 0.3 would not enforce.
fn assert_locks_are_refused(client: &mut Client) {
    let lock = b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
        </ObjectLockConfiguration>";
    get(client, "/", &[]);
    for request in [
        Request::new("PUT", "/locked").header("x-amz-bucket-object-lock-enabled", "true"),
        Request::new("PUT", &format!("/{VERSIONED}")).query("object-lock", "").body(lock),
    ] {
        let Err(Failure::Refused(answer)) = client.send(&request) else { panic!("it is not refused") };
        assert!(answer.status == 501 && answer.text().contains("quorate upgrade"), "{answer:?}");
    }
    assert!(!get(client, "/", &[]).text().contains("locked"), "the bucket exists without its lock");
}

#[test]
fn members_of_release_0_3_are_upgraded_and_go_back_while_clients_write() {
    const WRITERS: usize = 2;
    let Some(release) = release() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let (old, new) = (&*program_of(&release, directory.path()), Path::new(program()));
    let mut store = Store::of(Cluster::start(Setup::new(old, 3).with_s3().flag(comparison::FLAG)));
    store.create_bucket(VERSIONED);
    store.cluster.retry(&[0], &["upgrade", "hold"], TIMEOUT);
    let (rounds, is_enough) = (&AtomicUsize::new(0), &AtomicBool::new(false));
    let objects: Objects = std::thread::scope(|scope| {
        let stop = SetOnDrop(is_enough);
        let spawn = |writer| {
            let roaming = store.roaming(writer);
            scope.spawn(move || load(writer, roaming, rounds, is_enough))
        };
        let writers: Vec<_> = (0..WRITERS).map(spawn).collect();
        let let_work = || {
            let before = rounds.load(Ordering::SeqCst);
            wait_until!(rounds.load(Ordering::SeqCst) > before + 2 * WRITERS, TIMEOUT, "nothing is written");
        };
        let_work();
        for (at, program) in [(0, new), (1, new), (2, new), (0, old), (0, new)] {
            store.cluster.stop(at);
            let_work();
            store.cluster.set_binary(at, program);
            store.cluster.restart(at);
            let_work();
            if at == 1 {
                await_status_of_mixed_releases(&store.cluster);
            }
        }
        let table = |store: &Store| store.cluster.retry(&[0, 1, 2], &["upgrade"], TIMEOUT);
        assert_eq!(levels(&table(&store)), [5; 3]);
        assert_locks_are_refused(&mut store.cluster.s3(1));
        store.cluster.retry(&[0], &["upgrade", "resume"], TIMEOUT);
        wait_until!(levels(&table(&store)) == [Levels::OWN.max; 3], TIMEOUT, "{}", table(&store));
        let_work();
        drop(stop);
        writers.into_iter().flat_map(|writer| writer.join().expect("it succeeds")).collect()
    });
    (0..3).for_each(|at| store.verify(at, BUCKET, &objects));
    comparison::assert_all_agree(&store.cluster);
    // Each member lists the versions from its own replica. A version id depends on all earlier changes, so
    // equal ids show that the replicas have applied the same changes.
    let versions = [0, 1, 2].map(|at| {
        let listing = get(&mut store.cluster.s3(at), &format!("/{VERSIONED}"), &[("versions", "")]);
        elements(&listing.text(), "VersionId")
    });
    assert!(versions[0] == versions[1] && versions[1] == versions[2], "{versions:?}");
    assert!(versions[0].iter().filter(|id| *id == "null").count() <= 1, "{versions:?}");
}
