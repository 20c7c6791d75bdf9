//! A log-linear histogram of nanoseconds. Each power of two has 16 buckets, so an upper bound is at most
//! about 6 % too high, and a histogram takes at most 5 KiB.

use alloc::vec::Vec;

const PRECISION_BITS: u32 = 4;
const BUCKETS_PER_POWER: usize = 1 << PRECISION_BITS;

/// About 18 minutes.
const MAX_NS: u64 = 1 << 40;

#[derive(Default)]
pub(crate) struct Histogram(Vec<u64>);

/// Returns the least duration that is too long for a bucket.
fn end_ns(bucket: usize) -> u64 {
    let shift = (bucket / BUCKETS_PER_POWER).saturating_sub(1);
    ((bucket - shift * BUCKETS_PER_POWER + 1) as u64) << shift
}

impl Histogram {
    pub fn add(&mut self, duration_ns: u64) {
        let duration_ns = duration_ns.clamp(1, MAX_NS);
        let shift = duration_ns.ilog2().saturating_sub(PRECISION_BITS) as usize;
        let bucket = shift * BUCKETS_PER_POWER + (duration_ns >> shift) as usize;
        if bucket >= self.0.len() {
            self.0.resize(bucket + 1, 0);
        }
        self.0[bucket] += 1;
    }

    pub fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Returns the end of each bucket that is not empty, with the count up to there.
    fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().enumerate().filter(|(_, count)| **count > 0).scan(
            0,
            |sum: &mut u64, (bucket, count)| {
                *sum += count;
                Some((end_ns(bucket), *sum))
            },
        )
    }

    pub fn percentile_ns(&self, percent: f64) -> u64 {
        let rank = (self.count() as f64 * percent / 100.0 + 0.5) as u64;
        self.cumulative().find(|(_, sum)| *sum >= rank).map_or(0, |(end_ns, _)| end_ns - 1)
    }

    /// Returns cumulative counts by bounds in microseconds. As in Redis, the bounds double from 1,024 ns.
    pub fn coarse(&self) -> Vec<(u64, u64)> {
        let mut buckets: Vec<(u64, u64)> = Vec::new();
        for (end_ns, sum) in self.cumulative() {
            let bound_us = end_ns.next_power_of_two().max(1024) / 1000;
            buckets.pop_if(|last| last.0 == bound_us);
            buckets.push((bound_us, sum));
        }
        buckets
    }
}

#[cfg(test)]
mod tests {
    use super::Histogram;

    #[test]
    fn percentiles_are_close_upper_bounds() {
        let mut histogram = Histogram::default();
        (1..=10_000).for_each(|ns| histogram.add(ns));
        for percent in 1..=100 {
            assert!((100 * percent..107 * percent).contains(&histogram.percentile_ns(percent as f64)));
        }
        assert_eq!(histogram.coarse(), [(1, 1023), (2, 2047), (4, 4095), (8, 8191), (16, 10_000)]);
    }
}
