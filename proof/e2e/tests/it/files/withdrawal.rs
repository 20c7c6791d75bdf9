//! A withdrawn right ends at every member at once, also for transfers that have begun.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_harness::proxy::Proxies;
use quorate_harness::s3::{Client, Request};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::store::{BLOCK_BYTES, BUCKET, Store, content};
use crate::http::{Exchange, post};

/// Lets everybody read and write, under a further condition.
fn allow_everybody(store: &Store, condition: &str) {
    let policy = format!(
        r#"{{"Statement": [{{"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"],
            "Resource": "arn:aws:s3:::bucket/*"{condition}}}]}}"#
    );
    let put = Request::new("PUT", "/bucket").query("policy", "").body(policy.as_bytes());
    store.roaming(0).retry(|client| client.send(&put));
}

/// Lets everybody do these actions on the objects of a bucket. The second member is asked first.
fn allow_only(store: &Store, bucket: &str, actions: &[&str]) {
    let statement = serde_json::json!({
        "Effect": "Allow", "Principal": "*", "Action": actions, "Resource": format!("arn:aws:s3:::{bucket}/*")
    });
    let policy = serde_json::json!({ "Statement": [statement] }).to_string();
    let put = Request::new("PUT", &format!("/{bucket}")).query("policy", "").body(policy.as_bytes());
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
fn an_upload_publishes_nothing_after_that_right_is_withdrawn() {
    let store = alone();
    let port = store.cluster.s3_port(0);
    let mut owner = store.cluster.s3(0);
    owner.send(&Request::new("DELETE", "/bucket").query("ownershipControls", "")).expect("ACLs are enabled");
    allow_only(&store, BUCKET, &["s3:PutObject", "s3:PutObjectAcl"]);
    let headers = "x-amz-acl: public-read\r\ncontent-length: 4\r\nexpect: 100-continue\r\n";
    let mut upload = begin(port, "PUT /bucket/k", headers);
    assert_eq!(status(&upload), 100);
    let create = Request::new("POST", "/bucket/k").query("uploads", "").header("x-amz-acl", "public-read");
    let id = owner.send(&create).expect("begun").element("UploadId").expect("an id");
    let part = Request::new("PUT", "/bucket/k").query("partNumber", "1").query("uploadId", &id);
    let etag = owner.send(&part.body(b"late")).expect("a part").etag().to_owned();

    allow_only(&store, BUCKET, &["s3:PutObject"]);
    upload.write_all(b"late").expect("sent");
    let parts = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let parts = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    let length = format!("content-length: {}\r\n", parts.len());
    let mut completion = begin(port, &format!("POST /bucket/k?uploadId={id}"), &length);
    completion.write_all(parts.as_bytes()).expect("sent");
    assert_eq!([status(&upload), status(&completion)], [403; 2]);
}

#[test]
fn an_upload_of_the_console_fails_if_its_user_loses_the_role_root() {
    let store = alone();
    let run = |line: &str| store.cluster.ok(0, &Vec::from_iter(line.split(' ')));
    for user in ["root", "ann"] {
        run(&format!("user add {user}:secret"));
        run(&format!("user grant-role {user} root"));
    }
    run("auth enable");
    let endpoint = store.cluster.endpoint(0);
    let login = post(&endpoint, "/v3/auth/authenticate", r#"{"name":"ann","password":"secret"}"#).body;
    let login: serde_json::Value = serde_json::from_str(&login).expect("JSON");
    let first = r#"{"bucket":"bucket","key":"k","size":4}"#;
    let headers = format!(
        "Authorization: {}\r\nContent-Type: application/octet-stream\r\nContent-Length: {}\r\n",
        login["token"].as_str().expect("a token"),
        first.len() + 4
    );
    let mut upload = Exchange::begin(&endpoint, "POST /v3/files/object/put", &headers, first.as_bytes());
    wait_until!(store.cluster.log(0).contains("object put"), TIMEOUT, "the call was not admitted");
    run("user revoke-role ann root --user root:secret");
    upload.send(b"late");
    let answer = upload.finish().body;
    assert!(answer.contains("permission denied"), "{answer}");
    assert!(store.cluster.s3(0).get(BUCKET, "k").expect("an answer").is_none());
}

#[test]
fn a_deleted_cors_rule_holds_at_no_member() {
    let store = Store::start("raft");
    let rule = "<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule>";
    let rules = format!("<CORSConfiguration>{rule}</CORSConfiguration>");
    let put = Request::new("PUT", "/bucket").query("cors", "").body(rules.as_bytes());
    store.roaming(0).retry(|client| client.send(&put));
    let headers = "origin: https://example.org\r\naccess-control-request-method: GET\r\n";
    let preflight = || status(&begin(store.cluster.s3_port(1), "OPTIONS /bucket/k", headers));
    wait_until!(preflight() == 200, TIMEOUT, "the page is not allowed");
    store.cluster.s3(0).send(&Request::new("DELETE", "/bucket").query("cors", "")).expect("deleted");
    assert_eq!(preflight(), 403);
}

#[test]
fn a_rename_does_not_reveal_an_unreadable_object_with_a_plus() {
    let store = alone();
    let policy = r#"{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:*",
        "Resource": ["arn:aws:s3:::bucket/a b", "arn:aws:s3:::bucket/new"]}]}"#;
    let mut owner = store.cluster.s3(0);
    owner.send(&Request::new("PUT", "/bucket").query("policy", "").body(policy.as_bytes())).expect("set");
    let headers = "x-amz-rename-source: /bucket/a+b\r\ncontent-length: 0\r\n";
    let rename = || status(&begin(store.cluster.s3_port(0), "PUT /bucket/new?renameObject", headers));
    let without = rename();
    owner.put(BUCKET, "a+b", b"secret").expect("stored");
    assert_eq!([without, rename()], [403; 2]);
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

mod long {
    use super::*;

    #[test]
    fn a_copy_fails_if_the_right_to_its_source_or_its_destination_is_withdrawn_while_it_runs() {
        let mut cluster = Cluster::prepare(Store::setup(3, "raft").proxied());
        let proxies = Proxies::start(&cluster).expect("free ports");
        cluster.start_all();
        cluster.await_level();
        let store = Store::of(cluster);
        let copier = u64::from_str_radix(&store.cluster.id(0, 0), 16).expect("an id");
        store.create_bucket("other");
        store.roaming(0).retry(|client| client.put(BUCKET, "k", &content("k", 24 * BLOCK_BYTES)));
        let create = Request::new("POST", "/other/k").query("uploads", "");
        let id = store.roaming(0).retry(|client| client.send(&create)).element("UploadId").expect("an id");
        allow_only(&store, "other", &["s3:PutObject"]);
        for withdrawn in [BUCKET, "other"] {
            allow_only(&store, BUCKET, &["s3:GetObject"]);
            // At this rate the two copies would take 24 s. They begin their answers after 2 s.
            for to in [1, 2] {
                proxies.set((copier, to), |rule| rule.bytes_per_second = 2 * BLOCK_BYTES as u64);
            }
            let copies = ["PUT /other/k".into(), format!("PUT /other/k?partNumber=1&uploadId={id}")];
            let headers = "x-amz-copy-source: bucket/k\r\ncontent-length: 0\r\n";
            let copies = copies.map(|line: String| begin(store.cluster.s3_port(0), &line, headers));
            assert_eq!(copies.each_ref().map(status), [200; 2]);
            allow_only(&store, withdrawn, &["s3:GetObjectTagging"]);
            proxies.heal();
            for mut copy in copies {
                let mut answer = String::new();
                copy.read_to_string(&mut answer).expect("an answer");
                assert!(
                    answer.contains("AccessDenied") && answer.contains(&format!("{withdrawn}/k")),
                    "{answer}"
                );
            }
        }
        assert!(store.roaming(1).retry(|client| client.get("other", "k")).is_none());
    }
}
