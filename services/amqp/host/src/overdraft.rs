//! The permission for one connection at a time to exceed its share of memory. Connections get it in the order
//! in which they have asked.

use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// One connection's claim on an overdraft.
pub struct Overdraft {
    semaphore: Arc<Semaphore>,
    state: State,
}

enum State {
    Unwanted,
    /// The future keeps the place in the queue.
    Awaited(Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send + Sync>>),
    Held {
        _permit: OwnedSemaphorePermit,
    },
}

impl Overdraft {
    pub fn new() -> Overdraft {
        Overdraft { semaphore: Arc::new(Semaphore::new(1)), state: State::Unwanted }
    }

    /// Returns another connection's claim on the same overdraft.
    pub fn share(&self) -> Overdraft {
        Overdraft { semaphore: Arc::clone(&self.semaphore), state: State::Unwanted }
    }

    pub fn is_held(&self) -> bool {
        matches!(self.state, State::Held { .. })
    }

    /// Returns true if the overdraft is held or awaited.
    pub fn is_wanted(&self) -> bool {
        !matches!(self.state, State::Unwanted)
    }

    /// Asks for the overdraft, unless it is held or awaited already.
    pub fn request(&mut self) {
        if !self.is_wanted() {
            self.state = State::Awaited(Box::pin(Arc::clone(&self.semaphore).acquire_owned()));
        }
    }

    /// Gives up the overdraft, or the place in its queue.
    pub fn release(&mut self) {
        self.state = State::Unwanted;
    }

    /// Completes when a request is granted. It is cancel safe.
    pub async fn granted(&mut self) {
        if let State::Awaited(acquire) = &mut self.state
            && let Ok(permit) = acquire.await
        {
            self.state = State::Held { _permit: permit };
        } else {
            std::future::pending::<()>().await;
        }
    }
}
