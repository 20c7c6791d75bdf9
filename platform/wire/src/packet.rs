//! Packets, the content of frames.
//!
//! | packet | from → to | meaning |
//! |---|---|---|
//! | `Message` | replica → replica of one group | a consensus core's own message, opaque here |
//! | `SnapshotChunk` | leader → follower | a part of a snapshot; chunks of a stream go in order |
//! | `Request`, `Response` | member ↔ member | see [`peer_request`](crate::peer_request); a token pairs them |
//! | `Ping`, `Pong` | member ↔ member | round-trip time and liveness of the connection |
//! | `Tunnel` | member → member | the last packet on its connection: the receiver answers with one byte, and then both sides switch to HTTP/2 |
//! | `FileTunnel` | member → member | the same, but `Request` and `Response` frames of RPCs follow |
//! | `SessionTunnel` | member → member | the same, but `Message` frames of clients' sessions follow |
//! | `StreamTunnel` | member → member | like `Tunnel`, but each stream is a client's whole connection |
//!
//! The body of a `Message` or a `Request` is the rest of the payload. The host passes the body on to its
//! recipient without decoding it. A request that this release does not know is answered with
//! [`PeerResponse::Unsupported`], and the connection stays open.

use bytes::Bytes;
use quorate_protocol::codec::{Encode, Malformed, Reader, Writer};

use crate::frame::{Frame, FrameError, Kind, encode_frame, encode_segments};
use crate::{Hello, PeerRequest, PeerResponse};

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// Identifies the transfer. Members set it to the id of the snapshot's group.
    pub stream: u64,
    /// The byte offset of this chunk within the transfer. The receiver uses it to detect missing chunks.
    pub offset: u64,
    pub last: bool,
    pub bytes: Bytes,
}

/// The content of a frame after the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// A consensus core's message.
    Message {
        group: u32,
        /// The encoded message, for the core's own decoder.
        body: Bytes,
    },
    /// A part of a snapshot.
    SnapshotChunk(SnapshotChunk),
    /// A request to a peer; `body` is an encoded [`PeerRequest`].
    Request {
        /// An id that the peer returns with its response.
        token: u64,
        body: Bytes,
    },
    /// The response to a request; `body` is an encoded [`PeerResponse`].
    Response {
        token: u64,
        body: Bytes,
    },
    /// Requests a pong with the same token.
    Ping {
        token: u64,
    },
    Pong {
        token: u64,
    },
    Tunnel,
    FileTunnel,
    SessionTunnel,
    StreamTunnel,
}

/// Encodes a consensus core's message as a frame, in place and without an intermediate buffer.
///
/// # Errors
/// Fails if the message exceeds the maximum payload of a frame.
pub fn encode_message(group: u32, message: &impl Encode) -> Result<Vec<Bytes>, FrameError> {
    let mut out = Writer::new();
    out.u32(group);
    message.encode(&mut out);
    encode_frame(Kind::Message, out)
}

impl Packet {
    pub fn request(token: u64, request: &PeerRequest) -> Packet {
        Packet::Request { token, body: Writer::whole(request) }
    }

    pub fn response(token: u64, response: &PeerResponse) -> Packet {
        Packet::Response { token, body: Writer::whole(response) }
    }

    /// Encodes the packet as a frame, and returns the buffers for a vectored write. The packet's body becomes
    /// one of these buffers, so it is not copied.
    ///
    /// # Errors
    /// Fails if the packet exceeds the maximum payload of a frame.
    pub fn encode(&self) -> Result<Vec<Bytes>, FrameError> {
        let mut out = Writer::new();
        let (kind, body) = match self {
            Packet::Message { group, body } => {
                out.u32(*group);
                (Kind::Message, Some(body))
            }
            Packet::SnapshotChunk(chunk) => {
                out.u64(chunk.stream);
                out.u64(chunk.offset);
                out.bool(chunk.last);
                (Kind::SnapshotChunk, Some(&chunk.bytes))
            }
            Packet::Request { token, body } => {
                out.u64(*token);
                (Kind::Request, Some(body))
            }
            Packet::Response { token, body } => {
                out.u64(*token);
                (Kind::Response, Some(body))
            }
            Packet::Ping { token } => {
                out.u64(*token);
                (Kind::Ping, None)
            }
            Packet::Pong { token } => {
                out.u64(*token);
                (Kind::Pong, None)
            }
            Packet::Tunnel => (Kind::Tunnel, None),
            Packet::FileTunnel => (Kind::FileTunnel, None),
            Packet::SessionTunnel => (Kind::SessionTunnel, None),
            Packet::StreamTunnel => (Kind::StreamTunnel, None),
        };
        let mut segments = out.into_segments();
        segments.extend(body.filter(|body| !body.is_empty()).cloned());
        encode_segments(kind, segments)
    }

    /// Decodes a frame. The packet's body is a slice of the frame's payload.
    ///
    /// # Errors
    /// Fails if the payload does not match the frame's kind, or if the frame is a second [`Hello`].
    pub fn decode(frame: Frame) -> Result<Packet, Malformed> {
        let payload = frame.payload;
        let mut input = Reader::new(payload.clone());
        // Returns the unread bytes. `slice` cannot fail, as the reader never passes the end.
        let rest = |input: &Reader| payload.slice(payload.len() - input.remaining()..);
        let packet = match frame.kind {
            Kind::Hello => return Err(Malformed("packet: a second hello")),
            Kind::Message => {
                let group = input.u32()?;
                return Ok(Packet::Message { group, body: rest(&input) });
            }
            Kind::SnapshotChunk => {
                let (stream, offset, last) = (input.u64()?, input.u64()?, input.bool()?);
                let bytes = rest(&input);
                return Ok(Packet::SnapshotChunk(SnapshotChunk { stream, offset, last, bytes }));
            }
            Kind::Request => {
                let token = input.u64()?;
                return Ok(Packet::Request { token, body: rest(&input) });
            }
            Kind::Response => {
                let token = input.u64()?;
                return Ok(Packet::Response { token, body: rest(&input) });
            }
            Kind::Ping => Packet::Ping { token: input.u64()? },
            Kind::Pong => Packet::Pong { token: input.u64()? },
            Kind::Tunnel => Packet::Tunnel,
            Kind::FileTunnel => Packet::FileTunnel,
            Kind::SessionTunnel => Packet::SessionTunnel,
            Kind::StreamTunnel => Packet::StreamTunnel,
        };
        match input.remaining() {
            0 => Ok(packet),
            _ => Err(Malformed("packet: trailing bytes")),
        }
    }
}

impl Hello {
    pub fn to_frame(&self) -> Vec<Bytes> {
        let mut out = Writer::new();
        self.encode(&mut out);
        encode_frame(Kind::Hello, out).expect("a hello is smaller than a frame may be")
    }

    /// Decodes the hello, which must be the first frame of a connection.
    ///
    /// # Errors
    /// Fails if the frame is of another kind, or if [`Hello::decode`] fails.
    pub fn from_frame(frame: Frame) -> Result<Hello, crate::HelloError> {
        match frame.kind {
            Kind::Hello => Hello::decode(frame.payload),
            _ => Err(Malformed("greeting: another packet came first").into()),
        }
    }
}
