//! The edits that undo a key's changes in one interval. They take the place of a before-image of a large
//! collection, which would make the edit copy a path of each tree.

use alloc::vec::Vec;

use crate::items::clamp;
use crate::record::Record;
use crate::wire::{Wire, stored};
use crate::{Edit, Type, Value, allocation};

/// An edit that removes or overwrites more than this keeps a before-image, which need not copy those bytes.
const MAX_REMOVED_ELEMENTS: usize = 32;
const MAX_ELEMENT_BYTES: usize = 4 << 10;
/// The room for the first inverse, which is the only one in most scripts.
const FIRST_BYTES: usize = 48;

/// The key after its length, and then each edit's tag and fields.
pub(super) struct Inverses(Vec<u8>);

impl Inverses {
    pub fn new(key: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(key.len() + FIRST_BYTES);
        key.put(&mut bytes);
        Inverses(bytes)
    }

    /// Returns false for the values whose edits always need a before-image.
    pub fn suit(record: &Record) -> bool {
        !record.is_packed()
            && !record.has_expiry_trees()
            && !matches!(record.kind(), Type::String | Type::Stream)
    }

    /// Adds what undoes an edit that is about to be applied to `record`. Returns false if the edit needs a
    /// before-image instead, or if that would be no larger.
    pub fn add(&mut self, record: &Record, edit: Edit<'_>) -> bool {
        let len = self.0.len();
        let is_added = len < record.memory() && self.invert(record.entry().value, edit);
        if !is_added {
            self.0.truncate(len);
        }
        is_added
    }

    fn invert(&mut self, value: Value<'_>, edit: Edit<'_>) -> bool {
        match (value, edit) {
            (Value::Hash(hash), Edit::SetField { field, .. } | Edit::RemoveField(field)) => self.push(
                hash.get(field).map_or(Edit::RemoveField(field), |value| Edit::SetField { field, value }),
            ),
            (Value::Set(set), Edit::AddMember(member) | Edit::RemoveMember(member)) => {
                self.push(if set.contains(member) {
                    Edit::AddMember(member)
                } else {
                    Edit::RemoveMember(member)
                })
            }
            (Value::SortedSet(set), Edit::SetScore { member, .. } | Edit::RemoveScore(member)) => self.push(
                set.score(member).map_or(Edit::RemoveScore(member), |score| Edit::SetScore { member, score }),
            ),
            (Value::SortedSet(set), Edit::RemoveRanks { start, count: count @ ..=MAX_REMOVED_ELEMENTS }) => {
                set.range(clamp(start, count, set.len()))
                    .all(|(member, score)| self.push(Edit::SetScore { member, score }))
            }
            (Value::List(list), Edit::InsertElement { index, .. }) => {
                index <= list.len() && self.push(Edit::RemoveElements { start: index, count: 1 })
            }
            (Value::List(list), Edit::SetElement { index, .. }) => {
                list.get(index).is_some_and(|element| self.push(Edit::SetElement { index, element }))
            }
            (Value::List(list), Edit::RemoveElements { start, count: count @ ..=MAX_REMOVED_ELEMENTS }) => {
                list.range(clamp(start, count, list.len()))
                    .all(|element| self.push(Edit::InsertElement { index: start, element }))
            }
            _ => false,
        }
    }

    fn push(&mut self, edit: Edit<'_>) -> bool {
        let bytes = match edit {
            Edit::SetField { field, value } => field.len() + value.len(),
            Edit::RemoveField(name)
            | Edit::AddMember(name)
            | Edit::RemoveMember(name)
            | Edit::SetScore { member: name, .. }
            | Edit::RemoveScore(name)
            | Edit::InsertElement { element: name, .. }
            | Edit::SetElement { element: name, .. } => name.len(),
            _ => 0,
        };
        if bytes <= MAX_ELEMENT_BYTES {
            self.0.push(edit.tag());
            edit.put_fields(&mut self.0);
        }
        bytes <= MAX_ELEMENT_BYTES
    }

    pub fn key(&self) -> &[u8] {
        stored(&mut &self.0[..])
    }

    pub fn memory(&self) -> usize {
        allocation(self.0.capacity())
    }

    /// Returns the edits in the order in which they must be applied.
    pub fn edits(&self) -> impl Iterator<Item = Edit<'_>> {
        let mut input = &self.0[..];
        let _key: &[u8] = stored(&mut input);
        let mut edits = Vec::new();
        while let Some(&tag) = input.split_off_first() {
            edits.push(Edit::take_fields(tag, &mut input).expect("the table has written this edit"));
        }
        edits.into_iter().rev()
    }
}
