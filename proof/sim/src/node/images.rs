//! Checkpoints of the state of a node, and images of it for other nodes.
//!
//! An image is sent in chunks, at a limited rate, over a connection of its own. The message of the core follows the
//! last chunk on the same connection. When a chunk is lost, so is the connection: the sender notices it at once or not
//! at all; the receiver notices the missing chunk, discards the image and never sees the message.

use bytes::Bytes;
use quorate_group::Input;
use quorate_kv::{MemoryStorage, State, Storage};
use quorate_protocol::{Consensus, Index, LogId, Membership};
use quorate_storage::image;
use quorate_wire::{Packet, SnapshotChunk};

use super::host::Host;
use super::ids::{applied_id, node_id};
use super::image_transfer::{Incoming, Outgoing, Transfer};
use crate::base::env::Env;
use crate::base::event::{NodeEvent, Saved};
use crate::faults::Fault;
use crate::plant;
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};

const CHUNK_BYTES: usize = 1024;

impl<C: Consensus> Host<C> {
    /// Starts a checkpoint if enough entries have been applied since the last one.
    pub fn checkpoint_if_due(&mut self, env: &mut Env) {
        if self.checkpointing || self.since_checkpoint < env.swarm.checkpoint_every {
            return;
        }
        self.since_checkpoint = 0;
        self.checkpointing = true;
        let saved = Saved { storage: self.state.storage().clone(), site: self.encode_site() };
        plant::begin_checkpoint(env.plant, &mut self.durable.checkpoint, &saved.storage);
        let delay = 3 * env.fsync_us(self.place);
        env.schedule_node(delay, self.place, self.life, NodeEvent::Checkpointed(Box::new(saved)));
    }

    /// A checkpoint is durable, so the log may be compacted.
    pub fn checkpointed(&mut self, saved: Saved, env: &mut Env) {
        self.checkpointing = false;
        let index = saved.storage.meta().applied_index;
        // An image that was installed meanwhile is newer.
        if index >= self.durable.checkpoint.meta().applied_index {
            self.durable.checkpoint = saved.storage;
            self.durable.site = saved.site;
            self.step(Input::Checkpointed(Index(index)), env);
        }
    }

    /// Schedules the creation of an image, which takes a while.
    pub fn schedule_image(&mut self, to: usize, env: &mut Env) {
        let delay = env.random.host.between(100, 15_000);
        env.schedule_node(delay, self.place, self.life, NodeEvent::MakeImage { to });
    }

    /// Creates an image of the present state.
    pub fn make_image(&mut self, to: usize, env: &mut Env) {
        let storage = self.state.storage();
        let id = applied_id(storage);
        let blocks = match plant::outdated_image(env.plant, &self.durable.checkpoint, storage) {
            Some(outdated) => image::encode(&outdated),
            None => image::encode(storage),
        };
        log!(env, "node {} has created an image at {id} for node {}", self.id(), to + 1);
        env.checks.state_hash(self.id().0, id.index.0, self.digest());
        let content = self.append_site(blocks.concat());
        self.images.insert(to, Outgoing { id, content, transfer: None });
        let membership = Membership::from_bytes(self.state.membership().clone()).unwrap_or_default();
        self.step(Input::SnapshotReady { to: node_id(to), id, membership }, env);
    }

    /// Sends the image that belongs to a message of the core, then the message.
    pub fn send_image(&mut self, to: usize, id: LogId, message: Bytes, env: &mut Env) {
        self.streams += 1;
        match self.images.get_mut(&to).filter(|image| image.id == id) {
            Some(image) => {
                image.transfer = Some(Transfer { stream: self.streams, sent: 0, message });
                self.send_chunk(to, self.streams, env);
            }
            // A newer image has replaced it.
            None => {
                env.schedule_node(1, self.place, self.life, NodeEvent::SnapshotSent { to, ok: false });
            }
        }
    }

    pub fn send_chunk(&mut self, to: usize, stream: u64, env: &mut Env) {
        let Some(image) = self.images.get_mut(&to) else { return };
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
        let ok = env.transmit_chunk(self.place, to, Bytes::from(frames.concat()));
        if !ok {
            env.stats.count(Fault::BrokenImage);
        }
        if last || !ok && env.random.network.percent(50) {
            image.transfer = None;
            return env.schedule_node(500, self.place, self.life, NodeEvent::SnapshotSent { to, ok });
        }
        let delay = env.swarm.timing.chunk_us;
        env.schedule_node(delay, self.place, self.life, NodeEvent::SendChunk { to, stream });
    }

    pub fn receive_chunk(&mut self, from: usize, chunk: &SnapshotChunk, env: &mut Env) {
        if chunk.offset == 0 {
            let new = Incoming { stream: chunk.stream, chunks: Vec::new(), bytes: 0, complete: false };
            self.incoming.insert(from, new);
        }
        let continues = |image: &&mut Incoming| image.stream == chunk.stream && image.bytes == chunk.offset;
        match self.incoming.get_mut(&from).filter(continues) {
            Some(image) => {
                image.bytes += chunk.bytes.len() as u64;
                image.chunks.push(chunk.bytes.clone());
                image.complete = chunk.last;
            }
            None => {
                log!(env, "node {} misses a chunk of the image from node {}", self.id(), from + 1);
                self.incoming.remove(&from);
            }
        }
    }

    /// Decodes the image that belongs to a message and keeps it while the core processes the message. Returns false if
    /// the image is incomplete.
    pub fn stage(&mut self, from: usize, id: LogId, env: &mut Env) -> bool {
        let Some(incoming) = self.incoming.remove(&from).filter(|image| image.complete) else { return false };
        let (blocks, site) = self.split_site(incoming.chunks);
        let mut storage = MemoryStorage::new();
        match image::decode(&blocks, &mut storage) {
            Ok(_) if applied_id(&storage) == id => self.staged = Some(Saved { storage, site }),
            Ok(_) => {
                let at = applied_id(&storage);
                env.checks.fail("SnapshotImage", format!("an image at {at} came with a message for {id}"));
            }
            Err(error) => env.checks.fail("SnapshotImage", error.to_string()),
        }
        true
    }

    /// Replaces the state by the staged image, durably.
    pub fn install(&mut self, id: LogId, env: &mut Env) {
        record!(env, TraceEvent::InstallImage { node: self.id().0, at: id.to_string() });
        let Some(Saved { storage, site }) = self.staged.take() else {
            return env.checks.fail("SnapshotImage", format!("node {} has no image for {id}", self.id()));
        };
        env.stats.snapshots += 1;
        if plant::persists_image(env.plant) {
            self.durable.checkpoint = storage.clone();
            self.durable.site = site.clone();
        } else {
            let delay = 3 * env.fsync_us(self.place);
            let saved = Saved { storage: storage.clone(), site: site.clone() };
            let later = NodeEvent::Checkpointed(Box::new(saved));
            env.schedule_node(delay, self.place, self.life, later);
        }
        self.backlog.clear();
        self.state = State::restore(storage);
        self.replace_site(&site, env);
        self.since_checkpoint = 0;
        env.checks.state_hash(self.id().0, id.index.0, self.digest());
        env.image_installed(self.place, self.life);
        self.follow_level(env);
        self.hub.jump(self.state.revision());
        self.send_watch_messages(env);
        self.serve_ready(env);
    }
}
