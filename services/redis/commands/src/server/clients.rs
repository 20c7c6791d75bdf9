//! `CLIENT`. The leader knows the clients of all members, once they have sent it a request.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, parse_integer};

use super::tracking;
use super::transaction::queued_commands;
use crate::args::{Options, at_least, integer, is, keyword};
use crate::channels::Topic;
use crate::command::flags::*;
use crate::command::{Args, Command, container, refused, server};
use crate::contract::{ClientId, Response};
use crate::engine::Engine;
use crate::error::{Error, Result, SYNTAX};
use crate::registry::help;
use crate::session::Client;
use crate::users::DEFAULT_USER;

const MAX_NAME_BYTES: usize = 1024;
const WORK_PER_LINE: usize = 32;

const OWN: u32 = NO_SCRIPT | REPEATABLE;
const NO_PAUSE: &str = "a cache changes its leader without a pause of its clients";

pub(super) static COMMANDS: &[Command] = &[container("client", SUBCOMMANDS)];

static SUBCOMMANDS: &[Command] = &[
    server("client|id", 2, OWN, id),
    server("client|setname", 3, OWN, set_name),
    server("client|getname", 2, OWN, get_name),
    server("client|setinfo", 4, OWN, set_info),
    server("client|info", 2, OWN, info),
    server("client|list", -2, OWN | ADMIN, list),
    server("client|kill", -3, NO_SCRIPT | ADMIN, kill),
    server("client|unblock", -3, NO_SCRIPT | ADMIN, unblock),
    server("client|reply", 3, OWN, set_reply_mode),
    server("client|no-touch", 3, OWN, no_touch),
    server("client|tracking", -3, OWN, tracking::tracking),
    server("client|caching", 3, OWN, tracking::caching),
    server("client|getredir", 2, OWN, tracking::get_redirect),
    server("client|trackinginfo", 2, OWN, tracking::info),
    refused("client|no-evict", "a cache evicts no clients"),
    refused("client|pause", NO_PAUSE),
    refused("client|unpause", NO_PAUSE),
    help("client|help"),
];

impl Engine {
    /// Returns all clients, including the one whose call is being executed.
    pub(super) fn all_clients<'a>(&'a self, current: &'a Client) -> impl Iterator<Item = &'a Client> {
        self.clients.values().map(move |client| client.as_deref().unwrap_or(current))
    }

    /// Ends a client's connection. The current client still gets its reply.
    pub(crate) fn disconnect(&mut self, current: &mut Client, id: ClientId) {
        if id == current.id {
            current.closes = true;
        } else {
            self.detach(id);
            self.pending.push((id, Response::Closed));
        }
    }
}

/// Checks a value that `CLIENT LIST` shows.
fn attribute(what: &str, value: &[u8]) -> Result<Bytes> {
    if !value.iter().all(u8::is_ascii_graphic) {
        return Err(format!("ERR {what} cannot contain spaces, newlines or special characters.").into());
    }
    if value.len() > MAX_NAME_BYTES {
        return Err(Error::exceeded(format!("ERR {what} cannot be longer than {MAX_NAME_BYTES} bytes.")));
    }
    Ok(Bytes::copy_from_slice(value))
}

pub(super) fn client_name(name: &[u8]) -> Result<Bytes> {
    attribute("Client names", name)
}

fn id(_: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.integer(client.id as i64);
    Ok(())
}

fn set_name(_: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    client.profile.name = client_name(args[2])?;
    reply.ok();
    Ok(())
}

fn get_name(_: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.bulk_or_null(Some(&client.profile.name[..]).filter(|name| !name.is_empty()));
    Ok(())
}

fn set_info(_: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let place = match &*keyword(args[2]) {
        b"lib-name" => &mut client.profile.library,
        b"lib-ver" => &mut client.profile.library_version,
        _ => return Err(Error::quoting("ERR Unrecognized option '", args[2], "'")),
    };
    *place = attribute(&String::from_utf8_lossy(args[2]), args[3])?;
    reply.ok();
    Ok(())
}

pub(crate) fn user_of(client: &Client) -> &[u8] {
    client.profile.user.as_ref().map_or(DEFAULT_USER, |login| &login.name)
}

/// Returns a line of `CLIENT LIST`. The leader has neither the socket nor its buffers, but libraries expect
/// their fields.
pub(crate) fn describe(engine: &Engine, client: &Client) -> Result<String> {
    engine.db.spend(WORK_PER_LINE + client.queued().len() / 16)?;
    let profile = &client.profile;
    let seconds_since = |then_ms| engine.db.conditions.monotonic_ms.saturating_sub(then_ms) / 1000;
    let flags = [
        (client.is_subscribed(), 'P'),
        (profile.is_in_transaction, 'x'),
        (client.is_blocked(), 'b'),
        (client.tracking.is_some(), 't'),
        (client.tracking.as_ref().is_some_and(|it| it.is_broadcast()), 'B'),
        (client.has_lost_watches, 'd'),
        (profile.never_touches, 'T'),
    ];
    let flags: String = flags.iter().filter_map(|(is_set, letter)| is_set.then_some(letter)).collect();
    Ok(format!(
        "id={id} addr={address} laddr={local_address} fd=-1 name={name} age={age} idle={idle} flags={flags} \
         db={db} sub={channels} psub={patterns} ssub={shard_channels} multi={queued} \
         qbuf=0 qbuf-free=0 argv-mem=0 multi-mem={queued_bytes} \
         rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem={bytes} events=r cmd={command} user={user} redir={redirect} \
         resp={protocol} lib-name={library} lib-ver={version}\n",
        id = client.id,
        address = profile.origin.address,
        local_address = profile.origin.local_address,
        name = String::from_utf8_lossy(&profile.name),
        age = seconds_since(client.attached_ms),
        idle = seconds_since(client.active_ms),
        flags = if flags.is_empty() { "N" } else { &flags },
        db = profile.db,
        channels = client.subscriptions(Topic::Channel).len(),
        patterns = client.subscriptions(Topic::Pattern).len(),
        shard_channels = client.subscriptions(Topic::ShardChannel).len(),
        queued = if profile.is_in_transaction { queued_commands(client).count() as i64 } else { -1 },
        queued_bytes = client.queued().len(),
        bytes = size_of::<Client>() + client.pinned_bytes(),
        command = if client.last_command.is_empty() { "NULL" } else { client.last_command },
        user = String::from_utf8_lossy(user_of(client)),
        redirect = tracking::redirect_of(client),
        protocol = if profile.is_resp3 { 3 } else { 2 },
        library = String::from_utf8_lossy(&profile.library),
        version = String::from_utf8_lossy(&profile.library_version),
    ))
}

fn info(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.verbatim(b"txt", describe(engine, client)?.as_bytes());
    Ok(())
}

/// Returns a predicate that matches the clients of the type `name`, such as `normal` or `pubsub`.
fn type_filter(name: &[u8]) -> Result<fn(&Client) -> bool> {
    match &*keyword(name) {
        b"normal" => Ok(|client| !client.is_subscribed()),
        b"pubsub" => Ok(Client::is_subscribed),
        b"master" | b"replica" | b"slave" => Ok(|_| false),
        _ => Err(Error::quoting("ERR Unknown client type '", name, "'")),
    }
}

fn list(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    engine.db.spend(engine.clients.len())?;
    let mut chosen: Vec<&Client> = engine.all_clients(client).collect();
    match &args[2..] {
        [] => {}
        [option, name] if is(option, "type") => {
            let has_type = type_filter(name)?;
            chosen.retain(|client| has_type(client));
        }
        [option, ids @ ..] if is(option, "id") && !ids.is_empty() => {
            let ids: Option<Vec<i64>> = ids.iter().map(|id| parse_integer(id)).collect();
            let mut ids = ids.ok_or("ERR Invalid client ID")?;
            ids.sort_unstable();
            chosen.retain(|client| ids.binary_search(&(client.id as i64)).is_ok());
        }
        _ => return Err(SYNTAX),
    }
    let lines: Result<String> = chosen.iter().map(|client| describe(engine, client)).collect();
    reply.verbatim(b"txt", lines?.as_bytes());
    Ok(())
}

/// The criteria by which `CLIENT KILL` selects clients.
#[derive(Default)]
struct Filter<'a> {
    id: Option<ClientId>,
    has_type: Option<fn(&Client) -> bool>,
    address: Option<&'a [u8]>,
    local_address: Option<&'a [u8]>,
    user: Option<&'a [u8]>,
    includes_caller: bool,
}

impl<'a> Filter<'a> {
    fn parse(engine: &Engine, mut options: Options<'a>) -> Result<Self> {
        let mut filter = Filter::default();
        if let [address] = options.0 {
            return Ok(Filter { address: Some(address), includes_caller: true, ..filter });
        }
        while let Some(option) = options.keyword() {
            let value = options.value()?;
            match &*option {
                b"id" => filter.id = Some(at_least(value, 1, "ERR client-id should be greater than 0")?),
                b"type" => filter.has_type = Some(type_filter(value)?),
                b"addr" => filter.address = Some(value),
                b"laddr" => filter.local_address = Some(value),
                b"user" if engine.users.contains(value) => filter.user = Some(value),
                b"user" => return Err(Error::quoting("ERR No such user '", value, "'")),
                b"skipme" if is(value, "yes") || is(value, "no") => filter.includes_caller = is(value, "no"),
                _ => return Err(SYNTAX),
            }
        }
        Ok(filter)
    }

    fn matches(&self, client: &Client, caller: &Client) -> bool {
        let origin = &client.profile.origin;
        (self.includes_caller || client.id != caller.id)
            && (!origin.is_internal() || caller.profile.origin.is_operator)
            && self.id.is_none_or(|id| id == client.id)
            && self.has_type.is_none_or(|has_type| has_type(client))
            && self.address.is_none_or(|address| address == origin.address.as_bytes())
            && self.local_address.is_none_or(|address| address == origin.local_address.as_bytes())
            && self.user.is_none_or(|user| user == user_of(client))
    }
}

fn kill(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let filter = Filter::parse(engine, Options(&args[2..]))?;
    engine.db.spend(engine.clients.len())?;
    let chosen = engine.all_clients(client).filter(|other| filter.matches(other, client));
    let ids: Vec<ClientId> = chosen.map(|other| other.id).collect();
    match args.len() {
        3 if ids.is_empty() => return Err("ERR No such client".into()),
        3 => reply.ok(),
        _ => reply.count(ids.len()),
    }
    ids.into_iter().for_each(|id| engine.disconnect(client, id));
    Ok(())
}

fn unblock(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let outcome = match args[3..] {
        [] => Ok(()),
        [reason] if is(reason, "timeout") => Ok(()),
        [reason] if is(reason, "error") => Err("UNBLOCKED client unblocked via CLIENT UNBLOCK".into()),
        [_] => return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into()),
        _ => return Err(Error::subcommand_syntax(args)),
    };
    reply.integer(engine.unblock(integer(args[2])? as ClientId, outcome).into());
    Ok(())
}

fn set_reply_mode(_: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    match &*keyword(args[2]) {
        b"on" => client.profile.is_muted = false,
        b"off" => client.profile.is_muted = true,
        b"skip" => client.profile.skips_next_reply = !client.profile.is_muted,
        _ => return Err(SYNTAX),
    }
    client.skips_this_reply = client.profile.skips_next_reply;
    reply.ok();
    Ok(())
}

fn no_touch(_: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    client.profile.never_touches = match &*keyword(args[2]) {
        b"on" => true,
        b"off" => false,
        _ => return Err(SYNTAX),
    };
    reply.ok();
    Ok(())
}
