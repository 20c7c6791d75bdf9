//! A shard as a [`Kind`] of group. The catalog is a group of the same kind that gets other commands.
//!
//! The replicated part is [`ShardState`]. The volatile part is the group coordinator, which runs only on the
//! leader.

mod aborted;
mod apply;
mod compaction;
mod groups;
mod import;
mod keys;
mod participant;
mod partition;
mod producers;
mod read;
mod recovery;
mod state;
mod transactions;

use alloc::vec::Vec;
use core::marker::PhantomData;

use bytes::Bytes;
use quorate_group::{Context, Kind};
use quorate_kv::Storage;
use quorate_protocol::codec::{Malformed, Reader};

use crate::command::{Command, Outcome, Proposal};
use crate::coordinator::Coordinator;
use crate::error::Error;
use crate::group::{GroupAnswer, GroupRequest};
use crate::topic::PartitionId;
pub use state::ShardState;

#[derive(Debug)]
pub struct ShardKind<S> {
    /// `None` unless this replica is the established leader.
    coordinator: Option<Coordinator>,
    storage: PhantomData<fn() -> S>,
}

impl<S> Default for ShardKind<S> {
    fn default() -> Self {
        ShardKind { coordinator: None, storage: PhantomData }
    }
}

#[derive(Debug)]
pub enum Output {
    /// The outcome of a member's [`Proposal`].
    Applied { origin: u64, request: u64, outcome: Outcome },
    /// These partitions may have grown, so the fetches that wait for them should read again.
    Appended(Vec<PartitionId>),
    /// The answer to the group request with this token. Each request gets exactly one.
    Group { token: u64, answer: Result<GroupAnswer, Error> },
}

impl<S: Storage> Kind for ShardKind<S> {
    type State = ShardState<S>;
    type Command = Proposal;
    /// A request to the group coordinator, with a token for its answer.
    type Input = (u64, GroupRequest);
    type Output = Output;

    fn decode(entry: Bytes, _: u32) -> Result<Proposal, Malformed> {
        Reader::whole(entry)
    }

    fn apply(
        &mut self,
        state: &mut Self::State,
        index: u64,
        proposal: Proposal,
        context: &mut Context<Output>,
    ) {
        let Proposal { origin, request, time_ms, command } = proposal;
        context.outputs.extend(match &command {
            Command::Append(appends) => {
                Some(Output::Appended(appends.iter().map(|it| it.partition).collect()))
            }
            Command::Mark(marker) => Some(Output::Appended(state.written_by(marker.producer.id))),
            _ => None,
        });
        let outcome = state.apply(index, time_ms, command);
        match (origin, &mut self.coordinator) {
            (0, Some(coordinator)) => coordinator.on_applied(request, outcome, context),
            (0, None) => {}
            _ => context.outputs.push(Output::Applied { origin, request, outcome }),
        }
    }

    fn step(&mut self, state: &Self::State, (token, request): Self::Input, context: &mut Context<Output>) {
        match &mut self.coordinator {
            Some(coordinator) => coordinator.handle(state, token, request, context),
            None => context.outputs.push(Output::Group { token, answer: Err(Error::NotHere) }),
        }
    }

    fn on_role(&mut self, state: &Self::State, context: &mut Context<Output>) {
        if let Some(former) = self.coordinator.take() {
            former.resign(context);
        }
        if context.is_established {
            self.coordinator = Some(Coordinator::new(state, context.now.monotonic_ms));
        }
    }

    fn on_dropped(&mut self, _: &Self::State, proposal: Bytes) {
        if let (Some(coordinator), Ok(Proposal { origin: 0, request, .. })) =
            (&mut self.coordinator, Reader::whole(proposal))
        {
            coordinator.on_dropped(request);
        }
    }

    fn tick(&mut self, _: &Self::State, context: &mut Context<Output>) {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.tick(context);
        }
    }

    fn is_active(&self, _: &Self::State) -> bool {
        self.coordinator.as_ref().is_some_and(Coordinator::is_active)
    }
}
