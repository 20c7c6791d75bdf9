//! Walks an HPACK header block without decoding it.
//!
//! RFC 7541 sections 5 and 6: a block is a sequence of representations, each identified by the high bits of
//! its first byte.
//!
//! | first byte | what | followed by |
//! |---|---|---|
//! | `1.......` | an indexed field | |
//! | `01......` | a literal that is added to the dynamic table | the name, unless it is given by index; the value |
//! | `001.....` | a new size of the dynamic table | |
//! | `000.....` | a literal that is not added to the dynamic table, or must never be | the name, unless it is given by index; the value |
//!
//! The remaining bits of the first byte begin an integer. A string consists of a bit that marks Huffman
//! coding, a length, and the bytes. This module looks for the field `:authority`, which it can find without
//! the dynamic table and without Huffman decoding. Index 1 always means that name (appendix A), and encoders
//! prefer index 1 to later entries with the same name. Some encoders write the name as a string instead
//! ([`NAMES`]).

use std::ops::Range;

/// The value that replaces an invalid authority, as an HPACK string: the length 1 and one letter.
pub const STAND_IN: &[u8] = b"\x01q";

/// The index of `:authority` in HPACK's static table. That entry has a name, but no value.
const AUTHORITY: usize = 1;

/// The name `:authority` as an HPACK string, both plain and Huffman-coded (RFC 7541 appendix B).
const NAMES: [&[u8]; 2] = [b"\x0a:authority", &[0x88, 0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f]];

/// Returns the byte range of the value of `:authority` in a header block, including its length prefix. Only a
/// literal value is found, not a reference to a table entry.
pub fn authority(block: &[u8]) -> Option<Range<usize>> {
    let mut walk = Walk { block, at: 0 };
    while let Some(&first) = block.get(walk.at) {
        let name_bits = match first {
            0x80.. => {
                walk.integer(7)?;
                continue;
            }
            0x40.. => 6,
            0x20.. => {
                walk.integer(5)?;
                continue;
            }
            _ => 4,
        };
        let name = walk.integer(name_bits)?;
        let is_authority = match name {
            0 => NAMES.contains(&walk.string()?),
            name => name == AUTHORITY,
        };
        let from = walk.at;
        walk.string()?;
        if is_authority {
            return Some(from..walk.at);
        }
    }
    None
}

/// Decodes an HPACK string. Returns `None` unless it has only letters, digits and `-._:`, as host
/// names and ports do.
pub fn host(string: &[u8]) -> Option<Vec<u8>> {
    let mut walk = Walk { block: string, at: 0 };
    walk.integer(7)?;
    let value = &string[walk.at..];
    match string[0] & 0x80 {
        0 => Some(value.to_vec()).filter(|text| text.iter().copied().all(is_of_host)),
        _ => decode_host(value),
    }
}

fn is_of_host(letter: u8) -> bool {
    letter.is_ascii_alphanumeric() || b"-._:".contains(&letter)
}

/// The part of HPACK's Huffman code that host names need (RFC 7541, appendix B). Codes of the same length are
/// consecutive, so each row has a length in bits, its first code, and its characters in order.
const CODES: [(usize, usize, &[u8]); 4] = [
    (5, 0x0, b"012aceiost"),
    (6, 0x14, b" %-./3456789=A_bdfghlmnpru"),
    (7, 0x5c, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, 0xf8, b"&*,;XZ"),
];

fn decode_host(coded: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(coded.len() * 2);
    // The bits that are not decoded yet.
    let (mut bits, mut count) = (0usize, 0usize);
    let mut rest = coded.iter();
    loop {
        while count < 8
            && let Some(byte) = rest.next()
        {
            (bits, count) = ((bits << 8 | usize::from(*byte)) & 0xffff, count + 8);
        }
        let next = CODES.iter().find_map(|(length, first, letters)| {
            let code = (bits & ((1 << count) - 1)) >> count.checked_sub(*length)?;
            Some((*length, *letters.get(code.checked_sub(*first)?)?))
        });
        match next {
            Some((length, letter)) if is_of_host(letter) => {
                text.push(letter);
                count -= length;
            }
            // The string ends here: HPACK pads its last byte with 1-bits.
            None if count < 8 && bits & ((1 << count) - 1) == (1 << count) - 1 => return Some(text),
            _ => return None,
        }
    }
}

struct Walk<'a> {
    block: &'a [u8],
    at: usize,
}

impl<'a> Walk<'a> {
    fn byte(&mut self) -> Option<u8> {
        let byte = *self.block.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    /// Reads an integer that starts in the low `bits` bits of the next byte (RFC 7541 section 5.1).
    fn integer(&mut self, bits: u32) -> Option<usize> {
        let full = (1 << bits) - 1;
        let mut value = usize::from(self.byte()?) & full;
        if value < full {
            return Some(value);
        }
        // Read at most four more bytes. They are enough for any length that fits into a header block.
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    /// Reads a string: a length whose first bit marks Huffman coding, then the bytes (section 5.2). Returns
    /// the string as it is encoded, including the length.
    fn string(&mut self) -> Option<&'a [u8]> {
        let from = self.at;
        let length = self.integer(7)?;
        self.at = self.at.checked_add(length)?;
        self.block.get(from..self.at)
    }
}
