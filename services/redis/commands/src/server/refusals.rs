//! The commands that make no sense for a cache, with what to do instead.

use quorate_resp::Reply;
use quorate_table::key_slot;

use super::shard::{count_keys_in_slot, keys_in_slot};
use crate::args::keyword;
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, data, refused, server};
use crate::database::Database;
use crate::engine::Engine;
use crate::error::Result;
use crate::session::Client;

const REPLICATION: &str = "the cluster replicates a cache and elects its leader by itself";
const PERSISTENCE: &str = "a cache writes to disk by itself, as its durability says";
const INTERNALS: &str = "it depends on the internals of Redis";

pub(super) static COMMANDS: &[Command] = &[
    server("cluster", -2, REPEATABLE | REVERSIBLE, cluster),
    data("asking", 1, FAST | REPEATABLE, Keys::None, no_cluster),
    refused("shutdown", "the process serves more than this cache; stop it with a signal"),
    refused("replicaof", REPLICATION),
    refused("slaveof", REPLICATION),
    refused("failover", REPLICATION),
    refused("sync", REPLICATION),
    refused("psync", REPLICATION),
    refused("replconf", REPLICATION),
    refused("save", PERSISTENCE),
    refused("bgsave", PERSISTENCE),
    refused("bgrewriteaof", PERSISTENCE),
    refused("lastsave", PERSISTENCE),
    refused("restore-asking", "a cache moves its slots by itself; use RESTORE"),
    refused("lolwut", "a cache draws no pictures; INFO has the version"),
    refused("debug", INTERNALS),
    refused("pfdebug", INTERNALS),
    refused("pfselftest", INTERNALS),
    refused("module", "a cache loads no native code"),
    refused("migrate", "a cache opens no connections; let a client copy the keys"),
];

/// Answers the subcommands about keys. The client's member answers those about nodes.
fn cluster(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    match (&*keyword(args[1]), args.len()) {
        _ if !engine.is_shard() => no_cluster(&mut engine.db, args, reply),
        (b"countkeysinslot", 3) => count_keys_in_slot(engine, client, args, reply),
        (b"getkeysinslot", 4) => keys_in_slot(engine, client, args, reply),
        (b"keyslot", 3) => {
            reply.integer(key_slot(args[2]).into());
            Ok(())
        }
        _ => Err("ERR this subcommand of CLUSTER is not allowed from a script".into()),
    }
}

/// Fails with the error text by which clients recognize a standalone Redis.
fn no_cluster(_: &mut Database, _: Args, _: &mut Reply) -> Result {
    Err("ERR This instance has cluster support disabled".into())
}
