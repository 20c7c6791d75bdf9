//! A small blocking client of Redis's protocol.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use quorate_resp::{Frame, encode_request};
use rustls::ClientConnection;

use crate::dial::{Dialer, stream};
use crate::{Cluster, TIMEOUT, wait_until};

pub struct Redis {
    pub socket: TcpStream,
    tls: Option<ClientConnection>,
    input: Vec<u8>,
}

impl Redis {
    pub fn connect(port: u16) -> io::Result<Redis> {
        Redis::dial(&Dialer::loopback(port))
    }

    pub fn dial(dialer: &Dialer) -> io::Result<Redis> {
        let (socket, tls) = dialer.dial()?;
        Ok(Redis { socket, tls, input: Vec::new() })
    }

    /// Connects to the cache's port on member `at`, waiting until that port is open.
    pub fn at(cluster: &Cluster, at: usize) -> Redis {
        let connect = || Redis::connect(cluster.cache_port(at));
        wait_until!(connect().is_ok(), TIMEOUT, "m{at} does not open the cache's port");
        connect().expect("a connection")
    }

    /// Sends a request whose arguments are separated by spaces.
    pub fn send(&mut self, line: &str) -> io::Result<()> {
        let mut request = Vec::new();
        encode_request(&Vec::from_iter(line.split(' ')), &mut request);
        stream(&mut self.socket, &mut self.tls).write_all(&request)
    }

    /// Returns the next reply as text. An error reply begins with `-`.
    pub fn receive(&mut self) -> io::Result<String> {
        self.receive_frame().map(|frame| text(&frame))
    }

    pub fn receive_frame(&mut self) -> io::Result<Frame> {
        let mut buffer = vec![0; 1 << 16];
        loop {
            if let Some((frame, len)) = Frame::parse(&self.input).expect("RESP") {
                self.input.drain(..len);
                return Ok(frame);
            }
            match stream(&mut self.socket, &mut self.tls).read(&mut buffer)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                len => self.input.extend_from_slice(&buffer[..len]),
            }
        }
    }

    pub fn try_call(&mut self, line: &str) -> io::Result<String> {
        self.send(line)?;
        self.receive()
    }

    #[track_caller]
    pub fn call(&mut self, line: &str) -> String {
        self.try_call(line).expect("a reply")
    }
}

/// Repeats a request on new connections until its reply is not an error.
pub fn retry(cluster: &Cluster, at: usize, line: &str) -> String {
    let mut reply = String::new();
    let mut succeeds = || {
        reply = Redis::at(cluster, at).try_call(line).unwrap_or_else(|error| format!("-{error}"));
        !reply.starts_with('-')
    };
    wait_until!(succeeds(), TIMEOUT, "m{at}: {:?}", Redis::at(cluster, at).try_call(line));
    reply
}

pub fn text(frame: &Frame) -> String {
    match frame {
        Frame::Status(bytes) | Frame::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Frame::Error(bytes) => format!("-{}", String::from_utf8_lossy(bytes)),
        Frame::Integer(number) => number.to_string(),
        other => format!("{other:?}"),
    }
}
