//! Which connections are open, and that they are to end.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use quorate_budget::{Busy, Client, Slot};
use tokio::sync::{mpsc, watch};

/// Held by everything that must end before the ports are closed.
#[derive(Clone, Debug)]
pub struct DrainGuard {
    closing: watch::Receiver<bool>,
    held: mpsc::Sender<Infallible>,
    /// The room that a connection takes.
    slot: Option<Arc<Slot>>,
    _busy: Option<Arc<Busy>>,
}

impl DrainGuard {
    pub fn downgrade(&self) -> WeakDrainGuard {
        WeakDrainGuard { closing: self.closing.clone(), open: self.held.downgrade() }
    }

    /// For a connection that takes this room until it has ended.
    pub fn with_slot(&self, slot: Slot) -> DrainGuard {
        DrainGuard { slot: Some(Arc::new(slot)), ..self.clone() }
    }

    /// The connection counts as busy until it has ended.
    pub fn hold(&mut self, busy: Busy) {
        self._busy = Some(Arc::new(busy));
    }

    /// Of a connection with a slot; otherwise one that no bound knows.
    pub fn client(&self) -> Client {
        self.slot.as_ref().map_or_else(Client::default, |slot| slot.client().clone())
    }

    /// Completes when the holder is to end.
    pub async fn closing(&mut self) {
        // An error means that nobody is left to say so.
        let _ = self.closing.wait_for(|&closing| closing).await;
    }

    /// Run a connection to its end. If the holder is to end before, `shut_down` tells the connection so.
    pub async fn run<C: Future>(&mut self, connection: C, shut_down: impl FnOnce(Pin<&mut C>)) -> C::Output {
        let mut connection = pin!(connection);
        tokio::select! {
            // The connection first: it must know of a request that has begun.
            biased;
            result = &mut connection => result,
            () = self.closing() => {
                shut_down(connection.as_mut());
                connection.await
            }
        }
    }
}

/// Makes a [`DrainGuard`] as long as there are others. Nobody waits for it.
#[derive(Clone, Debug)]
pub struct WeakDrainGuard {
    closing: watch::Receiver<bool>,
    open: mpsc::WeakSender<Infallible>,
}

impl WeakDrainGuard {
    pub fn open(&self) -> Option<DrainGuard> {
        Some(DrainGuard {
            closing: self.closing.clone(),
            held: self.open.upgrade()?,
            slot: None,
            _busy: None,
        })
    }
}

/// Ends all holders of a [`DrainGuard`].
#[derive(Debug)]
pub struct Drain {
    closing: watch::Sender<bool>,
    open: mpsc::Receiver<Infallible>,
}

pub fn open() -> (Drain, DrainGuard) {
    let (closing, is_closing) = watch::channel(false);
    let (held, open) = mpsc::channel(1);
    (Drain { closing, open }, DrainGuard { closing: is_closing, held, slot: None, _busy: None })
}

impl Drain {
    /// Tell all holders to end, and wait for them. Returns false if some have not after `timeout`.
    pub async fn close(&mut self, timeout: Duration) -> bool {
        self.closing.send_replace(true);
        tokio::time::timeout(timeout, self.open.recv()).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn closing_waits_for_every_holder() {
        let (mut closer, mut first) = open();
        let second = first.clone();
        let ended = tokio::spawn(async move { first.closing().await });
        assert!(!closer.close(Duration::from_millis(20)).await, "the second does not end");
        ended.await.expect("the first was told");
        drop(second);
        assert!(closer.close(Duration::from_secs(5)).await);
    }
}
