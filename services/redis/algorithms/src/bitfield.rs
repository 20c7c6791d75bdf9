//! The arithmetic of `BITFIELD`. Bit 0 is the highest bit of the first byte.

use core::ops::Range;

/// An integer of up to 64 bits within a string.
#[derive(Clone, Copy)]
pub struct Field {
    pub offset: u64,
    pub width: u64,
    pub is_signed: bool,
}

#[derive(Clone, Copy)]
pub enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

pub fn bytes_of(bits: &Range<u64>) -> Range<usize> {
    (bits.start / 8) as usize..bits.end.div_ceil(8) as usize
}

impl Field {
    pub fn bytes(self) -> Range<usize> {
        bytes_of(&(self.offset..self.offset + self.width))
    }

    /// Returns the number of bits to the right of this field in an `i128` that begins with its bytes.
    pub fn shift(self) -> u64 {
        128 - self.offset % 8 - self.width
    }

    pub fn mask(self) -> i128 {
        (1 << self.width) - 1
    }

    fn min(self) -> i128 {
        if self.is_signed { -1 << (self.width - 1) } else { 0 }
    }

    pub fn wrap(self, value: i128) -> i128 {
        ((value - self.min()) & self.mask()) + self.min()
    }

    pub fn fit(self, value: i128, overflow: Overflow) -> Option<i128> {
        match overflow {
            Overflow::Wrap => Some(self.wrap(value)),
            Overflow::Saturate => Some(value.clamp(self.min(), self.min() + self.mask())),
            Overflow::Fail => (self.wrap(value) == value).then_some(value),
        }
    }
}
