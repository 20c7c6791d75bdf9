//! Tests that a member does not run out of resources, however many clients connect, and however many buckets
//! they ask it to create. Also tests that a member finishes its transfers before it stops.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use quorate_harness::s3::{Client, Failure, Request};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use rustix::process::Signal;

use super::store::{BLOCK_BYTES, Store, content, scaled};
use crate::common::{Process, ok, program, refused, setup};
use crate::released::{folder, program_of};

const LARGE_BYTES: usize = 16 * BLOCK_BYTES;

/// Starts a member under `ulimit` with the arguments `limit`. Does not wait until the member is ready.
fn launch_limited(cluster: &Cluster, at: usize, limit: &str) -> Process {
    let mut shell = quorate_harness::cluster::bare("bash".as_ref());
    Process::start(
        shell.args(["-c", &format!("ulimit {limit}; exec \"$0\" \"$@\""), program()]).args(cluster.words(at)),
    )
}

fn start_limited(cluster: &Cluster, limit: &str) -> Process {
    let mut member = launch_limited(cluster, 0, limit);
    member.says("ready to serve client requests");
    member
}

/// Creates the bucket `public`, with a policy that allows `actions` to anybody, and puts the object `large`.
fn publish(client: &mut Client, actions: &str) {
    client.create_bucket("public").expect("a bucket");
    let policy = format!(
        r#"{{"Statement": {{"Effect": "Allow", "Principal": "*", "Action": [{actions}],
        "Resource": ["arn:aws:s3:::public", "arn:aws:s3:::public/*"]}}}}"#
    );
    client
        .send(&Request::new("PUT", "/public").query("policy", "").body(policy.as_bytes()))
        .expect("a policy");
    client.put("public", "large", &content("large", LARGE_BYTES)).expect("an object");
}

/// Connects, and sends as much of these bytes as the system accepts at once.
fn send(port: u16, bytes: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    socket.set_nonblocking(true).expect("an option");
    _ = socket.write_all(bytes);
    socket.set_nonblocking(false).expect("an option");
    socket.set_read_timeout(Some(TIMEOUT)).expect("an option");
    socket
}

fn head(line: &str, length: usize) -> String {
    let form = if line.starts_with("POST") && !line.contains('?') {
        "multipart/form-data; boundary=x"
    } else {
        "a/b"
    };
    format!("{line} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: {form}\r\nContent-Length: {length}\r\n\r\n")
}

/// Reads from the socket until the answer contains `text`.
fn expect(socket: &mut TcpStream, text: &str) {
    let (mut answer, mut piece) = (String::new(), [0; 1024]);
    while !answer.contains(text) {
        let length = socket.read(&mut piece).unwrap_or(0);
        assert!(length > 0, "no {text:?} in {answer:?}");
        answer += &String::from_utf8_lossy(&piece[..length]);
    }
}

/// Returns the beginning of a multipart form upload: `fields`, and the first `file_bytes` bytes of the file.
fn form(fields: &[(&str, &str)], file_bytes: usize) -> String {
    let field = |(name, value): &(&str, &str)| {
        format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    };
    let file =
        "--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\nContent-Type: a/b\r\n\r\n";
    fields.iter().map(field).collect::<String>() + file + &"f".repeat(file_bytes)
}

/// Returns incomplete requests, which the test's anonymous clients send before they stall.
fn openings() -> Vec<String> {
    let filler = " ".repeat(3 * BLOCK_BYTES);
    vec![
        String::new(),
        format!("GET /public/large HTTP/1.1\r\nA: {}", "a".repeat(30_000)),
        format!("GET /public/large HTTP/1.1\r\nA: {}", "a".repeat(400_000)),
        head("GET /public/large", 0),
        head("GET /public/large", 0),
        head("GET /public", 0).repeat(50),
        head("POST /nowhere?delete", 4 << 20) + &filler,
        head("POST /public?delete", 4 << 20) + &filler,
        head("PUT /public/new", LARGE_BYTES) + &filler,
        head("POST /public", LARGE_BYTES) + &form(&[("key", "new")], 3 * BLOCK_BYTES),
    ]
}

/// Puts a key over a new connection, with etcdctl if it is installed.
fn put_key(cluster: &Cluster) {
    let words = ["--endpoints", &cluster.endpoint(0), "put", "a", "b"];
    match Command::new("etcdctl").env("ETCDCTL_API", "3").arg("--command-timeout=30s").args(words).output() {
        Ok(output) => assert!(output.status.success(), "{output:?}"),
        Err(_) => _ = ok(&words),
    }
}

#[test]
fn strangers_cost_a_member_little_and_other_clients_nothing() {
    let (descriptors, buckets, strangers) = scaled((400, 10, 400), (1_024, 250, 1_000));
    quorate_server::raise_file_limit();
    let cluster = Cluster::prepare(setup(1).with_s3());
    let mut member = start_limited(&cluster, &format!("-n {descriptors}"));
    cluster.create_s3_key(0);
    let mut client = cluster.s3(0);
    publish(&mut client, r#""s3:GetObject", "s3:ListBucket", "s3:PutObject", "s3:DeleteObject""#);
    (1..buckets).for_each(|number| client.create_bucket(&format!("bucket{number}")).expect("a bucket"));
    for number in 0..scaled(30, 1_000) {
        client.put("public", &format!("{number}{}", "k".repeat(1_000)), b"").expect("an object");
    }
    let (before, large, openings) = (member.memory_bytes(), content("large", LARGE_BYTES), openings());
    let (mut open, mut peak) = (Vec::new(), 0);
    // The loop's last iterations open no new connections. They show how much memory the open ones keep using.
    for round in 0..scaled(3, 30) {
        let arriving = (open.len()..strangers).take(scaled(200, 100));
        open.extend(arriving.map(|at| send(cluster.s3_port(0), openings[at % openings.len()].as_bytes())));
        put_key(&cluster);
        let mut newcomer = cluster.s3(0);
        newcomer.create_bucket(&format!("round{round}")).expect("a bucket");
        newcomer.put("bucket1", "large", &large).expect("an upload");
        assert!(newcomer.get("bucket1", "large").expect("a download").is_some_and(|read| read.body == large));
        peak = peak.max(member.memory_bytes());
    }
    let growth = peak.saturating_sub(before);
    println!(
        "{strangers} strangers, {buckets} buckets: {} MB and {} MB more",
        before / 1_000_000,
        growth / 1_000_000
    );
    assert!(growth <= 256_000_000, "{growth}");
    assert!(member.ended().is_none() && !member.said().contains("Too many open files"), "{}", member.said());
}

#[test]
fn silent_connections_to_the_client_port_make_room() {
    let cluster = Cluster::prepare(setup(1));
    let _member = start_limited(&cluster, "-n 200");
    let _silent: Vec<_> = (0..150).map(|_| send(cluster.client_port(0), b"")).collect();
    put_key(&cluster);
}

#[test]
fn the_caller_is_checked_before_a_body_is_kept() {
    let store = Store::of(Cluster::start(setup(1).with_s3()));
    publish(&mut store.cluster.s3(0), r#""s3:GetObject""#);
    let forged = [
        ("key", "k"),
        ("AWSAccessKeyId", quorate_harness::s3::KEY_ID),
        ("policy", "e30="),
        ("signature", "AAAA"),
    ];
    for (opening, code) in [
        (head("POST /public?delete", BLOCK_BYTES), "AccessDenied"),
        (head("POST /bucket?transaction", BLOCK_BYTES), "AccessDenied"),
        (head("PUT /nowhere?lifecycle", BLOCK_BYTES), "AccessDenied"),
        (head("POST /public", BLOCK_BYTES) + &form(&[("key", "k")], 30_000), "AccessDenied"),
        (head("POST /public", BLOCK_BYTES) + &form(&forged, 30_000), "SignatureDoesNotMatch"),
    ] {
        expect(&mut send(store.cluster.s3_port(0), opening.as_bytes()), code);
    }
}

#[test]
fn a_download_needs_little_memory_if_there_is_little() {
    let store = Store::of(Cluster::start(setup(1).with_s3().flag("--request-memory-bytes=1000000")));
    let (mut client, large) = (store.cluster.s3(0), content("large", LARGE_BYTES));
    publish(&mut client, r#""s3:GetObject""#);
    let mut unread = send(store.cluster.s3_port(0), head("GET /public/large", 0).as_bytes());
    expect(&mut unread, "200 OK");
    assert!(
        client.get_range("public", "large", 70_001..3_000_003).expect("a range") == large[70_001..3_000_003]
    );
    drop(unread);
    store.cluster.shows(0, "quorate_budget_used{budget=\"block_bytes\"} 0");
}

#[test]
fn a_stalled_reader_or_writer_is_ended() {
    let store = Store::of(Cluster::start(setup(1).with_s3().flag("--s3-stall-timeout=5s")));
    publish(&mut store.cluster.s3(0), r#""s3:GetObject", "s3:PutObject""#);
    let mut reader = send(store.cluster.s3_port(0), head("GET /public/large", 0).as_bytes());
    let mut writer = send(store.cluster.s3_port(0), (head("PUT /public/new", BLOCK_BYTES) + "a").as_bytes());
    expect(&mut reader, "200 OK");
    expect(&mut writer, "RequestTimeout");
    store.cluster.shows(0, "quorate_budget_used{budget=\"s3_connections\"} 0");
    store.cluster.shows(0, "quorate_budget_used{budget=\"block_bytes\"} 0");
}

#[test]
fn a_member_that_stops_waits_for_transfers_and_for_nothing_else() {
    let mut store = Store::of(Cluster::start(setup(1).with_s3().flag("--s3-stop-timeout=1h")));
    publish(&mut store.cluster.s3(0), r#""s3:PutObject""#);
    let port = store.cluster.s3_port(0);
    let _idle = [
        send(port, b""),
        send(port, b"GET / HT"),
        send(port, head("POST /nowhere?delete", BLOCK_BYTES).as_bytes()),
    ];
    let opening = head("PUT /public/new", 50 * 1024).replacen("\r\n", "\r\nExpect: 100-continue\r\n", 1);
    let mut upload = send(port, opening.as_bytes());
    // Wait until the member has read the request. Before that, it treats the connection as idle.
    expect(&mut upload, "100 Continue");
    store.cluster.member(0).signal(Signal::TERM);
    // Send the body slowly, for longer than a request to a keyspace may take. The stopping member must
    // still finish the upload.
    for _ in 0..50 {
        std::thread::sleep(Duration::from_millis(100));
        upload.write_all(&[0; 1024]).expect("it goes on");
    }
    expect(&mut upload, "200 OK");
    assert!(store.cluster.member_mut(0).ends().success());
}

/// Creates buckets until one is refused, and asserts that the refusal contains the text `limit`. Returns how
/// many buckets were created.
fn create_until_refused(cluster: &Cluster, limit: &str) -> usize {
    let mut client = cluster.s3(0);
    let attempt =
        |number| client.create_bucket(&format!("bucket{number}")).err().map(|failure| (number, failure));
    let (count, failure) = (0..200).find_map(attempt).expect("one is refused");
    assert!(matches!(&failure, Failure::Refused(answer) if answer.text().contains(limit)), "{failure}");
    assert!(refused(&["--endpoints", &cluster.endpoint(0), "keyspace", "create", "more"], 1).contains(limit));
    count
}

#[test]
fn a_group_is_refused_if_another_member_has_no_descriptor() {
    let mut cluster = Cluster::prepare(setup(3).with_s3());
    (0..2).for_each(|at| cluster.launch(at));
    let mut limited = launch_limited(&cluster, 2, "-n 120");
    limited.says("ready to serve client requests");
    cluster.create_s3_key(0);
    assert!(create_until_refused(&cluster, "limit of open files") > 0);
    cluster.s3(2).put("bucket0", "a", b"b").expect("it serves");
    assert!(limited.ended().is_none());
}

fn two_buckets(flag: &str) -> (Cluster, Client) {
    let cluster = Cluster::start(setup(1).with_s3().flag(flag));
    cluster.create_s3_key(0);
    let mut client = cluster.s3(0);
    for bucket in ["careless", "modest"] {
        client.create_bucket(bucket).expect("a bucket");
    }
    (cluster, client)
}

#[test]
fn ever_new_names_stop_only_their_bucket() {
    let (cluster, mut client) = two_buckets("--index-memory=1MiB");
    let name = |number: usize| format!("{number:-<1000}");
    let refusal = (0..1_100).find_map(|number| client.put("careless", &name(number), b"").err());
    assert!(format!("{refusal:?}").contains("--index-memory"), "{refusal:?}");
    client.put("modest", "a", b"").expect("another bucket has room");
    let versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    client
        .send(&Request::new("PUT", "/careless").query("versioning", "").body(versioning))
        .expect("versioning");
    let delete = |number| Request::new("DELETE", &format!("/careless/{}", name(number)));
    assert_eq!([30, 30, 2_000].map(|number| client.send(&delete(number)).is_ok()), [true, false, false]);
    for number in 0..20 {
        client.send(&delete(number).query("versionId", "null")).expect("a deletion");
    }
    (0..4).for_each(|_| _ = cluster.ok(0, &["files", "sweep"]));
    wait_until!(client.put("careless", "a", b"").is_ok(), TIMEOUT, "deletions make no room");
}

#[test]
fn a_full_index_is_named_while_an_upgrade_is_held() {
    let Some(release) = folder("-0.4") else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(Setup::new(program_of(&release, directory.path()), 1).with_s3());
    cluster.create_s3_key(0);
    cluster.s3(0).create_bucket("careless").expect("a bucket");
    cluster.retry(&[0], &["upgrade", "hold"], TIMEOUT);
    cluster.stop(0);
    cluster.set_binary(0, program().as_ref());
    cluster.launch_with(0, &["--index-memory=1MiB"]);
    cluster.await_ready(0);
    let mut client = cluster.s3(0);
    let refusal =
        (0..1_100).find_map(|number| client.put("careless", &format!("{number:-<1000}"), b"").err());
    assert!(format!("{refusal:?}").contains("--index-memory"), "{refusal:?}");
}

#[test]
fn unread_downloads_leave_a_quarter_of_the_memory_to_other_buckets() {
    let (cluster, mut client) = two_buckets("--request-memory-bytes=4194304");
    client.put("careless", "large", &vec![0; 8 << 20]).expect("an object");
    let request = Request::new("GET", "/careless/large");
    let _unread = [(); 14].map(|()| cluster.s3(0).send_unread(&request, 1).expect("sent"));
    // The waiting downloads displace others of their own bucket, although all would fit into the budget.
    let is_displaced = || {
        let metrics = quorate_harness::cluster::metrics(&cluster.endpoint(0)).expect("metrics");
        let (_, count) = metrics.split_once(r#"evictions_total{budget="block_bytes"} "#).expect("the metric");
        !count.starts_with('0')
    };
    client.put("modest", "a", &[0; 20_000]).expect("another bucket has room");
    wait_until!(is_displaced(), TIMEOUT, "one bucket has the whole budget");
}
