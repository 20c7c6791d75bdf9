//! `CONFIG`.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use quorate_resp::Reply;
use quorate_table::DATABASES;

use super::acl::close_clients;
use crate::args::is;
use crate::command::flags::*;
use crate::command::{Args, Command, container, refused, server};
use crate::database::system_hash;
use crate::engine::Engine;
use crate::error::{Error, Result, SYNTAX};
use crate::registry::help;
use crate::session::Client;
use crate::settings::{
    Durability, Kind, Parameter, SETTINGS_KEY, Settings, parameter, parameters, parse_between,
};
use crate::users::DEFAULT_USER;

pub(super) static COMMANDS: &[Command] = &[container("config", SUBCOMMANDS)];

static SUBCOMMANDS: &[Command] = &[
    server("config|get", -3, ADMIN | NO_SCRIPT | REPEATABLE | REVERSIBLE, get),
    server("config|set", -4, ADMIN | NO_SCRIPT | AUDITED, set),
    server("config|resetstat", 2, ADMIN | NO_SCRIPT, reset_statistics),
    refused("config|rewrite", "what CONFIG SET changes is stored already"),
    help("config|help"),
];

fn cache_bytes(engine: &Engine) -> u64 {
    engine.shard_role.cache_bytes.max(engine.db.conditions.memory_limit)
}

/// Returns the value that is in effect. A password cannot be read.
fn value_of(engine: &Engine, parameter: &Parameter) -> Option<String> {
    Some(match (parameter.field(), engine.settings.durability) {
        ("requirepass", _) if !engine.users.needs_no_password() => return None,
        ("first-requirepass", _) => return None,
        ("maxmemory", _) => {
            engine.settings.max_memory.unwrap_or(u64::MAX).min(cache_bytes(engine)).to_string()
        }
        ("script-memory-limit", _) => engine.script_bytes().to_string(),
        ("maxclients", _) => engine.environment.facts().max_clients.to_string(),
        ("port", _) => engine.environment.facts().address.1.to_string(),
        ("appendonly" | "appendfsync", Durability::None) => "no".into(),
        ("appendonly", _) => "yes".into(),
        ("appendfsync", Durability::Sync) => "always".into(),
        ("appendfsync", Durability::Async) => "everysec".into(),
        _ if matches!(parameter.kind, Kind::Threshold | Kind::ReadOnly) => parameter.default.into(),
        (name, _) => {
            let stored =
                system_hash(&engine.db.table, SETTINGS_KEY).and_then(|hash| hash.get(name.as_bytes()));
            stored.map_or(parameter.default.into(), String::from_utf8_lossy).into()
        }
    })
}

fn get(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    engine.db.spend(args.len() * parameters().count())?;
    let mut found = BTreeMap::new();
    for word in &args[2..] {
        let pattern = word.to_ascii_lowercase();
        for parameter in parameters() {
            if !found.contains_key(parameter.name)
                && engine.db.matches(&pattern, parameter.name.as_bytes())?
            {
                let spelling = if is(word, parameter.name) { word } else { parameter.name.as_bytes() };
                found.extend(value_of(engine, parameter).map(|value| (parameter.name, (spelling, value))));
            }
        }
    }
    reply.map(found.len());
    for (name, value) in found.values() {
        reply.bulk(name);
        reply.bulk(value.as_bytes());
    }
    Ok(())
}

fn failure(name: &str, reason: &str) -> Error {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}").into()
}

fn assignments<'a>(words: Args<'a>) -> Result<Vec<(&'static Parameter, &'a [u8])>> {
    let (pairs, []) = words.as_chunks() else { return Err(SYNTAX) };
    let mut assignments: Vec<(&Parameter, &[u8])> = Vec::new();
    for [name, value] in pairs {
        let unknown =
            || Error::quoting("ERR Unknown option or number of arguments for CONFIG SET - '", name, "'");
        let parameter = parameter(name).ok_or_else(unknown)?;
        if assignments.iter().any(|(earlier, _)| earlier.name == parameter.name) {
            return Err(failure(parameter.name, "duplicate parameter"));
        }
        assignments.push((parameter, value));
    }
    Ok(assignments)
}

/// Checks that `client` may change the parameter `name` in the cache's current state, giving the settings
/// `new`.
fn check_change(engine: &Engine, client: &Client, name: &str, new: &Settings) -> Result {
    let is_volatile = |settings: &Settings| settings.durability == Durability::None;
    let is_in_use =
        engine.users.contains(DEFAULT_USER) || (0..DATABASES).any(|db| engine.db.table.len(db) > 0);
    let memory = engine.db.conditions.memory_limit;
    let whole = cache_bytes(engine);
    let reason = match name {
        "first-requirepass" if is_in_use || engine.db.is_importing => "the cache is in use",
        "durability" | "reads" if !client.profile.origin.is_operator => {
            "only `quorate cache set` can change it"
        }
        "durability" if is_in_use && is_volatile(new) != is_volatile(&engine.settings) => {
            "only a new cache can change to or from 'none'"
        }
        "maxmemory" if new.max_memory > Some(whole) => {
            &format!("this cache has {whole} bytes; give it more with `quorate cache set NAME --memory SIZE`")
        }
        "script-memory-limit" if new.scripts.bytes > new.scripts.bytes_in(memory) => {
            "it can be at most twice this cache's --memory, or 64mb if that is more"
        }
        _ => return Ok(()),
    };
    Err(failure(name, reason))
}

fn set(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let mut settings = engine.settings.clone();
    let mut fields = Vec::new();
    let mut password = None;
    for (parameter, value) in assignments(&args[2..])? {
        let name = parameter.name;
        match parameter.kind {
            Kind::Stored(set) => {
                let value = set(&mut settings, value).map_err(|why| failure(name, &why))?;
                if parameter.needs_level_7(&value) && engine.environment.facts().has_old_members {
                    return Err(failure(name, "it needs level 7; finish the upgrade of the cluster first"));
                }
                fields.push((parameter.field(), value));
            }
            Kind::Threshold => {
                let number = parse_between(value, i64::MIN, i64::MAX).map_err(|why| failure(name, &why))?;
                fields.push((name, number.to_string()));
            }
            Kind::Password => password = Some(value),
            Kind::ReadOnly if value_of(engine, parameter).is_some_and(|current| is(value, &current)) => {}
            Kind::ReadOnly => return Err(failure(name, "can't set immutable config")),
        }
        check_change(engine, client, name, &settings)?;
    }
    for (name, value) in fields {
        engine.db.set_system_field(SETTINGS_KEY, name.as_bytes(), value.as_bytes());
    }
    if let Some(password) = password {
        engine.users.set_default_password(&mut engine.db, password, client);
        close_clients(engine, client, &|engine, other| engine.is_revoked(other));
    }
    engine.read_settings();
    reply.ok();
    Ok(())
}

fn reset_statistics(engine: &mut Engine, _: &mut Client, _: Args, reply: &mut Reply) -> Result {
    engine.reset_statistics();
    reply.ok();
    Ok(())
}
