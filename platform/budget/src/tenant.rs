//! The connections and the request rate of each *tenant* on one member. A tenant is an application's use of
//! one protocol, so that its busy clients of one cannot starve those of another.
//!
//! The rate is limited by the generic cell rate algorithm, with bursts of one second. A protocol whose
//! clients retry refuses what is over the rate; the others stop reading from the connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The id of an application, and the name of a protocol.
pub type TenantId = (u64, &'static str);

const BURST: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Tenants(Mutex<HashMap<TenantId, Arc<Tenant>>>);

#[derive(Debug, Default)]
pub struct Tenant {
    connections: AtomicU32,
    /// The rate, and the time at which the next request is due at that rate.
    schedule: Mutex<Option<(u32, Instant)>>,
}

/// Counts as one connection of a tenant until it is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    pub id: TenantId,
    pub tenant: Arc<Tenant>,
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.tenant.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Tenants {
    pub(crate) fn permit(&self, id: TenantId, max_connections: u32) -> Option<Permit> {
        let mut all = self.0.lock();
        if !all.contains_key(&id) {
            let is_in_debt =
                |tenant: &Tenant| tenant.schedule.lock().is_some_and(|(_, due)| due > Instant::now());
            all.retain(|_, tenant| Arc::strong_count(tenant) > 1 || is_in_debt(tenant));
        }
        let permit = Permit { id, tenant: Arc::clone(all.entry(id).or_default()) };
        let others = permit.tenant.connections.fetch_add(1, Ordering::Relaxed);
        (max_connections == 0 || others < max_connections).then_some(permit)
    }
}

impl Tenant {
    /// Counts one request, unless that would exceed `rate` per second. A rate of 0 means no limit.
    pub fn try_charge(&self, rate: u32, now: Instant) -> bool {
        self.advance(rate, 1, now, false).is_zero()
    }

    /// Counts requests, and returns how long the client must now pause.
    pub fn charge(&self, rate: u32, requests: u32, now: Instant) -> Duration {
        self.advance(rate, requests, now, true)
    }

    fn advance(&self, rate: u32, requests: u32, now: Instant, allows_debt: bool) -> Duration {
        let Some(cost) = Duration::from_secs(requests.into()).checked_div(rate) else {
            return Duration::ZERO;
        };
        let mut schedule = self.schedule.lock();
        let due = schedule.filter(|(before, _)| *before == rate).map_or(now, |(_, due)| due.max(now)) + cost;
        let excess = due.saturating_duration_since(now + BURST);
        if allows_debt || excess.is_zero() {
            *schedule = Some((rate, due));
        }
        excess
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Client;

    #[test]
    fn a_connection_counts_once_and_only_for_its_tenant() {
        let tenants = Tenants::default();
        let [first, second, third] = [(); 3].map(|()| Client::default());
        assert!(first.join(&tenants, (7, "S3"), 1).is_some() && first.join(&tenants, (7, "S3"), 1).is_some());
        assert!(second.join(&tenants, (7, "S3"), 1).is_none());
        assert!(third.join(&tenants, (8, "S3"), 1).is_some());
        drop(first);
        assert!(second.join(&tenants, (7, "S3"), 1).is_some());
    }

    #[test]
    fn refused_requests_cost_nothing_and_a_new_rate_forgives_the_debt() {
        let tenant = Tenant::default();
        let now = Instant::now();
        assert_eq!((0..100).filter(|_| tenant.try_charge(10, now)).count(), 10);
        assert_eq!((0..100).filter(|_| tenant.try_charge(10, now + BURST / 2)).count(), 5);
        assert_eq!(tenant.charge(10, 30, now + BURST / 2), Duration::from_secs(3));
        assert!(tenant.try_charge(20, now + BURST / 2));
    }
}
