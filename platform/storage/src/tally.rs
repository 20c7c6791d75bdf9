//! Summarizes the expected content of the checkpoint file, as counts and a sum of checksums.
//!
//! A checksum verifies an existing record, but cannot show that one is missing. So the metadata of a
//! checkpoint has a [`Tally`], updated with every change: the number of records and leases, and an
//! order-independent sum over all their checksums. Code that reads the whole content recomputes the tally and
//! compares it with the stored tally. This happens when the file is verified, and before the last part of an
//! image is sent.
//!
//! The sum is a wrapping sum of one 64-bit hash per stored value, so a value can be subtracted again. It
//! detects accidents only: an adversary could construct content with the same sum.

use bytes::Bytes;
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::layout;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) in_use: u64,
    pub(crate) records: u64,
    leases: u64,
    sum: u64,
}

layout!(struct Tally { in_use, records, leases, sum });

/// The tallies of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tallies {
    /// The tally of the records and leases.
    pub(crate) data: Tally,
    /// The tally of the [pages](crate::pages) of the index, which counts each as a record. It is stored only
    /// if there are pages.
    pub(crate) pages: Tally,
}

impl Tallies {
    pub(crate) fn has_pages(&self) -> bool {
        self.pages.records > 0
    }

    pub(crate) fn encode(&self) -> Bytes {
        if self.has_pages() { Writer::whole(&(self.data, self.pages)) } else { Writer::whole(&self.data) }
    }

    pub(crate) fn decode(body: Bytes) -> Result<Tallies, Malformed> {
        let without_pages = Reader::whole(body.clone()).map(|data| (data, Tally::default()));
        let both = without_pages.or_else(|_| Reader::whole(body));
        both.map(|(data, pages)| Tallies { data, pages }).map_err(|_| Malformed("tally: wrong length"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Record,
    Lease,
}

/// Hashes a value's kind, key and checksum (`seal`) to 64 bits, with the finaliser of SplitMix64.
fn mixed(kind: Kind, key: u128, seal: u32) -> u64 {
    let place = (key as u64).rotate_left(32) ^ (key >> 64) as u64;
    let mut word = place ^ u64::from(seal) ^ ((kind as u64 + 1) << 62);
    word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

impl Tally {
    fn count(&mut self, kind: Kind) -> &mut u64 {
        match kind {
            Kind::Record => &mut self.records,
            Kind::Lease => &mut self.leases,
        }
    }

    /// Counts a stored record or lease in this tally. `seal` is its checksum, and `bytes` its size.
    pub(crate) fn add(&mut self, kind: Kind, key: u128, seal: u32, bytes: u64) {
        *self.count(kind) += 1;
        self.in_use += bytes;
        self.sum = self.sum.wrapping_add(mixed(kind, key, seal));
    }

    /// Subtracts a stored value from the tally. If the file is damaged and the value differs from the one
    /// that was added, the sum becomes wrong, and the next comparison reports the damage.
    pub(crate) fn remove(&mut self, kind: Kind, key: u128, seal: u32, bytes: u64) {
        let count = self.count(kind);
        *count = count.saturating_sub(1);
        self.in_use = self.in_use.saturating_sub(bytes);
        self.sum = self.sum.wrapping_sub(mixed(kind, key, seal));
    }

    /// Checks that `self`, the tally of the content that was read, equals `expected`. The error
    /// describes the difference.
    pub(crate) fn compare(&self, expected: &Tally) -> Result<(), String> {
        if self == expected {
            return Ok(());
        }
        let Tally { records, leases, .. } = expected;
        let found = format!("it holds {} records and {} leases", self.records, self.leases);
        Err(match (self.records, self.leases) == (*records, *leases) {
            true => format!("{found}, and not those that were written"),
            false => format!("{found} where {records} and {leases} were written"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Values that were added and then removed leave no trace in a tally. A missing or altered
        /// value changes the tally.
        #[test]
        fn a_tally_covers_the_remaining_values(
            stored in proptest::collection::btree_map((any::<bool>(), any::<u128>()), any::<u32>(), 1..20),
            gone in proptest::collection::btree_map(any::<u128>(), any::<u32>(), 0..20),
            at: prop::sample::Index,
        ) {
            let kind = |lease: bool| if lease { Kind::Lease } else { Kind::Record };
            let mut tally = Tally::default();
            let mut plain = Tally::default();
            gone.iter().for_each(|(key, seal)| tally.add(Kind::Record, *key, *seal, 9));
            for ((lease, key), seal) in &stored {
                tally.add(kind(*lease), *key, *seal, 5);
                plain.add(kind(*lease), *key, *seal, 5);
            }
            gone.iter().for_each(|(key, seal)| tally.remove(Kind::Record, *key, *seal, 9));
            prop_assert_eq!(tally, plain);
            for pages in [Tally::default(), Tally { records: 1, ..plain }] {
                let tallies = Tallies { data: tally, pages };
                prop_assert_eq!(Tallies::decode(tallies.encode()), Ok(tallies));
            }
            let ((lease, key), seal) = stored.iter().nth(at.index(stored.len())).expect("one");
            let mut other = tally;
            other.remove(kind(*lease), *key, *seal, 5);
            prop_assert!(other.compare(&tally).is_err(), "one is missing");
            other.add(kind(*lease), *key, seal ^ 1, 5);
            prop_assert!(other.compare(&tally).is_err(), "another is in its place");
            other.remove(kind(*lease), *key, seal ^ 1, 5);
            other.add(kind(!lease), *key, *seal, 5);
            prop_assert!(other.compare(&tally).is_err(), "it became something else");
        }
    }
}
