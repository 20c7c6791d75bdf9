//! The functions that catch errors: `pcall`, `xpcall` and those of coroutines. None catches an abort.
//!
//! On a nearly full stack, the call of the hook itself fails with an error that a script can catch. So
//! whatever catches an error does the work of the hook.

use rilua::stdlib::{base, coroutine};
use rilua::vm::callinfo::{CallInfo, LUA_MULTRET};
use rilua::vm::state::{LuaState, MAXCCALLS};
use rilua::{LuaResult, Val, runtime_error};

use crate::budget::{charge, check, enforce, stack_bytes};
use crate::values::{arg, closure_at, field, function, give, set_functions, throw};

pub(crate) fn install(state: &mut LuaState) -> LuaResult<()> {
    let globals = Val::Table(state.global);
    set_functions(state, globals, &[("pcall", pcall), ("xpcall", xpcall)])?;
    let library = field(state, globals, "coroutine");
    set_functions(state, library, &[("resume", resume), ("wrap", wrap)])
}

/// Lua's `pcall`. As in Redis, it returns a command's error as a string, not as the table `{err = ...}`.
fn pcall(state: &mut LuaState) -> LuaResult<u32> {
    let results = base::lua_pcall(state)?;
    if !state.stack_get(state.base).is_truthy() {
        enforce(state)?;
        if let text @ Val::Str(_) = field(state, state.stack_get(state.base + 1), "err") {
            state.stack_set(state.base + 1, text);
        }
    }
    Ok(results)
}

fn xpcall(state: &mut LuaState) -> LuaResult<u32> {
    // Error handlers run even after an abort, and must not start further handlers with `xpcall`.
    check()?;
    let results = base::lua_xpcall(state)?;
    // A handler that has failed leaves its error and its upvalues behind.
    state.error_object = None;
    state.close_upvalues(state.base);
    enforce(state).map(|()| results)
}

/// Lua's `coroutine.resume`. The coroutine inherits the caller's instruction hook and native stack depth.
fn resume(state: &mut LuaState) -> LuaResult<u32> {
    let Val::Thread(id) = arg(state, 1) else { return Err(state.arg_error(1, "coroutine expected")) };
    if state.call_depth >= MAXCCALLS {
        return Err(runtime_error("C stack overflow"));
    }
    check()?;
    if let Some(thread) = state.gc.threads.get_mut(id) {
        thread.hook = state.hook.clone();
        thread.call_depth = state.call_depth + 1;
        pad_results(thread.call_stack.get_mut(1..=thread.ci).unwrap_or_default());
    }
    let size =
        |state: &LuaState| state.gc.threads.get(id).map_or(0, |it| stack_bytes(&it.stack, &it.call_stack));
    let before = size(state);
    let results = coroutine::co_resume(state)?;
    charge(state, size(state).saturating_sub(before))?;
    if !arg(state, 1).is_truthy() {
        enforce(state)?;
    }
    Ok(results)
}

/// When a suspended call returns, `rilua` leaves the top of the stack just after the results, where the hook
/// would overwrite registers. So the results of such calls are padded to fill the caller's frame.
fn pad_results(frames: &mut [CallInfo]) {
    for at in 1..frames.len() {
        if frames[at].num_results != LUA_MULTRET {
            frames[at].num_results = frames[at - 1].top.saturating_sub(frames[at].func) as i32;
        }
    }
}

fn wrap(state: &mut LuaState) -> LuaResult<u32> {
    coroutine::co_create(state)?;
    let thread = state.pop();
    let wrapper = function(state, resume_wrapped, &[thread]);
    give(state, wrapper)
}

fn resume_wrapped(state: &mut LuaState) -> LuaResult<u32> {
    let thread = closure_at(state, state.ci).and_then(|it| it.as_rust()?.upvalues.first().copied());
    state.push(thread.unwrap_or(Val::Nil));
    state.stack[state.base..state.top].rotate_right(1);
    let results = resume(state)?;
    match state.stack_get(state.base).is_truthy() {
        true => Ok(results - 1),
        false => Err(throw(state, state.stack_get(state.base + 1))),
    }
}
