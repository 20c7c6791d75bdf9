//! The state through which the parts of a member learn of its graceful shutdown.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

/// The phase of a shutdown. First clients are asked to leave, while their pending requests are still
/// answered. Then everything stops.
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
    /// Starts draining: listeners accept no more connections, connections send GOAWAY, and streams end. Calls
    /// are still answered.
    pub fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Completes once [`drain`](Self::drain) was called.
    pub async fn draining(&self) {
        // Waiting fails only if the channel's sender is dropped, and `self` holds that sender.
        let _ = self.is_draining.subscribe().wait_for(|is_draining| *is_draining).await;
    }

    pub fn is_draining(&self) -> bool {
        *self.is_draining.borrow()
    }

    /// Starts the final phase of the shutdown, in which requests fail.
    pub fn stop(&self) {
        self.drain();
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }
}
