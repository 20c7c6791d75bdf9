//! The lease under which a leader executes calls without asking its followers.
//!
//! It is renewed only while calls arrive, so the group of an idle cache can become quiescent. Its clock keeps
//! running during a suspension, and is read before and after each call.

use crate::rules::Rules;

pub(super) const LEASE_MS: u64 = 250;

/// A lease is renewed when it has less than this left.
const RENEWAL_MS: u64 = 170;

/// How long to wait before retrying a failed lease renewal.
const RETRY_MS: u64 = 20;

#[derive(Debug, Default)]
pub(super) struct Lease {
    ends_ms: u64,
    /// When the last successful confirmation was requested, and when it was answered.
    requested_ms: u64,
    confirmed_ms: u64,
    retry_ms: u64,
    /// The id and the start time of the pending request to confirm leadership, which renews the lease.
    requested: Option<(u64, u64)>,
}

impl Lease {
    /// Returns the time before which a call may be executed and answered.
    ///
    /// A confirmation that was requested after the call's arrival makes it linearizable without any clock, so
    /// calls are served even if a round trip takes longer than a lease. Their time only limits what a leader
    /// that is cut off can acknowledge under the durability `async`.
    pub fn end_ms(&self, arrived_ms: u64) -> u64 {
        let is_confirmed = self.ends_ms > 0 && arrived_ms <= self.requested_ms;
        if is_confirmed { self.confirmed_ms + LEASE_MS } else { self.ends_ms }
    }

    /// Starts a renewal if one is due, and then returns true: the caller must emit `Output::Confirm(id)`.
    pub fn renew(&mut self, id: u64, now_ms: u64) -> bool {
        let is_due =
            self.requested.is_none() && now_ms + RENEWAL_MS >= self.ends_ms && now_ms >= self.retry_ms;
        if is_due {
            self.requested = Some((id, now_ms));
        }
        is_due
    }

    pub fn on_answer<R: Rules>(&mut self, id: u64, is_confirmed: bool, now_ms: u64) {
        let Some((_, requested_ms)) = self.requested.take_if(|(own, _)| *own == id) else { return };
        if is_confirmed {
            self.ends_ms = R::lease_start_ms(requested_ms, now_ms) + LEASE_MS;
            self.requested_ms = requested_ms;
            self.confirmed_ms = now_ms;
        } else {
            self.retry_ms = now_ms + RETRY_MS;
        }
    }
}
