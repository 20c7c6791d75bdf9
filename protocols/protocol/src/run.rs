//! A sequence of log entries without gaps. It can return the size in bytes of any range in constant time.
//!
//! # Invariant
//!
//! `ends[i]` is the total size of the entries up to and including position i. This total includes the entries
//! that were purged from the front. So the size of any range is the difference between two such totals.

use alloc::collections::VecDeque;

use crate::entry::Entry;

/// The bytes that an entry takes in a message in addition to its data: its id, kind and length.
const ENTRY_OVERHEAD_BYTES: u64 = 29;

#[derive(Clone, Debug, Default, Hash)]
pub struct Run {
    entries: VecDeque<Entry>,
    ends: VecDeque<u64>,
    /// The total size in bytes of all purged entries. The running totals in `ends` continue from this value.
    start: u64,
}

impl Run {
    pub fn entries(&self) -> &VecDeque<Entry> {
        &self.entries
    }

    /// Returns the size of an entry in a message, in bytes.
    pub fn size(entry: &Entry) -> u64 {
        entry.data.len() as u64 + ENTRY_OVERHEAD_BYTES
    }

    fn end(&self) -> u64 {
        self.ends.back().copied().unwrap_or(self.start)
    }

    pub fn push(&mut self, entry: Entry) {
        self.ends.push_back(self.end() + Self::size(&entry));
        self.entries.push_back(entry);
    }

    pub fn replace(&mut self, at: usize, entry: Entry) {
        let (old, new) = (Self::size(&self.entries[at]), Self::size(&entry));
        self.entries[at] = entry;
        if old != new {
            self.ends.range_mut(at..).for_each(|end| *end = *end + new - old);
        }
    }

    /// Returns how many entries, starting at position `at`, fit in one message of `max_bytes`, and whether
    /// they fill the message. The first entry always fits, whatever its size.
    pub fn batch(&self, at: usize, max_bytes: usize) -> (usize, bool) {
        if at >= self.ends.len() {
            return (0, false);
        }
        let begins = if at == 0 { self.start } else { self.ends[at - 1] };
        let (most, all) = (begins + max_bytes as u64, self.ends.len() - at);
        match self.end() <= most {
            true => (all, self.end() == most),
            false => (self.ends.partition_point(|end| *end <= most).saturating_sub(at).max(1), true),
        }
    }

    pub fn truncate(&mut self, len: usize) {
        self.entries.truncate(len);
        self.ends.truncate(len);
    }

    /// Drops the first `count` entries.
    pub fn purge(&mut self, count: usize) {
        if count > 0 {
            self.start = self.ends[count - 1];
            self.entries.drain(..count);
            self.ends.drain(..count);
        }
        // A log that was once long must not hold its memory for ever.
        if self.entries.capacity() > 1024 && self.entries.capacity() / 4 > self.entries.len() {
            self.entries.shrink_to(self.entries.len() * 2);
            self.ends.shrink_to(self.ends.len() * 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::EntryKind;
    use crate::ids::LogId;
    use crate::random::Random;

    fn entry(random: &mut Random) -> Entry {
        let data = alloc::vec![0; random.below(60) as usize].into();
        Entry { id: LogId::default(), kind: EntryKind::Command, data }
    }

    /// Compares the implementation with the naive definition, across pushes, replacements, truncations and
    /// purges.
    #[test]
    fn a_batch_is_what_fits() {
        let mut random = Random::new(5);
        for _ in 0..400 {
            let mut run = Run::default();
            for _ in 0..random.below(40) {
                let at = random.below(1 + run.entries.len() as u64) as usize;
                match random.below(12) {
                    0 => run.truncate(at),
                    1 => run.purge(at.min(3)),
                    2 | 3 if at < run.entries.len() => run.replace(at, entry(&mut random)),
                    _ => run.push(entry(&mut random)),
                }
            }
            let (from, max) = (random.below(5) as usize, random.below(400));
            let (mut count, mut bytes, mut full) = (0, 0, false);
            for entry in run.entries.iter().skip(from) {
                bytes += Run::size(entry);
                if bytes > max && count > 0 {
                    full = true;
                    break;
                }
                count += 1;
            }
            assert_eq!(run.batch(from, max as usize), (count, full || (count > 0 && bytes >= max)));
        }
    }
}
