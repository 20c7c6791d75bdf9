//! The time and the memory of the running script. Once either is exceeded, all functions here keep failing.
//!
//! The incremental collector of `rilua` is off: it forgets the sizes of strings and tables, and frees a dead
//! string that is interned again during a sweep. Whole collections run instead, and only between two
//! instructions. So a native function must keep its values on the stack only while it calls back into Lua.

use std::cell::Cell;

use quorate_commands::Abort;
use rilua::vm::callinfo::CallInfo;
use rilua::vm::gc::collector::GcPhase;
use rilua::vm::state::{Gc, LuaState, MASK_COUNT};
use rilua::{LuaError, LuaResult, Val};

use crate::{running, values};

/// A script may allocate this much without a collection. To allocate more, it must leave the shared thread.
const QUICK_BYTES: usize = 2 << 20;

const STEPS_PER_CHECK: usize = 200;
const MIN_STEPS_PER_CHECK: usize = 4;
const BYTES_PER_CHECK: usize = 256 << 20;
pub(crate) const BYTES_PER_STEP: usize = 64;

thread_local! {
    static STEPS_LEFT: Cell<usize> = const { Cell::new(0) };
}

/// Returns the limit on a script's reachable Lua memory. Including garbage, it may use twice as much.
pub(crate) fn max_bytes() -> usize {
    running::with(|running| Some(running.caller.max_bytes())).unwrap_or(usize::MAX)
}

pub(crate) fn install(state: &mut LuaState) -> LuaResult<()> {
    state.gc.gc_state.gc_threshold = usize::MAX;
    state.hook.hook_func = values::function(state, |state| enforce(state).map(|()| 0), &[]);
    state.hook.hook_mask = MASK_COUNT;
    state.hook.base_hook_count = STEPS_PER_CHECK as i32;
    state.hook.hook_count = STEPS_PER_CHECK as i32;
    collect(state)
}

/// Ends the running script, and returns the error that unwinds it.
pub(crate) fn abort(reason: Abort) -> LuaError {
    running::with(|running| _ = running.caller.abort.get_or_insert(reason));
    STEPS_LEFT.set(0);
    LuaError::Memory
}

/// Ends the running script at a limit that Redis lacks.
pub(crate) fn exceed(limit: &str) -> LuaError {
    running::with(|running| running.caller.exceed(limit));
    abort(Abort::Memory)
}

/// Fails if the script has been aborted or killed, or has passed its deadline.
pub(crate) fn check() -> LuaResult<()> {
    if running::with(|running| {
        running.caller.abort.is_some() || running.caller.is_late() || running.caller.is_killed()
    }) {
        return Err(abort(Abort::Time));
    }
    STEPS_LEFT.set(STEPS_PER_CHECK);
    Ok(())
}

/// Call this before long work. It aborts a script on a shared thread, which is then rerun on the cache's own.
pub(crate) fn take_long() -> LuaResult<()> {
    if running::with(|running| !running.caller.may_take_long()) { Err(abort(Abort::Time)) } else { Ok(()) }
}

/// Charges the script for work worth `count` Lua instructions, and checks its deadline when that is due.
pub(crate) fn step(_: &mut LuaState, count: usize) -> LuaResult<()> {
    let left = STEPS_LEFT.get().saturating_sub(count);
    STEPS_LEFT.set(left);
    if left == 0 { check() } else { Ok(()) }
}

/// Announces an allocation of this size. The announcements add up until the next collection, so a growing
/// buffer announces only its growth.
pub(crate) fn charge(state: &mut LuaState, bytes: usize) -> LuaResult<()> {
    let max_bytes = max_bytes();
    if bytes > max_bytes || state.gc.gc_state.total_bytes + bytes > max_bytes.saturating_mul(2) {
        return Err(abort(Abort::Memory));
    }
    state.gc.gc_state.track_alloc(bytes);
    running::with(|running| running.surplus_bytes = running.surplus_bytes.map(|surplus| surplus + bytes));
    if new_bytes(state) > QUICK_BYTES {
        take_long()?;
        if is_collection_due(state) {
            state.hook.hook_count = 1;
        }
    }
    step(state, 1 + bytes / BYTES_PER_STEP)
}

/// Returns what has been allocated since the last collection.
pub(crate) fn new_bytes(state: &LuaState) -> usize {
    state.gc.gc_state.total_bytes.saturating_sub(state.gc.gc_state.estimate)
}

pub(crate) fn stack_bytes(values: &[Val], calls: &[CallInfo]) -> usize {
    size_of_val(values) + size_of_val(calls)
}

fn is_collection_due(state: &LuaState) -> bool {
    new_bytes(state) > QUICK_BYTES.max(state.gc.gc_state.estimate / 2)
}

/// Checks the time and the memory, and collects garbage if that is due.
pub(crate) fn enforce(state: &mut LuaState) -> LuaResult<()> {
    check()?;
    if is_collection_due(state) {
        take_long()?;
        collect(state)?;
    }
    let resumers = state.saved_threads.iter().map(|it| stack_bytes(&it.stack, &it.call_stack));
    let stacks = stack_bytes(&state.stack, &state.call_stack) + resumers.sum::<usize>();
    let used = state.gc.gc_state.estimate + stacks + running::with(|running| running.hidden_bytes);
    if used > max_bytes() {
        return Err(abort(Abort::Memory));
    }
    // One instruction, such as arithmetic on a string, can take time in proportion to the memory.
    state.hook.hook_count = (BYTES_PER_CHECK / used).clamp(MIN_STEPS_PER_CHECK, STEPS_PER_CHECK) as i32;
    Ok(())
}

/// Measures all objects, live or not, as the interpreter counts them when they are made or grow.
fn object_bytes(gc: &Gc) -> usize {
    let strings = gc.string_arena.iter().map(|(_, string, _)| string.len());
    let tables = gc.tables.iter().map(|(_, table, _)| table.estimated_memory());
    gc.estimate_memory() + strings.chain(tables).sum::<usize>()
}

/// Returns the memory that has been counted, but is found in no object.
pub(crate) fn missing_bytes(state: &LuaState) -> usize {
    state.gc.gc_state.total_bytes.saturating_sub(object_bytes(&state.gc))
}

/// Frees all garbage, and measures the rest. After a failure the state must not run another script.
pub(crate) fn collect(state: &mut LuaState) -> LuaResult<()> {
    // An array keeps its capacity when it shrinks. That spare capacity shows only in `missing_bytes`.
    running::with(|running| {
        if let Some(surplus) = running.surplus_bytes {
            running.hidden_bytes += missing_bytes(state).saturating_sub(surplus);
        }
    });
    state.gc_singlestep()?;
    while state.gc.gc_state.phase != GcPhase::Pause {
        step(state, 1)?;
        state.gc_singlestep()?;
    }
    let gc = &mut state.gc;
    let threads = gc.threads.iter().map(|(_, it, _)| stack_bytes(&it.stack, &it.call_stack));
    let upvalues = gc.closures.iter().filter_map(|(_, it, _)| Some(size_of_val(&*it.as_lua()?.upvalues)));
    let surplus: usize = threads.chain(upvalues).sum();
    running::with(|running| running.surplus_bytes = Some(surplus));
    let bytes = object_bytes(gc) + surplus;
    gc.gc_state.total_bytes = bytes;
    gc.gc_state.estimate = bytes;
    Ok(())
}
