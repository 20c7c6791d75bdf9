//! The library `redis`, which Valkey also calls `server`.

use std::borrow::Cow;

use quorate_commands::{Abort, REDIS_VERSION, ScriptId};
use quorate_resp::{Frame, MAX_BULK_BYTES, Reply};
use rilua::vm::state::LuaState;
use rilua::{LuaResult, RustFn, Val};
use sha1::{Digest, Sha1};

use crate::conversions::word_of;
use crate::values::{self, arguments, as_bytes, give, set_field, string, tagged, tagged_string, throw};
use crate::{budget, replies, running};

const FUNCTIONS: &[(&str, RustFn)] = &[
    ("call", |state| call(state, true)),
    ("pcall", |state| call(state, false)),
    ("error_reply", error_reply),
    ("status_reply", status_reply),
    ("sha1hex", sha1hex),
    ("log", log),
    ("setresp", set_protocol),
    ("replicate_commands", |state| give(state, Val::Bool(true))),
    ("set_repl", set_replication),
    ("acl_check_cmd", check_rights),
];

const REPL_ALL: u32 = 3;

const CONSTANTS: &[(&str, u32)] = &[
    ("LOG_DEBUG", 0),
    ("LOG_VERBOSE", 1),
    ("LOG_NOTICE", 2),
    ("LOG_WARNING", 3),
    ("REPL_NONE", 0),
    ("REPL_AOF", 1),
    ("REPL_SLAVE", 2),
    ("REPL_REPLICA", 2),
    ("REPL_ALL", REPL_ALL),
];

const MAX_LOG_BYTES: usize = 1024;
const BAD_WORD: &str = "ERR Lua redis lib command arguments must be strings or integers";
const BAD_ARGUMENTS: &[u8] = b"ERR wrong number or type of arguments";

pub(crate) fn install(state: &mut LuaState) -> LuaResult<()> {
    let library = tagged_string(state, "REDIS_VERSION", REDIS_VERSION.as_bytes())?;
    let version = REDIS_VERSION.split('.').fold(0, |number, part| number << 8 | part.parse().unwrap_or(0));
    for (name, number) in CONSTANTS.iter().chain(&[("REDIS_VERSION_NUM", version)]) {
        set_field(state, library, name, Val::Num((*number).into()))?;
    }
    values::set_functions(state, library, FUNCTIONS)?;
    set_field(state, Val::Table(state.global), "redis", library)
}

pub(crate) fn hexadecimal_sha1(bytes: &[u8]) -> ScriptId {
    let digest = Sha1::digest(bytes);
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(digest[at / 2] >> (4 - at % 2 * 4) & 15)])
}

pub(crate) fn fail(state: &mut LuaState, text: &str) -> LuaResult<u32> {
    let error = tagged_string(state, "err", text.as_bytes())?;
    Err(throw(state, error))
}

/// Returns the arguments as the words of a request, if all are strings or numbers.
fn words(state: &LuaState) -> Option<Vec<Cow<'_, [u8]>>> {
    let word = |value: &Val| match value {
        Val::Num(number) => Some(word_of(*number).into_bytes().into()),
        _ => as_bytes(state, *value).map(Cow::from),
    };
    arguments(state).iter().map(word).collect()
}

fn execute(state: &mut LuaState) -> LuaResult<Frame> {
    let Some(words) = words(state) else { return Ok(Frame::Error(BAD_WORD.into())) };
    let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
    // A script can pass one string many times, so the request can exceed the script's memory.
    if words.iter().map(|word| word.len()).fold(0, usize::saturating_add)
        > budget::max_bytes().min(MAX_BULK_BYTES)
    {
        return Err(budget::abort(Abort::Memory));
    }
    let mut reply = Reply::with_limit(false, budget::max_bytes());
    running::with(|running| {
        if running.caller.abort.is_none() {
            reply.is_resp3 = running.is_resp3;
            running.is_in_command = true;
            running.caller.call(&words, &mut reply);
            running.is_in_command = false;
        }
    });
    budget::check()?;
    budget::charge(state, reply.mark())?;
    Ok(match Frame::parse(reply.bytes()) {
        Ok(Some((frame, _))) => frame,
        _ => Frame::Error("ERR the command has no reply that a script can read".into()),
    })
}

fn call(state: &mut LuaState, throws: bool) -> LuaResult<u32> {
    let frame = execute(state)?;
    let value = replies::to_value(state, &frame)?;
    // Redis marks the errors of commands, which shows when a script encodes one.
    if matches!(&frame, Frame::Error(text) if text[..] != *BAD_WORD.as_bytes()) {
        set_field(state, value, "ignore_error_stats_update", Val::Bool(true))?;
    }
    if throws && matches!(frame, Frame::Error(_)) { Err(throw(state, value)) } else { give(state, value) }
}

fn error_reply(state: &mut LuaState) -> LuaResult<u32> {
    let given = if let [value] = arguments(state) { as_bytes(state, *value) } else { None };
    let text = values::until_nul(given.unwrap_or(BAD_ARGUMENTS));
    let mut text = text.strip_prefix(b"-").unwrap_or(text);
    while let [rest @ .., b'\r' | b'\n'] = text {
        text = rest;
    }
    let text = if text.contains(&b' ') { text.into() } else { [b"ERR ", text].concat() };
    budget::charge(state, text.len())?;
    let table = tagged_string(state, "err", &text)?;
    give(state, table)
}

fn status_reply(state: &mut LuaState) -> LuaResult<u32> {
    let table = match *arguments(state) {
        [text @ Val::Str(_)] => tagged(state, "ok", text)?,
        _ => tagged_string(state, "err", BAD_ARGUMENTS)?,
    };
    give(state, table)
}

fn sha1hex(state: &mut LuaState) -> LuaResult<u32> {
    if arguments(state).len() != 1 {
        return fail(state, "ERR wrong number of arguments");
    }
    let bytes = values::bytes_arg(state, 1).unwrap_or_default();
    budget::step(state, bytes.len())?;
    let digits = string(state, &hexadecimal_sha1(&bytes));
    give(state, digits)
}

fn log(state: &mut LuaState) -> LuaResult<u32> {
    let count = arguments(state).len();
    match state.check_integer(1) {
        _ if count < 2 => return fail(state, "ERR redis.log() requires two arguments or more."),
        Ok(0..=3) => {}
        Ok(_) => return fail(state, "ERR Invalid debug level."),
        Err(_) => return fail(state, "ERR First argument must be a number (log level)."),
    }
    let parts = (2..=count).filter_map(|at| state.check_string(at).ok());
    let message: Vec<u8> =
        parts.flat_map(|part| std::iter::once(b' ').chain(part)).skip(1).take(MAX_LOG_BYTES).collect();
    running::with(|running| running.caller.log(&message));
    budget::check().map(|()| 0)
}

fn set_protocol(state: &mut LuaState) -> LuaResult<u32> {
    if arguments(state).len() != 1 {
        return fail(state, "ERR redis.setresp() requires one argument.");
    }
    let Ok(version @ 2..=3) = state.check_integer(1) else {
        return fail(state, "ERR RESP version must be 2 or 3.");
    };
    running::with(|running| running.is_resp3 = version == 3);
    Ok(0)
}

fn set_replication(state: &mut LuaState) -> LuaResult<u32> {
    match state.check_integer(1) {
        _ if arguments(state).len() != 1 => fail(state, "ERR redis.set_repl() requires one argument."),
        Ok(targets) if targets == i64::from(REPL_ALL) => Ok(0),
        _ => fail(state, "ERR redis.set_repl() supports only REPL_ALL: all replicas have the same data"),
    }
}

fn check_rights(state: &mut LuaState) -> LuaResult<u32> {
    let Some(words) = words(state) else { return fail(state, BAD_WORD) };
    let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
    match running::with(|running| running.caller.is_allowed(&words)) {
        Some(is_allowed) => give(state, Val::Bool(is_allowed)),
        None => fail(state, "ERR Invalid command passed to redis.acl_check_cmd()"),
    }
}
