//! Applies committed entries to the state of a [`Kind`], and returns the resulting outputs.
//!
//! The machine does not own the state, so that a host can share the state with readers. [`decode`] does not
//! need the state, [`Machine::step`] reads it, and only [`Machine::apply`] writes it.
//!
//! A member never skips an entry that it cannot decode, because its state would then diverge from that of the
//! other members. The member stops instead. A client cannot cause this: the proposing member parses each
//! request and encodes the command itself.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use quorate_kv::{Directory, Members, Rebuild};
use quorate_protocol::codec::Malformed;
use quorate_protocol::{Entry, EntryKind, Index, LogId, Membership, NodeId, ReadId, Role};

use crate::kind::{Context, Kind, Now, Replicated};
use crate::meta::{membership, position};

#[derive(Debug)]
pub struct Decoded<C> {
    pub id: LogId,
    pub content: Content<C>,
}

#[derive(Debug)]
pub enum Content<C> {
    /// A new leader's first entry.
    Noop,
    /// An encoded membership of the consensus core. It is stored with the state.
    Config(Bytes),
    Command(C),
}

/// A committed entry that this release cannot decode.
#[derive(Debug)]
pub struct UnknownEntry {
    index: Index,
    why: Malformed,
}

impl fmt::Display for UnknownEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UnknownEntry { index, why } = self;
        write!(
            f,
            "cannot carry out the committed entry {index} ({why}), which another release has written: start this member with the \
             release that the others run, or with a newer one; its data are intact"
        )
    }
}

impl core::error::Error for UnknownEntry {}

/// Decodes a committed entry.
///
/// # Errors
/// Fails if the entry cannot be decoded. The caller must then apply neither this entry nor any later one.
pub fn decode<K: Kind>(entry: Entry, max_level: u32) -> Result<Decoded<K::Command>, UnknownEntry> {
    let Entry { id, kind, data } = entry;
    let content = match kind {
        EntryKind::Noop => Ok(Content::Noop),
        EntryKind::Config => Membership::from_bytes(data.clone()).map(|_| Content::Config(data)),
        EntryKind::Command => K::decode(data, max_level).map(Content::Command),
    };
    Ok(Decoded { id, content: content.map_err(|why| UnknownEntry { index: id.index, why })? })
}

#[derive(Debug)]
pub enum Input<I> {
    /// A clock tick, needed only while the machine [is active](Machine::is_active).
    Tick,
    /// A role change, delivered in the orderer's order: after the entries that were committed before it.
    Role {
        role: Role,
        round: u64,
    },
    ReadsConfirmed {
        ids: Vec<ReadId>,
        index: Index,
    },
    /// The orderer has refused these proposals.
    Dropped(Vec<Bytes>),
    /// The state was restored from a checkpoint (at startup) or from a snapshot.
    Restored,
    Kind(I),
}

#[derive(Debug)]
pub enum Output<O> {
    Kind(Vec<O>),
    /// Commands that this replica itself proposes as the leader of `round`. Pass them to the orderer.
    LeaderCommands {
        round: u64,
        commands: Vec<Bytes>,
    },
    /// The state is now recent enough for these linearizable reads.
    ReadsReady(Vec<ReadId>),
    /// The members table (names and URLs) or the core's membership (voters and learners) has changed.
    Members {
        table: Arc<Members>,
        membership: Membership,
    },
    /// The orderer needs a new [`Target`](crate::Target), the desired membership of the group.
    NeedsTarget,
    /// A new leader's first entry has been applied, and so has everything that earlier leaders committed.
    NewLeader(NodeId),
    /// The directory has changed.
    Directory,
    /// The cluster's level has risen.
    Level(u32),
}

type Outputs<K> = Vec<Output<<K as Kind>::Output>>;

/// The state machine of a replica. See the [module](self).
#[derive(Debug)]
pub struct Machine<K: Kind> {
    pub kind: K,
    /// The round (Raft's term) in which this replica leads; `None` if it does not lead.
    round: Option<u64>,
    is_established: bool,
    /// Confirmed reads, each batch with the index that must be applied before it can be served.
    reads: Vec<(Index, Vec<ReadId>)>,
    /// The members table and the encoded membership as last reported to the host, kept to detect changes.
    /// `directory` and `level` serve the same purpose.
    members: (Arc<Members>, Bytes),
    directory: Option<Arc<Directory>>,
    level: u32,
}

impl<K: Kind> Machine<K> {
    /// Creates a machine. Its first input must be [`Input::Restored`].
    pub fn new(kind: K, state: &K::State) -> Self {
        let meta = state.store().meta();
        let members = (Arc::clone(&meta.members), meta.membership.clone());
        Machine {
            kind,
            round: None,
            is_established: false,
            reads: Vec::new(),
            members,
            directory: None,
            level: 0,
        }
    }

    pub fn is_active(&self, state: &K::State) -> bool {
        self.kind.is_active(state)
    }

    /// Applies committed entries, skipping those that the state already contains.
    pub fn apply(
        &mut self,
        state: &mut K::State,
        entries: impl IntoIterator<Item = Decoded<K::Command>>,
        now: Now,
        out: &mut Outputs<K>,
    ) {
        let (mut context, mut new_leader) = (self.context(now), None);
        let (entries, applied) = (entries.into_iter(), state.store().meta().applied_index);
        context.outputs.reserve(entries.size_hint().0);
        for Decoded { id, content } in entries.filter(|entry| entry.id.index.0 > applied) {
            let (index, ballot) = position(id);
            match content {
                Content::Config(membership) => {
                    if Rebuild::is_gap(state.store().meta().applied_index, index) {
                        self.kind.on_rebuild(state, &mut context);
                    }
                    state.store_mut().apply_config(index, ballot, &membership);
                    continue;
                }
                Content::Noop => new_leader = Some(id.ballot.node),
                Content::Command(command) => self.kind.apply(state, index, command, &mut context),
            }
            state.store_mut().apply_noop(index, ballot);
        }
        if self.is_established != self.has_applied_own(state) {
            self.on_role(state, &mut context);
        }
        // Report changes to the host before answering clients, so that a client that has changed the members
        // sees its change in its next request.
        self.report_changes(state, new_leader.is_some(), out);
        self.finish(context, out);
        out.extend(new_leader.map(Output::NewLeader));
        self.release_reads(state, out);
    }

    pub fn step(&mut self, state: &K::State, input: Input<K::Input>, now: Now, out: &mut Outputs<K>) {
        let mut context = self.context(now);
        match input {
            Input::Tick => self.kind.tick(state, &mut context),
            Input::Role { role, round } => {
                self.round = (role == Role::Leader).then_some(round);
                self.on_role(state, &mut context);
            }
            Input::ReadsConfirmed { ids, index } => {
                self.reads.push((index, ids));
                self.release_reads(state, out);
            }
            Input::Dropped(proposals) => {
                proposals.into_iter().for_each(|proposal| self.kind.on_dropped(state, proposal))
            }
            Input::Restored => {
                self.report_changes(state, false, out);
                self.release_reads(state, out);
            }
            Input::Kind(input) => self.kind.step(state, input, &mut context),
        }
        self.finish(context, out);
    }

    fn context(&self, now: Now) -> Context<K::Output> {
        let (is_leader, is_established) = (self.round.is_some(), self.is_established);
        Context { now, is_leader, is_established, proposals: Vec::new(), outputs: Vec::new() }
    }

    fn finish(&self, Context { proposals, outputs, .. }: Context<K::Output>, out: &mut Outputs<K>) {
        if !outputs.is_empty() {
            out.push(Output::Kind(outputs));
        }
        if let Some(round) = self.round.filter(|_| !proposals.is_empty()) {
            out.push(Output::LeaderCommands { round, commands: proposals });
        }
    }

    fn has_applied_own(&self, state: &K::State) -> bool {
        self.round == Some(state.store().meta().applied_ballot.0)
    }

    fn on_role(&mut self, state: &K::State, context: &mut Context<K::Output>) {
        self.is_established = self.has_applied_own(state);
        (context.is_leader, context.is_established) = (self.round.is_some(), self.is_established);
        self.kind.on_role(state, context);
    }

    fn report_changes(&mut self, state: &K::State, has_new_leader: bool, out: &mut Outputs<K>) {
        let meta = state.store().meta();
        let has_new_members =
            !Arc::ptr_eq(&meta.members, &self.members.0) || meta.membership != self.members.1;
        if has_new_members {
            self.members = (Arc::clone(&meta.members), meta.membership.clone());
            out.push(Output::Members { table: Arc::clone(&meta.members), membership: membership(meta) });
        }
        if has_new_members || has_new_leader {
            out.push(Output::NeedsTarget);
        }
        if meta.directory.as_ref().map(Arc::as_ptr) != self.directory.as_ref().map(Arc::as_ptr) {
            self.directory.clone_from(&meta.directory);
            out.push(Output::Directory);
        }
        if meta.level > self.level {
            self.level = meta.level;
            out.push(Output::Level(meta.level));
        }
    }

    fn release_reads(&mut self, state: &K::State, out: &mut Outputs<K>) {
        let applied = Index(state.store().meta().applied_index);
        out.extend(
            self.reads.extract_if(.., |(index, _)| *index <= applied).map(|(_, ids)| Output::ReadsReady(ids)),
        );
    }
}
