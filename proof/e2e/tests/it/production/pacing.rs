//! Tests that an application's quotas hold on each way into etcd's API.

mod long {
    use std::io::{ErrorKind, Read, Write};
    use std::time::{Duration, Instant};

    use serde_json::json;

    use crate::production::application::{App, Kind};
    use crate::production::browser::WebSocket;
    use crate::production::calls::{Grpc, encode};
    use crate::production::machine::cluster;
    use crate::production::{assert_fails, retry};

    const REFUSAL: &str = "too many requests";

    #[test]
    fn streams_logins_and_the_gateway_are_limited() {
        let [machine] = cluster("");
        let [shop, other] = ["shop", "billing"].map(|name| machine.create_app(name));
        logins_are_paced(&shop);
        let etcd = shop.etcd().expect("a login");
        machine.ok("app set shop --rate 5");
        streams_are_slowed_down(&shop, &other);
        machine.ok("app set shop --rate 1");
        each_token_header_counts(&shop, &etcd);
        other_requests_leave_room_for_renewals(&shop, &etcd);
        machine.ok("app set billing --connections 1");
        a_connection_over_the_quota_is_closed(&other);
    }

    /// After a burst of 100 logins, 100 per second are served.
    fn logins_are_paced(app: &App) {
        let connection = app.port(Kind::Keyspace).grpc().expect("a connection");
        let log_in = || connection.clone().log_in(&app.login, &app.secret).map(drop);
        let begun = Instant::now();
        std::thread::scope(|scope| {
            for _ in 0..40 {
                scope.spawn(|| (0..10).try_for_each(|_| log_in()).expect("only a delay"));
            }
        });
        assert!(begun.elapsed() >= Duration::from_secs(3), "{:?}", begun.elapsed());
    }

    fn streams_are_slowed_down(shop: &App, other: &App) {
        for (path, request) in [
            ("watch", json!({ "create_request": { "key": encode("a") } })),
            ("lease/keepalive", json!({ "ID": 1 })),
        ] {
            let [limited, free] = [shop, other].map(|app| {
                let open = || WebSocket::open(&app.port(Kind::Keyspace), &app.etcd()?, path);
                // The streams share the rate: each alone would hardly exceed its burst.
                let mut sockets = [(); 4].map(|()| retry(open));
                let begun = Instant::now();
                for turn in 0..32 {
                    let answer = sockets[turn % 4].ask(&request);
                    assert!(answer.contains("result") && !answer.contains("canceled"), "{answer}");
                }
                begun.elapsed()
            });
            assert!(limited > Duration::from_secs(3).max(free), "{path}: {limited:?}, {free:?}");
        }
    }

    fn each_token_header_counts(shop: &App, etcd: &Grpc) {
        let port = shop.port(Kind::Keyspace);
        for header in ["authorization", "grpc-metadata-token", "grpc-metadata-authorization"] {
            let headers = [(header, etcd.headers[0].1.clone())];
            let read = || match port.http("POST /v3/kv/range", &headers, r#"{"key":"YQ=="}"#) {
                (200, _) => Ok(()),
                (_, answer) => Err(format!("{header}: {answer}")),
            };
            retry(read);
            assert_fails((0..20).try_for_each(|_| read()), REFUSAL);
        }
        let open = || WebSocket::open(&port, etcd, "watch").map(drop);
        retry(open);
        assert_fails((0..20).try_for_each(|_| open()), "Too Many Requests");
    }

    fn other_requests_leave_room_for_renewals(shop: &App, etcd: &Grpc) {
        retry(|| etcd.call("LeaseGrant", json!({ "ID": 7, "TTL": 600 })));
        let read = || etcd.call("Range", json!({ "key": encode("a") })).map(drop);
        assert_fails((0..20).try_for_each(|_| read()), REFUSAL);
        etcd.clone().log_in(&shop.login, &shop.secret).expect("a login that carries the former token");
        let renew = || etcd.call("LeaseKeepAlive", json!({ "ID": 7 }));
        assert_eq!(renew().expect("a renewal")["TTL"], "600");
        assert_fails((0..20).try_for_each(|_| renew().map(drop)), REFUSAL);
    }

    fn a_connection_over_the_quota_is_closed(app: &App) {
        let read = |etcd: &Grpc| etcd.call("Range", json!({ "key": encode("a") }));
        let only = retry(|| app.etcd().and_then(|it| read(&it).map(|_| it)));
        let mut second = app.port(Kind::Keyspace).stream();
        let token = &only.headers[0].1;
        let head = format!("GET /version HTTP/1.1\r\nHost: {}\r\nAuthorization: {token}\r\n\r\n", app.host);
        second.write_all(head.as_bytes()).expect("sent");
        second.sock.set_read_timeout(Some(Duration::from_secs(5))).expect("a timeout");
        let mut answer = Vec::new();
        let end = second.read_to_end(&mut answer).map_err(|error| error.kind());
        assert_ne!(end, Err(ErrorKind::WouldBlock), "the connection stays open");
        let answer = String::from_utf8_lossy(&answer);
        assert!(answer.contains("quota of connections"), "{answer}");
        read(&only).expect("the first connection is served");
    }
}
