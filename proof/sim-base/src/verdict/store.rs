//! The simulator's checks of keyspaces. When a log entry is first applied at any replica, its changes are
//! recorded. The checks compare what clients saw with these changes. The properties StateHash and
//! CommittedStable ensure that all other replicas made the same changes.
//!
//! Besides the properties of `quorate-checker`, this module checks the following:
//!
//! | property | |
//! |---|---|
//! | LeaseNotEarly | no lease is revoked before it expires on the fastest clock |
//! | Quota | a replica proposes no put that would exceed the quota, and none during a `NOSPACE` alarm |
//! | Atomicity | a transaction writes in all its keyspaces or in none, and in all if its client saw success |
//! | CommitVisible | a later request for one of the transaction's keys sees its effect |

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checker::events::{self, Change, Event};
use quorate_checker::history::{Call, Completion, Operation};
use quorate_checker::watch::{self, Stream};
use quorate_checker::{Violation, acknowledged, linearizable, replay, revision_order};
use quorate_group::GroupId;
use quorate_keyspace::Output;
use quorate_kv::{Command, LeaseId, MemoryStorage, Record, State, Storage};

use super::checks::Checks;
use super::rights::Rights;
use crate::settings::swarm::FASTEST_PERMILLE;

/// The history of one keyspace.
#[derive(Default)]
pub struct History {
    /// The operations on keys that only clients change.
    pub operations: Vec<Operation>,
    /// The operations on keys that are attached to a lease, and so are deleted when the lease ends.
    pub leased: Vec<Operation>,
    pub streams: Vec<Stream>,
    pub rights: Rights,
    events: Vec<Event>,
    /// The earliest time at which each lease may end.
    leases: BTreeMap<LeaseId, u64>,
}

/// A transaction that puts the same key and value into several keyspaces.
pub struct Transaction {
    pub groups: Vec<GroupId>,
    pub key: Bytes,
    pub value: Bytes,
    /// The logical timestamp at which the client was told that the transaction had committed its puts.
    pub told: Option<u64>,
}

/// Converts a put or delete event of the store to the checker's type.
pub fn recorded_event(event: &quorate_kv::Event) -> Event {
    let change = match &event.record {
        Record::Put(kv) => Change::Put {
            value: kv.value.clone(),
            create_revision: kv.create_revision as u64,
            version: kv.version as u64,
        },
        Record::Tombstone { .. } => Change::Delete,
    };
    Event { revision: event.revision.main as u64, key: event.record.key().clone(), change }
}

impl History {
    /// Returns the keyspace's newest revision.
    pub fn revision(&self) -> u64 {
        self.events.last().map_or(1, |event| event.revision)
    }

    fn lease_command(&mut self, command: &Command, now: u64, clock_us: u64) -> Result<(), Violation> {
        if let Command::LeaseGrant { id, ttl } = command {
            let ttl_us = (*ttl).max(0) as u64 * 1000 * FASTEST_PERMILLE;
            self.leases.insert(*id, now + ttl_us.saturating_sub(clock_us));
        }
        if let Command::LeaseRevoke { id } = command
            && let Some(due) = self.leases.remove(id).filter(|due| *due > now)
        {
            return Err(Violation::new(
                "LeaseNotEarly",
                format!("lease {id} was revoked {} us before it expired", due - now),
            ));
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), Violation> {
        // A read without a reply has no effect and shows nothing, so drop it.
        self.operations.retain(|operation| {
            !matches!(operation.call, Call::Get { .. }) || operation.outcome != Completion::Ambiguous
        });
        let all: Vec<Operation> = self.operations.iter().chain(&self.leased).cloned().collect();
        events::check(&self.events)?;
        revision_order::check(&self.operations)?;
        acknowledged::check(&all, &self.events)?;
        replay::check(&self.operations, &self.events)?;
        linearizable::check(&self.operations)?;
        self.streams.iter().try_for_each(|stream| watch::check(stream, &self.events))
    }
}

impl Transaction {
    /// Returns the groups in which the transaction has written, with the revisions.
    fn written(&self, stores: &BTreeMap<GroupId, History>) -> Vec<(&GroupId, u64)> {
        let has_value =
            |event: &&Event| matches!(&event.change, Change::Put { value, .. } if *value == self.value);
        let revision = |group| Some((group, stores[group].events.iter().find(has_value)?.revision));
        self.groups.iter().filter_map(revision).collect()
    }

    fn check_atomic(&self, stores: &BTreeMap<GroupId, History>) -> Result<(), Violation> {
        let (Transaction { groups, value, told, .. }, written) = (self, self.written(stores));
        if written.len() < groups.len() && (told.is_some() || !written.is_empty()) {
            let detail = format!(
                "{value:?} was for the groups {groups:?}; those that have it, with revisions: {written:?}"
            );
            return Err(Violation::new("Atomicity", detail));
        }
        Ok(())
    }

    fn check_visible(&self, stores: &BTreeMap<GroupId, History>) -> Result<(), Violation> {
        let Transaction { key, value, told, .. } = self;
        for (group, revision) in self.written(stores) {
            let is_later = |operation: &&Operation| {
                told.is_some_and(|told| operation.invoked > told) && operation.call.key() == key
            };
            let misses = |operation: &&Operation| {
                operation.answer().is_some_and(|answer| answer.revision() < revision)
            };
            if let Some(operation) = stores[group].operations.iter().filter(is_later).find(misses) {
                let detail = format!(
                    "group {group}: {value:?}, of revision {revision}, was acknowledged before {operation}"
                );
                return Err(Violation::new("CommitVisible", detail));
            }
        }
        Ok(())
    }
}

impl Checks {
    pub fn store(&mut self, group: GroupId) -> &mut History {
        self.stores.entry(group).or_default()
    }

    /// Records that a client sends a request. Returns the indexes of its operations in the history.
    pub fn invoke(&mut self, group: GroupId, client: u64, calls: Vec<Call>) -> Vec<usize> {
        let invoked = self.next_timestamp();
        let operations = &mut self.store(group).operations;
        let first = operations.len();
        operations.extend(calls.into_iter().map(|call| Operation {
            client,
            invoked,
            answered: u64::MAX,
            call,
            outcome: Completion::Ambiguous,
        }));
        (first..operations.len()).collect()
    }

    /// Checks the property `Quota`: a replica with this state and this quota must not admit a put that
    /// exceeds the quota, or any put during an alarm.
    pub fn admitted(&mut self, state: &State<MemoryStorage>, quota: Option<u64>, command: &Command) {
        let Command::Put(put) = command else { return };
        let bytes = state.storage().size().in_use + (put.key.len() + put.value.len()) as u64;
        let alarms = &state.meta().maintenance;
        if alarms.is_some() || quota.is_some_and(|quota| bytes > quota) {
            self.fail(
                "Quota",
                format!(
                    "a put is admitted that makes {bytes} bytes of {quota:?}, with the alarms {alarms:?}"
                ),
            );
        }
    }

    /// Adds the result of applying the entry at `index` to the keyspace's history, and checks leases and
    /// permissions. Called only for the first replica that applies the entry.
    pub fn first_output(&mut self, group: GroupId, index: u64, output: &Output, now: u64) {
        let (clock_us, history) = (self.clock_us, self.store(group));
        match output {
            Output::Executed(executed, _) => {
                history.events.extend(executed.applied.events.iter().map(recorded_event));
                let leases =
                    clock_us.map_or(Ok(()), |us| history.lease_command(&executed.request.command, now, us));
                let verdict = leases.and(history.rights.executed(index, executed));
                self.check(verdict);
            }
            Output::Events(_, events) => history.events.extend(events.iter().map(recorded_event)),
            _ => {}
        }
    }

    /// Checks the histories at the end of a run.
    pub fn check_history(&mut self) {
        // Check atomicity first: a transaction that is missing from one keyspace also breaks that keyspace's
        // history, and that violation would hide the cause.
        let verdict = (self.transactions.iter().try_for_each(|txn| txn.check_atomic(&self.stores)))
            .and_then(|()| self.stores.values_mut().try_for_each(History::check))
            .and_then(|()| self.transactions.iter().try_for_each(|txn| txn.check_visible(&self.stores)));
        self.check(verdict);
    }
}
