//! One HTTP/1.1 connection. An answer must have a length or be chunked.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::StreamOwned;

use super::{Request, Response};
use crate::dial::{Dialer, Stream};

/// A body of at most this size is sent in the same write as the request's headers.
const JOINED_BYTES: usize = 64 << 10;

pub(super) struct Connection {
    socket: TcpStream,
    stream: BufReader<Box<dyn Stream>>,
}

impl Connection {
    pub(super) fn open(dialer: &Dialer) -> io::Result<Connection> {
        let (socket, tls) = dialer.dial()?;
        let stream: Box<dyn Stream> = match tls {
            Some(tls) => Box::new(StreamOwned::new(tls, socket.try_clone()?)),
            None => Box::new(socket.try_clone()?),
        };
        Ok(Connection { socket, stream: BufReader::new(stream) })
    }

    /// Returns false if the server has closed the connection. This is checked before each request, because a
    /// request sent on a closed connection would fail with an unknown outcome.
    pub(super) fn is_idle(&self) -> bool {
        poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&Timespec::default())) == Ok(0)
    }

    pub(super) fn send(&mut self, request: &Request, headers: &[(String, String)]) -> io::Result<()> {
        let query = request.query_string();
        let mark = if query.is_empty() { "" } else { "?" };
        let mut head = format!("{} {}{mark}{query} HTTP/1.1\r\n", request.method, request.path);
        headers.iter().for_each(|(name, value)| head.extend([name, ": ", value, "\r\n"]));
        let (joined, rest) = request.body.split_at(request.body.len().min(JOINED_BYTES));
        let stream = self.stream.get_mut();
        stream.write_all(&[head.as_bytes(), b"\r\n", joined].concat())?;
        stream.write_all(rest)?;
        stream.flush()
    }

    /// Reads a response. Its body is read into `body`, whose previous content is discarded.
    pub(super) fn receive(&mut self, is_head: bool, body: Vec<u8>) -> io::Result<Response> {
        let line = self.line()?;
        let status = line.split(' ').nth(1).and_then(|code| code.parse().ok());
        let mut response =
            Response { status: status.ok_or_else(|| invalid(&line))?, headers: Vec::new(), body };
        while let Some((name, value)) = self.line()?.split_once(':') {
            response.headers.push((name.to_ascii_lowercase(), value.trim().into()));
        }
        if is_head || [204, 304].contains(&response.status) {
            response.body.clear();
        } else if response.header("transfer-encoding") == Some("chunked") {
            response.body.clear();
            self.read_chunks(&mut response.body)?;
        } else {
            let length = response.header("content-length").and_then(|length| length.parse().ok());
            response.body.resize(length.ok_or_else(|| invalid("no length"))?, 0);
            self.stream.read_exact(&mut response.body)?;
        }
        Ok(response)
    }

    fn read_chunks(&mut self, body: &mut Vec<u8>) -> io::Result<()> {
        loop {
            let line = self.line()?;
            let length = u64::from_str_radix(&line, 16).map_err(|_| invalid(&line))?;
            self.stream.by_ref().take(length).read_to_end(body)?;
            // Skip the end of the chunk, or the trailers after the last chunk.
            while !self.line()?.is_empty() {}
            if length == 0 {
                return Ok(());
            }
        }
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line)?;
        line.truncate(line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?.len());
        Ok(line)
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("not an HTTP answer: {what}"))
}
