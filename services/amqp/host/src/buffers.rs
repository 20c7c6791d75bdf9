//! Bounds the memory of all connections: unfinished messages, unapplied commands, and unwritten replies.
//!
//! A connection that is above its share is not read. If all such connections waited with half a message, none
//! would finish. So one of them at a time gets the *overdraft*, and is read anyway.

use std::sync::Arc;

use quorate_budget::{Account, Charge, Share};
use quorate_node::NodeContext;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A connection may always hold this much.
const GUARANTEED_BYTES: usize = 256 << 10;

/// A connection is closed when it has had the overdraft, or has been above its share, for this long.
const OVERDRAFT_TIMEOUT_MS: u64 = 10_000;
const EXCESS_TIMEOUT_MS: u64 = 60_000;

pub struct Buffers {
    account: Account,
    overdraft: Arc<Semaphore>,
}

/// The memory of one connection.
pub struct Allowance {
    charge: Charge,
    incoming_bytes: usize,
    /// For how long the connection has been above its share, and for how long it has had the overdraft.
    excess_ms: Option<u64>,
    overdrafts: Arc<Semaphore>,
    overdraft: Option<(OwnedSemaphorePermit, u64)>,
}

impl Buffers {
    pub fn of_member(node: &NodeContext) -> Buffers {
        let limit = node.config.memory_limit().bytes_for(Share::AmqpBuffers);
        Buffers::new(node.accounts.open("amqp_buffer_bytes", limit))
    }

    fn new(account: Account) -> Buffers {
        Buffers { account, overdraft: Arc::new(Semaphore::new(1)) }
    }

    pub fn allowance(&self) -> Allowance {
        Allowance {
            charge: self.account.child(GUARANTEED_BYTES).charge(0),
            incoming_bytes: 0,
            excess_ms: None,
            overdrafts: Arc::clone(&self.overdraft),
            overdraft: None,
        }
    }
}

impl Allowance {
    /// `incoming_bytes` is the part of `bytes` that the client has sent.
    pub fn update(&mut self, bytes: usize, incoming_bytes: usize) {
        self.charge.resize(bytes);
        self.incoming_bytes = incoming_bytes;
        self.excess_ms = (self.charge.account().room() == 0).then(|| self.excess_ms.unwrap_or(0));
        if !self.needs_overdraft() {
            self.overdraft = None;
        }
    }

    pub fn can_read(&self) -> bool {
        !self.needs_overdraft() || self.overdraft.is_some()
    }

    /// Returns a future for the overdraft, which keeps its place in the queue. Pass its output to
    /// [`overdraw`](Self::overdraw).
    pub fn overdraft(&self) -> impl Future<Output = Option<OwnedSemaphorePermit>> + use<> {
        let overdrafts = Arc::clone(&self.overdrafts);
        async { overdrafts.acquire_owned().await.ok() }
    }

    pub fn overdraw(&mut self, permit: Option<OwnedSemaphorePermit>) {
        self.overdraft = permit.map(|permit| (permit, 0));
    }

    /// Lets time pass. Returns true if the connection must be closed, because it has kept memory from others
    /// for too long.
    pub fn tick(&mut self, elapsed_ms: u64) -> bool {
        let overdraft = self.overdraft.as_mut().map(|(_, ms)| (ms, OVERDRAFT_TIMEOUT_MS));
        let excess = self.excess_ms.as_mut().map(|ms| (ms, EXCESS_TIMEOUT_MS));
        let mut is_overdue = false;
        for (ms, timeout_ms) in overdraft.into_iter().chain(excess) {
            *ms += elapsed_ms;
            is_overdue |= *ms >= timeout_ms;
        }
        if is_overdue {
            self.charge.account().count_eviction();
        }
        is_overdue
    }

    fn needs_overdraft(&self) -> bool {
        self.excess_ms.is_some() && self.incoming_bytes >= GUARANTEED_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_large_message_at_a_time_exceeds_the_limit_and_small_ones_pass() {
        let buffers = Buffers::new(Account::root(1 << 20));
        let [mut first, mut second, mut small] = [(); 3].map(|()| buffers.allowance());
        first.update(2 << 20, 2 << 20);
        second.update(1 << 20, 1 << 20);
        small.update(1 << 10, 1 << 10);
        assert_eq!([&first, &second, &small].map(Allowance::can_read), [false, false, true]);

        first.overdraw(first.overdraft().await);
        assert!(first.can_read());
        assert_eq!(buffers.overdraft.available_permits(), 0);
        assert_eq!(
            [&mut first, &mut second, &mut small].map(|it| it.tick(OVERDRAFT_TIMEOUT_MS)),
            [true, false, false]
        );

        first.update(0, 0);
        second.overdraw(second.overdraft().await);
        assert!(second.can_read() && !first.tick(EXCESS_TIMEOUT_MS));
    }

    #[test]
    fn a_stalled_consumer_is_read_but_closed_once_it_stays_above_its_share() {
        let buffers = Buffers::new(Account::root(4 << 20));
        let mut stalled = [(); 2].map(|()| buffers.allowance());
        stalled[0].update(1 << 20, 0);
        stalled[1].update(16 << 20, 0);
        assert_eq!(
            stalled.map(|mut it| (it.can_read(), it.tick(EXCESS_TIMEOUT_MS))),
            [(true, false), (true, true)]
        );
    }
}
