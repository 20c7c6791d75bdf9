//! The commands with which a client opens, tests and ends its session.

use quorate_resp::{Reply, parse_integer};

use super::REDIS_VERSION;
use super::clients::client_name;
use super::roles::{Role, role_for};
use crate::args::{database, integer32, is};
use crate::command::flags::*;
use crate::command::{Args, Command, server};
use crate::engine::Engine;
use crate::error::{Error, Result, SYNTAX};
use crate::session::Client;
use crate::users::DEFAULT_USER;

const HANDSHAKE: u32 = FAST | NO_AUTH | NO_SCRIPT | REPEATABLE;

const HELLO_WITHOUT_LOGIN: Error = Error::text(
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH \
     <user> <pass> option can be used to authenticate the client and select the RESP protocol version at \
     the same time",
);
const NEEDLESS_PASSWORD: Error = Error::text(
    "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
     configuration is correct?",
);

pub(super) static COMMANDS: &[Command] = &[
    server("ping", -1, FAST | REPEATABLE | REVERSIBLE, ping),
    server("echo", 2, FAST | REPEATABLE | REVERSIBLE, echo),
    server("select", 2, FAST | REPEATABLE, select),
    server("auth", -2, HANDSHAKE, auth),
    server("hello", -1, HANDSHAKE, hello),
    server("quit", -1, HANDSHAKE | NOT_QUEUED, quit),
    server("reset", 1, HANDSHAKE | NOT_QUEUED, reset),
];

fn ping(_: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    match args {
        [_] | [_, _] if client.is_in_subscribed_mode() => {
            reply.array(2);
            reply.bulk(b"pong");
            reply.bulk(args.get(1).copied().unwrap_or_default());
        }
        [_] => reply.status(b"PONG"),
        [_, message] => reply.bulk(message),
        _ => return Err(Error::arity("ping")),
    }
    Ok(())
}

fn echo(_: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    reply.bulk(args[1]);
    Ok(())
}

fn select(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    if integer32(args[1])? != 0 {
        engine.db.check_unsharded("SELECT")?;
    }
    client.profile.db = database(integer32(args[1])?)?;
    reply.ok();
    Ok(())
}

fn auth(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    match args {
        [_, _] if engine.users.needs_no_password() => return Err(NEEDLESS_PASSWORD),
        [_, password] => engine.log_in(client, args[0], DEFAULT_USER, password)?,
        [_, user, password] => engine.log_in(client, args[0], user, password)?,
        _ => return Err(SYNTAX),
    }
    reply.ok();
    Ok(())
}

fn hello(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let is_resp3 = match args.get(1).map(|version| parse_integer(version)) {
        None => client.profile.is_resp3,
        Some(Some(version @ 2..=3)) => version == 3,
        Some(Some(_)) => return Err("NOPROTO unsupported protocol version".into()),
        Some(None) => return Err("ERR Protocol version is not an integer or out of range".into()),
    };
    let mut login = None;
    let mut name = client.profile.name.clone();
    let mut options = args.get(2..).unwrap_or_default();
    while let [option, values @ ..] = options {
        options = match values {
            [user, password, rest @ ..] if is(option, "auth") => {
                login = Some((user, password));
                rest
            }
            [word, rest @ ..] if is(option, "setname") => {
                name = client_name(word)?;
                rest
            }
            _ => return Err(Error::quoting("ERR Syntax error in HELLO option '", option, "'")),
        };
    }
    if let Some((user, password)) = login {
        engine.log_in(client, args[0], user, password)?;
    }
    if !engine.users.is_logged_in(client) {
        return Err(HELLO_WITHOUT_LOGIN);
    }
    client.profile.name = name;
    client.profile.is_resp3 = is_resp3;
    reply.is_resp3 = is_resp3;
    reply.map(7);
    ["server", "redis", "version", REDIS_VERSION, "proto"]
        .iter()
        .for_each(|word| reply.bulk(word.as_bytes()));
    reply.integer(if is_resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.integer(client.id as i64);
    let role = if role_for(engine, client) == Role::Replica { "replica" } else { "master" };
    ["mode", "standalone", "role", role, "modules"].iter().for_each(|word| reply.bulk(word.as_bytes()));
    reply.array(0);
    Ok(())
}

fn quit(_: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    client.closes = true;
    reply.ok();
    Ok(())
}

fn reset(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    engine.db.spend_bytes(client.pinned_bytes())?;
    engine.unsubscribe_all(client);
    engine.set_tracking(client, None);
    engine.end_transaction(client);
    let old = core::mem::take(&mut client.profile);
    client.profile.origin = old.origin;
    client.profile.library = old.library;
    client.profile.library_version = old.library_version;
    engine.users.log_in_without_password(&mut client.profile);
    reply.is_resp3 = false;
    reply.status(b"RESET");
    Ok(())
}
