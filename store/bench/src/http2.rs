//! The client's half of HTTP/2 for gRPC calls, as a state machine without I/O: bytes in, bytes out.
//!
//! Source: RFC 9113. The load tool shares the machine with the servers it measures, and a general-purpose
//! client costs more processor time per call than the servers do. Here a call is two frames appended to a
//! buffer, and a batch of responses is parsed in one pass over the received bytes.
//!
//! Simplifications: responses are never throttled (the client announces the largest stream window and refills
//! the windows in large steps), and received header blocks need no dynamic table (see
//! [`super::hpack`]). The following are implemented in full: the *sender's* duties of flow control (stream
//! and connection windows, frame size), settings, pings, and the outcome of every call.
//!
//! Invariants: a call that was started ends exactly once, in [`Http2::done`] or by [`Http2::abandon`]; no
//! received bytes can cause a panic; an error is final for the connection.

use std::collections::VecDeque;
use std::time::Instant;

use super::hpack::{self, RequestHeaders};

/// The fixed bytes with which a client begins every HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The preface, followed by an empty SETTINGS frame.
pub(crate) const SILENT_PREFACE: [u8; 33] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

pub(crate) const PING_FRAME: [u8; 17] = *b"\0\0\x08\x06\0\0\0\0\0_silent_";

const FRAME_HEADER: usize = 9;
/// The largest frame accepted: the protocol's default, which gRPC's Go client keeps too.
const MAX_FRAME_IN: usize = 16_384;
const WINDOW_DEFAULT: i64 = 65_535;
/// The size of the peer's header table, unless its settings say otherwise.
const TABLE_BYTES_DEFAULT: usize = 4096;
/// The connection's receive window, in bytes. It is refilled once half of it is used.
const WINDOW_IN: u32 = 1 << 30;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

const ACK: u8 = 0x1;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// A callback that receives each chunk of a response body, with the number of the client that made the call.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(u32, &[u8]);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CallResult {
    /// gRPC status 0. `found` is true if the call was a read that found its key.
    Ok { found: bool },
    /// The call ended with a gRPC status other than OK, or with no status.
    Failed {
        /// The gRPC code; 2 (unknown) if there was none.
        code: u32,
        message: String,
    },
}

#[derive(Debug)]
pub(crate) struct Done {
    /// The number of the benchmark client that made the call.
    pub(crate) slot: u32,
    pub(crate) started: Instant,
    /// How the call ended.
    pub(crate) outcome: CallResult,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("the server broke HTTP/2: {0}")]
    Protocol(&'static str),
    #[error("the server closed the connection (GOAWAY, code {0})")]
    GoAway(u32),
}

struct Stream {
    slot: u32,
    started: Instant,
    /// The remaining send window, in bytes.
    window: i64,
    /// The part of the request that cannot be sent until the flow-control window opens.
    unsent: Vec<u8>,
    /// The flags of the request's last frame.
    last_flags: u8,
    window_in_used: u32,
    answered: bool,
    found: bool,
    live: bool,
}

pub(crate) struct Http2 {
    headers: RequestHeaders,
    /// Bytes to send; the caller removes them.
    pub(crate) out: Vec<u8>,
    /// Finished calls; the caller removes them.
    pub(crate) done: Vec<Done>,
    streams: VecDeque<Stream>,
    /// The stream id of the first element of `streams`.
    front: u32,
    in_flight: usize,
    blocked: VecDeque<u32>,
    window_out: i64,
    window_in_used: u32,
    peer_window: i64,
    peer_frame: usize,
    peer_streams: u32,
    settled: bool,
    indexed: bool,
    begun: bool,
    /// A header block that awaits CONTINUATION frames: its stream id, the flags of its first
    /// frame, and its bytes so far.
    partial: Option<(u32, u8, Vec<u8>)>,
    /// The encoded trailers of a successful call. Trailers with the same bytes need not be decoded.
    good: Vec<u8>,
}

impl Http2 {
    /// Opens a connection for calls with these headers: queues the preface and the settings.
    pub(crate) fn new(headers: RequestHeaders) -> Http2 {
        let mut out = PREFACE.to_vec();
        // These settings disable the dynamic header table and server push, and set the largest stream window.
        let settings: [(u16, u32); 3] = [(1, 0), (2, 0), (4, i32::MAX as u32)];
        frame_header(&mut out, settings.len() * 6, SETTINGS, 0, 0);
        for (name, value) in settings {
            out.extend_from_slice(&name.to_be_bytes());
            out.extend_from_slice(&value.to_be_bytes());
        }
        window_update(&mut out, 0, WINDOW_IN);
        Http2 {
            indexed: headers.table_bytes <= TABLE_BYTES_DEFAULT,
            headers,
            out,
            done: Vec::new(),
            streams: VecDeque::new(),
            front: 1,
            in_flight: 0,
            blocked: VecDeque::new(),
            window_out: WINDOW_DEFAULT,
            window_in_used: 0,
            peer_window: WINDOW_DEFAULT,
            peer_frame: MAX_FRAME_IN,
            peer_streams: u32::MAX,
            settled: false,
            begun: false,
            partial: None,
            good: Vec::new(),
        }
    }

    /// Returns true once the peer's settings have arrived. No call may begin earlier.
    pub(crate) fn settled(&self) -> bool {
        self.settled
    }

    /// Returns the number of concurrent calls that the peer allows.
    pub(crate) fn peer_streams(&self) -> u32 {
        self.peer_streams
    }

    /// Returns the number of calls in flight.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Returns true if the stream ids are used up and a new connection is needed.
    pub(crate) fn exhausted(&self) -> bool {
        self.front as usize + 2 * self.streams.len() > 0x7fff_ff00
    }

    /// Starts a call. The request is already framed for gRPC.
    pub(crate) fn start(&mut self, slot: u32, started: Instant, request: &[u8]) {
        self.usual_headers();
        self.start_stream(slot, started, request, END_STREAM);
    }

    /// Starts a streaming call with these requests, and never closes it.
    pub(crate) fn start_endless(&mut self, slot: u32, started: Instant, requests: &[u8]) {
        self.usual_headers();
        self.start_stream(slot, started, requests, 0);
    }

    /// Starts a call to the gRPC method at `path`, instead of the connection's usual method.
    pub(crate) fn start_elsewhere(&mut self, path: &str, slot: u32, started: Instant, request: &[u8]) {
        let id = self.next_id();
        let block = self.headers.elsewhere(path);
        frame_header(&mut self.out, block.len(), HEADERS, END_HEADERS, id);
        self.out.extend_from_slice(&block);
        self.start_stream(slot, started, request, END_STREAM);
    }

    fn usual_headers(&mut self) {
        let id = self.next_id();
        let block = if self.indexed && self.begun { &self.headers.later } else { &self.headers.first };
        self.begun = true;
        frame_header(&mut self.out, block.len(), HEADERS, END_HEADERS, id);
        self.out.extend_from_slice(block);
    }

    fn next_id(&self) -> u32 {
        self.front + 2 * self.streams.len() as u32
    }

    /// Opens the next stream and sends its request. Its headers must have been queued already.
    fn start_stream(&mut self, slot: u32, started: Instant, request: &[u8], last_flags: u8) {
        let id = self.next_id();
        let mut stream = Stream {
            slot,
            started,
            window: self.peer_window,
            unsent: Vec::new(),
            last_flags,
            window_in_used: 0,
            answered: false,
            found: false,
            live: true,
        };
        let size = request.len();
        if size <= self.peer_frame && size as i64 <= stream.window.min(self.window_out) {
            // The usual case: one frame, copied once.
            frame_header(&mut self.out, size, DATA, last_flags, id);
            self.out.extend_from_slice(request);
            self.window_out -= size as i64;
        } else {
            stream.unsent = request.to_vec();
            self.blocked.push_back(id);
        }
        self.streams.push_back(stream);
        self.in_flight += 1;
        if !self.blocked.is_empty() {
            self.unblock();
        }
    }

    /// Abandons all calls in flight. Returns the client and start time of each.
    pub(crate) fn abandon(&mut self) -> Vec<(u32, Instant)> {
        self.in_flight = 0;
        self.streams
            .drain(..)
            .filter(|stream| stream.live)
            .map(|stream| (stream.slot, stream.started))
            .collect()
    }

    /// Processes received bytes. Returns the number of bytes consumed, which covers complete frames only.
    pub(crate) fn receive(&mut self, bytes: &[u8], sink: Sink<'_>) -> Result<usize, Fault> {
        let mut used = 0;
        while let Some(header) = bytes[used..].first_chunk::<FRAME_HEADER>() {
            let len = u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
            if len > MAX_FRAME_IN {
                return Err(Fault::Protocol("a frame is larger than 16384 bytes"));
            }
            let id = u32::from_be_bytes([header[5], header[6], header[7], header[8]]) & 0x7fff_ffff;
            let Some(payload) = bytes[used + FRAME_HEADER..].get(..len) else { break };
            self.frame(header[3], header[4], id, payload, sink)?;
            used += FRAME_HEADER + len;
        }
        Ok(used)
    }

    fn frame(&mut self, kind: u8, flags: u8, id: u32, payload: &[u8], sink: Sink<'_>) -> Result<(), Fault> {
        if self.partial.is_some() && kind != CONTINUATION {
            return Err(Fault::Protocol("a header block was interrupted"));
        }
        match kind {
            DATA => self.data(flags, id, payload, sink),
            HEADERS => {
                let block = unpadded(flags, payload)?;
                let skip = if flags & PRIORITY != 0 { 5 } else { 0 };
                let block = block.get(skip..).ok_or(Fault::Protocol("a short HEADERS frame"))?;
                self.header_block(id, flags, block)
            }
            CONTINUATION => self.continuation(id, flags, payload),
            RST_STREAM => {
                let code = number(payload)?;
                let message = format!("the server reset the call (HTTP/2 code {code})");
                self.finish(id, CallResult::Failed { code: if code == 7 { 14 } else { 2 }, message });
                Ok(())
            }
            SETTINGS if flags & ACK == 0 => self.settings(payload),
            PING if flags & ACK == 0 => {
                frame_header(&mut self.out, payload.len(), PING, ACK, 0);
                self.out.extend_from_slice(payload);
                Ok(())
            }
            GOAWAY => Err(Fault::GoAway(number(payload.get(4..).unwrap_or_default())?)),
            WINDOW_UPDATE => {
                let more = i64::from(number(payload)? & 0x7fff_ffff);
                match id {
                    0 => self.window_out += more,
                    id => {
                        if let Some(stream) = self.stream(id) {
                            stream.window += more;
                        }
                    }
                }
                self.unblock();
                Ok(())
            }
            _ => Ok(()), // Ignore acknowledgements, priorities and unknown frame types.
        }
    }

    fn data(&mut self, flags: u8, id: u32, payload: &[u8], sink: Sink<'_>) -> Result<(), Fault> {
        consume(&mut self.out, 0, &mut self.window_in_used, payload.len());
        let body = unpadded(flags, payload)?;
        if let Some(stream) = self.position(id).map(|at| &mut self.streams[at])
            && stream.live
        {
            consume(&mut self.out, id, &mut stream.window_in_used, payload.len());
            if !stream.answered {
                stream.answered = true;
                stream.found = body.get(5..).is_some_and(has_field_two);
            }
            sink(stream.slot, body);
        }
        if flags & END_STREAM != 0 {
            let message = "the answer ended without a gRPC status".into();
            self.finish(id, CallResult::Failed { code: 2, message });
        }
        Ok(())
    }

    fn header_block(&mut self, id: u32, flags: u8, block: &[u8]) -> Result<(), Fault> {
        if flags & END_HEADERS == 0 {
            self.partial = Some((id, flags, block.to_vec()));
            return Ok(());
        }
        if flags & END_STREAM == 0 {
            return Ok(()); // Skip the initial headers: the call's status is in the trailers.
        }
        if !self.good.is_empty() && block == self.good {
            let found = self.stream(id).is_some_and(|stream| stream.found);
            self.finish(id, CallResult::Ok { found });
            return Ok(());
        }
        let trailers = hpack::read(block).ok_or(Fault::Protocol("a header block cannot be read"))?;
        let outcome = match trailers.status {
            Some(0) => {
                self.good = block.to_vec();
                CallResult::Ok { found: self.stream(id).is_some_and(|stream| stream.found) }
            }
            Some(code) => CallResult::Failed { code, message: trailers.message },
            None => {
                CallResult::Failed { code: 2, message: "the answer has no gRPC status; is this etcd?".into() }
            }
        };
        self.finish(id, outcome);
        Ok(())
    }

    fn continuation(&mut self, id: u32, flags: u8, payload: &[u8]) -> Result<(), Fault> {
        let Some((stream, first_flags, mut block)) = self.partial.take() else {
            return Err(Fault::Protocol("a CONTINUATION frame out of place"));
        };
        if stream != id || block.len() > 1 << 20 {
            return Err(Fault::Protocol("a header block was interrupted, or has no end"));
        }
        block.extend_from_slice(payload);
        self.header_block(id, first_flags | (flags & END_HEADERS), &block)
    }

    fn settings(&mut self, payload: &[u8]) -> Result<(), Fault> {
        for entry in payload.as_chunks::<6>().0 {
            let value = number(&entry[2..])?;
            match u16::from_be_bytes([entry[0], entry[1]]) {
                1 => self.indexed = value as usize >= self.headers.table_bytes,
                3 => self.peer_streams = value,
                4 => {
                    let value = i64::from(value & 0x7fff_ffff);
                    let change = value - self.peer_window;
                    self.peer_window = value;
                    self.streams.iter_mut().for_each(|stream| stream.window += change);
                }
                5 => self.peer_frame = (value as usize).max(MAX_FRAME_IN),
                _ => {}
            }
        }
        self.settled = true;
        frame_header(&mut self.out, 0, SETTINGS, ACK, 0);
        self.unblock();
        Ok(())
    }

    /// Sends waiting requests as far as HTTP/2's flow-control windows allow, oldest first.
    fn unblock(&mut self) {
        for _ in 0..self.blocked.len() {
            let Some(id) = self.blocked.pop_front() else { break };
            let Some(at) = self.position(id) else { continue };
            let stream = &mut self.streams[at];
            while stream.live && !stream.unsent.is_empty() {
                let allowed = stream.window.min(self.window_out).max(0) as usize;
                let size = allowed.min(self.peer_frame).min(stream.unsent.len());
                if size == 0 {
                    break;
                }
                let flags = if size == stream.unsent.len() { stream.last_flags } else { 0 };
                frame_header(&mut self.out, size, DATA, flags, id);
                self.out.extend(stream.unsent.drain(..size));
                stream.window -= size as i64;
                self.window_out -= size as i64;
            }
            if stream.live && !stream.unsent.is_empty() {
                self.blocked.push_back(id);
            }
        }
    }

    fn position(&self, id: u32) -> Option<usize> {
        let at = (id.checked_sub(self.front)? / 2) as usize;
        (id % 2 == 1 && at < self.streams.len()).then_some(at)
    }

    fn stream(&mut self, id: u32) -> Option<&mut Stream> {
        let at = self.position(id)?;
        Some(&mut self.streams[at])
    }

    fn finish(&mut self, id: u32, outcome: CallResult) {
        let Some(stream) = self.stream(id) else { return };
        if !stream.live {
            return;
        }
        stream.live = false;
        stream.unsent = Vec::new();
        let (slot, started) = (stream.slot, stream.started);
        self.done.push(Done { slot, started, outcome });
        self.in_flight -= 1;
        while self.streams.front().is_some_and(|stream| !stream.live) {
            self.streams.pop_front();
            self.front += 2;
        }
    }
}

fn frame_header(out: &mut Vec<u8>, len: usize, kind: u8, flags: u8, id: u32) {
    let len = (len as u32).to_be_bytes();
    let id = id.to_be_bytes();
    out.extend_from_slice(&[len[1], len[2], len[3], kind, flags, id[0], id[1], id[2], id[3]]);
}

/// Counts received bytes against the window of stream `id` (0 for the connection), and refills it if needed.
fn consume(out: &mut Vec<u8>, id: u32, used: &mut u32, bytes: usize) {
    *used += bytes as u32;
    if *used > WINDOW_IN / 2 {
        window_update(out, id, std::mem::take(used));
    }
}

fn window_update(out: &mut Vec<u8>, id: u32, by: u32) {
    frame_header(out, 4, WINDOW_UPDATE, 0, id);
    out.extend_from_slice(&by.to_be_bytes());
}

fn number(payload: &[u8]) -> Result<u32, Fault> {
    let bytes = payload.first_chunk().ok_or(Fault::Protocol("a frame is too short"))?;
    Ok(u32::from_be_bytes(*bytes))
}

/// Removes the padding of a payload.
fn unpadded(flags: u8, payload: &[u8]) -> Result<&[u8], Fault> {
    if flags & PADDED == 0 {
        return Ok(payload);
    }
    let (&padding, rest) = payload.split_first().ok_or(Fault::Protocol("a frame is too short"))?;
    let len = rest.len().checked_sub(usize::from(padding));
    Ok(&rest[..len.ok_or(Fault::Protocol("more padding than frame"))?])
}

/// Returns true if field 2 of a protobuf message directly follows field 1. In a `RangeResponse`,
/// field 1 is the header and field 2 is a record, so this tells whether a key was found. Both
/// fields are length-delimited.
fn has_field_two(message: &[u8]) -> bool {
    let mut rest = message;
    if let Some((&0x0a, after)) = rest.split_first() {
        let Some((&len, after)) = after.split_first() else { return false };
        // A response header has four integers of at most ten bytes each: its length always fits one byte.
        rest = after.get(usize::from(len)..).unwrap_or_default();
    }
    rest.first() == Some(&0x12)
}

#[cfg(test)]
mod tests;
