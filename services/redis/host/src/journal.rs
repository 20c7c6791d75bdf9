//! Hosts the machine of a cache's group. Threads of consensus run it, so it only queues the events.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_cache::{Entry, Event, Input, Journal, JournalState};
use quorate_node::replica::Replica;
use quorate_node::replica::apply::{KindHost, SharedMachine};
use quorate_node::replica::proposals::{Origin, Proposer};
use quorate_protocol::codec::Writer;
use quorate_storage::Store;

use crate::inbox::Inbox;

pub struct JournalHost {
    replica: Arc<Replica>,
    state: RwLock<JournalState<Store>>,
    machine: SharedMachine<Self>,
    /// Has no waiters: a cache recognizes its own committed entries by their epochs and numbers.
    proposer: Proposer<()>,
    pub inbox: Arc<Inbox>,
}

impl JournalHost {
    pub fn new(replica: &Arc<Replica>, state: JournalState<Store>) -> Self {
        let inbox = Arc::new(Inbox::default());
        inbox.push([Input::Restored]);
        JournalHost {
            replica: Arc::clone(replica),
            machine: SharedMachine::new(Journal::default(), &state),
            state: RwLock::new(state),
            proposer: Proposer::new(replica),
            inbox,
        }
    }
}

impl KindHost for JournalHost {
    type Kind = Journal<Store>;
    type Outcome = ();

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<JournalState<Store>> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn proposer(&self) -> &Proposer<()> {
        &self.proposer
    }

    fn origin_of(_: &Bytes) -> Option<Origin> {
        None
    }

    fn encode_noop(&self, _: Origin) -> Bytes {
        Writer::whole(&Entry::Noop)
    }

    fn on_installed(&self, _: &JournalState<Store>) {
        self.inbox.push([Input::Restored]);
    }

    fn carry_out(&self, events: Vec<Event>) {
        self.inbox.push(events.into_iter().map(Input::Journal));
    }
}
