//! Hashes, whose fields may expire.
//!
//! In a packed hash, an item's order is its time of expiry, or 0. A large hash has two more trees while any
//! of its fields has such a time. So a hash without expiry takes no memory for it.

use super::map::{LargeMap, Map};
use crate::items::{Item, Items, Run};
use crate::tree::Tree;
use crate::{Edit, Sequence, allocation};

/// A large hash in which at least one field has a time of expiry.
#[derive(Clone, Debug)]
pub(crate) struct ExpiringMap {
    pub fields: LargeMap,
    pub times: LargeMap,
    /// The names in `times`, sorted by their times.
    pub queue: Tree,
}

impl ExpiringMap {
    fn time(&self, field: &[u8]) -> Option<u64> {
        self.times.get(field)?.try_into().ok().map(u64::from_le_bytes)
    }

    pub fn set_time(&mut self, field: &[u8], expires_ms: Option<u64>) {
        if let Some(old) = self.time(field) {
            self.queue.remove(old, field);
        }
        let Some(ms) = expires_ms else { return self.times.remove(field) };
        self.times.set(field, &ms.to_le_bytes());
        self.queue.set(Item::ordered(ms, field));
    }

    pub fn data_bytes(&self) -> usize {
        self.fields.data_bytes() + self.queue.bytes()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Form<'a> {
    Persistent(Map<'a>),
    Packed(Run<'a>),
    Large(&'a ExpiringMap),
}

/// A read-only view of a hash. Pairs are a field and its value.
#[derive(Clone, Copy, Debug)]
pub struct Hash<'a> {
    form: Form<'a>,
    /// The fields that expire before this time are hidden.
    now_ms: u64,
}

impl<'a> Hash<'a> {
    /// Redis keeps this many fields in the order of their insertion.
    pub const MAX_PACKED_LEN: usize = 512;

    pub(crate) fn new(form: Form<'a>) -> Self {
        Hash { form, now_ms: 0 }
    }

    /// Returns a view that hides the fields that expire before `now_ms`.
    pub fn as_of(self, now_ms: u64) -> Self {
        let has_expired = self.first_expiring().is_some_and(|(ms, _)| ms < now_ms);
        Hash { now_ms: if has_expired { now_ms } else { 0 }, ..self }
    }

    /// Returns the number of hidden fields.
    pub fn expired_len(self) -> usize {
        match self.form {
            _ if self.now_ms == 0 => 0,
            Form::Persistent(_) => 0,
            Form::Packed(run) => run.filter(|item| !self.shows(*item)).count(),
            Form::Large(map) => map.queue.search(self.now_ms, &[]).0,
        }
    }

    pub fn len(self) -> usize {
        self.map().items().len() - self.expired_len()
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn get(self, field: &[u8]) -> Option<&'a [u8]> {
        self.map().get(field).filter(|_| self.shows_field(field))
    }

    /// Returns the time of expiry of a field, unless it is hidden.
    pub fn expires_ms(self, field: &[u8]) -> Option<u64> {
        self.time(field).filter(|ms| *ms >= self.now_ms)
    }

    /// Returns the earliest time of expiry with its field, even if that is hidden.
    pub fn first_expiring(self) -> Option<(u64, &'a [u8])> {
        match self.form {
            Form::Persistent(_) => None,
            Form::Packed(run) => {
                run.filter(|item| item.order != 0).min_by_key(|item| item.order).map(Item::key)
            }
            Form::Large(map) => map.queue.first().map(Item::key),
        }
    }

    /// Returns the number of fields that one lookup may have to pass. It is 0 unless the hash is packed.
    pub fn packed_len(self) -> usize {
        if let Map::Packed(run) = self.map() { run.len } else { 0 }
    }

    /// Returns the number of fields that `first_expiring` and `as_of` have to pass.
    pub fn expiry_scan_len(self) -> usize {
        if let Form::Packed(run) = self.form { run.len } else { 0 }
    }

    /// Like `nth`, but hidden fields have indexes too, for which this returns `None`.
    pub fn nth_stored(self, index: usize) -> Option<(&'a [u8], &'a [u8])> {
        self.map().items().get(index).filter(|item| self.shows(*item)).map(|item| (item.name, item.data))
    }

    /// Takes linear time if fields are hidden.
    pub fn nth(self, index: usize) -> Option<(&'a [u8], &'a [u8])> {
        match self.now_ms {
            0 => self.nth_stored(index),
            _ => self.iter().nth(index),
        }
    }

    pub fn iter(self) -> impl Sequence<Item = (&'a [u8], &'a [u8])> {
        let shown = self.map().items().starting_at(0).filter(move |item| self.shows(*item));
        Counted { inner: shown.map(|item| (item.name, item.data)), len: self.len() }
    }

    /// Like [`Table::scan`](crate::Table::scan), but a packed value is visited whole at any cursor.
    pub fn scan(self, cursor: u64, count: usize, visit: &mut dyn FnMut(&'a [u8], &'a [u8])) -> u64 {
        if let Form::Packed(_) = self.form {
            self.iter().for_each(|(field, value)| visit(field, value));
            return 0;
        }
        self.map().scan(cursor, count, &mut |field, value| {
            if self.shows_field(field) {
                visit(field, value);
            }
        })
    }

    fn time(self, field: &[u8]) -> Option<u64> {
        match self.form {
            Form::Persistent(_) => None,
            Form::Packed(mut run) => Some(run.find(|item| item.name == field)?.order).filter(|ms| *ms != 0),
            Form::Large(map) => map.time(field),
        }
    }

    fn shows_field(self, field: &[u8]) -> bool {
        self.now_ms == 0 || self.time(field).is_none_or(|ms| ms >= self.now_ms)
    }

    fn shows(self, item: Item<'_>) -> bool {
        match self.form {
            Form::Packed(_) => item.order == 0 || item.order >= self.now_ms,
            _ => self.shows_field(item.name),
        }
    }

    pub(super) fn map(self) -> Map<'a> {
        match self.form {
            Form::Persistent(map) => map,
            Form::Packed(run) => Map::Packed(run),
            Form::Large(map) => Map::Large(&map.fields),
        }
    }

    pub(super) fn memory(self) -> usize {
        let Form::Large(ExpiringMap { fields, times, queue }) = self.form else {
            return self.map().items().memory();
        };
        allocation(size_of::<ExpiringMap>()) + fields.tree.memory() + times.tree.memory() + queue.memory()
    }

    /// All fields come before the first time. Otherwise a hash that is restored in steps could expire as a
    /// whole while some of its fields have yet to arrive.
    pub(super) fn fill(self, skip: usize, visit: &mut dyn FnMut(Edit<'a>) -> bool) -> bool {
        let fields = self.map().items();
        let skipped_times = skip.saturating_sub(fields.len());
        let (times, skipped_times) = match self.form {
            Form::Persistent(_) => (Items::Packed(Run::default()).starting_at(0), 0),
            Form::Packed(_) => (fields.starting_at(0), skipped_times),
            Form::Large(map) => (map.queue.items().starting_at(skipped_times), 0),
        };
        let mut times = times.filter(|item| item.order != 0).skip(skipped_times);
        fields.starting_at(skip).all(|item| visit(Edit::SetField { field: item.name, value: item.data }))
            && times.all(|item| visit(Edit::ExpireField { field: item.name, expires_ms: Some(item.order) }))
    }
}

/// An iterator that is known to yield `len` items.
struct Counted<I> {
    inner: I,
    len: usize,
}

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        self.len = self.len.checked_sub(1)?;
        self.inner.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl<I: DoubleEndedIterator> DoubleEndedIterator for Counted<I> {
    fn next_back(&mut self) -> Option<I::Item> {
        self.len = self.len.checked_sub(1)?;
        self.inner.next_back()
    }
}

impl<I: Iterator> ExactSizeIterator for Counted<I> {}
