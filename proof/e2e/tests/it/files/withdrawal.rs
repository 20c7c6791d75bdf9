//! A withdrawn right ends at every member at once, also for transfers that have begun.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_harness::s3::{Client, Request};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::store::{BLOCK_BYTES, BUCKET, Store, content};

/// Lets everybody read and write, under a further condition.
fn allow_everybody(store: &Store, condition: &str) {
    let policy = format!(
        r#"{{"Statement": [{{"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"],
            "Resource": "arn:aws:s3:::bucket/*"{condition}}}]}}"#
    );
    let put = Request::new("PUT", "/bucket").query("policy", "").body(policy.as_bytes());
    store.roaming(0).retry(|client| client.send(&put));
}

fn delete_policy(store: &Store) {
    store.cluster.s3(0).send(&Request::new("DELETE", "/bucket").query("policy", "")).expect("deleted");
}

/// Sends the head of a request. Each of the further `headers` ends with a line break.
fn begin(port: u16, line: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let head = format!("{line} HTTP/1.1\r\nhost: 127.0.0.1:{port}\r\nconnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).expect("sent");
    stream
}

/// Reads the head of the next answer, and returns its status.
fn status(mut stream: &TcpStream) -> u16 {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).expect("an answer");
        head.extend(byte);
    }
    String::from_utf8_lossy(&head[9..12]).parse().expect("a status")
}

fn read_unsigned(store: &Store, at: usize, headers: &str) -> u16 {
    status(&begin(store.cluster.s3_port(at), "GET /bucket/k", headers))
}

fn alone() -> Store {
    Store::of(Cluster::start(Store::setup(1, "raft")))
}

#[test]
fn a_changed_policy_holds_at_every_member() {
    let store = Store::start("raft");
    store.roaming(0).retry(|client| client.put(BUCKET, "k", b"data"));
    allow_everybody(&store, "");
    wait_until!(read_unsigned(&store, 1, "") == 200, TIMEOUT, "it is not public");
    delete_policy(&store);
    assert_eq!(read_unsigned(&store, 1, ""), 403);
}

#[test]
fn a_bucket_does_not_get_the_policy_of_a_deleted_one() {
    let store = alone();
    let mut client = store.cluster.s3(0);
    allow_everybody(&store, "");
    assert_eq!(read_unsigned(&store, 0, ""), 403);
    // Unlike S3's requests, these commands pass the member's cache by.
    store.cluster.ok(0, &["files", "bucket", "delete", BUCKET]);
    store.cluster.ok(0, &["files", "bucket", "create", BUCKET]);
    client.put(BUCKET, "k", b"secret").expect("stored");
    assert_eq!(read_unsigned(&store, 0, ""), 403);
}

#[test]
fn an_upload_fails_if_its_right_is_withdrawn_before_its_body_has_arrived() {
    let store = alone();
    allow_everybody(&store, "");
    let headers = "content-length: 4\r\nexpect: 100-continue\r\n";
    let mut upload = begin(store.cluster.s3_port(0), "PUT /bucket/k", headers);
    assert_eq!(status(&upload), 100);
    delete_policy(&store);
    upload.write_all(b"late").expect("sent");
    assert_eq!(status(&upload), 403);
    assert!(store.cluster.s3(0).get(BUCKET, "k").expect("an answer").is_none());
}

#[test]
fn a_download_ends_with_its_key_also_if_the_id_is_used_again() {
    let store = alone();
    // This is more than the buffers of a connection hold.
    let size = 48 * BLOCK_BYTES;
    store.roaming(0).retry(|client| client.put(BUCKET, "k", &content("k", size)));
    let create = |secret| {
        let words = ["files", "key", "create", "reader", "--read=*", "--id=reader", "--secret", secret];
        store.cluster.ok(0, &words);
    };
    create("the-first-secret");
    let port = store.cluster.s3_port(0);
    let url = Client::new(port, "reader", "the-first-secret").presign("/bucket/k", 600);
    let mut download = begin(port, &format!("GET {url}"), "");
    assert_eq!(status(&download), 200);
    store.cluster.ok(0, &["files", "key", "delete", "reader"]);
    create("the-second-secret");
    let mut body = Vec::new();
    _ = download.read_to_end(&mut body);
    assert!(body.len() < size);
}

#[test]
fn the_address_of_an_unlisted_proxy_allows_nothing() {
    let store = alone();
    store.roaming(0).retry(|client| client.put(BUCKET, "k", b"data"));
    allow_everybody(&store, r#", "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}"#);
    assert_eq!(read_unsigned(&store, 0, ""), 200);
    assert_eq!(read_unsigned(&store, 0, "x-forwarded-for: 192.0.2.1\r\n"), 403);
}

#[test]
fn a_form_is_refused_if_it_asks_for_protection_after_its_file() {
    let store = alone();
    allow_everybody(&store, "");
    for (last, expected) in [("submit", 204), ("X-Amz-Server-Side-Encryption", 400)] {
        let field =
            |name| format!("--b\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\nAES256\r\n");
        let form = ["key", "file", last].map(field).concat() + "--b--\r\n";
        let headers =
            format!("content-type: multipart/form-data; boundary=b\r\ncontent-length: {}\r\n", form.len());
        let mut upload = begin(store.cluster.s3_port(0), "POST /bucket", &headers);
        upload.write_all(form.as_bytes()).expect("sent");
        assert_eq!(status(&upload), expected, "{last}");
    }
}
