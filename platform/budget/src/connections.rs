//! Limits the number of connections to a port.
//!
//! A new connection is not authenticated yet, so refusing it when the port is full would let *strangers*
//! (unauthenticated clients) lock out all others. Instead, the member closes (*evicts*) the connection of the
//! stranger that has kept it waiting longest. The connection of an authenticated (*known*) client may be
//! evicted only if it is idle or has stalled. Even such a connection is not evicted while strangers hold more
//! than a small share of the port's connections. Thus a flood of strangers does not displace the connections
//! that clients keep open.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Usage;
use crate::client::{Client, Timeouts};

/// How often a connection that waits for admission looks for another connection to evict.
const EVICTION_INTERVAL: Duration = Duration::from_millis(50);

/// Authenticated clients are safe from eviction while unauthenticated clients hold at least
/// `limit / NEWCOMERS_DIVISOR` connections, or at least `max_strangers`.
const NEWCOMERS_DIVISOR: usize = 8;

/// The open connections of a port, and their limit. See the [module](self).
#[derive(Debug)]
pub struct Connections {
    name: &'static str,
    timeouts: Timeouts,
    max_strangers: usize,
    strangers: Arc<AtomicUsize>,
    state: Mutex<State>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct State {
    open: HashMap<u64, Client>,
    next_number: u64,
    limit: usize,
    refusals: u64,
    evictions: u64,
    has_warned: bool,
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub struct Slot {
    connections: Arc<Connections>,
    number: u64,
    client: Client,
}

impl Connections {
    /// Creates the limit for a port. `name` identifies its connections in the log. `max_strangers` limits the
    /// unauthenticated connections, and so the memory of their buffers, even when `limit` is large.
    pub fn new(name: &'static str, limit: usize, max_strangers: usize, timeouts: Timeouts) -> Arc<Self> {
        let state = Mutex::new(State { limit, ..State::default() });
        Arc::new(Connections {
            name,
            timeouts,
            max_strangers,
            strangers: Arc::default(),
            state,
            freed: Notify::new(),
        })
    }

    /// Admits a connection, evicting another if necessary. Returns `None` if the new connection must be
    /// closed. The caller must not accept further connections while this waits, because each would take a
    /// file descriptor.
    pub async fn admit(self: &Arc<Self>) -> Option<Slot> {
        loop {
            let mut freed = pin!(self.freed.notified());
            freed.as_mut().enable();
            if let Some(slot) = self.try_admit() {
                return Some(slot);
            }
            {
                let mut state = self.state.lock();
                // Keep waiting if there is an unauthenticated connection: it can be evicted when its
                // grace period ends.
                if !self.evict(&mut state, 1, Instant::now()) && self.strangers.load(Ordering::Relaxed) == 0 {
                    state.refusals += 1;
                    return None;
                }
            }
            _ = tokio::time::timeout(EVICTION_INTERVAL, freed).await;
        }
    }

    /// Admits a connection without evicting. Returns `None` if the port is full or has too many
    /// unauthenticated connections. A warning is logged when the port becomes full. The next warning comes
    /// only after a quarter of the port's connection slots have become free.
    pub fn try_admit(self: &Arc<Self>) -> Option<Slot> {
        let mut state = self.state.lock();
        let is_full = state.open.len() >= state.limit;
        if is_full && !std::mem::replace(&mut state.has_warned, true) {
            tracing::warn!(
                max = state.limit,
                "too many connections of {}: idle or new ones are closed; raise the limit of open files (ulimit -n) or --max-connections",
                self.name
            );
        }
        if is_full || self.strangers.load(Ordering::Relaxed) >= self.max_strangers {
            return None;
        }
        let (number, client) =
            (state.next_number, Client::counted(self.timeouts, Arc::clone(&self.strangers)));
        state.next_number += 1;
        state.open.insert(number, client.clone());
        Some(Slot { connections: Arc::clone(self), number, client })
    }

    /// Sets the limit. Excess connections are evicted by the same rules as when a new connection needs room.
    pub fn set_limit(&self, limit: usize) {
        let mut state = self.state.lock();
        state.limit = limit;
        if state.open.len() > limit {
            let excess =
                state.open.values().filter(|client| !client.is_ended()).count().saturating_sub(limit);
            self.evict(&mut state, excess, Instant::now());
        }
    }

    /// Ends all connections that are idle or have stalled. Used when the member stops.
    pub fn end_inactive(&self) {
        let now = Instant::now();
        for client in self.state.lock().open.values() {
            let condition = client.condition(now);
            if condition.is_idle || condition.is_stalled {
                client.end();
            }
        }
    }

    pub fn end_all(&self) {
        self.state.lock().open.values().for_each(|client| _ = client.end());
    }

    pub fn usage(&self) -> Usage {
        let state = self.state.lock();
        Usage {
            used: state.open.len(),
            limit: state.limit,
            refusals: state.refusals,
            evictions: state.evictions,
        }
    }

    /// Evicts up to `count` connections, unauthenticated ones first. Returns false if none could be evicted.
    fn evict(&self, state: &mut State, count: usize, now: Instant) -> bool {
        let strangers = self.strangers.load(Ordering::Relaxed);
        let takes_known = strangers < (state.limit / NEWCOMERS_DIVISOR).clamp(1, self.max_strangers.max(1));
        let candidates = state.open.values().filter(|client| !client.is_ended()).filter_map(|client| {
            let condition = client.condition(now);
            let may_end = match condition.stranger_for {
                Some(time) => time >= self.timeouts.grace,
                None => takes_known && (condition.is_idle || condition.is_stalled),
            };
            may_end.then_some((
                (condition.stranger_for.is_some(), condition.delay, condition.stranger_for),
                client,
            ))
        });
        let mut victims: Vec<_> = candidates.collect();
        if victims.len() > count {
            victims.select_nth_unstable_by(count, |(one, _), (other, _)| other.cmp(one));
            victims.truncate(count);
        }
        let ended = victims.into_iter().filter(|(_, client)| client.end()).count();
        state.evictions += ended as u64;
        ended > 0
    }
}

impl Slot {
    pub fn client(&self) -> &Client {
        &self.client
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.connections.state.lock();
        state.open.remove(&self.number);
        state.has_warned &= state.open.len() >= state.limit / 4 * 3;
        drop(state);
        self.connections.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Standing;

    fn port(limit: usize, max_strangers: usize) -> Arc<Connections> {
        Connections::new(
            "tests",
            limit,
            max_strangers,
            Timeouts { grace: Duration::ZERO, ..Timeouts::default() },
        )
    }

    fn open(port: &Arc<Connections>, standing: Standing) -> Slot {
        let slot = port.try_admit().expect("room");
        slot.client().set_standing(standing);
        slot
    }

    #[tokio::test]
    async fn a_stranger_makes_room_before_an_idle_known_client() {
        let port = port(2, 2);
        let (known, stranger) = (open(&port, Standing::Known), open(&port, Standing::Stranger));
        tokio::spawn(async move {
            stranger.client().ended().await;
            drop(stranger);
        });
        assert!(port.admit().await.is_some() && !known.client().is_ended());
        assert_eq!(port.usage().evictions, 1);
    }

    #[tokio::test]
    async fn a_known_client_is_closed_only_when_it_is_idle() {
        let port = port(1, 1);
        let known = open(&port, Standing::Known);
        let busy = known.client().begin_request();
        assert!(port.admit().await.is_none());
        port.end_inactive();
        assert!(!known.client().is_ended());
        drop(busy);
        port.set_limit(0);
        assert!(known.client().is_ended());
    }

    #[test]
    fn a_new_connection_has_time_to_make_itself_known() {
        let port = Connections::new("tests", 1, 1, Timeouts::default());
        let before = Instant::now();
        let _slot = open(&port, Standing::Stranger);
        assert!(!port.evict(&mut port.state.lock(), 1, before));
        assert!(port.evict(&mut port.state.lock(), 1, Instant::now() + port.timeouts.grace));
    }

    #[test]
    fn strangers_have_a_bound_of_their_own() {
        let port = port(10, 1);
        let first = open(&port, Standing::Stranger);
        assert!(port.try_admit().is_none());
        first.client().set_standing(Standing::Known);
        drop(open(&port, Standing::Stranger));
        assert!(port.try_admit().is_some());
    }
}
