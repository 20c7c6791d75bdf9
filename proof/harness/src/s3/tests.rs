//! Tests of the S3 client.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::time::{Duration, UNIX_EPOCH};

use super::*;

/// Sends one request to a server that answers with these bytes and closes the connection.
fn answered_with(answer: &str) -> Result<Response, Failure> {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut client = Client::new(listener.local_addr().expect("bound").port(), "id", "secret");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let (mut socket, _) = listener.accept().expect("a client");
            BufReader::new(&socket).lines().map_while(Result::ok).find(String::is_empty);
            socket.write_all(answer.as_bytes()).expect("sent");
        });
        client.send(&Request::new("DELETE", "/bucket/key"))
    })
}

#[test]
fn a_failure_says_whether_the_request_may_have_taken_effect() {
    for (answer, is_unknown) in [
        ("", true),
        ("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nabc", true),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n", true),
        ("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n", true),
        ("HTTP/1.1 507 Insufficient Storage\r\nContent-Length: 0\r\n\r\n", false),
        ("HTTP/1.1 412 Precondition Failed\r\nContent-Length: 0\r\n\r\n", false),
    ] {
        assert_eq!(answered_with(answer).expect_err(answer).is_outcome_unknown(), is_unknown, "{answer}");
    }
    let unreached = Client::new(crate::ports::free_pairs(1), "id", "secret").delete("bucket", "key");
    assert!(!unreached.expect_err("nobody listens").is_outcome_unknown());
}

#[test]
fn chunks_are_joined_and_entities_replaced() {
    let answer =
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\n<A>&\r\nb\r\namp;lt;</A>\r\n0\r\n\r\n";
    assert_eq!(answered_with(answer).expect("whole").element("A").as_deref(), Some("&lt;"));
}

#[test]
fn timestamps_follow_the_calendar() {
    for (seconds, text) in
        [(0, "19700101T000000Z"), (1_709_251_199, "20240229T235959Z"), (1_735_646_400, "20241231T120000Z")]
    {
        assert_eq!(signature::timestamp(UNIX_EPOCH + Duration::from_secs(seconds)), text);
    }
}
