//! The protocol between members.
//!
//! A peer connection is a stream of [frames](frame), each with its own checksums and one [`Packet`]. The
//! first packet in each direction is a [`Hello`], so that a peer of another cluster, with another consensus
//! protocol or with the wrong id is refused before anything else is processed. Then follow messages of
//! consensus cores, snapshot chunks, [questions between members](peer_request) and pings, in any order.
//!
//! All encodings are fixed and little-endian, and use `quorate-protocol`'s codec. Decoding never panics,
//! overflows the stack or allocates more than in proportion to its input; decoded values share the input
//! buffer.
#![forbid(unsafe_code)]

pub mod frame;
pub mod hello;
pub mod packet;
pub mod peer_request;

pub use frame::{Frame, FrameDecoder, FrameError, Kind, encode_frame, encode_segments};
pub use hello::{Hello, HelloError, Local};
pub use packet::{Packet, SnapshotChunk, encode_message};
pub use peer_request::{PeerRequest, PeerResponse, Roster, StateHash};
