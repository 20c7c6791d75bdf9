//! Batches linearizable reads. In this module's identifiers, `group` means a batch of reads.
//!
//! The consensus core is given only one read request at a time, and that request stands for a whole batch.
//! Reads that arrive meanwhile form the next batch. If the core's request fails (the leadership ended, or no
//! leader is known), it is retried a little later, until the reads time out.

use alloc::vec::Vec;

use quorate_protocol::ReadId;

/// A read and the tick at which it times out.
type Waiting = (ReadId, u64);

#[derive(Debug, Default)]
pub(crate) struct Reads {
    waiting: Vec<Waiting>,
    in_flight: Option<(ReadId, Vec<Waiting>)>,
    /// The number of read batches started so far, which is also the id of the latest.
    groups: u64,
    /// After a failure, no batch of reads is started before this tick.
    not_before: u64,
}

impl Reads {
    pub fn len(&self) -> usize {
        self.waiting.len() + self.in_flight.as_ref().map_or(0, |(_, reads)| reads.len())
    }

    pub fn in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    pub fn push(&mut self, id: ReadId, deadline: u64) {
        self.waiting.push((id, deadline));
    }

    /// Starts a batch with all waiting reads and returns its id. Returns `None` if no read waits, a batch is
    /// in flight, or a retry is not due yet.
    pub fn next_group(&mut self, now: u64) -> Option<ReadId> {
        if self.in_flight.is_some() || self.waiting.is_empty() || now < self.not_before {
            return None;
        }
        self.groups += 1;
        let group = ReadId(self.groups);
        self.in_flight = Some((group, core::mem::take(&mut self.waiting)));
        Some(group)
    }

    /// Removes a batch that the core has confirmed, and returns the ids of its reads.
    pub fn answered(&mut self, group: ReadId) -> Vec<ReadId> {
        match self.in_flight.take_if(|(in_flight, _)| *in_flight == group) {
            Some((_, reads)) => reads.into_iter().map(|(id, _)| id).collect(),
            None => Vec::new(),
        }
    }

    /// Queues the reads of a batch again after the consensus core has failed to confirm the batch.
    pub fn failed(&mut self, group: ReadId, not_before: u64) {
        if let Some((_, mut reads)) = self.in_flight.take_if(|(in_flight, _)| *in_flight == group) {
            reads.append(&mut self.waiting);
            self.waiting = reads;
            self.not_before = not_before;
        }
    }

    /// Removes and returns the waiting reads that have timed out. Reads in flight do not time out here: they
    /// wait until the core confirms or fails their batch.
    pub fn expired(&mut self, now: u64) -> Vec<ReadId> {
        if self.waiting.iter().all(|(_, deadline)| *deadline > now) {
            return Vec::new();
        }
        let (keep, expired): (Vec<Waiting>, Vec<Waiting>) =
            self.waiting.drain(..).partition(|(_, deadline)| *deadline > now);
        self.waiting = keep;
        expired.into_iter().map(|(id, _)| id).collect()
    }
}
