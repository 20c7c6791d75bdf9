//! `quorate dev` and the client commands, as people run them: real processes, real ports, real files.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use crate::common::{Process, free_ports, ok, quorate, refused, run};
use quorate_harness::process::output;
use quorate_harness::{TIMEOUT, wait_until};
use rustix::process::Signal;

/// Starts a cluster whose temporary directories are made below `temporary`.
fn dev(port: u16, temporary: &Path, more: &[&str]) -> Process {
    let port = port.to_string();
    let mut command = quorate();
    command.env("TMPDIR", temporary).args(["dev", "--client-port", &port]).args(more);
    let mut process = Process::start(&mut command);
    process.prints("Ctrl-C ends it.");
    process
}

fn entries(directory: &Path) -> usize {
    std::fs::read_dir(directory).expect("a directory").count()
}

#[test]
fn a_cluster_answers_every_verb_and_leaves_nothing_behind() {
    let temporary = tempfile::tempdir().expect("directory");
    let port = free_ports(3);
    let mut cluster = dev(port, temporary.path(), &[]);
    assert_eq!(entries(temporary.path()), 1);
    assert_eq!(cluster.output().matches("  leads").count(), 1, "{}", cluster.output());
    let all: Vec<String> = (0..3).map(|at| format!("http://127.0.0.1:{}", port + at * 10)).collect();
    let all = all.join(",");

    read_and_write(&all);
    watch(&all);
    let status = ok(&["status", "--endpoints", &all]);
    assert_eq!(status.lines().count(), 4, "{status}");
    assert_eq!(status.matches(" leader ").count(), 1, "{status}");
    bench(&all);
    bench_kubernetes(&all);

    cluster.stop(Signal::TERM);
    assert_eq!(entries(temporary.path()), 0, "the temporary directory is still there");
    let text = refused(&["get", "a", "--endpoints", &all], 3);
    assert!(text.contains("no endpoint can be reached"), "{text}");
}

fn read_and_write(all: &str) {
    let at = ["--endpoints", all];
    let with = |words: &[&str]| ok(&[words, &at[..]].concat());
    assert_eq!(with(&["put", "a", "1"]), "OK\n");
    let mut put = quorate();
    let mut put = put.args(["put", "a/b"]).args(at).stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
    let child = put.as_mut().expect("the binary starts");
    child.stdin.take().expect("a pipe").write_all(b"two\nlines").expect("written");
    assert!(child.wait().expect("a child").success());

    assert_eq!(with(&["get", "a"]), "a\n1\n");
    assert_eq!(with(&["get", "a", "--prefix"]), "a\n1\na/b\ntwo\nlines\n");
    assert_eq!(with(&["get", "a", "--prefix", "--keys-only", "--limit", "1"]), "a\n\n");
    assert_eq!(with(&["get", "", "--prefix", "--count-only"]), "2\n");
    assert_eq!(with(&["get", "a", "--prefix", "--count-only", "--rev", "2"]), "1\n");
    assert_eq!(with(&["get", "nothing"]), "");
    assert_eq!(with(&["del", "a", "--prefix"]), "2\n");
    assert_eq!(with(&["del", "a", "--prefix"]), "0\n");
    assert_eq!(with(&["get", "a", "--rev", "3"]), "a\n1\n");
    let text = refused(&["get", "a", "--rev", "1000", "--endpoints", all], 1);
    assert!(text.contains("required revision is a future revision"), "{text}");
    let text = refused(&["put", "a", "b", "--lease", "77", "--endpoints", all], 1);
    assert!(text.contains("requested lease not found"), "{text}");
}

fn watch(all: &str) {
    let mut command = quorate();
    command.args(["watch", "a", "--prefix", "--rev", "2", "--prev-kv", "--endpoints", all]);
    let mut watch = Process::start(&mut command);
    let history = "PUT\na\n1\nPUT\na/b\ntwo\nlines\nDELETE\na\n1\na\n\nDELETE\na/b\ntwo\nlines\na/b\n\n";
    watch.prints(history);
    ok(&["put", "a/new", "x", "--endpoints", all]);
    watch.prints("PUT\na/new\nx\n");
    watch.stop(Signal::INT);
    assert_eq!(watch.output(), format!("{history}PUT\na/new\nx\n"));
}

fn bench(all: &str) {
    let load = ["--endpoints", all, "--clients", "8", "--warmup", "10", "--key-space", "100", "--json"];
    let put = ok(&[&["bench", "put", "--total", "200"], &load[..]].concat());
    assert!(put.contains("\"succeeded\":200,") && put.contains("\"errors\":{}"), "{put}");
    assert!(put.contains("\"pid\":"), "the local servers were not found: {put}");
    let range = ok(&[&["bench", "range", "--fill", "--total", "200"], &load[..]].concat());
    assert!(range.contains("\"succeeded\":200,") && range.contains("\"found\":200,"), "{range}");
    let large = ["bench", "put", "--total", "5", "--warmup", "0", "--value-bytes", "1000000"];
    let large = ok(&[&large[..], &["--endpoints", all, "--json"]].concat());
    assert!(large.contains("\"succeeded\":5,"), "{large}");
    let refusal = ["bench", "put", "--total", "5", "--warmup", "0", "--value-bytes", "1600000"];
    let output = run(&[&refusal[..], &["--endpoints", all]].concat());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let text = String::from_utf8(output.stdout).expect("text");
    assert!(text.contains("5 x") && text.contains("etcdserver: request is too large"), "{text}");
}

fn bench_kubernetes(all: &str) {
    let bench = |load: &str| {
        let line = format!("bench kubernetes {load} --key-space 50 --json --endpoints {all}");
        run(&line.split(' ').collect::<Vec<_>>())
    };
    ok(&["put", "/registry/pods/default/real", "x", "--endpoints", all]);
    for (load, expected) in [
        ("update --rate 200 --duration 0.1", r#""succeeded":20,"#),
        ("list --limit 20 --total 2", r#""pages":6,"keys":100,"#),
        ("lease --total 5", r#""succeeded":5,"#),
        ("watch --watchers 7 --watch-streams 3 --total 20", r#""events":140,"#),
        ("mix --clients 8 --total 200", r#""errors":{}"#),
    ] {
        let output = bench(load);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains(expected), "{load}: {output:?}");
    }
    let output = bench("update --prefix /registry");
    assert!(String::from_utf8_lossy(&output.stderr).contains("Nothing was written"), "{output:?}");
    assert_eq!(ok(&["get", "/registry", "--prefix", "--endpoints", all]), "/registry/pods/default/real\nx\n");
}

#[test]
fn named_data_stays() {
    let temporary = tempfile::tempdir().expect("directory");
    let data = temporary.path().join("data");
    let data = data.to_str().expect("text");
    let port = free_ports(1);
    let endpoint = format!("127.0.0.1:{port}");
    for life in 0..2 {
        let mut cluster = dev(port, temporary.path(), &["--nodes", "1", "--data-dir", data]);
        if life == 0 {
            ok(&["put", "kept", "yes", "--endpoints", &endpoint]);
        }
        assert_eq!(ok(&["get", "kept", "--endpoints", &endpoint]), "kept\nyes\n");
        cluster.stop(Signal::INT);
    }
}

#[test]
fn a_taken_port_is_named() {
    let temporary = tempfile::tempdir().expect("directory");
    let port = free_ports(3);
    let taken = std::net::TcpListener::bind(("127.0.0.1", port + 20)).expect("free a moment ago");
    let output =
        quorate().env("TMPDIR", temporary.path()).args(["dev", "--client-port", &port.to_string()]).output();
    let output = output.expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains(&(port + 20).to_string()) && text.contains("--client-port"), "{text}");
    assert_eq!(entries(temporary.path()), 0, "the temporary directory is still there");
    drop(taken);
}

/// Returns the endpoints, separated by commas, of a `quorate dev` cluster whose first client port is `port`.
fn endpoints(port: u16, nodes: u16) -> String {
    (0..nodes).map(|at| format!("127.0.0.1:{}", port + at * 10)).collect::<Vec<_>>().join(",")
}

#[test]
fn a_kept_cluster_moves_to_other_ports_and_to_tls() {
    let temporary = tempfile::tempdir().expect("directory");
    let data = temporary.path().join("data");
    let at = ["--data-dir", data.to_str().expect("text")];
    let port = free_ports(2);
    let mut cluster = dev(port, temporary.path(), &[&at[..], &["--nodes", "2"]].concat());
    ok(&["put", "kept", "yes", "--endpoints", &endpoints(port, 2)]);
    cluster.stop(Signal::INT);

    let port = free_ports(2);
    let mut cluster = dev(port, temporary.path(), &at);
    assert_eq!(ok(&["get", "kept", "--endpoints", &endpoints(port, 2)]), "kept\nyes\n");
    cluster.stop(Signal::INT);

    let port = free_ports(2);
    let mut cluster = dev(port, temporary.path(), &[&at[..], &["--tls"]].concat());
    let file = |name: &str| data.join("tls").join(name).display().to_string();
    let endpoint = format!("https://127.0.0.1:{port}");
    let mut get = vec!["get".to_owned(), "kept".into(), "--endpoints".into(), endpoint];
    get.extend(
        [("--cacert", "ca.pem"), ("--cert", "client.pem"), ("--key", "client-key.pem")]
            .into_iter()
            .flat_map(|(flag, name)| [flag.to_owned(), file(name)]),
    );
    assert_eq!(ok(&get.iter().map(String::as_str).collect::<Vec<_>>()), "kept\nyes\n");
    cluster.stop(Signal::INT);

    let port = free_ports(3).to_string();
    let said = refused(&[&["dev", "--nodes", "3", "--client-port", &port], &at[..]].concat(), 1);
    assert!(said.contains("--nodes 3") && said.contains("has 2"), "{said}");
}

#[test]
fn a_second_cluster_is_told_that_the_port_is_taken() {
    let temporary = tempfile::tempdir().expect("directory");
    let port = free_ports(1);
    let _cluster = dev(port, temporary.path(), &["--nodes", "1"]);
    let words = ["dev", "--nodes", "1", "--client-port", &port.to_string()];
    let said = refused(&words, 1);
    assert!(said.contains(&port.to_string()) && said.contains("--client-port"), "{said}");
    assert!(!said.contains("bootstrapped"), "{said}");
}

#[test]
fn the_others_go_on_when_a_node_is_removed() {
    let temporary = tempfile::tempdir().expect("directory");
    let data = temporary.path().join("data");
    let at = ["--data-dir", data.to_str().expect("text")];
    let port = free_ports(3);
    let all = endpoints(port, 3);
    let mut cluster = dev(port, temporary.path(), &[&at[..], &["--keyspaces", "a"]].concat());
    for (name, left) in [("n2", [0, 20]), ("n1", [20, 20])] {
        remove(name, &all);
        cluster.prints(&format!("{name} was removed from the cluster"));
        let left = left.map(|step| format!("127.0.0.1:{}", port + step)).join(",");
        // The removed member may have been the leader, so wait until both keyspaces accept puts again.
        for keyspace in [&[][..], &["--keyspace", "a"]] {
            let put = [&["put", "after", name, "--endpoints", &left][..], keyspace].concat();
            wait_until!(run(&put).status.success(), TIMEOUT, "{put:?}: {}", cluster.everything());
        }
    }
    cluster.stop(Signal::INT);

    let mut cluster = dev(port, temporary.path(), &at);
    let members = cluster.output().lines().filter(|line| line.starts_with("  n")).count();
    assert_eq!(members, 1, "{}", cluster.output());
    let last = format!("127.0.0.1:{}", port + 20);
    assert_eq!(ok(&["get", "after", "--endpoints", &last]), "after\nn1\n");
    let refused = refused(&["member", "remove", &id("n3", &last), "--endpoints", &last], 1);
    assert!(refused.contains("not enough started members"), "{refused}");
    assert!(cluster.ended().is_none(), "{}", cluster.everything());
    cluster.stop(Signal::INT);
}

/// Returns the id of a member.
fn id(name: &str, endpoints: &str) -> String {
    let members = ok(&["member", "list", "-w", "simple", "--endpoints", endpoints]);
    let member = members.lines().find(|member| member.contains(&format!(", {name},"))).expect("it is listed");
    member.split(',').next().expect("an id").to_owned()
}

/// Drains and removes a member. The drain is forced, because no other member can take its replicas.
fn remove(name: &str, endpoints: &str) {
    let id = id(name, endpoints);
    ok(&["node", "drain", &id, "--force", "--endpoints", endpoints]);
    // `member remove` waits until the cluster's voting members have been connected to each other for a while.
    ok(&["member", "remove", &id, "--endpoints", endpoints]);
}

#[test]
fn a_cluster_ends_with_its_command() {
    let temporary = tempfile::tempdir().expect("directory");
    let port = free_ports(3).to_string();
    let dev = |more: &[&str], script: &str| {
        let mut command = quorate();
        command.env("TMPDIR", temporary.path()).args(["dev", "--client-port", &port]).args(more);
        command.args(["--", "sh", "-c", script]);
        command
    };
    let output = output(&mut dev(&["--tls"], "quorate put a 1 && quorate get a && exit 7"));
    assert_eq!((output.status.code(), output.stdout), (Some(7), b"OK\na\n1\n".to_vec()));
    let mut process =
        Process::start(&mut dev(&["--nodes", "1"], "trap 'exit 3' TERM; sleep 60 & echo begun; wait"));
    process.prints("begun");
    process.signal(Signal::TERM);
    assert_eq!(process.ends().code(), Some(3), "{}", process.everything());
    assert_eq!(entries(temporary.path()), 0, "the temporary directory is still there");
}
