//! Short forms for reading and making Lua's values. None of them calls a metamethod.

use rilua::vm::closure::{Closure, RustClosure};
use rilua::vm::state::LuaState;
use rilua::vm::table::Table;
use rilua::{LuaError, LuaResult, RustFn, Val, runtime_error};

use crate::budget::charge;

pub(crate) fn arguments(state: &LuaState) -> &[Val] {
    &state.stack[state.base..state.top]
}

pub(crate) fn first_argument(state: &LuaState) -> Val {
    arguments(state).first().copied().unwrap_or(Val::Nil)
}

/// Returns the closure of a frame of the call stack.
pub(crate) fn closure_at(state: &LuaState, frame: usize) -> Option<&Closure> {
    let Val::Function(closure) = state.stack_get(state.call_stack.get(frame)?.func) else { return None };
    state.gc.closures.get(closure)
}

/// Ends a native function with one result.
pub(crate) fn give(state: &mut LuaState, value: Val) -> LuaResult<u32> {
    state.push(value);
    Ok(1)
}

/// Returns the error that throws a value.
pub(crate) fn throw(state: &mut LuaState, value: Val) -> LuaError {
    state.error_object = Some(value);
    runtime_error("")
}

pub(crate) fn as_bytes(state: &LuaState, value: Val) -> Option<&[u8]> {
    if let Val::Str(string) = value { Some(state.gc.string_arena.get(string)?.data()) } else { None }
}

pub(crate) fn as_table(state: &LuaState, value: Val) -> Option<&Table> {
    if let Val::Table(table) = value { state.gc.tables.get(table) } else { None }
}

pub(crate) fn string(state: &mut LuaState, bytes: &[u8]) -> Val {
    Val::Str(state.gc.intern_string(bytes))
}

pub(crate) fn function(state: &mut LuaState, run: RustFn, upvalues: &[Val]) -> Val {
    let closure = RustClosure { upvalues: upvalues.into(), ..RustClosure::new(run, "") };
    Val::Function(state.gc.alloc_closure(Closure::Rust(closure)))
}

pub(crate) fn table(state: &mut LuaState, elements: usize) -> Val {
    Val::Table(state.gc.alloc_table(Table::with_sizes(elements, 0)))
}

/// Makes a table with one field.
pub(crate) fn tagged(state: &mut LuaState, name: &str, value: Val) -> LuaResult<Val> {
    let table = Val::Table(state.gc.alloc_table(Table::with_sizes(0, 1)));
    set_field(state, table, name, value).map(|()| table)
}

pub(crate) fn tagged_string(state: &mut LuaState, name: &str, bytes: &[u8]) -> LuaResult<Val> {
    let value = string(state, bytes);
    tagged(state, name, value)
}

pub(crate) fn get(state: &LuaState, table: Val, key: Val) -> Val {
    as_table(state, table).map_or(Val::Nil, |table| table.get(key, &state.gc.string_arena))
}

pub(crate) fn field(state: &mut LuaState, table: Val, name: &str) -> Val {
    let key = string(state, name.as_bytes());
    get(state, table, key)
}

pub(crate) fn string_field(state: &mut LuaState, table: Val, name: &str) -> Option<Vec<u8>> {
    let value = field(state, table, name);
    as_bytes(state, value).map(Vec::from)
}

pub(crate) fn next(state: &LuaState, table: Val, key: Val) -> LuaResult<Option<(Val, Val)>> {
    as_table(state, table).map_or(Ok(None), |table| table.next(key, &state.gc.string_arena))
}

pub(crate) fn set(state: &mut LuaState, table: Val, key: Val, value: Val) -> LuaResult<()> {
    let table = if let Val::Table(table) = table { state.gc.tables.get_mut(table) } else { None };
    let table = table.ok_or_else(|| runtime_error("table expected"))?;
    let before = table.estimated_memory();
    table.raw_set(key, value, &state.gc.string_arena)?;
    let growth = table.estimated_memory().saturating_sub(before);
    charge(state, growth)
}

pub(crate) fn set_field(state: &mut LuaState, table: Val, name: &str, value: Val) -> LuaResult<()> {
    let key = string(state, name.as_bytes());
    set(state, table, key, value)
}

pub(crate) fn set_functions(state: &mut LuaState, table: Val, functions: &[(&str, RustFn)]) -> LuaResult<()> {
    functions.iter().try_for_each(|(name, run)| {
        let value = function(state, *run, &[]);
        set_field(state, table, name, value)
    })
}
