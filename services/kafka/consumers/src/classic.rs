//! The subscriptions and assignments that classic consumers exchange through `JoinGroup` and `SyncGroup`.
//! Later versions of both formats only append fields, so unknown versions can be read.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes};

/// The protocol type of the groups that use these formats.
pub const PROTOCOL_TYPE: &str = "consumer";

/// The maximum number of items in all lists of one value.
const MAX_ITEMS: usize = 100_000;

/// The maximum number of topics that a member of a group in the consumer protocol can name.
pub const MAX_SUBSCRIBED_NAMES: usize = 20_000;

/// Indexes of partitions, by the name of their topic.
pub type NamedPartitions = BTreeMap<String, Vec<u32>>;

/// What a consumer sends with each of its assignment protocols.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    pub names: BTreeSet<String>,
    /// The partitions that a cooperative consumer keeps while it joins.
    pub owned: NamedPartitions,
    pub rack: Option<String>,
}

impl Metadata {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        Self::read(&mut Input { bytes, items_left: MAX_ITEMS })
    }

    /// Parses the metadata of a member's protocols, which share one limit of items.
    pub(crate) fn of_protocols(protocols: &[(String, Bytes)]) -> Option<Self> {
        let ((_, bytes), others) = protocols.split_first()?;
        let mut input = Input { bytes, items_left: MAX_ITEMS };
        let mut first = Self::read(&mut input)?;
        if first.names.len() > MAX_SUBSCRIBED_NAMES {
            return None;
        }
        // Some clients list their partitions only with the protocols that are cooperative.
        for (_, bytes) in others {
            if first.owned.is_empty() {
                input = Input { bytes, items_left: input.items_left };
                first.owned = Self::read(&mut input)?.owned;
            }
        }
        Some(first)
    }

    fn read(input: &mut Input<'_>) -> Option<Self> {
        let version = input.i16().filter(|version| *version >= 0)?;
        let names = (0..input.count()?).map(|_| input.text()).collect::<Option<_>>()?;
        input.user_data()?;
        // Some clients announce a version and leave out its fields.
        let has_owned = version >= 1 && !input.bytes.is_empty();
        let owned = if has_owned { input.partitions()? } else { NamedPartitions::new() };
        let rack = input.i32().filter(|_generation| version >= 3).and_then(|_| input.text());
        Some(Metadata { names, owned, rack: rack.filter(|rack| !rack.is_empty()) })
    }

    /// Encodes the metadata as a consumer does, in version 3.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_i16(3);
        out.put_u32(self.names.len() as u32);
        self.names.iter().for_each(|name| put_text(name, &mut out));
        out.put_i32(-1);
        put_partitions(&self.owned, &mut out);
        out.put_i32(-1);
        put_text(self.rack.as_deref().unwrap_or_default(), &mut out);
        out.into()
    }
}

/// Returns `None` if an assignment is malformed, or has user data, which only its own assignor can produce.
pub fn parse_assignment(bytes: &[u8]) -> Option<NamedPartitions> {
    read_assignment(bytes, false)
}

pub(crate) fn read_assignment(bytes: &[u8], ignores_user_data: bool) -> Option<NamedPartitions> {
    if bytes.is_empty() {
        return Some(NamedPartitions::new());
    }
    let mut input = Input { bytes, items_left: MAX_ITEMS };
    input.i16().filter(|version| *version >= 0)?;
    let partitions = input.partitions()?;
    (input.user_data()?.is_empty() || ignores_user_data).then_some(partitions)
}

/// Encodes an assignment in version 0, which has the same fields as all later versions.
pub fn encode_assignment(partitions: &NamedPartitions) -> Bytes {
    let mut out = Vec::new();
    out.put_i16(0);
    put_partitions(partitions, &mut out);
    out.put_i32(-1);
    out.into()
}

fn put_text(text: &str, out: &mut Vec<u8>) {
    out.put_u16(text.len() as u16);
    out.put_slice(text.as_bytes());
}

fn put_partitions(partitions: &NamedPartitions, out: &mut Vec<u8>) {
    out.put_u32(partitions.len() as u32);
    for (name, indexes) in partitions {
        put_text(name, out);
        out.put_u32(indexes.len() as u32);
        indexes.iter().for_each(|index| out.put_u32(*index));
    }
}

struct Input<'a> {
    bytes: &'a [u8],
    items_left: usize,
}

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(length)?;
        self.bytes = rest;
        Some(taken)
    }

    fn i16(&mut self) -> Option<i16> {
        self.take(2)?.first_chunk().copied().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.take(4)?.first_chunk().copied().map(i32::from_be_bytes)
    }

    fn count(&mut self) -> Option<usize> {
        let count = self.i32()?.max(0) as usize;
        self.items_left = self.items_left.checked_sub(count)?;
        Some(count)
    }

    fn text(&mut self) -> Option<String> {
        let length = usize::try_from(self.i16()?).ok()?;
        core::str::from_utf8(self.take(length)?).ok().map(String::from)
    }

    fn user_data(&mut self) -> Option<&'a [u8]> {
        let length = self.i32()?.max(0) as usize;
        self.take(length)
    }

    fn partitions(&mut self) -> Option<NamedPartitions> {
        let mut partitions = NamedPartitions::new();
        for _ in 0..self.count()? {
            let indexes = partitions.entry(self.text()?).or_default();
            for _ in 0..self.count()? {
                indexes.push(u32::try_from(self.i32()?).ok()?);
            }
        }
        Some(partitions)
    }
}
