//! Tests the object store with TLS, with another folder for the blocks, and in a cluster whose level is too
//! low for buckets.

use quorate_harness::s3::{List, Request};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_tls::ClientSettings;

use super::packs;
use super::store::{BLOCK_BYTES, BUCKET, Store, content};
use crate::tls::office::Office;

/// The cluster has four members, so one of them has no replica of the bucket. That member forwards requests
/// and fetches blocks over TLS.
#[test]
fn objects_travel_over_tls_into_folders_of_their_own() {
    let office = Office::new();
    office.server();
    let mut setup = Setup { s3_scheme: Some("https"), peer_scheme: "https", ..Store::setup(4, "raft") };
    setup.flags.extend(office.flags(&[
        ("cert-file", "server.pem"),
        ("key-file", "server.key"),
        ("peer-cert-file", "server.pem"),
        ("peer-key-file", "server.key"),
        ("peer-trusted-ca-file", "ca.pem"),
    ]));
    let mut store = Store { cluster: Cluster::prepare(setup) };
    let folder = |at: usize| office.path(&format!("blocks-{at}"));
    (0..4).for_each(|at| store.cluster.launch_with(at, &[&format!("--files-dir={}", folder(at).display())]));
    store.cluster.start_all();
    store.cluster.create_s3_key(0);
    let client = |at: usize, office: &Office| {
        let settings = ClientSettings { protocols: &["http/1.1"], ..office.trusting(None) };
        store.cluster.s3(at).with_tls(quorate_tls::Client::new(settings).expect("settings").config())
    };
    client(0, &office).create_bucket(BUCKET).expect("a bucket");
    for at in 0..4 {
        let (key, bytes) = (at.to_string(), content(&at.to_string(), BLOCK_BYTES / 4));
        client(at, &office).put(BUCKET, &key, &bytes).expect("stored");
        for reader in 0..4 {
            let read = client(reader, &office).get(BUCKET, &key).expect("read");
            assert!(read.is_some_and(|read| read.body == bytes), "{key} is wrong at m{reader}");
        }
    }
    let copies = || (0..4).map(|at| packs::blocks(&folder(at)).len()).sum::<usize>();
    wait_until!(copies() == 4 * 3, TIMEOUT, "{} copies of four blocks", copies());
    assert!((0..4).all(|at| !store.files_dir(at).exists()));

    let distrustful = client(0, &Office::new()).list(BUCKET, List::default());
    assert!(!distrustful.expect_err("another authority").is_outcome_unknown());
    store.cluster.s3(0).list(BUCKET, List::default()).expect_err("nothing is served in the clear");
}

/// The third member is down at first, and could return with any release, so the cluster's level
/// cannot rise to the one that buckets need.
#[test]
fn buckets_are_refused_until_the_level_has_risen() {
    let mut store = Store { cluster: Cluster::found_without_last(Store::setup(3, "raft")) };
    store.cluster.await_write(&[0]);
    let refused = store.cluster.run(&[0], &["files", "key", "create", "early", "--admin", "*"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("once all members run release 0.3"), "{said}");
    let refused = store.cluster.s3(0).create_bucket(BUCKET).expect_err("there can be no key yet");
    assert_eq!(refused.status(), Some(403), "{refused}");

    store.cluster.restart(2);
    store.cluster.create_s3_key(0);
    store.create_bucket(BUCKET);
    store.verify(2, BUCKET, &[].into());
}

/// The library that parses S3 requests panics at the metadata value `=?=`. If that panic were not caught, it
/// would end the member.
#[test]
fn metadata_that_look_encoded_are_stored_and_end_no_member() {
    let store = Store::of(Cluster::start(Store::setup(1, "raft")));
    let mut client = store.cluster.s3(0);
    let begin =
        Request::new("POST", &format!("/{BUCKET}/k")).query("uploads", "").header("x-amz-meta-a", "=?=");
    client.send(&begin).expect("an upload");
    client.put(BUCKET, "k", b"it lives").expect("a put");
}
