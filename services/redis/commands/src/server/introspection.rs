//! `COMMAND`, which describes the commands that are served.

use alloc::format;
use alloc::vec::Vec;

use quorate_resp::Reply;

use crate::args::{is, keyword};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, container, data, refused};
use crate::database::Database;
use crate::error::{Result, SYNTAX};
use crate::registry::{by_full_name, categories, commands, help, look_up, subject};

/// The work of describing one command.
const WORK: usize = 64;

const FLAG_NAMES: &[(u32, &str)] = &[
    (WRITE, "write"),
    (READ, "readonly"),
    (DENY_OOM, "denyoom"),
    (ADMIN, "admin"),
    (PUBSUB, "pubsub"),
    (NO_SCRIPT, "noscript"),
    (BLOCKING, "blocking"),
    (FAST, "fast"),
    (NO_AUTH, "no_auth"),
];

pub(super) static COMMANDS: &[Command] = &[Command { arity: -1, ..container("command", SUBCOMMANDS) }];

static SUBCOMMANDS: &[Command] = &[
    data("command", 1, REPEATABLE, Keys::None, info),
    data("command|info", -2, REPEATABLE, Keys::None, info),
    data("command|count", 2, REPEATABLE, Keys::None, count),
    data("command|list", -2, REPEATABLE, Keys::None, list),
    data("command|getkeys", -3, REPEATABLE, Keys::None, get_keys),
    data("command|docs", -2, REPEATABLE, Keys::None, docs),
    refused("command|getkeysandflags", "keys have no flags here; use COMMAND GETKEYS or ACL DRYRUN"),
    help("command|help"),
];

fn served() -> impl Iterator<Item = &'static Command> {
    commands().filter(|command| command.refusal().is_none())
}

fn describe(command: &Command, reply: &mut Reply) {
    reply.array(10);
    reply.bulk(command.name.as_bytes());
    reply.integer(command.arity.into());
    let flags = FLAG_NAMES.iter().filter(|(flag, _)| command.has(*flag));
    let has_movable_keys = matches!(
        command.keys,
        Keys::Counted { .. } | Keys::CountedPairs | Keys::Streams | Keys::Sort | Keys::Radius
    );
    let flags = flags.map(|(_, name)| *name).chain(has_movable_keys.then_some("movablekeys"));
    reply.set(flags.clone().count());
    flags.for_each(|name| reply.status(name.as_bytes()));
    let positions = match command.keys {
        Keys::Counted { has_target: true, .. } | Keys::Sort | Keys::Radius => [1; 3],
        Keys::None | Keys::Counted { .. } | Keys::CountedPairs | Keys::Streams => [0; 3],
        Keys::ShardChannels(last) => [1, last.into(), 1],
        Keys::Range(first, last, step) => [first.into(), last.into(), step.into()],
    };
    positions.into_iter().for_each(|position| reply.integer(position));
    reply.set(categories(command).count());
    categories(command).for_each(|name| reply.status(format!("@{name}").as_bytes()));
    // Tips and key specifications are left empty: they only help the clients of a sharded cluster.
    reply.set(0);
    reply.set(0);
    reply.array(command.served_subcommands().count());
    command.served_subcommands().for_each(|subcommand| describe(subcommand, reply));
}

fn info(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let chosen: Vec<_> = match args.len() {
        ..=2 => served().map(Some).collect(),
        _ => args[2..].iter().map(|name| by_full_name(name)).collect(),
    };
    db.spend(chosen.len() * WORK)?;
    reply.array(chosen.len());
    for command in chosen {
        match command {
            Some(command) if !reply.is_full() => describe(command, reply),
            _ => reply.null(),
        }
    }
    Ok(())
}

fn count(_: &mut Database, _: Args, reply: &mut Reply) -> Result {
    reply.count(served().count());
    Ok(())
}

fn list(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (filter, value) = match &args[2..] {
        [] => (keyword(b"pattern"), b"*".to_vec()),
        [option, filter, value] if is(option, "filterby") => (keyword(filter), value.to_ascii_lowercase()),
        _ => return Err(SYNTAX),
    };
    let mut names = Vec::new();
    for command in served().flat_map(|command| [command].into_iter().chain(command.served_subcommands())) {
        db.spend(WORK)?;
        let is_chosen = match &*filter {
            b"pattern" => db.matches(&value, command.name.as_bytes())?,
            b"aclcat" => categories(command).any(|name| is(&value, name)),
            b"module" => false,
            _ => return Err(SYNTAX),
        };
        names.extend(is_chosen.then_some(command.name));
    }
    reply.array(names.len());
    names.iter().for_each(|name| reply.bulk(name.as_bytes()));
    Ok(())
}

fn get_keys(_: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let request = &args[2..];
    let command = look_up(request).map_err(|_| "ERR Invalid command specified")?;
    if matches!(command.keys, Keys::None | Keys::ShardChannels(_)) {
        return Err("ERR The command has no key arguments".into());
    }
    if !command.accepts(request.len()) {
        return Err("ERR Invalid number of arguments specified for command".into());
    }
    let mut keys = Vec::new();
    command.for_each_key(request, &mut |at| keys.push(request[at]));
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.bulk(key));
    Ok(())
}

fn docs(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    if args.len() == 2 {
        // After an error, redis-cli uses its built-in help and hints. Any other reply would replace them.
        return Err("ERR a cache has no manual of all commands; COMMAND LIST names them".into());
    }
    db.spend(args.len() * WORK)?;
    let chosen = args[2..].iter().filter_map(|name| by_full_name(name));
    reply.map(chosen.clone().count());
    for command in chosen {
        reply.bulk(command.name.as_bytes());
        reply.map(1);
        reply.bulk(b"group");
        reply.bulk(match subject(command) {
            "" => b"server",
            "keyspace" => b"generic",
            "transaction" => b"transactions",
            "sortedset" => b"sorted-set",
            other => other.as_bytes(),
        });
    }
    Ok(())
}
