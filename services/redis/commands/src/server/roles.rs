//! The role that `ROLE`, `INFO replication` and `HELLO` report.
//!
//! Every member takes writes, and a client with one address may demand a master there. But a client of
//! Sentinel demands a replica at each address from `SENTINEL REPLICAS`. So by default a follower calls itself
//! a replica only towards a [program](crate::topology::Program) that has just asked for that list. The
//! setting `roles` replaces this heuristic by one answer for all clients.
//!
//! A second port for replicas would need no heuristic, but firewalls and containers that pass only the
//! cache's port would cut off the clients that are sent there.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt::Display;

use quorate_resp::Reply;

use crate::command::flags::*;
use crate::command::{Args, Command, server};
use crate::contract::Facts;
use crate::engine::Engine;
use crate::error::Result;
use crate::session::Client;
use crate::settings::{Durability, Roles};
use crate::topology::Address;

const WORK: usize = 100;

/// How long a program sees the actual roles after it has asked for the replicas.
const LISTED_MS: u64 = 60_000;

pub(super) static COMMANDS: &[Command] =
    &[server("role", 1, ADMIN | FAST | NO_SCRIPT | REPEATABLE | REVERSIBLE, role)];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// A master that lists no replicas, since the client would find masters at their addresses.
    Standalone,
    Master,
    Replica,
}

pub(super) fn role_for(engine: &Engine, client: &Client) -> Role {
    let is_recent = |listed_ms: u64| engine.db.conditions.monotonic_ms < listed_ms + LISTED_MS;
    let is_actual = match engine.settings.roles {
        Roles::Auto => engine.topology.programs.get(&client.profile).listed_ms.is_some_and(is_recent),
        Roles::Actual => true,
        Roles::Master => false,
    };
    if !is_actual || client.profile.origin.is_operator {
        Role::Standalone
    } else if is_leading(engine) && engine.environment.is_connected_here(client.id) {
        Role::Master
    } else {
        Role::Replica
    }
}

/// A follower executes these commands only while it knows no leader.
fn is_leading(engine: &Engine) -> bool {
    !engine.db.is_read_only
}

fn master_of<'a>(engine: &Engine, facts: &'a Facts) -> (&'a str, u16) {
    if is_leading(engine) { (facts.address.0.as_str(), facts.address.1) } else { ("?", 0) }
}

fn listed_replicas(role: Role, facts: &Facts) -> impl Iterator<Item = &Address> {
    facts.replicas.iter().filter(move |it| role == Role::Master && !facts.unreachable.contains(it))
}

/// Passes the fields of `INFO replication` to `field`. A master's `connected_slaves` is the most that `WAIT`
/// returns, since clients derive the argument of `WAIT` from it.
pub(super) fn replication(
    engine: &Engine,
    role: Role,
    facts: &Facts,
    field: &mut dyn FnMut(&str, &dyn Display),
) {
    let leads = is_leading(engine);
    let (host, port) = master_of(engine, facts);
    if role == Role::Replica {
        field("role", &"slave");
        field("master_host", &host);
        field("master_port", &port);
        field("master_link_status", if leads { &"up" } else { &"down" });
        field("master_sync_in_progress", &0);
        field("slave_read_only", &0);
    } else {
        field("role", &"master");
    }
    let replicates = leads && role != Role::Replica && engine.settings.durability != Durability::None;
    field("connected_slaves", &if replicates { engine.environment.replica_count() / 2 } else { 0 });
    for (at, (host, port)) in listed_replicas(role, facts).enumerate() {
        field(&format!("slave{at}"), &format!("ip={host},port={port},state=online"));
    }
    field("master_repl_offset", &engine.db.table.position());
    field("quorate_reads", &engine.settings.reads_name());
    field("quorate_leader", &if leads { format!("{host}:{port}") } else { String::new() });
    field("quorate_not_listening", &facts.not_listening.join(","));
    field("quorate_replicas", &(facts.replicas.len() + 1));
}

/// All offsets are the leader's, whose data a client gets at every member.
fn role(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    engine.db.spend(WORK)?;
    let role = role_for(engine, client);
    let facts = engine.environment.addresses();
    let offset = engine.db.table.position() as i64;
    if role == Role::Replica {
        let (host, port) = master_of(engine, &facts);
        let state = if is_leading(engine) { "connected" } else { "connect" };
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(host.as_bytes());
        reply.integer(port.into());
        reply.bulk(state.as_bytes());
        reply.integer(offset);
        return Ok(());
    }
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(offset);
    reply.array(listed_replicas(role, &facts).count());
    for (host, port) in listed_replicas(role, &facts) {
        reply.array(3);
        [host, &port.to_string(), &offset.to_string()].iter().for_each(|word| reply.bulk(word.as_bytes()));
    }
    Ok(())
}
