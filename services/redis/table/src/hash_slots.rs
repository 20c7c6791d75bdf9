//! Redis Cluster's hash slots, and the record of those that a shard owns. The encodings need level 7.

use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use crc::{CRC_16_XMODEM, Crc};
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

pub const SLOT_COUNT: u16 = 16_384;

/// The key, in the hidden database, of a shard's encoded [`Ownership`].
pub const OWNERSHIP_KEY: &[u8] = b"shard";

static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// Returns the text between a key's first `{` and the next `}`, unless it is empty.
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    let len = rest.iter().position(|byte| *byte == b'}')?;
    (len > 0).then(|| &rest[..len])
}

pub fn key_slot(key: &[u8]) -> u16 {
    CRC.checksum(hash_tag(key).unwrap_or(key)) % SLOT_COUNT
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotSet {
    /// The start and the exclusive end of each range in turn, strictly ascending.
    bounds: Vec<u16>,
}

impl SlotSet {
    pub fn all() -> SlotSet {
        SlotSet::of(0..=SLOT_COUNT - 1)
    }

    pub fn of(range: RangeInclusive<u16>) -> SlotSet {
        let end = (*range.end()).min(SLOT_COUNT - 1) + 1;
        SlotSet { bounds: if *range.start() < end { [*range.start(), end].into() } else { Vec::new() } }
    }

    pub fn from_fn(is_chosen: &dyn Fn(u16) -> bool) -> SlotSet {
        SlotSet::choose(&mut (0..SLOT_COUNT), is_chosen)
    }

    /// Returns the slots that are chosen. The choice may change only at these ascending slots.
    pub(crate) fn choose(slots: &mut dyn Iterator<Item = u16>, is_chosen: &dyn Fn(u16) -> bool) -> SlotSet {
        let mut bounds = Vec::new();
        for slot in slots.chain([SLOT_COUNT]) {
            if (slot < SLOT_COUNT && is_chosen(slot)) != (bounds.len() % 2 == 1) {
                bounds.push(slot);
            }
        }
        SlotSet { bounds }
    }

    pub fn is_empty(&self) -> bool {
        self.bounds.is_empty()
    }

    #[inline]
    pub fn contains(&self, slot: u16) -> bool {
        self.bounds.partition_point(|bound| *bound <= slot) % 2 == 1
    }

    #[inline]
    pub fn has_key(&self, key: &[u8]) -> bool {
        !self.is_empty() && self.contains(key_slot(key))
    }

    pub fn count(&self) -> usize {
        self.ranges().map(|range| range.len()).sum()
    }

    pub fn ranges(&self) -> impl Iterator<Item = Range<u16>> {
        self.bounds.as_chunks::<2>().0.iter().map(|[start, end]| *start..*end)
    }

    pub fn union(&self, other: &SlotSet) -> SlotSet {
        self.combine(other, |own, other| own || other)
    }

    pub fn intersection(&self, other: &SlotSet) -> SlotSet {
        self.combine(other, |own, other| own && other)
    }

    pub fn difference(&self, other: &SlotSet) -> SlotSet {
        self.combine(other, |own, other| own && !other)
    }

    pub fn is_subset(&self, other: &SlotSet) -> bool {
        self.difference(other).is_empty()
    }

    fn combine(&self, other: &SlotSet, keeps: fn(bool, bool) -> bool) -> SlotSet {
        let mut bounds = [&self.bounds[..], &other.bounds[..]].concat();
        bounds.sort_unstable();
        SlotSet::choose(&mut bounds.into_iter(), &|slot| keeps(self.contains(slot), other.contains(slot)))
    }
}

impl Encode for SlotSet {
    fn encode(&self, out: &mut Writer) {
        Vec::from_iter(self.bounds.iter().map(|bound| u32::from(*bound))).encode(out);
    }
}

impl Decode for SlotSet {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let bounds = Vec::<u32>::decode(input)?;
        let is_too_large = bounds.last().is_some_and(|end| *end > u32::from(SLOT_COUNT));
        if is_too_large || bounds.len() % 2 == 1 || !bounds.is_sorted_by(|a, b| a < b) {
            return Err(Malformed("slots"));
        }
        Ok(SlotSet { bounds: bounds.into_iter().map(|bound| bound as u16).collect() })
    }
}

/// The slots of a shard. Its table may also have keys of other slots, which nobody must see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The newest state of the cache's map that the shard knows of. It refuses steps of earlier ones.
    pub version: u64,
    pub served: SlotSet,
    /// The slots that the shard has offered to another. It keeps their keys until it learns the outcome.
    pub frozen: SlotSet,
}

layout!(struct Ownership { version, served, frozen });
