//! What each port serves, and to whom, when HTTP and metrics have ports of their own.

use quorate_harness::run_async;
use quorate_tls::ClientSettings;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::common::free_ports;
use crate::http::{ask, get, post};
use crate::tls::office::{Office, connect, secure};

const PUT: &str = r#"{"key":"YQ=="}"#;

#[test]
fn http_and_metrics_have_ports_of_their_own() {
    let (office, base) = (Office::new(), free_ports(3));
    let [grpc, http, metrics] = [base, base + 10, base + 20].map(|port| format!("http://127.0.0.1:{port}"));
    let flags = [
        format!("--listen-client-http-urls={http}"),
        format!("--listen-metrics-urls={metrics},unix://{}", office.path("m").display()),
    ];
    let _member = office.serve(base, &grpc, &flags);
    run_async(async {
        let mut client = quorate_harness::cluster::connect(&grpc).await;
        client.put("a", "1", None).await.expect("gRPC is served on the client port");
    });
    for (path, on_http, on_metrics) in [
        ("/health", 200, 200),
        ("/livez", 200, 200),
        ("/readyz/non_learner", 200, 200),
        ("/metrics", 200, 200),
        ("/version", 200, 404),
        ("/x", 404, 404),
    ] {
        let statuses = [&grpc, &http, &metrics].map(|endpoint| get(endpoint, path).status);
        assert_eq!(statuses, [404, on_http, on_metrics], "{path}");
    }
    assert!(get(&grpc, "/health").body.contains("--listen-client-http-urls"));
    let statuses = [&grpc, &http, &metrics].map(|endpoint| post(endpoint, "/v3/kv/put", PUT).status);
    assert_eq!(statuses, [404, 200, 404], "the gateway");
}

#[test]
fn metrics_over_tls_demand_what_clients_must_show() {
    let (office, base) = (Office::new(), free_ports(2));
    office.server();
    let alice = office.client("alice");
    let (client, secured, plain) = (base, base + 10, base + 11);
    let files = [("cert-file", "server.pem"), ("key-file", "server.key"), ("trusted-ca-file", "ca.pem")];
    let mut flags = office.flags(&files);
    flags.push(format!("--listen-metrics-urls=https://127.0.0.1:{secured},http://127.0.0.1:{plain}"));
    let _member = office.serve(client, &format!("https://127.0.0.1:{client}"), &flags);
    assert_eq!(get(&format!("http://127.0.0.1:{plain}"), "/health").body, r#"{"health":"true","reason":""}"#);
    run_async(async {
        // Offer both protocols and prefer HTTP/2, as Prometheus does.
        let settings =
            |certificate| ClientSettings { protocols: &["h2", "http/1.1"], ..office.trusting(certificate) };
        let metrics = async |certificate| {
            let mut stream = secure(secured, settings(certificate)).await?;
            assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
            stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.map(|_| answer)
        };
        let answer = metrics(Some(&alice)).await.expect("alice is served");
        assert!(
            answer.starts_with("HTTP/1.1 200") && answer.contains("etcd_server_has_leader 1"),
            "{answer}"
        );
        metrics(None).await.expect_err("nobody is served");
        connect(client, office.trusting(Some(&alice))).await.expect("clients are, with HTTP/2");
    });
}

#[test]
fn a_member_does_not_start_with_a_protection_that_it_would_ignore() {
    let office = Office::new();
    office.server();
    let mut cluster = quorate_harness::Cluster::prepare(crate::common::setup(1));
    let [ca, cert, key] =
        ["ca.pem", "server.pem", "server.key"].map(|name| office.path(name).display().to_string());
    let file = office.path("settings.yaml");
    // With `discovery`, no start can get as far as the default ports.
    std::fs::write(&file, "client-cert-authentication: true\ndiscovery: refused\n").expect("written");
    let empty = office.path("empty.yaml");
    std::fs::write(&empty, "discovery: refused\n").expect("written");
    let https = cluster.spare_url(0).replace("http", "https");
    for (flags, named) in [
        (format!("--client-cert-auth --trusted-ca-file={ca}"), "--trusted-ca-file"),
        (
            format!("--trusted-ca-file={ca} --cert-file={cert} --key-file={key} --listen-s3-urls={https}"),
            "--trusted-ca-file",
        ),
        (format!("--cert-file={cert} --key-file={key}"), "--cert-file"),
        (format!("--peer-trusted-ca-file={ca}"), "--peer-trusted-ca-file"),
        ("--peer-auto-tls".into(), "--peer-auto-tls"),
        ("--tls-min-version=TLS1.3".into(), "--tls-min-version"),
        (format!("--config-file={} --client-cert-auth", empty.display()), "--client-cert-auth"),
        (format!("--config-file={}", file.display()), "client-cert-authentication"),
    ] {
        cluster.launch_with(0, &Vec::from_iter(flags.split(' ')));
        cluster.member_mut(0).ends_with(1, &[named]);
    }
}

#[test]
fn foreign_pages_are_refused() {
    const SOCKET: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n";
    for (cors, named) in [("*", 403), ("https://a.example.org", 200)] {
        let (office, port) = (Office::new(), free_ports(1));
        let endpoint = format!("http://127.0.0.1:{port}");
        let _member = office.serve(port, &endpoint, &[format!("--cors={cors}")]);
        let status = |request: &str, headers: &str| ask(&endpoint, request, headers, b"{}").status;
        // The requests have the host `x`, so that origin is a page whose name was made to lead to the member.
        for origin in ["https://example.org", "null", "http://x", "http://x:81", "http://x.example.org"] {
            let origin = format!("Origin: {origin}\r\nContent-Type: text/plain\r\n");
            for request in [
                "POST /v3/kv/deleterange",
                "POST /v3/cluster/member/list",
                "POST /etcdserverpb.KV/Range",
                "GET /metrics",
                "POST /v3/files/key/create",
                "POST /v3beta/files/key/list?a",
                "POST /v3alpha/keyspace/delete",
                "POST http://x/v3/node/set",
                "OPTIONS /v3/transaction/commit",
                "POST /quorate.v1.Files/AccessKeyCreate",
            ] {
                assert_eq!(status(request, &origin), 403, "{request} {origin}");
            }
            for path in ["/v3//files/key/list", "/v3/%66iles/key/list", "/v3/kv/../files/key/list"] {
                assert_eq!(status(&format!("POST {path}"), &origin), 403, "{path}");
            }
            assert_eq!(status("GET /v3/files/key/list", &format!("{origin}{SOCKET}")), 403);
        }
        let proxied = |host| format!("Origin: https://{host}\r\nSec-Fetch-Site: same-origin\r\n");
        for (headers, due) in
            [(String::new(), 200), (proxied("10.0.0.9"), 200), (proxied("proxy.example.org"), 403)]
        {
            assert_eq!(status("POST /v3/keyspace/list", &headers), due, "{headers}");
        }
        for own in ["localhost:1", "127.0.0.1:1", "[::1]:1"] {
            let line = format!("POST http://{own}/v3/keyspace/list");
            assert_eq!(status(&line, &format!("Origin: http://{own}\r\n")), 200, "{own}");
        }
        assert_eq!(status("POST /v3/keyspace/list", "Origin: https://a.example.org\r\n"), named);
    }
}

#[test]
fn a_browser_reads_nothing_under_a_strangers_host_name() {
    let (office, port) = (Office::new(), free_ports(2));
    let [endpoint, metrics] = [port, port + 10].map(|port| format!("http://127.0.0.1:{port}"));
    let flags = ["--cors=http://listed.example.org:81".into(), format!("--listen-metrics-urls={metrics}")];
    let _member = office.serve(port, &endpoint, &flags);
    for (at, path) in [(&endpoint, "/metrics"), (&endpoint, "/api/queues"), (&metrics, "/metrics")] {
        let is_refused =
            |host, headers| ask(at, &format!("GET http://{host}{path}"), headers, b"").status == 403;
        for browser in ["Accept-Language: \r\n", "User-Agent: Mozilla/5.0\r\n"] {
            assert!(is_refused("rebound.example.org", browser), "{at}{path} {browser}");
            assert!(
                !is_refused("127.0.0.1", browser) && !is_refused("listed.example.org", browser),
                "{path}"
            );
            assert_eq!(ask(at, "GET /health", browser, b"").status, 200);
        }
        // The second program is Node's `fetch`.
        for program in ["", "Accept-Language: *\r\nSec-Fetch-Mode: cors\r\n"] {
            assert!(!is_refused("rebound.example.org", program), "{at}{path} {program}");
        }
    }
}

#[test]
fn web_pages_are_served_by_origin_and_host_name() {
    let (office, port) = (Office::new(), free_ports(1));
    let endpoint = format!("http://127.0.0.1:{port}");
    let flags =
        ["--cors=https://a.example.org:443,http://b:81".into(), "--host-whitelist=x,127.0.0.1".into()];
    let _member = office.serve(port, &endpoint, &flags);
    for (origin, is_allowed) in [
        ("https://a.example.org", true),
        ("https://a.example.org:443", true),
        ("http://b:81", true),
        ("http://b", false),
        ("https://b:81", false),
        ("http://a.example.org", false),
        ("null", false),
    ] {
        for request in ["GET /version", "OPTIONS /v3/kv/range"] {
            let answer = ask(&endpoint, request, &format!("Origin: {origin}\r\n"), b"");
            let allowed = format!("access-control-allow-origin: {origin}\r\n");
            assert_eq!(answer.status, if is_allowed { 200 } else { 403 });
            assert_eq!((answer.head.to_lowercase() + "\r\n").contains(&allowed), is_allowed, "{origin}");
        }
    }
    // The host name is taken from the URL if the request has an absolute one.
    let by_name = |name: &str| ask(&endpoint, &format!("POST http://{name}/v3/kv/put"), "", PUT.as_bytes());
    assert_eq!(by_name("x:99").status, 200);
    let refused = by_name("rebound.example.org");
    assert_eq!(refused.status, 421);
    assert!(refused.body.contains("--host-whitelist") && refused.body.contains("rebound.example.org"));
}
