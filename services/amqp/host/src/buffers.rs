//! Bounds the memory of connections: unfinished messages, unapplied commands, unwritten replies, and the
//! bodies of deliveries. The virtual hosts share the member's account, and their connections share theirs.
//!
//! A connection that is above its share is not read, and gets no large body. If all such connections waited
//! with half a message, none would finish. So each virtual host has one [`Overdraft`] for receiving and one
//! for delivering. They are separate, because a blocked publisher must not hold up the consumers.

use quorate_budget::{Account, Charge, Share};
use quorate_node::NodeContext;

use crate::overdraft::Overdraft;

/// A connection may always hold this much.
const GUARANTEED_BYTES: usize = 256 << 10;

/// A connection is closed when its turn to receive is this far behind the minimum rate.
const TURN_TIMEOUT_MS: u64 = 10_000;
const MIN_BYTES_PER_MS: usize = 256;

/// Only this much counts as progress within one turn. It is twice the largest transaction.
const MAX_TURN_BYTES: usize = 64 << 20;

/// A connection is closed when it has been above its share for this long, not counting the time in which it
/// has an overdraft or waits for the server.
const EXCESS_TIMEOUT_MS: u64 = 60_000;

/// The memory of the connections to one virtual host.
pub struct Buffers {
    account: Account,
    receiving: Overdraft,
    delivering: Overdraft,
}

/// The bytes that a connection holds. Each field includes the next.
#[derive(Clone, Copy, Default)]
pub struct Held {
    pub bytes: usize,
    /// What the client has sent.
    pub incoming_bytes: usize,
    /// The messages and transactions that the client has yet to finish.
    pub unfinished_bytes: usize,
}

/// The memory of one connection.
pub struct Allowance {
    charge: Charge,
    held: Held,
    /// Since the last update, a delivery was too large for the share.
    is_body_refused: bool,
    /// For how long the connection has been above its share.
    excess_ms: Option<u64>,
    receiving: Overdraft,
    turn: Turn,
    delivering: Overdraft,
}

/// The progress of a connection that has the overdraft for receiving.
#[derive(Default)]
struct Turn {
    bytes: usize,
    behind_ms: u64,
    /// The client has finished its message. The turn lasts until that has been applied.
    is_complete: bool,
}

pub fn account_of_member(node: &NodeContext) -> Account {
    node.accounts.open("amqp_buffer_bytes", node.config.memory_limit().bytes_for(Share::AmqpBuffers))
}

impl Buffers {
    pub fn new(of_member: &Account) -> Buffers {
        Buffers { account: of_member.child(0), receiving: Overdraft::new(), delivering: Overdraft::new() }
    }

    pub fn allowance(&self) -> Allowance {
        Allowance {
            charge: self.account.child(GUARANTEED_BYTES).charge(0),
            held: Held::default(),
            is_body_refused: false,
            excess_ms: None,
            receiving: self.receiving.share(),
            turn: Turn::default(),
            delivering: self.delivering.share(),
        }
    }
}

impl Allowance {
    /// `is_writing` means that the client has yet to take earlier output, so no body was asked for.
    pub fn update(&mut self, held: Held, is_writing: bool) {
        self.charge.resize(held.bytes);
        self.held = held;
        self.excess_ms = (self.charge.account().room() == 0).then(|| self.excess_ms.unwrap_or(0));
        let keeps_claim = if self.delivering.is_held() { self.is_above_share() } else { is_writing };
        if std::mem::take(&mut self.is_body_refused) {
            self.delivering.request();
        } else if !keeps_claim {
            self.delivering.release();
        }

        if self.turn.is_complete && held.incoming_bytes == held.unfinished_bytes {
            self.end_turn();
        }
        let is_unfinished = held.unfinished_bytes >= GUARANTEED_BYTES;
        if self.receiving.is_held() && self.is_limited() {
            self.turn.is_complete |= !is_unfinished;
        } else if is_unfinished && self.is_limited() {
            self.receiving.request();
        } else {
            self.end_turn();
        }
    }

    fn end_turn(&mut self) {
        self.receiving.release();
        self.turn = Turn::default();
    }

    pub fn is_above_share(&self) -> bool {
        self.excess_ms.is_some()
    }

    /// Returns true if only the overdraft lets the connection be read.
    fn is_limited(&self) -> bool {
        self.is_above_share() && self.held.incoming_bytes >= GUARANTEED_BYTES
    }

    fn has_turn(&self) -> bool {
        self.receiving.is_held() && !self.turn.is_complete
    }

    pub fn can_read(&self) -> bool {
        !self.is_limited() || self.has_turn()
    }

    /// Returns true if a message of this size may be read for a delivery now. It counts until the next
    /// update.
    pub fn admit_body(&mut self, bytes: usize) -> bool {
        self.is_body_refused =
            bytes > GUARANTEED_BYTES && !self.delivering.is_held() && !self.charge.try_grow(bytes);
        !self.is_body_refused
    }

    /// Completes when the connection gets an overdraft. It is cancel safe.
    pub async fn overdrawn(&mut self) {
        tokio::select! {
            () = self.receiving.granted() => {}
            () = self.delivering.granted() => {}
        }
    }

    pub fn on_read(&mut self, bytes: usize) {
        if self.has_turn() && self.turn.bytes < MAX_TURN_BYTES {
            self.turn.bytes += bytes;
            self.turn.behind_ms = self.turn.behind_ms.saturating_sub((bytes / MIN_BYTES_PER_MS) as u64);
        }
    }

    /// Lets time pass, and hands the overdraft for delivering on. Returns true if the connection must be
    /// closed, because it has kept memory from others for too long.
    ///
    /// `is_held_back` means that the server does not read the connection, for no fault of its client.
    pub fn tick(&mut self, elapsed_ms: u64, is_held_back: bool) -> bool {
        let is_excused = is_held_back || self.delivering.is_wanted() || !self.can_read();
        if self.delivering.is_held() {
            self.delivering.release();
        }
        let is_overdue = if self.has_turn() {
            if !is_held_back || self.turn.bytes >= MAX_TURN_BYTES {
                self.turn.behind_ms += elapsed_ms;
            }
            self.turn.behind_ms >= TURN_TIMEOUT_MS
        } else if let Some(excess_ms) = self.excess_ms.as_mut().filter(|_| !is_excused) {
            *excess_ms += elapsed_ms;
            *excess_ms >= EXCESS_TIMEOUT_MS
        } else {
            false
        };
        if is_overdue {
            self.charge.account().count_eviction();
        }
        is_overdue
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    const MIB: usize = 1 << 20;

    fn connections<const N: usize>(limit_bytes: usize) -> [Allowance; N] {
        let buffers = Buffers::new(&Account::root(limit_bytes));
        [(); N].map(|()| buffers.allowance())
    }

    impl Allowance {
        fn receive(&mut self, incoming_bytes: usize, unfinished_bytes: usize) {
            self.update(Held { bytes: incoming_bytes, incoming_bytes, unfinished_bytes }, false);
        }

        fn gets_overdraft(&mut self) -> bool {
            pin!(self.overdrawn()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        }

        /// Returns the seconds after which a client that sends at this rate is closed, within an hour.
        fn seconds_until_closed(&mut self, bytes_per_second: usize, is_held_back: bool) -> Option<usize> {
            (1..=3_600).find(|_| {
                let is_overdue = self.tick(1_000, is_held_back);
                self.on_read(bytes_per_second);
                is_overdue
            })
        }
    }

    /// Returns a publisher that has the overdraft, and one that waits for it.
    fn two_large_messages() -> [Allowance; 2] {
        let [mut first, mut second] = connections(MIB);
        first.receive(2 * MIB, 2 * MIB);
        second.receive(MIB, MIB);
        assert!(!first.can_read() && first.gets_overdraft() && !second.gets_overdraft());
        assert!(first.can_read() && !second.can_read());
        [first, second]
    }

    #[test]
    fn small_messages_pass_while_large_ones_wait() {
        let [mut large, mut small] = connections(MIB);
        large.receive(2 * MIB, 2 * MIB);
        small.receive(1 << 10, 1 << 10);
        assert!(!large.can_read() && small.can_read());
        assert_eq!(small.seconds_until_closed(0, false), None);
    }

    #[test]
    fn a_turn_ends_with_its_message_and_is_handed_on_once_that_is_applied() {
        let [mut first, mut second] = two_large_messages();
        first.receive(3 * MIB, 1 << 10);
        assert!(!first.can_read() && !second.gets_overdraft());
        assert_eq!([&mut first, &mut second].map(|it| it.seconds_until_closed(0, false)), [None, None]);
        first.receive(GUARANTEED_BYTES, GUARANTEED_BYTES);
        assert!(second.gets_overdraft() && second.can_read());
        second.receive(0, 0);
        assert!(first.gets_overdraft() && first.can_read());
    }

    #[test]
    fn a_turn_is_bounded_whatever_the_client_sends() {
        let closed = |rate| two_large_messages()[0].seconds_until_closed(rate, false);
        assert_eq!([0, MIB].map(closed), [Some(10), Some(74)]);
        assert_eq!(two_large_messages()[0].seconds_until_closed(MIB, true), Some(74));
    }

    #[test]
    fn a_blocked_publisher_neither_times_out_nor_holds_up_consumers() {
        let [mut publisher, mut consumer] = connections(MIB);
        publisher.receive(2 * MIB, 2 * MIB);
        assert!(publisher.gets_overdraft());
        assert_eq!(publisher.seconds_until_closed(0, true), None);
        assert!(!consumer.admit_body(3 * MIB));
        consumer.receive(0, 0);
        assert!(consumer.gets_overdraft() && consumer.admit_body(3 * MIB));
    }

    #[test]
    fn large_bodies_take_turns_beyond_the_share() {
        let mut consumers = connections(8 * MIB);
        assert_eq!(consumers.each_mut().map(|it| it.admit_body(3 * MIB)), [true, false, false]);
        let [_, second, third] = &mut consumers;
        second.receive(0, 0);
        third.receive(0, 0);
        assert!(second.gets_overdraft() && second.admit_body(3 * MIB));
        second.update(Held { bytes: 3 * MIB, ..Held::default() }, true);
        assert!(!third.gets_overdraft() && third.can_read());
        assert!(!second.tick(500, false) && third.gets_overdraft());
    }

    #[test]
    fn a_client_that_does_not_read_gets_one_turn_and_is_closed() {
        let [mut stalled] = connections(MIB);
        assert!(!stalled.admit_body(3 * MIB));
        let mut turns = 0;
        let closed = (1..=3_600).find(|_| {
            stalled.update(Held { bytes: 16 * MIB, ..Held::default() }, true);
            turns += usize::from(stalled.gets_overdraft());
            stalled.tick(1_000, false)
        });
        assert_eq!((turns, closed), (1, Some(61)));
    }

    #[test]
    fn each_virtual_host_has_overdrafts_of_its_own() {
        let account = Account::root(MIB);
        for allowance in &mut [(); 2].map(|()| Buffers::new(&account).allowance()) {
            allowance.receive(12 * MIB, 12 * MIB);
            assert!(allowance.gets_overdraft());
        }
    }
}
