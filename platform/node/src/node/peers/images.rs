//! Sends an *image* (a snapshot of a group's state) to a peer. The image goes in chunks over a connection of
//! its own, at a limited rate. After the last chunk comes the consensus core's message that refers to the
//! snapshot.
//!
//! A broken connection ends the attempt. The core is told and asks for another attempt, which starts from the
//! beginning; the receiver discards the partial image. The field `stream` of each chunk holds the id of the
//! image's group.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_protocol::NodeId;
use quorate_storage::ImageReader;
use quorate_wire::{Packet, SnapshotChunk};

use super::registry::{Frame, Peers};
use super::sender::dial;
use super::socket::{read_some, write_all};
use super::stream::Stream;
use crate::node::groups::GroupId;
use crate::node::threads;

/// The interval between two attempts to send a snapshot.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// How long the receiver may take to make the whole snapshot durable.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a thread that waits for the snapshot rate limit checks whether the member is stopping.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

const OUTDATED: &str = "more was written during the transfer than this member can keep for the peer: check the \
                        peer's disk and link, or raise --snapshot-rate-bytes or --memory-limit";

impl Peers {
    /// Sends the snapshot that `stage_image` has stored for this group and peer, and then sends `message`.
    /// The transfer gets its own thread and connection.
    pub(super) fn send_image(self: &Arc<Self>, group: GroupId, to: NodeId, message: Frame) {
        let mut images = self.images.lock();
        let Some(staged) = images.staged.remove(&(group, to)) else {
            drop(images);
            return self.report_sent(group, to, false);
        };
        *images.sending.entry((group, to)).or_default() += 1;
        drop(images);
        let peers = Arc::clone(self);
        let started = threads::spawn(move || {
            let gone = || io::Error::new(io::ErrorKind::NotConnected, "it is no longer a peer");
            let addresses = peers.link(to).map(|link| link.dial_addresses()).ok_or_else(gone);
            let sent = addresses.and_then(|at| peers.stream_image(group, to, &at, staged, &message));
            if let Err(error) = &sent {
                tracing::warn!(to = peers.name_of(to), "a snapshot did not arrive: {error}");
            }
            peers.images.lock().sent_permille.remove(&(group, to.0));
            peers.end_sending(group, to);
            if sent.is_err() {
                // Wait before reporting the failure, because the core retries as soon as it learns of it.
                std::thread::sleep(RETRY_INTERVAL);
            }
            peers.report_sent(group, to, sent.is_ok());
        });
        if let Err(error) = started {
            tracing::warn!(to = self.name_of(to), "a snapshot is sent later: {error}");
            self.end_sending(group, to);
            self.report_sent(group, to, false);
        }
    }

    /// Returns how much of each snapshot in transit has been sent, by group and receiver.
    pub fn snapshot_permille(&self) -> BTreeMap<(GroupId, u64), u32> {
        self.images.lock().sent_permille.clone()
    }

    fn end_sending(&self, group: GroupId, to: NodeId) {
        let sending = &mut self.images.lock().sending;
        sending.entry((group, to)).and_modify(|count| *count -= 1);
        sending.retain(|_, count| *count > 0);
    }

    fn report_sent(&self, group: GroupId, to: NodeId, ok: bool) {
        if let Some(group) = self.groups.get(group) {
            group.snapshot_sent(to, ok);
        }
    }

    fn stream_image(
        &self,
        group: GroupId,
        to: NodeId,
        addresses: &[String],
        mut image: ImageReader,
        message: &Frame,
    ) -> io::Result<()> {
        let mut socket = dial(self, to, addresses)?;
        let _tracked = self.track(to, socket.socket());
        let (stream, mut offset) = (u64::from(group), 0);
        let covered = image.meta().applied_index;
        while let Some(bytes) = image.next_chunk().map_err(io::Error::other)? {
            // Going on would also keep the state file from reusing its space.
            if self.groups.get(group).is_some_and(|group| group.is_snapshot_outdated(covered)) {
                return Err(io::Error::other(OUTDATED));
            }
            let len = bytes.len() as u64;
            self.send_chunk(&mut socket, SnapshotChunk { stream, offset, last: false, bytes })?;
            self.count_sent(to, len);
            self.images.lock().sent_permille.insert((group, to.0), image.read_permille());
            offset += len;
        }
        let end = SnapshotChunk { stream, offset, last: true, bytes: bytes::Bytes::new() };
        self.send_chunk(&mut socket, end)?;
        write_all(&mut socket, message)?;
        // The receiver answers with one byte once it has accepted the message; otherwise it closes
        // the connection.
        socket.finish()?;
        socket.set_read_timeout(Some(ACCEPT_TIMEOUT))?;
        match read_some(&mut socket, &mut [0; 1])? {
            0 => Err(io::Error::other("the peer has not confirmed it")),
            _ => Ok(()),
        }
    }

    /// Sends a chunk when the rate limit allows it. The socket's write timeout ends the attempt if the
    /// receiver reads nothing; a slow receiver does not cause a timeout.
    fn send_chunk(&self, socket: &mut Stream, chunk: SnapshotChunk) -> io::Result<()> {
        let mut wait = self.rate_limit.reserve(chunk.bytes.len(), Instant::now());
        while !wait.is_zero() {
            let step = wait.min(STOP_CHECK_INTERVAL);
            std::thread::sleep(step);
            wait -= step;
            if self.is_stopping() {
                return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the node stops"));
            }
        }
        write_all(socket, &Packet::SnapshotChunk(chunk).encode().map_err(io::Error::other)?)
    }
}

#[cfg(test)]
#[path = "images_tests.rs"]
mod tests;
