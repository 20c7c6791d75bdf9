//! The origin decides who reads, the secret decides who is a member, and the mirror is not an open proxy.

use std::os::unix::fs::PermissionsExt;

use quorate_harness::{TIMEOUT, wait_until};
use rustix::process::Signal;

use super::client::Download;
use super::hardship::is_isolated_after;
use super::node::{IN_RING, Node, files, ring};
use super::origin::{CHALLENGE, Origin, Reply};
use super::{SMALL, blob_path, content, other_content};

pub const TOKEN: &str = "MARKED0TOKEN";

#[test]
fn a_cached_blob_needs_its_token_which_is_in_no_file_or_log() {
    let file = content(1, SMALL);
    let path = blob_path(&file);
    let origin = Origin::private(&file, TOKEN);
    let mut nodes = ring(3, &[&origin.flag(), "--log-level=debug"]);
    let authorization = format!("Authorization: Bearer {TOKEN}");
    for node in &nodes {
        node.ask(&format!("GET {path}?token={TOKEN}"), &[&authorization]).assert_is(200, &file);
        assert_eq!(node.pieces().len(), 1);
        // Make a download fail, so that the mirror logs it. That message must not contain the token either.
        assert!(!node.ask(&format!("GET {}?token={TOKEN}", blob_path(b"")), &[&authorization]).is_complete());
    }
    for node in &mut nodes {
        for headers in [&[][..], &["Authorization: Bearer other"], &["Range: bytes=50000-"]] {
            for method in ["GET", "HEAD"] {
                let answer = node.ask(&format!("{method} {path}"), headers);
                assert_eq!((answer.status, answer.body.len()), (401, 0));
                assert_eq!(answer.head.header("www-authenticate"), Some(CHALLENGE));
            }
        }
        node.process.stop(Signal::TERM);
        node.process.await_output();
        assert!(!node.process.everything().contains(TOKEN));
        for path in files(node.home.path()) {
            let bytes = std::fs::read(&path).expect("a file");
            assert!(!format!("{path:?}{}", String::from_utf8_lossy(&bytes)).contains(TOKEN), "{path:?}");
        }
        let cache = node.data_dir().join("mirror-v1").metadata().expect("a directory");
        assert_eq!(cache.permissions().mode() & 0o077, 0, "other users can read the cache");
    }
}

#[test]
fn one_origin_cannot_name_the_files_of_another() {
    let file = content(1, SMALL);
    let first = Origin::of(&file);
    let second = Origin::of(&other_content(SMALL));
    let node = Node::start(&[&first.flag(), &second.flag()]);
    let port = &node.printed("http://")[1];
    let from_second = |path: &str| Download::begin(port, &format!("GET {path}"), &[], b"").finish();
    node.get("/file").assert_is(200, &file);
    from_second("/file").assert_is(200, &other_content(SMALL));
    node.get(&blob_path(&file)).assert_is(200, &file);
    assert!(!from_second(&blob_path(&file)).is_complete());
}

#[test]
fn a_node_with_another_secret_gets_nothing() {
    let file = content(1, SMALL);
    let origin = Origin::of(&file);
    let flag = origin.flag();
    let member = Node::start(&[&flag, IN_RING[0], IN_RING[1]]);
    member.get("/file").assert_is(200, &file);
    let stranger = Node::with_secret(
        &"x".repeat(32),
        &[&flag, IN_RING[0], IN_RING[1], "--join", &member.peer_address()],
    );
    wait_until!(member.metric("refused_datagrams_total") > 0, TIMEOUT, "the stranger sends nothing");
    stranger.get("/file").assert_is(200, &file);
    assert_eq!(stranger.metric("bytes_from_peers_total"), 0);
    assert_eq!(member.metric("bytes_to_peers_total"), 0);
    assert_eq!([&member, &stranger].map(|node| node.metric("ring_successors")), [0, 0]);
}

#[test]
fn no_request_leads_to_another_server_or_above_the_origins_path() {
    let other = Origin::of(b"internal");
    let location = format!("{}/file?signature={TOKEN}", other.url);
    let redirect = location.clone();
    let origin = Origin::start(move |request| match request.target() {
        "/public/away" => Reply::redirect(&redirect),
        _ => Reply::new(404, b""),
    });
    let mut node = Node::start(&[&format!("{}/public", origin.flag())]);
    for request in [
        &*format!("CONNECT {}", other.address),
        &format!("GET {}/file", other.url),
        &format!("GET @{}/file", other.address),
        "GET /../private",
        "GET /a/../../private",
        "GET /%2e%2E/private",
        "GET /..%2fprivate",
        "GET /..%5cprivate",
        "GET /..;/private",
        "PUT /file",
        "POST /file",
        "DELETE /file",
    ] {
        assert_eq!(node.ask(request, &[]).status / 100, 4, "{request}");
        assert_eq!(origin.log().connections, 0, "{request}");
    }
    assert_eq!(node.ask("GET /file", &["Host: rebound.invalid"]).status / 100, 4);
    assert_eq!(origin.log().connections, 0);
    node.ask("GET /file", &[&format!("Host: {}", other.address)]);
    node.get(&format!("//{}/file", other.address));
    let answer = node.get("/away");
    assert_eq!((answer.status, answer.head.header("location")), (307, Some(&*location)));
    node.process.says("--allow-redirect");
    assert!(!node.process.said().contains(TOKEN));
    assert!(origin.log().requests.iter().all(|request| request.target().starts_with("/public/")));
    assert_eq!(other.log().connections, 0);
}

#[test]
fn a_web_page_of_another_site_gets_nothing() {
    // The port is not on loopback, so the test needs a network of its own.
    if !is_isolated_after("true") {
        return;
    }
    let node = Node::start(&["--store=0.0.0.0:0"]);
    let address = node.address().replace("0.0.0.0", "127.0.0.1");
    let status = |request, headers: &[&str]| Download::begin(&address, request, headers, b"").finish().status;
    let browser = "User-Agent: Mozilla/5.0";
    assert_eq!(status("PUT /name", &["Host: cache.example"]), 201);
    assert_eq!(status("GET /name", &[browser, "Origin: http://localhost:3000"]), 200);
    assert_eq!(status("GET /name", &[browser, "Origin: https://example.org"]), 403);
    assert_eq!(status("GET /name", &[browser, "Host: example.org"]), 403);
    assert_eq!(status("PUT /name", &[browser, "Host: example.org", "Origin: http://example.org"]), 403);
}
