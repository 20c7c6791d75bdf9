//! The state machine at work: applies committed entries.
//!
//! Small batches are applied by the thread that brings them, large ones by the apply thread (see
//! [`combiner`](crate::node::combiner)). Either way entries are decoded without a lock, applied under the state's write lock
//! in slices short enough for readers, published to the watches, and only then answered. Nothing else writes the state,
//! apart from the steps of a compaction and of a checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_commit::Effects;
use quorate_keyspace::UnblockedCommand;
use quorate_kv::{Applied, Command, Directory, Event, Load, Members, Outcome, State, Storage};
use quorate_protocol::{Entry, Index, Levels, LogId, Membership, ReadId, Role};
use quorate_storage::{Image, Store};
use quorate_wire::{Request, peek_origin};

use super::Group;
use super::entries::{Content, Decoded, UnknownEntry, decode};
use super::image_meta::{applied_id, membership};
use super::inputs::{ApplyInput, WatchInput};
use super::requests::Proposed;
use super::state_machine::{self, StateMachine};
use super::transactions::Transactions;
use crate::node::combiner::Work;
use crate::node::log_input::LogInput;
use crate::node::{KeyspacesInput, NodeContext};

/// Commands applied under one hold of the state's lock, at most.
const SLICE: usize = 128;

pub struct Applier {
    group: Arc<Group>,
    /// Reads that wait for entries up to the index.
    waiting: Vec<(Index, Vec<ReadId>)>,
    /// The members table and the encoded membership that [`Group::apply_members`] was last given.
    members: (Arc<Members>, Bytes),
    /// The keyspaces that the node was last told of.
    directory: Option<Arc<Directory>>,
    transactions: Transactions,
}

/// What applying some entries has brought.
#[derive(Default)]
struct ApplyEffects {
    last: Option<LogId>,
    is_new_leader: bool,
    /// For clients of this member, by the number of their proposal.
    answers: Vec<(u64, Proposed)>,
    /// For watchers, by revision.
    batches: Vec<(i64, Vec<Event>)>,
    /// Of transactions across keyspaces.
    effects: Effects,
}

impl Work for Applier {
    type Input = ApplyInput;

    fn work(&mut self, inputs: &mut Vec<ApplyInput>) -> bool {
        for input in inputs.drain(..) {
            match input {
                ApplyInput::Entries(entries) => {
                    if let Err(error) = self.apply(entries) {
                        self.group.node.stop_signal.fail(format!("group {} {error}", self.group.id));
                        return false;
                    }
                }
                ApplyInput::Reads(ids, index) => self.waiting.push((index, ids)),
                ApplyInput::Role(role) => self.set_role(role),
                ApplyInput::Install(image, done) => self.install(image, &done),
                ApplyInput::TxnMessage(parcel) => self.transactions.take(&self.group, parcel),
                ApplyInput::RecordLost(record) => self.transactions.lost(&self.group, record),
                ApplyInput::Ticks(count) => (0..count).for_each(|_| self.transactions.tick(&self.group)),
                ApplyInput::Stop => return false,
            }
            self.wake_reads();
        }
        true
    }
}

impl Applier {
    pub fn new(group: Arc<Group>) -> Self {
        let members = (group.view.table(), group.state.read().membership().clone());
        let mut directory = None;
        announce_keyspaces(&mut directory, &group.node, &group.state.read());
        announce_level(&group.node, &group.state.read());
        Applier { group, waiting: Vec::new(), members, directory, transactions: Transactions::default() }
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<(), UnknownEntry> {
        let max_level = self.group.node.config.max_level;
        let decoded = entries.into_iter().map(|entry| decode(entry, max_level));
        let decoded: Vec<Decoded> = decoded.collect::<Result<_, _>>()?;
        for slice in decoded.chunks(SLICE) {
            let begun = Instant::now();
            self.apply_slice(slice);
            self.measure(begun.elapsed(), slice.len());
        }
        Ok(())
    }

    fn measure(&self, taken: Duration, entries: usize) {
        let node = &self.group.node;
        node.metrics.apply.observe(taken.as_secs_f64());
        if taken > node.config.warning_apply_duration {
            node.metrics.slow_applies.inc();
            tracing::warn!(?taken, entries, "applying entries takes long (--warning-apply-duration)");
        }
    }

    fn apply_slice(&mut self, slice: &[Decoded]) {
        let mut brought = ApplyEffects::default();
        let mut state = self.group.state.write();
        for Decoded { id, content } in slice {
            if id.index.0 > state.meta().applied_index {
                self.apply_entry(&mut state, *id, content, &mut brought);
            }
        }
        let in_use = state.storage().size().in_use;
        self.group.capacity.update_alarms(&state);
        self.group.capacity.set_unsaved(state.storage().unsaved_bytes());
        let revision = state.revision();
        self.group.transactions.set_active(self.transactions.is_active(&state));
        let members = changed_members(&mut self.members, &state);
        announce_keyspaces(&mut self.directory, &self.group.node, &state);
        announce_level(&self.group.node, &state);
        drop(state);
        let ApplyEffects { last: Some(last), is_new_leader, answers, batches, effects } = brought else {
            return;
        };
        self.publish(last.index, revision, batches);
        match members {
            Some((table, membership)) => self.group.apply_members(&table, &membership, last.index),
            None if is_new_leader => self.group.leader_applied(last.index),
            None => {}
        }
        // Before that, what was proposed would count twice; after it, what clients know to be written would not count.
        self.group.proposals.complete_after(answers, || self.group.capacity.set_in_use(in_use));
        if is_new_leader {
            self.group.fail_lost_proposals(last.ballot.node.0);
            // Everything that its predecessors have committed is applied.
            self.transactions.drive(&self.group, self.group.leadership.is_leader());
        }
        self.transactions.carry_out(&self.group, effects);
    }

    fn apply_entry(
        &self,
        state: &mut StateMachine,
        id: LogId,
        content: &Content,
        brought: &mut ApplyEffects,
    ) {
        brought.last = Some(id);
        let (index, ballot) = (id.index.0, (id.ballot.round, id.ballot.node.0));
        match content {
            Content::Config(membership) => state.apply_config(index, ballot, membership),
            Content::Noop => {
                brought.is_new_leader = true;
                state.apply_noop(index, ballot);
            }
            Content::Record(record) => {
                let late = state.apply_record(index, ballot, record.clone(), &mut brought.effects);
                brought.batches.extend(state.take_events());
                for UnblockedCommand { entry, command, applied } in late {
                    let origin = peek_origin(&entry).expect("it was decoded");
                    self.applied(state, origin, &command, applied, brought);
                }
            }
            Content::Request(Request { origin, request, principal, command }, entry) => {
                if let Some(applied) = state.apply(principal, index, ballot, command, entry) {
                    self.applied(state, (*origin, *request), command, applied, brought);
                }
            }
        }
    }

    /// A command was carried out. `origin`: the member that has proposed it, and its number there.
    fn applied(
        &self,
        state: &StateMachine,
        origin: (u64, u64),
        command: &Command,
        mut applied: Applied,
        brought: &mut ApplyEffects,
    ) {
        self.track_lease(command, &applied);
        if let (Command::Auth(change), Ok(outcome)) = (command, &applied.outcome) {
            self.group.authenticator.follow(change, outcome, state.auth(), self.group.node.now_ms());
        }
        if let (Command::Load(load), Ok(_)) = (command, &applied.outcome)
            && matches!(**load, Load::Finish(_))
        {
            self.loaded(state);
        }
        let events = std::mem::take(&mut applied.events);
        if !events.is_empty() {
            brought.batches.push((applied.revision, events));
        }
        if origin.0 == self.group.member() {
            brought.answers.push((origin.1, Ok(applied)));
        }
    }

    /// The store has the content of a snapshot, which came without events.
    fn loaded(&self, state: &StateMachine) {
        let (group, now_ms) = (&self.group, self.group.node.now_ms());
        group.authenticator.replace(state.auth());
        let mut lessor = group.lessor.lock();
        state.leases().for_each(|(id, ttl)| lessor.granted(id, ttl, now_ms));
        drop(lessor);
        group.leases_due.notify_one();
        group.watches.send(WatchInput::Jump(state.revision()));
    }

    fn publish(&self, last: Index, revision: i64, batches: Vec<(i64, Vec<Event>)>) {
        self.group.set_applied(last.0, revision);
        self.group.node.metrics.count_applied(&batches);
        if !batches.is_empty() && self.group.watch_streams.load(Ordering::SeqCst) > 0 {
            self.group.watches.send(WatchInput::Events(batches));
        }
    }

    /// Keep the leader's lease deadlines in step with what is applied.
    fn track_lease(&self, command: &Command, applied: &Applied) {
        let metrics = &self.group.node.metrics;
        match (command, &applied.outcome) {
            (_, Ok(Outcome::LeaseGrant { id, ttl })) => {
                metrics.leases_granted.inc();
                self.group.lessor.lock().granted(*id, *ttl, self.group.node.now_ms());
                self.group.leases_due.notify_one();
            }
            (Command::LeaseRevoke { id }, outcome @ (Ok(_) | Err(quorate_kv::Error::LeaseNotFound))) => {
                metrics.leases_revoked.inc_by(outcome.is_ok().into());
                self.group.lessor.lock().revoked(*id);
            }
            _ => {}
        }
    }

    /// Everything committed before the change of role has been applied, so all leases are known.
    fn set_role(&mut self, role: Role) {
        let now_ms = self.group.node.now_ms();
        match role {
            Role::Leader => {
                let state = self.group.state.read();
                let grace_ms = self.group.node.config.election_timeout_ms;
                self.group.lessor.lock().lead(state.leases(), now_ms, grace_ms);
                self.group.leases_due.notify_one();
            }
            _ => {
                self.group.lessor.lock().stop();
                self.transactions.drive(&self.group, false);
            }
        }
    }

    fn wake_reads(&mut self) {
        let applied = Index(self.group.applied.load(Ordering::SeqCst));
        for (_, ids) in self.waiting.extract_if(.., |(index, _)| *index <= applied) {
            self.group.reads.complete(ids.into_iter().map(|id| (id.0, true)));
        }
    }

    fn install(&mut self, image: Image, done: &crossbeam_channel::Sender<()>) {
        let group = Arc::clone(&self.group);
        let _no_checkpoint = group.files_lock.lock();
        match replace_state(&group, &image) {
            Ok(()) => {
                tracing::info!(index = image.meta.applied_index, "a snapshot from the leader is installed");
                announce_keyspaces(&mut self.directory, &group.node, &group.state.read());
                announce_level(&group.node, &group.state.read());
                let changed = changed_members(&mut self.members, &group.state.read());
                if let Some((table, membership)) = changed {
                    group.apply_members(&table, &membership, applied_id(&image.meta).index);
                }
                let _ = done.send(());
            }
            Err(error) => group.node.stop_signal.fail(error.to_string()),
        }
    }
}

/// Tell the node of the keyspaces, if they differ from `last`, which is updated.
fn announce_keyspaces(last: &mut Option<Arc<Directory>>, node: &NodeContext, state: &State<Store>) {
    let directory = &state.meta().directory;
    if directory.as_ref().map(Arc::as_ptr) == last.as_ref().map(Arc::as_ptr) {
        return;
    }
    last.clone_from(directory);
    if let Some(directory) = directory {
        node.keyspaces.send(KeyspacesInput::Directory(Arc::clone(directory)));
    }
}

/// Tell the log of the cluster's level, if it is new. From then on it is this node's.
fn announce_level(node: &NodeContext, state: &State<Store>) {
    let level = state.meta().level;
    if level > node.level.get() {
        node.log.send(LogInput::Level(level));
    }
}

/// The members table and the membership, if either differs from `last`, which is updated.
fn changed_members(
    last: &mut (Arc<Members>, Bytes),
    state: &State<Store>,
) -> Option<(Arc<Members>, Membership)> {
    let (table, bytes) = (&state.meta().members, state.membership());
    if Arc::ptr_eq(table, &last.0) && *bytes == last.1 {
        return None;
    }
    *last = (Arc::clone(table), bytes.clone());
    Some((Arc::clone(table), membership(state.meta())))
}

/// Install the image and load the state from it.
fn replace_state(group: &Group, image: &Image) -> Result<(), quorate_storage::StorageError> {
    let store = Store::install(&group.files.directory, image, &group.files.options)?;
    let state = state_machine::restore(group.id, &group.files, store)?;
    let (revision, applied) = (state.revision(), state.meta().applied_index);
    group.capacity.update(&state);
    group.authenticator.replace(state.auth());
    // The old state, with its file, is freed after the lock.
    let old = std::mem::replace(&mut *group.state.write(), state);
    drop(old);
    group.set_applied(applied, revision);
    group.watches.send(WatchInput::Jump(revision));
    Ok(())
}

/// Apply an entry to a state that nobody uses yet. A membership is skipped.
///
/// # Errors
/// As [`decode`].
pub fn replay(state: &mut StateMachine, entry: Entry) -> Result<(), UnknownEntry> {
    let Decoded { id, content } = decode(entry, Levels::OWN.max)?;
    let ballot = (id.ballot.round, id.ballot.node.0);
    match content {
        Content::Noop | Content::Config(_) => state.apply_noop(id.index.0, ballot),
        Content::Request(request, entry) => {
            drop(state.apply(&request.principal, id.index.0, ballot, &request.command, &entry));
        }
        Content::Record(record) => drop(state.apply_record(id.index.0, ballot, record, &mut Vec::new())),
    }
    Ok(())
}
