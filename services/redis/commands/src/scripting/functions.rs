//! `FUNCTION` and `FCALL`.

use alloc::vec::Vec;

use quorate_rdb::{decode_libraries, dump_libraries};
use quorate_resp::Reply;

use super::{catalog, note_speed, shebang, split_keys, with_interpreter};
use crate::args::{integer, is, keyword};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, data, server};
use crate::database::Database;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::interpreter::{FUNCTION_FLAGS, Flags, Function, Interpreter, ScriptId};
use crate::registry::help;
use crate::session::Client;

pub(super) static SUBCOMMANDS: &[Command] = &[
    server("function|load", -3, NO_SCRIPT | WRITE | DENY_OOM, load),
    server("function|restore", -3, NO_SCRIPT | WRITE | DENY_OOM, restore),
    server("function|delete", 3, NO_SCRIPT | WRITE, delete),
    server("function|flush", -2, NO_SCRIPT | WRITE, flush),
    data("function|list", -2, NO_SCRIPT | REPEATABLE, Keys::None, list),
    data("function|dump", 2, NO_SCRIPT | REPEATABLE, Keys::None, dump),
    data("function|stats", 2, NO_SCRIPT | REPEATABLE, Keys::None, stats),
    data("function|kill", 2, NO_SCRIPT | REPEATABLE, Keys::None, super::kill),
    help("function|help"),
];

fn compile(
    engine: &mut Engine,
    lua: &mut dyn Interpreter,
    id: &ScriptId,
    text: &[u8],
) -> Result<Vec<Function>> {
    let (_, source) = shebang::split_library(text)?;
    engine.scripting.busy.is_function = true;
    let mut outcome = Ok(Vec::new());
    let flags = Flags { is_read_only: true, ..Flags::default() };
    engine.run_script(&mut Client::default(), flags, &mut Reply::new(false), &mut |caller, _| {
        lua.load(id, source, caller, &mut outcome)
    })?;
    outcome.map_err(
        |text| if lua.is_limit(&text) { Error::Limit(text.into()) } else { Error::Reply(text.into()) },
    )
}

pub(super) fn call(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    with_interpreter(engine, &mut |engine, lua| {
        let record = catalog::find(&engine.db, args[1]).ok_or("ERR Function not found")?;
        integer(args[2]).or(Err("ERR Bad number of keys provided"))?;
        let (keys, rest) = split_keys(args)?;
        let flags = Flags::of_function(record.flags).restricted(is(args[0], "fcall_ro"))?;
        let id = record.id;
        engine.scripting.busy.is_function = true;
        let function = lua.identify(record.name);
        if !lua.is_loaded(&id) {
            engine.db.spend(usize::MAX)?;
            let text = catalog::text(&engine.db, record.library).unwrap_or_default().to_vec();
            compile(engine, lua, &id, &text)?;
        } else if !engine.db.conditions.may_take_long && engine.scripting.slow.contains(&function) {
            return Err(Error::Slow);
        }
        let outcome = engine.run_script(client, flags, reply, &mut |it, reply| {
            lua.call(&id, args[1], [keys, rest], it, reply)
        });
        note_speed(engine, function);
        outcome
    })
}

/// Cluster clients load a library at every master, but the shards share their libraries.
fn is_repeated(engine: &Engine, name: &[u8], text: &[u8]) -> bool {
    engine.is_shard() && catalog::text(&engine.db, name) == Some(text)
}

/// Adds all of these libraries or none, under a policy of `FUNCTION RESTORE`.
fn install(engine: &mut Engine, texts: &[Vec<u8>], policy: &[u8]) -> Result {
    let savepoint = engine.db.savepoint();
    let outcome = with_interpreter(engine, &mut |engine, lua| {
        if policy == b"flush" {
            catalog::clear(&mut engine.db);
        }
        let mut replaced = Vec::new();
        for text in texts.iter().filter(|_| policy == b"replace") {
            engine.script_deadline_us()?;
            replaced.extend(catalog::remove(&mut engine.db, shebang::split_library(text)?.0)?);
        }
        for text in texts {
            let (name, _) = shebang::split_library(text)?;
            if is_repeated(engine, name, text) {
                continue;
            }
            if catalog::text(&engine.db, name).is_some() {
                return Err(Error::quoting("ERR Library ", name, " already exists"));
            }
            let id = lua.identify(text);
            let functions = compile(engine, lua, &id, text)?;
            lua.unload(&id);
            functions.first().ok_or("ERR No functions registered")?;
            catalog::add(&mut engine.db, name, &id, text, &functions)?;
        }
        replaced.iter().for_each(|id| lua.unload(id));
        Ok(())
    });
    outcome.inspect_err(|_| engine.db.roll_back(savepoint))
}

fn load(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let (options, text) = args[2..].split_at(args.len() - 3);
    if let Some(option) = options.iter().find(|option| !is(option, "replace")) {
        return Err(Error::quoting("ERR Unknown option given: ", option, ""));
    }
    engine.db.spend(usize::MAX)?;
    let (name, _) = shebang::split_library(text[0])?;
    if options.is_empty() && catalog::text(&engine.db, name).is_some() && !is_repeated(engine, name, text[0])
    {
        return Err(Error::quoting("ERR Library '", name, "' already exists"));
    }
    install(engine, &[text[0].into()], b"replace").map(|()| reply.bulk(name))
}

fn restore(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let policy = keyword(args.get(3).copied().unwrap_or(b"append"));
    if args.len() > 4 {
        return Err(Error::subcommand_syntax(args));
    } else if !matches!(&*policy, b"append" | b"replace" | b"flush") {
        return Err("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.".into());
    }
    engine.db.spend(usize::MAX)?;
    let texts = decode_libraries(args[2], engine.db.reply_limit()).map_err(|error| match error {
        quorate_rdb::Error::Unsupported(_) => "ERR given type is not a function",
        quorate_rdb::Error::Checksum => "ERR DUMP payload version or checksum are wrong",
        _ => "ERR Failed loading library payload",
    })?;
    install(engine, &texts, &policy).map(|()| reply.ok())
}

fn delete(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let id = catalog::remove(&mut engine.db, args[2])?.ok_or("ERR Library not found")?;
    engine.scripting.interpreter.iter_mut().for_each(|lua| lua.unload(&id));
    reply.ok();
    Ok(())
}

fn flush(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    if args.len() > 3 {
        return Err(Error::subcommand_syntax(args));
    } else if args.get(2).is_some_and(|mode| !is(mode, "sync") && !is(mode, "async")) {
        return Err("ERR FUNCTION FLUSH only supports SYNC|ASYNC option".into());
    }
    engine.db.spend(usize::MAX)?;
    engine.flush_libraries();
    reply.ok();
    Ok(())
}

impl Engine {
    pub(crate) fn has_libraries(&self) -> bool {
        !catalog::is_empty(&self.db)
    }

    pub(crate) fn flush_libraries(&mut self) {
        catalog::clear(&mut self.db);
        self.scripting.interpreter = None;
    }
}

fn list(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut has_code = false;
    let mut pattern = None;
    let mut words = args[2..].iter();
    while let Some(word) = words.next() {
        match &*keyword(word) {
            b"withcode" if !has_code => has_code = true,
            b"libraryname" if pattern.is_none() => {
                let word = words.next().ok_or("ERR library name argument was not given")?;
                pattern = Some(word.to_ascii_lowercase());
            }
            _ => return Err(Error::quoting("ERR Unknown argument ", word, "")),
        }
    }
    let mut records = catalog::records(db)?;
    records.sort_unstable_by_key(|record| (record.library, record.name));
    let mark = reply.mark();
    let mut count = 0;
    for functions in records.chunk_by(|left, right| left.library == right.library) {
        let name = functions[0].library;
        if db.matches(pattern.as_deref().unwrap_or(b"*"), &name.to_ascii_lowercase())? {
            count += 1;
            reply.map(3 + usize::from(has_code));
            bulks(&[b"library_name", name, b"engine", b"LUA", b"functions"], reply);
            reply.array(functions.len());
            functions.iter().for_each(|function| describe(function, reply));
            if let Some(text) = catalog::text(db, name).filter(|_| has_code) {
                db.spend_bytes(text.len())?;
                bulks(&[b"library_code", text], reply);
            }
        }
    }
    reply.array_at(mark, count);
    Ok(())
}

fn bulks(words: Args, reply: &mut Reply) {
    words.iter().for_each(|word| reply.bulk(word));
}

fn describe(function: &catalog::Record, reply: &mut Reply) {
    reply.map(3);
    bulks(&[b"name", function.name, b"description"], reply);
    reply.bulk_or_null(function.description);
    reply.bulk(b"flags");
    let flags = FUNCTION_FLAGS.iter().enumerate().filter(|(bit, _)| function.flags >> bit & 1 != 0);
    reply.set(flags.clone().count());
    flags.for_each(|(_, name)| reply.status(name.as_bytes()));
}

fn dump(db: &mut Database, _: Args, reply: &mut Reply) -> Result {
    reply.bulk(&dump_libraries(&mut catalog::libraries(db)?.into_iter().map(|(_, text)| text)));
    Ok(())
}

fn stats(db: &mut Database, _: Args, reply: &mut Reply) -> Result {
    reply.map(2);
    reply.bulk(b"running_script");
    reply.null();
    reply.bulk(b"engines");
    reply.map(1);
    reply.bulk(b"LUA");
    reply.map(2);
    reply.bulk(b"libraries_count");
    reply.count(catalog::libraries(db)?.len());
    reply.bulk(b"functions_count");
    reply.count(catalog::records(db)?.len());
    Ok(())
}
