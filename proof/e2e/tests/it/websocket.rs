//! Tests the JSON gateway's streams over WebSockets, with a minimal client that lets a test choose every byte
//! that it sends. Answers are compared with those of a genuine etcd, if one is available.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use quorate_harness::etcd::{self, Etcd};
use quorate_harness::{Cluster, TIMEOUT};
use serde_json::Value;

use crate::common::{ok, setup, start};
use crate::http::post;

/// The headers of the example handshake in RFC 6455, section 1.3.
const HANDSHAKE: &str = "Connection: keep-alive, Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
    Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
const ACCEPTED: &str = "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=";

const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;

struct Socket(TcpStream);

impl Socket {
    /// Sends a handshake. Returns the response's head, and the socket if the server accepted the upgrade.
    fn open(endpoint: &str, path: &str, headers: &str) -> (String, Option<Socket>) {
        let host = endpoint.trim_start_matches("http://");
        let mut stream = TcpStream::connect(host).expect("the server listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream.set_write_timeout(Some(TIMEOUT)).expect("a timeout");
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n{HANDSHAKE}{headers}\r\n");
        stream.write_all(request.as_bytes()).expect("sent");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).expect("a response");
            head.extend(byte);
        }
        let head = String::from_utf8(head).expect("text");
        let is_open = head.starts_with("HTTP/1.1 101 ");
        (head, is_open.then_some(Socket(stream)))
    }

    fn connect(endpoint: &str, path: &str) -> Socket {
        let (head, socket) = Socket::open(endpoint, path, "");
        assert!(head.to_lowercase().contains(&ACCEPTED.to_lowercase()), "{head}");
        socket.expect("opened")
    }

    fn send(&mut self, kind: u8, payload: &[u8]) {
        let length =
            u8::try_from(payload.len()).ok().filter(|length| *length < 126).expect("a short message");
        // A WebSocket client must mask its frames. A masking key of zeros leaves the payload unchanged.
        let frame = [&[kind, 0x80 | length, 0, 0, 0, 0], payload].concat();
        self.0.write_all(&frame).expect("sent");
    }

    /// Returns the first byte (FIN bit and opcode) and the payload of the next message, which must not be
    /// fragmented.
    fn receive(&mut self) -> (u8, Vec<u8>) {
        let mut head = [0; 2];
        self.0.read_exact(&mut head).expect("a message");
        let length = match head[1] {
            126 => {
                let mut length = [0; 2];
                self.0.read_exact(&mut length).expect("a length");
                u16::from_be_bytes(length).into()
            }
            length => usize::from(length),
        };
        let mut payload = vec![0; length];
        self.0.read_exact(&mut payload).expect("a whole message");
        (head[0], payload)
    }

    fn answer(&mut self) -> Value {
        let (kind, text) = self.receive();
        assert_eq!(kind, TEXT, "{}", String::from_utf8_lossy(&text));
        let mut answer: Value = serde_json::from_slice(&text).expect("JSON");
        if let Some(header) = answer.pointer_mut("/result/header") {
            *header = Value::Null;
        }
        answer
    }
}

/// Runs a watch and lease renewals over WebSockets, and returns the server's messages.
fn streams(endpoint: &str) -> Vec<Value> {
    let mut watch = Socket::connect(endpoint, "/v3/watch");
    watch.send(TEXT, br#"{"create_request":{"key":"Zm9v"}}"#);
    let mut answers = vec![watch.answer()];
    assert_eq!(post(endpoint, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#).status, 200);
    answers.push(watch.answer());
    watch.send(TEXT, br#"{"create_request":{"key":"eA=="}}"#);
    answers.push(watch.answer());

    assert_eq!(post(endpoint, "/v3/lease/grant", r#"{"ID":7,"TTL":100}"#).status, 200);
    let mut leases = Socket::connect(endpoint, "/v3/lease/keepalive");
    for id in [7, 8] {
        leases.send(TEXT, format!(r#"{{"ID":{id}}}"#).as_bytes());
        answers.push(leases.answer());
    }
    answers
}

#[test]
fn streams_are_those_of_etcd() {
    let cluster = start(1);
    let endpoint = cluster.endpoint(0);
    let answers = streams(&endpoint);
    assert_eq!(answers[0]["result"]["created"], true);
    assert_eq!(answers[1]["result"]["events"][0]["kv"]["value"], "YmFy");
    assert_eq!((&answers[3]["result"]["TTL"], &answers[4]["result"]["ID"]), (&"100".into(), &"8".into()));
    for binary in etcd::find() {
        let etcd = Etcd::start(&binary);
        assert_eq!(answers, streams(&etcd.endpoint()), "etcd {}", etcd.version);
    }

    // A unary call gets one answer, and then the server closes the WebSocket.
    let mut status = Socket::connect(&endpoint, "/v3/maintenance/status");
    status.send(TEXT, b"{}");
    assert!(status.answer()["dbSize"].is_string());
    assert_eq!(status.receive().0, CLOSE);
    // An error also arrives as a message on the socket. As in etcd, an error about the client's first message
    // is not wrapped in a JSON field `error`.
    let mut bad = Socket::connect(&endpoint, "/v3/watch");
    bad.send(TEXT, b"bad");
    assert_eq!(bad.answer()["code"], 3);
    assert_eq!(bad.receive().0, CLOSE);
}

#[test]
fn a_socket_ends_with_its_client_or_its_member() {
    let mut cluster = start(1);
    let endpoint = cluster.endpoint(0);
    let watch = || {
        let mut watch = Socket::connect(&endpoint, "/v3/watch");
        watch.send(TEXT, br#"{"create_request":{"key":"Zm9v"}}"#);
        watch.answer();
        watch
    };
    let (mut closed, left, mut last) = (watch(), watch(), watch());
    cluster.shows(0, "etcd_debugging_mvcc_watcher_total 3");
    closed.send(CLOSE, b"");
    assert_eq!(closed.receive().0, CLOSE);
    drop(left);
    cluster.shows(0, "etcd_debugging_mvcc_watcher_total 1");
    let begun = Instant::now();
    cluster.stop(0);
    assert!(begun.elapsed() < Duration::from_secs(10), "the socket holds up the end");
    while last.receive().0 != CLOSE {}
}

/// One of the two members has no replica of the keyspace, and forwards the calls to the other.
#[test]
fn a_keyspace_elsewhere_is_reached() {
    let cluster = start(2);
    cluster.ok(0, &["keyspace", "create", "t", "--replicas", "1"]);
    for endpoint in cluster.endpoints() {
        let (head, socket) = Socket::open(&endpoint, "/v3/watch", "quorate-keyspace: t\r\n");
        let mut watch = socket.expect(&head);
        watch.send(TEXT, br#"{"create_request":{"key":"Zm9v"}}"#);
        assert_eq!(watch.answer()["result"]["created"], true);
        ok(&["put", "foo", "bar", "--keyspace", "t", "--endpoints", &endpoint]);
        assert_eq!(watch.answer()["result"]["events"][0]["kv"]["value"], "YmFy");
    }
}

#[test]
fn users_and_origins_are_checked() {
    let setup = setup(1).flag("--cors=http://good.example.org");
    let cluster = Cluster::start(setup.flag("--bcrypt-cost=4"));
    let endpoint = cluster.endpoint(0);
    let opens =
        |origin: &str| Socket::open(&endpoint, "/v3/watch", &format!("Origin: {origin}\r\n")).1.is_some();
    assert!(opens("http://good.example.org") && opens(&endpoint));
    assert!(!opens("http://bad.example.org") && !opens("null"));

    for words in
        [&["user", "add", "root:secret"][..], &["user", "grant-role", "root", "root"], &["auth", "enable"]]
    {
        ok(&[words, &["--endpoints", &endpoint]].concat());
    }
    let login = post(&endpoint, "/v3/auth/authenticate", r#"{"name":"root","password":"secret"}"#);
    let login: Value = serde_json::from_str(&login.body).expect("JSON");
    let token = login["token"].as_str().expect("a token");
    let watch = |protocols: &str| {
        let (head, socket) = Socket::open(&endpoint, "/v3/watch", protocols);
        let mut socket = socket.expect(&head);
        socket.send(TEXT, br#"{"create_request":{"key":"Zm9v"}}"#);
        let answer = socket.answer();
        (
            head.to_lowercase().contains("sec-websocket-protocol: bearer\r\n"),
            answer["result"]["canceled"] == true,
        )
    };
    assert_eq!(watch(&format!("Sec-WebSocket-Protocol: Bearer, {token}\r\n")), (true, false));
    assert_eq!(watch("Sec-WebSocket-Protocol: Bearer, forged\r\n"), (true, true));
    assert_eq!(watch(""), (false, true));
}

#[test]
fn the_gateway_can_be_turned_off() {
    let cluster = Cluster::start(setup(2).flag("--enable-grpc-gateway=false"));
    cluster.ok(0, &["keyspace", "create", "t", "--replicas", "1"]);
    for endpoint in cluster.endpoints() {
        for keyspace in ["default", "t"] {
            let header = format!("quorate-keyspace: {keyspace}\r\n");
            assert_eq!(
                crate::http::ask(&endpoint, "POST /v3/kv/range", &header, br#"{"key":"eA=="}"#).status,
                404
            );
            assert!(Socket::open(&endpoint, "/v3/watch", &header).0.starts_with("HTTP/1.1 404 "));
        }
        assert_eq!(crate::http::get(&endpoint, "/version").status, 200);
    }
}
