//! Executes the commands of a keyspace, and does the leader's own work: expiring leases and advancing the
//! commit protocol of transactions across keyspaces.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use bytes::Bytes;
use quorate_commit::{InDoubt, Record, SiteId};
use quorate_group::commits::decode_record;
use quorate_group::{Context, GroupId, Kind, Replicated};
use quorate_kv::{
    Alarm, AlarmKind, Auth, Command, Error, Event, Load, Outcome, Principal, Storage, revision_after_loss,
};
use quorate_protocol::codec::Malformed;
use quorate_protocol::{Levels, Violation};

use crate::lessor::Lessor;
use crate::quota::has_alarm;
use crate::request::{Request, decode_request, encode_request_by, level_of};
use crate::resource::decode_txn;
use crate::state::{Executed, Keyspace};
use crate::transactions::{Outgoing, Transactions, TxnMessage};

#[derive(Clone, Copy, Debug)]
pub struct Config {
    pub commit: quorate_commit::Config,
    /// A new leader extends every lease by this much, to make up for the time without a leader.
    pub lease_grace_ms: u64,
}

impl Config {
    /// Returns the configuration for ticks of 10 ms.
    pub fn new(group: GroupId, lease_grace_ms: u64) -> Self {
        let commit =
            quorate_commit::Config { close_ticks: 0, ..quorate_commit::Config::new(SiteId(group.into())) };
        Config { commit, lease_grace_ms }
    }
}

/// The content of an entry of a keyspace's log.
#[derive(Debug)]
pub enum Proposal {
    /// A request with its encoded bytes, which are kept if the command has to wait for locks.
    Request(Request, Bytes),
    /// A log record of the atomic commit of a transaction across keyspaces.
    Record(Record),
}

#[derive(Debug)]
pub enum Input {
    /// Revoke at most this many expired leases. Expiry is not driven by ticks, because leases must also
    /// expire in a quiescent keyspace, which gets no ticks.
    ExpireLeases(usize),
    Txn(TxnMessage),
    /// Refuse all further transactions across keyspaces, because the keyspace is about to be deleted.
    Retire,
    /// Raise the revision to this one, if this replica leads.
    SkipRevisions(i64),
}

#[derive(Debug)]
pub enum Output {
    /// An executed command. If it concerns users or roles, the second field has the resulting users and
    /// roles.
    Executed(Executed, Option<Arc<Auth>>),
    /// The revision and the events that a transaction across keyspaces has produced in this keyspace.
    Events(i64, Vec<Event>),
    /// The store was loaded from a snapshot or has skipped revisions, and is now at this revision. Neither
    /// produces events.
    Loaded(i64),
    /// This replica has become the leader, and is now responsible for expiring the existing leases.
    LeasesTakenOver,
    /// This many leases have expired, and the leader has proposed to revoke them.
    LeasesExpired(usize),
    Txn(Outgoing),
}

impl From<Outgoing> for Output {
    fn from(outgoing: Outgoing) -> Self {
        Output::Txn(outgoing)
    }
}

/// The part of a keyspace's replica that is neither replicated nor saved. See the [module](self).
pub struct Executor<S> {
    pub lessor: Lessor,
    lease_grace_ms: u64,
    transactions: Transactions,
    storage: PhantomData<fn(S)>,
}

impl<S: Storage> Executor<S> {
    pub fn new(Config { commit, lease_grace_ms }: Config) -> Self {
        Executor {
            lessor: Lessor::new(),
            lease_grace_ms,
            transactions: Transactions::new(commit),
            storage: PhantomData,
        }
    }

    pub fn in_doubt(&self, state: &Keyspace<S>) -> Vec<InDoubt> {
        self.transactions.commits.driver().in_doubt(&state.site).collect()
    }

    /// Checks the invariants of atomic commit.
    ///
    /// # Errors
    /// Returns a `Violation` if one of them is broken.
    pub fn check(&self, state: &Keyspace<S>) -> Result<(), Violation> {
        self.transactions.commits.driver().check(&state.site)
    }

    fn report(&mut self, state: &Keyspace<S>, executed: Executed, context: &mut Context<Output>) {
        let (now_ms, mut auth) = (context.now.monotonic_ms, None);
        match (&executed.request.command, &executed.applied.outcome) {
            (_, Ok(Outcome::LeaseGrant { id, ttl })) => self.lessor.granted(*id, *ttl, now_ms),
            (Command::LeaseRevoke { id }, Ok(_) | Err(Error::LeaseNotFound)) => self.lessor.revoked(*id),
            (Command::Auth(_), Ok(_)) => auth = Some(Arc::clone(state.auth())),
            (Command::Load(load), Ok(_)) if matches!(**load, Load::Finish(_)) => {
                state.leases().for_each(|(id, ttl)| self.lessor.granted(id, ttl, now_ms));
                context.outputs.push(Output::Loaded(state.revision()));
            }
            // The clients have renewed their leases at the source until now.
            (Command::Alarm(change), Ok(Outcome::Alarm { was_active }))
                if change.alarm == Alarm::FOLLOWING && (change.raise || *was_active) =>
            {
                state.leases().for_each(|(id, ttl)| self.lessor.granted(id, ttl, now_ms));
            }
            (&Command::SkipRevisions { to, .. }, Ok(_)) if state.revision() == to => {
                context.outputs.push(Output::Loaded(to))
            }
            _ => {}
        }
        context.outputs.push(Output::Executed(executed, auth));
    }

    /// Proposes to revoke expired leases. The revocations are proposed as the leader's own commands, which
    /// are dropped instead of forwarded if this replica no longer leads. That matters for a leader that was
    /// suspended: leases may look expired to it although its successor has since renewed them.
    fn expire_leases(&mut self, state: &Keyspace<S>, max: usize, context: &mut Context<Output>) {
        if has_alarm(state.meta(), AlarmKind::Corrupt) {
            return;
        }
        let expired = self.lessor.expired(context.now.monotonic_ms, max);
        if expired.is_empty() {
            return;
        }
        context.outputs.push(Output::LeasesExpired(expired.len()));
        let principal = if state.auth().is_enabled() { Principal::Node } else { Principal::Anonymous };
        // The two zeros are the proposing member and its request number: no member waits for these commands.
        let revoke = |id| encode_request_by(Levels::OWN.min, &principal, 0, 0, &Command::LeaseRevoke { id });
        context.proposals.extend(expired.into_iter().flat_map(revoke));
    }
}

impl<S: Storage> Kind for Executor<S> {
    type State = Keyspace<S>;
    type Command = Proposal;
    type Input = Input;
    type Output = Output;

    fn decode(entry: Bytes, max_level: u32) -> Result<Proposal, Malformed> {
        match decode_record(&entry).transpose()? {
            Some(Record::Prepare { work, .. } | Record::Local { work, .. })
                if decode_txn(&work.payload).is_none() =>
            {
                Err(Malformed("transaction across keyspaces: unknown operations"))
            }
            Some(record) => Ok(Proposal::Record(record)),
            None => match decode_request(entry.clone())? {
                request if level_of(&request.command) > max_level => Err(Malformed("command: unknown kind")),
                request => Ok(Proposal::Request(request, entry)),
            },
        }
    }

    fn apply(
        &mut self,
        state: &mut Keyspace<S>,
        index: u64,
        proposal: Proposal,
        context: &mut Context<Output>,
    ) {
        match proposal {
            Proposal::Request(request, entry) => {
                if let Some(executed) = state.execute(index, request, entry) {
                    self.report(state, executed, context);
                }
            }
            Proposal::Record(record) => {
                self.transactions.apply(&mut state.site, record, context);
                let events = core::mem::take(&mut state.site.resource_mut().events);
                if !events.is_empty() {
                    context.outputs.push(Output::Events(state.revision(), events));
                }
                while let Some(executed) = state.unblock(index) {
                    self.report(state, executed, context);
                }
            }
        }
    }

    fn on_rebuild(&mut self, state: &mut Keyspace<S>, context: &mut Context<Output>) {
        let revision = revision_after_loss(state.revision(), context.now.wall_us);
        state.store_mut().skip_revisions(revision);
        context.outputs.push(Output::Loaded(revision));
    }

    fn step(&mut self, state: &Keyspace<S>, input: Input, context: &mut Context<Output>) {
        match input {
            Input::ExpireLeases(max) => self.expire_leases(state, max, context),
            Input::Txn(message) => self.transactions.receive(&state.site, message, context),
            Input::SkipRevisions(to) if context.is_leader && state.revision() < to => {
                let skip = Command::SkipRevisions { below: to, to };
                context.proposals.extend(encode_request_by(Levels::OWN.min, &Principal::Node, 0, 0, &skip));
            }
            Input::SkipRevisions(_) => {}
            Input::Retire => self.transactions.retire(&state.site, context),
        }
    }

    fn on_role(&mut self, state: &Keyspace<S>, context: &mut Context<Output>) {
        match context.is_leader {
            true => self.lessor.lead(state.leases(), context.now.monotonic_ms, self.lease_grace_ms),
            false => self.lessor.stop(),
        }
        context.outputs.extend(self.lessor.has_leases().then_some(Output::LeasesTakenOver));
        self.transactions.on_role(&state.site, context);
    }

    fn on_dropped(&mut self, state: &Keyspace<S>, proposal: Bytes) {
        self.transactions.commits.on_dropped(&state.site, &proposal);
    }

    fn tick(&mut self, state: &Keyspace<S>, context: &mut Context<Output>) {
        self.transactions.tick(&state.site, context);
    }

    fn is_active(&self, state: &Keyspace<S>) -> bool {
        self.transactions.is_active(&state.site)
    }
}
