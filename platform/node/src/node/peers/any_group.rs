//! Builds [`Peers`] for tests and the fuzzer, with a stub group that accepts every message.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::{NodeId, Seq};
use quorate_storage::{Image, ImageWriter, Options, StorageError};
use quorate_wire::{Hello, PeerRequest, PeerResponse, Roster};

use super::registry::{Local, Peers};
use super::stream::PeerTls;
use crate::node::descriptors::Slots;
use crate::node::groups::{FIRST_GROUP, GroupHandle, Groups};
use crate::node::identity::Identity;
use crate::node::known_disks::KnownDisks;
use crate::node::known_spans::KnownSpans;
use crate::node::level::Level;
use crate::node::stop_signal::StopSignal;

const NODE: NodeId = NodeId(1);
const MEMBER: NodeId = NodeId(2);
const CLUSTER: u64 = 7;

/// A stub of a group, which accepts every message and writes snapshots to a temporary directory.
struct AnyGroup(tempfile::TempDir);

impl GroupHandle for AnyGroup {
    fn durable(&self, _: Seq, _: bool) {}
    fn rewrite_log(&self, _: bool) {}
    fn limit_retention(&self, _: usize) {}
    fn receive(&self, _: NodeId, _: Bytes) -> io::Result<()> {
        Ok(())
    }
    fn receive_snapshot(
        &self,
        _: NodeId,
        _: Bytes,
        _: Image,
        accept: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        accept()
    }
    fn image_writer(&self) -> Result<ImageWriter, StorageError> {
        ImageWriter::create(self.0.path(), &Options::default())
    }
    fn link_reset(&self, _: NodeId) {}
    fn peer_silent(&self, _: NodeId) {}
    fn snapshot_sent(&self, _: NodeId, _: bool) {}
    fn answer(&self, _: PeerRequest) -> PeerResponse {
        PeerResponse::NotFound
    }
    fn roster(&self) -> Roster {
        Roster {
            cluster: CLUSTER,
            protocol: "raft".into(),
            leader: 0,
            members: Vec::new(),
            removed: Vec::new(),
        }
    }
    fn merge_roster(&self, _: &Roster) {}
    fn removed_by_peers(&self) {}
}

/// Creates `Peers` with an `AnyGroup` as the only group, and a limit of `max_connections` connections.
pub fn peers(max_connections: usize) -> Arc<Peers> {
    let groups = Arc::new(Groups::default());
    let folder = tempfile::tempdir().expect("a directory");
    let local = local(folder.path(), CLUSTER, NODE);
    groups.register(FIRST_GROUP, Arc::new(AnyGroup(folder)));
    Arc::new(Peers::new(
        local,
        groups,
        Default::default(),
        PeerTls::default(),
        0,
        Slots::new("peers", max_connections),
    ))
}

/// Returns a peer's handshake message: from `MEMBER` if `is_member`, else from a process outside the cluster.
pub fn hello(is_member: bool) -> Hello {
    let hello = Hello::stranger("raft", 1);
    if is_member { Hello { cluster: CLUSTER, from: MEMBER, to: NODE, ..hello } } else { hello }
}

/// Returns the identity of a member that runs Raft at the lowest level.
pub fn local(data_dir: &Path, cluster: u64, node: NodeId) -> Local {
    let disks = KnownDisks::open(data_dir, Identity { cluster, member: node.0 }).expect("no file");
    Local {
        protocol: "raft",
        cluster,
        node,
        incarnation: 1,
        level: Arc::new(Level::new(3)),
        disks: Arc::new(disks),
        spans: Arc::new(KnownSpans::open(data_dir, node, 1).expect("no file")),
        stop_signal: Arc::new(StopSignal::new(crossbeam_channel::unbounded().0)),
    }
}
