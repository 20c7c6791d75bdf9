//! A request that works at the origin works at the mirror, and costs the origin no more.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_harness::{TIMEOUT, wait_until};

use super::client::{Download, Head};
use super::node::Node;
use super::origin::{ETAG, Origin, Reply};
use super::quirks::{is_within_first_piece, mirror_of};
use super::{HIT, PIECE, PROBE, SMALL, content};

const SIZE: usize = PIECE + SMALL;

#[test]
fn a_url_or_a_token_may_work_only_once() {
    let file = content(1, SIZE);
    let spent = Mutex::new(BTreeSet::new());
    let (node, origin) = mirror_of(move |request| {
        let token = format!("{} {:?}", request.target(), request.header("x-token"));
        match spent.lock().expect("a lock").insert(token) || request.0.contains("lasting") {
            true => Reply::file(request, &content(1, SIZE), ETAG),
            false => Reply::new(410, b""),
        }
    });
    node.ask("GET /file", &["Authorization: lasting"]).assert_is(200, &file);
    for (target, token) in
        [("/once/a", 0), ("/file?sig=a", 0), ("/file?sig=b", 0), ("/file", 1), ("/file", 2)]
    {
        let ask = || node.ask(&format!("GET {target}"), &[&format!("X-Token: {token}")]);
        ask().assert_is(200, &file);
        assert_eq!(ask().status, 410);
    }
    let node = Node::start(&[&format!("{},path-tokens", origin.flag())]);
    node.ask("GET /once/b", &["Range: bytes=7-"]).assert_is(206, &file[7..]);
}

#[test]
fn a_password_or_a_bearer_token_costs_the_origin_no_unread_answer() {
    for login in ["Authorization: Basic secret", "Authorization: Bearer secret"] {
        let (node, origin) = mirror_of(|request| Reply::file(request, &content(1, SIZE), ETAG));
        node.ask("GET /file", &[login]).assert_is(200, &content(1, SIZE));
        assert_eq!(origin.log().sent_bytes, SIZE + HIT, "{login}");
    }
}

#[test]
fn a_token_may_expire_during_the_download() {
    let later = AtomicUsize::new(0);
    let (node, _origin) = mirror_of(move |request| {
        let is_late = request.header("range").is_some() && !is_within_first_piece(request);
        match later.fetch_add(is_late.into(), Ordering::Relaxed) {
            0 if !is_late => Reply::file(request, &content(1, SIZE), ETAG),
            _ => Reply::new(401, b""),
        }
    });
    node.ask("GET /file", &["Authorization: brief"]).assert_is(200, &content(1, SIZE));
}

#[test]
fn an_error_that_the_probe_has_caused_reaches_no_client() {
    let (node, origin) = mirror_of(|request| match (request.header("range"), request.header("x-status")) {
        (Some(_), Some(status)) => Reply::new(status.parse().expect("a status"), b"no ranges"),
        _ => Reply::file(request, &content(1, SMALL), ETAG),
    });
    node.get("/known").assert_is(200, &content(1, SMALL));
    for status in [400, 401, 403, 404, 416, 500, 501] {
        for request in ["GET /file?partNumber=1", "GET /known"] {
            origin.assert_same_at(&node, request, &[&format!("X-Status: {status}")]);
        }
    }
}

#[test]
fn the_cookie_of_a_redirect_is_used_and_returned() {
    let (node, _origin) = mirror_of(|request| match (request.target(), request.header("cookie")) {
        ("/download", _) => Reply::redirect("/files/a").with("Set-Cookie", "pass=new; Path=/"),
        (_, Some("own=1; pass=new")) => Reply::file(request, &content(1, SIZE), ETAG),
        _ => Reply::new(403, b""),
    });
    for _ in 0..2 {
        let answer = node.ask("GET /download", &["Cookie: pass=old; own=1"]);
        answer.assert_is(200, &content(1, SIZE));
        assert_eq!(answer.head.header("set-cookie"), Some("pass=new; Path=/"));
    }
    assert_eq!(node.ask("GET /files/a", &["Cookie: own=1"]).status, 403);
}

#[test]
fn a_post_passes_if_it_reads_or_is_allowed() {
    let (node, origin) = mirror_of(|request| Reply::new(200, request.body().as_bytes()));
    let post = |node: &Node, call: &str, body: &[u8]| {
        Download::begin(&node.address(), &format!("POST /api/models/a/b/{call}/main"), &[], body).finish()
    };
    post(&node, "paths-info", b"paths=a").assert_is(200, b"paths=a");
    assert_eq!(post(&node, "commit", b"file").status, 405);
    let allowing = Node::start(&[&format!("{},allow-post", origin.flag())]);
    post(&allowing, "commit", b"file").assert_is(200, b"file");
    assert_eq!(post(&allowing, "commit", &content(1, PIECE / 2)).status, 413);
    assert_eq!(origin.log().requests.len(), 2);
}

#[test]
fn a_file_that_is_read_through_in_short_ranges_is_cached_even_if_a_probe_once_got_no_range() {
    let file = content(1, SIZE);
    let (node, _origin) = mirror_of(|request| match request.header("user-agent") {
        Some(_) => Reply::new(200, &content(1, SIZE)).with("ETag", ETAG),
        None => Reply::file(request, &content(1, SIZE), ETAG),
    });
    node.ask("GET /file?v=1", &["User-Agent: without ranges"]).assert_is(200, &file);
    for (part, start) in file.chunks(600_000).zip((0..).step_by(600_000)) {
        node.ask("GET /file?v=1", &[&format!("Range: bytes={start}-{}", start + 599_999)])
            .assert_is(206, part);
    }
    assert_eq!((node.pieces().len(), node.metric("relayed_total")), (2, 2));
}

#[test]
fn short_ranges_and_uncached_files_cost_the_origin_no_more_than_directly() {
    let (mut node, origin) = mirror_of(|request| match request.target() {
        "/private?v=1" => Reply::file(request, &content(1, SMALL), ETAG).with("Cache-Control", "private"),
        _ if request.header("range") == Some("bytes=0-9,20-29") => Reply::new(206, b"two parts"),
        _ => Reply::file(request, &content(1, SIZE), ETAG),
    });
    node.get("/cached").assert_is(200, &content(1, SIZE));
    for (path, header) in [
        ("/cached", "Range: bytes=100000-104095"),
        ("/cached", "Range: bytes=0-9,20-29"),
        ("/cold", "Range: bytes=-1000"),
        ("/cold", "Range: bytes=100000-199999"),
        ("/cold?v=1", "Range: bytes=4200000-"),
        ("/private?v=1", "Accept: */*"),
    ] {
        origin.log().sent_bytes = 0;
        let answer = origin.assert_same_at(&node, &format!("GET {path}"), &[header]);
        assert_eq!(origin.log().sent_bytes, 2 * answer.body.len(), "{path} {header}");
    }
    assert_eq!(node.metric("relay_reasons_total{reason=\"private\"}"), 1);
    assert_eq!(node.metric("relayed_total"), 6);
    node.process.says("is relayed: the answer is private");
}

#[test]
fn a_request_that_returns_to_its_mirror_is_refused() {
    let (node, origin) = mirror_of(|_| Reply::new(200, b"file"));
    node.ask("GET /file", &["Via: 1.1 other"]).assert_is(200, b"file");
    let seen = origin.log().requests[0].0.clone();
    let via = Vec::from_iter(seen.lines().filter(|line| line.starts_with("via: ")));
    assert_eq!((via.len(), node.ask("GET /file", &via).status), (2, 508));
}

#[test]
fn a_port_serves_only_the_registry_of_its_origin() {
    let origin = Origin::of(b"manifest");
    let node = Node::start(&[&origin.flag()]);
    let own = origin.url.trim_start_matches("http://");
    for (registry, status) in [(own, 200), ("other.test", 404), ("127.0.0.1", 404)] {
        assert_eq!(node.get(&format!("/v2/app/manifests/1?ns={registry}")).status, status, "{registry}");
    }
}

#[test]
fn a_port_that_names_its_registries_refuses_others() {
    let origin = Origin::of(b"manifest");
    let node = Node::start(&[&format!("{},registry=one.test,registry=two.test:5000", origin.flag())]);
    for (query, status) in
        [("", 200), ("?ns=one.test", 200), ("?ns=two.test%3A5000", 200), ("?ns=two.test", 404)]
    {
        assert_eq!(node.get(&format!("/v2/app/manifests/1{query}")).status, status, "{query}");
    }
}

#[test]
fn a_file_is_cached_later_if_the_origin_allows_no_probe_beside_a_download() {
    let is_busy = AtomicBool::new(false);
    let (node, _origin) = mirror_of(move |request| {
        let is_whole = request.0.starts_with("GET")
            && request.header("range").or(request.header("if-none-match")).is_none();
        match is_busy.swap(is_whole, Ordering::Relaxed) {
            true => Reply::new(503, b""),
            false => Reply::file(request, &content(1, SMALL), ETAG),
        }
    });
    node.get("/file?v=1").assert_is(200, &content(1, SMALL));
    wait_until!(node.metric("cache_records") == 1, TIMEOUT, "the URL is not noted");
    node.get("/file?v=1").assert_is(200, &content(1, SMALL));
    assert_eq!(node.pieces().len(), 1);
}

#[test]
fn a_cached_file_costs_one_unread_answer_at_an_origin_that_ignores_conditions() {
    let (node, origin) = mirror_of(|request| {
        Reply::file(&Head(request.0.replace("if-none-match", "ignored")), &content(1, SMALL), ETAG)
    });
    (0..3).for_each(|_| node.get("/file").assert_is(200, &content(1, SMALL)));
    assert_eq!(node.pieces().len(), 1);
    assert_eq!(origin.log().sent_bytes, 3 * (PROBE + SMALL));
}
