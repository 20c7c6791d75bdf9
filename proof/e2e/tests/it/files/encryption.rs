//! Encryption at rest: what reaches disks and backups, customers' keys, and members with different keys.

use std::path::Path;
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use quorate_api::proto::quorate as pb;
use quorate_harness::s3::{Client, Failure, Request, Response};
use quorate_harness::{Cluster, Setup, TIMEOUT};
use quorate_tls::ClientSettings;

use super::store::{BUCKET, Store};
use crate::common::ok;
use crate::tls::office::Office;

const SECRET: &str = "<the secret text>";
const CONTROL: &str = "<the public text>";
const SERVER_SIDE: &str = "x-amz-server-side-encryption";
const SOURCE: &str = "x-amz-copy-source";
const OF_SOURCE: &str = "x-amz-copy-source-server-side-encryption";

/// An encryption key that the client provides (SSE-C), and its MD5 hash.
type Key = (&'static str, &'static str);
const KEY: Key = ("the first key of a customer, 256", "iwEuq4I14Cwg9YDBifqTJg==");
const OTHER_KEY: Key = ("the other key of a customer, 256", "vlumHr/SqiITclcQGw1EeA==");

const DEFAULT: &[u8] = b"<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
    </ServerSideEncryptionConfiguration>";

fn request<'a>(method: &'a str, key: &str) -> Request<'a> {
    Request::new(method, &format!("/{BUCKET}/{key}"))
}

fn with_key<'a>(request: Request<'a>, prefix: &str, (key, md5): Key) -> Request<'a> {
    request
        .header(&format!("{prefix}-customer-algorithm"), "AES256")
        .header(&format!("{prefix}-customer-key"), &STANDARD.encode(key))
        .header(&format!("{prefix}-customer-key-md5"), md5)
}

#[track_caller]
fn send(client: &mut Client, request: Request) -> Response {
    client.send(&request).expect("a success")
}

#[track_caller]
fn refused(client: &mut Client, request: Request, status: u16, text: &str) {
    let Err(Failure::Refused(answer)) = client.send(&request) else { panic!("it is not refused") };
    assert!(answer.status == status && answer.text().contains(text), "{answer:?}");
}

/// Makes a multipart upload with a single part. The part's number is 7, so that it differs from the part's
/// position.
fn upload<'a>(client: &mut Client, key: &str, begin: Request<'a>, part: Request<'a>) {
    let id = send(client, begin.query("uploads", "")).element("UploadId").expect("an id");
    let part = send(client, part.query("partNumber", "7").query("uploadId", &id));
    let etag = part.element("ETag").unwrap_or_else(|| part.etag().into());
    let list = format!("<Part><PartNumber>7</PartNumber><ETag>{etag}</ETag></Part>");
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    send(client, request("POST", key).query("uploadId", &id).body(list.as_bytes()));
}

/// Lists the files below a folder that contain `text`. It runs `grep`, because a search in unoptimized Rust
/// would be too slow.
fn files_with(folder: &Path, text: &str) -> String {
    let output = Command::new("grep").env("LC_ALL", "C").args(["-rlF", "-e", text]).arg(folder).output();
    String::from_utf8_lossy(&output.expect("grep runs").stdout).into()
}

pub fn write_keys(path: &Path, keys: &[u8]) -> String {
    let lines: String = keys.iter().map(|byte| STANDARD.encode([*byte; 32]) + "\n").collect();
    std::fs::write(path, lines).expect("written");
    format!("--s3-master-key-file={}", path.display())
}

/// Checks encryption with keys that the client provides (SSE-C). Leaves the objects `customer`, `rekeyed` and
/// `customer-parts` in the bucket.
fn check_customer_keys(client: &mut Client, data: &[u8]) {
    let keyed = |method, name, key| with_key(request(method, name), SERVER_SIDE, key);
    let copy = |request, key| with_key(request, OF_SOURCE, key).header(SOURCE, "bucket/customer");
    let stored = send(client, keyed("PUT", "customer", KEY).body(data));
    assert_eq!(stored.header(&format!("{SERVER_SIDE}-customer-key-md5")), Some(KEY.1));
    assert_eq!(stored.header(SERVER_SIDE), None);
    assert_ne!(stored.etag(), send(client, request("HEAD", "put")).etag());
    assert_eq!(send(client, keyed("GET", "customer", KEY).header("range", "bytes=3-9")).body, data[3..10]);
    for method in ["GET", "HEAD"] {
        refused(client, request(method, "customer"), 400, "");
        refused(client, keyed(method, "customer", OTHER_KEY), 403, "");
        refused(client, keyed(method, "put", KEY), 400, "");
    }
    refused(client, keyed("PUT", "no", (KEY.0, OTHER_KEY.1)), 400, "MD5");
    refused(client, keyed("PUT", "no", KEY).header(SERVER_SIDE, "AES256"), 400, "not both");
    refused(client, request("PUT", "no").header(SOURCE, "bucket/customer"), 400, "SSE-C");
    refused(client, copy(request("PUT", "no"), OTHER_KEY), 403, "different");
    let steps = br#"[{"op": "copy", "source": "customer", "key": "no"}]"#;
    refused(client, request("POST", "").query("transaction", "").body(steps), 400, "CopyObject");
    send(client, copy(keyed("PUT", "rekeyed", OTHER_KEY), KEY));
    assert!(send(client, keyed("GET", "rekeyed", OTHER_KEY)).body == data);
    let name = "customer-parts";
    upload(client, name, keyed("POST", name, OTHER_KEY), copy(keyed("PUT", name, OTHER_KEY), KEY));
    assert!(send(client, keyed("GET", name, OTHER_KEY)).body == data);
    let id = send(client, keyed("POST", "no", KEY).query("uploads", "")).element("UploadId").expect("an id");
    for part in [request("PUT", "no"), keyed("PUT", "no", OTHER_KEY)] {
        refused(client, part.query("partNumber", "1").query("uploadId", &id), 400, "key");
    }
}

fn check_completion_needs_key(client: &mut Client) {
    let keyed = |method| with_key(request(method, "summed"), SERVER_SIDE, KEY);
    let begin = keyed("POST").query("uploads", "").header("x-amz-checksum-algorithm", "CRC32");
    let id = send(client, begin).element("UploadId").expect("an id");
    let part = send(client, keyed("PUT").query("partNumber", "1").query("uploadId", &id).body(b"data"));
    let list = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.etag());
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    // The second iteration repeats the requests after the upload has already been completed.
    for _ in 0..2 {
        refused(client, request("POST", "summed").query("uploadId", &id).body(list.as_bytes()), 400, "SSE-C");
        let done = send(client, keyed("POST").query("uploadId", &id).body(list.as_bytes()));
        assert!(done.element("ChecksumCRC32").is_some());
    }
}

#[tokio::main(flavor = "current_thread")]
async fn check_console(cluster: &Cluster, data: &[u8]) {
    let raw = cluster.raw(0);
    let put = pb::ObjectPutRequest {
        bucket: BUCKET.into(),
        key: "console".into(),
        size: data.len() as u64,
        data: data.to_vec().into(),
        replace: true,
        ..Default::default()
    };
    raw.call_at("/quorate.v1.Objects/ObjectPut", put.encode_to_vec().into()).await.expect("stored");
    let read = |key: &str| {
        raw.call(pb::ObjectReadRequest {
            bucket: BUCKET.into(),
            key: key.into(),
            offset: 5,
            etag: String::new(),
        })
    };
    assert!(read("console").await.expect("read").data == data[5..]);
    assert!(read("customer").await.expect_err("refused").message().contains("SSE-C"));
}

#[test]
fn a_marked_text_is_in_no_file_of_a_member_or_a_backup() {
    let office = Office::new();
    office.server();
    let mut setup = Setup { s3_scheme: Some("https"), ..Store::setup(3, "raft") };
    setup.flags.extend(office.flags(&[("cert-file", "server.pem"), ("key-file", "server.key")]));
    setup.flags.extend([write_keys(&office.path("master.key"), &[1]), "--s3-access-log=-".into()]);
    let store = Store { cluster: Cluster::start(setup) };
    let cluster = &store.cluster;
    cluster.create_s3_key(0);
    let [first, second, third] = &mut [0, 1, 2].map(|at| {
        let settings = ClientSettings { protocols: &["http/1.1"], ..office.trusting(None) };
        cluster.s3(at).with_tls(quorate_tls::Client::new(settings).expect("settings").config())
    });
    first.create_bucket(BUCKET).expect("a bucket");
    // After these uploads, the second member has cached that the bucket has no default encryption.
    send(second, request("PUT", "control").body(CONTROL.repeat(9_000).as_bytes()));
    send(second, request("PUT", "small-control").body(CONTROL.to_uppercase().as_bytes()));
    send(first, request("PUT", "").query("encryption", "").body(DEFAULT));
    let data = SECRET.repeat(9_000).into_bytes();
    for data in [SECRET.as_bytes(), &data] {
        send(second, request("PUT", "put").body(data));
        send(third, request("PUT", "copy").header(SOURCE, "bucket/put"));
        upload(first, "parts", request("POST", "parts"), request("PUT", "parts").body(data));
        check_customer_keys(second, data);
        check_console(cluster, data);
    }
    check_completion_needs_key(second);
    let steps = format!(r#"[{{"op": "put", "key": "step", "data": "{}"}}]"#, STANDARD.encode(&data[..4_000]));
    send(third, request("POST", "").query("transaction", "").body(steps.as_bytes()));

    let backup = cluster.home().join("backups");
    let folder = backup.to_str().expect("a path");
    cluster.retry(&[0], &["backup", folder], TIMEOUT);
    ok(&["backup", "verify", folder]);
    // After the refused upload, the member has cached that the new bucket has no default encryption.
    third.create_bucket("restored").expect("a bucket");
    refused(third, Request::new("PUT", "/restored/new").header("if-match", "\"a\""), 404, "NoSuchKey");
    cluster.ok(0, &["restore", folder, "--only", BUCKET, "--as=restored"]);
    assert_eq!(send(third, Request::new("PUT", "/restored/new")).header(SERVER_SIDE), Some("AES256"));
    let restored = |key| Request::new("GET", &format!("/restored/{key}"));
    for key in ["put", "copy", "parts", "console"] {
        assert!(send(third, restored(key)).body == data, "{key}");
    }
    assert_eq!(send(third, restored("step")).body, data[..4_000]);
    assert!(send(third, with_key(restored("customer"), SERVER_SIDE, KEY)).body == data);

    for control in [CONTROL, &CONTROL.to_uppercase()] {
        assert!(!files_with(&backup, control).is_empty(), "{control}");
        assert!(!files_with(&cluster.data_dir(1), control).is_empty(), "{control}");
    }
    for text in [SECRET, KEY.0, &STANDARD.encode(KEY.0), &STANDARD.encode([1; 32])] {
        assert_eq!(files_with(cluster.home(), text), "", "{text}");
        assert!((0..3).all(|at| !cluster.log(at).contains(text)), "{text}");
    }
}

/// Starts a member that serves S3 over TLS, and returns it with a client.
fn with_tls(office: &Office, flags: &[String]) -> (Store, Client) {
    office.server();
    let mut setup = Setup { s3_scheme: Some("https"), ..Store::setup(1, "raft") };
    setup.flags.extend(office.flags(&[("cert-file", "server.pem"), ("key-file", "server.key")]));
    setup.flags.extend_from_slice(flags);
    let store = Store { cluster: Cluster::start(setup) };
    store.cluster.create_s3_key(0);
    let settings = ClientSettings { protocols: &["http/1.1"], ..office.trusting(None) };
    let mut client =
        store.cluster.s3(0).with_tls(quorate_tls::Client::new(settings).expect("settings").config());
    client.create_bucket(BUCKET).expect("a bucket");
    (store, client)
}

fn copy_of_customer<'a>(key: &str) -> Request<'a> {
    with_key(request("PUT", key), OF_SOURCE, KEY).header(SOURCE, "bucket/customer")
}

#[test]
fn no_copy_of_an_encrypted_object_is_stored_as_plaintext() {
    let office = Office::new();
    let (store, mut client) = with_tls(&office, &[write_keys(&office.path("master.key"), &[1])]);
    let client = &mut client;
    let data = SECRET.repeat(9_000).into_bytes();
    send(client, request("PUT", "source").header(SERVER_SIDE, "AES256").body(&data));
    send(client, with_key(request("PUT", "customer"), SERVER_SIDE, KEY).body(&data));
    let copy = |key| request("PUT", key).header(SOURCE, "bucket/source");
    upload(client, "parts", request("POST", "parts"), copy("parts"));
    upload(client, "customer-parts", request("POST", "customer-parts"), copy_of_customer("customer-parts"));
    send(client, copy_of_customer("whole"));

    let plain = CONTROL.repeat(310_000).into_bytes();
    let id = send(client, request("POST", "mixed").query("uploads", "")).element("UploadId").expect("an id");
    let mut list = String::new();
    for (number, part) in [("1", request("PUT", "mixed").body(&plain)), ("2", copy("mixed"))] {
        let part = send(client, part.query("partNumber", number).query("uploadId", &id));
        let etag = part.element("ETag").unwrap_or_else(|| part.etag().into());
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    send(client, request("POST", "mixed").query("uploadId", &id).body(list.as_bytes()));
    send(client, request("PUT", "unmixed").header(SOURCE, "bucket/mixed"));

    let backup = store.cluster.home().join("backups");
    let folder = backup.to_str().expect("a path");
    store.cluster.ok(0, &["backup", folder]);
    store.cluster.ok(0, &["restore", folder, "--only", BUCKET, "--as=restored"]);
    assert!(!files_with(store.cluster.home(), CONTROL).is_empty());
    assert_eq!(files_with(store.cluster.home(), SECRET), "");
    let both = [&plain[..], &data].concat();
    for (key, bytes, encryption) in [
        ("parts", &data, Some("AES256")),
        ("customer-parts", &data, Some("AES256")),
        ("whole", &data, Some("AES256")),
        ("mixed", &both, None),
        ("unmixed", &both, Some("AES256")),
    ] {
        let read = send(client, Request::new("GET", &format!("/restored/{key}")));
        assert!(read.body == *bytes && read.header(SERVER_SIDE) == encryption, "{key}");
    }
    let seam = plain.len() - 9..plain.len() + 9;
    assert_eq!(
        client.get_range(BUCKET, "mixed", seam.start as u64..seam.end as u64).expect("read"),
        both[seam]
    );
}

#[test]
fn without_a_master_key_a_copy_of_an_encrypted_object_needs_a_customers_key() {
    let office = Office::new();
    let (_store, mut client) = with_tls(&office, &[]);
    let client = &mut client;
    send(client, with_key(request("PUT", "customer"), SERVER_SIDE, KEY).body(SECRET.as_bytes()));
    let id = send(client, request("POST", "copy").query("uploads", "")).element("UploadId").expect("an id");
    let part = copy_of_customer("copy").query("partNumber", "1").query("uploadId", &id);
    for copy in [copy_of_customer("copy"), part] {
        refused(client, copy, 400, "must be encrypted");
    }
    send(client, with_key(copy_of_customer("copy"), SERVER_SIDE, OTHER_KEY));
}

fn restart_with(cluster: &mut Cluster, at: usize, keys: &[u8]) {
    cluster.stop(at);
    let flag = write_keys(&cluster.home().join(format!("{at}.key")), keys);
    cluster.launch_with(at, &[&flag]);
    cluster.await_ready(at);
}

#[test]
fn members_without_the_master_key_refuse_and_a_rotation_frees_the_old_one() {
    let mut store = Store::start("raft");
    store.create_bucket("second");
    let put = |path| Request::new("PUT", path).header(SERVER_SIDE, "AES256").body(SECRET.as_bytes());
    refused(&mut store.cluster.s3(0), put("/bucket/a"), 501, "--s3-master-key-file");
    restart_with(&mut store.cluster, 0, &[1]);
    restart_with(&mut store.cluster, 1, &[2]);
    send(&mut store.cluster.s3(0), put("/bucket/a"));
    send(&mut store.cluster.s3(0), request("PUT", "").query("encryption", "").body(DEFAULT));
    let advice = "f10603089ceddaa4: add it to the file that --s3-master-key-file names";
    for at in [1, 2] {
        for request in [request("GET", "a"), request("PUT", "b"), put("/second/a")] {
            refused(&mut store.cluster.s3(at), request, 503, advice);
        }
    }
    let backup = store.cluster.home().join("backups");
    let folder = backup.to_str().expect("a path");
    store.cluster.retry(&[0], &["backup", folder], TIMEOUT);

    // While only some members have a new master key, new buckets still use the old master key.
    restart_with(&mut store.cluster, 2, &[2, 1]);
    send(&mut store.cluster.s3(2), put("/second/a"));
    assert_eq!(send(&mut store.cluster.s3(0), Request::new("GET", "/second/a")).text(), SECRET);
    let rotate = |cluster: &Cluster| {
        (0..3).for_each(|at| _ = write_keys(&cluster.home().join(format!("{at}.key")), &[2, 1]));
        cluster.retry(&[0], &["files", "master-key", "rotate"], TIMEOUT);
    };
    rotate(&store.cluster);
    restart_with(&mut store.cluster, 0, &[2]);
    let client = &mut store.cluster.s3(0);
    for path in ["/bucket/a", "/second/a"] {
        assert_eq!(send(client, Request::new("GET", path)).text(), SECRET);
    }
    assert_eq!(send(client, request("PUT", "b")).header(SERVER_SIDE), Some("AES256"));

    // A backup from before the rotation still needs the old key.
    store.cluster.ok(0, &["restore", folder, "--only", BUCKET, "--as=restored"]);
    refused(client, Request::new("GET", "/restored/a"), 503, advice);
    rotate(&store.cluster);
    assert_eq!(send(client, Request::new("GET", "/restored/a")).text(), SECRET);
}
