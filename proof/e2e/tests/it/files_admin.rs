//! Tests the object store as its operator sees it: the command `quorate files`, the JSON endpoints under
//! `/v3/files`, the metrics, and S3 in `quorate dev`.

use std::net::TcpListener;
use std::process::Command;

use quorate_harness::process::output;
use quorate_harness::s3::{Client, List, Request};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::{Process, free_ports, ok, quorate, refused, setup};
use crate::http::{get, post};

/// The size of an object that takes one block.
const OBJECT_BYTES: usize = 100_000;

/// Starts a cluster with the tests' S3 access key, and the bucket `data` with this many objects.
fn filled(members: usize, objects: usize) -> Cluster {
    let cluster = Cluster::start(setup(members).with_s3());
    cluster.create_s3_key(0);
    cluster.ok(0, &["files", "bucket", "create", "data"]);
    let mut s3 = cluster.s3(0);
    for at in 0..objects {
        s3.put("data", &format!("k{at}"), &vec![at as u8; OBJECT_BYTES]).expect("a put");
    }
    let copies = (objects * members.min(3)) as u64;
    wait_until!(total(&cluster, "blocks") == copies, TIMEOUT, "{}", files(&cluster, "status"));
    cluster
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs `quorate files` and returns its output.
fn files(cluster: &Cluster, line: &str) -> String {
    cluster.ok(0, &words(&format!("files {line}")))
}

fn files_json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&files(cluster, &format!("{line} -w json"))).expect("JSON")
}

/// Asserts that `quorate files` fails with an error that contains `text`. Returns its standard output.
fn fails(cluster: &Cluster, line: &str, text: &str) -> String {
    let output = cluster.run(&[0], &words(&format!("files {line}")));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && said.contains(text), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Returns the sum of the field `figure` of `files status` over the members that answer.
fn total(cluster: &Cluster, figure: &str) -> u64 {
    let status = files_json(cluster, "status");
    status["members"].as_array().expect("members").iter().filter_map(|member| member[figure].as_u64()).sum()
}

/// Waits until the status contains this summary. After any change the members recount their missing blocks,
/// and report them as unknown meanwhile.
fn await_summary(cluster: &Cluster, summary: &str) {
    wait_until!(files(cluster, "status").contains(summary), TIMEOUT, "{}", files(cluster, "status"));
}

fn keys(s3: &mut Client) -> Vec<String> {
    s3.list_all("data", List::default()).expect("a listing").into_iter().map(|(key, _)| key).collect()
}

#[test]
fn a_key_has_its_rights_and_its_secret_is_shown_once() {
    let cluster = filled(1, 1);
    let printed = files(&cluster, "key create reader --read da*,other --write logs");
    let values: Vec<&str> = printed.lines().filter_map(|line| Some(line.split_once('=')?.1)).collect();
    let [id, secret] = values[..] else { panic!("{printed}") };
    assert_eq!(printed, format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}\n"));
    files(&cluster, "bucket create logs");
    let mut s3 = Client::new(cluster.s3_port(0), id, secret);
    assert_eq!(keys(&mut s3), ["k0"]);
    s3.put("logs", "a", b"1").expect("it may write there");
    assert_eq!(s3.put("data", "a", b"1").expect_err("it may only read").status(), Some(403));

    assert!(files(&cluster, "key list").contains("read:da* read:other write:logs"));
    let over_http = crate::http::ask(
        &cluster.endpoint(0),
        "POST /v3/files/key/list",
        &format!("Authorization: {}\r\n", quorate_harness::cluster::ADMIN_TOKEN),
        b"{}",
    )
    .body;
    for listed in
        [files(&cluster, "key list"), files(&cluster, "key list -w json"), over_http, cluster.log(0)]
    {
        assert!(!listed.contains(secret), "{listed}");
    }
    fails(&cluster, &format!("key create again --id {id} --secret long-enough"), "exists already");
    fails(&cluster, "key create short --id other --secret abc", "a secret has 8");
    fails(&cluster, "key create own --read .keys", "neither the name of a bucket");
    refused(&words("files key create half --id other"), 2);

    let twin = files_json(&cluster, "key create reader --admin *");
    assert_eq!(twin["grants"], json!([{ "bucket": "*", "access": "admin" }]));
    fails(&cluster, "key delete reader", "several keys are called reader");
    files(&cluster, &format!("key delete {}", twin["id"].as_str().expect("an id")));
    assert_eq!(files(&cluster, "key delete reader"), format!("Key {id} deleted\n"));
    fails(&cluster, "key delete reader", "there is no key reader");
    assert_eq!(s3.get("data", "k0").expect_err("the key is gone").status(), Some(403));
}

#[test]
fn no_member_accepts_a_key_once_it_is_deleted() {
    let cluster = filled(2, 1);
    let mut other = cluster.s3(1);
    other.get("data", "k0").expect("the member has the key in its cache now");
    let token = format!("Authorization: {}\r\n", quorate_harness::cluster::ADMIN_TOKEN);
    let body = json!({ "id": quorate_harness::s3::KEY_ID }).to_string();
    let answer = crate::http::ask(&cluster.endpoint(0), "POST /v3/files/key/delete", &token, body.as_bytes());
    assert_eq!(answer.status, 200, "{answer:?}");
    assert_eq!(other.get("data", "k0").expect_err("the key is gone").status(), Some(403));
}

#[test]
fn a_removed_members_disk_is_named_for_its_access_keys_until_it_is_erased() {
    let mut cluster = filled(2, 0);
    cluster.await_level();
    cluster.retry(&[0], &["member", "remove", &cluster.id(1, 0)], TIMEOUT);
    cluster.bury(1);
    let warnings = || String::from_utf8(cluster.run(&[0], &["status"]).stderr).expect("text");
    wait_until!(warnings().contains("these access keys"), TIMEOUT, "{}", warnings());
    assert!(!warnings().contains(quorate_harness::s3::KEY_ID), "strangers see the key's id");
    cluster.ok(0, &["authority", "erased"]);
    assert!(!warnings().contains("removed member"), "{}", warnings());
}

#[test]
fn buckets_are_created_listed_and_deleted() {
    let cluster = filled(1, 2);
    assert_eq!(files(&cluster, "bucket create a.b-c"), "Bucket a.b-c created\n");
    let listed = files_json(&cluster, "bucket list");
    let row = |bucket: &Value| json!([bucket["name"], bucket["objects"], bucket["replicas"]]);
    let member = u64::from_str_radix(&cluster.id(0, 0), 16).expect("an id");
    let rows: Vec<Value> = listed["buckets"].as_array().expect("buckets").iter().map(row).collect();
    assert_eq!(rows, [json!(["a.b-c", 0, [member]]), json!(["data", 2, [member]])]);
    assert_eq!(cluster.ok(0, &words("keyspace list -w simple")), "");

    fails(&cluster, "bucket create data", "exists already");
    fails(&cluster, "bucket delete data", "delete them first");
    fails(&cluster, "bucket delete nothing", "no such bucket");
    for line in ["bucket create Data", "bucket create 10.0.0.1", "bucket delete .keys", "rename .keys a b"] {
        fails(&cluster, line, "a bucket's name has 3 to 63");
    }
    assert_eq!(files(&cluster, "bucket delete a.b-c"), "Bucket a.b-c deleted\n");
    let answer = post(&cluster.endpoint(0), "/v3/files/bucket/list", "{}").body;
    assert!(answer.contains(r#""name":"data""#) && !answer.contains("a.b-c"), "{answer}");
}

#[test]
fn a_snapshot_says_that_it_leaves_buckets_out() {
    let cluster = filled(1, 0);
    let file = cluster.home().join("snapshot");
    let warns = || {
        let output = cluster.run(&[0], &["snapshot", "save", file.to_str().expect("a path")]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("has buckets")
    };
    assert!(warns());
    files(&cluster, "bucket delete data");
    assert!(!warns());
    cluster.ok(0, &["keyspace", "create", "tenant"]);
    let output = cluster.run(&[0], &["snapshot", "save", file.to_str().expect("a path")]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("access keys and other keyspaces"),
        "{output:?}"
    );
}

#[test]
fn a_rename_replaces_nothing_unless_it_is_told_to() {
    let cluster = filled(1, 0);
    let mut s3 = cluster.s3(0);
    for key in ["in/a", "in/b/c", "inner", "out/a"] {
        s3.put("data", key, key.as_bytes()).expect("a put");
    }
    for (names, text) in [
        ("in/ out/", "--replace"),
        ("inner out/a", "--replace"),
        ("in/ out", "end both names in /"),
        ("in/ in/b/", "one is inside the other"),
        ("none/ other/", "no such object"),
    ] {
        fails(&cluster, &format!("rename data {names}"), text);
    }
    assert_eq!(keys(&mut s3), ["in/a", "in/b/c", "inner", "out/a"]);
    assert_eq!(files(&cluster, "rename data in/ out/ --replace"), "2 objects renamed\n");
    assert_eq!(files(&cluster, "rename data inner outer"), "1 object renamed\n");
    assert_eq!(keys(&mut s3), ["out/a", "out/b/c", "outer"]);
    assert_eq!(s3.get("data", "out/a").expect("a get").expect("an object").text(), "in/a");
}

#[test]
fn only_root_of_the_default_keyspace_administers_the_store() {
    let cluster = filled(1, 0);
    let lines = [
        "key create more --admin *",
        "key list",
        "bucket create more",
        "bucket list",
        "bucket delete data",
        "rename data a b",
        "status",
        "sweep",
        "scrub",
    ];
    cluster.ok(0, &words("keyspace create tenant"));
    for line in lines {
        fails(&cluster, &format!("{line} --keyspace tenant"), "only the default keyspace");
    }
    for line in ["user add root:secret", "user grant-role root root", "user add ann:secret", "auth enable"] {
        cluster.ok(0, &words(line));
    }
    for line in lines {
        fails(&cluster, &format!("{line} --user ann:secret"), "permission denied");
    }
    assert_eq!(post(&cluster.endpoint(0), "/v3/files/key/delete", r#"{"id":"a"}"#).status, 400);
    files(&cluster, "sweep --user root:secret");
}

#[test]
fn scrub_and_sweep_say_what_they_did_and_who_was_missing() {
    let mut cluster = filled(3, 5);
    await_summary(&cluster, "64 volumes: nothing is known to be missing.\n");
    assert_eq!(total(&cluster, "bytes"), 15 * OBJECT_BYTES as u64);
    // The command must wait for the scrub, although its timeout is far shorter than a scrub takes.
    let scrubbed = files(&cluster, "scrub --command-timeout 1ms");
    assert_eq!(scrubbed, "15 blocks verified, 0 damaged, 0 fetched, 0 missing\n");

    cluster.s3(1).delete("data", "k0").expect("a delete");
    assert_eq!(files_json(&cluster, "sweep")["removed"], 0);
    assert_eq!(files(&cluster, "sweep"), "3 blocks removed, 12 kept (1.2 MB), 0 missing\n");
    let metrics = get(&cluster.endpoint(2), "/metrics").body;
    for line in ["blocks 4", "stored_bytes 400000", "swept_blocks_total 1", "missing_blocks 0", "full 0"] {
        assert!(metrics.contains(&format!("\nquorate_files_{line}\n")), "{line}: {metrics}");
    }

    cluster.hang(2, true);
    cluster.await_write(&[0]);
    await_summary(&cluster, "64 volumes: 1 member not answering.\n");
    cluster.kill(2);
    assert!(fails(&cluster, "scrub", "(m2)").starts_with("8 blocks verified"));
    fails(&cluster, "sweep", "(m2)");

    cluster.kill(1);
    let status = fails(&cluster, "status --command-timeout 6s", "the buckets cannot be listed");
    assert!(status.contains("2 members not answering") && status.contains("400 kB"), "{status}");
}

#[test]
fn blocks_that_no_member_has_fail_a_scrub() {
    let mut cluster = filled(1, 3);
    cluster.stop(0);
    std::fs::remove_dir_all(cluster.data_dir(0).join("files")).expect("the blocks");
    cluster.launch_with(0, &["--replace-lost-files"]);
    cluster.await_ready(0);
    let summary = fails(&cluster, "scrub", "3 blocks could not be fetched");
    assert_eq!(summary, "0 blocks verified, 0 damaged, 0 fetched, 3 missing\n");
    await_summary(&cluster, "64 volumes: 3 blocks missing.\n");
    assert!(get(&cluster.endpoint(0), "/metrics").body.contains("\nquorate_files_missing_blocks 3\n"));
    (0..3).for_each(|at| cluster.s3(0).delete("data", &format!("k{at}")).expect("a delete"));
    files(&cluster, "scrub");
}

#[test]
fn a_drain_ends_when_the_blocks_have_left() {
    let cluster = filled(4, 20);
    let drained = cluster.run(&[0], &["node", "drain", &cluster.id(3, 0)]);
    let said = String::from_utf8_lossy(&drained.stderr);
    assert!(drained.status.success() && said.contains(" to fetch"), "{drained:?}");
    let status = files_json(&cluster, "status");
    let figures = |at: usize| json!([status["members"][at]["volumes"], status["members"][at]["blocks"]]);
    assert_eq!([0, 1, 2, 3].map(figures), [[64, 20], [64, 20], [64, 20], [0, 0]].map(|row| json!(row)));
}

fn dev(port: u16, more: &[&str]) -> Command {
    let mut command = quorate();
    command.args(["dev", "--client-port", &port.to_string()]).args(more);
    command
}

/// Starts `quorate dev`. Returns its process and the S3 ports that it has printed.
fn start_dev(port: u16, more: &[&str]) -> (Process, Vec<u16>) {
    let mut process = Process::start(&mut dev(port, more));
    process.prints("Ctrl-C ends it.");
    let printed = process.output();
    let urls = printed.lines().find_map(|line| line.strip_prefix("S3: ")).expect("its endpoints");
    (process, urls.split(' ').filter_map(|url| url.rsplit(':').next()?.parse().ok()).collect())
}

#[test]
fn dev_serves_s3_at_every_node_also_if_a_port_is_taken() {
    let port = free_ports(3);
    let _taken = TcpListener::bind(("127.0.0.1", port + 17)).expect("a free port");
    let said = refused(&["dev", "--client-port", &port.to_string(), "--s3-port", &(port + 7).to_string()], 1);
    assert!(said.contains(&(port + 17).to_string()) && said.contains("--s3-port"), "{said}");

    let (mut cluster, ports) = start_dev(port, &[]);
    assert!(ports[0] == port + 7 && ports[1] != port + 17 && ports[2] == port + 27, "{ports:?}");
    let status = ok(&["files", "status", "--endpoints", &format!("127.0.0.1:{port}")]);
    assert!(status.contains("has not been used yet"), "{status}");
    let s3 = |at: usize| Client::new(ports[at], "quorate", "quorate-dev-secret");
    s3(0).create_bucket("data").expect("a bucket");
    s3(1).put("data", "a", &[1; OBJECT_BYTES]).expect("a put");
    assert_eq!(keys(&mut s3(2)), ["a"]);
    let of_page = |origin| s3(0).send(&Request::new("GET", "/data/a").header("origin", origin)).map(drop);
    assert!(of_page("http://localhost:3000").is_ok());
    assert_eq!(of_page("https://example.org").err().and_then(|it| it.status()), Some(403));
    cluster.stop(Signal::INT);
}

#[test]
fn a_command_keeps_its_credentials_unless_it_asks_for_those_of_dev() {
    let port = free_ports(1);
    let variables = |more: &[&str]| {
        let mut command =
            dev(port, &[&["--nodes", "1", "--s3-port", &(port + 3).to_string()], more].concat());
        command.args(["--", "sh", "-c", "echo $AWS_ACCESS_KEY_ID/$AWS_SESSION_TOKEN/$AWS_ENDPOINT_URL_S3"]);
        command
            .env("AWS_ACCESS_KEY_ID", "own")
            .env("AWS_SESSION_TOKEN", "token")
            .env_remove("AWS_ENDPOINT_URL_S3");
        String::from_utf8(output(&mut command).stdout).expect("text")
    };
    assert_eq!(variables(&[]), "own/token/\n");
    assert_eq!(variables(&["--aws-env"]), format!("quorate//http://127.0.0.1:{}\n", port + 3));
}

/// Runs a script in a shell without the settings of this machine's AWS clients.
fn shell(script: &str) -> std::process::Output {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("sh");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
        command.env_remove(name);
    }
    let none = home.path().join("none");
    command
        .env("AWS_CONFIG_FILE", &none)
        .env("AWS_SHARED_CREDENTIALS_FILE", &none)
        .env("RCLONE_CONFIG", &none);
    output(command.env("AWS_EC2_METADATA_DISABLED", "true").args(["-ec", script]))
}

mod long {
    use super::*;

    #[test]
    fn the_lines_that_dev_prints_work_as_they_stand() {
        for more in [&["--nodes", "1"][..], &["--nodes", "1", "--tls"]] {
            let (mut cluster, _) = start_dev(free_ports(1), more);
            let printed = cluster.output();
            let line =
                |word: &str| printed.lines().map(str::trim).find(|line| line.starts_with(word)).expect(word);
            assert_eq!(line("aws ").contains("https://"), more.contains(&"--tls"));
            let put = printed.lines().find(|line| line.contains(" put greeting hello")).expect("a command");
            assert!(shell(&put.replace("put greeting hello", "files bucket create first")).status.success());
            for (program, is_installed, expected) in [
                ("aws ", "aws --version", "demo"),
                ("python3 ", "python3 -c 'import boto3'", "first"),
                ("rclone ", "rclone version", "first"),
            ] {
                if !shell(is_installed).status.success() {
                    quorate_harness::skip(&format!("`{is_installed}` fails"));
                    continue;
                }
                let output = shell(&format!("{}\n{}", line("export "), line(program)));
                assert!(
                    String::from_utf8_lossy(&output.stdout).contains(expected),
                    "{}: {output:?}",
                    line(program)
                );
            }
            cluster.stop(Signal::INT);
        }
    }
}
