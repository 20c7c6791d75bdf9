//! Sets of keys, as the union of ranges.
//!
//! As in etcd, a user may read a range if the user's permissions together cover it: `a..c` and `c..e`
//! together cover `b..d`.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};

use super::Permission;
use crate::command::KeyRange;
use crate::span::{End, Span};

/// A set of keys, stored as intervals in ascending order that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Interval>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Interval {
    start: Bytes,
    /// The exclusive end; `None` if the interval is unbounded.
    end: Option<Bytes>,
}

impl Interval {
    fn of(range: &KeyRange) -> Interval {
        let end = match Span::from(range).end {
            // The exclusive end is the smallest key after `range.key`: that key with a zero byte appended.
            End::Single => {
                let mut next = BytesMut::with_capacity(range.key.len() + 1);
                next.put_slice(&range.key);
                next.put_u8(0);
                Some(next.freeze())
            }
            End::Before(_) => Some(range.end.clone()),
            End::Open => None,
        };
        Interval { start: range.key.clone(), end }
    }

    fn is_reaching(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| **end >= *key)
    }
}

impl KeySet {
    pub fn of<'a>(permissions: impl Iterator<Item = &'a Permission>) -> KeySet {
        let mut intervals: Vec<Interval> = permissions.map(|granted| Interval::of(&granted.range)).collect();
        intervals.sort();
        let mut merged: Vec<Interval> = Vec::new();
        for next in intervals {
            match merged.last_mut() {
                Some(last) if last.is_reaching(&next.start) => {
                    let is_longer = next.end.as_ref().is_none_or(|end| !last.is_reaching(end));
                    if is_longer {
                        last.end = next.end;
                    }
                }
                _ => merged.push(next),
            }
        }
        KeySet(merged)
    }

    /// Returns true if every key of the span is in the set.
    pub fn covers(&self, span: Span<'_>) -> bool {
        let after = self.0.partition_point(|interval| *interval.start <= *span.start);
        let Some(interval) = after.checked_sub(1).map(|at| &self.0[at]) else { return false };
        let Some(end) = &interval.end else { return true };
        let has_start = *span.start < **end;
        match span.end {
            End::Single => has_start,
            End::Before(wanted) => has_start && *wanted <= **end,
            End::Open => false,
        }
    }

    /// Returns true if all these keys are in the set. It checks that no key lies in a gap between the
    /// intervals, so the cost grows with the number of intervals, not with the number of keys.
    pub fn contains_all(&self, keys: &BTreeSet<Box<[u8]>>) -> bool {
        let has_none =
            |from: Bound<&[u8]>, to: Bound<&[u8]>| keys.range::<[u8], _>((from, to)).next().is_none();
        let mut from: &[u8] = &[];
        for interval in &self.0 {
            if !has_none(Bound::Included(from), Bound::Excluded(&interval.start)) {
                return false;
            }
            let Some(end) = &interval.end else { return true };
            from = end;
        }
        has_none(Bound::Included(from), Bound::Unbounded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::vec;

    fn set(ranges: &[(&'static str, &'static str)]) -> KeySet {
        let permission = |(key, end): &(&'static str, &'static str)| Permission {
            range: KeyRange { key: (*key).into(), end: (*end).into() },
            ..Permission::default()
        };
        let permissions: Vec<Permission> = ranges.iter().map(permission).collect();
        KeySet::of(permissions.iter())
    }

    #[test]
    fn adjacent_ranges_cover_what_spans_them() {
        let covers = |ranges: &[_], key: &'static str, end: &'static str| {
            set(ranges).covers(Span::from(&KeyRange { key: key.into(), end: end.into() }))
        };
        let two = [("c", "e"), ("a", "c")];
        assert!(covers(&two, "b", "d") && covers(&two, "a", "e") && covers(&two, "d", ""));
        assert!(!covers(&two, "e", "") && !covers(&two, "a", "ea") && !covers(&two, "a", "\0"));
        assert!(!covers(&[("a", "c"), ("d", "e")], "b", "e"), "c is missing");
        assert!(!covers(&[("a", "")], "a", "b"), "a single key covers itself only");
        assert!(covers(&[("a", ""), ("a\0", "b")], "a", "b"), "and is adjacent to the next");
        assert!(covers(&[("a", "\0"), ("b", "c")], "bb", "\0"), "nothing shortens an open range");
        assert!(covers(&[("a", "z"), ("b", "c")], "b", "y"), "nor a longer one");
        assert!(!covers(&[], "a", "") && !covers(&[("b", "c")], "a", ""));
    }

    /// Checks that `contains_all`, which examines only the gaps, agrees with a check of each key.
    #[test]
    fn a_set_of_keys_is_compared_gap_by_gap() {
        let sets =
            [vec![], vec![("b", "d")], vec![("a", ""), ("c", "e")], vec![("c", "\0")], vec![("\0", "\0")]];
        let names = ["a", "b", "c", "d", "e"];
        for ranges in sets {
            let set = set(&ranges);
            for chosen in 0u32..1 << names.len() {
                let is_chosen = |at: &usize| chosen & (1 << at) != 0;
                let keys: BTreeSet<Box<[u8]>> =
                    (0..names.len()).filter(is_chosen).map(|at| names[at].as_bytes().into()).collect();
                let each = keys.iter().all(|key| set.covers(Span { start: key, end: End::Single }));
                assert_eq!(set.contains_all(&keys), each, "{ranges:?} {keys:?}");
            }
        }
    }
}
