//! The globals that scripts see, and cannot change.
//!
//! Scripts reach the globals and the libraries only through *views*: empty tables whose hidden metatables
//! pass reads on and refuse writes. The registry maps each view to its table.

use rilua::stdlib::base;
use rilua::vm::metatable::type_tag;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, RustFn, Val, runtime_error};

use crate::values::{self, arg, as_table, field, get, give, set, set_field, set_functions};
use crate::{budget, compiler, running};

/// The globals that scripts may use. All others are removed.
const GLOBALS: &str = "_VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo getmetatable \
    ipairs loadstring math next pairs pcall rawequal rawget rawset redis select setmetatable string struct \
    table tonumber tostring type unpack xpcall";

const FUNCTIONS: &[(&str, RustFn)] = &[
    ("collectgarbage", collect_garbage),
    ("loadstring", load_string),
    ("next", |state| base::lua_next(look_through_view(state))),
    ("rawget", |state| base::lua_rawget(look_through_view(state))),
    ("rawset", |state| unless_view(state, raw_set)),
    ("setmetatable", |state| unless_view(state, base::lua_setmetatable)),
];

const MAX_NAME_BYTES: usize = 256;
const COMPILED_BYTES_PER_BYTE: usize = 32;

/// Removes what scripts must not reach, and puts the rest behind read-only proxy tables (views). Returns
/// those.
pub(crate) fn seal(state: &mut LuaState) -> LuaResult<Vec<Val>> {
    let original = Val::Table(state.global);
    set_functions(state, original, FUNCTIONS)?;
    let strings = field(state, original, "string");
    set_field(state, strings, "dump", Val::Nil)?;

    let mut views = Vec::new();
    let empty = values::table(state, 0);
    add_view(state, empty, &mut views)?;
    state.global = state.gc.alloc_table(Default::default());
    let globals = Val::Table(state.global);
    for name in GLOBALS.split(' ') {
        let value = match field(state, original, name) {
            library @ Val::Table(_) => add_view(state, library, &mut views)?,
            value => value,
        };
        set_field(state, globals, name, value)?;
    }
    let redis = field(state, globals, "redis");
    set_field(state, globals, "server", redis)?;
    let view = add_strict_view(state, globals, &mut views)?;
    set_field(state, globals, "_G", view)?;

    let strings = field(state, globals, "string");
    let shown = values::tagged(state, "__index", strings)?;
    let shown = add_view(state, shown, &mut views)?;
    let tag = type_tag(values::string(state, b""));
    set_field(state, state.gc.type_metatables[tag].map_or(Val::Nil, Val::Table), "__metatable", shown)?;
    Ok(views)
}

/// Returns false if a function that ignores metatables has written to one of the read-only proxies in
/// `views`.
pub(crate) fn is_intact(state: &LuaState, views: &[Val]) -> bool {
    views.iter().all(|view| as_table(state, *view).is_some_and(|view| view.estimated_memory() == 0))
}

fn add_metatable(state: &mut LuaState, table: Val, index: Val) -> LuaResult<Val> {
    let metatable = values::tagged(state, "__index", index)?;
    if let (Val::Table(table), Val::Table(metatable)) = (table, metatable)
        && let Some(table) = state.gc.tables.get_mut(table)
    {
        table.set_metatable(Some(metatable));
    }
    Ok(metatable)
}

/// Creates a read-only proxy (a view) for `table`, and adds it to `views`. Its metatable is hidden:
/// `getmetatable` returns `views[0]` instead.
fn add_view(state: &mut LuaState, table: Val, views: &mut Vec<Val>) -> LuaResult<Val> {
    let view = values::table(state, 0);
    views.push(view);
    let metatable = add_metatable(state, view, table)?;
    set_functions(state, metatable, &[("__newindex", refuse_write)])?;
    set_field(state, metatable, "__metatable", views[0])?;
    set(state, Val::Table(state.registry), view, table).map(|()| view)
}

/// Like `add_view`, but reading an absent field is an error.
pub(crate) fn add_strict_view(state: &mut LuaState, table: Val, views: &mut Vec<Val>) -> LuaResult<Val> {
    let undefined = values::function(state, undefined_global, &[]);
    add_metatable(state, table, undefined)?;
    add_view(state, table, views)
}

/// Chooses the table in which all code finds its globals.
pub(crate) fn show_globals(state: &mut LuaState, table: Val) -> LuaResult<()> {
    let view = field(state, Val::Table(state.global), "_G");
    let metatable = as_table(state, view).and_then(|view| view.metatable());
    set_field(state, metatable.map_or(Val::Nil, Val::Table), "__index", table)
}

/// If the first Lua argument is a read-only proxy (a view), returns the table behind it.
fn viewed(state: &LuaState) -> Option<Val> {
    let view = arg(state, 1);
    as_table(state, view)?.metatable()?;
    Some(get(state, Val::Table(state.registry), view)).filter(|table| !table.is_nil())
}

fn look_through_view(state: &mut LuaState) -> &mut LuaState {
    if let Some(table) = viewed(state) {
        state.stack_set(state.base, table);
    }
    state
}

const READ_ONLY: &str = "Attempt to modify a readonly table";

/// Runs `write`, which modifies its first argument regardless of metatables. Throws instead if that argument
/// is read-only.
pub(crate) fn unless_view(state: &mut LuaState, write: RustFn) -> LuaResult<u32> {
    if viewed(state).is_none() {
        return write(state);
    }
    let message = values::string(state, READ_ONLY.as_bytes());
    Err(values::throw(state, message))
}

fn refuse_write(_: &mut LuaState) -> LuaResult<u32> {
    Err(runtime_error(READ_ONLY))
}

fn raw_set(state: &mut LuaState) -> LuaResult<u32> {
    let [table @ Val::Table(_), key, value, ..] = *values::arguments(state) else {
        return base::lua_rawset(state);
    };
    set(state, table, key, value)?;
    give(state, table)
}

fn shortened(name: &[u8]) -> String {
    String::from_utf8_lossy(&name[..name.len().min(MAX_NAME_BYTES)]).into()
}

fn undefined_global(state: &mut LuaState) -> LuaResult<u32> {
    let name = shortened(&state.check_string(2)?);
    Err(runtime_error(format!("Script attempted to access nonexistent global variable '{name}'")))
}

fn collect_garbage(state: &mut LuaState) -> LuaResult<u32> {
    let result = match state.opt_string(1)?.as_deref().unwrap_or(b"collect") {
        b"count" => return give(state, Val::Num(state.gc.total_alloc() as f64 / 1024.0)),
        b"collect" => Val::Num(0.0),
        b"step" => Val::Bool(true),
        option => return Err(state.arg_error(1, &format!("invalid option '{}'", shortened(option)))),
    };
    budget::take_long()?;
    budget::collect(state)?;
    give(state, result)
}

fn load_string(state: &mut LuaState) -> LuaResult<u32> {
    budget::take_long()?;
    budget::check()?;
    let source = state.check_string(1)?;
    let name = shortened(state.opt_string(2)?.as_ref().unwrap_or(&source));
    match compiler::compile(state, &source, &name) {
        Ok(function) => {
            let bytes = MAX_NAME_BYTES + source.len() * COMPILED_BYTES_PER_BYTE;
            running::with(|running| running.hidden_bytes += bytes);
            budget::charge(state, bytes)?;
            give(state, function)
        }
        Err(error) if error.to_string().starts_with(compiler::LIMIT_MESSAGE) => {
            Err(budget::exceed(&error.to_string()))
        }
        Err(error) => {
            let message = values::string(state, error.to_string().as_bytes());
            state.push(Val::Nil);
            state.push(message);
            Ok(2)
        }
    }
}
