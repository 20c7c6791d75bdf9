//! The memory limit that hash tables, sorts and persisted datasets share.

use std::fmt;

use datafusion::error::Result;
use datafusion::execution::memory_pool::{
    FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};

/// A memory pool that gives an equal share to each operator that can spill. It never refuses an operator's
/// first record batch, however small the share is.
///
/// An operator that holds nothing has nothing to spill: if it is refused, it can only fail. And the first
/// batch is already allocated, so a refusal would not save memory either.
///
/// An eighth of the limit is reserved for operators that cannot spill, such as the final merge of a sort.
/// Otherwise a sort could fail because concurrent sorts have used up the memory that it needs to merge.
#[derive(Debug)]
pub struct Memory {
    shared: FairSpillPool,
    bytes: usize,
}

impl Memory {
    pub fn new(bytes: usize) -> Self {
        Memory { shared: FairSpillPool::new(bytes - bytes / 8), bytes }
    }
}

impl MemoryPool for Memory {
    fn name(&self) -> &str {
        self.shared.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.shared.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.shared.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.shared.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.shared.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let is_within_reserve = || {
            !reservation.consumer().can_spill()
                && self.shared.reserved().saturating_add(additional) <= self.bytes
        };
        match self.shared.try_grow(reservation, additional) {
            Err(_) if reservation.size() == 0 || is_within_reserve() => {
                self.shared.grow(reservation, additional)
            }
            result => result?,
        }
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.shared.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.bytes)
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        self.shared.fmt(f)
    }
}
