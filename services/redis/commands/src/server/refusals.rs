//! The commands that make no sense for a cache, with what to do instead.

use quorate_resp::Reply;

use crate::command::flags::*;
use crate::command::{Args, Command, Keys, data, refused};
use crate::database::Database;
use crate::error::Result;

const REPLICATION: &str = "the cluster replicates a cache and elects its leader by itself";
const PERSISTENCE: &str = "a cache writes to disk by itself, as its durability says";
const INTERNALS: &str = "it depends on the internals of Redis";

pub(super) static COMMANDS: &[Command] = &[
    data("cluster", -2, REPEATABLE, Keys::None, no_cluster),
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
    refused("restore-asking", "there is no cluster mode; use RESTORE"),
    refused("lolwut", "a cache draws no pictures; INFO has the version"),
    refused("debug", INTERNALS),
    refused("pfdebug", INTERNALS),
    refused("pfselftest", INTERNALS),
    refused("module", "a cache loads no native code"),
    refused("migrate", "a cache opens no connections; let a client copy the keys"),
];

/// Fails with the error text by which clients recognize a standalone Redis.
fn no_cluster(_: &mut Database, _: Args, _: &mut Reply) -> Result {
    Err("ERR This instance has cluster support disabled".into())
}
