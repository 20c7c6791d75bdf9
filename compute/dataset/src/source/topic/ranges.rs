//! Decides which offsets of a topic a query reads, and divides them among tasks.
//!
//! A filter can say whether a range of offsets or times may have a matching record. Bisection then finds the
//! longest range at either end of a partition that has none, for any form of condition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int32Array, Int64Array, TimestampMillisecondArray};
use datafusion::physical_optimizer::pruning::PruningPredicate;
use quorate_reader::{Bounds, Split};
use quorate_topics::divide;

use super::Offsets;
use super::columns::{OFFSET, PARTITION, TIME, UTC};
use crate::source::prune::Known;

/// The latest time that is searched, in 2262. A filter may convert times to nanoseconds.
const MAX_TIME_MS: i64 = i64::MAX / 1_000_000;

/// Some records of one partition.
struct Part {
    partition: i32,
    offsets: Range<i64>,
    latest_ms: Option<i64>,
}

/// Returns, for each part, whether it may have a record that passes the filter.
fn may_match(filter: &PruningPredicate, parts: &[Part]) -> Vec<bool> {
    let bounds = |least: ArrayRef, greatest: ArrayRef| Some(Bounds { least, greatest, nulls: None });
    let partitions = Arc::new(Int32Array::from_iter_values(parts.iter().map(|part| part.partition)));
    let offsets = |of: fn(&Part) -> i64| Arc::new(Int64Array::from_iter_values(parts.iter().map(of)));
    let times = |of: fn(&Part) -> Option<i64>| {
        Arc::new(TimestampMillisecondArray::from_iter(parts.iter().map(of)).with_timezone(UTC))
    };
    let columns = vec![
        (PARTITION, bounds(partitions.clone(), partitions)),
        (OFFSET, bounds(offsets(|part| part.offsets.start), offsets(|part| part.offsets.end - 1))),
        (TIME, bounds(times(|_| None), times(|part| part.latest_ms))),
    ];
    filter.prune(&Known { columns, parts: parts.len() }).unwrap_or_else(|_| vec![true; parts.len()])
}

/// Returns, for each partition, a size up to `max_size` at which the filter rules out its `part`, or else 0.
/// It is the greatest such size if smaller parts are ruled out, too.
fn ruled_out(
    offsets: &Offsets,
    filter: &PruningPredicate,
    max_size: impl Fn(&Range<i64>) -> i64,
    part: impl Fn(i32, &Range<i64>, i64) -> Part,
) -> Vec<i64> {
    // The start of each range is 0 or ruled out, and its end is too large.
    let mut sizes: Vec<Range<i64>> = offsets.values().map(|range| 0..max_size(range) + 1).collect();
    let middle = |sizes: &Range<i64>| sizes.start.midpoint(sizes.end + 1).min(sizes.end - 1);
    while sizes.iter().any(|sizes| middle(sizes) > sizes.start) {
        let parts = offsets.iter().zip(&sizes).map(|((at, range), sizes)| part(*at, range, middle(sizes)));
        let verdicts = may_match(filter, &Vec::from_iter(parts));
        for (sizes, may_match) in sizes.iter_mut().zip(verdicts).filter(|(it, _)| middle(it) > it.start) {
            *sizes = if may_match { sizes.start..middle(sizes) } else { middle(sizes)..sizes.end };
        }
    }
    sizes.into_iter().map(|sizes| sizes.start).collect()
}

/// Removes the offsets at both ends of each partition that the filter rules out.
pub fn narrow(offsets: &mut Offsets, filter: &PruningPredicate) {
    let length = |range: &Range<i64>| (range.end - range.start).max(0);
    let head = |partition, range: &Range<i64>, size| Part {
        partition,
        offsets: range.start..range.start + size,
        latest_ms: None,
    };
    let heads = ruled_out(offsets, filter, length, head);
    offsets.values_mut().zip(heads).for_each(|(range, size)| range.start += size);
    let tail = |partition, range: &Range<i64>, size| Part {
        partition,
        offsets: range.end - size..range.end,
        latest_ms: None,
    };
    let tails = ruled_out(offsets, filter, length, tail);
    offsets.values_mut().zip(tails).for_each(|(range, size)| range.end -= size);
    offsets.retain(|_, range| !range.is_empty());
}

/// Returns the time before which no record passes the filter, for the partitions that have such a time.
///
/// A latest time would not limit the offsets: producers choose the times, so any record may have an early
/// one.
pub fn earliest_times(offsets: &Offsets, filter: &PruningPredicate) -> BTreeMap<i32, i64> {
    let before = |partition, range: &Range<i64>, time: i64| Part {
        partition,
        offsets: range.clone(),
        latest_ms: Some(time - 1),
    };
    let times = ruled_out(offsets, filter, |_| MAX_TIME_MS, before);
    offsets.keys().copied().zip(times).filter(|(_, time)| *time > 0).collect()
}

/// Divides offsets evenly among tasks. The `file` of a split is a partition of the topic.
pub fn splits(parts: &[(i32, Range<i64>)], tasks: usize) -> Vec<Vec<Split>> {
    let split = |(partition, range): (i32, Range<i64>)| Split {
        file: partition as usize,
        from: range.start as u64,
        to: Some(range.end as u64),
    };
    divide(parts, tasks).into_iter().map(|task| task.into_iter().map(split).collect()).collect()
}
