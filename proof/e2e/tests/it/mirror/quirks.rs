//! Tests origins with unusual behaviour. Through the mirror, a client must get what it would get directly
//! from the origin, and nothing more.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};

use quorate_harness::{TIMEOUT, wait_until};

use super::client::{Download, Head};
use super::node::Node;
use super::origin::{CHALLENGE, ETAG, NEW_ETAG, Origin, Reply, range};
use super::security::TOKEN;
use super::{PIECE, PROBE, SMALL, blob_path, content, other_content, sha256};

const SIZE: usize = PIECE + SMALL;

pub fn mirror_of(handler: impl Fn(&Head) -> Reply + Send + Sync + 'static) -> (Node, Origin) {
    let origin = Origin::start(handler);
    (Node::start(&[&origin.flag()]), origin)
}

pub fn is_probe(request: &Head) -> bool {
    range(request, SIZE) == Some(0..PROBE)
}

/// Returns true for the requests by which the mirror asks for permission.
pub fn is_validation(request: &Head) -> bool {
    request.0.starts_with("HEAD")
        || request.header("if-none-match").is_some()
        || range(request, usize::MAX).is_some_and(|range| range.len() == 1)
}

/// Returns true for the requests that precede the fetch of a later piece.
pub fn is_within_first_piece(request: &Head) -> bool {
    is_validation(request) || range(request, SIZE).is_some_and(|range| range.end <= PIECE)
}

/// Makes the mirror cache a file's first piece. The mirror then begins to answer a request for the whole file
/// before the fetch of a later piece can fail.
pub fn cache_first_piece(node: &Node, target: &str) {
    node.ask(&format!("GET {target}"), &["Range: bytes=0-1999999"]).assert_is(206, &content(1, 2_000_000));
}

#[test]
fn users_who_are_redirected_to_their_own_files_share_nothing() {
    let (node, _origin) = mirror_of(|request| {
        let user = request.header("authorization").expect("a user");
        match request.target() {
            "/query" => Reply::redirect(&format!("/file?id={user}")),
            "/vary" => Reply::redirect("/file").with("Vary", "Authorization"),
            "/private" => Reply::redirect("/file").with("Cache-Control", "private"),
            _ if user == "alice" => Reply::file(request, &content(1, SMALL), ETAG),
            _ => Reply::file(request, &other_content(SMALL), ETAG),
        }
    });
    for request in ["GET /query", "GET /vary", "GET /private"] {
        node.ask(request, &["Authorization: alice"]).assert_is(200, &content(1, SMALL));
        node.ask(request, &["Authorization: bob"]).assert_is(200, &other_content(SMALL));
    }
}

#[test]
fn a_url_that_is_signed_for_the_probes_range_opens_no_more() {
    let (node, _origin) = mirror_of(|request| match request.target() == "/file" || is_probe(request) {
        true => Reply::file(request, &content(1, SMALL), ETAG),
        false => Reply::new(403, b""),
    });
    node.get("/file").assert_is(200, &content(1, SMALL));
    assert_eq!(node.get("/file?X-Amz-SignedHeaders=host%3Brange&X-Amz-Signature=1").status, 403);
}

#[test]
fn etags_may_differ_among_an_origins_servers() {
    let file = content(1, SIZE);
    let digest = format!("sha256:{}", sha256(&file));
    let (node, _origin) = mirror_of(move |request| {
        let etag = if is_within_first_piece(request) { ETAG } else { NEW_ETAG };
        let reply = Reply::file(request, &content(1, SIZE), etag);
        if request.target() == "/named" { reply.with("Docker-Content-Digest", &digest) } else { reply }
    });
    node.get("/named").assert_is(200, &file);
    assert_eq!(node.metric("relayed_total"), 0);
    cache_first_piece(&node, "/file");
    node.get("/file").assert_is(200, &file);
    node.ask("GET /file", &["Range: bytes=1-"]).assert_is(206, &file[1..]);
    // If the ETag changes after the answer to a range request has begun, the mirror cuts that answer off. The
    // client's retry must succeed.
    for (path, range, bytes) in
        [("/part", format!("1-{}", PIECE + 1), 1..PIECE + 2), ("/all", "0-".into(), 0..SIZE)]
    {
        cache_first_piece(&node, path);
        let ask = || node.ask(&format!("GET {path}"), &[&format!("Range: bytes={range}")]);
        assert!(!ask().is_complete());
        ask().assert_is(206, &file[bytes]);
    }
}

#[test]
fn refused_pieces_are_replaced_by_the_clients_own_request() {
    let (node, _origin) = mirror_of(|request| match request.header("range") {
        Some(_) if !is_within_first_piece(request) => Reply::new(403, b""),
        _ => Reply::file(request, &content(1, SIZE), ETAG),
    });
    node.get("/cold").assert_is(200, &content(1, SIZE));
    cache_first_piece(&node, "/begun");
    node.get("/begun").assert_is(200, &content(1, SIZE));
}

#[test]
fn a_token_that_expires_after_the_probe_gets_its_challenge() {
    let (node, _origin) = mirror_of(|request| match is_probe(request) || is_validation(request) {
        true => Reply::file(request, &content(1, SMALL), ETAG),
        false => Reply::new(401, b"").with("WWW-Authenticate", CHALLENGE),
    });
    let answer = refusal(&node, &blob_path(&content(1, SMALL)));
    assert_eq!((answer.target(), answer.header("www-authenticate")), ("401", Some(CHALLENGE)));
}

/// Repeats a failing download until its status is not 200, and returns that answer's head. On a busy machine,
/// the mirror may send a 200 before it learns of the failure.
fn refusal(node: &Node, path: &str) -> Head {
    (0..30).map(|_| node.get(path)).find(|answer| answer.status != 200).expect("a refusal").head
}

#[test]
fn a_distant_date_in_retry_after_goes_to_the_client() {
    let (node, _origin) = mirror_of(|request| match is_probe(request) || is_validation(request) {
        true => Reply::file(request, &content(1, SMALL), ETAG),
        false => Reply::new(429, b"")
            .with("Date", "Thu, 01 Jan 1970 00:00:00 GMT")
            .with("Retry-After", "Thu, 01 Jan 1970 00:10:00 GMT"),
    });
    assert_eq!(refusal(&node, &blob_path(&content(1, SMALL))).header("retry-after"), Some("600"));
}

#[test]
fn short_ranges_are_continued() {
    let (node, _origin) = mirror_of(|request| {
        let Some(range) = range(request, SMALL) else { return Reply::new(304, b"") };
        let short = format!("Range: bytes={}-{}", range.start, range.end.min(range.start + 30_000) - 1);
        Reply::file(&Head(short), &content(1, SMALL), ETAG)
    });
    node.get(&blob_path(&content(1, SMALL))).assert_is(200, &content(1, SMALL));
    assert_eq!(node.pieces().len(), 1);
}

#[test]
fn an_origin_that_stops_serving_ranges_is_not_read_once_for_each_piece() {
    let size = 6 * PIECE;
    let (node, _origin) = mirror_of(move |request| match is_probe(request) || is_validation(request) {
        true => Reply::file(request, &content(1, size), ETAG),
        false => Reply::new(200, &content(1, size)).with("ETag", ETAG),
    });
    node.get("/file").assert_is(200, &content(1, size));
    assert!(node.metric("bytes_from_origin_total") <= PROBE + size + 2 * PIECE);
}

#[test]
fn hanging_downloads_delay_no_other() {
    const HANGING: usize = 40;
    let gate = Arc::new((RwLock::new(()), AtomicUsize::new(0)));
    let closed = gate.0.write().expect("a lock");
    let shared = gate.clone();
    let (node, _origin) = mirror_of(move |request| {
        if request.target() != "/file" && !is_probe(request) && !is_validation(request) {
            shared.1.fetch_add(1, Ordering::Relaxed);
            drop(shared.0.read());
        }
        Reply::file(request, &content(1, SMALL), ETAG)
    });
    let clients = Vec::from_iter((0..HANGING).map(|at| {
        let address = node.address();
        let request = format!("GET /v2/{at}/blobs/sha256:{}", sha256(&content(1, SMALL)));
        std::thread::spawn(move || Download::begin(&address, &request, &[], b"").finish())
    }));
    wait_until!(gate.1.load(Ordering::Relaxed) >= HANGING, TIMEOUT, "{}", node.status());
    node.get("/file").assert_is(200, &content(1, SMALL));
    drop(closed);
    clients
        .into_iter()
        .for_each(|client| client.join().expect("an answer").assert_is(200, &content(1, SMALL)));
    assert_eq!(gate.1.load(Ordering::Relaxed), HANGING, "fetches have timed out meanwhile");
}

#[test]
fn a_head_may_be_redirected_to_a_url_that_is_signed_for_get() {
    let (node, origin) = mirror_of(|request| match request.target() {
        "/model" => Reply::redirect("/signed").with("X-Repo-Commit", "abc"),
        _ if request.0.starts_with("HEAD") => Reply::new(403, b""),
        _ => Reply::file(request, &content(1, SMALL), ETAG),
    });
    let answer = node.ask("HEAD /model", &[]);
    assert_eq!((answer.status, answer.head.header("x-repo-commit")), (200, Some("abc")));
    assert_eq!(answer.head.header("content-length"), Some(&*SMALL.to_string()));
    assert_eq!(origin.log().sent_bytes, PROBE);
}

#[test]
fn the_client_learns_where_a_page_has_moved() {
    let (node, _origin) = mirror_of(|request| match request.target() {
        "/latest.html" => Reply::redirect("/v2/index.html"),
        _ => Reply::new(200, b"page").with("Content-Type", "text/html; charset=utf-8"),
    });
    let moved = node.get("/latest.html");
    let location = format!("http://{}/v2/index.html", node.address());
    assert_eq!((moved.status, moved.head.header("location")), (302, Some(&*location)));
    node.get("/v2/index.html").assert_is(200, b"page");
}

#[test]
fn after_a_change_only_that_file_cannot_be_resumed_with_any_range_to_its_end() {
    let changes = AtomicUsize::new(0);
    let (node, _origin) = mirror_of(move |request| {
        changes.fetch_add((!is_within_first_piece(request)).into(), Ordering::Relaxed);
        match changes.load(Ordering::Relaxed) {
            0 => Reply::file(request, &content(1, SIZE), ETAG),
            _ => Reply::file(request, &other_content(SIZE), NEW_ETAG),
        }
    });
    cache_first_piece(&node, "/file?id=1");
    let cut = node.get("/file?id=1");
    assert!(!cut.is_complete());
    let received = cut.body.len();
    for rest in [format!("Range: bytes={received}-{}", SIZE - 1), format!("Range: bytes={received}-")] {
        assert_eq!(node.ask("GET /file?id=1&sig=new", &[&rest]).status, 502);
        node.ask("GET /file?id=2", &[&rest]).assert_is(206, &other_content(SIZE)[received..]);
    }
}

#[test]
fn a_token_in_the_path_is_not_logged() {
    let (mut node, _origin) = mirror_of(|request| Reply::redirect(request.target()));
    let path = format!("/{TOKEN}");
    assert_eq!(node.get(&path).status, 502);
    node.process.says("too many redirects");
    let log = node.process.said();
    assert!(!log.contains(TOKEN) && log.contains(&sha256(path.as_bytes())[..12]), "{log}");
}
