//! An HTTP client for binary bodies, which distinguishes a complete answer from a truncated one.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;

use quorate_harness::TIMEOUT;

/// The first line and the headers of a request or an answer.
#[derive(Clone, Debug, Default)]
pub struct Head(pub String);

impl Head {
    pub fn read(stream: &mut dyn BufRead) -> Option<Head> {
        let mut text = String::new();
        while !text.ends_with("\r\n\r\n") {
            stream.read_line(&mut text).ok().filter(|read| *read > 0)?;
        }
        Some(Head(text))
    }

    /// Returns a request's target, or an answer's status.
    pub fn target(&self) -> &str {
        self.0.split(' ').nth(1).unwrap_or("")
    }

    /// Returns the body of a request to an origin.
    pub fn body(&self) -> &str {
        self.0.split_once("\r\n\r\n").unwrap_or_default().1
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut fields = self.0.lines().filter_map(|line| line.split_once(": "));
        fields.find(|(field, _)| field.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
}

pub struct Answer {
    /// The HTTP status; 0 if the connection was closed before the headers arrived.
    pub status: u16,
    pub head: Head,
    pub body: Vec<u8>,
}

impl Answer {
    /// Returns true if a client would accept the download: the status is 200 or 206, and the body matches
    /// `Content-Length`, if that header is present.
    pub fn is_complete(&self) -> bool {
        let is_cut = self.head.header("content-length").is_some_and(|it| it != self.body.len().to_string());
        [200, 206].contains(&self.status) && !is_cut
    }

    #[track_caller]
    pub fn assert_is(&self, status: u16, body: &[u8]) {
        assert_eq!(self.status, status, "{:?} {:.200}", self.head, String::from_utf8_lossy(&self.body));
        assert_eq!(self.body.len(), body.len(), "{:?}", self.head);
        assert!(self.is_complete() && self.body == body, "other bytes: {:?}", self.head);
    }
}

/// An answer whose body has not been read yet.
pub struct Download {
    stream: BufReader<TcpStream>,
    head: Head,
}

impl Download {
    /// Sends a request, such as `GET /file`, and waits for the head of its answer.
    pub fn begin(address: &str, request: &str, headers: &[&str], body: &[u8]) -> Download {
        let mut text = format!("{request} HTTP/1.1\r\nConnection: close\r\n");
        headers.iter().for_each(|header| text.extend([header, "\r\n"]));
        if !text.contains("Host: ") {
            text += &format!("Host: {address}\r\n");
        }
        if request.starts_with('P') && !text.contains("Transfer-Encoding: ") {
            text += &format!("Content-Length: {}\r\n", body.len());
        }
        let mut socket = TcpStream::connect(address).expect("the mirror listens");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        socket.set_write_timeout(Some(TIMEOUT)).expect("a timeout");
        // A server that refuses a request need not read all of it.
        let _ = socket.write_all(&[text.as_bytes(), b"\r\n", body].concat());
        let mut stream = BufReader::new(socket);
        Download { head: Head::read(&mut stream).unwrap_or_default(), stream }
    }

    /// Waits for the next `count` bytes of the body, and returns them. `finish` then returns only the rest.
    pub fn take(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.stream.read_exact(&mut bytes).expect("more of the body");
        bytes
    }

    pub fn finish(mut self) -> Answer {
        let mut body = Vec::new();
        if let Err(error) = self.stream.read_to_end(&mut body) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "after {} bytes", body.len());
        }
        Answer { status: self.head.target().parse().unwrap_or(0), head: self.head, body }
    }
}
