//! An entry of a paged index: one version of a key, and the revision at which the next one replaced it.
//!
//! So each entry tells alone whether it is visible at a revision, and whether a compaction removes it. No
//! operation needs all versions of a key, of which there can be millions.
//!
//! ```text
//! key length · key · main · 2 × sub + is a deletion · 0, or 1 + replaced at - main    every entry
//! main - create revision · version · lease                                            only if it is live now
//! ```
//!
//! The numbers are unsigned LEB128.

use alloc::vec::Vec;

use quorate_protocol::codec::Malformed;

use super::Found;
use crate::record::Revision;
use crate::versions::{Head, LATEST, Version, Versions};

const MALFORMED: Malformed = Malformed("index: an entry is malformed");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    pub key: &'a [u8],
    pub version: Version,
    /// The main revision of the key's next version; [`LATEST`] if there is none.
    pub replaced_at: i64,
    /// See [`Found::head`].
    pub head: Option<Head>,
}

impl<'a> Entry<'a> {
    /// Returns the entry of a key's newest version, which is a deletion if `head` is `None`.
    pub fn newest(key: &'a [u8], revision: Revision, head: Option<Head>) -> Self {
        Entry { key, version: Version::new(revision, head.is_none()), replaced_at: LATEST, head }
    }

    /// Returns the entries of all versions of a key, oldest first.
    pub fn all(key: &'a [u8], versions: &Versions) -> impl Iterator<Item = Self> {
        let next = versions.since(0).skip(1).map(|version| version.revision().main).chain([LATEST]);
        versions.since(0).zip(next).map(move |(version, replaced_at)| {
            let head = versions.head().filter(|_| replaced_at == LATEST);
            Entry { key, version, replaced_at, head }
        })
    }

    pub fn replaced(self, at: i64) -> Self {
        Entry { replaced_at: at, head: None, ..self }
    }

    pub fn is_newest(&self) -> bool {
        self.replaced_at == LATEST
    }

    pub fn main(&self) -> i64 {
        self.version.revision().main
    }

    pub fn found(&self) -> Found {
        Found { version: self.version, head: self.head }
    }

    /// Returns true if this is a put, and was its key's newest version at main revision `at`.
    pub fn is_live_at(&self, at: i64) -> bool {
        !self.version.is_tombstone() && self.main() <= at && (self.is_newest() || at < self.replaced_at)
    }

    /// Returns the lowest revision at which a compaction removes this version; [`LATEST`] if none does. This
    /// is the rule of [`Versions::garbage`].
    pub fn garbage_at(&self) -> i64 {
        match self.version.is_tombstone() {
            true => self.replaced_at.min(self.main().saturating_add(1)),
            false => self.replaced_at,
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let Revision { main, sub } = self.version.revision();
        put_number(out, self.key.len() as i64);
        out.extend_from_slice(self.key);
        put_number(out, main);
        put_number(out, 2 * sub + i64::from(self.version.is_tombstone()));
        put_number(out, if self.is_newest() { 0 } else { 1 + self.replaced_at - main });
        if let Some(head) = self.head {
            for number in [main.wrapping_sub(head.create), head.version, head.lease] {
                put_number(out, number);
            }
        }
    }

    /// Decodes only the key and the main revision, which is all that a search compares.
    #[inline]
    pub fn decode_order(mut input: &'a [u8]) -> Result<(&'a [u8], i64), Malformed> {
        Ok((take_key(&mut input)?, take_number(&mut input)?))
    }

    pub fn decode(mut input: &'a [u8]) -> Result<Self, Malformed> {
        let key = take_key(&mut input)?;
        let mut next = || take_number(&mut input);
        let (main, flagged_sub, distance) = (next()?, next()?, next()?);
        let revision = Revision { main, sub: flagged_sub >> 1 };
        if main <= 0 || distance < 0 || u32::try_from(revision.sub).is_err() {
            return Err(MALFORMED);
        }
        let version = Version::new(revision, flagged_sub & 1 == 1);
        if distance > 0 {
            let replaced_at = main.checked_add(distance - 1).ok_or(MALFORMED)?;
            return Ok(Entry { key, version, replaced_at, head: None });
        }
        let head = match version.is_tombstone() {
            true => None,
            false => {
                Some(Head { revision, create: main.wrapping_sub(next()?), version: next()?, lease: next()? })
            }
        };
        Ok(Entry::newest(key, revision, head))
    }
}

fn put_number(out: &mut Vec<u8>, number: i64) {
    let mut number = number.cast_unsigned();
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
fn take_key<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let length = usize::try_from(take_number(input)?).map_err(|_| MALFORMED)?;
    input.split_off(..length).ok_or(MALFORMED)
}

#[inline]
fn take_number(input: &mut &[u8]) -> Result<i64, Malformed> {
    let mut number = 0_u64;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *input.split_off_first().ok_or(MALFORMED)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number.cast_signed());
        }
    }
    Err(MALFORMED)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_entry_is_read_as_it_was_written(
            key: Vec<u8>,
            (main, sub) in (1..i64::MAX / 2, any::<u32>()),
            fields: Option<(i64, i64, i64)>,
            distance in prop::option::of(0..i64::MAX / 2),
        ) {
            let revision = Revision { main, sub: sub.into() };
            let head = fields.map(|(create, version, lease)| Head { revision, create, version, lease });
            let newest = Entry::newest(&key, revision, head);
            let entry = distance.map_or(newest, |distance| newest.replaced(main + distance));
            let mut encoded = Vec::new();
            entry.encode(&mut encoded);
            prop_assert_eq!(Entry::decode(&encoded), Ok(entry));
            prop_assert!(Entry::decode(&encoded[..encoded.len() - 1]).is_err());
        }
    }
}
