//! Frames delimit packets on a byte stream between two members.
//!
//! ```text
//! offset  0      2     3      4      8            12            16
//!         magic  kind  flags  len    crc32c of    crc32c of     payload, len bytes
//!         "Qw"         0             the payload  bytes 0..12
//! ```
//!
//! The header has its own checksum, so that a damaged length is detected before the decoder waits for that
//! many bytes. The payload has a checksum too, because TCP's checksum misses about one damaged segment in
//! 2^16, and a damaged consensus message can cause data loss. The header's layout never changes, so every
//! release can read the first frame, whose [`Hello`](crate::Hello) says which levels the sender supports.
//!
//! Encoding returns buffers for a vectored write without copying large values; decoding returns slices of the
//! read buffer. A slice keeps its whole read buffer alive, so a caller should copy a small slice if it keeps
//! that slice for a long time.
//!
//! After an error the stream is unusable; the decoder repeats the error, and the host closes the connection.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_protocol::codec::Writer;

/// The first two bytes of every frame.
pub const MAGIC: [u8; 2] = *b"Qw";

pub const HEADER_BYTES: usize = 16;

/// The maximum payload of a frame.
pub const MAX_PAYLOAD_BYTES: usize = 64 << 20;

/// The kind of a frame, see [`Packet`](crate::Packet).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Kind {
    /// The handshake; the first frame in each direction.
    Hello = 1,
    /// A message of a consensus core.
    Message = 2,
    /// A part of a snapshot.
    SnapshotChunk = 3,
    /// A request to the receiving member.
    Request = 4,
    Response = 5,
    /// Asks for a pong.
    Ping = 6,
    /// The answer to a ping, with its token.
    Pong = 7,
    /// The last frame on its connection. After it, the connection carries relayed client calls over HTTP/2.
    Tunnel = 8,
    /// The rest of the connection carries the RPCs of the volumes and the services. Needs cluster level 5.
    FileTunnel = 9,
    /// The rest of the connection carries the sessions of many clients, in order. Needs cluster level 6.
    SessionTunnel = 10,
    /// The rest of the connection carries whole connections of clients, as streams of HTTP/2. Needs cluster
    /// level 7.
    StreamTunnel = 11,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Kind> {
        use Kind::*;
        [
            Hello,
            Message,
            SnapshotChunk,
            Request,
            Response,
            Ping,
            Pong,
            Tunnel,
            FileTunnel,
            SessionTunnel,
            StreamTunnel,
        ]
        .into_iter()
        .find(|kind| *kind as u8 == byte)
    }
}

/// A received frame whose checksums have been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    pub kind: Kind,
    /// The payload, a slice of the read buffer.
    pub payload: Bytes,
}

/// An error of the byte stream. Close the connection; reconnecting is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The stream carries another protocol.
    #[error(
        "the stream does not carry Quorate's peer frames (found bytes {0:02x?} where {MAGIC:02x?} should be): \
         check that the peer URL names a peer port and that both ends agree on TLS"
    )]
    Magic([u8; 2]),
    /// The header was damaged.
    #[error("a frame's header fails its checksum: the stream was damaged on its way; dial again")]
    HeaderChecksum,
    /// The payload was damaged.
    #[error("a frame's payload fails its checksum: the stream was damaged on its way; dial again")]
    PayloadChecksum,
    /// An unknown kind or flag.
    #[error(
        "a frame has kind {kind} and flags {flags:#x}, unknown to this version: run the same version on all nodes"
    )]
    Unknown { kind: u8, flags: u8 },
    /// The payload exceeds the receiver's limit.
    #[error("a frame of {len} bytes is announced, more than the {max} this node accepts")]
    TooLarge { len: u32, max: u32 },
}

/// Returns the buffers of a frame, header first, for a vectored write.
///
/// # Errors
/// Returns `TooLarge` if the payload exceeds [`MAX_PAYLOAD_BYTES`], since the receiver would refuse it.
pub fn encode_frame(kind: Kind, payload: Writer) -> Result<Vec<Bytes>, FrameError> {
    encode_segments(kind, payload.into_segments())
}

/// Like [`encode_frame`], for a payload that is already split into several buffers.
///
/// # Errors
/// Returns `TooLarge` if the payload exceeds `MAX_PAYLOAD_BYTES`.
pub fn encode_segments(kind: Kind, mut segments: Vec<Bytes>) -> Result<Vec<Bytes>, FrameError> {
    let len: usize = segments.iter().map(Bytes::len).sum();
    if len > MAX_PAYLOAD_BYTES {
        let len = u32::try_from(len).unwrap_or(u32::MAX);
        return Err(FrameError::TooLarge { len, max: MAX_PAYLOAD_BYTES as u32 });
    }
    let crc = segments.iter().fold(0, |crc, segment| quorate_crc::crc32c_append(crc, segment));
    let mut header = BytesMut::with_capacity(HEADER_BYTES);
    header.put_slice(&MAGIC);
    header.put_u8(kind as u8);
    header.put_u8(0);
    header.put_u32_le(len as u32);
    header.put_u32_le(crc);
    header.put_u32_le(quorate_crc::crc32c(&header));
    segments.insert(0, header.freeze());
    Ok(segments)
}

#[derive(Clone, Copy, Debug)]
struct Header {
    kind: Kind,
    len: usize,
    crc: u32,
}

impl Header {
    fn parse(bytes: &[u8; HEADER_BYTES], max: u32) -> Result<Header, FrameError> {
        let word = |at: usize| u32::from_le_bytes(core::array::from_fn(|i| bytes[at + i]));
        let magic = [bytes[0], bytes[1]];
        if magic != MAGIC {
            return Err(FrameError::Magic(magic));
        }
        if quorate_crc::crc32c(&bytes[..12]) != word(12) {
            return Err(FrameError::HeaderChecksum);
        }
        let (kind, flags, len) = (bytes[2], bytes[3], word(4));
        match Kind::from_byte(kind) {
            Some(kind) if flags == 0 && len <= max => Ok(Header { kind, len: len as usize, crc: word(8) }),
            Some(_) if flags == 0 => Err(FrameError::TooLarge { len, max }),
            _ => Err(FrameError::Unknown { kind, flags }),
        }
    }
}

/// Splits a byte stream into frames. Read into [`FrameDecoder::buffer`] (or use
/// [`feed`](FrameDecoder::feed)), then call [`next_frame`](FrameDecoder::next_frame) until it returns `None`.
#[derive(Debug)]
pub struct FrameDecoder {
    buffer: BytesMut,
    max: u32,
    header: Option<Header>,
    failed: Option<FrameError>,
}

impl Default for FrameDecoder {
    fn default() -> Self {
        FrameDecoder::new(MAX_PAYLOAD_BYTES)
    }
}

impl FrameDecoder {
    /// Creates a decoder that accepts payloads of up to `max_payload_bytes` (never more than
    /// [`MAX_PAYLOAD_BYTES`]). Use a small limit before the handshake.
    pub fn new(max_payload_bytes: usize) -> Self {
        let max = max_payload_bytes.min(MAX_PAYLOAD_BYTES) as u32;
        FrameDecoder { buffer: BytesMut::new(), max, header: None, failed: None }
    }

    /// Returns the buffer for received bytes. Only append to it.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Appends received bytes, copying them.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.put_slice(bytes);
    }

    /// Returns the number of received bytes that are not yet part of a returned frame.
    pub fn pending(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next complete frame, or `None` until more bytes arrive.
    ///
    /// # Errors
    /// Fails if the stream is invalid. Every later call then returns the same error.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        self.advance().inspect_err(|error| self.failed = Some(*error))
    }

    fn advance(&mut self) -> Result<Option<Frame>, FrameError> {
        let header = match self.header {
            Some(header) => header,
            None => match self.take_header()? {
                Some(header) => header,
                None => return Ok(None),
            },
        };
        if self.buffer.len() < header.len {
            // Reserve memory for a large payload in advance, but only up to a limit: the length in the header
            // does not prove that the sender will send that many bytes.
            self.buffer.reserve((header.len - self.buffer.len()).min(1 << 20));
            return Ok(None);
        }
        self.header = None;
        let payload = self.buffer.split_to(header.len).freeze();
        if quorate_crc::crc32c(&payload) != header.crc {
            return Err(FrameError::PayloadChecksum);
        }
        Ok(Some(Frame { kind: header.kind, payload }))
    }

    fn take_header(&mut self) -> Result<Option<Header>, FrameError> {
        let Some(bytes) = self.buffer.first_chunk::<HEADER_BYTES>() else {
            // Detect another protocol by its first bytes; it may never send a complete header.
            return match *self.buffer {
                [a, b, ..] if [a, b] != MAGIC => Err(FrameError::Magic([a, b])),
                _ => Ok(None),
            };
        };
        let header = Header::parse(bytes, self.max)?;
        self.buffer.advance(HEADER_BYTES);
        self.header = Some(header);
        Ok(Some(header))
    }
}
