//! Tells whether a member is ready to serve clients.

use tokio::sync::watch;

/// Signals that the member may serve clients. A restarted member is ready only once it has reapplied all
/// entries that it had applied before the restart, because clients may have seen their effects.
#[derive(Debug)]
pub struct Readiness(watch::Sender<bool>);

impl Default for Readiness {
    fn default() -> Self {
        Readiness(watch::Sender::new(false))
    }
}

impl Readiness {
    /// Marks the member as ready to serve clients.
    pub fn set(&self) {
        self.0.send_replace(true);
    }

    pub fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Completes once [`set`](Self::set) was called.
    pub async fn wait(&self) {
        // Waiting fails only if the channel's sender is dropped, and `self` holds that sender.
        let _ = self.0.subscribe().wait_for(|is_ready| *is_ready).await;
    }
}
