//! The sorted keys of one node of the tree, laid out so that a search seldom waits for memory.
//!
//! A key is stored in three parts:
//!
//! ```text
//! pods/shop/  cart-7d  9c5b-x2k4q
//! prefix      head     tail
//! ```
//!
//! The *prefix* is common to the node's keys, and is stored once. The *heads* are integers in an array
//! inside the node. A search reads all of them, so the processor fetches their cache lines at the same time.
//! The *tails* share one buffer with the prefix, and are read only where the heads are equal.
//!
//! Only the first [`PACKED`] bytes of a key are stored this way, which bounds the bytes that a change of the
//! node moves. A longer key is also kept whole, in an allocation of its own.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;
use core::ops::Range;

use super::FANOUT;

/// The number of bytes in a key's *head*: the part after the node's common prefix that is kept in an integer.
const HEAD: usize = 7;

/// The maximum length of a key that is packed entirely into its node. A longer key gets its own allocation.
pub const PACKED: usize = 512;
const _: () = assert!(FANOUT * PACKED <= u16::MAX as usize);

/// The value of the unused elements of `Keys::heads`. It is greater than that of any used element.
const VACANT: u64 = u64::MAX;

/// Up to [`FANOUT`] keys in ascending order.
#[derive(Clone, Debug)]
pub struct Keys {
    heads: [u64; FANOUT],
    /// Positions in `bytes`. The keys' common prefix ends at `offsets[0]`, and the tail (last part) of key
    /// `i` is `bytes[offsets[i]..offsets[i + 1]]`.
    offsets: [u16; FANOUT + 1],
    len: u16,
    bytes: Vec<u8>,
    /// Whole copies of the keys that are longer than [`PACKED`], indexed by position. For a shorter key, the
    /// element is empty or lies beyond the end of the vector.
    long: Vec<Box<[u8]>>,
}

/// Returns the first [`PACKED`] bytes of a key, paired with the whole key if the key is longer, and otherwise
/// with an empty slice. These pairs sort in the same order as their keys.
fn clip(key: &[u8]) -> (&[u8], &[u8]) {
    if key.len() > PACKED { (&key[..PACKED], key) } else { (key, &[]) }
}

/// Divides the bytes after the prefix into head and tail. A head is padded with zeros, and its lowest byte
/// is its length, or `HEAD + 1` if a tail follows. So `a` sorts before `a\0`.
fn head_and_tail(suffix: &[u8]) -> (u64, &[u8]) {
    if let Some(first) = suffix.first_chunk() {
        return (u64::from_be_bytes(*first) & !0xff | (HEAD as u64 + 1), &suffix[HEAD..]);
    }
    let bytes = suffix.iter().enumerate().map(|(at, byte)| u64::from(*byte) << (8 * (HEAD - at)));
    (bytes.sum::<u64>() | suffix.len() as u64, &[])
}

fn common_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// Compares two slices, without calling `memcmp` if either is empty. An empty slice may have a dangling
/// pointer, and on some processors `memcmp`'s masked load from an unmapped address takes hundreds of cycles.
fn compare(one: &[u8], other: &[u8]) -> Ordering {
    if one.is_empty() || other.is_empty() { one.len().cmp(&other.len()) } else { one.cmp(other) }
}

impl Keys {
    pub const fn new() -> Self {
        Keys {
            heads: [VACANT; FANOUT],
            offsets: [0; FANOUT + 1],
            len: 0,
            bytes: Vec::new(),
            long: Vec::new(),
        }
    }

    #[inline]
    pub fn len(&self) -> usize {
        usize::from(self.len)
    }

    /// Returns the position of `key`, or else the position at which it would be inserted.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let (packed, long) = clip(key);
        let (start, suffix) = packed.split_at(self.prefix().len().min(packed.len()));
        match compare(start, self.prefix()) {
            Ordering::Less => return Err(0),
            Ordering::Greater => return Err(self.len()),
            Ordering::Equal => {}
        }
        let (head, tail) = head_and_tail(suffix);
        let mut low = self.heads.iter().filter(|other| **other < head).count();
        let mut high = low + self.heads[low..].iter().take_while(|other| **other == head).count();
        while low < high {
            let middle = low.midpoint(high);
            match compare(self.tail(middle), tail).then_with(|| compare(self.long(middle), long)) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok(middle),
            }
        }
        Err(low)
    }

    /// Returns the number of keys that are less than `key`.
    pub fn below(&self, key: &[u8]) -> usize {
        self.find(key).unwrap_or_else(|at| at)
    }

    /// Returns the number of keys that are less than or equal to `key`.
    pub fn up_to(&self, key: &[u8]) -> usize {
        self.find(key).map_or_else(|at| at, |at| at + 1)
    }

    /// Returns the key at `at`, which may be assembled in `buffer`.
    pub fn get<'a>(&'a self, at: usize, buffer: &'a mut Vec<u8>) -> &'a [u8] {
        match self.long(at) {
            [] => self.unpack(at, buffer),
            long => long,
        }
    }

    /// Returns a short key that is greater than all of these keys, and not greater than any of `right`.
    pub fn separator(&self, right: &Keys) -> Vec<u8> {
        let mut buffer = Vec::new();
        let first = right.get(0, &mut buffer);
        first[..=common_len(self.get(self.len() - 1, &mut Vec::new()), first)].to_vec()
    }

    pub fn insert(&mut self, at: usize, key: &[u8]) {
        let (packed, long) = clip(key);
        self.admit(packed);
        self.place(at, packed, long.into());
    }

    pub fn remove(&mut self, at: usize) {
        let tail = self.tail_range(at);
        let len = self.len();
        self.heads.copy_within(at + 1..len, at);
        self.heads[len - 1] = VACANT;
        self.offsets.copy_within(at + 1..=len, at);
        self.offsets[at..len].iter_mut().for_each(|offset| *offset -= tail.len() as u16);
        self.bytes.drain(tail);
        if at < self.long.len() {
            self.long.remove(at);
        }
        self.len -= 1;
    }

    /// Removes the key at `at` and returns it.
    pub fn take(&mut self, at: usize) -> Vec<u8> {
        let key = self.get(at, &mut Vec::new()).to_vec();
        self.remove(at);
        key
    }

    /// Splits off the keys from `at` on. Each half gets the longest prefix that its keys share.
    pub fn split_off(&mut self, at: usize) -> Keys {
        let right = self.extract(at..self.len());
        *self = self.extract(0..at);
        right
    }

    /// Appends the keys of `right`, which must all be greater than this node's keys.
    pub fn append(&mut self, mut right: Keys) {
        self.admit(right.prefix());
        let all = 0..right.len();
        self.move_from(&mut right, all);
    }

    fn with_prefix(prefix: &[u8], capacity: usize) -> Keys {
        let mut keys = Keys { bytes: Vec::with_capacity(capacity), ..Keys::new() };
        keys.bytes.extend_from_slice(prefix);
        keys.offsets[0] = prefix.len() as u16;
        keys
    }

    fn prefix(&self) -> &[u8] {
        &self.bytes[..usize::from(self.offsets[0])]
    }

    fn tail_range(&self, at: usize) -> Range<usize> {
        usize::from(self.offsets[at])..usize::from(self.offsets[at + 1])
    }

    fn tail(&self, at: usize) -> &[u8] {
        &self.bytes[self.tail_range(at)]
    }

    fn long(&self, at: usize) -> &[u8] {
        self.long.get(at).map_or(&[], |key| key)
    }

    /// Assembles the first [`PACKED`] bytes of the key at `at`.
    fn unpack<'a>(&self, at: usize, buffer: &'a mut Vec<u8>) -> &'a [u8] {
        let [head @ .., len] = self.heads[at].to_be_bytes();
        let parts = [self.prefix(), &head[..HEAD.min(len.into())], self.tail(at)];
        buffer.clear();
        buffer.reserve(PACKED);
        parts.iter().filter(|part| !part.is_empty()).for_each(|part| buffer.extend_from_slice(part));
        buffer
    }

    /// Changes the node's common key prefix, if necessary, so that keys that begin with `start` can be added.
    fn admit(&mut self, start: &[u8]) {
        let common = common_len(self.prefix(), start);
        if self.len == 0 {
            *self = Keys::with_prefix(start, start.len());
        } else if common < self.prefix().len() {
            let mut keys = Keys::with_prefix(&start[..common], self.bytes.len());
            keys.move_from(self, 0..self.len());
            *self = keys;
        }
    }

    /// Inserts a key at position `at`. `packed` and `long` are what [`clip`] returns for the key, which must
    /// begin with this node's common prefix.
    fn place(&mut self, at: usize, packed: &[u8], long: Box<[u8]>) {
        let (head, tail) = head_and_tail(&packed[self.prefix().len()..]);
        let len = self.len();
        self.heads.copy_within(at..len, at + 1);
        self.heads[at] = head;
        self.offsets.copy_within(at..=len, at + 1);
        if !tail.is_empty() {
            self.offsets[at + 1..=len + 1].iter_mut().for_each(|offset| *offset += tail.len() as u16);
            if self.bytes.capacity() - self.bytes.len() < tail.len() {
                self.bytes.reserve_exact(tail.len() + self.bytes.len() / 4);
            }
            self.bytes.extend_from_slice(tail);
            self.bytes[usize::from(self.offsets[at])..].rotate_right(tail.len());
        }
        if at < self.long.len() || !long.is_empty() {
            self.long.resize_with(at.max(self.long.len()), Box::default);
            self.long.insert(at, long);
        }
        self.len += 1;
    }

    /// Moves the keys in `range` to a new node. They must not be read here afterwards.
    fn extract(&mut self, range: Range<usize>) -> Keys {
        if range.is_empty() {
            return Keys::new();
        }
        let mut first = Vec::new();
        let common =
            common_len(self.unpack(range.start, &mut first), self.unpack(range.end - 1, &mut Vec::new()));
        let gained = common - self.prefix().len();
        let tails: usize = range.clone().map(|at| self.tail(at).len().saturating_sub(gained)).sum();
        let mut keys = Keys::with_prefix(&first[..common], common + tails);
        keys.move_from(self, range);
        keys
    }

    /// Moves the keys at positions `range` of `other` to the end of this node. They must begin with this
    /// node's common prefix.
    fn move_from(&mut self, other: &mut Keys, range: Range<usize>) {
        let mut buffer = Vec::new();
        for at in range {
            let long = other.long.get_mut(at).map(mem::take).unwrap_or_default();
            self.place(self.len(), other.unpack(at, &mut buffer), long);
        }
    }

    /// Returns the size of the buffer with the prefix and the tails.
    #[cfg(test)]
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }
}
