//! Translates a client's bytes into internal requests, and their replies into the client's output.
//!
//! A `get` becomes one request for each key, so its keys may be on different shards, and its reply is never
//! in memory as a whole. All buffers are bounded: a client that does not read is not read either.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_resp::{Frame, encode_request};

use crate::item::{KEY_PREFIX, is_too_large};
use crate::request::{Action, Command, Request};
use crate::stats::{Process, Report};
use crate::words::{UNKNOWN, Words};

pub const TRUSTED: &[u8] = b"certificate";
const UNTRUSTED: &[u8] = b"anonymous";

const MAX_LINE_BYTES: usize = 8 << 10;
const MAX_RETRIEVAL_LINE_BYTES: usize = 4 << 20;

/// Translation pauses while this many requests are unanswered.
const MAX_PENDING: usize = 1024;

/// The size at which the input, the unanswered requests and the output each pause what fills them.
const PAUSE_BYTES: usize = 1 << 20;
/// The same until the cache has admitted the client.
const STRANGER_PAUSE_BYTES: usize = 16 << 10;

const BINARY_REQUEST: u8 = 0x80;
const BINARY_RESPONSE: u8 = 0x81;
const BINARY_HEADER_BYTES: usize = 24;
const BINARY_NOT_SUPPORTED: u16 = 0x83;
const BINARY_REFUSAL: &[u8] =
    b"The binary protocol is not supported: configure the client for the text protocol";

/// What the client is owed next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pending {
    /// A line that needs no reply from the cache.
    Line(&'static str),
    /// The end of a `get`, which needs none either.
    End,
    Reply,
    /// The reply for one key of a `get`.
    Value,
    Stats(Report),
    /// A reply that the client does not want.
    Silence,
    /// A reply that only shows whether the client is admitted.
    Probe,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Start,
    /// This much of the input is known to have no line break.
    Line(usize),
    /// A line waits for this much input.
    Data(Bytes, usize),
    /// The keys of a `get` that are left, and the words before them.
    Keys {
        head: Bytes,
        keys: Bytes,
        is_read: bool,
    },
    SkipBytes(usize),
    SkipLine,
    Closed,
}

#[derive(Debug, Default)]
pub struct Adapter {
    input: BytesMut,
    output: Vec<u8>,
    /// Internal requests that the host has not taken yet.
    requests: Vec<u8>,
    /// The beginning of an internal reply.
    replies: Vec<u8>,
    state: State,
    /// Each entry has the size of its request.
    pending: VecDeque<(Pending, usize)>,
    pending_bytes: usize,
    uncounted_requests: u32,
    is_trusted: bool,
    is_admitted: bool,
    /// All whole requests have been translated.
    is_exhausted: bool,
    /// An error has ended the reply to the current `get`.
    has_get_failed: bool,
}

impl Adapter {
    /// `is_trusted` says that the client's certificate admits it, even if the cache has a password.
    pub fn new(is_trusted: bool) -> Self {
        Adapter { is_trusted, is_admitted: is_trusted, ..Adapter::default() }
    }

    pub fn set_trusted(&mut self, is_trusted: bool) {
        self.is_trusted = is_trusted;
        self.is_admitted |= is_trusted;
    }

    /// Returns the number of requests since the last call.
    pub fn take_request_count(&mut self) -> u32 {
        core::mem::take(&mut self.uncounted_requests)
    }

    /// Returns the buffer to which the host appends the client's bytes.
    pub fn input(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    /// The host takes the output only when it has written the previous one.
    pub fn take_output(&mut self) -> Bytes {
        core::mem::take(&mut self.output).into()
    }

    pub fn wants_input(&self) -> bool {
        !self.is_closed() && (self.input.len() < self.pause_bytes() || self.is_exhausted && self.is_admitted)
    }

    pub fn wants_replies(&self) -> bool {
        self.output.len() < self.pause_bytes()
    }

    pub fn is_admitted(&self) -> bool {
        self.is_admitted
    }

    /// Returns true if the connection ends once it is idle.
    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    /// Returns true if the input that waits for its translation has only whole requests that read.
    pub fn holds_only_reads(&self) -> bool {
        let is_read = |line: &[u8]| {
            let Some(line) = line.strip_suffix(b"\n") else { return false };
            match Request::parse(line.strip_suffix(b"\r").unwrap_or(line)).command {
                Ok(Command::Item(operation)) => operation.is_read(),
                command => matches!(command, Ok(Command::Constant(_) | Command::Quit)),
            }
        };
        match self.state {
            State::Closed => true,
            State::Start | State::Line(_) | State::SkipBytes(0) | State::Keys { is_read: true, .. } => {
                self.input.split_inclusive(|byte| *byte == b'\n').all(is_read)
            }
            _ => false,
        }
    }

    /// Returns true if all whole requests have been answered, as of the last translation.
    pub fn is_idle(&self) -> bool {
        self.pending.is_empty() && (self.is_exhausted || self.is_closed())
    }

    /// Returns the size of the buffers.
    pub fn memory(&self) -> usize {
        let keys = if let State::Keys { keys, .. } = &self.state { keys.len() } else { 0 };
        self.input.len() + keys + self.replies.len() + self.output.len()
    }

    fn pause_bytes(&self) -> usize {
        if self.is_admitted { PAUSE_BYTES } else { STRANGER_PAUSE_BYTES }
    }

    /// Translates as much input as the bounds allow, and returns the internal requests.
    pub fn translate(&mut self) -> Vec<u8> {
        self.is_exhausted = false;
        while !self.is_exhausted
            && self.pending.len() < MAX_PENDING
            && self.pending_bytes < self.pause_bytes()
            && self.wants_replies()
        {
            self.is_exhausted = self.step().is_none();
        }
        if self.is_idle() && !self.is_closed() && !self.wants_input() {
            self.send_for_key(Pending::Probe, true, b"", b"mn", b"");
        }
        self.write_lines();
        release_if_empty(&mut self.input);
        core::mem::take(&mut self.requests)
    }

    /// Returns `None` if it needs more input.
    fn step(&mut self) -> Option<()> {
        match &mut self.state {
            State::Start if *self.input.first()? == BINARY_REQUEST => self.refuse_binary()?,
            State::Start | State::SkipBytes(0) => self.state = State::Line(0),
            State::Line(searched) => {
                let from = core::mem::replace(searched, self.input.len());
                self.take_line(from)?;
            }
            State::Data(line, bytes) => {
                let data = (self.input.len() >= *bytes).then(|| self.input.split_to(*bytes))?;
                let line = core::mem::take(line);
                let mut request = Request::parse(&line);
                let data = data.strip_suffix(b"\r\n");
                if data.is_none() {
                    request.command = Err("CLIENT_ERROR bad data chunk");
                }
                self.state = State::Line(0);
                self.submit(&line, request, data.unwrap_or_default());
            }
            State::Keys { head, keys, is_read } => {
                let all = keys.clone();
                let mut rest = Words(&all);
                if let Some(key) = rest.next() {
                    keys.advance(all.len() - rest.0.len());
                    let line = [&head[..], key].concat();
                    let is_read = *is_read;
                    self.send_for_key(Pending::Value, is_read, key, &line, b"");
                } else {
                    self.state = State::Line(0);
                    self.pending.push_back((Pending::End, 0));
                }
            }
            State::SkipBytes(bytes) => {
                let count = Some(self.input.len().min(*bytes)).filter(|count| *count > 0)?;
                *bytes -= count;
                self.input.advance(count);
            }
            State::SkipLine => {
                let end = self.input.iter().position(|byte| *byte == b'\n');
                self.input.advance(end.map_or(self.input.len(), |end| end + 1));
                self.state = end.map(|_| State::Line(0))?;
            }
            State::Closed => return None,
        }
        Some(())
    }

    fn take_line(&mut self, searched: usize) -> Option<()> {
        let end = self.input[searched..].iter().position(|byte| *byte == b'\n').map(|at| searched + at);
        let len = end.unwrap_or(self.input.len());
        let mut words = Words(&self.input[..len.min(MAX_LINE_BYTES)]);
        let name = words.next().unwrap_or_default();
        let is_retrieval = matches!(name, b"get" | b"gets" | b"gat" | b"gats");
        // A web page can make a browser send commands in the body of a request.
        let is_method = name.iter().all(u8::is_ascii_uppercase);
        if is_method && words.next().is_some_and(|target| matches!(target[0], b'/' | b'*')) {
            self.state = State::Closed;
        } else if len > if is_retrieval { MAX_RETRIEVAL_LINE_BYTES } else { MAX_LINE_BYTES } {
            // Any other line may be followed by data of an unknown length.
            self.state = if is_retrieval { State::SkipLine } else { State::Closed };
            self.pending.push_back((Pending::Line("CLIENT_ERROR line too long"), 0));
        } else {
            let mut line = self.input.split_to(end? + 1).freeze();
            line.truncate(len - usize::from(line.ends_with(b"\r\n")));
            self.on_line(&line);
        }
        Some(())
    }

    fn on_line(&mut self, line: &Bytes) {
        self.uncounted_requests = self.uncounted_requests.saturating_add(1);
        let request = Request::parse(line);
        match (&request.command, request.data_bytes) {
            (Ok(Command::Item(operation)), Some(bytes)) if !is_too_large(&operation.key, bytes) => {
                self.state = State::Data(line.clone(), bytes + 2);
            }
            (Err(UNKNOWN), _) if Words(line).last().is_some_and(|word| word.starts_with(b"HTTP/")) => {
                self.state = State::Closed;
            }
            (_, bytes) => {
                self.state = State::SkipBytes(bytes.map_or(0, |bytes| bytes + 2));
                self.submit(line, request, b"");
            }
        }
    }

    fn submit(&mut self, line: &Bytes, request: Request, data: &[u8]) {
        let pending = if request.is_silent { Pending::Silence } else { Pending::Reply };
        match request.command {
            Ok(Command::Item(operation)) => match operation.action {
                Action::Get { shows_cas, keys } => {
                    // The client's own words may be padded, which each key would multiply.
                    let suffix = if shows_cas { "s" } else { "" };
                    let head = Bytes::from(match operation.flags.exptime {
                        Some(exptime) => format!("gat{suffix} {exptime} "),
                        None => format!("get{suffix} "),
                    });
                    self.state =
                        State::Keys { head, keys: line.slice_ref(keys), is_read: operation.is_read() };
                }
                _ => self.send_for_key(pending, operation.is_read(), &operation.key, line, data),
            },
            Ok(Command::Flush(_)) => self.send(pending, &[b"MEMCACHED", b"FLUSH", self.trust(), line]),
            Ok(Command::Stats(report)) => {
                self.send(Pending::Stats(report), &[b"MEMCACHED", b"STATS", self.trust(), line]);
            }
            Ok(Command::Quit) => self.state = State::Closed,
            _ if request.is_silent => {}
            Ok(Command::Constant(text)) | Err(text) => self.pending.push_back((Pending::Line(text), 0)),
        }
    }

    fn trust(&self) -> &'static [u8] {
        if self.is_trusted { TRUSTED } else { UNTRUSTED }
    }

    fn send_for_key(&mut self, pending: Pending, is_read: bool, key: &[u8], line: &[u8], data: &[u8]) {
        let access: &[u8] = if is_read { b"READ" } else { b"WRITE" };
        self.send(pending, &[b"MEMCACHED", access, &[KEY_PREFIX, key].concat(), self.trust(), line, data]);
    }

    fn send(&mut self, pending: Pending, words: &[&[u8]]) {
        let before = self.requests.len();
        encode_request(words, &mut self.requests);
        let bytes = self.requests.len() - before;
        self.pending.push_back((pending, bytes));
        self.pending_bytes += bytes;
    }

    /// Answers the first request of the binary protocol with an error that has its opcode and its opaque.
    fn refuse_binary(&mut self) -> Option<()> {
        let header = self.input.get(..BINARY_HEADER_BYTES)?;
        self.output.put_slice(&[BINARY_RESPONSE, header[1], 0, 0, 0, 0]);
        self.output.put_u16(BINARY_NOT_SUPPORTED);
        self.output.put_u32(BINARY_REFUSAL.len() as u32);
        self.output.put_slice(&header[12..16]);
        self.output.put_u64(0);
        self.output.put_slice(BINARY_REFUSAL);
        self.state = State::Closed;
        Some(())
    }

    /// Takes the next bytes of the internal replies.
    pub fn on_replies(&mut self, bytes: &[u8], process: &dyn Fn() -> Process) {
        let mut replies = core::mem::take(&mut self.replies);
        replies.extend_from_slice(bytes);
        let mut rest = &replies[..];
        while let Some(parsed) = Frame::parse(rest).transpose() {
            let (Ok((reply, len)), Some((pending, request_bytes))) = (parsed, self.pending.pop_front())
            else {
                return self.abort();
            };
            rest = &rest[len..];
            self.pending_bytes -= request_bytes;
            self.on_reply(pending, reply, process);
            self.write_lines();
        }
        self.replies = rest.to_vec();
    }

    fn on_reply(&mut self, pending: Pending, reply: Frame, process: &dyn Fn() -> Process) {
        self.is_admitted |= !matches!(reply, Frame::Error(_));
        match (pending, reply) {
            (_, Frame::Error(text)) => self.on_error(pending, &String::from_utf8_lossy(&text)),
            (Pending::Silence | Pending::Probe, _) => {}
            _ if self.has_get_failed => {}
            (Pending::Stats(report), Frame::Array(figures)) => {
                self.write_line(&report.text(&figures, process()))
            }
            (_, Frame::Bulk(bytes)) => self.output.put_slice(&bytes),
            (_, Frame::Status(_)) => self.write_line("OK"),
            _ => self.abort(),
        }
    }

    fn on_error(&mut self, pending: Pending, text: &str) {
        let (code, reason) = text.split_once(' ').unwrap_or(("", text));
        // Only the end of its connection can tell a client that a write with `noreply` was not delivered.
        let is_fatal = code == "NOAUTH" || matches!(pending, Pending::Probe | Pending::Silence);
        if !self.has_get_failed {
            let side = if matches!(code, "NOAUTH" | "NOPERM") { "CLIENT" } else { "SERVER" };
            self.write_line(&format!("{side}_ERROR {reason}"));
        }
        self.has_get_failed = pending == Pending::Value;
        if is_fatal {
            self.abort();
        }
    }

    /// Writes the lines that no longer wait for an earlier reply.
    fn write_lines(&mut self) {
        while let Some(&(pending, _)) = self.pending.front() {
            match pending {
                Pending::Line(text) => self.write_line(text),
                Pending::End if self.has_get_failed => self.has_get_failed = false,
                Pending::End => self.write_line("END"),
                _ => return,
            }
            self.pending.pop_front();
        }
    }

    fn write_line(&mut self, text: &str) {
        self.output.put_slice(text.as_bytes());
        self.output.put_slice(b"\r\n");
    }

    /// Closes the connection with an error for its next request.
    pub fn fail(&mut self, line: &'static str) {
        if !self.is_closed() {
            self.state = State::Closed;
            self.pending.push_back((Pending::Line(line), 0));
        }
    }

    /// Gives up all unanswered requests. The output is kept.
    pub fn abort(&mut self) {
        self.state = State::Closed;
        self.pending.clear();
    }
}

/// Frees a large buffer, which an idle connection would otherwise keep.
fn release_if_empty(buffer: &mut BytesMut) {
    const KEPT_BYTES: usize = 64 << 10;
    if buffer.is_empty() && buffer.try_reclaim(KEPT_BYTES) {
        *buffer = BytesMut::new();
    }
}
