//! `SENTINEL`. Each replica also appears as a sentinel that monitors one master, with the cache's name.

pub(super) mod events;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use quorate_resp::Reply;
use sha2::{Digest, Sha256};

use crate::command::flags::*;
use crate::command::{Args, Command, container, refused, server};
use crate::contract::Facts;
use crate::engine::Engine;
use crate::error::Result;
use crate::registry::help;
use crate::session::Client;
use crate::settings::Roles;
use crate::topology::Address;

const WORK: usize = 500;
const ID_BYTES: usize = 20;
const QUERY: u32 = NO_SCRIPT | REPEATABLE | REVERSIBLE;
const AUTOMATIC: &str = "the cluster monitors a cache and elects its leader by itself";

pub(super) static COMMANDS: &[Command] = &[container("sentinel", SUBCOMMANDS)];

static SUBCOMMANDS: &[Command] = &[
    server("sentinel|get-master-addr-by-name", 3, QUERY, master_address),
    server("sentinel|masters", 2, QUERY, master),
    server("sentinel|master", 3, QUERY, master),
    server("sentinel|replicas", 3, QUERY, replicas),
    server("sentinel|slaves", 3, QUERY, replicas),
    server("sentinel|sentinels", 3, QUERY, sentinels),
    server("sentinel|myid", 2, QUERY, own_id),
    server("sentinel|ckquorum", 3, QUERY, check_quorum),
    refused("sentinel|failover", AUTOMATIC),
    refused("sentinel|monitor", AUTOMATIC),
    refused("sentinel|remove", AUTOMATIC),
    refused("sentinel|reset", AUTOMATIC),
    refused("sentinel|set", AUTOMATIC),
    help("sentinel|help"),
];

impl Engine {
    /// Returns the cache's name and addresses, and notes since when replicas have been down.
    fn observe_addresses(&mut self, now_ms: u64) -> Facts {
        let facts = self.environment.addresses();
        let down_since_ms = &mut self.topology.down_since_ms;
        down_since_ms.retain(|address, _| facts.unreachable.contains(address));
        for address in &facts.unreachable {
            down_since_ms.entry(address.clone()).or_insert(now_ms);
        }
        facts
    }
}

/// Returns the addresses for a client's query. Fails if the request's master name is not the cache's name.
fn facts(engine: &mut Engine, client: &Client, args: Args) -> Result<Facts> {
    engine.db.spend(WORK)?;
    let now_ms = engine.db.conditions.monotonic_ms;
    if engine.topology.programs.get(&client.profile).is_notified {
        engine.topology.programs.get_mut(&client.profile).followed_ms = Some(now_ms);
    }
    let facts = engine.observe_addresses(now_ms);
    let is_known = args.get(2).is_none_or(|name| *name == facts.name.as_bytes());
    is_known.then_some(facts).ok_or("ERR No such master with that name".into())
}

/// Under the setting `roles master`, no member says that it is a replica, so none is listed.
fn listed<'a>(engine: &Engine, facts: &'a Facts) -> &'a [Address] {
    if engine.settings.roles == Roles::Master { &[] } else { &facts.replicas }
}

fn text((host, port): &Address) -> String {
    format!("{host}:{port}")
}

pub(super) fn id(address: &str) -> String {
    let nibbles = Sha256::digest(address).into_iter().take(ID_BYTES).flat_map(|byte| [byte >> 4, byte & 15]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}

/// Predis reads the first five fields by their positions, and rueidis looks only at `s-down-time`.
fn describe(
    engine: &Engine,
    name: &str,
    address: &Address,
    role: &str,
    more: &[[&str; 2]],
    reply: &mut Reply,
) {
    let port = address.1.to_string();
    let id = id(&text(address));
    let since_ms = engine.topology.down_since_ms.get(address);
    let down_ms = since_ms.map(|ms| engine.db.conditions.monotonic_ms.saturating_sub(*ms).to_string());
    let flags = if down_ms.is_some() { format!("s_down,{role},disconnected") } else { role.into() };
    let common = [["name", name], ["ip", &address.0], ["port", &port], ["runid", &id], ["flags", &flags]];
    let down = down_ms.as_deref().map(|ms| ["s-down-time", ms]);
    let fields = [common.as_slice(), down.as_slice(), more].concat();
    reply.map(fields.len());
    fields.iter().flatten().for_each(|word| reply.bulk(word.as_bytes()));
}

fn master_address(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let Facts { name, address: (host, port), .. } = facts(engine, client, &[])?;
    if args[2] == name.as_bytes() {
        reply.array(2);
        reply.bulk(host.as_bytes());
        reply.bulk(port.to_string().as_bytes());
    } else {
        reply.null_array();
    }
    Ok(())
}

fn master(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let facts = facts(engine, client, args)?;
    let others = facts.replicas.len().to_string();
    let quorum = (facts.replicas.len().div_ceil(2) + 1).to_string();
    if args.len() == 2 {
        reply.array(1);
    }
    let replicas = listed(engine, &facts).len().to_string();
    let epoch = engine.epoch.to_string();
    let more = [
        ["role-reported", "master"],
        ["config-epoch", &epoch],
        ["num-slaves", &replicas],
        ["num-other-sentinels", &others],
        ["quorum", &quorum],
    ];
    describe(engine, &facts.name, &facts.address, "master", &more, reply);
    Ok(())
}

fn replicas(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let facts = facts(engine, client, args)?;
    let port = facts.address.1.to_string();
    engine.topology.programs.get_mut(&client.profile).listed_ms = Some(engine.db.conditions.monotonic_ms);
    reply.array(listed(engine, &facts).len());
    for address in listed(engine, &facts) {
        let link = if facts.unreachable.contains(address) { "err" } else { "ok" };
        let more = [
            ["role-reported", "slave"],
            ["master-link-status", link],
            ["master-host", &facts.address.0],
            ["master-port", &port],
        ];
        describe(engine, &text(address), address, "slave", &more, reply);
    }
    Ok(())
}

/// Returns the address under which the others list the client's member. With host names or a NAT, it differs
/// from that of the socket.
fn own_address(engine: &Engine, client: &Client) -> String {
    let advertised = engine.environment.address_behind(client.link);
    advertised.as_ref().map_or_else(|| client.profile.origin.local_address.clone(), text)
}

fn sentinels(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let facts = facts(engine, client, args)?;
    let own = own_address(engine, client);
    let is_other = |address: &&Address| text(address) != own;
    let others = Vec::from_iter(facts.replicas.iter().chain([&facts.address]).filter(is_other));
    reply.array(others.len());
    for address in others {
        describe(engine, &id(&text(address)), address, "sentinel", &[], reply);
    }
    Ok(())
}

fn own_id(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.bulk(id(&own_address(engine, client)).as_bytes());
    Ok(())
}

/// Always reports a quorum, because a leader executes commands only under a lease from a majority.
fn check_quorum(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    facts(engine, client, args)?;
    reply.status(b"OK a majority of the replicas confirms the leader");
    Ok(())
}
