//! Limits the write amplification that comes from rewriting old entries at the end of the log.
//!
//! Groups retain applied entries for lagging followers. A group's entries are rewritten once they are no
//! longer within the newest few segments. If the groups together retain more than these segments hold, each
//! rewrite makes another group's rewrite necessary, and the log does little else. So once this budget is
//! spent, groups drop retained entries instead.

/// For each byte of old entries that the log rewrites, it must have written this many bytes of new data.
const FRESH_PER_REWRITTEN: u64 = 8;

/// Both the credit and the debt of a `RewriteBudget` are limited to the size of a log segment divided by this
/// number.
const SEGMENT_FRACTION: u64 = 2;

/// A token bucket for the bytes of old entries that the log may write again. It can be overdrawn.
pub struct RewriteBudget {
    balance: i64,
    limit: i64,
}

impl RewriteBudget {
    pub fn new(segment_bytes: u64) -> Self {
        let limit = (segment_bytes / SEGMENT_FRACTION) as i64;
        RewriteBudget { balance: limit, limit }
    }

    pub fn on_write(&mut self, bytes: u64) {
        self.balance = self.limit.min(self.balance + (bytes / FRESH_PER_REWRITTEN) as i64);
    }

    pub fn on_rewrite(&mut self, bytes: u64) {
        self.balance = (self.balance - bytes as i64).max(-self.limit);
    }

    pub fn is_spent(&self) -> bool {
        self.balance < 0
    }
}
