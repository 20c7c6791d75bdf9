//! The commands that see a string as bits. Bit 0 is the highest bit of the first byte.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use quorate_algorithms::bitfield::{Field, Overflow, bytes_of};
use quorate_resp::{MAX_BULK_BYTES, Reply, parse_integer};
use quorate_table::{Edit, Text};

use super::collection::WRITE_WORK;
use super::strings::write_range;
use crate::args::{Options, integer, is, keyword};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Result, SYNTAX};

/// A scan copies at most this much of a string at a time.
const PIECE_BYTES: usize = 4096;

pub(super) static COMMANDS: &[Command] = &[
    data("getbit", 3, READ | FAST, ONE_KEY, getbit),
    data("setbit", 4, WRITE | DENY_OOM, ONE_KEY, setbit),
    data("bitfield", -2, WRITE | DENY_OOM, ONE_KEY, bitfield),
    data("bitfield_ro", -2, READ | FAST, ONE_KEY, bitfield),
    data("bitcount", -2, READ, ONE_KEY, bitcount),
    data("bitpos", -3, READ, ONE_KEY, bitpos),
    data("bitop", -4, WRITE | DENY_OOM, Keys::Range(2, -1, 1), bitop),
];

#[derive(Clone, Copy, PartialEq)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

type Operation = (Field, Action, Overflow);

fn bit_offset(word: &[u8], unit: u64) -> Result<u64> {
    let offset = parse_integer(word).and_then(|count| u64::try_from(count).ok()?.checked_mul(unit));
    let offset = offset.filter(|offset| offset / 8 < MAX_BULK_BYTES as u64);
    offset.ok_or("ERR bit offset is not an integer or out of range".into())
}

fn parse_bit(offset: &[u8]) -> Result<Field> {
    Ok(Field { offset: bit_offset(offset, 1)?, width: 1, is_signed: false })
}

fn parse_field(kind: &[u8], offset: &[u8]) -> Result<Field> {
    const INVALID: &str =
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
    let width = match (kind.first(), kind.get(1..).and_then(parse_integer)) {
        (Some(b'i'), Some(width @ 1..=64)) | (Some(b'u'), Some(width @ 1..=63)) => width as u64,
        _ => return Err(INVALID.into()),
    };
    let offset = match offset {
        [b'#', index @ ..] => bit_offset(index, width)?,
        _ => bit_offset(offset, 1)?,
    };
    Ok(Field { offset, width, is_signed: kind[0] == b'i' })
}

/// Returns the bytes of `text` that contain this field, as the most significant bytes of an `i128`.
fn window(field: Field, text: Option<Text>) -> i128 {
    let stored = text.map(|text| text.range(field.bytes())).unwrap_or_default();
    let mut bytes = [0; 16];
    bytes[..stored.len()].copy_from_slice(&stored);
    i128::from_be_bytes(bytes)
}

/// Applies bit field operations to the string at `key`, and writes one reply for each. The string first grows
/// to hold all fields that are to be written.
fn operate(db: &mut Database, key: &[u8], operations: &[Operation], reply: &mut Reply) -> Result {
    db.spend(operations.len() * WRITE_WORK)?;
    db.spend_lookups(key, operations.len())?;
    let len = db.string(key)?.map(Text::len);
    let written = operations.iter().filter(|(_, action, _)| *action != Action::Get);
    let end = written.map(|(field, ..)| field.bytes().end).max().unwrap_or(0);
    let grows = end > len.unwrap_or(0);
    let mut has_changed = false;
    if grows {
        write_range(db, key, len, end - 1, &[0])?;
    }
    for &(field, action, overflow) in operations {
        let window = window(field, db.string(key)?);
        let old = field.wrap(window >> field.shift());
        let wanted = match action {
            Action::Get => old,
            Action::Set(value) if field.is_signed => value.into(),
            Action::Set(value) => (value as u64).into(),
            Action::Add(increment) => old + i128::from(increment),
        };
        let Some(new) = field.fit(wanted, overflow) else {
            reply.null();
            continue;
        };
        if new != old {
            let bytes = (window ^ (((old ^ new) & field.mask()) << field.shift())).to_be_bytes();
            let range = field.bytes();
            db.write(key, Edit::SetRange { offset: range.start, bytes: &bytes[..range.len()] });
        }
        has_changed |= new != old || grows && action != Action::Get;
        reply.integer(if let Action::Add(_) = action { new } else { old } as i64);
    }
    if has_changed {
        db.notify(Class::String, "setbit", key);
    }
    Ok(())
}

fn getbit(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    operate(db, args[1], &[(parse_bit(args[2])?, Action::Get, Overflow::Wrap)], reply)
}

fn setbit(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let field = parse_bit(args[2])?;
    let Some(bit @ 0..=1) = parse_integer(args[3]) else {
        return Err("ERR bit is not an integer or out of range".into());
    };
    operate(db, args[1], &[(field, Action::Set(bit), Overflow::Wrap)], reply)
}

fn bitfield(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut options = Options(&args[2..]);
    let mut overflow = Overflow::Wrap;
    let mut operations = Vec::new();
    while let Some(option) = options.keyword() {
        let write: Option<fn(i64) -> Action> = match (&*option, options.0.len()) {
            (b"get", 2..) => None,
            (b"set", 3..) => Some(Action::Set),
            (b"incrby", 3..) => Some(Action::Add),
            (b"overflow", _) => {
                overflow = match &*keyword(options.value()?) {
                    b"wrap" => Overflow::Wrap,
                    b"sat" => Overflow::Saturate,
                    b"fail" => Overflow::Fail,
                    _ => return Err("ERR Invalid OVERFLOW type specified".into()),
                };
                continue;
            }
            _ => return Err(SYNTAX),
        };
        let field = parse_field(options.value()?, options.value()?)?;
        let action = write.map_or(Ok(Action::Get), |write| options.integer().map(write))?;
        operations.push((field, action, overflow));
    }
    if is(args[0], "bitfield_ro") && operations.iter().any(|(_, action, _)| *action != Action::Get) {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".into());
    }
    reply.array(operations.len());
    operate(db, args[1], &operations, reply)
}

/// Parses the optional `BYTE` or `BIT` after a range, and returns that unit's size in bits. The default is 8.
fn unit_bits(words: Args) -> Result<u64> {
    match words {
        [] => Ok(8),
        [word] if is(word, "byte") => Ok(8),
        [word] if is(word, "bit") => Ok(1),
        _ => Err(SYNTAX),
    }
}

/// Converts an inclusive range in units of `unit` bits to a range of bits. Unlike in a list, a `last` that
/// lies before the start of the string still includes the first unit.
fn bit_range(text: Text, first: i64, last: i64, unit: u64) -> Range<u64> {
    let len = text.len() as u64 * 8 / unit;
    let position = |index: i64| if index < 0 { len } else { 0 }.saturating_add_signed(index).min(len);
    position(first) * unit..(position(last) + 1).min(len) * unit
}

/// Returns a mask in which a bit is set if the string's bit lies in `bits` and equals `value`. The mask comes
/// in pieces, each with the offset of its first bit.
fn matching_bits(text: Text, bits: Range<u64>, value: bool) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let bytes = if bits.is_empty() { 0..0 } else { bytes_of(&bits) };
    bytes.clone().step_by(PIECE_BYTES).map(move |start| {
        let mut piece = text.range(start..bytes.end.min(start + PIECE_BYTES)).into_owned();
        if !value {
            piece.iter_mut().for_each(|byte| *byte = !*byte);
        }
        if start == bytes.start {
            piece[0] &= 0xff >> (bits.start % 8);
        }
        if let Some(last) = piece.get_mut(bytes.end - 1 - start) {
            *last &= 0xff << (bytes.end as u64 * 8 - bits.end);
        }
        (start as u64 * 8, piece)
    })
}

fn bitcount(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let Some(text) = db.string(args[1])? else {
        reply.integer(0);
        return Ok(());
    };
    let bits = match args.len() {
        2 => bit_range(text, 0, -1, 1),
        3 => bit_range(text, integer(args[2])?, -1, 8),
        4 | 5 => match (integer(args[2])?, integer(args[3])?) {
            (first @ ..0, last) if last < first => 0..0,
            (first, last) => bit_range(text, first, last, unit_bits(&args[4..])?),
        },
        _ => return Err(SYNTAX),
    };
    db.spend_bytes(bytes_of(&bits).len())?;
    let counts = matching_bits(text, bits, true).map(|(_, piece)| {
        let (words, rest) = piece.as_chunks();
        let words = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones());
        i64::from(words.chain(rest.iter().map(|byte| byte.count_ones())).sum::<u32>())
    });
    reply.integer(counts.sum());
    Ok(())
}

fn bitpos(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let bit @ 0..=1 = integer(args[2])? else { return Err("ERR The bit argument must be 1 or 0.".into()) };
    let Some(text) = db.string(args[1])? else {
        reply.integer(-bit);
        return Ok(());
    };
    let bits = match args.len() {
        3 => bit_range(text, 0, -1, 8),
        4 => bit_range(text, integer(args[3])?, -1, 8),
        5 | 6 => {
            let first = integer(args[3])?;
            let unit = unit_bits(&args[5..])?;
            bit_range(text, first, integer(args[4])?, unit)
        }
        _ => return Err(SYNTAX),
    };
    // If the request gives no end for the range, the string counts as followed by zeros.
    let mut found = (bit == 0 && args.len() < 5 && !bits.is_empty()).then_some(bits.end);
    for (offset, piece) in matching_bits(text, bits, bit == 1) {
        db.spend_bytes(piece.len())?;
        if let Some(at) = piece.iter().position(|byte| *byte != 0) {
            found = Some(offset + at as u64 * 8 + u64::from(piece[at].leading_zeros()));
            break;
        }
    }
    reply.integer(found.map_or(-1, |offset| offset as i64));
    Ok(())
}

fn bitop(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let operator = keyword(args[1]);
    let combine: fn(&mut [u8], &[u8]) = match &*operator {
        b"not" if args.len() > 4 => {
            return Err("ERR BITOP NOT must be called with a single source key.".into());
        }
        b"and" => |result, source| result.iter_mut().zip(source).for_each(|(a, b)| *a &= b),
        b"or" => |result, source| result.iter_mut().zip(source).for_each(|(a, b)| *a |= b),
        b"xor" | b"not" => |result, source| result.iter_mut().zip(source).for_each(|(a, b)| *a ^= b),
        _ => return Err(SYNTAX),
    };
    // Each key is read once, so that a request cannot multiply its work by repeating a large one.
    let mut keys = args[3..].to_vec();
    keys.sort_unstable();
    let mut sources = Vec::new();
    let mut len = 0;
    for repeats in keys.chunk_by(|a, b| a == b) {
        let text = db.string(repeats[0])?.unwrap_or(Text::from(&[][..]));
        db.spend_bytes(text.len())?;
        len = len.max(text.len());
        sources.extend((&*operator != b"xor" || repeats.len() % 2 == 1).then_some(text));
    }
    let target = args[2];
    db.reserve(len, db.get(target))?;
    let mut result = vec![0; len];
    if matches!(&*operator, b"and" | b"not") {
        result[..sources.iter().map(|text| text.len()).min().unwrap_or(0)].fill(0xff);
    }
    for source in sources {
        let mut at = 0;
        for chunk in source.chunks() {
            combine(&mut result[at..], chunk);
            at += chunk.len();
        }
    }
    if len > 0 {
        db.write(target, Edit::Put { value: &result, expires_ms: None });
        db.notify(Class::String, "set", target);
    } else if db.get(target).is_some() {
        db.write(target, Edit::Delete);
        db.notify(Class::Generic, "del", target);
    }
    reply.count(len);
    Ok(())
}
