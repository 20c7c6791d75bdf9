//! Runs the body of a library, which sees little more than `redis.register_function`.

use quorate_commands::{FUNCTION_FLAGS, Function, is_function_name};
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use crate::running::Registered;
use crate::values::{self, arguments, as_bytes, as_table, field, get, set, set_field, to_string};
use crate::{budget, redis, running, sandbox};

/// The fields of the scripts' `redis` table that a library's top-level code can also use.
const SHARED: &str = "log LOG_DEBUG LOG_VERBOSE LOG_NOTICE LOG_WARNING REDIS_VERSION REDIS_VERSION_NUM";
const BYTES_PER_FUNCTION: usize = 256;

pub(crate) fn run_body(state: &mut LuaState, body: Val, views: &mut Vec<Val>) -> LuaResult<Registered> {
    let globals = Val::Table(state.global);
    let view = field(state, globals, "redis");
    let whole = get(state, Val::Table(state.registry), view);
    set_field(state, whole, "replicate_commands", Val::Nil)?;
    let part = values::table(state, 0);
    for name in SHARED.split(' ') {
        let value = field(state, whole, name);
        set_field(state, part, name, value)?;
    }
    values::set_functions(state, part, &[("register_function", register)])?;
    let part = sandbox::add_strict_view(state, part, views)?;
    let few = values::tagged(state, "redis", part)?;
    set_field(state, few, "server", part)?;
    let few = sandbox::add_strict_view(state, few, views)?;

    sandbox::show_globals(state, few)?;
    running::with(|running| running.registered = Some(Registered::new()));
    values::call(state, body, &[])?;
    sandbox::show_globals(state, globals)?;
    Ok(running::with(|running| running.registered.take()).unwrap_or_default())
}

fn register(state: &mut LuaState) -> LuaResult<u32> {
    if running::with(|running| running.registered.is_none()) {
        return redis::fail(state, "ERR redis.register_function can only be called on FUNCTION LOAD command");
    }
    budget::check()?;
    let (function, callback) = match parse_arguments(state) {
        Ok(parsed) => parsed,
        Err(text) => return redis::fail(state, &format!("ERR {text}")),
    };
    let key = function.name.to_ascii_lowercase();
    if running::with(|running| running.registered.iter().any(|all| all.contains_key(&key))) {
        return redis::fail(state, "ERR Function already exists in the library");
    }
    let bytes = BYTES_PER_FUNCTION + 2 * key.len() + function.description.as_ref().map_or(0, Vec::len);
    budget::charge(state, bytes)?;
    set(state, Val::Table(state.registry), callback, Val::Bool(true))?;
    running::with(|running| {
        running.hidden_bytes += bytes;
        running.registered.get_or_insert_default().insert(key, (function, callback));
    });
    Ok(0)
}

fn text(state: &mut LuaState, value: Val) -> Option<Vec<u8>> {
    to_string(state, value).map(|text| values::bytes(state, text).into())
}

fn parse_arguments(state: &mut LuaState) -> Result<(Function, Val), &'static str> {
    let (function, callback) = match *arguments(state) {
        [table] => parse_named(state, table)?,
        [name, callback] => {
            let name =
                text(state, name).ok_or("first argument to redis.register_function must be a string")?;
            if !matches!(callback, Val::Function(_)) {
                return Err("second argument to redis.register_function must be a function");
            }
            (Function { name, ..Function::default() }, callback)
        }
        _ => return Err("wrong number of arguments to redis.register_function"),
    };
    is_function_name(&function.name).then_some((function, callback)).ok_or(
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one \
        character long",
    )
}

fn parse_named(state: &mut LuaState, table: Val) -> Result<(Function, Val), &'static str> {
    let Val::Table(table) = table else {
        return Err(
            "calling redis.register_function with a single argument is only applicable to Lua table \
            (representing named arguments).",
        );
    };
    let mut function = Function::default();
    let mut name = None;
    let mut callback = None;
    let mut previous = Val::Nil;
    while let Ok(Some((key, value))) = values::next(state, table, previous) {
        previous = key;
        let key =
            text(state, key).ok_or("named argument key given to redis.register_function is not a string")?;
        match &key.to_ascii_lowercase()[..] {
            b"function_name" => {
                let error = "function_name argument given to redis.register_function must be a string";
                name = Some(text(state, value).ok_or(error)?);
            }
            b"description" => {
                let error = "description argument given to redis.register_function must be a string";
                function.description = Some(text(state, value).ok_or(error)?);
            }
            b"callback" if matches!(value, Val::Function(_)) => callback = Some(value),
            b"callback" => {
                return Err("callback argument given to redis.register_function must be a function");
            }
            b"flags" => function.flags = parse_flags(state, value)?,
            _ => return Err("unknown argument given to redis.register_function"),
        }
    }
    function.name = name.ok_or("redis.register_function must get a function name argument")?;
    Ok((function, callback.ok_or("redis.register_function must get a callback argument")?))
}

fn parse_flags(state: &LuaState, list: Val) -> Result<u8, &'static str> {
    let list = as_table(state, list)
        .ok_or("flags argument to redis.register_function must be a table representing function flags")?;
    (1..).map(|at| list.get_int(at)).take_while(|flag| !flag.is_nil()).try_fold(0, |flags, flag| {
        let name = as_bytes(state, flag).unwrap_or_default();
        let bit = FUNCTION_FLAGS.iter().position(|known| name.eq_ignore_ascii_case(known.as_bytes()));
        Ok(flags | 1 << bit.ok_or("unknown flag given")?)
    })
}
