//! Tests how the console's files are served: their media types, caching and content security policy. Also
//! tests that the console can be switched off. What the page does is tested in a browser, by
//! `web/tests/console.test.mjs`.

use quorate_harness::Cluster;

use crate::common::{free_ports, ok, setup, start};
use crate::http::{Response, ask, get};
use crate::tls::office::Office;

fn has_policy(answer: &Response) -> bool {
    let policy = answer.header("content-security-policy");
    let wanted = ["default-src 'none'; script-src 'self'; style-src 'self';", "frame-ancestors 'none'"];
    wanted.iter().all(|part| policy.contains(part)) && !policy.contains("unsafe") && !policy.contains('*')
}

#[test]
fn files_have_their_types_and_are_sent_once() {
    let cluster = start(1);
    let endpoint = &cluster.endpoint(0);
    for (path, media_type) in [
        ("/console/", "text/html; charset=utf-8"),
        ("/console/base.css", "text/css; charset=utf-8"),
        ("/console/main.js", "text/javascript; charset=utf-8"),
        ("/console/icon.svg", "image/svg+xml"),
    ] {
        let answer = get(endpoint, path);
        assert_eq!((answer.status, answer.header("content-type")), (200, media_type), "{path}");
        assert_eq!(answer.header("x-content-type-options"), "nosniff");
        assert!(has_policy(&answer), "{path}: {}", answer.head);
        let tag = answer.header("etag");
        let head = ask(endpoint, &format!("HEAD {path}"), "", b"");
        assert_eq!((head.status, head.header("etag"), head.body.as_str()), (200, tag, ""));
        assert_eq!(head.header("content-length"), answer.body.len().to_string(), "{path}");
        let again =
            |tag: &str| ask(endpoint, &format!("GET {path}"), &format!("If-None-Match: {tag}\r\n"), b"");
        for known in [tag, "\"x\", *", &format!("\"x\", W/{tag}")] {
            let answer = again(known);
            assert_eq!((answer.status, answer.body.as_str()), (304, ""), "{path} {known}");
        }
        assert_eq!(again("\"x\"").status, 200);
    }
}

#[test]
fn nothing_else_is_served() {
    let cluster = start(1);
    let endpoint = &cluster.endpoint(0);
    for path in
        ["/console/index.html", "/console/../Cargo.toml", "/console/%2e%2e/main.js", "/console//", "/consol"]
    {
        assert_eq!(get(endpoint, path).status, 404, "{path}");
    }
    let moved = get(endpoint, "/console");
    assert_eq!((moved.status, moved.header("location")), (308, "/console/"));
    assert_eq!(ask(endpoint, "POST /console/", "", b"{}").status, 405);
}

#[test]
fn it_can_be_switched_off_and_needs_the_api() {
    for flag in ["--enable-console=false", "--enable-grpc-gateway=false"] {
        let cluster = Cluster::start(setup(1).flag(flag));
        let endpoint = &cluster.endpoint(0);
        let statuses =
            ["/console", "/console/", "/console/main.js", "/version"].map(|path| get(endpoint, path).status);
        assert_eq!(statuses, [404, 404, 404, 200], "{flag}");
    }
}

#[test]
fn it_is_where_plain_http_is() {
    let (office, base) = (Office::new(), free_ports(3));
    let [grpc, http, metrics] = [base, base + 10, base + 20].map(|port| format!("http://127.0.0.1:{port}"));
    let flags = [format!("--listen-client-http-urls={http}"), format!("--listen-metrics-urls={metrics}")];
    let _member = office.serve(base, &grpc, &flags);
    assert_eq!([&grpc, &http, &metrics].map(|endpoint| get(endpoint, "/console/").status), [404, 200, 404]);
}

#[test]
fn a_keyspace_has_it_on_its_own_port() {
    let cluster = start(1);
    let (endpoint, port) = (cluster.endpoint(0), free_ports(1));
    ok(&["keyspace", "create", "t", "--port", &port.to_string(), "--endpoints", &endpoint]);
    let answer = get(&format!("http://127.0.0.1:{port}"), "/console/");
    assert_eq!(answer.status, 200);
    let policy = answer.header("content-security-policy");
    assert!(policy.contains("connect-src 'self';"), "{policy}");
}
