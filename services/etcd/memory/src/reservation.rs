//! Reserves the memory of a response while it is read from the store.
//!
//! The size of a range is known only once it has been read. So a read takes memory as it goes. If it finds no
//! room, it gives all back, waits for its estimated size, and begins again. Since no read waits while it
//! holds memory, reads cannot deadlock.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_budget::Charge;
use quorate_kv::Meter;
use quorate_node::process;
use tokio::time::{Instant, sleep, timeout_at};

use super::{ClientMemory, GUARANTEED_BYTES};

/// The first and the longest pause between two attempts to get memory.
const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(100);

const LARGE_BYTES: usize = 4 << 20;

/// An estimate from fewer bytes may be far too high.
const SAMPLE_BYTES: usize = 256 << 10;

/// See the [module](self).
pub struct Reservation {
    client: Arc<ClientMemory>,
    copies: usize,
    charge: Charge,
    /// The bytes that the current attempt has asked for, and those that it would probably ask for in all.
    needed: usize,
    estimate: usize,
    attempt: Attempt,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    Repeated,
    /// Outside the connection's share. The last attempt has all that the member can give.
    Oversize {
        is_last: bool,
    },
}

impl Meter for Reservation {
    fn take(&mut self, bytes: usize, estimated_rest: usize) -> bool {
        self.needed += bytes * self.copies;
        let missing @ 1.. = self.needed.saturating_sub(self.charge.bytes()) else { return true };
        self.estimate = self.needed.saturating_add(estimated_rest.saturating_mul(self.copies));
        // Begin again with enough reserved for `is_large`, so that the read blocks no other task.
        if self.attempt == Attempt::First
            && self.needed >= SAMPLE_BYTES
            && self.estimate.min(self.most_within_share()) >= LARGE_BYTES
        {
            if self.estimate > self.most_within_share() {
                self.estimate = LARGE_BYTES;
            }
            return false;
        }
        let may_grow = match self.attempt {
            // A large read does not overtake those of its connection that wait.
            Attempt::First => self.needed <= GUARANTEED_BYTES || self.client.turn.try_lock().is_ok(),
            Attempt::Repeated => true,
            Attempt::Oversize { .. } => false,
        };
        may_grow && (self.charge.try_grow(missing + self.charge.bytes() / 4) || self.charge.try_grow(missing))
    }
}

impl Reservation {
    /// The response takes `copies` times its size while it is encoded.
    pub fn new(client: Arc<ClientMemory>, copies: usize) -> Self {
        let charge = client.accounts.responses.charge(0);
        Reservation { client, copies, charge, needed: 0, estimate: 0, attempt: Attempt::First }
    }

    /// Waits for the memory of another attempt, after a read was refused.
    ///
    /// # Errors
    /// Fails if the deadline passes, or if the response is too large for this member.
    pub async fn wait(&mut self, deadline: Instant) -> Result<(), ApiError> {
        let client = Arc::clone(&self.client);
        let reserved = match self.attempt {
            Attempt::Oversize { is_last: true } => Err(ApiError::ResponseTooLarge),
            _ => timeout_at(deadline, self.reserve(&client)).await.map_err(|_| ApiError::NoMemory),
        };
        reserved.inspect_err(|_| client.accounts.responses.count_refusal())
    }

    /// A busy member never has room for all of a connection's share.
    fn most_within_share(&self) -> usize {
        self.client.accounts.responses.limit() / 4 * 3
    }

    async fn reserve(&mut self, client: &ClientMemory) {
        // An estimate knows nothing of a transaction's later ranges, so each attempt asks for clearly more.
        let wanted = self.estimate.max(std::mem::take(&mut self.needed) / 2 * 3);
        // After a failure beside other oversize responses, wait until they are gone.
        let wanted = if matches!(self.attempt, Attempt::Oversize { .. }) { usize::MAX } else { wanted };
        self.charge.resize(0);
        let most = self.most_within_share();
        self.attempt = Attempt::Repeated;
        let _turn = if wanted <= most { Some(client.turn.lock().await) } else { None };
        let mut pause = MIN_PAUSE;
        while !(if wanted <= most { self.charge.try_grow(wanted) } else { self.try_oversize(wanted, most) }) {
            client.report_shortage();
            sleep(pause).await;
            pause = MAX_PAUSE.min(2 * pause);
        }
    }

    /// Takes the rest of the account for oversize responses, as far as the member's memory is really unused.
    fn try_oversize(&mut self, wanted: usize, least: usize) -> bool {
        let member = &self.client.keyspace.member;
        let limit = member.oversize.limit();
        let mut charge = member.oversize.charge(member.oversize.room());
        // Another thread may have seen the same room.
        if member.oversize.used() > limit || charge.bytes() < wanted.min(limit) {
            return false;
        }
        self.attempt = Attempt::Oversize { is_last: charge.bytes() == limit };
        let unused = member.limit.saturating_sub(process::resident_bytes_and_cpu_ms().0) as usize;
        charge.resize(charge.bytes().min(unused.max(least)));
        self.charge = charge;
        true
    }

    /// Returns true if so much is reserved that the next attempt will take milliseconds.
    pub fn is_large(&self) -> bool {
        self.charge.bytes() >= LARGE_BYTES
    }

    /// Returns the memory that the successful attempt has needed.
    pub fn into_charge(mut self) -> Charge {
        self.charge.resize(self.needed);
        self.charge
    }
}
