//! The content of a page: [entries](super::entry), sorted by key and then by revision.
//!
//! ```text
//! the entries · the offset of each (4 bytes) · their number (4 bytes)
//! ```
//!
//! The numbers are little-endian. A page is searched in its encoded form, and a change copies it.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use quorate_protocol::codec::Malformed;

use super::entry::Entry;

const NUMBER_BYTES: usize = 4;
const MALFORMED: Malformed = Malformed("index: a page is malformed");

#[derive(Clone, Copy, Debug)]
pub struct Page<'a> {
    entries: &'a [u8],
    offsets: &'a [[u8; NUMBER_BYTES]],
}

impl<'a> Page<'a> {
    pub fn decode(content: &'a [u8]) -> Result<Self, Malformed> {
        let (rest, count) = content.split_last_chunk().ok_or(MALFORMED)?;
        let offset_bytes = (u32::from_le_bytes(*count) as usize).checked_mul(NUMBER_BYTES);
        let end = offset_bytes.and_then(|bytes| rest.len().checked_sub(bytes)).ok_or(MALFORMED)?;
        Ok(Page { entries: &rest[..end], offsets: rest[end..].as_chunks().0 })
    }

    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    fn offset(&self, at: usize) -> usize {
        self.offsets.get(at).map_or(self.entries.len(), |offset| u32::from_le_bytes(*offset) as usize)
    }

    fn encoded(&self, range: Range<usize>) -> Result<&'a [u8], Malformed> {
        self.entries.get(self.offset(range.start)..self.offset(range.end)).ok_or(MALFORMED)
    }

    pub fn entry(&self, at: usize) -> Result<Entry<'a>, Malformed> {
        Entry::decode(self.encoded(at..at + 1)?)
    }

    pub fn entries(&self) -> impl DoubleEndedIterator<Item = Result<Entry<'a>, Malformed>> {
        (0..self.len()).map(|at| self.entry(at))
    }

    /// Returns the number of leading entries for whose key and main revision `is_before` is true.
    pub fn partition_point(&self, is_before: impl Fn((&[u8], i64)) -> bool) -> Result<usize, Malformed> {
        let mut range = 0..self.len();
        while !range.is_empty() {
            let middle = range.start + range.len() / 2;
            match is_before(Entry::decode_order(self.encoded(middle..middle + 1)?)?) {
                true => range.start = middle + 1,
                false => range.end = middle,
            }
        }
        Ok(range.start)
    }

    /// Returns the newest version of `key` at or before main revision `at`, if it is in this page. The number
    /// is that of the entries up to the place where it is or would be.
    pub fn find(&self, key: &[u8], at: i64) -> Result<(usize, Option<Entry<'a>>), Malformed> {
        let end = self.partition_point(|order| order <= (key, at))?;
        let last = end.checked_sub(1).map(|last| self.entry(last)).transpose()?;
        Ok((end, last.filter(|entry| entry.key == key)))
    }

    /// Returns a number of entries that take about half of the bytes. Of two or more entries, it is neither
    /// none nor all.
    pub fn middle(&self) -> usize {
        let half = self.entries.len() / 2;
        (1..self.len()).find(|at| self.offset(*at) >= half).unwrap_or(self.len().saturating_sub(1))
    }
}

/// Encodes a page from entries that are added in their order.
#[derive(Debug, Default)]
pub struct PageBuilder {
    entries: Vec<u8>,
    offsets: Vec<u32>,
}

impl PageBuilder {
    /// Creates a builder with room for a page and one more entry with this key.
    pub fn for_insertion(page: &Page<'_>, key: &[u8]) -> Self {
        const MAX_BYTES_BESIDES_KEY: usize = 96;
        let bytes = page.entries.len() + page.len() * NUMBER_BYTES + key.len() + MAX_BYTES_BESIDES_KEY;
        PageBuilder { entries: Vec::with_capacity(bytes), offsets: Vec::with_capacity(page.len() + 1) }
    }

    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    /// Returns the size that the page would have now.
    pub fn bytes(&self) -> usize {
        self.entries.len() + (self.len() + 1) * NUMBER_BYTES
    }

    pub fn push(&mut self, entry: &Entry<'_>) {
        self.offsets.push(self.entries.len() as u32);
        entry.encode(&mut self.entries);
    }

    /// Adds a range of another page's entries, without decoding them.
    pub fn copy(&mut self, page: &Page<'_>, range: Range<usize>) -> Result<(), Malformed> {
        let encoded = page.encoded(range.clone())?;
        let shift = self.entries.len().wrapping_sub(page.offset(range.start));
        self.offsets.extend(range.map(|at| page.offset(at).wrapping_add(shift) as u32));
        self.entries.extend_from_slice(encoded);
        Ok(())
    }

    pub fn finish(self) -> Bytes {
        let PageBuilder { entries: mut content, offsets } = self;
        content.reserve_exact((offsets.len() + 1) * NUMBER_BYTES);
        for number in offsets.iter().chain(&[offsets.len() as u32]) {
            content.extend_from_slice(&number.to_le_bytes());
        }
        content.into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn random_bytes_are_refused_or_read_without_a_panic(
            entries in prop::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..60),
            offsets in prop::collection::vec(0..70_u32, 0..6),
            miscount in prop_oneof![4 => Just(0), 1 => any::<u32>()],
        ) {
            let count = (offsets.len() as u32).wrapping_add(miscount);
            let numbers = offsets.iter().chain([&count]).flat_map(|number| number.to_le_bytes());
            let content = Vec::from_iter(entries.into_iter().chain(numbers));
            let Ok(page) = Page::decode(&content) else { return Ok(()) };
            let is_whole = page.entries().all(|entry| entry.is_ok());
            let is_searched = page.find(&[1], 2).is_ok();
            let is_copied = PageBuilder::default().copy(&page, page.middle()..page.len()).is_ok();
            prop_assert!(!is_whole || is_searched && is_copied);
        }
    }
}
