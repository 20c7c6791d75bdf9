//! The moment from which a node serves clients.

use tokio::sync::watch;

/// Clients may have seen everything that the node had applied before it ended. So it serves them only once it has applied that
/// again.
#[derive(Debug)]
pub struct Readiness(watch::Sender<bool>);

impl Default for Readiness {
    fn default() -> Self {
        Readiness(watch::Sender::new(false))
    }
}

impl Readiness {
    /// From now on clients are served.
    pub fn set(&self) {
        self.0.send_replace(true);
    }

    pub fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Completes once [`set`](Self::set) was called.
    pub async fn wait(&self) {
        // An error would mean that the sender, which is `self`, is gone.
        let _ = self.0.subscribe().wait_for(|is_ready| *is_ready).await;
    }
}
