//! Waits for a condition on a group's state, for example that a revision has been applied, a transaction is
//! decided, or a compaction is complete.
//!
//! Every such wait has a deadline, which the caller passes in. A wait also ends when the group stops, and it
//! is dropped if its client goes away.

use std::time::Duration;

use super::RequestError;
use tokio::time::{Instant, timeout_at};

use super::Replica;

/// The time at which a request times out.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    pub at: Instant,
    /// True if the client has set the deadline; false if it is the server's own limit.
    pub is_clients: bool,
}

/// How waiting for an outcome ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waited<T> {
    Done(T),
    /// The replica or its member is stopping.
    Stopped,
    /// The deadline passed.
    Expired,
}

pub async fn wait_for<T>(deadline: Deadline, outcome: impl Future<Output = Option<T>>) -> Waited<T> {
    match tokio::time::timeout_at(deadline.at, outcome).await {
        Ok(Some(value)) => Waited::Done(value),
        Ok(None) => Waited::Stopped,
        Err(_) => Waited::Expired,
    }
}

impl Replica {
    /// Returns the deadline of a request that starts now. `timeout` is the longest time that the client will
    /// wait.
    pub fn deadline(&self, timeout: Option<Duration>) -> Deadline {
        let limit = self.node.request_timeout();
        let (timeout, is_clients) = match timeout {
            Some(timeout) if timeout < limit => (timeout, true),
            _ => (limit, false),
        };
        Deadline { at: Instant::now() + timeout, is_clients }
    }

    /// Returns the error for a request whose deadline has passed.
    pub fn expiry_error(&self, deadline: Deadline) -> RequestError {
        match deadline.is_clients {
            true => RequestError::DeadlineExceeded,
            false => self.timeout_error(),
        }
    }

    /// Returns the error for a request that took too long. The error names the likely cause, if one is known.
    pub fn timeout_error(&self) -> RequestError {
        let window_ms = self.node.request_timeout().as_millis() as u64;
        let peers = &self.node.peers;
        if peers.link_count() > 0 && peers.connected() == 0 {
            RequestError::TimeoutConnectionLost
        } else if self.leadership.lost_within(window_ms, self.node.now_ms()) {
            RequestError::TimeoutLeaderFailure
        } else {
            RequestError::Timeout
        }
    }

    /// Waits until `is_met` returns true. `is_met` is called again whenever entries have been applied, a
    /// compaction has advanced or a checkpoint has been written.
    ///
    /// # Errors
    /// Fails if the deadline passes or the group stops.
    pub async fn wait_until(
        &self,
        deadline: Deadline,
        mut is_met: impl FnMut() -> bool,
    ) -> Result<(), RequestError> {
        loop {
            // Subscribe before checking the condition, so that no change is missed.
            let changed = self.changed.notified();
            if is_met() {
                return Ok(());
            }
            self.check_waiting(deadline)?;
            let _ = timeout_at(deadline.at, changed).await;
        }
    }

    /// Waits before a retry: until the leader changes, but no longer than `interval`.
    ///
    /// # Errors
    /// Fails if the deadline has passed or the group is stopping.
    pub async fn pause(&self, interval: Duration, deadline: Deadline) -> Result<(), RequestError> {
        self.check_waiting(deadline)?;
        let _ =
            timeout_at(deadline.at.min(Instant::now() + interval), self.leadership.changed.notified()).await;
        Ok(())
    }

    fn check_waiting(&self, deadline: Deadline) -> Result<(), RequestError> {
        if self.is_stopping() {
            return Err(RequestError::Stopped);
        }
        if Instant::now() >= deadline.at {
            return Err(self.expiry_error(deadline));
        }
        Ok(())
    }
}
