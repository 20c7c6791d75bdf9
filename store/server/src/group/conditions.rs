//! Waiting until something is true of a group: a revision has arrived, a transaction is decided, a compaction is complete.
//!
//! Every such wait has a deadline that its caller knows, and ends when the group stops. A client that goes away drops it.

use std::time::Duration;

use quorate_api::ApiError;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Group;
use super::requests::Deadline;

/// How often to look for what comes without an entry: a checkpoint, a step of a compaction.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl Group {
    /// Wait until a condition is met. It is checked whenever entries have been applied, and from time to time.
    ///
    /// # Errors
    /// The deadline has passed, or the group stops.
    pub async fn wait_until(
        &self,
        deadline: Deadline,
        mut is_met: impl FnMut() -> bool,
    ) -> Result<(), ApiError> {
        loop {
            // From here on it knows of changes, so that none is missed.
            let changed = self.changed.notified();
            if is_met() {
                return Ok(());
            }
            self.check_waiting(deadline)?;
            let _ = timeout_at(deadline.at.min(Instant::now() + CHECK_INTERVAL), changed).await;
        }
    }

    /// Wait before something is tried again.
    ///
    /// # Errors
    /// The deadline has passed, or the group stops.
    pub async fn pause(&self, interval: Duration, deadline: Deadline) -> Result<(), ApiError> {
        self.check_waiting(deadline)?;
        sleep_until(deadline.at.min(Instant::now() + interval)).await;
        Ok(())
    }

    fn check_waiting(&self, deadline: Deadline) -> Result<(), ApiError> {
        if self.is_stopping() {
            return Err(ApiError::Stopped);
        }
        if Instant::now() >= deadline.at {
            return Err(self.expiry_error(deadline));
        }
        Ok(())
    }
}
