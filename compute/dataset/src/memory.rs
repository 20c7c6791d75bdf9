//! The memory limit that hash tables, sorts and persisted datasets share.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use datafusion::error::Result;
use datafusion::execution::memory_pool::{
    FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};

/// The kinds of consumers that the pool treats differently.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Spillable,
    /// The merge of one partition's sorted runs. If these are spill files, it takes all memory that it gets.
    MergeOfRuns,
    /// The merge of sorted partitions.
    MergeOfPartitions,
    Unspillable,
}

impl Kind {
    /// DataFusion tells merges from other consumers only by their names.
    fn of(consumer: &MemoryConsumer) -> Kind {
        match consumer.name() {
            _ if consumer.can_spill() => Kind::Spillable,
            name if name.starts_with("ExternalSorterMerge") => Kind::MergeOfRuns,
            name if name.starts_with("SortPreservingMergeExec") => Kind::MergeOfPartitions,
            _ => Kind::Unspillable,
        }
    }
}

/// A memory pool that gives an equal share to each operator that can spill, and reserves an eighth of the
/// limit for the others.
///
/// DataFusion's operators cannot wait for memory, and the merge of a sort's spill files takes all that is
/// free. So that this fails neither another sort nor an operator that cannot spill, the pool
/// [grants some requests](Memory::must_grant) beyond its limit.
#[derive(Debug)]
pub struct Memory {
    shared: FairSpillPool,
    bytes: usize,
    workspace_bytes: usize,
    /// This is locked while `shared` grows or shrinks, so that the two agree.
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    /// The number of operators that can spill.
    spillable: usize,
    /// The number of sorts in progress. One that merges its spill files no longer counts as spillable.
    sorts: usize,
    /// What all merges of runs hold.
    merging_bytes: usize,
}

impl Counts {
    fn consumers_like(&mut self, consumer: &MemoryConsumer) -> Option<&mut usize> {
        match Kind::of(consumer) {
            Kind::Spillable => Some(&mut self.spillable),
            Kind::MergeOfRuns => Some(&mut self.sorts),
            Kind::MergeOfPartitions | Kind::Unspillable => None,
        }
    }
}

/// Returns the part of a reservation's `bytes` that counts for merges of runs: all or none.
fn merging_part(reservation: &MemoryReservation, bytes: usize) -> usize {
    if Kind::of(reservation.consumer()) == Kind::MergeOfRuns { bytes } else { 0 }
}

impl Memory {
    /// `workspace_bytes` is what each sort reserves in advance for merging.
    pub fn new(bytes: usize, workspace_bytes: usize) -> Self {
        let shared = FairSpillPool::new(bytes - bytes / 8);
        Memory { shared, bytes, workspace_bytes, counts: Mutex::default() }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Decides on a request that `shared` has refused.
    fn must_grant(&self, counts: &Counts, reservation: &MemoryReservation, additional: usize) -> bool {
        let total = self.shared.reserved().saturating_add(additional);
        match Kind::of(reservation.consumer()) {
            // An operator that holds nothing has nothing to spill. And its first batch is already allocated,
            // so a refusal would save no memory.
            _ if reservation.size() == 0 => true,
            Kind::Spillable => false,
            // The merge takes over the batches that its sort was allowed to collect.
            Kind::MergeOfRuns => {
                let sharers = counts.spillable.max(counts.sorts).max(1);
                reservation.size() <= (self.bytes / sharers).max(self.workspace_bytes) || total <= self.bytes
            }
            // It holds only the few batches for its next output, which are already allocated.
            Kind::MergeOfPartitions => true,
            Kind::Unspillable => total - counts.merging_bytes <= self.bytes,
        }
    }
}

impl MemoryPool for Memory {
    fn name(&self) -> &str {
        self.shared.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.shared.register(consumer);
        if let Some(count) = self.counts().consumers_like(consumer) {
            *count += 1;
        }
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.shared.unregister(consumer);
        if let Some(count) = self.counts().consumers_like(consumer) {
            *count -= 1;
        }
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        let mut counts = self.counts();
        self.shared.grow(reservation, additional);
        counts.merging_bytes += merging_part(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        let mut counts = self.counts();
        self.shared.shrink(reservation, shrink);
        counts.merging_bytes -= merging_part(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let mut counts = self.counts();
        match self.shared.try_grow(reservation, additional) {
            Err(_) if self.must_grant(&counts, reservation, additional) => {
                self.shared.grow(reservation, additional)
            }
            result => result?,
        }
        counts.merging_bytes += merging_part(reservation, additional);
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
