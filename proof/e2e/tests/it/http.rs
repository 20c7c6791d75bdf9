//! A minimal HTTP client that gives tests control over every byte.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use quorate_harness::TIMEOUT;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body, without the framing of chunks.
    pub body: String,
}

impl Response {
    /// Returns the value of a header, or an empty string if there is none. `name` must be in lower case.
    pub fn header(&self, name: &str) -> &str {
        let fields = self.head.lines().filter_map(|line| line.split_once(": "));
        fields.filter(|(field, _)| field.to_lowercase() == name).map(|(_, value)| value).next().unwrap_or("")
    }
}

/// Sends a request, and reads the answer to its end.
pub fn ask(endpoint: &str, request: &str, headers: &str, body: &[u8]) -> Response {
    Exchange::begin(endpoint, request, headers, body).finish()
}

pub fn post(endpoint: &str, path: &str, body: &str) -> Response {
    ask(endpoint, &format!("POST {path}"), "", body.as_bytes())
}

pub fn get(endpoint: &str, path: &str) -> Response {
    ask(endpoint, &format!("GET {path}"), "", b"")
}

/// A request whose answer is read piece by piece, because it may be an endless stream. Reading panics once
/// [`TIMEOUT`] has passed since the request began.
pub struct Exchange {
    socket: TcpStream,
    begun: Instant,
    received: Vec<u8>,
}

impl Exchange {
    pub fn begin(endpoint: &str, request: &str, headers: &str, body: &[u8]) -> Exchange {
        let socket = TcpStream::connect(endpoint.trim_start_matches("http://")).expect("the server listens");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        socket.set_write_timeout(Some(TIMEOUT)).expect("a timeout");
        let mut exchange = Exchange { socket, begun: Instant::now(), received: Vec::new() };
        let length = if headers.contains("Content-Length") {
            String::new()
        } else {
            format!("Content-Length: {}\r\n", body.len())
        };
        exchange.send(
            format!("{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{length}{headers}\r\n").as_bytes(),
        );
        exchange.send(body);
        exchange
    }

    /// Sends a part of the request. Errors are ignored, because a server may answer and close the connection
    /// before it has read everything.
    pub fn send(&mut self, part: &[u8]) {
        let _ = self.socket.write_all(part);
    }

    /// Reads until the response body has at least `count` lines, and returns the response so far.
    pub fn lines(&mut self, count: usize) -> Response {
        loop {
            let answer = parse(&self.received);
            match answer {
                Some(answer) if answer.body.matches('\n').count() >= count => return answer,
                _ => assert!(self.read(), "it ends after {}", String::from_utf8_lossy(&self.received)),
            }
        }
    }

    pub fn finish(mut self) -> Response {
        while self.read() {}
        parse(&self.received)
            .unwrap_or_else(|| panic!("no answer: {:?}", String::from_utf8_lossy(&self.received)))
    }

    /// Reads more of the answer. Returns false at its end.
    fn read(&mut self) -> bool {
        assert!(self.begun.elapsed() < TIMEOUT, "no end after {}", String::from_utf8_lossy(&self.received));
        let mut chunk = [0; 4096];
        let read = match self.socket.read(&mut chunk) {
            Ok(read) => read,
            // If the server closes the socket with unread data in it, the client sees a reset instead of EOF.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => 0,
            Err(error) => panic!("{error} after {}", String::from_utf8_lossy(&self.received)),
        };
        self.received.extend_from_slice(&chunk[..read]);
        read > 0
    }
}

fn parse(received: &[u8]) -> Option<Response> {
    let text = String::from_utf8_lossy(received);
    let (head, rest) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let is_chunked = head.to_lowercase().contains("transfer-encoding: chunked");
    let body = if is_chunked { chunks(rest) } else { rest.to_owned() };
    Some(Response { status, head: head.to_owned(), body })
}

/// Returns the received part of a chunked body. The last chunk is empty; trailers may follow it.
fn chunks(mut text: &str) -> String {
    let mut body = String::new();
    while let Some((length, rest)) = text.split_once("\r\n") {
        let length = usize::from_str_radix(length, 16).expect("a length");
        let Some(chunk) = rest.get(..length).filter(|chunk| !chunk.is_empty()) else { break };
        body.push_str(chunk);
        text = rest.get(length + 2..).unwrap_or_default();
    }
    body
}
