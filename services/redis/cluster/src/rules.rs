//! Where each command goes.

use quorate_commands::Command;
use quorate_resp::parse_integer;
use quorate_table::{SLOT_COUNT, key_slot};

use crate::merge::Merge;

/// The shards that get a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The node's shards, which are all shards for a proxy. The request fails unless it covers all their
    /// keys.
    Keys,
    /// Like `Keys`, but all shards at any node, so that the request depends on no client's map.
    AllKeys,
    /// Those of the node's shards that have a leader.
    Node,
    /// All shards that have a leader.
    Cache,
    /// The shards that may not have committed all of the client's writes.
    Unconfirmed,
}

#[derive(PartialEq, Eq)]
pub enum Rule {
    /// Any shard can answer.
    Any,
    Slot(u16),
    Blocking(u16),
    /// The keys have different slots.
    CrossSlot,
    /// The same, in a write that a proxy splits.
    SplitWrite,
    /// Only the router itself may send the request.
    Reserved,
    Publish,
    /// The first shard answers.
    First,
    /// The first shard executes the request, and the reply waits until the others have its effect.
    Shared,
    Several(Scope, Merge),
    Info,
    Scan,
    /// The request changes what the client's sessions at all shards have in common.
    Identity,
    /// A client subscribes at all shards, so that messages and events need not travel between shards.
    Subscription,
    ShardSubscription(Option<u16>),
    Watch(u16),
    Quit,
    /// The router has the state that the request is about.
    Local,
}

impl Rule {
    pub fn of(command: &Command, args: &[&[u8]]) -> Rule {
        let mut first = None;
        let mut is_mixed = false;
        command.visit_hashed_names(args, &mut |name| {
            if !is_mixed {
                let slot = key_slot(name);
                is_mixed = *first.get_or_insert(slot) != slot;
            }
        });
        match (first, command.name) {
            (_, "shard|check" | "shard|mset") => Rule::Reserved,
            (_, "mset" | "del" | "unlink") if is_mixed => Rule::SplitWrite,
            _ if is_mixed => Rule::CrossSlot,
            (slot, "ssubscribe" | "sunsubscribe") => Rule::ShardSubscription(slot),
            (Some(slot), "watch") => Rule::Watch(slot),
            (Some(slot), _) if command.can_block() => Rule::Blocking(slot),
            (Some(slot), _) => Rule::Slot(slot),
            (None, name) => without_keys(name, args),
        }
    }

    /// Returns true if the request needs a round to itself.
    pub fn is_exclusive(&self) -> bool {
        !matches!(
            self,
            Rule::Any | Rule::Slot(_) | Rule::CrossSlot | Rule::Publish | Rule::First | Rule::Local
        )
    }
}

fn without_keys(name: &str, args: &[&[u8]]) -> Rule {
    match name {
        "multi" | "exec" | "discard" | "unwatch" | "client|reply" | "client|caching" | "cluster"
        | "asking" => Rule::Local,
        "auth" | "hello" | "reset" | "readonly" | "readwrite" | "client|setname" | "client|setinfo"
        | "client|no-touch" | "client|tracking" => Rule::Identity,
        "subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe" | "monitor" => Rule::Subscription,
        "publish" => Rule::Publish,
        "quit" => Rule::Quit,
        "info" => Rule::Info,
        "scan" => Rule::Scan,
        "keys" => Rule::Several(Scope::Keys, Merge::Concatenation),
        "dbsize" => Rule::Several(Scope::Keys, Merge::Sum),
        "randomkey" => Rule::Several(Scope::Keys, Merge::Choice),
        "flushall" | "flushdb" => Rule::Several(Scope::AllKeys, Merge::First),
        "wait" | "waitaof" => Rule::Several(Scope::Unconfirmed, Merge::Minimum),
        "script|exists" => Rule::Several(Scope::Node, Merge::Minimum),
        "script|kill" | "function|kill" => Rule::Several(Scope::Node, Merge::Success),
        "client|list" => Rule::Several(Scope::Cache, Merge::Clients),
        "client|kill" if args.len() == 3 => Rule::Several(Scope::Cache, Merge::Success),
        "client|kill" | "client|unblock" => Rule::Several(Scope::Cache, Merge::Maximum),
        "pubsub|shardchannels" | "acl|log" => Rule::Several(Scope::Node, Merge::Concatenation),
        "pubsub|shardnumsub" | "slowlog|len" | "commandlog|len" | "latency|reset" | "memcached|stats" => {
            Rule::Several(Scope::Node, Merge::Sum)
        }
        "slowlog|reset" | "commandlog|reset" | "config|resetstat" => Rule::Several(Scope::Node, Merge::First),
        "slowlog|get" | "commandlog|get" => {
            let count = args.get(2).and_then(|word| parse_integer(word)).unwrap_or(10);
            Rule::Several(Scope::Node, Merge::Newest(usize::try_from(count).unwrap_or(usize::MAX)))
        }
        "acl|setuser" | "acl|deluser" | "config|set" | "script|load" | "script|flush" | "function|load"
        | "function|restore" | "function|delete" | "function|flush" | "memcached|flush" => Rule::Shared,
        _ if matches!(name.split_once('|'), Some(("sentinel" | "transfer" | "shard", _))) => Rule::First,
        _ => Rule::Any,
    }
}

pub fn parse_slot(word: &[u8]) -> Option<u16> {
    u16::try_from(parse_integer(word)?).ok().filter(|slot| *slot < SLOT_COUNT)
}
