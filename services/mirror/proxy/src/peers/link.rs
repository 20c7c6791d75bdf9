//! Sends datagrams to peers, and pulls pieces from them.
//!
//! A connection carries one transfer at a time. The reader sends a [`Pull`]. The holder answers with the
//! piece's size in four bytes, which is 0 if it lacks the piece; then with the bytes from the offset on, and
//! the checksum of the whole piece. Numbers are little-endian.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use quorate_chord::overlay;
use quorate_mirror::{Failure, FileId, Message, Piece};
use quorate_protocol::codec::{Reader, Writer};
use quorate_tls::rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use super::secret::{CERTIFICATE_NAME, Keys, address_bytes};
use crate::counters::Counter;
use crate::disk::write_failure;
use crate::net::{Pool, Stream, within};
use crate::pieces::{Arriving, Checksum};

/// How long a peer may be silent within a handshake or a transfer.
pub const STALL: Duration = Duration::from_secs(10);
/// This timeout expires before the mirror cancels a stalled pull, so a firewall that drops packets shows in
/// the log.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const ANYONE: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0);
const READ_BYTES: usize = 64 << 10;

pub struct PeerPort {
    pub address: SocketAddr,
    pub socket: UdpSocket,
    pub keys: Keys,
    pub pool: Pool<SocketAddr, Box<dyn Stream>>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Pull {
    pub piece: Piece,
    pub offset: u32,
    /// The address under which the ring knows the sender.
    pub reader: SocketAddr,
}

impl Pull {
    pub const BYTES: usize = 58;

    pub fn encode(&self) -> Vec<u8> {
        let Piece { file, index } = self.piece;
        [&file.0[..], &index.to_le_bytes(), &self.offset.to_le_bytes(), &address_bytes(self.reader)].concat()
    }

    pub fn decode(bytes: &[u8; Pull::BYTES]) -> Pull {
        let mut rest = &bytes[..];
        Pull {
            piece: Piece { file: FileId(std::array::from_fn(|_| rest.get_u8())), index: rest.get_u32_le() },
            offset: rest.get_u32_le(),
            reader: SocketAddr::new(Ipv6Addr::from(rest.get_u128()).to_canonical(), rest.get_u16_le()),
        }
    }
}

impl PeerPort {
    /// Sends a message to a peer as a datagram, or drops it if the socket's send buffer is full.
    pub fn send(&self, to: SocketAddr, message: &Message) {
        let (sender, receiver) = if is_for_seed(message) { (ANYONE, ANYONE) } else { (self.address, to) };
        _ = self.socket.try_send_to(&self.keys.seal(sender, receiver, &Writer::whole(message)), to);
    }

    /// Authenticates a datagram as sent by a member at `from` to this node, and returns its message.
    pub fn open(&self, from: SocketAddr, datagram: &[u8]) -> Option<Message> {
        let open = |from, to| Reader::whole(self.keys.open(from, to, datagram)?.to_vec().into()).ok();
        open(from, self.address).or_else(|| open(ANYONE, ANYONE).filter(is_for_seed))
    }

    /// Receives and checks the rest of a piece. `progress` is told the size of each chunk.
    pub async fn pull(
        &self,
        holder: SocketAddr,
        piece: Piece,
        bytes: u32,
        into: &mut Arriving,
        failures: &Counter,
        progress: &mut (dyn FnMut(usize) + Send),
    ) -> Result<(), Failure> {
        let broken = |error: io::Error| {
            if failures.add(1).is_power_of_two() {
                tracing::warn!("cannot pull a piece from {holder} over TCP: {error}");
            }
            Failure::Broken
        };
        let pull = Pull { piece, offset: into.received, reader: self.address };
        let (mut stream, size) = within(STALL, self.begin(holder, &pull)).await.map_err(broken)?;
        if size == 0 {
            self.pool.put(holder, stream);
            return Err(Failure::Absent);
        }
        if size != bytes {
            return Err(Failure::Corrupt);
        }
        let mut buffer = BytesMut::new();
        while into.received < bytes {
            if buffer.capacity() == 0 {
                buffer.reserve(READ_BYTES);
            }
            let mut room = (&mut buffer).limit((bytes - into.received) as usize);
            match within(STALL, stream.read_buf(&mut room)).await.map_err(broken)? {
                0 => return Err(broken(io::ErrorKind::UnexpectedEof.into())),
                count => progress(count),
            }
            into.append(buffer.split().freeze()).await.map_err(|error| write_failure(&error))?;
        }
        let mut checksum = Checksum::default();
        within(STALL, stream.read_exact(&mut checksum)).await.map_err(broken)?;
        self.pool.put(holder, stream);
        if checksum == into.checksum(piece) { Ok(()) } else { Err(Failure::Corrupt) }
    }

    async fn begin(&self, holder: SocketAddr, pull: &Pull) -> io::Result<(Box<dyn Stream>, u32)> {
        if let Some(stream) = self.pool.take(&holder)
            && let Ok(begun) = ask(stream, pull).await
        {
            return Ok(begun);
        }
        let socket = within(CONNECT_TIMEOUT, TcpStream::connect(holder)).await?;
        socket.set_nodelay(true)?;
        let name = ServerName::try_from(CERTIFICATE_NAME).map_err(io::Error::other)?;
        ask(Box::new(self.keys.connector.connect(name, socket).await?), pull).await
    }
}

/// Returns true for a message whose HMAC does not cover the addresses of sender and receiver. A seed may be a
/// load balancer, which rewrites both, so the message itself names its sender.
fn is_for_seed(message: &Message) -> bool {
    matches!(message, Message::Ring(overlay::Message::Hello { .. }))
}

async fn ask(mut stream: Box<dyn Stream>, pull: &Pull) -> io::Result<(Box<dyn Stream>, u32)> {
    stream.write_all(&pull.encode()).await?;
    stream.flush().await?;
    let size = stream.read_u32_le().await?;
    Ok((stream, size))
}
