//! The table of all commands, and the lookup of a request's command in it.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, split_request};

use crate::args::is;
use crate::command::flags::{ADMIN, BLOCKING, DANGEROUS, DENY_OOM, FAST, READ, REPEATABLE, WRITE};
use crate::command::{Args, Command, Group, Handler, Keys, data};
use crate::error::{Error, Result, quoted};
use crate::session::Client;

const SLOTS: usize = 1024;
const MAX_NAME_BYTES: usize = 32;

/// An error quotes about this much of a request.
const MAX_QUOTED_BYTES: usize = 128;

/// A command with the category of its group.
type Slot = Option<(&'static Command, &'static str)>;

/// All commands by name: a hash table with linear probing, built at compile time.
static BY_NAME: [Slot; SLOTS] = {
    let mut slots = [None; SLOTS];
    insert(&mut slots, crate::data::GROUPS);
    insert(&mut slots, crate::server::GROUPS);
    slots
};

const fn insert(slots: &mut [Slot; SLOTS], mut groups: &[Group]) {
    while let [group, later @ ..] = groups {
        let mut commands = group.1;
        while let [command, rest @ ..] = commands {
            let mut slot = first_slot(command.name.as_bytes());
            while slots[slot].is_some() {
                slot = (slot + 1) % SLOTS;
            }
            slots[slot] = Some((command, group.0));
            commands = rest;
        }
        groups = later;
    }
}

const fn first_slot(mut name: &[u8]) -> usize {
    let mut hash = 0;
    while let [byte, rest @ ..] = name {
        hash = (hash * 37 + byte.to_ascii_lowercase() as usize) % SLOTS;
        name = rest;
    }
    hash
}

fn groups() -> impl Iterator<Item = &'static Group> {
    crate::data::GROUPS.iter().chain(crate::server::GROUPS)
}

/// Returns all commands, without their subcommands.
pub fn commands() -> impl Iterator<Item = &'static Command> {
    groups().flat_map(|(_, commands)| *commands)
}

pub(crate) fn by_name(name: &[u8]) -> Option<&'static Command> {
    find(name).map(|(command, _)| command)
}

fn find(name: &[u8]) -> Slot {
    let first = (name.len() <= MAX_NAME_BYTES).then(|| first_slot(name))?;
    let mut probed = (first..).map_while(|slot| BY_NAME[slot % SLOTS]);
    probed.find(|(command, _)| command.name.as_bytes().eq_ignore_ascii_case(name))
}

/// Finds a command that is served, by a name such as `get` or `config|get`.
pub(crate) fn by_full_name(name: &[u8]) -> Option<&'static Command> {
    let command = by_name(name.split(|byte| *byte == b'|').next()?).filter(|it| it.refusal().is_none())?;
    [command].into_iter().chain(command.served_subcommands()).find(|command| is(name, command.name))
}

/// Returns the category of a command's [`Group`].
pub(crate) fn subject(command: &Command) -> &'static str {
    command.name.split('|').next().and_then(|name| find(name.as_bytes())).map_or("", |(_, subject)| subject)
}

/// Returns the ACL categories of a command.
pub(crate) fn categories(command: &Command) -> impl Iterator<Item = &'static str> {
    let flagged = |flags, name| if command.has(flags) { name } else { "" };
    let subject = match command.name {
        "asking" | "command" | "readonly" | "readwrite" | "wait" | "waitaof" => "connection",
        "pubsub|help" => "",
        _ if !command.subcommands().is_empty() => "",
        _ => subject(command),
    };
    let names = [
        if subject == "scripting" { "" } else { flagged(READ, "read") },
        flagged(WRITE, "write"),
        subject,
        flagged(ADMIN, "admin"),
        if command.has(FAST) { "fast" } else { "slow" },
        if subject == "connection" { "" } else { flagged(BLOCKING, "blocking") },
        flagged(ADMIN | DANGEROUS, "dangerous"),
    ];
    let more: &[_] = if matches!(command.name, "sort" | "sort_ro") { &["set", "sortedset"] } else { &[] };
    names.into_iter().chain(more.iter().copied()).filter(|name| !name.is_empty())
}

/// Returns the subcommand `HELP`, which lists the subcommands of its container.
pub(crate) const fn help(name: &'static str) -> Command {
    data(name, 2, REPEATABLE, Keys::None, |_, args, reply| list_subcommands(args, reply))
}

fn list_subcommands(args: Args, reply: &mut Reply) -> Result {
    let container = by_name(args[0]).ok_or_else(|| unknown_command(args))?;
    reply.array(1 + container.served_subcommands().count());
    reply.status(format!("{} <subcommand>, which is one of:", container.name.to_uppercase()).as_bytes());
    for command in container.served_subcommands() {
        let name = command.name[container.name.len() + 1..].to_uppercase();
        let required = " <arg>".repeat(usize::from(command.arity.unsigned_abs()).saturating_sub(2));
        let optional = if command.arity < 0 { " [<arg> ...]" } else { "" };
        reply.status(format!("{name}{required}{optional}").as_bytes());
    }
    Ok(())
}

/// Returns the command or subcommand that a request names.
pub(crate) fn look_up(args: Args) -> Result<&'static Command> {
    let mut command = by_name(args[0]).ok_or_else(|| unknown_command(args))?;
    if let Handler::Subcommands(subcommands) = command.handler {
        let is_named = |sub: &&Command| match (sub.name.split_once('|'), args.get(1)) {
            (Some((_, name)), Some(word)) => name.as_bytes().eq_ignore_ascii_case(word),
            (name, word) => name.is_none() && word.is_none(),
        };
        command = subcommands.iter().find(is_named).ok_or_else(|| unknown_subcommand(command, args))?;
    }
    Ok(command)
}

/// Returns the command or subcommand of a request, if it is served and has the right number of arguments.
pub(crate) fn resolve(args: Args) -> Result<&'static Command> {
    let command = look_up(args)?;
    match command.refusal() {
        Some(reason) => Err(format!("ERR '{}' is not supported: {reason}", command.name).into()),
        None if command.accepts(args.len()) => Ok(command),
        None => Err(Error::arity(command.name)),
    }
}

/// Returns the keys of a request; none if it is not valid.
pub fn keys_of<'a>(args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let mut keys = Vec::new();
    if !args.is_empty()
        && let Ok(command) = resolve(args)
    {
        command.for_each_key(args, &mut |at| keys.push(args[at]));
    }
    keys
}

fn unknown_command(args: Args) -> Error {
    let mut words = Vec::new();
    for word in &args[1..] {
        let room @ 1.. = MAX_QUOTED_BYTES.saturating_sub(words.len()) else { break };
        words.extend([b"'", quoted(word, room), b"' "].concat());
    }
    let name = quoted(args[0], MAX_QUOTED_BYTES);
    Error::joined(&[b"ERR unknown command '", name, b"', with args beginning with: ", &words])
}

fn unknown_subcommand(container: &Command, args: Args) -> Error {
    let Some(word) = args.get(1) else { return Error::arity(container.name) };
    let name = args[0].to_ascii_uppercase();
    Error::joined(&[
        b"ERR unknown subcommand '",
        quoted(word, MAX_QUOTED_BYTES),
        b"'. Try ",
        &name,
        b" HELP.",
    ])
}

/// Returns true if it does no harm to execute these requests twice.
pub fn is_repeatable(mut requests: &[u8]) -> bool {
    let mut args = Vec::new();
    while let Some(rest) = split_request(requests, &mut args) {
        if resolve(&args).is_ok_and(|command| !command.has(READ | REPEATABLE)) {
            return false;
        }
        requests = rest;
    }
    true
}

/// Returns true if `input` has only whole requests that are [repeatable](is_repeatable), such as reads.
/// Inline requests are not examined, so the result is false for them.
pub fn has_only_reads(input: &[u8]) -> bool {
    let mut args = Vec::new();
    let mut rest = input;
    while let Some(later) = split_request(rest, &mut args) {
        rest = later;
    }
    rest.is_empty() && is_repeatable(input)
}

/// Returns true if these requests may remove data, so that their replies may hold the only copy.
/// `session` is the encoded session before them, which may have an open transaction.
pub fn may_remove(mut session: &[u8], mut requests: &[u8]) -> bool {
    let mut args = Vec::new();
    while let Some(rest) = split_request(requests, &mut args) {
        let removes = |command: &Command| match command.name {
            "exec" => Client::restore(0, Bytes::copy_from_slice(core::mem::take(&mut session)), 0)
                .is_ok_and(|client| may_remove(&[], client.queued())),
            "getset" | "eval" | "evalsha" | "fcall" => true,
            "getex" | "persist" | "expire" | "pexpire" | "expireat" | "pexpireat" => false,
            "hgetex" | "hpersist" | "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat" => false,
            "memcached|write" | "memcached|flush" | "shard|mset" => false,
            "set" => args[3..].iter().any(|option| is(option, "get")),
            _ => command.has(WRITE) && !command.has(DENY_OOM),
        };
        if resolve(&args).is_ok_and(removes) {
            return true;
        }
        requests = rest;
    }
    false
}

/// Returns true if a call with these requests may wait for a key. Only its first request can.
pub fn may_block(requests: &[u8]) -> bool {
    let mut args = Vec::new();
    split_request(requests, &mut args).and_then(|_| by_name(args[0])).is_some_and(|it| it.has(BLOCKING))
}
