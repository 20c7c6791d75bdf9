//! The global functions for which the interpreter's own are unbounded or differ from Lua 5.1.

use rilua::stdlib::base;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use crate::conversions::text_of;
use crate::values::{
    Buffer, StringRef, arg, arg_count, bytes, bytes_arg, element, integer_arg, integer_or, length, reserve,
    results, step_over, string, string_arg, table_arg, throw, to_string, until_nul,
};

pub(super) const FUNCTIONS: Functions = &[
    ("assert", assert),
    ("error", error),
    ("select", select),
    ("tonumber", tonumber),
    ("tostring", tostring),
    ("unpack", unpack),
];

fn assert(state: &mut LuaState) -> LuaResult<u32> {
    if arg(state, 1).is_truthy() || arg(state, 2).is_nil() {
        return base::lua_assert(state);
    }
    let text = string_arg(state, 2)?;
    throw_with_place(state, text, until_nul(bytes(state, text)).len(), 1)
}

fn error(state: &mut LuaState) -> LuaResult<u32> {
    let level = integer_or(state, 2, 1)?;
    match to_string(state, arg(state, 1)) {
        Some(text) if level > 0 => throw_with_place(state, text, bytes(state, text).len(), level),
        _ => Err(throw(state, arg(state, 1))),
    }
}

/// Throws the first `len` bytes of `text`, prefixed with the source name and line of the caller `level`
/// frames up.
fn throw_with_place(state: &mut LuaState, text: StringRef, len: usize, level: i64) -> LuaResult<u32> {
    // Given an empty message, the interpreter's `error` throws just the `source:line:` prefix.
    let empty = string(state, b"");
    state.top = state.base;
    results(state, &[empty, Val::Num(level as f64)])?;
    _ = base::lua_error(state);
    let mut out = Buffer::default();
    if let Some(Val::Str(place)) = state.error_object.take() {
        out.push_string(state, place)?;
    }
    out.push_part(state, text, 0..len)?;
    out.finish(state)?;
    let message = state.pop();
    Err(throw(state, message))
}

fn select(state: &mut LuaState) -> LuaResult<u32> {
    let count = arg_count(state) as i64;
    if matches!(arg(state, 1), Val::Str(text) if bytes(state, text).starts_with(b"#")) {
        return results(state, &[Val::Num((count - 1) as f64)]);
    }
    let index = integer_arg(state, 1)?;
    let index = if index < 0 { count + index } else { index.min(count) };
    if index < 1 { Err(state.arg_error(1, "index out of range")) } else { Ok((count - index) as u32) }
}

fn tostring(state: &mut LuaState) -> LuaResult<u32> {
    let value @ (Val::Num(_) | Val::LightUserdata(_)) = arg(state, 1) else {
        return base::lua_tostring(state);
    };
    let text = string(state, text_of(value).as_bytes());
    results(state, &[text])
}

fn tonumber(state: &mut LuaState) -> LuaResult<u32> {
    let radix = integer_or(state, 2, 10)?;
    if radix == 10 {
        step_over(state, arg(state, 1))?;
        state.top = state.top.min(state.base + 1);
        return base::lua_tonumber(state);
    }
    let text = bytes_arg(state, 1)?;
    if !(2..=36).contains(&radix) {
        return Err(state.arg_error(2, "base out of range"));
    }
    let text = until_nul(&text).trim_ascii();
    let ([b'+' | b'-', unsigned @ ..] | unsigned) = text;
    let digits = match unsigned {
        [b'0', b'x' | b'X', digits @ ..] if radix == 16 => digits,
        digits => digits,
    };
    let number = parse_digits(digits, radix as u32)
        .map(|number| if text[0] == b'-' && number < u64::MAX { number.wrapping_neg() } else { number });
    results(state, &[number.map_or(Val::Nil, |number| Val::Num(number as f64))])
}

/// Parses an unsigned number in base `radix`. On overflow it saturates, as `strtoul` does.
pub(super) fn parse_digits(digits: &[u8], radix: u32) -> Option<u64> {
    digits.first()?;
    digits.iter().try_fold(0_u64, |number, &digit| {
        Some(number.saturating_mul(radix.into()).saturating_add(char::from(digit).to_digit(radix)?.into()))
    })
}

fn unpack(state: &mut LuaState) -> LuaResult<u32> {
    let table = table_arg(state, 1)?;
    let first = integer_or(state, 2, 1)?;
    let last = integer_or(state, 3, length(state, table))?;
    let count = (last - first + 1).max(0) as usize;
    reserve(state, count, "too many results to unpack")?;
    (first..=last).for_each(|index| state.push(element(state, table, index)));
    Ok(count as u32)
}
