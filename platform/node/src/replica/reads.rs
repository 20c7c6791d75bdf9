//! Linearizable reads, and how up to date a replica's state is.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::RequestError;

use super::conditions::{Deadline, Waited, wait_for};
use super::{Replica, ticks};

impl Replica {
    /// Like [`confirm_read_by`](Self::confirm_read_by), with the default deadline. For the member's own
    /// requests.
    pub async fn confirm_read(&self) -> Result<(), RequestError> {
        self.confirm_read_by(self.deadline(None)).await
    }

    /// Waits until a read of this member's state is linearizable.
    ///
    /// # Errors
    /// Fails if the read cannot be confirmed by the deadline.
    pub async fn confirm_read_by(&self, deadline: Deadline) -> Result<(), RequestError> {
        let waiter = self.reads.register(0).ok_or(RequestError::Overloaded)?;
        let begun = now_ms();
        self.orderer().read(quorate_protocol::ReadId(waiter.number()));
        let waited = wait_for(deadline, waiter.wait()).await;
        self.read_result(waited, deadline)?;
        self.current_at.fetch_max(begun + 1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns true if this member has reapplied all entries that it had applied before its restart. Until
    /// then, its state may be older than what clients have seen.
    pub fn has_caught_up(&self) -> bool {
        match self.first {
            None => self.node.readiness.is_set(),
            Some(_) => self.current_at.load(Ordering::Relaxed) != 0,
        }
    }

    /// Performs a linearizable read, unless [`has_caught_up`](Self::has_caught_up) is already true. For
    /// groups other than the first, this is called only when a client first uses the replica. Calling it at
    /// startup would wake thousands of quiescent groups.
    ///
    /// # Errors
    /// Fails if, for example, the group has no majority.
    pub async fn catch_up(&self) -> Result<(), RequestError> {
        if self.has_caught_up() { Ok(()) } else { self.confirm_read().await }
    }

    /// Returns how long ago this member's state was last known to be current, or `None` if it never was.
    pub fn lag(&self) -> Option<Duration> {
        let current_at = self.current_at.load(Ordering::Relaxed).checked_sub(1)?;
        Some(Duration::from_millis(now_ms().saturating_sub(current_at)))
    }

    /// Converts `waited`, the outcome of waiting for a linearizable read to be confirmed, into the result for
    /// the client. `Waited::Done(true)` means that the read was confirmed.
    ///
    /// # Errors
    /// Fails if the read was not confirmed.
    pub fn read_result(&self, waited: Waited<bool>, deadline: Deadline) -> Result<(), RequestError> {
        let error = match waited {
            Waited::Done(true) => return Ok(()),
            Waited::Stopped => return Err(RequestError::Stopped),
            Waited::Done(false) => self.timeout_error(),
            Waited::Expired => self.expiry_error(deadline),
        };
        self.node.metrics.reads_failed.inc();
        Err(error)
    }
}

fn now_ms() -> u64 {
    ticks::now().as_millis() as u64
}
