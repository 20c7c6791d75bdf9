//! Tests the JSON gateway and the plain HTTP endpoints, as they are used by clients without gRPC.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use sha2::{Digest, Sha256};

use crate::common::{free_ports, setup, start};
use crate::http::{Exchange, Response, ask, get, post};

/// Recorded exchanges with etcd 3.5.1. Each has a request, and then the answer's body, status and content
/// type.
const RECORDED: &str = include_str!("gateway/recorded.txt");

/// The cases in which Quorate differs from etcd 3.5.1 on purpose (`docs/etcd/reference.md`, JSON over HTTP).
/// Each has a request, the expected status, and a part of the expected body.
const DIFFERENCES: &[(&str, u16, &str)] = &[
    // Like newer releases of etcd, Quorate reports more fields.
    ("/v3/maintenance/status {}", 200, r#""storageVersion":"3."#),
    // The answer also has Quorate's own version.
    ("GET /version", 200, r#""etcdcluster":"3."#),
    // etcd has this path only from release 3.5.2 on.
    ("/v3/maintenance/hashkv {}", 200, r#""hash":"#),
    // The error texts differ from etcd's, because Quorate uses another JSON library.
    (r#"/v3/kv/range {"key":"!!"}"#, 400, "expected a string in base64 for `key`"),
    ("/v3/kv/range {bad", 400, "key must be a string at line 1 column 2"),
    // Like etcd from 3.6 on, Quorate accepts every form of base64.
    (r#"/v3/kv/range {"key":"Zm8_"}"#, 200, r#""revision":"3""#),
    (r#"/v3/kv/range {"key":"Zm8"}"#, 200, r#""revision":"3""#),
];

#[test]
fn recorded_answers_are_those_of_etcd() {
    let cluster = start(1);
    let endpoint = cluster.endpoint(0);
    let mut differences = Vec::new();
    for recorded in RECORDED.split("\n> ") {
        let recorded = recorded.trim_start_matches("> ");
        let (request, answer) = recorded.split_once('\n').expect("an answer");
        let (body, status) = answer.trim_end_matches([']', '\n']).rsplit_once(" [").expect("a status");
        let (method, rest) = request.strip_prefix("GET ").map_or(("POST", request), |path| ("GET", path));
        let (path, json) = rest.split_once(' ').unwrap_or((rest, ""));
        let mut exchange = Exchange::begin(&endpoint, &format!("{method} {path}"), "", json.as_bytes());
        let answer = match path {
            "/v3/watch" => exchange.lines(body.lines().count()),
            _ => exchange.finish(),
        };
        if let Some((_, status, part)) = DIFFERENCES.iter().find(|(differing, _, _)| *differing == request) {
            assert!(answer.status == *status && answer.body.contains(part), "{request}: {answer:?}");
            continue;
        }
        let wanted = format!("{status} {}", masked(body));
        let got = format!("{} {} {}", answer.status, answer.header("content-type"), masked(&answer.body));
        if wanted != got {
            differences.push(format!("{request}\n  etcd: {wanted}\n  here: {got}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Returns a body without the values that differ between clusters or over time. Also removes the field that
/// newer releases of etcd add to errors.
fn masked(body: &str) -> String {
    const BEFORE: [&str; 14] = [
        "\"cluster_id\":\"",
        "\"member_id\":\"",
        "\"raft_term\":\"",
        "\"members\":[{\"ID\":\"",
        "\"name\":\"",
        "http://127.0.0.1:",
        "\"ID\":\"77\",\"TTL\":\"",
        "\"version\":\"3.",
        "\"leader\":\"",
        "\"raftIndex\":\"",
        "\"raftTerm\":\"",
        "\"raftAppliedIndex\":\"",
        "\"dbSize\":\"",
        "\"dbSizeInUse\":\"",
    ];
    let mut text = body.trim_end().replace(",\"details\":[]", "");
    for before in BEFORE {
        let mut parts = text.split(before);
        let mut masked = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            masked.push_str(before);
            masked.push('*');
            masked.push_str(&part[part.find('"').expect("the end of a string")..]);
        }
        text = masked;
    }
    text
}

/// As in etcd, a snapshot arrives as lines of JSON: the parts of the file, and then its hash. The number of
/// lines depends on the size of the file.
#[test]
fn a_snapshot_comes_in_lines() {
    let cluster = start(1);
    let answer = post(&cluster.endpoint(0), "/v3/maintenance/snapshot", "");
    let mut file = Vec::new();
    for line in answer.body.lines() {
        let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
        let blob = line["result"]["blob"].as_str().expect("a blob");
        file.push(BASE64_STANDARD.decode(blob).expect("base64"));
        let left =
            line["result"]["remaining_bytes"].as_str().map_or(0, |left| left.parse().expect("a number"));
        assert_eq!(left == 0, file.len() + 2 > answer.body.lines().count(), "{left} after {}", file.len());
    }
    let hash = file.pop().expect("lines");
    assert_eq!(Sha256::digest(file.concat())[..], hash);
}

/// Sends irregular requests whose handling is not documented. The answers are compared with those of a
/// genuine etcd, if there is one.
#[test]
fn sloppy_requests_are_taken_as_by_etcd() {
    let cluster = start(1);
    let here = cluster.endpoint(0);
    let genuine: Vec<Etcd> = etcd::find().iter().map(|binary| Etcd::start(binary)).collect();
    let range = "/v3/kv/range";
    let txn = "/v3/kv/txn";
    for (path, json, status) in [
        ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy","lease":null}"#, 200),
        ("/v3beta/kv/range", r#"{"key":"Zm9v"}"#, 200),
        (range, "", 400),
        (range, "null", 400),
        (range, "[]", 400),
        (range, r#"{"key":null}"#, 400),
        (range, r#"{"key":["Zm9v"]}"#, 400),
        (range, r#"{"key":"Zm9v"} trailing"#, 200),
        (range, r#"{"key":"Zm9v"}{"key":"eA=="}"#, 200),
        (range, r#"{"key":"Zm9v","key":"eA=="}"#, 200),
        (range, r#"{"key":"Zm9v","limit":" 1"}"#, 200),
        (range, r#"{"key":"Zm9v","limit":"-1"}"#, 200),
        (range, r#"{"key":"Zm9v","limit":""}"#, 400),
        (range, r#"{"key":"Zm9v","limit":true}"#, 400),
        (range, r#"{"key":"Zm9v","limit":99999999999999999999}"#, 400),
        (range, r#"{"key":"Zm9v","serializable":"true"}"#, 400),
        (range, r#"{"key":"Zm9v","sort_order":"descend"}"#, 400),
        (range, r#"{"key":"Zm9v","sort_order":1,"sortTarget":"MOD"}"#, 200),
        (range, r#"{"KEY":"Zm9v"}"#, 400),
        (range, r#"{"key":"Zm9v\n","nosuch":{"a":[1,{"b":2}]}}"#, 200),
        (range, r#"{"key":"Zm9v","limit":1,}"#, 400),
        (range, r#"{"key":"Zm9v""#, 400),
        (range, "\u{feff}{\"key\":\"Zm9v\"}", 400),
        (txn, r#"{"compare":null,"success":null}"#, 200),
        (txn, r#"{"success":{}}"#, 400),
        (txn, r#"{"success":[{"request_put":null}]}"#, 400),
        (txn, r#"{"compare":[{"key":"Zm9v","target":"VALUE","value":"YmFy"}]}"#, 200),
        (txn, r#"{"compare":[{"key":"Zm9v","targetUnion":{"version":1}}]}"#, 200),
        ("/v3/lease/grant", r#"{"TTL":5,"ID":-9}"#, 200),
        ("/v3/kv/lease/leases", "", 200),
        ("/v3/lease/keepalive", r#"{"ID":9}{"ID":"9"} x"#, 200),
        ("/v3/lease/keepalive", "", 200),
        ("/v3/cluster/member/add", r#"{"peerURLs":"x"}"#, 400),
        ("/v3/kv/range/", "{}", 404),
        ("/v3/kv", "{}", 404),
    ] {
        let got = post(&here, path, json);
        assert_eq!(got.status, status, "{path} {json}: {got:?}");
        for etcd in &genuine {
            let wanted = post(&etcd.endpoint(), path, json);
            assert_eq!(got.status, wanted.status, "{path} {json}: etcd {} says {wanted:?}", etcd.version);
            if status == 200 {
                assert_eq!(masked(&got.body), masked(&wanted.body), "{path} {json}: etcd {}", etcd.version);
            }
        }
    }
}

#[test]
fn hostile_requests_get_clear_errors_and_harm_nobody() {
    let cluster = start(1);
    let endpoint = cluster.endpoint(0);
    let nested = |opening: &str, closing: &str, levels| {
        format!("{}{}", opening.repeat(levels), closing.repeat(levels))
    };
    let refused = |path: &str, body: &[u8], status: u16, text: &str| {
        let answer = ask(&endpoint, &format!("POST {path}"), "", body);
        assert!(answer.status == status && answer.body.contains(text), "{path}: {answer:?}");
    };
    refused(
        "/v3/kv/txn",
        nested(r#"{"success":[{"request_txn":"#, "}]}", 5_000).as_bytes(),
        400,
        "recursion limit",
    );
    refused("/v3/kv/range", nested(r#"{"nosuch":["#, "]}", 50_000).as_bytes(), 400, "key is not provided");
    refused("/v3/kv/range", b"{\"key\":\"\xff\xfe\"}", 400, "invalid unicode code point");
    refused("/v3/kv/range", br#"{"key":"Zm9v","limit":1e999999}"#, 400, "number out of range");
    refused(
        "/v3/kv/put",
        format!(r#"{{"key":"Zm9v","value":"{}"}}"#, "A".repeat(4_000_000)).as_bytes(),
        429,
        "larger than",
    );
    refused("/v3/kv/put", &vec![b' '; 9 << 20], 429, "larger than");
    refused("/v3/watch", &vec![b'['; 9 << 20], 429, "larger than");
    refused("/v3/watch", b"{bad", 400, "key must be a string");
    refused("/v3/lease/keepalive", b"[]", 400, "expected an object");
    let timeout = ask(&endpoint, "POST /v3/kv/range", "Grpc-Timeout: soon\r\n", b"{}");
    assert!(timeout.status == 400 && timeout.body.contains("invalid grpc-timeout: soon"), "{timeout:?}");
    // Requests whose bodies never arrive in full must not block other requests.
    let begin = |path| Exchange::begin(&endpoint, path, "Content-Length: 99\r\n", b"{\"key\":");
    let unfinished: Vec<Exchange> =
        ["POST /v3/kv/put", "POST /v3/watch"].repeat(50).into_iter().map(begin).collect();
    assert_eq!(post(&endpoint, "/v3/kv/put", r#"{"key":"Zm9v"}"#).status, 200);
    drop(unfinished);
    assert!(!cluster.log(0).contains("panicked"), "{}", cluster.post_mortem());
}

/// Uses the gateway as Patroni (a failover manager for PostgreSQL) does. Patroni keeps watching after the
/// body of the watch request has ended, sends a separate request for each renewal of a lease, and tells
/// errors apart by code and text.
#[test]
fn patroni_keeps_its_leader_key() {
    let cluster = start(1);
    let endpoint = cluster.endpoint(0);
    let ok = |path: &str, json: &str| {
        let answer = post(&endpoint, path, json);
        assert_eq!(answer.status, 200, "{path} {json}: {answer:?}");
        assert!(answer.head.to_lowercase().contains("content-type: application/json"), "{answer:?}");
        answer.body
    };
    assert!(get(&endpoint, "/version").body.starts_with(r#"{"etcdserver":"3."#));
    assert!(ok("/v3/cluster/member/list", "{}").contains(r#""clientURLs":["http://127.0.0.1:"#));
    assert!(ok("/v3/lease/grant", r#"{"TTL":30,"ID":7587}"#).contains(r#""ID":"7587","TTL":"30""#));
    // The watch must keep streaming after the client has sent its whole request body.
    let json = r#"{"create_request":{"key":"L3NlcnZpY2Uv","range_end":"L3NlcnZpY2Uw","start_revision":"2"}}"#;
    let mut watch = Exchange::begin(&endpoint, "POST /v3/watch", "", json.as_bytes());
    assert!(watch.lines(1).body.contains(r#""created":true"#));
    let create = r#"{"compare":[{"target":"CREATE","create_revision":0,"key":"L3NlcnZpY2UvbGVhZGVy"}],
        "success":[{"request_put":{"key":"L3NlcnZpY2UvbGVhZGVy","value":"cGcw","lease":"7587"}}]}"#;
    assert!(ok("/v3/kv/txn", create).contains(r#""succeeded":true"#));
    assert!(!ok("/v3/kv/txn", create).contains("succeeded"), "a second leader");
    let event = watch.lines(2).body;
    assert!(
        event.contains(r#""kv":{"key":"L3NlcnZpY2UvbGVhZGVy""#) && event.contains(r#""lease":"7587""#),
        "{event}"
    );
    assert!(ok("/v3/lease/keepalive", r#"{"ID":7587}"#).contains(r#""TTL":"30""#));
    assert!(!ok("/v3/lease/keepalive", r#"{"ID":1}"#).contains("TTL"), "an unknown lease");
    let gone = post(&endpoint, "/v3/kv/put", r#"{"key":"eA==","lease":1}"#);
    let text = "etcdserver: requested lease not found";
    assert_eq!(gone.status, 404);
    assert_eq!(gone.body, format!(r#"{{"error":"{text}","code":5,"message":"{text}","details":[]}}"#));
}

#[test]
fn probes_and_browsers_get_what_they_expect() {
    let cluster = Cluster::start(setup(1).flag("--cors=http://a.example.org"));
    let endpoint = cluster.endpoint(0);
    let all =
        "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    for (path, status, body) in [
        ("/health", 200, r#"{"health":"true","reason":""}"#),
        ("/health?exclude=NOSPACE&serializable=true", 200, r#"{"health":"true","reason":""}"#),
        ("/livez", 200, "ok\n"),
        ("/livez?verbose", 200, "[+]serializable_read ok\nok\n"),
        ("/readyz?verbose=", 200, all),
        (
            "/readyz?verbose&exclude=non_learner&exclude=data_corruption&exclude=linearizable_read",
            200,
            "[+]serializable_read ok\nok\n",
        ),
        ("/readyz/linearizable_read", 200, "ok\n"),
        ("/livez/linearizable_read", 404, "404 page not found\n"),
        ("/v2/keys", 404, "404 page not found\n"),
        ("/v3/kv/range", 405, "Method Not Allowed\n"),
    ] {
        let answer = get(&endpoint, path);
        assert_eq!((answer.status, &*answer.body), (status, body), "{path}");
    }
    for path in ["/health", "/livez", "/version"] {
        let answer = post(&endpoint, path, "");
        assert!(
            answer.status == 405 && answer.head.to_lowercase().contains("allow: get"),
            "{path}: {answer:?}"
        );
    }
    let preflight = ask(&endpoint, "OPTIONS /v3/kv/range", "Origin: http://a.example.org\r\n", b"");
    let allowed = "access-control-allow-headers: accept, content-type, authorization";
    assert!(preflight.status == 200 && preflight.head.to_lowercase().contains(allowed), "{preflight:?}");
}

/// A member without a leader passes the liveness probe, but not the readiness probe. Until it has found a
/// leader, it answers only on the ports of `--listen-metrics-urls`.
#[test]
fn probes_say_what_is_wrong() {
    let endpoint = format!("http://127.0.0.1:{}", free_ports(1));
    let setup = setup(2);
    let mut cluster = Cluster::prepare(setup.flag(&format!("--listen-metrics-urls={endpoint}")));
    cluster.launch(0);
    let is_up = || std::net::TcpStream::connect(endpoint.trim_start_matches("http://")).is_ok();
    wait_until!(is_up(), TIMEOUT, "{}", cluster.post_mortem());
    assert_eq!(get(&endpoint, "/livez").status, 200);
    assert_eq!(get(&endpoint, "/health?serializable=true").status, 200);
    let Response { status, body, .. } = get(&endpoint, "/health");
    assert_eq!((status, &*body), (503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n"));
    let Response { status, body, .. } = get(&endpoint, "/readyz");
    assert!(
        status == 503 && body.contains("[+]serializable_read ok\n[-]linearizable_read failed: etcdserver: "),
        "{body}"
    );
    let metrics = get(&endpoint, "/metrics").body;
    for line in ["etcd_server_health_success 1", "etcd_server_health_failures 1", "etcd_server_has_leader 0"]
    {
        assert!(metrics.lines().any(|shown| shown == line), "{line}: {metrics}");
    }
}

/// A metrics port usually requires no client certificate, so it must not give access to any data.
#[test]
fn a_metrics_port_relays_only_probes_to_the_keyspaces_of_other_members() {
    let mut cluster = Cluster::prepare(setup(2));
    let ports = [0, 1].map(|_| format!("http://127.0.0.1:{}", free_ports(1)));
    (0..2).for_each(|at| cluster.launch_with(at, &[&format!("--listen-metrics-urls={}", ports[at])]));
    (0..2).for_each(|at| cluster.await_ready(at));
    cluster.retry(&[0], &["keyspace", "create", "single", "--replicas=1"], TIMEOUT);
    for (at, port) in ports.iter().enumerate() {
        cluster.retry(&[at], &["put", "k", "v", "--keyspace", "single"], TIMEOUT);
        let header = "quorate-keyspace: single\r\n";
        assert_eq!(ask(port, "GET /livez", header, b"").status, 200);
        for request in ["POST /v3/kv/range", "POST /v3/kv/put", "POST /health/../v3/kv/put"] {
            assert_eq!(ask(port, request, header, br#"{"key":"aw=="}"#).status, 404, "{request} at {at}");
        }
    }
}

#[test]
fn separate_ports_for_grpc_and_http_relay_what_they_serve() {
    let mut cluster = Cluster::prepare(setup(2));
    let ports = [0, 1].map(|_| format!("http://127.0.0.1:{}", free_ports(1)));
    (0..2).for_each(|at| cluster.launch_with(at, &[&format!("--listen-client-http-urls={}", ports[at])]));
    (0..2).for_each(|at| _ = cluster.retry(&[at], &["get", "k"], TIMEOUT));
    cluster.retry(&[0], &["keyspace", "create", "single", "--replicas=1"], TIMEOUT);
    for (at, port) in ports.iter().enumerate() {
        cluster.retry(&[at], &["put", "k", "v", "--keyspace", "single"], TIMEOUT);
        let header = "quorate-keyspace: single\r\n";
        let body = br#"{"key":"aw=="}"#;
        assert_eq!(ask(port, "POST /v3/kv/range", header, body).status, 200);
        assert_eq!(ask(&cluster.endpoint(at), "POST /v3/kv/range", header, body).status, 404);
        assert_eq!(ask(port, "POST /etcdserverpb.KV/Range", header, &[0; 5]).status, 404);
    }
}
