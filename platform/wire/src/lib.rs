//! The protocol between members.
//!
//! A peer connection is a stream of [frames](frame), each with its own checksums and one [`Packet`]. The
//! first packet in each direction is a [`Hello`], so that a peer is refused at once if it belongs to another
//! cluster, uses another consensus protocol, or has the wrong id. Then follow messages of consensus cores,
//! snapshot chunks, [questions between members](peer_request) and pings, in any order.
//!
//! All encodings are fixed and little-endian, and use `quorate-protocol`'s codec. Decoding never panics or
//! overflows the stack, and it allocates memory only in proportion to its input. Decoded values share the
//! input buffer.
#![forbid(unsafe_code)]

pub mod disks;
pub mod frame;
pub mod hello;
pub mod packet;
pub mod peer_request;
pub mod spans;

pub use disks::{Disk, Disks};
pub use frame::{Frame, FrameDecoder, FrameError, Kind, encode_frame, encode_segments};
pub use hello::{Hello, HelloError, Local};
pub use packet::{Packet, SnapshotChunk, encode_message};
pub use peer_request::{PeerRequest, PeerResponse, Roster, StateHash};
pub use spans::{Span, Spans};
