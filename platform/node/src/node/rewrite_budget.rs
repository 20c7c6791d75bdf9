//! Limits the share of the log's writes that goes into writing old entries again.
//!
//! Groups retain applied entries for followers that lag. If all of them together retain more than the log's
//! pinned segments hold, each rewrite pushes the entries of another group out of those segments, and the log
//! does little else. So once this budget is spent, groups give up retained entries instead.

/// The log may rewrite one byte for each this many that it writes for the first time.
const FRESH_PER_REWRITTEN: u64 = 8;

/// The greatest balance, and the greatest debt, as a fraction of a segment.
const SEGMENT_FRACTION: u64 = 2;

/// A token bucket of bytes, which can be overdrawn.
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
