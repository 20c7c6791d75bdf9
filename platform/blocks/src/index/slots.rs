//! A set of a pack's slots, as a bitmap.

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

use crate::format::MAX_SLOTS;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SlotSet {
    words: Vec<u64>,
    len: u64,
}

fn word_and_mask(slot: u32) -> (usize, u64) {
    ((slot / u64::BITS) as usize, 1 << (slot % u64::BITS))
}

impl SlotSet {
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn contains(&self, slot: u32) -> bool {
        let (word, mask) = word_and_mask(slot);
        self.words.get(word).is_some_and(|word| word & mask != 0)
    }

    pub fn insert(&mut self, slot: u32) {
        let (word, mask) = word_and_mask(slot);
        self.len += u64::from(!self.contains(slot));
        self.words.resize(self.words.len().max(word + 1), 0);
        self.words[word] |= mask;
    }

    pub fn remove(&mut self, slot: u32) {
        if self.contains(slot) {
            let (word, mask) = word_and_mask(slot);
            self.words[word] &= !mask;
            self.len -= 1;
        }
    }

    pub fn without(&self, other: &SlotSet) -> SlotSet {
        let mut rest = self.clone();
        other.iter().for_each(|slot| rest.remove(slot));
        rest
    }

    pub fn iter(&self) -> impl Iterator<Item = u32> {
        (0..self.words.len() as u32 * u64::BITS).filter(|slot| self.contains(*slot))
    }
}

impl Encode for SlotSet {
    fn encode(&self, output: &mut Writer) {
        output.list(&self.words);
    }
}

impl Decode for SlotSet {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let words: Vec<u64> = input.list()?;
        if words.len() > (MAX_SLOTS / u64::BITS) as usize {
            return Err(Malformed("index of blocks: a pack has too many slots"));
        }
        Ok(SlotSet { len: words.iter().map(|word| u64::from(word.count_ones())).sum(), words })
    }
}
