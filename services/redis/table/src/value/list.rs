//! Lists. Each element is the name of an item.

use core::ops::Range;

use crate::items::{Item, Items, clamp};
use crate::record::{Body, Record};
use crate::tree::Tree;
use crate::{Edit, Sequence, Value};

const PACKED_BYTES: usize = 8 << 10;
const PACKED_ELEMENTS: usize = 512;

/// A read-only view of a list.
#[derive(Clone, Copy, Debug)]
pub struct List<'a>(pub(crate) Items<'a>);

impl<'a> List<'a> {
    pub fn len(self) -> usize {
        self.0.len()
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn get(self, index: usize) -> Option<&'a [u8]> {
        self.0.get(index).map(|item| item.name)
    }

    pub fn iter(self) -> impl Sequence<Item = &'a [u8]> {
        self.range(0..self.len())
    }

    /// Returns the elements at the indexes in `range`, which is clamped to the list's length.
    pub fn range(self, range: Range<usize>) -> impl Sequence<Item = &'a [u8]> {
        self.0.range(range).map(|item| item.name)
    }
}

pub(super) fn apply(record: &mut Record, edit: Edit<'_>) {
    let Value::List(list) = record.entry().value else { return };
    let (range, element) = match edit {
        Edit::InsertElement { index, element } if index <= list.len() => (index..index, Some(element)),
        Edit::SetElement { index, element } if index < list.len() => (index..index + 1, Some(element)),
        Edit::RemoveElements { start, count } => (clamp(start, count, list.len()), None),
        _ => return,
    };
    if let (Items::Packed(run), Some(element)) = (list.0, element)
        && (run.len - range.len() >= PACKED_ELEMENTS || run.bytes.len() + element.len() > PACKED_BYTES)
    {
        let mut tree = Tree::default();
        run.for_each(|item| tree.push(item));
        record.unpack(Body::List(tree));
    }
    match record.body_mut() {
        Some(Body::List(tree)) => tree.splice(range, element.map(Item::named)),
        _ => record.splice_run(range, element.map(Item::named)),
    }
}
