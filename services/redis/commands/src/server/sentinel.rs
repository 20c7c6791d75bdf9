//! `SENTINEL`. Each replica also appears as a sentinel that monitors one master, with the cache's name.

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

type Address = (String, u16);

/// Returns the host's `Facts` about this cache. Fails if the request's master name is not the cache's name.
fn facts(engine: &Engine, args: Args) -> Result<Facts> {
    engine.db.spend(WORK)?;
    let facts = engine.environment.facts();
    let is_known = args.get(2).is_none_or(|name| *name == facts.name.as_bytes());
    is_known.then_some(facts).ok_or("ERR No such master with that name".into())
}

fn text((host, port): &Address) -> String {
    format!("{host}:{port}")
}

fn id(address: &str) -> String {
    let nibbles = Sha256::digest(address).into_iter().take(ID_BYTES).flat_map(|byte| [byte >> 4, byte & 15]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}

fn describe(name: &str, address: &Address, role: &str, more: &[[&str; 2]], reply: &mut Reply) {
    let port = address.1.to_string();
    let id = id(&text(address));
    let common = [["name", name], ["ip", &address.0], ["port", &port], ["runid", &id], ["flags", role]];
    reply.map(common.len() + more.len());
    common.iter().chain(more).flatten().for_each(|word| reply.bulk(word.as_bytes()));
}

fn master_address(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let Facts { name, address: (host, port), .. } = facts(engine, &[])?;
    if args[2] == name.as_bytes() {
        reply.array(2);
        reply.bulk(host.as_bytes());
        reply.bulk(port.to_string().as_bytes());
    } else {
        reply.null_array();
    }
    Ok(())
}

fn master(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let facts = facts(engine, args)?;
    let others = facts.replicas.len().to_string();
    let quorum = (facts.replicas.len().div_ceil(2) + 1).to_string();
    if args.len() == 2 {
        reply.array(1);
    }
    let more = [["num-slaves", &others], ["num-other-sentinels", &others], ["quorum", &quorum]];
    describe(&facts.name, &facts.address, "master", &more, reply);
    Ok(())
}

fn replicas(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let facts = facts(engine, args)?;
    let port = facts.address.1.to_string();
    reply.array(facts.replicas.len());
    for address in &facts.replicas {
        let is_down = facts.unreachable.contains(address);
        let (flags, link) = if is_down { ("s_down,slave,disconnected", "err") } else { ("slave", "ok") };
        let more = [["master-link-status", link], ["master-host", &facts.address.0], ["master-port", &port]];
        describe(&text(address), address, flags, &more, reply);
    }
    Ok(())
}

fn sentinels(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let facts = facts(engine, args)?;
    let is_other = |address: &&Address| text(address) != client.profile.origin.local_address;
    let others = Vec::from_iter(facts.replicas.iter().chain([&facts.address]).filter(is_other));
    reply.array(others.len());
    others.into_iter().for_each(|address| describe(&id(&text(address)), address, "sentinel", &[], reply));
    Ok(())
}

fn own_id(_: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.bulk(id(&client.profile.origin.local_address).as_bytes());
    Ok(())
}

/// Always reports a quorum, because a leader executes commands only under a lease from a majority.
fn check_quorum(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    facts(engine, args)?;
    reply.status(b"OK a majority of the replicas confirms the leader");
    Ok(())
}
