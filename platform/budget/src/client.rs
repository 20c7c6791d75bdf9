//! The state of one client connection, on which the budget's limits depend: whether the client is
//! authenticated, and how long the member has been waiting for the client.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::pace::Direction;
use crate::tenant::{Permit, Tenant, TenantId, Tenants};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The client is not authenticated. Every connection starts in this state.
    Stranger,
    /// The port has verified the client's credentials, or needs none.
    Known,
}

#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// A transfer is aborted when it lags this far behind the minimum rate, `least_bytes_per_second`. So a
    /// transfer that moves no bytes is aborted after exactly this time.
    pub stall: Duration,
    pub least_bytes_per_second: u32,
    /// An unauthenticated client whose transfer is this far behind the minimum rate counts as stalled. It may
    /// then be evicted if other clients wait for resources that it holds.
    pub contended_stranger: Duration,
    /// Like `contended_stranger`, for an authenticated client.
    pub contended_known: Duration,
    /// How long a connection is safe from eviction after it was opened or its last request was answered.
    pub grace: Duration,
    /// The longest time that a request waits for room in a memory budget.
    pub queue: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts {
            stall: Duration::from_secs(60),
            least_bytes_per_second: 1 << 10,
            contended_stranger: Duration::from_secs(2),
            contended_known: Duration::from_secs(10),
            grace: Duration::from_millis(500),
            queue: Duration::from_secs(20),
        }
    }
}

/// A handle to the state of one connection. See the [module](self). `Client::default()` does not count
/// against any port's limits.
#[derive(Clone, Debug)]
pub struct Client(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    timeouts: Timeouts,
    activity: Mutex<Activity>,
    is_ended: watch::Sender<bool>,
    permit: Mutex<Option<Permit>>,
    /// The number of unauthenticated clients on this client's port.
    strangers: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Activity {
    stranger_since: Option<Instant>,
    requests: usize,
    /// When the last request ended.
    idle_since: Instant,
    /// For each [`Direction`], the instant from which the transfer's lag behind the minimum rate is measured.
    /// It is the start of the current wait, minus any earlier lag. `None` while the member is not waiting for
    /// the client.
    behind_since: [Option<Instant>; 2],
}

/// A snapshot of a client's activity, used to decide whether its connection may be evicted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Condition {
    /// How long the client has been unauthenticated; `None` for an authenticated client.
    pub stranger_for: Option<Duration>,
    /// How long the client has been idle, or how far its transfer is behind the minimum rate.
    pub delay: Duration,
    /// The client has had no request for longer than the grace period.
    pub is_idle: bool,
    /// The client's transfer is so far behind the minimum rate that the client may be evicted to make room
    /// for others.
    pub is_stalled: bool,
    /// How far the client is behind the minimum rate in reading a response.
    pub lag: Duration,
}

/// A guard that marks a request as in progress until it is dropped.
#[derive(Debug)]
pub struct Busy(Client);

impl Default for Client {
    fn default() -> Self {
        Client::new(Timeouts::default())
    }
}

impl Client {
    /// Creates a standalone client, which does not count towards any port's unauthenticated clients.
    pub fn new(timeouts: Timeouts) -> Client {
        Client::counted(timeouts, Arc::default())
    }

    pub(crate) fn counted(timeouts: Timeouts, strangers: Arc<AtomicUsize>) -> Client {
        let now = Instant::now();
        let activity =
            Activity { stranger_since: Some(now), requests: 0, idle_since: now, behind_since: [None; 2] };
        strangers.fetch_add(1, Ordering::Relaxed);
        Client(Arc::new(Shared {
            timeouts,
            activity: activity.into(),
            is_ended: watch::Sender::new(false),
            permit: Mutex::default(),
            strangers,
        }))
    }

    pub fn timeouts(&self) -> &Timeouts {
        &self.0.timeouts
    }

    pub fn standing(&self) -> Standing {
        if self.0.activity.lock().stranger_since.is_some() { Standing::Stranger } else { Standing::Known }
    }

    pub fn set_standing(&self, standing: Standing) {
        let mut activity = self.0.activity.lock();
        match (standing, activity.stranger_since) {
            (Standing::Stranger, None) => {
                activity.stranger_since = Some(Instant::now());
                self.0.strangers.fetch_add(1, Ordering::Relaxed);
            }
            (Standing::Known, Some(_)) => {
                activity.stranger_since = None;
                self.0.strangers.fetch_sub(1, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    /// Counts this connection as one of the tenant `id`, unless it already is. Returns `None` if the tenant
    /// has `max_connections` others; 0 means no limit.
    pub fn join(&self, tenants: &Tenants, id: TenantId, max_connections: u32) -> Option<Arc<Tenant>> {
        let mut permit = self.0.permit.lock();
        if permit.as_ref().is_none_or(|permit| permit.id != id) {
            *permit = Some(tenants.permit(id, max_connections)?);
        }
        permit.as_ref().map(|permit| Arc::clone(&permit.tenant))
    }

    pub fn begin_request(&self) -> Busy {
        self.0.activity.lock().requests += 1;
        Busy(self.clone())
    }

    /// Completes when the connection is evicted. The task that serves it must then drop the connection and
    /// its buffers.
    pub async fn ended(&self) {
        // Waiting fails only if the channel's sender is dropped, and `self` holds that sender.
        _ = self.0.is_ended.subscribe().wait_for(|is_ended| *is_ended).await;
    }

    pub(crate) fn is_ended(&self) -> bool {
        *self.0.is_ended.borrow()
    }

    /// Ends the connection. Returns false if it was already ended.
    pub fn end(&self) -> bool {
        !self.0.is_ended.send_replace(true)
    }

    pub(crate) fn set_behind_since(&self, direction: Direction, since: Option<Instant>) {
        self.0.activity.lock().behind_since[direction as usize] = since;
    }

    pub(crate) fn condition(&self, now: Instant) -> Condition {
        let (activity, timeouts) = (self.0.activity.lock(), &self.0.timeouts);
        let elapsed = |since: Instant| now.saturating_duration_since(since);
        let behind = activity.behind_since.into_iter().flatten().map(elapsed).max();
        let idle = (activity.requests == 0).then(|| elapsed(activity.idle_since));
        let allowed = match activity.stranger_since {
            Some(_) => timeouts.contended_stranger,
            None => timeouts.contended_known,
        };
        Condition {
            stranger_for: activity.stranger_since.map(elapsed),
            delay: behind.max(idle).unwrap_or_default(),
            is_idle: idle.is_some_and(|idle| idle >= timeouts.grace),
            is_stalled: behind.is_some_and(|behind| behind >= allowed),
            lag: activity.behind_since[Direction::ToClient as usize].map(elapsed).unwrap_or_default(),
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.activity.get_mut().stranger_since.is_some() {
            self.strangers.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut activity = self.0.0.activity.lock();
        activity.requests -= 1;
        activity.idle_since = Instant::now();
    }
}
