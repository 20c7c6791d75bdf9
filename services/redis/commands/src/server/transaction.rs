//! `MULTI`, `EXEC` and `WATCH`.

use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, split_request};

use crate::access::Source;
use crate::channels::Topic;
use crate::command::flags::*;
use crate::command::{Args, Command, Handler, Keys, server};
use crate::engine::Engine;
use crate::error::{Error, REPLY_TOO_LARGE, Result};
use crate::registry::resolve;
use crate::session::{Client, Profile};
use crate::tracking::Tracking;

const MAP_ENTRY_BYTES: usize = 80;

const CONTROL: u32 = FAST | NO_SCRIPT | NOT_QUEUED | REPEATABLE;

pub(crate) static COMMANDS: &[Command] = &[
    server("multi", 1, CONTROL, multi),
    server("exec", 1, NO_SCRIPT | NOT_QUEUED, exec),
    server("discard", 1, CONTROL, discard),
    Command { keys: Keys::Range(1, -1, 1), ..server("watch", -2, CONTROL | NO_TOUCH, watch) },
    server("unwatch", 1, FAST | NO_SCRIPT | REPEATABLE, unwatch),
];

/// Returns the memory for a watched key, which both the client and the database keep in a map.
fn watch_bytes(key: &[u8]) -> usize {
    2 * (key.len() + MAP_ENTRY_BYTES)
}

pub(super) fn queued_commands(client: &Client) -> impl Iterator<Item = &'static Command> {
    let mut rest = client.queued();
    let mut args = Vec::new();
    core::iter::from_fn(move || {
        rest = split_request(rest, &mut args)?;
        resolve(&args).ok()
    })
}

/// Returns the flags of all commands in a client's transaction.
pub(crate) fn queued_flags(client: &Client) -> u32 {
    queued_commands(client).fold(0, |flags, command| flags | command.flags)
}

/// What commands about the server can change in a session.
struct SessionImage {
    profile: Profile,
    tracking: Option<Tracking>,
    subscriptions: Vec<(Topic, Bytes)>,
}

impl Engine {
    /// Completes the rollback of a transaction that has changed more than the database. Clients that it has
    /// closed or unblocked stay so.
    fn restore_server(&mut self, client: &mut Client, image: SessionImage) {
        let log = core::mem::take(&mut self.users.log);
        self.read_system();
        self.users.log = log;
        self.users.changed_at = self.db.system_changed_at;
        self.scripting.interpreter = None;
        client.profile = image.profile;
        client.tracking = image.tracking;
        self.db.trackers.set(client.id, client.tracking.clone());
        if client.tracking.is_some() {
            // The transaction may have turned tracking off, which forgets what the client caches.
            self.db.invalidate_all();
        }
        self.unsubscribe_all(client);
        for (topic, name) in image.subscriptions {
            self.db.channels.add(topic, name.clone(), client.id);
            client.set_subscribed(topic, name, true);
        }
    }

    pub(crate) fn unwatch(&mut self, client: &mut Client) {
        core::mem::take(&mut client.watched).keys().for_each(|key| self.db.watches.remove(key));
        client.watched_bytes = 0;
        client.profile.is_watching = false;
        client.has_lost_watches = false;
    }

    pub(crate) fn end_transaction(&mut self, client: &mut Client) {
        client.take_queued();
        client.profile.is_in_transaction = false;
        client.profile.is_doomed = false;
        self.unwatch(client);
    }

    /// Records that a request has failed its checks, and returns the error for the client.
    pub(crate) fn reject(&mut self, client: &mut Client, args: Args, error: Error) -> Error {
        let (Error::Reply(text) | Error::Limit(text)) = &error else { return error };
        if !args[0].eq_ignore_ascii_case(b"exec") {
            client.profile.is_doomed = client.profile.is_in_transaction;
            client.take_queued();
            return error;
        }
        self.end_transaction(client);
        if text.starts_with(b"CROSSSLOT ") || text.starts_with(b"TRYAGAIN ") {
            return error;
        }
        Error::joined(&[
            b"EXECABORT Transaction discarded because of: ",
            text.strip_prefix(b"ERR ").unwrap_or(text),
        ])
    }

    fn are_watches_intact(&mut self, client: &Client) -> Result<bool> {
        for (db, key) in client.watched.keys() {
            self.db.open(*db, key, false);
            self.db.check_work()?;
        }
        self.carry_out_effects();
        Ok(!client.has_lost_watches && client.watched.iter().all(|(key, stamp)| self.db.stamp(key) == *stamp))
    }

    fn run_queued(&mut self, client: &mut Client, mut requests: &[u8], reply: &mut Reply) -> Result {
        let start = reply.mark();
        let position = self.db.table.position();
        let mut args = Vec::new();
        let mut count = 0;
        while !reply.is_full()
            && let Some(rest) = split_request(requests, &mut args)
        {
            let mark = reply.mark();
            let outcome = resolve(&args).and_then(|command| {
                self.authorize(client, command, &args, Source::Exec)
                    .inspect_err(|error| self.count_rejection(&args, error))?;
                self.invoke(client, command, &args, reply)
            });
            if let Err(Error::Limit(_)) = outcome {
                return outcome;
            }
            self.finish_reply(outcome, mark, reply)?;
            requests = rest;
            count += 1;
        }
        reply.array_at(start, count);
        let removed_bytes = if self.db.table.position() == position { 0 } else { reply.mark() - start };
        if reply.is_full() { Err(REPLY_TOO_LARGE) } else { self.db.check_deliverable(removed_bytes) }
    }
}

fn multi(_: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    if core::mem::replace(&mut client.profile.is_in_transaction, true) {
        return Err("ERR MULTI calls can not be nested".into());
    }
    reply.ok();
    Ok(())
}

fn exec(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    if !client.profile.is_in_transaction {
        return Err("ERR EXEC without MULTI".into());
    }
    if client.profile.is_doomed {
        engine.end_transaction(client);
        return Err("EXECABORT Transaction discarded because of previous errors.".into());
    }
    engine.db.spend(client.watched.len())?;
    let mut has_scripts = false;
    let mut is_reversible = true;
    for command in queued_commands(client) {
        has_scripts |= command.has(MAY_WRITE);
        is_reversible &= command.has(REVERSIBLE) || matches!(command.handler, Handler::Data(_));
    }
    // Eviction comes first, because it may remove a watched key.
    let room = if has_scripts { engine.make_room() } else { Ok(()) };
    if !engine.are_watches_intact(client)? {
        engine.end_transaction(client);
        reply.null_array();
        return Ok(());
    }
    // A transaction that cannot be repeated runs as a slow call, so it cannot run out of time halfway.
    if !is_reversible {
        engine.db.spend(usize::MAX)?;
    }
    let image = (!is_reversible).then(|| SessionImage {
        profile: client.profile.clone(),
        tracking: client.tracking.clone(),
        subscriptions: client.all_subscriptions().collect(),
    });
    engine.db.grant_allowance(room, client.queued().len())?;
    let savepoint = engine.db.savepoint();
    let requests = client.take_queued();
    let outcome = engine.run_queued(client, &requests, reply);
    engine.db.allowance = None;
    let recorded = core::mem::take(&mut engine.scripting.recorded);
    if outcome.is_err() {
        engine.scripting.used.extend(recorded);
        engine.db.roll_back(savepoint);
        image.into_iter().for_each(|image| engine.restore_server(client, image));
        reply.is_resp3 = client.profile.is_resp3;
    }
    match outcome {
        Err(Error::Slow) => client.queue(&requests),
        Err(limit) if limit != REPLY_TOO_LARGE => return Err(engine.reject(client, args, limit)),
        _ => engine.end_transaction(client),
    }
    outcome
}

fn discard(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    if !client.profile.is_in_transaction {
        return Err("ERR DISCARD without MULTI".into());
    }
    engine.end_transaction(client);
    reply.ok();
    Ok(())
}

fn watch(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    if client.profile.is_in_transaction {
        return Err("ERR WATCH inside MULTI is not allowed".into());
    }
    client.profile.is_watching = true;
    // If the watch is refused, the transaction must fail: the client may have pipelined it already.
    let bytes = args[1..].iter().map(|key| watch_bytes(key)).sum();
    engine.check_pinning(client, bytes).inspect_err(|_| client.has_lost_watches = true)?;
    // Process the deletions of keys just found expired first, so that they do not trigger the new watches.
    engine.carry_out_effects();
    for key in &args[1..] {
        if let Entry::Vacant(place) = client.watched.entry((client.profile.db, key.to_vec())) {
            engine.db.watches.add(place.key().clone());
            let stamp = engine.db.stamp(place.key());
            place.insert(stamp);
            client.watched_bytes += watch_bytes(key);
        }
    }
    reply.ok();
    Ok(())
}

fn unwatch(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    engine.unwatch(client);
    reply.ok();
    Ok(())
}
