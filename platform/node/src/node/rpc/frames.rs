//! Reads and writes RPC messages on a tunnel (a connection between members that consensus does not use). Each
//! message is one frame, and begins with a token (the request id).

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};
use quorate_wire::{FrameDecoder, Kind, encode_frame};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc;

use crate::node::peers::tunnel::Tunnel;

/// The minimum buffer space reserved for a read.
const READ_BYTES: usize = 4 << 10;

/// The maximum number of buffers in one vectored write.
const MAX_SEGMENTS: usize = 64;

/// A frame as a list of buffers, so that a block of data can be sent without being copied.
pub type Frame = Vec<Bytes>;

pub fn encode(kind: Kind, token: u64, prefix: &[u8], message: &impl Encode) -> io::Result<Frame> {
    let mut out = Writer::new();
    token.encode(&mut out);
    prefix.iter().for_each(|byte| out.u8(*byte));
    message.encode(&mut out);
    encode_frame(kind, out).map_err(io::Error::other)
}

pub struct Incoming {
    socket: Box<dyn AsyncRead + Send + Unpin>,
    decoder: FrameDecoder,
}

pub struct Outgoing(Box<dyn AsyncWrite + Send + Unpin>);

/// Splits a tunnel into its two directions. Call it within the runtime that will serve the tunnel.
/// `decoder` has the bytes that were already read.
pub fn split(tunnel: Tunnel, decoder: FrameDecoder) -> io::Result<(Incoming, Outgoing)> {
    let (read, write): (Box<dyn AsyncRead + Send + Unpin>, Box<dyn AsyncWrite + Send + Unpin>) = match tunnel
    {
        Tunnel::Tcp(socket) => {
            let (read, write) = TcpStream::from_std(socket)?.into_split();
            (Box::new(read), Box::new(write))
        }
        Tunnel::Unix(socket) => {
            let (read, write) = UnixStream::from_std(socket)?.into_split();
            (Box::new(read), Box::new(write))
        }
    };
    Ok((Incoming { socket: read, decoder }, Outgoing(write)))
}

impl Incoming {
    /// Reads the next message, still encoded, with its token. Returns an error if reading fails, a frame is
    /// malformed, or the tunnel has ended.
    pub async fn next(&mut self) -> io::Result<(u64, Bytes)> {
        read(&mut self.socket, &mut self.decoder).await
    }
}

/// Reads a tunnel's first message. Returns the tunnel too, so that another runtime can serve the rest.
pub async fn read_first(tunnel: Tunnel, decoder: &mut FrameDecoder) -> io::Result<((u64, Bytes), Tunnel)> {
    Ok(match tunnel {
        Tunnel::Tcp(socket) => {
            let mut socket = TcpStream::from_std(socket)?;
            (read(&mut socket, decoder).await?, Tunnel::Tcp(socket.into_std()?))
        }
        Tunnel::Unix(socket) => {
            let mut socket = UnixStream::from_std(socket)?;
            (read(&mut socket, decoder).await?, Tunnel::Unix(socket.into_std()?))
        }
    })
}

async fn read(socket: &mut (impl AsyncRead + Unpin), decoder: &mut FrameDecoder) -> io::Result<(u64, Bytes)> {
    loop {
        if let Some(frame) = decoder.next_frame().map_err(io::Error::other)? {
            let mut input = Reader::new(frame.payload.clone());
            let token = u64::decode(&mut input).map_err(io::Error::other)?;
            return Ok((token, frame.payload.slice(frame.payload.len() - input.remaining()..)));
        }
        let buffer = decoder.buffer();
        // Grow the buffer only when it is full. The decoder has already reserved room for a frame whose
        // length it knows, and reserving more would copy the bytes received so far.
        if buffer.len() == buffer.capacity() {
            buffer.reserve(READ_BYTES);
        }
        if socket.read_buf(buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

impl Outgoing {
    /// Writes the frames in `queue`, batching all frames that are waiting. Each frame comes with a guard of
    /// type `G`, which is dropped once the frame is written.
    pub async fn send_all<G>(mut self, mut queue: mpsc::Receiver<(Frame, G)>) -> io::Result<()> {
        let mut taken = Vec::new();
        while queue.recv_many(&mut taken, MAX_SEGMENTS).await > 0 {
            let mut left: VecDeque<Bytes> = taken.iter_mut().flat_map(|(frame, _)| frame.drain(..)).collect();
            while !left.is_empty() {
                let slices: Vec<_> =
                    left.iter().take(MAX_SEGMENTS).map(|bytes| IoSlice::new(bytes)).collect();
                let mut written = self.0.write_vectored(&slices).await?;
                while let Some(sent) = left.pop_front_if(|bytes| bytes.len() <= written) {
                    written -= sent.len();
                }
                left.front_mut().into_iter().for_each(|bytes| bytes.advance(written));
            }
            taken.clear();
        }
        Ok(())
    }
}
