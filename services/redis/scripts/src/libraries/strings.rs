//! The simple functions of `string`. Each takes time by the size of its result, not of its argument.

use std::ops::Range;

use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use crate::budget::charge;
use crate::values::{
    Buffer, StringRef, arg_count, bytes, bytes_arg, integer_arg, integer_or, new_string, number_arg,
    position_or, reserve, results, string_arg, substring,
};

pub(super) const FUNCTIONS: Functions = &[
    ("byte", byte),
    ("char", char),
    ("len", len),
    ("lower", |state| transform(state, <[u8]>::make_ascii_lowercase)),
    ("rep", rep),
    ("reverse", |state| transform(state, <[u8]>::reverse)),
    ("sub", sub),
    ("upper", |state| transform(state, <[u8]>::make_ascii_uppercase)),
];

/// Converts the Lua arguments `i` and `j`, as in `string.sub(s, i, j)`, into a byte range of `text`.
fn range_args(state: &mut LuaState, text: StringRef, default_last: i64) -> LuaResult<Range<usize>> {
    let len = bytes(state, text).len();
    let start = position_or(state, 2, 1, len)?.saturating_sub(1);
    let end = position_or(state, 3, default_last, len)?.min(len);
    Ok(start.min(end)..end)
}

fn byte(state: &mut LuaState) -> LuaResult<u32> {
    let text = string_arg(state, 1)?;
    let first = integer_or(state, 2, 1)?;
    let range = range_args(state, text, first)?;
    reserve(state, range.len(), "stack overflow (string slice too long)")?;
    range.clone().for_each(|at| state.push_number(bytes(state, text)[at].into()));
    Ok(range.len() as u32)
}

fn char(state: &mut LuaState) -> LuaResult<u32> {
    let mut out = Buffer::default();
    for n in 1..=arg_count(state) {
        let byte = u8::try_from(integer_arg(state, n)?).map_err(|_| state.arg_error(n, "invalid value"))?;
        out.push(state, &[byte])?;
    }
    out.finish(state)
}

fn len(state: &mut LuaState) -> LuaResult<u32> {
    let text = string_arg(state, 1)?;
    results(state, &[Val::Num(bytes(state, text).len() as f64)])
}

fn rep(state: &mut LuaState) -> LuaResult<u32> {
    let text = string_arg(state, 1)?;
    let count = integer_arg(state, 2)?.max(0) as usize;
    charge(state, bytes(state, text).len().saturating_mul(count))?;
    let repeated = bytes(state, text).repeat(count);
    let repeated = state.gc.intern_string(&repeated);
    results(state, &[Val::Str(repeated)])
}

fn sub(state: &mut LuaState) -> LuaResult<u32> {
    let text = string_arg(state, 1)?;
    number_arg(state, 2)?;
    let range = range_args(state, text, -1)?;
    let part = substring(state, text, range)?;
    results(state, &[part])
}

fn transform(state: &mut LuaState, change: fn(&mut [u8])) -> LuaResult<u32> {
    let mut text = bytes_arg(state, 1)?;
    change(&mut text);
    let text = new_string(state, &text)?;
    results(state, &[text])
}
