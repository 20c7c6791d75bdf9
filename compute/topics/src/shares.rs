//! Divides the records of a topic among tasks, although its offsets may have gaps.

use std::ops::Range;

/// Returns the parts of a range that remain without the gaps which recoveries and restores leave. Such a gap
/// would get most of the tasks. `first_record` returns an offset before which a range has no records.
///
/// Only what it has shown to be empty is left out, so a gap that is missed costs nothing but balance.
pub fn without_gaps<E>(
    mut range: Range<i64>,
    mut first_record: impl FnMut(Range<i64>) -> Result<i64, E>,
) -> Result<Vec<Range<i64>>, E> {
    /// No loss makes offsets continue below this one.
    const LEAST_JUMP: i64 = 1_000_000_000_000;
    const LEAST_GAP: i64 = 1 << 24;
    const GROWTH: i64 = 16;
    const BISECTIONS: usize = 8;
    let mut parts = vec![];
    // The distances from the start of `range` of the last probe that found no gap, and of the next probe.
    let mut lengths = 0..0;
    while range.end >= LEAST_JUMP && range.end - range.start > LEAST_GAP.saturating_add(lengths.end) {
        let mut next = first_record(range.start + lengths.end..range.end)?;
        if next - (range.start + lengths.end) < LEAST_GAP {
            lengths = lengths.end..lengths.end.max(1).saturating_mul(GROWTH);
            continue;
        }
        for _ in 0..BISECTIONS {
            if lengths.end - lengths.start > 1 {
                let middle = lengths.start.midpoint(lengths.end);
                match first_record(range.start + middle..range.end)? {
                    found if found - (range.start + middle) < LEAST_GAP => lengths.start = middle,
                    found => (lengths.end, next) = (middle, found),
                }
            }
        }
        parts.push(range.start..range.start + lengths.end);
        (range.start, lengths) = (next, 0..0);
    }
    parts.push(range);
    parts.retain(|part| !part.is_empty());
    Ok(parts)
}

pub fn count_offsets(parts: &[(i32, Range<i64>)]) -> u128 {
    parts.iter().map(|(_, range)| u128::from(range.end.abs_diff(range.start))).sum()
}

/// Divides ranges of offsets, each with its partition, evenly among tasks.
pub fn divide(parts: &[(i32, Range<i64>)], tasks: usize) -> Vec<Vec<(i32, Range<i64>)>> {
    let per_task = count_offsets(parts).div_ceil(tasks as u128).max(1);
    let mut splits = vec![vec![]; tasks];
    let mut before = 0;
    for (partition, range) in parts {
        let mut from = range.start as u128;
        let end = range.end as u128;
        while from < end {
            let to = end.min(from + per_task - before % per_task);
            splits[(before / per_task) as usize].push((*partition, from as i64..to as i64));
            (before, from) = (before + to - from, to);
        }
    }
    splits
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Where offsets continue after a loss in 2027.
    const JUMP: i64 = 3_690_000_000_000_000;

    #[test]
    fn tasks_get_even_shares_of_the_records_around_gaps() {
        let later = JUMP + (1 << 33);
        for records in [
            vec![0..70_000, JUMP..JUMP + 30_000],
            vec![0..0, JUMP..JUMP + 100_000],
            vec![5..50_005, JUMP..JUMP + 20_000, later..later + 30_000],
            vec![0..100_000, JUMP..JUMP],
        ] {
            let mut probes = 0;
            let first_record = |wanted: Range<i64>| {
                probes += 1;
                let part = records.iter().find(|part| part.end > wanted.start && !part.is_empty());
                Ok::<_, ()>(part.map_or(wanted.end, |part| part.start.max(wanted.start)))
            };
            let parts = without_gaps(records[0].start..records[records.len() - 1].end, first_record).unwrap();
            let parts = Vec::from_iter(parts.into_iter().map(|part| (0, part)));
            let count = |(_, share): &(i32, Range<i64>)| -> i64 {
                let within = |part: &Range<i64>| part.end.min(share.end) - part.start.max(share.start);
                records.iter().map(|part| within(part).max(0)).sum()
            };
            let counts =
                Vec::from_iter(divide(&parts, 4).iter().map(|task| task.iter().map(count).sum::<i64>()));
            assert_eq!(counts.iter().sum::<i64>(), 100_000);
            assert!(
                counts.iter().all(|count| *count < 27_000) && probes < 40,
                "{counts:?} after {probes} probes"
            );
        }
    }

    #[test]
    fn the_offsets_of_many_partitions_do_not_overflow() {
        let parts = Vec::from_iter((0..10_000).map(|partition| (partition, 0..JUMP)));
        assert!(divide(&parts, 4).iter().all(|task| task.len() == 2_500));
    }
}
