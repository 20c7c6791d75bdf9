//! The service of a node: applies committed entries, replies to clients, feeds watchers, revokes expired leases.

use bytes::Bytes;
use quorate_group::Input;
use quorate_kv::{Applied, Command, Outcome, StreamId, WatchCreate};
use quorate_protocol::{Consensus, Entry, EntryKind, Index, ReadId, Role};
use quorate_wire::{decode_request, encode_request, level_of, peek_origin};

use super::host::Host;
use super::site;
use crate::base::env::Env;
use crate::base::event::{Connection, NodeEvent, Reply, Request, Waiter};
use crate::plant::{self, Plant};
use crate::story::event::TraceEvent;
use crate::story::trace::record;

/// The states of the nodes are compared whenever this many entries have been applied.
const COMPARE_EVERY: u64 = 32;

/// Messages that are sent to a watcher before it has consumed them.
const STREAM_CAPACITY: usize = 4;

/// Requests of clients.
impl<C: Consensus> Host<C> {
    pub fn handle_request(&mut self, waiter: Waiter, request: Request, env: &mut Env) {
        match request {
            Request::Write(command) => self.propose(Some(waiter), &command, env),
            Request::Read(range) => {
                self.requests += 1;
                let id = ReadId(self.requests);
                self.reads.insert(id, (waiter, range));
                self.step(Input::Read(vec![id]), env);
                if self.requests <= 3 && self.role != Role::Leader {
                    env.early_read(self.place, self.life);
                }
            }
            Request::KeepAlive(_) if !self.lessor.is_leading() => env.refuse(waiter),
            Request::KeepAlive(lease) => {
                let ttl = self.lessor.renew(lease, self.now_ms());
                env.reply(waiter, Reply::Ttl(ttl));
            }
            Request::Begin(begin) => self.begin_transaction(waiter, *begin, env),
            Request::SnapshotRead { at, payload } => self.read_snapshot(waiter, at, payload, env),
        }
    }

    pub fn propose(&mut self, waiter: Option<Waiter>, command: &Command, env: &mut Env) {
        self.requests += 1;
        // Unique across lives: otherwise an entry of an earlier life would complete a later request.
        let request = self.life << 32 | self.requests;
        match encode_request(self.level(), self.id().0, request, command) {
            Ok(data) => {
                if let Some(waiter) = waiter {
                    self.writes.insert(request, waiter);
                }
                if env.plant == Some(Plant::RetriedProposal) {
                    self.unanswered.insert(request, data.clone());
                }
                self.step(Input::Propose(vec![data]), env);
            }
            Err(error) => env.checks.fail("Wire", error.to_string()),
        }
    }

    /// The replica has refused these proposals.
    pub fn refused(&mut self, proposals: &[Bytes], env: &mut Env) {
        for proposal in proposals {
            self.record_refused(proposal, env);
            // A proposal that another node forwarded may have the same request number.
            if let Some(request) = own_request(self.id().0, proposal)
                && let Some(waiter) = self.writes.remove(&request)
            {
                env.refuse(waiter);
            }
        }
    }

    /// Serves the reads whose index has been applied.
    pub fn serve_ready(&mut self, env: &mut Env) {
        let applied = Index(self.state.meta().applied_index);
        let ready: Vec<_> = self.ready.extract_if(.., |(index, _)| *index <= applied).collect();
        for id in ready.into_iter().flat_map(|(_, ids)| ids) {
            let Some((waiter, range)) = self.reads.remove(&id) else { continue };
            match self.state.range(&range) {
                Ok(found) => env.reply(waiter, Reply::Range { found, revision: self.state.revision() }),
                Err(error) => env.checks.fail("Range", error.to_string()),
            }
        }
    }

    pub fn revoke_expired_leases(&mut self, env: &mut Env) {
        for id in self.lessor.expired(self.now_ms(), 8) {
            self.propose(None, &Command::LeaseRevoke { id }, env);
        }
    }

    /// For [`Plant::RetriedProposal`]: proposes again everything without a reply.
    pub fn propose_again(&mut self) {
        let again: Vec<Bytes> = self.unanswered.values().cloned().collect();
        if !again.is_empty() {
            self.inputs.push_back(Input::Propose(again));
        }
    }
}

/// Applying committed entries.
impl<C: Consensus> Host<C> {
    /// Queues committed entries. They are applied after a while.
    pub fn committed(&mut self, entries: Vec<Entry>, env: &mut Env) {
        let status = self.replica.status();
        for entry in &entries {
            env.checks.committed(self.id().0, status.promised, &status.membership, entry);
        }
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            let (first, last) = (first.id.index.0, last.id.index.0);
            record!(env, TraceEvent::Commit { node: self.id().0, first, last });
        }
        self.backlog.extend(entries);
        if !self.apply_scheduled {
            self.apply_scheduled = true;
            let delay = env.random.host.below(env.swarm.timing.apply_us + 1);
            env.schedule_node(delay, self.place, self.life, NodeEvent::Apply);
        }
    }

    pub fn apply(&mut self, env: &mut Env) {
        self.apply_scheduled = false;
        while let Some(entry) = self.backlog.pop_front() {
            self.apply_entry(entry, env);
        }
        self.follow_level(env);
        self.send_watch_messages(env);
        self.serve_ready(env);
        self.reconcile_membership(env);
        self.update_driver(env);
        self.process_inputs(env);
        self.checkpoint_if_due(env);
    }

    fn apply_entry(&mut self, entry: Entry, env: &mut Env) {
        let (index, ballot) = (entry.id.index.0, (entry.id.ballot.round, entry.id.ballot.node.0));
        self.since_checkpoint += 1;
        if entry.kind != EntryKind::Command {
            match entry.kind {
                EntryKind::Config => self.state.apply_config(index, ballot, &entry.data),
                _ => self.state.apply_noop(index, ballot),
            }
            env.checks.applied(self.id().0, index, &[]);
        } else if let Some(record) = site::decode_record(&entry.data) {
            self.state.apply_noop(index, ballot);
            env.checks.applied(self.id().0, index, &[]);
            match record {
                Ok(record) => self.apply_record(record, env),
                Err(error) => env.checks.fail("Wire", format!("entry {index} does not decode: {error}")),
            }
        } else {
            match decode_request(entry.data) {
                Ok(request) if level_of(&request.command) > env.releases.max_level(self.place) => {
                    let detail =
                        format!("entry {index}, which node {} cannot read: {:?}", self.id(), request.command);
                    env.checks.fail("KnownCommands", detail);
                }
                Ok(request) => {
                    let applied = self.execute(index, ballot, &request.command, env);
                    if env.checks.applied(self.id().0, index, &applied.events) {
                        env.checks.lease_command(env.now, &request.command);
                    }
                    self.update_lessor(&request.command, &applied);
                    self.hub.publish(applied.revision, &applied.events, &self.state);
                    self.reply_to_writer(request.origin, request.request, applied, env);
                }
                Err(error) => env.checks.fail("Wire", format!("entry {index} does not decode: {error}")),
            }
        }
        if index.is_multiple_of(COMPARE_EVERY) {
            env.checks.state_hash(self.id().0, index, self.digest());
        }
    }

    fn execute(&mut self, index: u64, ballot: (u64, u64), command: &Command, env: &Env) -> Applied {
        let skip = env.plant == Some(Plant::RevokeOnOneNode) && self.place == 0;
        if let Command::LeaseRevoke { .. } = command
            && skip
        {
            self.state.apply_noop(index, ballot);
            let revision = self.state.revision();
            return Applied { revision, outcome: Ok(Outcome::LeaseRevoke), events: Vec::new() };
        }
        self.state.apply(index, ballot, command)
    }

    /// Lets the replica, if it leads, change the membership to that of the members table. Only a leader that has
    /// applied its whole log has a current table: an older one could restore members that were removed long ago, and
    /// leave the cluster without a quorum forever.
    pub fn reconcile_membership(&mut self, env: &mut Env) {
        let at = Index(self.state.meta().applied_index);
        if !self.replica.is_state_current(at) {
            return;
        }
        let target = env.membership(self.state.members());
        let current = self.replica.status().membership;
        // A membership that is no longer desired is replaced, too.
        if !target.is_empty() && target != *self.replica.desired().unwrap_or(&current) {
            self.step(Input::Change { target, at }, env);
        }
    }

    fn reply_to_writer(&mut self, origin: u64, request: u64, applied: Applied, env: &mut Env) {
        self.unanswered.remove(&request);
        if origin == self.id().0
            && let Some(waiter) = self.writes.remove(&request)
        {
            env.reply(waiter, Reply::Applied { outcome: applied.outcome, revision: applied.revision });
        }
    }

    fn update_lessor(&mut self, command: &Command, applied: &Applied) {
        match (command, &applied.outcome) {
            (_, Ok(Outcome::LeaseGrant { id, ttl })) => self.lessor.granted(*id, *ttl, self.now_ms()),
            (Command::LeaseRevoke { id }, _) => self.lessor.revoked(*id),
            _ => {}
        }
    }
}

/// Watchers.
impl<C: Consensus> Host<C> {
    pub fn watch(&mut self, watcher: usize, stream: StreamId, create: WatchCreate, env: &mut Env) {
        self.connections.insert(stream, Connection { watcher, arrives: 0 });
        self.hub.open(stream, STREAM_CAPACITY);
        let start_revision = plant::serve_from(env.plant, create.start_revision);
        if env.plant == Some(Plant::CancelLost) {
            self.watches.insert(stream, create.clone());
        }
        self.hub.create(stream, WatchCreate { start_revision, ..create }, self.state.compact_revision());
        self.send_watch_messages(env);
    }

    pub fn send_watch_messages(&mut self, env: &mut Env) {
        let messages: Vec<_> = self.hub.drain().collect();
        for (stream, mut message) in messages {
            message.fragment &= env.plant != Some(Plant::FragmentUnmarked);
            if message.canceled && env.plant == Some(Plant::CancelLost) {
                self.continue_watch(stream, message.compact_revision);
                continue;
            }
            if let Some(connection) = self.connections.get_mut(&stream) {
                env.send_to_watcher(connection, stream, message);
            }
        }
    }

    /// For [`Plant::CancelLost`]: continues a cancelled watch with the history that is left, without telling the
    /// watcher.
    fn continue_watch(&mut self, stream: StreamId, compact_revision: i64) {
        if let Some(create) = self.watches.get(&stream) {
            let create = WatchCreate { start_revision: compact_revision, ..create.clone() };
            self.hub.close(stream);
            self.hub.open(stream, STREAM_CAPACITY);
            self.hub.create(stream, create, self.state.compact_revision());
        }
    }
}

/// The request number of a proposal, if it comes from a client of this node.
fn own_request(node: u64, proposal: &Bytes) -> Option<u64> {
    let (origin, request) = peek_origin(proposal).ok()?;
    (origin == node).then_some(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A proposal that node 3 had forwarded to node 2 was refused there. A client of node 2 whose request had the same
    /// number was told so, although its request went on.
    #[test]
    fn a_request_number_belongs_to_the_node_that_received_the_request() {
        let proposal = encode_request(3, 3, 7, &Command::Compact { revision: 1 }).expect("small");
        assert_eq!(own_request(3, &proposal), Some(7));
        assert_eq!(own_request(2, &proposal), None);
        assert_eq!(own_request(3, &Bytes::from_static(b"nothing")), None);
    }
}
