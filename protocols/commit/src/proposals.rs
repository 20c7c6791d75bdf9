//! The commit protocol's log records that are not applied yet. The *driver* (the leader of the site's group)
//! has proposed them, or will propose them.
//!
//! A group's log commits records at a limited rate, and queues the excess in order of arrival. A decision
//! could then wait behind the votes of new transactions, and delay every participant in doubt. So only a
//! limited number of records (the *window*) is proposed at a time, and the others wait here. A record goes
//! first if it ends a transaction or answers another site's enquiry about the outcome, because such records
//! release locks. Records that start a transaction still cannot starve: only records of transactions that
//! have already started can overtake them, and each of those transactions needs only a few.
//!
//! A record is not proposed again merely because it is slow to be applied. Such a delay means that the log is
//! slow or has no quorum, and duplicates would hold up all other records once the log recovers. A record is
//! proposed again only if the host reports that the log has refused it ([`Event::Lost`](crate::Event::Lost)).
//!
//! Invariants: there is at most one record for each *subject* (kind of record and transaction); a record
//! waits only while the window is full.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::contract::{Config, Effect, Effects, backoff};
use crate::ids::SiteId;
use crate::record::{Record, Subject};

/// The maximum number of enquiring sites that are remembered for one record, to be answered when it is
/// applied. Further sites get no answer, and enquire again.
const ASKERS: usize = 64;

/// A log record of the commit protocol that is not applied yet.
#[derive(Clone, Debug)]
pub(crate) struct Proposal {
    pub(crate) record: Record,
    /// Sites that asked about the transaction, to be answered once the record is applied.
    pub(crate) askers: Vec<SiteId>,
    standing: Standing,
}

#[derive(Clone, Copy, Debug)]
enum Standing {
    Waits(Turn),
    UnderWay {
        tries: u64,
    },
    /// The log has refused the record `tries` times. It is proposed again at tick `at`.
    Lost {
        tries: u64,
        at: u64,
    },
}

/// The sort key of a waiting proposal. The flag is true for a record that starts a transaction, so such
/// records go after all others. The number orders records with the same flag by arrival.
type Turn = (bool, u64);

#[derive(Clone, Debug, Default)]
pub(crate) struct Proposals {
    all: BTreeMap<Subject, Proposal>,
    waiting: BTreeMap<Turn, Subject>,
    /// The number of records ever queued here. It numbers them in the order of their arrival.
    count: u64,
}

impl Proposals {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the pending record with this subject (kind of record and transaction).
    pub(crate) fn get(&self, subject: Subject) -> Option<&Record> {
        Some(&self.all.get(&subject)?.record)
    }

    /// Queues a record, to be proposed once fewer than `max_proposed` are in flight. Does nothing if a record
    /// with the same subject (kind of record and transaction) is pending.
    pub(crate) fn add(&mut self, record: Record, config: &Config, effects: &mut Effects) {
        let subject = record.subject();
        if self.all.contains_key(&subject) {
            return;
        }
        self.count += 1;
        let turn = (record.begins(), self.count);
        self.waiting.insert(turn, subject);
        self.all.insert(subject, Proposal { record, askers: Vec::new(), standing: Standing::Waits(turn) });
        self.fill(config, effects);
    }

    /// Registers the site `asker` to be answered once the pending log record for `subject` is applied.
    pub(crate) fn ask(&mut self, subject: Subject, asker: SiteId) {
        if let Some(proposal) = self.all.get_mut(&subject)
            && proposal.askers.len() < ASKERS
            && !proposal.askers.contains(&asker)
        {
            proposal.askers.push(asker);
        }
    }

    pub(crate) fn remove(&mut self, subject: Subject) -> Option<Proposal> {
        let proposal = self.all.remove(&subject)?;
        if let Standing::Waits(turn) = proposal.standing {
            self.waiting.remove(&turn);
        }
        Some(proposal)
    }

    /// Proposes waiting log records while fewer than `max_proposed` are in flight.
    pub(crate) fn fill(&mut self, config: &Config, effects: &mut Effects) {
        while self.all.len() - self.waiting.len() < config.max_proposed.max(1) {
            let Some((_, subject)) = self.waiting.pop_first() else { return };
            let Some(proposal) = self.all.get_mut(&subject) else { continue };
            proposal.standing = Standing::UnderWay { tries: 0 };
            effects.push(Effect::Propose(proposal.record.clone()));
        }
    }

    /// Schedules another try for a record that the log has refused.
    pub(crate) fn lost(&mut self, record: &Record, config: &Config, now: u64) {
        if let Some(proposal) = self.all.get_mut(&record.subject())
            && proposal.record == *record
            && let Standing::UnderWay { tries } = proposal.standing
        {
            let at = now + backoff(config.retry_ticks, tries);
            proposal.standing = Standing::Lost { tries: tries + 1, at };
        }
    }

    /// Proposes again each record that the log has refused, once its retry delay has passed.
    pub(crate) fn again(&mut self, now: u64, effects: &mut Effects) {
        for proposal in self.all.values_mut() {
            if let Standing::Lost { tries, at } = proposal.standing
                && at <= now
            {
                proposal.standing = Standing::UnderWay { tries };
                effects.push(Effect::Propose(proposal.record.clone()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::ids::TxnId;
    use crate::record::{Decision, Reason};

    fn refuse(number: u64) -> Record {
        Record::Refuse { txn: TxnId { number, ..TxnId::default() }, reason: Reason::Fenced }
    }

    fn resolve(number: u64) -> Record {
        let txn = TxnId { number, ..TxnId::default() };
        Record::Resolve { txn, decision: Decision::Abort, known: false }
    }

    fn prepare(number: u64) -> Record {
        let (txn, ts) = (TxnId { number, ..TxnId::default() }, Default::default());
        Record::Local { txn, age: Default::default(), work: Default::default(), ts }
    }

    fn proposed(effects: &mut Effects) -> Vec<Record> {
        effects
            .drain(..)
            .filter_map(|effect| if let Effect::Propose(record) = effect { Some(record) } else { None })
            .collect()
    }

    #[test]
    fn the_window_is_bounded_and_final_records_go_first() {
        let config = Config { max_proposed: 2, ..Config::new(SiteId(1)) };
        let (mut proposals, mut effects) = (Proposals::default(), Vec::new());
        for record in [prepare(1), prepare(2), prepare(3), resolve(1), prepare(3), refuse(4)] {
            proposals.add(record, &config, &mut effects);
        }
        assert_eq!(proposed(&mut effects), [prepare(1), prepare(2)]);
        assert_eq!(proposals.len(), 5);
        for (applied, next) in [
            (prepare(2), vec![resolve(1)]),
            (prepare(3), vec![]),
            (prepare(1), vec![refuse(4)]),
            (prepare(9), vec![]),
            (resolve(1), vec![]),
        ] {
            proposals.remove(applied.subject());
            proposals.fill(&config, &mut effects);
            assert_eq!(proposed(&mut effects), next, "after {applied:?}");
        }
        assert_eq!((proposals.len(), proposals.get(refuse(4).subject())), (1, Some(&refuse(4))));
    }

    #[test]
    fn only_refused_records_are_proposed_again() {
        let config = Config { max_proposed: 2, retry_ticks: 10, ..Config::new(SiteId(1)) };
        let (mut proposals, mut effects) = (Proposals::default(), Vec::new());
        (1..4).for_each(|number| proposals.add(resolve(number), &config, &mut effects));
        assert_eq!(proposed(&mut effects), [resolve(1), resolve(2)]);
        let again: Vec<u64> = (1..=200)
            .filter(|now| {
                proposals.lost(&resolve(1), &config, *now);
                proposals.lost(&resolve(3), &config, *now);
                proposals.again(*now, &mut effects);
                proposed(&mut effects) == [resolve(1)]
            })
            .collect();
        assert_eq!(again, [11, 32, 73, 114, 155, 196], "later each time, four times as late at most");
    }

    #[test]
    fn the_list_of_askers_is_bounded() {
        let (mut proposals, mut effects) = (Proposals::default(), Vec::new());
        proposals.add(refuse(1), &Config::new(SiteId(1)), &mut effects);
        for site in 0..100 {
            proposals.ask(refuse(1).subject(), SiteId(site));
            proposals.ask(refuse(1).subject(), SiteId(0));
        }
        let askers = proposals.remove(refuse(1).subject()).map(|proposal| proposal.askers);
        assert_eq!(askers, Some((0..ASKERS as u64).map(SiteId).collect()));
    }
}
