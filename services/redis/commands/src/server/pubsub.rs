//! Publish and subscribe. Within one shard, shard channels are only a second set of names.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::Reply;

use super::sentinel::events::is_event_channel;
use crate::access::key_in_channel;
use crate::args::is;
use crate::channels::Topic::{self, Channel, Pattern, ShardChannel};
use crate::command::flags::*;
use crate::command::{Args, Command, DataFunction, Keys, container, data, server};
use crate::database::Database;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::registry::help;
use crate::session::{Client, subscription_bytes};

const WORK_PER_NAME: usize = 8;

const SUBSCRIPTION: u32 = PUBSUB | CONFIRMS | NO_SCRIPT | REPEATABLE;

pub(super) static COMMANDS: &[Command] = &[
    server("subscribe", -2, SUBSCRIPTION, subscribe),
    server("psubscribe", -2, SUBSCRIPTION, subscribe),
    Command { keys: Keys::ShardChannels(-1), ..server("ssubscribe", -2, SUBSCRIPTION, subscribe) },
    server("unsubscribe", -1, SUBSCRIPTION, unsubscribe),
    server("punsubscribe", -1, SUBSCRIPTION, unsubscribe),
    Command { keys: Keys::ShardChannels(-1), ..server("sunsubscribe", -1, SUBSCRIPTION, unsubscribe) },
    data("publish", 3, PUBSUB | FAST | REVERSIBLE, Keys::None, |db, args, reply| {
        if is_event_channel(args[1]) {
            return Err(Error::quoting("ERR the channel '", args[1], "' is reserved for Sentinel's events"));
        }
        db.publish(Channel, args[1], args[2]).map(|count| reply.count(count))
    }),
    data("spublish", 3, PUBSUB | FAST | REVERSIBLE, Keys::ShardChannels(1), |db, args, reply| {
        db.publish(ShardChannel, args[1], args[2]).map(|count| reply.count(count))
    }),
    container("pubsub", SUBCOMMANDS),
];

static SUBCOMMANDS: &[Command] = &[
    server("pubsub|channels", -2, PUBSUB | REPEATABLE | REVERSIBLE, list_channels),
    server("pubsub|shardchannels", -2, PUBSUB | REPEATABLE | REVERSIBLE, list_channels),
    query("pubsub|numsub", -2, |db, args, reply| count_subscribers(db, Channel, args, reply)),
    query("pubsub|shardnumsub", -2, |db, args, reply| count_subscribers(db, ShardChannel, args, reply)),
    query("pubsub|numpat", 2, count_patterns),
    help("pubsub|help"),
];

const fn query(name: &'static str, arity: i8, run: DataFunction) -> Command {
    data(name, arity, PUBSUB | REPEATABLE, Keys::None, run)
}

impl Engine {
    pub(crate) fn unsubscribe_all(&mut self, client: &mut Client) {
        for (topic, name) in client.all_subscriptions().collect::<Vec<_>>() {
            self.db.channels.remove(topic, &name, client.id);
            client.set_subscribed(topic, name, false);
        }
    }
}

fn topic_of(command: &[u8]) -> Topic {
    match command {
        b"psubscribe" | b"punsubscribe" => Pattern,
        b"ssubscribe" | b"sunsubscribe" => ShardChannel,
        _ => Channel,
    }
}

fn confirm(client: &Client, command: &[u8], name: Option<&[u8]>, reply: &mut Reply) {
    let count = |topic| client.subscriptions(topic).len();
    reply.push(3);
    reply.bulk(command);
    reply.bulk_or_null(name);
    reply.count(match topic_of(command) {
        ShardChannel => count(ShardChannel),
        _ => count(Channel) + count(Pattern),
    });
}

fn subscribe(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let command = args[0].to_ascii_lowercase();
    let topic = topic_of(&command);
    if topic == ShardChannel && client.profile.is_in_transaction {
        return Err("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client".into());
    }
    engine.db.spend(args.len() * WORK_PER_NAME)?;
    engine.check_pinning(client, args[1..].iter().map(|name| subscription_bytes(name)).sum())?;
    for word in &args[1..] {
        let name = Bytes::copy_from_slice(word);
        engine.db.channels.add(topic, name.clone(), client.id);
        if !client.subscriptions(topic).contains(&name) {
            engine.replay_switch(client, topic, word);
        }
        client.set_subscribed(topic, name, true);
        confirm(client, &command, Some(word), reply);
    }
    Ok(())
}

fn unsubscribe(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let command = args[0].to_ascii_lowercase();
    let topic = topic_of(&command);
    engine.db.spend(args.len() * WORK_PER_NAME)?;
    let mut names: Vec<_> = args[1..].iter().map(|name| Bytes::copy_from_slice(name)).collect();
    if names.is_empty() {
        engine.db.spend_bytes(client.pinned_bytes())?;
        names.extend(client.subscriptions(topic).iter().cloned());
    }
    if names.is_empty() {
        confirm(client, &command, None, reply);
    }
    for name in names {
        engine.db.channels.remove(topic, &name, client.id);
        client.set_subscribed(topic, name.clone(), false);
        confirm(client, &command, Some(&name), reply);
    }
    Ok(())
}

fn list_channels(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let db = &engine.db;
    let topic = if is(args[1], "channels") { Channel } else { ShardChannel };
    let is_visible = |key| engine.can_see_key(client.profile.user.as_ref(), key);
    if args.len() > 3 {
        return Err(Error::subcommand_syntax(args));
    }
    db.spend(db.channels.of(topic).len())?;
    let mark = reply.mark();
    let mut count = 0;
    for name in db.channels.of(topic).keys() {
        if db.matches(args.get(2).copied().unwrap_or(b"*"), name)?
            && key_in_channel(name).is_none_or(is_visible)
        {
            reply.bulk(name);
            count += 1;
        }
    }
    reply.array_at(mark, count);
    Ok(())
}

fn count_subscribers(db: &Database, topic: Topic, args: Args, reply: &mut Reply) -> Result {
    reply.array(2 * (args.len() - 2));
    for name in &args[2..] {
        reply.bulk(name);
        reply.count(db.channels.of(topic).get(*name).map_or(0, |clients| clients.len()));
    }
    Ok(())
}

fn count_patterns(db: &mut Database, _: Args, reply: &mut Reply) -> Result {
    reply.count(db.channels.of(Pattern).len());
    Ok(())
}
