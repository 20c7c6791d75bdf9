//! One state of Lua, with the scripts or the one library that are compiled in it.

use std::collections::BTreeMap;

use quorate_commands::{Loaded, ScriptId};
use quorate_resp::Reply;
use rilua::vm::gc::collector::GcPhase;
use rilua::vm::state::LuaState;
use rilua::{Lua, LuaApi, LuaApiMut, LuaError, LuaResult, StdLib, Val};

use crate::conversions::text_of;
use crate::running::{Registered, Running};
use crate::values::{self, as_bytes, closure_at, field, set, set_field, string, until_nul};
use crate::{budget, compiler, functions, libraries, protected, redis, replies, running, sandbox};

const MAX_SCRIPTS: usize = 2_000;
const MAX_SOURCE_BYTES: usize = 8 << 20;
const MAX_ERROR_BYTES: usize = 4 << 10;

/// Garbage is collected between two scripts once there is this much.
const GARBAGE_BYTES: usize = 256 << 10;

/// A machine with more slots than this is replaced, because arenas and stacks never shrink, and each
/// collection visits all their slots.
const MAX_IDLE_SLOTS: usize = 100_000;

/// A library that retains more memory than this between two calls is unloaded.
const MAX_KEPT_BYTES: usize = 8 << 20;
const CODE_BYTES_PER_BYTE: usize = 8;
const BYTES_PER_SLOT: usize = 64;

/// The state of a loaded library that persists between calls. [`Running`] explains the two byte counts.
struct Library {
    functions: Registered,
    hidden_bytes: usize,
    surplus_bytes: usize,
}

pub(crate) struct Machine {
    library: Option<Library>,
    lua: Lua,
    views: Vec<Val>,
    /// The compiled scripts. Lua's registry keeps them from being garbage collected.
    scripts: BTreeMap<ScriptId, Val>,
    source_bytes: usize,
    /// The memory after the last collection between two scripts.
    idle_bytes: usize,
    idle_slots: usize,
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
        Ok(Machine {
            library: None,
            lua,
            views,
            scripts: BTreeMap::new(),
            source_bytes: 0,
            idle_bytes: 0,
            idle_slots: 0,
        })
    }

    pub fn contains(&self, id: &ScriptId) -> bool {
        self.scripts.contains_key(id)
    }

    pub fn heap_bytes(&self) -> usize {
        self.lua.state().gc.gc_state.total_bytes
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
        let outcome = libraries::reset_settings(state)
            .and_then(|()| set_arguments(state, keys, args))
            .and_then(|()| evaluate(state, self.scripts[id], &[], reply));
        if let Err(error) = outcome {
            reply.error(&describe(state, id, &error));
        }
    }

    /// Loads a library into this machine, which must be new.
    pub fn load(&mut self, source: &[u8]) -> Loaded {
        let state = self.lua.state_mut();
        self.source_bytes = source.len();
        let body = compiler::compile(state, source, "@user_function")
            .map_err(|error| format!("ERR Error compiling function: {error}"))?;
        running::with(|running| running.surplus_bytes = Some(budget::missing_bytes(state)));
        let functions = functions::run_body(state, body, &mut self.views)
            .map_err(|error| [b"ERR Error registering functions: ", &message(state, &error)[..]].concat())?;
        let listed = functions.values().map(|(function, _)| function.clone()).collect();
        self.library = Some(Library { functions, hidden_bytes: 0, surplus_bytes: 0 });
        Ok(listed)
    }

    pub fn call(&mut self, name: &[u8], [keys, args]: [&[&[u8]]; 2], reply: &mut Reply) {
        let state = self.lua.state_mut();
        let library = self.library.as_ref().expect("the library is loaded");
        running::with(|running| {
            running.hidden_bytes = library.hidden_bytes;
            running.surplus_bytes = Some(library.surplus_bytes);
        });
        let Some((function, callback)) = library.functions.get(&name.to_ascii_lowercase()) else {
            return reply.error(b"ERR Function not found");
        };
        let outcome = list(state, keys).and_then(|keys| {
            let args = list(state, args)?;
            evaluate(state, *callback, &[keys, args], reply)
        });
        if let Err(error) = outcome {
            reply.error(&describe(state, &function.name, &error));
        }
    }

    /// Carries a library's memory counts over to its next call. Returns false if it must not be called again.
    pub fn carry_over(&mut self, running: &Running) -> bool {
        let Some(library) = &mut self.library else { return false };
        library.hidden_bytes = running.hidden_bytes;
        library.surplus_bytes = running.surplus_bytes.unwrap_or(0);
        running.caller.abort.is_none()
    }

    fn kept_bytes(&self) -> usize {
        self.library.as_ref().map_or(0, |library| self.idle_bytes + library.hidden_bytes)
    }

    /// Estimates all the memory of a library between two calls.
    pub fn footprint(&self) -> usize {
        let code = self.source_bytes * CODE_BYTES_PER_BYTE;
        self.kept_bytes() + code + self.idle_slots * BYTES_PER_SLOT + GARBAGE_BYTES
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
        self.idle_slots = arenas.iter().sum::<u32>() as usize + state.stack.len();
        let is_usable = gc.gc_state.phase == GcPhase::Pause
            && self.idle_slots <= MAX_IDLE_SLOTS
            && self.library.as_ref().is_none_or(|library| library.hidden_bytes <= MAX_KEPT_BYTES)
            && sandbox::is_intact(state, &self.views);
        if !is_usable || !has_garbage {
            return is_usable;
        }
        let outcome = if let Some(library) = &mut self.library {
            library.hidden_bytes += budget::missing_bytes(state).saturating_sub(library.surplus_bytes);
            budget::collect(state).map(|()| library.surplus_bytes = budget::missing_bytes(state))
        } else {
            set_arguments(state, &[], &[]).and_then(|()| budget::collect(state))
        };
        self.idle_bytes = state.gc.gc_state.estimate;
        outcome.is_ok() && self.kept_bytes() <= MAX_KEPT_BYTES
    }
}

fn list(state: &mut LuaState, words: &[&[u8]]) -> LuaResult<Val> {
    budget::charge(state, words.iter().map(|word| size_of::<Val>() + word.len()).sum())?;
    let table = values::table(state, words.len());
    for (index, word) in (1..).zip(words) {
        let word = string(state, word);
        set(state, table, Val::Num(index.into()), word)?;
    }
    Ok(table)
}

fn set_arguments(state: &mut LuaState, keys: &[&[u8]], args: &[&[u8]]) -> LuaResult<()> {
    for (name, words) in [("KEYS", keys), ("ARGV", args)] {
        let table = list(state, words)?;
        set_field(state, Val::Table(state.global), name, table)?;
    }
    Ok(())
}

fn evaluate(state: &mut LuaState, function: Val, args: &[Val], reply: &mut Reply) -> LuaResult<()> {
    state.rng_state = running::with(|running| running.caller.random());
    let at = state.top;
    state.push(function);
    args.iter().for_each(|value| state.push(*value));
    state.call_function(at, 1)?;
    let mut result = Reply::with_limit(reply.is_resp3, budget::max_bytes());
    replies::write(state, state.stack_get(at), 0, &mut result).map(|()| reply.raw(result.bytes()))
}

fn message(state: &mut LuaState, error: &LuaError) -> Vec<u8> {
    let cut = |code: &[u8], text: &[u8]| [code, until_nul(&text[..text.len().min(MAX_ERROR_BYTES)])].concat();
    match state.error_object {
        Some(table @ Val::Table(_)) => {
            let text = field(state, table, "err");
            cut(b"", as_bytes(state, text).unwrap_or(b"ERR unknown error"))
        }
        Some(value) => cut(b"ERR ", as_bytes(state, value).unwrap_or(text_of(value).as_bytes())),
        None => cut(b"ERR ", error.to_string().as_bytes()),
    }
}

/// Returns the text for an error that a script has not caught. Its frames are still on the call stack.
fn describe(state: &mut LuaState, name: &[u8], error: &LuaError) -> Vec<u8> {
    let place = (1..=state.ci).rev().find_map(|frame| {
        let proto = &closure_at(state, frame)?.as_lua()?.proto;
        let line = proto.line_info.get(state.call_stack[frame].saved_pc.saturating_sub(1))?;
        Some(format!(" script: {}, on {}:{line}.", name.escape_ascii(), proto.source))
    });
    [message(state, error), place.unwrap_or_default().into()].concat()
}
