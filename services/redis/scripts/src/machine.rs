//! One state of Lua, with the scripts that are compiled in it.

use std::collections::BTreeMap;

use quorate_commands::ScriptId;
use quorate_resp::Reply;
use rilua::vm::gc::collector::GcPhase;
use rilua::vm::state::LuaState;
use rilua::{Lua, LuaApiMut, LuaError, LuaResult, StdLib, Val};

use crate::values::{self, as_bytes, closure_at, field, set, set_field, string, until_nul};
use crate::{budget, compiler, libraries, protected, redis, replies, running, sandbox};

const MAX_SCRIPTS: usize = 2_000;
const MAX_SOURCE_BYTES: usize = 8 << 20;
const MAX_ERROR_BYTES: usize = 4 << 10;

/// Garbage is collected between two scripts once there is this much.
const GARBAGE_BYTES: usize = 256 << 10;

/// Arenas and stacks never shrink, and each collection visits all their slots.
const MAX_IDLE_SLOTS: usize = 100_000;

pub(crate) struct Machine {
    lua: Lua,
    views: Vec<Val>,
    /// The registry keeps these functions from being collected.
    scripts: BTreeMap<ScriptId, Val>,
    source_bytes: usize,
    /// The memory after the last collection between two scripts.
    idle_bytes: usize,
}

impl Machine {
    pub fn new() -> LuaResult<Machine> {
        let mut lua =
            Lua::new_with(StdLib::BASE | StdLib::STRING | StdLib::TABLE | StdLib::MATH | StdLib::COROUTINE)?;
        libraries::install(&mut lua)?;
        let state = lua.state_mut();
        protected::install(state)?;
        redis::install(state)?;
        let views = sandbox::seal(state)?;
        budget::install(state)?;
        Ok(Machine { lua, views, scripts: BTreeMap::new(), source_bytes: 0, idle_bytes: 0 })
    }

    pub fn contains(&self, id: &ScriptId) -> bool {
        self.scripts.contains_key(id)
    }

    pub fn is_full(&self) -> bool {
        self.scripts.len() >= MAX_SCRIPTS || self.source_bytes >= MAX_SOURCE_BYTES
    }

    pub fn compile(&mut self, id: &ScriptId, source: &[u8]) -> LuaResult<()> {
        let state = self.lua.state_mut();
        self.source_bytes += source.len();
        let function = compiler::compile(state, source, "@user_script")?;
        set(state, Val::Table(state.registry), function, Val::Bool(true))?;
        self.scripts.insert(*id, function);
        Ok(())
    }

    pub fn run(&mut self, id: &ScriptId, keys: &[&[u8]], args: &[&[u8]], reply: &mut Reply) {
        let state = self.lua.state_mut();
        match evaluate(state, self.scripts[id], keys, args, reply.is_resp3) {
            Ok(result) => reply.raw(result.bytes()),
            Err(error) => reply.error(&describe(state, id, &error)),
        }
    }

    /// Removes what a script has left behind. Returns false if the machine must be replaced instead.
    pub fn reset(&mut self) -> bool {
        let state = self.lua.state_mut();
        state.close_upvalues(0);
        state.ci = 0;
        state.base = state.ci().base;
        state.top = state.base;
        state.ci_overflow = false;
        state.error_object = None;
        let gc = &state.gc;
        let arenas = [
            gc.string_arena.capacity(),
            gc.tables.capacity(),
            gc.closures.capacity(),
            gc.upvalues.capacity(),
            gc.threads.capacity(),
        ];
        let has_garbage = budget::new_bytes(state) > GARBAGE_BYTES || gc.gc_state.estimate > self.idle_bytes;
        let is_usable = gc.gc_state.phase == GcPhase::Pause
            && arenas.iter().sum::<u32>() as usize + state.stack.len() <= MAX_IDLE_SLOTS
            && sandbox::is_intact(state, &self.views);
        if !is_usable || !has_garbage {
            return is_usable;
        }
        let outcome = set_arguments(state, &[], &[]).and_then(|()| budget::collect(state));
        self.idle_bytes = state.gc.gc_state.estimate;
        outcome.is_ok()
    }
}

fn set_arguments(state: &mut LuaState, keys: &[&[u8]], args: &[&[u8]]) -> LuaResult<()> {
    for (name, words) in [("KEYS", keys), ("ARGV", args)] {
        budget::charge(state, words.iter().map(|word| size_of::<Val>() + word.len()).sum())?;
        let table = values::table(state, words.len());
        for (index, word) in (1..).zip(words) {
            let word = string(state, word);
            set(state, table, Val::Num(index.into()), word)?;
        }
        set_field(state, Val::Table(state.global), name, table)?;
    }
    Ok(())
}

fn evaluate(
    state: &mut LuaState,
    function: Val,
    keys: &[&[u8]],
    args: &[&[u8]],
    is_resp3: bool,
) -> LuaResult<Reply> {
    state.rng_state = running::with(|running| running.caller.random());
    set_arguments(state, keys, args)?;
    let at = state.top;
    state.push(function);
    state.call_function(at, 1)?;
    let mut reply = Reply::with_limit(is_resp3, budget::MAX_BYTES);
    replies::write(state, state.stack_get(at), 0, &mut reply).map(|()| reply)
}

/// Returns the text for an error that a script has not caught. Its frames are still on the call stack.
fn describe(state: &mut LuaState, id: &ScriptId, error: &LuaError) -> Vec<u8> {
    let cut = |code: &[u8], text: &[u8]| [code, until_nul(&text[..text.len().min(MAX_ERROR_BYTES)])].concat();
    let text = match state.error_object {
        Some(table @ Val::Table(_)) => {
            let text = field(state, table, "err");
            cut(b"", as_bytes(state, text).unwrap_or(b"ERR unknown error"))
        }
        Some(value) => cut(b"ERR ", as_bytes(state, value).unwrap_or(value.to_string().as_bytes())),
        None => cut(b"ERR ", error.to_string().as_bytes()),
    };
    let place = (1..=state.ci).rev().find_map(|frame| {
        let proto = &closure_at(state, frame)?.as_lua()?.proto;
        let line = proto.line_info.get(state.call_stack[frame].saved_pc.saturating_sub(1))?;
        Some(format!(" script: {}, on {}:{line}.", id.escape_ascii(), proto.source))
    });
    [text, place.unwrap_or_default().into()].concat()
}
