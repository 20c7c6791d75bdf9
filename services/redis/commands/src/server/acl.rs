//! `ACL`.

use alloc::format;
use alloc::vec::Vec;

use quorate_resp::Reply;

use super::clients::user_of;
use crate::args::{integer, is};
use crate::command::flags::*;
use crate::command::{Args, Command, container, refused, server};
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::registry::{by_name, categories, commands, help, look_up, resolve};
use crate::session::Client;
use crate::users::selector::{Applied, BAD_SYNTAX, CATEGORIES, Selector, UNKNOWN_NAME, is_separator};
use crate::users::{DEFAULT_USER, User, hex};

const MAX_USERS: usize = 10_000;
const MAX_NAME_BYTES: usize = 1024;
const MAX_RULE_BYTES: usize = 64 << 10;
const MAX_PASSWORD_BITS: usize = 4096;

const TOO_MANY_RULES: Error = Error::limit("ERR the rules of a user cannot be longer than 64 KiB");
const BAD_BITS: Error = Error::text(
    "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
);
const NO_FILE: &str = "a cache has no ACL file; what ACL SETUSER changes is stored already";

const QUERY: u32 = NO_SCRIPT | REPEATABLE | REVERSIBLE;

pub(super) static COMMANDS: &[Command] = &[container("acl", SUBCOMMANDS)];

static SUBCOMMANDS: &[Command] = &[
    server("acl|setuser", -3, ADMIN | NO_SCRIPT | MAY_WRITE | AUDITED, set_user),
    server("acl|deluser", -3, ADMIN | NO_SCRIPT | MAY_WRITE | AUDITED, delete_users),
    server("acl|getuser", 3, ADMIN | QUERY, get_user),
    server("acl|list", 2, ADMIN | QUERY, list),
    server("acl|users", 2, ADMIN | QUERY, list),
    server("acl|whoami", 2, QUERY, who_am_i),
    server("acl|cat", -2, QUERY, list_category),
    server("acl|genpass", -2, QUERY, generate_password),
    server("acl|dryrun", -4, ADMIN | QUERY, dry_run),
    server("acl|log", -2, ADMIN | NO_SCRIPT, log),
    refused("acl|load", NO_FILE),
    refused("acl|save", NO_FILE),
    help("acl|help"),
];

/// Validates the command name in an ACL rule. Commands that a cache refuses are accepted, so that rules
/// written for Redis can be used.
fn check_name(name: &[u8], is_allowed: bool) -> Applied {
    let parts: Vec<&[u8]> = name.split(|byte| *byte == b'|').collect();
    let command = by_name(parts[0]).ok_or(UNKNOWN_NAME)?;
    let has_subcommands = !command.subcommands().is_empty();
    let is_subcommand = has_subcommands && look_up(&parts).is_ok();
    match parts[1..] {
        [] => Ok(()),
        [[]] if is_allowed => Err(BAD_SYNTAX),
        [_] if is_subcommand || is_allowed && !has_subcommands => Ok(()),
        [_] if command.refusal().is_some() || command.name == "cluster" => Ok(()),
        [_, _] if is_subcommand && is_allowed => Err("Allowing first-arg of a subcommand is not supported"),
        _ => Err(UNKNOWN_NAME),
    }
}

/// Returns the ACL rules in `words`. A selector that spans several words, such as `(+get ~a*)`, becomes one
/// rule.
fn join_selectors(mut words: Args) -> Result<Vec<Vec<u8>>> {
    let mut rules = Vec::new();
    while let [first, ..] = words {
        let unmatched =
            || Error::quoting("ERR Unmatched parenthesis in acl selector starting at '", first, "'.");
        let last = words.iter().position(|word| !first.starts_with(b"(") || word.ends_with(b")"));
        let (rule, rest) = words.split_at(last.ok_or_else(unmatched)? + 1);
        rules.push(rule.join(&b' '));
        words = rest;
    }
    Ok(rules)
}

fn set_user(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let name = args[2];
    let old = engine.users.all().get(name);
    if name.iter().any(is_separator) {
        return Err("ERR Usernames can't contain spaces or null characters".into());
    }
    if name.len() > MAX_NAME_BYTES {
        return Err(Error::exceeded(format!("ERR Usernames cannot be longer than {MAX_NAME_BYTES} bytes")));
    }
    if old.is_none() && engine.users.all().len() >= MAX_USERS {
        return Err(Error::exceeded(format!("ERR a cache cannot have more than {MAX_USERS} users")));
    }
    if args[3..].iter().map(|word| word.len() + 1).sum::<usize>() > MAX_RULE_BYTES {
        return Err(TOO_MANY_RULES);
    }
    // This is always a slow call: all subscriptions of the user's clients are matched against the new rules.
    engine.db.spend(usize::MAX)?;
    let mut user = old.cloned().unwrap_or_else(|| User::new(&engine.db));
    for rule in join_selectors(&args[3..])? {
        let error = |why| Error::quoting("ERR Error in ACL SETUSER modifier '", &rule, &format!("': {why}"));
        user.apply(&rule, check_name).map_err(error)?;
    }
    if user.text().len() > MAX_RULE_BYTES {
        return Err(TOO_MANY_RULES);
    }
    engine.users.store(&mut engine.db, name, user, client);
    close_clients(engine, client, &|engine, other| user_of(other) == name && engine.is_revoked(other));
    reply.ok();
    Ok(())
}

pub(super) fn close_clients(
    engine: &mut Engine,
    caller: &mut Client,
    is_chosen: &dyn Fn(&Engine, &Client) -> bool,
) {
    let chosen = engine.all_clients(caller).filter(|client| is_chosen(engine, client));
    for id in chosen.map(|client| client.id).collect::<Vec<_>>() {
        engine.disconnect(caller, id);
    }
}

fn delete_users(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    if args[2..].contains(&DEFAULT_USER) {
        return Err("ERR The 'default' user cannot be removed".into());
    }
    engine.db.spend(engine.clients.len())?;
    reply.count(args[2..].iter().filter(|name| engine.users.delete(&mut engine.db, name)).count());
    close_clients(engine, client, &|engine, other| {
        other.profile.user.is_some() && !engine.users.is_logged_in(other)
    });
    Ok(())
}

fn write_field(name: &str, value: &[u8], reply: &mut Reply) {
    reply.bulk(name.as_bytes());
    reply.bulk(value);
}

fn write_selector(selector: &Selector, reply: &mut Reply) {
    for (name, rules) in ["commands", "keys", "channels"].iter().zip(selector.parts()) {
        write_field(name, &rules, reply);
    }
}

fn get_user(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let Some(user) = engine.users.all().get(args[2]) else {
        reply.null();
        return Ok(());
    };
    reply.map(6);
    reply.bulk(b"flags");
    reply.set(user.flags().len());
    user.flags().iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    reply.array(user.password_hashes.len());
    user.password_hashes.iter().for_each(|hash| reply.bulk(hash.as_bytes()));
    write_selector(&user.root, reply);
    reply.bulk(b"selectors");
    reply.array(user.further.len());
    for selector in &user.further {
        reply.map(3);
        write_selector(selector, reply);
    }
    Ok(())
}

fn list(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    reply.array(engine.users.all().len());
    for (name, user) in engine.users.all() {
        let line = if is(args[1], "users") { name } else { &[b"user", &name[..], &user.text()].join(&b' ') };
        engine.db.spend(1 + line.len() / 8)?;
        reply.bulk(line);
        if reply.is_full() {
            break;
        }
    }
    Ok(())
}

fn who_am_i(_: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.bulk(user_of(client));
    Ok(())
}

fn optional_word<'a>(args: Args<'a>) -> Result<Option<&'a [u8]>> {
    if args.len() > 3 { Err(Error::subcommand_syntax(args)) } else { Ok(args.get(2).copied()) }
}

fn list_category(_: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let mut names: Vec<&str> = CATEGORIES.split(' ').collect();
    if let Some(word) = optional_word(args)? {
        if !names.iter().any(|name| is(word, name)) {
            return Err(Error::quoting("ERR Unknown category '", word, "'"));
        }
        names = commands()
            .flat_map(|command| command.served_subcommands().chain([command]))
            .filter(|command| command.refusal().is_none() && categories(command).any(|name| is(word, name)))
            .map(|command| command.name)
            .collect();
    }
    reply.array(names.len());
    names.iter().for_each(|name| reply.bulk(name.as_bytes()));
    Ok(())
}

fn generate_password(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let bits = usize::try_from(optional_word(args)?.map_or(Ok(256), integer)?);
    let Ok(bits @ 1..=MAX_PASSWORD_BITS) = bits else { return Err(BAD_BITS) };
    let secret = &mut [0; MAX_PASSWORD_BITS / 8][..bits.div_ceil(8)];
    if !engine.environment.fill_secret(secret) {
        return Err("ERR the system provides no secure random numbers".into());
    }
    reply.bulk(&hex(secret).as_bytes()[..bits.div_ceil(4)]);
    Ok(())
}

fn dry_run(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let user = engine.users.all().get(args[2]);
    let user = user.ok_or_else(|| Error::quoting("ERR User '", args[2], "' not found"))?;
    let request = &args[3..];
    if look_up(request).is_err() && (request.len() > 1 || by_name(request[0]).is_none()) {
        return Err(Error::quoting("ERR Command '", request[0], "' not found"));
    }
    let command = resolve(request)?;
    match user.denial(&engine.db, command, request)? {
        Some(denial) => reply.bulk(&denial.explain(args[2], command, request)),
        None => reply.ok(),
    }
    Ok(())
}

fn log(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let entries = &mut engine.users.log.entries;
    let word = optional_word(args)?;
    if word.is_some_and(|word| is(word, "reset")) {
        entries.clear();
        reply.ok();
        return Ok(());
    }
    let count = word.map_or(Ok(10), integer)?.clamp(0, entries.len() as i64) as usize;
    let write_number = |name: &str, value: u64, reply: &mut Reply| {
        reply.bulk(name.as_bytes());
        reply.integer(value as i64);
    };
    reply.array(count);
    for entry in entries.iter().take(count) {
        reply.map(10);
        write_number("count", entry.count, reply);
        write_field("reason", entry.incident.reason.as_bytes(), reply);
        write_field("context", entry.incident.context.as_bytes(), reply);
        write_field("object", &entry.incident.object, reply);
        write_field("username", &entry.incident.user, reply);
        reply.bulk(b"age-seconds");
        reply.double(engine.db.now_ms().saturating_sub(entry.updated_ms) as f64 / 1000.0);
        write_field("client-info", entry.client.as_bytes(), reply);
        write_number("entry-id", entry.id, reply);
        write_number("timestamp-created", entry.created_ms, reply);
        write_number("timestamp-last-updated", entry.updated_ms, reply);
    }
    Ok(())
}
