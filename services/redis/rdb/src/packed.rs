//! The encodings that pack many elements into one string. All are read, and listpacks are also written.

use alloc::borrow::Cow;
use alloc::string::ToString;
use alloc::vec::Vec;

use crate::error::{Error, Result, check};
use crate::format::END;
use crate::input::{Input, split};

/// A ziplist or listpack with this count may have any number of elements.
const UNCOUNTED: u64 = 0xffff;
/// In a ziplist or zipmap, this byte precedes a length of four bytes.
const LONG: u64 = 254;
const LISTPACK_OVERHEAD: usize = 7;

pub type Visit<'a> = &'a mut dyn FnMut(&[u8]) -> Result;

pub enum Element<'a> {
    Bytes(&'a [u8]),
    Integer(i64),
}

impl<'a> Element<'a> {
    pub fn text(self) -> Cow<'a, [u8]> {
        match self {
            Element::Bytes(bytes) => bytes.into(),
            Element::Integer(value) => value.to_string().into_bytes().into(),
        }
    }
}

pub fn intset(mut input: &[u8], visit: Visit) -> Result {
    let width = input.unsigned(4)?;
    let count = input.unsigned(4)?;
    check(matches!(width, 2 | 4 | 8) && width * count == input.len() as u64, "intset")?;
    (0..count).try_for_each(|_| visit(&Element::Integer(input.signed(width)?).text()))
}

fn zip_length(input: &mut &[u8]) -> Result<u64> {
    match input.unsigned(1)? {
        len @ ..LONG => Ok(len),
        LONG => input.unsigned(4),
        _ => Err(Error::Malformed("length")),
    }
}

pub fn zipmap(mut input: &[u8], visit: Visit) -> Result {
    let claimed = input.unsigned(1)?;
    let mut count = 0;
    while input != [END] {
        let field_len = zip_length(&mut input)?;
        visit(input.take(field_len)?)?;
        let value_len = zip_length(&mut input)?;
        let padding = input.unsigned(1)?;
        visit(input.take(value_len)?)?;
        input.take(padding)?;
        count += 1;
    }
    check(claimed == count || claimed == LONG, "zipmap")
}

pub fn ziplist(mut input: &[u8], visit: Visit) -> Result {
    let size = input.len() as u64;
    check(input.unsigned(4)? == size, "ziplist")?;
    let last_offset = input.unsigned(4)?;
    let claimed = input.unsigned(2)?;
    let mut count = 0;
    let mut previous_len = 0;
    while input != [END] {
        let before = input.len();
        check(zip_length(&mut input)? == previous_len, "ziplist")?;
        let element = match input.byte()? {
            0xfe => Element::Integer(input.signed(1)?),
            0xc0 => Element::Integer(input.signed(2)?),
            0xf0 => Element::Integer(input.signed(3)?),
            0xd0 => Element::Integer(input.signed(4)?),
            0xe0 => Element::Integer(input.signed(8)?),
            first @ 0xf1..=0xfd => Element::Integer((first - 0xf1).into()),
            first => Element::Bytes(input.number_from(first).and_then(|len| split(&mut input, len))?),
        };
        visit(&element.text())?;
        previous_len = (before - input.len()) as u64;
        count += 1;
    }
    check(last_offset + previous_len + 1 == size && (claimed == count || claimed == UNCOUNTED), "ziplist")
}

pub fn listpack(input: &[u8], visit: Visit) -> Result {
    let mut elements = Listpack::new(input)?;
    while !elements.is_finished() {
        visit(&elements.element()?.text())?;
    }
    Ok(())
}

/// The elements of a listpack that have not been read yet.
#[derive(Clone, Copy)]
pub struct Listpack<'a> {
    input: &'a [u8],
    claimed: u64,
    /// The number of elements that have been read.
    pub position: u64,
}

impl<'a> Listpack<'a> {
    pub fn new(mut input: &'a [u8]) -> Result<Self> {
        check(input.len() as u64 == input.unsigned(4)?, "listpack")?;
        Ok(Listpack { claimed: input.unsigned(2)?, input, position: 0 })
    }

    pub fn is_finished(&self) -> bool {
        self.input == [END] && (self.claimed == self.position || self.claimed == UNCOUNTED)
    }

    pub fn element(&mut self) -> Result<Element<'a>> {
        let input = &mut self.input;
        let before = input.len();
        let first = input.byte()?;
        let element = match first {
            0..0x80 => Element::Integer(first.into()),
            0x80..0xc0 => Element::Bytes(split(input, (first & 0x3f).into())?),
            0xc0..0xe0 => Element::Integer((i16::from_be_bytes([first, input.byte()?]) << 3 >> 3).into()),
            0xe0..0xf0 => {
                let len = u16::from_be_bytes([first & 0x0f, input.byte()?]);
                Element::Bytes(split(input, len.into())?)
            }
            0xf0 => Element::Bytes(input.unsigned(4).and_then(|len| split(input, len))?),
            0xf1..=0xf3 => Element::Integer(input.signed(u64::from(first - 0xf0) + 1)?),
            0xf4 => Element::Integer(input.signed(8)?),
            _ => return Err(Error::Malformed("listpack")),
        };
        let len = before - input.len();
        let is_padded = input.first() == Some(&0);
        check(back_length(len, is_padded).all(|byte| input.byte() == Ok(byte)), "listpack")?;
        self.position += 1;
        Ok(element)
    }

    /// Reads an integer. A negative one wraps around.
    pub fn number(&mut self) -> Result<u64> {
        match self.element()? {
            Element::Integer(value) => Ok(value as u64),
            Element::Bytes(_) => Err(Error::Malformed("number in a listpack")),
        }
    }
}

/// Returns the bytes that follow an element and repeat its length, with seven bits in each.
fn back_length(len: usize, is_padded: bool) -> impl Iterator<Item = u8> {
    let top = len.ilog2() / 7 + u32::from(is_padded);
    (0..=top).rev().map(move |at| (len as u64 >> (7 * at)) as u8 & 0x7f | u8::from(at != top) << 7)
}

#[derive(Default)]
pub struct ListpackWriter {
    bytes: Vec<u8>,
    pub count: u64,
}

impl ListpackWriter {
    pub fn number(&mut self, value: u64) {
        match value {
            0..0x80 => self.push(&[value as u8], &[]),
            0x80..0x80_0000 => self.push(&[0xf2], &value.to_le_bytes()[..3]),
            _ => self.push(&[0xf4], &value.to_le_bytes()),
        }
    }

    pub fn string(&mut self, bytes: &[u8]) {
        let len = (bytes.len() as u32).to_le_bytes();
        match bytes.len() {
            0..0x40 => self.push(&[0x80 | len[0]], bytes),
            0x40..0x1000 => self.push(&[0xe0 | len[1], len[0]], bytes),
            _ => self.push(&[0xf0, len[0], len[1], len[2], len[3]], bytes),
        }
    }

    fn push(&mut self, header: &[u8], data: &[u8]) {
        let len = header.len() + data.len();
        self.bytes.extend_from_slice(header);
        self.bytes.extend_from_slice(data);
        // Redis 7.2 requires a spare byte for these lengths. Valkey 9.1 refuses it, even from Redis.
        self.bytes.extend(back_length(len, matches!(len, 0x3fff | 0x1f_ffff | 0xfff_ffff)));
        self.count += 1;
    }

    pub fn finish(self) -> Vec<u8> {
        let size = (self.bytes.len() + LISTPACK_OVERHEAD) as u32;
        let count = self.count.min(UNCOUNTED) as u16;
        [&size.to_le_bytes()[..], &count.to_le_bytes(), &self.bytes, &[END]].concat()
    }
}
