//! Lets a service's kind be the nodes' first group, which must also keep the members table.

use bytes::Bytes;
use quorate_group::{Context, Kind, Replicated};
use quorate_keyspace::{Executor, Proposal};
use quorate_kv::MemoryStorage;
use quorate_protocol::codec::Malformed;

/// The prefix that distinguishes the kind's entries from the operator's commands.
const MARK: &[u8] = b"\xffgroup";

/// Returns an entry of the kind as it must be proposed. The kind's own proposals are marked already.
pub fn marked(entry: Bytes) -> Bytes {
    [MARK, &entry].concat().into()
}

pub enum Command<C> {
    Own(C),
    Operator(Box<Proposal>),
}

#[derive(Default)]
pub struct FirstGroup<K>(pub K);

impl<K: Kind> FirstGroup<K> {
    fn delegate(
        &mut self,
        context: &mut Context<K::Output>,
        act: impl FnOnce(&mut K, &mut Context<K::Output>),
    ) {
        let earlier = context.proposals.len();
        act(&mut self.0, context);
        context.proposals[earlier..].iter_mut().for_each(|entry| *entry = marked(entry.clone()));
    }
}

impl<K: Kind<State: Replicated<Storage = MemoryStorage>>> Kind for FirstGroup<K> {
    type State = K::State;
    type Command = Command<K::Command>;
    type Input = K::Input;
    type Output = K::Output;

    fn decode(entry: Bytes, max_level: u32) -> Result<Self::Command, Malformed> {
        Ok(match entry.starts_with(MARK) {
            true => Command::Own(K::decode(entry.slice(MARK.len()..), max_level)?),
            false => Command::Operator(Executor::<MemoryStorage>::decode(entry, max_level)?.into()),
        })
    }

    fn apply(
        &mut self,
        state: &mut K::State,
        index: u64,
        command: Self::Command,
        context: &mut Context<K::Output>,
    ) {
        match command {
            Command::Own(own) => {
                self.delegate(context, |kind, context| kind.apply(state, index, own, context))
            }
            Command::Operator(proposal) => {
                let Proposal::Request(request, _) = *proposal else { unreachable!("there is only one site") };
                state.store_mut().execute_by(&request.principal, index, &request.command);
            }
        }
    }

    fn step(&mut self, state: &K::State, input: K::Input, context: &mut Context<K::Output>) {
        self.delegate(context, |kind, context| kind.step(state, input, context));
    }

    fn on_role(&mut self, state: &K::State, context: &mut Context<K::Output>) {
        self.delegate(context, |kind, context| kind.on_role(state, context));
    }

    fn on_dropped(&mut self, state: &K::State, proposal: Bytes) {
        if proposal.starts_with(MARK) {
            self.0.on_dropped(state, proposal.slice(MARK.len()..));
        }
    }

    fn tick(&mut self, state: &K::State, context: &mut Context<K::Output>) {
        self.delegate(context, |kind, context| kind.tick(state, context));
    }

    fn is_active(&self, state: &K::State) -> bool {
        self.0.is_active(state)
    }
}
