//! Nothing that one client leaves behind admits, delays or misleads another.

use std::cell::Cell;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};

use quorate_harness::{TIMEOUT, wait_until};

use super::client::{Download, Head};
use super::node::ring;
use super::origin::{ETAG, NEW_ETAG, Origin, Reply, range};
use super::quirks::{cache_first_piece, is_probe, is_validation, is_within_first_piece, mirror_of};
use super::{PIECE, SMALL, blob_path, content, other_content};

const SIZE: usize = PIECE + SMALL;

/// Serves a connection once it has sent credentials `steps` times. The origin has a thread for each.
fn logging_connections_in(steps: usize) -> impl Fn(&Head) -> Reply {
    thread_local!(static STEPS: Cell<usize> = const { Cell::new(0) });
    move |request| {
        STEPS.set(STEPS.get() + usize::from(request.0.contains("secret")));
        if STEPS.get() >= steps {
            Reply::file(request, &content(1, SMALL), ETAG)
        } else {
            Reply::new(401, b"")
        }
    }
}

#[test]
fn a_stranger_inherits_no_login() {
    let (node, _origin) = mirror_of(logging_connections_in(1));
    for login in ["Authorization: Negotiate secret", "Authorization: Basic secret", "X-Key: secret"] {
        node.ask("GET /one", &[login]).assert_is(200, &content(1, SMALL));
        for request in ["GET /another", "GET /one", "HEAD /one"] {
            assert_eq!(node.ask(request, &[]).status, 401, "{request} after {login}");
        }
    }
}

#[test]
fn a_login_of_several_steps_lasts_as_long_as_its_connection() {
    let (node, _origin) = mirror_of(logging_connections_in(2));
    let mut stream = BufReader::new(TcpStream::connect(node.address()).expect("a connection"));
    for (login, status) in [
        ("Authorization: NTLM secret1", "401"),
        ("Authorization: NTLM secret3", "200"),
        ("Accept: */*", "200"),
    ] {
        write!(stream.get_mut(), "GET /file HTTP/1.1\r\nHost: localhost\r\n{login}\r\n\r\n").expect("sent");
        assert_eq!(Head::read(&mut stream).expect("an answer").target(), status);
        stream.read_exact(&mut vec![0; if status == "200" { SMALL } else { 0 }]).expect("a body");
        assert_eq!(node.ask("GET /file", &["Authorization: NTLM secret1"]).status, 401);
    }
}

#[test]
fn permission_for_one_range_opens_no_other() {
    const PREVIEW: usize = PIECE / 2;
    let file = content(1, SIZE);
    let (node, origin) = mirror_of(|request| {
        let asked = range(request, SIZE).unwrap_or(0..SIZE);
        let is_allowed = match request.header("authorization") {
            Some("start") => asked.end <= PREVIEW,
            Some("end") => asked.start >= PREVIEW,
            Some("short") => asked.len() <= PREVIEW,
            // This origin judges conditions first, and then shortens the range.
            Some("shortened") if request.header("if-none-match").is_none() => {
                let short = format!("Range: bytes={}-{}", asked.start, asked.end.min(PREVIEW) - 1);
                return Reply::file(&Head(short), &content(1, SIZE), ETAG);
            }
            _ => true,
        };
        if is_allowed { Reply::file(request, &content(1, SIZE), ETAG) } else { Reply::new(401, b"") }
    });
    for path in ["/file".into(), blob_path(&file)] {
        node.get(&path).assert_is(200, &file);
        for user in ["start", "end", "short", "shortened"] {
            for range in ["", "0-", "0-1999999", "3000000-3099999", "3000000-", "-8"] {
                let headers = [&*format!("Authorization: {user}"), &format!("Range: bytes={range}")];
                origin.assert_same_at(
                    &node,
                    &format!("GET {path}"),
                    &headers[..if range.is_empty() { 1 } else { 2 }],
                );
            }
        }
    }
}

#[test]
fn permission_for_both_ends_of_a_file_does_not_open_its_middle() {
    const END: usize = 100_000;
    let (node, origin) = mirror_of(|request| {
        let asked = range(request, SIZE).unwrap_or(0..SIZE);
        if request.0.starts_with("HEAD /file?sig") {
            return Reply::new(403, b"");
        }
        let is_shortened = request.header("authorization") != Some("Bearer owner")
            && request.header("if-none-match").is_none()
            && asked.len() > END;
        let short = Head(format!("Range: bytes={}-{}", asked.start, asked.start + END - 1));
        Reply::file(if is_shortened { &short } else { request }, &content(1, SIZE), ETAG)
    });
    node.ask("GET /file", &["Authorization: Bearer owner"]).assert_is(200, &content(1, SIZE));
    for headers in [&[][..], &["Authorization: Bearer guest"], &["Range: bytes=0-"]] {
        origin.assert_same_at(&node, "GET /file", headers);
        origin.assert_same_at(&node, "GET /file?sig=made-up", headers);
    }
}

#[test]
fn a_head_that_ignores_the_range_grants_none() {
    const LONGEST: usize = 100_000;
    let (node, origin) = mirror_of(|request| {
        let file = |request: &Head| Reply::file(request, &content(1, SIZE), ETAG);
        match range(request, SIZE) {
            _ if request.header("authorization") == Some("Bearer owner") => file(request),
            _ if request.0.starts_with("HEAD") => file(&Head("HEAD /file".into())),
            None => Reply::new(403, b""),
            Some(asked) if asked.len() > LONGEST && request.header("if-none-match").is_none() => {
                file(&Head(format!("Range: bytes={}-{}", asked.start, asked.start + LONGEST - 1)))
            }
            Some(_) => file(request),
        }
    });
    node.ask("GET /file", &["Authorization: Bearer owner"]).assert_is(200, &content(1, SIZE));
    for range in ["Range: bytes=0-", "Range: bytes=1000-"] {
        origin.assert_same_at(&node, "GET /file", &["Authorization: Bearer guest", range]);
    }
}

#[test]
fn a_head_grants_no_file_whose_get_is_refused() {
    let (node, origin) = mirror_of(|request| {
        let is_granted = request.header("authorization") == Some("Bearer owner")
            || request.0.starts_with("HEAD")
            || range(request, SIZE)
                .is_some_and(|asked| asked.end <= 100_000 || asked.start >= SIZE - 100_000);
        if is_granted { Reply::file(request, &content(1, SIZE), ETAG) } else { Reply::new(403, b"") }
    });
    for path in ["/file".into(), blob_path(&content(1, SIZE))] {
        let request = format!("GET {path}");
        node.ask(&request, &["Authorization: Bearer owner"]).assert_is(200, &content(1, SIZE));
        for headers in [&[][..], &["Authorization: Bearer guest"]] {
            assert_eq!(origin.assert_same_at(&node, &request, headers).status, 403);
        }
    }
}

#[test]
fn a_refused_request_reaches_the_origin_once() {
    let (node, origin) = mirror_of(|request| match request.header("range") {
        Some(_) => Reply::file(request, &content(1, SIZE), ETAG),
        None => Reply::new(403, b""),
    });
    assert_eq!(node.get("/file").status, 403);
    let is_own = |request: &&Head| request.0.starts_with("GET") && request.header("range").is_none();
    assert_eq!(origin.log().requests.iter().filter(is_own).count(), 1);
}

#[test]
fn a_cut_download_refuses_only_its_own_resumption() {
    for path in ["/file".into(), blob_path(&content(1, SIZE))] {
        let is_replaced = AtomicBool::new(false);
        let has_digest = path != "/file";
        let (node, origin) = mirror_of(move |request| {
            is_replaced.fetch_or(
                request.header("range").is_some() && !is_within_first_piece(request),
                Ordering::Relaxed,
            );
            match is_replaced.load(Ordering::Relaxed) {
                true => Reply::file(request, &other_content(SIZE), if has_digest { ETAG } else { NEW_ETAG }),
                false => Reply::file(request, &content(1, SIZE), ETAG),
            }
        });
        cache_first_piece(&node, &path);
        assert!(!node.get(&path).is_complete());
        let request = format!("GET {path}");
        origin.assert_same_at(&node, &request, &[&format!("Range: bytes={}-{}", SIZE - 8, SIZE - 1)]);
        origin.assert_same_at(&node, &request, &["Range: bytes=2000000-", "User-Agent: other"]);
        origin.assert_same_at(&node, &request, &["Range: bytes=0-99"]);
        assert_eq!(node.ask(&request, &["Range: bytes=2000000-"]).status, 502);
        for anew in ["Range: bytes=0-1999999", "Range: bytes=3000000-9999999", "Range: bytes=2000000-"] {
            origin.assert_same_at(&node, &request, &[anew]);
        }
    }
}

#[test]
fn a_fetch_that_hangs_for_one_client_holds_up_no_other() {
    let file = content(1, SMALL);
    for other in [0, 1] {
        let gate = Arc::new((RwLock::new(()), AtomicUsize::new(0)));
        let _closed = gate.0.write().expect("a lock");
        let shared = gate.clone();
        let origin = Origin::start(move |request| {
            if request.0.contains("slow") && !is_validation(request) && !is_probe(request) {
                shared.1.fetch_add(1, Ordering::Relaxed);
                drop(shared.0.read());
            }
            Reply::file(request, &content(1, SMALL), ETAG)
        });
        let nodes = ring(2, &[&origin.flag()]);
        let request = format!("GET {}", blob_path(&file));
        let _slow = Download::begin(&nodes[0].address(), &request, &["Authorization: slow"], b"");
        wait_until!(gate.1.load(Ordering::Relaxed) > 0, TIMEOUT, "nothing is fetched");
        // A client that waits gets a byte every 2 s, and the hanging fetch would be given up after a minute.
        let address = nodes[other].address();
        let client = std::thread::spawn(move || Download::begin(&address, &request, &[], b"").finish());
        wait_until!(
            client.is_finished(),
            std::time::Duration::from_secs(45),
            "it waits for the other's fetch"
        );
        client.join().expect("an answer").assert_is(200, &file);
    }
}
