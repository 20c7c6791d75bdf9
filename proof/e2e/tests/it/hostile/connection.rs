//! A minimal HTTP/2 client that sends whatever frames a test gives it, valid or not.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use prost::Message;

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;

pub const END_STREAM: u8 = 1;
pub const ACK: u8 = 1;
pub const END_HEADERS: u8 = 4;
pub const PADDED: u8 = 8;

/// The largest frame that a server accepts by default.
const MAX_FRAME: usize = 16 << 10;

const TIMEOUT: Duration = Duration::from_secs(20);

/// How a stream has ended, or `Silence` if it has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    Answered,
    /// The stream ended without a response message, as it does if the call fails with an error status.
    Refused,
    Reset,
    /// The server ended the connection.
    Disconnected,
    Silence,
}

pub struct Connection {
    socket: TcpStream,
    next: u32,
    /// Received bytes that do not form a complete frame yet.
    unread: Vec<u8>,
    /// For each stream, the number of bytes that were received in DATA frames.
    pub received: BTreeMap<u32, usize>,
    ended: BTreeSet<u32>,
    reset: BTreeSet<u32>,
    is_closed: bool,
    /// How many bytes the server's flow control allows this client to send: on the whole connection
    /// (`window`), on a new stream (`initial_window`), and on each stream that has carried data (`windows`).
    window: i64,
    initial_window: i64,
    windows: BTreeMap<u32, i64>,
}

pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
    frame.extend([kind, flags]);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

/// Encodes a gRPC message, preceded by the compression flag and the length.
pub fn message(message: &impl Message) -> Vec<u8> {
    let mut bytes = vec![0];
    bytes.extend((message.encoded_len() as u32).to_be_bytes());
    bytes.extend(message.encode_to_vec());
    bytes
}

/// Encodes a header field that is not added to HPACK's dynamic table (RFC 7541 section 6.2.2).
fn field(name: &str, value: &str) -> Vec<u8> {
    let mut field = vec![0];
    for text in [name, value] {
        let mut length = text.len();
        if length < 127 {
            field.push(length as u8);
        } else {
            field.push(127);
            length -= 127;
            while length >= 128 {
                field.push(length as u8 | 128);
                length >>= 7;
            }
            field.push(length as u8);
        }
        field.extend(text.as_bytes());
    }
    field
}

/// Encodes the headers of a gRPC call, in as many frames as necessary.
pub fn headers(stream: u32, path: &str, authority: &str, more: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    let pseudo = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", authority)];
    let usual = [("content-type", "application/grpc"), ("te", "trailers")];
    for (name, value) in pseudo.iter().chain(&usual).chain(more) {
        block.extend(field(name, value));
    }
    let mut frames = Vec::new();
    let parts: Vec<&[u8]> = block.chunks(MAX_FRAME).collect();
    for (at, part) in parts.iter().enumerate() {
        let kind = if at == 0 { HEADERS } else { CONTINUATION };
        let flags = if at + 1 == parts.len() { END_HEADERS } else { 0 };
        frames.extend(frame(kind, flags, stream, part));
    }
    frames
}

impl Connection {
    /// Connects with flow-control windows of 1 GiB.
    pub fn open(endpoint: &str) -> Connection {
        let mut connection = Connection::open_with_window(endpoint, 1 << 30);
        connection.send(&frame(WINDOW_UPDATE, 0, 0, &(1u32 << 30).to_be_bytes())).expect("a new connection");
        connection
    }

    /// Connects with a flow-control window of `window` bytes for each stream.
    pub fn open_with_window(endpoint: &str, window: u32) -> Connection {
        let address = endpoint.trim_start_matches("http://");
        let socket = TcpStream::connect(address).expect("the server listens");
        socket.set_nodelay(true).expect("an option");
        socket.set_write_timeout(Some(TIMEOUT)).expect("an option");
        let mut connection = Connection {
            socket,
            next: 1,
            unread: Vec::new(),
            received: BTreeMap::new(),
            ended: BTreeSet::new(),
            reset: BTreeSet::new(),
            is_closed: false,
            window: 65_535,
            initial_window: 65_535,
            windows: BTreeMap::new(),
        };
        let initial_window = [&[0, 4][..], &window.to_be_bytes()].concat();
        connection.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").expect("a new connection");
        connection.send(&frame(SETTINGS, 0, 0, &initial_window)).expect("a new connection");
        connection
    }

    pub fn new_stream(&mut self) -> u32 {
        self.next += 2;
        self.next - 2
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    /// Sends `message` on a stream `times` times, each time in a frame of its own. Each write to the socket
    /// has as many frames as the server's flow-control windows allow.
    pub fn pour(&mut self, stream: u32, message: &[u8], times: usize) -> io::Result<()> {
        let (size, one) = (message.len() as i64, frame(DATA, 0, stream, message));
        let mut left = times;
        while left > 0 {
            let initial_window = self.initial_window;
            let window = self.windows.entry(stream).or_insert(initial_window);
            let fit = self.window.min(*window).max(0) / size;
            let now = left.min(fit as usize);
            *window -= now as i64 * size;
            self.window -= now as i64 * size;
            self.send(&one.repeat(now))?;
            left -= now;
            // Read the answers between writes, so that they do not fill the socket's buffers. If a
            // flow-control window is used up, wait until the server enlarges it.
            let timeout = if now == 0 { TIMEOUT } else { Duration::from_millis(1) };
            let (before, has_room) = (self.window, now > 0);
            self.read_until(timeout, |this| {
                !has_room && (this.window > before || this.windows.get(&stream) > Some(&size))
            });
            if self.is_closed {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
        }
        Ok(())
    }

    /// Reads incoming frames until `is_done`, the end of the connection, or the timeout.
    pub fn read_until(&mut self, timeout: Duration, is_done: impl Fn(&Connection) -> bool) {
        let deadline = Instant::now() + timeout;
        let mut chunk = vec![0; 64 << 10];
        while !is_done(self) && !self.is_closed {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            self.socket.set_read_timeout(Some(left)).expect("an option");
            match self.socket.read(&mut chunk) {
                Ok(0) => self.is_closed = true,
                Ok(read) => self.take(&chunk[..read]),
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                }
                Err(_) => self.is_closed = true,
            }
        }
    }

    fn take(&mut self, bytes: &[u8]) {
        self.unread.extend(bytes);
        let mut unread = std::mem::take(&mut self.unread);
        let mut at = 0;
        while let Some(head) = unread.get(at..at + 9) {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let (kind, flags) = (head[3], head[4]);
            let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
            let Some(payload) = unread.get(at + 9..at + 9 + length) else { break };
            self.take_frame(kind, flags, stream, payload);
            at += 9 + length;
        }
        unread.drain(..at);
        self.unread = unread;
    }

    fn take_frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        // An error in sending an acknowledgement is ignored: the next read detects the broken connection.
        match kind {
            SETTINGS if flags & ACK == 0 => {
                for setting in payload.as_chunks::<6>().0.iter().filter(|setting| setting[..2] == [0, 4]) {
                    let window =
                        i64::from(u32::from_be_bytes([setting[2], setting[3], setting[4], setting[5]]));
                    self.windows.values_mut().for_each(|one| *one += window - self.initial_window);
                    self.initial_window = window;
                }
                let _ = self.send(&frame(SETTINGS, ACK, 0, &[]));
            }
            WINDOW_UPDATE => {
                let more = i64::from(u32::from_be_bytes([payload[0], payload[1], payload[2], payload[3]]));
                match stream {
                    0 => self.window += more,
                    _ => *self.windows.entry(stream).or_insert(self.initial_window) += more,
                }
            }
            PING if flags & ACK == 0 => drop(self.send(&frame(PING, ACK, 0, payload))),
            DATA => *self.received.entry(stream).or_default() += payload.len(),
            RST_STREAM => drop(self.reset.insert(stream)),
            GOAWAY if payload[4..8] != [0; 4] => self.is_closed = true,
            _ => {}
        }
        if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 {
            self.ended.insert(stream);
        }
    }

    /// Waits until a stream has ended.
    pub fn outcome(&mut self, stream: u32) -> StreamEnd {
        self.read_until(TIMEOUT, |this| this.ended.contains(&stream) || this.reset.contains(&stream));
        match () {
            () if self.ended.contains(&stream) && self.received.contains_key(&stream) => StreamEnd::Answered,
            () if self.ended.contains(&stream) => StreamEnd::Refused,
            () if self.reset.contains(&stream) => StreamEnd::Reset,
            () if self.is_closed => StreamEnd::Disconnected,
            () => StreamEnd::Silence,
        }
    }

    /// Makes a well-formed unary gRPC call on a new stream, and returns how the stream ended.
    pub fn call(&mut self, path: &str, request: &impl Message) -> StreamEnd {
        let stream = self.new_stream();
        let call = [headers(stream, path, "h", &[]), frame(DATA, END_STREAM, stream, &message(request))];
        match self.send(&call.concat()) {
            Ok(()) => self.outcome(stream),
            Err(_) => StreamEnd::Disconnected,
        }
    }
}
