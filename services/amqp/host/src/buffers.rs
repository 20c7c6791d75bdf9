//! Bounds the memory of connections: unfinished messages, unapplied commands, unwritten replies, and the
//! bodies of deliveries. The virtual hosts share the member's account, and their connections share theirs.
//!
//! A connection that is above its share is not read, and gets no large body. If all such connections waited
//! with half a message, none would finish. So one of each virtual host at a time gets the *overdraft*, and
//! goes on anyway.

use std::sync::Arc;

use quorate_budget::{Account, Charge, Share};
use quorate_node::NodeContext;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A connection may always hold this much.
const GUARANTEED_BYTES: usize = 256 << 10;

/// A connection with the overdraft is closed when it is this far behind the minimum rate.
const OVERDRAFT_TIMEOUT_MS: u64 = 10_000;
const MIN_BYTES_PER_MS: usize = 256;

/// A connection is closed when it has been above its share for this long, unless it has or awaits the
/// overdraft.
const EXCESS_TIMEOUT_MS: u64 = 60_000;

/// The memory of the connections to one virtual host.
pub struct Buffers {
    account: Account,
    overdraft: Arc<Semaphore>,
}

/// The memory of one connection.
pub struct Allowance {
    charge: Charge,
    incoming_bytes: usize,
    /// The next delivery is too large for the share.
    is_body_refused: bool,
    /// For how long the connection has been above its share, and how far its overdraft is behind.
    excess_ms: Option<u64>,
    overdraft: Option<(OwnedSemaphorePermit, u64)>,
    overdrafts: Arc<Semaphore>,
}

pub fn account_of_member(node: &NodeContext) -> Account {
    node.accounts.open("amqp_buffer_bytes", node.config.memory_limit().bytes_for(Share::AmqpBuffers))
}

impl Buffers {
    pub fn new(of_member: &Account) -> Buffers {
        Buffers { account: of_member.child(0), overdraft: Arc::new(Semaphore::new(1)) }
    }

    pub fn allowance(&self) -> Allowance {
        Allowance {
            charge: self.account.child(GUARANTEED_BYTES).charge(0),
            incoming_bytes: 0,
            is_body_refused: false,
            excess_ms: None,
            overdraft: None,
            overdrafts: Arc::clone(&self.overdraft),
        }
    }
}

impl Allowance {
    /// `incoming_bytes` is the part of `bytes` that the client has sent.
    pub fn update(&mut self, bytes: usize, incoming_bytes: usize) {
        self.charge.resize(bytes);
        self.incoming_bytes = incoming_bytes;
        self.excess_ms = (self.charge.account().room() == 0).then(|| self.excess_ms.unwrap_or(0));
        if !self.is_above_share() && !self.is_body_refused {
            self.overdraft = None;
        }
    }

    pub fn is_above_share(&self) -> bool {
        self.excess_ms.is_some()
    }

    pub fn can_read(&self) -> bool {
        !self.is_above_share() || self.incoming_bytes < GUARANTEED_BYTES || self.overdraft.is_some()
    }

    /// Returns true if a message of this size may be read for a delivery now. It counts until the next
    /// update.
    pub fn admit_body(&mut self, bytes: usize) -> bool {
        self.is_body_refused =
            bytes > GUARANTEED_BYTES && self.overdraft.is_none() && !self.charge.try_grow(bytes);
        !self.is_body_refused
    }

    /// Lets the next connection have the overdraft, unless this one needs it to finish what it receives.
    pub fn yield_overdraft(&mut self) {
        self.overdraft.take_if(|_| self.incoming_bytes < GUARANTEED_BYTES);
    }

    pub fn needs_overdraft(&self) -> bool {
        self.overdraft.is_none() && (self.is_body_refused || !self.can_read())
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

    pub fn on_read(&mut self, bytes: usize) {
        if let Some((_, behind_ms)) = &mut self.overdraft {
            *behind_ms = behind_ms.saturating_sub((bytes / MIN_BYTES_PER_MS) as u64);
        }
    }

    /// Lets time pass. Returns true if the connection must be closed, because it has kept memory from others
    /// for too long.
    pub fn tick(&mut self, elapsed_ms: u64) -> bool {
        let is_waiting = self.needs_overdraft();
        let (ms, timeout_ms) = match (&mut self.overdraft, &mut self.excess_ms) {
            (Some((_, ms)), _) => (ms, OVERDRAFT_TIMEOUT_MS),
            (None, Some(ms)) if !is_waiting => (ms, EXCESS_TIMEOUT_MS),
            _ => return false,
        };
        *ms += elapsed_ms;
        let is_overdue = *ms >= timeout_ms;
        if is_overdue {
            self.charge.account().count_eviction();
        }
        is_overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_large_message_at_a_time_exceeds_the_limit_and_small_ones_pass() {
        let buffers = Buffers::new(&Account::root(1 << 20));
        let [mut first, mut second, mut small] = [(); 3].map(|()| buffers.allowance());
        first.update(2 << 20, 2 << 20);
        second.update(1 << 20, 1 << 20);
        small.update(1 << 10, 1 << 10);
        assert_eq!([&first, &second, &small].map(Allowance::can_read), [false, false, true]);

        first.overdraw(first.overdraft().await);
        first.yield_overdraft();
        assert!(first.can_read());
        assert_eq!(buffers.overdraft.available_permits(), 0);
        for _ in 0..100 {
            assert!(!first.tick(1_000) && !second.tick(1_000), "progress is being made");
            first.on_read(1_000 * MIN_BYTES_PER_MS);
        }
        let overdue = [&mut first, &mut second, &mut small].map(|it| it.tick(OVERDRAFT_TIMEOUT_MS));
        assert_eq!(overdue, [true, false, false]);

        first.update(0, 0);
        second.overdraw(second.overdraft().await);
        assert!(second.can_read() && !first.tick(EXCESS_TIMEOUT_MS));
    }

    #[tokio::test]
    async fn large_bodies_take_turns_beyond_the_share() {
        let buffers = Buffers::new(&Account::root(8 << 20));
        let mut consumers = [(); 3].map(|()| buffers.allowance());
        assert_eq!(consumers.each_mut().map(|it| it.admit_body(3 << 20)), [true, false, false]);
        let [_, second, third] = &mut consumers;
        assert!(third.needs_overdraft() && third.can_read());
        second.overdraw(second.overdraft().await);
        assert!(second.admit_body(3 << 20));
        second.update(3 << 20, 0);
        assert_eq!(buffers.overdraft.available_permits(), 0);
        second.yield_overdraft();
        assert_eq!(buffers.overdraft.available_permits(), 1);
    }

    #[tokio::test]
    async fn each_virtual_host_has_an_overdraft_of_its_own() {
        let account = Account::root(1 << 20);
        for allowance in &mut [(); 2].map(|()| Buffers::new(&account).allowance()) {
            allowance.update(12 << 20, 12 << 20);
            assert_eq!(allowance.overdrafts.available_permits(), 1);
            allowance.overdraw(allowance.overdraft().await);
        }
    }
}
