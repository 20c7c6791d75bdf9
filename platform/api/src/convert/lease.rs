//! Checks the requests of the Lease service.
//!
//! A command must contain the final id and time to live of its lease, so that every replica grants the same
//! lease. Both are therefore fixed before the command is proposed: this module computes the time to live, and
//! the server chooses an id if the client has not.

use quorate_kv::{Error, LeaseId};

use crate::proto::etcdserverpb as pb;

/// Returns the minimum time to live in seconds: one and a half election timeouts, rounded up, so that a new
/// leader can receive a renewal before the lease expires.
pub const fn min_ttl_seconds(election_timeout_millis: u64) -> i64 {
    // One and a half timeouts, in whole seconds. The cast is safe: the configuration limits the timeout to
    // less than a minute.
    election_timeout_millis.saturating_mul(3).div_ceil(2000) as i64
}

/// Returns the requested id (`None`: the server chooses one) and the time to live to grant. Negative ids are
/// legal, and so is any time to live up to the maximum.
pub fn grant(request: &pb::LeaseGrantRequest, min_ttl: i64) -> Result<(Option<LeaseId>, i64), Error> {
    let ttl = quorate_kv::clamp_ttl(request.ttl, min_ttl)?;
    Ok(((request.id != 0).then_some(request.id), ttl))
}

/// The `TTL` of an unknown lease in a TimeToLive response (KeepAlive uses 0).
pub const TTL_NO_LEASE: i64 = -1;
