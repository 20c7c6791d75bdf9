//! Validates a payload, and turns it into edits.

mod expiring;
mod stream;

use alloc::vec::Vec;

use quorate_table::{BatchReader, BatchWriter, Edit, Mutation, Type};

use crate::error::{Error, Result, check};
use crate::format::*;
use crate::input::{Budget, Input};
use crate::packed::{self, Visit};

/// An edit counts as this many bytes besides its strings.
const EDIT_BYTES: usize = 8;

const PLAIN_NODE: u64 = 1;
const PACKED_NODE: u64 = 2;

/// A validated value from a `DUMP` payload, as the edits that build it.
#[derive(Debug)]
pub struct Decoded {
    batch: Vec<u8>,
    /// The number of edits.
    pub count: usize,
    /// The lowest limit with which the payload can be decoded.
    pub bytes: usize,
}

impl Decoded {
    /// Returns the edits that replace a key by the value, without the key's expiry.
    pub fn edits(&self) -> impl Iterator<Item = Edit<'_>> {
        let mut batch = BatchReader::new(&self.batch);
        core::iter::from_fn(move || match batch.read() {
            Ok(Some(Mutation::Edit { edit, .. })) => Some(edit),
            _ => None,
        })
    }

    fn has_duplicates(&self) -> bool {
        let mut names = Vec::from_iter(self.edits().filter_map(|edit| match edit {
            Edit::AddMember(name)
            | Edit::SetField { field: name, .. }
            | Edit::SetScore { member: name, .. }
            | Edit::SetGroup { group: name, .. } => Some(name),
            _ => None,
        }));
        names.sort_unstable();
        names.windows(2).any(|pair| pair[0] == pair[1])
    }
}

/// Decodes a payload of `DUMP`. Neither its decompressed strings nor its edits may exceed `limit` bytes.
pub fn decode(payload: &[u8], limit: usize) -> Result<Decoded> {
    let (tag, input, version) = unseal(payload)?;
    if let Some(reason) = refusal(tag, version) {
        return Err(Error::Unsupported(reason));
    }
    let edits = Edits { batch: BatchWriter::default(), count: 0, budget: Budget(limit) };
    let mut decoder = Decoder { input, decompression: Budget(limit), edits };
    decoder.value(tag, version)?;
    let Decoder { input, decompression, mut edits } = decoder;
    check(input.is_empty(), "end of a value")?;
    let bytes = limit - decompression.0.min(edits.budget.0);
    let decoded = Decoded { batch: edits.batch.take(), count: edits.count, bytes };
    check(!decoded.has_duplicates(), "duplicate")?;
    Ok(decoded)
}

struct Edits {
    batch: BatchWriter,
    count: usize,
    budget: Budget,
}

impl Edits {
    fn push(&mut self, edit: Edit, string_bytes: usize) -> Result {
        self.budget.spend(EDIT_BYTES + string_bytes)?;
        self.batch.push(Mutation::Edit { db: 0, key: &[], edit });
        self.count += 1;
        Ok(())
    }
}

struct Decoder<'a> {
    input: &'a [u8],
    decompression: Budget,
    edits: Edits,
}

impl Decoder<'_> {
    fn string(&mut self) -> Result<Vec<u8>> {
        self.input.string(&mut self.decompression)
    }

    fn value(&mut self, tag: u8, version: u16) -> Result {
        match tag {
            STRING => {
                let value = &self.string()?;
                self.edits.push(Edit::Put { value, expires_ms: None }, value.len())
            }
            LIST | LIST_ZIPLIST | QUICKLIST_1 | QUICKLIST_2 => self.collection(tag, Type::List),
            SET | INTSET | SET_LISTPACK => self.collection(tag, Type::Set),
            HASH | HASH_ZIPMAP | HASH_ZIPLIST | HASH_LISTPACK => self.collection(tag, Type::Hash),
            SORTED_SET | SORTED_SET_TEXT | SORTED_SET_ZIPLIST | SORTED_SET_LISTPACK => {
                self.collection(tag, Type::SortedSet)
            }
            EXPIRING_HASH_1..=EXPIRING_LISTPACK_2 => self.expiring_hash(tag, version),
            _ => self.stream(tag),
        }
    }

    fn collection(&mut self, tag: u8, kind: Type) -> Result {
        let Decoder { input, decompression, edits } = self;
        edits.push(Edit::Create(kind), 0)?;
        let mut name = None::<Vec<u8>>;
        elements(tag, input, decompression, &mut |element| match (kind, &name.take()) {
            (Type::List, _) => {
                edits.push(Edit::InsertElement { index: edits.count - 1, element }, element.len())
            }
            (Type::Set, _) => edits.push(Edit::AddMember(element), element.len()),
            (_, None) => {
                name = Some(element.into());
                Ok(())
            }
            (Type::Hash, Some(field)) => {
                edits.push(Edit::SetField { field, value: element }, field.len() + element.len())
            }
            (_, Some(member)) => {
                edits.push(Edit::SetScore { member, score: score(tag, element)? }, member.len())
            }
        })?;
        check(name.is_none() && edits.count > 1, "number of elements")
    }
}

/// Visits the elements of a collection. Fields alternate with values, and members with scores.
fn elements(tag: u8, input: &mut &[u8], budget: &mut Budget, visit: Visit) -> Result {
    let is_counted = matches!(tag, LIST..=SORTED_SET | QUICKLIST_1 | QUICKLIST_2);
    let count = if is_counted { input.number()? } else { 1 };
    for _ in 0..count {
        let node = if tag == QUICKLIST_2 { input.number()? } else { PLAIN_NODE };
        let string = &input.string(budget)?;
        match (tag, node) {
            (INTSET, _) => packed::intset(string, visit)?,
            (HASH_ZIPMAP, _) => packed::zipmap(string, visit)?,
            (LIST_ZIPLIST | HASH_ZIPLIST | SORTED_SET_ZIPLIST | QUICKLIST_1, _) => {
                packed::ziplist(string, visit)?
            }
            (SET_LISTPACK | HASH_LISTPACK | SORTED_SET_LISTPACK, _) | (_, PACKED_NODE) => {
                packed::listpack(string, visit)?
            }
            (_, PLAIN_NODE) => visit(string)?,
            _ => return Err(Error::Malformed("node of a list")),
        }
        match tag {
            HASH => visit(&input.string(budget)?)?,
            SORTED_SET => visit(input.take(8)?)?,
            SORTED_SET_TEXT => visit(input.score_text()?)?,
            _ => {}
        }
    }
    Ok(())
}

fn score(tag: u8, bytes: &[u8]) -> Result<f64> {
    let score = match tag {
        SORTED_SET => bytes.try_into().ok().map(f64::from_le_bytes),
        _ => str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()),
    };
    score.filter(|score| !score.is_nan()).ok_or(Error::Malformed("score"))
}
