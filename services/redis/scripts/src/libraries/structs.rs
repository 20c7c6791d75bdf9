//! The library `struct`. On every machine, it has the sizes and the default byte order of x86-64.

use rilua::error::runtime_error;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use super::base::parse_digits;
use super::format::take_while;
use crate::budget::step;
use crate::conversions::to_unsigned;
use crate::values::{
    Buffer, arg_count, bytes, bytes_arg, integer_or, number_arg, reserve, results, string_arg, substring,
    until_nul,
};

pub(super) const FUNCTIONS: Functions = &[("pack", pack), ("unpack", unpack), ("size", size)];

const MAX_INTEGER_SIZE: usize = 32;

struct Layout<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

struct Field {
    letter: u8,
    padding: usize,
    size: usize,
}

impl<'a> Layout<'a> {
    fn new(format: &'a [u8]) -> Self {
        Layout { rest: until_nul(format), is_big_endian: false, alignment: 1 }
    }

    fn number_or(&mut self, default: u64) -> LuaResult<usize> {
        let number = parse_digits(take_while(&mut self.rest, u8::is_ascii_digit), 10).unwrap_or(default);
        if number > i32::MAX as u64 {
            Err(runtime_error("integral size overflow"))
        } else {
            Ok(number as usize)
        }
    }

    /// Returns the next field, given where the previous one ends.
    fn field(&mut self, state: &mut LuaState, offset: usize) -> LuaResult<Option<Field>> {
        while let Some(&letter) = self.rest.split_off_first() {
            step(state, 4)?;
            let size = match letter {
                b's' => 0,
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'c' => self.number_or(1)?,
                b'i' | b'I' => self.number_or(4)?,
                _ => {
                    self.option(state, letter)?;
                    continue;
                }
            };
            if letter != b'c' && size > MAX_INTEGER_SIZE {
                return Err(runtime_error(format!(
                    "integral size {size} is larger than limit of {MAX_INTEGER_SIZE}"
                )));
            }
            let unit = if letter == b'c' { 1 } else { size.clamp(1, self.alignment) };
            return Ok(Some(Field { letter, padding: (unit - (offset & (unit - 1))) & (unit - 1), size }));
        }
        Ok(None)
    }

    fn option(&mut self, state: &LuaState, letter: u8) -> LuaResult<()> {
        match letter {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = letter == b'>',
            b'!' => match self.number_or(8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => return Err(runtime_error(format!("alignment {other} is not a power of 2"))),
            },
            _ => {
                return Err(state.arg_error(1, &format!("invalid format option '{}'", letter.escape_ascii())));
            }
        }
        Ok(())
    }

    fn write(&self, field: &Field, number: f64, out: &mut Vec<u8>) {
        let bits = match field.letter {
            b'f' => (number as f32).to_bits().into(),
            b'd' => number.to_bits(),
            _ => to_unsigned(number),
        };
        let start = out.len();
        out.extend_from_slice(&bits.to_le_bytes());
        out.resize(start + field.size, 0);
        if self.is_big_endian {
            out[start..].reverse();
        }
    }

    fn read(&self, letter: u8, data: &[u8]) -> f64 {
        let append = |bits: u64, byte: &u8| (bits << 8) | u64::from(*byte);
        let bits =
            if self.is_big_endian { data.iter().fold(0, append) } else { data.iter().rfold(0, append) };
        let unused = 64 - 8 * data.len().clamp(1, 8);
        match letter {
            b'f' => f32::from_bits(bits as u32).into(),
            b'd' => f64::from_bits(bits),
            b'A'..=b'Z' => bits as f64,
            _ => ((bits << unused) as i64 >> unused) as f64,
        }
    }
}

fn pack(state: &mut LuaState) -> LuaResult<u32> {
    let format = bytes_arg(state, 1)?;
    let mut layout = Layout::new(&format);
    let mut out = Buffer::default();
    let mut n = 1;
    // Redis reports a missing argument as nil.
    state.push(Val::Nil);
    while let Some(field) = layout.field(state, out.len())? {
        out.push(state, &[0; MAX_INTEGER_SIZE][..field.padding])?;
        n += usize::from(field.letter != b'x');
        match field.letter {
            b'x' => out.push(state, &[0])?,
            b'c' | b's' => {
                let text = string_arg(state, n)?;
                let len = bytes(state, text).len();
                if len < field.size {
                    return Err(state.arg_error(n + 1, "string too short"));
                }
                out.push_part(state, text, 0..if field.size == 0 { len } else { field.size })?;
                out.push(state, if field.letter == b's' { b"\0" } else { b"" })?;
            }
            _ => layout.write(&field, number_arg(state, n)?, out.grow(state, field.size)?),
        }
    }
    out.finish(state)
}

fn unpack(state: &mut LuaState) -> LuaResult<u32> {
    let format = bytes_arg(state, 1)?;
    let data = string_arg(state, 2)?;
    let offset = usize::try_from(integer_or(state, 3, 1)? - 1);
    let mut at = offset.map_err(|_| state.arg_error(3, "offset must be 1 or greater"))?;
    let mut layout = Layout::new(&format);
    let first = state.top;
    while let Some(Field { letter, padding, mut size }) = layout.field(state, at)? {
        reserve(state, 2, "stack overflow (too many results)")?;
        at += padding;
        if letter == b'c' && size == 0 {
            let previous = state.check_number(arg_count(state)).ok().filter(|_| state.top > first);
            let number: f64 = previous.ok_or_else(|| runtime_error("format 'c0' needs a previous size"))?;
            // A huge size must not wrap around.
            size = to_unsigned(number.min(i64::MAX as f64)) as usize;
            state.pop();
        }
        let rest = bytes(state, data).get(at..).filter(|rest| rest.len() >= size);
        let rest = rest.ok_or_else(|| state.arg_error(2, "data string too short"))?;
        match letter {
            b'x' => {}
            b'c' => substring(state, data, at..at + size).map(|text| state.push(text))?,
            b's' => {
                size = until_nul(rest).len() + 1;
                if size > rest.len() {
                    return step(state, size / 8).and(Err(runtime_error("unfinished string in data")));
                }
                substring(state, data, at..at + size - 1).map(|text| state.push(text))?;
            }
            _ => state.push_number(layout.read(letter, &rest[..size])),
        }
        at += size;
    }
    state.push_number((at + 1) as f64);
    Ok((state.top - first) as u32)
}

fn size(state: &mut LuaState) -> LuaResult<u32> {
    let format = bytes_arg(state, 1)?;
    let mut layout = Layout::new(&format);
    let mut total = 0_usize;
    while let Some(Field { letter, padding, size }) = layout.field(state, total)? {
        match (letter, size) {
            (b's', _) => return Err(state.arg_error(1, "option 's' has no fixed size")),
            (b'c', 0) => return Err(state.arg_error(1, "option 'c0' has no fixed size")),
            _ => total = total.saturating_add(padding + size),
        }
    }
    results(state, &[Val::Num(total as f64)])
}
