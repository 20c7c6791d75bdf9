//! One replica and its host.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_protocol::{Ballot, Consensus, Index, NodeId, Outbox, ReadId, Seq, WriteOp};

use crate::disk::{Disk, Image, LogView};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadState {
    Waiting,
    /// The read may be served once the state machine is at this index.
    Ready(Index),
    /// The read was served with the state machine at this index.
    Served(Index),
    Failed,
}

pub struct Node<C: Consensus> {
    /// The core; none while crashed.
    pub core: Option<C>,
    pub disk: Disk,
    pub life: u64,
    /// Whether writes become durable at once.
    pub autosync: bool,
    /// Whether a snapshot is made as soon as the core asks for one.
    pub autoimage: bool,
    /// Writes not yet durable.
    pub pending: VecDeque<(Seq, Vec<WriteOp>)>,
    /// Messages that wait for the pending writes.
    pub outbox: Outbox<C::Message>,
    /// The promise and the log as the core sees them, that is, including the pending writes.
    pub believed: LogView,
    pub state: Image,
    /// The peers for which the core has asked the host to make a snapshot.
    pub wanted: BTreeSet<NodeId>,
    /// Snapshots made for peers, not yet sent.
    pub images: BTreeMap<NodeId, Image>,
    /// Peers to which a snapshot could not be sent. The core has not yet been told of these failures.
    pub unsent: Vec<NodeId>,
    /// Reads requested since the replica last started.
    pub reads: BTreeMap<ReadId, ReadState>,
    /// The number of proposals that the core has dropped.
    pub dropped: usize,
    /// The number of effects that the core has produced since it was last started.
    pub effects: u64,
    /// The leader that the replica last reported, which may be itself.
    pub follows: Option<NodeId>,
    /// The highest promise and commit index that the core's status has shown since the core was last started.
    /// Neither may decrease.
    pub shown: (Ballot, Index),
}

impl<C: Consensus> Node<C> {
    /// Creates a replica that has never run.
    pub fn new() -> Self {
        let mut disk = Disk::default();
        disk.log.sparse = C::CAPS.sparse_log;
        Node {
            core: None,
            disk,
            life: 0,
            autosync: true,
            autoimage: true,
            pending: VecDeque::new(),
            outbox: Outbox::default(),
            believed: LogView::default(),
            state: Image::default(),
            wanted: BTreeSet::new(),
            images: BTreeMap::new(),
            unsent: Vec::new(),
            reads: BTreeMap::new(),
            dropped: 0,
            effects: 0,
            follows: None,
            shown: (Ballot::default(), Index(0)),
        }
    }

    pub fn crash(&mut self) {
        let (disk, life) = (std::mem::take(&mut self.disk), self.life);
        let (autosync, autoimage) = (self.autosync, self.autoimage);
        *self = Node { disk, life, autosync, autoimage, ..Node::new() };
    }
}

impl<C: Consensus> Default for Node<C> {
    fn default() -> Self {
        Node::new()
    }
}
