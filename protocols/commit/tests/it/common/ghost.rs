//! The observer of the tests. After every step it checks the atomic commit properties AC1 to AC3 (see the
//! crate's documentation) and the outcomes reported to clients. At the end it checks that the state equals
//! that of a serial execution in the order of the commit timestamps.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_commit::{
    Body, Decision, Message, Outcome, Protocol, Record, Resource, Rules, Site, SiteId, Timestamp, TxnId,
    Vote, Work,
};

use super::store::Store;

#[derive(Clone, Debug)]
pub struct StartedTxn {
    pub protocol: Protocol,
    pub works: BTreeMap<SiteId, Work>,
}

#[derive(Default)]
pub struct Ghost {
    /// If true, the core's own invariants are not checked, and messages and outcomes may report state that is
    /// not durable. A bug is then detected only if it causes wrong decisions, reads or data.
    pub blind: bool,
    pub begun: BTreeMap<TxnId, StartedTxn>,
    /// For each transaction, the sites that sent a Yes vote.
    pub yes: BTreeMap<TxnId, BTreeSet<SiteId>>,
    /// For each transaction, the first decision that any site made, and that site.
    pub decisions: BTreeMap<TxnId, (Decision, SiteId)>,
    /// The decisions of each site, as coordinator (`true` in the key) and as participant (`false`).
    pub at: BTreeMap<(SiteId, bool, TxnId), Decision>,
    /// The results of reads reported to clients.
    pub answers: BTreeMap<TxnId, Vec<(SiteId, Bytes)>>,
}

impl Ghost {
    pub fn begins(&mut self, txn: TxnId, protocol: Protocol, works: &[(SiteId, Work)]) {
        let works = works.iter().cloned().collect();
        self.begun.entry(txn).or_insert(StartedTxn { protocol, works });
    }

    /// Records the decisions that `site` holds, as coordinator and as participant, and checks each of them.
    /// Called after the site has handled an event.
    pub fn look<R: Rules>(&mut self, id: SiteId, site: &Site<Store, R>) -> Result<(), String> {
        for (txn, decision) in site.verdicts() {
            self.decides(id, true, txn, decision)?;
        }
        for (txn, decision) in site.fates() {
            self.decides(id, false, txn, decision)?;
        }
        Ok(())
    }

    fn decides(
        &mut self,
        id: SiteId,
        coordinates: bool,
        txn: TxnId,
        decision: Decision,
    ) -> Result<(), String> {
        let before = *self.at.entry((id, coordinates, txn)).or_insert(decision);
        if before != decision {
            return Err(format!("AC2: site {id} decided {before:?} on {txn}, and now {decision:?}"));
        }
        let (first, by) = *self.decisions.entry(txn).or_insert((decision, id));
        if first != decision {
            return Err(format!("AC1: site {by} decided {first:?} on {txn}, and site {id} {decision:?}"));
        }
        if decision == Decision::Abort {
            return Ok(());
        }
        let begun = self.begun.get(&txn).ok_or(format!("{txn} was never begun"))?;
        let local = begun.works.len() == 1 && begun.works.contains_key(&txn.coordinator);
        let yes = self.yes.get(&txn);
        let missing = begun.works.keys().find(|site| !yes.is_some_and(|yes| yes.contains(site)));
        match missing {
            Some(missing) if !local => {
                Err(format!("AC3: {txn} is committed, and site {missing} has not voted Yes"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a Yes vote, or a coordinator's decision in two-phase commit, is backed by a record in the
    /// sender's log. Also remembers each Yes.
    pub fn sends(&mut self, id: SiteId, message: &Message, log: &[Record]) -> Result<(), String> {
        let txn = message.txn;
        let find = |found: &dyn Fn(&Record) -> bool| log.iter().any(found);
        match &message.body {
            Body::Vote(Vote::Yes { .. }) => {
                let durable = find(&|record| matches!(record, Record::Prepare { txn: of, .. } if *of == txn));
                if !self.blind && !durable {
                    return Err(format!("site {id} votes Yes on {txn}, and it is not durable"));
                }
                self.yes.entry(txn).or_default().insert(id);
            }
            Body::Decision(_) if txn.coordinator == id => {
                let decides = |record: &Record| match record {
                    Record::Decide { txn: of, .. }
                    | Record::Resolve { txn: of, .. }
                    | Record::Refuse { txn: of, .. } => *of == txn,
                    Record::Floor { epoch } => *epoch > txn.epoch,
                    _ => false,
                };
                // In three-phase commit, the site that leads an attempt to decide learns the decision from a
                // quorum, and needs no record.
                let led = self
                    .begun
                    .get(&txn)
                    .is_none_or(|begun| matches!(begun.protocol, Protocol::ThreePhase(_)));
                if !self.blind && !led && !find(&decides) {
                    return Err(format!("site {id} tells of {txn}, and nothing is durable"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks an outcome that is reported to a client.
    pub fn outcome(&mut self, txn: TxnId, outcome: &Outcome, log: &[Record]) -> Result<(), String> {
        let Outcome::Committed { answers, .. } = outcome else { return Ok(()) };
        let before = self.answers.entry(txn).or_insert_with(|| answers.clone()).clone();
        if before != *answers {
            return Err(format!("contradictory outcomes: of {txn}"));
        }
        let Outcome::Committed { ts, first, .. } = outcome else { return Ok(()) };
        let told = Decision::Commit { ts: *ts, first: *first };
        let (decision, by) = *self.decisions.entry(txn).or_insert((told, txn.coordinator));
        if decision != told {
            return Err(format!(
                "AC1: site {by} decided {decision:?} on {txn}, and the client is told {told:?}"
            ));
        }
        let durable = |record: &Record| match record {
            Record::Decide { txn: of, .. } | Record::Local { txn: of, .. } => *of == txn,
            // A parallel commit is durable once its `Ready` record and all Yes votes are durable. `sends` has
            // checked that each Yes was durable when it was sent.
            Record::Ready { txn: of, protocol: Protocol::Parallel, participants, .. } => {
                *of == txn
                    && self.yes.get(of).is_some_and(|yes| participants.iter().all(|site| yes.contains(site)))
            }
            _ => false,
        };
        match self.blind || log.iter().any(durable) {
            true => Ok(()),
            false => Err(format!("wrong outcome: {txn} is reported as committed, and nothing is durable")),
        }
    }

    /// Replays the committed transactions one by one in timestamp order. Checks that this gives the same
    /// reads as the run did, and the same final stores (`left`).
    pub fn serializable(&self, left: &BTreeMap<SiteId, Store>) -> Result<(), String> {
        let commits = self.decisions.iter().filter_map(|(txn, (decision, _))| match decision {
            Decision::Commit { ts, first } => Some((*ts, *txn, *first)),
            Decision::Abort => None,
        });
        let mut commits: Vec<(Timestamp, TxnId, bool)> = commits.collect();
        commits.sort();
        let mut stores: BTreeMap<SiteId, Store> = BTreeMap::new();
        for (ts, txn, first) in commits {
            let works = &self.begun[&txn].works;
            let told: BTreeMap<SiteId, Bytes> =
                self.answers.get(&txn).into_iter().flatten().cloned().collect();
            let mut holds = true;
            for (site, work) in works {
                let evaluation = stores.entry(*site).or_default().evaluate(&work.payload);
                holds &= evaluation.holds;
                if let Some(told) = told.get(site).filter(|told| **told != evaluation.answer) {
                    return Err(format!(
                        "serial order: {txn} at {ts} read {told:?} at site {site}, and not {:?}",
                        evaluation.answer
                    ));
                }
            }
            if holds != first {
                return Err(format!("serial order: {txn} at {ts} took the wrong branch"));
            }
            for (site, work) in works {
                stores.entry(*site).or_default().commit(txn, ts, &work.payload, first);
            }
        }
        for (site, store) in left {
            for (key, versions) in &store.keys {
                let wanted = stores.get(site).map_or("-", |store| store.latest(key));
                if versions.last().map(|(_, value)| value.as_str()) != Some(wanted) {
                    return Err(format!(
                        "serial order: at site {site}, {key} is {versions:?}, and not {wanted}"
                    ));
                }
            }
        }
        Ok(())
    }
}
