//! Tracks open connections, and tells them when to close.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use quorate_budget::{Busy, Client, Slot};
use tokio::sync::{mpsc, watch};

/// A guard held by each port and connection. `Drain::close` waits until all guards have been dropped.
#[derive(Clone, Debug)]
pub struct DrainGuard {
    closing: watch::Receiver<bool>,
    held: mpsc::Sender<Infallible>,
    /// The connection's permit, which counts against the port's connection limit.
    slot: Option<Arc<Slot>>,
    _busy: Option<Arc<Busy>>,
}

impl DrainGuard {
    pub fn downgrade(&self) -> WeakDrainGuard {
        WeakDrainGuard { closing: self.closing.clone(), open: self.held.downgrade() }
    }

    /// Returns a guard for a connection. The guard holds the connection's permit, `slot`, until the
    /// connection ends.
    pub fn with_slot(&self, slot: Slot) -> DrainGuard {
        DrainGuard { slot: Some(Arc::new(slot)), ..self.clone() }
    }

    /// Keeps `busy` until the connection ends, so that the connection never counts as idle.
    pub fn hold(&mut self, busy: Busy) {
        self._busy = Some(Arc::new(busy));
    }

    /// Returns the `Client` to which the budget charges this connection. If the guard has no slot in a port's
    /// connection limit, returns a new client that does not count against any such limit.
    pub fn client(&self) -> Client {
        self.slot.as_ref().map_or_else(Client::default, |slot| slot.client().clone())
    }

    /// Completes when draining begins. The holder of this guard must then close its port or connection.
    pub async fn closing(&mut self) {
        // An error means that the `Drain` has been dropped, which also counts as a signal to close.
        let client = self.client();
        tokio::select! {
            _ = self.closing.wait_for(|&closing| closing) => {}
            () = client.ended() => {}
        }
    }

    /// Runs a connection to its end. If draining begins first, calls `shut_down` to start the connection's
    /// graceful shutdown, and keeps running it.
    pub async fn run<C: Future>(&mut self, connection: C, shut_down: impl FnOnce(Pin<&mut C>)) -> C::Output {
        let mut connection = pin!(connection);
        tokio::select! {
            // Poll the connection first, so that it reads any request that has already arrived before
            // `shut_down` is called.
            biased;
            result = &mut connection => result,
            () = self.closing() => {
                shut_down(connection.as_mut());
                connection.await
            }
        }
    }
}

/// A weak handle that can be upgraded to a [`DrainGuard`] as long as another guard exists. Draining does not
/// wait for weak handles.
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

/// Tells all holders of a [`DrainGuard`] to close, and waits for them.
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
    /// Tells all holders of a `DrainGuard` to close their ports or connections, and waits for them. Returns
    /// false if some are still open after `timeout`.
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
