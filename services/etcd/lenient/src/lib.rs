//! Tolerates HTTP/2 input that etcd accepts but the HTTP/2 library would reject.
//!
//! | input | sent by | what the library would do | what this module does |
//! |---|---|---|---|
//! | an invalid `:authority` (RFC 9113 section 8.3.1): a URL, a list, a socket's path | etcdctl 3.4 and 3.5, clients of local sockets | reset the stream | replaces the value with a valid one, [`hpack::STAND_IN`] |
//! | more than 100 empty DATA frames without END_STREAM | proxies, gRPC libraries | end the connection | removes the frames |
//!
//! [`Lenient`] wraps a client's socket. The client's bytes run through a [`Filter`], which does no I/O. Most
//! reads are passed on unchanged, for two reasons. Only HEADERS and DATA frames are examined. And a client
//! spells out its authority only once: its later requests refer to HPACK's table of header fields.
//!
//! If a socket always has more to read, reading yields after [`TURN_BYTES`], so that the thread's other
//! connections get their turn.
//!
//! # Invariants
//!
//! 1. Bytes are held back only while they are an incomplete frame header, an incomplete HEADERS frame, or an
//!    incomplete DATA frame that may be padding only: at most 9 header bytes plus [`MAX_FRAME`].
//! 2. The result does not depend on how the stream is cut into reads.
//! 3. The two ends' tables of header fields stay consistent (RFC 7541 section 4). The stand-in is at most as
//!    long as the value it replaces, so the server may evict an entry later than the client expects, but
//!    never earlier. The entries that stay longer do no harm: indexes count from the newest entry, so old
//!    entries do not shift the indexes of the others.
//!
//! # Caveats
//!
//! * An *empty* authority is shorter than the stand-in. An entry may then be evicted from the server's table
//!   one byte too early, which matters only to a client that fills its table to the last byte.
//! * Padding counts against the flow control windows. The first [`MAX_PADDING`] DATA frames with only padding
//!   are passed on, so the library credits their bytes back to the windows. Further ones are removed, and a
//!   client that keeps sending them exhausts its own windows.
#![forbid(unsafe_code)]

mod hpack;
#[cfg(test)]
mod tests;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The beginning of every HTTP/2 connection (RFC 9113 section 3.4).
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Bytes of a frame's header: length (3), type, flags, stream (4).
const FRAME_HEADER: usize = 9;

/// The size of the largest frame that the HTTP/2 library accepts. The library refuses a larger frame as
/// soon as it has read the frame's header.
const MAX_FRAME: usize = 16 << 10;

/// Frame types and flags (RFC 9113 section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const END_STREAM: u8 = 0x1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// The maximum number of padding-only DATA frames that are passed on per connection. It is below the HTTP/2
/// library's limit of 100.
const MAX_PADDING: usize = 64;

/// The number of bytes that are read from a socket before its task yields to the thread's other connections.
pub const TURN_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
struct Filter {
    /// The number of bytes of the current frame that are still to be passed on unexamined.
    skip: usize,
    /// The beginning of a frame that is still incomplete.
    held: Vec<u8>,
    /// The number of DATA frames seen so far that contained nothing but padding.
    padding: usize,
}

/// What the filter does with a frame.
enum FrameAction {
    Pass,
    Remove,
    /// Hold the frame back until more of it has arrived.
    Hold,
}

impl Filter {
    /// Processes bytes from the client. Appends to `out` the bytes that can be passed on.
    fn feed(&mut self, input: &[u8], out: &mut Vec<u8>) {
        if self.held.is_empty() {
            let done = self.process(input, out);
            self.held.extend_from_slice(&input[done..]);
            return;
        }
        let mut held = std::mem::take(&mut self.held);
        held.extend_from_slice(input);
        let done = self.process(&held, out);
        held.drain(..done);
        self.held = held;
    }

    /// Appends any incomplete frame that was held back to `out`. Called once the client has stopped sending.
    fn finish(&mut self, out: &mut Vec<u8>) {
        out.append(&mut self.held);
    }

    /// Filters `input` into `out`. Returns the number of bytes consumed; the caller must keep the rest.
    fn process(&mut self, input: &[u8], out: &mut Vec<u8>) -> usize {
        // The bytes between `passed` and `at` need no change, but have not been copied to `out` yet.
        let (mut passed, mut at) = (0, 0);
        loop {
            let skipped = self.skip.min(input.len() - at);
            self.skip -= skipped;
            at += skipped;
            let Some(frame) = input.get(at..).filter(|rest| rest.len() >= FRAME_HEADER) else { break };
            let length = usize::from(frame[0]) << 16 | usize::from(frame[1]) << 8 | usize::from(frame[2]);
            let size = FRAME_HEADER + length;
            match frame[3] {
                HEADERS if length <= MAX_FRAME => {
                    let Some(frame) = frame.get(..size) else { break };
                    if let Some((from, to)) = authority(frame) {
                        out.extend_from_slice(&input[passed..at]);
                        replace(frame, from, to, out);
                        passed = at + size;
                    }
                    at += size;
                }
                DATA => match self.judge_data(frame, length) {
                    FrameAction::Pass => self.skip = size,
                    FrameAction::Hold => break,
                    FrameAction::Remove => {
                        out.extend_from_slice(&input[passed..at]);
                        at += size;
                        passed = at;
                    }
                },
                _ => self.skip = size,
            }
        }
        out.extend_from_slice(&input[passed..at]);
        at
    }

    fn judge_data(&mut self, frame: &[u8], length: usize) -> FrameAction {
        let flags = frame[4];
        let (is_last, is_padded) = (flags & END_STREAM != 0, flags & PADDED != 0);
        if is_last || !is_padded || length == 0 {
            let is_empty = !is_last && !is_padded && length == 0;
            return if is_empty { FrameAction::Remove } else { FrameAction::Pass };
        }
        match frame.get(FRAME_HEADER) {
            Some(&padding) if usize::from(padding) + 1 != length => FrameAction::Pass,
            Some(_) if frame.len() >= FRAME_HEADER + length => {
                self.padding += 1;
                if self.padding > MAX_PADDING { FrameAction::Remove } else { FrameAction::Pass }
            }
            _ => FrameAction::Hold,
        }
    }
}

/// Looks in a HEADERS frame for a literal `:authority` value that the HTTP/2 library would refuse. Returns
/// the start and end offsets of that value, including its length prefix.
fn authority(frame: &[u8]) -> Option<(usize, usize)> {
    let flags = frame[4];
    let (mut from, mut padding) = (FRAME_HEADER, 0);
    if flags & PADDED != 0 {
        padding = usize::from(*frame.get(from)?);
        from += 1;
    }
    if flags & PRIORITY != 0 {
        from += 5;
    }
    let block = frame.get(from..frame.len().checked_sub(padding)?)?;
    let value = hpack::authority(block)?;
    if hpack::host(&block[value.clone()]).is_some_and(|host| Authority::try_from(host).is_ok()) {
        return None;
    }
    Some((from + value.start, from + value.end))
}

/// Appends a copy of a HEADERS frame, with `hpack::STAND_IN` in place of the bytes between `from` and `to`.
fn replace(frame: &[u8], from: usize, to: usize, out: &mut Vec<u8>) {
    let length = frame.len() - FRAME_HEADER - (to - from) + hpack::STAND_IN.len();
    out.extend_from_slice(&[(length >> 16) as u8, (length >> 8) as u8, length as u8]);
    out.extend_from_slice(&frame[3..from]);
    out.extend_from_slice(hpack::STAND_IN);
    out.extend_from_slice(&frame[to..]);
}

/// A client's HTTP/2 connection, whose incoming bytes are filtered. Writes are passed through. Vectored
/// writes are not offered, so that the library coalesces small frames.
#[derive(Debug)]
pub struct Lenient<S> {
    inner: S,
    filter: Filter,
    /// Filtered bytes. Those from the offset `taken` on have yet to be passed on.
    ready: Vec<u8>,
    taken: usize,
    /// The number of bytes read since a read last returned `Pending`. At [`TURN_BYTES`], the task yields.
    turn: usize,
}

impl<S> Lenient<S> {
    /// Wraps a connection from which `preface` has already been read.
    pub fn new(inner: S, preface: &[u8]) -> Self {
        Lenient { inner, filter: Filter::default(), ready: preface.to_vec(), taken: 0, turn: 0 }
    }

    /// Copies as many filtered bytes from `ready` as fit into `buf`. Returns true if any byte was copied.
    fn copy_ready(&mut self, buf: &mut ReadBuf<'_>) -> bool {
        let ready = &self.ready[self.taken..];
        let fits = ready.len().min(buf.remaining());
        buf.put_slice(&ready[..fits]);
        self.taken += fits;
        if self.taken == self.ready.len() {
            self.ready.clear();
            self.taken = 0;
        }
        fits > 0
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Lenient<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // Read until the filter lets some bytes through: the caller would take an empty read
        // for the end of the stream.
        while buf.remaining() > 0 && !this.copy_ready(buf) {
            if this.turn >= TURN_BYTES {
                this.turn = 0;
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let before = buf.filled().len();
            let Poll::Ready(result) = Pin::new(&mut this.inner).poll_read(cx, buf) else {
                this.turn = 0;
                return Poll::Pending;
            };
            result?;
            match &buf.filled()[before..] {
                [] => {
                    this.filter.finish(&mut this.ready);
                    this.copy_ready(buf);
                    return Poll::Ready(Ok(()));
                }
                fresh => {
                    this.turn += fresh.len();
                    this.filter.feed(fresh, &mut this.ready);
                }
            }
            buf.set_filled(before);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Lenient<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().inner).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_shutdown(cx)
    }
}
