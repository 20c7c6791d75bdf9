//! The library `cmsgpack`. As in Redis, it knows neither the binary nor the extension types of MessagePack.

use std::ops::Range;

use rilua::error::runtime_error;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use crate::budget::step;
use crate::values::{
    Buffer, StringRef, TableRef, arg, arg_count, bytes, element, integer_arg, integer_or, new_table, next,
    reserve, set, shape, string_arg, substring,
};

pub(super) const FUNCTIONS: Functions = &[
    ("pack", pack),
    ("unpack", |state| unpack(state, 0, 0)),
    ("unpack_one", |state| integer_or(state, 2, 0).and_then(|offset| unpack(state, 1, offset))),
    ("unpack_limit", |state| {
        let limit = integer_arg(state, 2)?;
        integer_or(state, 3, 0).and_then(|offset| unpack(state, limit, offset))
    }),
];

/// A deeper table is packed as nil, as in Redis.
const MAX_PACK_DEPTH: usize = 16;
const MAX_UNPACK_DEPTH: usize = 4000;

fn pack(state: &mut LuaState) -> LuaResult<u32> {
    if arg_count(state) == 0 {
        return Err(state.arg_error(0, "MessagePack pack needs input."));
    }
    let mut out = Buffer::default();
    for n in 1..=arg_count(state) {
        write(state, arg(state, n), 0, &mut out)?;
    }
    out.finish(state)
}

/// A tag, the width in bytes of the number that follows it, and that number.
struct Header(u8, usize, u64);

impl Header {
    fn number(number: f64) -> Self {
        let Some(integer) = i64::try_from(number as i128).ok().filter(|_| number.fract() == 0.0) else {
            return match number as f32 {
                single if f64::from(single) == number => Header(0xca, 4, single.to_bits().into()),
                _ => Header(0xcb, 8, number.to_bits()),
            };
        };
        let (first_tag, bits) = match integer {
            -32..128 => return Header(integer as u8, 0, 0),
            128.. => (0xcc, 64 - integer.leading_zeros()),
            _ => (0xd0, 65 - integer.leading_ones()),
        };
        let width = bits.div_ceil(8).next_power_of_two();
        Header(first_tag + width.ilog2() as u8, width as usize, integer as u64)
    }

    fn string(len: u64) -> Self {
        match len {
            0..32 => Header(0xa0 | len as u8, 0, 0),
            32..256 => Header(0xd9, 1, len),
            _ => Header::sized(0xa0, 0xda, len),
        }
    }

    fn sized(short_tag: u8, long_tag: u8, len: u64) -> Self {
        match len {
            0..16 => Header(short_tag | len as u8, 0, 0),
            16..65_536 => Header(long_tag, 2, len),
            _ => Header(long_tag + 1, 4, len),
        }
    }

    fn write(self, state: &mut LuaState, out: &mut Buffer) -> LuaResult<()> {
        let Header(tag, width, number) = self;
        out.push(state, &[tag])?;
        out.push(state, &number.to_be_bytes()[8 - width..])
    }
}

fn write(state: &mut LuaState, value: Val, depth: usize, out: &mut Buffer) -> LuaResult<()> {
    step(state, 2)?;
    match value {
        Val::Bool(flag) => out.push(state, &[0xc2 + u8::from(flag)]),
        Val::Num(number) => Header::number(number).write(state, out),
        Val::Str(text) => {
            Header::string(bytes(state, text).len() as u64).write(state, out)?;
            out.push_string(state, text)
        }
        Val::Table(table) if depth < MAX_PACK_DEPTH => {
            let (count, largest) = shape(state, table)?;
            if largest == Some(count) {
                Header::sized(0x90, 0xdc, count as u64).write(state, out)?;
                return (1..=count)
                    .try_for_each(|index| write(state, element(state, table, index), depth + 1, out));
            }
            Header::sized(0x80, 0xde, count as u64).write(state, out)?;
            let mut previous = Val::Nil;
            while let Some((key, value)) = next(state, table, previous)? {
                write(state, key, depth + 1, out)?;
                write(state, value, depth + 1, out)?;
                previous = key;
            }
            Ok(())
        }
        _ => out.push(state, &[0xc0]),
    }
}

/// Decodes the MessagePack values in the first Lua argument. If `limit` or `offset` is not 0, the first
/// result is the offset at which to continue, or -1 at the end.
fn unpack(state: &mut LuaState, limit: i64, offset: i64) -> LuaResult<u32> {
    let input = string_arg(state, 1)?;
    let len = bytes(state, input).len();
    if limit < 0 || offset < 0 {
        return Err(runtime_error(format!(
            "Invalid request to unpack with offset of {offset} and limit of {limit}."
        )));
    }
    if offset > len as i64 {
        return Err(runtime_error(format!("Start offset {offset} greater than input length {len}.")));
    }
    let reads_all = limit == 0 && offset == 0;
    let mut reader = Reader { input, rest: offset as usize..len };
    let slot = state.top;
    state.push(Val::Nil);
    let mut count = 0;
    while !reader.rest.is_empty() && (reads_all || count < limit) {
        reserve(
            state,
            1,
            "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
        )?;
        let value = reader.value(state)?;
        state.push(value);
        count += 1;
    }
    state.stack_set(slot, Val::Num(if reader.rest.is_empty() { -1.0 } else { reader.rest.start as f64 }));
    Ok(count as u32 + u32::from(!reads_all))
}

struct Reader {
    input: StringRef,
    rest: Range<usize>,
}

/// A table that is being unpacked.
struct Open {
    table: TableRef,
    is_map: bool,
    len: u64,
    done: u64,
    /// In a map, the key whose value comes next.
    key: Option<Val>,
}

impl Reader {
    fn take(&mut self, len: u64) -> LuaResult<Range<usize>> {
        if len > self.rest.len() as u64 {
            return Err(runtime_error("Missing bytes in input."));
        }
        let start = self.rest.start;
        self.rest.start += len as usize;
        Ok(start..self.rest.start)
    }

    fn number(&mut self, state: &LuaState, width: u64) -> LuaResult<u64> {
        let digits = &bytes(state, self.input)[self.take(width)?];
        Ok(digits.iter().fold(0, |number, &byte| (number << 8) | u64::from(byte)))
    }

    fn value(&mut self, state: &mut LuaState) -> LuaResult<Val> {
        let mut open: Vec<Open> = Vec::new();
        loop {
            let value = match open.pop_if(|innermost| innermost.done == innermost.len) {
                Some(complete) => Some(Val::Table(complete.table)),
                None => self.item(state, &mut open)?,
            };
            let Some(value) = value else { continue };
            let Some(parent) = open.last_mut() else { return Ok(value) };
            if parent.is_map && parent.key.is_none() {
                parent.key = Some(value);
            } else {
                parent.done += 1;
                set(
                    state,
                    Val::Table(parent.table),
                    parent.key.take().unwrap_or(Val::Num(parent.done as f64)),
                    value,
                )?;
            }
        }
    }

    /// Reads a scalar or opens a table.
    fn item(&mut self, state: &mut LuaState, open: &mut Vec<Open>) -> LuaResult<Option<Val>> {
        step(state, 4)?;
        let tag = self.number(state, 1)?;
        let number = match tag {
            0x80..=0x9f => tag & 15,
            0xa0..=0xbf => tag & 31,
            0xca..=0xd3 => self.number(state, 1 << (tag & 3))?,
            0xd9..=0xdb => self.number(state, 1 << (tag - 0xd9))?,
            0xdc..=0xdf => self.number(state, 2 << (tag & 1))?,
            _ => tag,
        };
        Ok(Some(match tag {
            0xc0 => Val::Nil,
            0xc2 | 0xc3 => Val::Bool(tag == 0xc3),
            0xca => Val::Num(f32::from_bits(number as u32).into()),
            0xcb => Val::Num(f64::from_bits(number)),
            0..=0x7f | 0xd0 | 0xe0.. => Val::Num((number as i8).into()),
            0xd1 => Val::Num((number as i16).into()),
            0xd2 => Val::Num((number as i32).into()),
            // Redis reads an unsigned number of 64 bits as a signed one.
            0xcc..=0xcf | 0xd3 => Val::Num(number as i64 as f64),
            0xa0..=0xbf | 0xd9..=0xdb => substring(state, self.input, self.take(number)?)?,
            0x80..=0x9f | 0xdc..=0xdf => {
                if open.len() == MAX_UNPACK_DEPTH {
                    return Err(runtime_error("stack overflow (too many nested tables)"));
                }
                let is_map = matches!(tag, 0x80..=0x8f | 0xde | 0xdf);
                open.push(Open { table: new_table(state)?, is_map, len: number, done: 0, key: None });
                return Ok(None);
            }
            _ => return Err(runtime_error("Bad data format in input.")),
        }))
    }
}
