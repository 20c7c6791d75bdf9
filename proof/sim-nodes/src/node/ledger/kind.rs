//! The *ledger*: a kind of group in the simulator. Each ledger holds the state of one site in atomic commit.
//! Unlike a keyspace, a ledger can be read as of a timestamp, which lets the simulator check every rule of
//! `quorate-commit`.

use bytes::Bytes;
use quorate_commit::{Effect, Event, Record, Resource};
use quorate_group::commits::{Commits, decode_record};
use quorate_group::{Context, Kind, Replicated};
use quorate_keyspace::{Executor, Proposal};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::data::{BALANCE, Data, account};
use crate::plant::CommitRules;

pub struct LedgerState {
    /// The key-value store that holds the list of members and the cluster's level.
    store: State<MemoryStorage>,
    pub site: quorate_commit::State<Data>,
}

/// Adds a site's bank account, with its opening balance, to the initial state of the site's group.
pub fn with_account(storage: MemoryStorage, site: usize) -> MemoryStorage {
    let site = quorate_commit::State::new(Data::with_accounts([account(site)].into_iter(), BALANCE));
    let mut state = LedgerState { store: State::restore(storage), site };
    state.save();
    state.store.into_storage()
}

impl Replicated for LedgerState {
    type Storage = MemoryStorage;

    fn restore(store: State<MemoryStorage>) -> Result<Self, Malformed> {
        let saved = &mut Reader::new(store.meta().transactions.clone());
        let site = match saved.remaining() {
            0 => quorate_commit::State::new(Data::default()),
            _ => quorate_commit::State::decode_with::<CommitRules>(Data::decode(saved)?, saved)?,
        };
        Ok(LedgerState { store, site })
    }

    fn store(&self) -> &State<MemoryStorage> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut State<MemoryStorage> {
        &mut self.store
    }

    fn save(&mut self) {
        let mut out = Writer::new();
        self.site.encode(&mut out);
        self.store.set_transactions(out.into_bytes());
    }
}

pub struct Ledger(pub Commits<CommitRules>);

impl Ledger {
    pub fn apply_record(&mut self, state: &mut LedgerState, record: Record, context: &mut Context<Effect>) {
        let effects = self.0.apply(&mut state.site, record, context);
        context.outputs.extend(effects);
    }
}

impl Kind for Ledger {
    type State = LedgerState;
    type Command = Proposal;
    type Input = Event;
    type Output = Effect;

    fn decode(entry: Bytes, max_level: u32) -> Result<Proposal, Malformed> {
        match decode_record(&entry) {
            Some(record) => record.map(Proposal::Record),
            None => Executor::<MemoryStorage>::decode(entry, max_level),
        }
    }

    fn apply(
        &mut self,
        state: &mut LedgerState,
        index: u64,
        proposal: Proposal,
        context: &mut Context<Effect>,
    ) {
        match proposal {
            Proposal::Request(request, _) => {
                drop(state.store.execute_by(&request.principal, index, &request.command))
            }
            Proposal::Record(record) => self.apply_record(state, record, context),
        }
    }

    fn step(&mut self, state: &LedgerState, event: Event, context: &mut Context<Effect>) {
        context.outputs = self.0.step(&state.site, event, context);
    }

    fn on_role(&mut self, state: &LedgerState, context: &mut Context<Effect>) {
        let effects = self.0.on_role(&state.site, context);
        context.outputs.extend(effects);
    }

    fn on_dropped(&mut self, state: &LedgerState, proposal: Bytes) {
        self.0.on_dropped(&state.site, &proposal);
    }

    fn tick(&mut self, state: &LedgerState, context: &mut Context<Effect>) {
        context.outputs = self.0.tick(&state.site, context);
    }
}
