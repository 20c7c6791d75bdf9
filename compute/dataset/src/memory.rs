//! The memory limit that hash tables, sorts and persisted datasets share.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};

use datafusion::error::Result;
use datafusion::execution::memory_pool::{
    FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};

/// How many times the memory of its sorter a merge in memory may take. It encodes the keys of all rows, and
/// those of narrow rows are larger than the rows.
const MERGE_EXPANSION: usize = 4;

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
    sorters: Sorters,
}

/// The consumers that collect batches for a sort. While a sorter is registered, its merge works in memory and
/// fails if it is refused. After that, the merge reads spill files, and reads fewer at once if it is refused.
#[derive(Debug, Default)]
struct Sorters {
    /// The most that each sorter has held, by its id.
    peak_bytes: HashMap<usize, usize>,
    /// The id of each merge's sorter, by the id of the merge.
    of_merges: HashMap<usize, usize>,
    /// Sorters whose merge is not registered yet. DataFusion registers it next, on the same thread.
    unpaired: HashMap<ThreadId, usize>,
}

impl Sorters {
    fn register(&mut self, consumer: &MemoryConsumer) {
        if consumer.name().starts_with("ExternalSorter[") {
            self.peak_bytes.insert(consumer.id(), 0);
            self.unpaired.insert(thread::current().id(), consumer.id());
        } else if Kind::of(consumer) == Kind::MergeOfRuns
            && let Some(sorter) = self.unpaired.remove(&thread::current().id())
        {
            self.of_merges.insert(consumer.id(), sorter);
        }
    }

    fn unregister(&mut self, consumer: &MemoryConsumer) {
        self.peak_bytes.remove(&consumer.id());
        self.of_merges.remove(&consumer.id());
    }

    fn note_growth(&mut self, reservation: &MemoryReservation, additional: usize) {
        if let Some(peak) = self.peak_bytes.get_mut(&reservation.consumer().id()) {
            *peak = (*peak).max(reservation.size() + additional);
        }
    }

    /// Returns what a merge may take for its sorter's batches, which is nothing once the sorter has ended.
    fn allowance_bytes(&self, merge: &MemoryConsumer) -> usize {
        let peak = self.of_merges.get(&merge.id()).and_then(|sorter| self.peak_bytes.get(sorter));
        peak.map_or(0, |peak| peak.saturating_mul(MERGE_EXPANSION))
    }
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
                let share = (self.bytes / sharers).max(self.workspace_bytes);
                let allowance = counts.sorters.allowance_bytes(reservation.consumer());
                reservation.size() <= share.max(allowance) || total <= self.bytes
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
        let mut counts = self.counts();
        counts.sorters.register(consumer);
        if let Some(count) = counts.consumers_like(consumer) {
            *count += 1;
        }
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.shared.unregister(consumer);
        let mut counts = self.counts();
        counts.sorters.unregister(consumer);
        if let Some(count) = counts.consumers_like(consumer) {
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
        counts.sorters.note_growth(reservation, additional);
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
