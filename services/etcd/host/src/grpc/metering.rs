//! Runs reads and writes within the memory that their client may take.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_keyspace::LockWait;
use quorate_kv::{Command, DeleteRange, KeyRange, Meter, Op, Principal, Put, Range, State, Txn};
use quorate_node::replica::conditions::Deadline;
use quorate_storage::Store;

use super::operation::{KvResponse, Read};
use crate::keyspace::{KeyspaceReplica, StateMachine};
use quorate_etcd_memory::Reservation;

/// How often and how many times a read checks whether it still has to give way to writes.
const YIELD_INTERVAL: Duration = Duration::from_millis(2);
const MAX_YIELDS: usize = 250;

/// The other tasks of this thread do not wait for a large read. The memory bounds the number of such reads.
fn run_read<T>(is_large: bool, read: impl FnOnce() -> T) -> T {
    if is_large { tokio::task::block_in_place(read) } else { read() }
}

impl Read {
    /// Answers the read once there is memory for it. With `locks`, it also waits until the transactions that
    /// block it are decided.
    ///
    /// # Errors
    /// Fails if [`answer`](Self::answer) fails, or if a wait does.
    pub async fn answer_reserving(
        &self,
        principal: &Principal,
        group: &KeyspaceReplica,
        mut locks: Option<LockWait>,
        deadline: Deadline,
        reservation: &mut Reservation,
    ) -> Result<KvResponse, ApiError> {
        loop {
            group.yield_to_writes(reservation.is_large()).await;
            let attempt = |state: &StateMachine| {
                let is_blocked = locks.as_mut().is_some_and(|wait| self.is_blocked(wait, state));
                let is_large = reservation.is_large();
                let read = || self.answer_within(principal, group, state, reservation);
                (!is_blocked).then(|| run_read(is_large, read))
            };
            match group.read_unlocked(deadline, attempt).await?? {
                Some(response) => return Ok(response),
                None => reservation.wait(deadline.at).await?,
            }
        }
    }
}

/// The ranges whose records a write may return, in either branch.
///
/// Every replica builds the response when it applies the write, and cannot refuse it then. So the proposing
/// member reads these ranges beforehand, and reserves their present size.
#[derive(Default)]
pub struct Returned {
    pub ranges: Vec<Range>,
    /// The bytes that these ranges may return of the transaction's own puts.
    new_bytes: usize,
}

impl Returned {
    pub fn by(command: &Command) -> Returned {
        let mut returned = Returned::default();
        match command {
            Command::Put(put) => returned.add_put(put),
            Command::DeleteRange(delete) => returned.add_delete(delete),
            Command::Txn(txn) => returned.add_txn(txn, &mut Vec::new()),
            _ => {}
        }
        returned
    }

    fn add_put(&mut self, put: &Put) {
        let range = || KeyRange { key: put.key.clone(), ..KeyRange::default() };
        self.ranges.extend(put.prev_kv.then(|| Range { range: range(), ..Range::default() }));
    }

    fn add_delete(&mut self, delete: &DeleteRange) {
        self.ranges.extend(delete.prev_kv.then(|| Range { range: delete.range.clone(), ..Range::default() }));
    }

    /// `puts` collects the puts so far, in all branches.
    fn add_txn<'t>(&mut self, txn: &'t Txn, puts: &mut Vec<&'t Put>) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Range(range) => {
                    self.ranges.push(range.clone());
                    let covered = puts.iter().filter(|put| range.range.contains(&put.key));
                    self.new_bytes += covered.map(|put| put.key.len() + put.value.len()).sum::<usize>();
                }
                Op::Put(put) => {
                    self.add_put(put);
                    puts.push(put);
                }
                Op::DeleteRange(delete) => self.add_delete(delete),
                Op::Txn(nested) => self.add_txn(nested, puts),
                Op::Empty => {}
            }
        }
    }

    /// Returns false if `meter` refuses the memory. A range with an error returns no records.
    pub fn measure(&self, state: &State<Store>, meter: &mut dyn Meter) -> bool {
        meter.take(self.new_bytes, 0)
            && self.ranges.iter().all(|range| !matches!(state.range_within(range, meter), Ok(None)))
    }
}

impl KeyspaceReplica {
    /// Waits while a writer waits for other readers, since taking the lock would then block this thread. A
    /// large read also waits for the committed entries, or only one batch would be applied between two reads.
    async fn yield_to_writes(&self, is_large: bool) {
        let committed = self.replica.committed.load(Ordering::Relaxed);
        for _ in 0..MAX_YIELDS {
            let is_writer_waiting = self.state.try_read().is_none() && !self.state.is_locked_exclusive();
            let is_behind = is_large && self.replica.applied.load(Ordering::Relaxed) < committed;
            if !is_writer_waiting && !is_behind {
                return;
            }
            tokio::time::sleep(YIELD_INTERVAL).await;
        }
    }

    /// Waits until there is memory for the records that a write may return.
    ///
    /// # Errors
    /// Fails if the principal may not execute the write, or if the wait fails.
    pub async fn reserve_response(
        &self,
        principal: &Principal,
        command: &Command,
        deadline: Deadline,
        reservation: &mut Reservation,
    ) -> Result<(), ApiError> {
        let returned = Returned::by(command);
        if returned.ranges.is_empty() {
            return Ok(());
        }
        self.yield_to_writes(false).await;
        self.check_permission(principal, command)?;
        while !run_read(reservation.is_large(), || returned.measure(&self.state.read(), reservation)) {
            reservation.wait(deadline.at).await?;
            self.yield_to_writes(reservation.is_large()).await;
        }
        Ok(())
    }
}
