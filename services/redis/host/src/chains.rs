//! Numbers the [returns](crate::returns) of popped elements.
//!
//! A *chain* begins a return only when the one before has ended, so a shard need only remember each chain's
//! highest number. Each shard has its own chains, so that one that is down holds up no other.

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// How many returns of one member may be under way to one shard.
const MAX_CHAINS: usize = 16;

pub struct Chains {
    permits: Semaphore,
    /// The id and the last number of each chain that is not in use.
    idle: Mutex<Vec<(u64, u64)>>,
}

impl Default for Chains {
    fn default() -> Chains {
        Chains { permits: Semaphore::new(MAX_CHAINS), idle: Mutex::default() }
    }
}

impl Chains {
    /// Runs `send` with the id of a chain, which may be `new_id`, and its next number.
    pub async fn extend<F: Future<Output = ()>>(&self, new_id: u64, send: impl FnOnce(u64, u64) -> F) {
        let _permit = self.permits.acquire().await;
        let (id, last) = self.idle.lock().pop().unwrap_or((new_id, 0));
        send(id, last + 1).await;
        self.idle.lock().push((id, last + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_chain_goes_on_only_when_its_last_return_has_ended() {
        let chains = Chains::default();
        let sent = Mutex::new(Vec::new());
        let send = |chain, number| {
            sent.lock().push((chain, number));
            tokio::task::yield_now()
        };
        tokio::join!(chains.extend(7, send), chains.extend(8, send));
        assert_eq!(*sent.lock(), [(7, 1), (8, 1)]);
        chains.extend(9, send).await;
        assert!(matches!(sent.lock()[2], (7 | 8, 2)));
    }
}
