//! Converts the replies of commands to Lua's values, and the result of a script to a reply.

use quorate_commands::Abort;
use quorate_resp::{Frame, Reply};
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use crate::values::{
    self, TableRef, as_bytes, as_table, field, get, set, set_field, string, string_field, tagged,
    tagged_string, until_nul,
};
use crate::{budget, running};

const MAX_DEPTH: usize = 100;

pub(crate) fn to_value(state: &mut LuaState, frame: &Frame) -> LuaResult<Val> {
    match frame {
        Frame::Integer(number) => Ok(Val::Num(*number as f64)),
        Frame::Bulk(bytes) => Ok(string(state, bytes)),
        Frame::Null if running::with(|running| running.is_resp3) => Ok(Val::Nil),
        Frame::Null | Frame::NullArray => Ok(Val::Bool(false)),
        Frame::Boolean(value) => Ok(Val::Bool(*value)),
        Frame::Status(text) => tagged_string(state, "ok", text),
        Frame::Error(text) => tagged_string(state, "err", text),
        Frame::BigNumber(digits) => tagged_string(state, "big_number", digits),
        Frame::Double(text) => {
            tagged(state, "double", Val::Num(String::from_utf8_lossy(text).parse().unwrap_or(f64::NAN)))
        }
        Frame::Verbatim(text) => {
            let table = tagged_string(state, "string", text.get(4..).unwrap_or_default())?;
            let format = string(state, text.get(..3).unwrap_or_default());
            set_field(state, table, "format", format)?;
            tagged(state, "verbatim_string", table)
        }
        Frame::Array(items) | Frame::Push(items) => {
            let table = values::table(state, items.len());
            for (index, item) in (1..).zip(items) {
                let value = to_value(state, item)?;
                set(state, table, Val::Num(index.into()), value)?;
            }
            Ok(table)
        }
        Frame::Map(items) | Frame::Set(items) => {
            let is_map = matches!(frame, Frame::Map(_));
            let table = values::table(state, 0);
            for entry in items.chunks(1 + usize::from(is_map)) {
                let key = to_value(state, &entry[0])?;
                let value = to_value(state, entry.get(1).unwrap_or(&Frame::Boolean(true)))?;
                set(state, table, key, value)?;
            }
            tagged(state, if is_map { "map" } else { "set" }, table)
        }
    }
}

/// Writes a script's result. Tables can be shared or cyclic, so this is under the script's budget.
pub(crate) fn write(state: &mut LuaState, value: Val, depth: usize, reply: &mut Reply) -> LuaResult<()> {
    budget::step(state, 1 + as_bytes(state, value).map_or(0, <[u8]>::len) / budget::BYTES_PER_STEP)?;
    match value {
        _ if depth > MAX_DEPTH => return Err(budget::exceed("reached lua stack limit")),
        Val::Num(number) if number.abs() < i64::MAX as f64 => reply.integer(number as i64),
        Val::Num(_) => reply.integer(i64::MIN),
        Val::Bool(value) if running::with(|running| running.is_resp3) => reply.boolean(value),
        Val::Bool(true) => reply.integer(1),
        Val::Table(_) => write_table(state, value, depth + 1, reply)?,
        _ => reply.bulk_or_null(as_bytes(state, value)),
    }
    if reply.is_full() { Err(budget::abort(Abort::Memory)) } else { Ok(()) }
}

fn write_table(state: &mut LuaState, table: Val, depth: usize, reply: &mut Reply) -> LuaResult<()> {
    if as_table(state, table).is_some_and(|table| table.hash_size() > 0) {
        if write_scalar(state, table, reply).is_some() {
            return budget::check();
        }
        for name in ["map", "set"] {
            if let Val::Table(entries) = field(state, table, name) {
                return write_entries(state, entries, name == "map", depth, reply);
            }
        }
    }
    let element = |state: &LuaState, index: usize| get(state, table, Val::Num(index as f64));
    let len = (1..).take_while(|index| !element(state, *index).is_nil()).count();
    budget::step(state, len)?;
    reply.array(len);
    (1..=len).try_for_each(|index| write(state, element(state, index), depth, reply))
}

/// Writes a Lua table that stands for a single reply, such as `{ok = ...}` or `{err = ...}`. Returns `None`
/// for any other table.
fn write_scalar(state: &mut LuaState, table: Val, reply: &mut Reply) -> Option<()> {
    if let Some(text) = string_field(state, table, "err") {
        reply.error(until_nul(&text));
    } else if let Some(text) = string_field(state, table, "ok") {
        reply.status(until_nul(&text));
    } else if let Val::Num(number) = field(state, table, "double") {
        reply.double(number);
    } else if let Some(digits) = string_field(state, table, "big_number") {
        reply.big_number(&digits);
    } else {
        let verbatim = field(state, table, "verbatim_string");
        let format = string_field(state, verbatim, "format")?;
        let format = [0, 1, 2].map(|at| format.get(at).copied().unwrap_or(b' '));
        reply.verbatim(&format, &string_field(state, verbatim, "string")?);
    }
    Some(())
}

fn write_entries(
    state: &mut LuaState,
    table: TableRef,
    is_map: bool,
    depth: usize,
    reply: &mut Reply,
) -> LuaResult<()> {
    budget::check()?;
    let mut entries: Vec<(Val, Val)> = Vec::new();
    while let Some(entry) = values::next(state, table, entries.last().map_or(Val::Nil, |last| last.0))? {
        budget::charge(state, size_of_val(&entry))?;
        entries.push(entry);
    }
    if is_map {
        reply.map(entries.len())
    } else {
        reply.set(entries.len())
    }
    for (key, value) in entries {
        write(state, key, depth, reply)?;
        if is_map {
            write(state, value, depth, reply)?;
        }
    }
    Ok(())
}
