//! `EVAL` and `SCRIPT`. The host's [`Interpreter`] runs the scripts; only their mutations are replicated.

mod caller;
pub(crate) mod catalog;
mod functions;
mod shebang;
pub(crate) mod texts;

use quorate_resp::Reply;

use crate::args::{integer, is};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, container, data, refused, server};
use crate::database::Database;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::interpreter::{Flags, Interpreter, ScriptId};
use crate::registry::help;
use crate::session::Client;

/// Compiling one byte of source counts as this many units of work.
const WORK_PER_COMPILED_BYTE: usize = 4;
const MAX_SLOW_SCRIPTS: usize = 1_000;

const UNKNOWN_SCRIPT: Error = Error::text("NOSCRIPT No matching script. Please use EVAL.");

const STORES: u32 = NO_SCRIPT | REVERSIBLE | MAY_WRITE;

const fn evaluation(name: &'static str, flags: u32) -> Command {
    let keys = Keys::Counted { at: 2, has_target: false };
    Command { keys, ..server(name, -3, flags | STORES | NO_TOUCH, eval) }
}

/// A rollback does not restore a library's variables, so a transaction that calls a function is never
/// repeated.
const fn function_call(name: &'static str, flags: u32) -> Command {
    let Command { keys, flags, .. } = evaluation(name, flags);
    Command { keys, ..server(name, -3, flags & !REVERSIBLE, functions::call) }
}

pub(crate) static COMMANDS: &[Command] = &[
    evaluation("eval", 0),
    evaluation("evalsha", 0),
    evaluation("eval_ro", READ),
    evaluation("evalsha_ro", READ),
    container("script", SUBCOMMANDS),
    function_call("fcall", 0),
    function_call("fcall_ro", READ),
    container("function", functions::SUBCOMMANDS),
];

static SUBCOMMANDS: &[Command] = &[
    server("script|load", 3, STORES | REPEATABLE, load),
    data("script|exists", -3, NO_SCRIPT | REPEATABLE, Keys::None, exists),
    data("script|flush", -2, STORES, Keys::None, flush),
    data("script|kill", 2, NO_SCRIPT | REPEATABLE, Keys::None, kill),
    refused("script|debug", "a cache has no debugger for Lua"),
    help("script|help"),
];

type Task<'a> = &'a mut dyn FnMut(&mut Engine, &mut dyn Interpreter) -> Result;

fn with_interpreter(engine: &mut Engine, task: Task) -> Result {
    let interpreter = engine.scripting.interpreter.take().or_else(|| engine.environment.interpreter());
    let mut interpreter = interpreter.ok_or("ERR this cache has no interpreter for scripts")?;
    let outcome = task(engine, &mut *interpreter);
    engine.scripting.interpreter = Some(interpreter);
    outcome
}

fn parse_id(word: &[u8]) -> Option<ScriptId> {
    ScriptId::try_from(word).ok().map(|id| id.map(|digit| digit.to_ascii_lowercase()))
}

fn compile(engine: &Engine, lua: &mut dyn Interpreter, id: &ScriptId, text: &[u8]) -> Result<Flags> {
    let (flags, source) = shebang::split(text)?;
    engine.script_deadline_us()?;
    if !lua.is_compiled(id) {
        engine.db.spend(source.len().saturating_mul(WORK_PER_COMPILED_BYTE))?;
        lua.compile(id, source).map_err(|message| {
            match Error::quoting("ERR Error compiling script (new function): ", &message, "") {
                Error::Reply(text) if lua.is_limit(&message) => Error::Limit(text),
                error => error,
            }
        })?;
    }
    Ok(flags)
}

/// Splits the words that follow a script into its keys and its other arguments.
fn split_keys(args: Args<'_>) -> Result<(Args<'_>, Args<'_>)> {
    let count = usize::try_from(integer(args[2])?).map_err(|_| "ERR Number of keys can't be negative")?;
    Ok(args[3..].split_at_checked(count).ok_or("ERR Number of keys can't be greater than number of args")?)
}

fn eval(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let is_read_only = is(args[0], "eval_ro") || is(args[0], "evalsha_ro");
    let has_text = is(args[0], "eval") || is(args[0], "eval_ro");
    let given_id = if has_text { None } else { Some(parse_id(args[1]).ok_or(UNKNOWN_SCRIPT)?) };
    let (keys, rest) = split_keys(args)?;
    engine.scripting.busy.is_function = false;
    with_interpreter(engine, &mut |engine, lua| {
        let id = given_id.unwrap_or_else(|| lua.identify(args[1]));
        if !engine.db.conditions.may_take_long && engine.scripting.slow.contains(&id) {
            return Err(Error::Slow);
        }
        let text = if has_text { args[1] } else { texts::get(&engine.db, &id).ok_or(UNKNOWN_SCRIPT)? };
        let flags = compile(engine, lua, &id, text)?.restricted(is_read_only)?;
        let outcome = engine
            .run_script(client, flags, reply, &mut |caller, reply| lua.run(&id, keys, rest, caller, reply));
        note_speed(engine, id);
        texts::note_use(engine, id);
        if has_text && outcome.is_ok() {
            texts::remember(engine, &id, args[1]);
        }
        outcome
    })
}

fn note_speed(engine: &mut Engine, id: ScriptId) {
    if engine.db.conditions.may_take_long {
        let slow = &mut engine.scripting.slow;
        if slow.len() == MAX_SLOW_SCRIPTS {
            slow.clear();
        }
        _ = if engine.db.has_worked_long() { slow.insert(id) } else { slow.remove(&id) };
    }
}

/// A kill that finds a running script is served from within that script, by `Engine::serve_waiting`.
fn kill(_: &mut Database, _: Args, _: &mut Reply) -> Result {
    Err("NOTBUSY No scripts in execution right now.".into())
}

fn load(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    with_interpreter(engine, &mut |engine, lua| {
        let id = lua.identify(args[2]);
        compile(engine, lua, &id, args[2])?;
        reply.bulk(&id);
        texts::keep(engine, &id, args[2])
    })
}

fn exists(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.array(args.len() - 2);
    for word in &args[2..] {
        reply.integer(parse_id(word).and_then(|id| texts::get(db, &id)).is_some().into());
    }
    Ok(())
}

fn flush(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    if args.len() > 3 || args.get(2).is_some_and(|mode| !is(mode, "sync") && !is(mode, "async")) {
        return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".into());
    }
    texts::clear(db);
    reply.ok();
    Ok(())
}
