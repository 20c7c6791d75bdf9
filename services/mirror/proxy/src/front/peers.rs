//! The port for peers: it takes their datagrams, and sends them pieces.

use std::io;
use std::sync::Arc;

use quorate_budget::{Client, Paced, Standing};
use quorate_mirror::Event;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::crc::Crc;
use crate::net::{POOL_IDLE, Stream, within};
use crate::node::Node;
use crate::peers::link::{Pull, STALL};
use crate::peers::secret::MAX_DATAGRAM_BYTES;
use crate::pieces::{self, CHUNK_BYTES, Stored};

pub async fn receive_datagrams(node: Arc<Node>) {
    let Some(link) = &node.link else { return };
    let mut buffer = [0; MAX_DATAGRAM_BYTES];
    loop {
        let Ok((length, from)) = link.socket.recv_from(&mut buffer).await else { continue };
        if let Some(message) = link.open(from, &buffer[..length]) {
            node.step(Event::Receive { from, message });
        } else if node.counters.refused_datagrams.add(1).is_power_of_two() {
            tracing::warn!(
                "a datagram from {from} is ignored: another --secret-file, another version, or NAT"
            );
        }
    }
}

pub async fn serve(node: Arc<Node>, socket: TcpStream, client: Client) {
    let Some(link) = &node.link else { return };
    let Ok(stream) = within(STALL, link.keys.acceptor.accept(Paced::new(socket, &client))).await else {
        return;
    };
    let mut stream: Box<dyn Stream> = Box::new(stream);
    client.set_standing(Standing::Known);
    let mut request = [0; Pull::BYTES];
    while within(2 * POOL_IDLE, stream.read_exact(&mut request)).await.is_ok() {
        let _busy = client.begin_request();
        let upload = Upload::begin(&node, Pull::decode(&request));
        if upload.send(&mut stream).await.is_err() || stream.flush().await.is_err() {
            return;
        }
    }
}

/// An upload of a piece to a peer. It occupies one of the node's upload slots until it is dropped.
struct Upload<'a> {
    node: &'a Arc<Node>,
    pull: Pull,
}

impl<'a> Upload<'a> {
    fn begin(node: &'a Arc<Node>, pull: Pull) -> Self {
        node.step(Event::UploadBegan { piece: pull.piece, to: pull.reader });
        Upload { node, pull }
    }

    /// Sends the piece. The receiving peer verifies it before use, so the check here serves only to remove a
    /// damaged piece from this cache.
    async fn send(&self, stream: &mut Box<dyn Stream>) -> io::Result<()> {
        let Pull { piece, offset, .. } = self.pull;
        let damaged = |error: &io::Error| self.node.report_damage(piece, None, error);
        let stored = match Stored::open(&self.node.disk, piece).await.inspect_err(damaged) {
            Err(error) if pieces::is_damage(&error) => return stream.write_u32_le(0).await,
            opened => opened?,
        };
        stream.write_u32_le(stored.bytes).await?;
        let mut crc = Crc::default();
        for index in 0..stored.bytes.div_ceil(CHUNK_BYTES) {
            let chunk = stored.chunk(index).await.inspect_err(damaged)?;
            crc = crc.and(&chunk);
            let wanted = chunk.get(offset.saturating_sub(index * CHUNK_BYTES) as usize..).unwrap_or_default();
            stream.write_all(wanted).await?;
            self.node.counters.to_peers.add(wanted.len());
        }
        if pieces::checksum(crc, piece) != stored.checksum {
            damaged(&pieces::wrong_checksum());
        }
        stream.write_all(&stored.checksum).await
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        self.node.step(Event::UploadEnded { piece: self.pull.piece, to: self.pull.reader });
    }
}
