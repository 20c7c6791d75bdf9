//! The libraries that Redis adds to Lua, and replacements for the standard functions that ignore the budget.
//!
//! The interpreter checks the budget only between instructions. So every native loop here counts its steps,
//! every allocation is charged, and no function recurses as deeply as its input is nested.

mod base;
mod format;
mod json;
mod matcher;
mod msgpack;
mod numbers;
mod patterns;
mod strings;
mod structs;
mod tables;

use rilua::{Lua, LuaApiMut, LuaResult, RustFn, Val};

use crate::values::{field, set_field, set_functions, string, table};
pub(crate) use json::reset_settings;

type Functions = &'static [(&'static str, RustFn)];

const LIBRARIES: [(&str, Functions); 9] = [
    ("_G", base::FUNCTIONS),
    ("bit", numbers::BIT),
    ("cmsgpack", msgpack::FUNCTIONS),
    ("math", numbers::MATH),
    ("string", format::FUNCTIONS),
    ("string", patterns::FUNCTIONS),
    ("string", strings::FUNCTIONS),
    ("struct", structs::FUNCTIONS),
    ("table", tables::FUNCTIONS),
];

/// Adds all functions to an interpreter that has its standard libraries and writable globals.
pub(crate) fn install(lua: &mut Lua) -> LuaResult<()> {
    let state = lua.state_mut();
    let globals = Val::Table(state.global);
    for (name, functions) in LIBRARIES {
        let library = match field(state, globals, name) {
            Val::Nil => table(state, 0),
            library => library,
        };
        set_functions(state, library, functions)?;
        set_field(state, globals, name, library)?;
    }
    let cmsgpack = field(state, globals, "cmsgpack");
    for (name, text) in [("_NAME", "cmsgpack"), ("_VERSION", "lua-cmsgpack 0.4.0")] {
        let text = string(state, text.as_bytes());
        set_field(state, cmsgpack, name, text)?;
    }
    let cjson = json::instance(state, Val::Table(state.registry))?;
    set_field(state, globals, "cjson", cjson)
}
