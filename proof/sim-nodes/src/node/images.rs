//! Snapshots of a state (*images* in the code), in transit to another node.
//!
//! A snapshot is sent in chunks, at a limited rate, over a connection of its own. After the last chunk, the
//! same connection carries the consensus core's message, which announces the snapshot. When a chunk is lost,
//! the connection breaks. The sender either notices the loss at once, or never does. The receiver notices the
//! missing chunk, discards the snapshot and never sees the message.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_group::applied_id;
use quorate_kv::{MemoryStorage, State, Storage};
use quorate_protocol::LogId;
use quorate_storage::image;
use quorate_wire::{Packet, SnapshotChunk};

use super::paging;
use super::service::Cx;
use crate::base::event::NodeEvent;
use crate::faults::Fault;
use crate::plant;
use crate::story::trace::log;

const CHUNK_BYTES: usize = 1024;

/// A replica's outgoing snapshots, by receiving peer.
#[derive(Default)]
pub struct Outgoing(BTreeMap<usize, Image>);

struct Image {
    id: LogId,
    content: Bytes,
    transfer: Option<Transfer>,
}

struct Transfer {
    stream: u64,
    sent: usize,
    /// The consensus core's message, which is sent after the snapshot's last chunk.
    message: Bytes,
}

impl Outgoing {
    pub fn make(&mut self, to: usize, state: &State<MemoryStorage>, cx: &mut Cx<'_>) {
        let storage = state.storage();
        let base = paging::base_for(state, to, cx);
        let id = applied_id(&storage.meta());
        let outdated = plant::outdated_image(cx.env.plant, cx.checkpoint(), storage);
        let content = image::encode_after(outdated.as_ref().unwrap_or(storage), base).concat().into();
        log!(cx.env, "node {} has created an image at {id} for node {}", cx.process.id(), to + 1);
        self.0.insert(to, Image { id, content, transfer: None });
    }

    /// Sends a snapshot, followed by `message`, the consensus core's message that announces this snapshot.
    pub fn send(&mut self, to: usize, id: LogId, message: Bytes, cx: &mut Cx<'_>) {
        match self.0.get_mut(&to).filter(|image| image.id == id) {
            Some(image) => {
                let stream = cx.process.next_number();
                image.transfer = Some(Transfer { stream, sent: 0, message });
                self.send_chunk(to, stream, cx);
            }
            // A newer snapshot has replaced the announced one, so report that the transfer has failed.
            None => cx.process.schedule(1, cx.group, NodeEvent::SnapshotSent { to, ok: false }, cx.env),
        }
    }

    pub fn send_chunk(&mut self, to: usize, stream: u64, cx: &mut Cx<'_>) {
        let Cx { group, process, env } = cx;
        let Some(image) = self.0.get_mut(&to) else { return };
        let Some(transfer) = image.transfer.as_mut().filter(|transfer| transfer.stream == stream) else {
            return;
        };
        let offset = transfer.sent;
        let end = (offset + CHUNK_BYTES).min(image.content.len());
        let last = end == image.content.len();
        let bytes = image.content.slice(offset..end);
        let chunk = SnapshotChunk { stream, offset: offset as u64, last, bytes };
        let mut frames = Packet::SnapshotChunk(chunk).encode().expect("a chunk is smaller than a frame");
        if last {
            frames.push(transfer.message.clone());
        }
        transfer.sent = end;
        let ok = env.transmit_chunk(process.place, to, Bytes::from(frames.concat()));
        if !ok {
            env.stats.count(Fault::BrokenImage);
        }
        if last || !ok && env.random.network.percent(50) {
            image.transfer = None;
            return process.schedule(500, *group, NodeEvent::SnapshotSent { to, ok }, env);
        }
        let delay = env.swarm.timing.chunk_us;
        process.schedule(delay, *group, NodeEvent::SendChunk { to, stream }, env);
    }
}

/// The snapshot chunks that a node has received, by sender and by the number of the transfer.
#[derive(Default)]
pub struct Incoming(BTreeMap<(usize, u64), Vec<Bytes>>);

impl Incoming {
    /// Adds a chunk, and returns the snapshot if it is now complete.
    pub fn receive(
        &mut self,
        from: usize,
        SnapshotChunk { stream, offset, last, bytes }: SnapshotChunk,
    ) -> Option<Vec<Bytes>> {
        let mut chunks = self.0.remove(&(from, stream)).unwrap_or_default();
        if offset != (chunks.len() * CHUNK_BYTES) as u64 {
            return None;
        }
        chunks.push(bytes);
        if last {
            return Some(chunks);
        }
        self.0.insert((from, stream), chunks);
        None
    }
}

/// Decodes a received snapshot. Reports a violation and returns `None` if it is malformed or does not end at
/// `id`, the entry that its message names. Also returns `None` if it is incremental and does not continue
/// the state `own`.
pub fn decode(
    chunks: &[Bytes],
    id: LogId,
    own: &State<MemoryStorage>,
    cx: &mut Cx<'_>,
) -> Option<MemoryStorage> {
    let mut storage = MemoryStorage::new();
    match image::decode_any(chunks, &mut storage).map(|(meta, base)| (applied_id(&meta), base)) {
        Ok((at, None)) if at == id => return Some(storage),
        Ok((at, Some(base))) if at == id => return paging::catch_up(own, &storage, base, cx),
        Ok((at, _)) => {
            cx.env.checks.fail("SnapshotImage", format!("an image at {at} came with a message for {id}"))
        }
        Err(error) => cx.env.checks.fail("SnapshotImage", error.to_string()),
    }
    None
}
