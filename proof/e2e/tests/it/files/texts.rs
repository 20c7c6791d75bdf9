//! Headers and parameters carry a user's text in any script.

use quorate_harness::Cluster;
use quorate_harness::s3::{Failure, Request};

use super::store::{BUCKET, Store};

const TEXT: &str = "attachment; filename=\"Übersicht Україна 日本語 🦀.pdf\"";

const STANDARD: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

fn at<'a>(method: &'a str, key: &str) -> Request<'a> {
    Request::new(method, &format!("/{BUCKET}/{key}"))
}

#[test]
fn a_text_in_any_script_is_stored_and_returned() {
    let store = Store::of(Cluster::start(Store::setup(1, "raft")));
    let mut client = store.cluster.s3(0);
    let mut send = |request: Request| client.send(&request).expect("a success");
    for name in STANDARD.into_iter().chain(["x-amz-meta-name"]) {
        send(at("PUT", "put").header(name, TEXT));
        send(at("PUT", "copy").header("x-amz-copy-source", "bucket/put"));
        let id = send(at("POST", "parts").query("uploads", "").header(name, TEXT)).element("UploadId");
        let id = id.expect("an id");
        let part = send(at("PUT", "parts").query("partNumber", "1").query("uploadId", &id));
        let list = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.etag());
        let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
        send(at("POST", "parts").query("uploadId", &id).body(list.as_bytes()));
        for (method, key) in [("GET", "put"), ("HEAD", "copy"), ("GET", "parts")] {
            assert_eq!(send(at(method, key)).header(name), Some(TEXT), "{name} of {key}");
        }
    }
    send(at("PUT", "query").query("x-amz-meta-name", TEXT));
    assert_eq!(send(at("GET", "query")).header("x-amz-meta-name"), Some(TEXT));
}

#[test]
fn a_read_overrides_a_header_with_any_text_but_control_characters() {
    let store = Store::of(Cluster::start(Store::setup(1, "raft")));
    let mut client = store.cluster.s3(0);
    client.put(BUCKET, "k", b"data").expect("stored");
    for name in STANDARD {
        let mut read = |text| client.send(&at("GET", "k").query(&format!("response-{name}"), text));
        assert_eq!(read(TEXT).expect("a success").header(name), Some(TEXT));
        for text in ["a\r\nb: c", "a\0", "a\x7f"] {
            assert_eq!(read(text).as_ref().err().and_then(Failure::status), Some(400), "{text:?}");
        }
    }
}
