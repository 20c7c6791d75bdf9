//! A *span* is a range of keys. An enum says whether it is a single key, ends before some key, or is
//! unbounded. etcd instead encodes these cases in special values of the end key (`docs/etcd/reference.md`,
//! Key ranges).

use crate::command::KeyRange;

/// Where a range of keys (a `Span`) ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End<'a> {
    /// The range is a single key.
    Single,
    Before(&'a [u8]),
    Open,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span<'a> {
    pub start: &'a [u8],
    pub end: End<'a>,
}

impl<'a> From<&'a KeyRange> for Span<'a> {
    fn from(range: &'a KeyRange) -> Self {
        let end = match &*range.end {
            [] => End::Single,
            [0] => End::Open,
            end => End::Before(end),
        };
        Span { start: &range.key, end }
    }
}

impl<'a> Span<'a> {
    pub const ALL: Self = Span { start: &[], end: End::Open };

    /// Returns the key before which the range ends; `None` if it is open, or a single key.
    pub fn before(&self) -> Option<&'a [u8]> {
        if let End::Before(end) = self.end { Some(end) } else { None }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self.end {
            End::Single => key == self.start,
            End::Before(end) => self.start <= key && key < end,
            End::Open => self.start <= key,
        }
    }

    /// Returns true if no key can be in the range.
    pub fn is_empty(&self) -> bool {
        matches!(self.end, End::Before(end) if end <= self.start)
    }
}

impl KeyRange {
    pub fn single(key: impl Into<bytes::Bytes>) -> Self {
        KeyRange { key: key.into(), end: bytes::Bytes::new() }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        Span::from(self).contains(key)
    }

    /// Returns true if no key can be in the range.
    pub fn is_empty(&self) -> bool {
        Span::from(self).is_empty()
    }
}
