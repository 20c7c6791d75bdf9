//! Access to arguments, strings and tables within the budget. Arguments are numbered from 1.
//! Nothing here calls a metamethod.

use std::ops::Range;

use rilua::vm::closure::{Closure, RustClosure};
use rilua::vm::gc::arena::GcRef;
use rilua::vm::state::LuaState;
use rilua::vm::string::LuaString;
use rilua::vm::table::Table;
use rilua::{LuaError, LuaResult, RustFn, Val, runtime_error};

use crate::budget::{charge, step};
use crate::conversions::text_of;

pub(crate) type StringRef = GcRef<LuaString>;
pub(crate) type TableRef = GcRef<Table>;

/// The maximum number of arguments plus results of a native function, as in Lua 5.1.
const MAX_VALUES: usize = 8000;

/// Integers are clamped to this magnitude, so that sums of a few cannot overflow.
const MAX_INTEGER: i64 = 1 << 53;

pub(crate) fn arguments(state: &LuaState) -> &[Val] {
    &state.stack[state.base..state.top]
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
    if let Val::Str(string) = value { Some(bytes(state, string)) } else { None }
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

pub(crate) fn set(state: &mut LuaState, table: Val, key: Val, value: Val) -> LuaResult<()> {
    let table = if let Val::Table(table) = table { state.gc.tables.get_mut(table) } else { None };
    let table = table.ok_or_else(|| runtime_error("table expected"))?;
    let before = table.estimated_memory();
    table.raw_set(key, value, &state.gc.string_arena)?;
    let growth = table.estimated_memory().saturating_sub(before);
    state.gc.gc_state.track_alloc(growth);
    charge(state, 0)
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

pub(crate) fn arg_count(state: &LuaState) -> usize {
    state.top - state.base
}

pub(crate) fn arg(state: &LuaState, n: usize) -> Val {
    if n <= arg_count(state) { state.stack_get(state.base + n - 1) } else { Val::Nil }
}

/// If `value` is a string, charges the script for reading it once.
pub(crate) fn step_over(state: &mut LuaState, value: Val) -> LuaResult<()> {
    let Val::Str(text) = value else { return Ok(()) };
    step(state, bytes(state, text).len() / 8)
}

pub(crate) fn number_arg(state: &mut LuaState, n: usize) -> LuaResult<f64> {
    step_over(state, arg(state, n))?;
    state.check_number(n)
}

pub(crate) fn integer_arg(state: &mut LuaState, n: usize) -> LuaResult<i64> {
    Ok((number_arg(state, n)? as i64).clamp(-MAX_INTEGER, MAX_INTEGER))
}

pub(crate) fn integer_or(state: &mut LuaState, n: usize, default: i64) -> LuaResult<i64> {
    if arg(state, n).is_nil() { Ok(default) } else { integer_arg(state, n) }
}

/// Reads argument `n`, or `default`, as a 1-based position in a string of `len` bytes. A negative one counts
/// from the end.
pub(crate) fn position_or(state: &mut LuaState, n: usize, default: i64, len: usize) -> LuaResult<usize> {
    let position = integer_or(state, n, default)?;
    Ok(if position < 0 { (position + len as i64 + 1).max(0) } else { position } as usize)
}

/// Returns argument `n` as a string. A number is replaced by its string on the stack, which protects that
/// string from the garbage collector.
pub(crate) fn string_arg(state: &mut LuaState, n: usize) -> LuaResult<StringRef> {
    let text = to_string(state, arg(state, n)).ok_or_else(|| state.type_error(n, "string"))?;
    state.stack_set(state.base + n - 1, Val::Str(text));
    Ok(text)
}

/// Copies an argument, for a function that reads all of it anyway.
pub(crate) fn bytes_arg(state: &mut LuaState, n: usize) -> LuaResult<Vec<u8>> {
    step_over(state, arg(state, n))?;
    let text = string_arg(state, n)?;
    Ok(bytes(state, text).into())
}

pub(crate) fn table_arg(state: &LuaState, n: usize) -> LuaResult<TableRef> {
    let Val::Table(table) = arg(state, n) else { return Err(state.type_error(n, "table")) };
    Ok(table)
}

pub(crate) fn to_string(state: &mut LuaState, value: Val) -> Option<StringRef> {
    match value {
        Val::Str(text) => Some(text),
        Val::Num(_) => Some(state.gc.intern_string(text_of(value).as_bytes())),
        _ => None,
    }
}

pub(crate) fn bytes(state: &LuaState, text: StringRef) -> &[u8] {
    state.gc.string_arena.get(text).map_or(&[], LuaString::data)
}

/// Returns `text` up to its first zero byte. Lua 5.1 treats patterns and some other arguments as C strings.
pub(crate) fn until_nul(text: &[u8]) -> &[u8] {
    &text[..text.iter().position(|&byte| byte == 0).unwrap_or(text.len())]
}

pub(crate) fn new_string(state: &mut LuaState, text: &[u8]) -> LuaResult<Val> {
    charge(state, text.len())?;
    Ok(string(state, text))
}

pub(crate) fn substring(state: &mut LuaState, text: StringRef, range: Range<usize>) -> LuaResult<Val> {
    charge(state, range.len())?;
    let part = bytes(state, text)[range].to_vec();
    Ok(string(state, &part))
}

pub(crate) fn new_table(state: &mut LuaState) -> LuaResult<TableRef> {
    charge(state, size_of::<Table>())?;
    Ok(state.gc.alloc_table(Table::new()))
}

pub(crate) fn length(state: &LuaState, table: TableRef) -> i64 {
    let len = state.gc.tables.get(table).map_or(0, |table| table.len(&state.gc.string_arena));
    (len as u64).min(MAX_INTEGER as u64) as i64
}

pub(crate) fn element(state: &LuaState, table: TableRef, index: i64) -> Val {
    state.gc.tables.get(table).map_or(Val::Nil, |table| table.get_int(index))
}

pub(crate) fn set_element(state: &mut LuaState, table: TableRef, index: i64, value: Val) -> LuaResult<()> {
    set(state, Val::Table(table), Val::Num(index as f64), value)
}

pub(crate) fn next(state: &mut LuaState, table: TableRef, key: Val) -> LuaResult<Option<(Val, Val)>> {
    let Some(contents) = state.gc.tables.get(table) else { return Ok(None) };
    let entry = contents.next(key, &state.gc.string_arena)?;
    // A traversal also visits the empty slots.
    let slots = if key.is_nil() { contents.array_len() + contents.hash_size() as usize } else { 0 };
    step(state, 1 + slots / 4)?;
    Ok(entry)
}

/// Returns the number of keys, and the largest one if all are positive integers.
pub(crate) fn shape(state: &mut LuaState, table: TableRef) -> LuaResult<(i64, Option<i64>)> {
    let mut count = 0;
    let mut largest = Some(0);
    let mut key = Val::Nil;
    while let Some(entry) = next(state, table, key)? {
        key = entry.0;
        count += 1;
        let index = key.as_number().filter(|number| *number >= 1.0 && number.fract() == 0.0);
        largest = largest.zip(index).map(|(largest, index)| largest.max(index as i64));
    }
    Ok((count, largest))
}

/// Calls a function for one result. The collector may run meanwhile.
pub(crate) fn call(state: &mut LuaState, function: Val, args: &[Val]) -> LuaResult<Val> {
    step(state, 4)?;
    let slot = state.top;
    state.push(function);
    args.iter().for_each(|&value| state.push(value));
    state.call_function(slot, 1)?;
    Ok(state.pop())
}

/// Fails with the message unless this many more results fit on the stack.
pub(crate) fn reserve(state: &mut LuaState, count: usize, message: &str) -> LuaResult<()> {
    if count > MAX_VALUES.saturating_sub(arg_count(state)) {
        return Err(runtime_error(message));
    }
    step(state, count)
}

pub(crate) fn results(state: &mut LuaState, values: &[Val]) -> LuaResult<u32> {
    values.iter().for_each(|&value| state.push(value));
    Ok(values.len() as u32)
}

/// A string under construction, whose growth is charged in advance.
#[derive(Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    charged: usize,
}

impl Buffer {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Charges the script for `count` more bytes, and returns the buffer so that the caller can append them.
    pub(crate) fn grow(&mut self, state: &mut LuaState, count: usize) -> LuaResult<&mut Vec<u8>> {
        if self.len() + count > self.charged {
            let target = self.len() + count + 128;
            charge(state, target - self.charged)?;
            self.charged = target;
        }
        Ok(&mut self.bytes)
    }

    pub(crate) fn push(&mut self, state: &mut LuaState, text: &[u8]) -> LuaResult<()> {
        self.grow(state, text.len())?.extend_from_slice(text);
        Ok(())
    }

    pub(crate) fn push_part(
        &mut self,
        state: &mut LuaState,
        text: StringRef,
        range: Range<usize>,
    ) -> LuaResult<()> {
        self.grow(state, range.len())?.extend_from_slice(&bytes(state, text)[range]);
        Ok(())
    }

    pub(crate) fn push_string(&mut self, state: &mut LuaState, text: StringRef) -> LuaResult<()> {
        self.push_part(state, text, 0..bytes(state, text).len())
    }

    /// Appends `text` in double quotes. `escape` encodes each byte, and may write at most six bytes for it.
    pub(crate) fn push_quoted(
        &mut self,
        state: &mut LuaState,
        text: StringRef,
        escape: fn(u8, &mut Vec<u8>),
    ) -> LuaResult<()> {
        const CHUNK: usize = 256;
        let len = bytes(state, text).len();
        self.push(state, b"\"")?;
        for start in (0..len).step_by(CHUNK) {
            let range = start..len.min(start + CHUNK);
            step(state, range.len() / 4)?;
            let out = self.grow(state, 6 * range.len())?;
            bytes(state, text)[range].iter().for_each(|&byte| escape(byte, out));
        }
        self.push(state, b"\"")
    }

    /// Makes the string a result of the running function.
    pub(crate) fn finish(self, state: &mut LuaState) -> LuaResult<u32> {
        let text = state.gc.intern_string(&self.bytes);
        results(state, &[Val::Str(text)])
    }
}
