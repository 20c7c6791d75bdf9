//! Downloads through one mirror, from several kinds of origins.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::client::Download;
use super::node::Node;
use super::origin::{ETAG, Origin, Reply, serving};
use super::{HIT, PIECE, PROBE, SMALL, blob_path, content, sha256};
use crate::common::setup;
use crate::tls::office::Office;

#[test]
fn a_cached_file_costs_the_origin_one_probe_also_after_a_crash() {
    let file = content(1, PIECE + SMALL);
    let origin = Origin::of(&file);
    let mut node = Node::start(&[&origin.flag()]);
    node.get("/file").assert_is(200, &file);
    for _ in 0..2 {
        origin.log().sent_bytes = 0;
        let answer = node.get("/file");
        answer.assert_is(200, &file);
        assert_eq!(answer.head.header("etag"), Some(ETAG));
        assert_eq!(answer.head.header("content-type"), Some("application/x-test"));
        assert_eq!(answer.head.header("content-range"), None);
        assert_eq!(origin.log().sent_bytes, HIT);
        wait_until!(node.metric("bytes_from_disk_total") == file.len(), TIMEOUT, "{}", node.status());
        node.restart();
    }
}

#[test]
fn sizes_at_the_edges_of_the_probe_and_of_a_piece() {
    let origin = Origin::start(|request| {
        Reply::file(request, &content(1, request.target()[1..].parse().expect("a size")), ETAG)
    });
    let node = Node::start(&[&origin.flag()]);
    for size in [0, 1, PROBE, PROBE + 1, PIECE, PIECE + 1] {
        node.get(&format!("/{size}")).assert_is(200, &content(1, size));
    }
}

#[test]
fn ranges_conditions_and_head() {
    let size = PIECE + SMALL;
    let file = content(1, size);
    let origin = Origin::of(&file);
    let node = Node::start(&[&origin.flag()]);
    let head = node.ask("HEAD /file", &[]);
    assert_eq!((head.status, head.body.len()), (200, 0));
    assert_eq!(head.head.header("content-length"), Some(&*size.to_string()));
    assert!(node.pieces().is_empty());
    for (text, range) in [
        ("0-0".to_owned(), 0..1),
        ("-100".to_owned(), size - 100..size),
        (format!("{}-{}", PIECE - 1, PIECE), PIECE - 1..PIECE + 1),
        (format!("{PIECE}-"), PIECE..size),
        (format!("{}-{}", size - 1, size + 7), size - 1..size),
    ] {
        let answer = node.ask("GET /file", &[&format!("Range: bytes={text}")]);
        let expected = format!("bytes {}-{}/{size}", range.start, range.end - 1);
        assert_eq!(answer.head.header("content-range"), Some(&*expected));
        answer.assert_is(206, &file[range]);
    }
    assert_eq!(node.ask("GET /file", &[&format!("Range: bytes={size}-")]).status, 416);
    assert_eq!(node.ask("GET /file", &[&format!("If-None-Match: {ETAG}")]).status, 304);
    assert_eq!(node.ask("GET /file", &["If-Match: \"other\""]).status, 412);
    node.ask("GET /file", &["Range: bytes=0-1,5-6"]).assert_is(200, &file);
}

#[test]
fn what_cannot_be_cached_is_relayed() {
    let origin = Origin::start(|request| match request.target() {
        "/no-ranges" => Reply::new(200, &content(1, SMALL)).with("ETag", ETAG),
        "/weak" => Reply::file(request, &content(1, SMALL), "W/\"weak\""),
        "/no-store" => Reply::file(request, &content(1, SMALL), ETAG).with("Cache-Control", "no-store"),
        _ => Reply::new(404, b"unknown"),
    });
    let node = Node::start(&[&origin.flag()]);
    for path in ["/no-ranges", "/weak", "/no-store"] {
        node.get(path).assert_is(200, &content(1, SMALL));
    }
    let missing = node.get("/other");
    assert_eq!((missing.status, &*missing.body), (404, &b"unknown"[..]));
    assert!(node.pieces().is_empty());
}

#[test]
fn a_throttled_or_cut_piece_is_asked_for_again() {
    let requests = AtomicUsize::new(0);
    let origin = Origin::start(move |request| {
        let reply = Reply::file(request, &content(1, SMALL), ETAG);
        match requests.fetch_add(1, Ordering::Relaxed) {
            // The probe and two requests for permission come first.
            3 => Reply::new(429, b"").with("Retry-After", "1"),
            4 => reply.cut(),
            _ => reply,
        }
    });
    Node::start(&[&origin.flag()]).get(&blob_path(&content(1, SMALL))).assert_is(200, &content(1, SMALL));
}

#[test]
fn a_full_disk_fails_puts_and_no_download() {
    let home = tempfile::tempdir().expect("a directory");
    let Some(disk) = Tmpfs::mount(home.path(), 4 * PIECE as u64) else { return };
    let file = content(1, PIECE + SMALL);
    let origin = Origin::of(&file);
    let node = Node::start(&[&origin.flag(), "--store=0", &format!("--data-dir={}", home.path().display())]);
    let put = || Download::begin(&node.printed("http://")[1], "PUT /name", &[], b"value").finish().status;
    disk.fill();
    node.get(&blob_path(&file)).assert_is(200, &file);
    assert_eq!(put(), 507);
    disk.free();
    // The full disk made the mirror lower its cache's size limit, which stays lowered for a minute.
    wait_until!(put() == 201, std::time::Duration::from_secs(60) + TIMEOUT, "{}", node.status());
}

#[test]
fn a_file_of_ten_times_the_cache_passes_through_little_memory() {
    let limit = 4 * PIECE;
    let file = content(1, 10 * limit);
    let origin = Origin::of(&file);
    let node = Node::start(&[&origin.flag(), "--max-bytes=16MiB"]);
    let idle = node.process.memory_bytes();
    let download = Download::begin(&node.address(), "GET /file", &[], b"");
    let reader = std::thread::spawn(|| download.finish());
    while !reader.is_finished() {
        assert!(node.metric("cache_bytes") <= limit);
        assert!(node.process.memory_bytes() < idle + (64 << 20));
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    reader.join().expect("an answer").assert_is(200, &file);
    wait_until!((1..=4).contains(&node.pieces().len()), TIMEOUT, "{:?}", node.pieces());
    assert_eq!(node.metric("relayed_total"), 0);
}

#[test]
fn a_listed_redirect_is_followed_without_credentials() {
    let file = content(1, SMALL);
    let storage = Origin::start_on("127.0.0.2", None, serving(&file));
    let location = format!("{}/blob", storage.url);
    let digest = format!("\"{}\"", sha256(&file));
    let hub = Origin::start(move |request| match request.target() {
        "/old" => Reply::redirect("/model"),
        "/loop" => Reply::redirect("/loop"),
        _ => Reply::redirect(&location).with("X-Linked-Etag", &digest).with("X-Repo-Commit", "abc"),
    });
    let node = Node::start(&[&hub.flag(), "--allow-redirect", &storage.address.to_string()]);
    let credentials = ["Authorization: Bearer marked", "Cookie: session=marked"];
    let head = node.ask("HEAD /model", &credentials);
    assert_eq!((head.status, head.head.header("x-repo-commit")), (200, Some("abc")));
    node.ask("GET /model", &credentials).assert_is(200, &file);
    assert_eq!(node.pieces().len(), 1);
    node.ask("GET /old", &credentials).assert_is(200, &file);
    assert!(hub.log().requests.iter().all(|request| request.0.contains("Bearer marked")));
    assert!(!storage.log().requests.iter().any(|request| request.0.contains("marked")));
    assert_eq!(node.get("/loop").status, 502);
}

#[test]
fn an_origin_with_tls_must_have_a_trusted_certificate() {
    let office = Office::new();
    let settings = quorate_tls::ServerSettings {
        certificate: office.server(),
        trusted_ca_file: None,
        crl_file: None,
        allowed: quorate_tls::Allowed::Anyone,
        policy: quorate_tls::Policy::default(),
        protocols: &["http/1.1"],
    };
    let config = quorate_tls::Server::new(settings).expect("settings").config();
    let file = content(1, SMALL);
    let origin = Origin::start_on("127.0.0.1", Some(config), serving(&file));
    let trusting =
        |office: &Office| Node::start(&[&origin.flag(), &office.flags(&[("origin-ca-file", "ca.pem")])[0]]);
    assert_eq!(trusting(&Office::new()).get("/file").status, 502);
    assert!(origin.log().requests.is_empty());
    trusting(&office).get("/file").assert_is(200, &file);
}

#[test]
fn presigned_urls_of_one_object_share_its_pieces() {
    let cluster = Cluster::start(setup(1).with_s3());
    cluster.create_s3_key(0);
    cluster.retry(&[0], &["files", "bucket", "create", "models"], TIMEOUT);
    let mut s3 = cluster.s3(0);
    let node = Node::start(&[&format!("--origin=0={}", cluster.s3_url(0))]);
    for version in 1..=2 {
        let file = content(version as u64, SMALL);
        wait_until!(s3.put("models", "a b+c", &file).is_ok(), TIMEOUT, "no upload succeeds");
        for seconds in [3600, 3601] {
            let url = s3.presign("/models/a b+c", seconds);
            node.get(&url).assert_is(200, &file);
            assert_eq!(node.get(&url.replace("Expires=", "Expires=1")).status, 403);
        }
        assert_eq!(node.pieces().len(), version);
    }
    assert_eq!(node.get("/models/a%20b%2Bc").status, 403);
}
