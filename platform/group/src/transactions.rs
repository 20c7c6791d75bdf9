//! Transactions across groups, of any kinds. The protocols are in `quorate-commit`; this module defines the
//! messages between members, and tracks the clients that wait for a coordinator's answer.
//!
//! ```text
//!  client ──▶ any member ── Begin ──▶ leader of one group ───────────┬── Message ──▶ leaders of the others
//!                 ◀──────── Outcome ─────────┘   its log: records    └─ their logs: records
//! ```
//!
//! The leader of each group runs that group's part of a transaction. A new leader begins to do so once it has
//! applied an entry of its own term. Messages may be lost. The commit protocol resends those between leaders.
//! The member that received the client's request sends that request again, under the same id, to the current
//! leader of the coordinating group.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commit::{
    Age, Body, Config, Effect, Effects, Event, FINAL_FLOOR, Message, Outcome, Protocol, Reason, Record,
    Refusal, Resource, Retirement, SiteId, State, TxnId, Work,
};
use quorate_protocol::{NodeId, layout};

use crate::commits::Commits;
use crate::{Context, GroupId};

/// The length of an epoch, a fixed span of wall-clock time. Old decisions are forgotten an epoch at a time.
const EPOCH_US: u64 = 10_000_000;

/// The number of epochs (spans of `EPOCH_US`) for which a transaction's commit decision is remembered.
const KEPT_EPOCHS: u64 = 6;

/// How long a client waits for the results of its transaction after the commit is known. The wait is bounded
/// because a change of leader loses the results.
const RESULTS_TICKS: u64 = 50;

/// Returns the epoch (a fixed span of wall-clock time) of a transaction that begins at this time.
pub fn epoch(wall_us: u64) -> u64 {
    wall_us / EPOCH_US
}

pub fn group_of(site: SiteId) -> GroupId {
    GroupId::try_from(site.0).unwrap_or(0)
}

/// A message about a transaction across groups. It is sent between members, and addressed to a group.
#[derive(Clone, Debug)]
pub enum TxnMessage {
    /// A protocol message between the sites of a transaction. The `SiteId` is the sender.
    Message(SiteId, Message),
    /// A client's transaction, sent to its coordinator.
    Begin(Begin),
    /// A transaction's outcome, sent to the member that received the client's request.
    Outcome(TxnId, TxnResult),
}

#[derive(Clone, Debug)]
pub struct Begin {
    pub txn: TxnId,
    pub age: Age,
    pub protocol: Protocol,
    pub works: Vec<(SiteId, Work)>,
    /// The member that waits for the outcome.
    pub client: NodeId,
    /// True if the client needs only to know whether the transaction committed and which branch it took,
    /// not the results of its operations.
    pub is_outcome_enough: bool,
}

/// The result of a transaction across groups, as it is reported to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnResult {
    Committed {
        /// True if all comparisons held, so that the first branch (`success`) was taken.
        first: bool,
        /// The results of each group, if they are known.
        results: Vec<(SiteId, Bytes)>,
    },
    /// The transaction was aborted, and has changed nothing.
    Aborted(Reason),
    /// The coordinator is being deleted, and has ignored the request. It may have carried out an earlier copy
    /// of the request, though. Needs level 6.
    Retired,
}

/// A message for the host to deliver. It may be lost.
#[derive(Debug)]
pub enum Outgoing {
    /// A message to the leader of a group.
    Message(GroupId, TxnMessage),
    /// An outcome, addressed to the member that received the client's request.
    Outcome(NodeId, TxnId, TxnResult),
}

/// Runs atomic commit for a group. It also tracks the clients of the transactions that this group
/// coordinates.
#[derive(Debug)]
pub struct Transactions {
    pub commits: Commits,
    clients: BTreeMap<TxnId, Client>,
    ticks: u64,
}

#[derive(Debug)]
struct Client {
    member: NodeId,
    is_outcome_enough: bool,
    /// Set once the commit is known: whether the transaction's first branch (`success`) was taken, and the
    /// tick at that time.
    committed: Option<(bool, u64)>,
}

impl Transactions {
    pub fn new(config: Config) -> Self {
        Transactions { commits: Commits::new(config), clients: BTreeMap::new(), ticks: 0 }
    }

    pub fn is_active(&self, site: &State<impl Resource>) -> bool {
        self.commits.driver().is_active(site) || !self.clients.is_empty()
    }

    pub fn on_role(&mut self, site: &State<impl Resource>, context: &mut Context<impl From<Outgoing>>) {
        if !context.is_established {
            // Forget the waiting clients. The member that received a client's request will resend it to the
            // next leader.
            self.clients.clear();
        }
        let effects = self.commits.on_role(site, context);
        self.carry_out(effects, context);
    }

    pub fn apply(
        &mut self,
        site: &mut State<impl Resource>,
        record: Record,
        context: &mut Context<impl From<Outgoing>>,
    ) {
        let effects = self.commits.apply(site, record, context);
        self.carry_out(effects, context);
    }

    pub fn tick(&mut self, site: &State<impl Resource>, context: &mut Context<impl From<Outgoing>>) {
        self.ticks += 1;
        let mut effects = self.commits.tick(site, context);
        let is_late =
            |client: &Client| client.committed.is_some_and(|(_, since)| self.ticks > since + RESULTS_TICKS);
        let late = self.clients.iter().filter(|(_, client)| is_late(client));
        effects.extend(late.map(|(&txn, _)| Effect::Settled { txn, results: Vec::new() }));
        self.carry_out(effects, context);
    }

    pub fn receive(
        &mut self,
        site: &State<impl Resource>,
        message: TxnMessage,
        context: &mut Context<impl From<Outgoing>>,
    ) {
        let effects = match message {
            TxnMessage::Message(from, message) => {
                if let Body::Prepare { .. } = message.body {
                    self.forget_older(site, message.txn, context);
                }
                self.commits.step(site, Event::Receive { from, message }, context)
            }
            TxnMessage::Begin(Begin { txn, client, .. })
                if site.retirement() != Retirement::NotBegun && !self.clients.contains_key(&txn) =>
            {
                return context.outputs.push(Outgoing::Outcome(client, txn, TxnResult::Retired).into());
            }
            TxnMessage::Begin(Begin { txn, age, protocol, works, client, is_outcome_enough }) => {
                self.clients.entry(txn).or_insert(Client {
                    member: client,
                    is_outcome_enough,
                    committed: None,
                });
                self.forget_older(site, txn, context);
                self.commits.step(site, Event::Begin { txn, age, protocol, works }, context)
            }
            // The host handles outcomes itself, because only the host can reach the waiting client.
            TxnMessage::Outcome(..) => return,
        };
        self.carry_out(effects, context);
    }

    /// Begins the group's [retirement](Retirement), if this replica leads: the group refuses new transactions
    /// and finishes the earlier ones. The proposal can be lost, so the host repeats the call.
    pub fn retire(&mut self, site: &State<impl Resource>, context: &mut Context<impl From<Outgoing>>) {
        let effects = self.commits.step(site, Event::Floor(FINAL_FLOOR), context);
        self.carry_out(effects, context);
    }

    /// Forgets the commit decisions of transactions that are much older than `txn`. A site refuses all
    /// transactions of a forgotten epoch (a fixed span of wall-clock time), so one fast clock must not make
    /// it forget too much. The age is therefore measured from the earlier of two epochs: that of the local
    /// clock, and that of `txn`.
    fn forget_older(
        &mut self,
        site: &State<impl Resource>,
        txn: TxnId,
        context: &mut Context<impl From<Outgoing>>,
    ) {
        let floor = epoch(context.now.wall_us).min(txn.epoch).saturating_sub(KEPT_EPOCHS);
        let effects = self.commits.step(site, Event::Floor(floor), context);
        self.carry_out(effects, context);
    }

    fn carry_out(&mut self, effects: Effects, context: &mut Context<impl From<Outgoing>>) {
        let own = self.commits.driver().config().own;
        let outgoing = effects.into_iter().filter_map(|effect| match effect {
            Effect::Send { to, message } => {
                Some(Outgoing::Message(group_of(to), TxnMessage::Message(own, message)))
            }
            Effect::Outcome { txn, outcome } => self.decided(txn, outcome),
            Effect::Settled { txn, results } => {
                let Client { member, committed, .. } = self.clients.remove(&txn)?;
                Some(Outgoing::Outcome(member, txn, TxnResult::Committed { first: committed?.0, results }))
            }
            _ => None,
        });
        context.outputs.extend(outgoing.map(Into::into));
    }

    fn decided(&mut self, txn: TxnId, outcome: Outcome) -> Option<Outgoing> {
        let mut client = self.clients.remove(&txn)?;
        let result = match outcome {
            Outcome::Committed { first, .. } if client.is_outcome_enough => {
                TxnResult::Committed { first, results: Vec::new() }
            }
            // Keep the client waiting: the results arrive later, with `Effect::Settled`.
            Outcome::Committed { first, .. } => {
                client.committed.get_or_insert((first, self.ticks));
                self.clients.insert(txn, client);
                return None;
            }
            Outcome::Aborted(reason) => TxnResult::Aborted(reason),
            // Give no answer, since the transaction may have been committed under another leader. The member
            // that received the client's request will repeat it.
            Outcome::Unknown | Outcome::Refused(Refusal::NotDriving | Refusal::Stale) => return None,
            Outcome::Refused(_) => TxnResult::Aborted(Reason::Overloaded),
        };
        Some(Outgoing::Outcome(client.member, txn, result))
    }
}

layout!(enum TxnMessage "transaction: unknown message" { 1 => Message(from, message), 2 => Begin(begin), 3 => Outcome(txn, result) });
layout!(struct Begin { txn, age, protocol, works, client, is_outcome_enough });
layout!(enum TxnResult "transaction: unknown outcome" { 1 => Committed { first, results }, 2 => Aborted(reason), 3 => Retired });

#[cfg(test)]
mod tests {
    use alloc::vec;

    use quorate_golden::encodings::{self, Form, variant};

    use super::*;

    #[test]
    fn an_encoding_never_changes() {
        let (txn, site) = (TxnId { epoch: 1, coordinator: SiteId(2), number: 3 }, SiteId(4));
        let work = Work { payload: "payload".into(), ..Work::default() };
        let (age, client, protocol) = (Age(5), NodeId(6), Protocol::TwoPhase);
        let begin = Begin { txn, age, protocol, works: vec![(site, work)], client, is_outcome_enough: true };
        let results = vec![(site, "result".into())];
        let samples = [
            TxnMessage::Message(site, Message { txn, body: Body::Enquiry }),
            TxnMessage::Begin(begin),
            TxnMessage::Outcome(txn, TxnResult::Committed { first: true, results }),
            TxnMessage::Outcome(txn, TxnResult::Aborted(Reason::Conflict)),
        ];
        let form = Form::of(variant);
        encodings::check("tests/encodings/transactions-level-3.txt", &form, samples);
        encodings::check(
            "tests/encodings/transactions-level-6.txt",
            &form,
            [TxnMessage::Outcome(txn, TxnResult::Retired)],
        );
    }
}
