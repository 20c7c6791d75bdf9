//! The memory limit that hash tables, sorts and persisted datasets share.

use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use datafusion::error::Result;
use datafusion::execution::memory_pool::{
    FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};

/// The names by which DataFusion registers the merge of a partition's sorted runs, and that of all partitions.
const MERGE_OF_RUNS: &str = "ExternalSorterMerge";
const MERGE_OF_PARTITIONS: &str = "SortPreservingMergeExec";

/// A memory pool that gives an equal share to each operator that can spill, and reserves an eighth of the
/// limit for the others.
///
/// DataFusion's operators cannot wait for memory, and the merge of a sort's spill files takes all that is
/// free. So that no job fails by the timing of its partitions, each operator has a
/// [guaranteed amount](Memory::guaranteed_bytes), even if the pool then exceeds its limit for a while.
#[derive(Debug)]
pub struct Memory {
    shared: FairSpillPool,
    bytes: usize,
    workspace_bytes: usize,
    /// The number of registered operators that can spill.
    spilling: AtomicUsize,
    /// The number of sorts in progress. One that merges its spill files no longer counts as spilling.
    sorts: AtomicUsize,
}

impl Memory {
    /// `workspace_bytes` is what each sort reserves in advance for merging.
    pub fn new(bytes: usize, workspace_bytes: usize) -> Self {
        let shared = FairSpillPool::new(bytes - bytes / 8);
        Memory { shared, bytes, workspace_bytes, spilling: AtomicUsize::new(0), sorts: AtomicUsize::new(0) }
    }

    /// Returns how much an operator can hold and still be granted its next request, whatever others hold.
    fn guaranteed_bytes(&self, consumer: &MemoryConsumer) -> usize {
        if consumer.can_spill() {
            // An operator that holds nothing has nothing to spill. And its first batch is already allocated,
            // so a refusal would save no memory.
            0
        } else if consumer.name().starts_with(MERGE_OF_PARTITIONS) {
            // It holds only the current batches of its inputs, which are already allocated.
            usize::MAX
        } else if consumer.name().starts_with(MERGE_OF_RUNS) {
            // A merge takes over the batches that its sort was allowed to collect.
            let sharers = self.spilling.load(Relaxed).max(self.sorts.load(Relaxed));
            (self.bytes / sharers.max(1)).max(self.workspace_bytes)
        } else {
            self.workspace_bytes
        }
    }

    fn counter_of(&self, consumer: &MemoryConsumer) -> Option<&AtomicUsize> {
        if consumer.can_spill() {
            Some(&self.spilling)
        } else {
            consumer.name().starts_with(MERGE_OF_RUNS).then_some(&self.sorts)
        }
    }
}

impl MemoryPool for Memory {
    fn name(&self) -> &str {
        self.shared.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.shared.register(consumer);
        if let Some(counter) = self.counter_of(consumer) {
            counter.fetch_add(1, Relaxed);
        }
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.shared.unregister(consumer);
        if let Some(counter) = self.counter_of(consumer) {
            counter.fetch_sub(1, Relaxed);
        }
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.shared.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.shared.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let is_guaranteed = || reservation.size() <= self.guaranteed_bytes(reservation.consumer());
        let is_within_reserve = || {
            !reservation.consumer().can_spill()
                && self.shared.reserved().saturating_add(additional) <= self.bytes
        };
        match self.shared.try_grow(reservation, additional) {
            Err(_) if is_guaranteed() || is_within_reserve() => self.shared.grow(reservation, additional),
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
