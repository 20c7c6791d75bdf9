//! The end of a node in order, as its parts see it.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

/// First clients are asked to leave, and what they have requested is still answered. Then everything ends.
#[derive(Debug)]
pub struct Shutdown {
    is_draining: watch::Sender<bool>,
    is_stopping: AtomicBool,
}

impl Default for Shutdown {
    fn default() -> Self {
        Shutdown { is_draining: watch::Sender::new(false), is_stopping: AtomicBool::new(false) }
    }
}

impl Shutdown {
    /// From now on the listeners accept nothing, connections say GOAWAY, and streams end. Calls are answered.
    pub fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Completes once [`drain`](Self::drain) was called.
    pub async fn draining(&self) {
        // An error would mean that the sender, which is `self`, is gone.
        let _ = self.is_draining.subscribe().wait_for(|is_draining| *is_draining).await;
    }

    pub fn is_draining(&self) -> bool {
        *self.is_draining.borrow()
    }

    /// From now on requests fail.
    pub fn stop(&self) {
        self.drain();
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }
}
