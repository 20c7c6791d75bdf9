//! Where a running `quorate cache follow` meets the command that tells it to end.
//!
//! Both repeat their calls, so only the leader's memory holds this: a failover needs no care, and a command
//! that is interrupted has withdrawn its request.

use bytes::Bytes;

/// How long the call of a follower, and a request, count.
const FOLLOWER_MS: u64 = 5_000;
const REQUEST_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Switch {
    /// The address of the source that is followed, and the time of the call.
    follower: Option<(Bytes, u64)>,
    /// The address of the source, for how many seconds it must be quiet, and the time of the call.
    request: Option<(Bytes, i64, u64)>,
}

impl Switch {
    /// Returns the period after which the follower must end, if that is requested.
    pub fn follow(&mut self, source: &[u8], now_ms: u64) -> Option<i64> {
        self.follower = Some((Bytes::copy_from_slice(source), now_ms));
        let (wanted, quiet_seconds, at_ms) = self.request.as_ref()?;
        (wanted == source && now_ms < at_ms + REQUEST_MS).then_some(*quiet_seconds)
    }

    /// Returns the address of the source that is followed, if any.
    pub fn request(&mut self, source: &[u8], quiet_seconds: i64, now_ms: u64) -> Option<&[u8]> {
        self.request = Some((Bytes::copy_from_slice(source), quiet_seconds, now_ms));
        let (followed, at_ms) = self.follower.as_ref()?;
        (now_ms < at_ms + FOLLOWER_MS).then_some(&followed[..])
    }
}
