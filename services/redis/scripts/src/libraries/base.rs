//! The global functions for which the interpreter's own are unbounded or differ from Lua 5.1.

use rilua::stdlib::base;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use super::values::{
    arg, arg_count, bytes, bytes_arg, element, integer_arg, integer_or, length, reserve, results, step_over,
    table_arg,
};

pub(super) const FUNCTIONS: Functions = &[("select", select), ("tonumber", tonumber), ("unpack", unpack)];

fn select(state: &mut LuaState) -> LuaResult<u32> {
    let count = arg_count(state) as i64;
    if matches!(arg(state, 1), Val::Str(text) if bytes(state, text).starts_with(b"#")) {
        return results(state, &[Val::Num((count - 1) as f64)]);
    }
    let index = integer_arg(state, 1)?;
    let index = if index < 0 { count + index } else { index.min(count) };
    if index < 1 { Err(state.arg_error(1, "index out of range")) } else { Ok((count - index) as u32) }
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
    let digits = match text.trim_ascii() {
        [b'0', b'x' | b'X', digits @ ..] if radix == 16 => digits,
        [b'+', digits @ ..] | digits => digits,
    };
    let number = parse_digits(digits, radix as u32);
    results(state, &[number.map_or(Val::Nil, |number| Val::Num(number as f64))])
}

/// Saturates, as `strtoul` does.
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
