//! A shard as a [`Kind`] of group. The catalog is a group of the same kind that gets other commands.
//!
//! The replicated part is a [`ShardState`] within a [`ShardSite`]. The volatile parts, which run only on the
//! leader, are the group coordinator and the driver of [transactions with keys](crate::outbox).

mod aborted;
mod apply;
mod compaction;
mod consumer_keys;
mod consumers;
mod counts;
mod fences;
mod follow;
mod groups;
mod import;
mod keys;
mod limits;
mod owners;
mod participant;
mod partition;
mod producers;
mod read;
mod recovery;
mod settings;
mod shares;
mod site;
mod state;
mod transactions;
mod unsubscribed;
mod writes;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use bytes::Bytes;
use quorate_commit::{Config, InDoubt, Message, Record, SiteId};
use quorate_group::commits::decode_record;
use quorate_group::transactions::{Outgoing, Transactions, TxnMessage};
use quorate_group::{Context, GroupId, Kind};
use quorate_kv::Storage;
use quorate_kv::application::Application;
use quorate_protocol::codec::{Malformed, Reader};

use crate::command::{Command, Outcome, Proposal};
use crate::coordinator::Coordinator;
use crate::error::Error;
use crate::group::{GroupAnswer, GroupRequest};
use crate::limits::Limit;
use crate::outbox::Part;
use crate::topic::PartitionId;
pub use site::ShardSite;
pub use state::ShardState;

#[derive(Debug)]
pub struct ShardKind<S> {
    /// The coordinator of consumer groups. `None` unless this replica is the established leader.
    coordinator: Option<Coordinator>,
    transactions: Transactions,
    storage: PhantomData<fn() -> S>,
}

/// The content of an entry of the log.
#[derive(Debug)]
pub enum Entry {
    Proposal(Proposal),
    /// A log record of atomic commit, for a transaction with keys.
    Record(Record),
}

#[derive(Debug)]
pub enum Input {
    /// A request to the group coordinator, with a token for its answer.
    Group { token: u64, request: GroupRequest },
    /// A message of atomic commit, with its sender.
    Txn(SiteId, Message),
    /// Like `Group`, for a consumer group that counts towards an application's share of the limits.
    OwnedGroup { token: u64, request: GroupRequest, owner: Arc<Application> },
}

#[derive(Debug)]
pub enum Output {
    /// The outcome of a member's [`Proposal`].
    Applied { origin: u64, request: u64, outcome: Outcome },
    /// These partitions may have grown, so the fetches that wait for them should read again.
    Appended(Vec<PartitionId>),
    /// The answer to the `GroupRequest` with this token. Each request gets exactly one.
    Group { token: u64, answer: Result<GroupAnswer, Error> },
    /// A message of atomic commit, which the host may lose.
    Txn(Outgoing),
}

impl From<Outgoing> for Output {
    fn from(outgoing: Outgoing) -> Self {
        Output::Txn(outgoing)
    }
}

impl<S: Storage> ShardKind<S> {
    pub fn new(group: GroupId) -> Self {
        // Shards serve no reads at a timestamp, so the periodic closing of timestamps is turned off.
        let config = Config { close_ticks: 0, ..Config::new(SiteId(group.into())) };
        ShardKind { coordinator: None, transactions: Transactions::new(config), storage: PhantomData }
    }

    /// Returns how much of a limit is used. Only the leader counts the members of consumer groups.
    pub fn used(&self, state: &ShardState<S>, limit: Limit) -> u64 {
        match limit {
            Limit::Producers => state.producer_count,
            Limit::Groups => state.group_count(),
            Limit::OffsetBytes => state.offset_bytes,
            Limit::MembershipBytes => self.coordinator.as_ref().map_or(0, Coordinator::bytes) as u64,
            Limit::TransactionalIds => state.count(keys::TRANSACTION),
            Limit::PendingOffsetBytes => state.open.values().map(|open| open.bytes).sum(),
        }
    }

    /// Returns the number of consumer groups whose new partitions wait for room. Only the leader counts them.
    pub fn deferred_assignments(&self) -> u64 {
        self.coordinator.as_ref().map_or(0, Coordinator::deferred_assignments)
    }

    /// Returns the transactions with keys that the shard has prepared, and whose decision it does not know.
    pub fn in_doubt(&self, state: &ShardSite<S>) -> Vec<InDoubt> {
        self.transactions.commits.driver().in_doubt(&state.site).collect()
    }
}

impl<S: Storage> Kind for ShardKind<S> {
    type State = ShardSite<S>;
    type Command = Entry;
    type Input = Input;
    type Output = Output;

    fn decode(entry: Bytes, max_level: u32) -> Result<Entry, Malformed> {
        let Some(record) = decode_record(&entry).transpose()? else {
            return match Reader::whole(entry)? {
                Proposal { command, .. } if !command.is_known_at(max_level) => {
                    Err(Malformed("shard: unknown command"))
                }
                proposal => Ok(Entry::Proposal(proposal)),
            };
        };
        if let Record::Prepare { work, .. } | Record::Local { work, .. } = &record {
            Reader::whole::<Part>(work.payload.clone())?;
        }
        Ok(Entry::Record(record))
    }

    fn apply(&mut self, state: &mut Self::State, index: u64, entry: Entry, context: &mut Context<Output>) {
        let Proposal { origin, request, time_ms, command } = match entry {
            Entry::Proposal(proposal) => proposal,
            Entry::Record(record) => {
                let grown = state.apply_record(index, |site| self.transactions.apply(site, record, context));
                return context.outputs.extend((!grown.is_empty()).then_some(Output::Appended(grown)));
            }
        };
        context.outputs.extend(match &command {
            Command::Append(appends) => {
                Some(Output::Appended(appends.iter().map(|it| it.partition).collect()))
            }
            Command::Copy(range) => Some(Output::Appended([range.partition].into())),
            Command::Mark(marker) => Some(Output::Appended(state.written_by(marker.producer.id))),
            _ => None,
        });
        if let (Command::Mark(marker), Some(coordinator)) = (&command, &mut self.coordinator) {
            coordinator.on_marker(marker);
        }
        let outcome = state.apply(index, time_ms, command);
        match (origin, &mut self.coordinator) {
            (0, Some(coordinator)) => coordinator.on_applied(request, outcome, context),
            (0, None) => {}
            _ => context.outputs.push(Output::Applied { origin, request, outcome }),
        }
    }

    fn step(&mut self, state: &Self::State, input: Input, context: &mut Context<Output>) {
        match (input, &mut self.coordinator) {
            (Input::Group { token, request }, Some(coordinator)) => {
                coordinator.handle(state, token, request, None, context)
            }
            (Input::OwnedGroup { token, request, owner }, Some(coordinator)) => {
                coordinator.handle(state, token, request, Some(&*owner), context)
            }
            (Input::Group { token, .. } | Input::OwnedGroup { token, .. }, None) => {
                context.outputs.push(Output::Group { token, answer: Err(Error::NotHere) })
            }
            // The sender repeats the message.
            (Input::Txn(..), _) if state.has_undated_loss() => {}
            (Input::Txn(from, message), _) => {
                self.transactions.receive(&state.site, TxnMessage::Message(from, message), context);
            }
        }
    }

    fn on_role(&mut self, state: &Self::State, context: &mut Context<Output>) {
        if let Some(former) = self.coordinator.take() {
            former.resign(context);
        }
        if context.is_established {
            self.coordinator = Some(Coordinator::new(state, context.now.monotonic_ms));
        }
        self.transactions.on_role(&state.site, context);
    }

    fn on_dropped(&mut self, state: &Self::State, proposal: Bytes) {
        self.transactions.commits.on_dropped(&state.site, &proposal);
        if let (Some(coordinator), Ok(Proposal { origin: 0, request, .. })) =
            (&mut self.coordinator, Reader::whole(proposal))
        {
            coordinator.on_dropped(request);
        }
    }

    fn tick(&mut self, state: &Self::State, context: &mut Context<Output>) {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.tick(context);
        }
        if !state.has_undated_loss() {
            self.transactions.tick(&state.site, context);
        }
    }

    fn is_active(&self, state: &Self::State) -> bool {
        self.coordinator.as_ref().is_some_and(Coordinator::is_active)
            || self.transactions.is_active(&state.site)
    }
}
