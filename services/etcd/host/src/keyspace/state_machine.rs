//! Implements [`KindHost`] for a keyspace: turns the outputs of its machine into answers, events for
//! watchers, and messages to other keyspaces.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_keyspace::request::peek_origin;
use quorate_keyspace::{Executed, Executor, Input, Output};
use quorate_kv::{Applied, Command, Outcome};
use quorate_node::groups::GroupId;
use quorate_node::replica::proposals::{Origin, Proposer};
use quorate_protocol::codec::Reader;
use quorate_storage::Store;
use quorate_wire::{PeerRequest, PeerResponse};

use super::inputs::WatchInput;
use super::{KeyspaceReplica, StateMachine, corruption};
use quorate_node::replica::Replica;
use quorate_node::replica::apply::{KindHost, SharedMachine};

impl KindHost for KeyspaceReplica {
    type Kind = Executor<Store>;
    type Outcome = Applied;

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<StateMachine> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn proposer(&self) -> &Proposer<Applied> {
        &self.proposer
    }

    fn origin_of(entry: &Bytes) -> Option<Origin> {
        peek_origin(entry).ok().map(|(member, request)| Origin { member, request })
    }

    fn encode_noop(&self, origin: Origin) -> Bytes {
        let encoded = self.encode(&self.authenticator.own_principal(), origin, &Command::Txn(Box::default()));
        encoded.expect("every level has transactions")
    }

    fn on_applied(&self, state: &StateMachine, outputs: &[Output]) {
        let mut have_rights_changed = false;
        for output in outputs {
            match output {
                Output::Executed(Executed { request, applied }, Some(auth)) => {
                    if let (Command::Auth(change), Ok(outcome)) = (&request.command, &applied.outcome) {
                        have_rights_changed |=
                            self.authenticator.follow(change, outcome, auth, self.moment());
                    }
                }
                Output::Loaded(_) => {
                    self.authenticator.replace(state.auth());
                    have_rights_changed = true;
                }
                // A new level can convert permissions.
                Output::Executed(Executed { request, .. }, _)
                    if matches!(request.command, Command::Level(_)) =>
                {
                    self.authenticator.replace(state.auth());
                    have_rights_changed = true;
                }
                _ => {}
            }
        }
        let is_closing = state.closes_keyspaces();
        if self.is_closing.swap(is_closing, Ordering::SeqCst) != is_closing || have_rights_changed {
            self.shared.changes_of_rights.announce();
        }
        self.capacity.stage(state);
        self.follow_move(state.meta());
        corruption::follow_alarm(&self.replica, state.meta());
        self.revision.store(state.revision(), Ordering::SeqCst);
    }

    fn on_installed(&self, state: &StateMachine) {
        self.capacity.update(state);
        self.follow_move(state.meta());
        corruption::follow_alarm(&self.replica, state.meta());
        self.authenticator.replace(state.auth());
        // The entries that the snapshot has replaced may have ended tokens.
        self.authenticator.tokens.forget_all();
        self.is_closing.store(state.closes_keyspaces(), Ordering::SeqCst);
        self.shared.changes_of_rights.announce();
        self.revision.store(state.revision(), Ordering::SeqCst);
        self.watches.send(WatchInput::Jump(state.revision()));
    }

    /// Carries out the machine's outputs. Watchers get a change before its writer is answered.
    fn carry_out(&self, outputs: Vec<Output>) {
        let metrics = &self.shared.metrics;
        let own = self.replica.member();
        let (mut answers, mut batches, mut outgoing) =
            (Vec::new(), Vec::with_capacity(outputs.len()), Vec::new());
        for output in outputs {
            match output {
                Output::Executed(Executed { request, mut applied }, _) => {
                    match applied.outcome {
                        Ok(Outcome::LeaseGrant { .. }) => {
                            metrics.leases_granted.inc();
                            self.leases_due.notify_one();
                        }
                        Ok(Outcome::LeaseRevoke) => _ = metrics.leases_revoked.inc(),
                        _ => {}
                    }
                    if !applied.events.is_empty() {
                        batches.push((applied.revision, std::mem::take(&mut applied.events)));
                    }
                    if request.origin == own {
                        answers.push((Origin { member: own, request: request.request }, applied));
                    }
                }
                Output::Events(revision, events) => batches.push((revision, events)),
                Output::Loaded(revision) => {
                    self.leases_due.notify_one();
                    self.watches.send(WatchInput::Jump(revision));
                }
                Output::LeasesTakenOver => self.leases_due.notify_one(),
                Output::LeasesExpired(count) => _ = metrics.leases_expired.inc_by(count as u64),
                Output::Txn(message) => outgoing.push(message),
            }
        }
        metrics.count_applied(&batches);
        if !batches.is_empty() && self.watch_streams.load(Ordering::SeqCst) > 0 {
            self.watches.send(WatchInput::Events(batches));
        }
        // The quota counts the store's size plus the proposed writes. So the new size must take effect
        // exactly when the writes just applied stop counting as proposed. If it took effect earlier, they
        // would count twice; if later, they would briefly not count at all.
        self.proposer.complete_after(answers, || self.capacity.count_staged());
        outgoing.into_iter().for_each(|message| self.send_txn(message));
    }

    fn undecided_groups(&self) -> Vec<GroupId> {
        self.state.read().undecided_groups()
    }

    fn answer(&self, request: PeerRequest) -> PeerResponse {
        match request {
            PeerRequest::LeaseRenew { id } => self.renew_here(id),
            PeerRequest::LeaseRemaining { id } => self.remaining_here(id),
            PeerRequest::Probe => PeerResponse::Version { version: quorate_api::version::VERSION.to_owned() },
            PeerRequest::Commit { message, to_leader } => {
                let received = Reader::whole(message).map(|message| self.receive_txn(message, to_leader));
                PeerResponse::InSync { ready: received.is_ok() }
            }
            PeerRequest::Keyspace => PeerResponse::Keyspace {
                leader: self.replica.leadership.leader().unwrap_or(0),
                revision: self.revision(),
                in_use_bytes: self.capacity.get().in_use,
                is_full: self.capacity.get().is_full() || self.replica.index.is_full(),
            },
            PeerRequest::SkipRevisions { to } => {
                self.machine.submit(Input::SkipRevisions(to));
                self.answer(PeerRequest::Keyspace)
            }
            PeerRequest::Retire => self.retire_here(),
            PeerRequest::HashKv { applied, revision } => self.replica.hash_here(applied, revision),
            request => self.cluster.answer(&request),
        }
    }
}
