//! Limits the bytes that requests may hold in memory.
//!
//! Before it allocates, a request reserves the maximum number of bytes that it will hold, as one [`Lease`].
//! If requests took bytes piece by piece, many half-done requests could deadlock. Waiting requests of
//! similar size are served in order, and the sizes take turns. Unauthenticated clients (*strangers*) queue
//! twice: first for a small share of the budget, and then in the common queue. So however many strangers
//! there are, an authenticated client waits behind at most that share's worth of their requests. The same
//! holds for the requests of a [tenant](Budget::tenant).
//!
//! A part of a budget can be [set aside](Budget::set_aside) for one purpose. It has its own queue, so its
//! requests neither wait for the others nor hold them up.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Usage;
use crate::client::{Client, Standing};

/// How often a request that waits for memory looks for stalled clients that hold memory, in order to evict
/// them.
const EVICTION_INTERVAL: Duration = Duration::from_millis(250);

/// Unauthenticated clients together may hold at most the budget's size divided by this number.
const STRANGERS_DIVISOR: usize = 8;

/// Clients that lag this far in reading count as stalled while they hold over a quarter of the budget.
const CROWD_LAG: Duration = Duration::from_secs(1);

/// The budgets of a member, which all its ports share.
#[derive(Clone, Debug)]
pub struct Memory {
    /// The budget for requests and responses that are held in memory whole.
    pub bodies: Budget,
    /// The budget for the data that streamed uploads and downloads buffer on the way to or from the disks.
    pub blocks: Budget,
}

impl Memory {
    pub const DEFAULT_BYTES: usize = 1 << 30;

    /// Splits `bytes` into a quarter for request and response bodies, and the rest for streamed blocks.
    pub fn new(bytes: usize) -> Memory {
        Memory { bodies: Budget::new("bodies", bytes / 4), blocks: Budget::new("blocks", bytes - bytes / 4) }
    }

    /// Returns the name and the usage of each part that has been [set aside](Budget::set_aside).
    pub fn parts(&self) -> Vec<(&'static str, Usage)> {
        let parts = self.bodies.parts().into_iter().chain(self.blocks.parts());
        parts.map(|part| (part.name(), part.usage())).collect()
    }
}

impl Default for Memory {
    fn default() -> Self {
        Memory::new(Memory::DEFAULT_BYTES)
    }
}

/// A limit on the total memory that requests may hold at a time. See the [module](self).
#[derive(Clone, Debug)]
pub struct Budget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    name: &'static str,
    all: Share,
    strangers: Share,
    /// The budget of which this one was set aside.
    parent: Option<Budget>,
    parts: Mutex<Vec<Weak<Shared>>>,
    /// For a tenant, its name and the budget of all tenants.
    tenancy: Option<(String, Budget)>,
    /// The tenants that hold memory or wait for some.
    tenants: Mutex<HashMap<String, Weak<Shared>>>,
    /// For each power of two, the right of one request of that size to wait in the common queue.
    turns: Mutex<HashMap<u32, Arc<Semaphore>>>,
    /// The client and the bytes of each memory lease, by lease number.
    holders: Mutex<HashMap<u64, (Client, usize)>>,
    next_lease: AtomicU64,
    refusals: AtomicU64,
    evictions: AtomicU64,
}

#[derive(Debug)]
struct Share {
    limit: AtomicUsize,
    free: Arc<Semaphore>,
}

/// The budget has no room for the request. No bytes were taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the member's memory for {0} is in use by other requests: try again, or raise --request-memory-bytes"
)]
pub struct Exhausted(&'static str);

/// Bytes taken from a budget, returned on drop.
#[derive(Debug)]
pub struct Lease {
    budget: Budget,
    number: u64,
    of_all: OwnedSemaphorePermit,
    of_strangers: Option<OwnedSemaphorePermit>,
    /// For a tenant, the same bytes in the budget of all tenants.
    common: Option<Box<Lease>>,
}

impl Share {
    fn new(limit: usize) -> Share {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Share { limit: limit.into(), free: Arc::new(Semaphore::new(limit)) }
    }

    fn limit(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    /// Lowers the limit by at most `bytes` that are free, and returns by how many.
    fn shrink(&self, bytes: usize) -> usize {
        let taken = self.free.forget_permits(bytes);
        self.limit.fetch_sub(taken, Ordering::Relaxed);
        taken
    }

    /// Returns the semaphore permits needed for `bytes`. A request above the limit gets the whole budget, so
    /// that a small budget still serves one request at a time.
    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.limit())).unwrap_or(u32::MAX)
    }

    fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_many_owned(self.permits(bytes)).ok()
    }

    async fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).acquire_many_owned(self.permits(bytes)).await.ok()
    }

    fn has_half_free_after(&self, bytes: usize) -> bool {
        self.free.available_permits().saturating_sub(bytes) >= self.limit() / 2
    }
}

impl Shared {
    fn new(name: &'static str, bytes: usize, parent: Option<Budget>) -> Shared {
        Shared {
            name,
            parent,
            parts: Mutex::default(),
            tenancy: None,
            tenants: Mutex::default(),
            turns: Mutex::default(),
            all: Share::new(bytes),
            strangers: Share::new(bytes / STRANGERS_DIVISOR),
            holders: Mutex::default(),
            next_lease: 0.into(),
            refusals: 0.into(),
            evictions: 0.into(),
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let Some((name, common)) = &self.tenancy else { return };
        let mut tenants = common.0.tenants.lock();
        // Another request may have replaced the entry already.
        if tenants.get(name).is_some_and(|tenant| tenant.strong_count() == 0) {
            tenants.remove(name);
        }
    }
}

impl Budget {
    pub fn new(name: &'static str, bytes: usize) -> Budget {
        Budget(Shared::new(name, bytes, None).into())
    }

    /// Moves `bytes` of this budget into a new one, for good. Call it before requests are served. When the
    /// new budget is used up, it borrows what this one can [spare](Self::acquire_spare). So the users of this
    /// one always keep half of the rest.
    pub fn set_aside(&self, name: &'static str, bytes: usize) -> Budget {
        let bytes = self.0.all.shrink(bytes);
        self.0.strangers.shrink(bytes / STRANGERS_DIVISOR);
        let part = Budget(Shared::new(name, bytes, Some(self.clone())).into());
        self.0.parts.lock().push(Arc::downgrade(&part.0));
        part
    }

    fn parts(&self) -> Vec<Budget> {
        self.0.parts.lock().iter().filter_map(Weak::upgrade).map(Budget).collect()
    }

    /// Returns the budget of a tenant, such as a bucket. It can take three quarters of this one.
    pub fn tenant(&self, name: &str) -> Budget {
        let mut tenants = self.0.tenants.lock();
        Budget(tenants.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let mut tenant = Shared::new(self.0.name, self.0.all.limit() / 4 * 3, None);
            tenant.strangers = Share::new(self.0.strangers.limit());
            tenant.tenancy = Some((name.to_owned(), self.clone()));
            let tenant = Arc::new(tenant);
            tenants.insert(name.to_owned(), Arc::downgrade(&tenant));
            tenant
        }))
    }

    /// Returns the bytes that each tenant holds.
    pub fn tenants(&self) -> Vec<(String, usize)> {
        // The drop of a tenant takes this lock.
        let tenants = self.0.tenants.lock().clone();
        tenants
            .into_iter()
            .filter_map(|(name, it)| Some((name, Budget(it.upgrade()?).usage().used)))
            .collect()
    }

    fn common(&self) -> Option<&Budget> {
        self.0.tenancy.as_ref().map(|(_, common)| common)
    }

    /// Waits in the queue until `bytes` are free, and reserves them as a `Lease`. While it waits, it evicts
    /// clients that hold memory but have stalled. Needs an async runtime with timers.
    ///
    /// # Errors
    /// Fails if the bytes are not granted within [`Timeouts::queue`](crate::Timeouts::queue).
    pub async fn acquire(&self, client: &Client, bytes: usize) -> Result<Lease, Exhausted> {
        if let Some(lease) = self.acquire_now(client, bytes) {
            return Ok(lease);
        }
        let begun = Instant::now();
        let mut lease = self.wait(client, bytes, begun).await?;
        if let Some(common) = self.common() {
            lease.common = Some(common.wait(client, bytes, begun).await?.into());
        }
        Ok(lease)
    }

    async fn wait(&self, client: &Client, bytes: usize, begun: Instant) -> Result<Lease, Exhausted> {
        if let Some(lease) = self.take_own(client, bytes) {
            return Ok(lease);
        }
        let share = self.share_of(client);
        let of_size = self
            .0
            .turns
            .lock()
            .entry(bytes.leading_zeros())
            .or_insert_with(|| Semaphore::new(1).into())
            .clone();
        let mut turn = pin!(async {
            let of_strangers = match share {
                Some(share) => Some(share.take(bytes).await?),
                None => None,
            };
            let _turn = of_size.acquire().await;
            let of_all = self.0.all.take(of_strangers.as_ref().map_or(bytes, |it| it.num_permits())).await?;
            Some(self.lease(client, of_all, of_strangers))
        });
        while begun.elapsed() < client.timeouts().queue {
            self.evict(client.standing(), bytes, Instant::now());
            if let Ok(lease) = tokio::time::timeout(EVICTION_INTERVAL, &mut turn).await {
                return lease.ok_or_else(|| self.refuse());
            }
            if let Some(lease) = self.borrow(client, bytes) {
                return Ok(lease);
            }
        }
        Err(self.refuse())
    }

    /// Reserves `bytes` as a `Lease`, without waiting. Use this for bytes that are already in memory, where
    /// waiting would save no memory.
    ///
    /// # Errors
    /// Fails if the bytes are not free now.
    pub fn try_acquire(&self, client: &Client, bytes: usize) -> Result<Lease, Exhausted> {
        self.acquire_now(client, bytes).ok_or_else(|| {
            let scarce = self.common().filter(|_| self.take_own(client, bytes).is_some()).unwrap_or(self);
            scarce.evict(client.standing(), bytes, Instant::now());
            self.refuse()
        })
    }

    /// Reserves `bytes` if they are free now. A failure is not counted as a refusal, and evicts nobody.
    pub fn acquire_now(&self, client: &Client, bytes: usize) -> Option<Lease> {
        self.take_now(client, bytes).or_else(|| self.borrow(client, bytes))
    }

    fn borrow(&self, client: &Client, bytes: usize) -> Option<Lease> {
        self.0.parent.as_ref()?.acquire_spare(client, bytes)
    }

    /// Reserves memory for optional work, such as reading ahead. The `Lease` is granted only while half of
    /// the budget stays free.
    pub fn acquire_spare(&self, client: &Client, bytes: usize) -> Option<Lease> {
        let budgets = self.common().into_iter().chain([self]);
        let mut shares = budgets.flat_map(|it| it.share_of(client).into_iter().chain([&it.0.all]));
        shares.all(|share| share.has_half_free_after(bytes)).then(|| self.take_now(client, bytes))?
    }

    pub fn name(&self) -> &'static str {
        self.0.name
    }

    pub fn usage(&self) -> Usage {
        let Shared { all, refusals, evictions, .. } = &*self.0;
        Usage {
            used: all.limit().saturating_sub(all.free.available_permits()),
            limit: all.limit(),
            refusals: refusals.load(Ordering::Relaxed),
            evictions: evictions.load(Ordering::Relaxed),
        }
    }

    fn share_of(&self, client: &Client) -> Option<&Share> {
        (client.standing() == Standing::Stranger).then_some(&self.0.strangers)
    }

    fn take_now(&self, client: &Client, bytes: usize) -> Option<Lease> {
        let mut lease = self.take_own(client, bytes)?;
        if let Some(common) = self.common() {
            lease.common = Some(common.take_own(client, bytes)?.into());
        }
        Some(lease)
    }

    fn take_own(&self, client: &Client, bytes: usize) -> Option<Lease> {
        let of_strangers = match self.share_of(client) {
            Some(share) => Some(share.try_take(bytes)?),
            None => None,
        };
        let of_all = self.0.all.try_take(of_strangers.as_ref().map_or(bytes, |it| it.num_permits()))?;
        Some(self.lease(client, of_all, of_strangers))
    }

    fn lease(
        &self,
        client: &Client,
        of_all: OwnedSemaphorePermit,
        of_strangers: Option<OwnedSemaphorePermit>,
    ) -> Lease {
        let number = self.0.next_lease.fetch_add(1, Ordering::Relaxed);
        self.0.holders.lock().insert(number, (client.clone(), of_all.num_permits()));
        Lease { budget: self.clone(), number, of_all, of_strangers, common: None }
    }

    fn refuse(&self) -> Exhausted {
        self.common().unwrap_or(self).0.refusals.fetch_add(1, Ordering::Relaxed);
        Exhausted(self.0.name)
    }

    /// Evicts stalled holders of memory leases until the evicted leases add up to `bytes`. Unauthenticated
    /// holders are evicted before authenticated ones. Within each class, the holder that is furthest behind
    /// the minimum transfer rate goes first. Authenticated holders are evicted only if `waiter` is
    /// authenticated, too. Such a waiter also enforces [`CROWD_LAG`].
    fn evict(&self, waiter: Standing, mut bytes: usize, now: Instant) {
        let lagging = |(client, held): &(Client, usize)| {
            let condition = client.condition(now);
            let may_end = match waiter {
                Standing::Known => condition.is_stalled || condition.lag >= CROWD_LAG,
                Standing::Stranger => condition.is_stalled && condition.stranger_for.is_some(),
            };
            (may_end && !client.is_ended()).then(|| (condition, client.clone(), *held))
        };
        let mut victims: Vec<_> = self.0.holders.lock().values().filter_map(lagging).collect();
        victims.sort_unstable_by_key(|(it, ..)| Reverse((it.stranger_for.is_some(), it.delay)));
        let mut crowd_bytes: usize = victims.iter().map(|(.., held)| held).sum();
        for (condition, client, held) in victims {
            let is_due = bytes > 0 && (condition.is_stalled || crowd_bytes > self.0.all.limit() / 4);
            if is_due && client.end() {
                self.common().unwrap_or(self).0.evictions.fetch_add(1, Ordering::Relaxed);
            }
            if client.is_ended() {
                bytes = bytes.saturating_sub(held);
                crowd_bytes -= held;
            }
        }
    }
}

impl Lease {
    pub fn bytes(&self) -> usize {
        self.of_all.num_permits()
    }

    /// Shrinks the lease to `bytes`, and gives the rest back to the budget.
    pub fn shrink_to(&mut self, bytes: usize) {
        let excess = self.bytes().saturating_sub(bytes);
        self.of_strangers.iter_mut().chain([&mut self.of_all]).for_each(|permit| drop(permit.split(excess)));
        self.budget.0.holders.lock().entry(self.number).and_modify(|(_, held)| *held -= excess);
        self.common.iter_mut().for_each(|common| common.shrink_to(bytes));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.budget.0.holders.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests;
